"""The command line: arguments in, text out. A command's module is imported when it is called, so that help is
instant."""

import signal
import sys
from importlib import import_module
from typing import Any

import typer
from typer.core import TyperCommand

from refinery import old_names
from refinery.errors import Bugs, UserError
from refinery.errors.disks import describe_disk_error
from refinery.errors.terminal import masked_output
from refinery.versions import needed_by

COMMANDS = {
    "init": "Write a spec: a ready one, or with --model one that fine-tunes that model on your file of rows.",
    "validate": "Check a spec: every mistake at once, with file, line and column; then what its operations have to "
    "say.",
    "run": "Refine, train, evaluate and report: a spec, or with --model a file of rows. Resumes after any stop.",
    "repair": "Bring general skill back to a fine-tuned model or adapter from any trainer, and keep what it learnt.",
    "train": "Train every method and seed on refined rows. What stands is skipped, what failed is tried again.",
    "retry": "Ask again for the rows that failed for a reason that may pass, then redo what later steps made of them.",
    "schema": "Print the JSON Schema of a spec, for editors.",
    "plan": "Show the graph: what stands, what would run and why, how many requests that is and what they may cost.",
    "preview": "Send a few rows through the whole graph and show what each step made of them. Keeps the answers alone.",
    "diff": "Show what differs between two specs, and which steps that makes run again. Asks no model.",
    "doctor": "Check what a run needs: servers, keys, templates, context, encoders, libraries, disk (exit code 2: no).",
    "status": "Show whether a run goes on, what each step made so far, checkpoints and scores.",
    "runs": "List the runs there were, newest first.",
    "show": "Show the last run's funnel, a step's rows, one row's history, or the answers to a benchmark's items.",
    "view": "Open a page over the store: rows, thresholds, items, a map; live while a run goes on. Reads only.",
    "compare": "Compare item by item: paired differences, intervals, lost and gained items; refused where settings "
    "differ.",
    "import": "Bring evaluations made elsewhere into a store: lm-eval result folders, inspect_ai logs.",
    "diagnose": "Measure how two steps' answers differ: meaning, wording, style, naturalness, truth. Kept for the "
    "report.",
    "attribute": "Tell which training rows made a model lose what it lost: the costliest first, and all in a file.",
    "label": "Judge blind which of two steps' answers are better; `refinery diagnose` then tells who preferred what.",
    "export": "Write a step's rows as JSONL, Parquet or a Hugging Face dataset with its card.",
    "card": "Write the model card of a trained checkpoint: gains, losses, data; and push both to a hub.",
    "eval": "Evaluate weights trained elsewhere beside their base, and report what they gained and forgot.",
    "mcp": "Offer specs and their results as tools to an assistant (Model Context Protocol). Starts no run.",
    "report": "Write the report of what stands. Asks no model and trains nothing; works while a run goes on.",
}
"""Name to help."""
MODULES = {"validate": "init", "schema": "init", "train": "run", "retry": "run", "preview": "show", "view": "show"} | {
    "diff": "plan", "doctor": "plan", "runs": "status", "import": "compare", "card": "report",
    "attribute": "diagnose", "repair": "run",
}  # fmt: skip
"""Modules of the commands that share one; any other module is named after its command."""
SETTINGS: dict[str, Any] = {"add_completion": False, "pretty_exceptions_enable": False, "rich_markup_mode": None}

app = typer.Typer(
    name="refinery",
    help="Refine fine-tuning data, train on it, and prove what the model gained and what it forgot.",
    no_args_is_help=True,
    **SETTINGS,
)


def command(name: str) -> Any:
    """Load a command: the function of that name in its module, or NAME_command if the plain name belongs to a released
    function with other parameters."""
    module = import_module(f"refinery.cli.{MODULES.get(name, name)}")
    alone = typer.Typer(**SETTINGS)
    plain = {"import": "import_", "eval": "evaluate"}.get(name, name)
    alone.command(name, help=COMMANDS[name])(vars(module).get(f"{name}_command") or vars(module)[plain])
    return typer.main.get_command(alone)


class Later(TyperCommand):
    """Placeholder that loads the real command when it is called."""

    def make_context(self, info_name: str | None, *args: Any, **options: Any) -> Any:
        return command(str(self.name)).make_context(info_name, *args, **options)


for each, text in COMMANDS.items():
    app.command(each, help=text, cls=Later)(lambda: None)


def main() -> None:
    """Entry point. A `UserError`, a missing library or a full disk prints one line and exits with code 2; a bug keeps
    its traceback."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with masked_output():
        try:
            with needed_by("this"):
                app()
        except UserError as error:
            typer.echo(f"error: {error}", err=True)
            sys.exit(2)
        except Bugs as error:
            typer.echo(f"{error}", err=True)
            sys.exit(1)
        except Exception as error:
            if not (line := describe_disk_error(error)):
                raise
            typer.echo(f"error: {UserError(line)}", err=True)
            sys.exit(2)


old_names.keep(__name__)
