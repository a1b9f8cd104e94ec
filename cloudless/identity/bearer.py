"""Checks the syntax of bearer tokens, and reads one from a file."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from cloudless.errors import InvalidArgument

AUTHORIZATION_METADATA: Final = "authorization"
TOKEN_LENGTH_MAX: Final = 4096
_SYNTAX: Final = re.compile(r"[A-Za-z0-9._~+/-]+=*")  # RFC 6750, 2.1


def well_formed(token: str) -> bool:
    return len(token) <= TOKEN_LENGTH_MAX and _SYNTAX.fullmatch(token) is not None


def checked(text: str, source: str) -> str:
    """Returns the token without surrounding white space. Raises InvalidArgument (BadToken), which does not quote it."""
    token = text.strip()
    if not well_formed(token):
        raise InvalidArgument(
            f"{source} does not contain a token", reason="BadToken", remedy="it must contain one token and nothing else"
        )
    return token


def read_token(path: str | Path) -> str:
    """Reads and checks the token in a file. Raises InvalidArgument (BadToken)."""
    try:
        with Path(path).expanduser().open("rb") as file:
            data = file.read(2 * TOKEN_LENGTH_MAX)
    except OSError as error:
        # The path is not quoted, because a token given in its place would be printed.
        raise InvalidArgument(
            f"cannot read the token file: {error.strerror}", reason="BadToken", remedy="check its path"
        ) from None
    return checked(data.decode("latin-1"), str(path))
