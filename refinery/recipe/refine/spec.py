"""The spec that `refinery refine` writes: a rewrite, its checks, and no training.

The drafts of a row under the purpose closer:

    a local writer of 1B or more, English   1 under a constraint; then 4 paraphrases, if a short answer stays a copy
    the same, where it cannot search        4 paraphrases and a copy edit; also in another language
    a smaller writer, or a server           2 paraphrases; 3 on a GPU

mend and translate take one greedy text. shorten and an instruction sample two, or three on a GPU.
"""

from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.lab import PROMPTS
from refinery.models.local.devices import find_machine, format_bytes, using_device
from refinery.models.local.entailment import LARGE
from refinery.models.weights import no_weights
from refinery.recipe import sections
from refinery.recipe.aims import solving
from refinery.recipe.describe import describe_example
from refinery.recipe.engine import choose_vllm_context
from refinery.recipe.fit import heed_dtype, read_premises
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.refine.purposes import (
    CLOSER,
    RewritePurpose,
    choose_purpose,
    describe_purpose,
    outline_form_filters,
    outline_prompt,
    outline_wording,
)
from refinery.recipe.rewriting import (
    are_english,
    choose_rewrite_tokens,
    describe_checks,
    find_obstacle,
    outline_check,
    outline_form,
)
from refinery.recipe.rows import Rows, survey_rows
from refinery.recipe.sections import JudgeOptions, ModelOptions
from refinery.recipe.settings import LARGE_WRITER, Settings, choose_settings, load_base, round_up
from refinery.recipe.spec_file import (
    format_command,
    has_other_purpose,
    is_written,
    load_written,
    name_after,
    set_aside,
    write_spec,
)
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.versions import needed_by
from trainers.memory.inference import choose_inference

TRIAL_ROWS = 100
"""A smaller file costs little more than its trial."""
PROMPT_TOKENS = 448
"""Of the instruction and its examples."""
STRICT = {"second_cross_encoder": LARGE}
"""For the free rewrites of a writer that gets enough rows through all the same."""
EXACT = {"cross_encoder": LARGE}
"""For constrained rewrites. The small one overlooks their slips, and doubts many of their right sentences."""


@dataclass(frozen=True)
class LocalWriter:
    settings: Settings
    premises: Block
    """The overrides that the settings were chosen with."""
    is_constrained: bool


def name_spec(rows: str) -> Path:
    """Beside it, NAME.yaml may fine-tune on the same rows."""
    return Path(f"{name_after(rows)}_refine.yaml")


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
) -> Spec:
    """Write the spec, or load the one that the same command wrote."""
    model, target = writer.model or "", name_spec(path)
    writer.check_url("model")
    judge.check_url("judge")
    given = {"model_url": writer.url, **asdict(options), "judge": judge.model, "judge_url": judge.url}
    command = format_command("refine", path, model=model, **given, fuse=fuse or None, purpose=purpose)
    is_new_purpose = has_other_purpose(target, command)
    if not is_new_purpose and is_written(target, command, "move it away"):
        return load_written(target, overrides, log)
    rows = survey_rows(path, options, is_trained_on=True, min_rows=1)
    if (obstacle := find_obstacle(rows)) and rows.kind != "mixed":  # of mixed answers the prose is reworded
        cure = "if they are prose, say so with --answers prose" if rows.purpose == "answers" else "name --answer-column"
        raise UserError(f"{path}: these answers are not reworded, since {obstacle}; {cure}")
    chosen = choose_purpose(purpose, are_english=are_english(rows))
    if fuse and not chosen.lowers_loss:
        raise UserError("--fuse merges each rewrite with its reference, which undoes this --purpose; leave one out")
    writer = writer.find_at_server("model")
    judge = find_judge(judge, writer)
    turns = ["Of a dialogue, only the last answer is reworded."] * rows.has_turns
    solves = chosen is CLOSER and solving.can_solve(rows) and not (fuse or _read_preset(overrides))
    plan = [describe_purpose(chosen), describe_checks(rows, chosen, judge, writer)]
    plan = [f"{solving.describe_solving(rows)}.", *["The judge reads it too."] * bool(judge.model)] if solves else plan
    for line in [
        describe_example(rows),
        *rows.columns.notes,
        *plan,
        *turns,
        *solving.describe_notes(rows, str(target)),
    ]:
        log(line)
    if writer.url:
        local, models = None, Block(models=merge_blocks(writer.outline_entry("self"), judge.outline_entry("judge")))
    else:
        local = fit_writer(model, rows, overrides, target, log, may_search=chosen.lowers_loss and not solves)
        models = merge_blocks(sections.outline_models(model, local.settings, judge), local.premises)
    if solves:
        tier, tokens = local.settings.tier if local else "server", _choose_tokens(rows, chosen, local)
        graph = Block(solving.outline_solving(rows, judge, "source", "faithful", tier=tier, max_tokens=tokens))
    else:
        graph = _outline_steps(rows, chosen, judge, local, _read_preset(overrides), fuse=fuse)
    graph |= solving.outline_stripping(rows, list(graph)[-1])
    steps = Block(graph=graph, limits=Entry({"failed": 0.9}, "a row whose rewrite fails keeps its answer"))
    if is_new_purpose:
        compare = format_command("diff", str(target))
        log(f"the spec of the earlier purpose is now {set_aside(target)}; afterwards `{compare}` compares the rows")
    write_spec(target, command, merge_blocks(Block(name=target.stem), models, _outline_source(rows), steps), path)
    log(f"wrote {target}")
    return load_spec(target, overrides)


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
    may_search: bool,
    least_tokens: int = 0,
) -> LocalWriter:
    if ("/" in model or Path(model).exists()) and (wrong := no_weights(model)):
        raise UserError(f"--model: {wrong}")
    start, premises = read_premises(model, overrides, path)
    with using_device(start.device), needed_by("a local model"):
        from refinery.models.local.kv_cache import can_join
        from refinery.models.local.search import MAX_DISCARDED

        machine, base = heed_dtype(find_machine(), start), load_base(start)
        settings = choose_settings(base, rows, machine, {}, rewrites=True)
        room = min(least_tokens + settings.reasoning_tokens, settings.context // 2) if least_tokens else 0
        settings = replace(settings, rewrite_tokens=max(settings.rewrite_tokens, room))
        can_search = may_search and can_join(base.skeleton) and _read_preset(overrides) in (None, "constrained")
        is_constrained = can_search and _is_strict(settings, rows) and not settings.reasoning_tokens
        written = settings.rewrite_tokens * (1 + MAX_DISCARDED * is_constrained)
        prompts = 1 + is_constrained  # the guide's row is padded to the other's length
        inference = choose_inference(base.skeleton, prompts * (settings.longest_row + PROMPT_TOKENS + written), machine)
        if not inference.batch_size:
            needs = f"it needs about {format_bytes(inference.memory)}, too much for {machine}"
            raise UserError(f"model {model}: {needs}; take a smaller model, or a server's URL")
        settings = replace(settings, inference=inference)
        vllm_context = None if is_constrained else choose_vllm_context(start, base, settings, overrides, log)
        return LocalWriter(replace(settings, vllm_context=vllm_context), premises, is_constrained)


def _read_preset(overrides: Sequence[str]) -> str | None:
    assignments = (map(str.strip, override.partition("=")) for override in reversed(overrides))
    return next((value for key, _, value in assignments if key == "graph.rewritten.preset"), None)


def _is_strict(settings: Settings, rows: Rows) -> bool:
    """The search is tuned for a large writer, and small ones get too few rows past two cross-encoders."""
    return settings.parameters >= LARGE_WRITER and are_english(rows)


def _outline_source(rows: Rows) -> Block:
    source = Block(path=Entry(rows.path, f"{rows.count:,} rows"), **rows.columns.keys)
    if rows.scan.bad:
        source["on_bad_row"] = Entry("drop", f"{rows.scan.bad.total():,} rows have no prompt and answer to refine")
    return Block(source=Block(source, split=Entry({"train": 1.0}, "every row is refined")))


def _outline_drafts(purpose: RewritePurpose, local: LocalWriter | None, preset: str | None) -> dict[str, Any]:
    """`preset`: the one that the user has set, which brings its own prompt."""
    if local and local.is_constrained:
        constrained = Entry("constrained", "it keeps the content words; `faithful` rewords freely")
        return {"preset": constrained, "paraphrases": Entry(4, "for a short answer that would stay a copy")}
    tier = local.settings.tier if local else "server"
    is_large = purpose.lowers_loss and local is not None and local.settings.parameters >= LARGE_WRITER
    drafts = outline_prompt(purpose, 4 if is_large else {"gpu": 3, "lab": 1}.get(tier, 2))
    if preset not in (None, "faithful"):
        del drafts["prompt"]
    drafts |= {"prompt": PROMPTS["rewrite"]} if tier == "lab" else {}
    return drafts | (
        {"copy_edit": Entry(True, "a further text, which keeps the answer's own terms")} if is_large else {}
    )


def _choose_tokens(rows: Rows, purpose: RewritePurpose, local: LocalWriter | None) -> int:
    if local:
        return choose_rewrite_tokens(purpose, local.settings)
    return max(1024, min(4096, round_up(max(len(row.answer) for row in rows.scan.longest) / 2, 256)))


def _outline_steps(
    rows: Rows,
    purpose: RewritePurpose,
    judge: JudgeOptions,
    local: LocalWriter | None,
    preset: str | None,
    *,
    fuse: bool,
) -> Block:
    """`local`: None for a server, which gives no likelihoods."""
    settings = local.settings if local else None
    tier = settings.tier if settings else "server"
    tokens = _choose_tokens(rows, purpose, local)
    is_constrained = local is not None and local.is_constrained
    plain_check = outline_check(rows, judge, purpose, is_lab=tier == "lab", on_trial=None if local else "self")
    plain_check |= EXACT if is_constrained else {}
    is_strict = purpose.lowers_loss and settings is not None and _is_strict(settings, rows)
    check = plain_check | (STRICT if is_strict and not is_constrained else {})
    rewrite = {"op": "rewrite", "from": "source", **_outline_drafts(purpose, local, preset), "only_prose": True}
    rewrite |= {"max_tokens": tokens, **outline_form(rows, purpose)}
    if rows.count > TRIAL_ROWS:
        trial = "If hardly any of 16 rewrites passes, the other rows keep their answers."
        filters = Block(lexical_filter=outline_wording(purpose), faithfulness_filter=plain_check)  # it restores nothing
        rewrite["trial"] = Entry(filters, trial)
    graph = Block(rewritten=Block(rewrite))
    reworded = {"op": "lexical_filter", "from": "rewritten", **outline_wording(purpose)}
    graph["reworded"] = Entry(reworded, "copies teach no new style" * purpose.must_differ)
    for name, step in {} if is_constrained or tier == "lab" else outline_form_filters(purpose).items():
        graph[name] = {"op": step["op"], "from": list(graph)[-1], **step}
    if is_constrained:
        revert = {"op": "revert_edits", "from": "reworded"}
        graph["reverted"] = Entry(revert, "an edit that raises the loss is taken back")
    if is_strict:
        restore = {"op": "restore_sentences", "from": list(graph)[-1], **check}
        graph["restored"] = Entry(restore, "If no rewrite passes, a doubtful sentence gives way to the reference's.")
    keep = {} if purpose.instruction else {"keep": "closest"}  # the closest would be the one that follows it least
    faithful = Block({"op": "faithfulness_filter", "from": list(graph)[-1], **keep, **check})
    graph["faithful"] = Entry(faithful, "Nothing is contradicted, and no fact added or dropped unless `allow` says so.")
    if fuse:
        fusion = {"op": "fuse", "from": "faithful", "preset": "faithful", "verify": check, "max_tokens": tokens}
        fusion |= {"prompt": PROMPTS["fuse"]} if tier == "lab" else {}
        graph["fused"] = Entry(fusion, "If no merged text passes the same check, the rewrite stays.")
    if settings and purpose.lowers_loss:
        pick = {"op": "fuse", "from": list(graph)[-1], "rule": "pick", "among": "reference_and_candidates"}
        graph["likeliest"] = Entry(pick, "The text with the lowest loss under the model, which may be the reference.")
    return graph
