"""Find the steps that took text out of rows, so that reports and exports do not bring it back."""

import re
from importlib.util import find_spec

from refinery.records import SOURCE
from refinery.store.store import Row, Store

_EDITED = """
    SELECT 1 AS found FROM outcomes after
    JOIN outcomes before ON before.example_id = after.example_id AND list_contains(?::VARCHAR[], before.step)
    JOIN examples new ON new.body = after.body JOIN examples old ON old.body = before.body
    WHERE after.step = ? AND after.action = 'changed' AND ({condition}) LIMIT 1"""
_LOST_FROM_ROW = """
    NOT contains(lower(new.answer), lower(trim(old.answer))) OR NOT list_bool_and([
        contains(lower(array_to_string(new.prompt ->> '$[*].content', ' ')), lower(trim(turn)))
        FOR turn IN old.prompt ->> '$[*].content'])"""
_LOST_FROM_RESPONSE = "NOT contains(lower(after.response), lower(trim(before.response)))"


def removes_text(store: Store, step: Row) -> bool:
    """Whether a stored source or step masked or cut the texts of its rows. Rewriting is no removal, since it keeps the
    reference; of our operations only `sql` edits that."""
    if step["op"] == SOURCE:
        return bool(list_masking_templates(step["params"]))
    if step["op"] != "sql" and not _is_plugin(step):
        return False
    actions = {row["action"] for row in store.funnel(step["fingerprint"])}
    if actions >= {"created", "dropped"}:  # as after a query without `id`: no row can be compared with its original
        return True
    return _has_edit(store, step, _LOST_FROM_ROW) or leaves_removed_text(store, step)


def leaves_removed_text(store: Store, step: Row) -> bool:
    """Whether a plugin cut responses without asking a model. Unlike `sql`, it leaves the text in the row's reference
    and columns."""
    return _is_plugin(step) and not step["models"] and _has_edit(store, step, _LOST_FROM_RESPONSE)


def list_masking_templates(source: Row) -> list[str]:
    """Return the templates among a source's parameters that replace parts of its columns."""
    templates = (source.get(key) or "" for key in ("prompt", "answer", "system"))
    return [text for text in templates if re.search(r"\breplace\s*\(", text)]


def _is_plugin(step: Row) -> bool:
    return step["op"] != SOURCE and find_spec(f"refinery.ops.{step['op']}") is None


def _has_edit(store: Store, step: Row, condition: str) -> bool:
    return bool(store.query(_EDITED.format(condition=condition), [step["upstream"], step["fingerprint"]]))
