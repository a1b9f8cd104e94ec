"""Lists the names of Linux's signals, for manifests that are validated on any system."""

from __future__ import annotations

import re
from typing import Final

SIGNAL_MAX: Final = 64

_NAMES: Final = frozenset(
    """HUP INT QUIT ILL TRAP ABRT IOT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CLD CONT STOP TSTP TTIN
    TTOU URG XCPU XFSZ VTALRM PROF WINCH IO POLL PWR SYS RTMIN RTMAX""".split()  # noqa: SIM905
)
_REAL_TIME: Final = re.compile(r"(RTMIN\+|RTMAX-)([12]?[0-9]|30)")


def is_signal(text: str) -> bool:
    """Returns whether this is a signal's number, or its name with or without SIG."""
    if text.isascii() and text.isdecimal():
        return len(text) <= 2 and 0 < int(text) <= SIGNAL_MAX
    name = text.upper().removeprefix("SIG")
    return name in _NAMES or _REAL_TIME.fullmatch(name) is not None
