"""Other tools' names for the keys and values of a spec: an error message then suggests ours.

Trainers (TRL, transformers, axolotl, LLaMA-Factory, Unsloth, torchtune, verl), servers, and pipelines of steps.
"""

import os
import re
import unicodedata
from collections.abc import Collection, Iterable
from pathlib import Path

from refinery.errors import closest

OTHERS = {
    # the whole file
    "graph": "steps pipeline workflow dag nodes",
    "source": "dataset datasets data input train_file",
    "train": "methods training trainer finetuning",
    "evaluate": "eval evals evaluation benchmarks tasks",
    "model": "model_name model_name_or_path base_model base pretrained_model_name_or_path",
    "models": "llms endpoints servers providers",
    "store": "output output_dir out_dir db database",
    "seed": "random_seed random_state data_seed",
    # steps and methods
    "op": "operation operator type function action transform",
    "from": "input inputs parent parents upstream depends_on needs after reads source",
    "method": "algorithm algo trainer type objective loss stage finetuning_type",
    "data": "dataset datasets dataset_name train_dataset from",
    "sft": "lora qlora full supervised finetune instruction_tuning",
    "cpt": "pretrain pretraining continued_pretraining pt",
    "deduplicate": "dedup dedupe unique near_dedup",
    "rewrite": "paraphrase rephrase self_distill distill self_distillation refine",
    "restore_sentences": "restore mend patch sentences",
    "faithfulness_filter": "faithfulness faithful entailment nli fact_check factuality",
    "semantic_filter": "similarity similarity_filter cosine cosine_filter embedding_filter threshold",
    "fuse": "fusion merge combine",
    "check_answer": "verify validate answer_check correctness",
    "judge": "grade score rate llm_judge",
    "select": "best_of best_of_n choose pick rank",
    "mix": "concat concatenate union interleave blend",
    "export": "save write dump",
    "sql": "query map filter",
    "generate": "complete answer infer",
    "length_filter": "filter_length truncate",
    # how methods train
    "learning_rate": "lr max_lr peak_lr learning_rate_max",
    "epochs": "num_train_epochs num_epochs n_epochs max_epochs epoch",
    "max_steps": "num_steps total_steps max_train_steps num_training_steps train_steps iters",
    "batch_size": "train_batch_size global_batch_size total_batch_size gradient_accumulation_steps",
    "micro_batch_size": "per_device_train_batch_size per_device_batch_size device_batch_size ppo_micro_batch_size",
    "weight_decay": "wd l2 decay",
    "warmup_ratio": "warmup warmup_steps num_warmup_steps lr_warmup_steps warmup_fraction",
    "schedule": "lr_scheduler_type lr_scheduler scheduler lr_schedule",
    "max_grad_norm": "gradient_clipping grad_clip clip_grad_norm gradient_clip_val max_norm",
    "max_length": "max_seq_length max_seq_len cutoff_len sequence_len seq_len seq_length model_max_length block_size",
    "lora": "peft peft_config lora_config use_lora use_peft adapter finetuning_type",
    "lora.rank": "lora_r lora_rank r rank lora_dim",
    "lora.alpha": "lora_alpha alpha",
    "lora.dropout": "lora_dropout",
    "lora.layers": "lora_target_modules target_modules lora_target lora_target_linear",
    "dtype": "bf16 fp16 torch_dtype compute_dtype precision mixed_precision pure_bf16 load_in_4bit load_in_8bit",
    "gradient_checkpointing": "use_gradient_checkpointing activation_checkpointing enable_activation_checkpointing",
    "save_every": "save_steps save_strategy checkpoint_every save_interval",
    "report_to": "logger loggers use_wandb wandb wandb_project metric_logger",
    "num_generations": "group_size n_generations rollout_n num_return_sequences",
    "beta": "kl_coef kl_coeff kl_loss_coef kl_penalty init_kl_coef",
    "preset": "recipe template_name",
    # model requests and servers
    "max_tokens": "max_new_tokens max_completion_tokens max_output_tokens max_gen_toks num_predict n_predict",
    "max_completion_length": "max_new_tokens max_response_length response_length max_tokens",
    "samples": "n num_samples num_return_sequences num_generations best_of",
    "prompt": "prompt_template template instruction question user user_prompt",
    "system": "system_prompt system_message instructions",
    "answer": "output response completion target label chosen",
    "base_url": "api_base url endpoint host server api_url openai_api_base",
    "api_key": "key token apikey openai_api_key auth_token",
    "backend": "provider engine api_type",
    "concurrency": "num_concurrent max_concurrency num_workers parallel max_parallel_requests workers",
    "timeout": "request_timeout timeout_s",
    "retries": "max_retries num_retries",
    "max_context": "max_model_len n_ctx num_ctx context_length context_window ctx_size",
    # sources, filters and evaluation
    "path": "file filename file_name data_files data_path dataset_path files folder",
    "hub": "huggingface hf repo repo_id dataset_id hf_hub_url dataset_name",
    "limit": "max_samples max_rows num_samples n_samples max_examples n head",
    "validation": "val eval valid dev val_size eval_size val_set_size validation_split",
    "test": "test_size test_split heldout",
    "min_cosine": "threshold min_similarity similarity similarity_threshold cosine",
    "min_score": "threshold min cutoff",
    "shots": "num_fewshot fewshot few_shot n_shot",
    "domain": "tasks benchmarks benchmark task",
}
"""Maps our name to other tools' names for it. `lora.rank` is the key rank under lora."""


def meant(word: object, known: Iterable[object]) -> str:
    """Return the `known` word that `word` probably means; "" if there is none."""
    names = [str(each) for each in known]
    plain = re.sub(r"\W+", "_", unicodedata.normalize("NFKC", str(word)).casefold()).strip("_")
    for ours, others in OTHERS.items():
        if plain in others.split() and ours.split(".")[0] in names and plain not in names:
            return ours
    return _sharing_a_word(plain, names) or closest(str(word), names)


def _sharing_a_word(plain: str, names: list[str]) -> str:
    """Return the only name of which `plain` is one word, or that has its words in another order."""
    words = set(plain.split("_"))
    sharing = [name for name in names if words <= set(name.split("_"))]
    return sharing[0] if len(sharing) == 1 else ""


def key_hint(key: object, known: Iterable[object]) -> str:
    """`hint` for a key; a number as a key is the second half of a decimal comma, as in {min_cosine: 0,8}."""
    return f" (write it with a point: 0.{key})" if str(key).isdigit() else hint(key, known)


def hint(word: object, known: Iterable[object]) -> str:
    """Return ' (did you mean "x"?)', or list the known words if none matches."""
    names = [str(each) for each in known]
    if found := meant(word, names):
        outer, _, inner = found.partition(".")
        return f' (did you mean "{outer}: {{{inner}: ...}}"?)' if inner else f' (did you mean "{found}"?)'
    more = f" and {len(names) - SHOWN} more" if len(names) > SHOWN else ""
    return f" (there are: {', '.join(names[:SHOWN])}{more})" if names else " (there are none)"


def hint_addition(name: str, known: Collection[str]) -> str:
    """`hint` for the name of an operation, method, benchmark or report section, which a plugin may provide."""
    file = Path(f"{name}.py")
    if name.isidentifier() and os.path.isfile(file):  # noqa: PTH113 (Path.is_file raises for a name that is too long)
        return f"; to load {file}, add `--plugin {file}`"
    return hint(name, known) + ("" if meant(name, known) else "; add your own with `--plugin FILE`")


SHOWN = 40
"""How many names are listed if none matches."""
