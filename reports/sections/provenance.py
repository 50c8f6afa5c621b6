"""Everything needed to reproduce and audit the run: spec, versions, digests, prompts, seeds, judges."""

import json
import shlex
from typing import Any

import yaml

from refinery.records import SOURCE, digest
from refinery.spec.auto.describe import describe_auto
from refinery.store.store import Row
from reports import numbers
from reports.blocks import Block, Bullets, Cells, Code, Details, Heading, Mono, Paragraph, Table, Text
from reports.data import ReportData, Step, is_primary, leaves


def render(data: ReportData) -> list[Block]:
    return [
        Heading("Provenance"),
        *(_run(data, data.runs[0]) if data.runs else []),
        *_auto_values(data),
        *([Heading("Data and steps", 3), *_rows(data), _steps(data), *_prompts(data)] if data.steps else []),
        *_judges(data),
        *(_models(data) if data.steps or data.requests else []),
        *_weights(data),
        *_evaluation(data),
    ]


def _run(data: ReportData, run: Row) -> list[Block]:
    resolved = data.spec.public()
    ended = "still running when this report was written."
    if run["finished_at"]:
        seconds = (run["finished_at"] - run["started_at"]).total_seconds()
        ended = f"{run['status']} after {numbers.duration(seconds)}."
    again: list[Text] = [
        ["Last run ", Mono(run["id"][:12]), f": started {numbers.moment(run['started_at'])}, {ended}"],
        f"The store holds {numbers.counted(len(data.runs), 'run')} of this spec; cached results were reused.",
        ["Digest of the resolved spec: ", Mono(run["spec_digest"]), "."],
    ]
    if data.removing:
        return [Bullets(again), Paragraph(_NO_SPEC), *_versions(run)]
    blocks: list[Block] = [
        Paragraph("To repeat the last run, paste this into a shell:"),
        Code(repeat(data, run), "sh", copy=True),
        Bullets(again),
    ]
    if run["auto_values"] is None:
        blocks.append(Paragraph(_OTHER_DEFAULTS, "warning"))
    elif digest(resolved) != run["spec_digest"]:
        blocks.append(Paragraph(_OTHER_SPEC, "warning"))
    text = yaml.safe_dump(resolved, sort_keys=False, allow_unicode=True, width=100)
    as_run: list[Block] = [Code(run["spec"], "yaml")]
    if run["overrides"]:
        as_run += [Paragraph("With these overrides:"), Bullets([Mono(each) for each in run["overrides"]])]
    blocks += [
        Details("The spec, as it was run", as_run),
        Details("The spec, resolved: overrides and every default filled in", [Code(text, "yaml")]),
    ]
    return [*blocks, *_versions(run)]


def _versions(run: Row) -> list[Block]:
    rows: list[Cells] = [{"Library": name, "Version": Mono(str(each))} for name, each in run["versions"].items()]
    return [Details("Versions", [Table.of(rows, words=["Version"])])] if rows else []


def _auto_values(data: ReportData) -> list[Block]:
    lines: list[Text] = [*describe_auto(data.auto_values)]
    return [Heading("What auto became", 3), Bullets(lines)] if lines else []


def repeat(data: ReportData, run: Row) -> str:
    """Return a shell script that repeats the run: pinned libraries, the spec, the command and the expected digests."""
    file = f"{data.spec.name}.yaml"
    text, overrides = run["spec"].rstrip("\n"), run["overrides"]
    end = f"SPEC_{digest(text, 8)}"
    made_with = {name: version for name, version in run["versions"].items() if name in ("python", "refinery")}
    # A local version, as in 2.13.0+cpu, is not on the package index; nor is Refinery.
    public = {name: version.partition("+")[0] for name, version in run["versions"].items() if name not in made_with}
    libraries = [f"{name}=={version}" for name, version in public.items()]
    command = ["refinery", "run", file, *(part for override in overrides for part in ("--set", override))]
    told = [f"# Run {run['id'][:12]} of {numbers.moment(run['started_at'])}"]
    told += [f"# {name.capitalize()} {version}" for name, version in made_with.items()]
    told += ["# First install that version of Refinery from its folder or git URL."]
    install = [f"pip install {shlex.join(libraries)}"] if libraries else []
    return "\n".join(
        [*told, *install, f"cat > {shlex.quote(file)} <<'{end}'", text, end, shlex.join(command), *_expected(data, run)]
    )


def _expected(data: ReportData, run: Row) -> list[str]:
    """Return the digests that a repeat run must reproduce, as shell comments."""
    found = [f"spec {run['spec_digest']}"]
    found += [f"source rows {step.fingerprint}" for step in data.steps if step.name == SOURCE]
    found += [f"model {model}" for model in sorted({m for step in data.steps for m in step.row["models"].values()})]
    found += [f"base weights {data.base['fingerprint']}"] if data.base else []
    for name, rows in data.checkpoints.items():
        found += [f"{name} seed {row['seed']} {row['fingerprint']}" for row in rows]
    return [" ".join(f"# expected: {each}".split()) for each in found]


_NO_SPEC = "The spec is left out, since a step that removes text may name that text. The store has the spec."
_OTHER_DEFAULTS = (
    "The last run was made by a release with other defaults. The resolved spec below has the present ones; the "
    "parameters of each step and of the weights are those that were used."
)
_OTHER_SPEC = (
    "The spec that this report was made with differs from that of the last run: the report shows what the store holds "
    "for the present spec."
)


def _rows(data: ReportData) -> list[Block]:
    """How many rows the source gave, by split, and how many it refused."""
    source = next((step for step in data.steps if step.name == SOURCE), None)
    if source is None:
        return []
    sql = "SELECT split, count(*) AS n FROM outcomes WHERE step = ? AND split IS NOT NULL GROUP BY split"
    splits = {row["split"]: row["n"] for row in data.store.query(sql, [source.fingerprint])}
    parts = [f"{numbers.count(splits.get(name, 0))} {name}" for name in ("train", "validation", "test")]
    text = (
        f"The source gave {numbers.counted(source.total, 'row')}: {', '.join(parts)}, "
        f"{numbers.count(source.of('dropped'))} refused. Its digest, which covers every prompt, answer and split, is "
    )
    return [Paragraph([text, Mono(source.fingerprint), "."])]


def _steps(data: ReportData) -> Table:
    rows: list[Cells] = [
        {
            "Step": Mono(step.name),
            "Operation": Mono(f"{step.op} (version {step.row['version']})"),
            "Reads": Mono(" ".join(step.reads)) if step.reads else "",
            "Rows": numbers.count(step.total),
            "Fingerprint": Mono(step.fingerprint),
        }
        for step in data.steps
    ]
    note = (
        "A fingerprint is a hash of the parameters, the operation’s version, the models’ identities and what the "
        "step reads."
    )
    return Table.of(rows, note=note, words=["Operation", "Reads", "Fingerprint"])


def _prompts(data: ReportData) -> list[Block]:
    """Parameters of each step, and each text among them verbatim."""
    blocks: list[Block] = []
    for step in data.steps:
        if step.name in data.removing:
            continue
        known = leaves(step.row["params"])
        texts = {key: text for key, text in known if isinstance(text, str) and ("{{" in text or "\n" in text)}
        inside: list[Block] = [_json({key: value for key, value in step.row["params"].items() if key not in texts})]
        for key, text in texts.items():
            inside += [Paragraph([Mono(key), ", verbatim:"]), Code(text)]
        blocks.append(Details(["Parameters of ", Mono(step.name)], inside))
    return blocks


def _judges(data: ReportData) -> list[Block]:
    """List the judges that scored texts, each labelled with its kind."""
    items = [item for step in data.steps for item in _judges_of(step)]
    said = "None of these judges is a person: each is a model or a fixed rule."
    return [Heading("Judges", 3), Paragraph(said), Bullets(items)] if items else []


def _judges_of(step: Step) -> list[Text]:
    params = step.row["params"]
    found: list[list[Any]] = []
    for judge in params.get("judges") or []:
        if isinstance(judge, dict):
            identity = step.row["models"].get(judge["model"], "unknown identity")
            found.append(["the model ", Mono(judge["model"]), " (", Mono(str(identity)), ") grades each text"])
        else:
            found.append(["the program ", Mono(judge), ", a fixed rule"])
    if step.op == "check_answer":
        found.append(["the rule ", Mono(str(params.get("kind"))), " compares answers as text"])
    if step.op == "semantic_filter":
        found.append(["the sentence encoder ", Mono(str(params.get("encoder"))), " compares meanings"])
    check = params if step.op == "faithfulness_filter" else params.get("verify") or {}
    readers = dict.fromkeys(["cross_encoder", "second_cross_encoder"], "the cross-encoder ")
    readers |= {"multilingual_cross_encoder": "in other languages, the cross-encoder ", "judge": "the model "}
    for key, title in readers.items():
        found += [[title, Mono(check[key]), " compares each text with its reference"]] if check.get(key) else []
    return [[Mono(step.name), ": ", *words] for words in found]


def _models(data: ReportData) -> list[Block]:
    identities: dict[str, str] = {}
    for step in data.steps:
        identities |= step.row["models"]
    rows: list[Cells] = [
        {
            "Name in the spec": Mono(name),
            "Backend": Mono(model.backend),
            "Model": Mono(model.model if model.from_ is None else f"trained: rewriters.{model.from_}"),
            "Identity": Mono(identities[name]) if name in identities else "named by no step",
        }
        for name, model in data.spec.models.items()
    ]
    asked: list[Cells] = [
        {
            "Model": Mono(row["model"]),
            "Requests": numbers.count(row["n"]),
            "Prompt tokens": numbers.count(row["prompt_tokens"]),
            "Answer tokens": numbers.count(row["completion_tokens"]),
            "Cut": numbers.count(row["cut"]),
        }
        for row in data.requests
    ]
    note = "All answered requests in this store. Cut: the answer reached its length limit."
    named = Table.of(rows, words=["Backend", "Model", "Identity"])
    return [Heading("Models and requests", 3), named, *([Table.of(asked, note=note)] if asked else [])]


def _weights(data: ReportData) -> list[Block]:
    rows: list[Cells] = []
    blocks: list[Block] = []
    if data.base:
        own: Cells = {"Weights": Mono("base"), "Seed": "", "Fingerprint": Mono(data.base["fingerprint"])}
        rows.append({**own, **_stored(data.base)})
    for name, runs in data.checkpoints.items():
        parts: list[Block] = [Paragraph("Parameters:"), _json(runs[0]["params"])]
        for row in runs:
            learned = row["data_fingerprint"]  # empty for weights from elsewhere
            rows.append(
                {
                    "Weights": Mono(name),
                    "Seed": str(row["seed"]),
                    "Fingerprint": Mono(row["fingerprint"]),
                    "Learned from": Mono(numbers.short(learned)) if learned else "",
                    "Started from": Mono(numbers.short(row["base"])),
                    **_stored(row),
                }
            )
            if row["manifest"]:
                parts += [Paragraph(f"Manifest of seed {row['seed']}:"), _json(row["manifest"])]
        blocks.append(Details(["Parameters and manifests of ", Mono(name)], parts))
    table = Table.of(rows, words=["Fingerprint", "Learned from", "Started from", "Stored as"])
    return [Heading("Weights", 3), table, *blocks] if rows else []


def _stored(row: Row) -> Cells:
    stored = row["params"].get("stored")
    return {"Stored as": stored} if stored else {}


def _evaluation(data: ReportData) -> list[Block]:
    if data.base is None:
        return []
    newest = {s.benchmark: s for s in data.store.scores(checkpoint=data.base["fingerprint"]) if is_primary(s)}
    scores = list((newest | {panel.benchmark: panel.like for panel in data.panels if panel.like}).values())
    rows: list[Cells] = [
        {
            "Benchmark": Mono(score.benchmark),
            "Metric": Mono(score.metric),
            "Items": numbers.count(score.n),
            "Fingerprint": Mono(score.fingerprint),
        }
        for score in scores
    ]
    note = "Two scores are compared only under the same fingerprint, a hash of the settings below."
    settings = [Details([Mono(score.benchmark), " settings"], [_json(score.settings)]) for score in scores]
    table = Table.of(rows, note=note, words=["Metric", "Fingerprint"])
    return [Heading("Evaluation settings", 3), table, *settings] if scores else []


def _json(value: Any) -> Code:
    return Code(json.dumps(value, ensure_ascii=False, indent=2), "json")
