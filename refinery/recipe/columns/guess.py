"""The options that a refusal offers where a file's columns are not known by name. People paste them as they stand."""

import re
import shlex
from collections.abc import Sequence

from refinery.errors import UserError
from refinery.recipe.columns.expressions import is_texts
from refinery.recipe.columns.head import Head, list_names
from refinery.templates import same

METADATA = re.compile(r"title|url|source|timestamp|date|meta|metadata|author|lang|language|file|filename|path")
ANSWER_LIKE = re.compile(r"answer|response|reply|decision|output|verdict|\bstance", re.IGNORECASE)
_LIKELY_ANSWER = re.compile(rf"{ANSWER_LIKE.pattern}|target|completion|antwort|r[eé]ponse|respuesta|ответ|答|^a$")
_LIKELY_PROMPT = re.compile(r"prompt|question|instruction|input|query|request|frage|pregunta|вопрос|[问問]|^q$")
_LIKELY_LABEL = re.compile(r"label|class|sentiment|score|stars|rating")
_ABOUT_ANOTHER = re.compile(r"incorrect|wrong|rejected|(?:type|length|count|score|time|lang|language)$")


def refuse_columns(head: Head, prompt: str | None, answer: str | None) -> UserError:
    """`prompt`, `answer`: the column or template, if it is known."""
    outer = {name for name, _ in head.nested.values()}
    names = [name for name in (*head.names, *head.nested) if name not in outer]
    if len(names) < 2:
        return _refuse_single_column(head, names)
    all_texts = _list_texts(head, names)
    asking = prompt or _find_by_name(_LIKELY_PROMPT, [name for name in all_texts if name != answer])
    answering = answer or _guess_answer(head, [name for name in names if name != asking])
    example = {} if prompt else {"prompt": asking or _guess_prompt(head, names, answering)}
    example |= {} if answer else {"answer": answering}
    cure = _format_options(**example)
    last_texts = all_texts[-2:]
    is_open = not prompt and answering in names and not _find_by_name(_LIKELY_ANSWER, [answering])
    if is_open and len(last_texts) == 2 and answering != last_texts[1]:  # a label beside two texts may be no task
        cure += f" or {_format_options(prompt=last_texts[0], answer=last_texts[1])}"
    lack = (
        "the file has no header" if head.layout == "headerless" else f"no column is known as the {' or '.join(example)}"
    )
    texts = [name for name in all_texts if name != answering]
    joined = " ".join(f"{{{{ {head.refer_to(name)} }}}}" for name in texts[:2])
    several = f", or join several in a template: --prompt '{joined}'" if len(texts) > 1 and not prompt else ""
    return UserError(f"{head.path}: {lack} ({list_names(names)}); name them, as in {cure}{several}")


def _refuse_single_column(head: Head, names: Sequence[str]) -> UserError:
    only = f"the rows have no answers, only the column {list_names(names or head.all_names)}"
    cure = "add a column `answer`, or train on the texts with --answers documents"
    if names and _find_by_name(_LIKELY_ANSWER, names):
        only = f"the rows have no prompts, only the column {list_names(names)}"
        cure = "add a column `question`, or train on the texts with --answers documents"
    if names and (values := head.values(names[0])) and all(is_texts(each) and len(each) > 1 for each in values):
        cure = "if its texts are the user's and the assistant's by turns, rename it to `conversations`"
    return UserError(f"{head.path}: {only}; {cure}")


def _format_options(**columns: str) -> str:
    return "`" + " ".join(f"--{key}-column {shlex.quote(name)}" for key, name in columns.items()) + "`"


def _list_texts(head: Head, names: Sequence[str]) -> list[str]:
    return [name for name in names if head.is_text(name) and not head.is_closed(name)]


def _find_by_name(pattern: re.Pattern[str], names: Sequence[str]) -> str | None:
    fitting = (name for name in names if pattern.search(same(name)) and not _ABOUT_ANOTHER.search(same(name)))
    return next(fitting, None)


def _guess_answer(head: Head, names: Sequence[str]) -> str:
    """Return a column with a likely name, else a label, else the last."""
    varied = [name for name in names if len(set(map(str, head.values(name)))) > 1] or names
    names = [name for name in varied if not METADATA.fullmatch(same(name))] or varied
    named = _find_by_name(ANSWER_LIKE, names) or _find_by_name(_LIKELY_ANSWER, names)
    labels = sorted(filter(head.is_closed, names), key=lambda name: not _LIKELY_LABEL.search(same(name)))
    return named or next(iter(labels), names[-1])


def _guess_prompt(head: Head, names: Sequence[str], answer: str) -> str:
    """Return the longest text before the answer, since what follows an answer often explains it. A label may lead."""
    before = names[: names.index(answer)] if answer in names and not head.is_closed(answer) else []
    return max(_list_texts(head, before) or [name for name in names if name != answer], key=head.measure)
