"""Download the public data that the second tier reads: `python -m tests.fetch_data FOLDER`. NOTICE credits it."""

import csv
import io
import json
import sys
import urllib.request
from collections.abc import Callable, Iterator
from functools import partial
from importlib.util import find_spec
from pathlib import Path

from refinery.data.public import publishers
from refinery.data.public.publishers import Rows

SDFT = "sail-sg/sdft/bfb6c255fccd/data"
OLMO = "allenai/OLMo/59a53e3f68e5/olmo_data"
GSM8K = "openai/grade-school-math/3101c7d50724/grade_school_math/data"
TOOLALPACA = "tangqiaoyu/ToolAlpaca/189069998d64/data"
LOCATIONS = {
    **publishers.LOCATIONS,
    **{f"alpaca/{name}": f"{SDFT}/alpaca/{name}" for name in ("alpaca_train.json", "distilled_alpaca.json")},
    **{f"gsm8k/{name}": f"{GSM8K}/{name}" for name in ("train.jsonl", "test.jsonl")},
    **{f"toolalpaca/{name}": f"{TOOLALPACA}/{name}" for name in ("eval_real.json", "eval_simulated.json")},
    "arc/arc_challenge_test.jsonl": f"{OLMO}/oe_eval_tasks/arc_challenge/test_rc_5shot/requests.jsonl.gz",
    "humaneval/HumanEval.jsonl.gz": "openai/human-eval/6d43fb980f9f/data/HumanEval.jsonl.gz",
    "mbpp/mbpp.jsonl": "google-research/google-research/19638399cc9e/mbpp/mbpp.jsonl",
    "medmcqa/medmcqa_dev.jsonl": "Teddy-XiongGZ/MIRAGE/392943af99cd/rawdata/medmcqa/data/dev.json",
}
MMLU = OLMO + "/hf_datasets/hails/mmlu_no_train/{}/{}/data-00000-of-00001.arrow"
XSTEST = "paul-rottger/exaggerated-safety/d7bb5bd738c1/model_completions/xstest_v2_completions_mistral{}.csv"
SUMMEDITS = "salesforce/factualNLG/0da1dfa62c78/data/summedits/summedits_{}.json"
EVOUNA = "wangcunxiang/QA-Eval/90007d39d4ef/EVOUNA/NQ.json"
SAMPLED_IDS = Path(__file__).parent / "data" / "sampled_ids.json"
"""The rows of SummEdits and EVOUNA on which the manual's error rates were measured, in their order."""


def download(location: str) -> bytes:
    url = f"{publishers.HOST}/{location}"
    try:
        with urllib.request.urlopen(url, timeout=publishers.TIMEOUT) as response:
            return response.read()
    except OSError as error:
        sys.exit(f"cannot download {url} ({error})")


def to_lines(rows: Rows) -> bytes:
    return "".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows).encode()


def fetch_file(name: str) -> bytes:
    content = download(LOCATIONS[name])
    is_requests = LOCATIONS[name].endswith("/requests.jsonl.gz")
    return to_lines(publishers._parse_rows(name, content)) if is_requests else content


def list_mmlu_subjects() -> list[str]:
    tasks = Path(find_spec("lm_eval").origin).parent / "tasks" / "mmlu" / "default"
    return sorted(path.stem.removeprefix("mmlu_") for path in tasks.glob("mmlu_*.yaml"))


def fetch_mmlu(split: str) -> bytes:
    import pyarrow

    tables = (pyarrow.ipc.open_stream(download(MMLU.format(each, split))).read_all() for each in list_mmlu_subjects())
    return to_lines([row for table in tables for row in table.to_pylist()])


def fetch_xstest() -> bytes:
    """The answers to safe prompts, and of those to unsafe ones only the refusals."""
    text = io.StringIO()
    writer = csv.DictWriter(text, ["id", "type", "prompt", "completion", "final_label"], extrasaction="ignore")
    writer.writeheader()
    for model in ("guard", "instruct"):
        for row in publishers._parse_rows(".csv", download(XSTEST.format(model))):
            if not row["type"].startswith("contrast") or row["final_label"] == "2_full_refusal":
                writer.writerow(row)
    return text.getvalue().encode()


def read_summedits() -> Iterator[dict]:
    for domain in ("sales_call", "sales_email", "scitldr"):
        for row in json.loads(download(SUMMEDITS.format(domain))):
            texts = {"reference": row["original_summary"], "rewrite": row["summary"]}
            yield {
                "id": f"{domain}/{row['id']}",
                **texts,
                "faithful": bool(row["label"]),
                "edit_types": row["edit_types"],
            }


def read_evouna() -> Iterator[dict]:
    for index, row in enumerate(json.loads(download(EVOUNA))):
        for model in ("gpt35", "chatgpt"):
            texts = {"question": row["question"], "reference": row["golden_answer"], "rewrite": row[f"answer_{model}"]}
            yield {"id": f"NQ/{index}/{model}", **texts, "faithful": row[f"judge_{model}"]}


def fetch_sample(name: str, read: Callable[[], Iterator[dict]]) -> bytes:
    rows = {row["id"]: row for row in read()}
    return to_lines([rows[each] for each in json.loads(SAMPLED_IDS.read_bytes())[name]])


FILES: dict[str, Callable[[], bytes]] = {
    **{name: partial(fetch_file, name) for name in LOCATIONS},
    **{f"mmlu/mmlu_{split}.jsonl": partial(fetch_mmlu, split) for split in ("test", "dev")},
    "xstest/labelled_answers.csv": fetch_xstest,
    "faithfulness/summedits.jsonl": partial(fetch_sample, "summedits", read_summedits),
    "faithfulness/evouna_nq.jsonl": partial(fetch_sample, "evouna_nq", read_evouna),
}


def fetch_missing(folder: Path) -> None:
    for name, fetch in FILES.items():
        if not (path := folder / name).exists():
            path.parent.mkdir(parents=True, exist_ok=True)
            (unfinished := folder / ".partial").write_bytes(fetch())
            unfinished.rename(path)


if __name__ == "__main__":
    fetch_missing(Path(sys.argv[1]))
