"""The viewer in real browsers: decisions by keyboard on their way into training, and every view in Firefox."""

import asyncio
import json
import re
import shutil
import subprocess
from pathlib import Path

import aiohttp
import pytest

import refinery
from refinery.lab import BASE
from refinery.records import handed_digest
from tests import gguf_file
from tests.cli_tools import call
from tests.evals.test_serving import llama_server
from tests.reports.test_browser import CHROMIUM
from tests.review.browser import CONTROL, SHIFT, reading
from tests.review.ferry import (
    DECISIONS,
    RULES_ALONE,
    SPEC,
    make_rows,
    original,
    read_answers,
    read_rows,
    refine,
    rewrite,
    viewing,
    write_rows,
)

FIREFOX = shutil.which("firefox-esr") or shutil.which("firefox")
DETAIL = "#review .detail"
pytestmark = [pytest.mark.slow, pytest.mark.skipif(CHROMIUM is None, reason="no chromium")]


def list_decided():
    return [(each["id"], each["decision"]) for each in read_rows(DECISIONS)]


async def decide_by_keys(reader):
    """The queue is Brenna and Fjell, which were rejected, and then the others in their order."""
    await reader.sees("#rows .found", "Arvik")
    await reader.press("8")
    await reader.sees(DETAIL, "ferry to Brenna")
    assert await reader.run("document.querySelector('#review .doubted').closest('pre').innerText") == rewrite("Brenna")
    await reader.press("a")
    await reader.sees(DETAIL, "ferry to Fjell")
    for _ in range(5):
        await reader.press_with("a", is_held=True)
    await reader.press("ArrowDown")
    await reader.sees(DETAIL, "ferry to Arvik")
    await reader.press("o")
    await reader.sees(DETAIL, "ferry to Corsund")
    await reader.press("e")
    await reader.run("document.activeElement.select()")
    await reader.type("At <b>99</b>, ")
    await reader.press("Escape", "e", "d", "a", "d")  # the draft is still there, and letters are only letters
    await reader.press_with("Enter", CONTROL)
    await reader.sees(DETAIL, "ferry to Dalby")
    await reader.press("d")
    await reader.sees(DETAIL, "ferry to Eskvik")
    await reader.press("d")
    await reader.sees(DETAIL, "ferry to Gransund")
    await reader.press("u")
    await reader.sees(DETAIL, "ferry to Eskvik")
    await reader.press("/", *"Holm")
    await reader.sees("#review .count", "of 1 row")
    await reader.press("ArrowDown")
    await reader.press_with("D", SHIFT)
    await reader.sees("#review dialog", "Drop the row, for the one row")
    await reader.press("Enter")
    await reader.sees("#review .done", "Saved for 1 row")


def test_decisions_by_keyboard_outlive_the_server_and_the_source_and_are_trained_on(url, tmp_path):
    typed = "At <b>99</b>, dad"

    async def review():
        async with reading(tmp_path / "profile") as reader:
            with viewing() as client:
                await reader.open(client.address.geturl())
                await decide_by_keys(reader)
            with viewing() as client:
                await reader.open(f"{client.address.geturl()}#view=review&kind=decided&search=Corsund")
                await reader.sees(DETAIL, typed)
                for width in (380, 900, 1400):
                    await reader.photograph(tmp_path / f"{width}.png", width)
                    assert await reader.run("document.documentElement.scrollWidth - innerWidth") == 0

    refine(url)
    asyncio.run(review())
    kinds = {"brenna": "accept", "arvik": "keep", "corsund": "edit", "dalby": "drop", "holm": "drop"}
    assert list_decided() == list(kinds.items())

    rows = make_rows()
    rows[3]["answer"] = rows[3]["answer"].replace("pier", "quay")
    write_rows([{"id": "new", "question": "When does the ferry to Ystad leave?", "answer": "At noon."}, *rows[::-1]])
    training = ["train={methods: {sft: {method: sft, max_steps: 1, learning_rate: 1e-4}}}"]
    done = call("run", SPEC, "--stage", "refine", "--stage", "train", "--set", *training, *RULES_ALONE)
    assert done.code == 0 and "id dalby" in " ".join(done.err.split()), done.err
    expected = {"Ystad": "At noon.", "Gransund": rewrite("Gransund"), "Fjell": original("Fjell")}
    expected |= {"Eskvik": rewrite("Eskvik"), "Corsund": typed, "Brenna": rewrite("Brenna"), "Arvik": original("Arvik")}
    assert read_answers() == expected
    store = refinery.open_store("runs/rows_refine")
    (checkpoint,) = [each for each in store.checkpoints() if each["method"] == "sft"]
    learnt = store.examples("reviewed")
    assert [row.response for row in learnt] == list(expected.values())
    assert checkpoint["data_fingerprint"] == handed_digest(learnt)


def test_a_row_stays_chosen_on_its_path_and_a_tap_on_the_map_opens_one(url, tmp_path, word_encoder):
    write_rows(
        [{"question": f"What is rule {n}?", "answer": f"Rule {n} asks for calm."} for n in range(60)] + make_rows()
    )
    refine(url, "--set", "limits.failed=1")

    async def walk(address):
        async with reading(tmp_path / "profile") as reader:
            await reader.open(f"{address}#view=rows&step=faithful&search=Holm")
            await reader.sees("#rows .detail", "ferry to Holm")
            await reader.click("#rows .way li:nth-child(2) > button")
            await reader.sees("#rows .count", "51–68")
            await reader.sees("#rows .detail h2", "rewritten")
            await reader.sees("#rows .detail", "ferry to Holm")
            await reader.press("4")
            await reader.sees("#map .legend", "ferry")
            tapped = await reader.run("""(() => {
                const canvas = $("#map canvas"), box = canvas.getBoundingClientRect(), [x, y] = placed(points.at(-1));
                canvas.dispatchEvent(new MouseEvent("click", { clientX: box.x + x, clientY: box.y + y }));
                return at.view;
            })()""")
            assert tapped == "rows"

    with viewing() as client:
        asyncio.run(walk(client.address.geturl()))


@pytest.mark.skipif(shutil.which("llama-server") is None, reason="llama.cpp is not installed")
def test_rows_that_llama_server_wrote_are_viewed_and_decided(tmp_path):
    from transformers import AutoModelForCausalLM

    gguf_file.write(AutoModelForCausalLM.from_pretrained(BASE), BASE, tmp_path / "lab.gguf")
    with llama_server(tmp_path / "lab.gguf") as url:
        spec = {
            "models": {"self": {"backend": "openai", "model": "lab", "base_url": url}},
            "source": {"lab": "clinic", "limit": 6, "split": {"train": 1}},
            "graph": {"answered": {"op": "generate", "from": "source", "max_tokens": 48}},
        }
        Path("served.yaml").write_text(json.dumps(spec))
        written = refinery.run("served.yaml", ["refine"]).examples("answered")
        assert any(row.response != row.answer for row in written)

        async def review(address):
            async with reading(tmp_path / "profile") as reader:
                await reader.open(f"{address}#view=review")
                await reader.sees(DETAIL, "Take the rewrite")
                shown = await reader.run("document.querySelector('#review .pair section:last-child pre').textContent")
                await reader.press("a")
                await reader.sees("#review .done", "Saved")
                return shown

        with viewing("served.yaml") as client:
            shown = asyncio.run(review(client.address.geturl()))
    assert read_rows("served.decisions.jsonl")[0]["text"] == shown and shown in [row.response for row in written]


# ---- Firefox, over WebDriver BiDi

WALK = """(async () => {
    const until = async (test) => { while (!test()) await new Promise((done) => setTimeout(done, 50)); };
    const press = (key) => document.activeElement.dispatchEvent(new KeyboardEvent("keydown", { key, bubbles: true }));
    const shown = {};
    await until(() => document.querySelector("#rows .detail h2"));
    for (const key of "2345678") {
        press(key);
        await until(() => !document.querySelector("[aria-busy]"));
        const main = document.querySelector("main:not([hidden])");
        shown[main.id] = [main.innerText, $("#trouble").textContent, document.documentElement.scrollWidth - innerWidth];
    }
    await until(() => document.querySelector("#review .keys"));
    press("d");
    await until(() => $("#review .done").textContent || $("#trouble").textContent);
    return JSON.stringify(shown);
})()"""


async def walk_in_firefox(address, profile):
    profile.mkdir()
    offline = {"network.proxy.type": 1, "network.proxy.ssl": "127.0.0.1", "network.proxy.ssl_port": 9}
    offline |= {"network.proxy.http": "127.0.0.1", "network.proxy.http_port": 9}  # it calls home otherwise
    (profile / "user.js").write_text(
        "".join(f"user_pref({json.dumps(k)}, {json.dumps(v)});\n" for k, v in offline.items())
    )
    command = [FIREFOX, "--headless", "--no-remote", "--profile", profile, "--remote-debugging-port", "0"]
    browser = await asyncio.create_subprocess_exec(*command, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE)
    try:
        while not (listening := re.search(rb"ws://127\.0\.0\.1:\d+", line := await browser.stderr.readline())):
            assert line, "the browser ended"
        async with aiohttp.ClientSession() as session, session.ws_connect(f"{listening[0].decode()}/session") as socket:
            events = []

            async def send(method, **params):
                await socket.send_json({"id": 1, "method": method, "params": params})
                while (message := await socket.receive_json(timeout=200))["type"] == "event":
                    events.append(message["params"])
                assert message["type"] == "success", message
                return message["result"]

            await send("session.new", capabilities={})
            await send("session.subscribe", events=["log.entryAdded"])
            context = (await send("browsingContext.getTree"))["contexts"][0]["context"]
            await send("browsingContext.navigate", context=context, url=address, wait="complete")
            found = await send("script.evaluate", expression=WALK, target={"context": context}, awaitPromise=True)
            return json.loads(found["result"]["value"]), [each for each in events if each["level"] == "error"]
    finally:
        browser.terminate()
        await browser.wait()


@pytest.mark.skipif(FIREFOX is None, reason="no firefox")
def test_every_view_opens_in_firefox_and_a_decision_is_saved(url, tmp_path, word_encoder):
    refine(url)
    with viewing() as client:
        shown, errors = asyncio.run(walk_in_firefox(client.address.geturl(), tmp_path / "profile"))
    assert list(shown) == ["thresholds", "items", "map", "runs", "diagnostics", "changes", "review"] and not errors
    assert all(text.strip() and (trouble, wider) == ("", 0) for text, trouble, wider in shown.values()), shown
    assert list_decided() == [("brenna", "drop")]
