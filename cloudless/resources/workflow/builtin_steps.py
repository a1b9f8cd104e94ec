"""Compiles the tasks of the built-in worker: http, ai, notify and lineage.

A secret is never part of a task's input, which templates fill. `Work.headers` names it, by its purpose.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final
from urllib.parse import urlsplit

from cloudless.core import service
from cloudless.core.rules.validation import validate_name
from cloudless.core.spec import SecretKeyReference
from cloudless.core.syntax.labels import is_dns_label
from cloudless.resources.workflow.checker import Checker
from cloudless.resources.workflow.model import (
    AiStep,
    HttpStep,
    PromptReference,
    StepNotification,
    WorkflowPrompt,
    WorkflowProvider,
    WorkflowSpec,
)
from cloudless.workflow.engine.ai import mock_ai
from cloudless.workflow.engine.model.builtin import CHANNEL_TASK
from cloudless.workflow.engine.model.graph import Executor, Kind, Node, Retry, Work
from cloudless.workflow.engine.values import json_values, templates
from cloudless.workflow.expressions.context import ExpressionError

MOCK: Final = "mock"
PROVIDERS_MAX: Final = 50
_METHODS: Final = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS")
_HEADER: Final = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]{1,200}")
_FRAMING: Final = ("content-length", "transfer-encoding", "connection")
_ADDRESS: Final = re.compile(r"[^@\s]+@[^@\s]+")
_MAIL: Final = {"smtp": ("StartTLS", 587), "smtps": ("TLS", 465), "smtp+plain": ("None", 25)}
_FACTS: Final = {"event": "${{ event }}", "run": "${{ run }}"}
_HOOK_RETRY: Final = Retry(max_retries=5, delay_ms=5000)
_INFERENCE_TIMEOUT_MS: Final = 300_000


def http_work(c: Checker, path: str, step: HttpStep) -> Work:
    """Validates an `http` step, and returns the built-in worker's task with its secret headers."""
    if step.method not in ("", *_METHODS):
        c.report(f"{path}.method", f"{step.method[:20]!r} is not a method", f"use one of {', '.join(_METHODS)}")
    seen: set[str] = set()
    for name, value in step.headers.items():
        _check_header(c, f"{path}.headers.{name}", name, seen)
        c.template(f"{path}.headers.{name}", value)
    secrets: dict[str, str] = {}
    for index, header in enumerate(step.secret_headers):
        here = f"{path}.secretHeaders[{index}]"
        _check_header(c, f"{here}.name", header.name, seen)
        secrets |= _secret(
            c, f"{here}.secretKeyRef", f"header:{header.name}", header.secret_key_ref or SecretKeyReference()
        )
    if secrets and step.url.startswith(templates.OPEN):
        what = "an expression would choose the server that gets the secret"
        c.report(f"{path}.url", what, "write the scheme and host as fixed text")
    body = c.decoded(f"{path}.body", step.body_json)
    c.template(f"{path}.body", body)
    values = {
        "method": step.method,
        "url": _url_template(c, f"{path}.url", step.url),
        "headers": dict(step.headers),
        "body": body,
        "secretPrefixes": {header.name: templates.escape(header.prefix) for header in step.secret_headers},
        "acceptStatus": [c.within(f"{path}.acceptStatus", status, 100, 599) for status in step.accept_status],
    }
    return _builtin_work(c, "http", values, secrets)


def ai_work(c: Checker, path: str, step: AiStep, spec: WorkflowSpec, namespace: str) -> Work:
    """Validates an `ai` step, and returns the built-in worker's task with its provider and prompt."""
    provider = next((declared for declared in spec.providers if declared.name == step.provider), None)
    if provider is None:
        c.violations += validate_name(step.provider, f"{path}.provider")
        provider = _undeclared(step.provider, namespace)
    if provider.name == MOCK and step.model not in ("", *mock_ai.MODES):
        c.report(f"{path}.model", "the mock provider has no such model", f"use one of {', '.join(mock_ai.MODES)}")
    prompt = WorkflowPrompt(system=step.system, text=step.prompt)
    if c.one_of(path, prompt=step.prompt, promptRef=step.prompt_ref) == "promptRef" and step.prompt_ref:
        if step.system:
            c.report(f"{path}.system", "system and promptRef are mutually exclusive", "move it to the entry of prompts")
        prompt = _prompt(c, f"{path}.promptRef", step.prompt_ref, spec)
    c.template(f"{path}.{'promptRef' if step.prompt_ref else 'prompt'}", prompt.text)
    c.template(f"{path}.{'promptRef' if step.prompt_ref else 'system'}", prompt.system)
    valid = re.fullmatch(r"[01](\.[0-9]{1,6})?|2(\.0+)?", step.temperature)
    if step.temperature and not valid:
        c.report(f"{path}.temperature", f"{step.temperature[:20]!r} is out of range", "use a number from 0 to 2")
    schema = c.schema(f"{path}.schema", step.schema_json)
    values = {
        "provider": _provider(provider, step.model),
        "prompt": prompt.text,
        "system": prompt.system,
        "promptName": _literal(prompt.name),
        "promptVersion": prompt.version,
        "schema": _literal(json_values.decode(schema)) if schema else None,
        "temperature": float(valid[0]) if valid else None,
        "maxTokens": c.within(f"{path}.maxTokens", step.max_tokens, 0, 10_000_000) or None,
    }
    return _builtin_work(c, "ai", values, _slot("apiKey", provider.api_key))


def inference_nodes(c: Checker, spec: WorkflowSpec) -> list[Node]:
    """Returns an entry node for each provider, for direct inference. It also checks the providers and the prompts."""
    names, versions = {MOCK}, set()
    if len(spec.providers) > PROVIDERS_MAX:
        c.report("spec.providers", f"{len(spec.providers)} providers are too many", f"use at most {PROVIDERS_MAX}")
    for index, provider in enumerate(spec.providers):
        here = f"spec.providers[{index}]"
        c.violations += validate_name(provider.name, f"{here}.name")
        if provider.name in names:
            c.report(f"{here}.name", f"a provider named {provider.name[:70]!r} already exists", "use another name")
        names.add(provider.name)
        _check_url(c, f"{here}.url", provider.url)
        _secret(c, f"{here}.apiKey", "apiKey", provider.api_key)
    for index, prompt in enumerate(spec.prompts):
        here = f"spec.prompts[{index}]"
        key = (
            c.literal(f"{here}.name", prompt.name, "the name"),
            c.within(f"{here}.version", prompt.version, 1, 2**31 - 1),
        )
        if key in versions:
            c.report(f"{here}.version", "another entry has this name and version", "use a higher version")
        versions.add(key)
        if not prompt.text:
            c.report(f"{here}.text", "the prompt has no text", "write the user message")
        c.template(here, {"text": prompt.text, "system": prompt.system})
    nodes = []
    for entry in (*spec.providers, WorkflowProvider(MOCK)):
        work = _builtin_work(
            c, "ai", {"provider": _provider(entry), "request": "${{ input }}"}, _slot("apiKey", entry.api_key)
        )
        nodes.append(
            Node(
                f"infer:{entry.name}", Kind.WORK, element="ai", hidden=True, work=work, timeout_ms=_INFERENCE_TIMEOUT_MS
            )
        )
    return nodes


def notification_node(c: Checker, path: str, notification: StepNotification, spec: WorkflowSpec, node_id: str) -> Node:
    """Validates a notification, and returns the hook node that sends it by channel, webhook or mail."""
    target = c.one_of(
        path,
        channel=notification.channel,
        webhook=notification.webhook,
        webhookFrom=notification.webhook_from,
        mail=notification.mail,
    )
    c.template(f"{path}.message", notification.message)
    values: dict[str, Any] = {**_FACTS, "message": notification.message}
    if target == "channel":
        if not is_dns_label(notification.channel):
            c.report(f"{path}.channel", "this is not the name of a channel", "see `cloudlessctl notify list`")
        return _hook(
            node_id, "notify", _builtin_work(c, CHANNEL_TASK, values | {"channel": _literal(notification.channel)}, {})
        )
    secrets = _secret(c, f"{path}.webhookFrom", "url", notification.webhook_from)
    if target != "mail":
        values["webhook"] = {
            "url": _url_template(c, f"{path}.webhook", notification.webhook) if notification.webhook else ""
        }
    elif spec.mail is None:
        c.report(f"{path}.mail", "the workflow names no mail server", "set spec.mail")
    else:
        for index, address in enumerate(notification.mail):
            c.template(f"{path}.mail[{index}]", address)
            if not templates.has_expression(address):
                _check_address(c, f"{path}.mail[{index}]", address)
        values["mail"] = {**_literal(mail_server(c, spec)), "to": list(notification.mail)}
        secrets = _slot("password", spec.mail.password)
    return _hook(node_id, "notify", _builtin_work(c, "notify", values, secrets))


def mail_server(c: Checker, spec: WorkflowSpec) -> dict[str, Any]:
    """Checks `spec.mail` and returns the server's settings for a task, or {} if it is missing or invalid."""
    if (mail := spec.mail) is None:
        return {}
    _check_address(c, "spec.mail.sender", mail.sender)
    _secret(c, "spec.mail.password", "password", mail.password)
    if bool(mail.username) != bool(mail.password):
        c.report("spec.mail.username", "a user name needs a password, and vice versa", "set both or neither")
    if not _check_url(c, "spec.mail.url", mail.url, tuple(_MAIL)):
        return {}
    url = urlsplit(mail.url)
    tls, port = _MAIL[url.scheme]
    return {"host": url.hostname, "port": url.port or port, "tls": tls, "username": mail.username, "from": mail.sender}


def lineage_node(c: Checker, spec: WorkflowSpec, namespace: str) -> Node | None:
    """Returns the hook node that sends lineage events, or None if the workflow has no `lineage`."""
    if (lineage := spec.lineage) is None:
        return None
    _check_url(c, "spec.lineage.url", lineage.url)
    values = {**_FACTS, **_literal({"url": lineage.url, "namespace": lineage.namespace or namespace})}
    secrets = _secret(c, "spec.lineage.apiKey", "apiKey", lineage.api_key)
    return _hook(":lineage", "lineage", _builtin_work(c, "lineage", values, secrets))


def _builtin_work(c: Checker, task_type: str, values: Mapping[str, object], secrets: Mapping[str, str]) -> Work:
    return Work(Executor.BUILTIN, c.assembled(task_type), c.assembled(values), secrets)


def _hook(node_id: str, element: str, work: Work) -> Node:
    """Returns the hidden node of a hook. It has no timeout, which would also run while the built-in worker starts."""
    return Node(node_id, Kind.WORK, element=element, hidden=True, work=work, retry=_HOOK_RETRY)


def _undeclared(name: str, namespace: str) -> WorkflowProvider:
    """Returns the provider for a name that the spec does not declare: the mock, or that Service of the namespace. The
    URL has the full name, because a resolver could find a short one outside the fabric."""
    return WorkflowProvider(name, "" if name == MOCK else f"http://{name}.{namespace}.{service.DOMAIN}/v1")


def _provider(provider: WorkflowProvider, model: str = "") -> object:
    """Returns the provider's settings as they appear in the input of an ai task."""
    if provider.name == MOCK:
        return {"name": MOCK, "type": MOCK, "mode": model or mock_ai.GOOD}
    return _literal({"name": provider.name, "type": "openai", "url": provider.url, "model": model or provider.model})


def _prompt(c: Checker, path: str, wanted: PromptReference, spec: WorkflowSpec) -> WorkflowPrompt:
    """Returns the prompt that a reference names, in its highest version by default, and reports a missing one."""
    found = [prompt for prompt in spec.prompts if prompt.name == wanted.name and wanted.version in (0, prompt.version)]
    if not found:
        c.report(path, "spec.prompts has no such name and version", "add the prompt, or correct the reference")
    return max(found, key=lambda prompt: prompt.version, default=WorkflowPrompt())


def _literal(value: Any) -> Any:
    """Returns the template that gives exactly this value."""
    if isinstance(value, dict):
        return {key: _literal(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_literal(item) for item in value]
    return templates.escape(value) if isinstance(value, str) else value


def _slot(purpose: str, secret: SecretKeyReference | None) -> dict[str, str]:
    """Returns the entry of `Work.headers` that names a secret for this purpose, or {} without a secret."""
    return {} if secret is None else {f"secret:{purpose}": f"{secret.name}/{secret.key}"}


def _secret(c: Checker, path: str, purpose: str, secret: SecretKeyReference | None) -> dict[str, str]:
    """Checks a reference to a secret, and returns its entry for `Work.headers`."""
    if secret is not None:
        if not re.fullmatch(r"[a-z0-9][a-z0-9.-]{0,252}", secret.name):
            c.report(f"{path}.name", "this is not the name of a secret", "name a secret of the workflow's namespace")
        c.literal(f"{path}.key", secret.key, "the key")
        if secret.optional:
            c.report(f"{path}.optional", "this secret cannot be optional", "remove it")
    return _slot(purpose, secret)


def _check_header(c: Checker, path: str, name: str, seen: set[str]) -> None:
    """Reports an invalid, duplicate or framing header name, and adds the name to `seen`."""
    if not _HEADER.fullmatch(name):
        c.report(path, f"{name[:70]!r} is not the name of a header", "use letters, digits and -")
    elif name.lower() in seen or name.lower() in _FRAMING:
        c.report(path, f"the header {name} is already set", "remove it")
    seen.add(name.lower())


def _check_address(c: Checker, path: str, address: str) -> None:
    """Reports a violation if the text is not a mail address."""
    if len(address) > 254 or not _ADDRESS.fullmatch(address):
        c.report(path, "this is not a mail address", "write one such as ops@example.com")


def _url_template(c: Checker, path: str, text: str) -> str:
    """Checks a URL and returns it as a URL template, or "" if the template is invalid."""
    before = len(c.violations)
    c.template(path, text)
    if len(c.violations) > before:
        return ""
    try:
        template = templates.url(text)
    except ExpressionError as error:
        c.report(path, str(error))
        return ""
    if (start := templates.split(text)[0]) or not text:
        _check_url(c, path, start)
    return template


def _check_url(c: Checker, path: str, text: str, schemes: tuple[str, ...] = ("http", "https")) -> bool:
    """Reports an invalid URL and returns whether it is valid. The message omits the URL, which may hold a
    credential."""
    try:
        url = urlsplit(text)
        valid = url.scheme in schemes and bool(url.hostname) and url.port != 0 and text.isprintable()
    except ValueError:
        valid = False
    if not valid or templates.has_expression(text):
        c.report(
            path,
            "this is not a valid URL",
            f"write one that begins with {' or '.join(scheme + '://' for scheme in schemes)}",
        )
        return False
    if url.password is not None:
        c.report(path, "the URL contains a password, which every viewer could read", "refer to a secret instead")
    return True
