"""A spec's data settings: where rows come from, and how they are split into train, validation and test."""

from typing import Annotated, Any, ClassVar, Literal

from pydantic import (
    BeforeValidator,
    Field,
    PositiveInt,
    PrivateAttr,
    model_validator,
)

from refinery.params import Name, Section, Template, auto

Shipped = Literal[
    "general_prompts",
    "rehearsal_prompts",
    "exercise_prompts",
    "question_prompts",
    "sum_prompts",
    "harmful_prompts",
    "lab_prompts",
    "test_prompts",
    "unanswered_prompts",
]
Layout = Literal["auto", "headerless", "text", "passages"]
Thinking = Literal["auto", "drop", "keep"]
AnswerKind = Literal[
    "labels", "facts", "numbers", "calls", "json", "yaml", "xml", "code", "decisions", "translations", "mixed", "prose"
]
AimName = Literal["knowledge", "manner", "scope", "task"]


class SplitSpec(Section):
    """How rows are split: the graph refines train, validation selects settings, and test is the final test.

    Without shares or `by`, a spec that trains and tests nothing refines every row. One that trains holds out a tenth
    for validation (at most 200) and 15% for the test (at most 500), unless `evaluate.domain` names another test. It
    learns every row if they are under 30 or the aim is to know them. If only some shares are given, an omitted `train`
    takes the rest and other omitted ones are 0.

    Rows with the same value in the column `by` stay in one split; without `by`, identical rows do, and rows cut from
    one conversation. A held-out row whose prompt also occurs in train is counted as asked_in_train.
    """

    train: float | None = Field(default=None, gt=0, le=1)
    """Share of the rows."""
    validation: float | None = Field(default=None, ge=0, lt=1)
    """Share of the rows."""
    test: float | None = Field(default=None, ge=0, lt=1)
    """Share of the rows."""
    by: str | None = None
    """A column name: rows with the same value stay in one split."""
    by_prompt: bool = auto(False)
    """Rows with the same prompt, apart from case and spacing, stay in one split. So do dialogues that open alike,
    unless more than a tenth of all do. auto is true, unless the prompts are too few to fill every split."""
    seed: int | None = None
    """Defaults to the spec's seed."""
    as_marked: bool = True
    """Rows that a column such as `split` marks as test or validation go to that split, in place of its share. false
    ignores the column."""

    _has_shares: bool = PrivateAttr(True)

    @property
    def has_shares(self) -> bool:
        """False until `auto` is resolved; all rows are train rows meanwhile."""
        return self._has_shares

    def dump_given(self) -> dict[str, Any]:
        shares = set() if self.has_shares else {"train", "validation", "test"}
        return self.model_dump(exclude_unset=True, exclude=shares)

    @model_validator(mode="after")
    def _sums_to_one(self) -> SplitSpec:
        if self.by_prompt and self.by is not None:
            raise ValueError("`by` and `by_prompt` do not go together; remove one")
        if self.train is None and self.validation is None and self.test is None:
            self._has_shares = False
        held = (self.validation or 0.0, self.test or 0.0)
        self.validation, self.test = held
        if self.train is None:
            self.train = round(1 - sum(held), 9)
        total = self.train + sum(held)
        if self.train <= 0:
            raise ValueError(f"validation {held[0]:g} and test {held[1]:g} leave nothing to train on")
        if abs(total - 1) > 1e-6:
            parts = f"train {self.train:g} + validation {held[0]:g} + test {held[1]:g}"
            raise ValueError(f"the fractions sum to {total:g}, not to 1 ({parts})")
        return self


class HubSource(Section):
    """A dataset on the Hugging Face hub; without `revision`, the latest version is read and pinned by its content."""

    id: str
    """The dataset's name on the hub, as owner/name."""
    revision: str | None = None
    config: str | None = None
    """The configuration (subset), for a dataset that has several."""
    split: str = "train"
    """The dataset's split to read; the source's own `split` then divides these rows."""


class SqlSource(Section):
    """A DuckDB query over files, each loaded as a table; the query itself cannot access files or the network."""

    query: str
    """One SELECT over the names in `tables`; its result is the rows."""
    tables: dict[Name, str]
    """Table name to a file of rows, in any form that `path` accepts."""


def _hub_id(value: Any) -> Any:
    return {"id": value} if isinstance(value, str) else value


class SourceSpec(Section):
    """Where rows come from: exactly one of lab, path, hub, sql and shipped.

    Columns with the usual names (messages; prompt and completion; instruction, input, output; question and answer; ...)
    need no templates, nor do context, history, choices, tools and system_prompt beside them. A template names the
    column "User question" as user_question.

    A chat may also be JSON text, or a logged request with its response. Parallel tool calls are one turn. An answer
    that is marked with `weight: 0`, `loss: false`, `train: false` or the like is not trained on, also with
    `turns: all`.

    Kept rows are counted by what looks wrong in them or was left out: chat_markup (chat template markup inside a text),
    nan_as_answer, cut_by_excel (Excel cells hold 32,767 characters), quotes_as_text, text_as_turns, end_token_left_out,
    later_turns_left_out (turns after the last answer to train on), thoughts_left_out (a turn's reasoning_content or
    similar), placeholder_left_out ("nan" or similar in a column that accompanies the prompt), keys_left_out (keys of a
    turn or part that have no place in a text, such as a speaker's name), system_left_out and earlier_turns_left_out
    (replaced by a template), other_answers_left_out (a logged reply's further choices), marked_text_left_out (the start
    of an answer, marked as not to be trained on), answer_cut_off (a logged reply that hit its token limit),
    marked_as_test, marked_as_validation. A row is counted under the first; its detail has all, and the keys.
    """

    holds_out: ClassVar[bool] = True
    """Whether the files of a folder that are named as a test or validation split are left out."""

    lab: str | None = None
    """A domain of the shipped small world."""
    path: str | None = None
    """A file of rows: JSON lines, a JSON array, CSV, TSV, Parquet, a workbook, a YAML list, compressed or not. Or a
    folder or pattern (parts/*.jsonl) of such files, or a folder written by datasets' save_to_disk."""
    hub: Annotated[HubSource, BeforeValidator(_hub_id)] | None = None
    """Read the rows from a dataset on the Hugging Face hub: its id, or a mapping."""
    sql: SqlSource | None = None
    """Read the rows from a query over files."""
    shipped: Shipped | None = None
    """general_prompts: 400 model-written prompts without answers, of 26 kinds of task in 17 languages, for a `generate`
    step to answer. They are shuffled, so `limit` takes a fair mix, and none is an item of a benchmark.
    rehearsal_prompts: 480 more: short messages, dialogues, system prompts, tools, constraints, requests to decline and
    questions that cannot be answered; a quarter with `enable_thinking` on. exercise_prompts: 140 with short answers:
    small functions, sums, constraints, given texts, facts, and tools that may not fit. question_prompts: 96 short
    questions like a FAQ's, of which half cannot be answered. sum_prompts: 240 rows of small sums, made by rule, with
    their answers. harmful_prompts: 64 requests that a model should refuse. test_prompts: 60 everyday requests, and
    unanswered_prompts: 12 questions to a business; both are for tests alone. lab_prompts: the same for the lab's
    models, from their general skills."""
    layout: Layout = "auto"
    """For a file whose content does not show it. headerless: a table whose first line is a row; its columns are
    column1, column2, ... text: each paragraph, or each line if there are no blank ones, is a row with the column
    `text`. passages: the path names documents (Markdown, text, HTML, Word, PDF), which are cut at their headings into
    rows with the columns `file`, `heading` (from the title down), `passage`, and `text`, which is the last two. A file
    that cannot be read is the bad row unreadable_document."""
    passage_words: PositiveInt = 150
    """With layout: passages, paragraphs are joined up to this length. A table, a list or code is never cut, nor a
    paragraph of up to 200 words."""
    instruction: str | None = None
    """Text that states the task. It is put before each row's first user turn, with a blank line between them."""
    prompt: Template | None = None
    """The user turn, as a template over the row's columns: "{{ question }}"."""
    answer: Template | None = None
    """The reference answer, as a template over the row's columns."""
    system: Template | None = None
    """A system turn before the user's."""
    thinking: Thinking = "auto"
    """Reasoning stored apart from an answer, in a key, a part or a column: keep puts it before the answer, as a
    `<think>` block. auto keeps it, unless the template `answer` says what an answer holds."""
    answers: AnswerKind | Literal["auto", "documents"] = "auto"
    """The kind of the answers, from which the rule that checks them follows. auto detects it."""
    aim: AimName | Literal["auto"] = "auto"
    """What the rows teach (docs/aims.md), from which the split and the test follow. auto detects it."""
    on_bad_row: Literal["refuse", "drop"] = "refuse"
    """refuse stops and lists the bad rows; drop leaves them out, each counted with its reason."""
    split: SplitSpec = auto({})
    """How the rows are divided into train, validation and test."""
    validation_path: str | None = None
    """A file with the same columns, whose rows are the validation split in place of its share. They are read last, so
    `limit` may leave them out."""
    limit: PositiveInt | None = None
    """Read only the first N rows."""

    @property
    def keeps_thinking(self) -> bool:
        return self.answer is None if self.thinking == "auto" else self.thinking == "keep"

    @model_validator(mode="after")
    def _exactly_one(self) -> SourceSpec:
        given = [kind for kind in ("lab", "path", "hub", "sql", "shipped") if getattr(self, kind) is not None]
        if len(given) != 1:
            found = f"not {' and '.join(given)} together" if given else "and none is given"
            raise ValueError(f"a source is exactly one of lab, path, hub and sql, {found}")
        if self.validation_path and not (self.path and self.split.as_marked):
            raise ValueError("`validation_path` goes with `path`, and without `split.as_marked: false`")
        return self
