"""Serves the webhooks of processes at /inbound/NAMESPACE/ID."""

from collections.abc import Mapping
from functools import partial
from typing import Final

from cloudless.api.v1 import webhook_pb2 as pb
from cloudless.coordinator.rpc.gateway.foreign import Exchange, ForeignApi, ForeignRoute, Reply
from cloudless.coordinator.workflows.inbound.api import BODY_BYTES_MAX
from cloudless.errors import CloudlessError
from cloudless.workflow.engine.values import json_values

# The console has the same origin, so a reply must never be a page. An anonymous connection's bytes are limited in sum.
_HEADERS: Final = {"X-Content-Type-Options": "nosniff", "Connection": "close"}


async def _call(method: str, exchange: Exchange) -> Reply:
    """Calls the webhook without a login, and as the authenticated caller if no public one accepts the request."""
    exchange.bytes_max, namespace = BODY_BYTES_MAX, exchange.namespace
    call = pb.WebhookCall(
        id=exchange.variables["id"],
        method=method,
        headers={name.lower(): value for name, value in _texts(exchange.headers).items()},
        params=_texts(exchange.query),
        body=await exchange.body(),
    )
    public = pb.CallPublicWebhookRequest(namespace=namespace, call=call)
    response = await exchange.call("WebhookService/CallPublicWebhook", public)
    if not response.HasField("reply"):
        response = await exchange.call(
            "WebhookService/CallWebhook", pb.CallWebhookRequest(namespace=namespace, call=call)
        )
    body, status = json_values.decode(response.reply.body_json), response.reply.status
    if isinstance(body, str):
        return Reply(body.encode(), status, "text/plain; charset=utf-8", _HEADERS)
    return Reply(body, status, headers=_HEADERS)


def _texts(given: Mapping[str, str]) -> dict[str, str]:
    """Returns the mapping with invalid Unicode replaced."""
    return {k.encode(errors="replace").decode(): v.encode(errors="replace").decode() for k, v in given.items()}


def _refusal(error: CloudlessError, status: int, path: str) -> Reply:
    """Converts an error into a reply that does not show a caller without a valid credential whether the webhook
    exists."""
    message = str(error)
    if error.reason in ("CertificateMissing", "TokenMalformed"):
        message = (
            "no webhook at this path accepts the request (send the signature, API key or password that the webhook"
            " asks for, or an operator's token)"
        )
    elif error.reason == "RouteUnknown":
        message += " (a webhook is at /inbound/NAMESPACE/ID)"
    return Reply({"error": {"reason": error.reason, "message": message}}, status)


API: Final = ForeignApi(
    "/inbound/{namespace}",
    tuple(ForeignRoute(verb, "/{id}", None, partial(_call, verb), ("*",)) for verb in ("GET", "POST", "PUT", "DELETE")),
    _refusal,
)
