"""Traefik labels, and requests for them. In both, `%%` stands for the name of the case.

A label starts with its service. A request starts with the status that Traefik gives.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from cloudless.testing.network.translated_sites import AUTHORIZATION, HASH


class Case(NamedTuple):
    labels: list[str]
    requests: list[str]


def _router(name: str, more: str = "", *settings: str, on: str = "web") -> list[str]:
    return [f"{on}: http.routers.%%{name}.{each}" for each in (f"rule=Host(`%%.test`){more}", *settings)]


def _through(*middlewares: str) -> list[str]:
    """Routers for HTTP and HTTPS with a chain. Each middleware is `KIND SETTING | SETTING...`."""
    labels = [*_router("", "", "middlewares=%%"), *_router("s", "", "middlewares=%%@docker", "tls=true")]
    for number, (kind, _, settings) in enumerate(each.partition(" ") for each in middlewares):
        keys = [f"{kind}.{each}" if each else kind for each in settings.split(" | ")]
        labels += [f"web: http.middlewares.%%{number}.{key}" for key in keys]
    return [
        *labels,
        f"web: http.middlewares.%%.chain.middlewares={','.join(f'%%{n}' for n in range(len(middlewares)))}",
    ]


def _beside(more: str, *settings: str) -> list[str]:
    return [*_router(""), *_router("a", more, *settings, on="api")]


_PASSWORD: Final = f"basicauth users=al:{HASH}"
_ORIGIN: Final = "Origin: https://app.test"
_PREFLIGHT: Final = f"200 OPTIONS / | {_ORIGIN} | Access-Control-Request-Method: PUT"
_SECURE: Final = "https://%%.test"

CASES: Final = {
    "plain": Case(
        _router(""),
        [
            "200 /a?b=c%20d",
            "200 POST /",
            "200 /a%2Fb",
            "200 /?q=%C3%A9",
            "200 /a;b",
            "200 /a//b/../c",
            f"200 / | Big: {'x' * 8000}",
            "200 / | X-Forwarded-For: 192.0.2.1 | X-Forwarded-Proto: https | X-Real-Ip: 192.0.2.1",
            "404 http://other.test/",
        ],
    ),
    "headers": Case(
        _through(
            "headers stsSeconds=600 | stsIncludeSubdomains=true | stsPreload=true"
            " | frameDeny=true | browserXssFilter=true"
            " | contentTypeNosniff=true | referrerPolicy=same-origin"
            " | contentSecurityPolicy=default-src 'self'; img-src *"
            ' | permissionsPolicy=camera=("a") | customResponseHeaders.X-Powered-By= | customResponseHeaders.X-A=50% #b'
            " | customRequestHeaders.X-Set=yes | customRequestHeaders.X-Gone=",
        ),
        ["200 / | X-Set: no | X-Gone: x", f"200 {_SECURE}/"],
    ),
    "layers": Case(
        _through(
            "headers customResponseHeaders.X-A=outer | customRequestHeaders.X-B=outer"
            " | customRequestHeaders.Host=in.test",
            "headers customResponseHeaders.X-A=inner | customRequestHeaders.X-B=inner"
            " | stsSeconds=1 | forceSTSHeader=true"
            " | frameDeny=true | customFrameOptionsValue=SAMEORIGIN | customRequestHeaders.X-Forwarded-Proto=https",
        ),
        ["200 /"],
    ),
    "cors": Case(
        _through(
            "headers accessControlAllowOriginList=https://app.test"
            " | accessControlAllowMethods=GET,PUT | addVaryHeader=true"
            " | accessControlAllowHeaders=X-A,X-B | accessControlMaxAge=100 | accessControlAllowCredentials=true"
            r" | accessControlExposeHeaders=X-C | accessControlAllowOriginListRegex=^https://[a-z]+\.app\.test$",
        ),
        [_PREFLIGHT, f"200 / | {_ORIGIN}", "200 / | Origin: https://x.app.test", "200 / | Origin: https://no.test"],
    ),
    "cors-first": Case(
        _through("headers accessControlAllowOriginList=* | accessControlMaxAge=5", _PASSWORD),
        [_PREFLIGHT, f"401 / | {_ORIGIN}"],
    ),
    "moved": Case(
        _through(
            r"redirectregex regex=^https://(.*)/\.well-known/(?:card|cal)dav"
            " | replacement=https://${1}/dav/ | permanent=true",
            "redirectregex regex=/old/(.*) | replacement=/new/$1",
        ),
        [
            f"301 {_SECURE}/.well-known/caldav",
            f"308 POST {_SECURE}/.well-known/carddav",
            "200 /.well-known/caldav",
            "302 /old/a?b=c",
            "307 POST /old/",
        ],
    ),
    "noop": Case(
        [
            *_router("", "", "service=noop@internal", "middlewares=%%"),
            "web: http.middlewares.%%.redirectregex.regex=^http://[^/]+/(.*)",
            "web: http.middlewares.%%.redirectregex.replacement=https://www.test/$1",
        ],
        ["302 /a"],
    ),
    "blocked": Case(_beside(" && Path(`/metrics`)", "service=noop@internal"), ["418 /metrics", "200 /"]),
    "to-https": Case(_through("redirectscheme scheme=https"), ["302 /a?b", f"200 {_SECURE}/"]),
    "only-https": Case(_router("", "", "tls=true"), ["404 /", f"200 {_SECURE}/"]),
    "twins": Case(_beside("", "entrypoints=websecure", "tls=true"), ["200 /", f"200 {_SECURE}/"]),
    "strip": Case(_through("stripprefix prefixes=/a,/b/"), ["200 /a", "200 /a/x?y", "200 /ax", "200 /b/x", "200 /c"]),
    "mounted": Case(
        [*_beside(" && PathPrefix(`/api`)", "middlewares=%%"), "api: http.middlewares.%%.stripprefix.prefixes=/api"],
        ["200 /api", "200 /api/x?y", "200 /apis", "200 /x"],
    ),
    "prefixes": Case(
        _through("stripprefixregex regex=/v[0-9]+", "addprefix prefix=/app"), ["200 /v12/x?y", "200 /x/v1"]
    ),
    "replace": Case(_through("replacepath path=/fixed"), ["200 /a?b"]),
    "rewrite": Case(
        _through("replacepathregex regex=^/u/([^/]+)/(.*) | replacement=/$2/$1"), ["200 /u/a/b?c", "200 /x"]
    ),
    "password": Case(
        _through(_PASSWORD), ["401 /", f"200 / | {AUTHORIZATION}", "401 / | Authorization: Basic YWw6eA=="]
    ),
    "user": Case(
        _through(f"{_PASSWORD} | removeHeader=true | headerField=X-User | realm=Site"),
        ["401 /", f"200 / | {AUTHORIZATION} | X-User: root"],
    ),
    "allowed": Case(_through("ipallowlist sourcerange=10.0.0.0/8, 127.0.0.1"), ["200 /"]),
    "denied": Case(_through("ipwhitelist sourcerange=10.0.0.0/8", _PASSWORD), ["403 / | X-Forwarded-For: 10.0.0.1"]),
    "forward": Case(
        _through(
            "forwardauth address=http://checker:80/verify | authResponseHeaders=Remote-User,Remote-Asked,Remote-Groups",
            "stripprefix prefixes=/app",
        ),
        ["302 / | Remote-User: al", f"200 POST {_SECURE}/app/x?y | Cookie: session=1 | Remote-Groups: admins"],
    ),
    "body": Case(_through("buffering maxRequestBodyBytes=99"), ["413 POST /"]),
    "rate": Case(_through("ratelimit average=1 | period=24h | burst=2"), ["200 /1", "200 /2", "429 /3"]),
    "in-flight": Case(_through("inflightreq amount=5"), ["200 /"]),
    "compress": Case(_through("compress=true"), ["200 / | Accept-Encoding: gzip", "200 /"]),
    "sticky": Case(
        [
            *_router(""),
            *(
                f"web: http.services.%%.loadbalancer.sticky.cookie.{each}"
                for each in ("name=lb", "httpOnly=true", "sameSite=lax")
            ),
        ],
        ["200 /"],
    ),
    "https": Case([*_router("", on="tls"), "tls: http.services.%%.loadbalancer.server.scheme=https"], ["200 /"]),
    "passed": Case(
        ["tls: tcp.routers.%%.rule=HostSNI(`%%.test`)", "tls: tcp.routers.%%.tls.passthrough=true"], [f"200 {_SECURE}/"]
    ),
    "matchers": Case(
        _beside(r" && (Method(`POST`) || Header(`X-A`, `b`) || Query(`v`, `2`) || PathRegexp(`^/f/.*\.png$`))"),
        ["200 /", "200 POST /", "200 / | X-A: b", "200 / | X-A: c", "200 /?v=2", "200 /f/a.png", "200 /f/a.gif"],
    ),
    "negation": Case(
        _router("", " && !(PathPrefix(`/admin`) && !ClientIP(`10.0.0.0/8`))"),
        ["200 /", "404 /admin/x", "404 /%61dmin", "404 //admin", "404 /x/../admin"],
    ),
    "shadowed": Case(_beside(" && PathPrefix(`/api`)", "priority=1"), ["200 /api"]),
    "priority": Case(
        [*_router("", " && PathPrefix(`/long`)"), *_router("a", " && Method(`POST`)", "priority=99", on="api")],
        ["200 /long", "200 POST /long"],
    ),
    "wildcard": Case(
        [
            r"web: http.routers.%%.rule=HostRegexp(`^[a-z]+\.%%\.test$`)",
            "api: http.routers.%%a.rule=Host(`a.%%.test`) && Path(`/api`)",
        ],
        ["200 http://b.%%.test/api", "200 http://a.%%.test/", "200 http://a.%%.test/api", "404 http://1.%%.test/"],
    ),
}
