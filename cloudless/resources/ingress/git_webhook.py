"""Validates ingresses that publish only an app's Git webhook, and nothing else of the coordinators."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator
from typing import Final

from cloudless.core.violations import Violation
from cloudless.resources.ingress.model import EXACT, IngressRule, IngressSpec

_PATH: Final = re.compile(r"/git/[a-z0-9-]+/[a-z0-9-]+")
# Others could rewrite a request into one for the console, whose tunnel these routes share.
_FIELDS: Final = ("rules", "git_webhook", "tls", "allow_from", "deny_from", "trusted_proxies", "share_hosts_with")


def webhook_path(namespace: str, app: str) -> str:
    return f"/git/{namespace}/{app}"


def webhook_violations(spec: IngressSpec) -> Iterator[Violation]:
    """Yields violations for rules that are no exact webhook address, and for unsupported fields."""
    for index, rule in enumerate(spec.rules):
        is_exact = rule == IngressRule(rule.host, rule.path, EXACT) and _PATH.fullmatch(rule.path)
        if not rule.host or rule.host.startswith("*") or not is_exact:
            remedy = "give the rule only a host, the path /git/NAMESPACE/APP and the pathType Exact"
            yield Violation(f"spec.rules[{index}]", "a webhook has one address", remedy)
    if dataclasses.replace(spec, **{name: getattr(IngressSpec(), name) for name in _FIELDS}) != IngressSpec():
        remedy = "use only rules, tls, allowFrom, denyFrom, trustedProxies and shareHostsWith"
        yield Violation("spec.gitWebhook", "a webhook's ingress has a field that it cannot have", remedy)
