"""The server of `refinery view`: one page, and a JSON API over the stores that it shows."""

from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, replace
from functools import cache
from importlib.resources import files
from pathlib import Path
from typing import Any
from urllib.parse import parse_qsl, urlsplit

from refinery.errors import UserError
from refinery.errors.secrets import mask_spec
from refinery.graph.points import PointSteps, have_same_rows, read_points
from refinery.graph.row_totals import count_authors, describe_authors
from refinery.records import json_bytes
from refinery.spec.spec import Spec
from refinery.spec.yaml import read_text
from refinery.store import costs
from refinery.store.database import Held
from refinery.store.history import Funnel, funnel, named
from refinery.store.runs import holder, status_of
from refinery.store.store import Row, Store
from reports.formats.html import colours
from reports.versions import StepVersion, find_last_step, list_step_versions
from reports.view import items, measures, rows, space, thresholds
from reports.view.loopback import Handler, Loopback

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
        """A version stamp that changes whenever the store is written to, or a run starts or ends."""
        try:
            seen = self.store.path.stat()
        except OSError as error:
            raise UserError(f"{self.store.path}: {(error.strerror or str(error)).lower()}") from None
        logged = 0
        with suppress(OSError):  # there is a write-ahead log only during a run
            logged = Path(f"{self.store.path}.wal").stat().st_size
        return f"{seen.st_mtime_ns}-{seen.st_size}-{logged}-{(holder(self.store) or {}).get('pid', '')}"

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
MEASURING = ("diagnostics", "versions_compared", "points")


class Views(Loopback):
    """`framed`: allow other pages, such as a notebook, to embed it in a frame. They still need its URL."""

    def __init__(self, runs: Sequence[Run], port: int = 0, *, framed: bool = False):
        self.runs, self.framed = list(runs), framed
        self.measurer = measures.Measurer()
        super().__init__(Viewing, port)

    def answer(self, what: str, asked: Asked) -> Any:
        """Answer an API request; None if the client's stamp is current. Raises UserError if there is no answer."""
        stamp = " ".join(run.stamp for run in self.runs) if what == "runs" else ""
        if stamp and stamp == asked.get("stamp"):
            return None
        run, name, param = self._run(asked.get("run", "")), asked.get("step", ""), asked.get("param", "")
        if what in MEASURING:  # may take a minute, for which a run must not wait
            return self._measure(what, run, asked)
        with run.store.held():  # open the file once for all reads
            store, steps = run.store, run.read_point(asked.get("point", "")).steps
            match what:
                case "runs":
                    return {"stamp": stamp, "runs": [each.state() for each in self.runs]}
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
                case "space":
                    return space.space(store, steps, name)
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

    def _measure(self, what: str, run: Run, asked: Asked) -> Any:
        name, embed = asked.get("step", ""), "embed" in asked
        if what == "points":
            return self.measurer.compare_points(run.store, run.read_points(), embed=embed)
        if what == "versions_compared":
            return self.measurer.compare_versions(*self._find_versions(asked), asked, embed=embed)
        version = StepVersion("", run.store, run.read_point(asked.get("point", "")).steps, name)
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


@cache
def _file(name: str) -> str:
    text = files("reports.view").joinpath(name).read_text("utf-8")
    return colours() + text if name.endswith(".css") else text


PAGE = {"": ("view.html", "text/html"), "view.css": ("view.css", "text/css"), "view.js": ("view.js", "text/javascript")}


class Viewing(Handler):
    server: Views

    def do_GET(self) -> None:
        if (rest := self.asked()) is None:
            return
        policy = POLICY if self.server.framed else f"{POLICY}; frame-ancestors 'none'"
        headers = {"Content_Security_Policy": policy} | ({"X_Frame_Options": ""} if self.server.framed else {})
        if rest in PAGE:
            name, kind = PAGE[rest]
            return self.send(200, _file(name), f"{kind}; charset=utf-8", **headers)
        address = urlsplit(rest)
        try:
            found = self.server.answer(address.path, dict(parse_qsl(address.query)))
        except UserError as error:  # a writing run locks the file briefly; the page retries
            return self.send(503 if isinstance(error, Held) else 400, str(error), **headers)
        except ModuleNotFoundError as error:
            return self.send(400, f"this needs {error.name}, which is not installed", **headers)
        self.send(200 if found is not None else 204, json_bytes(found) if found is not None else "",
                  "application/json", **headers)  # fmt: skip
