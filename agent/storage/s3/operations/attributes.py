"""Reads an object's attributes (headers, metadata and tags) from a request, and writes them to a response."""

import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from cloudless.agent.storage.s3.documents import Node
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.request import parse_query
from cloudless.api.v1.bucket_pb2 import BucketTag
from cloudless.api.v1.object_pb2 import ObjectAttributes

METADATA_PREFIX: Final = "x-amz-meta-"
STANDARD_HEADERS: Final = (
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
)
METADATA_BYTES_MAX: Final = 2048
HEADERS_BYTES_MAX: Final = 8192
OBJECT_TAGS_MAX: Final = 10
_METADATA_NAME: Final = re.compile(METADATA_PREFIX + r"[a-z0-9!#$%&'*+.^_`|~-]*")
_UNSAFE: Final = re.compile("[\x00-\x08\x0a-\x1f\x7f\ud800-\udfff]")


def from_headers(headers: Mapping[str, str]) -> ObjectAttributes:
    """Returns the headers, metadata and tags that a request stores with its object. Raises S3Error."""
    kept = {
        name: value for name, value in headers.items() if name in STANDARD_HEADERS or name.startswith(METADATA_PREFIX)
    }
    if "aws-chunked" in (encoding := kept.get("content-encoding", "")):
        kept["content-encoding"] = ",".join(
            coding for coding in encoding.split(",") if coding.strip() != "aws-chunked"
        ).strip()
        if not kept["content-encoding"]:
            del kept["content-encoding"]
    total = metadata = 0
    for name, value in kept.items():
        if not _is_safe_header(name, value):
            raise S3Error("InvalidArgument", f"the header {name!r} must be UTF-8 without control characters")
        total += (size := len(name) + len(value.encode()))
        metadata += size - len(METADATA_PREFIX) if name.startswith(METADATA_PREFIX) else 0
    if metadata > METADATA_BYTES_MAX or total > HEADERS_BYTES_MAX:
        limits = f"{METADATA_BYTES_MAX} bytes of metadata, and {HEADERS_BYTES_MAX} bytes of headers in all"
        raise S3Error("MetadataTooLarge", f"an object may have at most {limits}")
    return ObjectAttributes(headers=kept, tags=tags_of_header(headers))


def to_headers(attributes: ObjectAttributes, query: Mapping[str, str]) -> dict[str, str]:
    """Returns the stored headers, with the query's overrides. Another gateway wrote them, so they are rechecked."""
    headers = {"content-type": "binary/octet-stream"}
    headers.update(sorted(item for item in attributes.headers.items() if _is_safe_header(*item)))
    for parameter, value in query.items():
        if parameter.startswith("response-"):
            if not _is_safe_header(name := parameter.removeprefix("response-"), value):
                raise S3Error("InvalidArgument", f"{parameter} must not contain control characters")
            headers[name] = value
    if attributes.tags:
        headers["x-amz-tagging-count"] = str(len(attributes.tags))
    return headers


def tags_of_header(headers: Mapping[str, str]) -> list[BucketTag]:
    """Returns the validated, sorted tags of `x-amz-tagging`, or none if the header is absent."""
    if "x-amz-tagging" not in headers:
        return []
    return _checked_tags(list(parse_query(headers["x-amz-tagging"]).items()), OBJECT_TAGS_MAX)


def tags_of_node(parent: Node, limit: int) -> list[BucketTag]:
    return _checked_tags([(tag.text("Key"), tag.text("Value")) for tag in parent.nodes("Tag", "Key", "Value")], limit)


def tag_fields(tags: Iterable[BucketTag]) -> list[dict[str, str]]:
    return [{"Key": tag.key, "Value": tag.value} for tag in tags]


def _checked_tags(pairs: Sequence[tuple[str, str]], limit: int) -> list[BucketTag]:
    """Returns the pairs as sorted tags, or raises InvalidTag for too many, duplicate or invalid ones."""
    if len(pairs) > limit or len(dict(pairs)) < len(pairs):
        raise S3Error("InvalidTag", f"there may be at most {limit} tags, with distinct keys")
    if any(not 0 < len(key) <= 128 or len(value) > 256 or _UNSAFE.search(key + value) for key, value in pairs):
        raise S3Error("InvalidTag", "a tag has a key of 1 to 128 and a value of at most 256 printable characters")
    return [BucketTag(key=key, value=value) for key, value in sorted(pairs)]


def quoted(etag: str) -> str:
    """Returns the ETag in double quotes, without characters that are unsafe in a header."""
    return f'"{_UNSAFE.sub("", etag)}"'


def version_header(version_id: str, name: str = "x-amz-version-id") -> dict[str, str]:
    return {name: version_id} if version_id else {}


def new_version_header(version_id: str) -> dict[str, str]:
    """Returns the header with a write's version id. As in S3, there is none while versioning is suspended."""
    return {} if version_id == "null" else version_header(version_id)


def _is_safe_header(name: str, value: str) -> bool:
    return bool(name in STANDARD_HEADERS or _METADATA_NAME.fullmatch(name)) and not _UNSAFE.search(value)
