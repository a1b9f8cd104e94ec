"""Collects all built-in functions of FEEL. Importing a module declares its own."""

from __future__ import annotations

from typing import Final

from cloudless.workflow.expressions.feel import connector_errors, lists, numbers, strings, times
from cloudless.workflow.expressions.feel.builtin import SIGNATURES, call

__all__ = ["CLOCK", "NAMES", "SIGNATURES", "call", "connector_errors", "lists", "numbers", "strings", "times"]

CLOCK: Final = ("now", "today")
NAMES: Final = frozenset({*SIGNATURES, *CLOCK})
