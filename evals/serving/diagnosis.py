"""Judge a server by its probes, and name the likely cause if it differs from the local weights.

The checks go from cause to effect. A wrong template also changes every answer, so the first one that fails is blamed.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from evals.serving.probes import BEGINNING, Probe

NEAR_TIE = 0.5
"""Nats. Between tokens this close, rounding or an 8-bit quantisation may choose differently."""
FEWEST = 2
"""Answers that must show a symptom; one may be chance."""

Cause = Literal[
    "none", "template", "thinking", "system_prompt", "tokenizer", "stop_token", "early_stop", "quantisation"
]

THINKING = {
    "thinking": "the server turns it on, and the model is scored without, so start llama-server with --reasoning off, "
    "or send Ollama reasoning_effort: none (on /v1) or think: false (on /api/chat)",
    "no_thinking": "the server turns it off, and the model is scored with it, so start llama-server with --reasoning "
    "on, or send Ollama reasoning_effort: medium (on /v1) or think: true (on /api/chat)",
}
"""By the key of `Probe.other_prompts` that has the server's counts."""


@dataclass(frozen=True, slots=True)
class Check:
    name: str
    passed: bool | None
    """None if the answers do not allow the check."""
    detail: str


@dataclass(frozen=True, slots=True)
class Diagnosis:
    checks: list[Check]
    cause: Cause
    sentence: str


def diagnose(probes: Sequence[Probe], end_tokens: Sequence[str], worse_on: Sequence[str] = ()) -> Diagnosis:
    """`worse_on`: the benchmarks on which the server scores significantly worse."""
    checks = prompts, stops, beginnings = check_prompts(probes), check_stops(probes), check_beginnings(probes)
    differing = _beyond_near_tie(probes)
    cause: Cause
    if prompts.passed is False:
        cause, sentence = _explain_prompts(probes)
    elif stops.passed is False:
        cause = "stop_token"
        sentence = (
            f"Likely cause: a missing stop token; the server generates past {' or '.join(end_tokens)}, so make that "
            "the converted file's EOS token or a stop string of the server."
        )
    elif not beginnings.passed and all(map(_stops_early, differing)):
        cause = "early_stop"
        sentence = "Likely cause: a stop string too many; the server ends answers that the local weights continue."
    elif not beginnings.passed or worse_on:
        cause = "quantisation"
        symptom = f"scores lower on {', '.join(worse_on)}" if beginnings.passed else "chooses other tokens"
        other = "a wrong template" if prompts.passed is None else "too short a context" if beginnings.passed else ""
        sentence = (
            f"Likely cause: quantisation (or {other or 'other weights'}); the server {symptom}, "
            "so compare with an F16 or Q8_0 file."
        )
    else:
        cause = "none"
        unchecked = " and ".join(check.name for check in checks if check.passed is None)
        sentence = "No fault found: the served model matches the local weights"
        sentence += f", but {unchecked} could not be checked." if unchecked else "."
    return Diagnosis(list(checks), cause, sentence)


def check_prompts(probes: Sequence[Probe]) -> Check:
    if not all(probe.served.prompt_tokens for probe in probes):
        return Check("prompt tokens", None, "the server does not report them")
    unequal = [probe for probe in probes if _extra_prompt_tokens(probe)]
    detail = f"equal counts in {len(probes) - len(unequal)} of {len(probes)} prompts"
    if unequal:
        detail += f"; the first other has {unequal[0].served.prompt_tokens}, locally {unequal[0].local.prompt_tokens}"
    return Check("prompt tokens", not unequal, detail)


def check_stops(probes: Sequence[Probe]) -> Check:
    """Only an answer that the server follows to its last token shows whether the server stops there. A
    quantised model goes on now and then; without its stop token, a model nearly always does."""
    followed = [
        probe
        for probe in probes
        if probe.local.finish_reason == "stop" and probe.served.text.startswith(probe.local.text.rstrip())
    ]
    stopped = sum(not _overruns(probe) for probe in followed)
    overran = len(followed) - stopped
    if not stopped and overran < FEWEST:
        return Check("end token", None, "too few answers are equal up to their end")
    detail = f"stops there in {stopped} of {len(followed)} answers that reach it"
    return Check("end token", 4 * stopped >= len(followed), detail)


def check_beginnings(probes: Sequence[Probe]) -> Check:
    gaps, differing = [probe.gap for probe in probes if probe.gap is not None], len(_beyond_near_tie(probes))
    detail = f"{len(probes) - len(gaps)} of {len(probes)} equal for up to {BEGINNING} tokens"
    if gaps:
        detail += f"; {len(gaps) - differing} part at a near tie, {differing} elsewhere (up to {max(gaps):.2f} nats)"
    return Check("greedy beginnings", differing < FEWEST, detail)


def _explain_prompts(probes: Sequence[Probe]) -> tuple[Cause, str]:
    """A template adds the same tokens to every single question; a tokenizer differs on some texts only."""
    extra = {_extra_prompt_tokens(probe) for probe in probes if len(probe.messages) == 1}
    for fault, words in THINKING.items():
        if all(probe.other_prompts.get(fault) == probe.served.prompt_tokens for probe in probes):
            return "thinking", f"Likely cause: thinking; {words}."
    with_own_system = [probe for probe in probes if probe.messages[0]["role"] == "system"]
    if len(extra) == 1 and 0 not in extra and with_own_system and not any(map(_extra_prompt_tokens, with_own_system)):
        fault = "adds one of its own" if min(extra) > 0 else "leaves out the template's default, which training had"
        cure = "so send one with every chat, or give Ollama the folder's Modelfile"
        return "system_prompt", f"Likely cause: the system prompt; the server {fault}, {cure}."
    singles = [probe for probe in probes if len(probe.messages) == 1]
    if all(
        0 <= probe.served.prompt_tokens - probe.other_prompts.get("no_template", -2) <= 1 for probe in singles
    ):  # BOS
        cure = "so give Ollama the folder's Modelfile, or start llama-server with --jinja"
        return "template", f"Likely cause: the chat template; the server applies none, {cure}."
    if 0 in extra and len(extra) > 1:
        cure = "so convert the model again with its own tokenizer files"
        return "tokenizer", f"Likely cause: the tokenizer; the server splits some prompts differently, {cure}."
    symptom = "the server builds other prompts than the model was trained on"
    if extra == {1}:
        symptom = "the server adds one token to every question, often a second BOS"
    elif extra == {0}:
        symptom = "the server renders system messages or earlier turns differently"
    return "template", f"Likely cause: the chat template; {symptom}, so serve it with the checkpoint's own template."


def _extra_prompt_tokens(probe: Probe) -> int:
    return probe.served.prompt_tokens - probe.local.prompt_tokens


def _beyond_near_tie(probes: Sequence[Probe]) -> list[Probe]:
    return [probe for probe in probes if probe.gap is not None and probe.gap > NEAR_TIE]


def _overruns(probe: Probe) -> bool:
    """Servers print no special tokens, so one that goes on with nothing else shows only in the token count."""
    local, served = probe.local, probe.served
    more_tokens = served.completion_tokens > local.completion_tokens + 1
    return served.finish_reason == "length" or more_tokens or served.text.rstrip() != local.text.rstrip()


def _stops_early(probe: Probe) -> bool:
    return probe.served.finish_reason == "stop" and probe.local.text.startswith(probe.served.text)
