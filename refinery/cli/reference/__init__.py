"""Generate the reference as Markdown, from the models that the loader validates with, the commands and `__all__`.

Every section, operation, method, benchmark, report section and measure, with every parameter's type, default and
meaning, taken from docstrings, the string literals under fields, and the diagnostics' `MEANINGS`. `refinery schema
--markdown` prints it, `make generate` writes it into docs/reference/, a page for each chapter.
"""

import ast
import inspect
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import lru_cache
from types import ModuleType
from typing import Any

from pydantic import BaseModel

from refinery import checks, cli, spec
from refinery.cli.reference.exports import PUBLIC, list_exports
from refinery.diagnostics import AFTER_REFINE, PACKAGE
from refinery.models.settings import Price
from refinery.params import OpParams
from refinery.spec import catalog
from refinery.spec.additions import RECORDS, Method, Operation
from refinery.spec.schema import Described, field_docstrings, literals, type_words, yaml_words
from refinery.spec.sections import OwnBenchmark
from refinery.text.markdown import read_blocks
from refinery.versions import NotInstalled, needed_by

LONG = 60
"""Defaults longer than this many characters are printed below their table."""

PARTS: tuple[tuple[str, type[BaseModel]], ...] = (
    ("the whole file", spec.Spec),
    ("models", spec.ModelSpec),
    ("models: price", Price),
    ("source and sources", spec.SourceSpec),
    ("source: split", spec.SplitSpec),
    ("source: hub", spec.HubSource),
    ("source: sql", spec.SqlSource),
    ("graph", spec.StepSpec),
    ("train", spec.TrainSpec),
    ("train: select", spec.SelectSpec),
    ("train: gate", spec.GateSpec),
    ("train: stages", spec.StageSpec),
    ("train: methods, and rewriters", spec.MethodSpec),
    ("evaluate", spec.EvaluateSpec),
    ("evaluate: own", OwnBenchmark),
    ("report", spec.ReportSpec),
    ("limits", spec.LimitsSpec),
)
"""Heading to model."""

INTRODUCTION = """\
Every key of a spec, every command, and the public Python API. [Writing specs](specs.md) explains how the parts fit
together, and [the glossary](glossary.md) the words. A spec is one YAML file: `refinery init` writes one,
`refinery validate` checks it, and editors complete it from [the JSON Schema](../specs/refinery.schema.json).

A graph's steps read the rows of `source`, of a name under `sources`, or of earlier steps. Each row has a prompt,
`answer` (the reference, which no row operation changes), `response` (what would be trained on, at first the
answer) and `candidates`. A row operation gives every row one outcome: kept, changed, fell_back (the reference is its
response again, and later row operations leave it alone) or dropped. A table operation sees all rows at once and may
also make new ones (created). Every outcome has a reason, "ok" where there is nothing to say, and the scores that
decided; `refinery show` reads them.

A template is sandboxed Jinja over a row: its columns, and `question`, `answer`, `response`, `candidates` and `id`;
operations may add variables of their own. An unknown variable is an error. `${NAME}` in any value is the environment
variable NAME, `${NAME:-value}` has a default; API keys must be given this way.

A default of `auto` is [chosen from the rows](specs.md#defaults); `refinery plan` shows what it becomes."""


MADE = "<!-- Made by `make generate`; what is written here is lost. -->"


def markdown() -> str:
    """The whole reference, the same every time."""
    body = [line for _, heading, blocks in list_chapters() for line in (f"## {heading}", "", *blocks)]
    headings = [line for line in list_headings(body) if re.match(r"#{2,3} ", line)]
    contents = []
    for line in headings:
        marks, _, title = line.partition(" ")
        contents.append(f"{'  ' * (len(marks) - 2)}- [{title}](#{anchor(title)})")
    return join_lines(["# Reference", "", MADE, "", INTRODUCTION, "", *contents, "", *body])


def join_lines(lines: Iterable[str]) -> str:
    return re.sub(r"\n{3,}", "\n\n", "\n".join(lines)).rstrip() + "\n"


def list_chapters() -> Iterator[tuple[str, str, list[str]]]:
    """Yield (page's name, heading, lines)."""
    yield "spec", "Sections of a spec", [line for heading, model in PARTS for line in _section(heading, model)]
    operations = catalog.names(catalog.OPS)
    yield "operations", "Operations", [line for name in operations for line in _choice(catalog.OPS, name)]
    yield "checks", "Rules that compare answers", _rules()
    yield "methods", "Training methods", _methods()
    yield "benchmarks", "Benchmarks", _benchmarks()
    yield "report", "Sections of the report", _report_sections()
    yield "diagnostics", "Diagnostics", _diagnostics()
    yield "commands", "Commands", _commands()
    yield "python", "Python API", _python_api()
    yield "hooks", "Hooks", _hooks()


def list_headings(lines: Iterable[str]) -> list[str]:
    text = "\n".join(lines)
    return [text[start:end].rstrip() for _, start, end in read_blocks(text, "heading")]


# -- chapters ----------------------------------------------------------------------------------------------------------


def _section(heading: str, model: type[BaseModel]) -> list[str]:
    hidden = ("params",) if model in (spec.StepSpec, spec.MethodSpec) else ()
    return [f"### {heading}", "", prose(model.__doc__), "", *_table(_rows(model), hidden), ""]


def _methods() -> list[str]:
    """Parameters that several methods share are described once, before the methods."""
    names = catalog.names(catalog.METHODS)
    bases = [base for name in names for base in _bases(catalog.module(catalog.METHODS, name).Params)]
    shared = [base for base in dict.fromkeys(bases) if bases.count(base) > 1]
    lines = []
    for base in sorted(shared, key=lambda base: len(base.model_fields)):
        told = prose(base.__doc__ if base.__dict__.get("__doc__") else "")
        lines += [
            f"### {base.__name__}",
            "",
            told,
            "",
            *_parameters(base, [b for b in _bases(base) if b in shared]),
            "",
        ]
    return lines + [line for name in names for line in _choice(catalog.METHODS, name, shared)]


def _bases(params: type[BaseModel]) -> list[type[BaseModel]]:
    """The parameter models from which this one inherits."""
    return [cls for cls in params.__mro__[1:] if issubclass(cls, BaseModel) and cls not in (BaseModel, OpParams)]


def _parameters(model: type[BaseModel], bases: Iterable[type[BaseModel]]) -> list[str]:
    """A table of the parameters that differ from those of `bases`, and tables of nested models."""
    lines = _table(_rows(model), _inherited(model, bases))
    for name, inner in _nested(model).items():
        if not any(name in _nested(base) for base in bases):
            rows = _cells(inner, _schema(model)["$defs"])
            lines += ["", f"**{name}**: {prose(inner.get('description'))}", "", *_table(rows), ""]
    return lines


def _inherited(model: type[BaseModel], bases: Iterable[type[BaseModel]]) -> list[str]:
    above = [_rows(base) for base in bases]
    return [name for name, row in _rows(model).items() if row == next((a[name] for a in above if name in a), None)]


def _choice(package: str, name: str, shared: Iterable[type[BaseModel]] = ()) -> list[str]:
    """An operation, or a training method with what it adds to the `shared` models."""
    addition = catalog.operation(name) if package == catalog.OPS else catalog.method(name)
    lines = [f"### {name}", "", prose(addition.module.__doc__), ""]
    if isinstance(addition, Operation):
        lines += [_reads(addition), ""]
    if bases := [base for base in _bases(addition.Params) if base in shared]:
        named = ", ".join(f"[{base.__name__}](#{anchor(base.__name__)})" for base in bases)
        only = len(_inherited(addition.Params, bases)) == len(addition.Params.model_fields)
        own = "no others." if only else "these, which are its own or have another default:"
        lines += [f"It has the parameters of {named} and {own}", ""]
    lines += [*_parameters(addition.Params, bases), *_presets(addition)]
    if isinstance(addition, Operation) and (outcomes := _outcomes(addition)):
        lines += ["", "What it records for each row:", "", *outcomes]
    return [*lines, ""]


def _presets(addition: Operation | Method) -> list[str]:
    """What each value of `preset` sets; long texts by name alone."""
    presets = addition.PRESETS or getattr(addition.Params, "PRESETS", {})
    lines = []
    for name, values in presets.items():
        words = [
            f"its own {key}" if len(text := yaml_words(each)) > LONG or "\n" in text else f"{key} {text or 'null'}"
            for key, each in values.items()
        ]
        lines.append(f"- `{name}`: {safe(', '.join(words)) or 'the defaults'}")
    taken = addition.Params.model_fields["preset"].default if lines else ""
    which = f" (without one it is `{taken}`, whatever the table's defaults are)" if presets.get(taken) else ""
    return ["", f"What a `preset` sets, for keys that the spec leaves out{which}:", "", *lines, ""] if lines else []


def _reads(operation: Operation) -> str:
    low, high = operation.READS
    many = {(1, 1): "one step", (1, None): "one or more steps", (2, None): "two or more steps"}
    kind = "table" if operation.is_table else "row"
    words = [f"A {kind} operation; `from` names {many.get((low, high), f'{low} to {high} steps')}."]
    if variables := operation.VARIABLES:
        named = ", ".join(f"`{name}`" for name in variables)
        text = literals(ast.parse(inspect.getsource(operation.module)).body).get("VARIABLES", "").removesuffix(".")
        words.append(f"Its templates also know {named}." + (f" {prose(text)}." if text else ""))
    return " ".join(words)


def _outcomes(operation: Operation) -> list[str]:
    """Return the docstring of the op's apply, or else those of the functions that apply dispatches to."""
    apply: Any = operation.apply_all or operation.apply
    module = operation.module
    if apply.__doc__:
        return [prose(apply.__doc__)]
    called = [getattr(module, name, None) for name in apply.__code__.co_names]
    own = [one for one in called if inspect.isfunction(one) and one.__module__ == module.__name__]
    docs = [(one.__name__.strip("_"), one.__doc__) for one in own if one.__doc__]
    return [f"- {name}: {prose(' '.join(inspect.cleandoc(doc).split()))}" for name, doc in docs]


def _rules() -> list[str]:
    """`kind` and `check` of several operations."""
    return [prose(checks.__doc__), "", prose(checks.value_of.__doc__), "", prose(checks.compare.__doc__), ""]


def _benchmarks() -> list[str]:
    """Describe the suites and each benchmark file; `own` covers the benchmarks that a spec defines."""
    suites = [(f"`{suite}`", ", ".join(f"`{name}`" for name in names)) for suite, names in catalog.suites().items()]
    doc = inspect.cleandoc(catalog.module(catalog.BENCHMARKS, "_suites").__doc__ or "")
    lines = ["### Suites", "", prose(doc), "", *grid(("suite", "benchmarks"), suites), ""]
    found = catalog.benchmarks()
    for file in catalog.names(catalog.BENCHMARKS):
        names = [name for name, place in found.items() if place == file]
        doc = inspect.cleandoc(catalog.module(catalog.BENCHMARKS, file).__doc__ or "")
        lines += [f"### {file} benchmarks", "", prose(doc), "", ", ".join(f"`{name}`" for name in names), ""]
    return lines


def _report_sections() -> list[str]:
    rows = [(f"`{name}`", _first(catalog.module(catalog.SECTIONS, name))) for name in catalog.names(catalog.SECTIONS)]
    return [*grid(("section", "what it shows"), rows), ""]


def _diagnostics() -> list[str]:
    known = ", ".join(f"`{name}`" for name in AFTER_REFINE)
    lines = [
        f"If a spec refines its rows, the report stage measures {known} between the references, the first step that "
        "changed a response and the last step. `refinery diagnose` measures everything for two steps of your choice: "
        "with `--model` also what needs a model, and after `refinery label` also your preferences. Each measure is "
        "computed over all rows, and over those that did not fall back. Of the two sides, raw is the earlier, by "
        "default the references, and refined the later step's responses.",
        "",
    ]
    for name in catalog.names(PACKAGE):
        module = catalog.module(PACKAGE, name)
        lines += [f"### {name} measures", "", prose(module.__doc__), ""]
        tools = [*(f"needs {tool}" for tool in module.NEEDS), *(f"uses {tool} where given" for tool in module.USES)]
        tools += [f"library {library}" for library in module.LIBRARIES]
        lines += [f"Tools: {', '.join(tools)}.", ""] if tools else []
        rows = [(f"`{key}`", what, how) for key, (what, how) in module.MEANINGS.items()]
        lines += [*grid(("measure", "what it is", "how to read it"), rows), ""]
    return lines


def _commands() -> list[str]:
    lines = ["Every command also takes `--plugin FILE` ([Extending](extending.md)) and `--help`.", ""]
    for name, text in cli.COMMANDS.items():
        lines += [f"### refinery {name}", "", safe(text), "", *_options(name), ""]
    return lines


def _options(command: str) -> list[str]:
    try:
        with needed_by("listing its options"):
            parameters = cli.command(command).params
    except NotInstalled as error:
        return [f"({error})"]
    rows = []
    for each in parameters:
        if each.expose_value and not each.hidden:
            is_option = each.param_type_name == "option"
            name = " / ".join([*each.opts, *each.secondary_opts]) if is_option else each.name.strip("_").upper()
            shown = each.default not in (None, "", [], ()) and each.default is not False and each.show_default
            default = "required" if each.required else f"`{yaml_words(each.default)}`" if shown else ""
            rows.append((f"`{name}`", default, each.help or ""))
    return grid(("argument or option", "default", "meaning"), rows) if rows else []


def _python_api() -> list[str]:
    lines = ["These names are public; see [Python](python.md) and [Extending](extending.md).", ""]
    for package in PUBLIC:
        rows = [(f"`{each.name}{each.parameters}`", each.summary) for each in list_exports(package)]
        lines += [f"### import {package}", "", *grid(("name", "what it is"), rows), ""]
    return lines


def _hooks() -> list[str]:
    lines = ["What the file of an operation, method, benchmark or report section may define.", ""]
    for record in RECORDS.values():
        rows = [(f"`{name}`", text) for name, text in field_docstrings(record).items()]
        lines += [f"### {record.KIND} hooks", "", prose(record.__doc__), "", *grid(("name", "meaning"), rows), ""]
    return lines


def _first(module: ModuleType) -> str:
    return inspect.cleandoc(module.__doc__ or "").partition("\n\n")[0].replace("\n", " ")


# -- parameters --------------------------------------------------------------------------------------------------------


Row = tuple[str, str, str, str]


def _table(rows: Mapping[str, Row], hidden: Iterable[str] = ()) -> list[str]:
    """A row for each parameter. Long defaults are printed below the table."""
    shown, below = [], []
    for name, (key, kind, default, meaning) in rows.items():
        if name in hidden:
            continue
        if len(default) > LONG or "\n" in default:
            below += ["", f"Default of {key}:", "", "```text", default, "```"]
            default = "below"
        shown.append((key, kind, f"`{default}`" if default not in ("", "required", "below") else default, meaning))
    return [*grid(("key", "type", "default", "meaning"), shown), *below] if shown else []


@lru_cache
def _schema(model: type[BaseModel]) -> dict[str, Any]:
    return model.model_json_schema(schema_generator=Described)


def _rows(model: type[BaseModel]) -> dict[str, Row]:
    schema = _schema(model)
    return _cells(schema, schema.get("$defs", {}))


def _cells(schema: Mapping[str, Any], definitions: Mapping[str, Any]) -> dict[str, Row]:
    """(key, type, default, meaning) of each parameter. A mapping's default shows only the values that differ from the
    nested model's defaults."""
    rows = {}
    for key, each in schema.get("properties", {}).items():
        default = each.get("default")
        refs = [option["$ref"].rpartition("/")[2] for option in (each, *each.get("anyOf", ())) if "$ref" in option]
        if refs and isinstance(default, dict):
            own = definitions[refs[0]]["properties"]
            default = {name: value for name, value in default.items() if value != own[name].get("default")} or None
        shown = "required" if key in schema.get("required", ()) else yaml_words(default)
        rows[key] = (f"`{key}`", type_words(each, _link), shown, each.get("description", ""))
    return rows


def _link(name: str) -> str:
    """Link to the section that describes the model of this name, if there is one."""
    heading = next((heading for heading, part in PARTS if part.__name__ == name), "")
    return f"[{heading}](#{anchor(heading)})" if heading else f"mapping ({name})"


def _nested(model: type[BaseModel]) -> dict[str, dict[str, Any]]:
    """Models inside the parameters that have no section of their own."""
    parts = {part.__name__ for _, part in PARTS}
    return {name: each for name, each in _schema(model).get("$defs", {}).items() if name not in parts}


# -- docstrings and tables as Markdown ---------------------------------------------------------------------------------


def anchor(title: str) -> str:
    """Return a heading's anchor, as GitHub generates it."""
    return re.sub(r"[^\w\- ]", "", title.lower()).replace(" ", "-")


def prose(doc: str | None) -> str:
    """Convert a docstring to Markdown; indented lines and aligned term-definition lines stay verbatim."""
    lines = inspect.cleandoc(doc or "").splitlines()
    in_terms = False
    for number, line in enumerate(lines):
        in_terms = bool(re.match(r"\w+ {2,}\S", line)) or (in_terms and line.startswith(" "))
        lines[number] = f"    {line}" if in_terms else line
    return "\n".join(line if line.startswith("    ") else safe(line) for line in lines)


def safe(line: str) -> str:
    """Escape accidental tags and emphasis; code spans are left alone."""
    parts = re.split(r"(`[^`]*`)", line)
    return "".join(part if part.startswith("`") else re.sub(r"([<*])", r"\\\1", part) for part in parts)


def grid(head: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> list[str]:
    lines = [f"| {' | '.join(head)} |", f"|{'---|' * len(head)}"]
    return [*lines, *(f"| {' | '.join(_cell(each) for each in row)} |" for row in rows)]


def _cell(text: str) -> str:
    return safe(" ".join(text.split())).replace("|", "\\|")
