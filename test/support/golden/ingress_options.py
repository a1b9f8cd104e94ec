"""Ingresses that set every field of their options, also those that exclude each other."""

from __future__ import annotations

from typing import Final

from cloudless.resources.ingress import options
from cloudless.resources.ingress.authentication import IngressForwardAuth, IngressLogin
from cloudless.resources.ingress.model import IngressRule, IngressSpec

_HEADERS: Final = options.IngressHeaders(("Server",), {"B": "1", "A": "2"}, {"C": "3"}, https_only=True)
_CONDITION: Final = options.IngressCondition("header", "A", ("1",), "^a", negate=True)
_STEP: Final = options.IngressMiddleware(
    _HEADERS,
    _HEADERS,
    options.IngressRedirect("https", 8443, "/a", "/b", 303, permanent=True),
    options.IngressRewrite(("/a",), "/b", "/c", "/d", "/e"),
    options.IngressCors(("*",), ("^a",), ("PUT",), ("A",), ("B",), allow_credentials=True, max_age_ms=1000),
    options.IngressCompress(("text/css",)),
    options.IngressRateLimit(1, 2000, 3, "host"),
    options.IngressInFlightLimit(4, "client"),
    options.CREDENTIALS,
)
WITH_OPTIONS: Final = IngressSpec(
    (IngressRule("options.shop.example.org", service="web", protocol="https", when=(_CONDITION,), priority=1),),
    middlewares=(_STEP,),
    sticky_cookie=options.IngressStickyCookie("s", secure=True, http_only=True, same_site="lax", max_age_ms=1000),
    backend_tls=options.IngressBackendTls("web", "pem", insecure_skip_verify=True),
    deny_from=("192.0.2.1",),
    trusted_proxies=("10.0.0.0/8",),
)
WITH_LOGINS: Final = IngressSpec(
    (IngressRule("login.shop.example.org", service="web"),),
    forward_auth=IngressForwardAuth(
        "http://auth:80/", "nginx", ("A",), ("B",), ("c",), "/start", "GET", insecure_skip_verify=True
    ),
    login=IngressLogin(("a@example.org",), ("staff",)),
    console=True,
)
