"""Runs regular expressions through RE2, whose time is at most the size of the pattern times that of the text."""

from __future__ import annotations

from typing import Any, Final

from cloudless.host import expression_libraries
from cloudless.workflow.expressions.context import INSTALL_LIBRARIES, ExpressionError
from cloudless.workflow.expressions.meter import Meter

CHARS_MAX: Final = 1024
_MEMORY_MAX: Final = 2**19  # of each of the 128 patterns that the library keeps
_FAILURE_COST: Final = 20_000  # of compiling until the memory is used up
_STEPS_PER_COST: Final = 100


def compiled(pattern: str, meter: Meter) -> Any:
    """Compiles a pattern, and charges the meter once for it. Raises ExpressionError."""
    if pattern in meter.patterns:
        return meter.patterns[pattern]
    if len(pattern) > CHARS_MAX:
        raise ExpressionError(f"a regular expression can have at most {CHARS_MAX} characters")
    try:
        re2 = expression_libraries.re2()
    except ImportError:
        raise ExpressionError(f"regular expressions need the package google-re2; {INSTALL_LIBRARIES}") from None
    options = re2.Options()
    options.max_mem, options.log_errors = _MEMORY_MAX, False
    meter.spend(20 + len(pattern) + 300 * pattern.lower().count("\\p"))  # a Unicode class is a large table
    try:
        regex = re2.compile(pattern, options)
    except (re2.error, UnicodeError):
        meter.spend(_FAILURE_COST)
        raise ExpressionError(
            "the regular expression is invalid or too large; RE2 syntax has no lookaround and no backreferences"
        ) from None
    meter.spend(regex.programsize)
    meter.patterns[pattern] = regex
    return regex


def scan_cost(regex: Any, chars: int) -> int:
    return 8 + chars * int(regex.programsize) // _STEPS_PER_COST


def search(pattern: str, text: str, meter: Meter) -> bool:
    regex = compiled(pattern, meter)
    data = text.encode(errors="replace")
    meter.spend(scan_cost(regex, len(data)) + regex.groups)
    return regex.search(data) is not None
