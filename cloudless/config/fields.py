"""Declares settings as dataclass fields, and derives the flag, environment variable and file key of each."""

import dataclasses
import typing
from pathlib import Path
from typing import Any

from cloudless.config import kinds
from cloudless.config.kinds import Kind
from cloudless.core.syntax import quantity

# The suffix of a field's name selects the parser and formatter of its values.
QUANTITIES = {
    "_ms": (quantity.parse_duration, quantity.format_duration),
    "_bytes": (quantity.parse_bytes, quantity.format_bytes),
    "_millis": (quantity.parse_cpu, quantity.format_cpu),
}


def setting(default: Any, doc: str, kind: Kind | None = None) -> Any:
    """Declares a setting. `doc` is one sentence and becomes the flag's help. `kind` validates the values; by default it
    is derived from the field's type and name."""
    metadata = {"doc": doc, "kind": kind}
    if isinstance(default, dict):
        return dataclasses.field(default_factory=lambda: dict(default), metadata=metadata)
    return dataclasses.field(default=default, metadata=metadata)


@dataclasses.dataclass(frozen=True)
class Leaf:
    path: tuple[str, ...]  # as the manifest, flag and variable spell it
    attributes: tuple[str, ...]
    hint: Any
    default: Any
    doc: str
    kind: Kind

    @property
    def flag(self) -> str:
        return "--" + "-".join(self.path).replace("_", "-")

    @property
    def variable(self) -> str:
        return "CLOUDLESS_" + "_".join(self.path).upper()


def leaves(cls: type, attributes: tuple[str, ...] = (), path: tuple[str, ...] = ()) -> list[Leaf]:
    """Returns every setting of a configuration class, including those of its sections."""
    hints = typing.get_type_hints(cls)
    found: list[Leaf] = []
    for field in dataclasses.fields(cls):
        hint = hints[field.name]
        if dataclasses.is_dataclass(hint):
            found += leaves(typing.cast(type, hint), (*attributes, field.name), (*path, field.name))
            continue
        name = field.name
        for ending in QUANTITIES:
            name = name.removesuffix(ending)
        default = field.default if field.default is not dataclasses.MISSING else {}
        kind = field.metadata.get("kind") or _kind_of(field.name, hint)
        doc = str(field.metadata.get("doc", ""))
        found.append(Leaf((*path, name), (*attributes, field.name), hint, default, doc, kind))
    return found


def _kind_of(name: str, hint: Any) -> Kind:
    """Infers a setting's value type from its name's unit suffix or its type hint."""
    for ending, kind in (("_ms", kinds.DURATION), ("_bytes", kinds.SIZE), ("_millis", kinds.CPUS)):
        if name.endswith(ending):
            return kind
    if typing.get_origin(hint) in (tuple, dict):
        return kinds.TEXTS
    return {Path: kinds.FILE, int: kinds.NUMBER, float: kinds.NUMBER, bool: kinds.SWITCH}.get(hint, kinds.ANYTHING)
