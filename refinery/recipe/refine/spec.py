"""The spec that `refinery refine` writes: a rewrite, its checks, and no training."""

import os
from collections.abc import Callable, Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.lab import PROMPTS
from refinery.models.local.devices import find_machine, format_bytes, using_device
from refinery.models.local.entailment import LARGE
from refinery.models.weights import no_weights
from refinery.plan.doctor_models import list_served_models
from refinery.recipe import sections
from refinery.recipe.describe import describe_example
from refinery.recipe.engine import choose_vllm_context
from refinery.recipe.fit import read_premises
from refinery.recipe.options import RowOptions
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.rewriting import are_english, find_obstacle, outline_check
from refinery.recipe.rows import Rows, survey_rows
from refinery.recipe.sections import JudgeOptions, ModelOptions
from refinery.recipe.settings import LARGE_WRITER, Settings, choose_settings, load_base, round_up
from refinery.recipe.spec_file import format_command, is_written, load_written, name_after, write_spec
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.versions import needed_by
from trainers.memory.inference import choose_inference

TRIAL_ROWS = 100
"""A smaller file costs little more than its trial."""
PROMPT_TOKENS = 448
"""Of the instruction and its examples."""
NO_COPIES = {"mere_copies": True}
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
) -> Spec:
    """Write the spec, or load the one that the same command wrote."""
    model, target = writer.model or "", name_spec(path)
    is_url = model.startswith(("http://", "https://"))
    if is_url and writer.url:
        raise UserError("--model is a URL, and so is --model-url; give --model the model's name at that server")
    ModelOptions(model, model if is_url else writer.url).check_url("model")
    judge.check_url("judge")
    given = {"model_url": writer.url, **asdict(options), "judge": judge.model, "judge_url": judge.url}
    command = format_command("refine", path, model=model, **given, fuse=fuse or None)
    if is_written(target, command, "move it away"):
        return load_written(target, overrides, log)
    rows = survey_rows(path, options, is_trained_on=True, min_rows=1)
    if (obstacle := find_obstacle(rows)) and rows.kind != "mixed":  # of mixed answers the prose is reworded
        cure = "if they are prose, say so with --answers prose" if rows.purpose == "answers" else "name --answer-column"
        raise UserError(f"{path}: these answers are not reworded, since {obstacle}; {cure}")
    for line in [describe_example(rows), *rows.columns.notes, *_describe_checks(rows, judge)]:
        log(line)
    writer = ModelOptions(_find_served_model(model), model) if is_url else writer
    if writer.url:
        local, models = None, Block(models=merge_blocks(writer.outline_entry("self"), judge.outline_entry("judge")))
    else:
        local = _fit_writer(model, rows, overrides, target, log)
        models = merge_blocks(sections.outline_models(model, local.settings, judge), local.premises)
    outline = merge_blocks(
        Block(name=target.stem), models, _outline_source(rows), _outline_steps(rows, judge, local, fuse)
    )
    write_spec(target, command, outline, path)
    log(f"wrote {target}")
    return load_spec(target, overrides)


def _describe_checks(rows: Rows, judge: JudgeOptions) -> list[str]:
    if are_english(rows):
        check = "rules, then by entailment" + ", or by the judge if it is long" * bool(judge.model)
    else:
        check = "rules, then by the judge" if judge.model else "rules alone, since entailment reads only English"
    turns = ["Of a dialogue, only the last answer is reworded."] * rows.has_turns
    return [f"Each rewrite is checked by {check}; a row whose rewrite fails keeps its answer.", *turns]


def _find_served_model(url: str) -> str:
    cure = f"name the model: --model NAME --model-url {url}"
    try:
        names = [str(each.get("id")) for each in list_served_models(url, os.environ.get("OPENAI_API_KEY", ""))]
    except (OSError, ValueError) as error:
        problem = f"lists no models ({getattr(error, 'reason', error)})"
        raise UserError(f"--model {url}: {problem}; start the server, give its URL up to /v1, or {cure}") from None
    if len(names) != 1:
        raise UserError(f"--model {url}: it has {len(names)} models ({', '.join(names[:5]) or 'none'}); {cure}")
    return names[0]


def _fit_writer(
    model: str, rows: Rows, overrides: Sequence[str], path: Path, log: Callable[[str], None]
) -> LocalWriter:
    if ("/" in model or Path(model).exists()) and (wrong := no_weights(model)):
        raise UserError(f"--model: {wrong}")
    start, premises = read_premises(model, overrides, path)
    with using_device(start.device), needed_by("a local model"):
        from refinery.models.local.kv_cache import can_join
        from refinery.models.local.search import MAX_DISCARDED

        machine, base = find_machine(), load_base(start)
        settings = choose_settings(base, rows, machine, {}, rewrites=True)
        can_search = can_join(base.skeleton) and not any(map(_names_other_preset, overrides))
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


def _names_other_preset(override: str) -> bool:
    key, _, value = map(str.strip, override.partition("="))
    return key == "graph.rewritten.preset" and value != "constrained"


def _is_strict(settings: Settings, rows: Rows) -> bool:
    """The search is tuned for a large writer, and small ones get too few rows past two cross-encoders."""
    return settings.parameters >= LARGE_WRITER and are_english(rows)


def _outline_source(rows: Rows) -> Block:
    source = Block(path=Entry(rows.path, f"{rows.count:,} rows"), **rows.columns.keys)
    if rows.scan.bad:
        source["on_bad_row"] = Entry("drop", f"{rows.scan.bad.total():,} rows have no prompt and answer to refine")
    return Block(source=Block(source, split=Entry({"train": 1.0}, "every row is refined")))


def _outline_drafts(local: LocalWriter | None) -> dict[str, Any]:
    if local and local.is_constrained:
        preset = Entry("constrained", "it keeps the content words; `faithful` rewords freely")
        return {"preset": preset, "paraphrases": Entry(4, "for a short answer that would stay a copy")}
    is_large = local is not None and local.settings.parameters >= LARGE_WRITER
    samples = 4 if is_large else {"gpu": 3, "lab": 1}.get(local.settings.tier if local else "server", 2)
    copy_edit = {"copy_edit": Entry(True, "a further text, which keeps the answer's own terms")} if is_large else {}
    return {"preset": "faithful", "samples": Entry(samples, "more give a row more chances to pass"), **copy_edit}


def _outline_steps(rows: Rows, judge: JudgeOptions, local: LocalWriter | None, fuse: bool) -> Block:
    """`local`: None for a server, which gives no likelihoods."""
    settings = local.settings if local else None
    tier = settings.tier if settings else "server"
    longest = max(len(row.answer) for row in rows.scan.longest)
    tokens = settings.rewrite_tokens if settings else max(1024, min(4096, round_up(longest / 2, 256)))
    is_constrained = local is not None and local.is_constrained
    plain_check = outline_check(rows, judge, is_lab=tier == "lab") | (EXACT if is_constrained else {})
    is_strict = settings is not None and _is_strict(settings, rows)
    check = plain_check | (STRICT if is_strict and not is_constrained else {})
    rewrite: dict[str, Any] = {"op": "rewrite", "from": "source", **_outline_drafts(local), "only_prose": True}
    rewrite |= {"max_tokens": tokens} | ({"prompt": PROMPTS["rewrite"]} if tier == "lab" else {})
    if rows.count > TRIAL_ROWS:
        trial = "If hardly any of 16 rewrites passes, the other rows keep their answers."
        filters = {"lexical_filter": NO_COPIES, "faithfulness_filter": plain_check}  # a trial restores no sentence
        rewrite["trial"] = Entry(filters, trial)
    graph = Block(rewritten=Block(rewrite))
    reworded = {"op": "lexical_filter", "from": "rewritten", **NO_COPIES}
    graph["reworded"] = Entry(reworded, "they teach no new style")
    if is_constrained:
        revert = {"op": "revert_edits", "from": "reworded"}
        graph["reverted"] = Entry(revert, "an edit that raises the loss is taken back")
    if is_strict:
        restore = {"op": "restore_sentences", "from": list(graph)[-1], **check}
        graph["restored"] = Entry(restore, "If no rewrite passes, a doubtful sentence gives way to the reference's.")
    faithful = {"op": "faithfulness_filter", "from": list(graph)[-1], "keep": "closest", **check}
    graph["faithful"] = Entry(faithful, "it says what its reference says")
    if fuse:
        fusion = {"op": "fuse", "from": "faithful", "preset": "faithful", "verify": check, "max_tokens": tokens}
        fusion |= {"prompt": PROMPTS["fuse"]} if tier == "lab" else {}
        graph["fused"] = Entry(fusion, "If no merged text passes the same check, the rewrite stays.")
    if settings:
        pick = {"op": "fuse", "from": list(graph)[-1], "rule": "pick", "among": "reference_and_candidates"}
        graph["likeliest"] = Entry(pick, "The text with the lowest loss under the model, which may be the reference.")
    return Block(graph=graph, limits=Entry({"failed": 0.9}, "a row whose rewrite fails keeps its answer"))
