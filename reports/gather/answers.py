"""All answers of one model to one benchmark."""

from dataclasses import dataclass

from refinery.records import Score
from reports.data import ReportData, is_primary
from reports.gather.items import TEMPLATE_PROMPTS, strip_chat_template


@dataclass(frozen=True)
class Answer:
    question: str
    reference: str
    text: str
    value: float


def find_score(data: ReportData, arm: str, benchmark: str) -> Score | None:
    """Return the latest one of the arm's first run."""
    runs = data.arms.get(arm)
    scores = data.scores.get((runs[0]["fingerprint"], benchmark), ()) if runs else ()
    return next(reversed([score for score in scores if is_primary(score)]), None)


def read_all_answers(data: ReportData, arm: str, benchmark: str) -> list[Answer]:
    if (score := find_score(data, arm, benchmark)) is None:
        return []
    sql = """SELECT prompt, target, response, value FROM samples
             WHERE checkpoint = ? AND benchmark = ? AND metric = ? AND fingerprint = ? ORDER BY item"""
    rows = data.store.query(sql, [score.checkpoint, benchmark, score.metric, score.fingerprint])
    prompts = [row["prompt"] for row in rows[:TEMPLATE_PROMPTS]]
    return [
        Answer(strip_chat_template(row["prompt"], prompts), row["target"], row["response"], row["value"])
        for row in rows
    ]
