"""Show what a run would do before running it. The package is callable: `refinery.plan(spec)`."""

from __future__ import annotations

import sys
from types import ModuleType
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from pathlib import Path

    from refinery.plan.plan import StepPlan
    from refinery.spec.spec import Spec


class Plan(ModuleType):
    def __call__(self, spec: Spec | Path | str) -> list[StepPlan]:
        """Return what a run would do with each source and step, and why. Calls no model and creates no store."""
        from refinery.plan.plan import plan
        from refinery.spec.load import resolve_spec
        from refinery.store.store import looked_at

        spec = resolve_spec(spec)
        with looked_at(spec.store_path) as store:
            return plan(spec, store)


sys.modules[__name__].__class__ = Plan
