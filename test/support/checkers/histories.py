"""Records the results of clients' writes, compare-and-swaps, deletes and reads of workloads, and checks them.

A workload is modelled as an object that holds one value (an annotation) or is absent. Each value is written once.

    history = History()
    ...                                         # `history_clients` fills it
    history.check(events)                       # against the final contents of the log

An operation has one of three outcomes: a known result, a definite failure, or unknown.
"""

from __future__ import annotations

import threading
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from typing import Any

from cloudless.errors import (
    AlreadyExists,
    CloudlessError,
    Conflict,
    DeadlineExceeded,
    Internal,
    NotFound,
    Unavailable,
)
from cloudless.testing.checkers.linearizability import UNKNOWN, Operation, check_keys


class Outcome(Enum):
    KNOWN = "known"
    FAILED = "failed"  # reported as having had no effect
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Attempt:
    """One operation as its client saw it, including any retries.

    `called` and `returned` are seconds on one monotonic clock. `result` is the answer as `WorkloadObject` defines it.
    Only writes have a `request_id`.
    """

    name: str
    call: tuple[Any, ...]
    client: str
    called: float
    returned: float
    outcome: Outcome
    result: Any = None
    request_id: str = ""
    said: str = ""  # the error


class WorkloadObject:
    """A `linearizability.Model` whose state is the workload's value, or None if the workload does not exist.

    ("read",) returns the state, and ("apply", v) always succeeds. The other calls return whether they succeeded:
    ("create", v) needs the workload to be absent, ("update", v) and ("delete",) need it to exist, and ("compare",
    expected, v) needs the expected value.
    """

    def initial(self) -> str | None:
        return None

    def step(self, state: str | None, call: Any, result: Any) -> tuple[str | None] | None:
        kind = call[0]
        if kind == "read":
            return (state,) if result is UNKNOWN or result == state else None
        if kind == "create":
            fits = state is None
        elif kind == "compare":
            fits = state is not None and state == call[1]
        else:
            fits = kind == "apply" or state is not None
        if result is not UNKNOWN and result is not fits:
            return None
        return ((None if kind == "delete" else call[-1]) if fits else state,)


def outcome_of(error: CloudlessError, *, answered: bool = True) -> Outcome:
    """The outcome that a write's error implies. `answered`: the error came from a coordinator, not from the network."""
    if isinstance(error, NotFound | AlreadyExists | Conflict):
        return Outcome.KNOWN
    if isinstance(error, Unavailable):
        certain = answered and error.reason == "NoLeader"
        return Outcome.FAILED if certain and "unknown" not in str(error) else Outcome.UNKNOWN
    return Outcome.UNKNOWN if isinstance(error, DeadlineExceeded | Internal) else Outcome.FAILED


def as_a_person_reads_it(error: CloudlessError) -> Outcome:
    """The outcome that an error text of `cloudlessctl` implies: a failure, unless it says that the write may have
    succeeded."""
    if isinstance(error, NotFound | AlreadyExists | Conflict):
        return Outcome.KNOWN
    return Outcome.UNKNOWN if "unknown" in str(error) or "not known" in str(error) else Outcome.FAILED


@dataclass
class History:
    """Thread-safe. `broken` lists the violations that clients detected themselves."""

    attempts: list[Attempt] = field(default_factory=list)
    # call time, return time, and the log index that the read saw
    indices: list[tuple[float, float, int]] = field(default_factory=list)
    broken: list[str] = field(default_factory=list)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def add(self, attempt: Attempt) -> None:
        with self._lock:
            self.attempts.append(attempt)

    def check(self, events: Sequence[Any]) -> None:
        """Raises AssertionError if the history is inconsistent. `events`: all events of these workloads in the final
        log."""
        wrong = [*self.broken, *self._effects(events), *self._went_back(), *self._orders(events)]
        assert not wrong, "\n".join([f"{len(wrong)} promises were broken:", *wrong[:10]])

    def summary(self) -> str:
        kinds = Counter((attempt.call[0], attempt.outcome.value) for attempt in self.attempts)
        return ", ".join(f"{kind} {outcome}: {count}" for (kind, outcome), count in sorted(kinds.items()))

    def _effects(self, events: Sequence[Any]) -> Iterable[str]:
        """Checks that a successful write has exactly one effect despite retries, and that a rejected write has none."""
        effects = Counter(request_id_of(event) for event in events)
        for attempt in self.attempts:
            if not attempt.request_id:
                continue
            found = effects[attempt.request_id]
            if found > 1:
                yield f"done {found} times: {attempt}"
            elif found and (attempt.outcome is Outcome.FAILED or attempt.result is False):
                yield f"said not to be done, and was: {attempt}"
            elif not found and attempt.outcome is Outcome.KNOWN and attempt.result is True:
                yield f"acknowledged, and never done: {attempt}"

    def _went_back(self) -> Iterable[str]:
        """Checks that no read returns an older state than a read that finished before it."""
        ended = sorted((returned, index) for _, returned, index in self.indices)
        at = newest = 0
        for called, _, index in sorted(self.indices):
            while at < len(ended) and ended[at][0] < called:
                newest = max(newest, ended[at][1])
                at += 1
            if index < newest:
                yield f"a read was of index {index}, after another one had seen {newest}"

    def _orders(self, events: Sequence[Any]) -> Iterable[str]:
        done = {request_id_of(event) for event in events}
        end = max((attempt.returned for attempt in self.attempts), default=0.0)
        histories: dict[str, list[Operation]] = defaultdict(list)
        for attempt in self.attempts:
            result, returned = attempt.result, attempt.returned
            if attempt.outcome is Outcome.UNKNOWN:
                # The log shows the outcome, though not its time. Using it saves most of the search.
                if attempt.request_id not in done:
                    continue
                result, returned = True, end
            elif attempt.outcome is Outcome.FAILED:
                continue
            histories[attempt.name].append(Operation(attempt.call, result, attempt.called, returned, attempt.client))
        for name, verdict in check_keys(WorkloadObject(), histories).items():
            before = "\n    ".join(map(str, verdict.longest[-6:]))
            yield f"{name} is not linearizable at {verdict.stuck_at}, behind\n    {before}"


def request_id_of(event: Any) -> str:
    """The client's UUID, which the log stores between the caller's name and a suffix for each write."""
    parts = str(event.request_id).split("/")
    return parts[2][:36] if len(parts) > 2 else ""
