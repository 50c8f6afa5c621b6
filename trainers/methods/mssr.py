"""MSSR (arXiv 2603.09892), replay by memory strength: rows come back when they are about to be forgotten.

Each row i of `replay` has a strength S_i and the step s_i at which it was last trained on. At step s,

    R_i = exp(-(s - s_i) / S_i)                                      its retention (Ebbinghaus)
    P(i is drawn) ∝ 1 - R_i
    S_i ← S_i · (1 + g · max(0, 1 - loss_i / loss_ref,i)),  s_i ← s   when it is replayed
    d_{k+1} = growth · d_k                                           steps from one replay to the next

loss_i is the row's loss when it is drawn, loss_ref,i its loss before training. The equations are ours, based on the
paper's abstract, which names memory strength, Ebbinghaus' curve and expanding intervals. The first step runs a forward
pass on every row of `replay`, so keep that set small enough.
"""

from typing import Any, ClassVar

from pydantic import Field

from refinery.params import ReplayName
from trainers.job import Run
from trainers.params import TrainParams

VERSION = 1


class Params(TrainParams):
    PACKS: ClassVar[bool] = False

    replay: ReplayName
    """The step or source whose train rows are kept in memory. `earlier`: the rows of all earlier stages
    (`train.stages`); the first stage has none and trains like `sft`."""
    replay_rows: int | None = Field(None, ge=1)
    """Rows per replay, added to the step's batch. Default: batch_size."""
    interval: float = Field(10, ge=1)
    """d_1: the step of the first replay."""
    growth: float = Field(1.5, ge=1)
    """The factor by which each interval between replays exceeds the one before."""
    strength: float = Field(20, gt=0)
    """S_i before the first replay, in steps."""
    gain: float = Field(0.5, ge=0)
    """g: how much a replay strengthens a row whose loss has fallen."""

    def shared_by(self, processes: int) -> bool:
        """Only one process, which holds the replay memory."""
        return processes == 1


def build(run: Run) -> Any:
    """The transformers.Trainer of this method, ready to train."""
    from trainers.sft.replay import mssr

    return mssr(run)
