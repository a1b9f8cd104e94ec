"""Parses FEEL, and refuses calls of functions that do not exist."""

from __future__ import annotations

import difflib
import re
from collections.abc import Callable, Container
from functools import lru_cache
from typing import Final, NamedTuple, TypeVar

from cloudless.workflow.expressions.context import ExpressionError, References
from cloudless.workflow.expressions.feel import functions
from cloudless.workflow.expressions.feel.values import DECIMAL, TYPE_NAMES, temporal_of
from cloudless.workflow.expressions.tokens import SHORT_CHARS_MAX, Cursor, Tree, cached, tree

INPUT: Final = "?"  # in unary tests, the value that is tested

_T = TypeVar("_T")
_TOKEN: Final = re.compile(
    r"""
    (?P<space>\s+|//[^\n]*|/\*.*?(?:\*/|\Z))
  | (?P<string>"(?:[^"\\]|\\.)*+")
  | (?P<number>(?:[0-9]+(?:\.[0-9]+)?|\.[0-9]+)(?:[eE][-+]?[0-9]{1,4})?)
  | (?P<word>(?:[^\W\d]|[?$])[\w?$]*)
  | (?P<quoted>`[^`]+`)
  | (?P<sign>\.\.|\*\*|!=|<=|>=|[-+*/=<>.,:@()\[\]{}])
    """,
    re.VERBOSE | re.DOTALL,
)
_ESCAPE: Final = re.compile(r"""\\(u[0-9a-fA-F]{4}|U(?:0[0-9a-fA-F]|10)[0-9a-fA-F]{4}|[nrt"'\\])""")
_ESCAPED: Final = {"n": "\n", "r": "\r", "t": "\t"}
_CONSTANTS: Final = {"true": True, "false": False, "null": None}
_COMPARISONS: Final = ("=", "!=", "<", "<=", ">", ">=")
_COMPARISON: Final = 3
_NEGATION: Final = 7
_PRECEDENCE: Final = {
    "or": 1, "and": 2, **dict.fromkeys((*_COMPARISONS, "between", "in"), _COMPARISON),
    "+": 4, "-": 4, "*": 5, "/": 5, "**": 6, "instance": _NEGATION,
}  # fmt: skip
_AFTER_A_VALUE: Final = ("", ")", "]", "}", ",", "then", "else", "return", "satisfies", "and", "or", "=", "!=")
_KEYWORDS: Final = frozenset({"then", "else", "return", "satisfies", "and", "or", "in", "between", "instance"})
_PROPERTIES: Final = frozenset({"time offset", "start included", "end included"})
_TYPES: Final = frozenset({"Any", *TYPE_NAMES.values()})
_WORDS_MAX: Final = 8  # of a name


class Program(NamedTuple):
    tree: Tree
    references: References


@cached
def parse(text: str) -> Program:
    """Parses an expression into its tree and references, with a cache. Raises ExpressionError."""
    return _Parser(text).program()


def parse_cell(text: str, names: frozenset[str], *, tests: bool) -> Tree:
    """Parses an expression of a DMN file that declares `names`, or with `tests` unary tests. Raises ExpressionError."""
    return (_cell if len(text) <= SHORT_CHARS_MAX else _cell.__wrapped__)(text, names, tests)


@lru_cache(1024)
def _cell(text: str, names: frozenset[str], tests: bool) -> Tree:
    """Parses a decision table's cell as an expression or as unary tests."""
    return _Parser(text, names).program(tests=tests).tree


class _Parser(Cursor):
    def __init__(self, text: str, names: frozenset[str] = frozenset()) -> None:
        super().__init__(text, _TOKEN)
        self._declared = set(names)  # keys, parameters and the variables of loops
        self._read: set[str] = set()
        self._calls: list[Tree] = []

    def program(self, *, tests: bool = False) -> Program:
        """Parses the whole text, checks its calls, and returns the tree with the variables that it reads."""
        result = self._unary_tests() if tests else self._expression()
        if self.peek().kind == "word":
            raise self.error(f"{self.peek().text[:40]} is not valid here; write a name with spaces in backticks")
        if self.peek().kind != "end":
            raise self.unexpected("an operator")
        for call in self._calls:
            self._check_call(call)
        return Program(result, References(variables=frozenset(self._read - self._declared - functions.NAMES)))

    def _check_call(self, call: Tree) -> None:
        """Raises ExpressionError unless the function is declared, or is built in and takes these arguments."""
        name, count = call.parts[0].value, len(call.parts) - 1
        if name in self._declared:
            return
        if name not in functions.NAMES:
            close = difflib.get_close_matches(name[:60], sorted(functions.NAMES), 1, 0.7)
            advice = f"; did you mean {close[0]}?" if close else ""
            raise ExpressionError(f"the function {name[:60]} is not supported{advice}")
        signatures = functions.SIGNATURES.get(name, [])
        if not any(signature.accepts(count, call.value) for signature in signatures) and (signatures or count):
            forms = " or ".join(f"({', '.join(signature.names)})" for signature in signatures)
            raise ExpressionError(f"the parameters of {name} are {forms or '()'}")

    def _expression(self, above: int = 0) -> Tree:
        """Parses an expression, consuming only the operators whose precedence exceeds `above`."""
        with self.nested():
            left = tree("negative", None, self._expression(_NEGATION)) if self.accept("-") else self._postfix()
            while (level := _PRECEDENCE.get(self.peek().text, 0)) > above:
                left = self._operation(self.take().text, left, level)
            return left

    def _operation(self, sign: str, left: Tree, level: int) -> Tree:
        """Parses the rest of an operation whose sign has been consumed, and returns its tree."""
        if sign == "between":
            low = self._expression(level)
            self.expect("and")
            return tree("in", None, left, tree("range", (True, True), low, self._expression(level)))
        if sign == "in":
            return tree("in", None, left, *self._tests())
        if sign == "instance":
            self.expect("of")
            if (name := self._known(_TYPES)) is None:
                raise self.unexpected(f"one of the types {', '.join(sorted(_TYPES))}")
            return tree("instance", name, left)
        if sign == "=" and self.peek().text == "=":
            raise self.error("FEEL compares with =, not ==")
        kind = "logic" if level < _COMPARISON else "compare" if level == _COMPARISON else "arithmetic"
        return tree(kind, sign, left, self._expression(level))

    def _unary_tests(self) -> Tree:
        """Parses a comma-separated list of unary tests, which `not(...)` may enclose."""
        if (self.peek().text, self.peek(1).text) == ("not", "("):
            self.position += 2
            tests = self._separated(self._unary_test, ")")
            if self.peek().kind == "end":
                return tree("unary tests", True, *tests)
            self.position = 0  # it was the function, as in `not(a) and b`
        tests = [self._unary_test()]
        while self.accept(","):
            tests.append(self._unary_test())
        return tree("unary tests", False, *tests)

    def _unary_test(self) -> Tree:
        """Parses one unary test into a comparison with the input, or a test of an expression."""
        start, test = self.position, self._test(0)
        if test.kind == "test":
            return tree("compare", test.value, tree("name", INPUT), *test.parts)
        return tree("unary test", any(token.text == INPUT for token in self.tokens[start : self.position]), test)

    def _tests(self) -> list[Tree]:
        """Parses the right side of `in`: a parenthesized list of tests, or a single test."""
        if self.peek().text == "(" and self._opens_tests():
            self.take()
            return self._separated(lambda: self._test(0), ")")
        return [self._test(_COMPARISON)]

    def _opens_tests(self) -> bool:
        """Returns whether the parenthesis begins `(a, b)` or `(< a)`, and not a range or a part of a sum."""
        depth = 0
        for at in range(self.position, len(self.tokens)):
            text = self.tokens[at].text
            depth += (text in ("(", "[", "{")) - (text in (")", "]", "}"))
            if depth == 0 or (depth == 1 and text in (",", "..")):
                return text == "," or self.peek(1).text in _COMPARISONS
        return True

    def _test(self, above: int) -> Tree:
        """Parses a comparison operator with its operand, such as `< 5`, or else a plain expression."""
        sign = self.accept(*_COMPARISONS)
        return tree("test", sign, self._expression(_COMPARISON)) if sign else self._expression(above)

    def _separated(self, item: Callable[[], _T], closing: str) -> list[_T]:
        """Parses comma-separated items up to the closing token."""
        if self.accept(closing):
            return []
        items = [item()]
        while self.expect(",", closing) == ",":
            items.append(item())
        return items

    def _postfix(self) -> Tree:
        """Parses a primary expression with the member accesses, filters and calls that follow it."""
        left = self._primary()
        while True:
            if self.accept("."):
                left = tree("member", self._known(_PROPERTIES, self._declared) or self._word(), left)
            elif self.peek().text == "[" and self.peek(1).text not in _AFTER_A_VALUE:  # else it ends [1..2[
                self.take()
                left = tree("filter", None, left, self._expression())
                self.expect("]")
            elif self.accept("("):
                left = self._call(left)
            else:
                return left

    def _call(self, function: Tree) -> Tree:
        """Parses a call's arguments after its `(`, and notes a call by name for later checking."""
        arguments = self._separated(self._argument, ")")
        names = tuple(name for name, _ in arguments if name)
        if names and len(set(names)) != len(arguments):
            raise self.error("name each argument once, or none")
        call = tree("call", names, function, *(value for _, value in arguments))
        if function.kind == "name":
            self._calls.append(call)
        return call

    def _argument(self) -> tuple[str, Tree]:
        words = self._words()
        if not words or self.peek(len(words)).text != ":":
            return "", self._expression()
        self.position += len(words) + 1
        return " ".join(words), self._expression()

    def _words(self) -> list[str]:
        """Peeks at the next words."""
        words: list[str] = []
        while len(words) < _WORDS_MAX and self.peek(len(words)).kind == "word":
            words.append(self.peek(len(words)).text)
        return words

    def _known(self, *among: Container[str]) -> str | None:
        """Takes the longest of these names that comes next."""
        words = self._words()
        for count in range(len(words), 0, -1):
            name = " ".join(words[:count])
            if any(name in names for names in among):
                self.position += count
                return name
        return None

    def _word(self) -> str:
        """Consumes a name, plain or in backticks, and returns it."""
        if self.peek().kind not in ("word", "quoted"):
            raise self.unexpected("a name")
        return self.take().text.strip("`")

    def _declaration(self, *stops: str) -> str:
        """Takes a name of one or more words, up to any of `stops`, and records it as declared."""
        words = [self._word()]
        while self.peek().kind == "word" and self.peek().text not in stops:
            words.append(self._word())
        self._declared.add(name := " ".join(words))
        return name

    def _primary(self) -> Tree:
        """Parses a literal, a bracketed or keyword construct, or a name, which it notes as read."""
        token = self.peek()
        if token.kind == "number":
            try:
                return tree("constant", DECIMAL.create_decimal(self.take().text))
            except ArithmeticError:
                raise self.error("the number is too large") from None
        if token.kind == "string":
            return tree("constant", self._string())
        if token.text in _CONSTANTS:
            return tree("constant", _CONSTANTS[self.take().text])
        if token.text in _OPENERS and (token.text != "function" or self.peek(1).text == "("):
            return _OPENERS[token.text](self, self.take().text)
        if token.kind not in ("word", "quoted") or token.text in _KEYWORDS:
            raise self.unexpected("a value")
        words = self._words()
        if len(words) > 1 and self.peek(len(words)).text == "(" and not _KEYWORDS.intersection(words):
            self.position += len(words)
            name = " ".join(words)
        else:
            name = self._known(self._declared) or self._function_name() or self._word()
        self._read.add(name)
        return tree("name", name)

    def _function_name(self) -> str | None:
        """Takes a built-in function's name only if a `(` follows, because `date and time` is also a conjunction."""
        start, name = self.position, self._known(functions.NAMES)
        if self.peek().text == "(":
            return name
        self.position = start
        return None

    def _string(self) -> str:
        """Consumes a string literal, and returns its text with the escapes decoded."""
        if self.peek().kind != "string":
            raise self.unexpected("a string")
        text = _ESCAPE.sub(
            lambda found: chr(int(found[1][1:], 16)) if len(found[1]) > 1 else _ESCAPED.get(found[1], found[1]),
            self.take().text[1:-1],
        )
        return text.encode("utf-16", "surrogatepass").decode("utf-16", "replace")

    def _temporal(self, _opening: str) -> Tree:
        """Parses an `@"..."` literal into a constant date, time or duration."""
        if (value := temporal_of(self._string())) is None:
            raise self.error("the text after @ is not a date, a time or a duration")
        return tree("constant", value)

    def _bracket(self, opening: str) -> Tree:
        """Parses a list, a range or a parenthesized expression after its opening bracket."""
        if opening == "[" and self.accept("]"):
            return tree("list")
        items = [self._expression()]
        if opening == "]" or self.peek().text == "..":
            self.expect("..")
            end = self._expression()
            return tree("range", (opening == "[", self.expect("]", ")", "[") == "]"), items[0], end)
        if opening == "(":
            self.expect(")")
            return items[0]
        while self.expect(",", "]") == ",":
            items.append(self._expression())
        return tree("list", None, *items)

    def _context(self, _opening: str) -> Tree:
        """Parses a context literal after its `{`, and refuses duplicate keys."""
        entries = self._separated(self._entry, "}")
        keys = tuple(key for key, _ in entries)
        if len(set(keys)) < len(keys):
            raise self.error("a context has a key twice")
        return tree("context", keys, *(value for _, value in entries))

    def _entry(self) -> tuple[str, Tree]:
        """Parses one `key: value` entry of a context, and declares the key as a name."""
        key = self._string() if self.peek().kind == "string" else self._declaration()
        self._declared.add(key)
        self.expect(":")
        return key, self._expression()

    def _if(self, _opening: str) -> Tree:
        condition = self._expression()
        self.expect("then")
        chosen = self._expression()
        self.expect("else")
        return tree("if", None, condition, chosen, self._expression())

    def _loop(self, opening: str) -> Tree:
        """Parses a `for`, `some` or `every` expression."""
        names: list[str] = []
        sources = []
        closing = "return" if opening == "for" else "satisfies"
        while not names or self.expect(",", closing) == ",":
            names.append(self._declaration("in"))
            self.expect("in")
            source = self._expression()
            sources.append(tree("span", None, source, self._expression()) if self.accept("..") else source)
            if len(names) > _WORDS_MAX:
                raise self.error(f"a loop can have at most {_WORDS_MAX} variables")
        return tree(opening, tuple(names), *sources, self._expression())

    def _function(self, _opening: str) -> Tree:
        self.expect("(")
        return tree("function", tuple(self._separated(self._declaration, ")")), self._expression())


_OPENERS: Final[dict[str, Callable[[_Parser, str], Tree]]] = {
    **dict.fromkeys(("(", "[", "]"), _Parser._bracket),
    **dict.fromkeys(("for", "some", "every"), _Parser._loop),
    "@": _Parser._temporal,
    "{": _Parser._context,
    "if": _Parser._if,
    "function": _Parser._function,
}
