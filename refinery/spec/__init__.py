"""The spec: one YAML file, validated as a whole, ordered and fingerprinted. Needs no model, store or data read.

`load_spec` reports every mistake at once, each with its position in the file (`SpecErrors`). A spec without graph,
train and evaluate gets the paper's defaults for all three; a spec with any of them gets only those it has.
"""

from refinery.data.settings import HubSource, SourceSpec, SplitSpec, SqlSource
from refinery.models.settings import ModelSpec
from refinery.records import SOURCE
from refinery.spec.load import load_spec
from refinery.spec.problems import SpecErrors
from refinery.spec.sections import (
    EvaluateSpec,
    GateSpec,
    LimitsSpec,
    MethodSpec,
    ReportSpec,
    SelectSpec,
    StageSpec,
    StepSpec,
    TrainSpec,
)
from refinery.spec.spec import Spec, fingerprints, model_identity, needs, order, rewriter_identity
