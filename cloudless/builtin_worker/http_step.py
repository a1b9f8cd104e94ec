"""Runs the `http` step, whose output has `status`, `headers` and `body`."""

import contextlib
from typing import Any, Final

from cloudless.builtin_worker.exchange import JSON, OutboundClient, Response, headers_of, parse_url
from cloudless.builtin_worker.task import Failed, Task
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.limits import VALUE_BYTES_MAX
from cloudless.workflow.engine.values import json_values

_SHOWN_CHARS_MAX: Final = 1000  # of an error response's body, in the history


async def execute(task: Task, outside: OutboundClient) -> Any:
    """Sends the request and returns status, headers and body; raises on a bad status or a large body."""
    given, headers = task.input, headers_of(task, task.input)
    body = None if given.get("body") is None else _encoded(given["body"], headers)
    method = given.get("method") or ("GET" if body is None else "POST")
    answer = await outside.send(method, given["url"], headers, body, limit_bytes=VALUE_BYTES_MAX)
    task.info["status"] = answer.status
    if not answer.ok and answer.status not in (given.get("acceptStatus") or ()):
        if answer.body and len(answer.body) <= _SHOWN_CHARS_MAX:
            task.info["body"] = _decoded(answer)
        raise answer.failure(parse_url(given["url"]).netloc.decode())
    if not answer.complete:
        message = f"the response is larger than {VALUE_BYTES_MAX // 1024} KiB; fetch large data in a job step"
        raise Failed("ValueTooLarge", message, incident=True)
    shown = {name: value for name, value in answer.headers.items() if name != "set-cookie"}
    return {"status": answer.status, "headers": shown, "body": _decoded(answer)}


def _encoded(body: object, headers: dict[str, str]) -> bytes:
    """Encodes a body and sets its default content type. Text is sent as it is, unless the author declares JSON: then it
    is a JSON string, and can add no structure."""
    if isinstance(body, str) and not _is_json(headers.get("content-type", "")):
        headers.setdefault("content-type", "text/plain; charset=utf-8")
        return body.encode()
    headers.setdefault("content-type", JSON)
    return json_values.encode(body).encode()


def _decoded(answer: Response) -> object:
    """Returns the body parsed as JSON if its type says so, else as text, or None if it is empty."""
    if _is_json(answer.headers.get("content-type", "")):
        with contextlib.suppress(InvalidArgument):
            return json_values.decode(json_values.canonical(answer.text, "the body"))
    return answer.text if answer.body else None


def _is_json(content_type: str) -> bool:
    media_type = content_type.partition(";")[0].strip().lower()
    return media_type == JSON or media_type.endswith("+json")
