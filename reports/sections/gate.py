"""Whether the teachers had anything to teach, as measured before training (trainers/distill/teacher_check.py)."""

from refinery.store.store import Row
from reports import numbers
from reports.blocks import Block, Cells, Heading, Mono, Paragraph, Table
from reports.data import ReportData

FAMILY = "gate"


def render(data: ReportData) -> list[Block]:
    rows: list[Cells] = []
    weak: list[str] = []
    least = data.spec.train.gate.min_lift if data.spec.train and data.spec.train.gate else None
    for name, checkpoints in data.checkpoints.items():
        found = read_teacher_check(data, checkpoints[0])
        if not found:
            continue
        known = {key: numbers.Range(row["value"], row["low"], row["high"]) for key, row in found.items()}
        lift = known["lift"]
        rows.append(
            {
                "Method": Mono(name),
                "Right with context": numbers.score_interval(known.get("teacher_accuracy")),
                "Right without": numbers.score_interval(known.get("student_accuracy")),
                "Lift, points": numbers.points_interval(lift),
                "Rows": numbers.count(found["lift"]["n"]),
                "Copies": numbers.score_interval(known.get("copied")),
                "KL, nats per token": numbers.decimal(known["kl"].value if "kl" in known else None),
            }
        )
        if least is not None and lift.value is not None and lift.value < least:
            weak.append(name)
    if not rows:
        return []
    caption = (
        "Before training, on train rows: accuracy of the model’s greedy answers with and without the teacher’s "
        "context, checked as in `train.select`; answers that repeat the context; and the KL divergence that the "
        "context causes along the model’s own answers. 95% intervals."
    )
    blocks: list[Block] = [Heading("Teacher check"), Table.of(rows, caption)]
    if weak:
        text = (
            f"The context lifts the teacher of {', '.join(weak)} by less than {numbers.margin_points(least or 0)} "
            "points: there was little to learn from it, whatever the method."
        )
        blocks.append(Paragraph(text, "warning"))
    return blocks


def read_teacher_check(data: ReportData, checkpoint: Row) -> dict[str, Row]:
    """Return the measures of a training run's teacher, by name; empty if it was not measured."""
    sql = "SELECT * EXCLUDE (step) FROM diagnostics WHERE step = ? AND family = ?"
    found: dict[str, dict[str, Row]] = {}
    for row in data.store.query(sql, [checkpoint["data_fingerprint"], FAMILY]):
        found.setdefault(row["against"], {})[row["name"]] = row
    params = checkpoint["params"]
    wanted = (params.get("teacher_prompt"), params.get("teacher_shuffle"), checkpoint["base"])
    for measures in found.values():
        about = measures["lift"]["detail"] if "lift" in measures else {}
        if wanted[0] is not None and wanted == tuple(map(about.get, ("teacher_prompt", "shuffled", "base"))):
            return measures
    return {}
