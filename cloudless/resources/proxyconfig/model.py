"""Defines and validates proxy configs. Each class has the fields of its message in proxyconfig.proto."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata, validate_name
from cloudless.core.spec import Metadata
from cloudless.core.violations import Violation
from cloudless.resources.ingress.authentication import IngressForwardAuth
from cloudless.resources.ingress.model import IngressBasicAuth, IngressRule, IngressSpec
from cloudless.resources.ingress.option_rules import validate_networks
from cloudless.resources.ingress.options import IngressMiddleware
from cloudless.resources.ingress.proxy import (
    PROGRAMS,
    TEXT_LENGTH_MAX,
    TRAEFIK,
    IngressProxy,
    IngressRouter,
    LabelledService,
    name_violations,
    service_violations,
)
from cloudless.resources.ingress.validation import validate_ingress
from cloudless.resources.proxyconfig import constraints

MIDDLEWARES_MAX: Final = 256
USERS_MAX: Final = 1000  # projects in `used_by`


@quick_frozen
class ProxyEntryPoint:
    """Describes a port of the proxy, and what it adds to the routers on it."""

    name: str = ""
    port: int = 0
    public: bool = False
    tls: bool = False
    as_default: bool = False
    redirects: bool = False
    middlewares: tuple[str, ...] = ()
    unsupported: str = ""


@quick_frozen
class ProxyMiddleware:
    """Describes a middleware that routes use by its name."""

    name: str = ""
    steps: tuple[IngressMiddleware, ...] = ()
    allow_from: tuple[str, ...] = ()
    deny_from: tuple[str, ...] = ()
    basic_auth: IngressBasicAuth | None = None
    forward_auth: IngressForwardAuth | None = None
    max_body_size_bytes: int = quantity("bytes", key="maxBodySize")
    https_only: bool = False
    unsupported: str = ""
    defined_by: LabelledService | None = None


@quick_frozen
class ProxyConfigSpec:
    """Holds the settings of a project's proxy, which apply to the namespace's routes from that proxy's labels."""

    program: str = ""
    must_enable: bool = False
    constraints: str = ""
    entry_points: tuple[ProxyEntryPoint, ...] = ()
    middlewares: tuple[ProxyMiddleware, ...] = ()
    private: bool = False
    trusted_proxies: tuple[str, ...] = ()
    networks: tuple[str, ...] = ()
    removed: str = ""
    used_by: tuple[str, ...] = ()


@quick_frozen
class ProxyConfig:
    metadata: Metadata = Metadata()
    spec: ProxyConfigSpec = ProxyConfigSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0


def validate_proxy_config(metadata: Metadata, spec: ProxyConfigSpec) -> Iterator[Violation]:
    yield from validate_metadata(metadata)
    if spec.program not in ("", *PROGRAMS):
        yield Violation("spec.program", f"{spec.program[:40]!r} is not a proxy", f"use {', '.join(PROGRAMS)}")
    if problem := constraints.problem(spec.constraints):
        yield Violation("spec.constraints", problem, constraints.REMEDY)
    yield from validate_networks(spec.trusted_proxies, "spec.trustedProxies")
    yield from name_violations(spec.networks, "spec.networks")
    yield from validate_name(spec.removed, "spec.removed") if spec.removed else ()
    if len(spec.used_by) > USERS_MAX or any(len(project) > TEXT_LENGTH_MAX for project in spec.used_by):
        yield Violation("spec.usedBy", "the list is too long", f"list at most {USERS_MAX} projects")
    yield from name_violations([point.name for point in spec.entry_points], "spec.entryPoints")
    for index, entry in enumerate(spec.entry_points):
        yield from name_violations(entry.middlewares, f"spec.entryPoints[{index}].middlewares")
    for key, parts in (("entryPoints", spec.entry_points), ("middlewares", spec.middlewares)):
        if len({part.name for part in parts}) < len(parts):
            yield Violation(f"spec.{key}", "two entries have the same name", "remove one")
        if any(len(part.unsupported) > TEXT_LENGTH_MAX for part in parts):
            yield Violation(f"spec.{key}", "a text is too long", f"use at most {TEXT_LENGTH_MAX} characters")
    if len(spec.middlewares) > MIDDLEWARES_MAX:
        yield Violation("spec.middlewares", "there are too many", f"use at most {MIDDLEWARES_MAX}")
    for index, middleware in enumerate(spec.middlewares[:MIDDLEWARES_MAX]):
        yield from _middleware(middleware, f"spec.middlewares[{index}]")


def _middleware(middleware: ProxyMiddleware, at: str) -> Iterator[Violation]:
    """Validates a middleware by validating a route that has only this middleware."""
    yield from name_violations([middleware.name], f"{at}.name")
    yield from service_violations([middleware.defined_by] if middleware.defined_by else [], f"{at}.definedBy")
    route = IngressSpec(
        rules=(IngressRule(service="any"),),
        middlewares=middleware.steps,
        allow_from=middleware.allow_from,
        deny_from=middleware.deny_from,
        basic_auth=middleware.basic_auth,
        forward_auth=middleware.forward_auth,
        max_body_size_bytes=middleware.max_body_size_bytes,
        proxy=IngressProxy(TRAEFIK, routers=(IngressRouter(),)),
    )
    for violation in validate_ingress(Metadata("any", "any"), route):
        path = violation.path.removeprefix("spec").replace(".middlewares", ".steps")
        yield Violation(at + path, violation.message, violation.remedy)
