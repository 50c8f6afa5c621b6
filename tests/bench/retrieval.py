"""How often an encoder finds the right row of a FAQ for its prepared wording: what fine-tuning on it competes with.

python -m tests.bench.retrieval   # stores the ranks, and fills the table in docs/results.md
"""

import json
import re
from pathlib import Path

from evals.stats import wilson
from reports.numbers import Range, score_interval
from tests.bench.forgetting_rows import read_invented
from tests.bench.forgetting_tables import PAGE, markdown

RESULTS = Path(__file__).parent / "results" / "retrieval.json"
FAQS = {
    "ferry": "the ferry",
    "notes": "the app",
    "garden": "the allotments",
    "climbing": "the climbing centre",
    "vet": "the veterinary practice",
    "storage": "the self-storage company",
    "music": "the music school",
}
PLACES = {"the nearest row is right": 1, "one of the nearest five": 5}
MARKED = re.compile(r"(?<=<!-- retrieval -->\n).*?(?=<!-- end -->)", re.DOTALL)


def rank_own_rows(encoder, rows):
    """Return the place of each wording's own row among all, from 1."""
    passages = encoder.encode([f"{row['question']} {row['answer']}" for row in rows])
    cosines = encoder.encode([row["reworded"] for row in rows]) @ passages.T
    return (cosines >= cosines.diagonal()[:, None]).sum(axis=1).tolist()


def format_share(ranks, places):
    found, n = sum(rank <= places for rank in ranks), len(ranks)
    return score_interval(Range(found / n, *wilson(found, n)))


def fill_table(page):
    rows = [
        [FAQS[name], str(len(ranks)), *(format_share(ranks, places) for places in PLACES.values())]
        for name, ranks in json.loads(RESULTS.read_text("utf-8")).items()
    ]
    return MARKED.sub(f"\n{markdown(['', 'n', *PLACES], rows)}\n\n", page, count=1)


def main():
    from refinery.models.encoder import Encoder

    encoder = Encoder()
    RESULTS.write_text(json.dumps({name: rank_own_rows(encoder, read_invented(name)) for name in FAQS}) + "\n", "utf-8")
    PAGE.write_text(fill_table(PAGE.read_text("utf-8")), "utf-8")


if __name__ == "__main__":
    main()
