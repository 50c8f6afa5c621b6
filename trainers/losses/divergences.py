"""The divergence between a student's and a teacher's next-token distributions: one function on logits, and its options.

Shapes: N predicted tokens, V vocabulary size, K tokens of support. Notation: q teacher, p student (both after the
temperature T), D the divergence at one position, all in nats and without T².

    forward   D = KL(q||p) = Σ q log(q/p)                       mode-covering
    reverse   D = KL(p||q) = Σ p log(p/q)                       mode-seeking
    jsd       D = β KL(q||m) + (1-β) KL(p||m),  m = βq + (1-β)p  GKD's (arXiv 2306.13649, Eq 1): D/β goes to forward as
                                                                 β goes to 0, D/(1-β) to reverse as β goes to 1

Every D is Σ p f(r) with r = q/p, the form that the sampling estimators use:

    f(r) = r log r | -log r | β r log(r/m) + (1-β) log(1/m)  with m = βr + 1-β
    ∇D   = E_p[ (f(r) - r f'(r)) ∇log p ],  f - r f' = -r | -log r (+1, whose mean is zero) | -(1-β) log m
"""

import math
from dataclasses import dataclass
from typing import NamedTuple

import torch
from torch import Tensor

from refinery.models.local.head import Room
from trainers.params import Estimator, Kind, Support, Tail


@dataclass(frozen=True)
class Divergence:
    """Which divergence to compute, on which tokens, and how."""

    kind: Kind = "forward"
    beta: float = 0.5
    """β of jsd, between 0 and 1, both excluded."""
    top_k: int | None = None
    """K; None is the whole vocabulary."""
    support: Support = "teacher"
    """Whose top K tokens the sums run over. `random`: K draws with replacement instead, from q for forward and from p
    for the others, so that the expected value is D over the full vocabulary (arXiv 2503.16870); `tail` is then
    ignored."""
    tail: Tail = "renorm"
    """How to treat the other V - K tokens. renorm: both distributions are renormalised on the support (RAFT's Eq 10);
    shifting all of the student's logits there changes nothing, so its tail mass is unconstrained. bucket: they form one
    extra outcome; D is never above `full`. full: every token counts, and the support is used only for metrics."""
    temperature: float = 1.0
    """T: both logits are divided by it BEFORE the support is chosen, so a higher one lowers coverage at the same K."""
    estimator: Estimator = "analytic"
    """analytic: D over the support. sampled: f(r) at the rollout's own token z ~ p, with the gradient
    (f - r f')(r) ∇log p(z): unbiased, but noisy. rao_blackwell: D as analytic; the trainer adds the gradient
    that goes through the sampling of the prefix (trainers/distill/trainer.py)."""
    token_clip: float | None = None
    """Upper bound on each token's term in the sums, as in OPSD: style tokens can dominate a divergence. A clipped term
    has no gradient."""


class TokenDivergence(NamedTuple):
    """Per token, each of shape (N,)."""

    value: Tensor
    """D, or its estimate. The only field that carries a gradient."""
    coverage: Tensor
    """P: the teacher's mass on the support; nan if the tokens are sampled."""
    student_coverage: Tensor
    """R: the student's mass on the same support."""
    entropy: Tensor | None = None
    """The student's next-token entropy at temperature 1, if requested; without a gradient."""


def divergence(
    student: Tensor, teacher: Tensor, how: Divergence, tokens: Tensor | None = None, seed: int = 0
) -> TokenDivergence:
    """D of (N, V) logits; gradients go to `student` alone.

    `tokens`: (N,) ids sampled from the student, for the estimator `sampled`. `seed` seeds the draws of a `random`
    support; the same seed draws the same tokens.
    """
    if how.temperature != 1.0:
        student, teacher = student / how.temperature, teacher / how.temperature
    if how.estimator == "sampled":
        assert tokens is not None
        return _at(student, teacher, tokens[:, None], how)
    if how.support == "random" and how.top_k is not None:
        return _drawn(student, teacher, how, seed)
    if how.top_k is None or how.top_k >= teacher.shape[-1]:
        everything = torch.ones_like(teacher[:, 0])
        return TokenDivergence(_sum(student.log_softmax(-1), teacher.log_softmax(-1), how), everything, everything)
    return _truncated(student, teacher, how, how.top_k)


def _truncated(student: Tensor, teacher: Tensor, how: Divergence, k: int) -> TokenDivergence:
    chooser = teacher if how.support == "teacher" else student.detach()
    support = chooser.topk(k, dim=-1, sorted=False).indices  # (N, K)
    u, v = teacher.gather(-1, support), student.gather(-1, support)
    with torch.no_grad():
        coverage = (u.logsumexp(-1) - teacher.logsumexp(-1)).exp()
        student_coverage = (v.logsumexp(-1) - student.logsumexp(-1)).exp()
    if how.tail == "renorm":
        value = _sum(v.log_softmax(-1), u.log_softmax(-1), how)
    elif how.tail == "full":
        value = _sum(student.log_softmax(-1), teacher.log_softmax(-1), how)
    else:
        value = _sum(_with_tail(student, v, support), _with_tail(teacher, u, support), how)
    return TokenDivergence(value, coverage, student_coverage)


def _with_tail(logits: Tensor, inside: Tensor, support: Tensor) -> Tensor:
    """Return (N, K + 1) log-probabilities: the support's tokens, then all others pooled. The tail is summed from its
    own logits, because 1 - P loses precision when P is close to 1."""
    outside = logits.scatter(-1, support, -torch.inf).logsumexp(-1, keepdim=True)
    return torch.cat([inside, outside], -1).log_softmax(-1)


def _sum(log_p: Tensor, log_q: Tensor, how: Divergence) -> Tensor:
    """Return (N,) D over the last dimension. Without a clip, it allocates no extra (N, outcomes) product."""
    if how.kind == "forward":
        return _expected(log_q.exp(), log_q - log_p, how.token_clip)
    if how.kind == "reverse":
        return _expected(log_p.exp(), log_p - log_q, how.token_clip)
    beta, p, q = how.beta, log_p.exp(), log_q.exp()
    log_m = torch.logaddexp(log_q + math.log(beta), log_p + math.log1p(-beta))
    if how.token_clip is None:
        return beta * _expected(q, log_q - log_m, None) + (1 - beta) * _expected(p, log_p - log_m, None)
    terms = beta * q * (log_q - log_m) + (1 - beta) * p * (log_p - log_m)
    return terms.clamp(max=how.token_clip).sum(-1)


def _expected(weights: Tensor, values: Tensor, clip: float | None) -> Tensor:
    if clip is None:
        return torch.einsum("nv,nv->n", weights, values)
    return (weights * values).clamp(max=clip).sum(-1)


def _at(student: Tensor, teacher: Tensor, ids: Tensor, how: Divergence) -> TokenDivergence:
    """Estimate D at (N, K) `ids` drawn from p: the mean of f, with a gradient whose expectation is that of D."""
    log_p = student.gather(-1, ids) - student.logsumexp(-1, keepdim=True)
    with torch.no_grad():
        log_r = teacher.gather(-1, ids) - teacher.logsumexp(-1, keepdim=True) - log_p
        value, weight = _point(log_r, how)
        if how.token_clip is not None:
            weight = weight.masked_fill(value > how.token_clip, 0.0)
            value = value.clamp(max=how.token_clip)
    estimate = weight * log_p
    unknown = torch.full_like(value[:, 0], math.nan)
    return TokenDivergence((estimate + (value - estimate).detach()).mean(-1), unknown, unknown)


def _point(log_r: Tensor, how: Divergence) -> tuple[Tensor, Tensor]:
    """Return f(r) and f(r) - r f'(r), the latter without constants."""
    r = log_r.exp()
    if how.kind == "forward":
        return r * log_r, -r
    if how.kind == "reverse":
        return -log_r, -log_r
    log_m = torch.logaddexp(log_r + math.log(how.beta), torch.full_like(log_r, math.log1p(-how.beta)))
    return how.beta * r * (log_r - log_m) - (1 - how.beta) * log_m, -(1 - how.beta) * log_m


def _drawn(student: Tensor, teacher: Tensor, how: Divergence, seed: int) -> TokenDivergence:
    """Estimate D from K tokens drawn with replacement, independently at every position."""
    assert how.top_k is not None
    generator = torch.Generator(student.device).manual_seed(seed)
    source = teacher if how.kind == "forward" else student.detach()
    ids = torch.multinomial(source.softmax(-1), how.top_k, replacement=True, generator=generator)
    if how.kind != "forward":
        return _at(student, teacher, ids, how)
    log_p = student.gather(-1, ids) - student.logsumexp(-1, keepdim=True)
    log_q = teacher.gather(-1, ids) - teacher.logsumexp(-1, keepdim=True)
    terms = log_q - log_p
    value = terms.mean(-1) if how.token_clip is None else terms.clamp(max=how.token_clip).mean(-1)
    unknown = torch.full_like(value, math.nan).detach()
    return TokenDivergence(value, unknown, unknown)


# ---- closed-form gradients


def solvable(how: Divergence, words: int) -> bool:
    """Whether `solved` supports these settings: temperature 1, no clip, and a sum over the full vocabulary or over a
    renormalised support."""
    if how.estimator == "sampled" or how.token_clip is not None or how.temperature != 1.0:
        return False
    return _whole(how, words) or (how.support != "random" and how.tail == "renorm")


def _whole(how: Divergence, words: int) -> bool:
    return how.top_k is None or (how.top_k >= words and how.support != "random")


class Solution(NamedTuple):
    value: Tensor
    """D (N,)."""
    coverage: Tensor
    student_coverage: Tensor
    entropy: Tensor
    """As in `TokenDivergence`."""
    gradient: Tensor | tuple[Tensor, Tensor]
    """(N, V) gradient of each D with respect to the student's logits; or its nonzero (N, K) indices and values."""


def solved(student: Tensor, teacher: Tensor, how: Divergence, room: Room) -> Solution:
    """Return a `solvable` divergence and its gradient. (N, V) tensors dominate time and memory, so both logits are
    overwritten and other tensors of that size use the buffers in `room`."""
    if _whole(how, teacher.shape[-1]):
        value, spread, gradient = _solved(_both(student, room, "p"), _both(teacher, room, "q"), how)
        everything = torch.ones_like(value)
        return Solution(value, everything, everything, spread, gradient)
    assert how.top_k is not None
    support = (teacher if how.support == "teacher" else student).topk(how.top_k, dim=-1, sorted=False).indices
    p, q = softmax(student, room, "p"), softmax(teacher, room, "q")
    masses = [each.gather(-1, support).sum(-1) for each in (p, q)]
    spread = log_total(student, p)[:, 0] - dots(p, student)
    ps, qs = (_both(each.gather(-1, support), Room(), "") for each in (student, teacher))
    value, _, gradient = _solved(ps, qs, how)
    return Solution(value, masses[1], masses[0], spread, (support, gradient))


def _solved(ps: tuple[Tensor, Tensor], qs: tuple[Tensor, Tensor], how: Divergence) -> tuple[Tensor, Tensor, Tensor]:
    """Return D (N,), the student's entropy (N,), and the gradient of each D with respect to the student's logits.
    Overwrites p, log p, q and log q. With u the part of D that changes with p, ∇D = p (u - Σ p u):

        forward  p - q      reverse  u = log(p/q)      jsd  u = (1-β) log(p/m)
    """
    (p, log_p), (q, log_q) = ps, qs
    spread = -dots(p, log_p)
    if how.kind == "forward":
        return dots(q, log_q.sub_(log_p)), spread, p.sub_(q)
    rest: Tensor | float = 0.0
    if how.kind == "reverse":
        u = log_p.sub_(log_q)
    else:
        log_m = torch.lerp(p, q, how.beta).clamp_min_(torch.finfo(p.dtype).tiny).log_()  # where m is 0, so are p and q
        rest = how.beta * dots(q, log_q.sub_(log_m))
        u = log_p.sub_(log_m).mul_(1 - how.beta)
    mean = dots(p, u)
    return rest + mean, spread, u.sub_(mean[:, None]).mul_(p)


def _both(logits: Tensor, room: Room, name: str) -> tuple[Tensor, Tensor]:
    """Return (N, V) p and log p; log p overwrites the logits."""
    p = softmax(logits, room, name)
    return p, logits.sub_(log_total(logits, p))


def softmax(logits: Tensor, room: Room, name: str) -> Tensor:
    return torch.softmax(logits, -1, out=room(name, len(logits), logits.shape[-1], logits))


def log_total(logits: Tensor, p: Tensor) -> Tensor:
    """Return (N, 1) log Σ exp without a second exponential per token: the highest logit minus the log of its
    probability, which is never small."""
    return logits.amax(-1, keepdim=True) - p.amax(-1, keepdim=True).log()


def entropy(logits: Tensor, factor: float, room: Room) -> Tensor:
    """(N,) -Σ p log p of the logits times `factor`, in nats."""
    scaled = torch.mul(logits, factor, out=room("q", len(logits), logits.shape[-1], logits))
    p = softmax(scaled, room, "p")
    return log_total(scaled, p)[:, 0] - dots(p, scaled)


def dots(a: Tensor, b: Tensor) -> Tensor:
    """Return (N,) Σ_v a_nv b_nv. Row by row on a CPU, where the batched product takes three times as long."""
    if a.is_cuda or len(a) == 0 or a.shape[-1] < 10_000:
        return torch.einsum("nv,nv->n", a, b)
    return torch.stack([torch.dot(x, y) for x, y in zip(a, b, strict=True)])
