"""Calculations in `refinery refine` and `refinery init`, with a scripted model."""

import json
import re
from pathlib import Path

import pytest

import refinery
from refinery.checks.faithfulness import KNOWN_SOLUTIONS
from reports.gather.rows import gather
from reports.sections import funnel
from reports.view.server import Run
from tests.cli_tools import call
from tests.models.server import saying

pytestmark = pytest.mark.slow


def make_row(n):
    answer = f"They hold {n} * 7 = <<{n}*7={7 * n}>>{7 * n} jars.\n#### {7 * n}"
    return {"question": f"How many jars do {n} shelves of 7 hold?", "answer": answer}


def write_rows(rows):
    Path("jars.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows))


def read_answers():
    return [json.loads(line)["answer"] for line in Path("jars_refined.jsonl").read_text().splitlines()]


def solve(prompt):
    """Right by itself (2, 3), right with the reference (4), with a false sum (5), and without working (6). As a
    judge it knows the solutions of its trial, and passes all others."""
    if "reply YES" in prompt:
        return "NO" if any(texts.response in prompt for texts, is_sound in KNOWN_SOLUTIONS if not is_sound) else "YES"
    n, is_guided = int(re.findall(r"do (\d+) shelves", prompt)[0]), "Known solution" in prompt
    texts = {4: "7 * 4 = 28." if is_guided else "7 + 4 = 11.", 5: "7 * 5 = 36, so 35.", 6: "42"}
    return texts.get(n, f"So 7 * {n} = \\boxed{{{7 * n}}}.")


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_refine_takes_the_own_solution_else_a_guided_one_else_the_reference():
    reasoned = {
        "question": "How many jars do 8 shelves of 7 hold?",
        "answer": "<scratchpad>8 * 7</scratchpad>\n#### 56",
    }
    write_rows(rows := [*map(make_row, range(2, 7)), reasoned])
    with saying(solve) as url:
        command = ["refine", "jars.jsonl", "--model", "m", "--model-url", url]
        done = call(*command)
        new = ["So 7 * 2 = 14.\n#### 14", "So 7 * 3 = 21.\n#### 21", "7 * 4 = 28.\n#### 28"]
        assert read_answers() == [*new, *(row["answer"] for row in rows[3:])]
        shares = "2 own (33%), 1 guided (17%), 3 original (50%)"
        assert shares in done.out and "solved 2 of the first 5 rows" in done.err and "calculator notes" in done.err
        assert call(*command, "--json").json["reasons"] == {"false_equation": 1, "lost_working": 1, "has_reasoning": 1}

        spec = Path("jars_refine.yaml")
        loaded = refinery.load_spec(spec)
        store = refinery.open_store(loaded.store_path)
        assert re.search(
            "own answers are 2 .* in view 1 .* original answers 3", str(funnel.render(gather(store, loaded)))
        )
        assert Run("jars", store, loaded).state()["steps"][-1]["authors"] == shares

        spec.write_text(spec.read_text().replace("# unnoted:", "unnoted:"))
        assert shares in call(*command).out
    assert read_answers()[2:5] == [new[2], "They hold 5 * 7 = 35 jars.\n#### 35", "They hold 6 * 7 = 42 jars.\n#### 42"]


def test_a_writer_that_fails_as_a_judge_is_not_shown_the_references():
    write_rows(rows := list(map(make_row, range(2, 5))))
    asked = []
    with saying(lambda prompt: asked.append(prompt) or ("YES" if "reply YES" in prompt else solve(prompt))) as url:
        command = ["refine", "jars.jsonl", "--model", "m", "--model-url", url]
        done = call(*command)
        assert read_answers()[2] == rows[2]["answer"] and not any("Known solution" in prompt for prompt in asked)
        assert "10 of 20 known solutions" in done.err and "`unchecked: pass`" in done.err
        assert "1 guided" in call(*command, "--set", "graph.rewritten.unchecked=pass").out


def test_a_model_that_solves_hardly_any_is_not_paid_for_the_rest():
    write_rows(rows := list(map(make_row, range(2, 102))))
    asked = []
    with saying(lambda prompt: asked.append(prompt) or "It is 1.") as url:
        done = call("refine", "jars.jsonl", "--model", "m", "--model-url", url, "--set", "graph.rewritten.samples=1")
    assert read_answers() == [row["answer"] for row in rows] and len(asked) == 32
    assert "solved 0 of the first 32 rows" in done.err and "100 original" in done.out


def test_another_purpose_rewrites_and_keeps_the_closing_line_and_true_equations():
    write_rows(list(map(make_row, range(3, 6))))
    with saying(lambda prompt: solve(prompt) if "shelves" in prompt else "?") as url:
        keys = ["--set", "graph.faithful.cross_encoder=null"]
        done = call("refine", "jars.jsonl", "--model", "m", "--model-url", url, "--purpose", "shorten", *keys, "--json")
    assert read_answers()[0] == "So 7 * 3 = 21.\n#### 21" and not done.json["counts"]["authors"]
    assert done.json["reasons"] == {"changed_layout": 1, "false_equation": 1}


def test_the_written_spec_learns_solutions_and_chooses_by_accuracy_against_the_base():
    write_rows(list(map(make_row, range(2, 62))))
    said = []
    spec = refinery.init("jars.jsonl", "lab", clean=True, log=said.append)
    assert [spec.graph[name].op for name in ("unnoted", "rewritten", "faithful")] == [
        "sql",
        "self_first",
        "faithfulness_filter",
    ]
    select, solving = spec.train.select, spec.graph["rewritten"].params
    assert (select.by, select.check, select.against_base) == ("check", "number", True)
    assert spec.train.methods["anchored"].data == "faithful" and solving.worked
    assert spec.evaluate.max_tokens >= solving.max_tokens and "60 of 60 rows have calculator notes" in "\n".join(said)
    quick = ["graph.rewritten.trial.rows=2", "sources.general.limit=8", "evaluate.general=[lab_format]"]
    quick += ["evaluate.limit=8", "train.defaults.max_steps=1", "train.defaults.learning_rate=1e-7"]
    done = call("run", str(spec._file), *(f"--set={each}" for each in quick))
    assert "No candidate beats the base on the 6 validation rows" in " ".join(done.out.split())
    assert not any(
        "<<" in row.answer + row.response for row in refinery.open_store(spec.store_path).examples("unnoted")
    )


@pytest.mark.parametrize("is_judged", [False, True])
def test_a_writer_sees_the_reference_only_if_a_judge_reads_its_solutions(is_judged):
    write_rows(list(map(make_row, range(2, 14))))
    with saying(solve) as url:
        judge = {"judge": "w", "judge_url": url} if is_judged else {}
        written = refinery.init("jars.jsonl", "lab", writer="w", writer_url=url, log=lambda _: None, **judge)
        store = refinery.run(refinery.load_spec(written._file, ["sources.general.limit=2"]), ["refine"])
    learnt = {row.question: row.response for row in store.examples("faithful")}
    guided = "7 * 4 = 28.\n#### 28" if is_judged else make_row(4)["answer"]
    expected = ["So 7 * 3 = 21.\n#### 21", guided, make_row(5)["answer"], make_row(6)["answer"]]
    assert [learnt[make_row(n)["question"]] for n in (3, 4, 5, 6)] == expected
    assert written.graph["faithful"].params.judge_trial == is_judged
