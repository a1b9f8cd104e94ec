"""Parses, validates and formats the values of settings."""

import typing
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from cloudless.config.fields import QUANTITIES, Leaf
from cloudless.errors import InvalidArgument


def parse(leaf: Leaf, value: Any, source: str) -> Any:
    """Parses and validates a setting's value, given as text or as parsed YAML. Raises InvalidArgument (BadSetting) with
    `source`, the value's origin, as the message prefix."""
    try:
        parsed = _parsed(leaf, value)
        leaf.kind.check(parsed)
    except ValueError as error:
        raise InvalidArgument(f"{source}: {error}", reason="BadSetting") from None
    return parsed


def _parsed(leaf: Leaf, value: object) -> object:
    """Converts a raw value to the setting's type, by its unit suffix or type hint, or raises ValueError."""
    text = ",".join(map(str, value)) if isinstance(value, list) else str(value)
    for ending, (read, _) in QUANTITIES.items():
        if leaf.attributes[-1].endswith(ending):
            return read(text)
    if leaf.hint is bool:
        if text.lower() not in ("true", "false"):
            raise ValueError(f"{text!r} is not true or false")
        return text.lower() == "true"
    if leaf.hint is int or leaf.hint is float:
        try:
            return leaf.hint(text)
        except ValueError:
            raise ValueError(f"{text[:200]!r} is not a {'whole ' if leaf.hint is int else ''}number") from None
    if leaf.hint is Path:
        # Absolute, because helper processes are started in other directories.
        return Path(text).absolute() if text else Path()
    if typing.get_origin(leaf.hint) is tuple:
        return tuple(part.strip() for part in text.split(",") if part.strip())
    if typing.get_origin(leaf.hint) is dict:
        if isinstance(value, Mapping):
            return {str(k): " ".join(map(str, v)) if isinstance(v, list) else str(v) for k, v in value.items()}
        return _pairs(text)
    return text


def _pairs(text: str) -> dict[str, str]:
    """Parses comma-separated `KEY=VALUE` items to a dictionary, or raises ValueError."""
    pairs = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        key, separator, value = part.partition("=")
        if not separator:
            raise ValueError(f"{part!r} is not KEY=VALUE")
        pairs[key] = value
    return pairs


def in_file(leaf: Leaf, value: Any) -> object:
    """Returns a setting's value in the form that a settings file takes, made of JSON's types."""
    for ending, (_, write) in QUANTITIES.items():
        if leaf.attributes[-1].endswith(ending):
            return write(value)
    return list(value) if isinstance(value, tuple) else value


def show(leaf: Leaf) -> str:
    """Formats the default of a setting as a flag takes it."""
    for ending, (_, write) in QUANTITIES.items():
        if leaf.attributes[-1].endswith(ending):
            return write(leaf.default)
    if leaf.default == Path():
        return ""
    if isinstance(leaf.default, tuple):
        return ",".join(leaf.default)
    if isinstance(leaf.default, dict):
        return ",".join(f"{k}={v}" for k, v in leaf.default.items())
    return str(leaf.default).lower() if leaf.hint is bool else str(leaf.default)
