"""Write a Modelfile for Ollama beside a checkpoint, so that it is prompted, stopped and sampled as it was scored.

Ollama's own defaults sample at temperature 0.8, whatever the checkpoint says, and it stops only where the converted
file says so. Without TEMPLATE it replaces the file's chat template by a similar built-in one, or by none.

Ollama up to 0.24 takes none unless it knows a similar one, and a similar one lacks the model's default system prompt.
TEMPLATE is written if the chat template only puts fixed text around the turns (go_template.py). For how thinking is
kept off, see `pin_template_for_converter` in trainers/weights/tokenizer_files.py.
"""

import logging
import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from jinja2 import TemplateError

from refinery.errors import UserError, one_line
from refinery.models.files.chat_template import pin_no_thinking, template_in
from refinery.models.files.go_template import find_frame, write_go_template
from refinery.models.loading import tokenizer_of
from refinery.models.tokens import end_tokens, skips_thoughts
from refinery.models.weights import settings_in
from refinery.records import digest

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
SEAL = "# A run replaces this file unless it is edited: "
"""Begins the first line, which ends with the digest of the rest."""
NO_THINKING = (
    "# It was trained without thinking. llama-server needs --reasoning off. Ollama prefers the GGUF file's template,\n"
    "# which thinks, to TEMPLATE: send reasoning_effort: none (on /v1) or think: false (on /api/chat),\n"
    "# or start it with OLLAMA_GO_TEMPLATE=1."
)
PINNED = (
    "# It was trained without thinking, and a GGUF file of this folder never thinks. To let it, give llama-server\n"
    "# --chat-template-file chat_template.jinja."
)
NO_TOOLS = (
    "# The prompt of training. It has no tools; without it, Ollama 0.30 and later can take the GGUF file's template."
)
NO_TEMPLATE = "# Its chat template has no equivalent in Go. Ollama 0.30 and later can take the one in the GGUF file."
NO_SYSTEM = "# It was trained with a system prompt that a Modelfile cannot hold: send that with every chat."


def write_modelfile(folder: Path, system: str = "") -> None:
    """Never overwrites an edited one. A failure is only a warning: the weights are complete without it. `system`: the
    system prompt that all training rows had."""
    path = folder / MODELFILE
    try:
        if not path.exists() or is_generated_modelfile(path):
            path.write_text(render_modelfile(folder, system), "utf-8")
    except (OSError, ValueError, TemplateError, UserError) as error:
        logging.getLogger("refinery").warning(f"{path} was not written: {one_line(error)}")


def is_generated_modelfile(path: Path) -> bool:
    """Whether the file is a Modelfile as `write_modelfile` wrote it, without a user's edits."""
    if path.name != MODELFILE:
        return False
    try:
        first, _, rest = path.read_text("utf-8").partition("\n")
        return first == SEAL + digest(rest)
    except OSError, ValueError:
        return False


def read_system(folder: Path) -> str:
    """Return the system prompt in a folder's Modelfile, or ""."""
    try:
        text = (folder / MODELFILE).read_text("utf-8")
    except OSError, ValueError:
        return ""
    prompts = re.findall(r'^SYSTEM +(?:"""(.*?)"""|"([^"]*)"|([^\n]*))', text, re.MULTILINE | re.DOTALL)
    return "".join(prompts[-1]) if prompts else ""


def render_modelfile(folder: Path, system: str = "") -> str:
    tokenizer = tokenizer_of(str(folder), trust_remote_code=False)
    lines = [*_template_lines(folder, tokenizer), *_system_lines(system), *_parameter_lines(folder, tokenizer)]
    text = HEAD + "".join(f"{line}\n" for line in lines)
    return f"{SEAL}{digest(text)}\n{text}"


def _template_lines(folder: Path, tokenizer: Any) -> list[str]:
    if not tokenizer.chat_template:
        return []
    for_converter = settings_in(folder / "tokenizer_config.json").get("chat_template", "")
    is_pinned = for_converter == pin_no_thinking(template_in(folder))
    lines, frame = [PINNED if is_pinned else NO_THINKING] * skips_thoughts(tokenizer), find_frame(tokenizer)
    return [*lines, NO_TOOLS, f'TEMPLATE """{write_go_template(frame)}"""'] if frame else [*lines, NO_TEMPLATE]


def _system_lines(system: str) -> list[str]:
    """Ollama's parser ends a value at three quotes, and drops or changes what it cannot print."""
    if '"""' in system or system.endswith('"') or not re.sub(r"[\n\t]", "", system).isprintable():
        return [NO_SYSTEM]
    return [f'SYSTEM """{system}"""'] if system else []


def _parameter_lines(folder: Path, tokenizer: Any) -> list[str]:
    config, generation = settings_in(folder / "config.json"), settings_in(folder / "generation_config.json")
    declared = SimpleNamespace(eos_token_id=generation.get("eos_token_id", config.get("eos_token_id")))
    ends = sorted(end_tokens(SimpleNamespace(generation_config=declared), tokenizer))
    lines = [_stop_line(token) for token in tokenizer.convert_ids_to_tokens(ends) if token]
    context = (config.get("text_config") or config).get("max_position_embeddings") or LONGEST_CONTEXT
    if context > LONGEST_CONTEXT:
        lines.append(f"# The model takes up to {context} tokens; a longer context needs more memory.")
    parameters = {"num_ctx": min(context, LONGEST_CONTEXT), **_sampling_parameters(generation)}
    if parameters["repeat_penalty"] != 1:  # llama-server refuses -1, which once meant the context
        parameters["repeat_last_n"] = parameters["num_ctx"]
    return lines + [f"PARAMETER {name} {value}" for name, value in parameters.items()]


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
    return settings | {"repeat_penalty": generation.get("repetition_penalty") or 1.0}
