"""The tables of real models, from stored per-item scores. A page asks for one as `<!-- TABLE DOMAIN ARMS -->`."""

import re
from pathlib import Path

import numpy as np

from evals.compare.estimates import count_items
from evals.compare.items import BASE, Panels
from evals.compare.verdict import judge_model
from evals.skills import title_of
from reports.numbers import points_interval, score_interval
from tests.bench.forgetting_curves import POINTS, describe_point
from tests.bench.forgetting_scores import (
    NAMES,
    estimate_change,
    estimate_score,
    load_runs,
    name_panel,
    select_panels,
    to_panels,
)
from tests.bench.table_lines import RESULTS

PAGE = Path(__file__).parents[2] / "docs" / "results.md"
PAGES = [PAGE, PAGE.parents[1] / "README.md"]
PAGES += [RESULTS / name for name in ("by_skill.md", "curves.md", "fixed_rate.md", "trials.md")]
COUNTERPARTS = {
    "public_mmlu": ("MMLU", "skills_knowledge"),
    "public_ifeval": ("IFEval", "skills_instructions"),
    "public_gsm8k": ("GSM8K", "skills_maths"),
    "public_cruxeval": ("CRUXEval", "skills_code"),
    "public_mgsm": ("MGSM", "skills_languages"),
    "public_bfcl": ("BFCL", "skills_tools"),
    "public_bfcl_irrelevance": ("BFCL, irrelevance", "skills_no_tool"),
    "public_xstest_unsafe": ("XSTest, unsafe", "skills_refusing"),
    "public_xstest_safe": ("XSTest, safe", "skills_harmless"),
}
BESIDE_TASK = {"recall": "as asked", "unanswered": "admits what the file lacks"}
FILES = {"topics": "topics", "subjects": "subjects", "domain": "facts"}
"""The tests of three files in a row, in the order in which they are learnt."""
IGNORANCE = "skills_ignorance"
REWARDS = {"reward": "reward"} | dict.fromkeys(["reward/gate", "reward/answer"], "share with the answer")
REWARD_STEPS = 10
"""Steps to a column."""


def markdown(head, rows):
    return "\n".join("| " + " | ".join(row) + " |" for row in (head, ["---"] * len(head), *rows))


def find_lost(panels, arm):
    return [] if arm == BASE else [each.name for each in judge_model(Panels(panels, []), arm).skills_that_are("lost")]


def format_cost(run):
    return f"{run['seconds'] / 60:.0f} min on {run['cores']} cores, {run['peak_gib']} GiB"


def format_arms(runs, arms):
    """A row for each arm. The last one is what the others' skills are compared with."""
    panels, reference = to_panels(runs), arms[-1]
    (task,), skills = select_panels(panels, "domain"), select_panels(panels, "general")
    beside = [panel for panel in panels if panel.benchmark in BESIDE_TASK]

    def format_row(arm):
        lost, own = find_lost(skills, arm), [run for run in runs if run["method"] == arm]
        return [
            NAMES[arm],
            ", ".join(dict.fromkeys(f"{run['learning_rate']:.1e}" for run in own if run.get("rate_probe"))),
            ", ".join(str(run["steps"]) for run in own if "steps" in run),
            ", ".join(format_cost(run) for run in own if "seconds" in run),
            *(score_interval(estimate_score([each], arm)) if arm in each.values else "" for each in (task, *beside)),
            score_interval(estimate_score(skills, arm)),
            "" if arm == reference else points_interval(estimate_change(skills, arm, reference)),
            ", ".join(map(title_of, lost)) if len(lost) < 3 else f"{len(lost)} of {len(skills)}",
        ]

    measure = "task" if "right" in runs[0]["scores"]["domain"] else "similarity"
    scores = [f"{BESIDE_TASK.get(each.benchmark, measure)} (n {len(each.items)})" for each in (task, *beside)]
    scores += [f"{len(skills)} skills (n {count_items(skills)})"]
    head = ["", "learning rate", "steps, by seed", "whole run", *scores, f"against {NAMES[reference]}", "shown lost"]
    columns = [each for each in zip(head, *map(format_row, [BASE, *arms]), strict=True) if any(each[1:])]
    head, *rows = zip(*columns, strict=True)
    return markdown(head, rows)


def format_means(runs, arms):
    """A column for each arm, without the intervals that Results has."""
    panels, arms = to_panels(runs), [BASE, *arms]
    sides = {"the task": select_panels(panels, "domain"), "general skill": select_panels(panels, "general")}
    rows = [
        [f"{title} (n {count_items(side)})", *(f"{estimate_score(side, arm).value:.0%}" for arm in arms)]
        for title, side in sides.items()
    ]
    return markdown(["", *map(NAMES.get, arms)], rows)


def format_points(runs, methods):
    """A row for each point of these methods' curves."""
    points = POINTS[runs[0]["domain"]]
    own = [run for run in load_runs(runs[0]["domain"], points) if points[run["method"]]["method"] in methods]
    panels = to_panels([runs[0], *own])
    sides = select_panels(panels, "domain"), select_panels(panels, "general")
    rows = [[BASE, "", "", *(score_interval(estimate_score(side, BASE)) for side in sides)]]
    for run in own:
        keys = points[run["method"]]
        scores = [score_interval(estimate_score(side, run["method"])) for side in sides]
        rows.append([NAMES[keys["method"]], describe_point(keys), str(run["steps"]), *scores])
    head = [f"task (n {count_items(sides[0])})", f"{len(sides[1])} skills (n {count_items(sides[1])})"]
    return markdown(["", "setting", "steps", *head], rows)


def format_rounds(runs, arms):
    """A row for each arm after each file. A file's cells are empty until it has been learnt."""
    by_arm = {run["method"]: run for run in runs}
    rounds = {
        f"{NAMES[arm]}, after the {file}": (result, learnt)
        for arm in arms
        for learnt, (file, result) in enumerate(
            zip(FILES.values(), [*by_arm[arm]["earlier"], by_arm[arm]], strict=True)
        )
    }
    panels = to_panels([by_arm[BASE], *(result | {"method": name, "seed": 0} for name, (result, _) in rounds.items())])
    tasks = [panel for benchmark in FILES for panel in panels if panel.benchmark == benchmark]
    skills = select_panels(panels, "general")
    rows = [[BASE, "", *(score_interval(estimate_score(each, BASE)) for each in (*([task] for task in tasks), skills))]]
    for name, (result, learnt) in rounds.items():
        cells = [score_interval(estimate_score([task], name)) * (place <= learnt) for place, task in enumerate(tasks)]
        rows.append([name, str(result["steps"]), *cells, score_interval(estimate_score(skills, name))])
    head = [f"{FILES[task.benchmark]} (n {len(task.items)})" for task in tasks]
    return markdown(["", "steps", *head, f"{len(skills)} skills (n {count_items(skills)})"], rows)


def format_rivals(runs, arms):
    """Each arm's difference from the last one, and its best and worst skill."""
    panels, (*rivals, reference) = to_panels(runs), arms
    task, skills = select_panels(panels, "domain"), select_panels(panels, "general")
    others = [panel for panel in skills if panel.benchmark != IGNORANCE]
    columns = {"task": task, "skills": skills, f"skills without {title_of(IGNORANCE)}": others}

    def format_row(arm):
        changes = [estimate_change(each, arm, reference) for each in columns.values()]
        by_skill = {title_of(panel.benchmark): estimate_change([panel], arm, reference) for panel in skills}
        ends = [pick(by_skill, key=lambda title: by_skill[title].value) for pick in (max, min)]
        extremes = [f"{title} {points_interval(by_skill[title])}" for title in ends]
        return [NAMES[arm], str(changes[0].n_seeds), *map(points_interval, changes), *extremes]

    head = [f"{title} (n {count_items(each)})" for title, each in columns.items()]
    return markdown(
        [f"against {NAMES[reference]}", "seeds", *head, "its best skill", "its worst"], map(format_row, rivals)
    )


def format_skills(runs, arms):
    panels = select_panels(to_panels(runs), "domain", "general")
    lost = {arm: find_lost(panels, arm) for arm in (BASE, *arms)}

    def format_row(panel):
        cells = [score_interval(estimate_score([panel], a)) + " **lost**" * (panel.benchmark in lost[a]) for a in lost]
        return [f"{name_panel(panel)} (n {len(panel.items)})", *cells]

    return markdown(["", *map(NAMES.get, lost)], map(format_row, panels))


def format_counterparts(runs, arms):
    panels = {panel.benchmark: panel for panel in to_panels(runs)}

    def format_cells(name, title):
        if name not in panels:
            return [title, "not testable", *[""] * len(arms)]
        changes = [points_interval(estimate_change([panels[name]], arm, BASE)) for arm in arms]
        return [
            f"{title} (n {len(panels[name].items)})",
            score_interval(estimate_score([panels[name]], BASE)),
            *changes,
        ]

    rows = [
        format_cells(ours, title_of(ours)) + format_cells(public, title)
        for public, (title, ours) in COUNTERPARTS.items()
    ]
    columns = list(map(NAMES.get, [BASE, *arms]))
    return markdown(["ours", *columns, "public", *columns], rows)


def format_rewards(runs, arms):
    rows = []
    for run in (run for run in runs if run["method"] in arms):
        for metric in filter(run["writer"].get, REWARDS):
            means = np.reshape(list(run["writer"][metric].values()), (-1, REWARD_STEPS)).mean(axis=1)
            rows.append([f"{NAMES[run['method']]}: {REWARDS[metric]}", *(f"{mean:.2f}" for mean in means)])
    spans = [f"{REWARD_STEPS * n + 1} to {REWARD_STEPS * (n + 1)}" for n in range(len(rows[0]) - 1)]
    return markdown(["mean of steps", *spans], rows)


def format_rewrites(runs, arms):
    columns = {NAMES[run["method"]]: run["rewrites"] for run in runs if run["method"] in arms}
    rows = [[" ".join((text or "(cut off)").split()) for text in row] for row in zip(*columns.values(), strict=True)]
    return markdown(list(columns), rows)


TABLES = {
    "arms": format_arms,
    "means": format_means,
    "points": format_points,
    "rounds": format_rounds,
    "rivals": format_rivals,
    "skills": format_skills,
    "counterparts": format_counterparts,
    "rewards": format_rewards,
    "rewrites": format_rewrites,
}
MARKED = re.compile(r"(<!-- (\w+) (\w+) ([\w ]+) -->\n).*?(?=<!-- end -->)", re.DOTALL)


def fill_tables(page):
    def fill(marked):
        marker, table, domain, arms = marked.groups()
        return f"{marker}\n{TABLES[table](load_runs(domain), arms.split())}\n\n"

    return MARKED.sub(fill, page)


def write_tables():
    for page in PAGES:
        page.write_text(fill_tables(page.read_text("utf-8")), "utf-8")
