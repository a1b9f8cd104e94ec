"""Violations that `cloudless.testing.checkers.histories` detects in client histories."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.errors import CloudlessError, Conflict, DeadlineExceeded, DiskFull, NotFound, Unavailable
from cloudless.testing.checkers.histories import Attempt, History, Outcome, as_a_person_reads_it, outcome_of

KNOWN, FAILED, UNKNOWN = Outcome.KNOWN, Outcome.FAILED, Outcome.UNKNOWN


def attempt(at: float, call: tuple[Any, ...], result: Any = True, outcome: Outcome = KNOWN) -> Attempt:
    """An attempt that takes one second. A write's request id is its value, or its kind."""
    request_id = "" if call[0] == "read" else f"{call[-1]:-<36}"
    return Attempt("web", call, "a", at, at + 1, outcome, result, request_id)


def check(attempts: list[Attempt], *done: str) -> None:
    """Checks a history. `done` lists the request ids that are in the log."""
    events = [SimpleNamespace(request_id=f"user/admin/{each:-<36}/0") for each in done]
    History(attempts).check(events)


def test_valid_histories_pass() -> None:
    check(
        [
            attempt(0, ("create", "v1")),
            attempt(2, ("read",), "v1"),
            attempt(4, ("compare", "v0", "v2"), False),
            attempt(4, ("compare", "v1", "v3"), None, UNKNOWN),
            attempt(4, ("apply", "v4"), None, FAILED),
            attempt(4, ("update", "v5"), None, UNKNOWN),
            attempt(6, ("read",), "v1"),
            attempt(8, ("read",), "v3"),
            attempt(10, ("delete",)),
            attempt(12, ("update", "v6"), False),
            attempt(14, ("read",), None),
        ],
        "v1",
        "v3",
        "delete",
    )


@pytest.mark.parametrize(
    ("attempts", "done", "said"),
    [
        ([attempt(0, ("create", "v1"))], ("v1", "v1"), "done 2 times"),
        ([attempt(0, ("create", "v1"))], (), "acknowledged, and never done"),
        ([attempt(0, ("create", "v1"), None, FAILED)], ("v1",), "said not to be done, and was"),
        ([attempt(0, ("update", "v1"), False)], ("v1",), "said not to be done, and was"),
        ([attempt(0, ("create", "v1")), attempt(2, ("read",), None)], ("v1",), "web is not linearizable"),
        ([attempt(0, ("read",), "v1"), attempt(2, ("create", "v1"), None, UNKNOWN)], ("v1",), "not linearizable"),
    ],
)
def test_impossible_histories_are_detected(attempts: list[Attempt], done: tuple[str, ...], said: str) -> None:
    with pytest.raises(AssertionError, match=said):
        check(attempts, *done)


def test_stale_read_after_a_newer_read() -> None:
    History(indices=[(0, 2, 7), (1, 3, 5), (4, 5, 7)]).check([])
    with pytest.raises(AssertionError, match="index 5, after another one had seen 7"):
        History(indices=[(0, 2, 7), (3, 4, 5)]).check([])


@pytest.mark.parametrize(
    ("error", "outcome", "to_a_person"),
    [
        (Conflict("it changed"), KNOWN, KNOWN),
        (NotFound("no such workload"), KNOWN, KNOWN),
        (DiskFull("nothing was accepted"), FAILED, FAILED),
        (Unavailable("nobody leads", reason="NoLeader"), FAILED, FAILED),
        (Unavailable("Socket closed"), UNKNOWN, FAILED),
        (DeadlineExceeded("late", remedy="it is not known whether the write was applied"), UNKNOWN, UNKNOWN),
    ],
)
def test_write_outcome_implied_by_each_error(error: CloudlessError, outcome: Outcome, to_a_person: Outcome) -> None:
    assert (outcome_of(error), as_a_person_reads_it(error)) == (outcome, to_a_person)
    assert outcome_of(Unavailable("nobody leads", reason="NoLeader"), answered=False) is UNKNOWN
