"""Prepares one Compose document: replaces its variables, reads its numbers as Compose does, and records origins."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Final

from cloudless.manifest.foreign.compose.files.variables import InterpolationError, interpolate
from cloudless.manifest.foreign.compose.origins import UNSET, At, Line, Scope, Substitution
from cloudless.manifest.foreign.reading import Translation
from cloudless.yamlfile.loader import Mapping, Node, Scalar, Sequence
from cloudless.yamlfile.problem import Joint

_INTEGER: Final = re.compile(r"[-+]?(?:0[xX][0-9a-fA-F]+|0[oO]?[0-7]+|0[bB][01]+|0|[1-9][0-9]*)")
_FLOAT: Final = re.compile(r"[-+]?(?:\.[0-9]+|[0-9]+(?:\.[0-9]*)?)(?:[eE][-+]?[0-9]{1,2})?")
_DATE: Final = re.compile(r"([0-9]{4}-(?:0[1-9]|1[0-2])-[0-3][0-9])(?:[T ]([0-9]{2}:[0-9]{2}:[0-9]{2})Z?)?")
_NUMBER_LENGTH_MAX: Final = 100


class Interpolation:
    """Copies documents. Without `has_environment` an unset variable is an error, because it cannot be set."""

    def __init__(self, translation: Translation, *, has_environment: bool) -> None:
        self._translation = translation
        self._has_environment = has_environment
        self._unset: set[str] = set()
        self._required: set[str] = set()

    def document(self, root: Mapping, scope: Scope) -> Mapping:
        """Returns an interpolated copy of a document, without others' top-level extensions, which only hold anchors."""
        items = {key: node for key, node in root.items.items() if key == "x-cloudless" or not key.startswith("x-")}
        copy = self._copy(Mapping(root.line, root.column, items, root.keys), Line(root.line, scope))
        assert isinstance(copy, Mapping)
        return copy

    def report_unset(self, name: str, at: At) -> None:
        """Warns once that a variable is not set, or reports an error if no environment is read."""
        if name in self._unset:
            return
        self._unset.add(name)
        if self._has_environment:
            what = f"the variable {name[:80]} is not set, so it is empty"
            remedy = "set %s in .env or your shell, or write $$ for a literal $"
            joint = Joint(name[:80], "the variables {} are not set, so they are empty", remedy % "them")
            self._translation.warn(at, "", what, remedy % "it", reason=UNSET, joint=joint)
        else:
            what = f"the variable {name[:80]} has no value: no environment is read here"
            self._translation.report(at, "", what, "give it a default, or use `cloudlessctl apply`")

    def _copy(self, node: Node, line: Line) -> Node:
        """Returns a deep copy of a node with its variables replaced and its origins recorded."""
        self._translation.count((line, node.column), values=1)
        if isinstance(node, Sequence):
            rows = [self._copy(item, Line(item.line, line.scope, line, f"[{n}]")) for n, item in enumerate(node.items)]
            return Sequence(line, node.column, rows, tag=node.tag)
        if isinstance(node, Scalar):
            return self._scalar(node, line)
        copy = Mapping(line, node.column, tag=node.tag)
        for key, value in node.items.items():
            number, column = node.keys[key]
            below = Line(number, line.scope, line, f".{key}")
            copy.items[key], copy.keys[key] = self._copy(value, below), (below, column)
        return copy

    def _scalar(self, node: Scalar, line: Line) -> Scalar:
        """Returns a scalar typed as Compose reads it, with its variables replaced."""
        kind, text = _typed(node) if node.plain else (node.kind, node.text)
        at = (line, node.column)
        if text != node.text and kind != "bool" and line.parent is not None and line.parent.step == ".environment":
            what = "YAML reads this as a number or date, so the variable is not set to the text as written"
            self._translation.warn(at, "", what, "put it in quotes")
        if "$" in text:
            values: dict[str, str | None] = {}
            try:
                text = interpolate(
                    text,
                    lambda name: values.setdefault(name, line.scope.variables.get(name)),
                    lambda name: self.report_unset(name, at),
                )
            except InterpolationError as error:
                if error.variable not in self._required:
                    self._translation.report(at, "", error.message, error.remedy)
                self._required |= {error.variable} - {""}
            else:
                self._translation.count(at, *filter(None, values.values()), text[len(node.text) :])
                line.substitution = Substitution(node.text, text, values)
        return Scalar(line, node.column, kind, text, tag=node.tag)


def _typed(node: Scalar) -> tuple[str, str]:
    """Returns the kind and text of an unquoted scalar, as Go's YAML library reads it and Compose prints it."""
    text = node.text
    if node.kind == "bool":
        return "bool", text.lower()
    if not text or text[0] not in "0123456789+-." or len(text) > _NUMBER_LENGTH_MAX:
        return node.kind, text
    if date := _DATE.fullmatch(text):
        return "str", f"{date[1]} {date[2] or '00:00:00'} +0000 UTC"
    digits = text.replace("_", "")
    if _INTEGER.fullmatch(digits):
        number = int(digits, 8 if re.fullmatch("[-+]?0[0-7]+", digits) else 0)
        if -(2**63) <= number < 2**64:
            return "int", str(number)
    return ("float", _shortest(float(digits))) if _FLOAT.fullmatch(digits) else (node.kind, text)


def _shortest(number: float) -> str:
    """Formats a float as Go's %v does."""
    exact = Decimal(repr(number)).normalize()
    if -4 <= exact.adjusted() < 6:
        return f"{exact:f}"
    return f"{exact.scaleb(-exact.adjusted()):f}e{exact.adjusted():+03}"
