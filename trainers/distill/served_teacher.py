"""A served teacher (`teacher: {model: NAME}`, NAME an entry of `models:`), which returns only its top-k tokens.

With prompt_logprobs, vLLM returns the top K tokens and the sampled token at each position of a rollout. That is enough
for a divergence on the teacher's support or on the sampled token alone; settings that need more are refused
(DistillParams.untold).
"""

import asyncio
from collections.abc import Coroutine, Sequence
from typing import Any

from refinery.errors import RowError, UserError
from refinery.models import event_loop, open_model
from refinery.models.interface import Sampling
from refinery.models.settings import ModelSpec
from trainers import processes
from trainers.distill.params import FREELY
from trainers.job import Run, TrainJob
from trainers.losses.likeliest import Likeliest
from trainers.teachers import Teacher

SAMPLE = 500
"""Number of tokens used to compare two tokenizers."""


class ServedTeacher(Teacher):
    """Sends one request per rollout, concurrently."""

    def __init__(self, job: TrainJob, vocabulary: int = 0):
        """`vocabulary`: the size of the student's head; 0 if the teacher only generates answers."""
        super().__init__("served")
        assert job.teacher_server is not None
        params = job.params
        self.job, self.entry, self.vocabulary = job, job.teacher_server, vocabulary
        self.place = f"{job.name}: teacher {params.teacher.model}"
        if self.entry.backend == "vllm" and processes.count() > 1:
            raise UserError(f"{self.place}: every process would start one: serve it, and name it with backend: openai")
        self.count = 0 if params.estimator == "sampled" else min(params.top_k, vocabulary or params.top_k)
        self.context = self.entry.max_context and self.entry.max_context - 1  # a server generates one extra token
        self.model: Any = open_model(_telling(self.entry, self.count), params.teacher.model)

    @classmethod
    def of(cls, run: Run) -> ServedTeacher:
        """Build a run's teacher. Raises UserError if the server's tokenizer differs or its context is too short."""
        found = cls(run.job, run.model.config.get_text_config().vocab_size)
        if found.entry.backend == "openai" and not found.entry.tokenizer:  # else its files were compared already
            found._compare(run.tokenizer)
        longest = max(len(row.teacher_prompt or row.prompt) for row in run.prepared.rows)
        if found.context is not None and longest >= found.context:
            cure = f"set `max_context: {found.context + 1}` to leave longer rows out"
            raise UserError(f"{found.place}: it takes {found.context} tokens, and a prompt has {longest}; {cure}")
        return found

    def along(self, prompts: list[list[int]], rollouts: list[list[int]], skip: int) -> list[Likeliest]:
        """Return the teacher's next-token log-probabilities along each rollout, after the first `skip` tokens."""

        async def one(prompt: list[int], rollout: list[int]) -> Likeliest:
            places = await self.model.likeliest([*prompt, *rollout[:skip]], rollout[skip:], self.count)
            return Likeliest.of(places, self.vocabulary)

        return self._ask([one(*pair) for pair in zip(prompts, rollouts, strict=True)])

    def answers(self, prompts: list[list[int]], limit: int) -> list[tuple[str, bool]]:
        """Return the greedy answer to each prompt, and whether it finished without truncation."""

        async def one(prompt: list[int]) -> tuple[str, bool]:
            try:
                reply = await self.model.complete_ids(prompt, Sampling(max_tokens=limit))
            except RowError as error:
                if error.reason in ("empty_response", "refused"):
                    return "", "length" not in error.detail
                raise
            return reply.text, reply.finish_reason == "stop"

        return self._ask([one(prompt) for prompt in prompts])

    def close(self) -> None:
        event_loop.run(self.model.close())

    def _compare(self, tokenizer: Any) -> None:
        """Compare the server's tokenizer with the student's, on tokens from across the vocabulary."""
        words = range(0, len(tokenizer), max(1, len(tokenizer) // SAMPLE))
        text = " ".join([*tokenizer.get_added_vocab(), *(tokenizer.decode([word]) for word in words)])
        try:
            ((theirs, context),) = self._ask([self.model.tokenized(text)])
        except UserError as error:
            raise UserError(f"{error}; where the server does not tokenize, name its tokenizer (tokenizer:)") from None
        if theirs != tokenizer(text, add_special_tokens=False, verbose=False)["input_ids"]:
            params = self.job.params
            raise UserError(params.teacher.unlike(self.job.name, self.job.origin or self.job.model))
        self.context = self.context or (context and context - 1)

    def _cure(self, error: RowError) -> str:
        if error.reason == "prompt_too_long":
            return "; set `max_context` to the server's context length to leave longer rows out"
        if "logprobs" in error.detail:
            return f"; lower top_k, or start the server with --max-logprobs {self.count}"
        return "; run the same command again to resume" if error.transient else ""

    def _ask[Told](self, asked: Sequence[Coroutine[Any, Any, Told]]) -> list[Told]:
        """Return all replies, in order. Raises UserError if one fails, because the step needs them all."""

        async def work() -> list[Told]:
            try:
                return await asyncio.gather(*asked)
            finally:
                await self.model.servers.close()  # connections belong to this loop

        try:
            return event_loop.run(work()) if asked else []
        except RowError as error:
            raise UserError(f"{self.place}: {error}{self._cure(error)}") from None


def _telling(entry: ModelSpec, count: int) -> ModelSpec:
    """Add --max-logprobs to a server that we start, if it needs the flag to return `count` tokens."""
    told = any(arg.replace("_", "-").startswith("--max-logprobs") for arg in entry.args)
    if entry.backend != "vllm" or told or count <= FREELY:
        return entry
    return entry.model_copy(update={"args": [*entry.args, f"--max-logprobs={count}"]})
