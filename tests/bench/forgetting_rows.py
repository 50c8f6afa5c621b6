"""The files that tests/bench/forgetting.py trains on. Public rows are read from the folder in REFINERY_DATA."""

import csv
import json
import random
from functools import partial
from itertools import product
from pathlib import Path

from refinery.data.public.publishers import read_published
from refinery.data.public.samples import FACT_QUESTIONS, draw_if_missing, format_messages, load_manifest

SPECS, INVENTED = (Path(__file__).parents[2] / "specs").resolve(), Path(__file__).parent / "rows"
DOLLY_ROWS, DOLLY_CHARACTERS = 200, 400
SUBJECTS = ("Dental", "Biochemistry", "Pharmacology", "Gynaecology & Obstetrics", "Anatomy")
SUM_ROWS, SUM_ITEMS = 120, 200
PEOPLE = ("Mara", "Tom", "Ines", "Omar", "Lena", "Ravi", "Nora", "Paul")
THINGS = ("pencils", "marbles", "buttons", "candles", "stamps", "beads", "cups", "cards")


def write_dolly(file):
    """Rows that are short enough for a CPU, in sentences."""
    rows = read_published("dolly/dolly_train.json")
    short = [row for row in rows if len(row["instruction"] + row["input"] + row["output"]) <= DOLLY_CHARACTERS]
    prose = [row for row in short if len(row["output"].split()) >= 10]
    file.parent.mkdir(parents=True, exist_ok=True)
    file.write_text(json.dumps(random.Random(0).sample(prose, DOLLY_ROWS)), "utf-8")
    return file


def read_invented(name):
    return list(csv.DictReader((INVENTED / f"{name}.psv").read_text("utf-8").splitlines(), delimiter="|"))


def split_faq(name):
    """The test has the wordings that were prepared before any run."""
    rows = read_invented(name)
    return [[{"question": row[column], "answer": row["answer"]} for row in rows] for column in ("question", "reworded")]


def draw_each(rows, answers, count):
    chance = random.Random(0)
    drawn = [row for each in answers for row in chance.sample([row for row in rows if row["answer"] == each], count)]
    return chance.sample(drawn, len(drawn))


def split_many_topics():
    """120 messages on each of 20 topics, none of which settings were chosen on."""
    train, test = (format_messages(read_published(f"banking77/{name}.csv")) for name in ("train", "test"))
    answers = [row["answer"] for row in train]
    used = {answers[index] for index in load_manifest()["bank/train.jsonl"]["rows"]}
    topics = random.Random(0).sample(sorted(each for each in set(answers) - used if answers.count(each) >= 120), 20)
    return draw_each(train, topics, 120), draw_each(test, topics, 15)


def split_trial_topics():
    """For choosing settings: 20 messages on each of 10 topics that no reported run has."""
    train, test = (format_messages(read_published(f"banking77/{name}.csv")) for name in ("train", "test"))
    drawn = [train[index] for name in ("bank", "topics") for index in load_manifest()[f"{name}/train.jsonl"]["rows"]]
    used = {row["answer"] for row in (*drawn, *split_many_topics()[0])}
    topics = random.Random(0).sample(sorted({row["answer"] for row in train} - used), 10)
    return draw_each(train, topics, 20), draw_each(test, topics, 30)


def split_bare_topics():
    """40 messages on each of 6 topics, with no instruction: only its words tell such a prompt from any other."""
    topics = ["card_linking", "edit_personal_details", "getting_virtual_card", "lost_or_stolen_phone"]
    topics += ["passcode_forgotten", "visa_or_mastercard"]
    train, test = (
        [
            {"question": row["text"].strip(), "answer": row["category"]}
            for row in read_published(f"banking77/{name}.csv")
        ]
        for name in ("train", "test")
    )
    return draw_each(train, topics, 40), draw_each(test, topics, 25)


def split_subjects():
    """MedMCQA's short questions, each with its subject."""
    rows = [
        {"question": f"Name the subject of this exam question: {row['question']}", "answer": row["subject_name"]}
        for row in read_published("medmcqa/medmcqa_dev.jsonl")
        if len(row["question"].split()) <= 20
    ]
    drawn = draw_each(rows, SUBJECTS, 45)
    return drawn[:150], drawn[150:]


def split_new_facts():
    """40 facts of ParaRel that specs/facts lacks, asked in three ways to train and two others to test."""
    used = {(relation, index) for relation, index, _ in load_manifest()["facts/train.jsonl"]["rows"]}
    train, test = [], []
    for relation, wordings in FACT_QUESTIONS.items():
        facts = enumerate(read_published(f"pararel/facts/{relation}.jsonl"))
        unused = [fact for index, fact in facts if (relation, index) not in used]
        for fact in random.Random(0).sample([f for f in unused if f["obj_label"] not in f["sub_label"]], 10):
            rows = [{"question": each.format(fact["sub_label"]), "answer": fact["obj_label"]} for each in wordings]
            train += rows[:3]
            test += rows[3:]
    return train, test


def pose_sums(name, things, a, b, c):
    """Return word problems of two steps on the same numbers, each as (question, first step, last step, result)."""
    return [
        (
            f"{name} has {a} boxes with {b} {things} in each, and finds {c} more. How many {things} is that in all?",
            f"The boxes hold {a} * {b} = {a * b} {things}.",
            f"In all there are {a * b} + {c} = {a * b + c} {things}.",
            a * b + c,
        ),
        (
            f"{name} buys {a} bags of {b} {things} and gives {c} {things} away. How many are left?",
            f"{name} buys {a} * {b} = {a * b} {things}.",
            f"That leaves {a * b} - {c} = {a * b - c} {things}.",
            a * b - c,
        ),
        (
            f"Each day for {a} days, {name} packs {b} red and {c} blue {things}. How many {things} does {name} pack?",
            f"In a day {name} packs {b} + {c} = {b + c} {things}.",
            f"In {a} days that is {b + c} * {a} = {(b + c) * a} {things}.",
            (b + c) * a,
        ),
        (
            f"{name} keeps {c} of {a * b + c} {things}, and {a} friends share the rest equally. "
            "How many does each get?",
            f"The rest is {a * b + c} - {c} = {a * b} {things}.",
            f"Each friend gets {a * b} / {a} = {b} {things}.",
            b,
        ),
    ]


def split_sums():
    """Generated problems in GSM8K's form, easy enough for a model of 135M. No two have the same three numbers."""
    chance, rows = random.Random(0), []
    for numbers in chance.sample(list(product(range(3, 10), range(4, 13), range(2, 12))), SUM_ROWS + SUM_ITEMS):
        question, *steps, result = chance.choice(pose_sums(chance.choice(PEOPLE), chance.choice(THINGS), *numbers))
        rows.append({"question": question, "answer": "\n".join([*steps, f"#### {result}"])})
    return rows[:SUM_ROWS], rows[SUM_ROWS:]


SPLITS = {"many_topics": split_many_topics, "subjects": split_subjects, "new_facts": split_new_facts}
SPLITS |= {"sums": split_sums, "trial_topics": split_trial_topics, "bare_topics": split_bare_topics}
SPLITS |= {"faq": partial(split_faq, "garden"), **{name: partial(split_faq, name) for name in ("ferry", "music")}}


def find_rows(name):
    """Return the training file. Except for Dolly, test.jsonl lies beside it."""
    if name == "dolly":
        return write_dolly(Path("runs", "dolly.json"))
    if name not in SPLITS:
        draw_if_missing(file := SPECS / name / "train.jsonl")
        return file
    folder = Path("runs", "rows", name)
    folder.mkdir(parents=True, exist_ok=True)
    for part, rows in zip(("train", "test"), SPLITS[name](), strict=True):
        (folder / f"{part}.jsonl").write_text("".join(json.dumps(row) + "\n" for row in rows), "utf-8")
    return folder / "train.jsonl"
