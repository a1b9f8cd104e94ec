"""Parses an invitation's link, and checks the password that is chosen with it."""

from __future__ import annotations

from typing import Final, NamedTuple
from urllib.parse import parse_qsl

from cloudless.errors import InvalidArgument

SCHEME: Final = "cloudless"  # of a link to a fabric whose console no browser reaches
PAGE: Final = "/invitation"
PASSWORD_LENGTH_MIN: Final = 12
PASSWORD_LENGTH_MAX: Final = 256
_DIFFERENT_MIN: Final = 5


class Link(NamedTuple):
    invitation: str
    api: str  # a coordinator's address
    ca: str  # the hash of the fabric's root certificate


def parse_link(text: str) -> Link:
    """Parses an invitation's link. Raises InvalidArgument, which does not quote the text."""
    values = dict(parse_qsl(text.strip().partition("#")[2]))
    if not all(values.get(name) for name in Link._fields):
        raise InvalidArgument(
            "the link is not a whole invitation", reason="BadLink", remedy="put it in quotes, because it contains &"
        )
    return Link(*(values[name] for name in Link._fields))


def check_password(password: str) -> None:
    """Raises InvalidArgument (WeakPassword) if the password is too short, too long, or has too few different
    characters."""
    if not PASSWORD_LENGTH_MIN <= len(password) <= PASSWORD_LENGTH_MAX or len(set(password)) < _DIFFERENT_MIN:
        raise InvalidArgument(
            f"a password needs {PASSWORD_LENGTH_MIN} to {PASSWORD_LENGTH_MAX} characters, "
            f"of which at least {_DIFFERENT_MIN} differ",
            reason="WeakPassword",
            remedy="use several words, or a password manager",
        )
