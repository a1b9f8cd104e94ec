"""Defines `{"$large": {...}}`, the reference that stands in for an output too large for a run's state.

The outputs of a fan-out's items are in the run's history on disk, and a job's own large output is in the bucket. The
reference is replaced when a job or a worker reads its input. This is a stored format.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Annotated, Any, Final

import msgspec
from msgspec.structs import replace

from cloudless.workflow.engine.values import json_values
from cloudless.workflow.expressions.context import LargeValue

_KEY: Final = "$large"
_OPENING: Final = '{"$large":'
_IN_TEXT: Final = re.compile(r'\{"\$large":\{[^{}]*\}\}')  # within a JSON string, the quotes would be escaped
_Count = Annotated[int, msgspec.Meta(ge=0, lt=2**31)]


class Reference(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """Locates a large output. A step can output anything that looks like a reference, so readers trust no field."""

    run: str  # its uid; no other run can read the value
    items: _Count = 0  # 0: the value is not a list
    tokens: tuple[_Count, ...] = ()  # the bodies whose items made the list; several after a rerun
    url: str = ""  # of an object, instead of `tokens`
    bucket: bool = False  # a part of it is in the bucket, which only jobs read
    index: _Count | None = None  # it stands for this element only

    def value(self) -> dict[str, Any]:
        return {_KEY: msgspec.json.decode(msgspec.json.encode(self))}

    def text(self) -> str:
        return json_values.encode(self.value())

    def element(self, index: int) -> Reference:
        return replace(self, index=index)

    @property
    def length(self) -> int:
        """Returns the length of the referenced list, or 0 if the value is not known to be a list."""
        return self.items if self.index is None else 0


def reference_of(value: object) -> Reference | None:
    """Returns the reference that a `{"$large": ...}` value holds, or None for any other value."""
    if not isinstance(value, dict) or len(value) != 1 or _KEY not in value:
        return None
    try:
        return msgspec.convert(value[_KEY], Reference)
    except msgspec.ValidationError:
        return None


def _parsed(text: str) -> Reference | None:
    """Parses JSON text as a reference to a large output, or returns None."""
    try:
        return reference_of(msgspec.json.decode(text))
    except msgspec.DecodeError:
        return None


def references(text: str) -> list[Reference]:
    """Returns the references in canonical JSON."""
    return [reference for reference in map(_parsed, _IN_TEXT.findall(text)) if reference] if _OPENING in text else []


def replaced(text: str, read: Callable[[Reference], str]) -> str:
    """Returns canonical JSON with each reference replaced by what `read` gives for it."""
    return _IN_TEXT.sub(lambda found: read(reference) if (reference := _parsed(found[0])) else found[0], text)


def decode(text: str) -> Any:
    """Parses JSON for expressions, with each reference as a LargeValue, so that none is taken for a map."""
    value = json_values.decode(text)
    return opaque(value) if _OPENING in text else value


def opaque(value: Any) -> object:
    """Returns the value with each reference in it replaced by a LargeValue."""
    if isinstance(value, list):
        return [opaque(item) for item in value]
    if (found := reference_of(value)) is not None:
        return LargeValue(value, found.length, may_be_null=found.index is not None)
    return {key: opaque(item) for key, item in value.items()} if isinstance(value, dict) else value
