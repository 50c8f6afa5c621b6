"""What `refinery attribute` left in a store, wherever rows are shown: the view, the report, `refinery show`."""

import shutil
from types import SimpleNamespace

import pytest

from refinery.store import costs
from refinery.store.history import latest
from refinery.store.store import Store
from reports.blocks import Paragraph, Side, Table, plain
from reports.gather.rows import gather
from reports.sections import attribution
from reports.view import rows, space
from reports.view.rows import Bound, Wanted
from tests.cli_tools import call
from tests.review.ferry import WordEncoder


def with_costs(store: Store) -> SimpleNamespace:
    """Into a store of the toy run what every other source row cost the second training of sft_raw: `.store`, `.steps`,
    `.costs` (id to cost, the costliest first), `.trained`, and the `.lost` item that all of them are like."""
    trained = next(row["fingerprint"] for row in store.checkpoints() if (row["name"], row["seed"]) == ("sft_raw", 1))
    lost = next(sample for sample in store.samples(trained, "toy_facts") if not sample.value)
    found = {example.id: 5.0 - place for place, example in enumerate(store.examples("source")[:48:2])}
    near = [{"benchmark": lost.benchmark, "item": lost.item, "likeness": 0.5}]
    kept = [
        {"example_id": each, "place": place, "cost": cost, "error": 2.5, "items": 9, "gain": 0, "loss": 1, "near": near}
        for place, (each, cost) in enumerate(found.items(), 1)
    ]
    costs.keep(store, trained, store.called("source"), kept, learnt=True)
    return SimpleNamespace(store=store, steps=latest(store), costs=found, trained=trained, lost=lost)


@pytest.fixture(scope="module")
def known(toy: SimpleNamespace, tmp_path_factory: pytest.TempPathFactory) -> SimpleNamespace:
    return with_costs(Store(shutil.copy(toy.store.path, tmp_path_factory.mktemp("costs") / "toy.duckdb")))


def test_they_are_a_score_to_filter_and_order_by(known: SimpleNamespace) -> None:
    store, steps, path = known.store, known.steps, f"cost {known.trained}"
    assert {"path": path, "name": "cost, sft_raw seed 1", "kind": "number"} in rows.scores(store, steps, "close")
    ordered = rows.page(store, steps, Wanted("close", order=path, down=True))["rows"]
    assert [(row["id"], row["value"]) for row in ordered[:24]] == list(known.costs.items())
    assert [row["value"] for row in ordered[24:]] == [None] * 24
    above = rows.page(store, steps, Wanted("close", bounds=[Bound(path, low=0.5)]))
    assert {row["id"] for row in above["rows"]} == {each for each, cost in known.costs.items() if cost > 0.5}
    spread = rows.distribution(store, steps, "close", path, "number")
    assert (spread["low"], spread["high"], sum(spread["bins"])) == (-18, 5, 24)


def test_a_row_stands_beside_the_lost_items_that_it_is_like(known: SimpleNamespace) -> None:
    first = next(iter(known.costs))
    (cost,) = rows.row(known.store, known.steps, first)["costs"]
    assert (cost["method"], cost["seed"], cost["cost"], cost["place"], cost["among"]) == ("sft_raw", 1, 5.0, 1, 24)
    (near,) = cost["near"]
    assert [near[name] for name in costs.TEXTS] == [getattr(known.lost, name) for name in costs.TEXTS]
    assert rows.row(known.store, known.steps, known.store.examples("source")[1].id)["costs"] == []


def test_a_lost_item_stands_beside_the_rows_that_are_like_it(known: SimpleNamespace) -> None:
    behind = rows.behind(known.store, known.steps, known.trained, known.lost.benchmark, known.lost.item)
    assert len(behind) == rows.BEHIND and {row["id"] for row in behind} < set(known.costs)
    assert all(row["question"].startswith("What is thing") and row["step"] == "source" for row in behind)
    assert rows.behind(known.store, known.steps, known.trained, "toy_facts", "another") == []


def test_the_map_knows_them(known: SimpleNamespace) -> None:
    found = space.map_rows(known.store, known.store.called("close"), WordEncoder())
    places = {point["id"]: point["place"] for point in found["points"] if "place" in point}
    expected = {each: round(place / 24, 4) for place, each in enumerate(known.costs, 1)}
    assert found["trained"] == "sft_raw seed 1" and places.items() <= expected.items() and len(places) == 24
    assert {point["lost"] for point in found["points"] if "lost" in point} == {"toy_facts"}


@pytest.mark.slow
def test_the_report_has_the_costliest_with_how_sure_that_is(known: SimpleNamespace, toy: SimpleNamespace) -> None:
    assert attribution.render(gather(toy.store, toy.spec)) == []
    blocks = attribution.render(gather(known.store, toy.spec))
    (lead,) = [plain(block.text) for block in blocks if isinstance(block, Paragraph)]
    assert lead.startswith("The most harmful 10% of 24 rows have 60% of the influence on the 9")  # (5 + 4) / 15
    assert "3 (12%) have a significant harmful influence" in lead  # of 5, 4, 3 and 2 those above 2.5
    (table,) = [block for block in blocks if isinstance(block, Table)]
    assert [plain(row[0]) for row in table.rows] == [each[:12] for each in list(known.costs)[: attribution.LISTED]]
    assert plain(table.rows[0][2]) == "5 [2, 8]"
    beside = [block for block in blocks if isinstance(block, Side)]
    assert len(beside) == attribution.READ and known.lost.target in [text for _, text, _ in beside[0].columns]


def test_show_says_them_with_the_rows(known: SimpleNamespace) -> None:
    shown = call("show", str(known.store.path), "--row", next(iter(known.costs)))
    assert "cost  +5 ±2.5, rank 1 of 24 for sft_raw seed 1" in shown.out and "like the lost toy_facts" in shown.out
    assert call("show", str(known.store.path), "close", "-n", "2").out.count("rank 1 of 24") == 1
