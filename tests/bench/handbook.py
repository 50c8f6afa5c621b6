"""What Granite-350M knows of an invented handbook after each way of giving it that, with SmolLM3-3B as the writer.

    python -m tests.bench.handbook              # the pieces that have no result yet
    python -m tests.bench.handbook questions    # then, in any order: base, retrieval, text, text_long, command
    python -m tests.bench.handbook pairs        # the delivered pairs with their passages, to be labelled
    python -m tests.bench.handbook table        # prints it, and fills it into docs/documents.md

Run the pieces from one folder, whose `runs` holds the stores; each resumes after any stop. `questions` and `command`
load the writer. The models compute in bfloat16, so the CPU should have it.

The design, fixed before any model saw the handbook:

    handbook    rows/handbook.md, 1,500 words, model-written. rows/handbook.psv has 60 questions on it, each with the
                `facts` of a right answer. No command sees them. The checks on pairs were tried on other texts.
    questions   what `refinery refine` delivers, with no setting but the precision.
    right       a model reads every pair beside its passage, and lists the numbers of the wrong ones under `wrong` in
                results/handbook/questions.json. A pair is wrong if its answer is false, is not supported by the
                passage, or does not answer the question, or if the question cannot be understood without the passage.
                The further wordings are stored, and not labelled. The goal is 95 of 100.
    covered     a test question's fact is covered if a pair rests on its sentence, and states its `facts`.
    arms        base; text, what `refinery run` does without a writer, but on every paragraph; text_long, the same for
                27 epochs; command, `refinery run --writer`; retrieval, the base with the passage that all-MiniLM-L6-v2
                finds nearest. Seed 0 of each. Nothing is tuned or run again.
    test        one greedy answer of at most 96 tokens. It is right if it has each of its `facts`, in digits or words.
    primary     command minus text, and command minus retrieval, paired by question, with 95% intervals. Every arm is
                published, whatever it scores.
    limits      One handbook and one seed. Each question asks for one fact. An answer that copies its whole passage
                counts as right, which favours retrieval. General skill is not measured here.
"""

import argparse
import json
import re
import shutil
from dataclasses import asdict
from pathlib import Path

import refinery
from evals.compare.items import BASE
from evals.stats import wilson
from refinery.checks.faithfulness import find_support, split_statements
from refinery.data import files
from refinery.recipe.aims.documents import split_overrides
from refinery.records import digest
from refinery.text.numbers import with_digits
from reports.numbers import Range, points_interval, score_interval
from tests.bench.forgetting_pieces import BFLOAT16, GRANITE, SMOLLM3
from tests.bench.forgetting_rows import read_invented
from tests.bench.forgetting_scores import estimate_change, to_panels
from tests.bench.forgetting_tables import markdown

HERE = Path(__file__).parent
RESULTS, HANDBOOK, PAGE = (
    HERE / "results" / "handbook",
    HERE / "rows" / "handbook.md",
    HERE.parents[1] / "docs" / "documents.md",
)
FOLDER = Path("runs", "handbook-rows")
MODEL, WRITER, WRITER_URL = GRANITE, SMOLLM3, None
OVERRIDES, OF_WRITER, OF_TEST = BFLOAT16, ["models.writer.dtype=bfloat16"], ["evaluate.dtype=bfloat16"]
ARMS = {
    BASE: "the base",
    "text": "trained on the bare text",
    "text_long": "the same, for 27 epochs",
    "command": "trained on checked questions",
    "retrieval": "the base, given the nearest passage",
}
PIECES = ("questions", *ARMS)
WITH_PASSAGE = "Answer the question from this passage, in one sentence.\n\n{passage}\n\nQuestion: {question}"
MARKED = re.compile(r"(?<=<!-- handbook -->\n).*?(?=<!-- end -->)", re.DOTALL)


def read_passages():
    return [raw.values for raw in files.read_path(HANDBOOK, "passages")]


def provide_handbook():
    """Under a relative name, so that no result holds a path of this machine."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    return str(shutil.copyfile(HANDBOOK, FOLDER / HANDBOOK.name))


def write_questions():
    overrides = split_overrides([*OVERRIDES, *OF_WRITER])[0]
    written = refinery.refine(provide_handbook(), WRITER, model_url=WRITER_URL, overrides=overrides)
    rows = map(json.loads, written.path.read_text("utf-8").splitlines())
    wordings = [[row["question"], row["answer"]] for row in rows]
    return written.plain() | {"pairs": list(map(asdict, written.pairs)), "wordings": wordings, "wrong": None}


def train_arm(arm):
    """Return the folder of the delivered model."""
    handbook = provide_handbook()
    if arm == "command":  # here, it finds the spec and the replies of the piece `questions`
        options = {"writer": WRITER, "writer_url": WRITER_URL, "baseline": False}
        spec = refinery.init(handbook, MODEL, overrides=[*OVERRIDES, *OF_WRITER], **options)
    else:
        whole = [f"name=handbook-{arm}", "source.split={train: 1.0}", f"source.validation_path={handbook}"]
        longer = ["train.defaults.epochs=27"] * (arm == "text_long")
        overrides = [*OVERRIDES, *whole, *longer]
        spec = refinery.init(handbook, MODEL, to=FOLDER, answers="documents", test=handbook, overrides=overrides)
    refinery.run(spec, ["refine", "train"])
    return str(spec.point_folder / "model")


def find_nearest(questions):
    from refinery.models.encoder import Encoder

    encoder, passages = Encoder(), [each["text"] for each in read_passages()]
    return [passages[index] for index in (encoder.encode(questions) @ encoder.encode(passages).T).argmax(axis=1)]


def run_arm(arm):
    rows, model = read_invented("handbook"), MODEL if arm in (BASE, "retrieval") else train_arm(arm)
    prompts, result = [row["question"] for row in rows], {}
    if arm == "retrieval":
        passages = find_nearest(prompts)
        prompts = [WITH_PASSAGE.format(passage=a, question=b) for a, b in zip(passages, prompts, strict=True)]
        result["found"] = [find_sentence(row) in split_statements(a) for a, row in zip(passages, rows, strict=True)]
    FOLDER.mkdir(parents=True, exist_ok=True)
    test, spec = FOLDER / f"test-{arm}.jsonl", FOLDER / f"test-{arm}.yaml"
    items = ({"question": prompt, "answer": row["answer"]} for prompt, row in zip(prompts, rows, strict=True))
    test.write_text("".join(json.dumps(item) + "\n" for item in items), "utf-8")
    own = {"test": {"path": str(test), "check": "key_facts"}}
    evaluate = {"own": own, "domain": ["test"], "general": [], "max_tokens": 96, "movement": 0}
    keys = {"name": f"handbook-test-{arm}", "model": model, "source": {"path": str(test)}, "evaluate": evaluate}
    spec.write_text(json.dumps(keys), "utf-8")
    store = refinery.run(refinery.load_spec(spec, OF_TEST), ["evaluate"])
    answers = {each.target: each.response for each in store.samples(store.checkpoints()[-1]["fingerprint"], "test")}
    return result | {"answers": [answers[row["answer"]] for row in rows]}


# ---- marking


def states_facts(text, row):
    """Facts are parted by semicolons, and the forms of one by slashes."""

    def has(form):
        pattern = rf"(?<![\w:]){re.escape(form)}(?![\d]|:\d)"
        return any(
            re.search(pattern, each, re.IGNORECASE)
            for each in (text, re.sub(r"(?<=\d),(?=\d{3})", "", with_digits(text)))
        )

    return all(any(map(has, fact.split("/"))) for fact in row["facts"].split(";"))


def find_sentence(row):
    """Return the handbook's sentence that a test question asks for."""
    sentences = (each for passage in read_passages() for each in split_statements(passage["passage"]))
    return find_support(row["question"], row["answer"], [each for each in sentences if states_facts(each, row)])[0]


def is_covered(row, pairs):
    sentence = find_sentence(row)
    resting = (pair for pair in pairs if sentence in pair["support"].split("\n"))
    return any(states_facts(f"{pair['question']} {pair['answer']}", row) for pair in resting)


def format_share(count, n):
    return f"{count} of {n}, {score_interval(Range(count / n, *wilson(count, n)))}"


def format_tables():
    rows, written = read_invented("handbook"), load_result("questions")
    marks = {arm: list(map(states_facts, load_result(arm)["answers"], rows, strict=True)) for arm in ARMS}
    right = {arm: "".join(str(int(mark)) for mark in marks[arm]) for arm in ARMS}
    panels = to_panels(
        [{"method": arm, "seed": 0, "scores": {"domain": {"items": digest(rows), "right": right[arm]}}} for arm in ARMS]
    )
    leads = {arm: estimate_change(panels, "command", arm) for arm in ARMS if arm != "command"}
    lines = [
        [name, format_share(sum(marks[arm]), len(rows)), points_interval(leads[arm]) if arm in leads else ""]
        for arm, name in ARMS.items()
    ]
    lead, pairs, wrong = leads["retrieval"], written["pairs"], written["wrong"]
    verdicts = {"Retrieval is better here.": lead.high < 0, "Training is better than retrieval here.": lead.low > 0}
    verdicts[f"Retrieval is {'ahead' if lead.value < 0 else 'not ahead'}, within the interval."] = True
    reached = written["sentences"] - sum(len(gap["sentences"]) for gap in written["gaps"])
    said = [
        next(text for text, holds in verdicts.items() if holds),
        f"It found the right passage for {sum(load_result('retrieval')['found'])} of the {len(rows)} questions.",
        f"The {len(pairs)} pairs reach {reached} of {written['sentences']} sentences, and state the facts of "
        f"{sum(is_covered(row, pairs) for row in rows)} of the questions.",
        "They are not labelled yet."
        if wrong is None
        else f"Right (model-labelled): {format_share(len(pairs) - len(set(wrong)), len(pairs))}.",
    ]
    return "\n\n".join([markdown(["", "right [95%]", "lead of checked questions"], lines), "\n".join(said)])


def fill_table(page):
    return page if list_missing() else MARKED.sub(lambda _: f"\n{format_tables()}\n\n", page, count=1)


def format_pairs():
    pairs = list(enumerate(load_result("questions")["pairs"]))
    for passage in read_passages():
        yield f"\n==== {passage['text']}\n"
        own = (each for each in pairs if each[1]["heading"] == passage["heading"])
        yield from (f"{number}. {pair['question']}\n    {pair['answer']}" for number, pair in own)


# ---- pieces


def load_result(piece):
    return json.loads((RESULTS / f"{piece}.json").read_text("utf-8"))


def list_missing():
    return [piece for piece in PIECES if not (RESULTS / f"{piece}.json").exists()]


def run_piece(piece):
    result = write_questions() if piece == "questions" else run_arm(piece)
    RESULTS.mkdir(exist_ok=True)
    (RESULTS / f"{piece}.json").write_text(json.dumps(result, indent=1) + "\n", "utf-8")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("what", nargs="?", choices=[*PIECES, "pairs", "table"])
    what = parser.parse_args().what
    if what in list_missing():
        run_piece(what)
    elif what == "pairs" and "questions" not in list_missing():
        return print("\n".join(format_pairs()))
    elif what == "table" and not list_missing():
        PAGE.write_text(fill_table(PAGE.read_text("utf-8")), "utf-8")
        return print(format_tables())
    print(f"missing: {' '.join(list_missing()) or 'nothing'}")


if __name__ == "__main__":
    main()
