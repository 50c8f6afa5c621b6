"""A model as it is passed around: its name, with all that a loader must know. Light: torch is imported on first use."""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Literal

from refinery.errors import UserError
from refinery.models import loading, weights
from refinery.models.quiet import quiet
from refinery.models.settings import ModelSpec
from refinery.models.tokens import switch


@dataclass(frozen=True)
class ModelRef:
    name: str
    """A hub id, a folder, a GGUF file or a shipped model."""
    revision: str | None = None
    trust_remote_code: bool = False
    chat_template_kwargs: Mapping[str, Any] = field(default_factory=dict, hash=False)
    fast_paths: bool = True

    @classmethod
    def of(cls, entry: ModelSpec) -> ModelRef:
        """Return the model of an entry under `models:`."""
        return cls(entry.model, entry.revision, entry.trust_remote_code, entry.chat_template_kwargs, entry.fast_paths)

    def at(self, name: Path | str) -> ModelRef:
        """Return other weights of the same family, such as a checkpoint."""
        return replace(self, name=str(name), revision=None)

    def find_folder(self) -> Path | None:
        """None if it is not on this machine."""
        return weights.folder_here(self.name, self.revision)

    def load(
        self,
        dtype: str = "auto",
        device: str = "auto",
        *,
        adapter: str | None = None,
        bits: Literal[4, 8] | None = None,
    ) -> tuple[Any, Any]:
        """Return (model, tokenizer), as refinery.models.loading.load does. The template's switches are not applied."""
        return loading.load(
            self.name, dtype, device, self.revision, self.trust_remote_code, adapter, bits, self.fast_paths
        )

    def load_checkpoint(self, folder: Path, dtype: str, device: str) -> tuple[Any, Any]:
        """Load weights that were trained from this model, whether they are whole or an adapter."""
        if weights.is_adapter(folder):
            return self.load(dtype, device, adapter=str(folder))
        return self.at(folder).load(dtype, device)

    def load_config(self) -> Any:
        return loading.config_of(self.name, self.revision, self.trust_remote_code)

    def load_skeleton(self) -> Any:
        return loading.skeleton(self.name, self.revision, self.trust_remote_code)

    def load_tokenizer(self, adapter: str | None = None) -> Any:
        return loading.tokenizer_of(
            self.name, adapter, revision=self.revision, trust_remote_code=self.trust_remote_code
        )

    def load_shapes(self) -> tuple[Any, Any]:
        """Return (tokenizer with the template's switches, skeleton). Raises UserError if either cannot be loaded."""
        try:
            with quiet():
                tokenizer = self.load_tokenizer()
                shapes = self.load_skeleton()
        except (OSError, ValueError, KeyError) as error:
            raise UserError(f"model {self.name}: {weights.why(self.name, self.revision, error)}") from error
        switch(tokenizer, self.chat_template_kwargs, f"model {self.name}")
        return tokenizer, shapes
