"""`refinery run DOCUMENTS`: a writer turns them into questions, which are then learnt as knowledge."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from refinery.errors import UserError
from refinery.pipeline.progress import Progress
from refinery.recipe.fit import read_premises
from refinery.recipe.model_options import ModelOptions
from refinery.recipe.refine import documents
from refinery.recipe.rows import MIN_ROWS
from refinery.recipe.sections import JudgeOptions
from refinery.recipe.settings import load_base
from refinery.spec.spec import Spec
from refinery.spec.yaml import path_of
from refinery.versions import needed_by

MIN_WRITER = 3e9
"""Parameters from which a base asks its own questions. People report no usable pairs from models of 1B."""
BARE_TEXT = "--answers documents learns the bare text, which teaches a model little that it can be asked about"


@dataclass(frozen=True)
class Asked:
    """It has `facts` or `pending`."""

    overrides: list[str]
    """Those that are left for training."""
    facts: Path | None = None
    """One row for each pair. Training writes wordings of its own, and holds one out."""
    pending: Spec | None = None
    """The spec of the questions, if they cost requests that were not to be sent."""


def split_overrides(overrides: Sequence[str]) -> tuple[list[str], list[str]]:
    """Return (those for the spec of the questions, where the writer is `self`; those for training)."""
    own = {("source", "passage_words"), *(("graph", step) for step in documents.STEPS)}
    keys = {each: tuple(path_of(each.partition("=")[0])[:2]) for each in overrides}
    asking = [each for each in overrides if keys[each] in (*own, ("models", "writer"), ("models", "judge"))]
    renamed = [each.replace("writer", "self", int(keys[each] == ("models", "writer"))) for each in asking]
    return renamed, [each for each in overrides if keys[each] not in own]


def ask_about_documents(
    path: str,
    model: str,
    writer: ModelOptions,
    judge: JudgeOptions,
    overrides: Sequence[str],
    folder: Path,
    log: Callable[[str], None],
    *,
    dry_run: bool,
) -> Asked:
    asking, training = split_overrides(overrides)
    with needed_by("choosing settings"):  # a wrong --model is found before the writer is paid
        base = load_base(read_premises(model, training, documents.name_questions(path, folder))[0])
    if not writer.model and base.skeleton.num_parameters() < MIN_WRITER:
        problem = f"{model} is too small to write questions on documents"
        raise UserError(f"{path}: {problem}; name a model of 3B or more, or a server's URL, with --writer; {BARE_TEXT}")
    writer.check_url("writer")
    judge.check_url("judge")
    asker = writer.find_at_server("writer") if writer.model else ModelOptions(model)
    target, facts = (documents.choose_questions_file(path, None, folder, name) for name in ("questions", "facts"))
    spec = documents.write_questions_spec(path, asker, judge, asking, log, folder)
    forecast, lines = documents.forecast_questions(spec)
    for line in lines:
        log(line.replace("models.self.", "models.writer."))
    if dry_run and forecast:
        return Asked(asking, pending=spec)
    written = documents.write_questions(spec, target, Progress(log))
    for line in documents.describe_questions(written):
        log(line)
    unreached = sum(gap.is_whole_passage for gap in written.gaps)
    if len(written.pairs) < MIN_ROWS or unreached > written.passages / 2:
        problem = f"the writer delivered under {MIN_ROWS} pairs, or reached under half of the passages"
        raise UserError(f"{path}: {problem}; name a stronger one with --writer; {BARE_TEXT}")
    documents.save_pairs(written.pairs, facts)
    return Asked(training, facts)
