"""What the user says about a file of rows. None is for Refinery to decide."""

from dataclasses import dataclass
from typing import get_args

from refinery.checks.answer_kinds import ANSWER_KINDS
from refinery.data.settings import AimName
from refinery.errors import UserError, check_known


@dataclass(frozen=True)
class RowOptions:
    """In the order in which a written spec repeats them."""

    test: str | None = None
    answers: str | None = None
    prompt_column: str | None = None
    answer_column: str | None = None
    prompt: str | None = None
    answer: str | None = None
    instruction: str | None = None
    system: str | None = None
    aim: str | None = None

    def __post_init__(self) -> None:
        if self.aim is not None:
            check_known("aim", self.aim, get_args(AimName))
        if self.answers is not None:
            check_known("kind of answers", self.answers, (*ANSWER_KINDS, "documents"))
        for key in ("prompt", "answer"):
            if getattr(self, key) is not None and getattr(self, f"{key}_column") is not None:
                raise UserError(f"--{key} and --{key}-column both say where the {key} is; give one of them")

    @property
    def names_columns(self) -> bool:
        return any((self.prompt_column, self.answer_column, self.prompt, self.answer))
