"""Whether Granite-350M learns more from its own checked solutions than from GSM8K's.

    python -m tests.bench.worked               # the pieces that have no result yet
    python -m tests.bench.worked refine        # then, in any order: base, sft, sft_own, sft_refined, anchored
    python -m tests.bench.worked table         # prints it, and fills it into docs/worked.md
    python -m tests.bench.worked rescore       # the stored answers under today's rule, without a model

Run the pieces from one folder, whose `runs` holds the store; each resumes after any stop. An arm takes up to 15 GiB, so
two at a time need 32, and a copy of that folder after `refine`. GSM8K is read from the folder in REFINERY_DATA. The
arms learn with bfloat16 arithmetic, so the CPU should have it. On one core, a step on the refined rows takes 40 to 55
seconds, and an arm's test half an hour.

The design, fixed before any test item was read:

    rows        556 of GSM8K's training rows from the 4,001st on, drawn with seed 0: 500 are learnt, 56 validate. The
                checks on solutions were written on earlier rows. Calculator notes stay.
    spec        what `refinery init` writes for them, with bfloat16 and the whole suite of skills.
    arms        base; sft on the raw rows; sft_refined, the same on the refined ones; anchored, the recipe on the
                refined ones. Seed 0 of each, with its own measured rate and end. Nothing is tuned or run again.
    test        600 of GSM8K's test items, drawn with seed 0. One greedy answer of at most 512 tokens in every arm,
                marked by the rule `number`, so that no arm gains by the closing line.
    primary     sft_refined minus sft on the test, paired by item, with its 95% interval.
    goal        met if that is at least 3 points, and the same difference in the mean of the skills is not below 0.
                The gain counts as shown only if its interval excludes 0. Every arm is published, whatever it scores.
    limits      One seed, so the intervals cover the items and not the training. Own solutions are longer than the
                references, so the refined arms learn more tokens. They may also take more steps, up to two epochs:
                their end is read on training rows, and that of sft on validation rows. That limit was set once base
                and sft had been tested, and before either refined arm was.

sft_own was added later, and its design fixed before it ran: sft on the model's own solutions alone, without guided ones
and without the rows that it did not solve. It refines its own rows and learns in float32, in about three core hours.
"""

import argparse
import json
import random
import re
from dataclasses import asdict
from pathlib import Path

import refinery
from evals.compare.items import BASE
from evals.harness.answer_form import PREFIX
from refinery.checks import READINGS, agrees
from refinery.data.public.publishers import read_published
from refinery.graph.row_totals import fates
from refinery.pipeline.evaluate import record_base
from refinery.recipe.outline import format_value
from refinery.records import digest
from refinery.store import history
from refinery.store.store import Store
from tests.bench.forgetting import STORE, describe_training, score_checkpoint
from tests.bench.forgetting_pieces import BFLOAT16, GRANITE, prune_graph, read_method
from tests.bench.forgetting_scores import NAMES, estimate_change, estimate_score, select_panels, to_panels
from tests.bench.forgetting_tables import markdown

RESULTS = Path(__file__).parent / "results" / "worked"
PAGE = Path(__file__).parents[2] / "docs" / "worked.md"
MARKED = re.compile(r"(?<=<!-- worked -->\n).*?(?=<!-- end -->)", re.DOTALL)
MODEL, RULE = GRANITE, "number"
OVERRIDES = ["evaluate.skill_items=all", "evaluate.max_tokens=512"]
WITH_GUIDED = [*BFLOAT16, "graph.rewritten.unchecked=pass"]
OWN_ALONE = ["graph.rewritten.fallback=drop", "graph.faithful.fallback=drop", "train.select.limit=2"]
"""Validation chooses nothing, since an arm has one candidate."""
SEEN_ROWS, ROWS, TEST_ITEMS = 4000, 556, 600
ARMS = (BASE, "sft", "sft_own", "sft_refined", "anchored")
PIECES = ("refine", *ARMS)
CONTRASTS = (
    ("sft_refined", "sft"),
    ("sft_own", "sft"),
    ("sft", BASE),
    ("sft_own", BASE),
    ("sft_refined", BASE),
    ("anchored", BASE),
    ("anchored", "sft"),
)


def draw_rows():
    """Return (the rows to learn and validate on, the test items)."""
    train, test = (read_published(f"gsm8k/{name}.jsonl") for name in ("train", "test"))
    return random.Random(0).sample(train[SEEN_ROWS:], ROWS), random.Random(0).sample(test, TEST_ITEMS)


def load_arm(arm):
    """Return the written spec with this arm as its only method, and only the steps that it reads."""
    folder = Path("runs", "worked-rows")
    folder.mkdir(parents=True, exist_ok=True)
    for name, rows in zip(("train", "test"), draw_rows(), strict=True):
        (folder / f"{name}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows), "utf-8")
    settings = [*OVERRIDES, *(OWN_ALONE if arm == "sft_own" else WITH_GUIDED)]
    written = refinery.init(folder / "train.jsonl", MODEL, to=folder, overrides=settings)
    refined = {"method": "sft", "data": written.train.methods["anchored"].data}
    method = refined if arm in ("sft_own", "sft_refined") else read_method(written, arm)
    changes = prune_graph(written, method) | {"train.methods": {arm: method}, "train.select.among": [arm]}
    changes |= {"name": f"worked-{arm}", "store": str(STORE)}
    assert {written.train.select.check, written.evaluate.own["test"].check} == {RULE}
    overrides = [f"{key}={format_value(value)}" for key, value in changes.items()]
    return refinery.load_spec(written._file, [*overrides, *settings])


def refine_rows(arm="sft_refined"):
    spec = load_arm(arm)
    store = refinery.run(spec, ["refine"])
    steps = history.latest(store, spec.graph)
    (fate,) = fates(store, spec, steps)
    return {"rows": asdict(fate), "reasons": {step.name: step.reasons for step in history.funnel(store, steps)}}


def run_arm(arm):
    spec = load_arm("sft" if arm == BASE else arm)
    if arm == BASE:
        store, described = Store(spec.store_path), {}
        checkpoint = store.checkpoint(record_base(spec, store, ""))
    else:
        store = refinery.run(spec, ["refine", "train"])
        (choice,) = store.choices(spec.point.id)
        checkpoint = store.checkpoint(choice["checkpoint"])
        described = describe_training(checkpoint["manifest"]) | {"validation": choice["validation"]}
    if arm == "sft_own":
        described["refined"] = refine_rows(arm)
    scores = score_checkpoint(spec, store, checkpoint, None)
    samples = [each for each in store.samples(checkpoint["fingerprint"], "test") if each.metric == "acc"]
    cut_off = [each.value for each in store.scores(checkpoint["fingerprint"], f"{PREFIX}/test") if each.metric == "cut"]
    answers = {name_item(each.target): each.response for each in samples}
    return mark_answers(described | {"scores": scores, "cut_off": cut_off[-1], "answers": answers})


def name_item(reference):
    """No text of the public rows is stored."""
    return digest(reference.strip(), 12)


def mark_answers(result):
    references = {name_item(row["answer"]): row["answer"] for row in draw_rows()[1]}
    right = "".join(str(int(agrees(RULE, result["answers"][name], references[name]))) for name in sorted(references))
    domain = {"items": digest(sorted(references), 12), "right": right}
    return result | {"scores": result["scores"] | {"domain": domain}, "rule_version": READINGS[RULE]}


def path_of(piece):
    return RESULTS / f"{piece}.json"


def load_result(piece):
    return json.loads(path_of(piece).read_text("utf-8"))


def save_result(piece, result):
    RESULTS.mkdir(exist_ok=True)
    path_of(piece).write_text(json.dumps(result) + "\n", "utf-8")


def run_piece(piece):
    save_result(piece, refine_rows() if piece == "refine" else run_arm(piece))


def list_missing():
    return [piece for piece in PIECES if not path_of(piece).exists()]


def format_estimate(estimate, sign=""):
    value, low, high = (f"{100 * each:{sign}.1f}" for each in (estimate.value, estimate.low, estimate.high))
    return f"{value} [{low}, {high}]".replace("-", "−")


def format_tables():
    runs = [load_result(arm) | {"method": arm, "seed": 0} for arm in ARMS if path_of(arm).exists()]
    measured = [run["method"] for run in runs]
    assert len({run["rule_version"] for run in runs}) == 1, "the arms were marked by different rules: rescore"
    panels = to_panels(runs)
    sides = select_panels(panels, "domain"), select_panels(panels, "general", "other")
    head = [
        f"{name} (n {sum(len(each.items) for each in side):,})"
        for name, side in zip(("test", "skills"), sides, strict=True)
    ]
    arms = [[NAMES[arm], *(format_estimate(estimate_score(side, arm)) for side in sides)] for arm in measured]
    for line, run in zip(arms, runs, strict=True):
        line += [f"{run['learning_rate']:.1e}", str(run["steps"])] if "steps" in run else ["", ""]
        line += [f"{run['cut_off']:.0%}"]
    pairs = [pair for pair in CONTRASTS if set(pair) <= set(measured)]
    changes = {pair: [estimate_change(side, *pair) for side in sides] for pair in pairs}
    contrasts = [
        [f"{NAMES[arm]} minus {NAMES[other]}", *(format_estimate(each, "+") for each in estimates)]
        for (arm, other), estimates in changes.items()
    ]
    authors = load_result("refine")["rows"]["authors"]
    shares = ", ".join(f"{authors.get(each, 0)} {each}" for each in ("own", "guided", "original"))
    scores = markdown(["% [95%]", *head, "learning rate", "steps", "cut off"], arms)
    return "\n\n".join([scores, markdown(["points [95%]", *head], contrasts), f"The refined rows are {shares}."])


def fill_table(page):
    return MARKED.sub(lambda _: f"\n{format_tables()}\n\n", page, count=1)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", nargs="?", choices=[*PIECES, "table", "rescore"])
    what = parser.parse_args().what
    if what in list_missing():
        run_piece(what)
    elif what == "rescore":
        for arm in set(ARMS) - set(list_missing()):
            save_result(arm, mark_answers(load_result(arm)))
    elif what == "table":
        PAGE.write_text(fill_table(PAGE.read_text("utf-8")), "utf-8")
        return print(format_tables())
    print(f"missing: {' '.join(list_missing()) or 'nothing'}")


if __name__ == "__main__":
    main()
