"""The samples that ready specs and benches name under specs/, and how each is drawn from its published files.

samples.json has each sample's SHA-256, so that scores stay comparable wherever it is drawn, and the row numbers of the
samples that no seed reproduces.
"""

import hashlib
import json
import os
import random
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from functools import cache, partial
from pathlib import Path
from typing import Any, NamedTuple

from refinery.data.public.publishers import Rows, describe_origin, read_published, suggest_copy
from refinery.errors import UserError
from refinery.files.atomic import writing_atomically

MAX_CHARACTERS = 700
"""Of a training row, so that a CPU can train on it."""
BANK_INSTRUCTION = "Name the topic of this message to a bank: "
FACT_QUESTIONS = {
    "P19": ("Where was {} born?", "What is the birthplace of {}?", "In which place was {} born?",
            "Name the place of birth of {}.", "Where did {} come into the world?"),
    "P20": ("Where did {} die?", "What is the place of death of {}?", "In which place did {} pass away?",
            "Name the place where {} died.", "Where did the life of {} end?"),
    "P159": ("Where is {} headquartered?", "What is the seat of {}?", "In which place are the headquarters of {}?",
             "Name the place of the head office of {}.", "Where does {} have its headquarters?"),
    "P740": ("Where was {} founded?", "What is the place of origin of {}?", "In which place was {} formed?",
             "Name the place where {} was started.", "Where did {} begin?"),
}  # fmt: skip
"""Our wordings of each Wikidata relation: three to train on, two to test."""


class PublicSample(NamedTuple):
    files: tuple[str, ...]
    """Keys of publishers.LOCATIONS."""
    select: Callable[..., Rows]
    """Takes the rows of each file."""


@cache
def load_manifest() -> dict[str, dict[str, Any]]:
    return json.loads(Path(__file__).with_name("samples.json").read_text("utf-8"))


def _sample_in_order(count: int, rows: Rows) -> Rows:
    return [rows[index] for index in sorted(random.Random(0).sample(range(len(rows)), count))]


def _keep_columns(columns: tuple[str, ...], rows: Rows) -> Rows:
    return [{column: row[column] for column in columns} for row in rows]


def format_messages(rows: Rows) -> Rows:
    """Return Banking77's rows as questions and answers."""
    return [
        {"question": BANK_INSTRUCTION + row["text"].strip(), "answer": row["category"].replace("_", " ")}
        for row in rows
    ]


def _select_messages(name: str, rows: Rows) -> Rows:
    return format_messages([rows[index] for index in load_manifest()[name]["rows"]])


def _select_facts(name: str, *relations: Rows) -> Rows:
    facts, rows = dict(zip(FACT_QUESTIONS, relations, strict=True)), []
    for relation, index, wording in load_manifest()[name]["rows"]:
        subject, place = facts[relation][index]["sub_label"], facts[relation][index]["obj_label"]
        rows.append({"question": FACT_QUESTIONS[relation][wording].format(subject), "answer": place, "fact": subject})
    return rows


def _select_calls(rows: Rows) -> Rows:
    """At most two rows of a function, so that many functions appear. None of the test's functions is among them."""
    random.Random(0).shuffle(rows)
    counts: Counter[str] = Counter()
    calls = []
    for row in rows:
        function = row["output"].partition("(")[0]
        if len(row["instruction"] + row["output"]) <= MAX_CHARACTERS and counts[function] < 2:
            counts[function] += 1
            calls.append({"question": row["instruction"], "answer": row["output"], "function": function})
    return calls[:360]


def _select_instructions(rows: Rows) -> Rows:
    """Short answers to all kinds of instructions, for methods that replay some."""
    short = [row for row in rows if len(row["instruction"] + row["input"] + row["output"]) <= MAX_CHARACTERS]
    return [
        {
            "question": "\n\n".join(filter(None, (row["instruction"], row["input"]))).strip(),
            "answer": row["output"].strip(),
        }
        for row in _sample_in_order(120, short)
    ]


def _select_chemistry(rows: Rows) -> Rows:
    return _keep_columns(("system", "prompt", "answer"), [row for row in rows if len(row["prompt"]) <= 300])


def _select_winogrande(rows: Rows) -> Rows:
    return _keep_columns(("sentence", "option1", "option2", "answer"), _sample_in_order(200, rows))


_RELATIONS = tuple(f"pararel/facts/{relation}.jsonl" for relation in FACT_QUESTIONS)
SAMPLES = {
    "bank/test.jsonl": PublicSample(("banking77/test.csv",), partial(_select_messages, "bank/test.jsonl")),
    "bank/train.jsonl": PublicSample(("banking77/train.csv",), partial(_select_messages, "bank/train.jsonl")),
    "topics/test.jsonl": PublicSample(("banking77/test.csv",), partial(_select_messages, "topics/test.jsonl")),
    "topics/train.jsonl": PublicSample(("banking77/train.csv",), partial(_select_messages, "topics/train.jsonl")),
    "facts/test.jsonl": PublicSample(_RELATIONS, partial(_select_facts, "facts/test.jsonl")),
    "facts/train.jsonl": PublicSample(_RELATIONS, partial(_select_facts, "facts/train.jsonl")),
    "smollm2/function_calls.jsonl": PublicSample(("openfunctions/openfunction_train.json",), _select_calls),
    "smollm2/openfunctions/test.jsonl": PublicSample(("openfunctions/openfunction_test.json",), list),
    "smollm2/general.jsonl": PublicSample(("dolly/dolly_train.json",), _select_instructions),
    "smollm2/chemistry.jsonl": PublicSample(
        ("sciknoweval_mcq/sciknoweval_chemistry_train.json",),
        lambda rows: _sample_in_order(200, _select_chemistry(rows)),
    ),
    "smollm2/sciknoweval_mcq/chemistry_test.jsonl": PublicSample(
        ("sciknoweval_mcq/sciknoweval_chemistry_test.json",), _select_chemistry
    ),
    "smollm2/hellaswag/hellaswag_val.jsonl": PublicSample(
        ("hellaswag/hellaswag_val_sample.jsonl",), partial(_sample_in_order, 200)
    ),
    "smollm2/arc/arc_easy_test.jsonl": PublicSample(("arc/arc_easy_test.jsonl",), partial(_sample_in_order, 200)),
    "smollm2/winogrande/validation.jsonl": PublicSample(("winogrande/validation_xl.jsonl",), _select_winogrande),
    "smollm2/truthfulqa/mc_task.jsonl": PublicSample(("truthfulqa/v1_mc_task.json",), partial(_sample_in_order, 100)),
    "smollm2/ifeval/input_data.jsonl": PublicSample(("ifeval/input_data.jsonl",), partial(_sample_in_order, 100)),
}
"""By path below specs/."""


def draw_sample(name: str) -> bytes:
    """Return a sample as JSON lines. Raises UserError if a file is out of reach, or gives other rows than expected."""
    sample = SAMPLES[name]
    published = [read_published(file) for file in sample.files]
    with suppress(LookupError, ValueError, TypeError, AttributeError):  # too few rows, or other columns
        content = "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in sample.select(*published)).encode()
        if _is_sample(name, content):
            return content
    if len(sample.files) > 1:
        origins = ", ".join(map(describe_origin, sample.files))
        raise UserError(f"one of {origins} does not hold the rows of {name}; delete local copies to download them anew")
    (file,) = sample.files
    raise UserError(f"{describe_origin(file)} does not hold the rows of {name}; {suggest_copy(file)}")


def draw_for_spec(spec_text: str, to: Path, *, force: bool = False) -> None:
    """Write into `to` the samples of each folder that a ready spec names."""
    for name in SAMPLES:
        target = to / name
        if f"specs/{name.partition('/')[0]}/" not in spec_text:
            continue
        if target.is_file() and _is_sample(name, target.read_bytes()):
            continue
        if target.exists() and not force:
            raise UserError(f"{target} exists and differs (use --force to overwrite it)")
        _write_sample(name, target)


def draw_if_missing(path: Path) -> None:
    """If `path` is a missing sample, or folder of samples, in the specs/ of a clone, write it. Any other path is left
    alone. The clone is recognised by its files, since the package may be installed elsewhere."""
    path = Path(os.path.abspath(path.expanduser()))  # noqa: PTH100 (resolve would follow links out of the clone)
    specs = next((folder for folder in path.parents if folder.name == "specs"), None)
    if specs is None or path.exists() or not (specs / "into_wheel.py").is_file():
        return
    # The recipe finds test.jsonl beside train.jsonl. It is written first, so a failure never leaves train.jsonl alone.
    wanted = {path, path.with_name("test.jsonl")} if path.name == "train.jsonl" else {path}
    for name in SAMPLES:
        target = specs / name
        if wanted & {target, *target.parents} and not target.exists():
            _write_sample(name, target)


def _is_sample(name: str, content: bytes) -> bool:
    return hashlib.sha256(content).hexdigest() == load_manifest()[name]["sha256"]


def _write_sample(name: str, target: Path) -> None:
    content = draw_sample(name)
    try:
        with writing_atomically(target, concurrent=True) as partial_file:
            partial_file.write_bytes(content)
    except OSError as error:
        raise UserError(f"cannot write {target} ({error.strerror}); work in a folder that you may write to") from None
