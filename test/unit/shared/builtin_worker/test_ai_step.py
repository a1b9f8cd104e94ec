"""The `ai` step against a scripted server, and the mock provider."""

from __future__ import annotations

import json
import ssl
from typing import Any

import pytest

from cloudless.builtin_worker.exchange import OutboundClient
from cloudless.builtin_worker.task import Failed, Task
from cloudless.builtin_worker.worker import INFO_BYTES_MAX, outcome
from cloudless.testing.network.web_server import Reply, completion, web_server
from cloudless.workflow.engine.ai import inference, mock_ai
from cloudless.workflow.engine.payloads.masking import Mask
from cloudless.workflow.engine.values import json_values

SCHEMA = {"type": "object", "required": ["n"], "properties": {"n": {"type": "integer"}}}
MOCK = {"name": "mock", "type": "mock"}


async def ask(*replies: Reply, **fields: Any) -> tuple[Any, dict[str, Any], list[Any]]:
    """The result, what the history gets, and the requests."""
    left = list(replies)
    with web_server() as web:
        web.routes["/v1/chat/completions"] = lambda _: left.pop(0)
        provider = {"name": "llm", "type": "openai", "url": f"{web.url}/v1/", "model": "small"}
        task = Task({"provider": provider, "prompt": "count", **fields}, "key", secrets={"apiKey": "sk-123456"})
        async with OutboundClient(ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)) as outside:
            result = await outcome("ai", task, outside)
    assert not left
    assert {each.headers["authorization"] for each in web.requests} == {"Bearer sk-123456"}
    return result if isinstance(result, Failed) else json.loads(result), task.info, [each.json for each in web.requests]


async def test_without_a_schema_the_output_is_text() -> None:
    output, _, sent = await ask(completion("one"), system="Be brief.", temperature=0.0, maxTokens=5)
    messages = [{"role": "system", "content": "Be brief."}, {"role": "user", "content": "count"}]
    assert sent == [{"model": "small", "messages": messages, "temperature": 0.0, "max_tokens": 5}]
    assert output == {"text": "one"}


def choice(finish_reason: str | None = "stop", **message: Any) -> Reply:
    return Reply(body={"choices": [{"message": message, "finish_reason": finish_reason}]})


@pytest.mark.parametrize(
    ("reply", "code", "permanent"),
    [
        (completion(""), "NoAnswer", False),
        (completion(" \n"), "NoAnswer", False),
        (completion("<think>Hm.</think>\n"), "NoAnswer", False),
        (choice(None, content=None, reasoning_content="Hm."), "NoAnswer", False),
        (choice("tool_calls", tool_calls=[{"id": "1"}]), "NoAnswer", False),
        (Reply(body={"choices": []}), "NoAnswer", False),
        (Reply(body={"error": {"message": "overloaded"}}), "NoAnswer", False),
        (choice(content=None, refusal="No."), "ProviderRefused", True),
        (completion("Half an", finish_reason="content_filter"), "ProviderRefused", True),
        (completion("Half an", finish_reason="length"), "AnswerTruncated", False),
        (completion("", finish_reason="length"), "AnswerTruncated", False),
        (completion("Half an", finish_reason="error"), "AnswerTruncated", False),
    ],
)
async def test_a_step_without_a_whole_answer_fails(reply: Reply, code: str, permanent: bool) -> None:
    failure, _, _ = await ask(reply)
    assert (failure.code, failure.permanent) == (code, permanent)


async def test_a_truncated_answer_fails_although_it_meets_the_schema_and_its_tokens_count() -> None:
    failure, info, _ = await ask(completion("12", finish_reason="length"), schema={"type": "integer"})
    assert (failure.code, info["truncated"], info["promptTokens"]) == ("AnswerTruncated", True, 7)


async def test_a_rejected_answer_is_asked_for_again_and_all_tokens_count() -> None:
    replies = map(completion, ("", '{"n": "x"}', '```json\n{"n": 3}\n```'))
    output, info, sent = await ask(*replies, schema=SCHEMA, promptName="count", promptVersion=2)
    assert output == {"n": 3}
    names = {"provider": "llm", "model": "small", "promptName": "count", "promptVersion": 2}
    assert [each.keys() - {"reason"} for each in info.pop("rejected")] == [{"rejectedText"}, {"answer"}]
    assert info == names | {"tries": 3, "promptTokens": 21, "completionTokens": 9}
    assert sent[0]["response_format"]["json_schema"]["schema"] == SCHEMA
    assert [each["role"] for each in sent[2]["messages"]] == ["system", "user", *["assistant", "user"] * 2]


async def test_three_rejected_answers_fail_the_attempt() -> None:
    failure, info, _ = await ask(*[completion("{}")] * 3, schema=SCHEMA)
    assert (failure.code, failure.permanent, info["promptTokens"]) == ("AnswerOffSchema", False, 21)


async def test_the_history_keeps_rejected_answers_without_secrets_and_masked_data() -> None:
    answers = '{"n": "sk-123456", "iban": "DE02"}', '{"iban": "DE02", "n": sk-123456', '{"n": 1}'
    _, info, _ = await ask(*map(completion, answers), schema=SCHEMA)
    first, second = info["rejected"]
    assert (first["answer"], first["reason"][:4]) == ({"n": "[redacted]", "iban": "DE02"}, "$.n ")
    assert second["rejectedText"] == '{"iban": "DE02", "n": [redacted]'
    assert "DE02" not in Mask(["iban"]).json(json_values.encode(info))


@pytest.mark.parametrize(
    "answer", ["\x01" * 9000, "語" * 9000, json.dumps(["x"] * 9000), "[" * 62 + "]" * 62, "\ud800"]
)
async def test_rejected_answers_fit_into_the_history(answer: str) -> None:
    _, info, _ = await ask(*[completion(answer)] * 3, schema=SCHEMA)
    assert len(info["rejected"]) == 3
    assert json_values.size(json_values.checked({"info": info}, "info")) < INFO_BYTES_MAX


def coded(pattern: str) -> dict[str, Any]:
    """The property named `pattern` is data, and so is the example."""
    properties = {"code": {"type": "string", "pattern": pattern}, "pattern": {"type": "string"}}
    return {"type": "object", "properties": properties, "examples": [{"pattern": r"\d"}]}


def schema_in(request: dict[str, Any]) -> Any:
    return request["response_format"]["json_schema"]["schema"]


@pytest.mark.parametrize(
    ("pattern", "sent"),
    [
        (r"^\d{5}$", "^[0-9]{5}$"),
        (r"^[\w\.\-]+\@\w\.\s$", r"^[0-9A-Za-z_.\x2d]+@[0-9A-Za-z_]\.[ \t\n\r]$"),
        (r"^\\d\[\d[\]\d]$", r"^\\d\[[0-9][\]0-9]$"),
    ],
)
async def test_the_server_gets_patterns_without_shorthands(pattern: str, sent: str) -> None:
    _, _, (request,) = await ask(completion("{}"), schema=coded(pattern))
    assert schema_in(request) == coded(sent)


UNPARSED = Reply(500, {"error": {"message": "Failed to parse input at pos 22: It is DE02."}})


async def test_a_pattern_that_the_server_refuses_is_checked_by_the_step_alone() -> None:
    answers = completion('{"code": "x"}'), completion('{"code": "x1"}')
    output, _, sent = await ask(UNPARSED, *answers, schema=coded("[0-9]"))
    assert output == {"code": "x1"}
    assert ["pattern" in schema_in(each)["properties"]["code"] for each in sent] == [True, False, False]


@pytest.mark.parametrize(
    ("reply", "cause"),
    [(UNPARSED, "it could not make a grammar of it"), (Reply(400, {"error": "Bad\nJSON schema"}), "Bad JSON schema")],
)
async def test_a_refusal_of_the_schema_is_named_and_not_repeated(reply: Reply, cause: str) -> None:
    failure, _, _ = await ask(reply, schema=SCHEMA)
    assert (failure.code, failure.permanent) == ("ProviderRefused", True)
    assert failure.message == f"provider llm refused the step's schema: {cause}; simplify the schema"


async def test_another_server_error_is_no_refusal_of_the_schema() -> None:
    failure, _, _ = await ask(Reply(500, {"error": "out of memory"}), schema=coded("^a$"))
    assert (failure.code, failure.permanent) == ("ProviderUnavailable", False)


async def test_fields_that_a_server_refuses_by_name_are_replaced() -> None:
    refusals = (
        Reply(400, {"error": {"message": text}}) for text in ("use max_completion_tokens", "no response_format")
    )
    output, _, sent = await ask(*refusals, completion('{"n": 1}'), schema=SCHEMA, maxTokens=9)
    assert (output, set(sent[2])) == ({"n": 1}, {"model", "messages", "max_completion_tokens"})


@pytest.mark.parametrize(
    ("reply", "code", "permanent", "ending"),
    [
        (Reply(429, {"error": {"message": "slow down"}}), "ProviderUnavailable", False, "slow down"),
        (Reply(400, {"error": "bad sk-123456"}), "ProviderRefused", True, "bad [redacted]"),
        (Reply(401, {"error": {"message": "wrong key sk-1***56"}}), "ProviderRefused", True, "Unauthorized"),
        (Reply(body=b"<html>"), "InvalidResponse", False, "/v1"),
        (Reply(body={"choices": [{"message": 1}]}), "InvalidResponse", False, "/v1"),
    ],
)
async def test_errors_of_the_provider(reply: Reply, code: str, permanent: bool, ending: str) -> None:
    failure, _, _ = await ask(reply)
    assert (failure.code, failure.permanent, failure.message[-len(ending) :]) == (code, permanent, ending)


async def test_a_caller_of_direct_inference_cannot_choose_the_server() -> None:
    output, _, sent = await ask(completion("ok"), request={"prompt": "hi", "model": "big", "provider": MOCK})
    assert (output, sent[0]["model"], sent[0]["messages"][0]["content"]) == ({"text": "ok"}, "big", "hi")


@pytest.mark.parametrize(
    "schema",
    [
        SCHEMA,
        {"type": "array", "minItems": 2, "items": {"enum": ["a", "b"]}},
        {"type": "number", "exclusiveMinimum": 0, "exclusiveMaximum": 1},
        {"type": "integer", "exclusiveMaximum": -3, "multipleOf": 3},
        {"type": ["null", "string"], "minLength": 30},
        {"type": "string", "maxLength": 2},
        {"type": "string", "pattern": "^a$", "examples": ["a"]},
        {"allOf": [{"required": ["a"]}, SCHEMA]},
        {"$defs": {"n": SCHEMA}, "properties": {"inner": {"$ref": "#/$defs/n"}}, "required": ["inner"]},
    ],
)
def test_the_mock_meets_the_schema_at_once(schema: Any) -> None:
    result = inference.mocked({"provider": MOCK, "prompt": "p", "schema": schema}, attempt=1)
    assert (result.code, result.info["tries"]) == ("", 1)


def test_the_modes_of_the_mock() -> None:
    def mocked(mode: str, attempt: int = 1, prompt: str = "p") -> inference.MockOutcome:
        return inference.mocked({"provider": MOCK, "prompt": prompt, "schema": {}}, attempt=attempt, mode=mode)

    good = mocked("good")
    assert good == mocked("good") == mocked("failOnce", 2)
    assert good.output != mocked("good", prompt="q").output
    assert (mocked("failOnce").code, mocked("offSchema").code) == ("ProviderUnavailable", "AnswerOffSchema")
    assert (mocked("slow").output, mocked("slow").delay_ms) == (good.output, mock_ai.SLOW_MS)


def test_the_mock_bounds_its_output_for_any_schema() -> None:
    huge = {"type": "array", "minItems": 10**9, "items": {"type": "array", "minItems": 10**9}}
    assert len(mock_ai.reply("good", "p", huge, attempt=1).text) < 200_000


@pytest.mark.parametrize(
    "body",
    [
        {"object": "error", "message": "no such model", "code": 404},
        [{"error": {"code": 404, "message": "no such model", "status": "NOT_FOUND"}}],
        {"detail": "no such model"},
    ],
)
async def test_the_error_bodies_of_other_servers_keep_their_message(body: Any) -> None:
    failure, _, _ = await ask(Reply(status=404, body=body))
    assert failure.message.endswith(": no such model")


async def test_content_may_be_a_list_of_parts() -> None:
    parts = [{"type": "thinking", "thinking": []}, {"type": "text", "text": "o"}, {"type": "text", "text": "ne"}]
    assert (await ask(choice(content=parts)))[0] == {"text": "one"}


async def test_reasoning_before_the_answer_does_not_fail_the_schema() -> None:
    reply = completion('<think>Is it {"n": 2}?</think>\n```json\n{"n": 3}\n```')
    assert (await ask(reply, schema=SCHEMA))[0] == {"n": 3}


@pytest.mark.parametrize(("code", "permanent"), [("insufficient_quota", True), ("rate_limit_exceeded", False)])
async def test_an_exhausted_quota_is_not_retried_but_a_rate_limit_is(code: str, permanent: bool) -> None:
    failure, _, _ = await ask(Reply(status=429, body={"error": {"message": "see your plan", "code": code}}))
    assert (failure.permanent, "see your plan" in failure.message) == (permanent, True)
