"""Finds the settings in a YAML file. `files` imports it on first use, since a daemon may have no such file."""

import difflib
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from cloudless.config.fields import Leaf
from cloudless.config.values import show
from cloudless.errors import InvalidArgument
from cloudless.yamlfile.document import decimal, load_document
from cloudless.yamlfile.loader import BYTES_MAX, Mapping, Node, Scalar, Sequence

# YAML 1.1's other spellings of booleans. They stay text in settings of any other type.
_SWITCHES: Final = {"yes": "true", "on": "true", "no": "false", "off": "false"}


def read(path: Path, known: dict[tuple[str, ...], Leaf]) -> list[tuple[tuple[str, ...], object, str]]:
    """Returns the path, value and source of each setting in the file. Raises as `files.read_entries`."""
    try:
        with path.open("rb") as file:
            document = load_document(file.read(BYTES_MAX + 1), str(path))
    except OSError as error:
        raise _bad(f"cannot read {path}: {error.strerror}") from None
    except ValueError as error:
        raise _bad(str(error)) from None
    return [] if document is None else list(_entries(document, (), path, known))


def _entries(
    section: Node, prefix: tuple[str, ...], path: Path, known: dict[tuple[str, ...], Leaf]
) -> Iterator[tuple[tuple[str, ...], object, str]]:
    """Yields the path, value and source of each setting in a section. Raises InvalidArgument for a bad one."""
    if _is_null(section):  # all its lines are commented out
        return
    if not isinstance(section, Mapping):
        raise _bad(f"{path}:{section.line}: {'.'.join(prefix) or 'the file'} must be a mapping")
    names = {key[len(prefix)] for key in known if key[: len(prefix)] == prefix}
    for name, node in section.items.items():
        here, place = (*prefix, name), f"{path}:{section.keys[name][0]}"
        if name not in names:
            similar = "".join(f"; did you mean {near}?" for near in difflib.get_close_matches(name, names, 1))
            raise _bad(f"{place}: unknown setting {'.'.join(here)}{similar}")
        if here not in known:
            yield from _entries(node, here, path, known)
        elif not _is_null(node) or show(known[here]):
            source = f"{place}: {'.'.join(here)}"
            try:
                yield here, _value(known[here], node), source
            except ValueError as error:
                raise _bad(f"{source}: {error}") from None


def _value(leaf: Leaf, node: Node) -> object:
    """Converts a setting's YAML node to text, or a list or dict of texts. Raises ValueError for a wrong shape."""
    shape = typing.get_origin(leaf.hint)
    # An empty data_dir would be the working directory.
    if _is_null(node) or (leaf.path == ("data_dir",) and isinstance(node, Scalar) and not node.text):
        # For some settings empty means off, so assuming the default would be unsafe.
        raise ValueError(f"no value; write one, or remove the line for the default ({show(leaf)})")
    if shape is dict and isinstance(node, Mapping):
        return {key: _texts(item) if isinstance(item, Sequence) else _text(item) for key, item in node.items.items()}
    if isinstance(node, Sequence):
        if shape is None and len(node.items) > 1:
            raise ValueError("takes one value, not a list")
        return _texts(node)
    text = _text(node)
    if leaf.hint is bool:
        return _SWITCHES.get(text.lower(), text)
    return decimal(text) if leaf.hint in (int, float) else text  # quantities are int too


def _texts(node: Sequence) -> list[str]:
    """Returns the text of each item in the list, and raises ValueError for an empty item."""
    # A list that lost its only item must not become the empty one, which often means "all".
    if any(map(_is_null, node.items)):
        raise ValueError("an item of the list has no value; write one, or remove the item")
    return [_text(item) for item in node.items]


def _text(node: Node) -> str:
    """Returns a scalar's text, and raises ValueError for a mapping or a list."""
    if not isinstance(node, Scalar):
        found = "mapping" if isinstance(node, Mapping) else "list"
        raise ValueError(f"expected a value, found a {found}; quote text that contains ': ' or brackets")
    return node.text


def _is_null(node: Node) -> bool:
    return isinstance(node, Scalar) and node.kind == "null"


def _bad(message: str) -> InvalidArgument:
    return InvalidArgument(message, reason="BadSetting")
