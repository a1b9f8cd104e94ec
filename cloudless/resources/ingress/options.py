"""Defines conditions, middlewares and other route options. The classes mirror ingress_options.proto."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Annotated, Final

from cloudless.core.fields import quantity
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since

ADDRESSES: Final = "addresses"
CREDENTIALS: Final = "credentials"


@quick_frozen
class IngressCondition:
    """Tests a request for something other than the rule's host and path."""

    type: str = ""
    name: str = ""
    values: tuple[str, ...] = ()
    regex: str = ""
    negate: bool = False


@quick_frozen
class IngressHeaders:
    """Changes headers, in the order of the fields."""

    remove: tuple[str, ...] = ()
    set: Mapping[str, str] = dataclasses.field(default_factory=dict)
    add: Mapping[str, str] = dataclasses.field(default_factory=dict)
    https_only: bool = False


@quick_frozen
class IngressRedirect:
    """Answers with another URL."""

    scheme: str = ""
    port: int = 0
    regex: str = ""
    to: str = ""
    status: int = 0
    permanent: bool = False


@quick_frozen
class IngressRewrite:
    """Changes the path in one way. The query stays."""

    strip_prefixes: tuple[str, ...] = ()
    strip_regex: str = ""
    add_prefix: str = ""
    regex: str = ""
    to: str = ""


@quick_frozen
class IngressCors:
    """Configures cross-origin resource sharing. The proxy answers preflight requests."""

    allow_origins: tuple[str, ...] = ()
    allow_origin_regexes: tuple[str, ...] = ()
    allow_methods: tuple[str, ...] = ()
    allow_headers: tuple[str, ...] = ()
    expose_headers: tuple[str, ...] = ()
    allow_credentials: bool = False
    max_age_ms: int = quantity("duration", key="maxAge")


@quick_frozen
class IngressCompress:
    """Compresses responses with gzip."""

    types: tuple[str, ...] = ()


@quick_frozen
class IngressRateLimit:
    """Limits requests with a token bucket on each ingress node. Requests over the limit get 429."""

    requests: int = 0
    period_ms: int = quantity("duration", key="period")
    burst: int = 0
    by: str = ""


@quick_frozen
class IngressInFlightLimit:
    """Limits the requests in progress on each ingress node. Further ones get 429."""

    requests: int = 0
    by: str = ""


@quick_frozen
class IngressMiddleware:
    """Is one step for a request; exactly one field is set. A response passes the same steps in reverse."""

    request_headers: IngressHeaders | None = None
    response_headers: IngressHeaders | None = None
    redirect: IngressRedirect | None = None
    rewrite: IngressRewrite | None = None
    cors: IngressCors | None = None
    compress: IngressCompress | None = None
    rate_limit: IngressRateLimit | None = None
    in_flight_limit: IngressInFlightLimit | None = None
    check: str = ""
    use: Annotated[str, Since(18)] = ""


@quick_frozen
class IngressStickyCookie:
    """Keeps a browser with one replica while that is ready."""

    name: str = ""
    secure: bool = False
    http_only: bool = False
    same_site: str = ""
    max_age_ms: int = quantity("duration", key="maxAge")


@quick_frozen
class IngressBackendTls:
    """Specifies how the proxy verifies replicas whose protocol is https."""

    server_name: str = ""
    ca: str = ""
    insecure_skip_verify: bool = False
