"""The parts that the generated specs share, each choice with its reason."""

from typing import Any

from refinery.errors import UserError
from refinery.ops._auto import are_calculations
from refinery.recipe.cure import count_anchor_tokens
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.outline import Block, Entry
from refinery.recipe.rows import Rows
from refinery.recipe.settings import Settings
from refinery.spec.auto import measures
from refinery.spec.auto.training import round_up

CHECKS = {
    "exact": "an answer is right if it is exactly the label",
    "choice": "an answer is right if it names the same letter",
    "contains": "an answer is right if it contains the reference",
    "number": "an answer is right if its final number is the reference's",
    "math": "an answer is right if its result is mathematically equal to the reference's",
    "final": "an answer is right if what follows its reasoning, or stands in <answer> tags, is the reference's",
    "boxed": "an answer is right if its last box holds the reference's",
    "tool_call": "an answer is right if it makes the same calls with the same arguments",
    "json": "an answer is right if it is the same JSON, in any order of keys",
    "json_fields": "an answer is right if each field is the same; a field of free text may have any text",
    "yaml": "an answer is right if it is YAML with the same values, in any order of keys",
    "xml": "an answer is right if it is the same XML, apart from spacing and the order of attributes",
    "label": "an answer is right if it is the label, apart from case and a full stop",
    "label_set": "an answer is right if it lists the same labels, in any order",
    "rating": "an answer is right if it is within half a point",
    "decision": "an answer is right if it comes to the same decision, whatever its reason",
    "code": "an answer is right if it is the same apart from spacing within its blocks; nothing is run",
    "call_or_words": "a call is right if it is the same call, and words are right where the row has no call",
    "key_facts": "an answer is right if it has the reference's numbers, names and key words, and no other number",
    "own_kind": "each row is checked by the rule for its own kind, and prose by held-out loss",
}
PURPOSES = {
    "pairs": "The rows are preference pairs: DPO learns from both answers, and the test asks which is likelier "
    "(--answers prose learns the chosen ones alone).",
    "documents": "The rows are documents without prompts: they are learnt as text (method cpt), and the test is the "
    "held-out loss. To answer questions on them, a model needs the rows that `refinery refine` makes of documents, or "
    "`refinery init knowledge_qa` of a table.",
}


class JudgeOptions(ModelOptions):
    """The model that grades prose, and reads rewrites."""

    def check(self, rows: Rows | None) -> None:
        self.check_url("judge")
        if self.model and rows and not choose_measures(rows, self):
            raise UserError("--judge grades answers to test rows, and a style has none; leave it out, or add --test")
        if self.model and rows and are_calculations(rows):  # it reads their guided solutions
            return
        if self.model and (rows is None or rows.answers.rule or rows.purpose != "answers"):
            raise UserError("--judge grades prose, and these answers have a rule; leave it out, or add --answers prose")


def describe_check(rows: Rows, judge: JudgeOptions) -> str:
    """Say what the answers were taken for, and how they are checked."""
    if rows.purpose in PURPOSES:
        return PURPOSES[rows.purpose]
    if not choose_measures(rows, judge):
        return f"An answer has the style if it has {rows.aim.manner}."
    how = CHECKS.get(choose_measures(rows, judge).get("", "")) or (
        "a judge grades them"
        if judge.model
        else "no rule can mark them right, so held-out loss and similarity to the reference are measured (--judge "
        "names a model that grades them)"
    )
    return f"The answers are treated as {rows.kind}, since {rows.answers.reason}: {how}."


def count_longest_tokens(settings: Settings) -> int:
    """Of a row or an anchor, with its answer."""
    return min(settings.context, round_up(max(settings.longest_row, count_anchor_tokens(settings)), 128))


def list_vllm_arguments(settings: Settings) -> list[str]:
    """On a CPU, compiling takes minutes at each of a run's starts, and the default share of memory is seldom free."""
    return ["--enforce-eager", "--gpu-memory-utilization=0.4"] if settings.machine.device == "cpu" else []


def outline_models(model: str, settings: Settings, judge: JudgeOptions, **others: dict[str, Any]) -> Block:
    precision = settings.inference.list_precision_keys()
    here = {"batch_size": settings.inference.batch_size, **precision}
    served = {"backend": "vllm", "max_context": settings.vllm_context, **precision}
    served |= {"args": arguments} if (arguments := list_vllm_arguments(settings)) else {}
    own = Entry(here, f"prompts at a time, to fit {settings.machine}")
    models = Block({"self": Entry(served, "vLLM is installed here, and starts") if settings.vllm_context else own})
    # vLLM takes only some kinds of adapter
    models |= {
        name: entry | (served if settings.vllm_context and "adapter" not in entry else here)
        for name, entry in others.items()
    }
    models |= judge.outline_entry("judge")
    outline = Block(model=model, models=models)
    if switches := settings.chat_template_kwargs:
        is_off = switches.get("enable_thinking") is False
        outline["chat_template_kwargs"] = Entry(switches, "no reasoning in training and tests" if is_off else "")
    return outline


def outline_source(rows: Rows) -> Block:
    uses = {"train": "are learnt", "validation": "validate", "test": "are the test"}
    counts = ", ".join(f"{rows.count_in(split):,} {use}" for split, use in uses.items() if rows.count_in(split))
    source = Block(path=Entry(rows.path, f"{rows.count:,} rows: {counts}"), **rows.source_keys)
    if bad := rows.scan.bad:
        reasons = ", ".join(f"{reason} {count:,}" for reason, count in bad.most_common())
        source["on_bad_row"] = Entry("drop", f"{bad.total():,} rows are left out ({reasons})")
    if rows.learns_all and rows.test and not rows.aim.learns_all:
        source["split"] = Entry({"train": 1.0}, "too few to hold some out")
    return Block(source=source)


def outline_defaults(rows: Rows | None, settings: Settings) -> Block:
    """What all methods need on this machine."""
    defaults = Block()
    if rows and rows.has_turns:  # auto gives the same, but a reader of the spec should see the choice
        defaults["turns"] = Entry("all", "every answer of a dialogue is learnt; last learns the last alone")
    if settings.inference.dtype == "float16":
        defaults["dtype"] = Entry("float16", "this card has no bfloat16, and is far slower in float32")
    elif settings.inference.dtype == "bfloat16":  # on a CPU that is told to; a rewriter takes it from here
        defaults["dtype"] = "bfloat16"
    if settings.lora:
        defaults["lora"] = outline_lora(settings, "all weights would not fit")
    return Block(train=Block(defaults=defaults)) if defaults else Block()


def outline_lora(settings: Settings, reason: str) -> Entry:
    lora = {**(settings.lora if isinstance(settings.lora, dict) else {}), "merge": False}
    return Entry(lora, f"{reason}; only the chosen adapter is merged")


def get_validation_rule(rows: Rows) -> str | None:
    """The loss also covers the prose among mixed answers."""
    return None if rows.answers.rule == "own_kind" else rows.answers.rule


def outline_evaluation(rows: Rows | None, settings: Settings, judge: JudgeOptions) -> Block:
    evaluate = _outline_domain_test(rows, settings, judge) if rows else Block()
    if judge.model:
        evaluate["judge"] = "judge"
    if settings.vllm_context:
        evaluate["backend"] = Entry("self", "each checkpoint is served like that model")
    if settings.vllm_context and settings.machine.device == "cpu":
        evaluate["skill_items"] = Entry("staged", "all items would take a CPU too long")
    evaluate |= {"batch_size": settings.inference.batch_size, **settings.inference.list_precision_keys()}
    return Block(evaluate=evaluate)


def choose_measures(rows: Rows, judge: JudgeOptions) -> dict[str, str]:
    """Return the `check` of each domain benchmark, by the end of its name."""
    if rows.aim.has_traits and not rows.test:
        return {}
    return measures.choose_measures(
        rows, has_judge=bool(judge.model), asks_trained_facts=rows.learns_all or bool(rows.test)
    )


def list_domain(rows: Rows, judge: JudgeOptions) -> list[str]:
    """Return the names of the benchmarks on the user's rows."""
    stem = "test" if rows.test else "recall" if rows.learns_all else "heldout"
    return [stem + suffix for suffix in choose_measures(rows, judge)]


def _outline_domain_test(rows: Rows, settings: Settings, judge: JudgeOptions) -> Block:
    checks, names = choose_measures(rows, judge), list_domain(rows, judge)
    references = {"references": rows.columns.references} if rows.columns.references else {}
    evaluate = Block(domain=names)
    if rows.test:
        file = {"path": rows.test, **rows.columns.keys, **references}
        file.pop("passage_words", None)  # only what is trained on needs many short rows
        own = Block({name: {**file, "check": check} for name, check in zip(names, checks.values(), strict=True)})
        leaks = f"{rows.test_in_train:,} of its prompts are among the training rows too." if rows.test_in_train else ""
        evaluate["own"] = Entry(own, leaks)
    else:
        evaluate |= references
    if rows.learns_all and not rows.test and names:
        evaluate["domain"] = Entry(names, "recall asks training rows again; --test gives paraphrases of your own")
    elif rows.answers.rule and not rows.test:
        evaluate["check"] = Entry(rows.answers.rule, CHECKS[rows.answers.rule])
    tokens = max(settings.answer_tokens, 96 if settings.tier == "lab" else 0)
    room = "the model's own reasoning steps" if rows.is_worked_out else "95% of the answers, and a quarter more"
    evaluate["max_tokens"] = Entry(tokens, f"room for {room}")
    return evaluate
