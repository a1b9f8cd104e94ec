"""Reads a Kubernetes or Compose mapping field by field, and builds a native mapping from its nodes."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from cloudless.manifest.decode import child, describe, suggest
from cloudless.manifest.foreign.field_table import ANYTHING, Table, Treatment
from cloudless.manifest.foreign.origins import Place, PlacedMapping, file_of
from cloudless.yamlfile.loader import EXPANDED_BYTES_MAX, NODES_MAX, Node, Scalar, plain_kind, utf8_length
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Sequence as SequenceNode
from cloudless.yamlfile.problem import FileProblem, Joint, Level

LEAVE_OUT: Final = "leave it out"
REMOVE_UNLESS_NEEDED: Final = "remove it if the app works without it"
_ZERO: Final = re.compile(r"[-+]?[0.]{1,20}(?:[A-Za-zµ]{1,3}[0.]{0,20}){0,3}")  # with any unit
_SUGGESTIONS_MAX: Final = 200  # per file; finding a similar name is slow


class ExpansionExceeded(Exception):
    """The translation of a file has grown beyond its limit and is abandoned."""

    def __init__(self, problem: FileProblem) -> None:
        self.problem = problem


class Translation:
    """Holds one file's problems and warnings, and counts how far it has expanded."""

    def __init__(self, file: str) -> None:
        self.file = file
        self.problems: list[FileProblem] = []
        self.warnings: list[FileProblem] = []
        self.taken: set[tuple[Table, str]] = set()  # lets a test compare a translator with its tables
        self._values = self._bytes = 0

    def count(self, at: tuple[int, int], *texts: str, values: int = 0) -> None:
        """Counts texts and values that are about to be added, and raises ExpansionExceeded above the limits for
        aliases. They apply because a ConfigMap or a variable can be referenced as often as an anchor."""
        self._values += values
        self._bytes += sum(map(utf8_length, texts))
        if self._values > NODES_MAX or self._bytes > EXPANDED_BYTES_MAX:
            limit = f"{NODES_MAX} values" if self._values > NODES_MAX else f"{EXPANDED_BYTES_MAX // 2**20} MiB of text"
            remedy = "repeat fewer long values, or split the file"
            raise ExpansionExceeded(FileProblem(self.file, *at, "", f"the file expands to more than {limit}", remedy))

    def report(self, at: tuple[int, int], path: str, message: str, remedy: str = LEAVE_OUT) -> None:
        """Records a problem at a position in the source file."""
        self.count(at, path, message, remedy)
        self.problems.append(FileProblem(file_of(at) or self.file, *at, path, message, remedy))

    def warn(
        self,
        at: tuple[int, int],
        path: str,
        message: str,
        remedy: str = "",
        *,
        reason: str = "",
        level: Level = Level.WARNING,
        joint: Joint | None = None,
    ) -> None:
        """Records a warning for a field that is accepted but ignored or changed. The message states the consequence."""
        self.count(at, path, message, remedy)
        self.warnings.append(FileProblem(file_of(at) or self.file, *at, path, message, remedy, reason, level, joint))


class Reader:
    """Reads one mapping, which is empty if there is no node. A value of the wrong shape is a problem.

    `table` decides what `close` does with the fields that were not taken; without one they are all refused. `at` is
    the position of the mapping's key.
    """

    def __init__(
        self,
        translation: Translation,
        node: Node | None,
        path: str,
        table: Table | None = None,
        at: tuple[int, int] | None = None,
    ) -> None:
        """Starts with all of the mapping's keys unread, and reports a node that is not a mapping."""
        self.translation = translation
        self.path = path
        self.node = node if isinstance(node, MappingNode) else None
        self.table = table
        own = node.place if isinstance(node, PlacedMapping) else (node.line, node.column) if node else (0, 0)
        self.at: tuple[int, int] = Place(at or own, path)
        self._left = dict(self.node.items) if self.node is not None else {}
        self._remedies: dict[str, str] = {}
        self._children: list[Reader] = []
        if node is not None and self.node is None:
            translation.report(
                self.at, path, f"expected a mapping, got {describe(node)}", "write key: value lines under it"
            )

    def __bool__(self) -> bool:
        return self.node is not None

    def __contains__(self, key: str) -> bool:
        return key in self._left

    def below(self, key: str) -> str:
        """Returns the field path of `key`, for messages."""
        return child(self.path, key)

    def names(self) -> list[str]:
        """Returns the keys that have not been taken yet."""
        return list(self._left)

    def is_null(self, key: str) -> bool:
        """Returns whether the key is present, unread and explicitly null."""
        node = self._left.get(key)
        return isinstance(node, Scalar) and node.kind == "null"

    def peek(self, key: str) -> str:
        """Returns the text of a scalar without taking it; empty if there is none."""
        node = self._left.get(key)
        return node.text if isinstance(node, Scalar) and node.kind != "null" else ""

    def place(self, key: str) -> tuple[int, int]:
        """Returns the position of a key, or of the mapping if the key is absent."""
        at = self.node.keys.get(key) if self.node is not None else None
        return self.at if at is None else Place(at, self.below(key), file_of(at) or file_of(self.at))

    def item_place(self, key: str, index: int, node: Node) -> tuple[int, int]:
        """Returns the position of an item of the list under `key`."""
        at = node.place if isinstance(node, PlacedMapping) else (node.line, node.column)
        return Place(at, f"{self.below(key)}[{index}]", file_of(at) or file_of(self.place(key)))

    def take(self, key: str) -> Node | None:
        """Marks a key as handled and returns its node; None if it is absent or null."""
        node = self._left.pop(key, None)
        if node is not None and self.table is not None:
            self.translation.taken.add((self.table, key))
        return None if isinstance(node, Scalar) and node.kind == "null" else node

    def word(self, key: str) -> str:
        """Takes a scalar and returns its text; empty if there is none."""
        return self.text_of(self.take(key), key)

    def text_of(self, node: Node | None, key: str) -> str:
        """Returns a scalar node's text; for another node, reports a problem and returns an empty string."""
        if node is None:
            return ""
        if isinstance(node, Scalar):
            return node.text
        self.refuse(key, f"expected text, got {describe(node)}", "write a single string")
        return ""

    def number(self, key: str) -> int | None:
        """Takes a field as a whole number, or returns None if it is missing or invalid."""
        node = self.take(key)
        if node is None:
            return None
        if isinstance(node, Scalar) and node.kind == "int" and len(node.text) < 18:
            return int(node.text)
        self.refuse(key, f"expected a whole number, got {describe(node)}", "write digits only")
        return None

    def inner(self, key: str, table: Table | None = None) -> Reader:
        """Takes the mapping under `key` and returns its Reader, with the table that this mapping's table names by
        default."""
        self._children.append(self.detached(key, table))
        return self._children[-1]

    def detached(self, key: str, table: Table | None = None) -> Reader:
        """Returns a Reader as `inner` does, but one that is not closed together with this reader."""
        return Reader(self.translation, self.take(key), self.below(key), table or self.table_of(key), self.place(key))

    def table_of(self, key: str) -> Table | None:
        """Returns the table that describes the fields below the key, or None if there is none."""
        field = self.table.fields.get(key) if self.table is not None else None
        return field.of if field is not None else None

    def items(self, key: str) -> Iterator[Reader]:
        """Takes the list under `key` and yields a Reader for each item."""
        for number, node in enumerate(self.nodes(key)):
            self._children.append(self.item(key, number, node))
            yield self._children[-1]

    def item(self, key: str, index: int, node: Node) -> Reader:
        """Returns a Reader for one of `nodes(key)`. It is not closed together with this reader."""
        path, at = f"{self.below(key)}[{index}]", self.item_place(key, index, node)
        return Reader(self.translation, node, path, self.table_of(key), at)

    def nodes(self, key: str) -> list[Node]:
        """Takes the list under `key` and returns its items. Reports a value that is not a list."""
        node = self.take(key)
        if node is None or isinstance(node, SequenceNode):
            return node.items if node is not None else []
        self.refuse(key, f"expected a list, got {describe(node)}", "write it as - item lines or [a, b]")
        return []

    def entries(self, key: str) -> Iterator[tuple[str, str, tuple[int, int]]]:
        """Yields the key, text and position of each entry of a string mapping."""
        inner = self.inner(key)
        for name in list(inner._left):
            yield name, inner.word(name), inner.place(name)

    def passes(self, key: str, *values: str) -> None:
        """Silently accepts a field that is empty or has one of these values, which match the fabric's behaviour."""
        node = self._left.get(key)
        if node is None:
            return
        empty = not node.items if not isinstance(node, Scalar) else node.kind == "null"
        if empty or ANYTHING in values or (isinstance(node, Scalar) and node.text in values):
            del self._left[key]

    def hints(self, remedies: Mapping[str, str]) -> None:
        """Sets the remedies to report for keys that are not taken."""
        self._remedies.update(remedies)

    def demand(self, selector: MappingNode, key: str, value: Scalar, path: str) -> None:
        """Adds a required node label to the selector. Reports a problem at `path` if the selector has another value for
        it."""
        before = selector.items.get(key)
        if isinstance(before, Scalar) and before.text != value.text:
            what = f"{key[:60]} must be both {before.text[:60]} and {value.text[:60]}, so no node matches"
            self.translation.report((value.line, value.column), path, what, "remove one of the two")
        selector.items[key], selector.keys[key] = value, (value.line, value.column)

    def refuse(self, key: str, message: str, remedy: str = LEAVE_OUT) -> None:
        """Marks a field as read, and reports a problem at its position."""
        self._left.pop(key, None)
        self.translation.report(self.place(key), self.below(key), message, remedy)

    def warn(
        self, key: str, consequence: str, remedy: str = "", *, level: Level = Level.WARNING, joint: Joint | None = None
    ) -> None:
        """Takes a field, and warns that its value is ignored or changed."""
        self._left.pop(key, None)
        self.translation.warn(self.place(key), self.below(key), consequence, remedy, level=level, joint=joint)

    def warn_of_zero(self, *keys: str, outcome: str = "the default applies") -> None:
        """Takes each of these fields that is 0, and warns that 0 counts as unset. Call it before reading them."""
        for key in keys:
            if _ZERO.fullmatch(self.peek(key)):
                self.warn(key, f"0 counts as not set, so {outcome}", "leave it out, or change it")

    def close(self) -> None:
        """Warns of, or refuses, each field that was not taken, also in the readers from `inner` and `items`."""
        for reader in self._children:
            reader.close()
        for key in list(self._left):
            if self.table is not None:
                self._apply(self.table, key)
                continue
            self.passes(key, "false")  # a disabled feature needs no support
            if key in self._left:
                self.refuse(key, "this is not supported", self._remedies.get(key, LEAVE_OUT))

    def _apply(self, table: Table, key: str) -> None:
        """Accepts, warns of or refuses a key that was not taken, as the table specifies."""
        field = table.fields.get(key)
        if field is None:
            if table.extensions and key.startswith("x-"):
                del self._left[key]
                return
            names = sorted(table.fields) if len(self.translation.problems) < _SUGGESTIONS_MAX else []
            remedy = suggest(key, names, "it has ")
            is_long = remedy.startswith("it has ") and len(names) > 12
            node = self._left[key]
            is_empty = (node.kind == "null" or node.text == "false") if isinstance(node, Scalar) else not node.items
            report = self.warn if table.lenient and is_empty else self.refuse
            report(key, f"unknown field {key[:60]!r}", "check its spelling and indentation" if is_long else remedy)
            return
        self.passes(key, *field.unless)
        if key not in self._left:
            return
        if field.treatment is Treatment.IGNORED:
            level = Level.DETAIL if field.is_harmless else Level.WARNING
            self.warn(key, f"ignored: {field.text}", field.remedy or REMOVE_UNLESS_NEEDED, level=level)
        elif field.treatment is Treatment.REFUSED:
            self.refuse(key, f"not supported: {field.text}", field.remedy)
        else:  # honoured, but not with this value or beside these other fields
            message = f"this value is not supported: {field.text}" if field.text else "this is not supported here"
            self.refuse(key, message, self._remedies.get(key, LEAVE_OUT))


class Writer:
    """Builds a native mapping. Paths are dotted, and intermediate mappings are created.

    Pass positions that come from a Reader (`at`, `place`, `item_place`): they carry the user's field path, which
    `origins.in_source_terms` puts into the messages of native decoding and validation.
    """

    def __init__(self, at: tuple[int, int]) -> None:
        self.node: MappingNode = PlacedMapping(*at, place=at)

    def put(self, path: str, node: Node | None, at: tuple[int, int] | None = None) -> None:
        """Sets the field at `path`. Does nothing if `node` is None."""
        if node is None:
            return
        place = at or (node.line, node.column)
        target = self.node
        *above, key = path.split(".")
        for name in above:
            target.keys.setdefault(name, place)
            inner = target.items.setdefault(name, MappingNode(*place))
            assert isinstance(inner, MappingNode)
            target = inner
        target.items[key] = node
        target.keys[key] = place

    def text(self, path: str, text: str, at: tuple[int, int]) -> None:
        """Sets a string field, unless the text is empty."""
        if text:
            self.put(path, Scalar(*at, "str", text), at)

    def number(self, path: str, number: int | None, at: tuple[int, int]) -> None:
        """Writes an integer at a path, unless it is None."""
        if number is not None:
            self.put(path, Scalar(*at, "int", str(number)), at)

    def switch(self, path: str, *, on: bool, at: tuple[int, int]) -> None:
        self.put(path, Scalar(*at, "bool", "true" if on else "false"), at)

    def move(self, source: Reader, *names: str, **renamed: str) -> None:
        """Copies fields unchanged: `names` keep their keys, and `renamed` is given as new="old"."""
        for new, old in ({name: name for name in names} | renamed).items():
            self.put(new, source.take(old), source.place(old))

    def list(self, path: str, nodes: Iterable[Node], at: tuple[int, int]) -> None:
        """Sets a list field, unless there are no nodes."""
        if items := [*nodes]:
            self.put(path, SequenceNode(*at, items), at)


def word(root: Node, key: str) -> str:
    """Returns the text of the scalar under `key`, or "" if there is none."""
    node = root.items.get(key) if isinstance(root, MappingNode) else None
    return node.text if isinstance(node, Scalar) else ""


def plain(text: str, at: tuple[int, int]) -> Scalar:
    """Returns a scalar typed like unquoted YAML: a number if it looks like one."""
    return Scalar(*at, plain_kind(text), text)


def texts(words: list[str], at: tuple[int, int]) -> list[Node]:
    """Returns the words as string scalars at one position."""
    return [Scalar(*at, "str", word) for word in words]
