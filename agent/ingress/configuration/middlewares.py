"""Writes the rules of a route's middlewares, in their order. Pure.

`txn.step` is the last step with rules for the response that the request has reached. An early answer, such as a
redirect, therefore passes only the steps before it.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Final

from cloudless.agent.ingress.configuration import limits
from cloudless.agent.ingress.configuration.paths import DOT_SEGMENT
from cloudless.agent.ingress.routes import Route
from cloudless.agent.ingress.syntax import (
    literal,
    matches,
    refuse_undecidable,
    substituted,
    text_acl,
    word,
)
from cloudless.resources.ingress import options, patterns

# Not text/event-stream, whose events would wait in the compressor.
_COMPRESSED: Final = (
    "text/html", "text/plain", "text/css", "text/javascript", "text/xml", "text/csv", "text/markdown", "text/calendar",
    "application/json", "application/javascript", "application/x-javascript", "application/xml", "application/wasm",
    "application/xhtml+xml", "application/rss+xml", "application/atom+xml", "application/manifest+json",
    "application/ld+json", "application/activity+json", "image/svg+xml", "font/ttf", "font/otf",
)  # fmt: skip
_TARGET_BYTES_MAX: Final = 16_000  # less than any buffer, at whose end HAProxy would cut the text
_TARGET: Final = "var(txn.target)"
_CHANGED: Final = f"{{ {_TARGET} -m found }}"
_ORIGIN: Final = "req.fhdr(origin,1)"


def lines(route: Route, checks: Mapping[str, Iterable[str]], ports: Mapping[str, int]) -> Iterator[str]:
    """Yields the rules of a route's middlewares. `checks` has the rules for each value of `check`, and `ports` the
    node's public ports by scheme."""
    steps = list(enumerate(route.middlewares))
    for number, step in steps:
        yield from checks[step.check] if step.check else _request(route, number, step, ports)
        if step.response_headers or step.cors:
            yield f"http-request set-var(txn.step) int({number})"
    for number, step in reversed(steps):
        reached = f"{{ var(txn.step) -m int ge {number} }}"
        if step.response_headers is not None:
            yield from _headers("http-after-response", step.response_headers, reached)
        if step.cors is not None:
            yield from _cors_response(step.cors, number, reached)
    if types := [media_type for _, step in steps if step.compress for media_type in step.compress.types or _COMPRESSED]:
        yield from ("filter compression", "compression algo gzip", "http-request set-var(txn.compress) bool(true)")
        yield from (f"compression type {word(media_type)}" for media_type in dict.fromkeys(types))


def _request(route: Route, number: int, step: options.IngressMiddleware, ports: Mapping[str, int]) -> Iterator[str]:
    """Yields the request rules of one middleware."""
    scope = f"{route.namespace}:{route.ingress}:{number}"
    if step.request_headers is not None:
        yield from _headers("http-request", step.request_headers, "TRUE")
    elif step.redirect is not None:
        yield from _redirect(step.redirect, ports)
    elif step.rewrite is not None:
        yield from _rewrite(step.rewrite)
    elif step.cors is not None:
        yield from _cors_request(step.cors, number)
    elif step.rate_limit is not None:
        yield from limits.rate(step.rate_limit, namespace=route.namespace, scope=scope)
    elif step.in_flight_limit is not None:
        yield from limits.in_flight(step.in_flight_limit, scope)


def _headers(rule: str, headers: options.IngressHeaders, condition: str) -> Iterator[str]:
    """Yields the rules that remove, set and add headers when the condition holds."""
    if headers.https_only:
        condition += " { var(txn.scheme) -m str https }"
    for name in headers.remove:
        yield f"{rule} del-header {word(name)} if {condition}"
    for action, values in (("set", headers.set), ("add", headers.add)):
        for name, value in sorted(values.items()):
            yield f"{rule} {action}-header {word(name)} {literal(value)} if {condition}"


def _redirect(redirect: options.IngressRedirect, ports: Mapping[str, int]) -> Iterator[str]:
    """Yields the rules that redirect to another scheme, by a regular expression, or to a fixed URL."""
    if scheme := redirect.scheme:
        usual = 443 if scheme == "https" else 80
        port = redirect.port or ports.get(scheme) or usual
        location = f"{scheme}://%[var(txn.host)]{'' if port == usual else f':{port}'}%[pathq]"
        condition = f"!{{ var(txn.scheme) -m str {scheme} }}"
    elif redirect.regex:
        yield "http-request set-var(txn.url) pathq"
        yield "http-request set-var(txn.url) req.fhdr(host),concat(,txn.url)"
        yield "http-request set-var(txn.url) var(txn.scheme),concat(://,txn.url)"
        yield from _substitute("var(txn.url)", patterns.parse(redirect.regex), redirect.to)
        location, condition = f"%[{_TARGET}]", f"{_CHANGED} !{{ {_TARGET},strcmp(txn.url) eq 0 }}"
    else:
        location, condition = literal(redirect.to), "TRUE"
    for_get, for_others = (301, 308) if redirect.permanent else (302, 307)
    if not redirect.status:
        yield f"http-request return status {for_get} hdr location {location} if {condition} {{ method GET }}"
    yield f"http-request return status {redirect.status or for_others} hdr location {location} if {condition}"


def _substitute(sample: str, pattern: patterns.Pattern, to: str) -> Iterator[str]:
    """Yields the rules that set `txn.target` to the replacement if the pattern matches."""
    yield refuse_undecidable(sample, pattern)
    yield f"http-request unset-{_TARGET}"
    result = substituted(sample, pattern.search, pattern.replacement(to))
    yield f"http-request set-{_TARGET} {result} if {matches(sample, pattern)}"
    yield f"http-request deny deny_status 400 if {{ {_TARGET} -m len gt {_TARGET_BYTES_MAX} }}"


def _rewrite(rewrite: options.IngressRewrite) -> Iterator[str]:
    """Yields the rules that rewrite the path, and one that refuses a result with a dot segment."""
    if rewrite.add_prefix:
        yield f"http-request set-path {literal(rewrite.add_prefix)}%[path]"
    elif rewrite.to and not rewrite.regex:
        yield "http-request set-header x-replaced-path %[path]"
        yield f"http-request set-path {literal(rewrite.to)}"
    else:
        if rewrite.strip_prefixes:
            yield from _strip_prefixes(rewrite.strip_prefixes)
        elif rewrite.strip_regex:
            yield from _strip_match(patterns.parse(rewrite.strip_regex, at_start=True))
        else:
            yield from _substitute("path", patterns.parse(rewrite.regex), rewrite.to)
            yield f"http-request set-header x-replaced-path %[path] if {_CHANGED}"
        yield f"http-request set-path /%[{_TARGET},regsub(^/,)] if {_CHANGED}"
    yield f"http-request deny deny_status 400 if {{ path {DOT_SEGMENT} }}"  # such as /app../x without /app


def _strip_prefixes(prefixes: Sequence[str]) -> Iterator[str]:
    """Yields the rules that put the path less its first matching prefix in a variable, noting the prefix."""
    yield f"http-request unset-{_TARGET}"
    for prefix in prefixes:
        first = f"!{_CHANGED} {{ path -m beg {word(prefix)} }}"
        yield f"http-request add-header x-forwarded-prefix {literal(prefix)} if {first}"
        yield f"http-request set-{_TARGET} path,regsub(^.{{{len(prefix)}}},) if {first}"


def _strip_match(pattern: patterns.Pattern) -> Iterator[str]:
    """Yields the rules that strip a matched path prefix, and pass it on in X-Forwarded-Prefix."""
    yield from _substitute("path", pattern, "")
    prefix = substituted("path", rf"{pattern.search}\K.*", "")
    yield f"http-request set-var(txn.prefix) {prefix} if {_CHANGED}"
    yield f"http-request add-header x-forwarded-prefix %[var(txn.prefix)] if {_CHANGED}"


def _cors_request(cors: options.IngressCors, number: int) -> Iterator[str]:
    """Yields the rules that note an allowed origin in a variable, and answer preflight requests."""
    allowed = f"var(txn.origin{number})"
    if "*" in cors.allow_origins:
        yield f"http-request set-{allowed} str(*)"
    else:
        yield from text_acl(f"origin{number}", _ORIGIN, cors.allow_origins)
        tests = [matches(_ORIGIN, patterns.parse(regex)) for regex in cors.allow_origin_regexes]
        for test in [f"origin{number}", *tests] if cors.allow_origins else tests:
            yield f"http-request set-{allowed} {_ORIGIN} if {test}"
    headers = {
        "access-control-allow-credentials": "true" if cors.allow_credentials else "",
        "access-control-allow-methods": ",".join(cors.allow_methods),
        "access-control-allow-headers": ",".join(cors.allow_headers),
        "access-control-max-age": str(cors.max_age_ms // 1000 or ""),
    }
    answer = " ".join(f"hdr {name} {literal(value)}" for name, value in headers.items() if value)
    preflight = f"METH_OPTIONS {{ {_ORIGIN} -m found }} {{ req.fhdr(access-control-request-method) -m found }}"
    # HAProxy leaves out a header whose value is empty.
    yield f"http-request return status 200 hdr access-control-allow-origin %[{allowed}] {answer} if {preflight}"


def _cors_response(cors: options.IngressCors, number: int, reached: str) -> Iterator[str]:
    """Yields the rules that add the CORS and Vary headers to a response."""
    allowed, rule = f"var(txn.origin{number})", "http-after-response set-header access-control"
    yield f"{rule}-allow-origin %[{allowed}] if {reached} {{ {allowed} -m found }}"
    if cors.allow_credentials:
        yield f"{rule}-allow-credentials true if {reached}"
    if cors.expose_headers:
        yield f"{rule}-expose-headers {literal(','.join(cors.expose_headers))} if {reached}"
    if "*" not in cors.allow_origins and (cors.allow_origins or cors.allow_origin_regexes):
        yield f"http-after-response add-header vary Origin if {reached} !{{ res.hdr(vary) -i -m str origin }}"
