"""CPU seconds from documents to passages, at first and again, beside those of xberg's plain text.

python -m tests.bench.reading_speed LONG.pdf    # also a folder of 200 documents, which it writes
"""

import json
import os
import resource
import subprocess
import sys
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.documents.test_reading import WRITERS

RESULTS = Path(__file__).parent / "results" / "reading_speed.json"
OURS = "from refinery.data import files; list(files.read_path(Path(sys.argv[1]), 'passages'))"
PEER = """
import asyncio, xberg
async def read(file):
    source = xberg.ExtractInput(kind="bytes", bytes=file.read_bytes(), filename=file.name)
    await xberg.extract(source, xberg.ExtractionConfig(use_cache=False, disable_ocr=True))
for file in [path] if (path := Path(sys.argv[1])).is_file() else path.iterdir():
    asyncio.run(read(file))
"""


def time_program(code, path, cache):
    before = sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
    command = [sys.executable, "-c", f"import sys; from pathlib import Path\n{code}", str(path)]
    subprocess.run(command, check=True, env=os.environ | {"XDG_CACHE_HOME": cache})
    return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - before


def measure(path):
    with TemporaryDirectory() as cache:
        programs = {"xberg": PEER, "first": OURS, "again": OURS}
        seconds = {name: time_program(code, path, cache) for name, code in programs.items()}
    return {
        "cpu_seconds": {name: round(each, 2) for name, each in seconds.items()},
        "times_xberg": {name: round(each / seconds["xberg"], 2) for name, each in seconds.items()},
    }


def write_folder(folder):
    for number in range(200 // len(WRITERS)):
        for name, write in WRITERS.items():
            write(Path(folder, f"{number}_{name}"))


def main():
    with TemporaryDirectory() as folder:
        write_folder(folder)
        results = {Path(sys.argv[1]).name: measure(sys.argv[1]), "200 documents": measure(folder)}
    RESULTS.write_text(json.dumps(results, indent=1) + "\n")
    print(results)


if __name__ == "__main__":
    main()
