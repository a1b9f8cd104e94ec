"""Evaluates the tree of a CEL expression."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import Any, Final

from cloudless.core import allowance
from cloudless.workflow.expressions.cel import functions
from cloudless.workflow.expressions.cel.compiler import compiled, field_of
from cloudless.workflow.expressions.cel.syntax import Tree
from cloudless.workflow.expressions.cel.values import NUMBERS, Maybe, key_of, sorted_keys, type_name
from cloudless.workflow.expressions.context import Context, ExpressionError
from cloudless.workflow.expressions.iso8601 import EPOCH
from cloudless.workflow.expressions.meter import LimitExceeded, Meter

_ABSENT: Final = object()
_ACCUMULATOR: Final = Tree("local", "@result")  # of the macros; no expression can name it
_ERROR_COST: Final = 10
_LOOKUP_COST: Final = 20


class Interpreter:
    """Evaluates the expressions of one value, which share the meter and what was read from the context."""

    def __init__(self, context: Context, meter: Meter) -> None:
        self._context, self._meter = context, meter
        self._read: dict[tuple[str, str], Any] = {}
        self._locals: dict[str, Any] = {}

    def run(self, text: str) -> Any:
        """Evaluates an expression to a CEL value. Raises ExpressionError."""
        allowance.spend(len(text))  # it may have left the cache
        return self._value(compiled(text).tree)

    def _value(self, tree: Tree) -> Any:
        """Evaluates a tree node, and charges one unit of cost."""
        self._meter.spend(1)
        return _KINDS[tree.kind](self, tree)

    def _attempt(self, tree: Tree) -> object:
        """Evaluates a tree, and returns its value or its error, because logical operators and macros go on after
        one."""
        try:
            return self._value(tree)
        except LimitExceeded:
            raise
        except ExpressionError as error:
            self._meter.spend(_ERROR_COST)
            return ExpressionError(*error.args)

    def _local(self, tree: Tree) -> object:
        """Returns a local variable's value, or raises the error that is stored in its place."""
        value = self._locals[tree.value]
        if type(value) is ExpressionError:
            raise ExpressionError(*value.args)
        return value

    def _lookup(self, table: str, name: object) -> Any:
        """Returns a variable, step or fact from the context, cached, or `_ABSENT`."""
        if type(name) is not str:
            return _ABSENT
        if (table, name) not in self._read:
            self._meter.spend(_LOOKUP_COST)
            context = self._context
            reader = context.variable if table == "vars" else context.step if table == "steps" else context.fact
            try:
                self._read[table, name] = reader(name)
            except KeyError:
                self._read[table, name] = _ABSENT
        return self._read[table, name]

    def _fact(self, tree: Tree) -> object:
        """Returns the named fact from the context, and raises ExpressionError if it is unavailable."""
        if (value := self._lookup("", tree.value)) is _ABSENT:
            raise ExpressionError(f"{tree.value} is not available here")
        return value

    def _table(self, tree: Tree) -> object:
        """Returns all of `vars` or `steps` as a map."""
        if ("", tree.value) not in self._read:
            names = self._context.variable_names() if tree.value == "vars" else self._context.step_names()
            self._read["", tree.value] = {name: self._lookup(tree.value, name) for name in names}
        return self._read["", tree.value]

    def _select(self, tree: Tree) -> Any:
        """Evaluates `a.b`, `has(a.b)`, `a[b]`, `a.?b` and `a[?b]`."""
        source, indexed = tree.parts[0], tree.kind == "call"
        optional = indexed and tree.value != "_[_]"
        owner = _ABSENT if source.kind == "table" else self._value(source)
        key = self._value(tree.parts[1]) if indexed else tree.value
        if type(owner) is Maybe:
            if not owner.present:
                return False if tree.kind == "has" else owner
            owner, optional = owner.value, True
        if owner is _ABSENT:
            found = self._lookup(source.value, key_of(key, self._meter))
        elif type(owner) is dict:
            found = owner.get(key_of(key, self._meter) if indexed else key, _ABSENT)
        elif type(owner) is list and type(key) in NUMBERS:
            found = owner[int(key)] if 0 <= key < len(owner) and key == int(key) else _ABSENT
        elif owner is None and optional:  # such as the output of a skipped step
            found = _ABSENT
        else:
            raise ExpressionError(f"{_path(source)} is of type {type_name(owner)}, so it has no {_part(tree)}")
        if tree.kind == "has":
            return found is not _ABSENT
        if optional:
            return Maybe() if found is _ABSENT else Maybe(True, found)
        if found is _ABSENT:
            advice = "" if type(owner) is list else "; test with has(a.b), or give a default with a.?b.orValue(c)"
            raise ExpressionError(f"{_path(source)} has no {_part(tree)}{advice}")
        return found

    def _map(self, tree: Tree) -> object:
        """Evaluates a map literal, and refuses duplicate keys and keys of type double."""
        result = {}
        for key_tree, value in zip(tree.parts[::2], tree.parts[1::2], strict=True):
            key = key_of(self._value(key_tree), self._meter)
            if key in result or type(key) is float:
                raise ExpressionError("a map has a key twice, or a key of type double")
            result[key] = self._value(value)
        return result

    def _call(self, tree: Tree) -> object:
        if (special := _SPECIAL.get(tree.value)) is not None:
            return special(self, tree)
        return functions.call(tree.value, [self._value(part) for part in tree.parts], self._meter)

    def _logic(self, tree: Tree) -> object:
        """Evaluates `&&` or `||`, where a decisive operand overrides another operand's error."""
        decisive, problem = tree.value == "_||_", None
        for part in tree.parts:
            value = self._attempt(part)
            if value is decisive:
                return decisive
            if type(value) is not bool and problem is None:
                problem = value if type(value) is ExpressionError else _not_bool(part, value)
        if problem is not None:
            raise problem
        return not decisive

    def _choice(self, tree: Tree) -> object:
        """Evaluates the conditional operator `?:`."""
        condition = self._value(tree.parts[0])
        if type(condition) is not bool:
            raise _not_bool(tree.parts[0], condition)
        return self._value(tree.parts[1 if condition else 2])

    def _add(self, tree: Tree) -> Any:
        """Evaluates `+`, extending a comprehension's accumulator list in place."""
        left, right = self._value(tree.parts[0]), self._value(tree.parts[1])
        if type(left) is list and tree.parts[0] == _ACCUMULATOR:
            left.extend(right)
            return left
        return functions.call("_+_", (left, right), self._meter)

    def _otherwise(self, tree: Tree) -> object:
        """Evaluates `a.or(b)` and `a.orValue(b)`."""
        maybe = self._value(tree.parts[0])
        if type(maybe) is not Maybe:
            raise ExpressionError(f"{tree.value[1:]} needs an optional, as in a.?b{tree.value}(c)")
        if not maybe.present:
            return self._value(tree.parts[1])
        return maybe.value if tree.value == ".orValue" else maybe

    def _fold(self, tree: Tree) -> object:
        """Evaluates a comprehension macro over a list, or over a map's sorted keys."""
        (item, accumulator), (source, start, condition, step, result) = tree.value, tree.parts
        items = self._value(source)
        if type(items) is dict:
            items = sorted_keys(items, self._meter)
        elif type(items) is not list:
            raise ExpressionError(f"{_path(source)} is of type {type_name(items)}; a macro needs a list or a map")
        outer = self._locals
        self._locals = inner = {**outer, accumulator: self._value(start)}
        try:
            for inner[item] in items:
                if condition.kind != "constant" and self._value(condition) is False:
                    break
                inner[accumulator] = self._attempt(step)
                if condition.kind == "constant" and type(inner[accumulator]) is ExpressionError:
                    break
            return self._value(result)
        finally:
            self._locals = outer


def _not_bool(tree: Tree, value: object) -> ExpressionError:
    return ExpressionError(f"{_path(tree)} is of type {type_name(value)}, not bool")


def _path(tree: Tree) -> str:
    """Names a value by the text of the expression."""
    if tree.kind in ("local", "fact", "table"):
        return str(tree.value)[:60]
    if tree.kind != "has" and (name := field_of(tree)) is not None:
        return f"{_path(tree.parts[0])}.{name[:60]}"
    return f"{_path(tree.parts[0])}[...]" if tree.kind == "call" and tree.value == "_[_]" else "a value"


def _part(tree: Tree) -> str:
    """Returns the words for a missing field, key or index in an error message."""
    name = field_of(tree)
    return "such key or index" if name is None else f"field {name[:60]}"


_Rule = Callable[[Interpreter, Tree], Any]
_KINDS: Final[dict[str, _Rule]] = {
    "constant": lambda _, tree: tree.value,
    "local": Interpreter._local,
    "fact": Interpreter._fact,
    "table": Interpreter._table,
    "select": Interpreter._select,
    "has": Interpreter._select,
    "list": lambda self, tree: [self._value(part) for part in tree.parts],
    "map": Interpreter._map,
    "call": Interpreter._call,
    "fold": Interpreter._fold,
}
_SPECIAL: Final[dict[str, _Rule]] = {
    **dict.fromkeys(("_[_]", "_[?_]", "_?._"), Interpreter._select),
    **dict.fromkeys(("_&&_", "_||_"), Interpreter._logic),
    **dict.fromkeys((".or", ".orValue"), Interpreter._otherwise),
    "_?_:_": Interpreter._choice,
    "_+_": Interpreter._add,
    "@not_strictly_false": lambda self, tree: self._attempt(tree.parts[0]) is not False,
    "now": lambda self, _: EPOCH + timedelta(milliseconds=self._context.now_ms),
}
