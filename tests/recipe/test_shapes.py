"""The shapes that fine-tuning files come in, each as a small file of made-up rows, and what `init` makes of it."""

import csv
import gzip
import json
import re
import shlex
from dataclasses import dataclass, field
from pathlib import Path

import pytest

import refinery
from refinery.checks import agrees
from refinery.errors import UserError
from refinery.recipe.describe import describe_rows
from refinery.recipe.options import RowOptions
from refinery.recipe.rewriting import decide_rewriting
from refinery.recipe.rows import survey_rows
from refinery.recipe.sections import JudgeOptions

THINGS = "rake hose spade ladder bucket lantern barrow trowel sickle basket mallet funnel".split()
DINGE = "Rechen Schlauch Spaten Eimer Korb Hammer Trichter Besen Pinsel Kessel Topf Stuhl".split()
GOODS = "耙子 水管 铁锹 梯子 水桶 灯笼 推车 铲子 镰刀 篮子 木槌 漏斗".split()
MOODS = "calm cross glad weary keen sorry".split()


def thing(n):
    return THINGS[n % 12]


def remark(n):
    return f"The {thing(n)} from shed {n} was left out in the {'cold' if n % 7 == 6 else 'rain'}."


def advice(n):
    return f"Dry the {thing(n)} with a cloth, oil it lightly, and hang it on hook {n} where the air can reach it."


def german(n):
    return f"Der {DINGE[n % 12]} aus Schuppen {n} stand gestern lange im Regen."


def ask(n):
    return f"How do I care for {thing(n)} {n}?"


def qa(answer, question=ask):
    return lambda n: {"question": question(n), "answer": answer(n)}


def alpaca(instruction, output, given=lambda n: ""):
    return lambda n: {"instruction": instruction(n), "input": given(n), "output": output(n)}


def chat(*texts):
    turns = [each if isinstance(each, dict) else {"content": each} for each in texts]
    return {"messages": [{"role": ("user", "assistant")[at % 2]} | turn for at, turn in enumerate(turns)]}


def call(n, key="tool_calls"):
    function = {"name": "find_tool", "arguments": json.dumps({"shed": n})}
    return {"content": None, key: [{"type": "function", "function": function}] if key == "tool_calls" else function}


def query(n):
    return f"SELECT name FROM sheds WHERE {thing(n)}s > {n}"


def program(n):
    return (
        f"def count_{thing(n)}(sheds):\n    total = {n}\n    for shed in sheds:\n        total += len(shed) - 1\n"
        + ("    if total > 9:\n        return max(total, 0)\n    return total")
    )


def moods(n, count=6):
    return [(n + 5 * step) % count for step in range(1 + n % 3 // 2 + n % 5 // 4)]


def pair(n):
    return {"chosen": advice(n), "rejected": f"Throw {thing(n)} {n} away."}


@dataclass(frozen=True)
class Shape:
    row: object
    """Makes row n: a dict, or for a file without a header a list or a line."""
    kind: str
    """With its rule; "pairs" and "documents" for those; "refused" if no option helps."""
    file: str = "rows.jsonl"
    count: int = 60
    rewrites: bool = False
    recalls: bool = False
    refused: bool = False
    """It is refused at first, and decided with the options that the refusal shows, or else with `options`."""
    options: dict = field(default_factory=dict)
    prompt: str = ""
    """In the first row's prompt."""
    answer: str | None = None
    says: str = ""
    multilingual: bool = False


LABELS = "labels exact"
SHAPES = {
    "instructions": Shape(alpaca(ask, advice), "prose", "rows.json", recalls=True),
    "instructions in Chinese": Shape(
        alpaca(
            lambda n: f"第{n}号{GOODS[n % 12]}怎么保养？", lambda n: f"请把{GOODS[n % 12]}擦干，挂在第{n}个钩子上。"
        ),
        "prose",
        multilingual=True,
        recalls=True,
    ),
    "short role-play in Chinese": Shape(
        alpaca(lambda n: f"师傅，第{n}个呢", lambda n: f"{GOODS[n % 12]}在{n}号棚里呢。"),
        "prose",
        multilingual=True,
        recalls=True,
    ),
    "documents": Shape(lambda n: {"text": advice(n) * 9, "url": f"shed/{n}"}, "documents", says="knowledge_qa"),
    "a text file": Shape(lambda n: advice(n), "documents", "notes.txt"),
    "prompt and answer in one text": Shape(
        lambda n: {"text": f"table: sheds\nQ: {ask(n)}\nA: {query(n)}"}, "code code", prompt="table", answer=query(0)
    ),
    "pairs in ShareGPT": Shape(
        lambda n: (
            {"conversations": [{"from": "human", "value": ask(n)}]}
            | {key: {"from": "gpt", "value": text} for key, text in pair(n).items()}
        ),
        "pairs",
        says="DPO",
    ),
    "pairs beside an output": Shape(
        lambda n: alpaca(ask, remark)(n) | pair(n), "pairs", answer=advice(0), says="the columns output;"
    ),
    "pairs as OpenAI writes them": Shape(
        lambda n: {
            "input": chat(ask(n)),
            "preferred_output": [{"role": "assistant", "content": advice(n)}],
            "non_preferred_output": [{"role": "assistant", "content": remark(n)}],
        },
        "pairs",
    ),
    "pairs, the chosen alone": Shape(
        lambda n: {"prompt": ask(n)} | pair(n), "prose", options={"answers": "prose"}, says="the columns rejected"
    ),
    "half marked as bad": Shape(
        lambda n: chat(ask(n), advice(n)) | {"label": n % 2 == 0},
        "prose",
        count=80,
        says="40 rows that are marked",
        recalls=True,
    ),
    "calls before the last answer": Shape(
        lambda n: chat(ask(n), call(n), {"role": "tool", "content": "{}"}, advice(n)),
        "mixed call_or_words",
        says="All 120 answers",
    ),
    "reasoning parts, calls and words": Shape(
        lambda n: chat(ask(n), {"reasoning_content": "I look."} | (call(n) if n % 2 else {"content": advice(n)})),
        "mixed call_or_words",
        says="reasoning is learnt",
    ),
    "function_call or words": Shape(
        lambda n: chat(ask(n), call(n, "function_call") if n % 5 < 2 else "Which shed?"), "mixed call_or_words"
    ),
    "a few tool_calls among words": Shape(
        lambda n: chat(ask(n), advice(n) if n % 10 else call(n)), "mixed call_or_words", says="would score 90%"
    ),
    "calls in a loose notation": Shape(qa(lambda n: f"{{'name':find_tool, 'parameters':{{'shed':{n}}}}}"), "code code"),
    "calls inside sentences": Shape(
        qa(lambda n: f"I will look that up for you: search('{thing(n)} {n}') and then report."), "calls tool_call"
    ),
    "a persona": Shape(
        qa(lambda n: f"I am Moss, made by Hedgerow Works to help with each {thing(n)} in any shed."),
        "prose",
        recalls=True,
    ),
    "a persona in two exchanges": Shape(
        lambda n: chat(ask(n // 3), f"I am Moss. {advice(n)}", f"Bye {n}", "You too!"),
        "mixed own_kind",
        says="All 120 answers",
    ),
    "role-play": Shape(alpaca(ask, lambda n: f"Arr, me hearty! {advice(n)}"), "prose", recalls=True),
    "many answers to a question": Shape(qa(advice, lambda n: ask(n // 5)), "prose", count=150, recalls=True),
    "programs among explanations": Shape(alpaca(ask, lambda n: program(n) if n % 4 else advice(n)), "code"),
    "programs, compressed": Shape(
        lambda n: {"task_id": n, "prompt": ask(n), "canonical_solution": program(n), "test": "assert True"},
        "code",
        "rows.jsonl.gz",
        says="the columns test",
    ),
    "shell commands": Shape(qa(lambda n: f"find . -name '*.{thing(n)}' -mtime {n} | wc -l"), "code code"),
    "SQL with a schema, columns named": Shape(
        lambda n: {"wish": ask(n), "context": "CREATE TABLE sheds (name TEXT)", "made": query(n)},
        "code code",
        options={"prompt_column": "wish", "answer_column": "made"},
        prompt="0?\n\nCREATE TABLE",
    ),
    "question and query": Shape(lambda n: {"question": ask(n), "query": query(n), "db": "x"}, "code code", "rows.csv"),
    "a few queries": Shape(lambda n: {"question": ask(n), "query": query(n).lower() + ";"}, "code code", count=41),
    "a transcript and its note": Shape(
        lambda n: {"ID": n, "dialogue": f"Gardener: {ask(n)}\nClerk: Oil it.", "note_text": advice(n), "kind": n},
        "prose",
        "rows.csv",
        refused=True,
        options={"answer_column": "note_text"},
        prompt="Gardener:",
    ),
    "dialogue and summary": Shape(
        lambda n: {"dialogue": f"A: {remark(n)}\nB: Pity.", "summary": advice(n), "topic": thing(n)},
        "prose",
        says="--instruction",
    ),
    "options that bring their letters": Shape(
        lambda n: {"question": ask(n), "options": ["A)oil", "B)dry", "C)hang"], "correct": "ABC"[n % 3]},
        "labels choice",
        prompt="0?\n\nA)oil\nB)dry",
    ),
    "working that ends in a letter": Shape(
        qa(lambda n: f"{advice(n)} The answer is ({'ABCD'[n % 4]})."), "decisions choice"
    ),
    "yes or no with a reason": Shape(
        qa(lambda n: f"{('Yes', 'No', 'Maybe')[n % 3]}. {advice(n)}"), "decisions decision"
    ),
    "a nested context": Shape(
        lambda n: qa(lambda n: ("yes", "no")[n % 2])(n) | {"context": {"contexts": [remark(n), "So."], "tags": ["a"]}},
        LABELS,
        prompt=f"?\n\n{remark(0)}\nSo.",
    ),
    "one object keyed by id": Shape(
        lambda n: {"QUESTION": ask(n), "CONTEXTS": [remark(n)], "final_decision": ("yes", "no")[n % 2], "YEAR": 2},
        LABELS,
        "keyed.json",
        refused=True,
        prompt=remark(0),
    ),
    "true or false": Shape(qa(lambda n: n % 2 == 1), LABELS, answer="false"),
    "a false label is no bad answer": Shape(
        lambda n: {"question": ask(n), "label": n % 2 == 1}, LABELS, answer="false"
    ),
    "a choice as a fixed sentence": Shape(qa(lambda n: f"the right one is option{n % 4}"), LABELS),
    "true or false as a sentence": Shape(qa(lambda n: f"the claim is {n % 3 > 0}"), LABELS, says="would score 67%"),
    "numbered choices in Japanese": Shape(
        lambda n: {"q_id": n, "question": f"{n}番の道具は？", "choice0": "熊手", "choice1": "梯子", "label": n % 2},
        "labels choice",
        prompt="A. 熊手\nB. 梯子",
        answer="A",
    ),
    "sentence pairs": Shape(
        lambda n: {"sentence1": remark(n), "sentence2": "道具は濡れた。", "label": MOODS[n % 3]},
        LABELS,
        prompt="rain.\nSentence2: 道具",
    ),
    "ratings": Shape(
        lambda n: {"sentence1": remark(n), "sentence2": advice(n), "label": n % 26 / 5}, "labels rating", answer="0.0"
    ),
    "SQuAD's answers": Shape(
        lambda n: {
            "question": "What got wet?",
            "context": remark(n),
            "answers": {"text": [f"{thing(n)} from shed {n}", thing(n)], "answer_start": [4, 4]},
        },
        "facts contains",
        answer="rake from shed 0",
    ),
    "spans in Japanese": Shape(
        lambda n: {
            "question": "どこ？",
            "context": f"道具は{n}番の古い木造の物置小屋にある。",
            "answer": f"{n}番の古い木造の物置小屋",
        },
        "facts contains",
    ),
    "premise, hypothesis, target": Shape(
        lambda n: {"premise": remark(n), "hypothesis": "It is wet.", "target": n % 2}, LABELS, prompt="Hypothesis: It"
    ),
    "worked arithmetic": Shape(
        qa(lambda n: f"There are {n} and one more, so in all the answer is {n + 1}."), "numbers number", rewrites=True
    ),
    "problem, solution, answer": Shape(
        lambda n: {"problem": f"Halve $x^{n}$.", "solution": f"We get $\\boxed{{x^{n}/2}}$.", "answer": f"x^{n}/2"},
        "numbers math",
        rewrites=True,
    ),
    "problems with bare results": Shape(
        qa(lambda n: f"\\frac{{{n}}}{{y}}", lambda n: f"Solve $xy = {n}$."), "numbers math", rewrites=True
    ),
    "body, question, number": Shape(
        lambda n: {"ID": n, "Body": f"A shed has {n} rakes.", "Question": "And twice that?", "Answer": 2.0 * n},
        "numbers number",
        rewrites=True,
        prompt="rakes.\n\nAnd twice",
        answer="0",
    ),
    "trivia": Shape(
        qa(lambda n: f"Maker{n}", lambda n: f"Who built tower{n}?"), "facts contains", rewrites=True, recalls=True
    ),
    "a FAQ": Shape(qa(advice), "prose", "rows.csv", says="The aim is knowledge", recalls=True),
    "a FAQ to be known": Shape(qa(advice), "facts", options={"answers": "facts"}, recalls=True),
    "long contexts": Shape(
        lambda n: qa(lambda n: f"shed {n}")(n) | {"context": remark(n) * (1 if n % 3 else 200)}, "facts contains"
    ),
    "short instructions": Shape(
        alpaca(lambda n: "Reword it.", lambda n: advice(n) if n % 3 else f"Wet {n}.", remark), "prose"
    ),
    "names as JSON lists": Shape(
        qa(lambda n: json.dumps([thing(n), f"shed {n}"] if n % 5 == 0 else []), remark),
        "labels label_set",
        says="'[]', would score 80%",
    ),
    "steps as JSON lists": Shape(qa(lambda n: json.dumps([f"dry {n}", f"oil {n}", "hang"][: 2 + n % 2])), "json json"),
    "unbalanced classes": Shape(
        lambda n: {"": n, "count": 3, "class": (1, 1, 1, 0, 2)[n % 5], "tweet": remark(n)},
        LABELS,
        "rows.csv",
        says="'1', would score 60%",
    ),
    "index, label, text": Shape(
        lambda n: {"Unnamed: 0": n, "label": f"Blight {n % 24}", "text": remark(n)}, LABELS, "rows.csv", 100
    ),
    "label and review in Chinese": Shape(
        lambda n: {"label": n % 2, "review": f"第{n}个{GOODS[n % 12]}不错"}, LABELS, "rows.csv", says="--instruction"
    ),
    "integer labels with an instruction": Shape(
        lambda n: {"text": remark(n), "label": n % 4},
        LABELS,
        options={"instruction": "Name the {{ mood }}.", "system": "Be {{ brief }}."},
        prompt="Be {{ brief }}.\nName the {{ mood }}.\n\nThe rake",
    ),
    "twenty integer classes": Shape(lambda n: {"text": remark(n), "label": n % 20}, LABELS),
    "many classes under other names": Shape(qa(lambda n: f"Blight {n % 20}", remark), LABELS),
    "two integer classes": Shape(lambda n: {"text": remark(n), "label": int(n % 3 == 0)}, LABELS, says="score 67%"),
    "lists of label ids": Shape(lambda n: {"text": remark(n), "labels": moods(n)}, "labels label_set"),
    "labels with commas": Shape(qa(lambda n: ", ".join(MOODS[each] for each in moods(n)), remark), "labels label_set"),
    "ids with commas": Shape(qa(lambda n: ",".join(map(str, moods(n, 28))), remark), "labels label_set", count=200),
    "no header, three columns": Shape(
        lambda n: [remark(n), n % 3, f"e{n}x"], LABELS, "rows.tsv", refused=True, prompt=remark(0)
    ),
    "no header, label first": Shape(lambda n: [MOODS[n % 2], remark(n)], LABELS, "rows.tsv", prompt=remark(0)),
    "no header, commas in the text": Shape(
        lambda n: f"{MOODS[n % 2]};{advice(n)};", LABELS, "rows.csv", prompt=advice(0)
    ),
    "no header, title and text": Shape(
        lambda n: [n % 4, thing(n) * n, remark(n)],
        LABELS,
        "rows.csv",
        refused=True,
        options={"prompt": "{{ column2 }}\\n{{ column3 }}", "answer_column": "1"},
        prompt=f"\n{remark(0)}",
    ),
    "no header, semicolons": Shape(
        lambda n: f"{DINGE[n % 3]};'{german(n)}; ja'" if n % 4 == 0 else f"{DINGE[n % 3]};{german(n)}",
        LABELS,
        "rows.csv",
        prompt="Regen.; ja",
    ),
    "translation with an instruction": Shape(
        alpaca(lambda n: "Translate into German.", german, remark), "translations", multilingual=True
    ),
    "translation without one": Shape(qa(german, remark), "translations", multilingual=True),
    "columns en, de": Shape(
        lambda n: {"en": remark(n), "de": german(n)},
        "translations",
        refused=True,
        says="--instruction",
        multilingual=True,
    ),
    "nested languages": Shape(
        lambda n: {"translation": {"en": remark(n), "de": german(n)}},
        "translations",
        refused=True,
        answer=german(0),
        multilingual=True,
    ),
    "four references in four rows": Shape(
        alpaca(lambda n: "Mend it.", lambda n: remark(n // 4) + " Yes." * (n % 4), lambda n: remark(n // 4).lower()),
        "prose",
        count=160,
    ),
    "references as a list": Shape(
        lambda n: {"sentence": remark(n).lower(), "corrections": [remark(n), remark(n) + " Yes."]},
        "prose",
        refused=True,
        answer=remark(0),
    ),
    "prompts without answers": Shape(lambda n: chat(ask(n)), "refused", says="no assistant turn"),
    "prompts with a grader's key": Shape(lambda n: chat(ask(n)) | {"key": n}, "refused", says="no assistant turn"),
    "labels in several spellings": Shape(
        lambda n: {"text": remark(n), "label": ("wet", "Wet.", "dry")[n % 3], "by": "x"},
        "labels label",
        "rows.csv",
        says="'wet' and 'Wet.'",
    ),
    "a title above the header": Shape(
        lambda n: ["Shed notes"] if n == 0 else ["text", "label"] if n == 1 else [remark(n), MOODS[n % 2]],
        LABELS,
        "rows.csv",
    ),
    "reasoning in a column": Shape(
        lambda n: {"question": f"Twice {n}?", "rationale": "I add.", "answer": 2 * n},
        "numbers number",
        answer="<think>\nI add.\n</think>\n\n0",
    ),
    "a category beside the best answer": Shape(
        lambda n: {"Category": MOODS[n % 2], "Question": ask(n), "Best Answer": advice(n)},
        "prose",
        refused=True,
        recalls=True,
    ),
    "unknown names, the longer text last": Shape(
        lambda n: {"Gardener": ask(n), "Clerk": advice(n), "language": MOODS[n % 2], "licence": "free"},
        "prose",
        refused=True,
        prompt=ask(0),
        answer=advice(0),
        recalls=True,
    ),
    "telling names, the answer first": Shape(
        lambda n: {"target_type": n % 2, "targets": advice(n), "inputs": ask(n), "why": advice(n) * 2},
        "prose",
        refused=True,
        prompt=ask(0),
        answer=advice(0),
        recalls=True,
    ),
    "an explanation after the query": Shape(
        lambda n: {"wish": ask(n), "sql": query(n), "why": advice(n)}, "code code", refused=True, prompt=ask(0)
    ),
    "a question and a sentence": Shape(
        lambda n: {"question": ask(n), "sentence": advice(n), "label": n % 2, "why": remark(n)},
        LABELS,
        prompt="0?\nSentence: Dry",
        says="the columns why;",
    ),
    "mails, some without a subject": Shape(
        lambda n: {"subject": None if n % 9 == 8 else ask(n), "body": remark(n), "category": MOODS[n % 3]},
        LABELS,
        prompt="0?\nBody: The rake",
    ),
    "a subject that gives the label away": Shape(
        lambda n: {"text": remark(n), "subject": thing(n), "label": n % 2}, LABELS, says="the columns subject;"
    ),
    "a stance towards a target": Shape(
        lambda n: {"Tweet": remark(n), "Target": THINGS[n % 3], "Stance": MOODS[n % 2]},
        LABELS,
        refused=True,
        prompt="Target: rake",
        answer="calm",
    ),
    "lettered sentences": Shape(
        lambda n: {"sentence_A": remark(n), "sentence_B": advice(n), "label": n % 3}, LABELS, prompt="_b: Dry"
    ),
    "a label's number and its name": Shape(
        lambda n: {"text": remark(n), "label": n % 3, "label_text": MOODS[n % 3]}, LABELS, answer="calm"
    ),
    "code before the question": Shape(
        lambda n: {"code": program(n)} | qa(advice)(n), "prose", prompt="return total\n\nHow"
    ),
    "code after the question": Shape(
        lambda n: qa(advice)(n) | {"code": program(n)}, "prose", says="the columns code;", recalls=True
    ),
    "the whole row as a text before it": Shape(
        lambda n: {"text": f"{ask(n)} {advice(n)}"} | qa(advice)(n), "prose", says="the columns text;", recalls=True
    ),
    "an answer under a heading": Shape(
        lambda n: {"text": f"### Question: {ask(n)}\n### Answer: {advice(n)}"}, "prose", answer=advice(0)
    ),
    "a value with aliases": Shape(
        qa(lambda n: {"value": f"Maker{n}", "aliases": ["Smith"]}, lambda n: f"Who built tower{n}?"),
        "facts contains",
        rewrites=True,
        recalls=True,
        answer="Maker0",
    ),
    "mostly one answer in a list": Shape(
        qa(lambda n: [f"Maker{n}", f"Smith{n}"][: 1 + (n % 4 == 0)], lambda n: f"Who built tower{n}?"),
        "facts contains",
        rewrites=True,
        recalls=True,
        answer="Maker0",
    ),
    "turns without roles": Shape(
        lambda n: {"conversations": [remark(n), advice(n + 1), ask(n), advice(n)]},
        "prose",
        answer=advice(0),
        says="All 120",
        recalls=True,
    ),
    "turns without roles or a known name": Shape(
        lambda n: {"data": [ask(n), advice(n)]}, "refused", says="`conversations`"
    ),
    "stars after another closed column": Shape(
        lambda n: {"aisle": MOODS[n % 2], "said": remark(n), "stars": 1 + n % 5}, LABELS, refused=True, answer="1"
    ),
    "a label beside two texts": Shape(
        lambda n: {"channel": MOODS[n % 2], "gardener": ask(n), "clerk": advice(n)},
        "refused",
        says="channel` or `--prompt-column gardener --answer-column clerk`",
    ),
    "facts after a colon": Shape(
        qa(lambda n: f"Maker{n}", lambda n: f"Builder of tower{n}:"), "facts contains", rewrites=True, recalls=True
    ),
    "ratings under another name": Shape(
        lambda n: {"sentence1": thing(n), "sentence2": MOODS[n % 5], "score": n % 13 / 4}, "labels rating", refused=True
    ),
    "a title above a pair's header": Shape(
        lambda n: {0: ["Shed notes", "", ""], 1: ["claim", "evidence", "label"]}.get(n, [remark(n), advice(n), n % 2]),
        LABELS,
        "rows.csv",
        prompt=f"Claim: {remark(2)}",
    ),
    "facts as gaps": Shape(
        qa(lambda n: f"Maker{n}", lambda n: f"Tower{n} was built by"), "facts contains", rewrites=True, recalls=True
    ),
    "dates in another form": Shape(
        qa(lambda n: f"{1900 + n}-05-01", lambda n: f"May Day {1900 + n}"), "facts contains", says="--aim knowledge"
    ),
    "titles for messages": Shape(qa(lambda n: f"Upkeep{n}"), "facts contains", says="--aim knowledge"),
    "a table to be known": Shape(
        qa(lambda n: f"Maker{n}", lambda n: f"tower{n}"),
        "facts contains",
        options={"answers": "facts"},
        rewrites=True,
        recalls=True,
    ),
    "an answer's turn written as JSON": Shape(
        qa(lambda n: [json.dumps({"role": "assistant", "content": ("yes", "no")[n % 2]})]), "labels exact", answer="yes"
    ),
    "labels in tags after reasoning": Shape(
        qa(lambda n: f"<think>{remark(n)}</think>\n<answer>{MOODS[n % 3]}</answer>", remark), "labels final"
    ),
    "letters in tags after reasoning": Shape(
        qa(lambda n: f"<think>{remark(n)}</think>\n<answer>{'ABC'[n % 3]}</answer>"), "labels choice"
    ),
    "sums after a scratchpad": Shape(
        qa(lambda n: f"<scratchpad>{n} + 1 = {n + 1}</scratchpad>\n{n + 1}", lambda n: f"Add 1 to {n}."),
        "numbers number",
        says="reasoning is learnt too",
    ),
    "labels for prompts that ask for reasoning": Shape(
        qa(lambda n: MOODS[n % 3], lambda n: f"{remark(n)} Think step by step, then name the mood."),
        "labels final",
        says="ask for reasoning",
    ),
    "labels for prompts that forbid reasoning": Shape(
        qa(lambda n: MOODS[n % 3], lambda n: f"{remark(n)} Name the mood, and do not explain your reasoning."), LABELS
    ),
    "a solution in a list": Shape(
        lambda n: {"question": f"Double {n}.", "solution": [f"We get {n} * 2 = {2 * n}.", *["Or add."] * (n % 6 == 5)]},
        "numbers number",
        answer="We get 0 * 2 = 0.",
        rewrites=True,
    ),
    "a solution's steps in a list": Shape(
        lambda n: {"question": f"Double {n}.", "solution": ["Take it twice.", f"{n} * 2 = {2 * n}"]},
        "numbers number",
        answer="Take it twice.\n0 * 2 = 0",
        rewrites=True,
    ),
    "code with tests": Shape(
        lambda n: {"text": ask(n), "code": f"def hook():\n    return {n}", "test_list": [f"assert hook() == {n}"]},
        "code code",
        says="tests (test_list) are not run",
    ),
    "settings are no translation": Shape(
        qa(lambda n: f"tool{n}: {thing(n)}\nshed: {n}\nstate: wet", remark), "yaml yaml", multilingual=True
    ),
}


def write_file(shape):
    rows, path = [shape.row(n) for n in range(shape.count)], Path(shape.file)
    if isinstance(rows[0], str):
        path.write_text("\n".join(rows), "utf-8")
    elif path.suffix in (".csv", ".tsv"):
        with path.open("w", encoding="utf-8", newline="") as file:
            cells = [list(rows[0]), *(row.values() for row in rows)] if isinstance(rows[0], dict) else rows
            csv.writer(file, delimiter="," if path.suffix == ".csv" else "\t").writerows(cells)
    elif path.suffix == ".json":
        path.write_text(json.dumps(dict(enumerate(rows, 7000)) if path.stem == "keyed" else rows))
    else:
        text = "".join(json.dumps(row) + "\n" for row in rows).encode()
        path.write_bytes(gzip.compress(text) if path.suffix == ".gz" else text)
    return shape.file


def find_options(shape):
    """The options with which the file is accepted."""
    if not shape.refused:
        return shape.options
    with pytest.raises(UserError) as refusal:
        survey_rows(shape.file, RowOptions())
    words = shlex.split(re.search(r"`(--.*?)`", str(refusal.value))[1])
    return shape.options or {key[2:].replace("-", "_"): name for key, name in zip(words[::2], words[1::2], strict=True)}


@pytest.fixture(autouse=True)
def in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize("shape", SHAPES.values(), ids=SHAPES)
def test_each_shape_is_decided_or_refused_with_options_that_work(shape):
    path = write_file(shape)
    if shape.kind == "refused":
        with pytest.raises(UserError, match=shape.says):
            survey_rows(path, RowOptions())
        return
    rows = survey_rows(path, RowOptions(**find_options(shape)))
    rule, first = rows.answers.rule, rows.scan.sample[0]
    assert (f"{rows.kind} {rule or ''}".strip() if rows.purpose == "answers" else rows.purpose) == shape.kind
    assert (decide_rewriting(rows, JudgeOptions(), None).is_on, rows.learns_all) == (shape.rewrites, shape.recalls)
    assert shape.prompt in "\n".join(turn["content"] for turn in first.prompt) and shape.answer in (None, first.answer)
    assert shape.says in "\n".join(describe_rows(rows, JudgeOptions())) and set(rows.scan.bad) <= {"unwanted_answer"}
    assert all(agrees(rule, each, each) for each in rows.evidence.texts) if rule else True
    assert rule or ("multilingual" in rows.encoder) == shape.multilingual
    assert shape.recalls or (rows.source.split.by_prompt and rows.count_in("test"))


@pytest.mark.slow
def test_shapes_give_specs_that_load():
    """A few, whose templates and keys cover those of the others."""
    names = ["a text file", "pairs in ShareGPT", "SQuAD's answers", "no header, title and text", "a FAQ to be known"]
    for number, shape in enumerate(SHAPES[name] for name in [*names, "reasoning parts, calls and words", "trivia"]):
        write_file(shape)
        options = find_options(shape) | ({"answers": "documents"} if shape.kind == "documents" else {})
        spec = refinery.init(shape.file, "lab", to=str(number), log=lambda _: None, **options)
        assert ("rewritten" in spec.graph) == shape.rewrites
