"""Parses the bucket, key, query and headers of a request, in both addressing styles."""

import re
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import UTC
from email.utils import parsedate_to_datetime
from typing import Final
from urllib.parse import unquote_to_bytes

from cloudless.agent.storage.s3.errors import S3Error

KEY_BYTES_MAX: Final = 1024
_BUCKET_BYTES_MAX: Final = 255
_PARAMETERS_MAX: Final = 100
_NUMBER: Final = re.compile(r"[0-9]{1,18}")


@dataclass(slots=True)
class Request:
    method: str
    raw_path: str  # as sent: `a//../b` is a key, not a path
    query: dict[str, str]  # decoded
    headers: dict[str, str]  # by lower-case name, repeats joined by commas; may contain surrogate escapes
    bucket: str
    key: str
    virtual_hosted: bool
    repeats: tuple[tuple[str, str], ...] = ()  # the further values of parameters in `query`


def parse_request(method: str, target: str, fields: Iterable[tuple[str, str]], domains: Iterable[str]) -> Request:
    """Parses an HTTP request. `domains` are the base domains of virtual-hosted buckets. Raises S3Error."""
    headers: dict[str, str] = {}
    for name, value in fields:
        name, value = name.lower(), value.strip(" \t")
        headers[name] = f"{headers[name]},{value}" if name in headers else value
    raw_path, _, raw_query = target.partition("?")
    if not raw_path.startswith("/"):
        raise S3Error("InvalidURI", "the path must start with /")
    path = decode(raw_path[1:])
    if hosted := _bucket_of_host(headers.get("host", ""), domains):
        bucket, key = hosted, path
    else:
        bucket, _, key = path.partition("/")
    if path and not bucket:
        raise S3Error("InvalidURI", "the path must start with the name of a bucket")
    check_names(bucket=bucket, key=key)
    query, repeats = _split_query(raw_query)
    return Request(method, raw_path, query, headers, bucket, key, bool(hosted), repeats)


def check_names(*, bucket: str, key: str) -> None:
    """Raises if the bucket's name is too long or not ASCII, or the key is too long."""
    if len(bucket) > _BUCKET_BYTES_MAX or not bucket.isascii():
        raise S3Error("InvalidBucketName", "a bucket name has 3 to 63 lower-case letters, digits, dots and hyphens")
    if len(key.encode()) > KEY_BYTES_MAX:
        raise S3Error("KeyTooLongError", f"a key may have at most {KEY_BYTES_MAX} bytes")


def parse_query(text: str) -> dict[str, str]:
    """Parses a query string to a dictionary, and raises if a parameter is repeated."""
    query, repeats = _split_query(text)
    if repeats:
        raise given_twice(repeats[0][0])
    return query


def given_twice(name: str) -> S3Error:
    return S3Error("InvalidArgument", f"the parameter {name!r} is given twice")


def _split_query(text: str) -> tuple[dict[str, str], tuple[tuple[str, str], ...]]:
    """Returns the first value of each query parameter, and the repeated parameters separately."""
    query: dict[str, str] = {}
    repeats = []
    if text.count("&") >= _PARAMETERS_MAX:
        raise S3Error("InvalidArgument", f"a query may have at most {_PARAMETERS_MAX} parameters")
    for pair in filter(None, text.replace("+", " ").split("&")):
        raw_name, _, value = pair.partition("=")
        if (name := decode(raw_name)) in query:
            repeats.append((name, decode(value)))
        else:
            query[name] = decode(value)
    return query, tuple(repeats)


def decode(text: str) -> str:
    """Decodes percent-encoded UTF-8. Raises S3Error."""
    if text.isascii() and "%" not in text:
        return text
    try:
        return unquote_to_bytes(wire_bytes(text)).decode()
    except UnicodeError:
        raise S3Error("InvalidURI", "keys and parameters must be percent-encoded UTF-8") from None


def wire_bytes(text: str) -> bytes:
    """Encodes the text as UTF-8, restoring bytes that were decoded as surrogates."""
    return text.encode("utf-8", "surrogateescape")


def number(text: str, name: str) -> int:
    """Parses a non-negative integer that fits 63 bits. Raises S3Error, which mentions `name`."""
    if not _NUMBER.fullmatch(text):
        raise S3Error("InvalidArgument", f"{name} must be a non-negative integer")
    return int(text)


def utf8(text: str, name: str) -> str:
    """Validates a header value that is sent to a coordinator."""
    try:
        text.encode()
    except UnicodeError:
        raise S3Error("InvalidArgument", f"{name} must be UTF-8") from None
    return text


def http_date_s(text: str) -> int | None:
    """Parses an HTTP date into seconds since the epoch, or returns None if it is invalid."""
    try:
        moment = parsedate_to_datetime(text)
        return int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp())
    except ValueError, OverflowError, IndexError:
        return None


def _bucket_of_host(host: str, domains: Iterable[str]) -> str:
    """Returns the bucket name that precedes a known domain in the host, or ""."""
    name = host.partition(":")[0].lower().removesuffix(".")
    matches = [domain for domain in domains if name == domain or name.endswith(f".{domain}")]
    return name.removesuffix(max(matches, key=len)).removesuffix(".") if matches else ""
