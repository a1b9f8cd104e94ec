"""Applies the proxy configs of a namespace to a route that comes from a proxy's labels; see docs/proxy-labels.md.

The route table, the status, the certificates and the audience all use the result. In doubt, the route is closed.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol

from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.core.translated.compose_names import dns_label
from cloudless.exposure import layers
from cloudless.exposure.closed import (
    AMBIGUOUS,
    NO_ENTRY_POINT,
    NO_MIDDLEWARE,
    NO_PROXY_CONFIG,
    NOT_ENABLED,
    NOT_PUBLIC,
    REMOVED,
    UNSUPPORTED,
    Closed,
)
from cloudless.exposure.networks import ALL
from cloudless.resources.ingress.model import HTTP, HTTPS, NONE, PASSTHROUGH, IngressProblem, IngressSpec, IngressTls
from cloudless.resources.ingress.proxy import (
    ENABLE_LABEL,
    NO_PROXY,
    PRIVATE_LABEL,
    PROXY_LABEL,
    USUAL_ENTRY_POINTS,
    IngressProxy,
    IngressRouter,
    LabelledService,
)
from cloudless.resources.ingress.validation import validate_ingress
from cloudless.resources.proxyconfig import constraints
from cloudless.resources.proxyconfig.model import ProxyConfigSpec, ProxyEntryPoint, ProxyMiddleware
from cloudless.wording import listed

_DEPLOY: Final = "deploy the proxy's project in this namespace"
_WITHOUT: Final = f"to serve the route without a proxy's settings, add the label {PROXY_LABEL}={NO_PROXY}"
_USUAL: Final = tuple(
    ProxyEntryPoint(name, 443 if scheme == HTTPS else 80, public=True, as_default=name == "web")
    for name, scheme in USUAL_ENTRY_POINTS.items()
)


class Config(Protocol):
    """Describes a ProxyConfig, as a record, a document or a resource of the planner."""

    @property
    def metadata(self) -> Metadata: ...
    @property
    def spec(self) -> Any: ...


class Effective(NamedTuple):
    spec: IngressSpec  # without `proxy`; if it is closed, it admits nobody
    closed: IngressProblem | None = None
    config: str = ""  # the name of the ProxyConfig that applies


def effective(metadata: Metadata, spec: IngressSpec, configs: Iterable[Config]) -> Effective:
    """Returns the route's spec as its proxy serves it, or a closed one with the reason. `configs` are all those of the
    ingress's namespace; no other namespace has a say."""
    if spec.proxy is None:
        return Effective(spec)
    ordered, config = sorted(configs, key=lambda candidate: candidate.metadata.name), None
    try:
        config = chosen(metadata, spec.proxy, ordered)
        served = _Route(spec, spec.proxy, config, ordered).served()
        for violation in validate_ingress(replace(metadata, labels={}, annotations={}), served):
            raise Closed(UNSUPPORTED, f"with the middlewares of its proxy, {violation.message}", violation.remedy)
        return Effective(served, None, config.metadata.name if config else "")
    except Closed as why:
        shut = IngressSpec(spec.rules, spec.default_backend, (IngressTls(issuer=NONE),), deny_from=ALL)
        if why.reason != NOT_ENABLED:  # its certificate is still needed when it opens again
            shut = replace(shut, tls=spec.tls, share_hosts_with=spec.share_hosts_with)
        return Effective(shut, why.problem, config.metadata.name if config else "")


def chosen(metadata: Metadata, proxy: IngressProxy, configs: Sequence[Config]) -> Config | None:
    """Returns the config of the route's proxy, or None if it has none. Raises Closed."""
    if proxy.config == NO_PROXY:
        return None
    same = [config for config in configs if config.spec.program == proxy.program]
    live, project = [config for config in same if not config.spec.removed], metadata.labels.get(COMPOSE_PROJECT, "")
    if proxy.config:
        for config in (candidate for candidate in live if candidate.metadata.name == proxy.config):
            return config
        remedy = f"run `cloudlessctl compose up -d` in the project {proxy.config}"
        raise Closed(NO_PROXY_CONFIG, f"its proxy, that of project {proxy.config}, is not deployed", remedy)
    for config in (
        candidate for candidate in live if project and candidate.metadata.labels.get(COMPOSE_PROJECT) == project
    ):
        return config
    near = [config for config in live if {*config.spec.networks} & {*proxy.networks}]
    for config in (candidate for candidate in same if candidate.spec.removed not in ("", dns_label(project))):
        if project in config.spec.used_by or (not near and {*config.spec.networks} & {*proxy.networks}):
            remedy = f"deploy that project again; or, {_WITHOUT}"
            raise Closed(REMOVED, f"its proxy, that of project {config.spec.removed}, was removed", remedy)
    found = near or live
    if found[1:]:
        found = [
            config for config in found if not any(_refusal(config, service) for service in proxy.services)
        ] or found
    if found[1:]:
        named = {*proxy.routers[0].entry_points}
        found = [config for config in found if named & {entry.name for entry in config.spec.entry_points}] or found
    if found[1:]:
        what = f"the proxies of {listed([config.metadata.name for config in found])} could each serve it"
        raise Closed(AMBIGUOUS, what, f"name one, or {NO_PROXY}, in the label {PROXY_LABEL}")
    if not found and proxy.required:
        what = "its proxy is in a profile that is not enabled, and no other is deployed"
        raise Closed(NO_PROXY_CONFIG, what, f"enable that profile, or {_DEPLOY}; or, {_WITHOUT}")
    return found[0] if found else None


def _refusal(config: Config, service: LabelledService) -> Closed | None:
    """Returns why the proxy ignores the labels of a service, or None if it reads them."""
    spec, owner = config.spec, f"the proxy of project {config.metadata.name}"
    if spec.must_enable and ENABLE_LABEL not in map(str.lower, service.labels):
        what = f"{owner} has exposedByDefault=false, and the service {service.name} lacks {ENABLE_LABEL}"
        return Closed(NOT_ENABLED, what, f"to serve it, add the label {ENABLE_LABEL}=true")
    if spec.constraints and service.incomplete:
        what = f"the service {service.name} has too many or too long labels for the constraints of {owner}"
        return Closed(UNSUPPORTED, what, "shorten or remove some")
    try:
        if constraints.match(spec.constraints, service.labels):
            return None
    except constraints.Undecidable as error:
        return Closed(UNSUPPORTED, f"the constraints of {owner} cannot be evaluated: {error}", constraints.REMEDY)
    what = f"the constraints of {owner} exclude the service {service.name}"
    return Closed(NOT_ENABLED, what, f"to serve it, give it labels that match {spec.constraints[:200]}")


class _Route:
    def __init__(self, spec: IngressSpec, proxy: IngressProxy, config: Config | None, all_: Sequence[Config]) -> None:
        self._spec, self._proxy, self._config, self._all = spec, proxy, config, all_
        self._settings: ProxyConfigSpec = config.spec if config else ProxyConfigSpec(entry_points=_USUAL)
        self._owner = f"the proxy of project {config.metadata.name}" if config else ""
        opted_out = any(
            service.labels.get(PRIVATE_LABEL, "").strip().lower() == "false" for service in proxy.services[:1]
        )
        self._inherits_privacy = self._settings.private and not opted_out

    def served(self) -> IngressSpec:
        """Returns the route's spec with its proxy's entry points, middlewares and privacy applied. Raises Closed."""
        spec, (main, *twins) = replace(self._spec, proxy=None), self._proxy.routers
        for service in self._proxy.services:
            if self._config is not None and (refusal := _refusal(self._config, service)):
                raise refusal
        entries = self._entry_points(main)
        schemes = schemes_of(main, entries)
        for twin in twins:
            try:
                more = self._entry_points(twin)
            except Closed:
                continue  # only HTTPS remains
            entries, schemes = entries + more, schemes | (schemes_of(twin, more) & {HTTP})
        if any(rule.protocol == PASSTHROUGH for rule in spec.rules):
            return layers.made_private(spec) if self._inherits_privacy else spec
        first = [name for entry in entries if not entry.redirects for name in entry.middlewares]
        spec, https_only = layers.with_middlewares(spec, first, self._middleware)
        spec = layers.made_private(spec) if self._inherits_privacy else spec
        spec = replace(spec, trusted_proxies=spec.trusted_proxies or self._settings.trusted_proxies)
        if self._config is None and not https_only:
            return spec
        return layers.with_schemes(spec, schemes - {HTTP} if https_only else schemes)

    def _entry_points(self, router: IngressRouter) -> list[ProxyEntryPoint]:
        """Returns the entry points through which the router is served. Raises Closed if none is usable."""
        is_private = self._spec.private or self._inherits_privacy
        if not (found := entry_points_of(router, self._settings.entry_points)):
            if is_private and self._config is None:
                return [ProxyEntryPoint()]
            raise self._unknown(router)
        serving = [entry for entry in found if not entry.redirects] or found
        if not (usable := usable_among(serving, is_private=is_private)):
            what = f"the entry point {serving[0].name} of {self._owner} is not published on all addresses"
            remedy = f"for private devices, add the label {PRIVATE_LABEL}=true; for anyone, use a public entry point"
            raise Closed(NOT_PUBLIC, what, remedy)
        for entry in (candidate for candidate in usable if candidate.unsupported):
            raise Closed(UNSUPPORTED, f"the entry point {entry.name} of {self._owner} has {entry.unsupported}")
        return usable

    def _unknown(self, router: IngressRouter) -> Closed:
        """Returns the error for a router whose entry points no proxy defines."""
        named = f"the entry point {listed(router.entry_points)}" if router.entry_points else "a default entry point"
        if self._config is not None:
            known = listed([entry.name for entry in self._settings.entry_points])
            return Closed(NO_ENTRY_POINT, f"{self._owner} does not have {named}", f"use one of its own: {known}")
        remedy = (
            f"{_DEPLOY}; without one, add the label {PRIVATE_LABEL}=true for private devices, or use the entry point "
            "web or websecure, which is open to anyone"
        )
        return Closed(NO_ENTRY_POINT, f"no proxy of this namespace defines {named}, which may be private", remedy)

    def _middleware(self, name: str) -> ProxyMiddleware:
        """Finds a middleware by name, or raises Closed. Those in labels belong to all projects, those in files to
        one."""
        own = [middleware for middleware in self._settings.middlewares if middleware.name == name]
        others = [
            middleware
            for config in self._all
            if not config.spec.removed and "@" not in name
            for middleware in config.spec.middlewares
            if middleware.name == name
        ]
        found, refusals = [], []
        for middleware in own or others:
            refusal = _refusal(self._config, middleware.defined_by) if self._config and middleware.defined_by else None
            refusals += [refusal] if refusal else []
            found += [] if refusal else [middleware]
        if not found and refusals:
            why = refusals[0].problem
            raise Closed(NO_MIDDLEWARE, f"the middleware {name} does not count: {refusals[0].cause}", why.remedy)
        if not found:
            remedy = "deploy the project that defines it in this namespace, define it in your own labels, or remove it"
            raise Closed(NO_MIDDLEWARE, f"no project of this namespace defines the middleware {name}", remedy)
        if any(replace(middleware, defined_by=None) != replace(found[0], defined_by=None) for middleware in found):
            raise Closed(AMBIGUOUS, f"several projects define the middleware {name} differently", "rename one")
        if found[0].unsupported:
            raise Closed(UNSUPPORTED, f"the middleware {name} has {found[0].unsupported}")
        return found[0]


def entry_points_of(router: IngressRouter, defined: Sequence[ProxyEntryPoint]) -> list[ProxyEntryPoint]:
    """Returns the entry points that the router names, or else the defaults. As in Traefik, unknown ones are skipped."""
    return [
        entry for entry in defined if (entry.name in router.entry_points if router.entry_points else entry.as_default)
    ]


def usable_among(entries: Sequence[ProxyEntryPoint], *, is_private: bool) -> list[ProxyEntryPoint]:
    """Returns the entry points that the route may use, preferring those on an ingress node's ports 80 and 443."""
    allowed = [entry for entry in entries if entry.public or is_private]
    return [entry for entry in allowed if entry.port in (80, 443) or is_private] or allowed


def schemes_of(router: IngressRouter, entries: Iterable[ProxyEntryPoint]) -> set[str]:
    """Returns the schemes, HTTP or HTTPS, on which the entry points that do not redirect serve a router."""
    serving = (entry for entry in entries if not entry.redirects)
    return {HTTPS if router.tls or entry.tls or entry.port == 443 else HTTP for entry in serving}


def revived(configs: Iterable[Config]) -> Mapping[str, ProxyConfigSpec]:
    """Returns the settings of the removed proxy configs, by their former names."""
    return {
        config.spec.removed: replace(config.spec, removed="", used_by=()) for config in configs if config.spec.removed
    }
