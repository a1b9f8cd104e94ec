"""Implements Camunda's REST connector, whose output is the variables for the process.

The input has the connector's `request`, its expressions, and `secretKeys`: those that each of its fields may use.
"""

import asyncio
import base64
import contextlib
import time
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import quote, urlencode

import httpx

from cloudless.builtin_worker.exchange import JSON, OutboundClient, Response, headers_of, parse_url
from cloudless.builtin_worker.task import INVALID_REQUEST, Failed, Task
from cloudless.errors import InvalidArgument
from cloudless.workflow import connectors
from cloudless.workflow.engine.ai.inference import as_text
from cloudless.workflow.engine.limits import VALUE_BYTES_MAX
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.expressions.context import ExpressionError

_FORM: Final = "application/x-www-form-urlencoded"
_WITH_BODY: Final = ("POST", "PUT", "PATCH", "DELETE")
_TIMEOUT_S: Final = 20  # Camunda's default, for connecting and again for reading


async def execute(task: Task, outside: OutboundClient) -> Any:
    """Sends the request with its secrets filled in, and returns what its result expressions produce."""
    request = {
        field: connectors.with_secrets(
            value, {key: task.secrets[f"key:{key}"] for key in task.input["secretKeys"][field]}
        )
        for field, value in task.input["request"].items()
    }
    response, failure = {}, None
    try:
        async with asyncio.timeout(_timeout_s(request)):
            answer = await _send(task, request, outside)
        task.info["status"] = answer.status
        response = task.redacted(_shown(answer))  # before an expression can disguise a secret
        if answer.status >= 400:
            failure = answer.failure("the server", code=str(answer.status))
            failure.permanent = False  # as in Camunda, every status uses the task's retries
    except TimeoutError:
        failure = Failed("Timeout", "the server did not answer within the connector's timeouts")
    except Failed as error:
        failure = error
    try:
        return _result(task, response, failure)
    except ExpressionError as error:
        raise Failed("ExpressionFailed", f"an expression of the connector: {error}", permanent=True) from None


def _result(task: Task, response: dict[str, object], failure: Failed | None) -> object:
    """Applies the connector's result and error expressions: returns variables, or raises Failed."""
    given, now_ms = task.input, int(time.time() * 1000)
    if failure is None:
        variables = connectors.result_variables(
            response, variable=given["resultVariable"], expression=given["resultExpression"], now_ms=now_ms
        )
        seen = {**response, "response": response, **variables}
    else:
        error = {"code": failure.code, "message": task.redacted(failure.message), "variables": {"response": response}}
        variables, seen = {}, {"error": error}
    verdict = connectors.evaluate(given["errorExpression"], seen, now_ms)
    if not verdict or not isinstance(verdict, dict):
        if failure is not None:
            raise failure
        return variables
    kind, message = verdict.get("errorType"), as_text(verdict.get("message") or "")
    if kind == "ignoreError":
        return verdict.get("variables")
    if kind == "jobError" or not verdict.get("code"):
        raise Failed("JobError", message, permanent=not verdict.get("retries"))
    payload = json_values.checked(verdict.get("variables"), "the variables of the error")
    raise Failed(as_text(verdict["code"]), message, permanent=True, business_payload=payload)


def _timeout_s(request: Mapping[str, object]) -> int | None:
    """Returns the sum of the connection and read timeouts, or None if either is 0, which means none."""
    given = (str(request.get(f"{phase}TimeoutInSeconds")) for phase in ("connection", "read"))
    seconds = [int(text[:6]) if text.isdecimal() else _TIMEOUT_S for text in given]
    return sum(seconds) if all(seconds) else None


async def _send(task: Task, request: Mapping[str, object], outside: OutboundClient) -> Response:
    """Sends the request with its authentication, query and body, and returns the response."""
    url, method = parse_url(request.get("url")), as_text(request.get("method") or "GET").upper()
    if method not in ("GET", "HEAD", "OPTIONS", *_WITH_BODY):
        raise _invalid("its method is not one of HTTP")
    headers, query = headers_of(task, {"headers": _context(request, "headers")}), _context(request, "queryParameters")
    login = {name: as_text(value) for name, value in _context(request, "authentication").items()}
    if login.get("type") == "apiKey" and login.get("apiKeyLocation") == "query":
        query[login.get("name", "")] = login.get("value", "")
    elif login.get("type") == "apiKey":
        headers[login.get("name", "").lower()] = login.get("value", "")
    elif login.get("type", "noAuth") != "noAuth":
        headers["authorization"] = credential = await _authorization(login, outside)
        task.secrets = {**task.secrets, "authorization": credential.partition(" ")[2]}  # so that it is redacted
    if query:
        url = url.copy_with(query=b"&".join(filter(None, (url.query, _form(query)))))
    body = _encoded(request["body"], headers) if method in _WITH_BODY and request.get("body") is not None else None
    # The host may be part of a secret.
    who = "the server" if task.input["secretKeys"].get("url") else ""
    answer = await outside.send(method, url, headers, body, limit_bytes=VALUE_BYTES_MAX, who=who)
    if answer.status < 400 and not answer.complete:
        message = f"the response is larger than {VALUE_BYTES_MAX // 1024} KiB; fetch large data in a worker"
        raise Failed("ValueTooLarge", message, incident=True)
    return answer


async def _authorization(login: Mapping[str, str], outside: OutboundClient) -> str:
    """Returns the Authorization header's value, first fetching an OAuth token if the type needs one."""
    if login["type"] == "basic":
        return _basic(login.get("username", ""), login.get("password", ""))
    if login["type"] == "bearer":
        return f"Bearer {login.get('token', '')}"
    if login["type"] != "oauth-client-credentials-flow":
        raise _invalid("its type of authentication is not supported")
    headers, who = {"content-type": _FORM, "accept": JSON}, "the token endpoint"
    form = {"grant_type": "client_credentials", "scope": login.get("scopes"), "audience": login.get("audience")}
    if login.get("clientAuthentication") == "basicAuthHeader":
        headers["authorization"] = _basic(login.get("clientId", ""), login.get("clientSecret", ""))
    else:
        form |= {"client_id": login.get("clientId"), "client_secret": login.get("clientSecret")}
    url = login.get("oauthTokenEndpoint")
    answer = await outside.send("POST", url, headers, _form(form), limit_bytes=VALUE_BYTES_MAX, who=who)
    if not answer.ok or not isinstance(body := _decoded(answer), dict) or not body.get("access_token"):
        raise answer.failure(who, code="OAuthFailed", detail="it gave no access token")
    return f"Bearer {body['access_token']}"


def _basic(user: str, password: str) -> str:
    return "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()


def _context(request: Mapping[str, object], field: str) -> dict[str, object]:
    """Returns a field of the request that must be a FEEL context, without its null entries."""
    if not isinstance(value := request.get(field) or {}, dict):
        raise _invalid(f"its {field} must be a context")
    return {name: item for name, item in value.items() if item is not None}


def _form(fields: Mapping[str, object]) -> bytes:
    """URL-encodes the fields as text, and omits those that are None."""
    given = {name: as_text(value) for name, value in fields.items() if value is not None}
    return urlencode(given, quote_via=quote).encode()


def _encoded(body: object, headers: dict[str, str]) -> bytes:
    """Encodes a body as a form or as JSON. Text is sent as it is, also as JSON: models write whole documents that
    way."""
    media_type = headers.setdefault("content-type", JSON).lower()
    if isinstance(body, dict) and media_type.startswith("multipart/"):
        raise _invalid("a multipart body is not supported")
    if isinstance(body, dict) and media_type.startswith(_FORM):
        return _form(body)
    return (body if isinstance(body, str) else json_values.encode(body)).encode()


def _shown(answer: Response) -> dict[str, Any]:
    """Returns the response as a dict of status, reason, headers without Set-Cookie, and body."""
    names = (name.decode() for name, _ in answer.headers.raw if name.lower() != b"set-cookie")
    headers, reason = {name: answer.headers[name] for name in names}, httpx.codes.get_reason_phrase(answer.status)
    return {"status": answer.status, "reason": reason, "headers": headers, "body": _decoded(answer)}


def _decoded(answer: Response) -> object:
    """Returns the body parsed as JSON, or as text if it is not valid JSON."""
    with contextlib.suppress(InvalidArgument):
        return json_values.decode(json_values.canonical(answer.text, "the body"))
    return answer.text


def _invalid(cause: str) -> Failed:
    return Failed(INVALID_REQUEST, f"the connector cannot send its request: {cause}", permanent=True)
