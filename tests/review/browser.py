"""Drive the viewer in Chromium as a person would, by keys."""

import asyncio
import base64
import json
from contextlib import asynccontextmanager

from tests.reports.test_browser import tab
from tests.reports.test_view_browser import KEYS, press, until, value

SHIFT, CONTROL = 8, 2
COMPLAINTS = ("Runtime.exceptionThrown", "Runtime.consoleAPICalled")


class Reader:
    def __init__(self, page):
        self.page = page

    async def open(self, address):
        await self.page.call("Page.navigate", url="about:blank")
        await self.page.call("Page.navigate", url=address)

    async def press(self, *keys):
        await press(self.page, *keys)

    async def press_with(self, key, modifiers=0, *, is_held=False):
        more = {"windowsVirtualKeyCode": KEYS[key]} if key in KEYS else {"text": key}
        await self.page.call(
            "Input.dispatchKeyEvent", type="keyDown", key=key, modifiers=modifiers, autoRepeat=is_held, **more
        )

    async def type(self, text):
        await self.page.call("Input.insertText", text=text)

    async def run(self, script):
        return await value(self.page, script)

    async def sees(self, place, text=""):
        """Wait until this element shows the text, and nothing is loading."""
        shown = f"document.querySelector({json.dumps(place)})?.innerText.includes({json.dumps(text)})"
        await until(
            self.page,
            f"{shown} && !document.querySelector('[aria-busy]') && !(typeof isSaving !== 'undefined' && isSaving)",
        )

    async def click(self, place):
        await until(self.page, f"document.querySelector({json.dumps(place)})")
        await self.run(f"document.querySelector({json.dumps(place)}).click()")

    async def photograph(self, path, width=1280, height=720):
        size = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 500}
        await self.page.call("Emulation.setDeviceMetricsOverride", **size)
        await asyncio.sleep(0.4)
        path.write_bytes(base64.b64decode((await self.page.call("Page.captureScreenshot"))["data"]))


@asynccontextmanager
async def reading(profile):
    async with tab(profile) as page:
        for domain in ("Page", "Runtime"):
            await page.call(f"{domain}.enable")
        yield Reader(page)
        assert [event for event in page.events if event["method"] in COMPLAINTS] == []
