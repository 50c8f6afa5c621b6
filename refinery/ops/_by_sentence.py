"""A rewrite made a sentence at a time. A writer that sees no other sentence can neither skip one nor mix two up."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace

from refinery.checks.markdown import strip_list_marks
from refinery.checks.words import count, words
from refinery.errors import RowError
from refinery.ops._alignment import Passage, cut_sentences, join_passages
from refinery.ops._context import Context, settled
from refinery.ops._faithfulness import find_checked_form, read_texts
from refinery.ops._options import remove_choice
from refinery.ops._row import WriterParams, conversation, write
from refinery.records import Example

MIN_WORDS = 6
"""Of a shorter one, a writer makes up the rest."""
MAX_SENTENCES = 24
_FULL_STOP = re.compile(r"[.!?][\"”')]?$")
_FRAGMENT = re.compile(
    r"^[(a-z]|^Ref(?:erence)?\b|[:,;]$"
    r"|^(?!This)\w{3,}s (?:the|an?|in \w+ing) |^(?:Found|Seen|\w+ed) (?:in|by|as|for|with) [^,]*$"
    r"|^(?:\w{5,}ly [a-z]|(?:Does|Should|Can|May)(?:n['’]t| not| be)? [a-z])[^,?]*$"
)
"""An aside, a citation, a line that goes on or leads on, or one without its subject: "Lowers the cost"."""
PROMPT = """\
Rewrite the draft as fluent, well-formed prose. Never copy it: build the sentence differently, but out of the same key \
words. Keep every noun, adjective, name, number and qualifier. Mend typos. Add nothing. Reply with the rewrite only.

Draft: The bridge is usually closed in winter because thick ice forms on the cables.
Rewrite: Because thick ice forms on the cables, the bridge is usually closed during the winter.

Draft: They have thick fur , they also sometimes eat small crabs
Rewrite: In addition to having thick fur, they sometimes eat small crabs.

Draft: Early signs of scurvy:Bleeding gumsFatigue & poor wound healng
Rewrite: The early signs of scurvy include bleeding gums, fatigue, and poor wound healing.

Draft: Old newspaper is used by gardeners for weed control, a cheap method.
Rewrite: Gardeners use old newspaper to control weeds, which is a cheap method.

Draft: {{ answer }}
Rewrite:"""


async def write_by_sentence(
    example: Example, params: WriterParams, ctx: Context, samples: int, drafts: Sequence[str]
) -> list[str | RowError]:
    """`drafts` are whole rewrites, which tell "torch.Tensor" from two sentences that have run together."""
    texts = read_texts(example, example.answer)
    pieces = cut_sentences(remove_choice(texts).reference, " ".join(drafts) or texts.reference)
    sentences = [strip_list_marks(piece).strip() for piece in pieces]
    alone = replace(example, prompt=[{"role": "user", "content": example.question}])
    chats = {
        each: conversation(alone, PROMPT, params.system, {**example.fields(), "answer": each})
        for each in _choose_sentences(sentences, texts.reference)
    }
    plain = params.model_copy(update={"prefill": None, "thinking": "drop"})

    async def write_sample(sample: int) -> str:
        replies = await settled(write(example, plain, ctx, chat, sample) for chat in chats.values())
        rewrites = _keep_usable(dict(zip(chats, replies, strict=True)))
        parts = (piece.replace(old, rewrites.get(old, old)) for piece, old in zip(pieces, sentences, strict=True))
        return join_passages(list(map(Passage, pieces, parts)), texts).response

    return await settled(map(write_sample, range(samples)))


def _choose_sentences(sentences: Sequence[str], reference: str) -> list[str]:
    if find_checked_form(reference):  # a calculation's result would be copied, and its steps go unchecked
        return []
    is_paragraph = "\n" not in reference.strip()  # whose last sentence may lack its full stop
    ended = [each for each in dict.fromkeys(sentences) if is_paragraph or _FULL_STOP.search(each)]
    return sorted(filter(_stands_alone, ended), key=count, reverse=True)[:MAX_SENTENCES]


def _keep_usable(replies: Mapping[str, str | RowError]) -> dict[str, str]:
    """Raises the first RowError if every sentence's rewrite is refused."""
    rewrites = {old: new for old, new in replies.items() if isinstance(new, str)}
    if not rewrites:
        raise next((each for each in replies.values() if isinstance(each, RowError)), RowError("no_sentence"))
    return {old: new for old, new in rewrites.items() if not _guesses_noun(old, new)}


def _stands_alone(sentence: str) -> bool:
    is_long = count(re.sub(r"\([^()]*\)", "", sentence)) >= MIN_WORDS
    return is_long and sentence.count("(") == sentence.count(")") and not _FRAGMENT.search(sentence)


def _guesses_noun(sentence: str, rewrite: str) -> bool:
    """The writer cannot know what "it" stands for."""
    old, new = words(sentence), words(rewrite)
    return any(new.count(each) < old.count(each) for each in ("it", "they")) and new.count("the") > old.count("the")
