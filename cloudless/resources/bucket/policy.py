"""Reads the bucket policies that let everyone read. Pure.

Any other policy is refused: if a part of it were ignored, its author would rely on a rule that does not hold.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Iterator
from fnmatch import fnmatchcase
from functools import lru_cache
from typing import Any, Final, NamedTuple

from cloudless.errors import InvalidArgument

BYTES_MAX: Final = 20 * 1024  # as in S3
PATTERNS_MAX: Final = 200  # each anonymous request is compared with all
GET: Final = "s3:GetObject"
GET_VERSION: Final = "s3:GetObjectVersion"
LIST: Final = "s3:ListBucket"
_LOCATION: Final = "s3:GetBucketLocation"
_ACTIONS: Final = {action.lower(): action for action in (GET, GET_VERSION, LIST, _LOCATION)}
_EVERYONE: Final = ("*", ["*"], {"AWS": "*"}, {"AWS": ["*"]})


class Permission(NamedTuple):
    action: str
    pattern: str  # of a key, or of a listing's prefix
    literal: bool = False  # otherwise * and ? are wildcards

    def matches(self, text: str) -> bool:
        return text == self.pattern if self.literal else fnmatchcase(text, self.pattern.replace("[", "[[]"))


def allows(permissions: Iterable[Permission], action: str, text: str) -> bool:
    """Returns whether any permission for the action matches the key or prefix in `text`."""
    return any(permission.action == action and permission.matches(text) for permission in permissions)


@lru_cache(maxsize=128)
def parse(text: str, bucket: str) -> tuple[Permission, ...]:
    """Parses a bucket policy into its permissions. Raises InvalidArgument with S3's code: MalformedPolicy or
    NotImplemented."""
    if len(text.encode()) > BYTES_MAX:
        raise _malformed(f"it has more than {BYTES_MAX} bytes")
    try:
        document = json.loads(text, object_pairs_hook=_without_repeats)
    except (ValueError, RecursionError):
        raise _malformed("it is not JSON") from None
    _check_fields(document, ("Version", "Id", "ID", "Statement"))
    if document.get("Version") not in (None, "2012-10-17", "2008-10-17"):
        raise _malformed("its Version must be 2012-10-17")
    if not (statements := document.get("Statement")):
        raise _malformed("it has no Statement")
    found = tuple(
        dict.fromkeys(permission for statement in _as_list(statements) for permission in _statement(statement, bucket))
    )
    if len(found) > PATTERNS_MAX:
        raise _malformed(f"it has more than {PATTERNS_MAX} pairs of action and resource")
    return found


def _statement(statement: Any, bucket: str) -> list[Permission]:
    """Returns the permissions that one statement grants. Raises as `parse` does."""
    _check_fields(statement, ("Sid", "Effect", "Principal", "Action", "Resource", "Condition"))
    if statement.get("Effect") not in ("Allow", "Deny") or "Principal" not in statement:
        raise _malformed("a statement needs the Effect Allow, and a Principal")
    if statement["Effect"] == "Deny":
        raise _unsupported("the Effect Deny")
    if statement["Principal"] not in _EVERYONE:
        raise _unsupported("a Principal other than *")
    arn, resources = f"arn:aws:s3:::{bucket}", _texts(statement, "Resource")
    if any(resource.partition("/")[0] != arn for resource in resources):
        raise _malformed(f"each Resource must be {arn} or start with {arn}/")
    found: list[Permission] = []
    for action in dict.fromkeys(map(_action, _texts(statement, "Action"))):
        if (condition := statement.get("Condition", {})) != {} and action != LIST:
            raise _unsupported(f"a Condition on {action}")
        patterns = list(_prefixes(condition)) if condition != {} else [Permission(action, "*")]
        if action in (GET, GET_VERSION):
            found += (Permission(action, resource.partition("/")[2]) for resource in resources if resource != arn)
        elif arn in resources:
            found += patterns
    if not found:
        raise _malformed(f"no Action applies to a Resource of its statement; objects are {arn}/*")
    return found


def _action(name: str) -> str:
    """Returns the canonical spelling of a policy action, and raises if it is unsupported."""
    if name.lower() not in _ACTIONS:
        raise _unsupported(f"the Action {name[:60]!r}")
    return _ACTIONS[name.lower()]


def _prefixes(condition: Any) -> Iterator[Permission]:
    """Yields a list permission for each `s3:prefix` in a statement's condition."""
    _check_fields(condition, ("StringEquals", "StringLike"))
    if len(condition) > 1:
        raise _unsupported("two conditions in one statement")
    for operator, values in condition.items():
        _check_fields(values, ("s3:prefix",))
        yield from (Permission(LIST, prefix, operator == "StringEquals") for prefix in _texts(values, "s3:prefix"))


def _texts(parent: dict[str, Any], name: str) -> list[str]:
    """Returns a field's string or strings as a list. Raises for any other value, and for policy variables."""
    texts = _as_list(parent.get(name))
    if not texts or not all(isinstance(text, str) for text in texts):
        raise _malformed(f"{name} must be a string or a list of strings")
    if any("${" in text for text in texts):
        raise _unsupported("variables")
    return texts


def _as_list(value: object) -> list[Any]:
    return value if isinstance(value, list) else [value]


def _check_fields(value: object, known: Collection[str]) -> None:
    """Raises InvalidArgument unless the value is a dict with only known keys."""
    if not isinstance(value, dict):
        raise _malformed(f"expected an object with {', '.join(known)}")
    for name in value:
        if name not in known:
            raise _unsupported(repr(name[:60]))


def _without_repeats(pairs: list[tuple[str, object]]) -> dict[str, object]:
    """Returns the pairs as a dict, and raises InvalidArgument for a duplicate key."""
    if len(fields := dict(pairs)) < len(pairs):
        raise _malformed("an object has a field twice")
    return fields


def _malformed(cause: str) -> InvalidArgument:
    return InvalidArgument(f"the bucket policy is invalid: {cause}", reason="MalformedPolicy")


def _unsupported(what: str) -> InvalidArgument:
    remedy = f"only allow {', '.join(_ACTIONS.values())} to everyone; use access keys or presigned URLs for the rest"
    return InvalidArgument(
        f"Cloudless does not enforce {what} in a bucket policy", reason="NotImplemented", remedy=remedy
    )
