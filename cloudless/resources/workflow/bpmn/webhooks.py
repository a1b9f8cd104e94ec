"""Compiles Camunda's inbound webhook connector, and warns about its other inbound connectors."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from cloudless.resources.workflow.bpmn import events, tasks
from cloudless.resources.workflow.bpmn.document import Element
from cloudless.resources.workflow.bpmn.source import Source
from cloudless.workflow import connectors
from cloudless.workflow.engine.model.graph import ROOT, Node, Webhook
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.expressions.context import ExpressionError

_TYPE: Final = "io.camunda:webhook:1"
_ID: Final = re.compile(r"[\w.~-]{1,200}", re.ASCII)
_DIGESTS: Final = {"sha_1": "sha1", "sha_256": "sha256", "sha_512": "sha512"}
_EXPRESSIONS: Final = {
    "condition": "activationCondition",
    "key": "correlationKeyExpression",
    "message_id": "messageIdExpression",
    "result": "resultExpression",
    "verification": "verificationExpression",
    "response": "responseExpression",
}


def webhook_of(source: Source, owner: Element, node: Node) -> Webhook | None:
    """Compiles an element's inbound webhook, or returns None if it has none that can be served."""
    listed = (owner.extension("zeebe:properties") or owner).all("zeebe:property")
    if not any(setting.get("name") == "inbound.type" for setting in listed):
        return None
    given = {
        setting.get("name").removeprefix("inbound."): setting.get("value") for setting in listed if setting.get("value")
    }
    if given.get("type") != _TYPE:
        what = f"the inbound connector {given.get('type', '')[:100]} is not built in"
        source.warn(owner, what, "start the process or publish its message through the API")
        return None
    target = _target(source, owner, node)
    if target is None or not _ID.fullmatch(given.get("context", "")):
        remedy = "give it a fixed id of letters, digits, _ and -, on a start event or a message event"
        source.warn(owner, "the inbound webhook is not served", remedy)
        return None
    return Webhook(
        given["context"],
        given.get("method", "").upper().replace("ANY", ""),
        variable=given.get("resultVariable", ""),
        ttl_ms=_ttl_ms(source, owner, given),
        ignores_unmatched=given.get("consumeUnmatchedEvents", "").lstrip("=") == "true",
        **target,
        **_expressions(source, owner, given),
        **_protection(source, owner, given),
    )


def _target(source: Source, owner: Element, node: Node) -> dict[str, Any] | None:
    """Returns the Webhook fields for its effect: a message to publish, {} to start a run, or None if unsupported."""
    trigger, definition = events.trigger_of(source, owner)
    if owner.tag == "receiveTask" or (trigger == "message" and owner.tag not in events.THROWING):
        name = tasks.message_of(source, owner, definition)[0]
        return {"message": str(source.fixed(owner, "the message of a webhook", name))}
    return {} if (owner.tag, trigger, node.scope) == ("startEvent", events.NONE, ROOT) else None


def _ttl_ms(source: Source, owner: Element, given: Mapping[str, str]) -> int:
    """Returns `messageTtl` in milliseconds (default 1 hour), or refuses it and returns 0."""
    try:
        return timers.duration_ms(given.get("messageTtl", "PT1H"))
    except ExpressionError as error:
        source.refuse(owner, f"messageTtl: {error}")
        return 0


def _expressions(source: Source, owner: Element, given: Mapping[str, str]) -> dict[str, Any]:
    """Returns the Webhook fields that are FEEL expressions, and warns about response settings that are not applied."""
    given = {"resultExpression": given.get("variableMapping", ""), **given}  # its former name
    found = {field: source.feel(owner, name, given.get(name, "")) for field, name in _EXPRESSIONS.items()}
    if body := source.feel(owner, "responseBodyExpression", given.get("responseBodyExpression", "")):
        found["response"] = found["response"] or f"{{body: ({body}\n)}}"
    if re.search(r'headers"?\s*:', found["response"] + found["verification"]):
        source.warn(owner, "the headers of the webhook's response are not sent", "answer with JSON or plain text")
    if given.get("synchronousResponse", "").lstrip("=") == "true":
        source.warn(owner, "the webhook answers at once, without the result of the process", "ask the API for it")
    return found


def _protection(source: Source, owner: Element, given: Mapping[str, str]) -> dict[str, Any]:
    """Returns the Webhook fields for authentication: all of the model's checks or none, so that a webhook is never
    public with only a part of them."""
    found, kind = {}, given.get("auth.type", "NONE")
    if kind == "BASIC":
        found = {"user": given.get("auth.username", ""), "password": given.get("auth.password", "")}
    elif kind == "APIKEY":
        locator = source.feel(owner, "apiKeyLocator", given.get("auth.apiKeyLocator", ""))
        found = {"api_key": given.get("auth.apiKey", ""), "api_key_locator": locator}
    if given.get("shouldValidateHmac", "disabled") != "disabled":
        of_body = re.sub(r"\W", "", given.get("hmacScopes", "")) in ("", "BODY")
        digest = _DIGESTS.get(given.get("hmacAlgorithm", "sha_256"), "") if of_body else ""
        found |= {"hmac_key": given.get("hmacSecret", ""), "hmac_header": given.get("hmacHeader", ""), "digest": digest}
    credentials = found.keys() & {"password", "api_key", "hmac_key"}
    found |= {name: _fixed(found[name]) for name in found.keys() - {"api_key_locator"}}
    if not found or not all(found.values()) or kind not in ("NONE", "BASIC", "APIKEY"):
        what = "the inbound webhook has no authentication that is supported, so its callers need an operator's token"
        source.warn(owner, what, "to admit others, set an HMAC of the body, an API key or Basic authentication")
        return {}
    if not all(connectors.secret_keys(found[name]) for name in credentials):
        source.warn(owner, "whoever may view the workflow can read the webhook's credential", "write {{secrets.KEY}}")
    return found


def _fixed(text: str) -> str:
    """Returns a setting's fixed text, or "" for an expression or a malformed reference to a secret, whose own text must
    not become the credential."""
    if quoted := re.fullmatch(r'=\s*"([^"\\]*)"', text):
        text = quoted[1]
    return "" if text.startswith("=") or ("secrets." in text and not connectors.secret_keys(text)) else text
