"""`refinery view` of 100,000 rows in a real browser: every view by keyboard and at every width; nothing of the data
runs. Screenshots stay in the test's folder (`--basetemp`)."""

import asyncio
import base64
import time
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

import refinery
from refinery.store.store import Store
from tests.reports.test_browser import CHROMIUM, Tab, tab
from tests.reports.test_costs import with_costs
from tests.review.ferry import WordEncoder

pytestmark = [pytest.mark.slow, pytest.mark.skipif(CHROMIUM is None, reason="no chromium")]

KEYS = {"Enter": 13, "Escape": 27, "ArrowLeft": 37, "ArrowUp": 38, "ArrowRight": 39, "ArrowDown": 40}
VERDICT = "document.querySelector('#thresholds .verdict').textContent"
WIDER = "document.documentElement.scrollWidth - innerWidth"


async def value(page: Tab, script: str) -> Any:
    found = await page.call("Runtime.evaluate", expression=script, returnByValue=True, awaitPromise=True)
    assert "exceptionDetails" not in found, found
    return found["result"].get("value")


async def until(page: Tab, script: str) -> Any:
    """What the expression gives as soon as that is something."""
    end = time.monotonic() + 60
    while time.monotonic() < end:
        if found := await value(page, f"(found => found instanceof Node || found)({script})"):
            return found
        await asyncio.sleep(0.05)
    raise AssertionError(f"never so: {script}\n{await value(page, 'document.body.innerText')}")


async def press(page: Tab, *keys: str) -> None:
    for key in keys:
        more = {"windowsVirtualKeyCode": KEYS[key]} if key in KEYS else {"text": key}
        more |= {"text": "\r"} if key == "Enter" else {}
        await page.call("Input.dispatchKeyEvent", type="keyDown", key=key, **more)
        await page.call("Input.dispatchKeyEvent", type="keyUp", key=key)


async def walk(address: str, profile: Path, trained: str) -> tuple[dict[str, Any], list[dict[str, Any]]]:
    seen: dict[str, Any] = {}
    async with tab(profile) as page:
        for domain in ("Page", "Runtime", "Log", "Network"):
            await page.call(f"{domain}.enable")
        page.events.clear()
        await page.call("Page.navigate", url=address)

        await until(page, "document.querySelectorAll('#rows .found button').length")
        seen["steps"] = await value(page, "[...document.querySelectorAll('#rows .steps b')].map(e => e.textContent)")
        await press(page, "/", *"<script>")
        seen["found"] = await until(page, "/^1–1 of 1 /.test(document.querySelector('#rows .count').textContent)")
        await press(page, "ArrowDown", "Enter")
        await until(page, "document.activeElement.matches('#rows .detail')")
        seen["hostile"] = await until(
            page, "document.activeElement.textContent.includes('<img src=x onerror=alert(1)>')"
        )
        await press(page, "Escape", "/", "Escape")
        await until(page, "document.querySelectorAll('#rows .found button').length > 9")
        await press(page, "Escape", "ArrowDown", "ArrowDown")
        seen["third"] = await value(
            page, "[...document.querySelectorAll('#rows .found button')].indexOf(document.activeElement)"
        )

        await press(page, "2")
        before = await until(page, f"document.querySelector('#thresholds .pair li') && {VERDICT}")
        await press(page, *["ArrowRight"] * 3)
        line = await until(
            page,
            "(t => /min_cosine: 0.8[0-9]/.test(t) && t)(document.querySelector('#thresholds .line pre').textContent)",
        )
        seen["threshold"] = (
            before,
            await value(page, VERDICT),
            line,
        )

        await press(page, "3")
        seen["items"] = await until(page, "document.querySelector('#items .detail section pre')?.textContent")
        await value(page, f"go({{b: '0 {trained}', benchmark: 'toy_facts', search: 'it is wrong 0'}})")
        await until(page, "document.querySelectorAll('#items .behind li').length === 5")
        await value(page, "document.querySelector('#items .behind button').click()")
        seen["cost"] = await until(page, "document.querySelector('#rows .costs')?.textContent")

        await press(page, "4")
        await until(page, "document.querySelector('#map .legend span')")
        await value(page, "go({colour: 'cost'})")
        await until(page, "document.querySelector('#map .legend').textContent.startsWith('among the most harmful 10%')")
        await press(page, "ArrowRight", "ArrowLeft")
        seen["point"] = await until(page, "document.querySelector('#map .here').textContent")
        await press(page, "Enter")
        seen["opened"] = await until(
            page, "!document.querySelector('#rows').hidden && document.querySelector('#rows .detail pre')?.textContent"
        )

        await press(page, "5")
        seen["runs"] = await until(
            page, "document.querySelector('#runs table') && document.querySelector('#runs').innerText"
        )

        seen["wider"] = {}
        for width in (380, 900, 1600):
            await page.call(
                "Emulation.setDeviceMetricsOverride", width=width, height=900, deviceScaleFactor=1, mobile=width < 500
            )
            for number, name in enumerate(("rows", "thresholds", "items", "map", "runs"), 1):
                await press(page, str(number))
                await until(page, f"!document.querySelector('#{name}').hidden")
                seen["wider"][width, name] = await value(page, WIDER)
                await asyncio.sleep(0.3)
                shot = await page.call("Page.captureScreenshot")
                profile.with_name(f"{width}-{name}.png").write_bytes(base64.b64decode(shot["data"]))
        seen["elements"] = await value(page, "[document.scripts.length, document.images.length]")
        return seen, page.events


def grow(store: Store, rows: int) -> None:
    """To so many source rows, by numbered copies of the harmless ones at every step."""
    source = store.examples("source")
    harmless = [each.id for each in source if not any("<" in str(o) for _, o in store.lineage(each.id))]
    copies = f"""(SELECT i, ($1::VARCHAR[])[1 + i % {len(harmless)}] AS id FROM range({len(source)}, {rows}) r(i))
                 JOIN outcomes o ON o.example_id = id"""
    store.execute(
        f"""INSERT INTO examples SELECT e.* REPLACE (md5(e.body || i) AS body)
            FROM (SELECT DISTINCT i, body FROM {copies}) JOIN examples e USING (body) ORDER BY i""",
        [harmless],
    )
    store.execute(
        f"""INSERT INTO outcomes
            SELECT o.* REPLACE (i AS position, md5(id || i)[:20] AS example_id, md5(body || i) AS body)
            FROM {copies} ORDER BY step, i""",
        [harmless],
    )


def test_every_view_by_keyboard(toy: SimpleNamespace, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path = tmp_path / "toy.duckdb"
    path.write_bytes(toy.store.path.read_bytes())
    store = Store(path)
    monkeypatch.setattr("reports.view.measures.Encoder", WordEncoder)
    monkeypatch.setattr("refinery.diagnostics.embedding.LIMIT", 300)
    known = with_costs(store)
    grow(store, 100_000)
    assert sum(row["n"] for row in store.funnel(store.called("source"))) == 100_000
    served = refinery.view(store)
    try:
        seen, events = asyncio.run(walk(served.address, tmp_path / "profile", known.trained))
    finally:
        served.close()
    assert seen["steps"] == ["source", "rewritten", "close", "agrees"]
    assert seen["hostile"] and seen["third"] == 2 and seen["elements"] == [1, 0]
    before, after, line = seen["threshold"]
    assert "as it is set" in before and "fewer than at 0.8" in after and line.startswith("close:")
    assert seen["items"] and seen["point"] and "thing" in seen["opened"].lower()
    assert "place " in seen["cost"] and f"like the lost toy_facts, 0.5: {known.lost.prompt}" in seen["cost"]
    assert "toy_facts" in seen["runs"] and set(seen["wider"].values()) == {0}
    asked = [event["params"]["request"]["url"] for event in events if event["method"] == "Network.requestWillBeSent"]
    assert all(url.startswith((served.address, "data:")) for url in asked)
    complaints = ("Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Log.entryAdded")
    assert [event for event in events if event["method"] in complaints] == []
