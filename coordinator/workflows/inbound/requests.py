"""Authenticates a webhook's request, and derives the process's input and the reply. Each function may raise
InvalidArgument and ExpressionError."""

import base64
import hmac
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import parse_qsl

from cloudless.api.v1 import webhook_pb2 as pb
from cloudless.errors import InvalidArgument
from cloudless.workflow import connectors
from cloudless.workflow.engine.model.graph import Webhook
from cloudless.workflow.engine.tokens.draft import Blocked
from cloudless.workflow.engine.tokens.variables import as_name
from cloudless.workflow.engine.values import json_values
from cloudless.workflow.expressions.context import ExpressionError

_CREDENTIALS: Final = ("authorization", "proxy-authorization", "cookie")


@dataclass(frozen=True, slots=True)
class Activation:
    request: Mapping[str, Any]
    payload: str
    key: str
    message_id: str


def is_authentic(hook: Webhook, secrets: Mapping[str, str], call: pb.WebhookCall, now_ms: int) -> bool:
    """Returns whether the call has every credential that the webhook asks for; False if it asks for none."""
    user, password, api_key, hmac_key = connectors.with_secrets(list(hook.credentials), secrets)
    pairs = []
    if hook.hmac_key:
        signature = call.headers.get(hook.hmac_header.lower(), "").lower().removeprefix(f"{hook.digest}=")
        pairs.append((signature, hmac.digest(hmac_key.encode(), call.body, hook.digest).hex()))
    if hook.password:
        wanted = "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()
        pairs.append((call.headers.get("authorization", ""), wanted))
    if hook.api_key:
        pairs.append((_api_key(hook, _request(call), now_ms), api_key))
    matches = [hmac.compare_digest(given.encode(), wanted.encode()) for given, wanted in pairs]
    return bool(matches) and all(matches) and all(secrets.values())


def _api_key(hook: Webhook, request: Mapping[str, Any], now_ms: int) -> str:
    """Returns the API key that the hook's locator finds in the request, or "" if it is no string."""
    found = connectors.evaluate(hook.api_key_locator, {"request": request}, now_ms)
    return found if isinstance(found, str) else ""


def _request(call: pb.WebhookCall) -> dict[str, Any]:
    """Returns the call's parsed body, headers and parameters as a dict for expressions."""
    media_type, text = call.headers.get("content-type", "").lower(), call.body.decode(errors="replace")
    body: Any = text
    if media_type.startswith("application/x-www-form-urlencoded"):
        body = dict(parse_qsl(text, keep_blank_values=True))
    elif media_type.startswith("multipart/"):
        raise InvalidArgument("a webhook takes JSON, a form or text, and no multipart body", reason="NotSupported")
    elif "json" in media_type or not media_type:
        body = json_values.decode(json_values.canonical(text or "{}", "the body"))
    return {"body": body, "headers": dict(call.headers), "params": dict(call.params)}


def _redact(value: Any, secret: str) -> Any:
    """Returns a copy with "[redacted]" for each string that is the secret or has it as a word."""
    if isinstance(value, dict):
        return {name: _redact(entry, secret) for name, entry in value.items()}
    if isinstance(value, list):
        return [_redact(entry, secret) for entry in value]
    return "[redacted]" if isinstance(value, str) and secret in (value, *value.split()) else value


def decide(hook: Webhook, call: pb.WebhookCall, now_ms: int) -> Activation | pb.WebhookReply:
    """Returns the activation for a call, or a reply if the process is not to be activated. The process never sees the
    caller's credentials."""
    if hook.method not in ("", call.method):
        return _refusal(405, "MethodNotAllowed", f"this webhook takes {hook.method}")
    request = _request(call)
    if api_key := _api_key(hook, request, now_ms):
        request = _redact(request, api_key)
    for name in (*_CREDENTIALS, hook.hmac_header.lower()):
        request["headers"].pop(name, None)
    seen = {"request": request}
    if (verified := connectors.evaluate(hook.verification, seen, now_ms)) is not None:
        return _reply(verified)
    if hook.condition and connectors.evaluate(hook.condition, seen, now_ms) is not True:
        return _refusal(200 if hook.ignores_unmatched else 422, "NotActivated", "the activation condition is not met")
    variables = connectors.result_variables(seen, variable=hook.variable, expression=hook.result, now_ms=now_ms)
    try:
        key, message_id = (
            as_name(connectors.evaluate(text, seen, now_ms), what) if text else ""
            for what, text in (("correlation key", hook.key), ("message id", hook.message_id))
        )
    except Blocked as cause:
        raise ExpressionError(cause.failure.message) from None
    return Activation(request, json_values.checked(variables, "the variables"), key, message_id)


def reply(hook: Webhook, activation: Activation, correlation: Mapping[str, object], now_ms: int) -> pb.WebhookReply:
    """Builds the reply after an activation. A failure here gives status 200, so that the caller does not repeat its
    request."""
    seen = {"request": activation.request, "correlation": correlation}
    try:
        return _reply(connectors.evaluate(hook.response or "{body: correlation}", seen, now_ms))
    except ExpressionError as error:
        return _refusal(200, "ExpressionFailed", f"the response expression: {error}")


def _reply(value: object) -> pb.WebhookReply:
    """Converts a response context to a reply, by default with 200; an invalid one raises."""
    if not isinstance(value, dict) or (status := value.get("statusCode") or 200) not in range(200, 600):
        raise ExpressionError("a response is a context with a body, and a statusCode from 200 to 599")
    return pb.WebhookReply(status=int(status), body_json=json_values.encode(value.get("body")))


def _refusal(status: int, reason: str, message: str) -> pb.WebhookReply:
    return _reply({"statusCode": status, "body": {"error": {"reason": reason, "message": message}}})
