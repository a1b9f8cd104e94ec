"""Validates `options`. Ingress nodes do so too, before any of this text reaches the proxy."""

from __future__ import annotations

import dataclasses
import re
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple, Protocol

from cloudless.core.syntax.host_names import parse_network
from cloudless.core.violations import Violation
from cloudless.resources.ingress import options, patterns

STEPS_MAX: Final = 32
CONDITIONS_MAX: Final = 16
ENTRIES_MAX: Final = 64
NETWORKS_MAX: Final = 256
REGEXES_MAX: Final = 32
HEADER_BYTES_MAX: Final = 8192  # that the steps add to a request, or to a response
_CA_BYTES_MAX: Final = 32 * 1024
_REQUESTS_MAX: Final = 10**9
_DAY_MS: Final = 86_400_000
_AGE_MS_MAX: Final = 3650 * _DAY_MS
_FRAMING: Final = frozenset({"content-length", "transfer-encoding"})


class _Form(NamedTuple):
    pattern: str
    noun: str
    remedy: str


_TOKEN: Final = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"  # noqa: S105
_NAME: Final = _Form(_TOKEN, "a name", "use up to 128 letters, digits and _.-")
_TEXT: Final = _Form(r"[^\x00-\x08\n-\x1f\x7f]{0,8192}", "one line of text", "use up to 8192 printable characters")
_WORD: Final = _Form(r"[!-~]{1,512}", "one word", "use up to 512 ASCII characters, without spaces")
_URL: Final = _Form(r"[!-~]{1,2048}", "a URL", "give up to 2048 ASCII characters, and write a space as %20")
_PATH: Final = _Form(r'/[!"$->@-~]{0,511}', "a path", "start it with /, and leave out spaces and the query")
_PATH_PART: Final = _Form(r'[!"$->@-~]{0,512}', "a part of a path", "leave out spaces and the query")
_SCHEME: Final = _Form("https?", "a scheme", "use http or https")
_KEY: Final = _Form(f"|client|host|header:{_TOKEN}", "something to count by", "use client, host or header:NAME")
_CHECK: Final = _Form("|addresses|credentials", "a check", "use addresses or credentials")
_SAME_SITE: Final = _Form("|none|lax|strict", "a SameSite value", "use none, lax or strict")
_TYPE: Final = _Form(
    "method|header|query|path|host|client|scheme", "a type", "use method, header, query, path, host, client or scheme"
)
_SERVER_NAME: Final = _Form("[A-Za-z0-9_.-]{0,253}", "a host name", "write a name such as app.example.org")
_CERTIFICATES: Final = r"\s*(-----BEGIN CERTIFICATE-----\s[A-Za-z0-9+/=\s]+-----END CERTIFICATE-----\s*)*"


class Options(Protocol):
    @property
    def middlewares(self) -> Sequence[options.IngressMiddleware]: ...
    @property
    def sticky_cookie(self) -> options.IngressStickyCookie | None: ...
    @property
    def backend_tls(self) -> options.IngressBackendTls | None: ...
    @property
    def deny_from(self) -> Sequence[str]: ...
    @property
    def trusted_proxies(self) -> Sequence[str]: ...


def validate_options(spec: Options) -> Iterator[Violation]:
    yield from _validate_middlewares(spec.middlewares, "spec.middlewares")
    yield from validate_networks(spec.deny_from, "spec.denyFrom")
    yield from validate_networks(spec.trusted_proxies, "spec.trustedProxies")
    if (cookie := spec.sticky_cookie) is not None:
        yield from _validate_texts(_NAME, "spec.stickyCookie.name", *filter(None, [cookie.name]))
        yield from _validate_texts(_SAME_SITE, "spec.stickyCookie.sameSite", cookie.same_site)
        yield from _validate_duration(cookie.max_age_ms, _AGE_MS_MAX, "spec.stickyCookie.maxAge")
    if (tls := spec.backend_tls) is not None:
        yield from _validate_texts(_SERVER_NAME, "spec.backendTls.serverName", tls.server_name)
        if len(tls.ca) > _CA_BYTES_MAX or not re.fullmatch(_CERTIFICATES, tls.ca, re.ASCII):
            yield Violation("spec.backendTls.ca", "this is not a list of certificates", "give up to 32 KiB of PEM")
        if tls.ca and tls.insecure_skip_verify:
            yield Violation("spec.backendTls", "with insecureSkipVerify, the CA would not be used", "remove one")


def validate_networks(networks: Sequence[str], at: str) -> Iterator[Violation]:
    yield from _validate_count(len(networks), NETWORKS_MAX, at)
    for index, text in enumerate(networks[:NETWORKS_MAX]):
        if "%" in text or parse_network(text) is None:
            what = f"{text[:60]!r} is not an address or a network"
            yield Violation(f"{at}[{index}]", what, "write it as 192.0.2.7 or 192.0.2.0/24")


def validate_conditions(conditions: Sequence[options.IngressCondition], at: str) -> Iterator[Violation]:
    yield from _validate_count(len(conditions), CONDITIONS_MAX, at)
    for index, condition in enumerate(conditions[:CONDITIONS_MAX]):
        yield from _validate_condition(condition, f"{at}[{index}]")


def _validate_condition(test: options.IngressCondition, at: str) -> Iterator[Violation]:
    yield from _validate_texts(_TYPE, f"{at}.type", test.type)
    if test.type in ("header", "query"):
        yield from _validate_texts(_NAME, f"{at}.name", test.name)
    elif test.name or not (test.values or test.regex):
        yield Violation(at, "only a header or a query parameter is tested by name", "give values or a regex instead")
    if test.regex and (test.values or test.type in ("client", "scheme")):
        yield Violation(f"{at}.regex", "a regex cannot go with values, a client or a scheme", "use only values")
    yield from _validate_regex(test.regex, f"{at}.regex")
    if test.type == "client":
        yield from validate_networks(test.values, f"{at}.values")
    else:
        yield from _validate_texts(
            {"scheme": _SCHEME, "path": _PATH}.get(test.type, _TEXT), f"{at}.values", *test.values
        )


def _validate_middlewares(steps: Sequence[options.IngressMiddleware], at: str) -> Iterator[Violation]:
    regexes = sum(len(regexes_in(step)) for step in steps)
    if excess := [
        *_validate_count(len(steps), STEPS_MAX, at),
        *_validate_count(regexes, REGEXES_MAX, at, "regular expressions"),
    ]:
        yield from excess
        return
    for index, step in enumerate(steps):
        yield from _validate_step(step, f"{at}[{index}]")
    yield from _validate_count(sum(step.in_flight_limit is not None for step in steps), 1, at, "in-flight limits")
    for check in (options.ADDRESSES, options.CREDENTIALS):
        yield from _validate_count(sum(step.check == check for step in steps), 1, at, f"checks of {check}")
    for changes in ([step.request_headers for step in steps], [step.response_headers for step in steps]):
        added = [pair for headers in changes if headers for pair in (*headers.set.items(), *headers.add.items())]
        size = sum(len(f"{name}: {value}\r\n".encode(errors="replace")) for name, value in added)
        yield from _validate_count(size, HEADER_BYTES_MAX, at, "bytes of headers")


def regexes_in(step: options.IngressMiddleware) -> list[str]:
    """Returns the non-empty regular expressions of a middleware's CORS, rewrite and redirect settings."""
    found = [*step.cors.allow_origin_regexes] if step.cors else []
    found += [step.rewrite.regex, step.rewrite.strip_regex] if step.rewrite else []
    found += [step.redirect.regex] if step.redirect else []
    return list(filter(None, found))


def _validate_step(step: options.IngressMiddleware, at: str) -> Iterator[Violation]:
    if sum(bool(getattr(step, field.name)) for field in dataclasses.fields(step)) != 1:
        yield Violation(at, "a middleware must do exactly one thing", "give each its own entry in the list")
    yield from _validate_texts(_WORD, f"{at}.use", *filter(None, [step.use]))
    yield from _validate_texts(_CHECK, f"{at}.check", step.check)
    if step.request_headers is not None:
        yield from _validate_headers(step.request_headers, f"{at}.requestHeaders")
    if step.response_headers is not None:
        yield from _validate_headers(step.response_headers, f"{at}.responseHeaders")
    if step.redirect is not None:
        yield from _validate_redirect(step.redirect, f"{at}.redirect")
    if step.rewrite is not None:
        yield from _validate_rewrite(step.rewrite, f"{at}.rewrite")
    if step.cors is not None:
        yield from _validate_cors(step.cors, f"{at}.cors")
    if step.compress is not None:
        yield from _validate_texts(_WORD, f"{at}.compress.types", *step.compress.types)
    for key, limit in (("rateLimit", step.rate_limit), ("inFlightLimit", step.in_flight_limit)):
        if limit is not None:
            yield from _validate_number(limit.requests, range(1, _REQUESTS_MAX + 1), f"{at}.{key}.requests")
            yield from _validate_texts(_KEY, f"{at}.{key}.by", limit.by)
    if step.rate_limit is not None:
        yield from _validate_number(step.rate_limit.burst, range(_REQUESTS_MAX + 1), f"{at}.rateLimit.burst")
        yield from _validate_duration(step.rate_limit.period_ms, _DAY_MS, f"{at}.rateLimit.period")


def _validate_headers(headers: options.IngressHeaders, at: str) -> Iterator[Violation]:
    names = (*headers.remove, *headers.set, *headers.add)
    yield from _validate_texts(_NAME, at, *names)
    for name, value in (*headers.set.items(), *headers.add.items()):
        if not re.fullmatch(_TEXT.pattern, value):  # not quoted, as it may be a credential
            yield Violation(at, f"the value of {name[:60]!r} is not {_TEXT.noun}", _TEXT.remedy)
    for name in sorted(_FRAMING.intersection(map(str.lower, names))):
        yield Violation(at, f"{name} delimits the body, so it cannot be changed", "leave it out")


def _validate_redirect(redirect: options.IngressRedirect, at: str) -> Iterator[Violation]:
    if redirect.scheme or redirect.port:
        yield from _validate_texts(_SCHEME, f"{at}.scheme", redirect.scheme)
        yield from _validate_number(redirect.port, range(1 << 16), f"{at}.port")
        if redirect.to or redirect.regex:
            yield Violation(at, "a redirect has both a scheme and a URL", "use two middlewares")
    else:
        yield from _validate_texts(_URL, f"{at}.to", redirect.to)
        yield from _validate_regex(redirect.regex, f"{at}.regex", to=redirect.to)
    if redirect.status not in (0, 301, 302, 303, 307, 308):
        yield Violation(f"{at}.status", f"{redirect.status} is not a redirect", "use 301, 302, 303, 307 or 308")
    elif redirect.status and redirect.permanent:
        yield Violation(at, "a redirect has both status and permanent", "remove one")


def _validate_rewrite(rewrite: options.IngressRewrite, at: str) -> Iterator[Violation]:
    ways = (rewrite.strip_prefixes, rewrite.strip_regex, rewrite.add_prefix, rewrite.regex or rewrite.to)
    if sum(map(bool, ways)) != 1:
        yield Violation(at, "a rewrite must do exactly one thing", "use stripPrefixes, stripRegex, addPrefix or to")
    yield from _validate_texts(_PATH, f"{at}.stripPrefixes", *rewrite.strip_prefixes)
    yield from _validate_texts(_PATH, f"{at}.addPrefix", rewrite.add_prefix or "/")
    yield from _validate_texts(_PATH_PART if rewrite.regex else _PATH, f"{at}.to", rewrite.to or "/")
    yield from _validate_regex(rewrite.strip_regex, f"{at}.stripRegex")
    yield from _validate_regex(rewrite.regex, f"{at}.regex", to=rewrite.to)


def _validate_cors(cors: options.IngressCors, at: str) -> Iterator[Violation]:
    yield from _validate_texts(_WORD, f"{at}.allowOrigins", *cors.allow_origins)
    yield from _validate_texts(_WORD, f"{at}.allowOriginRegexes", *cors.allow_origin_regexes)
    yield from _validate_texts(_WORD, f"{at}.allowMethods", *cors.allow_methods)
    yield from _validate_texts(_WORD, f"{at}.allowHeaders", *cors.allow_headers)
    yield from _validate_texts(_WORD, f"{at}.exposeHeaders", *cors.expose_headers)
    yield from _validate_duration(cors.max_age_ms, _AGE_MS_MAX, f"{at}.maxAge")
    for index, regex in enumerate(cors.allow_origin_regexes[:REGEXES_MAX]):
        yield from _validate_regex(regex, f"{at}.allowOriginRegexes[{index}]")


def _validate_regex(text: str, at: str, *, to: str = "") -> Iterator[Violation]:
    """Yields a violation if the expression, or the replacement `to`, cannot be translated."""
    try:
        patterns.parse(text).replacement(to[:2048])
    except ValueError as error:
        remedy = "use RE2's syntax, which has no look-around and no back-references"
        yield Violation(at, f"the regular expression cannot be used: {error}", remedy)


def _validate_texts(form: _Form, at: str, *texts: str) -> Iterator[Violation]:
    """Yields violations for too many texts, and for each text that does not match the form."""
    yield from _validate_count(len(texts), ENTRIES_MAX, at)
    for text in texts[:ENTRIES_MAX]:
        if not re.fullmatch(form.pattern, text):
            yield Violation(at, f"{text[:60]!r} is not {form.noun}", form.remedy)


def _validate_count(count: int, limit: int, at: str, what: str = "entries") -> Iterator[Violation]:
    if count > limit:
        yield Violation(at, f"there are {count} {what}", f"use at most {limit}")


def _validate_number(value: int, allowed: range, at: str) -> Iterator[Violation]:
    if value not in allowed:
        yield Violation(at, f"{value} is out of range", f"use a number from 1 to {allowed[-1]}")


def _validate_duration(value_ms: int, limit_ms: int, at: str) -> Iterator[Violation]:
    if not 0 <= value_ms <= limit_ms:
        yield Violation(at, "the time is out of range", f"use at most {limit_ms // 3_600_000}h")
