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
    FAILED = "failed"  # said to have had no effect
    UNKNOWN = "unknown"


@dataclass(frozen=True, slots=True)
class Attempt:
    """One operation as its client saw it, from `called` to `returned` (seconds of one monotonic clock), however often
    it was sent. `result`: what `WorkloadObject` has for its call. `request_id`: of a write."""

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
    """A `linearizability.Model`. The state is the workload's value, or None where there is no workload.

    ("read",) answers the state. ("create", v), ("update", v), ("compare", expected, v) and ("delete",) answer whether
    they were done: where the workload is not there, there, as expected, there. ("apply", v) is always done."""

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
    """What a write's error says about it. `answered`: by a coordinator, not by the way to it."""
    if isinstance(error, NotFound | AlreadyExists | Conflict):
        return Outcome.KNOWN
    if isinstance(error, Unavailable):
        certain = answered and error.reason == "NoLeader"
        return Outcome.FAILED if certain and "unknown" not in str(error) else Outcome.UNKNOWN
    return Outcome.UNKNOWN if isinstance(error, DeadlineExceeded | Internal) else Outcome.FAILED


def as_a_person_reads_it(error: CloudlessError) -> Outcome:
    """The same for the words of `cloudlessctl`: what does not say that it may have been done was not done."""
    if isinstance(error, NotFound | AlreadyExists | Conflict):
        return Outcome.KNOWN
    return Outcome.UNKNOWN if "unknown" in str(error) or "not known" in str(error) else Outcome.FAILED


@dataclass
class History:
    """Safe to fill from several threads. `broken`: promises that a client saw broken by itself."""

    attempts: list[Attempt] = field(default_factory=list)
    indices: list[tuple[float, float, int]] = field(default_factory=list)  # called, returned, index that a read was of
    broken: list[str] = field(default_factory=list)
    _lock: threading.Lock = field(default_factory=threading.Lock)

    def add(self, attempt: Attempt) -> None:
        with self._lock:
            self.attempts.append(attempt)

    def check(self, events: Sequence[Any]) -> None:
        """`events`: all that happened to these workloads (types_pb2.Event), as every coordinator has it in the end.
        Raises AssertionError with what cannot be so."""
        wrong = [*self.broken, *self._effects(events), *self._went_back(), *self._orders(events)]
        assert not wrong, "\n".join([f"{len(wrong)} promises were broken:", *wrong[:10]])

    def summary(self) -> str:
        kinds = Counter((attempt.call[0], attempt.outcome.value) for attempt in self.attempts)
        return ", ".join(f"{kind} {outcome}: {count}" for (kind, outcome), count in sorted(kinds.items()))

    def _effects(self, events: Sequence[Any]) -> Iterable[str]:
        """A write that was done has one effect however often it was sent; one that was refused has none."""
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
        """No read is of an older state than one that had ended before."""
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
                # The log knows what became of it, but not when: that saves most of the search.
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
    """That of the client, a UUID: the log has it behind who called, and before what tells its writes apart."""
    parts = str(event.request_id).split("/")
    return parts[2][:36] if len(parts) > 2 else ""
