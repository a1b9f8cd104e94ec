"""Checks the fields of a form against its signed policy. Pure."""

import base64
import json
import re
from collections.abc import Iterator, Mapping
from datetime import datetime
from typing import Final

from cloudless.agent.storage.s3 import checksums
from cloudless.agent.storage.s3.errors import S3Error

# These need no condition. A checksum can only make an upload fail.
_FREE: Final = frozenset(("policy", "signature", "x-amz-signature", "awsaccesskeyid", *checksums.BY_HEADER))
_TIME: Final = re.compile(r"[0-9-]{10}T[0-9:.]{8,20}(Z|[+-][0-9:]{4,5})")
_SIZE: Final = re.compile(r"[0-9]{1,19}")


def check(fields: Mapping[str, str], *, bucket: str, now_ms: int) -> range:
    """Returns the sizes that the file may have. `fields` are by lower-case name. Raises S3Error."""
    expires_at_s, conditions = _document(fields["policy"])
    if now_ms >= expires_at_s * 1000:
        raise _denied("Policy expired")
    values, covered, sizes = {**fields, "bucket": bucket}, set(_FREE), range(1 << 62)
    for operator, first, second in list(_triples(conditions)):
        if operator == "content-length-range" and _SIZE.fullmatch(first) and _SIZE.fullmatch(second):
            sizes = range(max(sizes.start, int(first)), min(sizes.stop, int(second) + 1))
        elif operator in ("eq", "starts-with") and first.startswith("$"):
            covered.add(name := first[1:].lower())
            if not _meets_condition(operator, name, values.get(name, ""), second):
                raise _denied(f"Policy Condition failed: {json.dumps([operator, first, second])[:300]}")
        else:
            raise _invalid(f"the condition {json.dumps([operator, first, second])[:300]} is not valid")
    if extra := [name for name in values if name not in covered and not name.startswith("x-ignore-")]:
        raise _denied(f"Extra input fields: {', '.join(extra)[:300]}")
    return sizes


def _meets_condition(operator: str, name: str, value: str, wanted: str) -> bool:
    """Returns whether the value equals `wanted` or starts with it; each listed content type must."""
    if operator == "eq":
        return value == wanted
    # A browser takes the last of several types, so `image/png, text/html` must not pass for an image.
    parts = [part.strip() for part in value.split(",")] if name == "content-type" else [value]
    return all(part.startswith(wanted) for part in parts)


def _document(encoded: str) -> tuple[float, list[object]]:
    """Decodes a policy into its expiration, in Unix seconds, and its conditions. Raises S3Error."""
    try:
        match json.loads(base64.b64decode("".join(encoded.split()), validate=True)):
            case {"expiration": str(at), "conditions": list(conditions), **rest} if _TIME.fullmatch(at) and not rest:
                return datetime.fromisoformat(at).timestamp(), conditions
    except ValueError, RecursionError:
        pass
    raise _invalid("it must be JSON in base64, with conditions and an expiration such as 2030-01-31T12:00:00Z")


def _triples(conditions: list[object]) -> Iterator[tuple[str, str, str]]:
    """Yields each condition as an operator and its two operands."""
    for condition in conditions:
        match condition:
            case dict() if condition and all(isinstance(value, str | int) for value in condition.values()):
                yield from (("eq", f"${name}", str(value)) for name, value in condition.items())
            case [str(operator), str() | int() as first, str() | int() as second]:
                yield operator.lower(), str(first), str(second)
            case _:
                raise _invalid("a condition must be an object with a field, or a list of three values")


def _denied(cause: str) -> S3Error:
    return S3Error("AccessDenied", f"Invalid according to Policy: {cause}")  # clients look for these words


def _invalid(cause: str) -> S3Error:
    return S3Error("InvalidPolicyDocument", f"the form's policy is invalid: {cause}")
