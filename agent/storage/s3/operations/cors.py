"""Configures a bucket's CORS rules, and applies them to preflight requests and other responses."""

import contextlib
from collections.abc import Iterable, Sequence
from typing import Final

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.access import AccessCache
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.exchange import Exchange
from cloudless.agent.storage.s3.operations import buckets
from cloudless.agent.storage.s3.request import Request
from cloudless.api.v1.bucket_pb2 import CorsRule
from cloudless.errors import CloudlessError

_METHODS: Final = ("GET", "HEAD", "PUT", "POST", "DELETE")
_RULES_MAX: Final = 100
_REQUESTED_HEADERS_MAX: Final = 100
_VARY: Final = {"Vary": "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"}
_LISTS: Final = {
    "AllowedOrigin": "origins",
    "AllowedMethod": "methods",
    "AllowedHeader": "headers",
    "ExposeHeader": "expose_headers",
}


async def get(call: Call) -> None:
    if not (rules := (await buckets.spec_of(call)).cors):
        raise S3Error("NoSuchCORSConfiguration", "the bucket has no CORS rules")
    fields = [
        {
            "ID": rule.id or None,
            **{element: list(getattr(rule, field)) for element, field in _LISTS.items()},
            "MaxAgeSeconds": rule.max_age_seconds or None,
        }
        for rule in rules
    ]
    await call.reply("CORSConfiguration", {"CORSRule": fields})


async def put(call: Call) -> None:
    await buckets.configure(call, "cors", await call.parse_body(parse_rules))
    await call.exchange.send()


async def delete(call: Call) -> None:
    await buckets.configure(call, "cors", [])
    await call.exchange.send(204)


def parse_rules(data: bytes) -> list[CorsRule]:
    """Parses and validates a CORSConfiguration document. Raises S3Error."""
    nodes = documents.parse(data, "CORSConfiguration", "CORSRule").nodes("CORSRule", "ID", "MaxAgeSeconds", *_LISTS)
    if not 1 <= len(nodes) <= _RULES_MAX:
        raise documents.malformed(f"it must have 1 to {_RULES_MAX} rules")
    rules = []
    for node in nodes:
        rule = CorsRule(id=node.text("ID", ""))
        for element, field in _LISTS.items():
            getattr(rule, field).extend(text.strip() for text in node.texts(element))
        if not rule.origins or not rule.methods:
            raise documents.malformed("a rule needs AllowedOrigin and AllowedMethod")
        if not set(rule.methods).issubset(_METHODS):
            raise S3Error("InvalidRequest", f"AllowedMethod must be one of {', '.join(_METHODS)}")
        if any(pattern.count("*") > 1 for pattern in (*rule.origins, *rule.headers)):
            raise S3Error("InvalidRequest", "AllowedOrigin and AllowedHeader may contain at most one *")
        if "MaxAgeSeconds" in node:
            if not 0 <= node.integer("MaxAgeSeconds") < 1 << 31:
                raise S3Error("InvalidArgument", "MaxAgeSeconds must be a non-negative 32-bit integer")
            rule.max_age_seconds = node.integer("MaxAgeSeconds")
        rules.append(rule)
    return rules


async def preflight(access: AccessCache, exchange: Exchange, request: Request) -> None:
    """Answers a preflight request. Browsers send preflights without credentials. A missing bucket is treated as a
    bucket without rules."""
    origin, method = request.headers.get("origin"), request.headers.get("access-control-request-method")
    names = request.headers.get("access-control-request-headers", "").lower().replace(",", " ").split()
    if not origin or not method or not request.bucket or len(names) > _REQUESTED_HEADERS_MAX:
        raise S3Error("InvalidRequest", "a preflight request needs a bucket, Origin and Access-Control-Request-Method")
    rules = await access.cors_rules(request.bucket, exchange.client)
    if not (headers := allowed(rules, origin=origin, method=method, names=names)):
        raise S3Error("AccessForbidden", "no CORS rule of the bucket allows this origin, method and headers", _VARY)
    await exchange.send(200, headers | _VARY)


async def add_headers(access: AccessCache, exchange: Exchange, request: Request) -> None:
    """Adds CORS headers to the response, even to an error, so that the page can read it."""
    exchange.headers |= _VARY
    if request.bucket:
        with contextlib.suppress(S3Error, CloudlessError):  # the request itself may still succeed
            rules = await access.cors_rules(request.bucket, exchange.client)
            exchange.headers |= allowed(rules, origin=request.headers["origin"], method=request.method, names=())


def vary(exchange: Exchange, rules: Sequence[CorsRule]) -> None:
    """Adds the Vary header if there are rules. Otherwise a browser would answer a script's request from the cached
    response to an <img>, which has no Origin."""
    if rules:
        exchange.headers |= _VARY


def allowed(rules: Iterable[CorsRule], *, origin: str, method: str, names: Sequence[str]) -> dict[str, str]:
    """Returns the response headers of the first rule that allows the request; empty if none does."""
    for rule in rules:
        if method not in rule.methods or not _any_matches(rule.origins, origin):
            continue
        if all(_any_matches(map(str.lower, rule.headers), name) for name in names):
            everyone = "*" in rule.origins
            headers = {
                "Access-Control-Allow-Origin": "*" if everyone else origin,
                "Access-Control-Allow-Credentials": "" if everyone else "true",
                "Access-Control-Allow-Methods": ", ".join(rule.methods),
                "Access-Control-Allow-Headers": ", ".join(names),
                "Access-Control-Expose-Headers": ", ".join(rule.expose_headers),
                "Access-Control-Max-Age": str(rule.max_age_seconds or ""),
            }
            return {name: value for name, value in headers.items() if value and value.isprintable()}
    return {}


def _any_matches(patterns: Iterable[str], text: str) -> bool:
    for pattern in patterns:
        head, star, tail = pattern.partition("*")
        if text == pattern or (star and text.startswith(head) and text[len(head) :].endswith(tail)):
            return True
    return False
