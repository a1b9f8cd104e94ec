"""Decodes a YAML tree into domain objects according to the schema. Each mismatch becomes a `FileProblem`.

A field that cannot be decoded keeps its default, so that decoding continues. `Decoder.positions` maps each field path
to its line and column, for the problems that validation finds later.
"""

from __future__ import annotations

import dataclasses
import difflib
import json
import math
import re
from collections.abc import Callable, Mapping
from typing import Any, Final, NamedTuple, TypeAlias, TypeGuard, TypeVar

from cloudless.core.rules import defaults
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax import quantity
from cloudless.manifest import schema
from cloudless.manifest.schema import Field, Type
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar
from cloudless.yamlfile.loader import Sequence as SequenceNode
from cloudless.yamlfile.problem import FileProblem

D = TypeVar("D")
N = TypeVar("N")

_MODE: Final = re.compile(r"0o?[0-7]{1,5}|[0-9]|[1-9][0-9]{1,3}")
_NUMBER_DIGITS_MAX: Final = 18
# For each kind of scalar: its description in messages, the remedy for a wrong value, and a quantity's parser.
_SCALARS: Final[Mapping[str, tuple[str, str, Callable[[str], int] | None]]] = {
    "text": ("text", "write one text", None),
    "number": ("a whole number", "write digits only", None),
    "seconds": ("a whole number of seconds", "write digits only", None),
    "switch": ("true or false", "write true or false", None),
    "choice": ("a word", "write one word", None),
    "port": ("a port's number or name", "write a number from 1 to 65535 or a port's name", None),
    "scalar_string": ("text or a number", "write a number, or text in quotes", None),
    "mode": ("a file mode", "write it in octal with a leading zero, such as 0644", None),
    "expression": ("an expression", "write it in quotes", None),
    "cpu": ("a number of CPUs", "write a number of CPUs such as 250m, 0.5 or 2", quantity.parse_cpu),
    "bytes": ("a size", "write a size such as 128Mi, 2Gi or 500M", quantity.parse_bytes),
    "bitrate": ("a bit rate", "write a bit rate such as 5Mbps or 500kbps", quantity.parse_bitrate),
    "duration": ("a duration", "write a duration such as 30s, 1m30s or 250ms", quantity.parse_duration),
    "age": ("a duration", "write a duration such as 30d or 12h", quantity.parse_age),
    "pause": ("a duration or manual", "write a duration such as 1m, or manual", quantity.parse_pause),
    "timeout": ("a duration or none", "write a duration such as 30s, or none", quantity.parse_timeout),
    "grace": ("a duration or auto", "write a duration such as 30s, or auto", quantity.parse_grace),
}
MISSING: Final = object()
Attributes: TypeAlias = tuple[str | int, ...]  # the path from a spec to one of its values


class EmptyValue(NamedTuple):
    """Records a value that is stored as if its field had been left out."""

    owner: type  # the dataclass that has the field
    attributes: Attributes
    path: str
    is_number: bool


def describe(node: Node) -> str:
    """Returns a node's value in words, for messages."""
    if isinstance(node, MappingNode):
        return "a mapping"
    if isinstance(node, SequenceNode):
        return "a list"
    if node.kind == "null":
        return "nothing"
    shown = node.text if len(node.text) <= 60 else node.text[:60] + "..."
    if node.kind == "str":
        return f"the text {shown!r}"
    return shown if node.kind == "bool" else f"the number {shown}"


def child(path: str, key: str) -> str:
    """Returns the path of `key` below `path`."""
    return f"{path}.{key}" if path else key


class Decoder:
    """Decodes one file's documents, collecting `problems` and `empty_values`. Paths use the manifest's spelling."""

    def __init__(self, file: str) -> None:
        self.file = file
        self.problems: list[FileProblem] = []
        self.positions: dict[str, tuple[int, int]] = {}
        self.suggested: set[str] = set()  # paths that a misspelt key was probably meant for
        self.empty_values: list[EmptyValue] = []

    def report(self, path: str, message: str, remedy: str = "", *, at: tuple[int, int] | None = None) -> None:
        """Records a problem at the position of a path in the file."""
        line, column = at or self.locate(path)
        self.problems.append(FileProblem(self.file, line, column, path, message, remedy))

    def locate(self, path: str) -> tuple[int, int]:
        """Returns the line and column of a path, or of its nearest ancestor in the file."""
        while path not in self.positions and path:
            path = path[: max(path.rfind("."), path.rfind("["), 0)]
        return self.positions.get(path, (0, 0))

    def object(self, cls: type[D], node: Node, path: str, attributes: Attributes = (), base: D | None = None) -> D:
        """Decodes the dataclass `cls`: the node's fields on top of `base`, or of the defaults."""
        if not self._is(node, MappingNode, path):
            return base if base is not None else cls()
        by_key = _keys(cls)
        values: dict[str, Any] = {}
        spelled: dict[str, str] = {}
        for key, value in node.items.items():
            field = by_key.get(key)
            here = child(path, field.key if field else key)
            self.positions.setdefault(here, node.keys[key])
            if field is None:
                self._unknown(cls, key, value, path, node.keys[key])
            elif field.attribute in spelled:
                first = spelled[field.attribute]
                self.report(here, f"the same field as {first!r}", "remove one of the two", at=node.keys[key])
            else:
                spelled[field.attribute] = key
                read = self.value(field.type, value, here, (*attributes, field.attribute))
                if read is not MISSING:
                    values[field.attribute] = read
                if not (read or read is False or field.optional):
                    self.empty_values.append(EmptyValue(cls, (*attributes, field.attribute), here, read == 0))
        if base is None:
            return cls(**values)
        return dataclasses.replace(base, **values)  # type: ignore[type-var]

    def value(self, kind: Type, node: Node, path: str, attributes: Attributes) -> Any:
        """Decodes the value of a field, or returns MISSING if it is absent or invalid."""
        if isinstance(node, Scalar) and node.kind == "null":
            return MISSING
        if kind.kind == "object":
            base = defaults.STARTING_SPEC if kind.cls is WorkloadSpec else None
            return self.object(kind.cls, node, path, attributes, base) if self._is(node, MappingNode, path) else MISSING
        if kind.kind == "json":
            return json.dumps(self._plain(node, path), ensure_ascii=False, sort_keys=True, separators=(",", ":"))
        if kind.kind == "names":
            items = SequenceNode(node.line, node.column, [node]) if isinstance(node, Scalar) else node
            return self._list(Type("list", item=Type("text")), items, path, attributes)
        if kind.kind == "list":
            return self._list(kind, node, path, attributes)
        if kind.kind == "map":
            return self._map(node, path, ("str", "int", "float") if kind.item else ("str",))
        if not isinstance(node, Scalar):
            return self._mismatch(kind, node, path)
        return getattr(self, f"_{kind.kind}", self._quantity)(kind, node, path)

    def _mismatch(self, kind: Type, node: Node, path: str) -> Any:
        """Reports that a node has the wrong type, and returns MISSING."""
        expected, remedy, _ = _SCALARS[kind.kind]
        self.report(path, f"expected {expected}, got {describe(node)}", remedy)
        return MISSING

    def _is(self, node: Node, cls: type[N], path: str) -> TypeGuard[N]:
        """Returns whether the node is a list or a mapping, as `cls` demands, and reports a problem if not."""
        if isinstance(node, cls):
            return True
        expected, remedy = (
            ("a list", "write it as - item lines or [a, b]")
            if cls is SequenceNode
            else ("a mapping", "write key: value lines under it")
        )
        self.report(path, f"expected {expected}, got {describe(node)}", remedy)
        return False

    def _list(self, kind: Type, node: Node, path: str, attributes: Attributes) -> Any:
        """Decodes a sequence into a tuple, reporting bad items; returns MISSING for any other node."""
        if not self._is(node, SequenceNode, path):
            return MISSING
        assert kind.item is not None
        read = []
        for index, item in enumerate(node.items):
            here = f"{path}[{index}]"
            self.positions[here] = (item.line, item.column)
            if isinstance(item, Scalar) and item.kind == "null":
                self.report(here, "the item is empty", "write a value or remove it")
                continue
            value = self.value(kind.item, item, here, (*attributes, index))
            # Keep a placeholder for an unreadable object, so that later indices stay correct.
            read.append(kind.item.cls() if value is MISSING and kind.item.kind == "object" else value)
        return tuple(value for value in read if value is not MISSING)

    def _map(self, node: Node, path: str, scalars: tuple[str, ...]) -> Any:
        """Decodes a mapping of scalars into texts, reporting other values; MISSING for any other node."""
        if not self._is(node, MappingNode, path):
            return MISSING
        read = {}
        for key, value in node.items.items():
            here = child(path, key)
            self.positions[here] = node.keys[key]
            if not isinstance(value, Scalar) or value.kind not in scalars:
                self._not_text(value, here)
            else:
                read[key] = value.text
        return read

    def _plain(self, node: Node, path: str) -> Any:
        """Returns the JSON value of a node. Dates, `on` and `010` are text, as everywhere in a manifest."""
        if isinstance(node, MappingNode):
            self.positions |= {child(path, key): at for key, at in node.keys.items()}
            return {key: self._plain(item, child(path, key)) for key, item in node.items.items()}
        if isinstance(node, SequenceNode):
            self.positions |= {f"{path}[{index}]": (item.line, item.column) for index, item in enumerate(node.items)}
            return [self._plain(item, f"{path}[{index}]") for index, item in enumerate(node.items)]
        if node.kind == "int" and len(node.text) <= 20 and -(2**63) <= int(node.text) < 2**63:
            return int(node.text)
        if node.kind == "float" and math.isfinite(float(node.text)):
            return float(node.text)
        if node.kind in ("int", "float"):
            self.report(path, f"{node.text[:40]} is out of range", "quote it, to keep it as text")
        return None if node.kind == "null" else node.text.lower() == "true" if node.kind == "bool" else node.text

    def _expression(self, kind: Type, node: Scalar, path: str) -> Any:
        """Decodes an expression as text, and also accepts a YAML boolean."""
        return node.text.lower() if node.kind == "bool" else self._text(kind, node, path)

    def _text(self, _kind: Type, node: Scalar, path: str) -> Any:
        """Returns a string scalar's text, or reports any other scalar and returns MISSING."""
        if node.kind == "str":
            return node.text
        self._not_text(node, path)
        return MISSING

    def _not_text(self, node: Node, path: str) -> None:
        """Reports that a node is not text, with advice on quoting it."""
        remedy = "write one text"
        if isinstance(node, Scalar):
            remedy = 'write "" for an empty text' if node.kind == "null" else f'quote it: "{node.text[:60]}"'
        self.report(path, f"expected text, got {describe(node)}", remedy)

    def _number(self, _kind: Type, node: Scalar, path: str) -> Any:
        """Returns an integer scalar's value, or reports a problem and returns MISSING."""
        if node.kind != "int":
            unquoted = node.kind == "str" and _is_number(node.text)
            remedy = f"remove the quotes: {node.text}" if unquoted else "write digits only"
            self.report(path, f"expected a whole number, got {describe(node)}", remedy)
            return MISSING
        if len(node.text) > _NUMBER_DIGITS_MAX:
            self.report(path, f"{node.text[:40]} is out of range", "use a smaller number")
            return MISSING
        return int(node.text)

    def _seconds(self, kind: Type, node: Scalar, path: str) -> Any:
        """Decodes a whole number of seconds into milliseconds."""
        read = self._number(kind, node, path)
        return read if read is MISSING else read * 1000

    def _switch(self, kind: Type, node: Scalar, path: str) -> Any:
        """Decodes true or false."""
        return node.text.lower() == "true" if node.kind == "bool" else self._mismatch(kind, node, path)

    def _choice(self, kind: Type, node: Scalar, path: str) -> Any:
        """Returns the enum member that the text names, or reports a problem and returns MISSING."""
        words = [member.value for member in kind.cls]
        if node.text in words:
            return kind.cls(node.text)
        self.report(path, f"{node.text[:60]!r} is not one of {', '.join(words)}", suggest(node.text, words, "use "))
        return MISSING

    def _port(self, kind: Type, node: Scalar, path: str) -> Any:
        return node.text if node.kind in ("int", "str") and node.text else self._mismatch(kind, node, path)

    def _scalar_string(self, kind: Type, node: Scalar, path: str) -> Any:
        return node.text if node.kind in ("int", "float", "str") else self._mismatch(kind, node, path)

    def _mode(self, kind: Type, node: Scalar, path: str) -> Any:
        """Decodes a file mode. As in Kubernetes, digits without a leading zero are decimal: 420 is 0644."""
        if _MODE.fullmatch(node.text) and (mode := int(node.text, 8 if node.text[0] == "0" else 10)) <= 0o7777:
            return mode
        return self._mismatch(kind, node, path)

    def _quantity(self, kind: Type, node: Scalar, path: str) -> Any:
        """Parses a quantity such as a size or a duration, or reports a problem and returns MISSING."""
        _, remedy, parse = _SCALARS[kind.kind]
        assert parse is not None
        if node.kind == "bool":
            return self._mismatch(kind, node, path)
        try:
            return parse(node.text)
        except quantity.QuantityError as error:
            if kind.kind == "duration" and node.text.isascii() and node.text.isdigit():
                remedy = f"add a unit: {node.text[:20]}s"
            self.report(path, str(error).split(" such as ")[0], remedy)
            return MISSING

    def _unknown(self, cls: type, key: str, value: Node, path: str, at: tuple[int, int]) -> None:
        """Reports an unknown or unsupported field with a suggestion, and ignores read-only ones."""
        here = child(path, key)
        later = schema.UNSUPPORTED.get(cls, {})
        known = next((name for name in later if key in (name, schema.snake(name))), None)
        if known is not None:
            if not _asks_for_nothing(value):
                what = f"the field {known!r} is not supported by this version"
                self.report(here, what, later[known], at=at)
                if known == "module":
                    self.suggested.add(child(path, "image"))
            return
        if key in schema.READ_ONLY.get(cls, ()):
            return
        unlisted = schema.SET_BY_FABRIC.get(cls, ())
        names = [field.key for field in schema.fields(cls) if field.key not in unlisted] + list(later)
        elsewhere = schema.ELSEWHERE.get(key)
        if elsewhere is not None and (elsewhere in names or "." in elsewhere):
            remedy = f"did you mean {elsewhere!r}?"
            self.suggested.add(child(path, elsewhere))
        else:
            close = difflib.get_close_matches(key, names, n=1, cutoff=0.6)
            if close:
                self.suggested.add(child(path, close[0]))
            remedy = suggest(key, names, "it has ")
        self.report(here, f"unknown field {key[:60]!r}", remedy, at=at)


def _is_number(text: str) -> bool:
    return text.removeprefix("-").isdigit() and text.isascii()


def _keys(cls: type) -> dict[str, Field]:
    """Returns a class's schema fields by their manifest key and by their snake-case name."""
    table: dict[str, Field] = {}
    for field in schema.fields(cls):
        table.setdefault(field.key, field)
        table.setdefault(field.snake, field)
    return table


def suggest(word: str, words: list[str], otherwise: str) -> str:
    """Returns the remedy for a word that is not in `words`: the closest match, or the full list."""
    if not words:
        return "leave it out"
    by_lower = {candidate.lower(): candidate for candidate in words}
    close = difflib.get_close_matches(word.lower(), by_lower, n=1, cutoff=0.6)
    if close:
        return f"did you mean {by_lower[close[0]]!r}?"
    return otherwise + (f"{', '.join(words[:-1])} or {words[-1]}" if len(words) > 1 else words[0])


def _asks_for_nothing(node: Node) -> bool:
    """Returns whether a YAML node is empty, null or false."""
    if isinstance(node, MappingNode | SequenceNode):
        return not node.items
    return node.kind == "null" or (node.kind == "bool" and node.text.lower() == "false")
