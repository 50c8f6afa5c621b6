"""The one command, with no setting given, on a file of each aim. The rows in rows/ are invented and model-written.

    python -m tests.bench.aims smol-ferry FOLDER [--no-baseline] [--set KEY=VALUE]   # resumes after any stop
    python -m tests.bench.aims smol-ferry NEW_FOLDER --timed         # on idle cores, with no answers cached
    python -m tests.bench.aims smol-second FOLDER                    # after `families smol-sql FOLDER`
    python -m tests.bench.aims --tables                                              # the one in docs/results.md

A FAQ's columns `reworded` and `facts` were written before any run, and the command never sees them. They give a count
that is independent of the verdict: an answer is right if it has each of its `facts`.
"""

import argparse
import csv
import json
import os
import re
import time
from contextlib import chdir
from pathlib import Path

import refinery
from evals.compare.estimates import count_items
from evals.compare.items import BASE, align_items
from evals.skills import SKILLS
from refinery.store.store import Store
from reports.gather.models import read_choice
from reports.gather.rows import gather
from reports.numbers import points_interval, score_interval
from tests.bench.families import MODELS
from tests.bench.forgetting import describe_training
from tests.bench.forgetting_rows import read_invented
from tests.bench.forgetting_scores import estimate_change, estimate_score, to_panels
from tests.bench.forgetting_tables import PAGE, markdown
from tests.bench.one_command import isolate_cache, summarise_stages

RESULTS = Path(__file__).parent / "results" / "aims"
DECLINE = "Sorry, I can only answer questions about the Skerry Line ferry."
PIECES = {
    "smol-ferry": "SmolLM2-135M, a ferry's FAQ",
    "granite-ferry": "Granite-350M, a ferry's FAQ",
    "smol-notes": "SmolLM2-135M, an app's FAQ",
    "granite-notes": "Granite-350M, an app's FAQ",
    "smol-garden": "SmolLM2-135M, an allotment site's FAQ",
    "granite-garden": "Granite-350M, an allotment site's FAQ",
    "smol-climbing": "SmolLM2-135M, a climbing centre's FAQ",
    "granite-climbing": "Granite-350M, a climbing centre's FAQ",
    "smol-vet": "SmolLM2-135M, a veterinary practice's FAQ",
    "granite-vet": "Granite-350M, a veterinary practice's FAQ",
    "smol-storage": "SmolLM2-135M, a self-storage company's FAQ",
    "granite-storage": "Granite-350M, a self-storage company's FAQ",
    "smol-music": "SmolLM2-135M, a music school's FAQ",
    "granite-music": "Granite-350M, a music school's FAQ",
    "smol-pirate": "SmolLM2-135M, a pirate's style",
    "smol-scope": "SmolLM2-135M, a scope",
    "smol-second": "SmolLM2-135M, intents after the SQL",
}
TESTS = {
    "manner": "the style",
    "outside": "off-topic declined",
    "inside": "on-topic answered",
    "counted recall": "facts as asked, counted",
    "counted ours": "facts in prepared paraphrases, counted",
    "recall": "the verdict's `recall`",
    "reworded": "the verdict's `reworded`",
    "heldout": "the new task",
    "earlier_smol_sql_train": "the earlier task",
}
SKILL_ROW, HEADER = "mean of {} skills", ["", "n", "before", "after", "change"]
OBLIQUE = ("vet", "storage")
FAQ_TESTS = {
    "counted recall": "as asked",
    "counted ours": "prepared paraphrases",
    "reworded": "the verdict's `reworded`",
}
MARKED = re.compile(r"(<!-- (aims|faqs) -->\n).*?(?=<!-- end -->)", re.DOTALL)


def read_rows(name):
    if name == "second":
        with (Path(os.environ["REFINERY_DATA"]) / "banking77" / "train.csv").open(encoding="utf-8") as file:
            rows = [{"question": f"Name the intent: {text}", "answer": label} for text, label in csv.reader(file)][1:]
        labels = sorted({row["answer"] for row in rows})[5::16]
        return [row for label in labels for row in [each for each in rows if each["answer"] == label][:30]]
    if name == "scope":
        return read_rows("ferry")[::2] + [row | {"answer": DECLINE} for row in read_rows("pirate")[::5]]
    return read_invented(name)


def write_rows(path, rows, column):
    lines = (json.dumps({"question": row[column], "answer": row["answer"]}) for row in rows if column in row)
    Path(path).write_text("".join(f"{line}\n" for line in lines), "utf-8")


def run_piece(piece, folder, overrides, *, baseline, timed):
    family, name = piece.split("-")
    model = "runs/smol-sql-train/model" if name == "second" else MODELS[family]
    folder.mkdir(parents=True, exist_ok=not timed)
    if timed:
        os.environ |= isolate_cache(folder.absolute() / "cache")
    start = time.monotonic()
    with chdir(folder):
        write_rows(f"{piece}.jsonl", rows := read_rows(name), "question")
        refinery.init(f"{piece}.jsonl", model, baseline=baseline)  # settings are chosen without the overrides
        spec = refinery.init(f"{piece}.jsonl", model, baseline=baseline, overrides=overrides)
        refinery.run(spec)
        seconds = round(time.monotonic() - start) if timed else None
        if "reworded" in rows[0]:  # no part of the command, and so of its time
            write_rows(f"{piece}-ours.jsonl", rows, "reworded")
            ours = f"evaluate.own.ours={{path: {piece}-ours.jsonl, check: key_facts}}"
            overrides = [ours, f"evaluate.other={json.dumps([*spec.evaluate.other, 'ours'])}", *overrides]
            refinery.run(spec := refinery.init(f"{piece}.jsonl", model, baseline=baseline, overrides=overrides))
        save_piece(piece, spec, rows, seconds)


def read_answers(store, checkpoint, benchmark):
    sql = "SELECT DISTINCT item, target, response FROM samples WHERE checkpoint = ? AND benchmark = ? ORDER BY item"
    return store.query(sql, [checkpoint, benchmark])


def count_facts(store, checkpoint, benchmark, rows):
    """Return a 1 or a 0 for each answer."""
    facts = {row["answer"]: row["facts"].split(";") for row in rows if "facts" in row}
    answers = [each for each in read_answers(store, checkpoint, benchmark) if each["target"] in facts]

    def has(fact, text):
        return re.search(rf"(?<![\w:]){re.escape(fact)}(?![\d:])", text, re.IGNORECASE)

    return "".join(str(int(all(has(fact, each["response"]) for fact in facts[each["target"]]))) for each in answers)


def save_piece(piece, spec, rows, seconds):
    """Each test has the marks of the base and of the delivered model, on the items that both were asked."""
    data = gather(Store(spec.store_path, read_only=True), spec)
    method = read_choice(data.store, spec).method
    arms, checkpoint = [BASE, method], data.trained[method][0]
    skills = align_items([panel for panel in data.panels if panel.benchmark in SKILLS], arms)
    panels = [*skills, *(panel for panel in data.panels if panel.benchmark not in SKILLS)]
    marks = {p.benchmark: ["".join(str(int(each)) for each in p.values[arm][0]) for arm in arms] for p in panels}
    for name in ("recall", "ours") if "facts" in rows[0] else ():
        fingerprints = (data.arms[arm][0]["fingerprint"] for arm in arms)
        marks[f"counted {name}"] = [count_facts(data.store, each, name, rows) for each in fingerprints]
    result = describe_training(checkpoint["manifest"]) | {"skill_items": spec.evaluate.skill_items}
    result |= {"seconds": seconds} if seconds else {}
    result |= {"forecast": summarise_stages(data.store), "dtype": checkpoint["manifest"]["compute_dtype"]}
    if "reworded" in marks:  # so that a new rule can score them again
        answers = read_answers(data.store, checkpoint["fingerprint"], "reworded")
        result["answers"] = {each["item"]: [each["target"], each["response"]] for each in answers}
    RESULTS.mkdir(exist_ok=True)
    (RESULTS / f"{piece}.json").write_text(json.dumps(result | {"marks": marks}) + "\n", "utf-8")
    print(markdown(HEADER, list(format_rows(piece))))


def read_tests(piece):
    """Return the piece's result, and its panels by the title of their test."""
    result = json.loads((RESULTS / f"{piece}.json").read_text("utf-8"))
    tests = {title: [] for title in (*TESTS.values(), SKILL_ROW)}
    for name, marks in result["marks"].items():
        runs = [
            {"method": arm, "seed": 0, "scores": {name: {"items": "", "right": right}}}
            for arm, right in zip((BASE, "tuned"), marks, strict=True)
        ]
        tests[TESTS.get(name, SKILL_ROW)] += to_panels(runs)
    return result, tests


def format_rows(piece):
    result, tests = read_tests(piece)
    minutes = f", {result['seconds'] / 60:.1f} minutes in all" if "seconds" in result else ""
    precision = " in bfloat16" * (result.get("dtype") == "bfloat16")
    yield [f"**{PIECES[piece]}**, {result['steps']} steps{precision}{minutes}", "", "", "", ""]
    for title, panels in (each for each in tests.items() if each[1]):
        scores = (f"{estimate_score(panels, arm).value:.0%}" for arm in (BASE, "tuned"))
        change = points_interval(estimate_change(panels, "tuned", BASE))
        yield [title.format(len(panels)), str(count_items(panels)), *scores, change]


def format_faq(piece):
    result, tests = read_tests(piece)
    scored, skills = [tests[TESTS[name]] for name in FAQ_TESTS], tests[SKILL_ROW]
    return [
        PIECES[piece].removesuffix("'s FAQ"),
        result.get("dtype", "float32"),
        "oblique" if piece.endswith(OBLIQUE) else "plain",
        *(f"{score_interval(estimate_score(each, 'tuned'))}, n {count_items(each)}" for each in scored),
        f"{points_interval(estimate_change(skills, 'tuned', BASE))}, n {count_items(skills)}",
    ]


def fill_table(page):
    pieces = [piece for piece in PIECES if (RESULTS / f"{piece}.json").exists()]
    faqs = [piece for piece in pieces if PIECES[piece].endswith("FAQ")]
    head = ["", "precision", "paraphrases", *FAQ_TESTS.values(), "skills, against the base"]
    tables = {
        "faqs": markdown(head, map(format_faq, faqs)),
        "aims": markdown(HEADER, [row for piece in pieces if piece not in faqs for row in format_rows(piece)]),
    }
    return MARKED.sub(lambda marked: f"{marked[1]}\n{tables[marked[2]]}\n\n", page)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("piece", choices=PIECES, nargs="?")
    parser.add_argument("folder", type=Path, nargs="?", default=Path("runs"))
    parser.add_argument("--set", action="append", default=[])
    for switch in ("--tables", "--no-baseline", "--timed"):
        parser.add_argument(switch, action="store_true")
    options = parser.parse_args()
    if options.piece:
        run_piece(options.piece, options.folder, options.set, baseline=not options.no_baseline, timed=options.timed)
    if options.tables:
        PAGE.write_text(fill_table(PAGE.read_text("utf-8")), "utf-8")


if __name__ == "__main__":
    main()
