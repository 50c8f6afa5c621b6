"""Measure the effect of refining by comparing any two steps, and show which rows pass as a threshold moves."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from dataclasses import asdict, dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING, Any

from refinery.errors import UserError, check_known, did_you_mean
from refinery.lab import MODELS
from refinery.models.local.devices import is_out_of_memory
from refinery.models.settings import ModelSpec
from refinery.records import REVIEW, SOURCE
from refinery.spec.spec import Spec, asking
from refinery.spec.spec import asked as list_asked
from refinery.store.store import Row, Store
from refinery.versions import needed_by
from reports.data import RAW, Swept

if TYPE_CHECKING:
    from refinery.diagnostics._gates import Reference
    from refinery.diagnostics._groups import Grouping
    from refinery.diagnostics._pairs import Pairs
    from refinery.diagnostics.faithfulness import ReviewedSample
    from refinery.pipeline.context import RunContext


def diagnose_steps(spec: Spec, run: RunContext) -> None:
    """Measure the effect of refining, for the report. Stored measurements are reused."""
    work = Diagnosis(run.store, spec, run.rows_of_steps(spec))
    if not work.refined_steps:
        return
    pairs = work.pairs()
    for number, (raw, refined) in enumerate(pairs):
        run.progress.update("diagnostics", number, len(pairs), f"{raw} and {refined}")
        try:
            work.compare(raw, refined)
        except Exception as error:  # a side measurement must not cost the report
            if not is_out_of_memory(error):
                raise
            run.progress.note(f"note: diagnostics of {raw} and {refined} were left out: out of memory")
    run.progress.update("diagnostics", len(pairs), len(pairs))


def _find_counting_model(spec: Spec) -> ModelSpec | None:
    """Return the model whose tokens measure lengths: the base model if the spec names or trains one, else `self` if
    its tokenizer is known. The default of `model` is the shipped model, whose tokens say nothing about other texts."""
    if "model" in spec.model_fields_set or spec.train or spec.evaluate or spec.rewriters:
        return ModelSpec(model=spec.model, revision=spec.revision, trust_remote_code=spec.trust_remote_code)
    own = spec.models["self"]
    if own.backend == "openai":
        return own.model_copy(update={"model": own.tokenizer}) if own.tokenizer else None
    return own if own.model != spec.model or "self" in asking(spec, "model") else None


def headline_pair(pairs: Sequence[tuple[str, str]]) -> tuple[str, str]:
    """Pick the default comparison of the references with the training data."""
    return next((pair for pair in reversed(pairs) if pair[0] == RAW), pairs[-1])


@dataclass(frozen=True)
class Measured:
    """The measurements of a pair of steps."""

    raw: str
    refined: str
    pairs: int
    fell_back: int
    left_out: int
    """Rows of the refined step that the raw one does not have."""
    mixed_in: int
    """Unrefined rows from other sources; they form no pairs."""
    rows: list[Row]
    """Rows of the table `diagnostics`."""
    notes: list[str]
    groupings: list[Grouping] = field(default_factory=list)
    """Where the data moved: by topic and by column."""

    def plain(self) -> dict[str, Any]:
        """Return a dict for JSON, each measure with its meaning."""
        from refinery.diagnostics import meaning

        measures = []
        for row in self.rows:
            known = meaning(row["family"], row["name"]) or (None, None)
            detail = {key: value for key, value in row["detail"].items() if key != "by"}
            measures.append({**row, "detail": detail, "meaning": known[0], "how_to_read": known[1]})
        own = asdict(self)
        del own["rows"]
        return {**own, "measures": measures}


@dataclass
class Diagnosis:
    """Measures the steps of one store."""

    store: Store
    spec: Spec | None
    steps: dict[str, Row]
    """The newest step of each name, in dependency order."""
    _pairs: dict[tuple[str, str], Pairs] = field(default_factory=dict, init=False)

    @property
    def refined_steps(self) -> list[str]:
        """The steps whose rows have references. Those made from shipped prompts alone have none."""
        shipped: set[str] = set()
        for step in self.steps.values():
            from_shipped = step["upstream"] and shipped.issuperset(step["upstream"])
            if from_shipped or (step["op"] == SOURCE and step["params"].get("shipped")):
                shipped.add(step["fingerprint"])
        return [
            name for name, step in self.steps.items() if step["op"] != SOURCE and step["fingerprint"] not in shipped
        ]

    def pairs(self, asked: Sequence[str] | None = None) -> list[tuple[str, str]]:
        """Which steps to compare, as (raw, refined). The two in `asked`, if given. Otherwise the references, the first
        step that changed answers and the last step, each with those before it."""
        if asked:
            if [self.fingerprint(name) for name in asked][1] == "":
                raise UserError(f"--steps {asked[0]} {asked[1]}: the references come first: --steps raw {asked[0]}")
            return [(asked[0], asked[1])]
        graph = self.refined_steps
        if not graph and any(step["op"] != SOURCE for step in self.steps.values()):
            raise UserError(f"{self.store.path}: its steps only answer shipped prompts, so no answer was refined")
        if not graph:
            raise UserError(f"{self.store.path} holds no refined step yet: run the refine stage first")
        last = self.spec.train.data if self.spec and self.spec.train and self.spec.train.data in graph else graph[-1]
        graph = [name for name in graph if self.steps[name]["op"] != REVIEW] or graph
        first = next((name for name in graph if self._changed(name)), last)
        return [(RAW, last)] if first == last else [(RAW, first), (RAW, last), (first, last)]

    def fingerprint(self, name: str) -> str:
        """Fingerprint of a step; "" for the references."""
        if name == SOURCE or (name == RAW and name not in self.steps):
            return ""
        check_known("step", name, [RAW, *self.steps], f" in {self.store.path.name}")
        return str(self.steps[name]["fingerprint"])

    def _changed(self, name: str) -> bool:
        return any(part["action"] == "changed" for part in self.store.funnel(self.steps[name]["fingerprint"]))

    def _read_pairs(self, raw: str, refined: str) -> Pairs:
        from refinery.diagnostics._pairs import read_pairs

        if (raw, refined) not in self._pairs:
            step, against, reference = self.fingerprint(refined), self.fingerprint(raw), self.reference
            self._check_paired(raw, refined)
            self._pairs[raw, refined] = read_pairs(self.store, step, against, reference.target if reference else None)
        return self._pairs[raw, refined]

    def glance(self, raw: str, refined: str) -> Measured:
        """Return the measures that take no time."""
        from refinery.diagnostics import glance

        pairs = self._read_pairs(raw, refined)
        return Measured(raw, refined, len(pairs), pairs.fell_back, pairs.left_out, pairs.mixed_in, glance(pairs), [])

    def group(self, raw: str, refined: str, by: str = "") -> list[Grouping]:
        """Measure each topic, or each value of the column `by`; by default both, for every column with a few values."""
        from refinery.diagnostics._groups import group_pairs
        from refinery.diagnostics._verdicts import read_verdicts

        step, pairs = self.fingerprint(refined), self._read_pairs(raw, refined)
        verdicts = None if self.fingerprint(raw) else read_verdicts(self.store, step, pairs)
        return group_pairs(self.store, step, pairs, self.tools[0]["encoder"], verdicts, by)

    def compare(
        self,
        raw: str,
        refined: str,
        model: str = "",
        rows: int = 200,
        max_tokens: int = 512,
        *,
        entailment: bool | None = False,
    ) -> Measured:
        """Take every available measure. With `model`, a name from the spec, also measure its own answers to `rows` rows
        and the likelihoods of both sides. `entailment`: whether a cross-encoder reads answers that no step has checked;
        None leaves out those of the shipped model, whose made-up words it does not know."""
        from refinery import diagnostics
        from refinery.diagnostics._gates import find_gates, judge_gates
        from refinery.diagnostics._verdicts import read_verdicts
        from refinery.diagnostics.faithfulness import open_entailment
        from refinery.diagnostics.preference import Labels

        step, against, reference = self.fingerprint(refined), self.fingerprint(raw), self.reference
        pairs = self._read_pairs(raw, refined)
        tools, notes = {**self.tools[0], "reference": reference}, list(self.tools[1])
        if not against:
            tools["verdicts"] = read_verdicts(self.store, step, pairs)
            tools["sample"] = self._read_sample(refined)
        if entailment or (entailment is None and self.spec and set(MODELS).isdisjoint(list_asked(self.spec))):
            tools["entailment"] = open_entailment(pairs, tools.get("verdicts"), notes, self.store)
        if reference and not against:
            tools["gates"] = judge_gates(self.store, find_gates(self.store, self._behind(step)), reference)
        if labels := self._read_labels(refined, against):
            tools["labels"] = Labels(labels)
        if model:
            tools |= self._asked(pairs, step, model, rows, max_tokens, notes)
        families = diagnostics.all_families()
        found = diagnostics.run(self.store, step, against=against, families=families, pairs=pairs, **tools)
        notes += diagnostics.missing_libraries()
        if counted_by := next((row["detail"].get("tokenizer") for row in found if row["name"] == "tokens_ratio"), None):
            notes.append(f"tokens are those of {counted_by}")
        if not model and not any(row["family"] == "likelihood" for row in found):
            notes.append("no model was given: --model self adds distances to its own answers, and likelihoods")
        apart = pairs.fell_back, pairs.left_out, pairs.mixed_in
        return Measured(raw, refined, len(pairs), *apart, found, notes)

    def _read_sample(self, name: str) -> ReviewedSample | None:
        """A sample is of the texts that the steps delivered, before any review."""
        from refinery.data.formats.decisions import read_decisions
        from refinery.diagnostics.faithfulness import ReviewedSample
        from refinery.ops._review.rows import list_rows
        from refinery.ops._review.sample import mark_sample

        if self.spec is None or self.spec.decisions_file is None:
            return None
        step = self.steps[name]
        while step["op"] in ("export", REVIEW):
            step = self.store.step(step["upstream"][0]) or {"op": ""}
        rows = list_rows(self.store, step["fingerprint"])
        return ReviewedSample(mark_sample(read_decisions(self.spec.decisions_file), rows))

    def _read_labels(self, name: str, against: str) -> list[Row]:
        """A label holds for its two texts, so those given at any step count wherever the texts are the same."""
        steps = dict.fromkeys(step["fingerprint"] for step in self._behind(self.steps[name]["fingerprint"]))
        return [label for step in steps for label in self.store.preferences(step, against)]

    def _check_paired(self, raw: str, refined: str) -> None:
        """Rows are paired by id, which those of two sources do not share."""
        if raw == RAW or raw not in self.steps:
            return
        sources = [
            {step["params"].get("path") or step["name"] for step in self._behind(fingerprint) if step["op"] == SOURCE}
            for fingerprint in (self.steps[raw]["fingerprint"], self.steps[refined]["fingerprint"])
        ]
        if sources[0].isdisjoint(sources[1]):
            command = shlex.join(["refinery", "diagnose", *map(min, sources)])
            raise UserError(
                f"--steps {raw} {refined}: they read different sources; `{command}` pairs files by question"
            )

    @cached_property
    def reference(self) -> Reference | None:
        from refinery.diagnostics._gates import reference_of

        return reference_of(list(self.steps.values()), self.spec)

    @cached_property
    def tools(self) -> tuple[dict[str, Any], list[str]]:
        """The sentence encoder and the base model's tokenizer (None where missing), and a note for each that is
        missing."""
        found: dict[str, Any] = {}
        missing = []
        makers = {"encoder": ("embeddings", self._encoder), "tokenizer": ("lengths in tokens", self._tokenizer)}
        for name, (what, make) in makers.items():
            try:
                found[name] = make()
            except (UserError, OSError, ValueError) as error:
                found[name] = None
                missing.append(f"without {what}: {error}")
        return found, missing

    def _encoder(self) -> Any:
        from refinery.models.encoder import Encoder, StoredEncoder
        from reports.versions import name_encoder

        return StoredEncoder(Encoder(name_encoder(list(self.steps.values()))), self.store)

    def _tokenizer(self) -> Any:
        from refinery.models import folder

        if self.spec is None:
            raise UserError("a store alone names no model")
        model = _find_counting_model(self.spec)
        if model is None:
            raise UserError("the spec names no base model; set `model`, or `tokenizer` under models.self")
        if (path := folder(model.model, model.revision)) is None:
            raise UserError(f"{model.model} is not on this machine")
        with needed_by("a tokenizer"):
            from transformers import AutoTokenizer
        tokenizer = AutoTokenizer.from_pretrained(path, trust_remote_code=model.trust_remote_code)
        tokenizer.name_or_path = "@".join(filter(None, [model.model, model.revision]))  # stored with the lengths
        return tokenizer

    def _behind(self, step: str) -> list[Row]:
        """The step and everything that it depends on."""
        wanted, rows = {step}, list(self.steps.values())
        for row in reversed(rows):
            if row["fingerprint"] in wanted:
                wanted |= set(row["upstream"])
        return [row for row in rows if row["fingerprint"] in wanted]

    def _asked(
        self, pairs: Pairs, step: str, model: str, rows: int, max_tokens: int, notes: list[str]
    ) -> dict[str, Any]:
        from refinery.diagnostics._asked import ask_model, prompts_of

        if self.spec is None:
            raise UserError("--model needs the spec, which names the models; this is a store")
        check_known("model", model, self.spec.models, " in the spec")
        prompts = prompts_of(self.store, step, [pair.id for pair in pairs.sample(rows)])
        with self.store.run_lock():
            own, likelihoods, failures = ask_model(self.spec, self.store, pairs, prompts, model, rows, max_tokens)
        notes += [f"{n} requests to {model} failed: {reason}" for reason, n in failures.items()]
        if likelihoods is None:
            notes.append(f"{model} is a server, which gives no likelihoods")
        return {"own": own, "likelihoods": likelihoods}

    def sweep(self, param: str, asked: Sequence[str] | None = None) -> tuple[list[Swept], list[str]]:
        """The gates that use this threshold, in all steps or those in `asked`, and notes on steps where it cannot be
        varied."""
        from refinery.diagnostics._gates import examples_near, find_gates, thresholds_of

        steps = [step for name, step in self.steps.items() if not asked or name in asked]
        gates = find_gates(self.store, steps)
        notes = [
            f"{param} of {step['name']} ({step['op']}) cannot be varied here: {why}"
            for step in steps
            if isinstance(why := thresholds_of(step).get(param), str) and step["params"].get(param) is not None
        ]
        found = [gate for gate in gates if gate.param == param]
        if not found and notes:
            raise UserError("; ".join(notes))
        if not found:
            known = sorted({gate.param for gate in gates})
            there = f"; there are: {', '.join(known)}" if known else "; none of its steps has a threshold"
            raise UserError(f'no threshold "{param}" in {self.store.path.name}{did_you_mean(param, known)}{there}')
        return [Swept(gate, *examples_near(self.store, gate, self.reference)) for gate in found], notes
