"""The prompts of `rewrite`'s presets, and the keys that each sets. refinery/ops/rewrite.py describes them."""

import string
from typing import Any, Literal

PROMPT = """\
Below are a question and an answer to it that is known to be right.

Question:
{{ question }}

Known answer:
{{ answer }}

Answer the question yourself, in the wording, the tone and the layout that come naturally to you. Keep every fact, \
number and conclusion of the known answer, add none of your own, and write as if you had not been shown it."""

BANNED = (
    "known answer",
    "reference answer",
    "reference response",
    "provided answer",
    "given answer",
    "answer provided",
    "answer given",
    "my own words",
    "your own words",
    "your answer",
    "your response",
    "your turn",
    "rewritten answer",
    "rephrased answer",
    "as you were shown",
)


_FAITHFUL = string.Template("""\
Paraphrase the notes as your own reply to the question. Never copy them: choose other words and another sentence \
structure, and write $layout. Keep every fact, name, number and item, and the notes' \
language. If the notes choose an option, begin with its letter. Add nothing. Reply with the paraphrase only.

Question: Why is the bridge closed in winter?
Notes: The bridge is closed in winter because ice forms on the cables.
Paraphrase: Ice builds up on its cables, which is why the bridge is shut during the winter.

Question: What do I need for the hike?
Notes: - boots
- 2 litres of water
- a map
Paraphrase: For the hike, you will need$items

Question: Which metal is a liquid?
A. Iron
B. Mercury
Notes: B. Mercury. Ans- B. It melts at -39 C, used in old thermometers
Paraphrase: The answer is B, mercury. Its melting point is -39 C, and old thermometers made use of it.

Question: Scurvy is caused by a lack of:
A. Iodine
B. Zinc
C. Ascorbic acid
Notes: C. Ascorbic acid. Needed for collagen synthesis*Early sign is bleeding gums (Ref: Marlow 4/e p12)
Paraphrase: The answer is C, ascorbic acid. The body needs it to make collagen, and bleeding gums are an early sign \
(Marlow 4/e, p12).

Question: {{ question }}
Notes: {{ answer }}
Paraphrase:""")
"""What all rows share comes first, so that an engine reads it once. Asked to reword an "answer", SmolLM3-3B copies."""
FAITHFUL = _FAITHFUL.substitute(
    layout="lists and fragments as full sentences", items=" boots, 2 litres of water, and a map."
)
FAITHFUL_IN_LAYOUT = _FAITHFUL.substitute(
    layout="fragments as full sentences. Lists, tables, code and a closing line keep their layout and order",
    items=":\n- a pair of boots\n- 2 litres of water to drink\n- a map",
)
FAITHFUL_BANNED = ("the notes", "paraphrase")

TASK = """\
A text answers this question, which you neither repeat nor answer yourself:
{{{{ question }}}}

The text:
{{{{ answer }}}}

{task}
Reply with the new text only."""
"""For `str.format`. The task comes last, where a small model heeds it."""
ABOUT_AN_ANSWER = TASK.format(task="").partition("\n\n")[0]
ABOUT_ANY_TURN = f"""\
{{% if question %}}{ABOUT_AN_ANSWER}
{{%- else %}}A text is a question or an instruction, which you neither answer nor follow.{{% endif %}}"""
"""The start of TASK, and what takes its place for the rows of `split_turns` with `texts: all`."""
LAYOUT = "\nLists, tables and code keep their layout, and so does a last line with a result, a source or a signature."
MEND = TASK.format(
    task="Correct the spelling, grammar and punctuation of the text. Change nothing else:\nkeep its words, its "
    f"language and every name and number. If it has no mistake, repeat it.{LAYOUT}"
)
SHORTEN = TASK.format(
    task="Shorten the text to about half its length, in its own language.\nKeep what answers the question, "
    f"with its conditions, names and numbers; leave out filler and side remarks. Add nothing.{LAYOUT}"
)

SENTENCE = "Context: {{ question }} {{ answer }}.\n\nUsing the context, answer in one full sentence: {{ question }}"
"""For short references, which small models answer with chatter under a longer prompt."""

WORKED = """\
Below are a problem and a solution to it that is known to be right.

Problem:
{{ question }}

Known solution:
{{ answer }}

Now solve the problem yourself, step by step and in its language. Write out every calculation, and end with the same \
result. Write as if you had not been shown a solution."""
WORKED_BANNED = (
    *BANNED,
    *(f"{word} solution" for word in ("known", "given", "provided", "reference", "above")),
    *("solution provided", "solution given", "solution above", "been shown a"),
)

SDFT_USING = """\
Here are an instruction and an answer to it that is right. Let the answer guide you, and write a response of your own.

### Instruction
{{ question }}

### Reference answer
{{ answer }}

### Response"""

SDFT_REFER = """\
Look at the answer below, which is right, and write a response of your own to the instruction.

### Instruction
{{ question }}

### Reference answer
{{ answer }}

### Response"""

SDFT_GSM8K_SYSTEM = """\
You are good at mathematics. You are given a question and an answer to it that is right; look at the answer and write \
a response of your own."""

SDFT_GSM8K = """\
Question:
{{ question }}

Reference answer:
{{ answer }}"""

SDFT_BANNED = ("reference answer", "your response", "my response", "your own response", "now it's your turn")

AGENT = """\
You solve word problems in mathematics. Below are a problem and a solution to it that exists already; the solution is \
there to be consulted, not to be copied.

Problem:
{{ question }}

Existing solution:
{{ answer }}

Write the solution anew in your own words, in clear steps. Every step must be sound, and the final answer must be the \
one above. Do not say that you are rewriting anything. End with a line that holds nothing but the final answer in \
\\boxed{}."""

PARAPHRASE = """\
Below are a question and an answer to it that is known to be right.

Question:
{{ question }}

Known answer:
{{ answer }}

Say the known answer in other words. Change the wording and, where it helps, the order; change nothing of what it \
says, and add nothing. Write only the new wording, as a direct reply to the question."""

DART = """\
A student model will learn from worked solutions. Below are a problem and a solution that is right but was written by \
somebody else.

Problem:
{{ question }}

Solution:
{{ answer }}

Write the solution as the student should learn it: in your own wording, with steps of the size that you would take. \
Keep every step sound and every result, and give the same final answer in the same form at the end. Say nothing of the \
solution above."""

DART_BANNED = (
    *BANNED,
    "solution above",
    "given solution",
    "provided solution",
    "original solution",
    "reference solution",
    "as shown above",
    "rewrite",
    "the student",
)

_FAITHFUL_KEYS = {"temperature": 0.5, "banned": (*BANNED, *FAITHFUL_BANNED)}
_EVERY_ROW = {"only_prose": False, "trial": None}
_AS_WRITTEN = {**_EVERY_ROW, "keep_option": False, "keep_form": False}
_SDFT = {"banned": SDFT_BANNED, "banned_starts": ("your turn",), **_AS_WRITTEN}
PRESETS: dict[str, dict[str, Any]] = {
    "closer": _FAITHFUL_KEYS,
    "faithful": {"prompt": FAITHFUL, **_FAITHFUL_KEYS},
    "mend": {"prompt": MEND, **_FAITHFUL_KEYS, "temperature": 0.0},
    "shorten": {"prompt": SHORTEN, **_FAITHFUL_KEYS},
    "sentence": {"prompt": SENTENCE},
    "worked": {"prompt": WORKED, "banned": WORKED_BANNED},
    "raft": {"prompt": PROMPT, **_AS_WRITTEN},
    "sdft2024_using": {"prompt": SDFT_USING, **_SDFT},
    "sdft2024_refer": {"prompt": SDFT_REFER, **_SDFT},
    "sdft2024_gsm8k": {
        "prompt": SDFT_GSM8K,
        "system": SDFT_GSM8K_SYSTEM,
        "prefill": "Good, let me work this out one step at a time.",
        **_SDFT,
    },
    "agent": {
        "prompt": AGENT,
        "temperature": 0.0,
        "top_p": 1.0,
        "banned": (*BANNED, "existing solution", "given solution", "provided solution", "original solution"),
        **_EVERY_ROW,
    },
    "paraphrase": {"prompt": PARAPHRASE, **_EVERY_ROW},
    "dart": {"prompt": DART, "samples": 4, "top_p": 1.0, "banned": DART_BANNED, **_EVERY_ROW},
}
Preset = Literal[
    "closer", "faithful", "mend", "shorten", "sentence", "worked",
    "raft", "sdft2024_using", "sdft2024_refer", "sdft2024_gsm8k", "agent", "paraphrase", "dart",
]  # fmt: skip
PAPERS = ("raft", "sdft2024_using", "sdft2024_refer", "sdft2024_gsm8k", "agent", "paraphrase", "dart")
