"""Conducts one attempt of an `ai` step: what to ask, whether an answer counts, and how to ask again.

The built-in worker and `workflow test` both drive it, so that they cannot differ.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final

from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.ai import mock_ai
from cloudless.workflow.engine.payloads import redaction
from cloudless.workflow.engine.values import json_values, schemas

TRIES: Final = 3
OFF_SCHEMA: Final = "AnswerOffSchema"  # the error codes of the step
UNAVAILABLE: Final = "ProviderUnavailable"

# The info of an attempt may have 8 KiB.
_REJECTED_BYTES_MAX: Final = 1500
_REASON_CHARS_MAX: Final = 200
_FENCE: Final = re.compile(r"\A```[a-zA-Z]{0,10}\n(.*)```\Z", re.DOTALL)


def as_text(value: object) -> str:
    """Returns a template's value as text: a string as it is, nothing for null, and JSON for anything else."""
    return value if isinstance(value, str) else "" if value is None else json_values.encode(value)


def task_of(given: Mapping[str, Any]) -> Mapping[str, Any]:
    """Converts direct inference input to `ai` step input. The caller chooses neither server nor key."""
    if "request" not in given:
        return given
    request = given["request"] if isinstance(given["request"], dict) else {}
    names = ("prompt", "system", "schema", "model", "temperature", "maxTokens")
    task = {name: request[name] for name in names if name in request} | {"provider": given["provider"]}
    if given["provider"].get("type") == "mock" and "model" in task:
        task["provider"] = {**given["provider"], "mode": task.pop("model")}
    return task


def _for_history(text: str) -> dict[str, object]:
    """Returns a rejected answer for the history: small JSON as a value, in which a mask finds fields, else its
    start."""
    if len(text) <= _REJECTED_BYTES_MAX:
        with contextlib.suppress(InvalidArgument):
            answer = json_values.decode(json_values.canonical(_FENCE.sub(r"\1", text.strip()) or "?", "the answer"))
            # It must be able to lie as deep as it does in a history record.
            if json_values.size(json_values.checked([[[[answer]]]], "the answer")) <= _REJECTED_BYTES_MAX:
                return {"answer": answer}
    start = text[:_REJECTED_BYTES_MAX].encode(errors="replace").decode()
    while json_values.size(json_values.encode(start)) > _REJECTED_BYTES_MAX:
        start = start[: len(start) * 9 // 10]
    return {redaction.UNSTRUCTURED: start if len(start) == len(text) else f"{start}…"}


class Conversation:
    """Holds a conversation. `task` is an `ai` task's input. Send `messages` and call `add_answer` until it is True."""

    def __init__(self, task: Mapping[str, Any]) -> None:
        """Builds the system and user messages from the task, adding a demand for JSON if it has a schema."""
        self.schema = task.get("schema")
        self.prompt = as_text(task.get("prompt"))
        self.output: str | None = None  # canonical JSON, once an answer was accepted
        self.violation = ""  # of the last answer
        self._schema_text = "" if self.schema is None else json_values.encode(self.schema)
        demand = self._schema_text and f"Answer only with JSON that matches this JSON Schema: {self._schema_text}"
        system = "\n\n".join(filter(None, (as_text(task.get("system")), demand)))
        self.messages = [{"role": "system", "content": system}] if system else []
        self.messages.append({"role": "user", "content": self.prompt})
        provider = task["provider"]
        names = {"provider": provider.get("name"), "model": task.get("model") or provider.get("model")}
        names |= {"promptName": task.get("promptName"), "promptVersion": task.get("promptVersion")}
        # For the history of the attempt.
        self.info: dict[str, Any] = {key: value for key, value in names.items() if value}
        self.info |= {"tries": 0, "promptTokens": 0, "completionTokens": 0}

    def add_answer(self, text: str, *, prompt_tokens: int, completion_tokens: int) -> bool:
        """Checks an answer, and returns whether the conversation has ended, with an `output` or after the last try."""
        self.info["tries"] += 1
        self.info["promptTokens"] += prompt_tokens
        self.info["completionTokens"] += completion_tokens
        try:
            if self.schema is None:
                output = json_values.checked({"text": text}, "the answer")
            else:
                output = json_values.canonical(_FENCE.sub(r"\1", text.strip()) or "(empty)", "the answer")
        except InvalidArgument as error:
            self.violation = error.message
        else:
            self.violation = (self._schema_text and schemas.violation(self._schema_text, output)) or ""
            if not self.violation:
                self.output = output
                return True
        rejected = {**_for_history(text), "reason": self.violation[:_REASON_CHARS_MAX]}
        self.info.setdefault("rejected", []).append(rejected)
        self.messages.append({"role": "assistant", "content": text})
        self.messages.append({"role": "user", "content": f"That was rejected: {self.violation}. Answer again."})
        return bool(self.info["tries"] >= TRIES)

    @property
    def rejection(self) -> str:
        """Returns the message of the failure when no answer has matched the schema."""
        return f"none of {TRIES} answers matched the schema; the last one: {self.violation}"


@dataclass(frozen=True, slots=True)
class MockOutcome:
    """After `delay_ms`, the attempt completes with `output`, or fails with `code` and `message` if that is None."""

    output: str | None
    code: str
    message: str
    delay_ms: int
    info: Mapping[str, Any]


def mocked(task: Mapping[str, Any], *, attempt: int, mode: str = "") -> MockOutcome:
    """Runs a whole attempt against the mock provider. `mode` replaces the provider's own."""
    talk, mode = Conversation(task), mode or task["provider"].get("mode") or mock_ai.GOOD
    while True:
        reply = mock_ai.reply(mode, talk.prompt, talk.schema, attempt=attempt)
        if reply.unavailable:
            return MockOutcome(None, UNAVAILABLE, "the mock provider fails the first attempt", 0, talk.info)
        if talk.add_answer(reply.text, prompt_tokens=reply.prompt_tokens, completion_tokens=reply.completion_tokens):
            code, message = (OFF_SCHEMA, talk.rejection) if talk.output is None else ("", "")
            return MockOutcome(talk.output, code, message, reply.delay_ms, talk.info)
