"""The view Label: which of two answers a person prefers, without knowing who wrote which."""

import json
import secrets
from collections.abc import Sequence
from dataclasses import asdict, dataclass
from typing import Any

from refinery.diagnostics._judging import Item, Sheet, first_side
from refinery.diagnostics.preference import texts_digest
from refinery.store.store import Store
from reports.view.page import read_scripts, read_section, read_style


@dataclass(frozen=True)
class Labelling:
    store: Store
    sheet: Sheet
    items: Sequence[Item]
    rater: str

    def read_answers(self) -> dict[str, str]:
        """Return what this rater has judged of the sheet so far: "id turn" to choice."""
        answers = {}
        for row in self.store.preferences(self.sheet.step, self.sheet.against):
            pair = self.sheet.pairs.get(row["example_id"])
            if pair is None or (row["rater"], row["kind"]) != (self.rater, "human"):
                continue
            if row["texts"] == texts_digest(pair.raw, pair.refined):
                turn = 0 if row["first"] == first_side(pair.id, self.sheet.seed, 0) else 1
                choice = "tie" if row["choice"] == "tie" else "a" if row["choice"] == row["first"] else "b"
                answers[f"{pair.id} {turn}"] = choice
        return answers

    def describe(self, answers: dict[str, str]) -> dict[str, Any]:
        return {"name": self.sheet.name, "items": [asdict(item) for item in self.items], "answers": answers}

    def save(self, answer: Any) -> dict[str, Any]:
        self.store.add_preferences([self.sheet.row(answer, self.rater)])
        return {}

    def format_file(self) -> str:
        """Return the view as one file that needs no server. Its texts are JSON that cannot close their element."""
        sheet = json.dumps(self.describe({}), ensure_ascii=False).replace("<", "\\u003c")
        nonce, script = secrets.token_urlsafe(16), read_scripts(("elements", "label"))
        return f"""<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'; \
script-src 'nonce-{nonce}'">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>Which answer is better?</title>
<style>{read_style()}</style>
{read_section("label").replace(" hidden>", ">", 1)}
<script type="application/json" id="sheet">{sheet}</script>
<script nonce="{nonce}">{script}
labelOffline(JSON.parse($("#sheet").textContent));</script>
</html>
"""
