"""`--purpose`, `--judge URL`, the forecast and room to reason, through a scripted server."""

import json
import re
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import pytest

import refinery
from refinery.checks.faithfulness import KNOWN_PAIRS
from refinery.errors import UserError
from refinery.recipe.outline import Block, Lines, render_yaml
from refinery.recipe.refine.purposes import choose_purpose
from refinery.spec import load_spec
from refinery.spec.yaml import parse
from refinery.templates import render
from tests.bench.purposes import format_examples, format_purposes
from tests.cli_tools import call
from tests.models.server import handled_by, saying
from tests.tiny import tiny_model

ANSWER = "The ferry to pier {n} leeves at {n} from the old harbour, as it has always done in the summer."
MENDED = ANSWER.replace("leeves", "leaves")
REWORDED = "As ever in summer, you catch the ferry for pier {n} at {n} in the old harbour."
SHORT = "It leaves at {n} from the old harbour."
GERMAN = "Die Fähre zum Anleger {n} fährt wie immer im Sommer um {n} am alten Hafen ab."
FRIENDLY = f"Thanks for asking! {MENDED}"
TEXTS = dict(enumerate([MENDED, REWORDED, SHORT, GERMAN, FRIENDLY, MENDED.replace("at {n}", "at 99")], 4))
"""What the writer makes of each row, whatever it is asked for."""


def write_rows(numbers):
    rows = [{"question": f"When does the ferry to pier {n} go?", "answer": ANSWER.format(n=n)} for n in numbers]
    Path("ferry.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


def list_delivered():
    answers = [json.loads(line)["answer"] for line in Path("ferry_refined.jsonl").read_text().splitlines()]
    return [text for (n, text), answer in zip(TEXTS.items(), answers, strict=False) if answer == text.format(n=n)]


def reply(prompt):
    """As a judge it never errs, and reads what it is told to allow."""
    if "reply YES" not in prompt:
        n = int(re.findall(r"pier (\d+)", prompt)[-1])
        return TEXTS.get(n, REWORDED).format(n=n)
    response = prompt.rpartition("Response:\n")[2].partition("\n\n")[0]
    if "ferry to pier" not in prompt:
        return "YES" if next(right for texts, right in KNOWN_PAIRS if texts.response == response) else "NO"
    if "Look at the number 99 in the response" in prompt:
        return "NO"
    if "Instruction:" in prompt and "Thanks" not in response:
        return "NO\nIGNORED"
    return "NO\nDROPPED: summer" if response.startswith("It leaves") and "leave details out" not in prompt else "YES"


@contextmanager
def serving(reasoning=lambda prompt: 0, context=10**6, shows=lambda thought: {"content": ""}):
    """Yield the URL and the bodies of its requests. `reasoning`: the tokens that a reply takes before its text."""
    bodies = []

    class Model(BaseHTTPRequestHandler):
        def send(self, status, body):
            self.send_response(status)
            self.send_header("Content-Length", str(len(data := json.dumps(body).encode())))
            self.end_headers()
            self.wfile.write(data)

        def do_GET(self):
            self.send(200, {"data": [{"id": "writer"}]})

        def do_POST(self):
            bodies.append(body := json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
            prompt, limit = body["messages"][-1]["content"], body["max_tokens"]
            if limit > context:
                return self.send(400, {"error": {"message": f"This model's maximum context length is {context}."}})
            is_cut = reasoning(prompt) >= limit
            message = shows("Let me see") if is_cut else {"content": reply(prompt)}
            choice = {"message": message, "finish_reason": "length" if is_cut else "stop"}
            return self.send(200, {"choices": [choice], "usage": {"prompt_tokens": 9, "completion_tokens": limit}})

        def log_message(self, *_):
            pass

    with handled_by(Model) as address:
        yield f"{address}/v1", bodies


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("refinery.models.services.EntailmentModel", lambda *_: pytest.fail("the judge reads all rows"))
    write_rows(TEXTS)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("purpose", "delivered"),
    [
        ("closer", [REWORDED]),
        ("mend", [MENDED, REWORDED, FRIENDLY]),
        ("shorten", [REWORDED, SHORT]),
        ("translate:German", [GERMAN]),
        ("Be friendly.", [FRIENDLY]),
    ],
)
def test_each_purpose_delivers_what_suits_it_by_a_writer_that_passed_as_judge(purpose, delivered):
    with serving() as (url, bodies):
        done = call("refine", "ferry.jsonl", "--model", url, "--purpose", purpose)
    assert done.code == 0 and list_delivered() == delivered, done.err
    assert "20 of 20 known pairs" in done.err and "judges its own texts" in done.err
    assert purpose != "shorten" or re.search(r"ratio_high \d+ \(too long beside the original\)", done.out)
    assert len(bodies) <= int(re.search(r"at most (\d+) requests", done.err)[1])


@pytest.mark.slow
def test_an_instruction_that_nobody_can_check_is_refused_before_a_row_is_paid_for():
    asked, options = [], ["--purpose", "Be friendly.", "--set", "graph.faithful.cross_encoder=null"]
    accept = "graph.faithful.unchecked=pass"
    with saying(lambda prompt: asked.append(prompt) or ("YES" if "reply YES" in prompt else reply(prompt))) as url:
        command = ["refine", "ferry.jsonl", "--model", "m", "--model-url", url, *options]
        refused = call(*command)
        assert refused.code == 2 and accept in refused.err and len(asked) == len(KNOWN_PAIRS)
        assert call(*command, "--set", accept).code == 0 and FRIENDLY in list_delivered()
    Path("ferry_refine.yaml").unlink()
    local = call("refine", "ferry.jsonl", "--model", "lab", *options)
    assert local.code == 2 and accept in local.err and not Path("ferry_refine.yaml").exists()


@pytest.mark.slow
def test_another_purpose_sets_the_spec_aside_and_diff_compares_the_two():
    with serving() as (url, bodies):
        done = call("refine", "ferry.jsonl", "--model", url, "--judge", url, "--purpose", "mend")
        assert "judges itself" in done.err and "known pairs" not in done.err
        first, sent = Path("ferry_refine.yaml").read_text(), len(bodies)
        again = call("refine", "ferry.jsonl", "--model", url, "--judge", url, "--purpose", "mend")
        assert "No request is to be sent" in again.err and len(bodies) == sent
        assert call("refine", "ferry.jsonl", "--model", url, "--purpose", "shorten").code == 2
        assert call("refine", "ferry.jsonl", "--model", url, "--judge", url, "--purpose", "shorten").code == 0
    assert Path("ferry_refine_1.yaml").read_text() == first
    compared = call("diff", "ferry_refine.yaml").out
    assert "+Shorten the text" in compared and "version 1 -> version 2" in compared


@pytest.mark.slow
def test_a_dry_run_sends_nothing_and_foretells_what_is_then_sent():
    write_rows(range(10, 40))
    with serving() as (url, bodies):
        command = ["refine", "ferry.jsonl", "--model", url, "--purpose", "mend"]
        price = ["--set", "models.self.price={input: 100, output: 400}"]
        assert "models.self.price=" in call(*command, "--dry-run").err
        planned = call(*command, *price, "--dry-run", "--json")
        assert not bodies and not Path("runs").exists() and not Path("ferry_refined.jsonl").exists()
        assert call(*command).code == 0
    steps = planned.json["forecast"]
    assert [step["requests"] for step in steps] == [30, 30 + len(KNOWN_PAIRS)] and len(bodies) == 80
    read, written = (sum(step[key] for step in steps) for key in ("prompt_tokens", "completion_tokens"))
    assert read == pytest.approx(sum(len(body["messages"][0]["content"]) / 4 for body in bodies), rel=0.15)
    assert f"${(100 * read + 400 * written) / 1e6:.2f}" in planned.err


@pytest.mark.slow
@pytest.mark.parametrize(
    ("context", "shows"),
    [
        (10**6, lambda thought: {"content": None}),
        (10**6, lambda thought: {"content": "As ever in", "reasoning_content": thought}),
        (8192, lambda thought: {"content": f"<think>{thought}"}),
    ],
    ids=["hidden", "apart", "in the text, with a small context"],
)
def test_a_model_that_reasons_gets_room_as_writer_and_judge(context, shows):
    with serving(lambda prompt: 3000, context, shows) as (url, bodies):
        assert call("refine", "ferry.jsonl", "--model", url).code == 0
    assert list_delivered() == [REWORDED]
    assert sum(body["max_tokens"] < 3000 for body in bodies) <= 2 * len(TEXTS)


@pytest.mark.slow
@pytest.mark.parametrize("rows", [3, 101])
@pytest.mark.parametrize(("is_judge", "key"), [(False, "`max_tokens`"), (True, "`judge_max_tokens`")])
def test_a_limit_that_reasoning_uses_up_is_named(rows, is_judge, key):
    write_rows(range(10, 10 + rows))
    with serving(lambda prompt: 10**6 * (("reply YES" in prompt) == is_judge)) as (url, _):
        done = call("refine", "ferry.jsonl", "--model", url, "--judge", url)
    assert key in done.err and "stronger" not in done.err


@pytest.mark.slow
def test_run_takes_a_purpose_and_trains_on_its_rows():
    write_rows(range(10, 50))
    with serving() as (url, bodies):
        options = ["--model", str(tiny_model()), "--writer", url, "--purpose", "shorten", "--aim", "task"]
        assert "at most" in call("run", "ferry.jsonl", *options, "--dry-run").err and not bodies
        done = call("run", "ferry.jsonl", *options, "--stage", "refine")
        assert "leave one out" in call("init", "ferry.jsonl", *options, "--no-rewrite", "--to", "other").err
    assert re.search(r"faithful: (\d+) of \1 rows refined", done.err), done.err
    spec = load_spec("ferry.yaml")
    assert "Shorten" in spec.graph["rewritten"].params.prompt and spec.graph["faithful"].params.allow == ("dropped",)
    assert "faithful" in {method.data for method in spec.train.methods.values()}


@pytest.mark.slow
def test_a_local_writer_with_another_purpose_neither_searches_nor_prefers_the_reference(monkeypatch):
    monkeypatch.setattr("refinery.recipe.refine.spec.LARGE_WRITER", 1)
    planned = refinery.refine("ferry.jsonl", str(tiny_model()), purpose="mend", dry_run=True)
    assert list(planned.spec.graph) == ["rewritten", "reworded", "faithful"]
    assert [(step.step, step.requests) for step in planned.forecast] == [("rewritten", len(TEXTS)), ("faithful", 0)]
    assert [step.check_seconds > 0 for step in planned.forecast] == [False, True]


@pytest.mark.parametrize(
    ("given", "language", "is_own"),
    [
        ("translate:German", "de", False),
        ("Translate into french.", "fr", False),
        ("translate ja", "ja", False),
        ("translate:Brazilian Portuguese", "pt", False),
        ("translate:Klingon", "any", False),
        ("Translate to German, informally.", "de", True),
        ("Übersetze ins Französische.", "any", True),
        ("Explain French terms in plain English.", "same", True),
        (" Mend ", "same", False),
    ],
)
def test_a_purpose_is_named_or_else_an_instruction(given, language, is_own):
    purpose = choose_purpose(given, are_english=True)
    assert (purpose.language, purpose.instruction) == (language, given if is_own else None)


@pytest.mark.parametrize(
    ("given", "cure"), [("translate", "translate:German"), ("translate:", "language"), (" ", "mend")]
)
def test_an_incomplete_purpose_is_refused(given, cure):
    with pytest.raises(UserError, match=cure):
        choose_purpose(given, are_english=True)


@pytest.mark.parametrize(
    ("instruction", "layout"),
    [
        ("Be friendly.", "lists tables code closing_line"),
        ("One paragraph.", "code closing_line"),
        ("Reformat; plain format.", "code"),
    ],
)
def test_an_instruction_frees_only_the_layout_that_it_speaks_of(instruction, layout):
    assert choose_purpose(instruction, are_english=True).layout == tuple(layout.split())


@pytest.mark.parametrize("instruction", ["Say {{ 1 + 1 }} {% x %}", "Tone: ${HOME} # warm", "One\n  two\tthree\u2028é"])
def test_an_instruction_reaches_the_writer_as_it_was_typed(instruction):
    text = render_yaml(Block(name=Lines(choose_purpose(instruction, are_english=True).prompt)))
    assert instruction in render(parse(text, "spec").data["name"], {"question": "Q", "answer": "A"})


@pytest.mark.parametrize(
    ("format_lines", "count", "page"),
    [
        (format_examples, 2, "docs/refining.md"),
        (format_examples, None, "tests/bench/results/purposes.md"),
        (format_purposes, None, "tests/bench/results/purposes.md"),
    ],
)
def test_the_manuals_rows_and_counts_are_the_stored_ones(format_lines, count, page):
    assert "\n".join(format_lines().splitlines()[:count]) in (Path(__file__).parents[2] / page).read_text("utf-8")
