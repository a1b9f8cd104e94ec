"""Reads the annotations of ingress-nginx that become middlewares, forward authentication and backend options."""

from __future__ import annotations

import re
from typing import Final

from cloudless.manifest.foreign.kubernetes_values import is_off, is_on
from cloudless.manifest.foreign.reading import Reader
from cloudless.manifest.foreign.route_effects import (
    PROTECT,
    UNPROTECTED,
    Effects,
    Refused,
    listed,
    number,
    seconds,
    stated,
)
from cloudless.resources.ingress.options import CREDENTIALS

NGINX: Final = ("nginx.ingress.kubernetes.io", "ingress.kubernetes.io")
_CORS_METHODS: Final = "GET, PUT, POST, DELETE, PATCH, OPTIONS"
_CORS_HEADERS: Final = (
    "DNT,Keep-Alive,User-Agent,X-Requested-With,If-Modified-Since,Cache-Control,Content-Type,Range,Authorization"
)
_SENT_ANYWAY: Final = re.compile(
    r"proxy_set_header\s+(x-forwarded-(host|method|proto|for)|x-real-ip|upgrade|connection)\s+(\$\w+|\"?upgrade\"?);"
    r"|proxy_http_version\s+1\.1;|#.*|",
    re.IGNORECASE,
)
_HEADER_LINES: Final = (
    ("responseHeaders", re.compile(r'more_set_headers\s+"([\w-]+):([^"$\\]*)";')),
    ("responseHeaders", re.compile(r'more_clear_headers\s+"?([\w-]+)"?();')),
    ("responseHeaders", re.compile(r'add_header\s+([\w-]+)\s+("[^"$\\]+"|[\w.=-]+)(?:\s+always)?;')),
    ("requestHeaders", re.compile(r'proxy_set_header\s+([\w-]+)\s+("[^"$\\]*"|[\w.=-]+);')),
)


class _Taker:
    """Takes annotations by their names, without the domain."""

    def __init__(self, source: Reader) -> None:
        self._source = source
        self.last = ""  # the key that was taken last

    def __call__(self, name: str, default: str = "") -> str:
        """Consumes the named nginx annotation and returns its stripped value, or else the default."""
        for key in (f"{domain}/{name}" for domain in NGINX):
            if key in self._source:
                self.last = key
                return self._source.word(key).strip()
        return default

    def has(self, name: str) -> bool:
        return any(f"{domain}/{name}" in self._source for domain in NGINX)

    def ignore(self) -> None:
        self._source.warn(self.last, "ignored: the routes are served without it")


def take_effects(source: Reader) -> Effects:
    """Takes the annotations and returns their effects, in the order of nginx's phases: a redirect or a preflight
    request needs no credentials."""
    effects, take = Effects(), _Taker(source)
    for read in (_snippet, _cors, _redirects, _limits, _authentication, _upstream):
        try:
            read(take, effects)
        except Refused as error:
            source.refuse(take.last, *error.args)
    return effects


def _statements(snippet: str) -> list[str]:
    """Returns the lines of a snippet, without comments, blank lines and directives that the proxy satisfies anyway."""
    return [line for line in map(str.strip, snippet.splitlines()) if not _SENT_ANYWAY.fullmatch(line)]


def _snippet(take: _Taker, effects: Effects) -> None:
    """Converts a configuration-snippet that only sets fixed headers. Raises Refused for any other."""
    headers: dict[str, dict[str, str]] = {}
    for line in _statements(take("configuration-snippet")):
        for kind, pattern in _HEADER_LINES:
            if found := pattern.fullmatch(line):
                headers.setdefault(kind, {})[found[1]] = found[2].strip('" ')
                break
        else:
            raise Refused(f"the snippet does more than set fixed headers: {UNPROTECTED}", PROTECT)
    for kind, values in headers.items():
        effects.set_headers(kind, values)


def _cors(take: _Taker, effects: Effects) -> None:
    """Adds CORS with ingress-nginx's defaults to the effects, if `enable-cors` is on."""
    if not is_on(take("enable-cors")):
        return
    origins = listed(take("cors-allow-origin")) or ("*",)
    patterns = [re.escape(origin).replace(r"\*", "[A-Za-z0-9-]+") for origin in origins if "*." in origin]
    effects.add(
        "cors",
        allowOrigins=[origin for origin in origins if "*." not in origin],
        allowOriginRegexes=[f"^{pattern}$" for pattern in patterns],
        allowMethods=listed(take("cors-allow-methods", _CORS_METHODS)),
        allowHeaders=listed(take("cors-allow-headers", _CORS_HEADERS)),
        exposeHeaders=listed(take("cors-expose-headers")),
        # nginx answers every origin with *, for which browsers do not accept credentials.
        allowCredentials=not is_off(take("cors-allow-credentials", "true")) and "*" not in origins,
        maxAge=seconds(take("cors-max-age", "1728000")),
    )


def _redirects(take: _Taker, effects: Effects) -> None:
    """Adds the `app-root`, temporal and permanent redirects; refuses variables but `$request_uri`."""
    if root := take("app-root"):
        effects.add("redirect", regex=r"^(https?://[^/]+)/(\?.*)?$", to="${1}" + root, status=302)
    for name, status in (("temporal-redirect", 302), ("permanent-redirect", 301)):
        if to := take(name):
            if "$" in to.replace("$request_uri", ""):
                raise Refused("a redirect can use no variable but $request_uri", "write the rest of the URL as text")
            to, code = to.replace("$request_uri", "${1}"), number(take(f"{name}-code"), status)
            effects.add("redirect", regex="^https?://[^/]+(.*)", to=to, status=code)


def _limits(take: _Taker, effects: Effects) -> None:
    """Converts the rate limits, the connection limit and the deny list."""
    multiplier = number(take("limit-burst-multiplier"), 5)
    for name, period in (("limit-rps", "1s"), ("limit-rpm", "1m")):
        if requests := number(take(name)):
            effects.add("rateLimit", requests=requests, period=period, burst=requests * multiplier + 1)
    if requests := number(take("limit-connections")):
        effects.add("inFlightLimit", requests=requests)
    effects.options |= stated(denyFrom=listed(take("denylist-source-range")))


def _authentication(take: _Taker, effects: Effects) -> None:
    """Notes a credential check for `auth-type`, and adds a checker for `auth-url`; refuses snippets."""
    if take.has("auth-type"):
        effects.check(CREDENTIALS)
    if not take.has("auth-url"):
        return
    url = take("auth-url")
    if _statements(take("auth-snippet")):
        raise Refused(UNPROTECTED, "remove it; the checker gets the original URL and method anyway")
    sign_in, parameter = take("auth-signin"), take("auth-signin-redirect-param")
    if sign_in and parameter and f"{parameter}=" not in sign_in:
        sign_in += f"{'&' if '?' in sign_in else '?'}{parameter}=$scheme://$http_host$escaped_request_uri"
    copied = listed(take("auth-response-headers"))
    effects.ask_checker(url=url, style="nginx", responseHeaders=copied, method=take("auth-method"), signInUrl=sign_in)


def _upstream(take: _Taker, effects: Effects) -> None:
    """Converts the annotations for the Host and X-Forwarded-Prefix headers, and for sticky cookies."""
    for name, header in (("upstream-vhost", "Host"), ("x-forwarded-prefix", "X-Forwarded-Prefix")):
        if "$" in (value := take(name)):
            take.ignore()
        elif value:
            effects.set_headers("requestHeaders", {header: value})
    if take("affinity") == "cookie":
        ages = [take("session-cookie-max-age"), take("session-cookie-expires")]
        effects.options["stickyCookie"] = stated(
            name=take("session-cookie-name", "INGRESSCOOKIE"),
            httpOnly=True,
            secure=is_on(take("session-cookie-secure")),
            sameSite=take("session-cookie-samesite").lower(),
            maxAge=seconds(ages[0] or ages[1]),
        )
