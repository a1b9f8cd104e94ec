"""Defines forward authentication and the fabric's login. The classes mirror ingress_auth.proto."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from cloudless.core.fields import Declarations, Declared
from cloudless.core.quick import quick_frozen
from cloudless.core.violations import Violation

TRAEFIK: Final = "traefik"
NGINX: Final = "nginx"
CADDY: Final = "caddy"
OWN_HOST: Final = "$host"
CALLBACK_PATH: Final = "/.cloudless/callback"
LOGOUT_PATH: Final = "/.cloudless/logout"
HEADERS_MAX: Final = 64
NAMES_MAX: Final = 256
NAME_LENGTH_MAX: Final = 200
URL_LENGTH_MAX: Final = 2048

_METHODS: Final = ("GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS", "preserve")
_VARIABLES: Final = ("scheme", "host", "http_host", "request_uri", "escaped_request_uri")
_URL: Final = re.compile(
    r"(https?|\$scheme)://(\$(?:http_)?host|[\w-]{1,63}(?:\.[\w-]{1,63}){0,15})\.?(?::([1-9]\d{0,4}))?([/?][!\"$-~]*)?",
    re.ASCII,
)
_SIGN_IN_URL: Final = re.compile(r"((https?|\$scheme)://|/)[!-~]*")
_NAME: Final = re.compile(r"[\w.-]{1,128}\*?", re.ASCII)


@quick_frozen
class IngressForwardAuth:
    """Asks another service about each request."""

    url: str = ""
    style: str = ""
    response_headers: tuple[str, ...] = ()
    request_headers: tuple[str, ...] = ()
    cookies: tuple[str, ...] = ()
    sign_in_url: str = ""
    method: str = ""
    insecure_skip_verify: bool = False


@quick_frozen
class IngressLogin:
    """Requires a login as one of the fabric's users, or at its OpenID Connect provider."""

    users: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()


DOCS: Final[Declarations] = {
    IngressForwardAuth: {
        "url": (
            "The checker: http://SERVICE:PORT/PATH, http://SERVICE.NAMESPACE.svc:PORT/PATH, a URL that an ingress of "
            "the namespace serves, or a public HTTPS URL."
        ),
        "style": Declared(
            "The proxy that the checker expects: traefik (the default), nginx or caddy.",
            if_empty="the style is traefik",
        ),
        "response_headers": "Headers of a 2xx answer that replace those of the request. A final * matches any rest.",
        "request_headers": Declared(
            "Headers of the request that the checker gets; all when left out.", if_empty="the checker gets all headers"
        ),
        "cookies": Declared(
            "Cookies of a 2xx answer that the client gets. With the style nginx, all when left out.",
            if_empty="the style decides: nginx passes all cookies, and the others none",
        ),
        "sign_in_url": "Where a 401 answer sends the client. It may contain $scheme, $host and $escaped_request_uri.",
        "method": Declared(
            "Method of the check, or preserve for that of the request; GET when left out.", if_empty="the method is GET"
        ),
        "insecure_skip_verify": "Accepts any certificate of a service that speaks HTTPS.",
    },
    IngressLogin: {
        "users": (
            "Users that are admitted: user/ann for one of the fabric's own, and from its identity provider a name such "
            "as ada@example.org, or *@example.org for a whole domain. Without a provider, ann means user/ann."
        ),
        "groups": "Groups at the provider whose members are admitted.",
    },
}


class CheckerUrl(NamedTuple):
    tls: bool
    host: str  # a name in lower case, or OWN_HOST
    port: int
    authority: str
    target: str  # the path and query

    def service(self, namespace: str) -> tuple[str, str] | None:
        """Returns the namespace and name of the service that the host names, seen from `namespace`, or None."""
        name, *rest = self.host.split(".")
        if not rest:
            return None if name == OWN_HOST else (namespace, name)
        in_fabric = rest[1:] in (["svc"], ["svc", "cloudless"], ["svc", "cluster", "local"])
        return (rest[0], name) if in_fabric or (len(rest) == 1 and not self.tls) else None


def parse_url(url: str) -> CheckerUrl | None:
    """Splits a checker's URL into TLS, host, port, authority and target, or returns None if invalid."""
    found = _URL.fullmatch(url) if len(url) <= URL_LENGTH_MAX else None
    if found is None or int(found[3] or 0) >= 1 << 16:
        return None
    tls, host = found[1] != "http", found[2].lower()
    authority = host + (f":{found[3]}" if found[3] else "")
    port, target = int(found[3] or (443 if tls else 80)), "/" + (found[4] or "").removeprefix("/")
    return CheckerUrl(tls, OWN_HOST if host.startswith("$") else host, port, authority, target)


def url_problem(url: str) -> tuple[str, str] | None:
    """Returns the problem of a checker's URL and the remedy, or None. It omits the URL, which may hold a password."""
    remedy = "name a service, as in http://authelia:9091/api/authz/forward-auth"
    if (parsed := parse_url(url)) is None:
        return "the checker's address is not an HTTP URL with a host name, and without a user or a fragment", remedy
    if (last := parsed.host.rpartition(".")[2]).isdigit() or last == "localhost":
        return "a checker cannot be at an IP address or at localhost", remedy
    return _unknown_variable_problem(parsed.target)


def _unknown_variable_problem(text: str) -> tuple[str, str] | None:
    """Returns a message and a remedy for the first unknown `$variable` in the text, or None."""
    for name in re.findall(r"\$(\w*)", text):
        if name not in _VARIABLES:
            return f"${name[:40]} is not a known variable", f"use ${', $'.join(_VARIABLES)}, or %24 for a dollar sign"
    return None


def forward_auth_violations(auth: IngressForwardAuth) -> Iterator[Violation]:
    at = "spec.forwardAuth"
    if problem := url_problem(auth.url):
        yield Violation(f"{at}.url", *problem)
    if auth.style not in ("", TRAEFIK, NGINX, CADDY):
        yield Violation(f"{at}.style", f"{auth.style[:40]!r} is not a style", "use traefik, nginx or caddy")
    if auth.method not in ("", *_METHODS):
        yield Violation(f"{at}.method", f"{auth.method[:40]!r} is not a method", f"use one of {', '.join(_METHODS)}")
    if (url := auth.sign_in_url) and (len(url) > URL_LENGTH_MAX or not _SIGN_IN_URL.fullmatch(url)):
        yield Violation(f"{at}.signInUrl", f"{url[:80]!r} is not a URL", "start it with https:// or /")
    elif problem := _unknown_variable_problem(url):
        yield Violation(f"{at}.signInUrl", *problem)
    lists = {"responseHeaders": auth.response_headers, "requestHeaders": auth.request_headers, "cookies": auth.cookies}
    for key, names in lists.items():
        if len(names) > HEADERS_MAX:
            yield Violation(f"{at}.{key}", f"there are {len(names)} entries", f"use at most {HEADERS_MAX}")
        for index, name in enumerate(names[:HEADERS_MAX]):
            if not _NAME.fullmatch(name):
                remedy = "use letters, digits, -, _ and ., with an optional * at the end"
                yield Violation(f"{at}.{key}[{index}]", f"{name[:80]!r} is not a name", remedy)


def login_violations(login: IngressLogin) -> Iterator[Violation]:
    if not login.users and not login.groups:  # at many providers, anybody can have an account
        yield Violation("spec.login", "nobody is admitted", "list users or groups")
    for key, names in (("users", login.users), ("groups", login.groups)):
        if len(names) > NAMES_MAX:
            yield Violation(f"spec.login.{key}", f"there are {len(names)} entries", f"use at most {NAMES_MAX}")
        for index, name in enumerate(names[:NAMES_MAX]):
            plain = name.removeprefix("*@") if key == "users" else name
            if not 0 < len(plain) <= NAME_LENGTH_MAX or not plain.isprintable() or "*" in plain:
                remedy = f"use 1 to {NAME_LENGTH_MAX} printable characters; the only wildcard is *@DOMAIN for users"
                yield Violation(f"spec.login.{key}[{index}]", f"{name[:80]!r} is not a name", remedy)


def admits(login: IngressLogin, user: str, groups: Collection[str], *, by_email: bool) -> bool:
    """Returns whether the login admits the user, by name or by group.

    `by_email` means that `user` is a verified e-mail address. Only then do its domain and other capitalisations match.
    """
    names = {name.removeprefix("oidc/") for name in login.users}
    if (user in names and "*" not in user) or not set(login.groups).isdisjoint(groups):
        return True
    if not (by_email and user.isascii() and "@" in user):
        return False
    return not {name.lower() for name in names}.isdisjoint((user.lower(), f"*@{user.lower().rpartition('@')[2]}"))
