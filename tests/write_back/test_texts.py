"""Files as people and programs write them, byte for byte; and where in a row the answer and its copies stand."""

import bz2
import csv
import json
import lzma
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from refinery.data.content import open_zstd
from refinery.data.formats.write_back import Written, write_back
from refinery.data.settings import SourceSpec
from refinery.errors import UserError
from tests.cli_tools import call
from tests.models.server import saying

QUESTION, OLD, NEW = "When is high tide?", "The tide is high at noon.", 'It\'s high,\n"at" noon.'
HEADERLESS = {"layout": "headerless", "prompt": "{{ column1 }}", "answer": "{{ column2 }}"}
JOINED = {"answer": "{{ question }} {{ answer }}"}
PARAGRAPHS = {"layout": "text", "prompt": "{{ text.split('A:')[0] }}", "answer": "{{ text.split('A:')[1] | trim }}"}


def rewrite(suffix: str, data: bytes, answers: list, **keys: str) -> tuple[bytes, Written]:
    Path(f"a{suffix}").write_bytes(data)
    written = write_back(SourceSpec(path=f"a{suffix}", **keys), answers, Path(f"b{suffix}"))
    return Path(f"b{suffix}").read_bytes(), written


def expand(template: str, side: int) -> bytes:
    """«old→new» marks what changes."""
    parts = template.replace("»", "«").split("«")
    chosen = (part.split("→")[side] if index % 2 else part for index, part in enumerate(parts))
    return "".join(chosen).encode("utf-8", "surrogateescape")


CASES = {
    "numbers and escapes": (
        ".jsonl",
        '{"x":1.10,"answer" : "«\\u0061→\\u00e9»","y":[NaN,1E400],"question":"\\u2028\\/"}\r\n{}',
        ["é"],
    ),
    "line separators": (".jsonl", '{"question":"é","answer":"«a→é\\u2028\\u0085»"}\n\n{}\n', ["é\u2028\x85"]),
    "broken lines": (
        ".jsonl",
        '// mine\n\n7\n{"a":"\udcff"}\n{"question":"q","answer":"«a→b»"}\n{"cut',
        [*[None] * 3, "b"],
    ),
    "rows in one line": (
        ".jsonl",
        '{}\n{"question":"q","answer":"a"}{"question":"q","answer":"«a→b»"} {x\n{"question":"q","answer":"«a→c»"}\n',
        [None, None, "b", None, "c"],
    ),
    "one row": (".jsonl", '{"answer":"first","question":"q","answer":"«a→b»"}\n', ["b"]),
    "objects in a row": (".json", '{\n "question": "q",\n "answer": "«a→b»"\n}\n{\n "question": "q"\n}', ["b"]),
    "two arrays": (
        ".json",
        '[1, {"question":"q","answer":"a"}]\n[{"question":"q","answer":"«a→b»"}]',
        [None, None, "b"],
    ),
    "short and long rows": (".csv", 'question,answer,note\nq,a\nq,a,n,x\n"q,a,n\nq,«a→b»,n,,\n', [*[None] * 3, "b"]),
    "carriage return": (".csv", 'question,answer\nq,«a→"b\r=c"»\nq,a\n', ["b\r=c"]),
    "title and hint": (".csv", "sep=;\r\nTides;\r\n\r\n question ;answer\r\n;\r\nq;«a→b,c»", ["b,c"]),
    "joined files": (".csv", "question,answer\nq,«a→b»\nanswer,question\n«a→c»,a\n", ["b", "c"]),
    "nameless columns": (".csv", ",question,,answer\n,a,,«a→b»\n0,a,a,«a→c»\n", ["b", "c"]),
    "quotes stay": (".csv", '"id","question","answer"\n007,"q","«a→b»"\n', ["b"]),
    "spaces": (".csv", 'question, answer\n"q, r", «a→"b, c"»\n', ["b, c"]),
    "backslashes": (".csv", 'question,answer\n"«\\"→""»q",«a→"b"»\n"\\"q",a\n', ["b"]),
    "quotes as text": (".csv", 'question,answer\n«"q" r,a→"""q"" r","b,c"»\n', ["b,c"]),
    "formula": (".csv", 'question,answer\n=q,«a→" =1+1"»\nq,«a→" \t@b"»\nq,-a\n', ["=1+1", "\t@b"]),
    "bare tabs": (".tsv", 'question\tanswer\nq\t«a→b "c", d»\nq\t«a→"b\tc"»\n', ['b "c", d', "b\tc"]),
    "no header": (".csv", 'q,«a→b»\n«r,\'a, a\'→"r","c"»\ns,a\n', ["b", "c"], HEADERLESS),
    "new column": (
        ".csv",
        "Tides\nquestion,answer«→,refined_answer»\nq,a«→,»\n\nq,a«→,b»,\nq«→,»\nq,a«→,c»",
        [None, "b", None, "c"],
        JOINED,
    ),
    "second column": (".tsv", "question«→\trefined_answer»\nq«→\tb»\n", ["b"], {"answer": "{{ question }}!"}),
    "comments": (".yaml", '# tides\n- question: q  # why\n  answer: «a→"no: #"»  # so\n  n: 1.10\n', ["no: #"]),
    "block": (
        ".yaml",
        "- answer: «>\r\n    a\r\n    a→|-\r\n    b\r\n\r\n     c»\r\n\r\n  # why\r\n  question: q\r\n",
        ["b\n\n c"],
    ),
    "anchor": (
        ".yaml",
        '- {question: &q q, answer: «&a a→"b"»}\n- {question: *q, answer: «*a→a»}\n- {question: r, answer: «*a→"c"»}\n',
        ["b", None, "c"],
    ),
    "repeated row": (
        ".yaml",
        '- &r {question: q, answer: a, n: 4}\n- «*r→{question: q, answer: "b", n: 4}»\n- *r\n- 7\n',
        [None, "b"],
    ),
    "paragraphs": (".txt", "Q: q\r\nA: «a→b\r\nc»\r\n\r\n\r\nQ: r\r\nA: a\r\n", ["b\n\nc"], PARAGRAPHS),
    "lines of text": (".txt", "Q: q A: a\nQ: r A: «a→b c»\n", [None, "b\nc"], PARAGRAPHS),
}


@pytest.mark.parametrize("name", CASES)
def test_all_other_bytes_stay(name: str) -> None:
    suffix, template, answers, *keys = CASES[name]
    assert rewrite(suffix, expand(template, 0), answers, **dict(*keys))[0] == expand(template, 1)


@pytest.mark.parametrize(
    ("name", "note"),
    [
        ("short and long rows", "2 rows cannot be read (the first at a.csv:2), and stay as they were"),
        ("formula", "2 cells got a space"),
        ("new column", "2 new answers are in the column refined_answer"),
        ("paragraphs", "1 new answers lost a line break"),
    ],
)
def test_what_else_differs_is_said(name: str, note: str) -> None:
    suffix, template, answers, *keys = CASES[name]
    assert rewrite(suffix, expand(template, 0), answers, **dict(*keys))[1].notes[0].startswith(note)


@pytest.mark.parametrize(("suffix", "unpack"), [(".bz2", bz2.open), (".xz", lzma.open), (".zst", open_zstd)])
def test_the_name_says_whether_to_compress(suffix: str, unpack) -> None:
    Path("a.csv").write_text("question,answer\nq,a\n")
    write_back(SourceSpec(path="a.csv"), ["b"], Path(f"b.csv{suffix}"))
    with unpack(Path(f"b.csv{suffix}")) as file:
        assert file.read() == b"question,answer\nq,b\n"


@pytest.mark.parametrize(
    ("name", "text", "keys"),
    [("a.json", '{"question": ["q", "r"], "answer": ["a", "b"]}', JOINED), ("a.txt", "A: x", PARAGRAPHS)],
)
def test_a_failure_leaves_the_earlier_file(name: str, text: str, keys: dict) -> None:
    Path(name).write_text(text)
    Path("b").write_text("earlier")
    with pytest.raises(UserError, match="refined_answer"):
        write_back(SourceSpec(path=name, **keys), ["c"], Path("b"), whole=True)
    assert Path("b").read_text() == "earlier" and {file.name for file in Path().iterdir()} == {name, "b"}


# ---- the answer's place, and its copies


def chat(answer: str) -> list[dict]:
    turns = [("user", "Hello"), ("assistant", OLD), ("user", QUESTION), ("assistant", answer)]
    return [{"role": role, "content": text} for role, text in turns]


def pair(answer: str) -> dict:
    return {"question": QUESTION, "answer": answer}


SHAPES = {
    "chat": (lambda text: {"messages": chat(text)}, ""),
    "chat as JSON": (lambda text: {"messages": json.dumps(chat(text), indent=1)}, ""),
    "chat as Python prints it": (lambda text: {"messages": repr(chat(text))}, ""),
    "nested": (lambda text: {"data": pair(text), "id": 1}, ""),
    "rendered": (lambda text: {"text": f"<|user|>\n{QUESTION}</s>\n<|assistant|>\n{text}</s>"}, ""),
    "logged": (lambda text: {"request": {"messages": chat("")[:3]}, "response": {"message": chat(text)[3]}}, ""),
    "quoted by the prompt": (lambda text: pair(text) | {"context": f"Tables: {OLD}"}, ""),
    "copy as text": (lambda text: pair(text) | {"text": f"Q: {QUESTION}\nA: {text}</s>"}, "text, which is renewed"),
    "copy beside a chat": (lambda text: {"generation": text, "messages": chat(text)}, "generation, which is renewed"),
    "copy as a chat": (lambda text: pair(text) | {"conversation": json.dumps(chat(text))}, "conversation, which is"),
    "passage": (lambda text: pair(text) | {"text": f"Tables: {OLD}"}, "old answer in the column text"),
    "original": (lambda text: pair(text) | {"original": OLD}, "old answer in the column original"),
    "later turn": (lambda text: {"messages": [*chat(text), {"role": "user", "content": f"{OLD} Why?"}]}, "old answer"),
}


@pytest.mark.parametrize("name", SHAPES)
def test_the_answer_is_replaced_and_a_copy_renewed_or_named(name: str) -> None:
    shape, note = SHAPES[name]
    data, written = rewrite(".jsonl", f"{json.dumps(shape(OLD))}\n".encode() * 2, [NEW])
    assert list(map(json.loads, data.splitlines())) == [shape(NEW), shape(OLD)]
    assert [note in each for each in written.notes] == [True] * bool(note)


@pytest.mark.parametrize(("other", "notes"), [("Noon is late.", 0), ("No", 1)])
def test_a_short_answer_inside_another_text_is_no_copy(other: str, notes: int) -> None:
    assert len(rewrite(".jsonl", json.dumps(pair("No") | {"note": other}).encode(), [NEW])[1].notes) == notes


def test_a_row_that_has_its_answer_as_tokens_is_refused() -> None:
    with pytest.raises(UserError, match=r"a.jsonl.*input_ids.*tokenize"):
        rewrite(".jsonl", json.dumps(pair(OLD) | {"input_ids": [4, 2]}).encode(), [NEW])
    assert not Path("b.jsonl").exists()


@pytest.mark.slow
def test_refine_refuses_tokens_before_any_request() -> None:
    rows = [pair(f"Tide {n} is high at noon, and low six hours later.") | {"input_ids": [4, 2]} for n in range(9)]
    pq.write_table(pa.Table.from_pylist(rows), "a.parquet")
    asked: list[str] = []
    with saying(asked.append) as url:
        done = call("refine", "a.parquet", "--model", "m", "--model-url", url, "--answers", "prose")
    assert done.code == 2 and "would keep the old answer" in done.err and not asked, done.err


def test_a_chat_in_a_cell_stays_json() -> None:
    with Path("a.csv").open("w", newline="") as file:
        csv.writer(file).writerows([["id", "messages"], [1, json.dumps(chat(OLD))]])
    write_back(SourceSpec(path="a.csv"), ["High\tat noon."], Path("b.csv"))
    with Path("b.csv").open(newline="") as file:
        assert json.loads(list(csv.reader(file))[1][1]) == chat("High\tat noon.")


def test_a_file_of_validation_rows_is_named_and_not_appended() -> None:
    Path("held.csv").write_text("question,answer\nr,a\n")
    data, written = rewrite(".csv", b"question,answer\nq,a\n", ["b", None], validation_path="held.csv")
    assert data == b"question,answer\nq,b\n" and "held.csv" in written.notes[0]
