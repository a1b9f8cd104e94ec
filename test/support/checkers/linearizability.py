"""Checks a history of calls and results for linearizability.

The algorithm is Porcupine's (A. Athalye, 2017): Wing and Gong's search (1993) with G. Lowe's just-in-time linearization
and his cache of visited (set of linearized operations, state) pairs ("Testing for linearizability", 2017). Objects with
several keys are checked key by key, which is sound (locality; Herlihy and Wing 1990, §3.3).

    history = [Operation(("write", 1), called=0, returned=1), Operation(("read",), result=1, called=2, returned=3)]
    verdict = check(Register(), history)
    assert verdict.linearizable, verdict.stuck_at

An operation with an unknown outcome (`returned=None`) may have taken effect at any time after its call, or never.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, Protocol, TypeVar


class _Unknown:
    def __repr__(self) -> str:
        return "UNKNOWN"


UNKNOWN: Final = _Unknown()
"""The result of an operation that got no answer."""

_S = TypeVar("_S", bound=Hashable)
_K = TypeVar("_K", bound=Hashable)


@dataclass(frozen=True, slots=True)
class Operation:
    """`called` and `returned` are positions in one event order (a counter or a time). On a tie the call comes first, so
    the operations overlap. If `returned` is None, the outcome and `result` are unknown."""

    call: Any
    result: Any = UNKNOWN
    called: float = 0
    returned: float | None = None
    client: str = ""


class Model(Protocol[_S]):
    """A sequential object. States are immutable and hashable."""

    def initial(self) -> _S: ...

    def step(self, state: _S, call: Any, result: Any) -> tuple[_S] | None:
        """Returns the next state in a 1-tuple, or None if the call cannot return `result`. UNKNOWN matches any
        result."""
        ...


@dataclass(frozen=True, slots=True)
class Verdict:
    """`longest` is the longest valid order found, and includes all operations if `linearizable`. Otherwise `stuck_at`
    is the operation that cannot follow it."""

    linearizable: bool
    longest: tuple[Operation, ...]
    stuck_at: Operation | None
    steps: int


class Undecided(RuntimeError):
    """The search took more steps than it was allowed."""


class Register:
    """One value. ("read",) returns it. ("write", v) and ("append", v) return None. ("cas", expected, new) returns
    whether it swapped the value. Appending makes the value a tuple."""

    def __init__(self, initial: Hashable = None) -> None:
        self._initial = initial

    def initial(self) -> Hashable:
        return self._initial

    def step(self, state: Hashable, call: Any, result: Any) -> tuple[Hashable] | None:
        kind = call[0]
        if kind == "read":
            return (state,) if result is UNKNOWN or result == state else None
        if kind == "write":
            return (call[1],)
        if kind == "append":
            return ((*state, call[1]) if isinstance(state, tuple) else (call[1],),)
        if kind == "cas":
            fits = state == call[1]
            if result is not UNKNOWN and result is not fits:
                return None
            return (call[2],) if fits else (state,)
        raise ValueError(f"a register has no operation {kind!r}")


class Journal:
    """An append-only list whose last state is `final`. ("read",) returns the list, and ("append", v) returns None.

    If all appended values differ, only one order of the appends can produce `final`, so no search is needed. The
    verdict equals that of Register for a history that ends by reading `final`.
    """

    def __init__(self, final: tuple[Hashable, ...]) -> None:
        self._final = final

    def initial(self) -> int:
        return 0

    def step(self, state: int, call: Any, result: Any) -> tuple[int] | None:
        if call[0] == "append":
            return (state + 1,) if state < len(self._final) and self._final[state] == call[1] else None
        if call[0] == "read":
            return (state,) if result is UNKNOWN or (result or ()) == self._final[:state] else None
        raise ValueError(f"a journal has no operation {call[0]!r}")


def narrowed(history: Iterable[Operation]) -> list[Operation]:
    """Narrows a history of a Register or Journal in which each value is written once, which saves most of the search.

    If a read saw the value of an operation with an unknown outcome, that operation took effect before the read
    returned.
    """
    operations = list(history)
    seen: dict[Hashable, float] = {}
    for operation in operations:
        if operation.returned is None:
            continue
        if operation.call[0] == "read":
            value = operation.result
        elif operation.call[0] == "cas" and operation.result:
            value = operation.call[1]
        else:
            continue
        for part in value if isinstance(value, tuple) else (value,):
            seen[part] = min(seen.get(part, operation.returned), operation.returned)
    for number, operation in enumerate(operations):
        at = seen.get(operation.call[-1]) if operation.returned is None and operation.call[0] != "read" else None
        if at is not None and at >= operation.called:
            result = True if operation.call[0] == "cas" else None
            operations[number] = replace(operation, returned=at, result=result)
    return operations


def check(model: Model[_S], history: Iterable[Operation], *, steps_max: int = 2_000_000) -> Verdict:
    """Raises Undecided when `steps_max` transitions of the model did not suffice."""
    operations = tuple(history)
    unanswered = sum(operation.returned is None for operation in operations)
    steps, allowed = 0, 0
    while True:
        # Most unanswered operations had no visible effect, so orders that use few of them are tried first.
        verdict = _search(model, operations, min(allowed, unanswered), steps_max - steps)
        steps += verdict.steps
        if verdict.linearizable or allowed >= unanswered:
            return replace(verdict, steps=steps)
        allowed = 2 * allowed or 1


def _search(model: Model[_S], operations: tuple[Operation, ...], allowed: int, steps_max: int) -> Verdict:
    """Searches for an order that uses at most `allowed` unanswered operations."""
    search = _Search(operations)
    state = model.initial()
    done = 0  # bit i: operation i is linearized
    seen: set[tuple[int, _S]] = set()
    # each linearized operation, with the state and the candidates before it
    order: list[tuple[int, _S, Iterator[int]]] = []
    longest: tuple[Operation, ...] = ()
    stuck_at: Operation | None = None
    steps = 0
    candidates = search.candidates(allowed)
    while search.unreturned:
        for at in candidates:
            steps += 1
            if steps > steps_max:
                raise Undecided(f"{len(operations)} operations: no verdict in time")
            operation = operations[at]
            after = model.step(state, operation.call, operation.result)
            if after is None:
                continue
            known = (done | 1 << at, after[0])
            if known in seen:
                continue
            seen.add(known)
            order.append((at, state, candidates))
            done, state = known
            search.lift(at)
            candidates = search.candidates(allowed)
            break
        else:
            # An operation returns here but cannot be linearized after the current order, so backtrack.
            if stuck_at is None or len(order) > len(longest):
                longest = tuple(operations[i] for i, _, _ in order)
                stuck_at = operations[search.first_to_return()]
            if not order:
                return Verdict(False, longest, stuck_at, steps)
            last, state, candidates = order.pop()
            done ^= 1 << last
            search.unlift(last)
    return Verdict(True, tuple(operations[i] for i, _, _ in order), None, steps)


def check_keys(
    model: Model[_S], histories: Mapping[_K, Sequence[Operation]], *, steps_max: int = 2_000_000
) -> dict[_K, Verdict]:
    """The keys whose histories are not linearizable, with the verdict; empty when all are."""
    verdicts = {key: check(model, history, steps_max=steps_max) for key, history in histories.items()}
    return {key: verdict for key, verdict in verdicts.items() if not verdict.linearizable}


class _Search:
    """Calls and returns in time order, as a doubly linked list from which operations are lifted and restored (Knuth's
    dancing links).

    Event i is the call of operation i, and event n + i is its return. Calls that never returned are in a separate list.
    They fit anywhere, so they are tried last.
    """

    def __init__(self, operations: Sequence[Operation]) -> None:
        self._count = count = len(operations)
        self._end = 2 * count  # sentinel of the list of calls and returns
        self._open = 2 * count + 1  # sentinel of the list of calls without a return
        self._returns = [operation.returned is not None for operation in operations]
        self.unreturned = sum(self._returns)  # completed operations that are not linearized yet
        self._opened = 0  # linearized operations without a return
        events: list[tuple[float, int, int]] = []
        for i, operation in enumerate(operations):
            events.append((operation.called, 0, i))
            if operation.returned is not None:
                if not operation.called <= operation.returned:
                    raise ValueError(f"{operation} returned before it was called")
                events.append((operation.returned, 1, count + i))
        self._next = list(range(2 * count + 2))
        self._previous = list(range(2 * count + 2))
        self._rank = [0] * (2 * count)
        for rank, (_, _, event) in enumerate(sorted(events)):
            self._rank[event] = rank
            before_head = self._end if event >= count or self._returns[event] else self._open
            last = self._previous[before_head]
            self._next[last] = self._previous[before_head] = event
            self._previous[event], self._next[event] = last, before_head

    def candidates(self, allowed: int) -> Iterator[int]:
        """Yields the operations that can be linearized next: those called before the first return. Calls without a
        return qualify while fewer than `allowed` are lifted. Undo every later lift before resuming the generator."""
        following = self._next
        event = following[self._end]
        while event < self._count:
            yield event
            event = following[event]
        if self._opened >= allowed:
            return
        limit = self._rank[event]
        event = self._previous[self._open]  # newest first, because the needed operation is usually recent
        while event != self._open:
            if self._rank[event] < limit:
                yield event
            event = self._previous[event]

    def first_to_return(self) -> int:
        event = self._next[self._end]
        while event < self._count:
            event = self._next[event]
        return event - self._count

    def lift(self, call: int) -> None:
        self._unlink(call)
        if self._returns[call]:
            self._unlink(self._count + call)
            self.unreturned -= 1
        else:
            self._opened += 1

    def unlift(self, call: int) -> None:
        if self._returns[call]:
            self.unreturned += 1
            self._relink(self._count + call)
        else:
            self._opened -= 1
        self._relink(call)

    def _unlink(self, event: int) -> None:
        before, after = self._previous[event], self._next[event]
        self._next[before], self._previous[after] = after, before

    def _relink(self, event: int) -> None:
        before, after = self._previous[event], self._next[event]
        self._next[before] = self._previous[after] = event
