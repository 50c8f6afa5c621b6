"""The spec that `refinery refine` writes: a rewrite, its checks, and no training.

The drafts of a row under the purpose closer:

    a local writer of 1B or more    4 paraphrases and a copy edit
    a smaller writer, or a server   2 paraphrases; 3 on a GPU

mend and translate take one greedy text. shorten and an instruction sample two, or three on a GPU.
"""

from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from refinery.data.formats.decisions import name_decisions
from refinery.errors import UserError
from refinery.lab import PROMPTS
from refinery.models.local.devices import find_machine, format_bytes, using_device
from refinery.models.weights import no_weights
from refinery.ops._rewrite_presets import ABOUT_AN_ANSWER, ABOUT_ANY_TURN
from refinery.recipe import sections
from refinery.recipe.aims import solving
from refinery.recipe.describe import describe_example
from refinery.recipe.engine import choose_vllm_context
from refinery.recipe.fit import heed_dtype, read_premises
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.refine.graph import (
    FIRST_STEP,
    LAST_STEP,
    TURNS_STEP,
    RowTexts,
    Writer,
    asks_for_solutions,
    outline_check,
    outline_joining,
    outline_rewording,
    outline_solving,
    outline_splitting,
)
from refinery.recipe.refine.purposes import (
    SAME,
    RewritePurpose,
    choose_purpose,
    describe_purpose,
)
from refinery.recipe.rewriting import (
    choose_rewrite_tokens,
    describe_checks,
    find_obstacle,
)
from refinery.recipe.rows import Rows, survey_rows
from refinery.recipe.sections import JudgeOptions
from refinery.recipe.settings import LARGE_WRITER, Settings, choose_settings, load_base
from refinery.recipe.spec_file import (
    format_command,
    has_other_purpose,
    is_written,
    load_written,
    name_after,
    read_command,
    set_aside,
    write_spec,
)
from refinery.records import SOURCE, Example
from refinery.spec.auto.training import round_up
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.spec.yaml import parse
from refinery.versions import needed_by
from trainers.memory.inference import choose_inference

PROMPT_TOKENS = 448
"""Of the instruction and its examples."""


@dataclass(frozen=True)
class LocalWriter:
    settings: Settings
    premises: Block
    """The overrides that the settings were chosen with."""


def name_rows(rows: str) -> str:
    """Return the name of a file's spec and refined file; with its folder's, if a namesake was refined here first."""
    name, path = name_after(rows), Path(rows).expanduser().resolve()
    others = [Path(each).expanduser() for each in read_command(Path(f"{name}_refine.yaml"))[2:3]]
    if any(other.exists() and other.resolve().parent != path.parent for other in others):
        return f"{name_after(str(path.parent))[:12]}_{name}"
    return name


def name_spec(rows: str) -> Path:
    """Beside it, NAME.yaml may fine-tune on the same rows."""
    return Path(f"{name_rows(rows)}_refine.yaml")


def write_refining_spec(
    path: str,
    writer: ModelOptions,
    judge: JudgeOptions,
    options: RowOptions,
    overrides: Sequence[str],
    *,
    fuse: bool,
    log: Callable[[str], None],
    purpose: str | None = None,
    texts: RowTexts = "answers",
) -> Spec:
    """Write the spec, or load the one that the same command wrote."""
    model, target = writer.model or "", name_spec(path)
    writer.check_url("model")
    judge.check_url("judge")
    given = {"model_url": writer.url, **asdict(options), "judge": judge.model, "judge_url": judge.url}
    scope = {"last_answer": texts == "last" or None, "whole_row": texts == "all" or None}
    command = format_command("refine", path, model=model, **given, fuse=fuse or None, purpose=purpose, **scope)
    is_new_purpose = has_other_purpose(target, command)
    if not is_new_purpose and is_written(target, command, "move it away"):
        return load_written(target, overrides, log)
    rows = survey_rows(path, options, is_trained_on=True, min_rows=1)
    if (obstacle := find_obstacle(rows)) and rows.kind != "mixed":  # of mixed answers the prose is reworded
        cure = "if they are prose, say so with --answers prose" if rows.purpose == "answers" else "name --answer-column"
        raise UserError(f"{path}: these answers are not reworded, since {obstacle}; {cure}")
    chosen = choose_purpose(purpose, are_english=rows.is_english)
    if fuse and not chosen.lowers_loss:
        raise UserError("--fuse merges each rewrite with its reference, which undoes this --purpose; leave one out")
    if texts == "all":
        chosen = _for_whole_rows(chosen)
    is_split = texts == "all" or (texts == "answers" and rows.has_turns)
    writer = writer.find_at_server("model")
    judge = find_judge(judge, writer)
    if chosen.instruction and not (judge.model or writer.url or _read_key(overrides, LAST_STEP, "unchecked")):
        cure = f"name one with --judge, or accept unchecked texts with --set graph.{LAST_STEP}.unchecked=pass"
        raise UserError(f"--purpose: only a judge can tell whether the instruction was followed; {cure}")
    solves = asks_for_solutions(rows, chosen) and not (fuse or _read_key(overrides, FIRST_STEP, "preset"))
    plan = [describe_purpose(chosen), describe_checks(chosen, judge, writer)]
    if solves:
        plan = [f"{solving.describe_solving(rows)}.", solving.describe_guiding(judge, writer)]
    for line in [
        describe_example(rows),
        *rows.columns.notes,
        *plan,
        *_describe_texts(rows, chosen, texts),
        *solving.describe_notes(rows, str(target)),
    ]:
        log(line)
    longest = max(len(text) for row in rows.scan.longest for text in _list_texts(row, texts))
    if writer.url:
        local, models = None, Block(models=merge_blocks(writer.outline_entry("self"), judge.outline_entry("judge")))
    else:
        least_tokens = round_up(longest / 3, 32) if texts == "all" else 0  # the usual limit is the answers'
        local = fit_writer(model, rows, overrides, target, log, least_tokens=least_tokens)
        models = merge_blocks(sections.outline_models(model, local.settings, judge), local.premises)
    drafting = describe_writer(rows, chosen, local, longest)
    graph, data = (outline_splitting(texts), TURNS_STEP) if is_split else (Block(), SOURCE)
    if solves:
        graph |= outline_solving(judge, drafting, data)
    else:
        graph |= outline_rewording(rows, chosen, judge, drafting, data, is_trained_on=False)
        graph |= _outline_fusion(chosen, judge, drafting, fuse=fuse)
    if is_split:
        graph |= outline_joining(list(graph)[-1])
    graph |= solving.outline_stripping(rows, list(graph)[-1])
    steps = Block(graph=graph, limits=Entry({"failed": 0.9}, "a row whose rewrite fails keeps its answer"))
    if is_new_purpose:
        compare = format_command("diff", str(target))
        was_translated = any(word.startswith("translate") for word in read_command(target))
        earlier = set_aside(target)
        log(f"the spec of the earlier purpose is now {earlier}; afterwards `{compare}` compares the rows")
        if (was_translated or chosen.language != SAME) and name_decisions(target).exists():
            moved = name_decisions(target).rename(name_decisions(earlier))
            log(f"its decisions are on texts in another language, and go with it: {moved}")
    write_spec(target, command, merge_blocks(Block(name=target.stem), models, _outline_source(rows), steps), path)
    log(f"wrote {target}")
    return load_spec(target, overrides)


def _for_whole_rows(purpose: RewritePurpose) -> RewritePurpose:
    if purpose.language == SAME or not purpose.prompt:
        raise UserError("--whole-row translates the questions too; add --purpose translate:LANGUAGE, or leave it out")
    return replace(purpose, prompt=purpose.prompt.replace(ABOUT_AN_ANSWER, ABOUT_ANY_TURN))


def _describe_texts(rows: Rows, purpose: RewritePurpose, texts: RowTexts) -> list[str]:
    if texts == "all":
        return ["The questions and the system prompt are translated too. If one text of a row fails, the row stays."]
    lines = []
    if rows.has_turns and texts == "last":
        lines.append("Of a dialogue, only the last answer is rewritten.")
    elif rows.has_turns:
        lines.append(
            f"All {rows.scan.answers:,} answers of the dialogues are rewritten (--last-answer: only the last)."
        )
    if purpose.language != SAME:
        lines.append("The questions are not translated (--whole-row: they are, and the system prompt).")
    return lines


def _list_texts(row: Example, texts: RowTexts) -> list[str]:
    roles = {"last": (), "answers": ("assistant",), "all": ("assistant", "user", "system")}[texts]
    return [row.answer, *(turn["content"] for turn in row.prompt if turn["role"] in roles)]


def find_judge(judge: JudgeOptions, writer: ModelOptions) -> JudgeOptions:
    """The writer's own name means the writer, wherever that runs."""
    return (
        replace(judge, url=writer.url)
        if judge.model == writer.model and not judge.url
        else judge.find_at_server("judge")
    )


def fit_writer(
    model: str,
    rows: Rows,
    overrides: Sequence[str],
    path: Path,
    log: Callable[[str], None],
    *,
    least_tokens: int = 0,
) -> LocalWriter:
    if ("/" in model or Path(model).exists()) and (wrong := no_weights(model)):
        raise UserError(f"--model: {wrong}")
    start, premises = read_premises(model, overrides, path)
    with using_device(start.device), needed_by("a local model"):
        machine, base = heed_dtype(find_machine(), start), load_base(start)
        settings = choose_settings(base, rows, machine, {}, rewrites=True)
        room = min(least_tokens + settings.reasoning_tokens, settings.context // 2) if least_tokens else 0
        settings = replace(settings, rewrite_tokens=max(settings.rewrite_tokens, room))
        tokens = settings.longest_row + PROMPT_TOKENS + settings.rewrite_tokens
        inference = choose_inference(base.skeleton, tokens, machine)
        if not inference.batch_size:
            needs = f"it needs about {format_bytes(inference.memory)}, too much for {machine}"
            raise UserError(f"model {model}: {needs}; take a smaller model, or a server's URL")
        settings = replace(settings, inference=inference)
        vllm_context = choose_vllm_context(start, base, settings, overrides, log)
        return LocalWriter(replace(settings, vllm_context=vllm_context), premises)


def _read_key(overrides: Sequence[str], step: str, key: str) -> str | None:
    """Some steps depend on a key of another, so the user's value is needed before there is a spec."""
    return parse(f"graph: {{{step}: {{{key}: null}}}}", "--set", overrides).data["graph"][step].get(key)


def _outline_source(rows: Rows) -> Block:
    source = Block(path=Entry(rows.path, f"{rows.count:,} rows"), **rows.columns.keys)
    if rows.scan.bad:
        source["on_bad_row"] = Entry("drop", f"{rows.scan.bad.total():,} rows have no prompt and answer to refine")
    return Block(source=Block(source, split=Entry({"train": 1.0}, "every row is refined")))


def describe_writer(rows: Rows, purpose: RewritePurpose, local: LocalWriter | None, longest: int) -> Writer:
    """`local`: None for a server. `longest`: characters of the longest text to rewrite."""
    if local is None:
        return Writer(
            tier="server", is_served=True, samples=2, max_tokens=max(1024, min(4096, round_up(longest / 2, 256)))
        )
    settings = local.settings
    is_large = purpose.lowers_loss and settings.parameters >= LARGE_WRITER
    return Writer(
        tier=settings.tier,
        is_served=False,
        samples=4 if is_large else {"gpu": 3, "lab": 1}.get(settings.tier, 2),
        max_tokens=choose_rewrite_tokens(purpose, settings),
        is_large=is_large,
        is_strict=is_large and rows.is_english,
    )


def _outline_fusion(purpose: RewritePurpose, judge: JudgeOptions, writer: Writer, *, fuse: bool) -> Block:
    """The steps after the check. A server gives no likelihoods to pick by."""
    graph, last = Block(), LAST_STEP
    if fuse:
        verify = outline_check(judge, purpose, writer)
        fusion = {"op": "fuse", "from": last, "verify": verify, "max_tokens": writer.max_tokens}
        if writer.tier == "lab":
            fusion |= {"preset": "faithful", "prompt": PROMPTS["fuse"]}
        graph["fused"] = Entry(fusion, "If no merged text passes the same check, the rewrite stays.")
        last = "fused"
    if purpose.lowers_loss and not writer.is_served:
        pick = {"op": "fuse", "from": last, "rule": "pick", "among": "reference_and_candidates"}
        graph["likeliest"] = Entry(pick, "The text with the lowest loss under the model, which may be the reference.")
    return graph
