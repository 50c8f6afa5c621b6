"""The JSON Schema (draft 2020-12) of a spec, for completion and validation in editors.

It is generated from the models that `load_spec` validates with: a step's parameters depend on its `op`, a method's on
its `method`, and the available ops, methods, benchmarks and sections are listed. Only `refinery validate` checks
references between parts and whether a template's columns exist.
"""

import ast
import inspect
import itertools
import json
import re
import textwrap
from collections.abc import Callable, Mapping
from functools import cache
from typing import Any

from pydantic import BaseModel
from pydantic.json_schema import GenerateJsonSchema, models_json_schema

from refinery.spec import catalog
from refinery.spec.spec import Spec

Json = dict[str, Any]


def json_schema() -> Json:
    """The schema as plain data, the same every time."""
    ops = {name: catalog.module(catalog.OPS, name).Params for name in catalog.names(catalog.OPS)}
    methods = {name: catalog.module(catalog.METHODS, name).Params for name in catalog.names(catalog.METHODS)}
    models = [Spec, *ops.values(), *methods.values()]
    refs, collected = models_json_schema([(model, "validation") for model in models], schema_generator=Described)
    definitions: dict[str, Json] = collected["$defs"]
    params = {model: definitions.pop(refs[(model, "validation")]["$ref"].rpartition("/")[2]) for model in models}
    del definitions["BaseModel"]
    of_ops = {name: params[model] for name, model in ops.items()}
    of_methods = {name: params[model] for name, model in methods.items()}
    definitions["StepSpec"] = _either(definitions["StepSpec"], "op", catalog.OPS, of_ops)
    definitions["MethodSpec"] = _either(definitions["MethodSpec"], "method", catalog.METHODS, of_methods)
    _shorthands(definitions)
    _grids(definitions["TrainSpec"]["properties"], [params["properties"] for params in of_methods.values()])
    return {
        "$schema": "https://json-schema.org/draft/2020-12/schema",
        "title": "Refinery spec",
        **params[Spec],
        "anyOf": [{"required": [key]} for key in ("source", "checkpoints", "matrix")],
        "$defs": dict(sorted(definitions.items())),
    }


class Described(GenerateJsonSchema):
    """Uses each field's docstring as its description and omits titles derived from field names."""

    def model_schema(self, schema: Any) -> Json:
        found, model = super().model_schema(schema), schema["cls"]
        texts = meanings(model)
        for name, field in model.model_fields.items():
            if name in texts:
                found["properties"][field.alias or name]["description"] = texts[name]
        del found["title"]
        return found

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False

    def dict_schema(self, schema: Any) -> Json:
        """Names that do not fit their pattern are refused."""
        found = super().dict_schema(schema)
        return {**found, "additionalProperties": False} if "patternProperties" in found else found


def _either(base: Json, key: str, package: str, choices: dict[str, Json]) -> Json:
    """Return the schema of a step or method: its own keys plus the parameters for the value of `key`."""
    own = {name: value for name, value in base["properties"].items() if name != "params"}
    own[key] = {**own[key], "enum": list(choices)}
    branches = []
    for name, params in choices.items():
        required = params.get("required", [])
        then: Json = {
            "description": (catalog.module(package, name).__doc__ or "").strip().partition("\n")[0],
            "properties": {**dict.fromkeys(own, True), **params["properties"]},
            "additionalProperties": False,
        }
        if required:
            then["required"] = required
        branches.append({"if": {"required": [key], "properties": {key: {"const": name}}}, "then": then})
    return {**base, "properties": own, "additionalProperties": True, "allOf": branches}


def _shorthands(definitions: dict[str, Json]) -> None:
    """Add what the loader accepts or requires beyond the models' types."""
    from refinery.lab import CALIBRATION, DOMAINS

    source = definitions["SourceSpec"]
    kinds = ("lab", "path", "hub", "sql", "shipped")
    source["oneOf"] = [{"required": [kind]} for kind in kinds]
    source["properties"]["lab"]["anyOf"][0]["enum"] = [*DOMAINS, *CALIBRATION]
    source["properties"]["hub"]["anyOf"].append({"type": "string"})
    known = [*catalog.suites(), *catalog.benchmarks()]
    named = {"type": "string", "anyOf": [{"enum": known}, {"pattern": r"\.ya?ml$"}, {"pattern": r"^[\w.-]+$"}]}
    task = {
        "type": "object",
        "properties": {"task": {"type": "string"}},
        "required": ["task"],
        "additionalProperties": False,
    }
    for part in ("domain", "general"):
        definitions["EvaluateSpec"]["properties"][part]["anyOf"][0]["items"] = {"anyOf": [named, task]}
    definitions["ReportSpec"]["properties"]["sections"]["items"]["enum"] = catalog.names(catalog.SECTIONS)
    train = definitions["TrainSpec"]
    train["required"] = [name for name in train.get("required", []) if name != "methods"]


def _grids(train: Json, methods: list[Json]) -> None:
    """Let `defaults` take the parameters of any method, and `tune` lists of those that all methods have."""
    every: Json = {}
    for properties in methods:
        every = {**properties, **every}
    shared = [name for name in every if all(name in properties for properties in methods)]
    plain = {name: {k: v for k, v in every[name].items() if k != "default"} for name in every}
    train["defaults"] |= {"properties": plain, "additionalProperties": False}
    train["tune"] |= {
        "properties": {name: {"type": "array", "items": plain[name], "minItems": 1} for name in shared},
        "additionalProperties": False,
    }


# -- descriptions from the docstrings under fields --------------------------------------------------------------------

COMMON = {
    "banned": "Phrases that a text may not contain (ignoring case), unless the question or the reference does.",
    "check": "The rule by which an answer agrees with the reference.",
    "dropout": "Dropout probability in training.",
    "encoder": "A sentence encoder: all-MiniLM-L6-v2, another hub id, or a folder.",
    "fallback": "What happens to a row that the step rejects: its reference is restored, or it is dropped.",
    "gradient_checkpointing": "Less memory for about a third more time.",
    "judges": "Names under models.",
    "learning_rate": "The peak learning rate, reached after the warm-up. auto measures one for the model and the "
    "rows, with a few steps of plain fine-tuning.",
    "max_grad_norm": "Gradients above this norm are scaled down to it.",
    "max_tokens": "Token limit of a reply; a truncated reply is rejected.",
    "model": "The model that generates: a name under models.",
    "prompt": "The user turn that is sent.",
    "rank": "Rank of the adapters.",
    "revision": "Hub revision of the model or data set: a branch, a tag or a commit.",
    "rollout_temperature": "Sampling temperature of the rollouts.",
    "seed": "Seed of all random choices.",
    "system": "Sent as the system message.",
    "temperature": "Sampling temperature; 0 is greedy decoding.",
    "top_k": "Samples among the k most probable tokens; 0 is no limit.",
    "top_p": "Nucleus sampling: samples among the top tokens whose probabilities add up to this.",
    "trust_remote_code": "Lets the model's repository run its own Python code.",
    "warmup_ratio": "Share of the steps over which the learning rate rises.",
    "weight_decay": "AdamW's weight decay.",
}
"""Default descriptions by parameter name, for fields without a docstring."""


def meanings(model: type[BaseModel]) -> dict[str, str]:
    """Map each field name to its description, from the class and its bases."""
    texts = {name: COMMON[name] for name in model.model_fields if name in COMMON}
    for cls in reversed([c for c in model.__mro__ if issubclass(c, BaseModel) and c is not BaseModel]):
        texts |= field_docstrings(cls)
    return texts


def field_docstrings(cls: type) -> dict[str, str]:
    """Map each field name to the string literal that follows it in the class body, on one line."""
    return literals(_parse_class(cls))


@cache
def _parse_class(cls: type) -> list[ast.stmt]:
    """`getsource` parses the class's whole module at every call."""
    (tree,) = ast.parse(textwrap.dedent(inspect.getsource(cls))).body
    assert isinstance(tree, ast.ClassDef)
    return tree.body


def literals(body: list[ast.stmt]) -> dict[str, str]:
    """Map each assigned name to the string literal that follows it, on one line."""
    found = {}
    for statement, text in itertools.pairwise(body):
        target = statement.targets[0] if isinstance(statement, ast.Assign) else getattr(statement, "target", None)
        if isinstance(target, ast.Name) and isinstance(text, ast.Expr) and isinstance(text.value, ast.Constant):
            found[target.id] = " ".join(str(text.value.value).split())
    return found


# -- types and defaults in YAML terms ----------------------------------------------------------------------------------

PLAIN = {"boolean": "true or false", "integer": "whole number", "number": "number", "string": "text"}
BOUNDS = {"minimum": "≥", "exclusiveMinimum": ">", "maximum": "≤", "exclusiveMaximum": "<"}


def type_words(schema: Mapping[str, Any], link: Callable[[str], str]) -> str:
    """Describe a property's type and bounds; `link` returns the text for a referenced definition."""
    match schema:
        case {"$ref": ref}:
            return link(ref.rpartition("/")[2])
        case {"anyOf": options}:
            return " or ".join(dict.fromkeys(type_words(each, link) for each in options if each != {"type": "null"}))
        case {"enum": choices}:
            return ", ".join(f"`{yaml_words(choice)}`" for choice in choices)
        case {"const": choice}:
            return f"`{yaml_words(choice)}`"
        case {"type": "array"}:
            return f"list of {type_words(schema.get('items') or schema.get('prefixItems', [{}])[0], link)}"
        case {"type": "object"}:
            values = [*schema.get("patternProperties", {}).values(), schema.get("additionalProperties")]
            return f"mapping to {type_words(values[0] if isinstance(values[0], dict) else {}, link)}"
    words = schema.get("title") or PLAIN.get(schema.get("type", ""), "anything")
    return ", ".join([words, *(f"{sign} {schema[key]:g}" for key, sign in BOUNDS.items() if key in schema)])


def yaml_words(value: Any) -> str:
    """Format a value as YAML: empty for None, and a top-level string without quotes."""
    match value:
        case None:
            return ""
        case bool():
            return str(value).lower()
        case str():
            return value or '""'
        case tuple() | list():
            return f"[{', '.join(map(_item, value))}]"
        case dict():
            return "{" + ", ".join(f"{key}: {_item(each)}" for key, each in value.items()) + "}"
    return str(value)


def _item(value: Any) -> str:
    """Format an item of a list or mapping; a string is quoted unless it consists of plain words."""
    bare = not isinstance(value, str) or re.fullmatch(r"[\w' -]+", value)
    return yaml_words(value) if bare else json.dumps(value, ensure_ascii=False)
