"""Moves the files of conda packages to the path at which a batch's replica sees them. Pure.

A package has the directory in which it was built in some of its files. The client lists those, and the node, which
alone knows the new path, replaces it as conda does.
"""

from __future__ import annotations

import re
from typing import Final

import msgspec

LISTS: Final = ".placeholders"  # a directory with one JSON list of `Placeholder` for each package
ACTIVATION: Final = "etc/conda/activate.d"
_SHEBANG_BYTES_MAX: Final = 127  # before Linux 5.1


class Placeholder(msgspec.Struct, frozen=True, array_like=True):
    path: str
    text: str
    is_binary: bool


def relocated(data: bytes, placeholder: Placeholder, prefix: bytes) -> bytes:
    """Returns the new content of a file. A C string keeps its length. Raises ValueError if the prefix does not fit."""
    old = placeholder.text.encode()
    if placeholder.is_binary:
        if len(prefix) > len(old) and old in data:
            raise ValueError(
                f"{placeholder.path} takes a directory of at most {len(old)} bytes; shorten the data directory"
            )
        strings = re.compile(re.escape(old) + rb"[^\0]*")
        return strings.sub(lambda found: found[0].replace(old, prefix).ljust(len(found[0]), b"\0"), data)
    head, newline, rest = data.partition(b"\n")
    program = re.fullmatch(rb"#! *" + re.escape(old) + rb"/bin/([^/\s]+).*", head)
    if program and (b" " in prefix or len(head.replace(old, prefix)) > _SHEBANG_BYTES_MAX):
        head = b"#!/usr/bin/env " + program[1]
    return (head + newline + rest).replace(old, prefix)
