"""`--methods`: an arm for each named method in place of the recipe, and plain SFT as their baseline.

What suits a method is in its own file, as `Params.set_up`. This file wires those parts into one spec.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from refinery.errors import UserError, check_known
from refinery.lab import PROMPTS
from refinery.models import encoder
from refinery.ops._rewrite_presets import SENTENCE
from refinery.recipe import cure
from refinery.recipe.earlier import PREFIX as EARLIER
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.outline import Block, Entry, Lines, merge_blocks
from refinery.recipe.refine.graph import LAST_STEP, outline_reader
from refinery.recipe.rewriting import find_obstacle
from refinery.recipe.rows import Rows
from refinery.recipe.sections import JudgeOptions, count_longest_tokens, get_validation_rule
from refinery.recipe.settings import Settings
from refinery.spec import catalog
from refinery.spec.auto.training import choose_epochs
from refinery.spec.spec import Spec, asking
from refinery.spec.yaml import path_of
from trainers.setup import Conditions, Setup
from trainers.steering.marks import choose_prose_marking

BASELINE, RECIPE, LORA, REFINED = "sft", "anchored", "lora", "sft_refined"
ALIASES = {"agent": "rewriting_agent"}
GENERAL_ANSWERS, GENERAL_ROWS = "general_answers", 128
RATE_MULTIPLES = [0.1, 0.3, 1]
"""Of the measured rate, which is about the highest that a model bears."""


@dataclass(frozen=True)
class Arms:
    """Parts of the spec, each by name."""

    methods: Block = field(default_factory=Block)
    rewriters: Block = field(default_factory=Block)
    graph: Block = field(default_factory=Block)
    comparisons: list[list[str]] = field(default_factory=list)
    weak_points: list[str] = field(default_factory=list)


def read_methods(given: str | Sequence[str]) -> list[str]:
    """Raises UserError for an unknown name."""
    names = [name.strip().lower() for name in (given.split(",") if isinstance(given, str) else given)]
    if not (names := [name for name in dict.fromkeys(names) if name not in ("", BASELINE)]):
        raise UserError("--methods names what to compare with plain SFT, as in --methods raft,sdft")
    for name in names:
        check_known("method", name, [*catalog.names(catalog.METHODS), RECIPE, LORA, REFINED, *ALIASES])
    return names


def check_rows(rows: Rows, *, curves: bool) -> None:
    if rows.purpose != "answers":
        cure = (
            "--answers prose learns the chosen ones" if rows.purpose == "pairs" else "--writer makes them of documents"
        )
        raise UserError(f"{rows.path}: --methods compares on prompts with answers, not on {rows.purpose}; {cure}")
    if curves and not rows.count_in("validation"):
        cause = "--curves reads each point on validation rows, and none is left where all rows must be learnt"
        raise UserError(f"{rows.path}: {cause}; leave it out, or give --aim task")


def describe_conditions(rows: Rows, settings: Settings, writer: ModelOptions, judge: JudgeOptions) -> Conditions:
    are_short = rows.evidence.share("short", "bare_number") > 0.5
    rule = get_validation_rule(rows) or ("contains" if rows.kind == "facts" else None)
    prompts = {"rewrite": SENTENCE} if are_short and not rows.is_worked_out else {}
    if settings.tier == "lab":
        prompts = PROMPTS | {"teacher": PROMPTS["teacher"].replace("answer", "response")}
    return Conditions(
        tier=settings.tier,
        parameters=settings.parameters,
        has_lora=bool(settings.lora),
        rows=rows.count_in("train"),
        rule=rule,
        marking=rule or choose_prose_marking(rows.evidence.texts),
        are_short=are_short,
        are_worked=rows.is_worked_out or rows.reasons,
        fixed_form=find_obstacle(rows) or "",
        answer_tokens=settings.answer_tokens,
        max_length=count_longest_tokens(settings),
        context=settings.context,
        batch_size=settings.batch_size if settings.is_batch_size_given else None,
        epochs=choose_epochs(rows, rows.count_in("train"), settings.batch_size)[1],
        general_answers=GENERAL_ANSWERS,
        writer="writer" if writer.model else "self",
        prompts=prompts,
        encoder={} if rows.encoder == encoder.DEFAULT else {"encoder": rows.encoder},
        verify=outline_reader(judge, is_lab=settings.tier == "lab"),
    )


def plan_arms(names: Sequence[str], conditions: Conditions, recipe: Block, data: str) -> Arms:
    """`recipe`: the spec without `--methods`. `data`: the step with the file's rows. Raises UserError if a method
    cannot work on them."""
    written, arms = _value(_value(recipe["train"])["methods"]), Arms()
    arms.methods[BASELINE] = Entry({"method": "sft"}, cure.BASELINE)
    for name in names:
        if name == RECIPE:  # for a manner or a scope it has another name
            arms.methods[name] = next(each for key, each in written.items() if key != BASELINE)
            continue
        method, setup = _set_up(name, conditions, recipe)
        if setup.refusal:
            raise UserError(f"--methods: {name} cannot work on these rows: {setup.refusal}; leave it out")
        arms.weak_points.extend(f"{name}: {text}" for text in setup.weak_points)
        if catalog.method(method).REWRITES:
            _add_rewriter(arms, name, method, setup.add(**_list_shared_keys(recipe)), data)
        else:
            _add_method(arms, name, method, setup, data)
    arms.comparisons[:0] = [[name, BASELINE] for name in arms.methods if name != BASELINE]
    return arms


def describe_gaps(spec: Spec, rows: Rows, given: Mapping[str, Any], overrides: Sequence[str]) -> Iterator[str]:
    """Say what does not reach every arm. `given`: the command's options."""
    assert spec.train is not None and spec.evaluate is not None
    beside = {
        "knowledge": "reworded questions",
        "scope": "prompts to decline",
        "manner": "general prompts in its style",
    }
    if rows.aim.name in beside and spec.evaluate.own.keys() & {"reworded", "outside", "manner"}:
        yield f"the methods learn the file's rows alone; only `{RECIPE}` also learns {beside[rows.aim.name]}"
    scored = [name for name, each in spec.train.methods.items() if getattr(each.params, "end_by", "loss") != "loss"]
    if rows.aim.name == "manner" and scored:
        yield f"{', '.join(scored)}: `end_by` sees the rows' facts, not their style; `schedule: cosine` ignores it"
    if any(name.startswith(EARLIER) for name in spec.evaluate.general):
        yield f"the earlier tasks count as general skill, and only `{RECIPE}` rehearses them"
    if given["writer"] and "writer" not in asking(spec, "model"):
        yield "no method uses --writer; raft fuses with it"
    if spec.train.methods.keys().isdisjoint([RECIPE, REFINED]) and {given["rewrite"], given["purpose"]} != {None}:
        yield f"--rewrite, --no-rewrite and --purpose concern only `{RECIPE}` and `{REFINED}`"
    for path in (path_of(each.partition("=")[0]) for each in overrides):
        if path[:2] == ("train", "defaults") and len(path) == 3:
            values = {name: getattr(each.params, str(path[2]), None) for name, each in spec.train.methods.items()}
            if own := [name for name, value in values.items() if value not in (values[BASELINE], None)]:
                yield f"--set train.defaults.{path[2]} does not reach {', '.join(own)}; set it under train.methods"


def _set_up(name: str, conditions: Conditions, recipe: Block) -> tuple[str, Setup]:
    if name == LORA:
        same = Setup(refusal="every method gets LoRA here, so it would be the baseline")
        return "sft", same if conditions.has_lora else Setup({"lora": {"merge": False}}, reason="SFT of an adapter.")
    if name == REFINED:
        step = _value(recipe.get("graph", {})).get(LAST_STEP)
        cure = conditions.fixed_form or "they are not rewritten without --rewrite"
        refined = Setup({"data": LAST_STEP}, reason="Plain SFT on the rewritten answers.")
        return "sft", refined if step is not None and step.enabled else Setup(refusal=cure)
    params: Any = catalog.method(method := ALIASES.get(name, name)).Params
    return method, params.set_up(conditions)


def _list_shared_keys(recipe: Block) -> dict[str, Any]:
    """Return those of `train.defaults` that a rewriter needs too. Steps load its weights whole."""
    defaults = _value(_value(recipe["train"]).get("defaults", {}))
    keys = {key: _value(defaults[key]) for key in ("dtype", "lora") if key in defaults}
    return keys | ({"lora": {**keys["lora"], "merge": True}} if "lora" in keys else {})


def _add_method(arms: Arms, name: str, method: str, setup: Setup, data: str) -> None:
    last = _add_steps(arms, name, setup.steps, data)
    keys = {"method": method, **({"data": last} if setup.steps else {}), **setup.params}
    arms.methods[name] = Entry(_as_block(keys), _comment(setup))


def _add_rewriter(arms: Arms, name: str, method: str, setup: Setup, data: str) -> None:
    """Its control has the same steps with the untrained model, so that the two differ in that training alone."""
    rewriter, control = f"{name}_rewriter", f"{name}_prompted"
    keys = {"method": method, "data": data, **setup.params}
    arms.rewriters[rewriter] = Entry(_as_block(keys), f"{_comment(setup)} It is trained once, for all seeds.")
    first = next(iter(setup.steps))
    for arm, model, reason in ((name, rewriter, "trained"), (control, "self", "only prompted")):
        last = _add_steps(arms, arm, {**setup.steps, first: {**setup.steps[first], "model": model}}, data)
        arms.methods[arm] = Entry({"method": "sft", "data": last}, f"on the rows of a rewriter that is {reason}")
    arms.comparisons.append([name, control])


def _add_steps(arms: Arms, arm: str, steps: Mapping[str, Mapping[str, Any]], data: str) -> str:
    """Return the name of the last."""
    for name, keys in steps.items():
        arms.graph[f"{arm}_{name}"], data = _as_block({"op": keys["op"], "from": data, **keys}), f"{arm}_{name}"
    return data


def _comment(setup: Setup) -> str:
    weak_points = f"Against it: {'; '.join(setup.weak_points)}." if setup.weak_points else ""
    return f"{setup.reason} {weak_points}".strip()


def _as_block(keys: Mapping[str, Any]) -> Mapping[str, Any]:
    """A few keys stay on one line."""
    texts = {key: Lines(value) for key, value in keys.items() if isinstance(value, str) and "\n" in value}
    return Block({**keys, **texts}) if texts or len(keys) > 4 else dict(keys)


def outline_comparison(recipe: Block, arms: Arms, settings: Settings) -> Block:
    """Return the recipe's spec with these arms as its methods, and without the steps that nothing reads any more."""
    long = cure.ANCHORS[settings.tier].long
    prompts = {"shipped": long.shipped, "limit": GENERAL_ROWS}
    answering = cure.outline_answering(settings, long) | {"from": "general_requests"}
    general = Block(
        sources=Block(general_requests=prompts),
        graph=Block({GENERAL_ANSWERS: Entry(answering, "the base answers them")}),
    )
    reason = "The run ends with a table of these differences, each corrected for their number."
    report = Block(baseline=BASELINE, comparisons=Entry(arms.comparisons, reason))
    failed = Entry({"failed": 1.0}, "a row whose rewrite fails keeps its answer, and the report counts it")
    outline = merge_blocks(recipe, general, Block(graph=arms.graph, report=report))
    outline |= {"limits": failed} if arms.graph else {}
    outline |= {"rewriters": arms.rewriters} if arms.rewriters else {}
    models = _value(outline["models"])
    for name in arms.rewriters:
        models[name] = Entry({"from": name, **_value(models["self"])}, "it runs as its control does")
    train, evaluate = _value(outline["train"]), _value(outline["evaluate"])
    train["methods"] = arms.methods
    del train["select"]
    if settings.tier == "cpu":
        evaluate["skill_items"] = Entry("few", "all takes four times as long")
    return _without_unread(outline)


def outline_curves(rows: Rows, settings: Settings) -> Block:
    """Return the grid of `--curves`. Its first stop is where plain SFT could end at the earliest."""
    least, most = choose_epochs(rows, rows.count_in("train"), settings.batch_size)
    first = round(min(0.25, least / most), 3)
    tune = Block(
        rate_multiple=Entry(RATE_MULTIPLES, "of the measured learning rate; one training run each"),
        stop_after=Entry([first, round(3 * first, 3), 1], "shares of the budget of steps; at 1 a run ends by itself"),
    )
    rule = {"keep": "general", "within": 0.02}
    select = Entry(rule, "within two points of a method's best validation score, the setting that retains most skill")
    return Block(train=Block(tune=tune, select=select))


def _without_unread(outline: Block) -> Block:
    graph, train = _value(outline.get("graph", {})), _value(outline["train"])
    evaluate = _value(outline["evaluate"])  # the benchmark `reworded` reads the step of that name
    readers = [train["methods"], outline.get("rewriters", {}), evaluate.get("own", {}), evaluate["domain"]]
    read = [train["data"], *(text for reader in readers for text in _list_texts(reader))]
    for name in read:
        read += [each for each in _list_texts(_value(graph.get(name, {})).get("from")) if each not in read]
    for key in ("graph", "sources"):
        kept = Block({name: each for name, each in _value(outline.pop(key, {})).items() if name in read})
        outline |= {key: kept} if kept else {}
    return outline


def _list_texts(value: Any) -> Iterator[str]:
    if isinstance(value := _value(value), str):
        yield value
    elif isinstance(value, Mapping | list | tuple):
        for each in value.values() if isinstance(value, Mapping) else value:
            yield from _list_texts(each)


def _value(entry: Any) -> Any:
    return entry.value if isinstance(entry, Entry) else entry
