"""Tell what kind of answers a data set has, and so which rule can check them. All thresholds are shares of the rows.

The kinds are:

    labels        short and from a closed set; several of them; fractions on a scale to 5 or 10; a few stock replies.
                  Case and a full stop do not count if the file varies them
    calls         function calls, in JSON or Python
    json          an object or array. Where over a fifth hold free text, that text may differ
    yaml, xml     fields without long free text
    code          programs, commands and queries (SQL, SPARQL, GraphQL and others)
    translations  told by the prompts, the columns' names or the languages
    mixed         calls among words, where a row without a call must get a reply in words; or other kinds together
    decisions     one of a few verdicts, with a reason
    numbers       a number, a quantity or a formula, or working that ends in one
    facts         a few words, with many different ones
    prose         none of these
"""

import builtins
import re
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from importlib.util import find_spec
from itertools import takewhile
from math import sqrt
from statistics import fmean, median
from typing import get_args

from refinery.checks import calls, labels, programs, structures, texts
from refinery.checks.forms import SHORT_WORDS as SHORT_WORDS
from refinery.checks.forms import Form, find_form, strip_functions
from refinery.checks.language import asks_translation, is_english
from refinery.checks.structures import is_free_text, read_fields
from refinery.checks.worked import signs
from refinery.checks.worked.final import find_final
from refinery.data.settings import AnswerKind
from refinery.text.sentences import is_finished
from refinery.text.words import count, estimate_words, words

ANSWER_KINDS: tuple[AnswerKind, ...] = get_args(AnswerKind)

MOST = 0.8
"""A file is of the kind that this share of its answers has."""
SOME = 0.2
"""A file is mixed if a form with a rule of its own has more than this share, but not MOST."""
FEW = 0.02
"""Tool calls are what a file teaches even at this share."""
LABEL_WORDS = 12
"""An answer that recurs may be a label up to this length."""
MAX_DECISIONS = 12
FACT_PROMPT_WORDS = 40
"""A longer prompt holds what the answer is worked out from."""

_QUESTION = re.compile(r"[?？]\s*$|^\W*(?:who|what|when|where|which|how|in wh|name)\b", re.IGNORECASE)
_ASKING = re.compile(
    r"[?？؟]|___|\[MASK\]|\b(?:is|was|are|were|in|of|by|at|from)[\s:.…]*\Z|\A.{,60}:\s*\Z|什么|哪|谁"
    r"|^\W*(?:please )?(?:who|what|when|where|which|how|in wh|name|tell me|state|find)\b",
    re.IGNORECASE,
)
_FREE_TEXT = re.compile(r"(?: [^\s<>=:]+){20}|<(?:html|div)\b")
_OWN_MATTER = re.compile(r"\b(?:I|[Mm]y)\b")
_PERSONAL = re.compile(r"\b(?:I|[Mm]y|me|[Ww]e|[Oo]ur)\b")
_CLASSIFYING = re.compile(r"\b(?:classif\w+|categor\w+|label|sentiment|intent|topic)\b", re.IGNORECASE)
_COURTESIES = re.compile(
    r"(?:sure|certainly|of course|absolutely|ok|okay|well|oh|ah|hello|hi|hey|dear|thank|sorry|great|good|i|first)\b"
    r"|step\b|[您你]好|好的|当然|抱歉|こんにちは|\d"
)
"""Openings that recur and decide nothing."""


@dataclass(frozen=True)
class Detected:
    kind: AnswerKind
    rule: str | None
    """The rule of refinery/checks that fits; None if no rule can mark such an answer right."""
    reason: str
    """The evidence, as a clause: "200 answers take 10 different values"."""


class Answers:
    """Prompts and their answers, with what several kinds ask of them."""

    def __init__(self, prompts: Sequence[str], answers: Sequence[str], hint: AnswerKind | None = None):
        """`hint`: the kind that the columns' names suggest."""
        self.prompts, self.texts, self.hint = prompts, [answer.strip() for answer in answers], hint
        self.total = len(answers)
        self.classes = Counter(labels.read_label(text) or text for text in self.texts)

    @cached_property
    def forms(self) -> Counter[Form]:
        forms = Counter[Form]()
        for text, times in Counter(self.texts).items():
            forms[find_form(text, LABEL_WORDS if times > 2 else SHORT_WORDS)] += times
        return forms

    def share(self, *forms: Form) -> float:
        return sum(self.forms[form] for form in forms) / self.total

    def share_of(self, holds: Iterable[object]) -> float:
        return sum(map(bool, holds)) / self.total

    @cached_property
    def tool_calls(self) -> float:
        """Share of calls to tools. Python's notation counts only if it is frequent: print(1) may be a line of code."""
        written = self.share("calls")
        if written > SOME and self.share("code") < SOME:
            return written
        marked = (text for text in self.texts if "<tool_call>" in text or text.startswith(("{", "[")))
        return self.share_of(calls.read(strip_functions(text)) for text in marked)

    @cached_property
    def are_extracted(self) -> bool:
        """Whether the answers are quoted from their prompts."""
        pairs = zip(self.prompts, self.texts, strict=True)
        quoted = (len(text) < 0.7 * len(prompt) and text.casefold() in prompt.casefold() for prompt, text in pairs)
        return self.share_of(quoted) >= MOST

    @cached_property
    def are_computed(self) -> bool:
        """Whether the prompts are problems. A number is a fact, such as a year, if there is none to compute it from."""
        numeric = self.share("bare_number") > 0.5 and self.share_of(map(signs.DIGIT.search, self.prompts)) >= 0.5
        return numeric or self.are_measured or self.share_of(map(signs.FORMULA.search, self.prompts)) >= 0.5

    @cached_property
    def have_figures(self) -> bool:
        """Whether the prompts have anything to calculate with."""
        return self.are_computed or self.share_of(map(signs.DIGIT.search, self.prompts)) >= 0.5

    @cached_property
    def are_measured(self) -> bool:
        """Whether the answers are quantities, such as 12 km, and the prompts have what they are worked out from: two
        numbers, or one with a unit."""
        quantities = self.share_of(map(signs.is_quantity, self.prompts, self.texts, strict=True))
        if quantities < FEW or quantities + self.share("bare_number") < MOST or self.are_extracted:
            return False
        return fmean(map(signs.has_operands, self.prompts[:: self.total // 200 + 1])) >= 0.5

    @cached_property
    def formulas(self) -> float:
        """Share of the answers whose result is a formula or a list, and no plain number."""
        return self.share_of(signs.is_formula(find_final(text).text) for text in self.texts)

    @cached_property
    def results(self) -> float:
        """Share of the answers that are a result, or end in one."""
        usual = self.share("worked", "boxed", "bare_number")
        if usual >= MOST or not self.have_figures:
            return usual
        sample = list(zip(self.prompts, self.texts, strict=True))[:: self.total // 200 + 1]
        return fmean((self.are_measured and signs.is_quantity(*row)) or signs.ends_in_result(row[1]) for row in sample)

    @cached_property
    def ask_for_reasoning(self) -> bool:
        return self.share_of(map(signs.asks_for_reasoning, self.prompts)) > 0.5

    @cached_property
    def are_questions(self) -> bool:
        return self.share_of(map(_QUESTION.search, self.prompts)) >= MOST

    @cached_property
    def ask_for_facts(self) -> bool:
        """Whether the prompts are questions or gaps. A short answer to any other text, such as its title or its date in
        another form, is made from that text."""
        return (
            self.share_of(map(_ASKING.search, self.prompts))
            >= 0.5
            > self.share_of(map(_OWN_MATTER.search, self.prompts))
        )

    @cached_property
    def state_the_task(self) -> bool:
        """Whether the prompts share an instruction."""
        backwards = shared_prefix([prompt[::-1] for prompt in self.prompts])
        shared = max(count(shared_prefix(self.prompts)), count(backwards))
        return shared >= 6 or self.share_of(map(_CLASSIFYING.search, self.prompts)) >= MOST

    @cached_property
    def are_label_sets(self) -> bool:
        """Whether each answer lists any number of labels, whose order says nothing: they come from a closed set, or are
        quoted in the order of the prompt. Tags for each word repeat, and a ranking has a fixed length."""
        lists = [labels.list_labels(text) or [] for text in self.texts]
        several = [each for each in lists if len(each) > 1]
        if len(several) < FEW * self.total or len(set(map(len, lists))) < 2:
            return False
        if sum(len(set(each)) < len(each) for each in several) > SOME * len(several):
            return False
        if self.share_of(text.startswith("[") for text in self.texts) >= MOST and self._are_quoted_in_order(lists):
            return True
        times = Counter(label for each in lists for label in each)
        if _share_of_singles(times) > 0.1 or median(map(estimate_words, times)) > 3:
            return False
        first, later = {each[0] for each in lists if each}, [label for each in several for label in each[1:]]
        return sum(label in first for label in later) >= len(later) / 2

    def _are_quoted_in_order(self, lists: Sequence[list[str]]) -> bool:
        pairs = zip(self.prompts, lists, strict=True)
        starts = [[prompt.casefold().find(label) for label in each] for prompt, each in pairs if len(each) > 1]
        return sum(min(each) >= 0 and each == sorted(each) for each in starts) >= 0.6 * len(starts)

    @cached_property
    def are_ratings(self) -> bool:
        """Whether the answers are fractions on a scale that ends at about 5 or 10."""
        if self.share("bare_number") < 1 or (self.are_computed and self.hint != "labels"):
            return False
        values = {labels.read_rating(text) or 0.0 for text in self.texts}
        return min(values) >= 0 and 3 <= max(values) <= 10 and sum(not each.is_integer() for each in values) > 2


def _share_of_singles(times: Counter[str]) -> float:
    """The chance that one more row has a new value (Good and Turing): near 0 for a closed set."""
    return sum(n == 1 for n in times.values()) / times.total()


# ---- each of these returns its evidence if the answers are of its kind


def _find_calls(answers: Answers) -> str | None:
    if answers.tool_calls >= 1 - FEW:
        return f"{answers.tool_calls:.0%} of them are function calls"
    if answers.share("prose", "short") < 0.5:
        return None
    names = [
        {name for name, _ in calls.read(strip_functions(text)) or ()} - set(dir(builtins)) for text in answers.texts
    ]
    has_tools = (
        answers.share_of(names) >= MOST and _share_of_singles(Counter(min(each) for each in names if each)) < 0.1
    )
    return f"{answers.share_of(names):.0%} of them call a few functions" if has_tools else None


def _find_calls_and_words(answers: Answers) -> str | None:
    return f"{answers.tool_calls:.0%} of them are function calls" if answers.tool_calls >= FEW else None


def _find_label_sets(answers: Answers) -> str | None:
    return "each lists any number of labels" if answers.are_label_sets else None


def _find_json(answers: Answers) -> str | None:
    return f"{answers.share('json'):.0%} of them are JSON" if answers.share("json") >= MOST else None


def _find_structure(name: str, is_written_in: Callable[[str], object], answers: Answers) -> str | None:
    """Fields of long free text, as on a web page, are never the same twice."""
    sample = answers.texts[:: answers.total // 200 + 1]
    share = fmean(bool(is_written_in(text)) and not _FREE_TEXT.search(text) for text in sample)
    return f"{share:.0%} of them are {name}" if share >= MOST else None


def _find_stock_replies(answers: Answers) -> str | None:
    """Each answers many different prompts, which tells them from a file of copies."""
    replies = Counter(text for _, text in set(zip(answers.prompts, answers.texts, strict=True)))
    is_closed = len(replies) <= sqrt(replies.total()) and _share_of_singles(replies) <= FEW
    return f"each is one of {len(replies):,} stock replies" if is_closed else None


def _find_code(answers: Answers) -> str | None:
    share = max(answers.share("code", "calls"), answers.share_of(map(programs.is_any_query, answers.texts)))
    is_closed = len(answers.classes) <= sqrt(answers.total) and answers.share("short") > SOME
    return f"{share:.0%} of them are programs, queries or commands" if share > 0.5 and not is_closed else None


def _find_translations(answers: Answers) -> str | None:
    if answers.hint == "translations":
        return "their columns are named after languages"
    if len(answers.classes) < answers.total / 2:
        return None
    if answers.share_of(map(asks_translation, answers.prompts)) >= MOST:
        return "the prompts ask for them"
    if answers.share_of(map(_is_laid_out_alike, answers.prompts, answers.texts, strict=True)) < MOST:
        return None
    asked, said = (median(map(estimate_words, each)) for each in (answers.prompts, answers.texts))
    are_sentences = said > SHORT_WORDS and 0.5 <= asked / said <= 2 and not answers.are_computed
    are_sentences = are_sentences and not answers.share_of("=" in text for text in answers.texts) >= MOST
    differ = are_sentences and answers.share("prose") > 0.5 and is_english(answers.prompts) != is_english(answers.texts)
    return "they are as long as their prompts, in another language" if differ and not answers.are_questions else None


def _is_laid_out_alike(text: str, translation: str) -> bool:
    """Keywords and settings have no English function words either."""
    ends_alike = is_finished(text[-20:]) == is_finished(translation[-20:])
    return ends_alike and translation.count("\n") <= text.count("\n")


def _find_labels(answers: Answers) -> str | None:
    if answers.are_ratings:
        return "they are ratings on a scale"
    is_short = answers.share("short", "bare_number") >= MOST
    return (
        f"{answers.total:,} answers take {len(answers.classes):,} values" if is_short and _are_labels(answers) else None
    )


def _are_labels(answers: Answers) -> bool:
    """Labels come from a closed set. So may the answers of facts (cities) and of sums, but those are names or numbers
    that a question asks for, and nobody asks for a fact with "my card"."""
    classes, total = answers.classes, answers.total
    are_messages = answers.share_of(map(_PERSONAL.search, answers.prompts)) >= 0.5 and not answers.are_computed
    if _share_of_singles(classes) < (MOST if answers.hint == "labels" else 0.5 if are_messages else 0):
        return True
    if len(classes) <= sqrt(total) or answers.share_of("_" in text for text in answers.texts) > 0.5:
        return True
    if len(classes) > total / 2 or answers.are_computed:
        return False
    are_named = answers.share_of(not text.split()[-1][0].islower() for text in answers.texts) >= 0.5
    is_closed = _share_of_singles(classes) <= 0.1
    return answers.state_the_task or not are_named or (is_closed and not answers.are_questions)


def _find_numbers(answers: Answers) -> str | None:
    are_recalled = answers.share("bare_number") > 0.5 and not answers.are_computed
    return f"{answers.results:.0%} of them end in a result" if answers.results >= MOST and not are_recalled else None


def _find_formulas(answers: Answers) -> str | None:
    """They come before code and lists, which x^{2} and (1, 2) resemble."""
    if not answers.have_figures or answers.share("json") >= MOST:
        return None
    is_posed = answers.are_computed or answers.share_of(map(signs.ALGEBRA.search, answers.prompts)) >= 0.5
    is_mathematics = is_posed or answers.share_of(map(signs.LATEX.search, answers.texts)) >= 0.5
    are_formulas = is_mathematics and answers.formulas >= 0.5 and len(answers.classes) > sqrt(answers.total)
    return _find_numbers(answers) if are_formulas else None


def _find_facts(answers: Answers) -> str | None:
    if answers.are_extracted and median(map(estimate_words, answers.texts)) <= LABEL_WORDS:
        return "they are a few words from their prompts"
    share = answers.share("short", "bare_number")
    return (
        f"{share:.0%} of them have a few words, and {len(answers.classes):,} are different" if share >= MOST else None
    )


def _find_decisions(answers: Answers) -> str | None:
    decisions = Counter(
        each for each in map(labels.read_decision, answers.texts) if each and not _COURTESIES.match(each)
    )
    most = min(MAX_DECISIONS, int(sqrt(answers.total)))
    common = [(each, times) for each, times in decisions.most_common(most) if times > 2]
    if len(common) < 2 or sum(times for _, times in common) < MOST * answers.total:
        return None
    if len(answers.classes) <= 2 * len(common):  # stock replies, each with its own opening
        return None
    return f"each gives a reason for one of a few ({', '.join(each for each, _ in common[:5])})"


def _find_mixture(answers: Answers) -> str | None:
    """Instruction data has short answers too, but they do not recur."""
    recurring = sum(
        times for each, times in answers.classes.items() if times > 1 and estimate_words(each) <= SHORT_WORDS
    )
    shares = {
        "JSON": answers.share("json"),
        "worked numbers": answers.share("worked", "boxed"),
        "labels": recurring / answers.total,
    }
    if max(shares.values()) <= SOME:
        return None
    return "they hold " + ", ".join(f"{share:.0%} {name}" for name, share in shares.items() if share >= FEW)


_FINDERS: tuple[tuple[AnswerKind, Callable[[Answers], str | None]], ...] = (
    ("numbers", _find_formulas),
    ("calls", _find_calls),
    ("mixed", _find_calls_and_words),
    ("labels", _find_label_sets),
    ("json", _find_json),
    ("yaml", partial(_find_structure, "YAML", structures.is_yaml)),
    ("xml", partial(_find_structure, "XML", structures.read_xml)),
    ("code", _find_code),
    ("translations", _find_translations),
    ("labels", _find_labels),
    ("numbers", _find_numbers),
    ("facts", _find_facts),
    ("decisions", _find_decisions),
    ("mixed", _find_mixture),
    ("labels", _find_stock_replies),
)
"""The first that fits decides."""


def detect_kind(answers: Answers) -> Detected:
    for kind, find in _FINDERS:
        if reason := find(answers):
            return Detected(kind, choose_rule(kind, answers), reason)
    length = round(median(map(estimate_words, answers.texts)))
    return Detected("prose", None, f"they are free text with a median of {length:,} words")


def choose_rule(kind: AnswerKind, answers: Answers) -> str | None:
    """Return the rule that checks these answers as this kind. A label must be whole, as "not spam" contains "spam"."""
    match kind:
        case "labels" if set(answers.texts) <= set(texts.LETTERS):
            return "choice"
        case "labels" if answers.are_label_sets:
            return "label_set"
        case "labels" if answers.are_ratings:
            return "rating"
        case "labels":
            return "label" if find_spellings(answers.texts) else "exact"
        case "numbers" if answers.share("boxed") >= MOST:
            return "math" if answers.formulas >= FEW and find_spec("math_verify") else "boxed"
        case "numbers":
            return "math" if answers.formulas >= FEW else "number"
        case "facts":  # nobody repeats a paragraph word for word
            return "contains" if median(map(estimate_words, answers.texts)) <= LABEL_WORDS else None
        case "code":  # two right programs are seldom the same
            is_brief = (
                programs.is_any_query(text) or len(programs.read_tokens(text) or ()) <= 30 for text in answers.texts
            )
            return "code" if answers.share_of(is_brief) >= MOST else None
        case "decisions":
            letters = (labels.read_decision(text) in set(texts.LETTERS.lower()) for text in answers.texts)
            return "choice" if answers.share_of(letters) >= MOST else "decision"
        case "json":
            has_free_text = (any(map(is_free_text, read_fields(text).values())) for text in answers.texts)
            return "json_fields" if answers.share_of(has_free_text) > SOME else "json"
        case "mixed":
            return "call_or_words" if answers.tool_calls >= FEW else "own_kind"
    return {"calls": "tool_call", "yaml": "yaml", "xml": "xml"}.get(kind)


def find_spellings(answers: Iterable[str]) -> list[list[str]]:
    """Return the spellings of each label that has several."""
    spellings: dict[str | None, dict[str, None]] = defaultdict(dict)
    for answer in answers:
        spellings[labels.read_label(answer)][answer] = None
    return [list(each) for each in spellings.values() if len(each) > 1]


def can_hold_out_facts(answers: Answers) -> bool:
    """Whether a held-out row can be answered after training on the others: its prompt holds the answer or what it is
    worked out from, or other rows ask for the same fact in other words. Rows are taken to do so if they alone share a
    word, and all have one answer."""
    if answers.are_computed or median(map(estimate_words, answers.prompts)) > FACT_PROMPT_WORDS:
        return True
    rows = list(dict.fromkeys(zip(answers.prompts, answers.texts, strict=True)))
    answers_by_word: dict[str, list[str]] = defaultdict(list)
    for prompt, answer in rows:
        for word in set(words(prompt)):
            answers_by_word[word].append(answer)
    subjects = {word for word, said in answers_by_word.items() if len(said) > 1 and len(set(said)) == 1}
    answerable = sum(
        set(words(answer)) <= set(words(prompt)) or not subjects.isdisjoint(words(prompt)) for prompt, answer in rows
    )
    return answerable >= len(rows) / 2


def shared_prefix(texts: Sequence[str]) -> str:
    letters = zip(min(texts), max(texts), strict=False)
    return "".join(first for first, _ in takewhile(lambda pair: pair[0] == pair[1], letters))
