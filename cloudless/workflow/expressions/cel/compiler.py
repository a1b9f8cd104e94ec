"""Resolves the names in a CEL expression, and refuses those that do not exist."""

from __future__ import annotations

import difflib
from functools import lru_cache
from typing import Final, NamedTuple

from cloudless.workflow.expressions import regexes
from cloudless.workflow.expressions.cel import syntax
from cloudless.workflow.expressions.cel.functions import ARITIES
from cloudless.workflow.expressions.cel.syntax import Tree
from cloudless.workflow.expressions.cel.values import TYPE_NAMES, TypeName
from cloudless.workflow.expressions.context import ExpressionError, References
from cloudless.workflow.expressions.meter import Meter

FACTS: Final = ("input", "run", "step", "item", "index", "output", "previous", "error", "event")
TABLES: Final = ("vars", "steps")
_NAMESPACES: Final = ("math", "base64", "optional")
_STEP_FIELDS: Final = ("state", "output", "error")
_SIGNS: Final = ("+", "-", "*", "/", "%", "==", "!=", "<", "<=", ">", ">=", "&&", "||", "?.", "?_:")
_OPERATORS: Final = frozenset({"!_", "-_", "_[_]", "_[?_]", *(f"_{sign}_" for sign in _SIGNS)})


class Program(NamedTuple):
    """Holds a resolved expression. Its tree has the node kinds of `syntax`, plus local, fact and table."""

    tree: Tree
    references: References
    pattern_cost: int  # of compiling its regular expressions


@lru_cache(2048)
def compiled(text: str) -> Program:
    """Parses an expression and resolves its names, with a cache. Raises ExpressionError."""
    resolver = _Resolver()
    tree = resolver.resolve(syntax.parse(text), frozenset())
    found = resolver.found
    references = References(frozenset(found["steps"]), frozenset(found["vars"]), frozenset(found["facts"]))
    return Program(tree, references, resolver.meter.cost)


class _Resolver:
    def __init__(self) -> None:
        self.found: dict[str, set[str]] = {"steps": set(), "vars": set(), "facts": set()}
        self.meter = Meter()

    def resolve(self, tree: Tree, local: frozenset[str]) -> Tree:
        """Returns the tree with its names classified and its calls checked, and notes its references."""
        kind, value, parts = tree
        if kind == "name":
            return self._name(value, local)
        if kind == "fold":
            inner = local | set(value)
            return Tree(
                kind, value, tuple(self.resolve(part, inner if at > 1 else local) for at, part in enumerate(parts))
            )
        if kind == "method":
            if parts[0].kind == "name" and parts[0].value in _NAMESPACES and parts[0].value not in local:
                value, parts = f"{parts[0].value}.{value}", parts[1:]
            else:
                value = f".{value}"
            kind = "call"
        if kind == "call":
            self._check_call(value, parts)
        tree = Tree(kind, value, tuple(self.resolve(part, local) for part in parts))
        self._note(tree)
        return tree

    def _name(self, name: str, local: frozenset[str]) -> Tree:
        """Returns the tree for a local, fact, table or type name, noting facts; raises for any other."""
        if name in local:
            return Tree("local", name)
        if name in FACTS:
            self.found["facts"].add(name)
            return Tree("fact", name)
        if name in TABLES:
            return Tree("table", name)
        if name in TYPE_NAMES.values():
            return Tree("constant", TypeName(name))
        raise ExpressionError(
            f"{name[:60]} is not defined; an expression can read {', '.join(TABLES + FACTS)}."
            " Write text in quotes, and a name that has a hyphen as steps['my-step']"
        )

    def _check_call(self, name: str, parts: tuple[Tree, ...]) -> None:
        """Raises for an unknown function, a wrong number of arguments, or an invalid constant pattern."""
        if name.startswith("@") or name in _OPERATORS:
            return
        shown = name.lstrip(".")[:60]
        if name not in ARITIES:
            close = difflib.get_close_matches(name[:60], [known for known in ARITIES if "@" not in known], 1)
            advice = f"; did you mean {'x' if close[0][0] == '.' else ''}{close[0]}()?" if close else ""
            raise ExpressionError(f"there is no function {shown} with these arguments{advice}")
        if len(parts) not in ARITIES[name]:
            counts = " or ".join(str(count - (name[0] == ".")) for count in ARITIES[name])
            raise ExpressionError(f"the number of arguments of {shown} must be {counts}")
        if shown == "matches" and type(parts[1].value) is str and parts[1].kind == "constant":
            regexes.compiled(parts[1].value, self.meter)

    def _note(self, tree: Tree) -> None:
        """Records the variable or step that the tree selects. Raises ExpressionError for a field that no step has."""
        if (name := field_of(tree)) is None:
            return
        owner = tree.parts[0]
        if owner.kind == "table":
            self.found[owner.value].add(name)
        elif field_of(owner) is not None and owner.parts[0] == Tree("table", "steps") and name not in _STEP_FIELDS:
            raise ExpressionError(f"a step has state, output and error; did you mean output.{name[:60]}?")


def field_of(tree: Tree) -> str | None:
    """Returns the field that the tree selects, if the expression spells it out."""
    if tree.kind in ("select", "has"):
        return str(tree.value)
    if tree.kind == "call" and tree.value in ("_[_]", "_[?_]", "_?._"):
        key = tree.parts[1]
        return key.value if key.kind == "constant" and type(key.value) is str else None
    return None
