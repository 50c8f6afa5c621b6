"""The real models' tables, on scores that can be counted by hand."""

from copy import deepcopy

import pytest

from tests.bench import forgetting_curves, forgetting_tables
from tests.bench.forgetting_scores import to_panels
from tests.bench.forgetting_tables import format_arms, format_counterparts, format_points, format_rivals, format_rounds
from tests.bench.hypotheses import points


def run(method, seed, **right):
    sizes = {"domain": 50, "skills_maths": 100, "skills_code": 20, "public_gsm8k": 10}
    scores = {
        name: {"items": name, "right": ("1" * right[name.split("_")[-1]]).ljust(size, "0")}
        for name, size in sizes.items()
    }
    return {"method": method, "seed": seed, "scores": scores}


RUNS = [
    run("base", 0, domain=0, maths=80, code=12, gsm8k=5),
    run("sft", 0, domain=40, maths=10, code=12, gsm8k=1),
    run("sft", 1, domain=50, maths=14, code=12, gsm8k=1),
    run("sft", 2, domain=45, maths=12, code=12, gsm8k=1),
    run("raft", 0, domain=30, maths=80, code=10, gsm8k=6),
]


def read_row(table, title):
    (line,) = [line for line in table.splitlines() if line.startswith(f"| {title}")]
    return [cell.strip() for cell in line.split("|")[2:-1]]


def read_value(cell):
    return float(cell.split()[0].strip("%").replace("−", "-"))


def test_skills_count_alike_without_public_ones_and_arms_are_compared_on_shared_seeds() -> None:
    table = format_arms(RUNS, ["sft", "raft"])
    *figures, lost = read_row(table, "plain SFT")
    assert list(map(read_value, figures)) == [90, (12 + 60) / 2, (10 + 60) / 2 - (80 + 50) / 2]
    assert lost == "maths" and read_row(table, "RAFT")[-1] == "" and "2 skills (n 120)" in table


def test_a_timed_run_and_a_faqs_own_questions_get_columns() -> None:
    runs = deepcopy([RUNS[0], RUNS[-1] | {"seconds": 1500, "cores": 2, "peak_gib": 4.5}])
    for each, right in zip(runs, ("0000", "1110"), strict=True):
        each["scores"]["recall"] = {"items": "", "right": right}
    table = format_arms(runs, ["raft"])
    cost, task, recall, *_ = read_row(table, "RAFT")
    assert (cost, read_value(task), read_value(recall)) == ("25 min on 2 cores, 4.5 GiB", 60, 75)
    assert "| whole run | task (n 50) | as asked (n 4) |" in table


def test_each_round_shows_the_files_that_it_has_learnt() -> None:
    def after(method, steps, topics, subjects, **right):
        result = run(method, 0, code=12, gsm8k=0, **right) | {"steps": steps}
        for name, count in {"subjects": subjects, "topics": topics}.items():
            result["scores"][name] = {"items": name, "right": ("1" * count).ljust(20, "0")}
        return result

    earlier = [after("sft", 8, 18, 1, domain=0, maths=40), after("sft", 16, 9, 16, domain=0, maths=20)]
    last = after("sft", 24, 2, 4, domain=45, maths=10) | {"earlier": earlier}
    table = format_rounds([after("base", 0, 0, 1, domain=5, maths=80), last], ["sft"])
    titles = ["base", *(f"plain SFT, after the {file}" for file in ("topics", "subjects", "facts"))]
    assert [[cell and read_value(cell) for cell in read_row(table, title)] for title in titles] == [
        ["", 0, 5, 10, (80 + 60) / 2],
        [8, 90, "", "", (40 + 60) / 2],
        [16, 45, 80, "", (20 + 60) / 2],
        [24, 10, 20, 90, (10 + 60) / 2],
    ]


def test_a_rival_is_compared_with_and_without_admitting_ignorance() -> None:
    runs = deepcopy(RUNS)
    for each in runs:
        each["scores"]["skills_ignorance"] = {"items": "", "right": ("0" if each["method"] == "raft" else "1") * 30}
    *figures, best, worst = read_row(format_rivals(runs, ["raft", "sft"]), "RAFT")
    assert best.startswith("maths +70") and worst.startswith("admitting ignorance −100")
    assert list(map(read_value, figures)) == pytest.approx([1, -20, (70 - 10 - 100) / 3, (70 - 10) / 2], abs=0.05)


def test_a_skill_stands_beside_its_public_counterpart() -> None:
    table = format_counterparts(RUNS, ["sft"])
    base, change, title, public_base, public_change = read_row(table, "maths")
    assert list(map(read_value, (base, change, public_base, public_change))) == [80, -68, 50, -40]
    assert title == "GSM8K (n 10)" and read_row(table, "tool calls")[0] == "not testable"


def test_a_claim_weighs_the_arms_and_waits_for_a_missing_one() -> None:
    figure = points("bank", "domain", raft=1, sft=-2, base=1)({"bank": RUNS}, 0.95)
    assert (figure.value, figure.seeds) == (pytest.approx(0.6 - 2 * 0.8), 1)
    assert points("bank", "domain", sdft=1, sft=-1)({"bank": RUNS}, 0.95) is None


def test_arms_that_were_asked_other_items_are_refused() -> None:
    other = {"method": "lora", "seed": 0, "scores": {"domain": {"items": "others", "right": "1" * 50}}}
    with pytest.raises(AssertionError, match="lora was asked other items"):
        to_panels([*RUNS, other])


def test_a_curves_points_are_listed_with_their_settings(monkeypatch) -> None:
    stored = [
        run("sft_30_50", 0, domain=10, maths=60, code=12, gsm8k=0) | {"steps": 7},
        run("sft_100_100", 0, domain=45, maths=20, code=4, gsm8k=0) | {"steps": 14},
        run("wise_ft_50", 0, domain=5, maths=70, code=12, gsm8k=0) | {"steps": 14},
    ]
    monkeypatch.setattr(forgetting_tables, "load_runs", lambda domain, arms: stored)
    table = format_points([RUNS[0] | {"domain": "music"}], ["sft"])
    gentle = read_row(table, "plain SFT | 0.3 × the rate, 50% of the budget")
    default = read_row(table, "plain SFT | default")
    assert [list(map(read_value, row[1:])) for row in (gentle, default)] == [[7, 20, 60], [14, 90, 20]]
    assert "WiSE-FT" not in table


def test_tuned_sft_is_the_least_drifted_of_the_points_that_validate_best(monkeypatch) -> None:
    points = {"sft_30_50": (80, 0.1), "sft_30_100": (96, 0.4), "sft_100_100": (100, 0.9), "wise_ft_75": (100, 0.2)}

    def load_runs(domain, arms):
        return [
            {"method": name, "drift": drift, "scores": {"reworded": {"right": ("1" * right).ljust(100, "0")}}}
            for name, (right, drift) in points.items()
            if name in arms
        ]

    monkeypatch.setattr(forgetting_curves, "load_runs", load_runs)
    assert forgetting_curves.choose_point("music") == "sft_30_100"
