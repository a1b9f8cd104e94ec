"""Validates how a login, a checker and the console are combined with the other fields of an ingress."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.violations import Violation
from cloudless.resources.ingress.authentication import forward_auth_violations, login_violations
from cloudless.resources.ingress.hosts import hosts_of
from cloudless.resources.ingress.model import PASSTHROUGH, IngressRule, IngressSpec


def authentication_violations(spec: IngressSpec) -> Iterator[Violation]:
    if spec.forward_auth is not None:
        yield from forward_auth_violations(spec.forward_auth)
    if spec.login is not None:
        yield from login_violations(spec.login)
        if "" in hosts_of(spec):
            yield Violation("spec.login", "the provider needs a host to send users back to", "give each rule a host")
        if spec.forward_auth is not None:
            yield Violation("spec.login", "the ingress has both login and forwardAuth", "remove one")
    if (spec.login or spec.forward_auth) and any(rule.protocol == PASSTHROUGH for rule in spec.rules):
        at = "spec.login" if spec.login else "spec.forwardAuth"
        yield Violation(at, "the proxy cannot see the requests of a passthrough rule", "use the protocol https")
    if spec.console:
        yield from _validate_console(spec)


def _validate_console(spec: IngressSpec) -> Iterator[Violation]:
    for index, rule in enumerate(spec.rules):
        if not rule.host or rule.host.startswith("*") or rule != IngressRule(rule.host):
            remedy = "give the rule only a host, without a wildcard"
            yield Violation(f"spec.rules[{index}]", "the console needs a whole host", remedy)
    others = {
        "defaultBackend": spec.default_backend,
        "shareHostsWith": spec.share_hosts_with,
        "forwardAuth": spec.forward_auth,  # the checker would get the sessions
        "backendTls": spec.backend_tls,
        "stickyCookie": spec.sticky_cookie,
        "redirectToHttps": spec.redirect_to_https is False,
    }
    for key in (key for key, value in others.items() if value):
        yield Violation(f"spec.{key}", "the console's ingress cannot have this field", "remove it")
