"""Write a checkpoint's tokenizer as the files that it was read from, with the end token, pad token and template in use.

transformers 5 would rewrite tokenizer_config.json in a way that llama.cpp's converter cannot read: that runs on
transformers 4, and learns from `added_tokens_decoder` which pieces of a sentencepiece model are special.
"""

import shutil
from pathlib import Path
from typing import Any

from refinery.models.files.chat_template import pin_no_thinking, template_in
from refinery.models.loading import tokenizer_of
from refinery.models.weights import settings_in
from trainers.folder import write_json

CONFIG, SPECIAL = "tokenizer_config.json", "special_tokens_map.json"
FILES = (CONFIG, SPECIAL, "added_tokens.json", "tokenizer.json", "tokenizer.model", "vocab.json", "merges.txt")
FLAGS = ("content", "lstrip", "normalized", "rstrip", "single_word", "special")
"""What `added_tokens_decoder` holds of each token."""
SAMPLE = " Grüße,  1024\n\tdef f():"


def write_tokenizer(tokenizer: Any, folder: Path, base: Path | None, origin: Path | None = None) -> None:
    """`base`: the model's folder, which stands for a tokenizer from the hub. `origin`: the model that another trainer
    started from; its files are preferred to that trainer's, if they give the same tokenizer."""
    own = Path(tokenizer.name_or_path) if tokenizer.name_or_path and Path(tokenizer.name_or_path).is_dir() else base
    source = origin if origin and origin != own and _is_same(tokenizer, origin) else own
    if source and source.resolve() == folder.resolve():  # an adapter that is being merged has its files already
        return
    tokenizer.save_pretrained(folder)
    if source and (source / CONFIG).is_file():
        for name in {*FILES, *tokenizer.vocab_files_names.values()}:
            if (source / name).is_file():
                shutil.copyfile(source / name, folder / name)
    config = _for_converter(settings_in(folder / CONFIG), tokenizer)
    write_json(folder / CONFIG, _with_tokens_in_use(config, tokenizer))
    if special := settings_in(folder / SPECIAL):
        write_json(folder / SPECIAL, _with_tokens_in_use(special, tokenizer))


def pin_template_for_converter(folder: Path) -> None:
    """Make a GGUF file of this folder answer without thinking, if the model was trained so. llama-server and Ollama
    turn thinking on whatever the template's default is, and Ollama then prefers that template to the Modelfile's.
    The converter reads the template in tokenizer_config.json first; transformers and vLLM read the other one."""
    if (folder / "chat_template.jinja").is_file() and (pinned := pin_no_thinking(template_in(folder))):
        write_json(folder / CONFIG, settings_in(folder / CONFIG) | {"chat_template": pinned})


def _is_same(tokenizer: Any, place: Path) -> bool:
    try:
        other = tokenizer_of(str(place))
    except OSError, ValueError:
        return False
    return bool(other.get_vocab() == tokenizer.get_vocab() and other.encode(SAMPLE) == tokenizer.encode(SAMPLE))


def _for_converter(config: dict[str, Any], tokenizer: Any) -> dict[str, Any]:
    """Undo what transformers 5 did to a base that it saved. The converter prefers a template in this file to
    chat_template.jinja, which is the one that was trained on."""
    config = {key: value for key, value in config.items() if key != "chat_template"}
    if config.get("tokenizer_class") == "TokenizersBackend":
        config["tokenizer_class"] = "PreTrainedTokenizerFast"
    if isinstance(config.get("extra_special_tokens"), list):
        config["additional_special_tokens"] = config.pop("extra_special_tokens")
    added = getattr(tokenizer, "added_tokens_decoder", {})
    listed = {str(number): {flag: getattr(token, flag) for flag in FLAGS} for number, token in added.items()}
    return config if "added_tokens_decoder" in config else {"added_tokens_decoder": listed, **config}


def _with_tokens_in_use(settings: dict[str, Any], tokenizer: Any) -> dict[str, Any]:
    def text_of(token: Any) -> Any:
        return token.get("content") if isinstance(token, dict) else token

    in_use = {key: getattr(tokenizer, key) for key in ("eos_token", "pad_token")}
    return settings | {key: token for key, token in in_use.items() if token and token != text_of(settings.get(key))}
