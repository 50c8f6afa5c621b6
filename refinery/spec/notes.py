"""Notes on a spec to show before a run, apart from the steps' own notes."""

from refinery.data.notes import named_in, source_notes
from refinery.spec.spec import Spec, train_notes
from refinery.templates import same


def spec_notes(spec: Spec) -> list[str]:
    """Return one line per note: unused columns, models and benchmarks, rows that steps do not get, grids that ignore
    forgetting."""
    plain = spec.public()
    found = source_notes(spec.all_sources, plain)
    if spec.source and "split" not in spec.source.model_fields_set:
        share = f"{spec.source.split.train:.0%}"
        found.append(f"source: steps get {share} of the rows; split: {{train: 1.0}} gives them all")
    named = named_in({key: value for key, value in plain.items() if key != "models"})
    own = spec.models["self"].model
    for name, model in spec.models.items():
        if name != "self" and not model.from_ and named.isdisjoint((same(name), same(f"models.{name}"))):
            found.append(f"models.{name}: nothing asks it; a step does with model: {name}, else it asks {own}")
    if evaluate := spec.evaluate:
        idle = [name for name in evaluate.own if name not in (*evaluate.domain, *evaluate.general)]
        found += [f"evaluate.own.{name}: it is not evaluated; list it under domain or general" for name in idle]
    return found + train_notes(spec)
