"""Decide from a file's first rows which columns make the prompt and the answer, and write that as keys of a source."""

import re
import shlex
import textwrap
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain, islice
from pathlib import Path
from typing import Any

from refinery import templates
from refinery.checks.answer_kinds import AnswerKind
from refinery.checks.words import estimate_words
from refinery.data import columns, files
from refinery.data.formats.chats import holds_turns, is_empty, parsed
from refinery.data.settings import Layout
from refinery.data.sources import plain
from refinery.data.turns import laid_open
from refinery.errors import UserError, did_you_mean
from refinery.models.files.asking import CONTINUE
from refinery.recipe import column_templates as write
from refinery.recipe.options import RowOptions
from refinery.templates import same

HEAD = 1000
"""Rows that the choice is made from."""
TEXTS = (*columns.TEXTS, "dialogue", "dialog", "conversation", "source", "src")
ANSWERS = (
    *("target", "correct", "gold", "answers", "answerkey", "summary", "highlights", "tgt", "references"),
    *("query", "sql", "code", "canonicalsolution", "command", "cmd"),
)
"""Names that are taken for the answer if a file has exactly one of them, and no label."""
PAIRS = (("premise", "hypothesis"), ("sentence1", "sentence2"), ("question1", "question2"), ("text1", "text2"))
LEADING, FOLLOWING = (
    ("body", "story"),
    ("context", "contexts", "passage", "paragraph", "article", "schema", "sqlcontext"),
)
"""Columns that a question cannot be answered without, by where they stand in the prompt."""
REASONING = ("rationale", "cot", "complexcot", "chainofthought", "reasoningtrace", "thoughts", "thinkingprocess")
"""Besides those that `thinking: keep` reads."""
DOCUMENTS = ("text", "content", "document", "article", "body")
LANGUAGES = (
    "en de fr es it pt nl ru zh ja ko ar hi tr pl cs ro sv english german french spanish italian chinese japanese"
).split()
_INDEX = re.compile(r"|unnamed\W*\d+|index|idx|(?:.*[\W_])?(?:id|uuid|uid)", re.IGNORECASE)
_METADATA = re.compile(r"title|url|source|timestamp|date|meta|metadata|author|lang|language|file|filename|path")
_ANSWER_LIKE = re.compile(r"answer|response|reply|decision|output", re.IGNORECASE)
_NUMBERED_CHOICE = re.compile(r"(choice|option|op|ending|answer)(\d|[a-h])")
_ANSWER_MARKS = ("\nA:", "\nAnswer:", "\nAssistant:", "\nResponse:", "\nOutput:", "\nSQL:", "\nSummary:")
"""Where the answer begins in a text that holds the prompt too."""


@dataclass(frozen=True)
class ColumnChoice:
    keys: dict[str, str]
    """Of a source: layout, prompt, answer and so on, as far as they are needed."""
    references: str | None = None
    """A template for the list of all right answers."""
    hint: AnswerKind | None = None
    """What the columns' names say about the answers."""
    document: str | None = None
    """If the rows are texts without prompts: the template of the whole text."""
    lists_choices: bool = False
    is_bare: bool = False
    """Whether the prompt's column is named as a text, not as a request."""
    names: list[str] = field(default_factory=list)
    """The columns that hold more than a row's number."""
    notes: list[str] = field(default_factory=list)


class Head:
    """The first rows of a file. A nested key is a column too, named outer.inner."""

    def __init__(self, path: str, layout: Layout):
        self.path, self.layout = path, layout
        raws = list(map(laid_open, islice(files.read_path(Path(path), layout), HEAD)))
        self.rows: list[dict[str, Any]] = [plain(raw.values) for raw in raws if raw.values]
        if not self.rows:
            first = f" ({raws[0].reason} at {raws[0].place}: {raws[0].cause or raws[0].detail})" if raws else ""
            raise UserError(f"{path}: there are no rows{first}; each needs a prompt and an answer")
        self.all_names = list(dict.fromkeys(name for row in self.rows for name in row))
        opened = {name for raw in raws for name in raw.opened}
        self.names = [name for name in self.all_names if not _INDEX.fullmatch(name) and name not in opened]
        if layout == "headerless":  # a separator at the end of each line adds an empty column
            self.names = [name for name in self.names if self.values(name)]
        self.nested = {
            f"{name}.{key}": (name, key)
            for name in self.names
            for value in (self.values(name)[:1])
            for key in (value if isinstance(value, Mapping) else ())
            if all(key in each for each in self.values(name)[:10] if isinstance(each, Mapping))
        }

    def values(self, name: str) -> list[Any]:
        if name in self.all_names:
            return [row[name] for row in self.rows if row.get(name) not in (None, "")]
        outer, key = self.nested[name]
        return [each[key] for each in self.values(outer) if isinstance(each, Mapping) and each.get(key) is not None]

    def refer_to(self, name: str) -> str:
        if name in self.all_names:
            return write.refer_to(name)
        return write.refer_to_key(write.refer_to(self.nested[name][0]), self.nested[name][1])

    def find(self, known: Iterable[str]) -> list[str]:
        """Return the columns with these names, in the order of `known`."""
        return [name for each in known for name in self.names if same(name) == each]

    def resolve(self, given: str, option: str) -> str:
        """Return the column that an option names, by its name or its number from 1."""
        known = [*self.all_names, *self.nested]
        if name := next((name for name in known if name and same(name) == same(given)), None):
            return name
        if given.isdecimal() and 1 <= int(given) <= len(self.all_names):
            return self.all_names[int(given) - 1]
        there = did_you_mean(given, known) or f"; there are: {_list_names(known)}"
        raise UserError(f'{self.path}: {option}: no column "{given}"{there}')

    def is_closed(self, name: str) -> bool:
        """Whether a column's values are short and recur, as labels do."""
        texts = [str(each) for each in self.values(name)]
        return 0 < len(set(texts)) <= len(texts) / 4 and max(map(estimate_words, texts)) <= 12

    def measure(self, name: str) -> int:
        return sum(len(each) for each in self.values(name) if isinstance(each, str))


def choose_columns(path: str, options: RowOptions) -> ColumnChoice:
    """Raises UserError, with options that would do, if the file does not show its prompts and answers."""
    head = Head(path, _find_layout(path, options))
    choice = _split_single_text(head, options) or _join_columns(head, options)
    keys: dict[str, str] = {"layout": head.layout} if head.layout != "auto" else {}
    keys |= {"instruction": options.instruction} if options.instruction else {}
    keys |= {"system": write.quote_text(options.system)} if options.system else {}
    notes = ["The first line is read as a row, since it names no columns."] * (head.layout == "headerless")
    return replace(choice, keys=keys | choice.keys, names=head.names, notes=notes + choice.notes)


# ---- the layout


def _find_layout(path: str, options: RowOptions) -> Layout:
    is_text = re.search(r"\.(?:txt|md|text)(?:\.\w{2,3})?$", path, re.IGNORECASE) is not None
    if wrong := files.unreadable(Path(path)):
        if is_text and not files.unreadable(Path(path), layout="text"):
            return "text"
        raise UserError(wrong)
    if files.kind(Path(path)) != "table":
        return "auto"
    try:
        names = files.columns(Path(path))
    except UserError:  # such as a name that is there twice, which a row may well have
        names = []
    named = {same(each) for each in (options.prompt_column, options.answer_column) if each and not each.isdecimal()}
    if columns.is_header(names) or not named.isdisjoint(map(same, names)):
        return "auto"
    try:
        head = Head(path, "headerless")
    except UserError:
        return "auto"
    has_labels = any(head.is_closed(name) and not head.values(name)[0].startswith(" ") for name in head.names)
    is_spaced = sum(each.startswith(" ") for name in head.names[1:2] for each in head.values(name)) > len(head.rows) / 2
    if is_text and (is_spaced or not has_labels) and not options.names_columns:
        return "text"  # prose has commas too
    return "headerless" if _begins_with_a_row(head) else "auto"


def _begins_with_a_row(head: Head) -> bool:
    """Names are short, are no numbers, and do not come again below."""
    first = head.rows[0]
    if list(first.values()) == [str(number) for number in range(len(first))]:  # as pandas names columns
        return False
    return any(
        head.values(name).count(cell) > 2 or estimate_words(cell) > 6 or re.fullmatch(r"-?[\d.]+|.* .* .*[.!?]", cell)
        for name, cell in first.items()
    )


# ---- one column of text


def _split_single_text(head: Head, options: RowOptions) -> ColumnChoice | None:
    """Return the choice for a file whose rows are each one text: a prompt with its answer, or a document."""
    texts = head.find(DOCUMENTS)
    if options.answers == "documents":
        given = options.answer_column or options.prompt_column
        texts = [head.resolve(given, "--answer-column")] if given else texts or [max(head.names, key=head.measure)]
    elif options.names_columns or any(
        not _METADATA.fullmatch(same(name)) for name in head.names if name not in texts[:1]
    ):
        return None
    if not texts:
        return None
    text, values = head.refer_to(texts[0]), [str(each) for each in head.values(texts[0])]
    for mark in _ANSWER_MARKS if options.answers != "documents" else ():
        if sum(mark in each for each in values) >= 0.95 * len(values) > 0:
            parts = f"{text}.rsplit({mark!r}, 1)"
            keys = {"prompt": f"{{{{ {parts}[0] | trim }}}}", "answer": f"{{{{ {parts}[1] | trim }}}}"}
            return ColumnChoice(keys, notes=[f'Each text is cut into prompt and answer at its last "{mark.strip()}".'])
    cut = f"[({text} | length) // 2, 200] | min"
    keys = {"prompt": f"{CONTINUE}{{{{ {text}[:{cut}] }}}}", "answer": f"{{{{ {text}[{cut}:][:300] }}}}"}
    return ColumnChoice(keys, document=f"{{{{ {text} }}}}")


# ---- several columns


def _join_columns(head: Head, options: RowOptions) -> ColumnChoice:
    shape = columns.shape(tuple(head.all_names))
    is_chat = shape.chat is not None and _holds_chats(head, shape.chat)
    written = {"prompt": _read_template(head, options.prompt, "--prompt")}
    written["answer"] = _read_template(head, options.answer, "--answer")
    prompt, answer = _find_prompt_and_answer(head, shape, options, is_chat=is_chat)
    if not is_chat and not ((prompt or written["prompt"]) and (answer or written["answer"])):
        raise _refuse(head, prompt or written["prompt"], answer or written["answer"])
    choices = _find_choices(head, answer)
    # a source takes any `dialogue` for turns, and a false `label` for the mark of a bad answer
    must_write = bool(shape.chat and not is_chat) or (answer is not None and answer == shape.judged)
    references = None
    if prompt and not options.prompt:
        written["prompt"] = _write_prompt(head, shape, prompt, answer, choices, must_write=must_write)
    if answer:
        listed = () if options.prompt else choices
        written["answer"], references = _write_answer(head, shape, prompt, answer, listed, must_write=must_write)
    ends = {same((name or "").rpartition(".")[2]) for name in (prompt, answer)}
    hint: AnswerKind | None = "translations" if ends <= set(LANGUAGES) else "labels" if _is_label(answer) else None
    return ColumnChoice(
        {key: template for key, template in written.items() if template},
        references,
        hint,
        lists_choices=bool(choices),
        is_bare=bool(prompt) and not options.prompt and prompt != shape.prompt,
    )


def _is_label(name: str | None) -> bool:
    return same((name or "").rpartition(".")[2]) in columns.LABELS


def _write_answer(
    head: Head, shape: columns.Shape, prompt: str | None, answer: str, choices: tuple[str, ...], *, must_write: bool
) -> tuple[str | None, str | None]:
    """Return the templates of the answer (None if a source reads the same without one) and of all its references."""
    expression, values = head.refer_to(answer), head.values(answer)
    template, references = write.write_answer(answer, expression, values, are_labels=_is_label(answer))
    if choices and (letter := write.write_letter(head.rows, answer, choices)):
        template = letter
    if reasoning := [name for name in head.find(REASONING) if name not in (prompt, answer) and not shape.thought]:
        thought = head.refer_to(reasoning[0])
        template = f"{{% if {thought} %}}<think>\n{{{{ {thought} }}}}\n</think>\n\n{{% endif %}}{template}"
    is_plain = template == f"{{{{ {expression} }}}}" and all(isinstance(each, str) for each in values)
    is_read = answer == shape.answer and not must_write and (is_plain or _holds_chats(head, answer))
    return None if is_read else template, references


def _holds_chats(head: Head, name: str) -> bool:
    """A `dialogue` may be a transcript to summarise, and an `answer` a list of words."""
    values = head.values(name)[:20]
    if same(name) in ("conversation", "dialogue", "dialog"):
        return not all(isinstance(parsed(each), str) for each in values)
    return name == columns.shape(tuple(head.all_names)).chat or any(map(holds_turns, values))


def _read_template(head: Head, text: str | None, option: str) -> str | None:
    if text is None:
        return None
    text = text.replace("\\n", "\n")  # a shell makes it hard to type a real one
    if wrong := templates.check(text):
        raise UserError(f"{option}: {wrong}")
    if not templates.variables(text):
        example = f"{{{{ {head.refer_to(max(head.names, key=head.measure))} }}}}"
        raise UserError(f"{option} names no column, so all rows would be alike; write a column as {example}")
    if lost := templates.missing(text, head.all_names):
        head.resolve(min(lost), option)
    return text


def _find_prompt_and_answer(
    head: Head, shape: columns.Shape, options: RowOptions, *, is_chat: bool
) -> tuple[str | None, str | None]:
    """Return the columns; None for one that is not known, or that a chat holds."""
    prompt = options.prompt_column and head.resolve(options.prompt_column, "--prompt-column")
    answer = options.answer_column and head.resolve(options.answer_column, "--answer-column")
    if is_chat:
        return (None if prompt == shape.chat else prompt), (None if answer == shape.chat else answer)
    texts = [name for name in head.find(TEXTS) if name != answer and not head.is_closed(name)]
    pairs = [pair[0] for names in PAIRS if len(pair := head.find(names)) == 2]
    prompt = prompt or next((name for name in (shape.prompt, *pairs, *texts) if name and name != answer), None)
    if not answer and not options.answer:
        labels, others = ([name for name in head.find(known) if name != prompt] for known in (columns.LABELS, ANSWERS))
        rivals = [name for name in head.names if _ANSWER_LIKE.search(name) and name not in (prompt, *others)]
        if rivals and not _find_choices(head, None):  # beside "Best answer", a category is not what is asked for
            labels, others = [], []
        if others:  # nor is a topic beside a summary
            labels = [name for name in labels if same(name).startswith("label")]
        usual = shape.answer if shape.answer != prompt else None
        answer = _find_fuller_answer(head, usual) or usual or next(iter(labels or others[: len(others) == 1]), None)
    closed = [name for name in head.names if head.is_closed(name)] if len(head.names) == 2 else []
    if len(closed) == 1 and (answer or closed[0]) == closed[0] != prompt and not options.answer:
        return prompt or next(name for name in head.names if name != closed[0]), closed[0]
    return prompt, answer


def _find_fuller_answer(head: Head, usual: str | None) -> str | None:
    """Return the column that teaches more than the usual one: the better of a pair, or the working of a result."""
    if (chosen := head.find(["chosen"])) and head.find(["rejected"]):
        return chosen[0]
    solutions = head.find(["solution"])
    if not usual or not solutions:
        return None
    ends = sum(str(row.get(usual)) in str(row.get(solutions[0]))[-200:] for row in head.rows)
    return solutions[0] if ends >= 0.8 * len(head.rows) else None


def _find_choices(head: Head, answer: str | None) -> tuple[str, ...]:
    """Besides what any source reads: choice0 to choice4, option1 and option2, opa to opd."""
    names = [name for name in head.names if name != answer]
    stems = {name: match[1] for name in names if (match := _NUMBERED_CHOICE.fullmatch(same(name)))}
    stem, size = next(iter(Counter(stems.values()).most_common()), ("", 0))
    numbered = sorted((name for name in stems if stems[name] == stem and size > 1), key=same)
    return columns.choices(names) or tuple(numbered)


def _write_prompt(
    head: Head, shape: columns.Shape, prompt: str, answer: str | None, choices: tuple[str, ...], *, must_write: bool
) -> str | None:
    """Return the template of the prompt with all that belongs to it; None if a source reads the same without one."""
    for pair in map(head.find, PAIRS):
        if len(pair) == 2 and prompt in pair and answer not in pair:
            return "\n".join(f"{write.quote_text(name.capitalize())}: {{{{ {head.refer_to(name)} }}}}" for name in pair)
    leading, following = (
        [name for name in known if name not in (prompt, answer) and not all(map(is_empty, head.values(name)))]
        for known in (head.find(LEADING), list(dict.fromkeys([*shape.after, *head.find(FOLLOWING)])))
    )
    first = head.values(choices[0]) if choices else []
    are_usual = not leading and set(following) <= set(shape.after) and choices == shape.choices
    are_texts = all(isinstance(each, str) for name in following for each in head.values(name))
    listed = write.write_choices(choices, first) if choices else ""
    if prompt == shape.prompt and not must_write:
        is_read = are_usual and are_texts and not write.are_lettered(first)
        if is_read or listed is None or shape.history or _holds_chats(head, prompt):
            return None
    parts = [write.write_optional(head.refer_to(name), head.values(name), leads=True) for name in leading]
    parts.append(write.write_text(head.refer_to(prompt), head.values(prompt)))
    parts += [write.write_optional(head.refer_to(name), head.values(name), leads=False) for name in following]
    listed = f"\n\n{{{{ {head.refer_to(choices[0])} }}}}" if listed is None else listed
    return "".join(parts) + ("\n" * (bool(following) and bool(listed))) + listed


def _refuse(head: Head, prompt: str | None, answer: str | None) -> UserError:
    """The example takes the longest text for the prompt, and for the answer a likely name, a label or the last."""
    outer = {name for name, _ in head.nested.values()}
    names = [name for name in (*head.names, *head.nested) if name not in outer]
    if len(names) < 2:
        only = f"the rows have no answers, only the column {_list_names(names or head.all_names)}"
        return UserError(f"{head.path}: {only}; add a column `answer`, or train on the texts with --answers documents")
    likely = prompt if prompt in names else max((name for name in names if name != answer), key=head.measure)
    if not prompt and not answer and all(same(name.rpartition(".")[2]) in LANGUAGES for name in names):
        likely = names[0]
    others = [name for name in names if name != likely]
    labels = (name for name in others if head.is_closed(name) and len(set(map(str, head.values(name)))) > 1)
    example = {} if prompt else {"prompt": likely}
    example |= {} if answer else {"answer": next(chain(filter(_ANSWER_LIKE.search, others), labels), others[-1])}
    cure = " ".join(f"--{key}-column {shlex.quote(name)}" for key, name in example.items())
    lack = (
        "the file has no header" if head.layout == "headerless" else f"no column is known as the {' or '.join(example)}"
    )
    joined = f"{{{{ {head.refer_to(names[0])} }}}} {{{{ {head.refer_to(names[1])} }}}}"
    several = f", or join several in a template: --prompt '{joined}'" if len(names) > 2 and not prompt else ""
    return UserError(f"{head.path}: {lack} ({_list_names(names)}); name them, as in `{cure}`{several}")


def _list_names(names: Sequence[str]) -> str:
    return textwrap.shorten(", ".join(name[:40] for name in names if name), 300, placeholder=" …")
