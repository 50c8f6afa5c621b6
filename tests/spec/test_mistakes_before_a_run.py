"""What `run` would refuse, and the spec alone shows, is a mistake for `validate`: at its line, with the cure."""

from pathlib import Path

import pytest

from tests.cli_tools import call

HEAD = """\
models:
  self: {backend: openai, model: writer, base_url: "http://127.0.0.1:9/v1"}
  scorer: {backend: openai, model: writer, base_url: "http://127.0.0.1:9/v1", likelihood: echo, tokenizer: lab}
source: {path: rows.jsonl}
graph:
  said: {op: rewrite, from: source}
"""


@pytest.mark.parametrize(
    ("step", "wrong", "right", "message"),
    [
        ("op: fuse, from: said{}", ", judges: [likelihood]", "", "models.self is a server; use `judges:"),
        ("op: fuse, from: said, rule: pick, judge_model: {}", "self", "scorer", "`likelihood: prompt_logprobs`"),
        ("op: select, from: said, by: likelihood, model: {}", "self", "scorer", "a model that scores text"),
        ("op: join, from: [source, said], take: {}", "sayd", "said", 'no branch "sayd" (did you mean "said"?)'),
        ("op: join, from: [source, said], candidates: [{}]", "other", "said", 'no branch "other"'),
        ("op: mix, from: [said, source], share: {{{}: 0.1}}", "said", "source", "it draws from source"),
        ("op: deduplicate, from: [said, source], against: {}", "test", "source", '`against` names "test"'),
        ("op: deduplicate, from: {}, against: said", "said", "[source, said]", "it reads only said"),
        ("op: synthesize, from: said, n: 2, model: {}", "self", "scorer", "set `tokenizer` under models.self"),
        ("op: sql, from: said, query: {} * FROM said", "SELCT", "SELECT", "syntax error"),
        ("op: sql, from: said, query: {} said", "DROP TABLE", "FROM", "a single SELECT"),
        ("op: fuse, from: said, judge_model: {}", "nobody", "scorer", 'there is no model "nobody"'),
    ],
)
def test_a_step_that_cannot_run_is_not_valid(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str, wrong: str, right: str, message: str
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("rows.jsonl").write_text('{"question": "When does the pool open?", "answer": "At six."}\n')
    Path("spec.yaml").write_text(f"{HEAD}  next: {{{step.format(wrong)}}}\n")
    done = call("validate", "spec.yaml", "--json")
    (mistake,) = done.json["mistakes"]
    assert done.code == 2 and mistake["line"] == 7 and message in mistake["message"]
    Path("spec.yaml").write_text(f"{HEAD}  next: {{{step.format(right)}}}\n")
    assert call("validate", "spec.yaml", "--json").json["mistakes"] == []
