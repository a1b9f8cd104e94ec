"""Evaluates conditional requests and byte ranges (RFC 9110, sections 13 and 14)."""

import re
from collections.abc import Mapping
from typing import Final

from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.agent.storage.s3.request import http_date_s, utf8
from cloudless.api.v1.object_pb2 import ObjectRecord, WriteCondition

_RANGE: Final = re.compile(r"bytes=([0-9]{0,30})-([0-9]{0,30})")
_OFFSET_MAX: Final = 1 << 62


def is_modified(headers: Mapping[str, str], record: ObjectRecord, prefix: str = "") -> bool:
    """Returns False if the client's copy is current. Raises PreconditionFailed. An ETag condition overrides its
    date."""
    modified_s = record.modified_at_ms // 1000
    if (etags := headers.get(f"{prefix}if-match")) is not None:
        if not _matches(etags, record.etag):
            raise failed(f"{prefix}if-match")
    elif (since_s := _date_header_s(headers, f"{prefix}if-unmodified-since")) is not None and modified_s > since_s:
        raise failed(f"{prefix}if-unmodified-since")
    if (etags := headers.get(f"{prefix}if-none-match")) is not None:
        return not _matches(etags.replace('W/"', '"'), record.etag)
    return (since_s := _date_header_s(headers, f"{prefix}if-modified-since")) is None or modified_s > since_s


def failed(header: str) -> S3Error:
    return S3Error("PreconditionFailed", f"the object does not meet the condition {header}")


def of_write(headers: Mapping[str, str]) -> WriteCondition | None:
    """Returns the condition of a write, if any, which the coordinator evaluates at commit."""
    if "if-unmodified-since" in headers:
        raise not_implemented("If-Unmodified-Since on a write")
    if "if-match" not in headers and "if-none-match" not in headers:
        return None
    return WriteCondition(if_match=one_etag(headers, "if-match"), if_none_match=one_etag(headers, "if-none-match"))


def one_etag(headers: Mapping[str, str], name: str) -> str:
    """Returns the unquoted ETag in a header, or "" if it is absent. Raises S3Error if it has several."""
    if name not in headers:
        return ""
    if "," in headers[name]:
        raise not_implemented(f"several ETags in {name} on a write")
    if not (etag := utf8(headers[name], name).strip('"')):
        raise S3Error("InvalidArgument", f"{name} must be an ETag or *")
    return etag


def parse_range(text: str) -> tuple[int, int] | None:
    """Parses a Range header into (start, stop) for GetObjectRequest: a negative start counts from the end, and a stop
    of 0 is the end. Returns None unless it has one valid range; S3 then sends the whole object."""
    match = _RANGE.fullmatch(text)
    if not match or not (match[1] or match[2]):
        return None
    first, last = (min(int(digits), _OFFSET_MAX) if digits else None for digits in match.groups())
    if first is None:
        return (-last if last else _OFFSET_MAX), 0
    if last is None:
        return first, 0
    return (first, last + 1) if first <= last else None


def resolve_range(wanted: tuple[int, int], size: int) -> tuple[int, int]:
    """Returns the range's start and exclusive stop within the size, or raises InvalidRange."""
    start, stop = wanted
    start = max(0, size + start) if start < 0 else start
    if start >= size:
        headers = {"Content-Range": f"bytes */{size}"}
        raise S3Error("InvalidRange", f"the range lies outside the object, which has {size} bytes", headers)
    return start, min(stop or size, size)


def range_applies(headers: Mapping[str, str], record: ObjectRecord) -> bool:
    """Returns whether If-Range is absent or matches the object."""
    validator = headers.get("if-range")
    return (
        validator in (None, f'"{record.etag}"') or _date_header_s(headers, "if-range") == record.modified_at_ms // 1000
    )


def _matches(etags: str, etag: str) -> bool:
    """Returns whether a comma-separated list of ETags contains `etag` or `*`."""
    return any(listed.strip().strip('"') in ("*", etag) for listed in etags.split(","))


def _date_header_s(headers: Mapping[str, str], name: str) -> int | None:
    return http_date_s(headers[name]) if name in headers else None
