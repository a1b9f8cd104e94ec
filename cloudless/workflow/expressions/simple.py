"""Evaluates the `${...}` expressions of Camunda 7: the operators of Jakarta Expression Language, without calls.

As there, an unknown variable is an error, a missing field is null, and a string beside a number is read as a number.
"""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Any, Final

from cloudless.workflow.expressions.context import Context, ExpressionError, References
from cloudless.workflow.expressions.feel import operators
from cloudless.workflow.expressions.feel.parser import Program
from cloudless.workflow.expressions.feel.values import DECIMAL, from_json, text_of, to_json
from cloudless.workflow.expressions.meter import Meter
from cloudless.workflow.expressions.tokens import Cursor, Tree, cached, tree

_OPENING: Final = re.compile(r"[$#]\{")
_NUMBER: Final = r"(?:[0-9]{1,40}(?:\.[0-9]{0,40})?|\.[0-9]{1,40})(?:[eE][-+]?[0-9]{1,3})?"
_TOKEN: Final = re.compile(
    rf"""
    (?P<space>\s+)
  | (?P<string>"(?:[^"\\]|\\.)*+"|'(?:[^'\\]|\\.)*+')
  | (?P<number>{_NUMBER})
  | (?P<word>[^\W\d]\w*)
  | (?P<sign>==|!=|<=|>=|&&|\|\||[-+*/%!<>?:.,()\[\]}}])
    """,
    re.VERBOSE | re.DOTALL,
)
_CONSTANTS: Final = {"true": True, "false": False, "null": None}
_SPELLED: Final = {
    "or": "||", "and": "&&", "eq": "==", "ne": "!=", "lt": "<", "le": "<=", "gt": ">", "ge": ">=", "div": "/",
    "mod": "%", "not": "!",
}  # fmt: skip
_PRECEDENCE: Final = {
    "||": 1, "&&": 2, "==": 3, "!=": 3, "<": 4, "<=": 4, ">": 4, ">=": 4, "+": 5, "-": 5, "*": 6, "/": 6, "%": 6,
}  # fmt: skip
_UNARY: Final = 7
_ARITHMETIC: Final = {
    "+": DECIMAL.add, "-": DECIMAL.subtract, "*": DECIMAL.multiply, "/": DECIMAL.divide, "%": DECIMAL.remainder,
}  # fmt: skip


@cached
def parse(text: str) -> Program:
    """Parses one expression, or text with several. Raises ExpressionError."""
    text, at = text.strip(), 0
    parts: list[Tree] = []
    names: set[str] = set()
    while found := _OPENING.search(text, at):
        parser = _Parser(text, found.end(), names)
        parts += [tree("constant", text[at : found.start()]), parser.choice()]
        parser.expect("}")
        at = parser.peek().at
    if not parts:
        raise ExpressionError("the expression does not have the form ${...}")
    alone = len(parts) == 2 and not parts[0].value and at == len(text)
    result = parts[1] if alone else tree("text", None, *parts, tree("constant", text[at:]))
    return Program(result, References(variables=frozenset(names)))


class _Parser(Cursor):
    def __init__(self, text: str, start: int, names: set[str]) -> None:
        super().__init__(text, _TOKEN, start, "}")
        self._names = names

    def _sign(self) -> str:
        """Returns the next token's text, with a spelled-out operator replaced by its symbol."""
        return _SPELLED.get(self.peek().text, self.peek().text)

    def choice(self) -> Tree:
        """Parses a whole expression, which may be a conditional `a ? b : c`."""
        with self.nested():
            condition = self._operations(0)
            if not self.accept("?"):
                return condition
            chosen = self.choice()
            self.expect(":")
            return tree("choice", None, condition, chosen, self.choice())

    def _operations(self, above: int) -> Tree:
        """Parses unary operators, and the binary ones whose precedence exceeds `above`."""
        with self.nested():
            if (sign := self._sign()) in ("!", "-", "empty"):
                self.take()
                left = tree("unary", sign, self._operations(_UNARY))
            else:
                left = self._members(self._primary())
            while (level := _PRECEDENCE.get(sign := self._sign(), 0)) > above:
                self.take()
                left = tree("binary", sign, left, self._operations(level))
            return left

    def _members(self, left: Tree) -> Tree:
        """Parses the `.name` and `[key]` accesses after a value, and refuses a method call."""
        while sign := self.accept(".", "["):
            if sign == "[":
                left = tree("member", None, left, self.choice())
                self.expect("]")
            elif self.peek().kind == "word":
                left = tree("member", None, left, tree("constant", self.take().text))
            else:
                raise self.unexpected("a name")
        if self.peek().text == "(":
            raise self.error("calls of Java methods are not supported; use FEEL, or compute the value in a worker")
        return left

    def _primary(self) -> Tree:
        kind, text, _ = self.peek()
        if self.accept("("):
            inner = self.choice()
            self.expect(")")
            return inner
        if kind not in ("string", "number", "word") or text in _SPELLED:
            raise self.unexpected("a value")
        self.take()
        if kind == "string":
            return tree("constant", re.sub(r"""\\(["'\\])""", r"\1", text[1:-1]))
        if kind == "number" or text in _CONSTANTS:
            return tree("constant", _CONSTANTS[text] if kind == "word" else DECIMAL.create_decimal(text))
        self._names.add(text)
        return tree("name", text)


def evaluate(text: str, context: Context, meter: Meter) -> object:
    """Evaluates an expression to a JSON value. Raises ExpressionError."""
    try:
        return meter.json(_Interpreter(context, meter).value(parse(text).tree), to_json)
    except ArithmeticError:
        raise ExpressionError("a division by zero, or a number that is too large") from None


class _Interpreter:
    def __init__(self, context: Context, meter: Meter) -> None:
        self._context, self._meter = context, meter
        self._variables: dict[str, Any] = {}

    def value(self, node: Tree) -> Any:
        self._meter.spend(2)
        match node.kind:
            case "name":
                return self._variable(node.value)
            case "member":
                return _member(self.value(node.parts[0]), self.value(node.parts[1]))
            case "choice":
                return self.value(node.parts[1 if _boolean(self.value(node.parts[0])) else 2])
            case "text":
                return "".join(text_of(part, self._meter) for part in map(self.value, node.parts) if part is not None)
            case "unary":
                return _unary(node.value, self.value(node.parts[0]))
            case "binary":
                return self._binary(node.value, self.value(node.parts[0]), node.parts[1])
        return node.value

    def _variable(self, name: str) -> object:
        """Returns the variable as a cached FEEL value, and raises ExpressionError if it is not set."""
        if name not in self._variables:
            try:
                self._variables[name] = from_json(self._context.variable(name), self._meter)
            except KeyError:
                raise ExpressionError(f"the variable {name[:60]} is not set") from None
        return self._variables[name]

    def _binary(self, sign: str, left: object, other: Tree) -> object:
        """Applies a binary operator with coercion, evaluating the right side of && and || only if needed."""
        if sign in ("&&", "||"):
            return sign == "||" if _boolean(left) == (sign == "||") else _boolean(self.value(other))
        right = self.value(other)
        if _PRECEDENCE[sign] > _PRECEDENCE["<"]:
            return _ARITHMETIC[sign](_number(left), _number(right))
        types = {type(left), type(right)}
        if types == {Decimal, str}:
            left, right = _number(left), _number(right)
        elif types == {bool, str}:
            left, right = _boolean(left), _boolean(right)
        if sign in ("==", "!="):
            return bool(operators.equal(left, right, self._meter)) == (sign == "==")
        result = operators.compare(sign, left, right, self._meter)
        if result is None and type(None) not in types:
            raise ExpressionError(f"{sign} needs two numbers or two strings")
        return bool(result)


def _member(owner: object, key: object) -> object:
    """Returns a field or a zero-based item, or None if it is absent; mismatched types raise."""
    if type(owner) is dict and type(key) is str:
        return owner.get(key)
    if type(owner) is list and type(key) is Decimal:
        return owner[int(key)] if 0 <= key < len(owner) else None
    if owner is not None and key is not None:
        raise ExpressionError("only an object has fields, and only a list has items")
    return None


def _unary(sign: str, value: object) -> object:
    """Applies `empty`, `!` or unary minus to the value."""
    if sign == "empty":
        return value in (None, "", [], {})
    return not _boolean(value) if sign == "!" else DECIMAL.minus(_number(value))


def _boolean(value: object) -> bool:
    """Coerces to a boolean: null is false, a string is true only if "true", and other types raise."""
    if type(value) is str:
        return len(value) == 4 and value.lower() == "true"
    if value is not None and type(value) is not bool:
        raise ExpressionError("an operand is neither true nor false")
    return bool(value)


def _number(value: object) -> Decimal:
    """Coerces to a Decimal: null and "" are 0, numeric text is parsed, and anything else raises."""
    if type(value) is Decimal:
        return value
    if value in (None, ""):
        return Decimal(0)
    if type(value) is not str or not re.fullmatch(f"[-+]?{_NUMBER}", value):
        raise ExpressionError("an operand is not a number")
    return DECIMAL.create_decimal(value)
