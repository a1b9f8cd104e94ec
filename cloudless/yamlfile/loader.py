"""Parses YAML or JSON text into trees with source positions, one per document.

It uses libyaml's event stream instead of a stock loader, so that parsing needs no recursion, alias expansion is
bounded, duplicate keys are rejected, and scalars follow the YAML 1.2 core schema (`yes` and `1:30` stay strings).
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any, Final

import yaml

from cloudless.yamlfile.problem import FileProblem

BYTES_MAX: Final = 16 * 2**20
DEPTH_MAX: Final = 64
NODES_MAX: Final = 500_000  # per file, with aliases expanded
EXPANDED_BYTES_MAX: Final = BYTES_MAX  # of the keys and scalars of one file as UTF-8, aliases expanded
KEY_LENGTH_MAX: Final = 1024  # YAML's own limit for implicit keys; a key is repeated in the path of each value below it
PROBLEMS_MAX: Final = 200  # per file; nobody would read more

_Loader: Any = getattr(yaml, "CLoader", yaml.Loader)
_NULL: Final = re.compile(r"(?:null|Null|NULL|~|)")
_BOOL: Final = re.compile(r"(?:true|True|TRUE|false|False|FALSE)")
_INT: Final = re.compile(r"[-+]?(?:0|[1-9][0-9]*)")
_FLOAT: Final = re.compile(r"[-+]?(?:[0-9]+\.[0-9]*|\.[0-9]+|[0-9]+(?=[eE]))(?:[eE][-+]?[0-9]+)?")
_SURROGATES: Final = re.compile(r"(?<!\\)((?:\\\\)*)\\u([dD][89abAB][0-9a-fA-F]{2})\\u([dD][c-fC-F][0-9a-fA-F]{2})")
# Characters that JSON allows unescaped, but YAML 1.1 rejects or treats as line breaks.
_JSON_PLAIN: Final = {code: f"\\u{code:04x}" for code in (*range(0x7F, 0xA0), 0x2028, 0x2029, 0xFEFF, 0xFFFE, 0xFFFF)}
_STR_TAG: Final = "tag:yaml.org,2002:str"
_TOO_DEEP: Final = f"values are nested deeper than {DEPTH_MAX} levels", "flatten them"
_STANDARD_TAGS: Final = tuple(f"tag:yaml.org,2002:{name}" for name in ("bool", "int", "float", "seq", "map"))
_SECRET_KEYS: Final = ("data", "stringData")


@dataclass(slots=True)
class Scalar:
    """Holds a YAML scalar. `kind` is null, bool, int, float or str; `text` is as written, without quotes."""

    line: int
    column: int
    kind: str
    text: str
    size: int = 1  # values in it, aliases expanded
    depth: int = 1  # levels of nesting
    tag: str = field(default="", compare=False)  # as written, such as !reset
    plain: bool = field(default=False, compare=False)  # not quoted, so another schema may read it as a number


@dataclass(slots=True)
class Sequence:
    line: int
    column: int
    items: list[Node] = field(default_factory=list)
    size: int = 1
    depth: int = 1
    tag: str = field(default="", compare=False)


@dataclass(slots=True)
class Mapping:
    """Holds a YAML mapping. `items` has a node for each key, in the file's order; `keys` has each key's position."""

    line: int
    column: int
    items: dict[str, Node] = field(default_factory=dict)
    keys: dict[str, tuple[int, int]] = field(default_factory=dict)
    size: int = 1
    depth: int = 1
    tag: str = field(default="", compare=False)


Node = Scalar | Sequence | Mapping


def plain_kind(text: str) -> str:
    """Returns the type of an unquoted scalar: null, bool, int, float or str."""
    if _NULL.fullmatch(text):
        return "null"
    if _BOOL.fullmatch(text):
        return "bool"
    if _INT.fullmatch(text):
        return "int"
    return "float" if _FLOAT.fullmatch(text) else "str"


def utf8_length(text: str) -> int:
    return len(text) if text.isascii() else len(text.encode("utf-8", "surrogatepass"))


def load(
    data: bytes | str, file: str, *, standard_tags: bool = False, own_tags: tuple[str, ...] = ()
) -> tuple[list[Node], list[FileProblem]]:
    """Returns a file's non-empty documents and its problems. After a syntax error, only the documents before it.

    With `standard_tags`, !!bool, !!int, !!float, !!seq and !!map are ignored instead of refused. `own_tags` are
    accepted too, and the caller finds them in each node's `tag`.
    """
    text, problem = _text(data, file)
    if problem is not None:
        return [], [problem]
    composer = _Composer(file, own_tags + (_STANDARD_TAGS if standard_tags else ()))
    try:
        composer.run(text)
    except _Refused as refused:
        composer.problems.append(refused.problem)
    except yaml.MarkedYAMLError as error:
        from cloudless.yamlfile import pasted

        composer.problems.append(pasted.syntax_error_cause(text, _syntax_problem(error, file)))
    except yaml.YAMLError as error:
        message = str(getattr(error, "reason", "") or error).splitlines()[0]
        before = text.encode()[: max(0, getattr(error, "position", 0))]
        line, column = before.count(b"\n") + 1, len(before) - before.rfind(b"\n")
        composer.problems.append(
            FileProblem(file, line, column, "", f"this is not YAML: {message}", "remove the character")
        )
    return composer.documents, composer.problems


def _text(data: bytes | str, file: str) -> tuple[str, FileProblem | None]:
    """Decodes a file and adapts JSON's escapes for the YAML parser. Returns the text, or a problem."""
    if len(data) > BYTES_MAX:
        remedy = "split it into several files"
        return "", FileProblem(file, 0, 0, "", f"the file is larger than {BYTES_MAX // 2**20} MiB", remedy)
    try:
        text = data.decode("utf-8") if isinstance(data, bytes) else data
        text.encode("utf-8")
    except UnicodeDecodeError as error:
        before = data[: error.start]
        assert isinstance(before, bytes)
        line = before.count(b"\n") + 1
        column = error.start - before.rfind(b"\n")
        return "", FileProblem(file, line, column, "", "the file is not UTF-8 text", "save it as UTF-8")
    except UnicodeEncodeError:
        return "", FileProblem(file, 0, 0, "", "the text contains an unpaired surrogate", "save it as UTF-8")
    # JSON writes characters beyond the basic plane as surrogate pairs, which YAML does not know.
    text = _SURROGATES.sub(_join_surrogates, text.removeprefix("\ufeff"))
    if text.lstrip()[:1] == "{":
        text = text.translate(_JSON_PLAIN)
    return text, None


def _join_surrogates(found: re.Match[str]) -> str:
    """Returns the match's prefix followed by the character that its escaped surrogate pair encodes."""
    high, low = int(found[2], 16) - 0xD800, int(found[3], 16) - 0xDC00
    return found[1] + chr(0x10000 + (high << 10) + low)


def _syntax_problem(error: yaml.MarkedYAMLError, file: str) -> FileProblem:
    mark = error.problem_mark or error.context_mark
    line, column = (mark.line + 1, mark.column + 1) if mark else (0, 0)
    if error.problem == "exceeded maximum nesting depth":  # libyaml looks ahead, and may reach its own limit first
        return FileProblem(file, line, column, "", *_TOO_DEEP)
    message = error.problem or error.context or "unreadable"
    if error.context and error.problem:
        message = f"{error.problem} {error.context}"
    remedy = "check the indentation, colons and quotes around here"
    if "cannot start any token" in message:
        remedy = "indent with spaces, not tabs, and quote text that starts with a special character"
    elif "could not find expected ':'" in message or "mapping values are not allowed" in message:
        remedy = "write key: value, and quote text that contains ': '"
    return FileProblem(file, line, column, "", f"this is not YAML: {message}", remedy)


def _unquoted(character: str) -> tuple[str, str]:
    """Returns the message and remedy for unquoted text that begins with this character."""
    return f"text that begins with {character} has to be in quotes", "quote it"


class _Refused(Exception):
    def __init__(self, problem: FileProblem) -> None:
        self.problem = problem


@dataclass(slots=True)
class _Open:
    """Holds a collection whose end has not been seen, and the key that waits for its value."""

    node: Sequence | Mapping
    anchor: str | None
    bytes_before: int  # expanded bytes of the file before the collection
    key: str | None = None
    key_at: tuple[int, int] = (0, 0)
    merges: list[tuple[Node, tuple[int, int]]] = field(default_factory=list)


class _Composer:
    def __init__(self, file: str, ignored_tags: tuple[str, ...]) -> None:
        self.file = file
        self._ignored_tags = ignored_tags
        self.documents: list[Node] = []
        self.problems: list[FileProblem] = []
        self._stack: list[_Open] = []
        self._anchors: dict[str, tuple[Node, int]] = {}  # each with its expanded bytes
        self._root: Node | None = None
        self._nodes = 0
        self._bytes = 0

    def run(self, text: str) -> None:
        """Parses the YAML text, and builds its documents and problems from the parser's events."""
        handlers: dict[type, Callable[[Any, int, int], None]] = {
            yaml.ScalarEvent: self._scalar,
            yaml.AliasEvent: self._alias,
            yaml.MappingStartEvent: self._start,
            yaml.SequenceStartEvent: self._start,
            yaml.MappingEndEvent: self._end,
            yaml.SequenceEndEvent: self._end,
            yaml.DocumentStartEvent: self._document_start,
            yaml.DocumentEndEvent: self._document_end,
        }
        for event in yaml.parse(text, Loader=_Loader):
            handler, mark = handlers.get(type(event)), event.start_mark
            if handler is not None and mark is not None:
                handler(event, mark.line + 1, mark.column + 1)

    def _refuse(self, line: int, column: int, message: str, remedy: str) -> _Refused:
        """Returns the exception that stops parsing with this problem."""
        return _Refused(FileProblem(self.file, line, column, "", message, remedy))

    def _report(self, line: int, column: int, message: str, remedy: str) -> None:
        """Records a problem without raising, unless the limit of problems is reached."""
        if len(self.problems) < PROBLEMS_MAX:
            self.problems.append(FileProblem(self.file, line, column, "", message, remedy))

    def _report_tag(self, tag: str, line: int, column: int) -> None:
        """Reports an unsupported YAML tag, unless it is to be ignored."""
        if tag in self._ignored_tags:
            return
        known = (f"the tag {tag!r} is not supported", "remove it")
        self._report(line, column, *(_unquoted("!") if self._within_secret() else known))

    def _within_secret(self) -> bool:
        """Returns whether the current node may be a secret value, which error messages must not quote."""
        return any(parent.key in _SECRET_KEYS for parent in self._stack)

    def _document_start(self, _event: object, _line: int, _column: int) -> None:
        self._root = None
        self._anchors.clear()

    def _document_end(self, _event: object, _line: int, _column: int) -> None:
        """Appends the document's root to the results, unless it is empty or null."""
        if self._root is not None and not (isinstance(self._root, Scalar) and self._root.kind == "null"):
            self.documents.append(self._root)

    def _count(self, nodes: int, line: int, column: int) -> None:
        """Counts values, and raises _Refused once the file expands to more than NODES_MAX."""
        self._nodes += nodes
        if self._nodes > NODES_MAX:
            raise self._refuse(line, column, f"the file expands to more than {NODES_MAX} values", "split it")

    def _count_bytes(self, length: int, line: int, column: int) -> None:
        """Adds to the total of expanded bytes, and refuses the file once it exceeds the limit."""
        self._bytes += length
        if self._bytes > EXPANDED_BYTES_MAX:
            message = f"the file expands to more than {EXPANDED_BYTES_MAX // 2**20} MiB of text"
            raise self._refuse(line, column, message, "use fewer aliases of long values, or split the file")

    def _scalar(self, event: Any, line: int, column: int) -> None:
        """Counts a scalar against the limits, resolves its kind, records its anchor, and adds it."""
        length = utf8_length(event.value)
        self._count(1, line, column)
        self._count_bytes(length, line, column)
        if event.tag is not None and event.tag not in ("!", _STR_TAG):
            self._report_tag(event.tag, line, column)
        # libyaml gives '' for the style of a plain scalar, the Python parser None.
        plain = not event.style and event.tag not in ("!", _STR_TAG)
        if plain and length > len(event.value):
            from cloudless.yamlfile import pasted

            follows_key = bool(self._stack) and self._stack[-1].key is not None and self._stack[-1].key_at[0] == line
            if problem := pasted.misplaced_space(self.file, line, column, event.value, follows_key=follows_key):
                raise _Refused(problem)
        node = Scalar(
            line, column, plain_kind(event.value) if plain else "str", event.value, 1, 1, event.tag or "", plain
        )
        if event.anchor is not None:
            self._anchors[event.anchor] = node, length
        self._add(node)

    def _alias(self, event: Any, line: int, column: int) -> None:
        """Adds the anchored node again and counts its size against the limits; raises if it is undefined."""
        node, length = self._anchors.get(event.anchor, (None, 0))
        if node is None and self._within_secret():
            raise self._refuse(line, column, *_unquoted("*"))
        if node is None:
            raise self._refuse(line, column, f"the alias *{event.anchor} has no anchor before it", "define it first")
        self._count(node.size, line, column)
        self._count_bytes(length, line, column)
        self._add(node)

    def _start(self, event: Any, line: int, column: int) -> None:
        """Opens a mapping or a sequence on the stack, after checking the limits."""
        self._count(1, line, column)
        self._check_depth(1, line, column)
        if event.tag is not None and event.tag != "!":
            self._report_tag(event.tag, line, column)
        kind = Mapping if isinstance(event, yaml.MappingStartEvent) else Sequence
        self._stack.append(_Open(kind(line, column, tag=event.tag or ""), event.anchor, self._bytes))

    def _end(self, _event: object, _line: int, _column: int) -> None:
        """Closes the innermost collection, applies its merge keys, and adds it to its parent."""
        closed = self._stack.pop()
        node = closed.node
        if isinstance(node, Mapping):
            for merged, place in closed.merges:
                self._merge(node, merged, place)
        children = tuple(node.items.values() if isinstance(node, Mapping) else node.items)
        node.size = 1 + sum(child.size for child in children)
        node.depth = 1 + max((child.depth for child in children), default=0)
        # Registered only once complete, so that a collection cannot contain itself.
        if closed.anchor is not None:
            self._anchors[closed.anchor] = node, self._bytes - closed.bytes_before
        self._add(node)

    def _check_depth(self, depth: int, line: int, column: int) -> None:
        if len(self._stack) + depth > DEPTH_MAX:
            raise self._refuse(line, column, *_TOO_DEEP)

    def _add(self, node: Node) -> None:
        """Puts a complete node where it belongs: as a key, a value, an item, or the document itself."""
        if not self._stack:
            self._root = node
            return
        self._check_depth(node.depth, node.line, node.column)
        top = self._stack[-1]
        if isinstance(top.node, Sequence):
            top.node.items.append(node)
        elif top.key is None:
            self._key(top, node)
        else:
            key, top.key = top.key, None
            self._value(top, top.node, key, node)

    def _key(self, top: _Open, node: Node) -> None:
        """Sets the node as the open mapping's pending key, rejecting long or non-scalar keys."""
        top.key_at = (node.line, node.column)
        if isinstance(node, Scalar):
            if len(node.text) > KEY_LENGTH_MAX:
                raise self._refuse(*top.key_at, f"a key is longer than {KEY_LENGTH_MAX} characters", "shorten it")
            top.key = node.text
            return
        self._report(node.line, node.column, "a key must be a scalar", "write key: value")
        top.key = ""

    def _value(self, top: _Open, target: Mapping, key: str, node: Node) -> None:
        """Stores the value under the key, deferring `<<` merges and reporting duplicate keys."""
        line, column = top.key_at
        if key == "<<":
            top.merges.append((node, top.key_at))
        elif key in target.items:
            first = target.keys[key][0]
            self._report(line, column, f"the key {key!r} is already set in line {first}", "remove one of the two")
        else:
            target.items[key] = node
            target.keys[key] = top.key_at

    def _merge(self, target: Mapping, merged: Node, place: tuple[int, int]) -> None:
        """Applies YAML's merge key `<<`. The mapping's own keys take precedence."""
        for source in merged.items if isinstance(merged, Sequence) else [merged]:
            if not isinstance(source, Mapping):
                self._report(*place, "<< merges mappings only", "give it an alias of a mapping")
                continue
            for key, value in source.items.items():
                if key not in target.items:
                    self._count(value.size, *place)
                    target.items[key] = value
                    target.keys[key] = source.keys[key]
