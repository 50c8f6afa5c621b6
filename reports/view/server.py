"""The server of `refinery view`: one page, and a JSON API over the stores that it shows."""

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from refinery.errors import UserError, one_line
from refinery.errors.secrets import mask_spec
from refinery.graph.points import PointSteps, have_same_rows, read_points
from refinery.graph.row_totals import count_authors, describe_authors
from refinery.records import json_bytes
from refinery.spec.auto.review import list_delivered
from refinery.spec.spec import Spec
from refinery.spec.yaml import read_text
from refinery.store import costs
from refinery.store.database import Held
from refinery.store.history import Funnel, funnel, named
from refinery.store.runs import holder, status_of
from refinery.store.store import Row, Store
from reports.versions import StepVersion, find_last_step, list_step_versions
from reports.view import items, measures, page, rows, thresholds
from reports.view.label import Labelling
from reports.view.loopback import Handler, Loopback
from reports.view.review import Deciding, Queues, Review, Undoing

POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; "
    "form-action 'none'"
)


@dataclass(frozen=True)
class Run:
    """A store to browse, with its spec if known."""

    name: str
    store: Store
    spec: Spec | None = None
    point: str = ""
    """Shows only the points of the matrix that fit this `--point`."""
    reviewed: Spec | None = None
    """The spec whose decisions are read and written; it may be known although a store was named."""

    def read_points(self) -> list[PointSteps]:
        points = read_points(self.store, self.spec, self.point)
        return points[:1] if have_same_rows(points) and len(points) > 1 else points

    def read_point(self, number: str = "") -> PointSteps:
        """Return the point with this number, or else the first."""
        points = self.read_points()
        return next((each for each in points if str(each.point.number) == number), points[0])

    @property
    def steps(self) -> list[Row]:
        return self.read_point().steps

    @property
    def stamp(self) -> str:
        """A version stamp that changes whenever the store or the decisions are written to, or a run starts or ends."""
        try:
            seen = self.store.path.stat()
        except OSError as error:
            raise UserError(f"{self.store.path}: {(error.strerror or str(error)).lower()}") from None
        logged = 0
        with suppress(OSError):  # there is a write-ahead log only during a run
            logged = Path(f"{self.store.path}.wal").stat().st_size
        file = self.reviewed and self.reviewed.decisions_file
        decided = file.stat().st_mtime_ns if file and file.exists() else 0
        return f"{seen.st_mtime_ns}-{seen.st_size}-{logged}-{(holder(self.store) or {}).get('pid', '')}-{decided}"

    def find_reviewed(self, point: PointSteps) -> tuple[Row, Path]:
        """Return the step to review, and the file of decisions. During a run it is that of the run before."""
        if self.reviewed is None or self.reviewed.decisions_file is None:
            raise UserError(
                "Decisions are kept beside the spec, so name that in place of the store: refinery view SPEC"
            )
        for name in list_delivered(self.reviewed)[-1:]:
            current = [step for step in point.steps if step["name"] == name and step["status"] == "complete"]
            earlier = (each.step for each in list_step_versions(self.store, point.point.id, name))
            if step := next(iter(current), None) or next(earlier, None):
                return step, self.reviewed.decisions_file
        raise UserError("No rows are ready for review yet: `refinery run` makes them.")

    def state(self) -> dict[str, Any]:
        """Return the data of `refinery status`, the checkpoints that have items, and the number of known costs.
        `points` has the steps of each point of a matrix, and `steps` those of the first."""
        points = [
            {"number": each.point.number, "title": each.title, "last": find_last_step([each])}
            | {"steps": [self._describe_step(step) for step in funnel(self.store, each.steps)]}
            for each in self.read_points()
        ]
        status = status_of(self.store, [step["name"] for step in self.steps])
        known = {"evaluated": items.checkpoints(self.store), "costs": costs.count(self.store)}
        return {**asdict(status), "name": self.name, "steps": points[0]["steps"], "points": points, **known}

    def _describe_step(self, step: Funnel) -> dict[str, Any]:
        authors = count_authors(self.store, step.fingerprint)
        return {"rows": step.rows, **asdict(step), "authors": describe_authors(authors)}

    def written(self) -> tuple[str, str]:
        """Return the spec's (text, file): from disk if the file exists, else from the store's last run."""
        if self.spec and self.spec._file and self.spec._file.exists():
            return mask_spec(read_text(self.spec._file)), str(self.spec._file)
        last = next(iter(self.store.runs()), None)
        return (last["spec"], f"{last['name']}.yaml") if last else ("", "")


Asked = Mapping[str, str]
MEASURING = ("diagnostics", "versions_compared", "points", "space")


class Views(Loopback):
    """`framed`: allow other pages, such as a notebook, to embed it in a frame. They still need its URL.
    `labelling`: what the view Label asks, with which the page then opens."""

    def __init__(self, runs: Sequence[Run], port: int = 0, *, framed: bool = False, labelling: Labelling | None = None):
        self.runs, self.framed, self.labelling = list(runs), framed, labelling
        self.measurer, self.queues = measures.Measurer(), Queues()
        super().__init__(Viewing, port)

    def answer(self, what: str, asked: Asked) -> Any:
        """Answer an API request; None if the client's stamp is current. Raises UserError if there is no answer."""
        stamp = " ".join(run.stamp for run in self.runs) if what == "runs" else ""
        if stamp and stamp == asked.get("stamp"):
            return None
        run, name, param = self._run(asked.get("run", "")), asked.get("step", ""), asked.get("param", "")
        if what in MEASURING:  # may take a minute, for which a run must not wait
            return self._measure(what, run, asked)
        if what == "review":
            return self._open_review(asked).list_page()
        if what == "review_row":
            return self._open_review(asked).describe_row(asked.get("id", ""))
        if what == "label" and self.labelling:
            return self.labelling.describe(self.labelling.read_answers())
        with run.store.held():  # open the file once for all reads
            store, steps = run.store, run.read_point(asked.get("point", "")).steps
            match what:
                case "runs":
                    return {
                        "stamp": stamp,
                        "runs": [each.state() for each in self.runs],
                        "labels": bool(self.labelling),
                    }
                case "rows":
                    return rows.page(store, steps, rows.Wanted.of(asked))
                case "row":
                    return rows.row(store, steps, asked.get("id", ""), name)
                case "scores":
                    return rows.scores(store, steps, name)
                case "distribution":
                    return rows.distribution(store, steps, name, asked.get("path", ""), asked.get("kind", ""))
                case "thresholds":
                    return thresholds.thresholds(store, steps)
                case "threshold":
                    return thresholds.threshold(store, steps, name, param)
                case "beside":
                    at = _number(asked.get("at", ""))
                    line = thresholds.setting(*run.written(), named(steps, name), param, f"{at:.10g}")
                    return {**thresholds.beside(store, steps, name, param, at), "line": line}
                case "versions":
                    return [[key, version.label] for key, version in self._list_versions(name).items()]
                case "row_versions":
                    return measures.read_versions(*self._find_versions(asked), asked.get("id", ""))
                case "pair":
                    return measures.read_pair(store, steps, asked.get("against", ""), name, asked.get("id", ""))
                case "changes":
                    return items.changes(self._checkpoint(asked, "a"), self._checkpoint(asked, "b"))
                case "items":
                    return items.items(self._checkpoint(asked, "a"), self._checkpoint(asked, "b"), asked)
                case "behind":
                    trained, its = self._checkpoint(asked, "b"), self._run(asked.get("b", "").partition(" ")[0])
                    item = asked.get("benchmark", ""), asked.get("item", "")
                    return rows.behind(trained.store, its.steps, trained.fingerprint, *item)
        raise UserError(f'nothing is called "{what}"')

    def write(self, what: str, asked: Asked, body: bytes) -> Any:
        """Save what the page sends. Raises UserError if nothing was saved."""
        try:
            if what == "decide":
                return self._open_review(asked).decide(Deciding.model_validate_json(body))
            if what == "undo":
                return self._open_review(asked).undo(Undoing.model_validate_json(body))
            if what == "label" and self.labelling:
                return self.labelling.save(json.loads(body))
        except ValueError as error:
            raise UserError(f"nothing was saved: {one_line(error)}") from None
        raise UserError(f'nothing is called "{what}"')

    def _open_review(self, asked: Asked) -> Review:
        run = self._run(asked.get("run", ""))
        with run.store.held():
            point = run.read_point(asked.get("point", ""))
            step, file = run.find_reviewed(point)

        def list_filtered() -> set[str]:
            return rows.list_ids(run.store, point.steps, rows.Wanted.of(dict(parse_qsl(asked["within"]))))

        return Review(self.queues.open(run.store, step), file, run.store, asked, list_filtered)

    def _measure(self, what: str, run: Run, asked: Asked) -> Any:
        name, embed = asked.get("step", ""), "embed" in asked
        if what == "points":
            return self.measurer.compare_points(run.store, run.read_points(), embed=embed)
        if what == "versions_compared":
            return self.measurer.compare_versions(*self._find_versions(asked), asked, embed=embed)
        version = StepVersion("", run.store, run.read_point(asked.get("point", "")).steps, name)
        if what == "space":
            return self.measurer.map_step(version)
        return self.measurer.describe_steps(version, asked, embed=embed)

    def _list_versions(self, name: str) -> dict[str, StepVersion]:
        """Return the step's versions in every run and at every point, newest first, by "run point fingerprint"."""
        versions = {}
        for number, run in enumerate(self.runs):
            points = run.read_points()
            for point in points:
                where = [run.name] * (len(self.runs) > 1) + [point.title] * (len(points) > 1)
                for each in list_step_versions(run.store, point.point.id, name):
                    key = f"{number} {point.point.number} {each.step['fingerprint']}"
                    versions[key] = replace(each, label=", ".join([*where, each.label]))
        return versions

    def _find_versions(self, asked: Asked) -> tuple[StepVersion, StepVersion]:
        versions = self._list_versions(asked.get("step", ""))
        if not {asked.get("old"), asked.get("new")} <= versions.keys():
            raise UserError("no such version of this step")
        return versions[asked["old"]], versions[asked["new"]]

    def _run(self, number: str) -> Run:
        if not (number or "0").isdecimal() or int(number or 0) >= len(self.runs):
            raise UserError(f"no run {number}")
        return self.runs[int(number or 0)]

    def _checkpoint(self, asked: Asked, side: str) -> items.Checkpoint:
        """Parse the query parameter `side`, which has the form "run fingerprint"."""
        number, _, fingerprint = asked.get(side, "").partition(" ")
        run = self._run(number)
        return items.Checkpoint(run.store, fingerprint, run.stamp)


def _number(text: str) -> float:
    try:
        return float(text)
    except ValueError:
        raise UserError(f'"{text}" is not a number') from None


# ---- the page

PAGE: dict[str, tuple[Callable[[], str], str]] = {
    "": (partial(page.read_file, "view.html"), "text/html"),
    "view.css": (page.read_style, "text/css"),
    "view.js": (page.read_scripts, "text/javascript"),
}


class Viewing(Handler):
    server: Views

    def do_GET(self) -> None:
        if (rest := self.asked()) is None:
            return
        if rest in PAGE:
            read, kind = PAGE[rest]
            return self.send(200, read(), f"{kind}; charset=utf-8", **self._list_headers())
        self._reply(rest, self.server.answer)

    def do_POST(self) -> None:
        if (rest := self.asked()) is not None and (body := self.read_body()) is not None:
            self._reply(rest, partial(self.server.write, body=body))

    def _list_headers(self) -> dict[str, str]:
        if self.server.framed:
            return {"Content_Security_Policy": POLICY, "X_Frame_Options": ""}
        return {"Content_Security_Policy": f"{POLICY}; frame-ancestors 'none'"}

    def _reply(self, rest: str, answer: Callable[[str, Asked], Any]) -> None:
        address, headers = urlsplit(rest), self._list_headers()
        try:
            found = answer(address.path, dict(parse_qsl(address.query)))
        except UserError as error:  # a writing run locks the file briefly; the page retries
            return self.send(503 if isinstance(error, Held) else 400, str(error), **headers)
        except ModuleNotFoundError as error:
            return self.send(400, f"this needs {error.name}, which is not installed", **headers)
        if found is None:
            return self.send(204, "", "application/json", **headers)
        self.send(200, json_bytes(found), "application/json", **headers)
