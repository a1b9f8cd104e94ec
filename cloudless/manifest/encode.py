"""Encodes domain objects as manifests that decode to the same objects. `get -o yaml` prints these."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from dataclasses import is_dataclass
from typing import Any, Final

import yaml

from cloudless.core.node_spec import NodeSpec
from cloudless.core.rules import defaults
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.core.syntax import quantity
from cloudless.manifest import schema
from cloudless.manifest.schema import Field
from cloudless.resources.document import Document
from cloudless.yamlfile.loader import plain_kind

_ALWAYS: Final = frozenset({"replicas", "priority"})  # of a workload: omitting them would not mean zero
_WRITERS: Final[Mapping[str, Callable[[int], str]]] = {
    "cpu": quantity.format_cpu,
    "bytes": quantity.format_bytes,
    "bitrate": quantity.format_bitrate,
    "duration": quantity.format_duration,
    "age": quantity.format_age,
    "pause": quantity.format_pause,
    "timeout": quantity.format_timeout,
    "grace": quantity.format_grace,
    "mode": "0{:03o}".format,
}


def document(source: Document) -> dict[str, Any]:
    """Returns the manifest of a document of any kind, without unset fields."""
    return _manifest(source.kind.name, source.metadata, **source.body())


def _manifest(kind: str, metadata: Metadata, /, **body: object) -> dict[str, object]:
    fields = {key: encode(value) if is_dataclass(value) else value for key, value in body.items()}
    return {"apiVersion": schema.API_VERSION, "kind": kind, "metadata": encode(metadata), **fields}


def manifest(metadata: Metadata, spec: WorkloadSpec) -> dict[str, Any]:
    return _manifest("Workload", metadata, spec=spec)


def node_manifest(metadata: Metadata, spec: NodeSpec) -> dict[str, object]:
    return _manifest("Node", metadata, spec=spec)


def encode(value: Any) -> dict[str, Any]:
    """Returns a dataclass as a mapping of manifest keys, without empty fields."""
    written: dict[str, Any] = {}
    done: set[str] = set()
    cls: Any = type(value)
    for field in schema.fields(cls):
        item = getattr(value, field.attribute)
        if field.attribute in done or (field.type.kind == "seconds" and item % 1000):
            continue
        if field.type.kind == "json":
            written |= {field.key: json.loads(item)} if item else {}
            continue
        encoded = _value(field, item)
        if encoded is None or (encoded in (0, "", [], {}) and not _kept(cls, field, item)):
            continue
        written[field.key] = encoded
        done.add(field.attribute)
    return written


def _kept(cls: type, field: Field, item: object) -> bool:
    """Returns whether a field is written although it is empty, because omitting it would mean something else."""
    return (cls is WorkloadSpec and field.attribute in _ALWAYS) or (field.optional and item is not None)


def _value(field: Field, item: Any) -> object:
    """Returns a field's value in its manifest form, or None for None or a zero quantity."""
    kind = field.type
    if item is None:
        return None
    if kind.cls is WorkloadSpec:  # within another kind
        implied = {key for key in _ALWAYS if getattr(item, key) == getattr(defaults.STARTING_SPEC, key)}
        return {key: value for key, value in encode(item).items() if key not in implied}
    if kind.kind == "object":
        return encode(item)
    if kind.kind in ("list", "names"):
        if kind.item is not None and kind.item.kind == "object":
            return [encode(element) for element in item]
        return [element if isinstance(element, int) else str(element) for element in item]
    if kind.kind == "map":
        return dict(sorted(item.items()))  # stored ones come in any order
    if kind.kind in _WRITERS:
        return _WRITERS[kind.kind](item) if item else None
    if kind.kind == "seconds":
        return item // 1000
    if kind.kind == "port":
        return int(item) if item.isascii() and item.isdigit() else item
    return str(item) if kind.kind == "choice" else item


class _Dumper(yaml.SafeDumper):
    """Quotes strings that YAML 1.1 or 1.2 would read as another type, and indents lists."""

    def increase_indent(self, flow: bool = False, indentless: bool = False) -> None:
        super().increase_indent(flow, False)

    def ignore_aliases(self, data: object) -> bool:
        return True


def _text(dumper: yaml.SafeDumper, text: str) -> yaml.ScalarNode:
    """Represents a string in YAML: quoted if it could be misread, and as a block if it has several lines."""
    style = None
    if plain_kind(text) != "str" or not all(c == "\n" or c.isprintable() for c in text):
        style = '"'  # with escapes: YAML 1.1 takes U+0085, U+2028 and U+2029 for line breaks
    elif "\n" in text:
        style = "|"
    return dumper.represent_scalar("tag:yaml.org,2002:str", text, style=style)


_Dumper.add_representer(str, _text)


def to_yaml(value: Any) -> str:
    """Returns block-style YAML that this package reads back as the same value."""
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False, allow_unicode=True, width=120)
