"""How services differ, by replies in the words of their documentation: what each means, and what is asked next."""

import asyncio
import logging

import pytest

import refinery
from refinery.errors import RowError, UserError
from refinery.models import http, open_model
from refinery.models.http import Failure, seconds_asked
from refinery.models.interface import Reply, Sampling
from refinery.models.openai import tokens_at_least
from refinery.models.refusals import heard, meaning
from refinery.models.replies import without_thinking
from refinery.models.servers import address
from refinery.models.settings import ModelSpec
from refinery.records import json_bytes
from tests.faulty import Faulty, timing_out

WORDS = "A heron waits in the reeds."


@pytest.fixture(autouse=True)
def short_waits(monkeypatch):
    monkeypatch.setattr(http, "FIRST_WAIT", 0.01)


def whole(content=WORDS, end="stop", usage=None, **more):
    choice = {"message": {"role": "assistant", "content": content, **more}, "finish_reason": end}
    return {"choices": [choice], "usage": usage or {"prompt_tokens": 20, "completion_tokens": 8}}


def ask(rule, count=1, sampling=None, prompt="Which bird waits?", latency=0.0, **entry):
    """(replies or errors, the server) of a service that answers by `rule(number, body)`."""

    async def work(url):
        given = {"backend": "openai", "model": "m", "base_url": url, "api_key": "k", "concurrency": 4, **entry}
        model = open_model(ModelSpec(**given), "w")
        try:
            asked = [[{"role": "user", "content": f"{prompt} {number}"}] for number in range(count)]
            calls = [model.generate(messages, sampling or Sampling(0.7)) for messages in asked]
            return await asyncio.wait_for(asyncio.gather(*calls, return_exceptions=True), 30)
        finally:
            await model.close()

    with Faulty(rule, latency) as server:
        return asyncio.run(work(server.url)), server


def error(message, **more):
    return {"error": {"message": message, **more}}


# ---- what a refusal means

ROW, TRY, RUN = RowError, Failure, UserError


@pytest.mark.parametrize(
    ("status", "body", "kind", "reason"),
    [
        (
            400,
            error("This model's maximum context length is 4096 tokens.", code="context_length_exceeded"),
            ROW,
            "long",
        ),
        (400, error("prompt is too long: 210000 tokens > 200000 maximum"), ROW, "long"),
        (400, error("input length and `max_tokens` exceed context limit: 199000 + 9000 > 200000"), ROW, "long"),
        (400, error("The input token count (40000) exceeds the maximum number of tokens allowed."), ROW, "long"),
        (422, error("Input validation error: `inputs` must have less than 1000 tokens. Given: 1500"), ROW, "long"),
        (413, "<h1>Request Entity Too Large</h1>", ROW, "long"),
        (429, error("Request too large for m on tokens per min: Limit 30000, Requested 41000."), ROW, "long"),
        (400, error("Your credit balance is too low to access the API."), RUN, "nothing left to spend"),
        (429, error("You exceeded your current quota, check your plan", code="insufficient_quota"), RUN, "spend"),
        (412, error("Account x is suspended, possibly due to reaching the monthly spending limit"), RUN, "spend"),
        (400, error("Budget has been exceeded! Current cost: 2.1, Max budget: 2.0"), RUN, "spend"),
        (403, error("Your team has used all available credits."), RUN, "spend"),
        (429, error("You exceeded your current quota. Please retry in 8s."), TRY, "rate_limited"),
        (429, error("60 queries per minute. See billing to upgrade", type="credit_limit"), TRY, "rate_limited"),
        (429, error("Tokens per day: used up. Please try again in 7h12m"), RUN, "7.2 hours"),
        (400, error("The prompt triggered the content management policy", code="content_filter"), ROW, "refused"),
        (403, error("Your input was flagged by moderation"), ROW, "refused"),
        (403, "<title>Sorry, you have been blocked</title>", TRY, "refused"),
        (401, error("invalid x-api-key"), RUN, "refused the api_key"),
        (404, error("The model `m` does not exist"), RUN, "no model 'm'"),
        (424, {"error": "Request failed during generation", "error_type": "generation"}, TRY, "server_error"),
        (400, error("Failed to generate JSON", code="json_validate_failed"), TRY, "server_error"),
        (301, "", RUN, "another address"),
        (400, error("roles must alternate"), TRY, "bad_request"),
    ],
)
def test_what_a_refusal_means(status, body, kind, reason):
    content = body.encode() if isinstance(body, str) else json_bytes(body)
    refusal = heard(status, content)
    for one in (refusal, heard(status, json_bytes([body]))):  # errors may come in a list
        found = meaning(one, one.words, place="models.w", address="http://a/v1", model="m", answers=True)
        assert type(found) is kind and reason in str(found)


def test_the_words_of_a_prompt_are_not_those_of_the_service():
    flagged = error("Provider returned an error", metadata={"flagged_input": "my credit balance is too low"})
    found = meaning(heard(400, json_bytes(flagged)), "", place="w", address="http://a/v1")
    assert isinstance(found, Failure) and found.reason == "bad_request"


@pytest.mark.parametrize(
    ("words", "seconds"),
    [
        ("Please try again in 4.25s.", 4.25),
        ("try again in 6m0s", 360),
        ("Retry in 250ms", 0.25),
        ("Please retry after 20 seconds", 20),
        ("wait 1 minute and 5 seconds", 65),
        ('{"retryDelay": "41s"}', 41),
        ("a limit of 60 requests per 60 seconds", None),
    ],
)
def test_waiting_times_in_words(words, seconds):
    assert seconds_asked(None, words) == seconds and seconds_asked("3", words) == 3


# ---- what a service does not take


def refusing(*steps):
    """A service that refuses a body for the first of (field, wrong where, its words) that holds."""

    def rule(number, body):
        for field, wrong, words in steps:
            if field in body and wrong(body[field]):
                return 400, error(words)
        return 200, whole()

    return rule


def always(value):
    return True


def test_refused_settings_go_under_another_name_or_not_at_all(caplog):
    rule = refusing(
        ("max_tokens", always, "Unsupported parameter: 'max_tokens'. Use 'max_completion_tokens' instead."),
        ("temperature", lambda value: value != 1, "'temperature' does not support 0.7 with this model."),
        ("top_k", always, "Unrecognized request arguments supplied: top_k, min_p, repetition_penalty"),
    )
    with caplog.at_level(logging.WARNING, "refinery"):
        replies, server = ask(rule, 12)
    assert [reply.text for reply in replies] == [WORDS] * 12
    last = list(server.bodies.values())[-1]
    assert last["max_completion_tokens"] == 512 and last["top_p"] == 1 and last["seed"] >= 0
    assert not {"max_tokens", "temperature", "top_k", "min_p", "repetition_penalty"} & last.keys()
    (line,) = [record.message for record in caplog.records]
    assert line.startswith("models.w: the service takes max_completion_tokens in place of max_tokens, and no temp")
    assert server.number <= 12 + 4 + 2  # those on the wire when the first was refused, then one at a time


@pytest.mark.parametrize(
    ("status", "body"),
    [
        (400, [error('Unknown name "seed": Cannot find field.\nUnknown name "random_seed": Cannot find field.')]),
        (400, error("provider does not support parameters: ['seed', 'random_seed'], for model=x")),
        (422, {"detail": [{"loc": ["body", "seed"], "msg": "Extra inputs are not permitted", "input": 1}]}),
        (422, {"title": "Unprocessable", "detail": "body -> seed\n  Extra inputs are not permitted"}),
        (400, error("property 'seed' is unsupported")),
    ],
)
def test_a_refused_field_is_found_in_every_form_of_words(status, body):
    replies, server = ask(lambda number, asked: (status, body) if "seed" in asked else (200, whole()), 3)
    assert [reply.text for reply in replies] == [WORDS] * 3
    assert "random_seed" in list(server.bodies.values())[-1]


def test_one_of_two_settings_that_exclude_each_other_stays():
    words = "`temperature` and `top_p` cannot both be specified for this model. Please use only one."
    rule = refusing(("top_p", always, words))
    (reply,), server = ask(rule, sampling=Sampling(0.4))
    last = list(server.bodies.values())[-1]
    assert reply.text == WORDS and last["temperature"] == 0.4 and "top_p" not in last


def test_a_neutral_value_that_is_out_of_range_is_left_out_and_another_is_the_users_mistake():
    out_of_range = refusing(("top_p", lambda value: value >= 1, "`top_p` must be > 0.0 and < 1.0"))
    (reply,), server = ask(out_of_range)
    assert reply.text == WORDS and server.number == 2
    too_warm = refusing(("temperature", lambda value: value > 1, "temperature: must be 1 or less"))
    (reply,), server = ask(too_warm, sampling=Sampling(1.5))
    assert reply.reason == "bad_request" and server.number == 1


def test_a_schema_that_strict_mode_refuses_is_sent_all_the_same():
    schema = {"type": "object", "properties": {"bird": {"type": "string"}}}
    words = "Invalid schema for response_format 'answer': 'additionalProperties' is required to be false."
    rule = refusing(("response_format", lambda value: value["json_schema"]["strict"], words))
    replies, server = ask(rule, 4, Sampling(schema=schema))
    last = list(server.bodies.values())[-1]
    assert [reply.text for reply in replies] == [WORDS] * 4 and last["response_format"]["json_schema"][
        "schema"
    ] == schema


def test_null_in_extra_body_takes_a_field_away():
    (reply,), server = ask(lambda number, body: None, extra_body={"seed": None, "top_k": None, "min_p": 0.1})
    (body,) = server.bodies.values()
    assert isinstance(reply, Reply) and not {"seed", "top_k"} & body.keys() and body["min_p"] == 0.1


# ---- what is an answer


@pytest.mark.parametrize("end", ["eos", "eos_token", "STOP", "end_turn", "max_tokens", "length"])
def test_endings_of_a_whole_or_a_cut_answer(end):
    (reply,), server = ask(lambda number, body: (200, whole(end=end)))
    assert reply.finish_reason == ("length" if end in ("max_tokens", "length") else "stop") and server.number == 1


@pytest.mark.parametrize("end", ["insufficient_system_resource", "aborted", "load", None, ""])
def test_any_other_ending_is_asked_again(end):
    (reply,), _ = ask(lambda number, body: (200, whole("A heron wai", end) if number == 1 else whole()))
    assert reply.text == WORDS


def test_blocks_of_thinking_are_no_answer():
    blocks = [{"type": "thinking", "thinking": [{"type": "text", "text": "Birds..."}]}, {"type": "text", "text": WORDS}]
    (reply,), server = ask(lambda number, body: (200, whole(blocks)))
    assert reply.text == WORDS and server.number == 1


@pytest.mark.parametrize(
    "answer",
    [
        whole(reasoning_content="Birds..."),
        whole(reasoning="Birds...", reasoning_content=None),
        whole([{"type": "thinking", "thinking": [{"text": "Birds..."}]}, {"type": "text", "text": WORDS}]),
    ],
)
def test_reasoning_that_comes_apart_is_kept_on_request(answer):
    (plain,), _ = ask(lambda number, body: (200, answer))
    (kept,), _ = ask(lambda number, body: (200, answer), sampling=Sampling(0.7, reasoning=True))
    assert (plain.text, kept.text) == (WORDS, f"<think>\nBirds...\n</think>\n\n{WORDS}")


def test_lines_that_keep_the_connection_alive_stand_before_the_answer():
    for before in ("\n\n", ": PROCESSING\n\n: PROCESSING\n\n"):
        (reply,), server = ask(lambda number, body, said=before: (200, said + json_bytes(whole()).decode()))
        assert reply.text == WORDS and server.number == 1


@pytest.mark.slow
def test_a_slow_answer_has_more_time_at_the_second_try():
    with timing_out(lambda timeout: timeout < 0.7) as tries:
        (reply,), _ = ask(lambda number, body: None, latency=0.7, timeout=0.5)
    assert isinstance(reply, Reply) and tries == [(0.5, True), (1.0, False)]


def test_an_answer_ends_before_a_stop_text_that_the_service_ignores():
    (reply,), _ = ask(lambda number, body: (200, whole("one\nQ: two", "length")), sampling=Sampling(stop=("Q:",)))
    assert reply == Reply("one\n", "stop", 20, 8)


def test_nothing_said_but_paid_for_is_asked_once():
    (reply,), server = ask(lambda number, body: (200, {"choices": [], "usage": {"completion_tokens": 900}}))
    assert reply.reason == "empty_response" and server.number == 1


def test_a_prompt_that_the_server_cut_has_no_answer():
    reads = {"prompt_tokens": 1026, "completion_tokens": 8}
    (reply,), _ = ask(lambda number, body: (200, whole(usage=reads)), prompt="heron " * 1500)
    assert reply.reason == "prompt_too_long" and "1,026 tokens of a prompt of 1,501" in reply.detail
    (reply,), _ = ask(lambda number, body: (200, whole(usage=reads)), prompt="heron " * 900)
    assert reply.text == WORDS


def test_tokens_that_a_prompt_has_at_least():
    assert tokens_at_least("a heron waits") == 3 and tokens_at_least(list(range(7))) == 7
    assert tokens_at_least([{"role": "user", "content": "鹭在芦苇中等待" * 8}]) == 8 * 7 // 4 + 1


# ---- money and time


def test_tokens_that_only_the_total_counts_are_paid():
    usage = {"prompt_tokens": 100, "completion_tokens": 10, "total_tokens": 1110}
    price = {"input": 0, "output": 1000}
    replies, server = ask(lambda number, body: (200, whole(usage=usage)), 9, price=price, budget=1.5, concurrency=1)
    assert server.number == 2 and replies[0].completion_tokens == 1010 and "budget of $1.5" in str(replies[-1])


def test_an_empty_account_ends_the_run_when_what_is_on_the_wire_has_been_answered():
    broke = 402, error("Insufficient credits")

    replies, server = ask(lambda number, body: broke if number == 2 else None, 20)
    (line,) = {str(reply) for reply in replies if isinstance(reply, UserError)}
    assert "models.w: the account at http://127.0.0.1" in line and "nothing left to spend (HTTP 402" in line
    assert sum(isinstance(reply, Reply) for reply in replies) == server.number - server.faults[402]


@pytest.mark.slow
def test_requests_that_wait_for_their_share_of_a_rate_are_not_given_up():
    wait = 429, error("Rate limit reached on tokens per minute. Please try again in 0.02s")
    replies, server = ask(lambda number, body: wait if number % 4 else None, 12, retries=1)
    assert all(isinstance(reply, Reply) for reply in replies) and server.answered.total() == 12


# ---- addresses


def test_a_query_stays_behind_the_path():
    base = "https://a.example/openai/deployments/d?api-version=2024-10-21"
    assert address(base, "/chat") == "https://a.example/openai/deployments/d/chat?api-version=2024-10-21"
    assert address("http://b/v1/", "/chat") == "http://b/v1/chat"


def test_an_error_in_an_answer_with_status_200():
    (reply,), _ = ask(lambda number, body: (200, error("No credits left", code=402)))
    assert "nothing left to spend" in str(reply)


@pytest.mark.parametrize("tag", ["think", "thinking", "reasoning"])
def test_thoughts_by_other_names(tag):
    assert without_thinking(f"<{tag}>a bird</{tag}>{WORDS}") == WORDS
    assert without_thinking(f"a bird</{tag}>{WORDS}") == WORDS and without_thinking(f"<{tag}>a bi") == ""


# ---- reasoning that uses up the limit, or meets a stop string


def thinking_for(tokens, cut_choice, context=10**6):
    """A rule: the model needs `tokens` to answer, and the server refuses a limit beyond its context."""

    def rule(number, body):
        if body["max_tokens"] > context:
            return 400, error(f"This model's maximum context length is {context} tokens.")
        return 200, whole() if body["max_tokens"] >= tokens else {"choices": [cut_choice]}

    return rule


GEMINI_CUT = {"finish_reason": "length", "message": {"role": "assistant"}}


@pytest.mark.parametrize("cut_choice", [GEMINI_CUT, {"finish_reason": "length"}])
def test_a_cut_reply_without_content_gets_room_to_reason_by_default(cut_choice):
    (reply,), server = ask(thinking_for(20_000, cut_choice))
    assert reply.text == WORDS and server.number == 2
    (reply,), server = ask(thinking_for(20_000, cut_choice), reasoning_tokens=0)
    assert reply.reason == "cut_off" and server.number == 1


def test_room_to_reason_shrinks_to_the_servers_context():
    (reply,), _ = ask(thinking_for(2000, GEMINI_CUT, context=4096))
    assert reply.text == WORDS


def test_local_weights_get_no_room_to_reason_by_default():
    assert ModelSpec(backend="vllm").extra_reasoning_tokens == 0


@pytest.mark.parametrize("more", [{}, {"message": {"role": "assistant"}}])
def test_geminis_blocked_reply_is_a_refusal_and_asked_once(more):
    blocked = {"choices": [{"finish_reason": "content_filter: PROHIBITED_CONTENT", **more}]}
    (reply,), server = ask(lambda number, body: (200, blocked))
    assert reply.reason == "refused" and "prohibited_content" in reply.detail and server.number == 1


def test_stop_strings_end_the_answer_and_not_the_reasoning():
    def like_vllm(number, body):
        if body.get("stop"):
            return 200, whole(None, reasoning_content="Read it again. ")
        return 200, whole("\n\nA heron.\nQ: And", reasoning_content="Read it again. Q: Which bird?")

    replies, server = ask(like_vllm, sampling=Sampling(stop=("Q:", "\n")))
    assert [reply.text for reply in replies] == ["A heron."] and server.number == 2


def test_an_answer_that_begins_with_a_stop_string_is_empty():
    def rule(number, body):
        return 200, whole("" if body.get("stop") else "Q: And")

    (reply,), _ = ask(rule, sampling=Sampling(stop=("Q:",)))
    assert reply.reason == "empty_response"


@pytest.mark.parametrize(
    ("details", "price", "dollars"),
    [
        ({"cache_write_tokens": 800}, {}, 200 + 800 * 1.25),
        ({"cached_tokens": 800}, {}, 1000),
        ({"cached_tokens": 800}, {"cached_input": 1e5}, 200 + 80),
        ({"cached_tokens": 8000, "cache_write_tokens": "many"}, {"cached_input": 0}, 1000),
    ],
)
def test_tokens_of_the_prompt_cache_have_their_own_price(details, price, dollars):
    entry = ModelSpec(backend="openai", model="m", base_url="http://a/v1", price={"input": 1e6, "output": 0, **price})
    model = open_model(entry)
    usage = {"prompt_tokens": 1000, "completion_tokens": 8, "prompt_tokens_details": details}
    model.read_reply("Which bird?", Sampling(), json_bytes(whole(usage=usage)))
    assert model.counts.cost == pytest.approx(dollars)


@pytest.mark.slow
def test_the_report_prices_the_prompt_cache_over_all_runs(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    usage = {"prompt_tokens": 1000, "completion_tokens": 10, "prompt_tokens_details": {"cached_tokens": 800}}
    with Faulty(lambda number, body: (200, whole(usage=usage))) as server:
        price = "{input: 1000, cached_input: 100, output: 2000}"
        (tmp_path / "spec.yaml").write_text(
            f"models: {{w: {{backend: openai, model: m, base_url: '{server.url}', price: {price}}}}}\n"
            "source: {path: rows.csv}\ngraph: {answered: {op: generate, from: source, model: w}}\n"
        )
        for count in (2, 5):
            (tmp_path / "rows.csv").write_text(
                "question,answer\n" + "".join(f"Bird {n}?,A heron\n" for n in range(count))
            )
            refinery.run(refinery.load_spec("spec.yaml"))
    # five requests of 200 tokens at $0.001, 800 at $0.0001 and 10 at $0.002
    assert "$1.50" in (tmp_path / "runs/spec/report.html").read_text()
