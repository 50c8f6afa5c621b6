"""Which rows are held out, where the spec does not say. None are, unless something is trained or tested."""

from functools import partial
from typing import Any

from refinery.data.settings import SplitSpec
from refinery.records import SOURCE
from refinery.spec.auto.resolver import Resolver
from refinery.spec.auto.survey import Survey
from refinery.spec.sections import HELDOUT, RECALL, REWORDED
from refinery.spec.spec import Spec, list_steps_behind

VALIDATION_SHARE, MAX_VALIDATION = 0.1, 200
TEST_SHARE, MAX_TEST = 0.15, 500
"""They stop growing where more rows would only cost time."""


def resolve_splits(resolver: Resolver) -> None:
    for name, source in resolver.spec.all_sources.items():
        given, rows = source.split, resolver.survey(name)
        assert rows is not None
        if given.has_shares:
            choice = partial(_choose_grouping, rows, given)
        elif given.by or given.by_prompt:  # whoever says what stays together means to hold rows out
            choice = partial(choose_split, rows, has_test=True)
        elif name == SOURCE:
            choice = partial(_choose_for_spec, resolver.spec, rows)
        else:
            continue
        path = (SOURCE, "split") if name == SOURCE else ("sources", name, "split")
        if values := resolver.choose(path, choice):
            source.split = SplitSpec.model_validate(values | given.dump_given())


def choose_split(rows: Survey, *, has_test: bool) -> dict[str, Any]:
    """Return the keys of a split that holds rows out."""
    items = rows.scan.answers if rows.has_turns else rows.count
    shares = {"validation": min(VALIDATION_SHARE, MAX_VALIDATION / items)}
    if has_test:
        shares["test"] = min(TEST_SHARE, MAX_TEST / items)
    shares = {name: float(f"{share:.2g}") for name, share in shares.items()}
    return shares | _choose_grouping(rows, SplitSpec.model_validate(shares | rows.source.split.dump_given()))


def _choose_grouping(rows: Survey, split: SplitSpec) -> dict[str, Any]:
    """Rows with one prompt stay together, unless there are so few prompts that a split would stay empty."""
    if split.train == 1 or split.by or "by_prompt" not in split.list_open_keys():
        return {}
    if not rows.repeats_prompts:
        return {"by_prompt": True}
    counts = rows.count_splits(split.model_copy(update={"by_prompt": True}))
    wanted = [name for name in ("train", "validation", "test") if getattr(split, name)]
    return {"by_prompt": all(counts[name] for name in wanted)}


def _choose_for_spec(spec: Spec, rows: Survey) -> dict[str, Any]:
    asked = _list_asked_splits(spec)
    if asked:
        return choose_split(rows, has_test="test" in asked or not _names_domain(spec))
    if not (spec.train or spec.rewriters) or rows.source.shipped:
        return {"train": 1.0}
    if _asks_trained_rows(spec) or (rows.purpose == "answers" and _is_learnt_whole(spec, rows)):
        return {"train": 1.0}
    # Without `evaluate` a test is held out all the same, so that adding one later costs no retraining.
    return choose_split(rows, has_test=bool(spec.train) and not _names_domain(spec))


def _list_asked_splits(spec: Spec) -> set[str]:
    asked = {"validation"} if spec.train and spec.train.tune else set()
    if spec.evaluate is None:
        return asked
    for name in (*spec.evaluate.domain, *spec.evaluate.general):
        if name.startswith(HELDOUT):
            asked.add("validation" if name == f"{HELDOUT}_validation" else "test")
    for own in spec.evaluate.own.values():
        steps = list_steps_behind(spec, own.step)
        source = steps[-1].upstream[0] if steps else own.step
        makes_own_test = any(step.op == "reword" for step in steps)
        if source == SOURCE and own.split != "train" and not makes_own_test:
            asked.add(own.split)
    return asked


def _names_domain(spec: Spec) -> bool:
    return spec.evaluate is not None and "domain" not in spec.evaluate.list_open_keys()


def _asks_trained_rows(spec: Spec) -> bool:
    return spec.evaluate is not None and any(name.startswith((RECALL, REWORDED)) for name in spec.evaluate.domain)


def _is_learnt_whole(spec: Spec, rows: Survey) -> bool:
    if rows.aim.learns_all:
        return True
    return rows.are_few and not _names_domain(spec) and set(rows.scan.splits) == {"train"}
