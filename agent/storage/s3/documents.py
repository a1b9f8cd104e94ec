"""Reads and writes S3's XML documents."""

import re
import time
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final
from xml.etree.ElementTree import Element

from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.s3 import xml_documents as s3_xml

DECLARATION: Final = b'<?xml version="1.0" encoding="UTF-8"?>\n'
BYTES_MAX: Final = 4 << 20  # 10,000 parts with SHA-512 checksums need 2.3 MiB
_NAMESPACE: Final = ' xmlns="http://s3.amazonaws.com/doc/2006-03-01/"'
_SPECIAL: Final = re.compile("[&<>\x00-\x1f\ud800-\udfff\ufffe\uffff]")
_ENTITIES: Final = {"&": "&amp;", "<": "&lt;", ">": "&gt;"}


class Markup(str):
    """Marks XML that is written as it is. Every other string is escaped."""


def render(root: str, fields: Mapping[str, object] | str) -> bytes:
    """Returns an XML document without its declaration. A mapping becomes nested elements, a list repeats its element,
    and None is left out."""
    return f"<{root}{'' if root in ('Error', 'PostResponse') else _NAMESPACE}>{_render_value(fields)}</{root}>".encode()


def joined(groups: Iterable[Mapping[str, Any]]) -> Markup:
    """Joins elements of different names, keeping their order."""
    return Markup("".join(map(_render_value, groups)))


def _render_value(value: Any) -> str:
    """Renders a value as XML: escaped text, a number or boolean, or a mapping as nested elements."""
    if isinstance(value, str):
        return value if isinstance(value, Markup) else _SPECIAL.sub(_escape, value)
    if isinstance(value, int):
        return str(value).lower()
    return "".join(
        [
            f"<{name}>{_render_value(item)}</{name}>"
            for name, items in value.items()
            if items is not None
            for item in (items if isinstance(items, list) else (items,))
        ]
    )


def _escape(match: re.Match[str]) -> str:
    """Escapes one special character. XML 1.0 has no form for most control characters. Like S3, this writes a character
    reference, which encoding-type=url avoids."""
    character = match[0]
    return "\ufffd" if "\ud800" <= character <= "\udfff" else _ENTITIES.get(character) or f"&#{ord(character)};"


def timestamp(at_ms: int) -> str:
    """Formats a time in whole seconds, so that it equals Last-Modified."""
    return time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime(at_ms // 1000))


class Node:
    """Wraps an XML element of a request, and rejects unknown children."""

    def __init__(self, element: Element, known: Collection[str]) -> None:
        """Indexes the element's children by name, and raises NotImplemented for an unknown one."""
        self._children: dict[str, list[Element]] = {}
        for child in element:
            if (name := child.tag) not in known:
                raise not_implemented(f"the element {name[:64]!r} in {element.tag}")
            self._children.setdefault(name, []).append(child)

    def __contains__(self, name: str) -> bool:
        return name in self._children

    def nodes(self, name: str, *known: str) -> list[Node]:
        """Returns the children with this name, each of which may have only the `known` children."""
        return [Node(child, known) for child in self._children.get(name, ())]

    def node(self, name: str, *known: str) -> Node:
        """Returns the only child with this name, or an empty node if there is none."""
        self._check_single(name)
        return Node(self._children[name][0] if name in self else Element(name), known)

    def texts(self, name: str) -> list[str]:
        """Returns the texts of all children of this name, and raises if one has child elements."""
        children = self._children.get(name, ())
        if any(len(child) for child in children):
            raise malformed(f"{name} must contain text only")
        return [child.text or "" for child in children]

    def text(self, name: str, default: str | None = None) -> str:
        """Returns the text of the only child with this name. Without a default, the child is required."""
        self._check_single(name)
        if name in self:
            return self.texts(name)[0]
        if default is None:
            raise malformed(f"{name} is missing")
        return default

    def integer(self, name: str) -> int:
        if not re.fullmatch(r"-?[0-9]{1,18}", text := self.text(name).strip()):
            raise malformed(f"{name} must be an integer")
        return int(text)

    def _check_single(self, name: str) -> None:
        if len(self._children.get(name, ())) > 1:
            raise malformed(f"{name} is given twice")


def parse(data: bytes, root: str, *known: str) -> Node:
    """Parses a document whose `root` element may have only the `known` children. Raises S3Error."""
    try:
        element = s3_xml.parse(data)
    except s3_xml.MalformedXml as error:
        raise malformed(str(error)) from None
    if element.tag != root:
        raise malformed(f"its root must be {root}")
    return Node(element, known)


def malformed(cause: str) -> S3Error:
    return S3Error("MalformedXML", f"the XML document is invalid: {cause}")
