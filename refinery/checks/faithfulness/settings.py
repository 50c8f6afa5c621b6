"""The keys of the check, which several operations share."""

from typing import Any, Literal, get_args

from pydantic import Field, model_validator

from refinery.checks.faithfulness.layout import Part
from refinery.checks.faithfulness.records import Leeway
from refinery.models.local.entailment import ACROSS_LANGUAGES, DEFAULT, LARGE, MULTILINGUAL
from refinery.params import AUTO, EncoderName, ModelName, OpParams

MIN_ENTAILMENT = 0.5


class Faithfulness(OpParams):
    """How a text is compared with its reference, after the rules."""

    cross_encoder: EncoderName | None = DEFAULT
    """A model for natural language inference, which reads English rows. null leaves all rows to the judge, or to the
    rules alone."""
    second_cross_encoder: EncoderName | None = LARGE
    """It reads the sentences that the first is not sure of, and must agree. Default: none if you set
    `cross_encoder`."""
    multilingual_cross_encoder: EncoderName | None = MULTILINGUAL
    """It reads translations and rows in other languages. Default: for a `translation`
    MoritzLaurer/mDeBERTa-v3-base-mnli-xnli, and none if `cross_encoder` is null."""
    min_entailment: float = Field(default=MIN_ENTAILMENT, ge=0, le=1)
    """Every sentence of either text must follow from the other text with this probability. The check stops at its
    verdict, so a sweep is an estimate: below this value it counts too many rows, and above it too few."""
    judge: ModelName | None = None
    """A model that reads every row in place of entailment, calculations too. It is told what the rules doubt."""
    judge_trial: bool = False
    """Try the judge on 20 texts whose verdict is known, and use it only if it gets 18 right. Default: true for
    `judge: self`, which would else pass its own mistakes, and where only a judge can check the texts."""
    judge_max_tokens: int = Field(default=256, ge=1)
    """A reasoning model needs more, or `reasoning_tokens` in its entry under `models`."""
    unchecked: Literal["reject", "pass"] = "reject"
    """For a text that needs a judge and has none: one under an `instruction`, a `guided` solution, or one that no
    cross-encoder is named for. pass accepts it after the other checks."""
    allow: tuple[Literal["added", "dropped"], ...] = ()
    """Claims that are no fault: added ones, dropped ones. None may be contradicted."""
    keeps_layout: tuple[Part, ...] = get_args(Part)
    """What must keep its form: a list its items, a table its rows and columns, code its text, and a closing line such
    as "#### 12" or "Source: ..." its mark."""
    translation: bool = False
    """The text is in another language than its reference. No sentence may stay untranslated."""
    instruction: str | None = None
    """What the writer was told. A judge must say whether it was followed, and allows the changes that it asks for. Its
    numbers and names are not new."""
    worked: Literal["number", "boxed", "math"] | None = None
    """Every text is a solution, which may take other steps than its reference, even if that is a bare result. This rule
    compares the results. Entailment then reads nothing, and by default steps and layout are free."""
    guided: bool = False
    """The solutions were written with the reference in view, so a right result proves nothing. A judge must find each
    step sound, and its trial is on solutions."""

    @model_validator(mode="before")
    @classmethod
    def _dependent_defaults(cls, data: Any) -> Any:
        if not isinstance(data, dict):
            return data
        is_guided = data.get("guided") not in (None, False, AUTO)
        if data.get("judge") == "self" or (data.get("judge") and (data.get("instruction") or is_guided)):
            data = {"judge_trial": True, **data}
        if data.get("worked") not in (None, AUTO):
            data = {"cross_encoder": None, "allow": ("added", "dropped"), "keeps_layout": (), **data}
        if "cross_encoder" in data:
            data = {"second_cross_encoder": None, **data}
        if data.get("cross_encoder", DEFAULT) is None:
            data = {"multilingual_cross_encoder": None, **data}
        if data.get("translation"):
            data = {"multilingual_cross_encoder": ACROSS_LANGUAGES, **data}
        return data

    @property
    def leeway(self) -> Leeway:
        return Leeway(
            may_add="added" in self.allow,
            may_drop="dropped" in self.allow,
            is_translation=self.translation,
            instruction=self.instruction or "",
            is_solution=self.guided,
        )

    @property
    def needs_judge(self) -> bool:
        """Whether no text passes without one."""
        return bool(self.instruction or self.guided) and self.unchecked == "reject"
