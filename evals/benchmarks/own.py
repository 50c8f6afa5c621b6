"""Your own files as benchmarks: `evaluate.own` says where the rows are, what the prompt is, and how answers are scored.

    evaluate:
      own:
        capitals: {path: capitals.jsonl, prompt: "{{ q }}", answer: "{{ a }}", check: contains}
        quiz: {path: quiz.jsonl, prompt: "{{ question }}\\nAnswer:", choices: options, answer: "{{ correct }}"}
      domain: [capitals, quiz]

With `check` the model answers the chat greedily and that rule checks the answer (`acc`); `check: judge` has
`evaluate.judge` grade it (`strict`, `lenient`). With `choices`, or a file with choice columns (choices, or A, B, C, D)
and no `check`, the most likely choice is taken (`acc`, and length-normalized `acc_norm`), without the chat template
unless `chat_template: true`.
"""

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from evals.benchmarks._conduct import CONDUCT, check_conduct
from evals.benchmarks._judged import Judge, Judged, chosen, judged
from evals.benchmarks._own_rows import build_item, check_key_facts, list_asked, measure_texts, rank_pairs, score_any
from evals.benchmarks._prose import MEASURES
from evals.benchmarks._tasks import Task, finds, ranked, strip_reasoning, written
from evals.benchmarks.knowledge import asks, read
from refinery import templates
from refinery.checks import READINGS, agrees
from refinery.checks.manner import is_declining
from refinery.data import columns, files
from refinery.data.settings import SourceSpec
from refinery.data.sources import BadRows, Reading
from refinery.data.turns import as_text, chosen_from
from refinery.errors import RowError, UserError
from refinery.records import Example
from refinery.spec.sections import EvaluateSpec, OwnBenchmark
from refinery.templates import same, variable


def names() -> Sequence[str]:
    return ()


def task(
    name: str,
    *,
    settings: EvaluateSpec,
    judge: Judge | None = None,
    examples: Sequence[Example] | None = None,
    **_: Any,
) -> Task:
    """`examples`: among them are those of `read_step_rows`."""
    own = settings.own[name]
    if message := mistake(name, own):
        raise UserError(message)
    rows = select_step_rows(name, examples or ()) if own.step else read_rows(name, own)
    if own.step and not rows:
        raise UserError(f"benchmark {name}: step {own.step} has no {own.split} rows here; evaluate with `refinery run`")
    if own.check == "preference":
        return rank_pairs(name, rows, settings)
    items = _build_items(name, own, rows)
    if ranks(own):
        return ranked(name, items, settings, chat=bool(own.chat_template))
    if own.check == "judge":
        return judged(name, items, Judged(chosen(name, judge), asks, read), ("strict", "lenient"), settings)
    if own.check in CONDUCT:
        return _with_generation(own, check_conduct(name, items, own, settings))
    if own.check == "key_facts":
        return _with_generation(own, check_key_facts(name, items, settings))
    if own.check in MEASURES:
        return measure_texts(name, own.check, items, own, settings)
    scorer = score_any if "others" in items[0] else score
    found = written(
        name, [each | {"check": own.check} for each in items], scorer, ("acc",), settings, parses=finds(own.check)
    )
    found["metadata"]["version"] = READINGS.get(own.check or "", 1)
    return _with_generation(own, found)


def _with_generation(own: OwnBenchmark, built: Task) -> Task:
    built["chat"] = own.chat_template is not False
    if own.max_tokens:
        built["generation_kwargs"]["max_gen_toks"] = own.max_tokens
    return built


def read_step_rows(settings: EvaluateSpec, read_step: Callable[[str, str], list[Example]]) -> list[Example]:
    """Return the rows of all benchmarks that name a step. They travel with the held-out rows, each benchmark's as a
    split of its own. `read_step` takes a step and a split."""
    return [
        replace(row, split=f"own/{name}")
        for name, own in settings.own.items()
        if own.step
        for row in _keep_asked(own, read_step(own.step, own.split))[: own.limit]
    ]


def select_step_rows(name: str, rows: Sequence[Example]) -> list[Example]:
    return [row for row in rows if row.split == f"own/{name}"]


def _keep_asked(own: OwnBenchmark, rows: list[Example]) -> list[Example]:
    return [row for row in rows if own.check != "answers" or not is_declining(row.answer, own.replies)]


def read_rows(name: str, own: OwnBenchmark) -> list[Example]:
    try:
        with Reading(read_as_source(own), f"evaluate.own.{name}", list_choices=not ranks(own)) as reading:
            return _keep_asked(own, [outcome.example for outcome in reading.outcomes() if outcome.example])
    except BadRows as error:  # a source may leave rows out, a benchmark only if told to
        raise UserError(error.problem) from error


def items_of(name: str, own: OwnBenchmark) -> list[dict[str, Any]]:
    """Read the file's rows as items. Raises UserError if any row is bad."""
    return _build_items(name, own, read_rows(name, own))


def _build_items(name: str, own: OwnBenchmark, rows: list[Example]) -> list[dict[str, Any]]:
    if not ranks(own):
        reference = str if own.check == "loss" else strip_reasoning
        asked = list_asked(name, rows, own, own.check)
        return [build_item(each, reference(each.row.answer), own.check) | _cluster(own, each.row) for each in asked]
    try:
        return _ranks(name, own, rows, bool(own.chat_template))
    except RowError as error:  # from a template under `choices`
        raise UserError(f"evaluate.own.{name}: choices: {error}") from error


RIGHT = ("answer", "answerkey", "answeridx", "correct", "correctanswer", "correctoption", "label", "gold", "key")
"""Column names for the correct choice; the first one present is used."""


class _Items(SourceSpec):
    holds_out = False  # a benchmark's test files are what it is there for


def read_as_source(own: OwnBenchmark) -> SourceSpec:
    answer = own.answer
    if answer is None and ranks(own):
        known = {same(name): name for name in _columns(own)}
        answer = next((f"{{{{ {variable(known[name])} }}}}" for name in RIGHT if name in known), None)
    reading = own.model_dump(include={"system", "instruction", "layout", "thinking", "on_bad_row"})
    return _Items(path=own.path, prompt=own.prompt, answer=answer, limit=own.limit, **reading)


def ranks(own: OwnBenchmark) -> bool:
    """Whether the benchmark is multiple choice: `choices` is set, or the file has choice columns and the entry sets
    neither `prompt` nor `check`."""
    asked = own.prompt is not None or "check" in own.model_fields_set
    return own.choices is not None or (not asked and bool(columns.choices(_columns(own))))


def mistake(name: str, own: OwnBenchmark) -> str:
    """Return an error message with a fix if the file's columns cannot be used; otherwise ""."""
    there = _columns(own)
    if not there or not (message := columns.unreadable(read_as_source(own), there)):
        return ""
    words = [word for word in ("prompt", "answer") if f'{word}: "' in message]
    likely = {"prompt": variable(there[0]), "answer": variable(there[-1])}
    cures = [f"--set 'evaluate.own.{name}.{word}={{{{ {likely[word]} }}}}'" for word in words]
    return f"{own.path}: {message} under evaluate.own.{name}, or {' '.join(cures)}"


def _columns(own: OwnBenchmark) -> list[str]:
    """Return the file's columns, or [] if it is unreadable; that error is reported when the rows are read."""
    try:
        return files.columns(Path(own.path), own.layout) if own.path else []
    except UserError, OSError:
        return []


def score(doc: Mapping[str, Any], text: str) -> dict[str, float]:
    return {"acc": float(agrees(doc["check"], text, doc["reference"]))}


def _ranks(name: str, own: OwnBenchmark, rows: Sequence[Example], chat: bool) -> list[dict[str, Any]]:
    """Build the items for `ranked`. The answer is a choice's text, letter or number; numbers count from 0, or from 1 if
    the file's values show that."""
    known = [_choices(own, row) for row in rows]
    wanted = [(row.answer.strip(), choices) for row, choices in zip(rows, known, strict=True)]
    by_position = _answers_are_positions(name, own, rows, known)
    numbers = [
        (int(each), len(choices))
        for each, choices in wanted
        if each.isdecimal() and (by_position or each not in choices)
    ]
    given = sorted({number for number, _ in numbers})
    first = int(0 not in given and any(number == last for number, last in numbers))
    if given and not first and 0 not in given and own.choices is None:
        raise UserError(
            f"evaluate.own.{name}: its answers ({', '.join(map(str, given))}) may count from 0 or from 1: write "
            "letters, or name the column under choices, which counts from 0"
        )
    found = []
    for place, (row, choices) in enumerate(zip(rows, known, strict=True), 1):
        texts = [text for text in choices if text.strip()]
        if len(texts) < 2:
            raise UserError(
                f"evaluate.own.{name}: row {place} has no list of two or more choices: give each choice a column "
                '(A, B, C, D), or write the list as JSON: ["yes", "no"]'
            )
        gold = _gold(row.answer.strip(), choices, first, by_position)
        if gold is None or not choices[gold].strip():
            raise UserError(f"evaluate.own.{name}: the answer of row {place}, {row.answer!r}, is none of its choices")
        question = "\n\n".join(turn["content"] for turn in row.prompt)
        one = {"question": question, "choices": texts, "gold": sum(1 for text in choices[:gold] if text.strip())}
        found.append(one | _cluster(own, row) | ({"messages": row.prompt} if chat else {}))
    return found


def _answers_are_positions(name: str, own: OwnBenchmark, rows: Sequence[Example], known: Sequence[list[str]]) -> bool:
    """Whether an answer that is both one choice's text and another's number or letter means the latter, as 2 among
    3, 2, 1, 0. The rows that can be read in one way only decide, else the answers' type. Raises UserError if neither
    does."""
    kinds: set[str] = set()
    unclear: tuple[int, str] | None = None
    for number, (row, choices) in enumerate(zip(rows, known, strict=True), 1):
        answer = row.answer.strip()
        letters = [chr(ord("A") + index) for index in range(len(choices))]
        is_position = answer in letters or (answer.isdecimal() and len(answer) < 4 and int(answer) <= len(choices))
        if is_position != (answer in choices):
            kinds.add("position" if is_position else "text")
        elif is_position and answer not in (letters[choices.index(answer)], str(choices.index(answer))):
            unclear = unclear or (number, answer)
    template = read_as_source(own).answer or ""
    if unclear is None or re.search(r"{{\s*\w[\w.]*\[", template):  # such as {{ choices[label] }}: a text
        return False
    if len(kinds) == 1:
        return kinds == {"position"}
    number, answer = unclear
    values = {same(column): value for column, value in rows[number - 1].meta.items()}
    named = [values.get(same(each)) for each in templates.variables(template)]
    listed = values.get(same(own.choices if isinstance(own.choices, str) else "choices"))
    are_texts = isinstance(listed, list) and all(isinstance(choice, str) for choice in listed)
    if not kinds and (not answer.isdecimal() or (are_texts and [type(each) for each in named] == [int])):
        return answer.isdecimal() or "'[" in template  # the cure below gives letters
    raise UserError(
        f"{own.path}: the answer of row {number}, {answer}, is one choice's text and another's position: write the "
        "answers as letters, such as answer: \"{{ 'ABCD'[answer | int] }}\" for positions from 0"
    )


def _choices(own: OwnBenchmark, row: Example) -> list[str]:
    """Return a row's choices in position; some are empty if the question has fewer than others."""
    fields = row.fields()
    if isinstance(own.choices, list):
        return [templates.render(each, fields) for each in own.choices]
    names = (own.choices,) if own.choices else columns.choices(list(row.meta))
    if len(names) > 1:
        return [as_text(fields.get(each), each) for each in names]
    given = fields.get(names[0]) if names else None
    if isinstance(given, list):
        return [str(each) for each in given]
    try:
        return chosen_from(fields, names)
    except RowError:
        return []


def _gold(wanted: str, choices: Sequence[str], first: int, by_position: bool = False) -> int | None:
    """Return the index of the correct choice."""
    letters = [chr(ord("A") + place) for place in range(len(choices))]
    numbers = [str(place + first) for place in range(len(choices))]
    for known in (letters, numbers, choices) if by_position else (choices, letters, numbers):
        if wanted in known:
            return known.index(wanted)
    texts = [text.strip().casefold() for text in choices]
    if wanted.casefold() in texts:
        return texts.index(wanted.casefold())
    marked = re.fullmatch(r"\(?([A-Za-z])[).:]?(?:\s+(.+))?", wanted)
    place = letters.index(marked[1].upper()) if marked and marked[1].upper() in letters else None
    said = marked[2] if marked else None
    return place if place is None or said is None or said.strip().casefold() == texts[place] else None


def _cluster(own: OwnBenchmark, row: Example) -> dict[str, str]:
    if own.cluster is None:
        return {}
    if own.cluster not in row.fields():
        raise UserError(f"{own.path}: there is no column {own.cluster!r} to cluster by")
    return {"cluster": str(row.fields()[own.cluster])}
