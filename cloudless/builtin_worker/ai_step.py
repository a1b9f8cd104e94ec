"""Runs the `ai` step: a chat completion of an OpenAI-compatible server, or of the mock provider."""

import asyncio
import contextlib
import json
import re
from collections.abc import Mapping
from typing import Any, Final

from cloudless.builtin_worker import grammars
from cloudless.builtin_worker.exchange import JSON, OutboundClient, Response, headers_of
from cloudless.builtin_worker.task import Failed, Task
from cloudless.workflow.engine.ai import inference
from cloudless.workflow.engine.values import json_values

RESPONSE_BYTES_MAX: Final = 2**20
_DETAIL_CHARS_MAX: Final = 300
_NO_ANSWER: Final = "NoAnswer"
# Values of `finish_reason`. Only `length` is OpenAI's; the others are those of compatible servers.
_AT_LIMIT: Final = frozenset({"length", "max_tokens", "model_length"})
_ABORTED: Final = frozenset({"abort", "error", "insufficient_system_resource"})
_REASONING: Final = re.compile(r"\A\s*<think>.*?(</think>|\Z)", re.DOTALL)
# If llama.cpp cannot use the grammar that it made of a schema, it answers freely, and then fails to parse that answer.
_UNUSABLE_GRAMMAR: Final = "Failed to parse input"
_ABOUT_SCHEMA: Final = re.compile(rf"json.?schema|invalid schema|grammar|^{_UNUSABLE_GRAMMAR}", re.IGNORECASE)


async def execute(task: Task, outside: OutboundClient) -> Any:
    """Returns the model's answer as a JSON value, and asks again while it does not fit the schema."""
    given = inference.task_of(task.input)
    if given["provider"].get("type") == "mock":
        mocked = inference.mocked(given, attempt=task.attempt)
        await asyncio.sleep(mocked.delay_ms / 1000)
        task.info |= mocked.info
        if mocked.output is None:
            raise Failed(mocked.code, mocked.message)
        return json_values.decode(mocked.output)
    talk = inference.Conversation(given)
    task.info, request = talk.info, _request(given, talk)
    while True:
        text, usage, ending = await _ask(task, outside, given["provider"], request)
        counts = _count(usage.get("prompt_tokens")), _count(usage.get("completion_tokens"))
        answer = _REASONING.sub("", text).strip()
        text = text if talk.schema is None else answer
        ended = talk.add_answer(task.redacted(text), prompt_tokens=counts[0], completion_tokens=counts[1])
        _require_whole(task, ending)
        if talk.schema is None and not answer:
            raise Failed(_NO_ANSWER, "the model's answer is empty")
        if ended:
            break
    if talk.output is None:
        raise Failed(inference.OFF_SCHEMA, talk.rejection)
    return json_values.decode(talk.output)


def _require_whole(task: Task, ending: str) -> None:
    """Raises Failed if the answer was refused or cut off. A truncated one can look complete, and even match the
    schema."""
    if ending == "refusal":
        raise Failed("ProviderRefused", "the model refused to answer", permanent=True)
    if ending == "content_filter":
        raise Failed("ProviderRefused", "the provider's content filter stopped the answer", permanent=True)
    if ending in _AT_LIMIT | _ABORTED:
        task.info["truncated"] = True
        cause = "the token limit; raise maxTokens, or ask for less" if ending in _AT_LIMIT else "the provider"
        raise Failed("AnswerTruncated", f"the answer was cut off by {cause}")


def _request(given: Mapping[str, object], talk: inference.Conversation) -> dict[str, Any]:
    """Builds the chat completion request. All tries share it, so that none repeats what the server has refused."""
    request = {"model": talk.info.get("model", ""), "messages": talk.messages}
    for ours, theirs in (("temperature", "temperature"), ("maxTokens", "max_tokens")):
        if given.get(ours) is not None:
            request[theirs] = given[ours]
    if talk.schema is not None:
        schema = grammars.with_plain_patterns(talk.schema)
        request["response_format"] = {"type": "json_schema", "json_schema": {"name": "answer", "schema": schema}}
    return request


async def _ask(
    task: Task, outside: OutboundClient, provider: Mapping[str, Any], request: dict[str, Any]
) -> tuple[str, Mapping[str, Any], str]:
    """Requests a completion, and returns its text, its token counts, and its `finish_reason` or "refusal"."""
    headers = headers_of(task, {}) | {"content-type": JSON, "accept": JSON}
    del headers["idempotency-key"]  # a server that honours it would repeat the rejected answer
    base, mark, query = provider["url"].partition("?")
    url, who = f"{base.rstrip('/')}/chat/completions{mark}{query}", f"provider {provider['name']}"
    while True:
        body = json.dumps(request).encode()
        answer = await outside.send("POST", url, headers, body, limit_bytes=RESPONSE_BYTES_MAX, who=who)
        if answer.ok:
            return _completion(task, answer, who)
        if not _adapt(request, answer):
            code = inference.UNAVAILABLE if answer.transient else "ProviderRefused"
            # An authentication error may quote part of the key.
            detail = "" if answer.status in (401, 403) else task.redacted(_error_of(answer))[:_DETAIL_CHARS_MAX]
            if _refuses_schema(request, answer):
                # The rest of llama.cpp's message is the model's answer, which may have masked data.
                cause = "it could not make a grammar of it" if detail.startswith(_UNUSABLE_GRAMMAR) else detail
                message = f"{who} refused the step's schema: {' '.join(cause.split())}; simplify the schema"
                raise Failed("ProviderRefused", message, permanent=True)
            if b'"insufficient_quota"' in answer.body:  # comes with status 429, but waiting does not help
                raise Failed("ProviderRefused", f"the quota at {who} is used up: {detail}".rstrip(": "), permanent=True)
            raise answer.failure(who, code=code, detail=detail)


def _refuses_schema(request: dict[str, object], answer: Response) -> bool:
    """Returns whether the response is an error about the request's `response_format` schema."""
    is_refusal = answer.status in (400, 422, 500) and "response_format" in request
    return is_refusal and _ABOUT_SCHEMA.search(_error_of(answer)) is not None


def _adapt(request: dict[str, Any], answer: Response) -> bool:
    """Changes a field that the server refuses by name, or leaves out the patterns of a schema that it refuses, and
    returns whether the request changed. The system message has the whole schema too."""
    if answer.status in (400, 422):
        if "max_tokens" in request and b"max_completion_tokens" in answer.body:
            request["max_completion_tokens"] = request.pop("max_tokens")
            return True
        if b"response_format" in answer.body and request.pop("response_format", None) is not None:
            return True
    if not _refuses_schema(request, answer):
        return False
    stated = request["response_format"]["json_schema"]
    refused, stated["schema"] = stated["schema"], grammars.without_patterns(stated["schema"])
    return bool(stated["schema"] != refused)


def _completion(task: Task, answer: Response, who: str) -> tuple[str, Mapping[str, object], str]:
    """Returns the text, usage and finish reason of a chat completion, or raises Failed."""
    if not answer.complete:
        raise Failed("ValueTooLarge", f"the response of {who} is larger than 1 MiB; set maxTokens", incident=True)
    with contextlib.suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
        document = json.loads(answer.body)
        if not document.get("choices") and document.keys() & {"choices", "error"}:
            detail = task.redacted(_error_of(answer))[:_DETAIL_CHARS_MAX]
            raise Failed(_NO_ANSWER, f"{who} returned no answer" + (f": {detail}" if detail else ""))
        choice, usage = document["choices"][0], document.get("usage")
        ending = "refusal" if choice["message"].get("refusal") else str(choice.get("finish_reason")).lower()
        if isinstance(text := _text_of(choice["message"].get("content") or ""), str):
            return text, usage if isinstance(usage, dict) else {}, ending
    raise Failed("InvalidResponse", f"{who} did not answer with a chat completion; check that its url ends in /v1")


def _text_of(content: object) -> object:
    """Returns the text of a message's content. Some servers send a list of parts, among which may be the model's
    reasoning."""
    if not isinstance(content, list):
        return content
    return "".join(part["text"] for part in content if part.get("type", "text") in ("text", "output_text"))


def _error_of(answer: Response) -> str:
    """Extracts the error message of a response, or "". Gemini puts OpenAI's error object into a list. vLLM has
    `message` at the top, and its framework `detail`."""
    with contextlib.suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
        document = json.loads(answer.body)
        document = document[0] if isinstance(document, list) else document
        error = document.get("error") or document
        return str(error if isinstance(error, str) else error.get("message") or error["detail"])
    return ""


def _count(value: object) -> int:
    """Returns a valid token count unchanged, and 0 for anything else."""
    return value if isinstance(value, int) and 0 <= value < 2**31 else 0
