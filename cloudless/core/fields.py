"""Field metadata that maps a domain dataclass to the manifest: each field's key and value format."""

from __future__ import annotations

import dataclasses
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
    """A field that the manifest calls `key` and writes as a quantity of `kind`.

    The dataclass holds the canonical integer: milli-CPUs, bytes, bits per second or milliseconds.
    """
    return dataclasses.field(default=default, metadata={KEY: key, KIND: kind})
