"""Validates an ingress as far as that is possible without a coordinator."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator
from typing import Final

from cloudless.core.rules.validation import validate_metadata, validate_name
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import is_dns_label
from cloudless.core.violations import Violation
from cloudless.resources.ingress import model
from cloudless.resources.ingress.authentication_rules import authentication_violations
from cloudless.resources.ingress.bucket_rules import validate_bucket_rule
from cloudless.resources.ingress.git_webhook import webhook_violations
from cloudless.resources.ingress.hosts import hosts_of, is_private, tls_of
from cloudless.resources.ingress.matching import routes_of
from cloudless.resources.ingress.model import IngressBackend, IngressRule, IngressSpec
from cloudless.resources.ingress.monitors import validate_monitors
from cloudless.resources.ingress.option_rules import (
    NETWORKS_MAX,
    validate_conditions,
    validate_networks,
    validate_options,
)
from cloudless.resources.ingress.proxy import proxy_violations

RULES_MAX: Final = 1000
_PASSTHROUGH_FIELDS: Final = (
    "rules",
    "tls",
    "timeout_ms",
    "allow_from",
    "deny_from",
    "private",
    "share_hosts_with",
    "proxy",
    "devices_from",
)
HOST_LENGTH_MAX: Final = 253
PATH_LENGTH_MAX: Final = 512
TIMEOUT_MS_MAX: Final = model.TIMEOUT_MS_NONE
BODY_BYTES_MAX: Final = 1 << 50

SHARERS_MAX: Final = 64
_LABEL: Final = re.compile(r"[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?")
# RFC 3986's path characters. Unnecessary escapes are rejected, so that a path has only one spelling.
_PATH: Final = re.compile(r"/([A-Za-z0-9/._~!$&'()*+,;=:@-]|%(?:[89A-F][0-9A-F]|2[02-35]|3[CEF]|5[BDE]|7[BCD]))*")
_REALM: Final = re.compile(r"[ !#-\[\]-~]{0,128}")
_SECRET_NAME: Final = re.compile(r"[a-z0-9]([a-z0-9.-]{0,251}[a-z0-9])?")


def validate_ingress(metadata: Metadata, spec: IngressSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    yield from _spec(spec)
    yield from authentication_violations(spec)
    yield from validate_monitors(spec.monitors)
    yield from _proxy(spec)
    if (count := len(spec.share_hosts_with)) > SHARERS_MAX:
        yield Violation("spec.shareHostsWith", f"{count} namespaces are too many", f"use at most {SHARERS_MAX}")
    for index, namespace in enumerate(spec.share_hosts_with[:SHARERS_MAX]):
        yield from validate_name(namespace, f"spec.shareHostsWith[{index}]")


def _proxy(spec: IngressSpec) -> Iterator[Violation]:
    """Validates `spec.proxy`, and that only an ingress with a proxy uses middlewares by name."""
    if spec.proxy is None:
        if any(step.use for step in spec.middlewares):
            yield Violation("spec.middlewares", "use needs spec.proxy", "write the middleware's steps instead")
        return
    yield from proxy_violations(spec.proxy)
    if len(hosts_of(spec)) > 1 or spec.console:
        yield Violation("spec.proxy", "a route of a proxy has one host, and is not the console", "use another ingress")


def host_problem(host: str) -> tuple[str, str] | None:
    """Returns the problem of a rule's host and the remedy, or None. A valid host has one spelling."""
    shown, labels = repr(host[:80]), host.removeprefix("*.").split(".")
    if len(host) > HOST_LENGTH_MAX:
        return f"the host has {len(host)} characters", f"use at most {HOST_LENGTH_MAX}"
    if not host.isascii():
        return f"{shown} is not ASCII", "write the name in Punycode (xn--...), as it is in DNS"
    if host != (plain := host.lower().removesuffix(".")):
        return f"{shown} has capital letters or a final dot", f"write {plain[:80]!r}"
    if "*" in host.removeprefix("*."):
        return f"{shown} is not a wildcard", "only the whole first label may be *, as in *.example.org"
    if not all(map(_LABEL.fullmatch, labels)):
        return f"{shown} is not a host name", "write a name such as photos.example.org, without scheme, port or path"
    if labels[-1].isdigit():
        return f"{shown} is an address, not a name", "leave the host out to answer at the nodes' addresses"
    if host.startswith("*.") and len(labels) == 1 and not is_private(host):
        return f"{shown} covers a whole top-level domain", "name a domain of yours, as in *.example.org"
    return None


def path_problem(path: str) -> tuple[str, str] | None:
    """Returns the problem of a rule's path and the remedy, or None."""
    if len(path) > PATH_LENGTH_MAX:
        return f"the path has {len(path)} characters", f"use at most {PATH_LENGTH_MAX}"
    if not _PATH.fullmatch(path):
        remedy = "start it with /, and leave out any query; escape spaces and non-ASCII text only, as in %20 or %C3%A9"
        return f"{path[:80]!r} is not a URL path", remedy
    if "//" in path or {".", ".."} & set(path.split("/")):
        return f"{path[:80]!r} has an empty, . or .. segment", "remove that segment"
    return None


def _spec(spec: IngressSpec) -> Iterator[Violation]:
    """Validates the rules, backends, TLS entries and options of an ingress."""
    for key, entries, limit in (
        ("rules", spec.rules, RULES_MAX),
        ("tls", spec.tls, RULES_MAX),
        ("allowFrom", spec.allow_from, NETWORKS_MAX),
    ):
        if len(entries) > limit:
            yield Violation(f"spec.{key}", f"there are {len(entries)} entries", f"use at most {limit}")
            return
    if not spec.rules and spec.default_backend is None:
        yield Violation("spec", "an ingress needs rules or a defaultBackend", "add a rule with a host and a service")
    for index, rule in enumerate(spec.rules):
        yield from _validate_rule(rule, f"spec.rules[{index}]")
        if spec.console or spec.git_webhook:
            continue
        if rule.bucket is not None:
            yield from validate_bucket_rule(spec, rule, f"spec.rules[{index}]")
        elif rule.service or rule.port or rule.protocol or not any(step.redirect for step in spec.middlewares):
            yield from _backend(rule, f"spec.rules[{index}]")
    if spec.default_backend is not None:
        yield from _backend(spec.default_backend, "spec.defaultBackend")
    first: dict[object, str] = {}
    for route in routes_of(spec):
        if (other := first.setdefault(route.key, route.number)) != route.number:
            yield Violation(f"spec.rules[{route.number}]", f"rule {other} has the same host and path", "remove one")
    if spec.git_webhook:
        yield from webhook_violations(spec)
    yield from _validate_tls(spec)
    yield from _validate_all_options(spec)
    yield from _validate_passthrough(spec)


def _validate_rule(rule: IngressRule, at: str) -> Iterator[Violation]:
    if rule.host and (problem := host_problem(rule.host)):
        yield Violation(f"{at}.host", *problem)
    if rule.path and (problem := path_problem(rule.path)):
        yield Violation(f"{at}.path", *problem)
    if rule.path_type not in ("", model.EXACT, model.PREFIX, model.STRING_PREFIX):
        what = f"{rule.path_type[:40]!r} is not a path type"
        yield Violation(f"{at}.pathType", what, "use Prefix, Exact or StringPrefix")
    if rule.strip_prefix and (problem := path_problem(rule.strip_prefix)):
        yield Violation(f"{at}.stripPrefix", *problem)
    elif not (rule.path or "/").startswith(rule.strip_prefix):
        what = f"the rule's path does not start with {rule.strip_prefix[:80]!r}"
        yield Violation(f"{at}.stripPrefix", what, "strip the path, or its beginning")
    yield from validate_conditions(rule.when, f"{at}.when")


def _backend(to: IngressRule | IngressBackend, at: str) -> Iterator[Violation]:
    """Validates the service, port and protocol of a backend."""
    if not is_dns_label(to.service):
        what = f"{to.service[:80]!r} is not the name of a service" if to.service else "no service is named"
        yield Violation(f"{at}.service", what, "name a service of the ingress's namespace")
    numeric = to.port.isascii() and to.port.isdigit()
    if to.port and not (is_dns_label(to.port) and (not numeric or (to.port[0] != "0" and int(to.port) < 1 << 16))):
        yield Violation(f"{at}.port", f"{to.port[:40]!r} is not a port", "use a number from 1 to 65535, or a name")
    if to.protocol not in ("", *model.PROTOCOLS):
        remedy = "use http, h2c for gRPC, https or passthrough"
        yield Violation(f"{at}.protocol", f"{to.protocol[:40]!r} is not a protocol", remedy)


def _validate_tls(spec: IngressSpec) -> Iterator[Violation]:
    hosts = set(hosts_of(spec))
    seen: set[str | None] = set()
    for index, entry in enumerate(spec.tls):
        at = f"spec.tls[{index}]"
        if entry.issuer not in ("", model.ACME, model.FABRIC, model.NONE):
            yield Violation(f"{at}.issuer", f"{entry.issuer[:40]!r} is not an issuer", "use acme, fabric or none")
        if entry.secret and entry.issuer:
            yield Violation(at, "an entry has both a secret and an issuer", "remove one")
        if entry.secret and not _SECRET_NAME.fullmatch(entry.secret):
            yield Violation(f"{at}.secret", f"{entry.secret[:80]!r} is not the name of a secret", "correct the name")
        for host in entry.hosts or (None,):
            if host in seen:
                what = "two entries have no hosts" if host is None else f"{host[:80]!r} is listed twice"
                yield Violation(f"{at}.hosts", what, "remove one")
            elif host is not None and (not host or host not in hosts):
                yield Violation(f"{at}.hosts", f"no rule has the host {host[:80]!r}", "list only hosts of the rules")
            seen.add(host)
    for host, source in tls_of(spec).items():
        name = host[:80] or "a rule without a host"
        if source.issuer == model.ACME and is_private(host):
            yield Violation("spec.tls", f"ACME cannot issue for {name}: it is a private name", "use fabric or a secret")
        if source.issuer == model.NONE and spec.redirect_to_https:
            what = f"{name} has no certificate, so HTTPS would not answer"
            yield Violation("spec.redirectToHttps", what, "give it one in spec.tls, or remove the redirect")


def _validate_all_options(spec: IngressSpec) -> Iterator[Violation]:
    """Yields violations of body size, timeout, basic auth, allowed networks and proxy options."""
    if not 0 <= spec.max_body_size_bytes <= BODY_BYTES_MAX:
        yield Violation("spec.maxBodySize", "the size is out of range", "use a size such as 100Mi, or leave it out")
    if not 0 <= spec.timeout_ms <= TIMEOUT_MS_MAX:
        yield Violation("spec.timeout", "the time is out of range", "use at most 576h, or none")
    if (auth := spec.basic_auth) is not None:
        if not _SECRET_NAME.fullmatch(auth.secret):
            what = f"{auth.secret[:80]!r} is not the name of a secret"
            yield Violation("spec.basicAuth.secret", what, "name a secret of the ingress's namespace")
        if not _REALM.fullmatch(auth.realm):
            remedy = "use at most 128 printable ASCII characters, without double quotes or backslashes"
            yield Violation("spec.basicAuth.realm", "the realm cannot be sent in a header", remedy)
    yield from validate_networks(spec.allow_from, "spec.allowFrom")
    yield from validate_networks(spec.devices_from, "spec.devicesFrom")
    yield from validate_options(spec)


def _validate_passthrough(spec: IngressSpec) -> Iterator[Violation]:
    """Rejects paths, conditions and most options for passthrough rules, whose requests the proxy cannot see."""
    routes = [route for route in routes_of(spec) if route.protocol == model.PASSTHROUGH]
    if any(route.fallback or route.path != "/" or route.when or not route.host for route in routes):
        yield Violation(
            "spec.rules", "passthrough goes by the host alone", "use a rule with a host and no path or when"
        )
    for field in dataclasses.fields(spec) if routes else ():
        if field.name not in _PASSTHROUGH_FIELDS and getattr(spec, field.name):
            remedy = "keep only allowFrom, denyFrom and timeout, and move other rules to an ingress of their own"
            yield Violation("spec", f"passthrough cannot honour the option for {field.name.replace('_', ' ')}", remedy)
