"""Evaluates the tree of a FEEL expression."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from datetime import date, timedelta
from decimal import Decimal
from typing import Any, Final

from cloudless.workflow.expressions.context import Context
from cloudless.workflow.expressions.feel import functions, operators
from cloudless.workflow.expressions.feel.parser import INPUT, parse
from cloudless.workflow.expressions.feel.values import TYPE_NAMES, Function, Range, from_json, to_json
from cloudless.workflow.expressions.iso8601 import EPOCH
from cloudless.workflow.expressions.meter import LimitExceeded, Meter
from cloudless.workflow.expressions.tokens import Tree

_DEPTH_MAX: Final = 120  # with the calls of functions; each level takes up to five of Python's 1,000 frames
_LOOKUP_COST: Final = 20

Scopes = tuple[dict[str, Any], ...]  # the innermost first


class _NoList(Exception):
    """A loop's source is null, and so is the loop."""


def evaluate(text: str, context: Context, meter: Meter) -> object:
    """Evaluates an expression to a JSON value. Raises ExpressionError."""
    return meter.json(Interpreter(context, meter).value(parse(text).tree, ()), to_json)


class Interpreter:
    def __init__(self, context: Context, meter: Meter) -> None:
        self._context, self._meter = context, meter
        self._variables: dict[str, Any] = {}
        self._paths: dict[tuple[str, ...], Any] = {}
        self._depth = 0

    def value(self, tree: Tree, scopes: Scopes) -> Any:
        """Evaluates the tree in the scopes, charging the meter; raises LimitExceeded if nested too deeply."""
        self._meter.spend(1 + len(scopes) // 4)
        if self._depth >= _DEPTH_MAX:
            raise LimitExceeded("its functions call each other too deeply")
        self._depth += 1
        try:
            return _KINDS[tree.kind](self, tree, scopes)
        finally:
            self._depth -= 1

    def _values(self, trees: Iterable[Tree], scopes: Scopes) -> list[Any]:
        return [self.value(tree, scopes) for tree in trees]

    def _path(self, tree: Tree, scopes: Scopes) -> object:
        """Evaluates a name, or a chain of members of any value."""
        names: list[str] = []
        while tree.kind == "member":
            names.insert(0, tree.value)
            tree = tree.parts[0]
        self._meter.spend(1 + len(names))
        if tree.kind != "name":
            value = self.value(tree, scopes)
        elif (scope := next((outer for outer in scopes if tree.value in outer), None)) is not None:
            value = scope[tree.value]
        else:
            value, names = self._variable(tree.value, names)
        for name in names:
            value = operators.member(value, name, self._meter)
        return value

    def _variable(self, name: str, members: list[str]) -> tuple[object, list[str]]:
        """Reads a variable, and converts only the part that `members` select. Returns it and the remaining members."""
        if name not in self._variables:
            self._meter.spend(_LOOKUP_COST)
            try:
                self._variables[name] = self._context.variable(name)
            except KeyError:
                self._variables[name] = None
        value, used = self._variables[name], 0
        while used < len(members) and type(value) is dict:
            value, used = value.get(members[used]), used + 1
        path = (name, *members[:used])
        if path not in self._paths:
            self._paths[path] = from_json(value, self._meter)
        return self._paths[path], members[used:]

    def _context_literal(self, tree: Tree, scopes: Scopes) -> object:
        """Evaluates a context's entries in order, so that each can read the earlier ones."""
        entries: dict[str, Any] = {}
        for key, part in zip(tree.value, tree.parts, strict=True):
            entries[key] = self.value(part, (entries, *scopes))
        return entries

    def _logic(self, tree: Tree, scopes: Scopes) -> object:
        """Evaluates `and` or `or` in three-valued logic, with short-circuiting."""
        decisive = tree.value == "or"
        if (left := self.value(tree.parts[0], scopes)) is decisive:
            return decisive
        both = (left, self.value(tree.parts[1], scopes))
        return operators.any_of(both) if decisive else operators.all_of(both)

    def _binary(self, tree: Tree, scopes: Scopes) -> object:
        """Evaluates a comparison or an arithmetic operation on both operands."""
        operation = operators.compare if tree.kind == "compare" else operators.arithmetic
        return operation(tree.value, self.value(tree.parts[0], scopes), self.value(tree.parts[1], scopes), self._meter)

    def _in(self, tree: Tree, scopes: Scopes) -> object:
        """Returns whether the value passes any of the `in` tests, in three-valued logic."""
        value, results = self.value(tree.parts[0], scopes), []
        for test in tree.parts[1:]:
            if test.kind == "test":
                results.append(operators.compare(test.value, value, self.value(test.parts[0], scopes), self._meter))
            else:
                results.append(operators.passes(value, self.value(test, scopes), self._meter))
        return operators.any_of(results)

    def _unary_tests(self, tree: Tree, scopes: Scopes) -> object:
        """Returns whether any of the unary tests passes, in three-valued logic, negated for `not(...)`."""
        passed = operators.any_of(self.value(part, scopes) for part in tree.parts)
        return operators.negated(passed) if tree.value else passed

    def _unary_test(self, tree: Tree, scopes: Scopes) -> object:
        """Tests the input against one unary test. As in Camunda, a condition that does not mention the input decides by
        itself, unless that is a boolean."""
        value, test = scopes[0][INPUT], self.value(tree.parts[0], scopes)
        if type(test) is bool and (tree.value or (type(value) is not bool and tree.parts[0].kind != "constant")):
            return test
        return None if tree.value and test is None else operators.passes(value, test, self._meter)

    def _range(self, tree: Tree, scopes: Scopes) -> Range:
        start, end = self._values(tree.parts, scopes)
        return Range(start, end, *tree.value)

    def _instance(self, tree: Tree, scopes: Scopes) -> object:
        """Evaluates `instance of`, in which `Any` matches every value but null."""
        value = self.value(tree.parts[0], scopes)
        return value is not None if tree.value == "Any" else TYPE_NAMES[type(value)] == tree.value

    def _if(self, tree: Tree, scopes: Scopes) -> object:
        return self.value(tree.parts[1 if self.value(tree.parts[0], scopes) is True else 2], scopes)

    def _filter(self, tree: Tree, scopes: Scopes) -> object:
        """Evaluates `list[x]`: the item at a numeric index, or the items that satisfy a condition."""
        source = self.value(tree.parts[0], scopes)
        if source is None:
            return None
        items, kept = source if type(source) is list else [source], []
        for position, item in enumerate(items or [None]):
            self._meter.spend(1)
            fields = (item,) if type(item) is dict else ()
            verdict = self.value(tree.parts[1], (*fields, {"item": item}, *scopes))
            if type(verdict) is Decimal and position == 0:
                inside = verdict.copy_abs() <= len(items) and verdict and verdict == int(verdict)
                return items[int(verdict) - (verdict > 0)] if inside else None
            if verdict is True and items:
                kept.append(item)
        return kept

    def _items(self, source: Tree, scopes: Scopes) -> Iterable[Any]:
        """Returns the values that a loop iterates over: a list, or a span of integers or dates."""
        if source.kind != "span":
            value = self.value(source, scopes)
            if value is None or type(value) is Range:
                raise _NoList
            return value if type(value) is list else [value]
        start, end = self._values(source.parts, scopes)
        if type(start) is date and type(end) is date:
            return map(date.fromordinal, _inclusive(start.toordinal(), end.toordinal()))
        if all(type(bound) is Decimal and bound.adjusted() < 20 and bound == int(bound) for bound in (start, end)):
            return map(Decimal, _inclusive(int(start), int(end)))
        raise _NoList

    def _rounds(self, tree: Tree, scopes: Scopes) -> Iterator[Scopes]:
        """Yields the scopes for each combination of a loop's variables."""
        open_loops = [(iter(self._items(tree.parts[0], scopes)), scopes)]
        while open_loops:
            self._meter.spend(2)
            items, outer = open_loops[-1]
            level = len(open_loops)
            if (item := next(items, _NoList)) is _NoList:
                open_loops.pop()
                continue
            inner = ({tree.value[level - 1]: item}, *outer)
            if level == len(tree.value):
                yield inner
            else:
                open_loops.append((iter(self._items(tree.parts[level], inner)), inner))

    def _loop(self, tree: Tree, scopes: Scopes) -> object:
        """Evaluates a `for`, `some` or `every` expression."""
        results: list[Any] = []
        body, partial = tree.parts[-1], tree.kind == "for" and self._mentions_partial(tree.parts[-1])
        try:
            for inner in self._rounds(tree, scopes):
                self._meter.spend(len(results) // 16 if partial else 0)
                results.append(self.value(body, ({"partial": results[:]}, *inner) if partial else inner))
                if tree.kind != "for" and results[-1] is (tree.kind == "some"):
                    return results[-1]
        except _NoList:
            return None
        if tree.kind == "for":
            return results
        return operators.any_of(results) if tree.kind == "some" else operators.all_of(results)

    def _mentions_partial(self, tree: Tree) -> bool:
        """Returns whether the name `partial` occurs anywhere in the tree."""
        self._meter.spend(1)
        return (tree.kind == "name" and tree.value == "partial") or any(map(self._mentions_partial, tree.parts))

    def _function(self, tree: Tree, scopes: Scopes) -> Function:
        """Returns a closure for a function literal, which gives null for a wrong number of arguments."""

        def call(*arguments: Any) -> Any:
            self._meter.spend(2)
            if len(arguments) != len(tree.value):
                return None
            return self.value(tree.parts[0], (dict(zip(tree.value, arguments, strict=True)), *scopes))

        return Function(tree.value, call)

    def _call(self, tree: Tree, scopes: Scopes) -> object:
        """Calls a built-in or user function; gives None for a non-function or an unknown parameter name."""
        callee, names = tree.parts[0], tree.value
        arguments = self._values(tree.parts[1:], scopes)
        name = callee.value if callee.kind == "name" else None
        if name in functions.NAMES and not any(type(scope.get(name)) is Function for scope in scopes):
            if name in functions.CLOCK:
                now = EPOCH + timedelta(milliseconds=self._context.now_ms)
                return now if name == "now" else now.date()
            return functions.call(str(name), arguments, names, self._meter)
        function = self.value(callee, scopes)
        if type(function) is not Function:
            return None
        self._meter.spend(len(function.parameters))
        if names:
            given = dict(zip(names, arguments, strict=True))
            arguments = [given.get(parameter) for parameter in function.parameters]
        return function.call(*arguments) if set(names) <= set(function.parameters) else None


def _inclusive(first: int, last: int) -> range:
    """Returns the integers from `first` to `last` inclusive, counting down if necessary."""
    return range(first, last + 1) if first <= last else range(first, last - 1, -1)


_KINDS: Final[dict[str, Callable[[Interpreter, Tree, Scopes], Any]]] = {
    "constant": lambda _self, tree, _scopes: tree.value,
    "list": lambda self, tree, scopes: self._values(tree.parts, scopes),
    "negative": lambda self, tree, scopes: operators.negative(self.value(tree.parts[0], scopes)),
    **dict.fromkeys(("name", "member"), Interpreter._path),
    **dict.fromkeys(("compare", "arithmetic"), Interpreter._binary),
    **dict.fromkeys(("for", "some", "every"), Interpreter._loop),
    "context": Interpreter._context_literal,
    "logic": Interpreter._logic,
    "in": Interpreter._in,
    "unary tests": Interpreter._unary_tests,
    "unary test": Interpreter._unary_test,
    "range": Interpreter._range,
    "instance": Interpreter._instance,
    "if": Interpreter._if,
    "filter": Interpreter._filter,
    "function": Interpreter._function,
    "call": Interpreter._call,
}
