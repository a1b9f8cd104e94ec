"""Evaluates DMN decisions: decision tables (DMN 1.5, chapter 8) and literal expressions.

A `Model` is stored in a workflow's graph as JSON: add fields with defaults, and never change a name or a default.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Any, Final

import msgspec

from cloudless.workflow.expressions.context import Context, ExpressionError
from cloudless.workflow.expressions.feel import functions, operators
from cloudless.workflow.expressions.feel.interpreter import Interpreter, Scopes
from cloudless.workflow.expressions.feel.parser import INPUT, parse_cell
from cloudless.workflow.expressions.feel.values import Function, temporal_of, to_json
from cloudless.workflow.expressions.meter import Meter
from cloudless.workflow.expressions.tokens import Tree

SINGLE_HIT: Final = ("UNIQUE", "FIRST", "PRIORITY", "ANY")
HIT_POLICIES: Final = (*SINGLE_HIT, "COLLECT", "RULE ORDER", "OUTPUT ORDER")
RANKED: Final = ("PRIORITY", "OUTPUT ORDER")
AGGREGATIONS: Final = ("SUM", "MIN", "MAX", "COUNT")
_CALL_DEPTH_MAX: Final = 16


class _Stored(msgspec.Struct, frozen=True, omit_defaults=True):
    """Is the base of a model's parts. Expressions are FEEL: an empty one is null, and empty tests match every value."""


class Input(_Stored, frozen=True):
    expression: str
    temporal: bool = False  # JSON has no dates, times or durations, so text is converted


class Output(_Stored, frozen=True):
    name: str = ""
    priorities: str = ""  # unary tests, the highest priority first
    default: str = ""


class Rule(_Stored, frozen=True):
    tests: tuple[str, ...]
    results: tuple[str, ...]


class Table(_Stored, frozen=True):
    inputs: tuple[Input, ...]
    outputs: tuple[Output, ...]
    rules: tuple[Rule, ...]
    hit_policy: str
    aggregation: str = ""


class Decision(_Stored, frozen=True):
    id: str
    variable: str  # those that require it read its result by this name, or by its id
    logic: Table | str
    requires: tuple[str, ...] = ()
    parameters: tuple[str, ...] | None = None  # of a business knowledge model, whose result is a function


class Model(_Stored, frozen=True):
    decisions: tuple[Decision, ...]  # each after those that it requires; the last gives the result
    result_variable: str
    names: tuple[str, ...] = ()  # what the parser must know: functions, and names with spaces


class Trace(msgspec.Struct):
    """Records how one decision came about, as JSON values."""

    id: str
    inputs: list[Any] = []
    hits: dict[int, list[Any]] = {}  # the outputs of each matching rule, by its number from 1
    result: Any = None


def evaluate(text: str, context: Context, meter: Meter, traces: list[Trace] | None = None) -> Any:
    """Evaluates a model's decisions, and returns a JSON object with the result variable. Raises ExpressionError; the
    last of `traces` is then the failed one."""
    model = msgspec.json.decode(text, type=Model)
    evaluator = _Evaluator(context, meter, frozenset(model.names))
    bindings: dict[str, dict[str, Any]] = {}
    result = None
    for decision in model.decisions:
        required = {name: value for need in decision.requires for name, value in bindings[need].items()}
        trace = None
        if traces is not None and decision.parameters is None:
            traces.append(trace := Trace(decision.id))
        try:
            result = evaluator.decide(decision, required, trace)
            if trace is not None:
                trace.result = meter.json(result, to_json)
        except ExpressionError as error:
            raise type(error)(f"decision {decision.id[:100]}: {error}") from None
        bindings[decision.id] = {decision.id: result, decision.variable: result}
    return meter.json({model.result_variable: result}, to_json)


class _Evaluator:
    def __init__(self, context: Context, meter: Meter, names: frozenset[str]) -> None:
        self._feel, self._meter, self._names = Interpreter(context, meter), meter, names
        self._trees: dict[tuple[str, bool], Tree] = {}  # the caller has paid for parsing each cell once
        self._calls = 0

    def decide(self, decision: Decision, required: dict[str, object], trace: Trace | None) -> object:
        """Returns a decision's result, or a callable function if the decision has parameters."""
        if (parameters := decision.parameters) is None:
            return self._logic(decision.logic, (required,), trace)

        def call(*arguments: Any) -> Any:
            if len(arguments) != len(parameters):
                return None
            if self._calls >= _CALL_DEPTH_MAX:
                raise ExpressionError("its business knowledge models call each other too deeply")
            self._calls += 1
            try:
                return self._logic(decision.logic, (dict(zip(parameters, arguments, strict=True)), required))
            finally:
                self._calls -= 1

        return Function(parameters, call)

    def _logic(self, logic: Table | str, scopes: Scopes, trace: Trace | None = None) -> object:
        """Evaluates a decision's logic: a literal expression or a decision table."""
        return self._value(logic, scopes) if isinstance(logic, str) else self._table(logic, scopes, trace)

    def _tree(self, text: str, *, tests: bool) -> Tree:
        """Parses a cell's text as an expression or as unary tests, with a cache."""
        if (text, tests) not in self._trees:
            self._trees[text, tests] = parse_cell(text, self._names, tests=tests)
        return self._trees[text, tests]

    def _value(self, text: str, scopes: Scopes) -> object:
        """Evaluates the FEEL text in the scopes, or returns None if it is empty."""
        self._meter.spend(1)
        return self._feel.value(self._tree(text, tests=False), scopes) if text else None

    def _table(self, table: Table, scopes: Scopes, trace: Trace | None) -> object:
        """Evaluates a decision table under its hit policy, and fills the trace if one is given."""
        hits = dict(islice(self._hits(table, scopes), 1 if table.hit_policy == "FIRST" else None))
        rows = [[self._value(result, scopes) for result in rule.results] for rule in hits.values()]
        if trace is not None:
            trace.inputs = self._meter.json([self._input(column, scopes) for column in table.inputs], to_json)
            trace.hits = dict(zip(hits, self._meter.json(rows, to_json), strict=True))
        if not rows:
            defaults = [self._value(output.default, scopes) for output in table.outputs]
            # As in Camunda, this is also the result of a table that collects or counts.
            return _result(table, defaults) if any(output.default for output in table.outputs) else None
        self._check_overlap(table.hit_policy, list(hits), rows)
        if table.hit_policy in RANKED:
            rows.sort(key=lambda row: [self._rank(*pair, scopes) for pair in zip(table.outputs, row, strict=True)])
        results = [_result(table, row) for row in rows]
        if not table.aggregation:
            return results[0] if table.hit_policy in SINGLE_HIT else results
        if (total := functions.call(table.aggregation.lower(), [results], (), self._meter)) is None:
            raise ExpressionError(f"the outputs of the matching rules have no {table.aggregation}; make each a number")
        return total

    def _hits(self, table: Table, scopes: Scopes) -> Iterator[tuple[int, Rule]]:
        """Yields each rule whose tests all match the inputs, with its number."""
        columns = [({INPUT: self._input(column, scopes)}, *scopes) for column in table.inputs]
        for number, rule in enumerate(table.rules, 1):
            self._meter.spend(1 + len(columns) // 4)
            cells = zip(rule.tests, columns, strict=True)
            if all(self._feel.value(self._tree(text, tests=True), column) is True for text, column in cells if text):
                yield number, rule

    def _input(self, column: Input, scopes: Scopes) -> Any:
        """Evaluates an input column, converting a string to a date or time if the column is temporal."""
        value = self._value(column.expression, scopes)
        converted = temporal_of(value) if column.temporal and type(value) is str else None
        return value if converted is None else converted

    def _check_overlap(self, hit_policy: str, numbers: list[int], rows: list[list[object]]) -> None:
        """Raises ExpressionError if several matching rules violate the UNIQUE or ANY hit policy."""
        for number, row in zip(numbers[1:], rows[1:], strict=True):
            if hit_policy == "UNIQUE" or (hit_policy == "ANY" and not operators.equal(rows[0], row, self._meter)):
                allowed = "only one" if hit_policy == "UNIQUE" else "only equal outputs"
                raise ExpressionError(
                    f"rules {numbers[0]} and {number} both match, and the hit policy {hit_policy} allows {allowed}"
                )

    def _rank(self, output: Output, value: object, scopes: Scopes) -> int:
        """Returns the position of an output value in its column's list of priorities."""
        tests = self._tree(output.priorities, tests=True).parts if output.priorities else ()
        column = ({INPUT: value}, *scopes)
        return next((at for at, test in enumerate(tests) if self._feel.value(test, column) is True), len(tests))


def _result(table: Table, row: list[object]) -> object:
    """Returns a row's only value, or else its values by output name."""
    return row[0] if len(row) == 1 else {output.name: value for output, value in zip(table.outputs, row, strict=True)}
