"""The spec that brings general skill back to weights that were fine-tuned elsewhere."""

from collections.abc import Callable
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from refinery.errors import UserError
from refinery.models import weights
from refinery.models.local.cpu import limit_spinning
from refinery.pipeline.progress import Progress, to_stderr
from refinery.pipeline.run import run
from refinery.recipe import sections
from refinery.recipe.rows import RowOptions, Rows, survey_rows
from refinery.recipe.sections import JudgeOptions
from refinery.recipe.settings import Settings, choose_settings
from refinery.recipe.spec_file import format_command, format_comment, format_entry, is_written, name_after, write_spec
from refinery.spec.load import load_spec
from refinery.spec.spec import Spec
from refinery.store.store import Store

FILE = "repair.yaml"
STEPS, STEPS_ON_CPU = 200, 60
"""Where steps are cheap there are also more general prompts to distil along."""
MAX_HELD = 2000
"""Rows that the tuned model answers; more than the steps would reach."""


def repair(
    tuned: Path | str,
    base: str,
    *,
    rows: Path | str | None = None,
    out: Path | str | None = None,
    progress: Progress | None = None,
    **options: Any,
) -> Store:
    """Bring general skill back to `tuned`, full weights or an adapter that was trained from `base`. Writes the spec,
    the report and the chosen weights (`model`) into `out`, by default runs/TUNED-repaired. With `rows`, the training
    rows or others like them, the domain is held and checked. `options`: those of `refinery.init` on the rows. The same
    call resumes after any stop."""
    progress = progress or Progress()
    return run(write_repair_spec(tuned, base, rows=rows, out=out, log=progress.note, **options), progress=progress)


def write_repair_spec(
    tuned: Path | str,
    base: str,
    *,
    rows: Path | str | None = None,
    out: Path | str | None = None,
    judge: str | None = None,
    judge_url: str | None = None,
    log: Callable[[str], None] = to_stderr,
    **row_options: Any,
) -> Spec:
    """Write the spec of `repair` unless the same call has, and load it."""
    limit_spinning()
    tuned, path = str(tuned), rows and str(Path(rows))
    options = RowOptions(**{name: str(value) for name, value in row_options.items() if value is not None})
    if not path and options != RowOptions():
        raise UserError("--test, --answers and the column options describe rows; name those with --rows")
    folder = Path(out) if out else Path("runs", f"{_name_weights(tuned)}-repaired")
    command = format_command("repair", tuned, base=base, rows=path, **asdict(options), judge=judge, judge_url=judge_url)
    target, grader = folder / FILE, JudgeOptions(judge, judge_url)
    if is_written(target, command, "name another folder with --out"):
        log(f"{target} is there already, and is used as it is")
        return load_spec(target)
    surveyed = replace(survey_rows(path, options), recall_only=False) if path else None  # tuned has seen them all
    grader.check(surveyed)
    teacher = _find_tuned(tuned, base, folder)
    for line in sections.describe_rows(surveyed, grader) if surveyed else ():
        log(line)
    settings = choose_settings(base, surveyed, repairs=True)
    parts = [
        [
            *format_entry("name", name_after(str(folder))),
            *format_entry("store", str(folder / "refinery.duckdb")),
            *sections.model_lines(base, settings, grader, **({"tuned": teacher} if surveyed else {})),
            *format_entry("checkpoints", {"tuned": [tuned]}, "the damaged weights, for comparison"),
        ],
        _data_lines(surveyed, settings),
        _train_lines(tuned, surveyed, settings, grader),
        [*sections.evaluate_lines(surveyed, settings, grader), "report: {baseline: tuned}"],
    ]
    write_spec(target, command, [line for part in parts for line in ("", *part)])
    log(f"wrote {target}")
    return load_spec(target)


def _name_weights(tuned: str) -> str:
    """A trainer's folders are named alike, so these take their parent's name."""
    path = Path(tuned).expanduser().absolute()
    generic = path.name in ("model", "adapter", "final") or path.name.startswith("checkpoint-")
    return name_after(str(path.parent / "_" / ".." if generic else path.with_name(f"{path.name}_")))


def _find_tuned(tuned: str, base: str, out: Path) -> dict[str, str]:
    """Return the tuned weights as an entry of `models`. Raises UserError if they cannot be loaded."""
    if wrong := weights.no_weights(tuned):
        raise UserError(wrong)
    place = weights.folder(tuned, fetch=True)
    assert place is not None
    if wrong := weights.broken(place, weights.folder_here(base), base):
        raise UserError(f"{tuned}: {wrong}")
    if place.resolve() == (out / "model").resolve():
        raise UserError(f"--out {out}: the repaired weights would replace {tuned}; name another folder")
    if (place / "adapter_config.json").is_file():
        return {"adapter": tuned if Path(tuned).expanduser().is_dir() else str(place)}
    base_place = weights.folder(base, fetch=True, weights=False)
    assert base_place is not None
    ours, theirs = (weights.settings_in(each / "config.json") for each in (place, base_place))
    for key in ("hidden_size", "num_hidden_layers"):
        if key in ours and key in theirs and ours[key] != theirs[key]:
            raise UserError(f"{tuned} was not trained from --base {base}: {key} is {ours[key]}, not {theirs[key]}")
    return {"model": tuned}


def _data_lines(rows: Rows | None, settings: Settings) -> list[str]:
    if rows is None:
        source = sections.general_source(settings) | {"split": {"train": 1.0}}
        lines = format_entry("source", source, "Without --rows the domain is neither held nor checked.")
        return [*lines, "graph:", *sections.own_answers_lines(settings, "source")]
    lines = [*sections.source_lines(rows), *sections.general_source_lines(settings), "graph:"]
    lines += sections.own_answers_lines(settings)
    many = rows.count_in("train") > MAX_HELD
    lines += format_entry("some", {"op": "sample", "from": "source", "n": MAX_HELD}, indent=2) if many else []
    held = {"op": "generate", "from": "some" if many else "source", "model": "tuned", "temperature": 0}
    held |= {"max_tokens": settings.answer_tokens, "cut_off": "keep", **sections.keep_reasoning(settings)}
    return lines + format_entry("tuned_answers", held, "The tuned model is the teacher on the rows' prompts.", 2)


def _train_lines(tuned: str, rows: Rows | None, settings: Settings, judge: JudgeOptions) -> list[str]:
    steps = STEPS_ON_CPU if settings.is_slow else STEPS
    lines = ["train:", "  gate: off", *sections.defaults_lines(settings), *format_entry("init", tuned, indent=4)]
    lines += format_entry("max_steps", steps, "more steps bring back more", 4)
    lines += format_entry("epochs", 100, "so that max_steps alone ends the training", 4)
    if rows:
        reason = "KL divergence from the base along its own answers, and cross-entropy on the tuned model's."
        method: dict[str, Any] = {
            "method": "lwf",
            "data": "tuned_answers",
            "prompts": "own_answers",
            "answers": "stored",
        }
        method |= {"kl_rows": settings.batch_size // 2}
    else:
        reason = "KL divergence from the base along its own answers, and cross-entropy on them."
        method = {"method": "lwf", "data": "own_answers", "prompts": "own_answers", "answers": "stored"}
        method |= {"batch_size": settings.batch_size // 2}
    method |= {"mu": 3, "learning_rate": settings.learning_rate / 2}  # at the full rate the divergence rises again
    lines += ["  methods:", *format_entry("repaired", method, reason, 4)]
    interpolate = {"method": "wise_ft", "data": "source", "coefficient": 0.5}
    lines += format_entry("interpolated", interpolate, "the cheap candidate: half-way back", 4)
    select = {**sections.select_by(rows, judge), "among": ["repaired", "interpolated"], "keep": "general"}
    if rows and select.get("by") != "loss" and rows.count_in("validation"):
        select["within"] = round(min(0.5, max(0.02, 2 / rows.count_in("validation"))), 3)  # one row is noise
    reason = "Of the candidates near the best validation score, the one" if rows else "The candidate"
    reason += " that is best on a quarter of the general items goes to `model`. The final test leaves those items out."
    return [*lines, *format_comment(reason, 2), *format_entry("select", select, indent=2)]
