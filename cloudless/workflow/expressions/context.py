"""Defines what an expression can read."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final, Protocol

# Ends the error of an installation without the libraries for expressions.
INSTALL_LIBRARIES: Final = "the extra [expressions] installs it, on Python 3.14 or older and 64 bits without musl"


class ExpressionError(ValueError):
    """An expression is invalid or has no value here. The text says why, and never contains a variable's value."""


@dataclass(frozen=True, slots=True)
class LargeValue:
    """Stands for an output that is stored outside the run. CEL can pass it on, and take the size of a list."""

    reference: dict[str, Any]
    length: int  # 0: unknown
    may_be_null: bool = False

    @staticmethod
    def unreadable() -> ExpressionError:
        return ExpressionError("the output is too large for expressions; pass it whole in the input of a job or worker")


class Context(Protocol):
    """Gives expressions their values, which are shared: never change one. Unknown names raise KeyError."""

    now_ms: int

    def variable(self, name: str) -> object:
        """Returns the variable that is `vars.NAME` in CEL, and `NAME` in FEEL."""

    def variable_names(self) -> list[str]: ...

    def step(self, name: str) -> dict[str, Any]:
        """Returns the `state`, `output` and `error` of `steps.NAME`, from the innermost scope that has such a step."""

    def step_names(self) -> list[str]: ...

    def fact(self, name: str) -> object:
        """Returns the value of `input`, `run`, `step`, `item`, `index`, `output`, `previous`, `error` or `event`."""

    def charge(self, cost: int) -> None:
        """Counts work, in about microseconds. It must follow from the inputs, never from a clock."""


@dataclass(frozen=True, slots=True)
class References:
    """Holds the names that an expression spells out. One that it computes, as in `steps[item]`, is not among them."""

    steps: frozenset[str] = frozenset()
    variables: frozenset[str] = frozenset()
    facts: frozenset[str] = frozenset()

    def __or__(self, other: References) -> References:
        return References(self.steps | other.steps, self.variables | other.variables, self.facts | other.facts)

    @staticmethod
    def union(all_of: Iterable[References]) -> References:
        parts = list(all_of)
        return References(
            frozenset(name for part in parts for name in part.steps),
            frozenset(name for part in parts for name in part.variables),
            frozenset(name for part in parts for name in part.facts),
        )


class Detached:
    """Implements `Context` where no run exists, as for a start event."""

    def __init__(self, now_ms: int, variables: Mapping[str, Any]) -> None:
        self.now_ms, self._variables = now_ms, variables

    def variable(self, name: str) -> object:
        return self._variables[name]

    def variable_names(self) -> list[str]:
        return sorted(self._variables)

    def step(self, name: str) -> Any:
        raise KeyError(name)

    fact = step

    def step_names(self) -> list[str]:
        return []

    def charge(self, cost: int) -> None:
        pass
