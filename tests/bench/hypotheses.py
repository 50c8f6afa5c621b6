"""What the lab's long tables say of eleven hypotheses about the four papers, from the committed result files alone.

    python -m tests.bench.hypotheses        # writes claims.md and README.md in results/tables

A hypothesis is a list of tests; each is a figure with an interval and a bound that it must keep:

    supported       every test's 95% interval lies on its side of the bound
    contradicted    at least one interval lies wholly on the other side, at 95% for all of its tests together
    cannot decide   neither, or fewer than SEEDS trainings of a method on a domain
    not run         neither, and a table that a test needs is not there yet

Contrasts of methods are paired by seed and item, with an interval over both (evals.stats.crossed). Nothing that has not
run is guessed.
"""

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal

import numpy as np
from scipy import stats as distributions

from evals.compare.items import BASE
from reports.numbers import counted
from tests.bench import lab_tables, table_figures, table_pages
from tests.bench.correlations import r2_interval
from tests.bench.forgetting_scores import load_runs, select_panels, to_panels
from tests.bench.table_lines import RESULTS, Line, read

PAGE = RESULTS / "claims.md"
INDEX = RESULTS / "README.md"
TABLES = (
    "main",
    "kept",
    "methods",
    "reinforced",
    "raft",
    "sdft",
    "warm",
    "knowledge",
    "working",
    "sequence",
    "dart",
    "agent",
    "backbones",
)
REAL, SECOND = "smollm2", "smollm2_chemistry"
DOMAINS = ("bank", "facts")
"""Of tests/bench/forgetting.py."""
SEEDS = 3
MARGIN = 0.05
"""What counts as no difference: that of `report.margin`."""
CONFIDENCE = 0.95

Rule = Literal["above", "below", "within"]
State = Literal["holds", "fails", "open", "too few seeds", "missing"]
Verdict = Literal["supported", "contradicted", "cannot decide", "not run"]
Tables = Mapping[str, Sequence[Line]]


@dataclass(frozen=True, slots=True)
class Figure:
    value: float
    low: float
    high: float
    n: str
    """What it rests on, in words."""
    seeds: int
    """The fewest trainings of a method on a domain."""


@dataclass(frozen=True, slots=True)
class Test:
    says: str
    """The figure, and where it comes from."""
    figure: Callable[[Tables, float], Figure | None]
    """With the confidence of its interval; None where a line that it needs is not there."""
    rule: Rule = "above"
    bound: float = 0.0
    points: bool = True
    """Percentage points, else the number itself."""
    control: bool = False
    """What the other tests rest on: where it does not hold, they tell nothing."""


@dataclass(frozen=True, slots=True)
class Hypothesis:
    name: str
    says: str
    tests: tuple[Test, ...]
    note: str = ""


# ---- deciding


def state(figure: Figure | None, wide: Figure | None, rule: Rule, bound: float) -> State:
    """`wide` has the interval at the confidence that holds for all tests of the hypothesis together."""
    if figure is None or wide is None:
        return "missing"
    if figure.seeds < SEEDS:
        return "too few seeds"
    if rule == "within":
        holds = -bound < figure.low and figure.high < bound
        fails = wide.low >= bound or wide.high <= -bound
    else:
        sign = 1 if rule == "above" else -1
        holds = min(sign * figure.low, sign * figure.high) > sign * bound
        fails = max(sign * wide.low, sign * wide.high) <= sign * bound
    return "holds" if holds else "fails" if fails else "open"


def verdict(states: Sequence[State]) -> Verdict:
    if "fails" in states:
        return "contradicted"
    if "missing" in states:
        return "not run"
    return "supported" if all(each == "holds" for each in states) else "cannot decide"


def decided(hypothesis: Hypothesis, tables: Tables) -> tuple[Verdict, list[tuple[Test, Figure | None, State]]]:
    joint = 1 - (1 - CONFIDENCE) / len(hypothesis.tests)
    found: list[tuple[Test, Figure | None, State]] = []
    for test in hypothesis.tests:
        figure = test.figure(tables, CONFIDENCE)
        one = state(figure, test.figure(tables, joint), test.rule, test.bound)
        found.append((test, figure, "open" if test.control and one == "fails" else one))
    return verdict([each for _, _, each in found]), found


# ---- figures


def points(table: str, of: str, **weights: float) -> Callable[[Tables, float], Figure | None]:
    """A contrast of methods (tests/bench/table_figures.py); `base` is the model before training."""

    def figure(tables: Tables, confidence: float) -> Figure | None:
        known = tables.get(table, ())
        if table in DOMAINS:
            found = table_figures.contrast_panels([select_panels(to_panels(known), of)], weights, confidence)
        else:
            found = table_figures.contrast(known, weights, of, confidence)
        if found is None:
            return None
        rests_on = f"{found.n_items} items, {counted(sum(found.seeds), 'run')}"
        return Figure(found.value, found.low, found.high, rests_on, min(found.seeds))

    return figure


def balance(table: str, method: str) -> Callable[[Tables, float], Figure | None]:
    """log2 of cross-entropy over weighted divergence, means of the last ten steps; t interval over runs."""

    def ratio(line: Line) -> float | None:
        found = line["logged"]
        parts = [found.get(name) for name in ("sft_loss", "kl_loss", "lambda")]
        return math.log2(parts[0] / (parts[1] * parts[2])) if all(parts) else None

    def figure(tables: Tables, confidence: float) -> Figure | None:
        values = table_figures.measured(tables.get(table, ()), method, ratio)
        return _t(values, confidence, "runs") if values else None

    return figure


def apart(table: str, first: str, second: str, part: str, name: str) -> Callable[[Tables, float], Figure | None]:
    """Difference of a figure of the lines, paired by seed; t interval."""

    def figure(tables: Tables, confidence: float) -> Figure | None:
        known = [line for line in tables.get(table, ()) if name in line.get(part, {})]
        sides = [{(x["domain"], x["seed"]): x[part][name] for x in known if x["method"] == m} for m in (first, second)]
        values = [sides[0][key] - sides[1][key] for key in sides[0] if key in sides[1]]
        return _t(values, confidence, "pairs of runs") if values else None

    return figure


def _t(values: Sequence[float], confidence: float, what: str) -> Figure:
    mean, n = float(np.mean(values)), len(values)
    error = float(np.std(values, ddof=1)) / math.sqrt(n) if n > 1 else math.nan
    half = float(distributions.t.ppf((1 + confidence) / 2, n - 1)) * error if n > 1 else math.nan
    return Figure(mean, mean - half, mean + half, f"{n} {what}", n)


def naturalness(tables: Tables, confidence: float) -> Figure | None:
    """Points of general mean for a nat more in the data, at equal domain accuracy: the slope of a least-squares plane
    through the means of all methods of `agent` and `dart`, which are fine-tuning on different rows. t interval; raw
    rows, which stand in both tables, count once."""
    rows, seeds = [], []
    for table in ("agent", "dart"):
        known = [line for line in tables.get(table, ()) if "nll" in line.get("data", {})]
        for method in dict.fromkeys(line["method"] for line in known):
            if table == "dart" and method in ("sft_raw", "self_sft"):
                continue
            own = [line for line in known if line["method"] == method]
            scores = [mean_of(line) for line in own]
            domain, general = np.mean([s[0] for s in scores]), np.mean([s[1] for s in scores])
            rows.append((float(np.mean([line["data"]["nll"] for line in own])), float(domain), float(general)))
            seeds.append(len(own))
    if len(rows) < 8 or not {"agent", "dart"} <= {t for t in tables if tables[t]}:
        return None
    x = np.array([(1.0, nll, domain) for nll, domain, _ in rows])
    y = np.array([general for _, _, general in rows])
    weights, *_ = np.linalg.lstsq(x, y, rcond=None)
    left = y - x @ weights
    df = len(rows) - x.shape[1]
    error = math.sqrt(float(left @ left) / df * float(np.linalg.inv(x.T @ x)[1, 1]))
    half = float(distributions.t.ppf((1 + confidence) / 2, df)) * error
    return Figure(weights[1], weights[1] - half, weights[1] + half, f"{len(rows)} data sets", min(seeds))


def explained(tables: Tables, confidence: float) -> Figure | None:
    """R² of what was forgotten on forward KL on the new task's prompts, over methods' means (runs of one method are not
    independent), interval by the noncentral F. The three tables that cross methods must be there."""
    needed = ("main", "methods", "sdft")
    if not all(any(line["seed"] is not None for line in tables.get(table, ())) for table in needed):
        return None
    by_method: dict[tuple[str, str], dict[str, tuple[float, float]]] = {}
    first: dict[str, tuple[str, str]] = {}
    for table in (*needed, "raft"):
        known = tables.get(table, ())
        base = {line["domain"]: mean_of(line)[1] for line in known if line["method"] == BASE}
        trained = [line for line in known if "forward_kl" in line["logged"]]
        alike = {line["method"]: first[line["checkpoint"]] for line in trained if line["checkpoint"] in first}
        for line in trained:  # a method of two tables, told by a checkpoint that both have, is one
            method = alike.get(line["method"], (table, line["method"]))
            first.setdefault(line["checkpoint"], method)
            lost = base[line["domain"]] - mean_of(line)[1]
            by_method.setdefault(method, {})[line["checkpoint"]] = (line["logged"]["forward_kl"], lost)
    x, y = np.array([np.mean([*each.values()], axis=0) for each in by_method.values()]).T
    r2 = float(np.corrcoef(x, y)[0, 1] ** 2)
    low, high = r2_interval(r2, len(x), 1, confidence)
    return Figure(r2, low, high, f"{len(x)} methods", min(map(len, by_method.values())))


def mean_of(line: Line) -> tuple[float, float]:
    """Of one run: domain (cells that training covered) and general mean."""
    found: dict[str, list[float]] = {"domain": [], "general": []}
    for name, packed in line["right"].items():
        if packed["kind"] in found and not name.endswith("_unseen"):
            found[packed["kind"]].append(float(table_figures.unpacked(packed).mean()))
    return float(np.mean(found["domain"])), float(np.mean(found["general"]))


# ---- the hypotheses


def _pair(table: str, first: str, second: str, *, rule: Rule = "above", bound: float = 0.0) -> tuple[Test, Test]:
    return tuple(  # type: ignore[return-value]
        Test(f"{first} − {second}, {of} ({table})", points(table, of, **{first: 1, second: -1}), rule, bound)
        for of in ("domain", "general")
    )


def _sdft(preset: str, *more: Test) -> tuple[Test, ...]:
    arm = f"sdft_{preset}"
    kept = points("main", "general", **{arm: 1, "sft_raw": -1})
    learnt = points("main", "domain", **{arm: 1, BASE: -1})
    return (
        Test(f"{arm} − sft_raw, general (main)", kept, bound=MARGIN),
        Test(f"{arm} − base, domain (main), where the answer lifts the teacher", learnt, bound=MARGIN),
        *more,
    )


FIXED = ("fixed_0.1", "fixed_1", "fixed_10")
MEANS = {"both": "mean of domain and general"}
HYPOTHESES = (
    Hypothesis(
        "H1",
        "RAFT is better than plain fine-tuning on the raw rows, on the domain and on general skill.",
        _pair("main", "raft", "sft_raw"),
    ),
    *(
        Hypothesis(
            f"H1 (SmolLM2, {of})",
            says,
            tuple(Test(f"raft − sft, {of} ({each})", points(each, of, raft=1, sft=-1)) for each in DOMAINS),
        )
        for of, says in {
            "general": "On a real model, RAFT keeps more general skill than plain fine-tuning.",
            "domain": "It also learns more of the domain. Plain fine-tuning leaves little room for that on these rows.",
        }.items()
    ),
    Hypothesis(
        "H2",
        "Fused rows alone help a little; the answer-conditioned distillation along rollouts adds more than they do.",
        (
            *_pair("raft", "sft_fused", "sft_raw"),
            *(
                Test(
                    f"(raft − sft_fused) − (sft_fused − sft_raw), {MEANS.get(of, of)} (raft)",
                    points("raft", of, raft=1, sft_fused=-2, sft_raw=1),
                )
                for of in ("domain", "both")
            ),
        ),
        "General skill alone would compare unlike things in the last test: by then RAFT has learnt far more of the "
        "domain.",
    ),
    Hypothesis(
        "H2 (SmolLM2)",
        "The same on a real model.",
        (
            *_pair("facts", "sft_fused", "sft"),
            Test(
                "(raft − sft_fused) − (sft_fused − sft), general (facts)",
                points("facts", "general", raft=1, sft_fused=-2, sft=1),
            ),
        ),
    ),
    Hypothesis(
        "H3",
        "The more the teacher is shown, the better the domain and the more is kept: nothing, the raw answer, the fused "
        "one. Another row's answer is worse for the domain than none.",
        (
            *_pair("raft", "fixed_1", "kl_fused_1"),
            *_pair("raft", "raft", "shown_raw"),
            Test(
                "shuffled_1 − kl_fused_1, domain (raft)",
                points("raft", "domain", shuffled_1=1, kl_fused_1=-1),
                "below",
            ),
        ),
        "fixed_1, kl_fused_1 and shuffled_1 have a KL weight of 1. With the averaged weight, which grows without "
        "limit where the teacher is blind, kl_fused learns nothing at all.",
    ),
    Hypothesis(
        "H4",
        "The averaged weight keeps cross-entropy and weighted divergence about equal, and is not worse than the best "
        "fixed weight.",
        (
            Test(
                "log2 of cross-entropy over weighted divergence at the end of raft (raft)",
                balance("raft", "raft"),
                "within",
                1.0,
                False,
            ),
            *(
                Test(
                    f"raft − {fixed}, mean of domain and general (raft)",
                    points("raft", "both", **{"raft": 1, fixed: -1}),
                    bound=-MARGIN,
                )
                for fixed in FIXED
            ),
            Test(
                "raft − fixed_10, unseen cells (raft)",
                points("raft", "unseen", raft=1, fixed_10=-1),
                bound=-MARGIN,
            ),
        ),
        "RAFT is tested against each fixed weight, so also against the best. The mean of domain and general stands "
        "for the trade-off between them; unseen cells follow from the domain's rule and were not trained.",
    ),
    Hypothesis(
        "H4 (SmolLM2, first half)",
        "The averaged weight keeps the two terms about equal on a real model.",
        tuple(
            Test(
                f"log2 of cross-entropy over weighted divergence at the end of raft ({each})",
                balance(each, "raft"),
                "within",
                1.0,
                False,
            )
            for each in DOMAINS
        ),
    ),
    Hypothesis(
        "H5",
        "With the rest in one bucket, more than the top 64 tokens make no difference.",
        _pair("raft", "k512_bucket", "k64_bucket", rule="within", bound=MARGIN),
        "The lab's vocabulary has 1,024 tokens: 512 are half of them.",
    ),
    Hypothesis(
        "H6 (paper)",
        "On-policy self-distillation as printed (reverse divergence) keeps far more general skill than plain "
        "fine-tuning, and gains on the domain where what the teacher is shown lifts it.",
        _sdft("paper"),
        "From the base no answer becomes right: it learns the beginning of the answer's word and stops early, because "
        "reverse KL raises the probability of the full stop.",
    ),
    Hypothesis(
        "H6 (paper, warm start)",
        "The same learns the domain once two epochs along the forward divergence have gone before.",
        (
            Test(
                "sdft_paper − its warm start, domain (warm)",
                points("warm", "domain", **{"sdft_paper": 1, "short@warm": -1}),
                bound=MARGIN,
            ),
        ),
    ),
    Hypothesis(
        "H6 (released)",
        "The same as released (forward divergence); without a lift it gains nothing, and with a larger one more.",
        _sdft(
            "released",
            Test(
                "sdft_blind − base, domain (sdft): no lift",
                points("sdft", "domain", sdft_blind=1, base=-1),
                "below",
                MARGIN,
            ),
            Test(
                "sdft_answer − sdft_text, domain (knowledge)",
                points("knowledge", "domain", sdft_answer=1, sdft_text=-1),
            ),
        ),
        "The table `knowledge` has the teacher check's lifts on the articles.",
    ),
    Hypothesis(
        "H6 (SmolLM2)",
        "As released, on a real model.",
        tuple(
            Test(f"sdft − {other}, {of} ({each})", points(each, of, **{"sdft": 1, other: -1}), bound=MARGIN)
            for each in DOMAINS
            for other, of in (("sft", "general"), (BASE, "domain"))
        ),
    ),
    Hypothesis(
        "H7",
        "Rows that the base finds likelier make it forget less, at equal domain accuracy.",
        (Test("points of general mean for a nat more in the data (agent, dart)", naturalness, "below"),),
        "The lab's base never answers a domain unaided, so S3FT's own-answer leg has no rows here, and the 2024 "
        "rewriting is `prompted`.",
    ),
    Hypothesis(
        "H8",
        "What a model forgets is explained by forward divergence on the new task's prompts, whatever the method.",
        (Test("R² over methods (main, methods, sdft, raft)", explained, "above", 0.6, False),),
        "At the end of training, along the base's answers to training prompts. Methods that change finished weights "
        "log none.",
    ),
    Hypothesis(
        "H9",
        "At its published weight the diversity reward does nothing.",
        (
            *_pair("agent", "agent", "no_diversity", rule="within", bound=MARGIN),
            Test(
                "self-BLEU of the rewrites, agent − no_diversity (agent)",
                apart("agent", "agent", "no_diversity", "data", "self_bleu"),
                "within",
                5.0,
                False,
            ),
            Test(
                "nats a token of the rewrites, no_alignment − agent (agent): the reward does anything",
                apart("agent", "no_alignment", "agent", "data", "nll"),
                points=False,
                control=True,
            ),
        ),
        "Thirty steps on the lab write the same words whatever part of the reward is left out. That one of them does "
        "nothing could only be told where another does something.",
    ),
    *(
        Hypothesis(
            f"H10 ({preset})",
            "A rewriter trained by RL writes better rows, at equal volume, than the same rewriter untrained and "
            "than the likeliest of as many samples.",
            tuple(
                Test(
                    f"dart_{preset} − {other}, mean of domain and general (dart)",
                    points("dart", "both", **{f"dart_{preset}": 1, other: -1}),
                )
                for other in ("prompted", "best_of_n")
            ),
        )
        for preset in ("public", "robust")
    ),
    Hypothesis(
        "H10 (SmolLM2)",
        "On a real model, both trained rewriters write better rows than the untrained one, with as many samples.",
        (*_pair("facts", "sft_dart", "sft_rewritten"), *_pair("facts", "sft_agent", "sft_rewritten")),
    ),
    Hypothesis(
        "H11",
        "On-policy self-distillation learns one task after the other without forgetting those before.",
        tuple(
            Test(
                f"sdft_released after the last of three tasks − after {task}, on {task} (sequence)",
                points("sequence", f"lab_{task}", **{"sdft_released": 1, f"sdft_released@{task}": -1}),
                bound=-MARGIN,
            )
            for task in ("clinic", "workshop")
        ),
        "As printed (reverse divergence) it learns none of the three, so that there is nothing to forget.",
    ),
)


# ---- the pages

HEAD = """\
# The papers' claims, tested

Generated by `python -m tests.bench.hypotheses` from the files beside this one. Claims are tested on
[the lab](../../../../docs/lab.md), which says nothing of large models, or where marked on
[SmolLM2-135M](fixed_rate.md), whose scores are in `results/forgetting`.

**supported**: the 95% interval of every test lies on the claim's side. **contradicted**: one lies wholly on the other
side, at 95% for all of the claim's tests together. **cannot decide**: neither, or fewer than three seeds. Differences
are in percentage points, paired by seed and item; method names are those of [the tables](README.md).
"""


def show(test: Test, figure: Figure | None) -> str:
    if figure is None:
        return ""
    scale, form = (100, "+.1f") if test.points else (1, ".2f")
    ends = "" if math.isnan(figure.low) else f" [{scale * figure.low:{form}}, {scale * figure.high:{form}}]"
    return f"{scale * figure.value:{form}}{ends}"


def wanted(test: Test) -> str:
    bound = f"{100 * test.bound:g} points" if test.points else f"{test.bound:g}"
    return {"above": f"> {bound}", "below": f"< {bound}", "within": f"within ±{bound}"}[test.rule]


def page(tables: Tables) -> str:
    results = [(each, *decided(each, tables)) for each in HYPOTHESES]
    rows = [HEAD.rstrip()]
    for each, found, tests in results:
        rows += ["", f"## {each.name}: {found}", "", each.says, ""]
        rows += ["| test | claim | figure | n | seeds | |", "|---|---|---:|---|---:|---|"]
        for test, figure, one in tests:
            rests, seeds = (figure.n, str(figure.seeds)) if figure else ("", "")
            rows.append(f"| {test.says} | {wanted(test)} | {show(test, figure)} | {rests} | {seeds} | {one} |")
        rows += ["", each.note] if each.note else []
    return "\n".join(rows) + "\n"


INDEX_HEAD = """\
# Result tables

Generated by `python -m tests.bench.hypotheses` from the files beside this one. Each table is the spec of its name in
`specs/tables`, the first two in `specs`;
`python -m tests.bench.lab_tables NAME` runs it. [Results](../../../../docs/results.md) has the findings.

The figures were measured before `rewrite` checked a text's language and form, and with DART's alignment clipped, not
bounded by softsign. The specs keep all other settings, so a rerun differs in `dart_public` and `dart_robust`,
and wherever those checks reject a text.

| column | meaning |
|---|---|
| domain, unseen | accuracy on trained cells, and on cells that follow from the rule |
| vs baseline | paired difference, in points |
| forward KL | from the base on training prompts, in nats per token |
| words | length of answers to domain questions |
| seconds, tokens | of one training run; tokens generated for data, rewriter and rollouts |
| chosen | by validation from the spec's grid; if it is the largest rate, a better one may lie beyond |
"""


NOTES = {
    REAL: "A real model, SmolLM2-135M-Instruct, learns function calls at a learning rate of 1e-4 (`sft_gentle`: 2e-5). "
    "domain: exact calls of another kind of functions than was trained. generative: IFEval and free writing.\n\n",
    SECOND: "The same model on 96 chemistry questions with four options. A guess gets 25%: it learns the form of the "
    "answer, and shows no gain in chemistry.\n\n",
    "warm": "Both methods begin with the same two epochs along the forward divergence (after warm). `short` goes on "
    "with two more of those, `sdft_paper` with ten along the reverse one.\n\n",
    "backbones": "The learning rate is the same for all sizes and was not tuned: plain fine-tuning learns less of "
    "the domain here than in `main`, so that RAFT's lead over it is larger than over a tuned one.\n\n",
}


def index(tables: Tables) -> str:
    parts = [INDEX_HEAD]
    for name in (REAL, SECOND, *TABLES):
        page = table_pages.page(name, lab_tables.spec_of(name, files=False), tables[name])
        parts.append(f"## {name}\n\n{NOTES.get(name, '')}{page}\n")
    return "\n".join(parts)


def load_tables() -> Tables:
    return {name: read(name) for name in (REAL, SECOND, *TABLES)} | {name: load_runs(name) for name in DOMAINS}


def main() -> None:
    tables = load_tables()
    PAGE.write_text(page(tables), "utf-8")
    INDEX.write_text(index(tables), "utf-8")


if __name__ == "__main__":
    main()
