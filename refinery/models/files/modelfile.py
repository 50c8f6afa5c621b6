"""Write a Modelfile for Ollama beside a checkpoint.

Ollama's own defaults sample at temperature 0.8, whatever the checkpoint says, and it stops only where the converted
file says so. There is no TEMPLATE line: it would replace the checkpoint's chat template, which is in the GGUF file.
"""

import logging
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from refinery.errors import UserError, one_line
from refinery.models.loading import tokenizer_of
from refinery.models.tokens import end_tokens
from refinery.models.weights import settings_in

MODELFILE = "Modelfile"
LONGEST_CONTEXT = 8192
"""Ollama allocates the whole context when it loads a model."""
HEAD = """\
# In this folder, with llama.cpp's converter:
#   python convert_hf_to_gguf.py . --outfile model.gguf
#   ollama create NAME
# Then check it: refinery eval FOLDER --served http://localhost:11434/v1 --served-model NAME
FROM ./model.gguf
"""


def write_modelfile(folder: Path) -> None:
    """Never overwrites one. A failure is only a warning: the weights are complete without it."""
    path = folder / MODELFILE
    try:
        if not path.exists():
            path.write_text(render_modelfile(folder), "utf-8")
    except (OSError, ValueError, UserError) as error:
        logging.getLogger("refinery").warning(f"{path} was not written: {one_line(error)}")


def is_generated_modelfile(path: Path) -> bool:
    """Whether the file is a Modelfile as `write_modelfile` wrote it, without a user's edits."""
    try:
        return path.name == MODELFILE and path.read_text("utf-8") == render_modelfile(path.parent)
    except (OSError, ValueError, UserError):
        return False


def render_modelfile(folder: Path) -> str:
    config, generation = settings_in(folder / "config.json"), settings_in(folder / "generation_config.json")
    tokenizer = tokenizer_of(str(folder), trust_remote_code=False)
    declared = SimpleNamespace(eos_token_id=generation.get("eos_token_id", config.get("eos_token_id")))
    ends = sorted(end_tokens(SimpleNamespace(generation_config=declared), tokenizer))
    lines = [_stop_line(token) for token in tokenizer.convert_ids_to_tokens(ends) if token]
    context = (config.get("text_config") or config).get("max_position_embeddings") or LONGEST_CONTEXT
    if context > LONGEST_CONTEXT:
        lines.append(f"# The model takes up to {context} tokens; a longer context needs more memory.")
    parameters = {"num_ctx": min(context, LONGEST_CONTEXT), **_sampling_parameters(generation)}
    lines += [f"PARAMETER {name} {value}" for name, value in parameters.items()]
    return HEAD + "".join(f"{line}\n" for line in lines)


def _stop_line(token: str) -> str:
    """Ollama's parser has no escapes: it takes off the outer quotes, and ends a value at a line break."""
    if not token.isprintable():
        return f"# A Modelfile cannot hold the end token {token!a}."
    return f'PARAMETER stop """{token}"""' if '"' in token else f'PARAMETER stop "{token}"'


def _sampling_parameters(generation: dict[str, Any]) -> dict[str, float]:
    """Return what transformers' `generate` does with this generation_config.json, in Ollama's names."""
    settings = {"temperature": 1.0, "top_k": 50, "top_p": 1.0, "min_p": 0.0}
    settings |= {name: generation[name] for name in settings if generation.get(name) is not None}
    if not generation.get("do_sample"):
        settings = {"temperature": 0, "top_k": 0, "top_p": 1.0, "min_p": 0.0}
    penalty = generation.get("repetition_penalty") or 1.0
    return settings | {"repeat_penalty": penalty} | ({"repeat_last_n": -1} if penalty != 1 else {})  # -1: the context
