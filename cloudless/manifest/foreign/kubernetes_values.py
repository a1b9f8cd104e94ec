"""Reads values as Kubernetes does: YAML 1.1 booleans and integers, quantities, names and label selectors."""

from __future__ import annotations

import hashlib
import math
import re
from collections.abc import Mapping
from fractions import Fraction
from typing import Final

from cloudless.core.spec import LabelRequirement, LabelSelector
from cloudless.core.syntax import quantity
from cloudless.core.syntax.labels import NAME_LENGTH_MAX, is_dns_label, is_dns_name
from cloudless.manifest.decode import describe
from cloudless.manifest.foreign.reading import Reader, Writer
from cloudless.yamlfile.loader import Mapping as MappingNode
from cloudless.yamlfile.loader import Node, Scalar
from cloudless.yamlfile.loader import Sequence as SequenceNode

_TRUE: Final = ("true", "yes", "on", "y")
_FALSE: Final = ("false", "no", "off", "n")
_DECIMAL: Final = re.compile(r"0|[1-9][0-9]{0,17}")
_OTHER_BASE: Final = re.compile(r"0o?[0-7]{1,18}|0x[0-9a-fA-F]{1,14}|0b[01]{1,32}|[1-9][0-9]{0,5}(_[0-9]{1,6}){1,2}")
_QUANTITY: Final = re.compile(
    r"\+?([0-9]{1,24}\.?[0-9]{0,24}|\.[0-9]{1,24})(?:[eE]([-+]?[0-9]{1,2})|([KMGTPE]i|[numkKMGTPE]))?"
)
_UNITS: Final[Mapping[str | None, Fraction]] = {
    None: Fraction(1),
    **{unit: Fraction(1, 1000**power) for power, unit in enumerate("mun", 1)},
    **{unit: Fraction(1000**power) for power, unit in enumerate("KMGTPE", 1)},
    **{f"{unit}i": Fraction(1024**power) for power, unit in enumerate("KMGTPE", 1)},
    "k": Fraction(1000),
}
_SUFFIX_LENGTH: Final = 5


def below(node: Node | None, *keys: str) -> Node | None:
    """Returns the YAML node at a path without reporting problems, to inspect objects other than the one being
    translated."""
    for key in keys:
        node = node.items.get(key) if isinstance(node, MappingNode) else None
    return node


def text_below(node: Node | None, *keys: str) -> str:
    """Returns the text of the scalar at the path of keys, or "" if it is missing, null or no scalar."""
    found = below(node, *keys)
    return found.text if isinstance(found, Scalar) and found.kind != "null" else ""


def items_below(node: Node | None, *keys: str) -> list[Node]:
    """Returns the items of the sequence at the path of keys, or an empty list if there is none."""
    found = below(node, *keys)
    return found.items if isinstance(found, SequenceNode) else []


def texts_below(node: Node | None, *keys: str) -> dict[str, str]:
    """Returns the mapping at the path of keys as texts, "" for non-scalars; empty if there is none."""
    found = below(node, *keys)
    return {key: text_below(found, key) for key in found.items} if isinstance(found, MappingNode) else {}


def is_on(text: str) -> bool:
    """Returns whether the text is one of the words for true, in any case."""
    return text.lower() in _TRUE


def is_off(text: str) -> bool:
    """Returns whether the text is one of the words for false, in any case."""
    return text.lower() in _FALSE


def switch(source: Reader, key: str) -> bool | None:
    """Reads a YAML 1.1 boolean. Returns None if it is unset or invalid, and reports an invalid one."""
    node = source.take(key)
    if node is None:
        return None
    if isinstance(node, Scalar) and (is_on(node.text) or is_off(node.text)):
        return is_on(node.text)
    source.refuse(key, f"expected true or false, got {describe(node)}", "write true or false")
    return None


def integer(source: Reader, key: str) -> int | None:
    """Reads a YAML 1.1 integer, in which a leading zero means octal. Returns None if it is unset or invalid."""
    text = source.peek(key)
    if not (_OTHER_BASE.fullmatch(text) or _DECIMAL.fullmatch(text)):
        return source.number(key)
    node = source.take(key)
    if isinstance(node, Scalar) and node.kind == "str" and _DECIMAL.fullmatch(text):
        source.refuse(key, f"expected a whole number, got {describe(node)}", f"remove the quotes: {text}")
        return None
    return int(text, 8 if text[0] == "0" and text[1:2].isdigit() else 0)


def amount(source: Reader, key: str, *, per_unit: int = 1) -> int:
    """Reads a quantity in 1/`per_unit` of its unit, rounded up as in Kubernetes. Returns 0 if it is missing."""
    text = source.word(key)
    if not text:
        return 0
    found = _QUANTITY.fullmatch(text)
    if found is None:
        source.refuse(key, f"{text[:40]!r} is not a quantity", "write one such as 250m, 0.5, 128Mi or 1G")
        return 0
    value = math.ceil(Fraction(found[1]) * Fraction(10) ** int(found[2] or 0) * _UNITS[found[3]] * per_unit)
    if value >= 2**63:
        source.refuse(key, f"{text[:40]!r} is too large", "use a smaller quantity")
        return 0
    return value


def put_bytes(target: Writer, path: str, size_bytes: int, at: tuple[int, int]) -> None:
    """Writes the size at the path as a quantity such as `128Mi`, unless it is 0."""
    if size_bytes:
        target.text(path, quantity.format_bytes(size_bytes), at)


def put_switch(target: Writer, path: str, source: Reader, key: str) -> None:
    """Copies a boolean field from the source to a path in the target, if it is set."""
    if (on := switch(source, key)) is not None:
        target.switch(path, on=on, at=source.place(key))


def put_number(target: Writer, path: str, source: Reader, key: str) -> None:
    """Copies an integer field unless it is 0, which means unset in most of Kubernetes' API."""
    target.number(path, integer(source, key) or None, source.place(key))


def put_seconds(target: Writer, path: str, source: Reader, key: str) -> None:
    """Copies a non-zero number of seconds from the source to the target as a duration."""
    if seconds := integer(source, key):
        target.text(path, f"{seconds}s", source.place(key))


def put_word(target: Writer, path: str, source: Reader, key: str) -> None:
    """Copies a string field unless it is empty."""
    target.text(path, source.word(key), source.place(key))


def text_fields(source: Reader, *keys: str) -> Writer:
    """Returns a native mapping with these text fields of `source`, under the same keys."""
    written = Writer(source.at)
    for key in keys:
        put_word(written, key, source, key)
    return written


def put_texts(target: Writer, path: str, texts: Mapping[str, Scalar], at: tuple[int, int]) -> None:
    """Writes a mapping whose keys may contain dots, unless it is empty."""
    if texts:
        places = {key: (text.line, text.column) for key, text in texts.items()}
        target.put(path, MappingNode(*at, dict(texts), places), at)


def text_map(source: Reader, key: str) -> dict[str, Scalar]:
    """Reads a string mapping such as labels, annotations or data. A missing value is the empty string."""
    return {name: Scalar(*at, "str", text) for name, text, at in source.entries(key)}


def words(source: Reader, key: str) -> list[Node]:
    """Reads the items of a list as strings, even if they look like numbers."""
    return [Scalar(node.line, node.column, "str", source.text_of(node, key)) for node in source.nodes(key)]


def suffix(text: str) -> str:
    """Returns a short hash of the text, for use at the end of a name."""
    return hashlib.sha256(text.encode()).hexdigest()[:_SUFFIX_LENGTH]


def native_name(name: str) -> str:
    """Converts a name with dots or up to 253 characters to a DNS label. A hash keeps a.b and a-b apart."""
    if is_dns_label(name) or not is_dns_name(name):
        return name
    return f"{name.replace('.', '-')[: NAME_LENGTH_MAX - _SUFFIX_LENGTH - 1]}-{suffix(name)}"


def label_selector(source: Reader) -> Writer:
    """Converts a label selector, and closes `source`."""
    written = Writer(source.at)
    put_texts(written, "matchLabels", text_map(source, "matchLabels"), source.place("matchLabels"))
    rows = [requirement(item).node for item in source.items("matchExpressions")]
    written.list("matchExpressions", rows, source.place("matchExpressions"))
    source.close()
    return written


def requirement(source: Reader, renamed: Mapping[str, str] | None = None) -> Writer:
    """Converts one entry of matchExpressions. `renamed` translates label keys."""
    written, key = Writer(source.at), source.word("key")
    written.text("key", (renamed or {}).get(key, key), source.place("key"))
    put_word(written, "operator", source, "operator")
    written.list("values", words(source, "values"), source.place("values"))
    source.close()
    return written


def as_selector(written: Node) -> LabelSelector:
    """Converts the result of `label_selector` to a selector that can be evaluated."""
    expressions = tuple(
        LabelRequirement(
            text_below(row, "key"), text_below(row, "operator"), tuple(map(text_below, items_below(row, "values")))
        )
        for row in items_below(written, "matchExpressions")
    )
    return LabelSelector(texts_below(written, "matchLabels"), expressions)
