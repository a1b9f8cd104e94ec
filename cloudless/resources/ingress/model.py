"""Defines ingresses. Each class has the fields of its message in ingress.proto."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Annotated, Final

from cloudless.core.access.certificate import CertificateStatus
from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.spec import Metadata
from cloudless.core.syntax.quantity import parse_timeout
from cloudless.resources.ingress.authentication import IngressForwardAuth, IngressLogin
from cloudless.resources.ingress.backend_checks import IngressBackendChecks
from cloudless.resources.ingress.buckets import IngressBucket
from cloudless.resources.ingress.closed_ports import IngressClosedPort
from cloudless.resources.ingress.monitors import IngressMonitors
from cloudless.resources.ingress.options import (
    IngressBackendTls,
    IngressCondition,
    IngressMiddleware,
    IngressStickyCookie,
)
from cloudless.resources.ingress.proxy import IngressProxy

INGRESS_LABEL: Final = "ingress.cloudless.io/enabled"  # of the nodes that run the proxy; its value is "true"
EXACT: Final = "Exact"
PREFIX: Final = "Prefix"
STRING_PREFIX: Final = "StringPrefix"
HTTP: Final = "http"
H2C: Final = "h2c"
HTTPS: Final = "https"
PASSTHROUGH: Final = "passthrough"
PROTOCOLS: Final = (HTTP, H2C, HTTPS, PASSTHROUGH)
ACME: Final = "acme"
FABRIC: Final = "fabric"
SECRET: Final = "secret"  # noqa: S105
NONE: Final = "none"
TIMEOUT_MS_DEFAULT: Final = 60_000
TIMEOUT_MS_NONE: Final = parse_timeout("none")


@quick_frozen
class IngressRule:
    """Sends the requests for a host and a path to a service of the ingress's namespace."""

    host: str = ""
    path: str = ""
    path_type: str = ""
    service: str = ""
    port: str = quantity("port", key="port", default="")
    protocol: str = ""
    strip_prefix: str = ""
    when: Annotated[tuple[IngressCondition, ...], Since(17)] = ()
    priority: Annotated[int, Since(17)] = 0
    bucket: Annotated[IngressBucket | None, Since(17)] = None


@quick_frozen
class IngressBackend:
    """Names a port of a service of the ingress's namespace."""

    service: str = ""
    port: str = quantity("port", key="port", default="")
    protocol: str = ""


@quick_frozen
class IngressTls:
    """Specifies where the certificates of some hosts come from."""

    hosts: tuple[str, ...] = ()
    issuer: str = ""
    secret: str = ""


@quick_frozen
class IngressBasicAuth:
    secret: str = ""
    realm: str = ""


@quick_frozen
class IngressSpec:
    """Holds routes, and the options that apply to all of them."""

    rules: tuple[IngressRule, ...] = ()
    default_backend: IngressBackend | None = None
    tls: tuple[IngressTls, ...] = ()
    redirect_to_https: bool | None = None
    max_body_size_bytes: int = quantity("bytes", key="maxBodySize")
    timeout_ms: int = quantity("timeout", key="timeout")
    basic_auth: IngressBasicAuth | None = None
    allow_from: tuple[str, ...] = ()
    share_hosts_with: Annotated[tuple[str, ...], Since(17)] = ()
    middlewares: Annotated[tuple[IngressMiddleware, ...], Since(17)] = ()
    sticky_cookie: Annotated[IngressStickyCookie | None, Since(17)] = None
    backend_tls: Annotated[IngressBackendTls | None, Since(17)] = None
    deny_from: Annotated[tuple[str, ...], Since(17)] = ()
    trusted_proxies: Annotated[tuple[str, ...], Since(17)] = ()
    forward_auth: Annotated[IngressForwardAuth | None, Since(17)] = None
    login: Annotated[IngressLogin | None, Since(17)] = None
    console: Annotated[bool, Since(17)] = False
    private: Annotated[bool, Since(17)] = False
    monitors: Annotated[IngressMonitors | None, Since(18)] = None
    proxy: Annotated[IngressProxy | None, Since(18)] = None
    devices_from: Annotated[tuple[str, ...], Since(18)] = ()
    git_webhook: Annotated[bool, Since(18)] = False


@quick_frozen
class IngressProblem:
    reason: str = ""
    message: str = ""
    remedy: str = ""
    host: str = ""
    warning: bool = False


@quick_frozen
class IngressNodeStatus:
    node: str = ""
    serving: bool = False
    message: str = ""


@quick_frozen
class IngressStatus:
    """Reports where an ingress answers, or why it does not."""

    addresses: tuple[str, ...] = ()
    https_addresses: tuple[str, ...] = ()
    ready: bool = False
    problems: tuple[IngressProblem, ...] = ()
    certificates: tuple[CertificateStatus, ...] = ()
    nodes: tuple[IngressNodeStatus, ...] = ()
    audience: Annotated[str, Since(18)] = ""
    open_to: Annotated[str, Since(18)] = ""
    effective: Annotated[IngressSpec | None, Since(18)] = None
    proxy_config: Annotated[str, Since(18)] = ""


@quick_frozen
class Ingress:
    metadata: Metadata = Metadata()
    spec: IngressSpec = IngressSpec()
    revision: int = 0
    created_at_ms: int = 0
    updated_at_ms: int = 0
    status: IngressStatus | None = None  # computed when read
    own_names: Annotated[bool, Since(18)] = False  # a bare name in `login.users` is one of the fabric's own users
    exempts_known_monitors: Annotated[bool, Since(18)] = False  # the default of `spec.monitors.known`


@quick_frozen
class IngressNodeReport:
    """Holds an ingress node's report on its proxy."""

    table_revision: int = 0
    addresses: tuple[str, ...] = ()
    https_addresses: tuple[str, ...] = ()
    reason: str = ""  # why the proxy does not serve
    message: str = ""
    rejected: Mapping[str, str] = dataclasses.field(default_factory=dict)  # why, by id of a route or a certificate
    backends: Annotated[IngressBackendChecks | None, Since(18)] = None  # None: the agent does not probe
    closed: Annotated[tuple[IngressClosedPort, ...], Since(18)] = ()
