"""Decide from a file's first rows which columns make the prompt and the answer, and write that as keys of a source.

No option is needed for `text` and `label`, sentence pairs, index columns, numbered choices, SQuAD's answers, or numbers
and booleans as answers. A label is learnt by its name if `label_text` has it, and from a title, subject or aspect as
well as the text. A text, table or program that stands before the question goes into the prompt. Beside a column that
the user names, the context and the choices stay in the prompt. Texts under `conversations` that name no roles
alternate, from the user on.
"""

import re
from collections import Counter
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from refinery import templates
from refinery.data import columns, files, limits
from refinery.data.formats import documents
from refinery.data.formats.chats import holds_turns, is_empty, parsed
from refinery.data.settings import AnswerKind
from refinery.data.turns import is_plain_texts
from refinery.errors import UserError
from refinery.models.files.asking import CONTINUE
from refinery.recipe.columns import expressions as write
from refinery.recipe.columns.guess import ANSWER_LIKE, METADATA, refuse_columns
from refinery.recipe.columns.head import Head, find_layout
from refinery.recipe.options import RowOptions
from refinery.templates import same

TEXTS = (*columns.TEXTS, "dialogue", "dialog", "conversation", "source", "src")
ANSWERS = (
    *("target", "correct", "gold", "answers", "answerkey", "summary", "highlights", "tgt", "references"),
    *("query", "sql", "code", "canonicalsolution", "command", "cmd"),
)
"""Names that are taken for the answer if a file has exactly one of them, and no label."""
PAIRS = (
    ("premise", "hypothesis"),
    ("claim", "evidence"),
    *((stem + a, stem + b) for stem in ("sentence", "sent", "question", "text") for a, b in ("12", "ab")),
)
LABELLED_WITH = ("title", "headline", "subject", "sentence", "document", "abstract", "aspect", "entity", "target")
"""Further parts of what a label is given to. An unknown column stays out, as it may give the label away."""
MATERIAL = ("premise", "text", "document", "abstract", "dialogue", "table", "code")
"""What a question is about, if the column stands before it; after it, code may be the solution."""
LABEL_NAMES = ("labeltext", "labelname")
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
_NUMBERED_CHOICE = re.compile(r"(choice|option|op|ending|answer|sol)(\d|[a-h])")
_ANSWER_MARKS = [
    f"\n{heading}{word}:"
    for word in ("A", "Answer", "Assistant", "AI", "Bot", "<bot>", "Response", "Output", "SQL", "Summary")
    for heading in ("", "### ")
]
"""Where the answer begins in a text that holds the prompt too."""


@dataclass(frozen=True)
class ColumnChoice:
    keys: dict[str, Any]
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


def choose_columns(path: str, options: RowOptions) -> ColumnChoice:
    """Raises UserError, with options that would do, if the file does not show its prompts and answers. What is read as
    rows is rows, whatever its name; documents are the rest."""
    may_be_documents = not options.names_columns and files.names_documents(Path(path))
    found = files.files_of(Path(path), "passages")[0] if may_be_documents else []
    is_folder = may_be_documents and Path(path).expanduser().is_dir()
    has_structure = is_folder or any(file.suffix.lower() not in documents.TEXT for file in found)  # .txt may be a table
    if is_folder and options.answers == "documents":
        return _choose_paragraphs(path)
    try:
        choice = _choose_among_columns(path, options)
    except UserError:
        if not has_structure:
            raise
        return _choose_paragraphs(path)
    layout = choice.keys.get("layout")
    is_prose = (layout == "text" and choice.document) or (layout == "headerless" and not is_folder)
    if has_structure and is_prose and all(file.stat().st_size <= limits.PROSE_BYTES for file in found):
        return _choose_paragraphs(path)
    if is_folder:
        note = f"The rows in {path} are read, and not its documents; --answers documents reads those instead."
        return replace(choice, notes=[*choice.notes, note])
    return choice


def choose_passages(path: str) -> ColumnChoice:
    """Return the choice for documents that are asked about."""
    keys = {"layout": "passages", "prompt": "{{ heading }}", "answer": "{{ passage }}"}
    return ColumnChoice(
        keys, document="{{ text }}", notes=list(filter(None, files.files_of(Path(path), "passages")[1:]))
    )


def _choose_paragraphs(path: str) -> ColumnChoice:
    """For documents that are learnt as text. Whole sections would be too few to hold some out."""
    cut = "[(passage | length) // 2, 200] | min"
    keys = {"prompt": f"{CONTINUE}{{{{ heading }}}}\n\n{{{{ passage[:{cut}] }}}}", "passage_words": 1}
    choice = choose_passages(path)
    return replace(choice, keys=choice.keys | keys | {"answer": f"{{{{ passage[{cut}:][:1200] }}}}"})


def _choose_among_columns(path: str, options: RowOptions) -> ColumnChoice:
    head = Head(path, find_layout(path, options))
    choice = _split_single_text(head, options) or _join_columns(head, options)
    keys: dict[str, str] = {"layout": head.layout} if head.layout != "auto" else {}
    keys |= {"instruction": options.instruction} if options.instruction else {}
    keys |= {"system": write.quote_text(options.system)} if options.system else {}
    notes = ["The first line is read as a row, since it names no columns."] * (head.layout == "headerless")
    return replace(choice, keys=keys | choice.keys, names=head.names, notes=notes + choice.notes)


# ---- one column of text


def _split_single_text(head: Head, options: RowOptions) -> ColumnChoice | None:
    """Return the choice for a file whose rows are each one text: a prompt with its answer, or a document."""
    texts = head.find(DOCUMENTS)
    if options.answers == "documents":
        given = options.answer_column or options.prompt_column
        texts = [head.resolve(given, "--answer-column")] if given else texts or [max(head.names, key=head.measure)]
    elif options.names_columns or any(
        not METADATA.fullmatch(same(name)) for name in head.names if name not in texts[:1]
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
        raise refuse_columns(head, prompt or written["prompt"], answer or written["answer"])
    choices = _find_choices(head, answer)
    # a source takes any `dialogue` for turns, and a false `label` for the mark of a bad answer
    must_write = bool(shape.chat and not is_chat) or (answer is not None and answer == shape.judged)
    references = None
    if prompt and not options.prompt:
        pair = _find_pair(head, prompt, answer)
        parts = pair if pair or options.prompt_column or choices else _find_labelled_parts(head, shape, prompt, answer)
        needed = pair or [prompt]
        lines = "\n".join(write.write_line(name, head.values(name), is_optional=name not in needed) for name in parts)
        written["prompt"] = lines or _write_prompt(head, shape, prompt, answer, choices, must_write=must_write)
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
    return same((name or "").rpartition(".")[2]) in (*columns.LABELS, *LABEL_NAMES)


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
    is_turns = not all(map(is_plain_texts, values)) and _holds_chats(head, answer)
    is_read = answer == shape.answer and not must_write and (is_plain or is_turns)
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
        known_labels = (*LABEL_NAMES, *columns.LABELS)  # a name means something to the model, and its number nothing
        labels, others = ([name for name in head.find(known) if name != prompt] for known in (known_labels, ANSWERS))
        rivals = [name for name in head.names if ANSWER_LIKE.search(name) and name not in (prompt, *others)]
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


def _find_pair(head: Head, prompt: str, answer: str | None) -> list[str]:
    return next(
        (pair for pair in map(head.find, PAIRS) if len(pair) == 2 and prompt in pair and answer not in pair), []
    )


def _find_labelled_parts(head: Head, shape: columns.Shape, prompt: str, answer: str | None) -> list[str]:
    """Return the columns that a label is given to together, in the file's order; [] if the prompt's is the only one."""
    has_context = shape.after or shape.history or set(head.find([*LEADING, *FOLLOWING])) - {prompt}
    if has_context or not (answer and head.is_closed(answer) and head.is_text(prompt)):
        return []
    others = [
        name
        for name in head.find(LABELLED_WITH)
        if name != answer and head.is_text(name) and not (head.quotes(name, prompt) or _decides(head, name, answer))
    ]
    return [name for name in head.names if name == prompt or name in others] if others else []


def _decides(head: Head, name: str, label: str) -> bool:
    """Whether a column is the label in other words, or a finer one."""
    pairs = {(str(row.get(name)), str(row.get(label))) for row in head.rows}
    return head.is_closed(name) and len(pairs) == len(dict(pairs))


def _write_prompt(
    head: Head, shape: columns.Shape, prompt: str, answer: str | None, choices: tuple[str, ...], *, must_write: bool
) -> str | None:
    """Return the template of the prompt with all that belongs to it; None if a source reads the same without one."""
    earlier = head.names[: head.names.index(prompt)] if prompt == shape.prompt and prompt in head.names else []
    material = [name for name in head.find(MATERIAL) if name in earlier and not head.quotes(name, prompt)]
    before = [*head.find(LEADING), *(name for name in material if not head.is_closed(name))]
    leading, following = (
        [name for name in known if name not in (prompt, answer) and not all(map(is_empty, head.values(name)))]
        for known in (before, list(dict.fromkeys([*shape.after, *head.find(FOLLOWING)])))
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
