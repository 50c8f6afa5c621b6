"""Export a step's rows for other tools: as JSONL, Parquet, or a Hugging Face dataset folder with its card.

Every row has the full conversation (`messages`) and the same split in two (`prompt`, `completion`); a preference pair
has `prompt`, `chosen` and `rejected`. Columns that begin with "refinery_" hold the provenance. Scores and the row's
custom columns are JSON text, because readers of such files need a single type per column. `columns` selects fewer,
for services that refuse any but their own. A response that the token limit cut off is left out: a chat template
closes every turn, so another trainer would teach the model to stop in mid-sentence.
"""

import json
import re
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory
from types import MappingProxyType
from typing import Any, Literal

from refinery.data import sql
from refinery.data.dataset_card import FIELDS, MARK, About, card, dataset_info, says_licences
from refinery.data.pairs import rejected
from refinery.data.parquet import read_parquet
from refinery.errors import UserError, check_known, one_line
from refinery.files.outputs import RECORDS, refuse_foreign, remove_output, replacing, write_output
from refinery.records import SOURCE, UNFINISHED, WITHHELD, Example, Outcome, as_json
from refinery.store.history import funnel
from refinery.store.outcomes import counted_as
from refinery.store.removals import leaves_removed_text, list_masking_templates
from refinery.store.store import Row, Store
from refinery.templates import same, variables
from refinery.versions import needed_by

Format = Literal["jsonl", "parquet", "hf"]
FORMATS: dict[str, Format] = {".jsonl": "jsonl", ".parquet": "parquet", "": "hf"}
"""By the ending of a name."""
CUT_OFF = "unfinished"
"""The reason for leaving out a response that the token limit cut off."""
SPLITS = ("train", "validation", "test")
COLUMNS = {name: kind for name, (kind, _) in FIELDS.items() if name not in ("chosen", "rejected")}
"""Column to DuckDB type."""
PAIRS = {name: kind for name, (kind, _) in FIELDS.items() if name not in ("messages", "completion")}
"""The same for preference pairs, as TRL's DPOTrainer reads them."""
LITERAL = re.compile(r"""(?<=[(,=\s])['"]((?:[^'"\n]|''){3,})['"]""")
"""A quoted text of a query or a template."""


def about(store: Store, fingerprint: str, called: Mapping[str, str] = MappingProxyType({})) -> About:
    """Collect the metadata of a step and all its upstream steps. `called` maps fingerprints to their current names in
    the spec, if known: the rows may have been made under another name."""
    steps: dict[str, Row] = {}
    waiting = [fingerprint]
    while waiting:
        current = waiting.pop()
        if current not in steps and (row := store.step(current)) is not None:
            steps[current] = {**row, "name": called.get(current, row["name"])}
            waiting += row["upstream"]
    rows = sorted(steps.values(), key=lambda row: row["started_at"])
    sources = {row["name"]: row["params"] for row in rows if row["op"] == SOURCE}
    own = steps[fingerprint]
    run = next((run for run in store.runs() if run["id"] == own["run_id"]), None)
    title = f"{run['name']}-{own['name']}" if run else own["name"]
    queries = [(row["params"].get("sql") or row["params"]).get("query") for row in rows if row["op"] in (SOURCE, "sql")]
    masking = [text for part in sources.values() for text in list_masking_templates(part)]
    literals = sorted({text for code in (*filter(None, queries), *masking) for text in LITERAL.findall(code)})
    info = About(title, own["name"], fingerprint, funnel(store, rows), sources, run["spec"] if run else "")
    info = replace(info, overrides=tuple(run["overrides"] if run else ()))
    masked = frozenset(same(name) for text in masking for name in variables(text))
    hides_originals = any(leaves_removed_text(store, row) for row in rows)
    return replace(info, literals=tuple(literals), masked_columns=masked, hides_originals=hides_originals)


def _exported_columns(example: Example, info: About) -> dict[str, Any]:
    """Return a row's own columns, without those that hold text which a query or a template took out. WITHHELD names
    them."""
    withheld = set(example.meta.get(WITHHELD) or ())
    if info.hides_originals:
        withheld.update(name for name, value in example.meta.items() if isinstance(value, str | list | dict))
        withheld.discard(WITHHELD)
    if info.masked_columns:
        texts = f"{example.conversation}\n{example.answer}"
        masked = (name for name in example.meta if same(name) in info.masked_columns)
        withheld.update(name for name in masked if str(example.meta[name]) not in texts)
    if not withheld:
        return example.meta
    return {**{name: value for name, value in example.meta.items() if name not in withheld}, WITHHELD: sorted(withheld)}


def select_columns(names: Sequence[str], *, pairs: bool) -> dict[str, str]:
    """Return the named columns with their types, or all if none is named. Raises UserError for an unknown name."""
    known = PAIRS if pairs else COLUMNS
    for name in names:
        check_known("column", name, known, " to export")
    return {name: known[name] for name in names} or known


def record(outcome: Outcome, info: About, *, pairs: bool = False) -> dict[str, Any]:
    """Build one exported row, with the keys of COLUMNS or PAIRS."""
    example = outcome.example
    assert example is not None
    prompt = [{"role": turn["role"], "content": turn["content"]} for turn in example.prompt]
    completion = [{"role": "assistant", "content": example.response}]
    action, reason = counted_as(outcome)
    if pairs:
        texts = {"prompt": prompt, "chosen": completion}
        texts |= {"rejected": [{"role": "assistant", "content": rejected(example)}]}
    else:
        texts = {"messages": [*prompt, *completion], "prompt": prompt, "completion": completion}
    return {
        **texts,
        "refinery_id": example.id,
        "refinery_step": info.step,
        "refinery_fingerprint": info.fingerprint,
        "refinery_split": example.split,
        "refinery_action": action,
        "refinery_reason": reason,
        "refinery_fell_back": example.fell_back,
        "refinery_answer": "" if info.hides_originals else example.answer,
        "refinery_candidates": [] if info.hides_originals else list(example.candidates),
        "refinery_parents": list(example.parents),
        "refinery_scores": as_json(outcome.scores),
        "refinery_columns": as_json(_exported_columns(example, info)),
    }


def export(
    outcomes: Iterable[Outcome],
    to: Path,
    kind: Format,
    info: About,
    splits: Iterable[str] = SPLITS,
    *,
    pairs: bool = False,
    columns: Sequence[str] = (),
    left_out: dict[str, str] | None = None,
    force: bool = False,
) -> dict[str, int]:
    """Write the rows of these splits and return the count per split. Dropped rows are skipped. `pairs`: write each row
    as a preference pair (refinery/data/pairs.py). `columns`: write only these. `left_out` gets the id of each row that
    is cut off, with the reason.

    `to` is a file (jsonl, parquet: the rows of all splits, in order) or a folder (hf: one file per split). An earlier
    export is replaced once everything is written (refinery/files/outputs.py); with `force`, any file. Raises
    UserError if writing fails, if `to` is a source file or holds something else, or if there are no rows.
    """
    check_target(to, kind, info, force=force)
    wanted, types = list(splits), select_columns(columns, pairs=pairs)
    left = Counter[str]()
    rows = _written(outcomes, wanted, left, {} if left_out is None else left_out)
    try:
        to.parent.mkdir(parents=True, exist_ok=True)
        with TemporaryDirectory(dir=to.parent, prefix=".export-") as folder:
            counts = _write_jsonl(rows, Path(folder), info, kind, types, pairs=pairs)
            if not counts:
                why = ", ".join(f"{reason} {count:,}" for reason, count in left.items())
                what = f"preference pair ({why or 'no rows'})" if pairs else f"row of the split {' or '.join(wanted)}"
                if left[CUT_OFF] and not pairs:
                    what += f": {left[CUT_OFF]:,} answers are cut off at the token limit; raise `max_tokens`"
                raise UserError(f"export: step {info.step} has no {what}")
            if kind == "hf":
                _write_folder(Path(folder), to, counts, info, types, force=force)
                return counts
            with replacing(to, force=force) as new:
                if kind == "jsonl":
                    (Path(folder) / "all.jsonl").replace(new)
                else:
                    sql.write_parquet(Path(folder) / "all.jsonl", new, types)
    except OSError as error:
        raise UserError(f"export: cannot write {to} ({error.strerror or error})") from None
    return counts


def is_cut_off(example: Example) -> bool:
    return example.meta.get(UNFINISHED) is True


def _written(
    outcomes: Iterable[Outcome], splits: Iterable[str], left: Counter[str], cut_off: dict[str, str]
) -> Iterator[Outcome]:
    """Yield the finished outcomes in these splits; count the dropped and the cut ones by reason in `left`."""
    for outcome in outcomes:
        if outcome.example is None:
            left[outcome.reason] += 1
        elif outcome.example.split in splits and is_cut_off(outcome.example):
            left[CUT_OFF] += 1
            cut_off[outcome.example.id] = CUT_OFF
        elif outcome.example.split in splits:
            yield outcome


def holds(file: Path, kind: Literal["jsonl", "parquet"]) -> str:
    """Return the fingerprint of the step that a file was exported from, or "" if it is not an export."""
    try:
        if kind == "parquet":
            first: Any = next(read_parquet(file, limit=1), {})
        else:
            with file.open(encoding="utf-8") as lines:
                first = json.loads(lines.readline())
    except OSError, ValueError, UserError:
        return ""
    return str(first.get("refinery_fingerprint", "")) if isinstance(first, dict) else ""


def check_target(to: Path, kind: Format, info: About, *, force: bool = False) -> None:
    """Raise UserError if the rows must not be written to `to`."""
    if re.match(r"(s3|gs):/", str(to)):
        raise UserError("export: writes to a disk; `output: s3://BUCKET/PATH` in the spec sends the rows to a bucket")
    read = [part.get("path") for part in info.sources.values()]
    read += [file for part in info.sources.values() for file in ((part.get("sql") or {}).get("tables") or {}).values()]
    for file in filter(None, read):
        if to.resolve() == Path(file).resolve():
            raise UserError(f"export: {to} is what the rows were read from; write them elsewhere")
    if kind != "hf" and to.is_dir():
        raise UserError(f"export: {to} is a folder; name a file, or take format hf")
    if kind != "hf" and not force and not holds(to, kind):
        refuse_foreign(to, "move it away, name another file, or replace it with `refinery export --force`")
    if kind == "hf" and to.exists():
        own = to.is_dir() and (not any(to.iterdir()) or MARK in _text(to / "README.md"))
        if not own:
            raise UserError(f"export: {to} holds something else than an export; name a new folder")


def licensed(folder: Path, license: str | None, source_licenses: Mapping[str, str]) -> bool:
    """Whether an exported folder's card states these licences for the data set and each source."""
    return says_licences(_text(folder / "README.md"), license, source_licenses)


def _text(path: Path) -> str:
    return path.read_text("utf-8", "replace") if path.is_file() else ""


def _write_jsonl(
    rows: Iterator[Outcome], folder: Path, info: About, kind: Format, columns: Mapping[str, str], *, pairs: bool
) -> dict[str, int]:
    """Write all.jsonl, or one {split}.jsonl per split; return the row count per split."""
    counts: dict[str, int] = {}
    with ExitStack() as stack:
        files: dict[str, Any] = {}
        for outcome in rows:
            assert outcome.example is not None
            split = outcome.example.split
            name = split if kind == "hf" else "all"
            if name not in files:
                files[name] = stack.enter_context((folder / f"{name}.jsonl").open("w", encoding="utf-8"))
            row = record(outcome, info, pairs=pairs)
            if kind == "jsonl" and not pairs:  # OpenAI's mark; Parquet's turns have only role and content
                for index in outcome.example.unlearnt_turns:
                    row["messages"][index] = {**row["messages"][index], "weight": 0}
            files[name].write(json.dumps({column: row[column] for column in columns}, ensure_ascii=False) + "\n")
            counts[split] = counts.get(split, 0) + 1
    return {split: counts[split] for split in SPLITS if split in counts}


def _write_folder(
    rows: Path, to: Path, counts: Mapping[str, int], info: About, columns: Mapping[str, str], *, force: bool
) -> None:
    """Write data/{split}.parquet, the card, and LLaMA-Factory's dataset_info.json (only for `messages`: it reads
    pairs in another format)."""
    outside = to.absolute().parent
    for split in SPLITS:
        target = to / "data" / f"{split}.parquet"
        if split in counts:
            with replacing(target, force=force, keep_in=outside) as new:
                sql.write_parquet(rows / f"{split}.jsonl", new, columns)
        else:
            remove_output(target, keep_in=outside)
    if "messages" in columns:
        text = json.dumps(dataset_info(info.name, counts), indent=2, ensure_ascii=False) + "\n"
        write_output(to / "dataset_info.json", text, force=force, keep_in=outside)
    else:
        remove_output(to / "dataset_info.json", keep_in=outside)
    write_output(to / "README.md", card(info, counts, columns, to), force=force, keep_in=outside)


def push(
    folder: Path,
    repo: str,
    *,
    private: bool,
    kind: str = "dataset",
    card: Path | None = None,
    marks: Sequence[str] = (MARK,),
) -> str:
    """Upload a folder to the hub as a data set or a "model", with `card` as its README.md if given; return its URL.
    Raises UserError if the hub refuses it, if a `private` upload would go to an existing public repository, or if the
    repository has a card with none of the `marks` of a generated one."""
    with needed_by("pushing"):
        from huggingface_hub import HfApi
        from huggingface_hub.errors import HfHubHTTPError, HFValidationError
    api = HfApi()
    try:
        address = api.create_repo(repo, repo_type=kind, private=private, exist_ok=True)
        # the address has the owner, which `repo` may lack; `private` has no effect on a repository that exists
        there: Any = api.repo_info(address.repo_id, repo_type=kind)
        if private and there.private is False:
            cure = "ask for a public upload (--public), or name another repository"
            raise UserError(f"{address.repo_id} exists and is public, so nothing was uploaded; {cure}")
        if any(file.rfilename == "README.md" for file in there.siblings or ()):
            with TemporaryDirectory() as temporary:
                text = _text(
                    Path(api.hf_hub_download(address.repo_id, "README.md", repo_type=kind, local_dir=temporary))
                )
            if has_own_words(text, marks):
                cure = "rename it there, or name another repository"
                raise UserError(f"{address.repo_id} has somebody's own README.md, so nothing was uploaded; {cure}")
        target: dict[str, Any] = {"repo_id": address.repo_id, "repo_type": kind, "commit_message": "Upload by Refinery"}
        ignored = [f"*{RECORDS}/*", *(["README.md"] if card else [])]
        api.upload_folder(folder_path=folder, ignore_patterns=ignored, **target)
        if card:
            api.upload_file(path_or_fileobj=card, path_in_repo="README.md", **target)
    except (HfHubHTTPError, HFValidationError, OSError) as error:
        refused = getattr(getattr(error, "response", None), "status_code", None) in (401, 403)
        cure = "; log in with a token that may write there: `hf auth login`, or HF_TOKEN" if refused else ""
        raise UserError(f"the hub refused {repo} ({one_line(error) or type(error).__name__}){cure}") from None
    return str(address)


def has_own_words(card: str, marks: Sequence[str]) -> bool:
    """The hub's form for a new repository writes a card with nothing but front matter."""
    body = re.sub(r"\A---\s.*?^---", "", card, flags=re.DOTALL | re.MULTILINE)
    return bool(body.strip()) and not any(mark in card for mark in marks)
