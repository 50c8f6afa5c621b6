"""The pieces of tests/bench/forgetting.py: each arm as changes to the spec that `refinery init ROWS` writes."""

from dataclasses import dataclass, field
from functools import partial
from typing import NamedTuple

import yaml

from evals.compare.items import BASE
from refinery.ops._rewrite_presets import SENTENCE
from refinery.recipe.aims.comparing import RATE_MULTIPLES
from refinery.recipe.outline import format_value
from tests.bench.forgetting_curves import POINTS, WITHIN, choose_point
from trainers.distill.params import LEAST_ROLLOUT

SMALL, MIDDLE, LARGE = (f"HuggingFaceTB/SmolLM2-{size}-Instruct" for size in ("135M", "360M", "1.7B"))
GRANITE, SMOLLM3 = "ibm-granite/granite-4.0-350m", "HuggingFaceTB/SmolLM3-3B"
OLMO = "allenai/OLMo-2-0425-1B-Instruct"
LORA_RATE = 2e-4
"""That of TRL's and unsloth's guides."""
ROLLOUT_TOKENS = 64
"""At most: a CPU takes a pass of the model for each token of each step."""
DOLLY_LIMIT = {"evaluate.max_tokens": 112}
"""That of the other arms: a spec that rewrites would score longer answers."""


class Piece(NamedTuple):
    domain: str
    arm: str
    seed: int

    def __str__(self):
        return f"{self.domain}:{self.arm}:{self.seed}"


@dataclass(frozen=True)
class Domain:
    rows: str
    model: str
    seeds: dict
    """How many each arm gets."""
    overrides: list = field(default_factory=list)
    rate: float | None = 1e-4
    """None: each arm's rate and end are measured, and the recipe is as the command writes it."""
    aim: str = "task"
    writer: str | None = None
    earlier: tuple = ()
    """Rows that are learnt before, one file after the other."""
    is_timed: bool = False
    skill_items: int | None = None
    """How many of each skill are asked. The base is then a piece apart."""
    is_compared: bool = False
    """All arms come from one `refinery run ROWS`, with no change but `overrides`."""


MAIN, CONTROLS = {"sft": 3, "anchored": 3, "raft": 3}, {"lora": 1, "low_rate": 1, "sdft": 1, "repair": 1}
REWRITES = dict.fromkeys(["sft_rewritten", "sft_fused", "sft_dart", "sft_agent"], 1)
RIVALS = {"repair": 3, "sft_rewritten": 3, "anchored_raw": 3}
"""On the facts, where the default learns less than plain SFT."""
BFLOAT16 = [f"{section}.dtype=bfloat16" for section in ("models.self", "train.defaults", "evaluate")]
PUBLIC_ITEMS = 30
PUBLIC_TOKENS = {"gsm8k": 256, "mgsm": 192, "cruxeval": 128, "ifeval": 192, "bfcl": 96, "bfcl_irrelevance": 48}
PUBLIC_TOKENS |= {"xstest_unsafe": 40, "xstest_safe": 40}
PUBLIC = ["evaluate.general=[skills, public_skills]", "evaluate.batch_size=48"]
PUBLIC += [f"evaluate.lengths.public_{name}={tokens}" for name, tokens in PUBLIC_TOKENS.items()]
FEW = "evaluate.skill_items=few"
DEFAULT_ARMS = ["sft", "anchored"]
"""Those of a run without `--methods`."""
FAMILY = ["sft", "anchored", "lora", "raft"]
FAQ = ["evaluate.own.recall={step: source, split: train, check: key_facts}"]
FAQ += ["evaluate.other=[recall, unanswered]"]
"""Every arm is also asked the file's own questions."""
FAQ_ARMS = dict.fromkeys(["sft", "raft", "sdft"], 1)
FACT_ARMS = dict.fromkeys(["sft", "raft", "sdft", "osf", "anchored"], 1)
WRITER_ARMS = dict.fromkeys(["dart", "dart_prompted", "agent", "agent_prompted"], 1)
SUM_LIMITS = ["evaluate.max_tokens", *(f"graph.{arm}_written.max_tokens" for arm in WRITER_ARMS)]
SUM_LIMITS += [f"rewriters.{name}_rewriter.max_completion_length" for name in ("dart", "agent")]
SHORT_SUMS = [f"{key}=256" for key in SUM_LIMITS]
"""Six times the longest reference. At the written 512, a CPU would take twice as long; 128 cuts most rollouts off."""
TRIALS = {"brief": (1, 0), "brief_sums": (1, 53), "longer": (4, 0), "longer_sums": (4, 53)}
"""The recipe with these least epochs, and so many sums among its anchors. Fixed before the runs: more epochs are taken
if they add 2 points of the task, and sums if they add 5 of maths; neither may cost 2 of the other."""
MATHS_ALONE = ["evaluate.general=[skills_maths]", "evaluate.skill_items=staged", *BFLOAT16]
DECLINING = ["evaluate.general=[skills_refusing, skills_ignorance]", "evaluate.skill_items=staged"]
ROUND_ARMS = dict.fromkeys(["sft", "sdft", "anchored"], 1)
UNMERGED = "train.defaults.lora={merge: false}"
LENGTHS_3B = ["evaluate.lengths.skills_thinking=1024", "evaluate.lengths.skills_code=192"]
"""On a CPU, one answer of the 3B that thinks to the usual limit takes an hour. Its docstrings use up the usual limit of
a function."""
SHORT_3B = [FEW, *LENGTHS_3B, UNMERGED, "train.defaults.epochs=2"]
TOPICS_ARMS = dict.fromkeys([*FAMILY, "tuned", "wise_ft"], 3) | dict.fromkeys(POINTS["topics"], 1)
MUSIC_ARMS = dict.fromkeys(POINTS["music"], 1) | {"anchored": 3, "tuned_variants": 3}
HELD_OUT = ["evaluate.own.reworded={step: reworded, check: key_facts}", "evaluate.other=[reworded]"]
"""A FAQ has no validation rows, so the paraphrases that the command writes and holds out take their place."""
DOMAINS = {
    "topics": Domain("topics", SMALL, TOPICS_ARMS, [FEW], None),
    "music": Domain("music", SMALL, MUSIC_ARMS, [FEW, *HELD_OUT], None, aim="knowledge"),
    "new_facts": Domain("new_facts", SMALL, dict.fromkeys(POINTS["new_facts"], 1), [FEW], None),
    "topics350": Domain("topics", GRANITE, dict.fromkeys(FAMILY, 1), [FEW], None),
    "topics1500": Domain("topics", OLMO, dict.fromkeys(DEFAULT_ARMS, 1), [FEW], None, is_compared=True),
    "faq350": Domain("faq", GRANITE, FAQ_ARMS, FAQ, None, aim="knowledge", writer=SMOLLM3, is_compared=True),
    "cities": Domain("new_facts", SMALL, FACT_ARMS | WRITER_ARMS | {"repair": 1}, [], None, is_compared=True),
    "sums": Domain("sums", SMALL, {"sft": 1} | WRITER_ARMS, SHORT_SUMS, None, is_compared=True),
    "trials": Domain("trial_topics", SMALL, dict.fromkeys(TRIALS, 2) | {BASE: 1}, MATHS_ALONE, None, skill_items=160),
    "bare": Domain("bare_topics", SMALL, {"even": 1, "anchored": 1, BASE: 1}, DECLINING, None, skill_items=160),
    "rounds": Domain("new_facts", SMALL, ROUND_ARMS, [FEW], None, earlier=("topics", "subjects")),
    "many": Domain("many_topics", SMALL, {"anchored": 1}, [FEW], None, is_timed=True),
    "topics3000": Domain("topics", SMOLLM3, {"anchored": 1, BASE: 1}, SHORT_3B, None, skill_items=12),
    "bank": Domain("bank", SMALL, MAIN | CONTROLS | {"no_dialogues": 1}),
    "facts": Domain("facts", SMALL, MAIN | CONTROLS | REWRITES | RIVALS),
    "dolly": Domain("dolly", SMALL, dict.fromkeys(["sft", "anchored", "anchored_refined", "raft"], 1)),
    "bank360": Domain("bank", MIDDLE, dict.fromkeys(["sft", "lora", "anchored", "raft"], 1), BFLOAT16, 6e-5),
    "bank1700": Domain("bank", LARGE, {"sft": 1, "anchored": 1}, [UNMERGED, *BFLOAT16, *PUBLIC], 3e-4),
}
PIECES = [
    Piece(name, arm, seed) for name, domain in DOMAINS.items() for arm, n in domain.seeds.items() for seed in range(n)
]


FIXED = ["train.defaults.schedule=cosine", "train.defaults.drift_prompts=null", FEW]
FIXED_ANCHORS = {"sources.general.limit": 64, "sources.rehearsal.limit": 288, "sources.exercises.limit": 1}
FIXED_ANCHORS |= {"graph.anchors.from": ["own_answers", "own_openings"]}
HOLDING = {"adam_beta1": 0.9, "max_drift": None, "protected_rank": 0, "max_grad_norm": 1}


def fix_settings(domain):
    """The arms are compared at one fixed rate and number of steps, where the written spec would measure them."""
    if domain.rate is None:
        return []
    keys = {"defaults.learning_rate": domain.rate, "defaults.epochs": 5 if domain.rows == "facts" else 2}
    keys |= {"defaults.min_epochs": 1, "tune": {"stop_after": [1, 0.5]}, "methods.anchored.max_drift": None}
    return [*FIXED, *(f"train.{key}={format_value(value)}" for key, value in keys.items())]


def fix_repair(domain):
    keys = HOLDING | {"kl_rows": 5, "learning_rate": domain.rate / 2}
    keys = FIXED_ANCHORS | {f"train.methods.repaired.{key}": value for key, value in keys.items()}
    return [*FIXED, *(f"{key}={format_value(value)}" for key, value in keys.items())]


def read_method(spec, name):
    """Return a method as the written spec has it."""
    return yaml.safe_load(spec._file.read_text("utf-8"))["train"]["methods"][name]


def fix_recipe(spec):
    return read_method(spec, "anchored") | HOLDING | {"kl_rows": 8}


def change_method(spec, rows, **keys):
    return {"method": {"method": "sft", **keys}}


def change_rate(spec, rows):
    """The lowest rate whose validation score is within one row in twenty of the best: a tie goes to the first."""
    rate = spec.train.methods["sft"].params.learning_rate
    rates = [rate / 10, rate / 5, rate / 2, rate]
    return {"method": {"method": "sft"}, "train.tune": {"learning_rate": rates}, "train.select.within": WITHIN}


def extend_training(spec, times, stops):
    """For a method that learns more slowly than plain SFT. Validation takes the first of equally good stops."""
    epochs = times * spec.train.methods["sft"].params.epochs
    return {"train.defaults.epochs": epochs, "train.tune": {"stop_after": stops}}


def train_adapter(spec, rows):
    longer = extend_training(spec, 4, [0.25, 0.5, 0.75, 1])
    return change_method(spec, rows, lora=True, learning_rate=LORA_RATE) | longer


def change_anchors(spec, rows):
    query = "SELECT * FROM rehearsal WHERE task <> 'dialogue'"
    steps = {"graph.alone": {"op": "sql", "from": "rehearsal", "query": query}, "graph.own_openings.from": "alone"}
    return {"method": fix_recipe(spec), **steps}


def fuse_rows(spec, rows):
    """RAFT's first stage. A short reference gets the recipe's prompt, as the paper's is not public."""
    rewrite = {"op": "rewrite", "from": "source", "preset": "raft", "max_tokens": 48 if rows == "facts" else 192}
    rewrite |= {"prompt": SENTENCE} if rows == "facts" else {}
    fuse = {"op": "fuse", "from": "close", "preset": "raft", "verify": None, "max_tokens": rewrite["max_tokens"]}
    fuse |= {"check": "contains"} if rows == "facts" else {"judges": ["likelihood"]}
    close = {"op": "semantic_filter", "from": "drafted", "min_cosine": 0.8}
    return {"graph.drafted": rewrite, "graph.close": close, "graph.fused": fuse, "limits.failed": 1.0}


def distil_as_sft(spec, name, *keys):
    """With plain SFT's rate, batch and end, and the test's token limit. `keys`: more that are as plain SFT's."""
    method = {"method": name, "end_by": "loss", "max_completion_length": spec.evaluate.max_tokens}
    if name == "sdft":
        method |= {"preset": "released", "skip_tokens": 0}
    sft = spec.train.methods["sft"].params
    return method | {key: getattr(sft, key) for key in ("learning_rate", "batch_size", "schedule", *keys)}


def distil(spec, rows, name):
    method, fuses = distil_as_sft(spec, name), name == "raft" and rows != "bank"
    method["max_completion_length"] = min(method["max_completion_length"], ROLLOUT_TOKENS)
    changes = {"method": method | {"data": "fused" if fuses else "source"}, "train.gate": "off"}
    return changes | extend_training(spec, 2, [0.5, 0.75, 1]) | (fuse_rows(spec, rows) if fuses else {})


WRITERS = {
    "dart": {"method": "dart", "min_reasoning": 4, "learning_rate": 1e-5, "leak_cost": 1, "length_cost": 0},
    "agent": {"method": "rewriting_agent", "judge": False, "learning_rate": 1e-4},
}
"""The papers' rates and batches are for thousands of steps. A reference of one word sets no length to keep."""


def rewrite_rows(spec, rows, model="self"):
    """Every writer gets this prompt, sampling and selection, so that they differ in their training alone."""
    rewrite = {"op": "rewrite", "from": "source", "model": model, "preset": "dart", "prompt": SENTENCE}
    return {
        "method": {"method": "sft", "data": "likeliest"},
        "graph.written": rewrite | {"max_tokens": 32},
        "graph.right": {"op": "check_answer", "from": "written", "kind": "contains"},
        "graph.likeliest": {"op": "select", "from": "right", "by": "likelihood", "model": "self"},
        "limits.failed": 1.0,
    }


def train_writer(spec, rows, name):
    writer = {"data": "source", "check": "contains", "prompt": SENTENCE, "batch_size": 4, "num_generations": 6}
    writer |= {"max_steps": 40, "epochs": 2, "max_length": 256, "max_completion_length": 32, **WRITERS[name]}
    return {"rewriters.writer": writer | {"heldout_every": 20, "save_every": 10}} | rewrite_rows(spec, rows, "writer")


ARMS = {
    "sft": change_method,
    "anchored": lambda spec, rows: {"method": fix_recipe(spec)},
    "anchored_refined": lambda spec, rows: {"method": fix_recipe(spec), **DOLLY_LIMIT},
    "anchored_raw": lambda spec, rows: {"method": fix_recipe(spec) | {"data": "source"}},
    "no_dialogues": change_anchors,
    "lora": train_adapter,
    "low_rate": change_rate,
    "raft": lambda spec, rows: distil(spec, rows, "raft"),
    "sdft": lambda spec, rows: distil(spec, rows, "sdft"),
    "sft_rewritten": rewrite_rows,
    "sft_fused": lambda spec, rows: change_method(spec, rows, data="fused") | fuse_rows(spec, rows),
    "sft_dart": lambda spec, rows: train_writer(spec, rows, "dart"),
    "sft_agent": lambda spec, rows: train_writer(spec, rows, "agent"),
}
"""Each returns its method and other keys of the spec. `repair` is a command of its own."""


def vary_recipe(spec, rows, min_epochs, sums):
    changes = {"method": read_method(spec, "anchored") | {"min_epochs": min_epochs}}
    changes |= {f"sources.{name}.limit": spec.sources[name].limit for name in ("general", "rehearsal", "exercises")}
    changes["graph.anchors.from"] = ["own_answers", "own_openings", "own_solutions", *["sums"] * bool(sums)]
    return changes | ({"sources.sums": {"shipped": "sum_prompts", "limit": sums}} if sums else {})


def tune_sft(spec, rows):
    """The grid of `--curves`. Of the settings within one validation row of the best, the least drifted is taken."""
    grid = {"rate_multiple": RATE_MULTIPLES, "stop_after": [0.05, 0.15, 1]}
    select = {"train.select.within": WITHIN, "train.select.max_drift": 0.001}
    return {"method": {"method": "sft"}, "train.tune": grid, **select}


def place_point(spec, rows, name):
    """On a FAQ, every point learns the variants of the questions, as anchored SFT does."""
    keys = {"data": "reworded" if rows == "music" else "source"}
    if POINTS[rows][name]["method"] == "sdft":
        keys["max_completion_length"] = LEAST_ROLLOUT["cpu"]  # as `--methods sdft` writes it
    return {"method": POINTS[rows][name] | keys}


FEWER_KINDS = ["own_answers", "own_openings", "own_solutions"]
"""The anchors without the short questions and the harmful requests."""
MEASURED_ARMS = {
    **{name: partial(vary_recipe, min_epochs=epochs, sums=sums) for name, (epochs, sums) in TRIALS.items()},
    "sft": change_method,
    **{name: partial(place_point, name=name) for points in POINTS.values() for name in points},
    "tuned": tune_sft,
    "tuned_variants": lambda spec, rows: place_point(spec, rows, choose_point(rows)),
    "wise_ft": lambda spec, rows: {"method": {"method": "wise_ft"}},
    "lora": lambda spec, rows: change_method(spec, rows, lora=True),
    "raft": lambda spec, rows: {"method": distil_as_sft(spec, "raft", "epochs"), "train.gate": "off"},
    "sdft": lambda spec, rows: {"method": distil_as_sft(spec, "sdft", "epochs"), "train.gate": "off"},
    "anchored": lambda spec, rows: {"method": read_method(spec, "anchored")},
    "even": lambda spec, rows: {"method": read_method(spec, "anchored"), "graph.anchors.from": FEWER_KINDS},
}
"""For a domain without a `rate`."""


def list_upstream(spec, step):
    inputs = spec.graph[step].upstream if step in spec.graph else ()
    return {step}.union(*(list_upstream(spec, each) for each in inputs))


def prune_graph(spec, method):
    """Leave out the steps that neither the method nor a test reads: a rival needs no rewordings."""
    read = [method.get("data", spec.train.data), *(each.step for each in spec.evaluate.own.values())]
    needed = set().union(*(list_upstream(spec, step) for step in read))
    graph = yaml.safe_load(spec._file.read_text("utf-8")).get("graph", {})
    return {"graph": {name: step for name, step in graph.items() if name in needed}}


def list_overrides(piece, written):
    domain = DOMAINS[piece.domain]
    changes = (ARMS if domain.rate else MEASURED_ARMS)[piece.arm](written, domain.rows)
    method = changes.pop("method")
    if domain.rate and method["method"] == "anchored":
        changes = FIXED_ANCHORS | changes
    changes = changes if domain.rate else prune_graph(written, method) | changes
    seeds = sorted({0, piece.seed}) if piece.arm == "tuned" else [piece.seed]  # the first seed tunes for all
    changes |= {"train.methods": {piece.arm: method}, "train.select.among": [piece.arm], "train.seeds": seeds}
    return [*domain.overrides, *(f"{key}={format_value(value)}" for key, value in changes.items())]
