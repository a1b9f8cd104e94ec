"""Turns the text of a spec into the values of a graph, and collects the violations that it finds on the way."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from cloudless.core.violations import Violation, duration
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model.graph import Language, Timer, Value
from cloudless.workflow.engine.payloads import evaluation
from cloudless.workflow.engine.schedules import timers
from cloudless.workflow.engine.values import json_values, schemas, templates
from cloudless.workflow.engine.values.budget import Budget
from cloudless.workflow.expressions.context import ExpressionError, References

DEPTH_MAX: Final = 16  # of nested steps or subprocesses
GRAPH_BYTES_MAX: Final = 4 * limits.DEFINITION_BYTES_MAX  # a prompt or a message may be copied into many nodes
_KEY_CHARS_MAX: Final = 100  # in a path, which is copied for each value below the key
NULL: Final = Value(Language.JSON, json_values.NULL)


class TooLarge(Exception):
    """Ends a compilation that has exceeded a limit."""

    def __init__(self, path: str, message: str) -> None:
        self.path, self.message = path, message


class Checker:
    """Compiles the values of a spec, and collects violations and warnings.

    Paths are spelled as in the manifest. After a violation, a method returns a placeholder.
    """

    def __init__(self) -> None:
        self.violations: list[Violation] = []
        self._checked_chars = 0
        self._budget = Budget()
        self.warnings: list[str] = []
        self.references: list[tuple[str, References]] = []  # by path; `steps` takes and checks them

    def report(self, path: str, message: str, remedy: str = "") -> None:
        self.violations.append(Violation(path, message, remedy))

    def checked(self, path: str, value: Value) -> Value:
        """Checks an expression, records what it refers to, and returns it, or null if it is invalid. Raises
        TooLarge."""
        self._checked_chars += len(value.text) + len(path) // 8  # the path is kept with its references
        if self._checked_chars > GRAPH_BYTES_MAX:
            raise TooLarge(path, f"the compiled workflow is larger than {GRAPH_BYTES_MAX // 2**20} MiB")
        try:
            self.references.append((path, evaluation.check(value, self._budget)))
        except ExpressionError as error:
            self.report(path, str(error), "correct the expression")
            return NULL
        return value

    def template(self, path: str, value: object) -> Value:
        """Compiles a JSON value whose strings may contain `${{ }}`. An error names the string's own path."""
        before = len(self.violations)
        for here, text in _strings(path, value):
            if templates.has_expression(text):
                self.checked(here, evaluation.value_of(text))
        return evaluation.value_of(value) if len(self.violations) == before else NULL

    def assembled(self, value: object) -> Value:
        """Compiles a template whose parts have been checked, or returns null after any violation."""
        return NULL if self.violations else evaluation.value_of(value)

    def duration(self, path: str, value_ms: int) -> int:
        """Records a violation if the duration is out of range, and returns it unchanged."""
        self.violations += duration(value_ms, path)
        return value_ms

    def decoded(self, path: str, text: str) -> Any:
        """Returns the value of a `*_json` field, or None if it is not set or not valid."""
        try:
            return json_values.decode(json_values.canonical(text, "the value"))
        except InvalidArgument as error:
            self.report(path, error.message, "use a smaller or simpler value")
            return None

    def json(self, path: str, text: str) -> Value:
        """Compiles a `*_json` field as a template."""
        return self.template(path, self.decoded(path, text))

    def condition(self, path: str, text: str) -> Value | None:
        """Compiles a CEL condition, with or without `${{ }}` around it. Returns None if the text is empty."""
        text = text.strip()
        if text.startswith("${{") and text.endswith("}}") and "${{" not in text[3:]:
            return self.checked(path, Value(Language.CEL, text[3:-2].strip()))
        return self.checked(path, Value(Language.CEL, text)) if text else None

    def schema(self, path: str, text: str) -> str:
        """Checks the JSON Schema in a `*_json` field and returns it as canonical text, or "" if it is not set."""
        if (value := self.decoded(path, text)) is None:
            return ""
        try:
            return schemas.check(value, self._budget)
        except ExpressionError as error:
            self.report(path, str(error), "write a JSON Schema of draft 2020-12")
            return ""

    def name(self, path: str, text: str, what: str) -> Value:
        """Compiles the template for a short text that is required, such as a task type."""
        if not text:
            self.report(path, f"{what} is missing", "name it")
        elif not templates.has_expression(text):
            self.literal(path, text, what)
        return self.template(path, text)

    def literal(self, path: str, text: str, what: str) -> str:
        """Returns the text, and reports it unless it is short, printable and free of expressions."""
        if not 0 < len(text) <= limits.NAME_CHARS_MAX or not text.isprintable():
            self.report(path, f"{what} is not valid", f"use 1 to {limits.NAME_CHARS_MAX} printable characters")
        elif templates.has_expression(text):
            self.report(path, f"{what} cannot contain an expression", "write fixed text")
        return text

    def timer(self, path: str, timer: Timer, text: str) -> Value:
        """Compiles a timer's text as a template, first checking it if it has no expression."""
        if not templates.has_expression(text):
            try:
                timers.check(timer, text)
            except ExpressionError as error:
                self.report(path, str(error), "write a duration such as 10m, or a time such as 2030-01-31T09:00:00Z")
        return self.template(path, text)

    def one_of(self, path: str, **fields: object) -> str:
        """Returns the key of the one field that is set. Otherwise it reports a violation and returns ""."""
        found = [key for key, value in fields.items() if value]
        if len(found) == 1:
            return found[0]
        if found:
            self.report(f"{path}.{found[1]}", f"{found[0]} and {found[1]} are mutually exclusive", "keep one of them")
        else:
            self.report(path, f"none of {', '.join(fields)} is set", "set one of them")
        return ""

    def within(self, path: str, value: int, low: int, high: int) -> int:
        """Returns the value, and reports a violation unless it is from `low` to `high`."""
        if not low <= value <= high:
            self.report(path, f"{value} is out of range", f"use {low} to {high}")
        return value


def _strings(path: str, value: object) -> Iterable[tuple[str, str]]:
    """Yields the path and text of each string within a JSON value."""
    if isinstance(value, str):
        yield path, value
    elif isinstance(value, dict):
        for key, item in value.items():
            yield from _strings(f"{path}.{key[:_KEY_CHARS_MAX]}", item)
    elif isinstance(value, list | tuple):
        for index, item in enumerate(value):
            yield from _strings(f"{path}[{index}]", item)
