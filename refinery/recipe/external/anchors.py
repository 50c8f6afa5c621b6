"""A model's own answers to general prompts, as a file for other trainers: the recipe's anchors, or rows to replay.

The spec and the answers are kept in `runs/`, so the command resumes.
"""

import itertools
from collections import Counter
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from refinery.anchors.file import Pair, holds_anchors, save_anchors
from refinery.data import export
from refinery.errors import UserError
from refinery.models.local.cpu import limit_spinning
from refinery.models.weights import no_weights
from refinery.pipeline.progress import Progress
from refinery.pipeline.run import run
from refinery.recipe import cure, sections
from refinery.recipe.fit import fit_outline
from refinery.recipe.outline import Block, Entry, merge_blocks
from refinery.recipe.settings import Settings, load_base
from refinery.recipe.spec_file import format_command, name_after, write_spec
from refinery.records import SOURCE, digest
from refinery.spec.auto.anchor_sets import HARMFUL, Anchors, PromptSet
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.store.runs import RUNS
from refinery.store.store import Store
from trainers import data
from trainers.params import DRIFT_TOKENS

ANSWERS, HELD_OUT = "anchors", "held_out_answers"
"""The spec's last steps."""
REPLAY_TOKENS = 512


@dataclass(frozen=True)
class WrittenAnchors:
    path: Path
    count: int
    left_out: Counter[str]
    """Prompts without a row in the file, by reason."""


def write_anchors(
    model: str,
    to: Path | str,
    *,
    replay: bool = False,
    count: int | None = None,
    overrides: Sequence[str] = (),
    progress: Progress | None = None,
) -> WrittenAnchors:
    """Write the answers of `model` to general prompts for another trainer: as token ids for `AnchorCallback`, or with
    `replay` as finished chats to mix into its rows. `count`: of prompts; by default anchored SFT's on this machine. The
    same call resumes after any stop."""
    progress = progress or Progress()
    spec = write_anchors_spec(str(model), Path(to), replay=replay, count=count, overrides=overrides, log=progress.note)
    return export_anchors(spec, run(spec, ["refine"], progress), Path(to), replay=replay)


def write_anchors_spec(
    model: str, to: Path, *, replay: bool, count: int | None, overrides: Sequence[str], log: Callable[[str], None]
) -> Spec:
    """Write the spec that generates the answers unless the same call has, and load it."""
    limit_spinning()
    _check_target(to, replay=replay)
    if count is not None and count < 1:
        raise UserError(f"--count {count}: at least one prompt is needed")
    if ("/" in model or Path(model).exists()) and (wrong := no_weights(model)):
        raise UserError(f"--model: {wrong}")
    command = format_command("anchors", model=model, count=count, replay=replay or None)
    name = f"{name_after(model)}-anchors"
    target = RUNS / name / f"{'replay' if replay else 'anchors'}-{digest([command, *overrides], 6)}.yaml"

    def build(settings: Settings) -> Block:
        models = sections.outline_models(model, settings, sections.JudgeOptions())
        return merge_blocks(Block(name=name), models, _outline_answers(settings, count, replay=replay))

    if not target.exists():
        write_spec(target, command, fit_outline(build, model, None, overrides, target, log=log)[0], None)
    return load_spec(target, overrides)


def _check_target(to: Path, *, replay: bool) -> None:
    """Raise UserError before anything is generated."""
    if not replay and (to.suffix != ".json" or to.is_dir()):
        raise UserError(f"--to {to}: name a .json file for the callback, or add --replay for rows to train on")
    if replay and to.suffix not in export.FORMATS:
        raise UserError(f"--to {to}: rows to replay go to a .jsonl or .parquet file, or to a dataset folder")
    if replay:
        export.check_target(to, export.FORMATS[to.suffix], export.About("", ""))
    if to.is_file() and (replay or not holds_anchors(to)):  # it may be the user's rows, named to be added to
        raise UserError(f"--to {to}: it exists, and would be replaced; delete it, or name another file")


def share_prompts(anchors: Anchors, count: int | None) -> dict[PromptSet, int]:
    """Return how many of each set to take, by default as the recipe. If one runs out, the others make up `count`."""

    def share(scale: int) -> dict[PromptSet, int]:
        return {each: min(each.size, max(1, round(each.share * scale))) for each in anchors.tokens}

    if count is None:
        return share(anchors.least_prompts)
    wanted = min(count, sum(each.size for each in anchors.tokens))
    return next(limits for limits in map(share, itertools.count(wanted)) if sum(limits.values()) >= wanted)


def _outline_answers(settings: Settings, count: int | None, *, replay: bool) -> Block:
    anchors, sources, graph = cure.ANCHORS[settings.tier], Block(), Block()
    if replay:  # a small base complies with many of these, and its whole answers would be trained on
        anchors = replace(anchors, tokens={each: limit for each, limit in anchors.tokens.items() if each != HARMFUL})
    for prompts, limit in share_prompts(anchors, count).items():
        sources[prompts.source] = {"shipped": prompts.shipped, "limit": limit}
        step = cure.outline_answering(settings, prompts) | ({"from": SOURCE} if prompts == anchors.long else {})
        if replay:  # a chat template would close a cut answer, and teach the model to stop there
            step.pop("thinking", None)
            tokens = min(REPLAY_TOKENS + settings.reasoning_tokens, settings.context // 2)
            step |= {"max_tokens": tokens, "cut_off": "drop", **settings.keep_reasoning()}
        graph[prompts.step] = step
    steps, long = list(graph), anchors.long
    graph[ANSWERS] = {"op": "mix", "from": steps} if steps[1:] else graph.pop(steps[0])
    if not replay:
        sources["watched"] = {"shipped": long.shipped}
        rest = {"op": "sql", "from": "watched", "query": f"SELECT * FROM watched OFFSET {long.size}"}
        graph["held_out"] = Entry(rest, "The drift is read on prompts that are never anchors.")
        greedy = {"from": "held_out", "max_tokens": DRIFT_TOKENS, "temperature": 0, "thinking": "keep"}
        graph[HELD_OUT] = cure.outline_answering(settings, long) | greedy
    source = sources.pop(long.source)  # a spec needs one of this name
    return Block(source=source, graph=graph, **({"sources": sources} if sources else {}))


def export_anchors(spec: Spec, store: Store, to: Path, *, replay: bool) -> WrittenAnchors:
    """Write the file from the finished run of `write_anchors_spec`'s spec."""
    steps = {row["name"]: row["fingerprint"] for row in store.last_steps()}
    answering = [name for name, step in spec.graph.items() if step.op == "generate" and name != HELD_OUT]
    outcomes = (outcome for name in answering for _, outcome in store.stream(steps[name]))
    left_out = Counter(outcome.reason for outcome in outcomes if outcome.example is None)
    if replay:
        rows, info = (outcome for _, outcome in store.stream(steps[ANSWERS])), export.about(store, steps[ANSWERS])
        counts = export.export(rows, to, export.FORMATS[to.suffix], info, columns=["messages"])
        return WrittenAnchors(to, sum(counts.values()), left_out)
    tokenizer = load_base(spec).tokenizer

    def tokenise(step: str) -> tuple[list[Pair], Counter[str]]:
        prepared = data.prepare(list(store.examples(step)), tokenizer, max_length=1 << 30)
        return [(row.prompt, row.answer) for row in prepared.rows], prepared.dropped

    anchors, dropped = tokenise(ANSWERS)
    save_anchors(to, spec.model, tokenizer, anchors, tokenise(HELD_OUT)[0])
    return WrittenAnchors(to, len(anchors), left_out + dropped)
