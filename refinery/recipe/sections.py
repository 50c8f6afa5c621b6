"""The parts that the generated specs share, each choice with its reason."""

from collections.abc import Sequence
from typing import Any

from refinery.checks.language import is_english
from refinery.errors import UserError
from refinery.models.encoder import MULTILINGUAL
from refinery.recipe.cure import ANCHORS, count_anchor_tokens
from refinery.recipe.model_options import ModelOptions as ModelOptions
from refinery.recipe.outline import Block, Entry
from refinery.recipe.rows import Rows
from refinery.recipe.settings import Settings, round_up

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
MAX_TEST_ROWS = 500


class JudgeOptions(ModelOptions):
    """The model that grades prose."""

    def check(self, rows: Rows | None) -> None:
        self.check_url("judge")
        if self.model and rows and not choose_measures(rows, self):
            raise UserError("--judge grades answers to test rows, and a manner has none; leave it out, or add --test")
        if self.model and (rows is None or rows.answers.rule or rows.purpose != "answers"):
            raise UserError("--judge grades prose, and these answers have a rule; leave it out, or add --answers prose")


def describe_check(rows: Rows, judge: JudgeOptions) -> str:
    """Say what the answers were taken for, and how they are checked."""
    if rows.purpose in PURPOSES:
        return PURPOSES[rows.purpose]
    if not choose_measures(rows, judge):
        return f"An answer shows the manner if it has {rows.aim.manner}."
    how = CHECKS.get(choose_measures(rows, judge).get("", "")) or (
        "a judge grades them"
        if judge.model
        else "no rule can mark them right, so held-out loss and similarity to the reference are measured (--judge "
        "names a model that grades them)"
    )
    return f"The answers are treated as {rows.kind}, since {rows.answers.reason}: {how}."


def choose_encoder(rows: Rows, texts: Sequence[str] = ()) -> dict[str, str]:
    """Return the key `encoder`, unless the default, which reads English alone, will do for `texts`, or the answers."""
    fits_default = rows.kind == "code" or is_english(texts or rows.evidence.texts)
    return {} if fits_default else {"encoder": MULTILINGUAL}


def choose_max_length(settings: Settings) -> int:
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
    source = Block(path=Entry(rows.path, f"{rows.count:,} rows"), **rows.source_keys)
    if bad := rows.scan.bad:
        reasons = ", ".join(f"{reason} {count:,}" for reason, count in bad.most_common())
        source["on_bad_row"] = Entry("drop", f"{bad.total():,} rows are left out ({reasons})")
    reason = f"{rows.count_in('validation')} rows choose settings"
    reason += f"; the test is {rows.test}" if rows.test else f", {rows.count_in('test')} others are the test"
    reason += "; rows with one prompt stay together" if rows.split.get("by_prompt") else ""
    if rows.learns_all:
        reason = f"the aim is {rows.aim.name}, so all are learnt" if rows.aim.learns_all else "too few to hold some out"
    source["split"] = Entry(rows.split, reason)
    return Block(source=source)


def outline_defaults(rows: Rows | None, settings: Settings) -> Block:
    """The settings that all methods share, without the number of steps."""
    fits = f"training takes about {settings.memory / 2**30:.1f} of {settings.machine}"
    defaults = Block(
        learning_rate=Entry("auto", f"a few steps measure it, for {settings.describe_training()}"),
        drift_prompts=Entry(ANCHORS[settings.tier].long.shipped, "the KL divergence from the base on these is watched"),
        batch_size=Entry(settings.batch_size, fits),
        max_length=Entry(choose_max_length(settings), "longer rows would be left out, and counted"),
    )
    if rows and rows.has_turns:
        defaults["turns"] = Entry("all", "every answer of a dialogue is learnt")
    if in_float16 := settings.inference.dtype == "float16":
        defaults["dtype"] = Entry("float16", "this card has no bfloat16, and is far slower in float32")
    elif settings.inference.dtype == "bfloat16":
        defaults["dtype"] = Entry(
            "bfloat16", "this CPU is faster in it; one without it needs auto, wherever this stands"
        )
    if settings.lora:
        defaults["lora"] = outline_lora(settings, "all weights would not fit")
        if settings.machine.device == "cuda" and not settings.machine.native_bfloat16 and not in_float16:
            defaults["save_dtype"] = Entry("bfloat16", "half the disk and host memory of float32")
    return Block(train=Block(defaults=defaults))


def outline_lora(settings: Settings, reason: str) -> Entry:
    lora = {**(settings.lora if isinstance(settings.lora, dict) else {}), "merge": False}
    return Entry(lora, f"{reason}; only the chosen adapter is merged")


def get_validation_rule(rows: Rows) -> str | None:
    """The loss also covers the prose among mixed answers."""
    return None if rows.answers.rule == "own_kind" else rows.answers.rule


def outline_validation(rows: Rows | None, judge: JudgeOptions) -> Block:
    """The keys of `train.select` that say how validation rows are scored."""
    if rows is None:
        return Block()
    rule = get_validation_rule(rows)
    select = Block(check=rule) if rule else Block(by="judge" if judge.model else "loss")
    if rows.kind == "numbers" and rows.count_in("validation"):
        select["against_base"] = Entry(True, "training on solutions can leave a model worse at them")
    return Block(train=Block(select=select))


def outline_evaluation(rows: Rows | None, settings: Settings, judge: JudgeOptions) -> Block:
    evaluate = _outline_domain_test(rows, settings, judge) if rows else Block()
    evaluate |= {"judge": "judge"} if judge.model else {}
    evaluate |= {"backend": Entry("self", "each checkpoint is served like that model")} if settings.vllm_context else {}
    evaluate |= {"batch_size": settings.inference.batch_size, **settings.inference.list_precision_keys()}
    evaluate["movement"] = Entry(0, "32 also measures the KL divergence from the base model")
    return Block(evaluate=evaluate)


def choose_measures(rows: Rows, judge: JudgeOptions) -> dict[str, str]:
    """Return the `check` of each domain benchmark, by the end of its name."""
    if rows.purpose == "pairs":
        return {"_preference": "preference"}
    if rows.purpose == "documents":  # a continuation need not resemble the original to be learnt
        return {"_loss": "loss"}
    if rows.aim.has_traits and not rows.test:
        return {}
    if rule := rows.answers.rule:
        return {"": rule, "_loss": "loss"} if rule in ("own_kind", "call_or_words") else {"": rule}
    if rows.has_key_facts and not judge.model and (rows.test or rows.learns_all):
        return {"": "key_facts", "_loss": "loss"}
    return {"_judged": "judge"} if judge.model else {"_similarity": "similarity", "_loss": "loss"}


def _choose_items(rows: Rows, measures: dict[str, str]) -> dict[str, Any]:
    """Return the keys that say how rows become test items. Two labels for one text are noise, not both right."""
    keys: dict[str, Any] = {"turns": "all"} if rows.has_turns else {}
    if rows.repeats_prompts and rows.purpose == "answers" and rows.kind not in ("labels", "decisions"):
        keys["merge_prompts"] = True
    keys |= {"references": rows.columns.references} if rows.columns.references else {}
    return keys | (choose_encoder(rows) if "_similarity" in measures else {})


def list_domain(rows: Rows, judge: JudgeOptions) -> list[str]:
    """Return the names of the benchmarks on the user's rows."""
    stem = "test" if rows.test else "recall" if rows.learns_all else "heldout"
    return [stem + suffix for suffix in choose_measures(rows, judge)]


def _outline_domain_test(rows: Rows, settings: Settings, judge: JudgeOptions) -> Block:
    measures, names = choose_measures(rows, judge), list_domain(rows, judge)
    items = _choose_items(rows, measures)
    evaluate = Block({} if rows.learns_all else items)
    if rows.test or rows.learns_all:
        comment = "recall asks training rows again; --test gives wordings of your own." if names else ""
        if rows.test:
            comment = f"{rows.test_in_train:,} of its prompts are among the training rows too."
        file = {"path": rows.test or rows.path, **rows.columns.keys, **items}
        file.pop("passage_words", None)  # only what is trained on needs many short rows
        limit: dict[str, Any] = {} if rows.test else {"limit": MAX_TEST_ROWS}
        limit |= {"on_bad_row": "drop"} if rows.scan.bad and not rows.test else {}
        checks = zip(names, measures.values(), strict=True)
        own = Block({name: {**file, "check": check, **limit} for name, check in checks})
        evaluate["own"] = Entry(own, comment if not rows.test or rows.test_in_train else "")
    elif rows.answers.rule:
        evaluate["check"] = rows.answers.rule
    evaluate["domain"] = Entry(names, describe_check(rows, judge))
    tokens = max(settings.answer_tokens, 96 if settings.tier == "lab" else 0)
    room = "95% of the answers that are learnt, and a quarter more"
    room = "the model's own working" if rows.is_worked_out else room
    evaluate["max_tokens"] = Entry(tokens, f"room for {room}")
    return evaluate
