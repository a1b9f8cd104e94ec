"""Defines the field metadata that maps a domain dataclass to the manifest: each field's key and value format."""

from __future__ import annotations

import dataclasses
from collections.abc import Mapping
from typing import Any, Final, Literal

Kind = Literal[
    "cpu", "bytes", "bitrate", "duration", "age", "pause", "grace", "timeout", "port", "scalar_string", "mode",
    "json",  # any value, held as canonical JSON text
    "names",  # a list of text, or one text
    "expression",  # text, or true or false
]  # fmt: skip

KEY: Final = "key"
KIND: Final = "kind"


def quantity(kind: Kind, *, key: str, default: Any = 0) -> Any:
    """Declares a dataclass field that the manifest calls `key` and writes as a quantity of `kind`.

    The dataclass holds the canonical integer: milli-CPUs, bytes, bits per second or milliseconds.
    """
    return dataclasses.field(default=default, metadata={KEY: key, KIND: kind})


class Declared:
    """Declares a field that needs more than a description.

    Stored specs cannot tell 0, "" or [] from an omitted field. `if_empty` says what then applies, for the parser's
    warning; defaults from `core.rules.defaults` are computed instead.
    """

    def __init__(self, description: str, *, if_empty: str = "") -> None:
        self.description, self.if_empty = description, if_empty


Declarations = Mapping[type, Mapping[str, Declared | str]]  # by dataclass and attribute; a string is a description


def camel(name: str) -> str:
    head, *rest = name.split("_")
    return head + "".join(part.capitalize() for part in rest)


def manifest_key(field: dataclasses.Field[object]) -> str:
    """Returns the field's explicit manifest key, or else its name in camelCase."""
    return field.metadata.get(KEY) or camel(field.name)
