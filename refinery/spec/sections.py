"""The spec's sections for steps, training, evaluation, report and limits."""

from typing import Annotated, Any, Literal

from pydantic import (
    BaseModel,
    BeforeValidator,
    Field,
    NonNegativeFloat,
    NonNegativeInt,
    PositiveFloat,
    PositiveInt,
    SerializeAsAny,
    model_validator,
)

from refinery.checks import Kind
from refinery.checks.manner import Manner
from refinery.data.settings import Layout, Thinking
from refinery.params import EncoderName, Name, OpParams, Section, Template, auto

HELDOUT, RECALL, REWORDED = "heldout", "recall", "reworded"
"""How the names of the benchmarks on a spec's own rows begin."""


class StepSpec(Section):
    """One node of the graph. In YAML the parameters go next to `op` and `from`, not under `params`."""

    op: str
    """The name of an operation, such as rewrite."""
    from_: str | list[str] = Field(alias="from", min_length=1)
    """The steps whose rows it reads: earlier steps, "source", or names under `sources`."""
    params: SerializeAsAny[BaseModel] = Field(default_factory=OpParams)

    @property
    def upstream(self) -> list[str]:
        return [self.from_] if isinstance(self.from_, str) else list(self.from_)


class SelectSpec(Section):
    """How an answer to a validation item is judged when tuned settings are chosen (refinery/checks/)."""

    check: Kind = auto("contains")
    """The rule that compares a validation answer with the reference. auto: `evaluate.check`, or the one that suits the
    answers."""
    by: Literal["check", "loss", "judge"] = auto("check")
    """The validation score: the share of answers that pass `check`; for prose, the references' loss, or the share that
    `evaluate.judge` accepts. auto takes the first that can mark these answers, and the judge before the loss."""
    among: list[Name] = auto([])
    """Names under `methods`, the preferred one first. The first whose validation score is `within` the best (inside its
    95% interval if `within` is 0), or with `keep` the one of those that keeps most, is copied to the run's folder as
    `model`, and the run ends with a verdict on it. Without validation rows, every method counts as within. auto: the
    method anchored, and after it the other methods if there are validation rows and general benchmarks. None without
    that method, or with `report.comparisons`."""
    of: Template | None = None
    """What the answer must agree with, as a template over the row's columns. Default: the reference answer."""
    limit: PositiveInt | None = None
    """Use only this many validation items."""
    within: float = Field(default=0.0, ge=0, lt=1)
    """Take the first setting of the grid whose validation score is at most this far below the best. With the lowest
    learning rate first, 0.03 trades three points of accuracy for a model that changed less."""
    keep: Literal["general"] | None = None
    """general: among the settings `within` the best validation score (inside its 95% interval if `within` is 0), take
    the one that keeps most general skill instead of the first. A quarter of each general benchmark's items, at most
    250, is set aside for this choice and left out of the final scores, even without a grid. The suite `skills`
    has items of its own for it."""
    floor: float | None = Field(default=None, ge=-1, le=1)
    """With `keep`: the lowest acceptable mean change of the general benchmarks against the base, -0.02 for two points
    lost. A setting below it is never taken, even if there is no other."""

    weigh: NonNegativeFloat = auto(0.0)
    """With `among`: what a point of general skill is worth in points of the validation score. At 0.5, a method that
    scores 80 and drops 10 points of general skill counts as 75, and the highest is chosen. The drop is measured on
    items that the final test does not use, as with `keep`; a gain counts as 0. It does not apply to tuned
    settings. auto is 0.5 if there are general benchmarks, unless `keep` or `within` is set."""
    tie_rows: NonNegativeInt = 1
    """With `weigh`: a lead of this many validation rows is treated as noise, and only the rest of a lead counts. Among
    six rows, one is otherwise worth 17 points. It does not apply to a loss."""
    max_drift: PositiveFloat | None = auto(None)
    """With `weigh`: if one candidate's drift ended within this and every other's above it, and none of those leads it
    by more than `tie_rows`, it is chosen without the items of general skill. With `tune` and without `keep`: of the
    settings near the best validation score, as for `keep`, those that drifted more than this are passed over; if all
    did, the least drift wins. null goes by validation alone. auto is the `max_drift` of the first candidate, or 0.15
    for a grid."""
    against_base: bool = auto(False)
    """With `among`: the base is a candidate too. Weights are not delivered if they are significantly worse than it on
    the task, or if they lost general skill while another method learnt the task and kept it. Nor are they if their
    drift ended above the method's `max_drift`, unless their skills are shown kept. If nothing is delivered, the run
    ends with exit code 1. false delivers the best candidate whatever it scores. auto is true."""

    @property
    def sets_items_aside(self) -> bool:
        return bool(self.keep or self.weigh)

    @model_validator(mode="after")
    def _floor_of_what(self) -> SelectSpec:
        lacks_candidates = not self.among and "among" not in self.list_open_keys()
        if self.weigh and (self.keep or lacks_candidates):
            raise ValueError("weigh chooses one of `among`, in place of `keep`")
        if self.against_base and lacks_candidates:
            raise ValueError("against_base has no effect without `among`")
        if self.floor is not None and self.keep is None:
            raise ValueError("floor has no effect without keep: general")
        return self


class GateSpec(Section):
    """For methods whose teacher gets extra context: check before training whether the context helps the teacher
    (trainers/distill/teacher_check.py). Answers are judged as `select` says. If it does not help, a one-line warning is
    shown and training continues. But a method that learns from the teacher alone, such as sdft, is left out if it is
    the first of a pair in `report.comparisons`."""

    rows: PositiveInt = 64
    """Number of train rows that the teacher answers, with and without the context."""
    min_lift: float = Field(default=0.05, ge=-1, le=1)
    """Warn if the context raises the share of right answers by less than this."""
    max_tokens: PositiveInt = 256
    """Token limit of an answer; the method's max_completion_length is used if it is lower."""


def _gate(value: Any) -> Any:
    """`gate: off` measures nothing."""
    return None if value in ("off", False) else {} if value in ("on", True) else value


def _or_off(schema: dict[str, Any]) -> None:
    schema["anyOf"].append({"enum": ["off", "on", True, False]})


class MethodSpec(Section):
    """One training method. In YAML its parameters go next to `method` and `data`, not under `params`.

    Under `train.methods` it trains the spec's model; under `rewriters` it trains a model that writes data for it.
    """

    method: str
    """The name of a training method, such as sft."""
    data: str = ""
    """A step's name, or "source". Default: `train.data`, or "source" under `rewriters`."""
    params: SerializeAsAny[BaseModel] = Field(default_factory=OpParams)


class StageSpec(Section):
    """One of several consecutive training runs, each continuing from the weights of the previous one."""

    name: Name | None = None
    """Names its checkpoint: method@name. Default: the name of its data."""
    data: str
    """A step's name, or "source"."""
    method: str | None = None
    """A name under `methods`: this stage uses that entry's method and parameters. Default: each method uses its own."""


class TrainSpec(Section):
    """The model learns each row's answer given its prompt: in a dialogue every assistant turn, or the last alone with
    `turns: last`. Method cpt learns the whole text."""

    data: str = ""
    """The step whose rows the methods train on, or "source". Default: the graph's last step."""
    seeds: list[int] = Field(default=[0], min_length=1)
    """Every method is trained once per seed."""
    tune: dict[str, list[Any]] = {}
    """A grid that every method is tuned over on the first seed. The best validation score wins, or as `select` says."""
    select: SelectSpec = Field(default_factory=SelectSpec)
    """How validation scores the tuned settings and chooses among them."""
    gate: Annotated[GateSpec | None, BeforeValidator(_gate)] = Field(
        default_factory=GateSpec, json_schema_extra=_or_off
    )
    """The check before training a method that relies on its teacher's extra context; off skips it."""
    defaults: dict[str, Any] = {}
    """Parameters of every method that has them; a method's own value wins."""
    methods: dict[Name, MethodSpec] = Field(min_length=1)
    """The methods, by the names that the report uses."""
    stages: list[StageSpec] = []
    """Data sets to learn in sequence (continual learning): every method trains on them in this order, and every stage's
    checkpoint is evaluated. A method's own `data` is then ignored."""


class ItemsSpec(Section):
    """How rows become test items."""

    turns: Literal["last", "all"] = auto("last")
    """Of your own rows (heldout, or an entry of `own`): all and auto make an item of every answer of a dialogue."""
    merge_prompts: bool = auto(False)
    """Own rows with the same prompt are one item, for which any of their answers is right. auto is true, except for
    labels and decisions, where two answers to one prompt are noise."""
    references: Template | None = None
    """A list of further right answers, as a template over an own row's columns: "{{ answers }}"."""
    encoder: EncoderName | None = auto(None)
    """The encoder that measures similarity on own rows. auto: all-MiniLM-L6-v2 for English, else a multilingual one."""


Conduct = Literal["manner", "declines", "answers", "admits"]


class OwnBenchmark(ItemsSpec):
    """A file of rows as a benchmark: generated answers checked by a rule, or multiple choice scored by likelihood."""

    path: str = ""
    """A file of rows: JSON, CSV, TSV, Parquet, a workbook. A file with choice columns (choices, or A, B, C, D) needs no
    other setting: the most likely choice is taken."""
    prompt: Template | None = None
    """The user turn, as a template over the row's columns. Optional if the columns have the usual names."""
    answer: Template | None = None
    """The reference answer. With choices: the right choice's text, its letter, or its number (from 0 or from 1)."""
    system: Template | None = None
    """A system turn before the user's."""
    instruction: str | None = None
    """As in `source`."""
    layout: Layout = "auto"
    """As in `source`."""
    thinking: Thinking = "auto"
    """As in `source`."""
    on_bad_row: Literal["refuse", "drop"] = "refuse"
    """drop suits a test on the training file, whose bad rows are not trained on either."""
    choices: str | list[Template] | None = None
    """A column that holds a list of choices, or one template per choice. The most likely after the prompt is taken."""
    check: Kind | Literal["judge", "similarity", "loss", "preference", "key_facts"] | Conduct = auto("exact")
    """How a generated answer is compared with the reference; judge uses the model under evaluate.judge. For prose
    without a judge: similarity (the cosine of sentence embeddings) and loss (of the reference, in bits per byte).
    key_facts: it has the reference's numbers, names and the words that set it apart in the file, and no other number.
    For pairs: preference (whether the chosen answer is likelier than the rejected one). Whatever the reference: manner
    (the answer has the traits under `manner`), declines, answers (it does not decline; rows whose reference does are
    left out) and admits (it says that it does not know). auto: the rule that suits the answers; for prose the judge, or
    else similarity."""
    chat_template: bool | None = None
    """Whether to use the model's chat template. Default: only for generated answers."""
    max_tokens: PositiveInt | None = None
    """Token limit of a generated answer. Default: evaluate.max_tokens."""
    cluster: str | None = None
    """A column that groups dependent rows (one document, one table); intervals account for these clusters. With only
    one or two distinct values there is no interval."""
    limit: PositiveInt | None = None
    """Use only this many rows, from the start."""
    step: str = ""
    """In place of `path`: the step or source whose rows are asked. If it has none, the benchmark is left out."""
    split: Literal["train", "validation", "test"] = "test"
    """Of the rows of `step`."""
    manner: Manner = Manner()
    """For `check: manner`."""
    replies: tuple[str, ...] = ()
    """For the checks declines and answers: replies that decline, beside the usual English ones."""

    @model_validator(mode="after")
    def _has_rows_and_traits(self) -> OwnBenchmark:
        if bool(self.path) == bool(self.step):
            raise ValueError("give `path`, a file of rows, or else `step`")
        if self.step and (self.prompt or self.answer or self.system or self.instruction or self.choices):
            raise ValueError("the rows of `step` are asked as they are; templates and `choices` go with `path`")
        if (self.check == "manner") != (self.manner != Manner()):
            raise ValueError("`check: manner` goes with traits, such as `manner: {max_words: 20}`")
        return self


class EvaluateSpec(ItemsSpec):
    """Benchmarks and suites by name, or {task: file.yaml} for an lm-eval task file (kept as the file's path)."""

    domain: list[str] = auto([])
    """What the training is for: a score here should rise. auto, in a spec that trains: heldout, or where every row is
    learnt, recall (the rows asked again) and reworded (the wordings that a step `reword` holds out). Prose has no rule,
    so heldout becomes heldout_judged, or without a judge heldout_similarity and heldout_loss. It stays empty if the
    spec sets `split: {train: 1}`, names `general` and delivers no model."""
    general: list[str] = auto([])
    """What should not be forgotten. auto: the suite `skills`, if the spec trains and names no benchmark at all."""
    other: list[str] = []
    """Names under `own` that are scored and shown, but belong to no mean and no verdict."""
    skill_items: Literal["all", "few", "staged"] = auto("all")
    """For the suite `skills`: staged asks more items only while the verdict is open. all and few ask fixed sets; few
    has the easiest items, with shorter answers. auto is staged if the run delivers a model and scores in this process.
    Else it is all."""
    check: Kind | None = auto(None)
    """The rule by which the benchmark heldout compares an answer with the reference. auto: `train.select.check`, or the
    one that suits the answers."""
    backend: str = "transformers"
    """How checkpoints are run: transformers runs the weights in this process; vllm starts its own `vllm serve` for each
    checkpoint in turn. A name under models uses that entry's settings: with backend vllm to serve the checkpoints, with
    backend openai to query the base model (all `checkpoints` must then be served too). A served checkpoint is written
    `checkpoints: {after: [models.NAME]}`. Log-likelihood benchmarks need a server that can score prompts
    (`likelihood`). Scores from different backends are not compared."""
    batch_size: PositiveInt = 64
    """Maximum items per batch; fewer if they do not fit the device. A server does its own batching."""
    max_tokens: PositiveInt = auto(512)
    """Token limit of a generated answer, unless its benchmark has its own. auto is 512, or more for long references."""
    limit: PositiveInt | dict[str, PositiveInt] | None = None
    """Use only the first items. `{mmlu: 100, gsm8k: 16}` gives each benchmark its whole number, which its tasks share
    evenly. A bare number holds for every task, as lm-eval's --limit does: for mmlu it counts each of 57 subjects."""
    allow_code: bool = False
    """Lets task files run the Python code they name."""
    run_code: bool | Literal["unsandboxed"] = False
    """Lets benchmarks run the programs that the model writes, in a sandbox (evals/sandbox). unsandboxed runs them with
    all your permissions if no sandbox is available."""
    dtype: str = "auto"
    """The dtype that weights are scored in. auto is bfloat16 on a GPU that supports it, else float32. Where that would
    round a checkpoint's update away, its adapter is scored beside the base, or else all models in float32."""
    bits: Literal[4, 8] | None = None
    """Quantise the base and every checkpoint as they are loaded, where whole weights do not fit. An adapter is put on
    the quantised base. Needs bitsandbytes and backend transformers."""
    data: str | dict[str, str] | None = None
    """Local files instead of the hub's: a folder with one subfolder per data set (hellaswag, mmlu, ...), or a mapping
    from data set to its folder or file. The benchmarks' descriptions name the files."""
    own: dict[Name, OwnBenchmark] = {}
    """Your files as benchmarks, by the name that domain and general then use."""
    shots: dict[str, NonNegativeInt] = {}
    """Number of few-shot examples per benchmark, overriding its default."""
    samples: dict[str, PositiveInt] = {}
    """Answers sampled per item (temperature 1, top_p 0.95) for pass@k, per generative benchmark."""
    lengths: dict[str, PositiveInt] = {}
    """Token limit of an answer per generative benchmark, overriding its default (ifeval has 1,280). Scores with
    different limits are not compared."""
    movement: NonNegativeInt = auto(32)
    """Number of items with generated answers, from domain and from general each, on which a checkpoint's distance from
    the base is measured (evals/measures/movement.py); 0 turns this off. auto is 32, but 0 if the run
    delivers a model or has `report.comparisons`."""
    judge: str | None = None
    """A name under models: the grader for benchmarks that need a judge. Preferably from another model family."""

    def get_limit(self, benchmark: str) -> int | None:
        return self.limit.get(benchmark) if isinstance(self.limit, dict) else self.limit

    def asks_step(self, benchmark: str) -> bool:
        """Whether its items exist only once the graph has run."""
        return benchmark in self.own and bool(self.own[benchmark].step)


class ReportSpec(Section):
    baseline: str | None = None
    """The method that the others are compared with. Default: the first."""
    sections: list[str] = []
    """The sections to show, in this order. Default: the page `verdict`, with the others folded below it in the HTML."""
    margin: NonNegativeFloat = Field(default=0.05, lt=1)
    """A general score that provably drops by less than this counts as not forgotten."""
    comparisons: list[tuple[Name, Name]] = []
    """Pairs of methods, as [[raft, sft]]. The run then begins with each method's memory, and ends with one table of all
    and with which of these differences are shown, by Holm's correction over them."""
    report_to: list[Literal["tensorboard", "wandb", "mlflow", "trackio"]] = []
    """Run trackers that get the scores and the report of every checkpoint, also of those from elsewhere. A method's own
    `report_to` sends its training curve too."""


class LimitsSpec(Section):
    """When to stop a run early rather than spend more on it."""

    failed: float = Field(default=0.5, gt=0, le=1)
    """Share of a step's rows that may fail before the run stops; rejected rows do not count. 1 never stops it."""
    after: PositiveInt = 50
    """Rows that a step must process before this limit applies. At the step's end, five failures are enough."""
