"""The command line: arguments in, text out. A command's module is imported when it is called, so that help is
instant."""

import signal
import sys
from importlib import import_module
from pathlib import Path
from typing import Annotated, Any

import typer
from typer.core import TyperCommand, TyperGroup

from refinery import __version__
from refinery.errors import Bugs, UserError
from refinery.errors.disks import describe_disk_error
from refinery.errors.shadowing import claim_packages
from refinery.errors.terminal import masked_output
from refinery.versions import needed_by

GROUPS = {
    "Commands for every day": {
        "run": "Refine, train, evaluate and report. Takes a spec, or a file of rows with --model. Resumes after any "
        "stop.",
        "refine": "Have a model reword a file's answers, and check each. Writes a spec, runs it, and saves the refined "
        "file in the layout of yours. Trains nothing.",
        "eval": "Check what a tuned model gained and forgot. Evaluates weights from any trainer beside their base, "
        "or a served model beside its weights.",
        "repair": "Restore the general skill of a tuned model. Takes full weights or an adapter from any trainer, and "
        "keeps what they learnt.",
        "chat": "Ask the base and the tuned models side by side. Takes a run, or any folders of weights; each model "
        "keeps its own history.",
        "init": "Write a spec for your rows, or copy a ready one. With --model, the spec fine-tunes that model on your "
        "file.",
        "status": "Show a run's progress, checkpoints and scores.",
        "show": "Print the rows of a step, or a benchmark's answers. Without a step, counts what each step of the last "
        "run kept and dropped; also shows one row's history.",
        "compare": "Compare two models item by item. Gives paired differences, intervals, and lost and gained items. "
        "Refuses scores whose settings differ.",
        "report": "Write the report from stored results. Calls no model and trains nothing; works during a run.",
    },
    "Commands before a run": {
        "validate": "Check a spec for mistakes. Lists all of them with file, line and column, then notes on its steps.",
        "plan": "Show which steps would run, why, and at what cost. Counts requests and tokens; calls no model.",
        "preview": "Send a few rows through every step. Shows each step's output, and stores only the models' replies.",
        "doctor": "Check servers, keys, libraries and disk space. Also chat templates, context lengths and encoders. "
        "Exits with code 2 if a run would fail.",
        "selftest": "Check that training on this GPU agrees with the CPU. Also measures its speed and memory.",
        "diff": "Show how two specs differ, and what would run again. Once both have run, compares their rows; "
        "for one spec, before and after its last edit. Sends no request.",
    },
    "Commands to look closer": {
        "view": "Browse and correct rows in a browser. Takes runs, also while they go on, or two files of rows.",
        "attribute": "Find the training rows that caused forgetting. Shows the most harmful, and writes every row's "
        "influence score to a file.",
        "diagnose": "Measure how the answers of two steps differ. Covers faithfulness, meaning, wording, style and "
        "likelihood; the report includes the results. Given a file of rows, say what is wrong with them; given "
        "two, pair them by question and compare their answers.",
        "label": "Judge the answers of two steps in a blind test. `refinery diagnose` then reports the preferences.",
        "runs": "List past runs, newest first.",
    },
    "Commands for part of a run": {
        "train": "Train every method and seed on the refined rows. Skips complete training runs and retries failed "
        "ones.",
        "retry": "Retry the rows that failed with a temporary error. Later steps then process those rows again.",
    },
    "Commands for other tools": {
        "anchors": "Write anchors for your own trainer. They are a model's answers to general prompts: "
        "for refinery.AnchorCallback, or with --replay as rows to mix into yours.",
        "export": "Write a step's rows as JSONL, Parquet or a dataset. A Hugging Face dataset comes with its card.",
        "card": "Write a checkpoint's model card. It gives gains, losses and data; can push both to a hub.",
        "import": "Import results of lm-eval or inspect_ai into a store.",
        "schema": "Print the JSON Schema of a spec, for editors.",
        "mcp": "Serve specs and results to an assistant over MCP. Starts no run.",
    },
}
"""Heading to command to help. `refinery --help` lists the first sentence, which fits a line of 80 columns."""
COMMANDS = {name: text for group in GROUPS.values() for name, text in group.items()}
"""Name to help."""
MODULES = {"validate": "init", "schema": "init", "train": "run", "retry": "run", "preview": "show", "view": "show"} | {
    "diff": "plan", "doctor": "plan", "runs": "status", "import": "compare", "card": "report",
    "attribute": "diagnose", "repair": "run", "refine": "run", "selftest": "plan", "anchors": "export",
}  # fmt: skip
"""Modules of the commands that share one; any other module is named after its command."""
SETTINGS: dict[str, Any] = {"add_completion": False, "pretty_exceptions_enable": False, "rich_markup_mode": None}


def summarize(name: str) -> str:
    """Return the first sentence of a command's help."""
    return COMMANDS[name].partition(". ")[0].removesuffix(".") + "."


class Grouped(TyperGroup):
    def format_commands(self, ctx: Any, formatter: Any) -> None:
        width = max(map(len, COMMANDS))
        for heading, group in GROUPS.items():
            with formatter.section(heading):
                formatter.write_dl([(name.ljust(width), summarize(name)) for name in group])


def _print_version(wanted: bool) -> None:
    if wanted:
        typer.echo(f"refinery {__version__}")
        raise typer.Exit


def _load_plugins(files: list[Path] | None) -> None:
    for file in files or ():
        from refinery.spec.plugins import load_plugin

        load_plugin(file)


Plugins = Annotated[
    list[Path] | None,
    typer.Option(
        "--plugin",
        metavar="FILE",
        help="Python file with your own operation, method, benchmark or report section. Repeatable.",
        callback=_load_plugins,
        expose_value=False,
    ),
]
Version = Annotated[
    bool, typer.Option("--version", help="Show the version and exit.", callback=_print_version, is_eager=True)
]


def _root_options(version: Version = False, plugin: Plugins = None) -> None:
    """Their callbacks do the work."""


def _shared_options(plugin: Plugins = None) -> None:
    """The options that every command takes."""


def _click_command(function: Any, name: str) -> Any:
    alone = typer.Typer(**SETTINGS)
    alone.command(name, help=COMMANDS[name])(function)
    return typer.main.get_command(alone)


app = typer.Typer(
    name="refinery",
    cls=Grouped,
    callback=_root_options,
    epilog="Start with: refinery run ROWS.jsonl --model MODEL",
    help="Refine fine-tuning data, train on it, and prove what the model gained and what it forgot.",
    no_args_is_help=True,
    **SETTINGS,
)


def command(name: str) -> Any:
    """Load a command: the function of that name in its module."""
    module = import_module(f"refinery.cli.{MODULES.get(name, name)}")
    plain = {"import": "import_", "eval": "evaluate"}.get(name, name)
    loaded = _click_command(getattr(module, plain), name)
    loaded.params += _click_command(_shared_options, name).params
    return loaded


class Later(TyperCommand):
    """Placeholder that loads the real command when it is called."""

    def make_context(self, info_name: str | None, *args: Any, **options: Any) -> Any:
        return command(str(self.name)).make_context(info_name, *args, **options)


for each, text in COMMANDS.items():
    app.command(each, help=text, cls=Later)(lambda: None)


def main() -> None:
    """Entry point. A `UserError`, a missing library, a full disk or an error in a plugin file prints one line and exits
    with code 2; a bug of ours keeps its traceback."""
    claim_packages()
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
            from refinery.spec.plugins import describe_plugin_error

            if not (line := describe_disk_error(error) or describe_plugin_error(error)):
                raise
            typer.echo(f"error: {UserError(line)}", err=True)
            sys.exit(2)
