"""Take a picture of a report's first screen: docs/report.png.

    refinery run specs/lab_clinic.jsonl --model lab --answer-column remedy
    python -m tests.bench.report_picture runs/lab_clinic

The report is drawn anew from the run's store. Needs Chromium.
"""

import argparse
import asyncio
import base64
import tempfile
from pathlib import Path

from refinery.pipeline.report import report
from refinery.pipeline.stored_spec import spec_of
from tests.reports.test_browser import CHROMIUM, open_page, tab

WIDTH = 1280


async def take_screenshot(page: Path, profile: Path) -> bytes:
    async with tab(profile) as browser:
        await browser.call("Emulation.setScrollbarsHidden", hidden=True)
        await open_page(browser, page, WIDTH, "light")
        return base64.b64decode((await browser.call("Page.captureScreenshot", format="png"))["data"])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("run", type=Path, help="A spec, a run folder or a .duckdb store.")
    parser.add_argument("--to", type=Path, default=Path(__file__).parents[2] / "docs" / "report.png")
    arguments = parser.parse_args()
    if CHROMIUM is None:
        parser.error("Chromium is not installed")
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as folder:
        ((_, page),) = report(spec_of(arguments.run, []), folder, ["html"]).files
        picture = asyncio.run(take_screenshot(page, Path(folder, "profile")))
    arguments.to.parent.mkdir(parents=True, exist_ok=True)
    arguments.to.write_bytes(picture)
    print(f"wrote {arguments.to} ({len(picture) // 1000} kB)")


if __name__ == "__main__":
    main()
