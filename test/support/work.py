"""Counts work in calls, so that a test of how it grows does not depend on the machine's speed."""

import sys
from collections.abc import Callable


def calls(action: Callable[..., object], *arguments: object) -> int:
    count = 0

    def note(_frame: object, event: str, _argument: object) -> None:
        nonlocal count
        count += event in ("call", "c_call")

    before = sys.getprofile()
    sys.setprofile(note)
    try:
        action(*arguments)
    finally:
        sys.setprofile(before)
    return count
