"""`refinery chat`: type a message, and read the answers of a run's models side by side."""

import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Annotated

import typer
from rich.console import Console
from rich.text import Text

from evals.compare.delivery import explain_withholding
from evals.compare.items import BASE
from evals.harness.models import Weights
from evals.serving.conversation import Answer, Conversation
from refinery.cli.eval import named
from refinery.cli.printing import console, echo, table
from refinery.cli.progress import spinner
from refinery.errors import UserError
from refinery.models import weights
from refinery.models.files.asking import describe_asking
from refinery.models.files.modelfile import read_system
from refinery.models.files.reference import ModelRef
from refinery.models.local.devices import using_device
from refinery.pipeline.stored_spec import spec_of
from refinery.spec.sections import EvaluateSpec
from refinery.spec.spec import Spec
from refinery.store.runs import RUNS
from refinery.store.store import ELSEWHERE, Store
from reports.gather.models import read_verdicts
from trainers.named_paths import CHOSEN, read_delivered

NARROWEST = 24
"""Columns of the terminal that an answer needs beside the others; with fewer, answers follow each other."""


@dataclass(frozen=True)
class Lineup:
    """The models that answer, and how they were trained to be asked."""

    paths: dict[str, str]
    """By the name over each column."""
    base: str = ""
    system: str = ""
    notes: list[str] = field(default_factory=list)
    family: ModelRef = field(default_factory=lambda: ModelRef(""))
    """How all of them are loaded."""
    settings: EvaluateSpec = field(default_factory=EvaluateSpec)
    device: str = "auto"


def chat(
    models: Annotated[
        list[str],
        typer.Argument(
            metavar="RUN|[NAME=]WEIGHTS...",
            help="A run's folder, name or spec; or folders or hub ids of weights or adapters, or GGUF files.",
            show_default=False,
        ),
    ],
    base: Annotated[
        str,
        typer.Option("--base", help="The model that WEIGHTS were trained from. It answers too.", show_default=False),
    ] = "",
    system: Annotated[
        str | None, typer.Option("--system", help="The system prompt; '' for none. Default: that of training.")
    ] = None,
    message: Annotated[
        list[str], typer.Option("--message", "-m", help="Send this, and read no input. Repeatable.")
    ] = [],  # noqa: B006
    max_tokens: Annotated[int, typer.Option("--max-tokens", min=1, help="Token limit of an answer.")] = 512,
) -> None:
    is_run = len(models) == 1 and _names_run(Path(models[0]).expanduser())
    if is_run and base:
        raise UserError(f"{models[0]} is a run, which knows its base; leave out --base")
    lineup = line_up_run(spec_of(Path(models[0]).expanduser())) if is_run else line_up_weights(models, base)
    with using_device(lineup.device):
        references = {name: lineup.family.at(path) for name, path in lineup.paths.items()}
        opened = {name: Weights(model, lineup.settings, lineup.base or None) for name, model in references.items()}
        conversation = Conversation(opened, lineup.system if system is None else system, max_tokens)
        notes = [f"system prompt: {conversation.system}"] * bool(conversation.system) + lineup.notes
        notes += (
            [] if conversation.all_fit else ["note: the models do not fit together; each is loaded for each message"]
        )
        for note in notes:
            echo(note, err=True)
        _converse(conversation, message)


def _names_run(path: Path) -> bool:
    if path.suffix in (".yaml", ".yml", ".json", ".duckdb") and not path.is_dir():
        return True
    folder = path if path.exists() else RUNS / path
    return any(folder.glob("*.duckdb")) and not weights.weight_files(folder)


def line_up_run(spec: Spec) -> Lineup:
    """The base, the weights that the run was given, plain SFT and the chosen model. Without a choice, every method."""
    if not spec.store_path.exists():
        raise UserError(f"{spec.name} has not run yet; run `{spec.command('run')}` first")
    store = Store(spec.store_path, read_only=True)
    rows = [
        row for row in store.checkpoints() if row["role"] == "final" and row["status"] == "complete" and row["path"]
    ]
    if spec.matrix:
        raise UserError(f"{spec.name} has a matrix; name the folders under {spec.store_path.parent / 'models'} to ask")
    if not rows:
        raise UserError(f"{spec.name} has no trained model yet; run `{spec.command('run')}` first")
    delivered, point = spec.point_folder / CHOSEN, spec.points[0]
    chosen = next((row["checkpoint"] for row in store.choices(point.id) if row["chosen"]), "")
    if spec.train and explain_withholding(store, spec, read_verdicts(store, spec)):
        chosen = ""
    plain = [row for row in rows if row["method"] == "sft"]
    control = min(plain, key=lambda row: (_trains_on(spec, row["name"]) != "source", row["seed"]), default=None)
    base = str(weights.folder(spec.model, spec.revision, fetch=True))
    paths, notes = {BASE: base}, describe_asking(spec.source)
    for row in sorted(rows, key=lambda row: (row["fingerprint"] == chosen, row["method"] != ELSEWHERE, row["seed"])):
        if row["fingerprint"] == chosen:
            is_there = (read_delivered(delivered) or {}).get("fingerprint") == chosen
            name, path = f"{row['name']} (delivered)", str(delivered) if is_there else row["path"]
        elif not chosen or row["method"] == ELSEWHERE or row is control:
            name, path = row["name"], row["path"]
        else:
            continue
        if weights.folder_here(path) is None:
            notes.append(f"note: {name} is left out: its weights are no longer in {path}")
        else:
            paths.setdefault(name, path)
    written = (spec.source and spec.source.system) or ""
    system = read_system(delivered) or ("" if "{{" in written or "{%" in written else written)
    settings = spec.evaluate or EvaluateSpec()
    return Lineup(paths, base, system, notes, spec.model_ref, settings, spec.device)


def _trains_on(spec: Spec, name: str) -> str:
    return spec.train.methods[name].data if spec.train and name in spec.train.methods else ""


def line_up_weights(given: Sequence[str], base: str) -> Lineup:
    """Without `base`, adapters go on the one that they name."""
    paths = {
        f"{name} {seed}" if len(seeds) > 1 else name: path
        for name, seeds in named(given).items()
        for seed, path in enumerate(seeds)
    }
    for path in filter(None, [*paths.values(), base]):
        if wrong := weights.no_weights(path):
            raise UserError(wrong)
    places = {path: weights.folder(path, fetch=True) or Path(path) for path in paths.values()}
    adapters = [place for place in places.values() if weights.is_adapter(place)]
    if adapters and not base:
        base, *others = {weights.trained_on(place) for place in adapters}
        if others or not base or weights.no_weights(base):
            raise UserError(f"{adapters[0]} is an adapter: name the model that it was trained from with --base")
    below = weights.folder(base, fetch=True) if base else None
    for path, place in places.items():
        if wrong := weights.broken(place, below, base):
            raise UserError(f"{path}: {wrong}")
    system = next(filter(None, map(read_system, places.values())), "")
    return Lineup(({"--base" if BASE in paths else BASE: base} if base else {}) | paths, base, system)


def _converse(conversation: Conversation, messages: Sequence[str]) -> None:
    out, is_typed = console(), not messages and sys.stdin.isatty()
    for message in messages or (_read_typed() if is_typed else sys.stdin):
        if (message := message.strip()) == "/quit":
            return
        if not is_typed and message:
            out.print(f"> {message}", style="bold", soft_wrap=True)
        if message == "/new":
            conversation.clear()
        elif message:
            try:
                with spinner("answering"):
                    answers = conversation.ask(message)
            except KeyboardInterrupt:
                if not is_typed:
                    raise
                continue
            _print_answers(out, answers)


def _read_typed() -> Iterator[str]:
    with suppress(ImportError):
        import readline  # noqa: F401  # importing it gives `input` line editing and history
    echo("/new forgets the history; /quit or Ctrl-D ends. A line that ends in \\ goes on.", err=True)
    with suppress(EOFError, KeyboardInterrupt):
        while True:
            message = input("> ")
            while message.endswith("\\"):
                message = f"{message[:-1]}\n{input('  ')}"
            yield message
    echo()


def _print_answers(out: Console, answers: Mapping[str, Answer]) -> None:
    cells = {
        name: Text("\n").join(filter(None, [Text(answer.text), Text(f"[{answer.note}]" * bool(answer.note), "dim")]))
        for name, answer in answers.items()
    }
    groups = [list(cells)] if out.width >= NARROWEST * len(cells) else [[name] for name in cells]
    for names in groups:
        listed = table(*names)
        listed.expand = True
        for column in listed.columns:
            column.ratio = 1
        listed.add_row(*(cells[name] for name in names))
        out.print(listed)
        out.print()
