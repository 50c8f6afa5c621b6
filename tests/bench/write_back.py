"""CPU time and memory of writing a refined file back, at two sizes, and their ratios.

    python -m tests.bench.write_back                 # 20,000 and 200,000 rows
    python -m tests.bench.write_back --against TREE  # and as a ratio to another checkout, in the same run
    python -m tests.bench.write_back --table         # the table of results/speed.md, from the stored result

No model or store takes part: every second row gets a new answer. Each measurement is a process of its own. Its CPU time
is counted from after the imports; its memory is the process's peak.
"""

import argparse
import csv
import json
import os
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path
from typing import Any

from tests.bench.linearity import write_rows

SIZES = (20_000, 200_000)
ROOT = Path(__file__).parents[2]
RESULT = Path(__file__).with_name("results") / "write_back.json"
CASES = {
    "JSON lines": ("rows.jsonl", False),
    "JSON array": ("array.json", False),
    "JSON object": ("object.json", False),
    "JSON object, `--whole`": ("object.json", True),
    "CSV": ("rows.csv", False),
    "Parquet": ("rows.parquet", False),
    "workbook": ("rows.xlsx", False),
    "workbook, `--whole`": ("rows.xlsx", True),
    "YAML, a tenth of the rows": ("rows.yaml", False),
}
"""(file, whole). PyYAML would take minutes for all rows."""
CHILD = """
import itertools, json, pathlib, re, sys, time
from refinery.data.formats.write_back import write_back
from refinery.data.settings import SourceSpec
answers = (f"The new answer of row {n}, which is about as long as the old one was, or nearly so." if n % 2 else None
           for n in itertools.count())
start = time.process_time()
write_back(SourceSpec(path=sys.argv[1]), answers, pathlib.Path(sys.argv[2]), **json.loads(sys.argv[3]))
peak = re.search(r"VmHWM:\\s*(\\d+)", pathlib.Path("/proc/self/status").read_text())[1]  # getrusage has the parent's
print(json.dumps({"cpu_seconds": round(time.process_time() - start, 2), "peak_mb": round(int(peak) / 1024)}))
"""


def write_files(folder: Path, count: int) -> None:
    import pyarrow as pa
    import pyarrow.parquet as pq

    write_rows(folder / "rows.jsonl", count)
    rows = [json.loads(line) for line in (folder / "rows.jsonl").read_text().splitlines()]
    table = [list(rows[0]), *(row.values() for row in rows)]
    (folder / "array.json").write_text(json.dumps(rows))
    (folder / "object.json").write_text(json.dumps({"version": 1, "data": rows}))
    items = (f"- question: {row['question']}\n  answer: {row['answer']}\n" for row in rows[: count // 10])
    (folder / "rows.yaml").write_text("".join(items))
    with (folder / "rows.csv").open("w", newline="") as file:
        csv.writer(file).writerows(table)
    pq.write_table(pa.Table.from_pylist(rows), folder / "rows.parquet")
    write_workbook(folder / "rows.xlsx", table)


def write_workbook(path: Path, table: list[Any]) -> None:
    """Into the frame of an empty one: openpyxl would take longer than the measurements."""
    import openpyxl

    openpyxl.Workbook().save(empty := path.with_name("empty.xlsx"))
    cell = '<c r="{}{}" t="inlineStr"><is><t>{}</t></is></c>'
    rows = "".join(
        f'<row r="{number}">{cell.format("A", number, question)}{cell.format("B", number, answer)}</row>'
        for number, (question, answer) in enumerate(table, 1)
    )
    space = "http://schemas.openxmlformats.org/spreadsheetml/2006/main"
    sheet = f'<worksheet xmlns="{space}"><sheetData>{rows}</sheetData></worksheet>'
    with zipfile.ZipFile(empty) as frame, zipfile.ZipFile(path, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as book:
        for name in frame.namelist():
            book.writestr(name, sheet if name.endswith("sheet1.xml") else frame.read(name))


def measure_case(tree: Path, file: Path, whole: bool) -> dict[str, float]:
    options = json.dumps({"whole": True} if whole else {})
    command = [sys.executable, "-c", CHILD, str(file), str(file.with_name("written")), options]
    environment = os.environ | {"PYTHONPATH": str(tree.resolve())}
    printed = subprocess.run(command, cwd=tree, env=environment, stdout=subprocess.PIPE, check=True).stdout
    return json.loads(printed.splitlines()[-1])


def measure_size(rows: int, against: Path | None) -> dict[str, dict[str, Any]]:
    measured: dict[str, dict[str, Any]] = {}
    with tempfile.TemporaryDirectory() as folder:
        write_files(Path(folder), rows)
        for name, (file, whole) in CASES.items():
            measured[name] = {"this": measure_case(ROOT, Path(folder, file), whole)}
            if against and not whole:
                measured[name]["other"] = measure_case(against, Path(folder, file), whole)
            print(rows, name, measured[name], file=sys.stderr)
    return measured


def divide(above: dict[str, float], below: dict[str, float]) -> dict[str, float]:
    return {key: round(above[key] / below[key], 2) for key in above}


def format_table() -> str:
    result = json.loads(RESULT.read_text())
    lines = ["| file | 20,000 rows | 200,000 rows |", "|---|---|---|"]
    for name in CASES:
        sizes = (result[str(size)][name]["this"] for size in SIZES)
        cells = (f"{each['cpu_seconds']:.1f} CPU s, {each['peak_mb']} MB" for each in sizes)
        lines.append(f"| {name} | {' | '.join(cells)} |")
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--against", type=Path)
    parser.add_argument("--table", action="store_true")
    parser.add_argument("--sizes", type=int, nargs=2, default=SIZES, help="other sizes keep no result")
    arguments = parser.parse_args()
    if arguments.table:
        return print(format_table())
    small, large = (measure_size(rows, arguments.against) for rows in arguments.sizes)
    growth = {name: {tree: divide(large[name][tree], small[name][tree]) for tree in large[name]} for name in CASES}
    ratios = {name: divide(each["this"], each["other"]) for name, each in large.items() if "other" in each}
    print(json.dumps({"growth": growth, "this_over_other": ratios}, indent=1))
    if tuple(arguments.sizes) == SIZES:
        result = {SIZES[0]: small, SIZES[1]: large, "growth": growth, "this_over_other": ratios}
        RESULT.write_text(json.dumps(result, indent=1) + "\n")


if __name__ == "__main__":
    main()
