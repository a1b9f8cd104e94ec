"""Compiles Camunda's REST connector to a task of the built-in worker."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from cloudless.resources.workflow.bpmn.document import Element
from cloudless.resources.workflow.bpmn.source import Source, constant
from cloudless.workflow import connectors
from cloudless.workflow.engine.model import builtin
from cloudless.workflow.engine.model.graph import Executor, Work
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import templates
from cloudless.workflow.expressions.context import ExpressionError

TASK_TYPE: Final = "io.camunda:http-json:1"
_FIELDS: Final = (
    *("method", "url", "headers", "queryParameters", "body", "authentication"),
    *("connectionTimeoutInSeconds", "readTimeoutInSeconds"),
)
_AUTHENTICATIONS: Final = ("noAuth", "basic", "bearer", "apiKey", "oauth-client-credentials-flow")
_OPTIONS_NOT_APPLIED: Final = ("storeResponse", "groupSetCookieHeaders", "ignoreNullValues")
_KEYS_MAX: Final = 100
_STRING: Final = re.compile(r'"((?:[^"\\]|\\.)*)"?', re.DOTALL)
_NAME: Final = re.compile(r"(?<![\w.])\w+\b(?!\s*:)")  # neither a field nor the key of a context
_FIXED_SERVER: Final = re.compile(r'=\s*"(https?://[^"/]+/|\{\{[^"]*\}\}/|[^"]*"\s*$)|[^=]')


def is_rest(owner: Element) -> bool:
    definition = owner.extension("zeebe:taskDefinition")
    return definition is not None and definition.get("type") == TASK_TYPE


def work(source: Source, owner: Element, headers: Mapping[str, str]) -> Work:
    """Compiles a REST connector's inputs, secrets and result settings to the work of the built-in worker."""
    inputs = (owner.extension("zeebe:ioMapping") or owner).all("zeebe:input")
    keys = {name: sorted(found) for name, found in _secret_keys(source, owner, inputs).items() if name in _FIELDS}
    _warn(
        source, owner, {mapping.get("target"): mapping.get("source") for mapping in inputs}, secrets=any(keys.values())
    )
    settings = {"resultVariable": headers.get("resultVariable", "").strip()}
    for name in ("resultExpression", "errorExpression"):
        settings[name] = source.feel(owner, name, headers.get(name, ""))
    if "jobError" in settings["errorExpression"]:
        source.warn(
            owner, "jobError sets no variables, and retries as the task does or not at all", "set the task's retries"
        )
    template = {
        "request": {name: f"${{{{ vars.{name} }}}}" for name in keys},
        "secretKeys": keys,
        **{name: templates.escape(text) for name, text in settings.items()},
    }
    secrets = {
        f"{builtin.SECRET_HEADER}key:{key}": f"{connectors.SECRET}/{key}" for used in keys.values() for key in used
    }
    return Work(Executor.BUILTIN, constant(connectors.REST_TASK), evaluation.value_of(template), secrets)


def backoff_ms(source: Source, owner: Element, headers: Mapping[str, str]) -> int:
    """Returns the `retryBackoff` header in milliseconds, or 0 with a warning if it is invalid."""
    try:
        return timers.duration_ms(headers.get("retryBackoff") or "PT0S")
    except ExpressionError as error:
        source.warn(owner, f"retryBackoff is not applied: {error}")
        return 0


def _secret_keys(source: Source, owner: Element, inputs: list[Element]) -> dict[str, set[str]]:
    """Returns the secret keys that the author put into each local variable, so body data cannot ask for a password."""
    found: dict[str, set[str]] = {}
    for mapping in inputs:
        text, keys = mapping.get("source"), found.setdefault(mapping.get("target").partition(".")[0], set())
        is_feel = text.startswith("=")
        names = set(_NAME.findall(_STRING.sub('""', text))) if is_feel else set()
        literals = _STRING.findall(text) if is_feel else [text]
        own = {key for literal in literals for key in connectors.secret_keys(literal)}
        if "secrets" in names or (not own and re.search(r"(?<![\w/.-])secrets\.", text)):
            remedy = 'write "{{secrets.KEY}}", with letters, digits, _ and - in KEY'
            source.warn(owner, "this reference to a secret is not replaced", remedy, at=mapping)
        keys.update(own, *(found.get(name, ()) for name in names))
        if len(keys) > _KEYS_MAX:
            source.refuse(owner, f"it names more than {_KEYS_MAX} secrets", "use fewer", at=mapping)
            return {}
    return found


def _warn(source: Source, owner: Element, given: Mapping[str, str], *, secrets: bool) -> None:
    """Warns about the connector's settings that will fail, are not applied, or could expose its secrets."""
    if not given.get("url"):
        source.warn(owner, "the REST connector has no URL, so it will fail", "add the input mapping url")
    for name in ("url", "authentication.oauthTokenEndpoint") if secrets else ():
        if given.get(name) and not _FIXED_SERVER.match(given[name]):
            what = "an expression chooses the server that gets the connector's secrets"
            source.warn(owner, what, "make sure that no caller's data can change the host")
    if (kind := given.get("authentication.type")) and kind[0] != "=" and kind not in _AUTHENTICATIONS:
        source.warn(owner, f"the authentication {kind[:60]} will fail", f"use one of: {', '.join(_AUTHENTICATIONS)}")
    if "multipart/" in given.get("headers", ""):
        source.warn(owner, "a multipart body will fail", "send it from a worker")
    for name in _OPTIONS_NOT_APPLIED:
        if given.get(name, "").lstrip("= ") not in ("", "false"):
            source.warn(owner, f"the connector's option {name} is not applied")
    if given.get("followRedirects", "").lstrip("= ") == "false":
        source.warn(owner, "the connector always follows redirects")
