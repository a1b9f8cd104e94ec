"""Parses the XML of S3 requests and answers, in memory and time that are proportional to its size.

ElementTree cannot be used on its own: it copies a namespace's URI, of any length, into every name. S3 gives namespaces
and attributes no meaning, so this parser drops both.
"""

from typing import Final, NoReturn
from xml.etree.ElementTree import Element, TreeBuilder
from xml.parsers import expat

ELEMENTS_MAX: Final = 120_000  # 10,000 parts, each with an element for every checksum algorithm that a client knows
DEPTH_MAX: Final = 16
NAMES_MAX: Final = 256  # distinct ones, of elements and attributes
NAME_CHARS_MAX: Final = 256  # also of an attribute's value, which may be a namespace
_PIECE_BYTES: Final = 16 << 10
_MARKUP_BYTES_MAX: Final = 64 << 10  # of one tag or comment: expat builds all attributes before it reports any


class MalformedXml(ValueError):
    """Reports XML that is invalid or exceeds a limit. Its text is the cause."""


def parse(data: bytes) -> Element:
    """Parses a document, and returns its root element. Tags are local names. Raises MalformedXml."""
    parser, builder = expat.ParserCreate(), _Builder()
    parser.buffer_text = True
    parser.StartElementHandler, parser.EndElementHandler = builder.start, builder.end
    parser.CharacterDataHandler, parser.StartDoctypeDeclHandler = builder.text, _refuse_doctype
    try:
        for start in range(0, len(data), _PIECE_BYTES):
            builder.unreported_bytes += _PIECE_BYTES
            parser.Parse(data[start : start + _PIECE_BYTES], False)
            if builder.unreported_bytes > _MARKUP_BYTES_MAX:
                raise MalformedXml(f"a tag or comment is longer than {_MARKUP_BYTES_MAX >> 10} KiB")
        parser.Parse(b"", True)
    except (expat.ExpatError, ValueError, LookupError) as error:  # the last two also for an unknown encoding
        raise MalformedXml(str(error)[:200]) from None
    return builder.tree.close()


def _refuse_doctype(*_: object) -> NoReturn:
    raise MalformedXml("a DOCTYPE is not allowed")


class _Builder:
    def __init__(self) -> None:
        self.tree = TreeBuilder()
        self.unreported_bytes = 0  # that the parser has taken since it last called a handler
        self._local_names: dict[str, str] = {}
        self._elements = self._depth = 0

    def start(self, name: str, attributes: dict[str, str]) -> None:
        """Opens an element without its attributes, after checking the limits on count, depth and length."""
        self.unreported_bytes = 0
        self._elements += 1
        self._depth += 1
        if self._elements > ELEMENTS_MAX:
            raise MalformedXml(f"it has more than {ELEMENTS_MAX:,} elements")
        if self._depth > DEPTH_MAX:
            raise MalformedXml(f"its elements are nested more than {DEPTH_MAX} levels deep")
        for key, value in attributes.items():
            self._local(key)
            if len(value) > NAME_CHARS_MAX:
                raise MalformedXml(f"a namespace or attribute is longer than {NAME_CHARS_MAX} characters")
        self.tree.start(self._local(name), {})

    def end(self, name: str) -> None:
        self.unreported_bytes = 0
        self._depth -= 1
        self.tree.end(self._local_names[name])

    def text(self, text: str) -> None:
        self.unreported_bytes = 0
        self.tree.data(text)

    def _local(self, name: str) -> str:
        """Returns a name without its namespace prefix. Raises MalformedXml if names are too long or too many."""
        if name not in self._local_names:
            if len(name) > NAME_CHARS_MAX:
                raise MalformedXml(f"a name is longer than {NAME_CHARS_MAX} characters")
            if len(self._local_names) >= NAMES_MAX:
                raise MalformedXml(f"it has more than {NAMES_MAX} different names")
            self._local_names[name] = name.rpartition(":")[2]
        return self._local_names[name]
