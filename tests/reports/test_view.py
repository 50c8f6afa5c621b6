"""`refinery view` without a browser: what it answers, counted again by hand, and whom it refuses."""

import json
import shutil
import subprocess
import sys
import threading
from collections.abc import Iterator
from http.client import HTTPConnection
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock
from urllib.parse import urlencode, urlsplit

import numpy as np
import pytest
import yaml

import refinery
from refinery.errors import UserError
from refinery.records import Outcome
from refinery.store import database
from refinery.store.history import latest
from refinery.store.store import Store
from reports.view import items, rows, space, thresholds
from reports.view.rows import Bound, Wanted
from reports.view.server import Run, Views
from tests.cli_tools import call
from tests.reports import conftest as made
from tests.review.ferry import WordEncoder

COSINE, COSINES = '$."cosine"', '$."cosines"[*]'


@pytest.fixture(scope="module")
def seen(toy: SimpleNamespace, tmp_path_factory: pytest.TempPathFactory) -> SimpleNamespace:
    """A copy of the toy run: `.store`, `.steps`, `.outcomes` of the step `close`."""
    path = tmp_path_factory.mktemp("seen") / "toy.duckdb"
    shutil.copy(toy.store.path, path)
    store = Store(path)
    steps = latest(store)
    return SimpleNamespace(store=store, steps=steps, outcomes=store.outcomes(store.called("close")), path=path)


# ---- rows


def cosine(outcome: Any) -> float:
    return outcome.scores.get("cosine", -1.0)


FILTERS = {
    "all": (Wanted("close"), lambda o: True),
    "reason": (Wanted("close", reason="below_threshold"), lambda o: o.reason == "below_threshold"),
    "action": (Wanted("close", action="kept"), lambda o: o.action == "kept" and not o.example.fell_back),
    "score": (Wanted("close", bounds=[Bound(COSINE, 0.7, 0.9)]), lambda o: 0.7 <= cosine(o) <= 0.9),
    "any candidate": (Wanted("close", bounds=[Bound(COSINES, high=0.5)]), lambda o: 0.5 in o.scores.get("cosines", [])),
    "text": (Wanted("close", search="THING 17 made"), lambda o: o.example and "thing 17 " in o.example.question),
    "came in": (
        Wanted("close", search="thing 3 is made of dorulin"),
        lambda o: o.example and "thing 3 " in o.example.question,
    ),
    "two": (
        Wanted("close", action="kept", bounds=[Bound(COSINE, low=0.95)]),
        lambda o: o.action == "kept" and cosine(o) >= 0.95,
    ),
}


@pytest.mark.parametrize("name", FILTERS)
def test_a_page_holds_what_is_counted_one_by_one(seen: SimpleNamespace, name: str) -> None:
    wanted, fits = FILTERS[name]
    found = rows.page(seen.store, seen.steps, wanted)
    expected = [outcome.example_id for outcome in seen.outcomes if fits(outcome)]
    assert expected and [row["id"] for row in found["rows"]] == expected and found["total"] == len(expected)


def test_pages_hold_every_row_once_in_the_order_asked_for(
    seen: SimpleNamespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(rows, "PAGE", 7)
    for down in (False, True):
        pages = [
            rows.page(seen.store, seen.steps, Wanted("close", order=COSINE, down=down, first=n))
            for n in range(0, 56, 7)
        ]
        values = [row["value"] for page in pages for row in page["rows"]]
        known = [value for value in values if value is not None]
        assert known == sorted((cosine(o) for o in seen.outcomes if o.scores), reverse=down)
        assert values[len(known) :] == [None] * (48 - len(known))  # those that fell back before have no cosine
        assert len({row["id"] for page in pages for row in page["rows"]}) == 48 == pages[0]["total"]


def test_every_score_can_be_filtered_by(seen: SimpleNamespace) -> None:
    known = {one["name"]: one for one in rows.scores(seen.store, seen.steps, "close")}
    assert set(known) == {key for outcome in seen.outcomes for key in outcome.scores}
    spread = rows.distribution(seen.store, seen.steps, "close", known["cosine"]["path"], "number")
    cosines = [cosine(outcome) for outcome in seen.outcomes if outcome.scores]
    expected, _ = np.histogram(cosines, rows.BINS)
    assert (spread["low"], spread["high"], spread["bins"]) == (min(cosines), max(cosines), expected.tolist())
    agrees = {one["name"]: one["path"] for one in rows.scores(seen.store, seen.steps, "agrees")}["agrees"]
    values = dict(rows.distribution(seen.store, seen.steps, "agrees", agrees, "text")["values"])
    said = [str(o.scores["agrees"][0]).lower() for o in seen.store.outcomes(seen.store.called("agrees")) if o.scores]
    assert values == {word: said.count(word) for word in ("true", "false")}
    with pytest.raises(UserError, match="no score has the path"):
        rows.page(seen.store, seen.steps, Wanted("close", bounds=[Bound("$') OR (1=1", 0)]))


def test_a_row_is_told_from_its_source_on(seen: SimpleNamespace) -> None:
    dropped = next(o for o in seen.store.outcomes(seen.store.called("agrees")) if o.action == "dropped")
    found = rows.row(seen.store, seen.steps, dropped.example_id, "agrees")
    assert [way["step"] for way in found["ways"]] == ["source", "rewritten", "close", "agrees"] and found["given_up"]
    raw, refined = ("".join(text for _, text in side) for side in (found["beside"].raw, found["beside"].refined))
    assert (raw, refined) == ("It is recorded that thing 47 is made of dorulin", "Thing 47 is made of dorulin")


def test_marked_texts_are_whole_and_equal_where_nothing_is_marked() -> None:
    for raw, refined in [
        ("a b, c  d", "a x, c d e"),
        ("", "new"),
        ("same", "same"),
        ("猫が好き", "犬が好き"),
        ("one\ntwo", "two"),
    ]:
        found = rows.marked(raw, refined)
        assert ("".join(t for _, t in found.raw), "".join(t for _, t in found.refined)) == (raw, refined)
        common = ["".join(t for own, t in side if not own).split() for side in (found.raw, found.refined)]
        assert common[0] == common[1]
        assert any(own for own, _ in (*found.raw, *found.refined)) == (raw != refined)


# ---- thresholds


def test_every_place_of_the_slider_counts_the_rows_that_would_pass(seen: SimpleNamespace) -> None:
    assert [(one["step"], one["param"], one["at"]) for one in thresholds.thresholds(seen.store, seen.steps)] == [
        ("close", "min_cosine", 0.8)
    ]
    found = thresholds.threshold(seen.store, seen.steps, "close", "min_cosine")
    best = [max(outcome.scores["cosines"]) for outcome in seen.outcomes if outcome.scores]
    assert found["rows"] == len(best) and len(found["stops"]) > 50 and 0.8 in dict(found["stops"])
    assert found["stops"] == [[value, sum(each >= value for each in best)] for value, _ in found["stops"]]
    near = thresholds.beside(seen.store, seen.steps, "close", "min_cosine", 0.9)
    assert [row["score"] for row in near["passed"]] == sorted(each for each in best if each >= 0.9)[: thresholds.NEAR]
    assert [row["score"] for row in near["refused"]] == sorted((each for each in best if each < 0.9), reverse=True)[
        : thresholds.NEAR
    ]
    assert near["passed"][0]["candidate"].startswith("Thing ")


@pytest.mark.parametrize(
    ("low", "high", "at"), [(0, 1, 0.8), (-0.1, 0.3, 0.8), (0.51, 0.52, 0.515313), (3, 4000, 20), (1, 1, 1)]
)
def test_a_slider_has_round_places(low: float, high: float, at: float) -> None:
    found = thresholds.stops(low, high, at)
    assert at in found and found[0] <= low and found[-1] >= high and len(found) <= thresholds.STOPS + 3
    assert all(len(f"{value:g}") <= 6 for value in found if value != at)


@pytest.mark.parametrize(
    "step",
    [
        "{op: semantic_filter, from: a, min_cosine: 0.8}  # why",
        "{op: semantic_filter, from: a}",
        "\n    op: semantic_filter\n    min_cosine: 0.8\n    from: a",
    ],
)
def test_the_line_that_is_shown_sets_the_threshold(step: str) -> None:
    text = f"name: x\ngraph:\n  close: {step}\n  other: {{op: fuse, from: close}}\n"
    row = {"name": "close", "op": "semantic_filter", "params": {"min_cosine": 0.8}}
    found = thresholds.setting(text, "some/spec.yaml", row, "min_cosine", "0.93")
    lines = text.splitlines()
    old = lines[found["line"] - 1]
    lines[found["line"] - 1] = old[: len(old) - len(old.lstrip())] + found["text"]
    read, before = yaml.safe_load("\n".join(lines)), yaml.safe_load(text)
    assert read["graph"]["close"].pop("min_cosine") == 0.93 and found["file"] == "spec.yaml"
    before["graph"]["close"].pop("min_cosine", None)
    assert read == before


# ---- items, map


def test_lost_and_gained_items_are_those_of_the_samples(seen: SimpleNamespace) -> None:
    known = {(row["name"], row["seed"]): row["fingerprint"] for row in items.checkpoints(seen.store)}
    first, second = (items.Checkpoint(seen.store, known[key], "") for key in (("base", 0), ("sft_raw", 1)))
    values = [
        {(s.benchmark, s.item): s.value for s in seen.store.samples(each.fingerprint)} for each in (first, second)
    ]
    lost = {key for key, value in values[0].items() if values[1][key] < value}
    gained = {key for key, value in values[0].items() if values[1][key] > value}
    counted = {one["name"]: (one["lost"], one["gained"]) for one in items.changes(first, second)["benchmarks"]}
    assert counted == {name: tuple(sum(b == name for b, _ in side) for side in (lost, gained)) for name in made.SCORES}
    found, start = set(), 0
    while page := items.items(first, second, {"change": "lost", "first": str(start)})["rows"]:
        found |= {(row["benchmark"], row["item"]) for row in page}
        start += len(page)
    assert found == lost and start == len(lost) > rows.PAGE
    asked = {"benchmark": "toy_facts", "search": "IT IS WRONG 7"}
    held = items.items(first, second, asked)
    assert held["rows"] and all("wrong 7" in " ".join(row["answers"]).lower() for row in held["rows"])
    assert held["total"] == sum(
        b == "toy_facts" and i[-4:].lstrip("0").startswith("7") for b, i in lost | gained if i != "toy_facts-0076"
    )


def test_the_map_has_each_delivered_row_and_one_that_fell_back_lies_at_its_reference(seen: SimpleNamespace) -> None:
    found = space.map_rows(seen.store, seen.store.called("close"), WordEncoder())
    rows = {outcome.example_id: outcome.example for outcome in seen.outcomes if outcome.example}
    assert found["rows"] == len(found["points"]) == len(rows) and any(row.fell_back for row in rows.values())
    for point in found["points"]:
        row = rows[point["id"]]
        if row.fell_back:
            assert point["refined"] == point["raw"] and "cosine" not in point
        elif "cosine" in point:
            cosine = float(np.dot(*WordEncoder().encode([row.answer, row.response])))
            assert point["cosine"] == pytest.approx(cosine, abs=1e-4)


def test_the_line_for_a_threshold_that_the_matrix_varies_is_the_matrix_own() -> None:
    text = "graph:\n  close: {op: semantic_filter, min_cosine: 0.8}\nmatrix:\n  graph.close.min_cosine: [0.7, 0.9]\n"
    step = {"name": "close", "op": "semantic_filter", "params": {"min_cosine": 0.7}}
    line = thresholds.setting(text, "spec.yaml", step, "min_cosine", "0.75")
    assert (line["line"], line["text"]) == (4, "graph.close.min_cosine: [0.75]")


# ---- the server


@pytest.fixture(scope="module")
def page(seen: SimpleNamespace) -> Iterator[Any]:
    served = refinery.view(seen.store)
    yield served
    served.close()


def ask(page: Any, what: str = "", host: str = "", path: str = "", **asked: str) -> tuple[int, Any, bytes]:
    address = urlsplit(page.address)
    connection = HTTPConnection(address.hostname, address.port, timeout=20)
    place = path or f"{address.path}{what}" + (f"?{urlencode(asked)}" if asked else "")
    connection.request("GET", place, headers={"Host": host or address.netloc})
    reply = connection.getresponse()
    return reply.status, reply.headers, reply.read()


def test_it_answers_who_knows_its_address_and_nobody_else(page: Any) -> None:
    port = urlsplit(page.address).port
    assert page.address.startswith("http://127.0.0.1:") and len(urlsplit(page.address).path) > 20
    status, headers, body = ask(page)
    assert status == 200 and b"<title>Refinery</title>" in body
    policy = dict(part.split(" ", 1) for part in headers["Content-Security-Policy"].split("; "))
    assert policy["default-src"] == "'none'" and policy["script-src"] == policy["connect-src"] == "'self'"
    for wrong in (
        {"path": "/"},
        {"path": "/rows"},
        {"path": f"/{'x' * 22}/"},
        {"host": f"example.com:{port}"},
        {"host": "127.0.0.1"},
    ):
        assert ask(page, **wrong)[0] == 404, wrong


def test_data_come_as_json_and_mistakes_as_one_line(page: Any) -> None:
    status, headers, body = ask(page, "rows", step="close", search="<script>")
    (row,) = json.loads(body)["rows"]
    assert (
        status == 200
        and headers["Content-Type"] == "application/json"
        and headers["X-Content-Type-Options"] == "nosniff"
    )
    assert row["question"].startswith("<script>alert('x')</script>")
    found = json.loads(ask(page, "runs")[2])
    assert ask(page, "runs", stamp=found["stamp"])[0] == 204  # nothing was written since
    for what, asked, said in [
        ("rows", {"step": "clse"}, b'no step "clse" (did you mean "close"?)'),
        ("rows", {"step": "close", "bounds": "{"}, b"not a filter"),
        ("rows", {"run": "7"}, b"no run 7"),
        ("beside", {"step": "close", "param": "min_cosine", "at": "x"}, b'"x" is not a number'),
        ("files", {}, b'nothing is called "files"'),
    ]:
        status, _, body = ask(page, what, **asked)
        assert status == 400 and said in body and b"\n" not in body


def test_what_a_run_writes_is_told_at_the_next_look(seen: SimpleNamespace, tmp_path: Path) -> None:
    store = Store(shutil.copy(seen.path, tmp_path / "toy.duckdb"))
    views = Views([Run("toy", Store(store.path, read_only=True))])
    first = views.answer("runs", {})
    assert views.answer("runs", {"stamp": first["stamp"]}) is None
    store.add_outcomes(store.called("agrees"), [(48, Outcome("new", "dropped", "disagrees", None))])
    again = views.answer("runs", {"stamp": first["stamp"]})
    views.server_close()
    counts = [{step["name"]: step["rows"] for step in each["runs"][0]["steps"]} for each in (first, again)]
    assert counts[1] == {**counts[0], "agrees": counts[0]["agrees"] + 1}


def test_it_waits_for_a_process_that_writes(page: Any, seen: SimpleNamespace, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(database, "READ_PATIENCE", 0.05)
    code = "import duckdb, sys; c = duckdb.connect(sys.argv[1]); print('held', flush=True); sys.stdin.read()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", code, str(seen.path)], text=True, **pipes) as writer:
        assert writer.stdout.readline() == "held\n"
        assert ask(page, "rows", step="close")[0] == 503
        writer.communicate()
    assert ask(page, "rows", step="close")[0] == 200


def test_a_notebook_shows_it(page: Any) -> None:
    assert f'<iframe src="{page.address}"' in page._repr_html_()
    headers = ask(page)[1]
    assert "frame-ancestors" not in headers["Content-Security-Policy"] and "X-Frame-Options" not in headers


def test_the_command_serves_until_it_is_stopped(seen: SimpleNamespace) -> None:
    answers, forever = [], Views.serve_forever

    def serve(views: Views) -> None:
        threading.Thread(target=forever, args=[views], daemon=True).start()
        answers.append(ask(views))
        views.shutdown()
        raise KeyboardInterrupt

    with mock.patch.object(Views, "serve_forever", serve):
        done = call("view", str(seen.path), "--no-browser")
    ((status, headers, _),) = answers
    assert done.code == 0 and "http://127.0.0.1:" in done.out and status == 200
    assert "frame-ancestors 'none'" in headers["Content-Security-Policy"] and headers["X-Frame-Options"] == "DENY"


def test_a_store_that_is_not_there_is_one_line(tmp_path: Path) -> None:
    done = call("view", str(tmp_path / "s.duckdb"), "--no-browser")
    assert done.code == 2 and "there is no store here yet" in done.err
