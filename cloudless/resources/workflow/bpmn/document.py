"""Reads XML into a tree with line numbers. It refuses DTDs, and with them all entities."""

from __future__ import annotations

import codecs
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any, Final
from xml.sax import SAXParseException
from xml.sax.handler import ContentHandler

from cloudless.host import extras
from cloudless.workflow.engine.limits import DEFINITION_BYTES_MAX

with extras.needed("expressions", "reading BPMN"):
    from defusedxml import DefusedXmlException
    from defusedxml.expatreader import create_parser

DEPTH_MAX: Final = 64

# Names have these prefixes, whatever the file's own are. Those of other namespaces have `other:`.
_PREFIXES: Final = {
    "http://www.omg.org/spec/BPMN/20100524/MODEL": "",
    "http://camunda.org/schema/zeebe/1.0": "zeebe:",
    "http://camunda.org/schema/1.0/bpmn": "camunda:",
    "http://activiti.org/bpmn": "camunda:",  # its former name, which Camunda 7 still reads
}
_OTHER: Final = "other:"
_DMN: Final = re.compile(r"https?://www\.omg\.org/spec/DMN/\d{8}/(MODEL/?|dmn(11)?\.xsd)")  # has the prefix `dmn:`
_STARTS: Final = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
    (codecs.BOM_UTF8, "utf-8-sig"),
    (b"<\0", "utf-16-le"),
    (b"\0<", "utf-16-be"),
)
_DECLARED: Final = re.compile(rb"""<\?xml[^>]{1,100}?encoding\s*=\s*["']([A-Za-z][\w.-]{0,40})["']""")
_NO_CHARSETS: Final = ("idna", "punycode", "unicode-escape", "raw-unicode-escape", "undefined")


@dataclass(frozen=True, slots=True, order=True)
class Remark:
    """Is a refusal or a warning about a file. `element` is a tag with an id, or empty for the whole file."""

    line: int
    element: str
    message: str
    remedy: str = ""

    @property
    def located(self) -> str:
        """Returns the message with its line and element in front."""
        return ": ".join(filter(None, (f"line {self.line}" if self.line else "", self.element, self.message)))

    def __str__(self) -> str:
        return f"{self.located}; {self.remedy}" if self.remedy else self.located


class Unreadable(Exception):
    """Reports that a file is not valid BPMN or DMN, or exceeds a limit."""

    def __init__(self, line: int, message: str, remedy: str) -> None:
        self.finding = Remark(line, "", message, remedy)
        super().__init__(str(self.finding))


@dataclass(slots=True, eq=False)
class Element:
    tag: str
    line: int
    attributes: dict[str, str]
    children: list[Element] = field(default_factory=list)
    text: str = ""  # without surrounding whitespace

    @property
    def id(self) -> str:
        return self.get("id")

    def get(self, name: str) -> str:
        return self.attributes.get(name, "").strip()

    def flag(self, name: str, *, default: bool = False) -> bool:
        return self.get(name) in ("true", "1") if self.get(name) else default

    def reference(self, name: str) -> str:
        """Returns the id in an attribute that is a qualified name."""
        return self.get(name).rpartition(":")[2]

    def all(self, tag: str) -> list[Element]:
        """Returns the direct children with this tag."""
        return [child for child in self.children if child.tag == tag]

    def child(self, tag: str) -> Element | None:
        return next((child for child in self.children if child.tag == tag), None)

    def extensions(self) -> list[Element]:
        return [extension for holder in self.all("extensionElements") for extension in holder.children]

    def extension(self, tag: str) -> Element | None:
        return next((extension for extension in self.extensions() if extension.tag == tag), None)

    def walk(self) -> Iterator[Element]:
        """Yields this element and all of its descendants in document order."""
        todo = [self]
        while todo:
            yield (element := todo.pop())
            todo += reversed(element.children)


def decode(data: bytes) -> str:
    """Decodes a file by its byte order mark or its XML declaration. Raises Unreadable."""
    _check_size(len(data) // 4)
    declared = _DECLARED.match(data)
    name = next((name for start, name in _STARTS if data.startswith(start)), "")
    name = name or (declared[1].decode() if declared else "utf-8")
    try:
        if codecs.lookup(name).name in _NO_CHARSETS:
            raise LookupError(name)
        return data.decode(name)
    except LookupError:
        raise Unreadable(1, f"the encoding {name} is not known", "save the file as UTF-8") from None
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise Unreadable(line, f"the file is not valid {name}", "save it as UTF-8, and declare that") from None


def parse(text: str, *, dmn: bool = False) -> Element:
    """Returns the `definitions` element of a BPMN or DMN file. Raises Unreadable."""
    _check_size(len(text.encode(errors="replace")))
    parser = create_parser(forbid_dtd=True)
    builder = _Builder(parser)
    parser.setContentHandler(builder)
    try:
        parser.feed(text.removeprefix("\ufeff"))
        parser.close()
    except SAXParseException as error:
        what = f"this is not well-formed XML: {error.getMessage()}"
        raise Unreadable(error.getLineNumber() or 0, what, "export the file again") from None
    except DefusedXmlException:
        raise Unreadable(parser.getLineNumber(), "DTDs and entities are not allowed", "remove the DOCTYPE") from None
    except UnicodeEncodeError:
        raise Unreadable(0, "the text contains an unpaired surrogate", "save it as UTF-8") from None
    if builder.root is None or builder.root.tag != ("dmn:definitions" if dmn else "definitions"):
        kind = "DMN" if dmn else "BPMN 2.0"
        raise Unreadable(builder.root.line if builder.root else 0, f"this is not {kind}", f"export it as {kind} XML")
    return builder.root


def _check_size(size_bytes: int) -> None:
    if size_bytes > DEFINITION_BYTES_MAX:
        what = f"the file is larger than {DEFINITION_BYTES_MAX // 2**20} MiB"
        raise Unreadable(0, what, "split it into processes that call each other")


class _Builder(ContentHandler):
    """Builds the tree, and resolves prefixes itself: expat would copy a URI, of any length, into each name."""

    def __init__(self, parser: Any) -> None:
        super().__init__()
        self.root: Element | None = None
        self._parser = parser
        self._open: list[tuple[Element, list[str], list[str]]] = []  # each with its text and the prefixes it declares
        self._prefixes: dict[str, list[str]] = {}

    def _name(self, name: str) -> str:
        """Returns a name with the file's own prefix replaced by the standard one for its namespace."""
        prefix, _, local = name.rpartition(":")
        return (self._prefixes.get(prefix) or [_OTHER])[-1] + local

    def startElement(self, name: str, attrs: Any) -> None:  # noqa: N802
        """Adds an element with resolved namespace prefixes to the tree, and refuses too deep a nesting."""
        line = self._parser.getLineNumber()
        if len(self._open) >= DEPTH_MAX:
            raise Unreadable(line, f"elements are nested more than {DEPTH_MAX} levels deep", "use call activities")
        declared = {key[6:]: uri for key, uri in attrs.items() if key.partition(":")[0] == "xmlns"}
        for prefix, uri in declared.items():
            self._prefixes.setdefault(prefix, []).append("dmn:" if _DMN.fullmatch(uri) else _PREFIXES.get(uri, _OTHER))
        attributes = {self._name(key) if ":" in key else key: value for key, value in attrs.items()}
        element = Element(self._name(name), line, attributes)
        if self._open:
            self._open[-1][0].children.append(element)
        else:
            self.root = element
        self._open.append((element, [], list(declared)))

    def endElement(self, name: str) -> None:  # noqa: N802
        """Closes the current element, sets its stripped text, and drops the prefixes that it declared."""
        element, text, declared = self._open.pop()
        element.text = "".join(text).strip()
        for prefix in declared:
            self._prefixes[prefix].pop()

    def characters(self, content: str) -> None:
        self._open[-1][1].append(content)
