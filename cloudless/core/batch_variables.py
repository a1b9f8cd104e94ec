"""Defines how the variables of a batch's user reach its items. Pure.

They are a shell script in a secret, which the batch's container has in its environment. A node masks every fragment of
a secret in the output that it shows, so the script is written in the octal escapes of printf.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

# Only the batch that the secret is named after gets it, and only on own machines. A coordinator that does not know this
# audience gives the secret to no batch.
AUDIENCE: Final = "cloudless-own-machines"
MASKED: Final = "CLOUDLESS_MASKED_"  # begins the keys of values that are in the secret only to be masked
ZONE: Final = "CLOUDLESS_ZONE"  # a public variable with the file of the time zone TZ, in zlib and base64
_PARTS: Final = tuple(f"CLOUDLESS_VARIABLES_{number}" for number in range(4))
_HOST: Final = "CLOUDLESS_HOST_NAME"
KEYS: Final = (*_PARTS, _HOST, MASKED)  # how each key of the secret begins
_PART_BYTES: Final = 30 * 2**10  # Linux takes 128 KiB in a variable, and an escape has four bytes
_UNSET: Final = " ".join((*_PARTS, _HOST, "HOSTNAME"))  # bash would take the last for the host name
SHELL_LINE: Final = f'if [ "${_PARTS[0]}" ]; then eval "$(printf "${"$".join(_PARTS)}")"; unset {_UNSET}; fi'


def secret_of(workflow: str) -> str:
    return f"{workflow}.variables"


def encoded(script: bytes) -> dict[str, bytes]:
    """Returns the entries of the secret from which SHELL_LINE runs the script. Raises ValueError if it is too long."""
    if len(script) > len(_PARTS) * _PART_BYTES:
        raise ValueError("the script is too long")
    parts = [script[start : start + _PART_BYTES] for start in range(0, len(script) + 1, _PART_BYTES)]
    return {name: _escaped(part) for name, part in zip(_PARTS, parts, strict=False)}


def of_host(name: str) -> dict[str, bytes]:
    """Returns the entry of the secret with the user's host name."""
    return {_HOST: _escaped(name.encode(errors="replace"))}


def host_in(entries: Mapping[str, bytes]) -> str:
    """Returns the user's host name, or "" if the entries have none that a container can take."""
    name = "".join(chr(int(code, 8)) for code in re.findall(rb"[0-7]{3}", entries.get(_HOST, b"")))
    return name if re.fullmatch(r"[A-Za-z0-9_.-]{1,64}", name) else ""


def _escaped(data: bytes) -> bytes:
    return b"".join(b"\\%03o" % byte for byte in data)


def is_of_locale(name: str) -> bool:
    """Returns whether a variable chooses a locale. Terminals pass their own data through SSH in other LC_ variables."""
    categories = "ALL COLLATE CTYPE MESSAGES MONETARY NUMERIC TIME ADDRESS IDENTIFICATION MEASUREMENT NAME PAPER"
    return name == "LANG" or (name.startswith("LC_") and name[3:] in (*categories.split(), "TELEPHONE"))
