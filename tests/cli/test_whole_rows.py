"""`refine` on dialogues, through a scripted server: every answer, the last alone, and whole translated rows."""

import csv
import json
import re
from pathlib import Path

import pytest

import refinery
from tests.cli import test_purposes
from tests.cli_tools import call

TEXTS = {
    "system": ("You answer for the ferry company of the old town.", "Du antwortest für die Fähren der alten Stadt."),
    "when": ("When does the ferry to pier {n} go in the summer?", "Wann fährt die Fähre zum Anleger {n} im Sommer?"),
    "time": ("It leeves at {n} from the old harbour of the town.", "Sie fährt um {n} am alten Hafen der Stadt ab."),
    "cost": ("And what does the ticket to pier {n} cost there?", "Und was kostet die Fahrkarte zum Anleger {n} dort?"),
    "fare": ("The tiket costs {n} coins at the harbour office.", "Die Fahrkarte kostet im Hafenbüro {n} Münzen."),
}
ROLES = {"system": "system", "when": "user", "time": "assistant", "cost": "user", "fare": "assistant"}
SHAREGPT = {"system": "system", "user": "human", "assistant": "gpt"}
FAILING = {5: "time", 6: "fare", 7: "cost"}
"""In these rows the writer changes the number of one text."""
NUMBERS = range(4, 8)


def mend(text):
    return text.replace("leeves", "leaves").replace("tiket", "ticket")


def reply(prompt):
    if "reply YES" in prompt:
        return "NO" if " 99 " in prompt else "YES"
    text = re.search(r"The text:\n(.*?)\n\n(?:Translate|Correct)", prompt, re.DOTALL)[1]
    return "\n\n".join(rewrite(paragraph, "Translate the text" in prompt) for paragraph in text.split("\n\n"))


def rewrite(text, translates):
    n = int(number[0]) if (number := re.search(r"\d+", text)) else 0
    name = next(name for name, (english, _) in TEXTS.items() if english.format(n=n) == text)
    return (TEXTS[name][1] if translates else mend(TEXTS[name][0])).format(n=99 if FAILING.get(n) == name else n)


def list_turns(n, german=(), mended=()):
    for name, role in ROLES.items():
        text = TEXTS[name][name in german].format(n=n)
        yield role, mend(text) if name in mended else text


def format_file(form, dialogues):
    """Each form has a column that must stay, and spacing of its own."""
    if form == "sharegpt.json":
        chats = [[{"from": SHAREGPT[role], "value": text} for role, text in turns] for turns in dialogues]
        return json.dumps([{"id": n, "conversations": chat} for n, chat in enumerate(chats)], indent=3)
    chats = [[{"role": role, "content": text} for role, text in turns] for turns in dialogues]
    if form == "messages.jsonl":
        return "".join(f'{{"score": 1.10, "messages" :{json.dumps(chat, ensure_ascii=False)}}}\n' for chat in chats)
    cells = (json.dumps(chat, ensure_ascii=False).replace('"', '""') for chat in chats)
    return "id;messages\r\n" + "".join(f'00{n};"{cell}"\r\n' for n, cell in enumerate(cells))


@pytest.fixture
def server(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(test_purposes, "reply", reply)
    with test_purposes.serving() as (url, bodies):
        yield url, bodies


def refine(server, name, *options):
    done = call("refine", name, "--model", server[0], "--judge", server[0], "--answers", "prose", *options)
    assert done.code == 0, done.err
    return done, Path(name).with_stem(f"{Path(name).stem}_refined").read_bytes().decode()


def write_dialogues(form):
    Path(form).write_text(format_file(form, map(list_turns, NUMBERS)), "utf-8", newline="")


FORMS = ["messages.jsonl", pytest.param("sharegpt.json", marks=pytest.mark.slow)]
FORMS.append(pytest.param("table.csv", marks=pytest.mark.slow))


@pytest.mark.parametrize("form", FORMS)
def test_every_answer_is_rewritten_in_view_of_the_turns_before_it(server, form):
    write_dialogues(form)
    done, refined = refine(server, form, "--purpose", "mend")
    assert refined == format_file(form, [list_turns(n, mended={"time", "fare"} - {FAILING.get(n)}) for n in NUMBERS])
    assert "4 of 4 rows refined" in done.out and "6 of 8 passed" in done.out and "joined" not in done.out
    asked = [
        body["messages"] for body in server[1] if "The text:\nThe tiket costs 4" in str(body["messages"][-1]["content"])
    ]
    assert [(turn["role"], turn["content"]) for turn in asked[0][:-1]] == list(list_turns(4))[:3]
    assert len(server[1]) <= int(re.search(r"at most (\d+) requests", done.err)[1])


@pytest.mark.slow
def test_last_answer_leaves_the_earlier_ones_and_its_replies_are_reused(server):
    form = "messages.jsonl"
    write_dialogues(form)
    _, refined = refine(server, form, "--purpose", "mend", "--last-answer")
    assert refined == format_file(form, [list_turns(n, mended={"fare"} - {FAILING.get(n)}) for n in NUMBERS])
    server[1].clear()
    refine(server, form, "--purpose", "mend")
    assert server[1] and not any("tiket" in body["messages"][-1]["content"] for body in server[1])


@pytest.mark.slow
@pytest.mark.parametrize("form", FORMS)
def test_a_whole_row_is_translated_or_stays(server, form):
    write_dialogues(form)
    done, refined = refine(server, form, "--purpose", "translate:German", "--whole-row")
    expected = format_file(form, [list_turns(n, german=() if n in FAILING else TEXTS) for n in NUMBERS])
    assert json.loads(refined) == json.loads(expected) if form == "sharegpt.json" else refined == expected
    assert "1 of 4 rows refined (3 fell back)" in done.out and "incomplete 3" in done.out
    assert sum(f"The text:\n{TEXTS['system'][0]}" in body["messages"][-1]["content"] for body in server[1]) == 1


@pytest.mark.slow
def test_the_answers_of_a_dialogue_are_all_translated_or_none(server):
    form = "messages.jsonl"
    write_dialogues(form)
    _, refined = refine(server, form, "--purpose", "translate:German")
    assert refined == format_file(form, [list_turns(n, german=("time", "fare") * (n in (4, 7))) for n in NUMBERS])


@pytest.mark.slow
def test_a_table_gets_its_translation_in_the_columns_that_it_came_from(server):
    def list_cells(n, language):
        return [TEXTS[name][language].format(n=n) for name in ("system", "when", "cost", "fare")]

    header = ["system", "instruction", "input", "output"]
    with Path("table.csv").open("w", newline="") as file:
        csv.writer(file).writerows([header, *(list_cells(n, 0) for n in (4, 6, 8))])
    _, refined = refine(server, "table.csv", "--purpose", "translate:German", "--whole-row")
    assert list(csv.reader(refined.splitlines())) == [header, list_cells(4, 1), list_cells(6, 0), list_cells(8, 1)]


@pytest.mark.parametrize(
    ("options", "cure"),
    [(["--whole-row"], "--purpose translate"), (["--whole-row", "--last-answer"], "leave one out")],
)
def test_options_that_do_not_fit_are_refused_before_any_request(server, options, cure):
    write_dialogues("messages.jsonl")
    done = call("refine", "messages.jsonl", "--model", server[0], "--answers", "prose", *options)
    assert done.code == 2 and cure in done.err and not server[1]


@pytest.mark.slow
def test_the_manuals_spec_exports_whole_dialogues(server):
    manual = (Path(refinery.__file__).parent.parent / "docs/refining.md").read_text()
    graph = re.search(r"\n    graph:\n(?:      .*\n)+", manual)[0].replace("\n    ", "\n")
    write_dialogues("messages.jsonl")
    model = f"{{backend: openai, model: writer, base_url: '{server[0]}'}}"
    Path("s.yaml").write_text(f"source: messages.jsonl\nmodels: {{self: {model}, judge: {model}}}{graph}")
    judged = ("--set", "graph.faithful.judge=judge")
    done = call("run", "s.yaml", *judged)
    assert done.code == 0 and "4 of 4 rows refined" in done.out + done.err, done.err
    assert call("export", "s.yaml", "joined", "--to", "out.jsonl", *judged).code == 0
    rows = [json.loads(line) for line in Path("out.jsonl").read_text().splitlines()]
    expected = [list(list_turns(n, mended={"time", "fare"} - {FAILING.get(n)})) for n in NUMBERS]
    assert [[(turn["role"], turn["content"]) for turn in row["messages"]] for row in rows] == expected
    assert {row["refinery_columns"] for row in rows} == {'{"score":1.1}'}
