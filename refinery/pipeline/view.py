"""Browse stores on a web page: from Python, in a notebook, and for `refinery view`."""

from collections.abc import Sequence
from html import escape
from pathlib import Path
from threading import Thread

from refinery.pipeline.stored_spec import find_spec, resolve_run
from refinery.spec.spec import Spec
from refinery.store.store import Store
from reports.view.server import Run, Views


def seen(what: Store | Spec | Path | str, overrides: Sequence[str] = (), point: str = "") -> Run:
    """Open a store, a spec, or a path as `refinery show` takes it. Raises UserError if there is no store yet."""
    store, spec = (Store(what.store_path), what) if isinstance(what, Spec) else resolve_run(what, overrides)
    path = store.path
    name = spec.name if spec else path.parent.name if path.stem == "refinery" else path.stem
    reader = Store(path, read_only=True)
    reviewed = spec or find_spec(reader)
    run = Run(name, reader, spec, point, reviewed if reviewed and reviewed.decisions_file else None)
    run.read_points()  # refuses a wrong `point` now
    return run


class Page:
    """A page that is served as long as this process lives, or until `close`. A notebook shows it."""

    def __init__(self, views: Views):
        self._views = views
        Thread(target=views.serve_forever, daemon=True).start()

    @property
    def address(self) -> str:
        return self._views.address

    def close(self) -> None:
        self._views.shutdown()
        self._views.server_close()

    def __str__(self) -> str:
        return self.address

    def _repr_html_(self) -> str:
        place = escape(self.address)
        frame = f'<iframe src="{place}" title="Refinery" style="width: 100%; height: 44em; border: 0"></iframe>'
        return f'{frame}<p><a href="{place}" target="_blank" rel="noopener">{place}</a></p>'
