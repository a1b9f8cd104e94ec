"""Counts work in calls, so that a test of how it grows does not depend on the machine's speed."""

import sys


def calls(action, *arguments):
    count = 0

    def note(frame, event, argument):
        nonlocal count
        count += event in ("call", "c_call")

    before = sys.getprofile()
    sys.setprofile(note)
    try:
        action(*arguments)
    finally:
        sys.setprofile(before)
    return count
