"""Build a Spec from a YAML document: the paper's defaults, each step's parameters, and readable errors.

One mistake does not hide the others: the invalid value is removed and the rest is checked without it.
"""

import copy
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from os import PathLike
from pathlib import Path
from typing import Any

from refinery import templates
from refinery.data.formats.decisions import name_decisions
from refinery.errors import UserError
from refinery.params import OpParams
from refinery.records import REVIEW, SOURCE
from refinery.spec import catalog, check_rows, check_stages, matrix, yaml
from refinery.spec.auto.anchors import take_amendments
from refinery.spec.auto.resolve import resolve_auto
from refinery.spec.auto.resolver import AutoValues
from refinery.spec.auto.review import apply_decisions, recall_decisions
from refinery.spec.draft import Draft
from refinery.spec.messages import has
from refinery.spec.problems import Place, Problem, SpecErrors
from refinery.spec.spec import Point, Spec, point_id
from refinery.spec.words import hint_addition, key_hint, meant
from refinery.spec.yaml import Document, KeyPath

PAPER_GRAPH: dict[str, dict[str, Any]] = {
    "rewritten": {"op": "rewrite", "from": SOURCE, "preset": "raft"},
    "close": {"op": "semantic_filter", "from": "rewritten"},
    "fused": {"op": "fuse", "from": "close", "preset": "raft"},
}
PAPER_METHODS: dict[str, dict[str, Any]] = {
    "sft_raw": {"method": "sft", "data": SOURCE},
    "sft_refined": {"method": "sft"},
    "raft": {"method": "raft"},
}


def load_spec(path: Path | str, overrides: Sequence[str] = (), *, files: bool = True) -> Spec:
    """Load a spec from a YAML file and apply `key.path=value` overrides.

    With a matrix, return the first point's spec, with all points under `points`. With `files=False` the data and
    benchmark files need not exist, for callers that only read the store. Raises SpecErrors with every mistake, and
    UserError if the file cannot be read.
    """
    if not isinstance(path, str | PathLike):
        cure = "for rows, `refinery.init(rows, model)` writes one"
        raise UserError(f"a spec is named by the path of its YAML file, not by {type(path).__name__}; {cure}")
    path = Path(path)
    spec = checked(yaml.read(path, overrides), path, overrides, files)
    attach_decisions(spec, name_decisions(path))
    apply_decisions(spec)
    return spec


def attach_decisions(spec: Spec, file: Path | None) -> None:
    for each in (spec, *(point.spec for point in spec.points)):
        each._decisions_file = file


def resolve_spec(spec: Spec | Path | str) -> Spec:
    """Load a spec that a Python caller names by its path."""
    return spec if isinstance(spec, Spec) else load_spec(spec)


def checked(
    document: Document,
    path: Path,
    overrides: Sequence[str] = (),
    files: bool = True,
    recorded: Mapping[str, AutoValues] | None = None,
    *,
    may_download: bool = False,
) -> Spec:
    """Like `load_spec`, for a parsed document. Suggested commands refer to the spec by `path`. `recorded`: the
    `auto_values` of a stored run, by the id of each point; they hold whatever has become of its rows."""
    if document.data is None and not document.problems:
        document.problems.append(Problem(Place(str(path), 1, 1, ""), "the file is empty; a spec needs a source"))
    elif document.data is not None and not isinstance(document.data, dict):
        kind = "a list" if isinstance(document.data, list) else "a single value"
        document.add((), f"a spec is a mapping (key: value), this is {kind}")
    if not isinstance(document.data, dict):
        raise SpecErrors(document.problems)
    for key, node in document.nodes.items():
        if "{" in (text := document.typed(key) or ""):
            templates.note_place(text, str(node.start_mark))
    found: list[Point] = []
    is_open = False
    whole = document.data.get(matrix.KEY) is None
    for keys, one in [({}, document)] if whole else matrix.documents(document):
        draft = build(one, path.stem, files)
        columns = check_rows.check_sources(draft)
        of_point = (recorded or {}).get(point_id(keys))
        if recorded is not None and of_point is None and not may_download:
            is_open = True  # the run recorded none, and today's choices would not be what it stored
        elif not draft.broken:
            _resolve(draft, of_point, may_download=may_download)
            is_open |= not draft.is_resolved and any(source.hub for source in draft.spec.all_sources.values())
        check_stages.check(draft, check_rows.check_steps(draft, columns))
        if recorded is None:
            draft.report_removed_keys()
        if one is not document:
            document.problems += one.problems
        draft.spec._file, draft.spec._overrides = path, tuple(overrides)
        found.append(Point(keys, draft.spec))
    if document.problems:
        raise SpecErrors([*document.problems, *_list_misfits(found)])
    spec = found[0].spec if whole else _varied(document.data[matrix.KEY], found)
    if recorded:
        recall_decisions(spec, next(iter(recorded.values())).get(REVIEW, {}).get("digest", ""))
    if is_open:
        spec._load_with_rows = partial(checked, document, path, overrides, files, recorded, may_download=True)
    return spec


def _resolve(draft: Draft, recorded: AutoValues | None, *, may_download: bool) -> None:
    resolver = resolve_auto(draft.spec, recorded, is_final=may_download)
    for path, message in resolver.problems:
        draft.add(path, message)
    draft.is_resolved = not resolver.lacks_rows


def resolve_rest(spec: Spec) -> None:
    """Resolve the keys that are still `auto`, as a run needs it, and take the newest decisions. This may download the
    rows."""
    if spec._load_with_rows:
        resolved = spec._load_with_rows()
        attach_decisions(resolved, spec.decisions_file)
        spec.__dict__.update(resolved.__dict__)
        spec.__pydantic_private__ = resolved.__pydantic_private__
    apply_decisions(spec)


def refuse_misfits(spec: Spec) -> None:
    """Raise SpecErrors for the steps that `run` would refuse, although the spec loads."""
    if misfits := _list_misfits(spec.points):
        raise SpecErrors(misfits)


def _list_misfits(points: Sequence[Point]) -> list[Problem]:
    return [problem for point in points for problem in point.spec._misfits]


def _varied(keys: dict[str, list[Any]], points: list[Point]) -> Spec:
    """The spec of the first point, with all points attached."""
    for point in points:
        point.spec._point = point
    spec = points[0].spec.model_copy(update={"matrix": keys})
    spec._points, spec._point = points, None
    return spec


def build(document: Document, stem: str, files: bool = True) -> Draft:
    """Validate each part of the spec in isolation; problems are added to `document`."""
    draft = Draft(document, _with_defaults(document.data, stem), files)
    data = copy.deepcopy(draft.data)
    amendments = take_amendments(data)
    train = _mapping(data, "train")
    parts: list[tuple[KeyPath, Any, str, dict[str, Any]]] = [
        (("graph",), data, catalog.OPS, {}),
        (("rewriters",), data, catalog.METHODS, {}),
        (("train", "methods"), train, catalog.METHODS, _mapping(train, "defaults")),
    ]
    for path, outer, package, defaults in parts:
        inner = _mapping(outer, str(path[-1]))
        for name, written in inner.items():
            if isinstance(written, dict):
                inner[name] = _split(draft, written, (*path, name), package, defaults)
    for part in ("domain", "general"):  # {task: file.yaml} is the file's path
        if isinstance(entries := _mapping(data, "evaluate").get(part), list):
            plain = [each["task"] if isinstance(each, dict) and set(each) == {"task"} else each for each in entries]
            data["evaluate"][part] = plain
    if "source" not in data and (not data.get("checkpoints") or data.get("graph") or data.get("train")):
        draft.add((), '"source" is missing', key=True)
        _repair(data, ("source",))
    found = draft.validated(Spec, data, lambda path: path, _repair)
    if found is None:
        raise SpecErrors(document.problems)
    draft.spec = found
    found._amendments = amendments
    return draft


def _mapping(data: dict[str, Any], key: str) -> dict[str, Any]:
    found = data.get(key)
    return found if isinstance(found, dict) else {}


def _with_defaults(written: dict[str, Any], stem: str) -> dict[str, Any]:
    data = {key: value for key, value in written.items() if value is not None}
    data.setdefault("name", "".join(c if c.isalnum() or c in "_.-" else "_" for c in stem))
    if isinstance(data.get("source"), str):
        data["source"] = {"path": data["source"]}
    if isinstance(data.get("sources"), dict):
        data["sources"] = {k: {"path": v} if isinstance(v, str) else v for k, v in data["sources"].items()}
    misspelt = set(written) - set(Spec.model_fields)  # one of them may be the graph
    if "source" in data and not misspelt and not {"graph", "train", "evaluate"} & set(written):
        data["graph"] = copy.deepcopy(PAPER_GRAPH)
        data["train"] = {"methods": copy.deepcopy(PAPER_METHODS)}
        data["evaluate"] = {"general": _paper_general(data.get("model", "lab"))}
    elif isinstance(data.get("train"), dict) and "methods" not in data["train"]:
        data["train"] = {**data["train"], "methods": copy.deepcopy(PAPER_METHODS)}
    return data


def _paper_general(model: Any) -> list[str]:
    """Return IFEval, as in the paper, or the lab's skills for lab models, which cannot follow IFEval's instructions."""
    from refinery.lab import MODELS, SKILLS

    return [f"lab_{skill}" for skill in SKILLS] if model in list(MODELS) else ["ifeval"]


def _split(
    draft: Draft, written: dict[str, Any], path: KeyPath, package: str, defaults: dict[str, Any]
) -> dict[str, Any]:
    """A step or method as written, with its own parameters validated and moved under `params`."""
    kind, other = ("op", "from") if package == catalog.OPS else ("method", "data")
    known = catalog.names(package)
    if kind not in written:
        every = {field for each in known for field in catalog.module(package, each).Params.model_fields}
        written = _put_right(draft, written, path, kind, {*every, other})
    name = written.get(kind)
    if name in known and other == "from":
        written = _put_right(draft, written, path, other, {*catalog.module(package, name).Params.model_fields, kind})
    kept = {key: written[key] for key in (kind, other) if key in written}
    if not isinstance(name, str):
        return kept  # the outer model reports the error
    if name not in known:
        draft.add((*path, kind), f'there is no {kind} "{name}"{hint_addition(name, known)}')
        return kept
    params = catalog.module(package, name).Params
    own = {key: value for key, value in written.items() if key not in kept}
    for key in [each for each in own if each not in params.model_fields]:
        message = f'{kind} {name} has no "{key}"{key_hint(key, [kind, other, *params.model_fields])}'
        draft.add_unknown_key((*path, key), message)
        del own[key]
    shared = {key: value for key, value in defaults.items() if key in params.model_fields and key not in own}

    def place(inner: KeyPath) -> KeyPath:
        return ("train", "defaults", *inner) if inner and inner[0] in shared else (*path, *inner)

    found = draft.validated(params, copy.deepcopy({**own, **shared}), place, _remove)
    return {**kept, "params": found or OpParams()}


def _put_right(
    draft: Draft, written: dict[str, Any], path: KeyPath, word: str, others: Collection[str]
) -> dict[str, Any]:
    """If the key `word` is missing, look for a misspelling of it; report that and use its value."""
    for key in written if word not in written else ():
        if key not in others and meant(key, [word]):
            draft.add((*path, key), f'unknown key "{key}" (did you mean "{word}"?)', key=True)
            return {word if each == key else each: value for each, value in written.items()}
    return written


def _repair(data: dict[str, Any], path: KeyPath) -> None:
    """Remove a value that is wrong, or put a harmless one in its place if the rest needs it."""
    match path:
        case ("name",):
            data["name"] = "spec"
        case ("source",) | ("source", "lab" | "path" | "hub" | "sql" | "shipped", *_):
            data["source"] = {"lab": "clinic"}
        case ("sources", name) | ("sources", name, "lab" | "path" | "hub" | "sql" | "shipped", *_) if has(
            data.get("sources"), name
        ):
            data["sources"][name] = {"lab": "clinic"}
        case ("graph", step, "from", *_) if has(data.get("graph"), step):
            data["graph"][step]["from"] = SOURCE
        case ("graph", _, "op") | ("rewriters", _, *_):
            _remove(data, path[:2])
        case ("train", "methods", _, *_):
            _remove(data, path[:3])
            if has(data, "train") and not data["train"].get("methods"):
                del data["train"]
        case ("train", "methods"):
            _remove(data, ("train",))
        case _:
            _remove(data, path)


def _remove(data: Any, path: KeyPath) -> None:
    for part in path[:-1]:
        data = data[part] if has(data, part) else None
    if path and has(data, path[-1]):
        del data[path[-1]]
