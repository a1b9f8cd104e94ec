"""Compiles and evaluates Common Expression Language (cel.dev) expressions with bounded cost.

The library, `cel-expr-python`, wraps the C++ reference implementation: expressions are type-checked, regular
expressions run in linear time, and a comprehension stops after 10,000 steps. A short expression could still take a
minute and a gigabyte (`[1, 2, ...].all(a, [1, 2, ...].all(b, spec == spec))`), so `check` rejects any expression whose
work per part of a workload is not bounded. See `_Reader`.
"""

import re
from collections.abc import Iterator, Mapping
from functools import cache, lru_cache
from typing import Any, Final, NamedTuple

from cloudless.host import expression_libraries

LENGTH_MAX: Final = 2048  # characters
TOKENS_MAX: Final = 400
REFERENCES_MAX: Final = 64  # variable references, including macro variables
ADDITIONS_MAX: Final = 16
NESTING_MAX: Final = 2  # macro nesting depth
REGEX_LENGTH_MAX: Final = 256
REGEX_LENGTH_MAX_IN_MACRO: Final = 64
DEPTH_MAX: Final = 24  # bracket depth; the library's own limit is 32 levels of any kind

_KEPT: Final = 4096  # size of the cache of compiled expressions
_ROOTS: Final = frozenset({"spec", "metadata", "actor"})
_LARGE: Final = frozenset({"spec", "metadata"})
_MACROS: Final = frozenset({"all", "exists", "exists_one", "existsOne", "map", "filter"})
_WORDS: Final = frozenset({"true", "false", "null", "in"})
_OPENS: Final = {"(": ")", "[": "]", "{": "}"}

# Short patterns that compile to a large automaton on every evaluation: x{1,1000}, \\pL, (?i). String escapes match too,
# because they could spell such a pattern.
_LARGE_REGEX: Final = re.compile(r"\{|\\+[pPxuU0-7]|\(\?")

_TOKEN: Final = re.compile(
    r"""
    (?P<space>\s+|//[^\n]*)
  | (?P<text>[rRbB]{0,2}(?:\"\"\"(?:[^\\]|\\.)*?\"\"\"|'''(?:[^\\]|\\.)*?'''|"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'))
  | (?P<number>0[xX][0-9a-fA-F]+[uU]?|(?:[0-9]+(?:\.[0-9]+)?|\.[0-9]+)(?:[eE][-+]?[0-9]+)?[uU]?)
  | (?P<name>[A-Za-z_][A-Za-z0-9_]*)
  | (?P<quoted>`[^`\n]*`)
  | (?P<sign>==|!=|<=|>=|&&|\|\||[-+*/%!<>?:.,()\[\]{}])
    """,
    re.VERBOSE | re.DOTALL | re.ASCII,
)


class Unfit(ValueError):
    """Signals that an expression is not allowed in a policy, or cannot be evaluated. The message gives the reason."""


def compiled(expression: str) -> Expression:
    """Returns the compiled expression, from an LRU cache. Raises Unfit."""
    outcome = _compiled(expression)
    if isinstance(outcome, str):
        raise Unfit(outcome)
    return outcome


class Expression:
    __slots__ = ("_expression", "uses_actor")

    def __init__(self, expression: Any, *, uses_actor: bool) -> None:
        self._expression = expression
        self.uses_actor = uses_actor

    def holds(self, scope: Any) -> bool:
        """Evaluates the expression in a `scope` from `scope_of`. Raises Unfit if evaluation fails: a missing field, a
        comparison of different types, or too many steps."""
        try:
            value = self._expression.eval(scope)
            answer = value.plain_value()
        except (RuntimeError, ValueError, TypeError) as error:
            raise Unfit(_first_line(error)) from None
        if isinstance(answer, bool):
            return answer
        raise Unfit(_first_line(answer) if value.type().name() == "ERROR" else "its value is not true or false")


def scope_of(variables: Mapping[str, Any]) -> Any:
    """Returns a CEL activation that binds these variables."""
    return _environment().Activation(variables)


@lru_cache(_KEPT)
def _compiled(expression: str) -> Expression | str:
    """Returns the expression or an error message. Errors are cached too, because every matching workload would compile
    the expression again."""
    try:
        names = _Reader(expression).names()
        made = _environment().compile(expression)
    except Unfit as error:
        return str(error)
    except RuntimeError as error:
        return _told(error)
    kind = made.return_type().name().lower()
    if kind not in ("bool", "dyn"):
        return f"its value is of type {kind}, not bool"
    return Expression(made, uses_actor="actor" in names)


@cache
def _environment() -> Any:
    """Raises Unfit if the library is not installed, as on platforms for which it has no wheel."""
    try:
        return expression_libraries.cel_environment(tuple(sorted(_ROOTS)), extended=False)
    except ImportError:
        raise Unfit("this coordinator was installed without the library for expressions") from None


def _first_line(error: object) -> str:
    """Returns the first line of the error without its status code, cut to 200 characters."""
    text = str(error).partition("\n")[0]
    return re.sub(r"^[A-Z_]+: |\s*\[[A-Z_]+\]$", "", text)[:200]


def _told(error: RuntimeError) -> str:
    """Returns the compiler's first error, with its position."""
    found = re.search(r"ERROR: <input>:(\d+):(\d+): ([^\n]*)", str(error))
    if found is None:
        return _first_line(error)
    return f"line {found[1]}, column {int(found[2]) + 1}: {found[3][:160]}"


class _Bracket(NamedTuple):
    """Describes a bracket that is still open."""

    closing: str
    is_macro: bool
    is_literal_in_macro: bool


class _Reader:
    """Scans an expression's tokens and rejects anything whose cost could be more than linear in the workload's size.

    - An inner macro may not reference an outer macro's variable, and no macro may reference `spec` or `metadata`. Each
      part of the workload is thus visited once per level.
    - A macro may not use `+` or build lists or maps from variables, so values cannot grow from step to step.
    - A regular expression must be a short, simple literal, because it is compiled again at each step.
    """

    def __init__(self, text: str) -> None:
        """Tokenizes the expression, and raises Unfit if it has too many characters or tokens."""
        if len(text) > LENGTH_MAX:
            raise Unfit(f"it has {len(text)} characters; the limit is {LENGTH_MAX}")
        self._tokens = list(_tokens(text))
        if len(self._tokens) > TOKENS_MAX:
            raise Unfit(f"it has {len(self._tokens)} tokens; the limit is {TOKENS_MAX}")
        self._macros: list[str] = []  # the variables of the enclosing macros
        self._open: list[_Bracket] = []
        self._names: set[str] = set()
        self._references = self._additions = 0

    def names(self) -> set[str]:
        """Returns the top-level variables that the expression references. Raises Unfit."""
        for at, (kind, word) in enumerate(self._tokens):
            if kind == "sign":
                self._sign(at, word)
            elif kind == "name" and word == "matches" and self._after(at) == "(":
                self._regex(at)
            elif kind == "name" and word not in _WORDS and self._before(at) != ".":
                self._name(at, word)
        return self._names

    def _word(self, at: int) -> str:
        return self._tokens[at][1] if 0 <= at < len(self._tokens) else ""

    def _before(self, at: int) -> str:
        return self._word(at - 1)

    def _after(self, at: int) -> str:
        return self._word(at + 1)

    def _sign(self, at: int, sign: str) -> None:
        """Tracks a bracket, and enforces the limits on the + operator."""
        if sign in _OPENS:
            self._opened(at, sign)
        elif sign in (")", "]", "}"):
            self._closed(sign)
        elif sign == "+":
            self._additions += 1
            if self._macros:
                raise Unfit("the + operator is not allowed within a macro")
            if self._additions > ADDITIONS_MAX:
                raise Unfit(f"it uses the + operator more than {ADDITIONS_MAX} times")

    def _opened(self, at: int, sign: str) -> None:
        """Records an opening bracket, and raises Unfit for excessive nesting or message construction."""
        before = self._tokens[at - 1] if at else ("", "")
        follows = before[0] in ("name", "quoted") or before[1] in (")", "]")
        macro = sign == "(" and before[1] in _MACROS and self._word(at - 2) == "."
        if macro:
            if len(self._macros) == NESTING_MAX:
                raise Unfit(f"macros can be nested at most {NESTING_MAX} levels deep")
            self._macros.append(self._after(at))
        if sign == "{" and follows:
            raise Unfit("message construction is not allowed")
        is_literal = sign != "(" and not follows
        self._open.append(_Bracket(_OPENS[sign], macro, is_literal and bool(self._macros)))
        if len(self._open) > DEPTH_MAX:
            raise Unfit(f"brackets can be nested at most {DEPTH_MAX} levels deep")

    def _closed(self, sign: str) -> None:
        """Pops the matching opening bracket, and raises Unfit if there is none."""
        if not self._open or self._open[-1].closing != sign:
            raise Unfit("its brackets do not match")
        if self._open.pop().is_macro:
            self._macros.pop()

    def _name(self, at: int, word: str) -> None:
        """Counts a variable reference, and raises Unfit for one that is not allowed at this place."""
        if self._after(at) == "(":
            return  # a function
        self._references += 1
        if self._references > REFERENCES_MAX:
            raise Unfit(f"it references variables more than {REFERENCES_MAX} times")
        if word in _ROOTS and word not in self._macros:
            self._names.add(word)
        if not self._macros:
            return
        if any(bracket.is_literal_in_macro for bracket in self._open):
            raise Unfit("a list or map within a macro can hold constants only")
        if word in _LARGE and word not in self._macros:
            raise Unfit(f"{word} cannot be referenced within a macro")
        if word in self._macros[:-1] and word != self._macros[-1]:
            raise Unfit(f"{word} cannot be referenced within a macro of another variable")

    def _regex(self, at: int) -> None:
        """Raises Unfit unless the `matches` call at this token has a short, simple literal pattern."""
        # Only receiver.matches('...') is accepted, not matches(text, '...').
        argument = self._tokens[at + 2] if at + 2 < len(self._tokens) else ("", "")
        if self._before(at) != "." or argument[0] != "text" or self._word(at + 3) != ")":
            raise Unfit("matches requires a literal regular expression, as in x.matches('a.*')")
        most = REGEX_LENGTH_MAX_IN_MACRO if self._macros else REGEX_LENGTH_MAX
        if len(argument[1]) > most:
            raise Unfit(f"a regular expression can have at most {most} characters here")
        if not argument[1].isascii() or _LARGE_REGEX.search(argument[1]):
            raise Unfit(
                "a regular expression cannot contain counted repetitions, Unicode classes, flags or escaped letters"
            )


def _tokens(text: str) -> Iterator[tuple[str, str]]:
    """Yields the kind and text of each token except white space, and raises Unfit for invalid text."""
    at = 0
    while at < len(text):
        found = _TOKEN.match(text, at)
        if found is None:
            raise Unfit(f"{text[at : at + 10]!r} is not a valid token")
        at = found.end()
        kind = str(found.lastgroup)
        if kind != "space":
            yield kind, found.group()
