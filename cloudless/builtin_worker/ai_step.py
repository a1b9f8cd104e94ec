"""The `ai` step: a chat completion of an OpenAI-compatible server, or of the mock provider."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections.abc import Mapping
from typing import Any, Final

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


async def execute(task: Task, outside: OutboundClient) -> Any:
    given = inference.task_of(task.input)
    if given["provider"].get("type") == "mock":
        mocked = inference.mocked(given, attempt=task.attempt)
        await asyncio.sleep(mocked.delay_ms / 1000)
        task.info |= mocked.info
        if mocked.output is None:
            raise Failed(mocked.code, mocked.message)
        return json_values.decode(mocked.output)
    talk = inference.Conversation(given)
    task.info = talk.info
    while True:
        text, usage, ending = await _ask(task, outside, given, talk)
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
    """A truncated answer can look complete, and even match the schema."""
    if ending == "refusal":
        raise Failed("ProviderRefused", "the model refused to answer", permanent=True)
    if ending == "content_filter":
        raise Failed("ProviderRefused", "the provider's content filter stopped the answer", permanent=True)
    if ending in _AT_LIMIT | _ABORTED:
        task.info["truncated"] = True
        cause = "the token limit; raise maxTokens, or ask for less" if ending in _AT_LIMIT else "the provider"
        raise Failed("AnswerTruncated", f"the answer was cut off by {cause}")


async def _ask(
    task: Task, outside: OutboundClient, given: Mapping[str, Any], talk: inference.Conversation
) -> tuple[str, Mapping[str, Any], str]:
    """The text of the answer, its token counts, and its `finish_reason` or "refusal"."""
    provider = given["provider"]
    request = {"model": talk.info.get("model", ""), "messages": talk.messages}
    for ours, theirs in (("temperature", "temperature"), ("maxTokens", "max_tokens")):
        if given.get(ours) is not None:
            request[theirs] = given[ours]
    if talk.schema is not None:
        request["response_format"] = {"type": "json_schema", "json_schema": {"name": "answer", "schema": talk.schema}}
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
            if b'"insufficient_quota"' in answer.body:  # comes with status 429, but waiting does not help
                raise Failed("ProviderRefused", f"the quota at {who} is used up: {detail}".rstrip(": "), permanent=True)
            raise answer.failure(who, code=code, detail=detail)


def _adapt(request: dict[str, Any], answer: Response) -> bool:
    """Changes a field that the server refuses by name. The system message has the schema too."""
    if answer.status not in (400, 422):
        return False
    if "max_tokens" in request and b"max_completion_tokens" in answer.body:
        request["max_completion_tokens"] = request.pop("max_tokens")
        return True
    return b"response_format" in answer.body and request.pop("response_format", None) is not None


def _completion(task: Task, answer: Response, who: str) -> tuple[str, Mapping[str, Any], str]:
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


def _text_of(content: Any) -> Any:
    """Some servers send a list of parts, among which may be the model's reasoning."""
    if not isinstance(content, list):
        return content
    return "".join(part["text"] for part in content if part.get("type", "text") in ("text", "output_text"))


def _error_of(answer: Response) -> str:
    """Gemini puts OpenAI's error object into a list. vLLM has `message` at the top, and its framework `detail`."""
    with contextlib.suppress(ValueError, LookupError, TypeError, AttributeError, RecursionError):
        document = json.loads(answer.body)
        document = document[0] if isinstance(document, list) else document
        error = document.get("error") or document
        return str(error if isinstance(error, str) else error.get("message") or error["detail"])
    return ""


def _count(value: Any) -> int:
    return value if isinstance(value, int) and 0 <= value < 2**31 else 0
