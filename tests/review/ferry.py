"""A few rows, a scripted writer for them, and a client of the viewer."""

import json
import re
import zlib
from contextlib import contextmanager
from http.client import HTTPConnection
from pathlib import Path
from urllib.parse import urlencode, urlsplit

import numpy as np

import refinery
from tests.cli_tools import call

PORTS = "Arvik Brenna Corsund Dalby Eskvik Fjell Gransund Holm".split()
SPOILT = {"Brenna", "Fjell"}
"""Their rewrites get another hour, and are rejected."""
SPEC, DECISIONS, REFINED = "rows_refine.yaml", Path("rows_refine.decisions.jsonl"), Path("rows_refined.jsonl")
RULES_ALONE = ["--set", "graph.faithful.cross_encoder=null", "--set", "graph.faithful.judge=null"]


def ask_about(port):
    return f"When does the ferry to {port} leave?"


def original(port):
    return f"The ferry to {port} leaves at {PORTS.index(port) + 2} from the pier."


def rewrite(port):
    return f"From the pier, at {PORTS.index(port) + 2 + 20 * (port in SPOILT)}, the ferry to {port} leaves."


def reword(prompt):
    ports = re.findall(r"ferry to (\w+) leaves at", prompt)
    return rewrite(ports[-1]) if ports and ports[-1] in PORTS else "Hello."


def make_rows(*, with_ids=True):
    rows = [{"question": ask_about(port), "answer": original(port)} for port in PORTS]
    return [{"id": port.lower(), **row} for port, row in zip(PORTS, rows, strict=True)] if with_ids else rows


def write_rows(rows=None, path="rows.jsonl"):
    Path(path).write_text("".join(json.dumps(row) + "\n" for row in rows or make_rows()))


def read_rows(path=REFINED):
    return [json.loads(line) for line in Path(path).read_text().splitlines() if line.strip()]


def read_answers(path=REFINED):
    """By port."""
    return {row["question"].split()[5]: row["answer"] for row in read_rows(path)}


def refine(url, *options, rows="rows.jsonl"):
    done = call("refine", rows, "--model", "writer", "--model-url", url, "--answers", "prose", *RULES_ALONE, *options)
    assert done.code == 0, done.err
    return done


def decide(*lines, path=DECISIONS):
    with Path(path).open("a") as file:
        file.writelines(json.dumps(line) + "\n" for line in lines)


class Client:
    def __init__(self, address):
        self.address = urlsplit(address)

    def request(self, what, body=None, origin=None, **asked):
        connection = HTTPConnection(self.address.hostname, self.address.port, timeout=60)
        headers = {"Origin": f"http://{self.address.netloc}" if origin is None else origin}
        place = f"{self.address.path}{what}?{urlencode(asked)}"
        connection.request("GET" if body is None else "POST", place, body and json.dumps(body), headers)
        reply = connection.getresponse()
        content = reply.read()
        return reply.status, json.loads(content) if reply.status == 200 else content.decode()

    def get(self, what, **asked):
        status, content = self.request(what, **asked)
        assert status == 200, content
        return content

    def find(self, text, **asked):
        """Return the one row of the queue whose question has this text."""
        (row,) = [each for each in self.get("review", **asked)["rows"] if text in each["question"]]
        return self.get("review_row", id=row["id"], **asked)

    def decide(self, text, decision, answer=None, **asked):
        row = self.find(text, **asked)
        texts = [*row["texts"][:-1], answer] if answer else []
        status, content = self.request(
            "decide", {"id": row["id"], "seen": row["seen"], "decision": decision, "texts": texts}, **asked
        )
        assert status == 200, content
        return content


@contextmanager
def viewing(*what):
    page = refinery.view(*(what or [SPEC]))
    try:
        yield Client(page.address)
    finally:
        page.close()


class WordEncoder:
    """A text's vector counts its words."""

    identity = "words"

    def __init__(self, name=""):
        pass

    def unread(self, texts):
        return set()

    def encode(self, texts):
        vectors = np.zeros((len(texts), 512), dtype=np.float32)
        for vector, text in zip(vectors, texts, strict=True):
            for word in re.findall(r"\w+", text.lower()):
                vector[zlib.crc32(word.encode()) % 512] += 1
        return vectors / np.maximum(np.linalg.norm(vectors, axis=1, keepdims=True), 1e-9)
