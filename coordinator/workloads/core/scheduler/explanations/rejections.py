"""Collects the filter results for all nodes, groups the rejections by reason and summarizes them in one line."""

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

import numpy as np

from cloudless.coordinator.workloads.core.scheduler.explanations import explain
from cloudless.coordinator.workloads.core.scheduler.filters import CapacityFilter, FacetCheck, Filter
from cloudless.coordinator.workloads.core.scheduler.table import CAPACITY, Bools, Codes, Ints, NodeTable
from cloudless.core.model import FilterRejection

_FEW_REASONS: Final = 8
_NOTHING: Final[Ints] = np.empty(0, np.int64)


class Verdict:
    """Holds one filter's result for all nodes: 0 if a node passes, else the number of its reason, from 1."""

    __slots__ = ("codes", "free", "limited", "name", "reasons", "room", "rows")

    def __init__(self, name: str, codes: Codes, reasons: list[str]) -> None:
        self.name = name
        self.codes = codes
        self.reasons = reasons
        self.rows: tuple[FilterRejection, ...] | None = None  # a cache; None: must be rebuilt

        self.room: CapacityFilter | None = None  # set, with `free` and `limited`, for capacity filters
        self.free: Ints = _NOTHING
        self.limited: Bools | None = None  # None: every node

    def reject(self, row: int, reason: str) -> None:
        if reason not in self.reasons:
            self.reasons.append(reason)
        self.codes[row] = self.reasons.index(reason) + 1
        self.rows = None

    def reason_at(self, row: int) -> str | None:
        code = int(self.codes[row])
        return self.reasons[code - 1] if code else None


def judge(table: NodeTable, filters: Iterable[Filter]) -> list[Verdict]:
    """Runs the filters on all nodes, and returns the verdicts of those that reject any."""
    found = []
    for node_filter in filters:
        reasons: list[str] = []
        codes = None
        for part in node_filter.parts:
            said = _judge_part(table, part, reasons)
            if said is not None:
                codes = said if codes is None else np.where(codes == 0, said, codes)
        if codes is not None:
            found.append(Verdict(node_filter.name, codes, reasons))
    return found


def _judge_part(table: NodeTable, part: FacetCheck, reasons: list[str]) -> Codes | None:
    """Returns each node's reason number for one check, appending to `reasons`; None if it rejects nothing."""
    facet = table.facet(part.facet)
    if part.equals is not None:
        against = part.check(None)
        if against is None:
            return None
        reasons.append(against)
        wanted = facet.lookup.get(part.equals, -1)
        return np.where(facet.codes == wanted, 0, len(reasons)).astype(np.int32)
    codes = np.zeros(len(facet.values), np.int32)
    numbers: dict[str, int] = {}
    for position, value in enumerate(facet.values):
        against = part.check(value)
        if against is not None:
            if against not in numbers:
                reasons.append(against)
                numbers[against] = len(reasons)
            codes[position] = numbers[against]
    if not numbers:
        return None
    found: Codes = codes[facet.codes]
    return found


def judge_capacity(table: NodeTable, room: CapacityFilter) -> Verdict:
    """Returns the verdict that rejects each node with too little of the resource free."""
    capacity = table.facts[CAPACITY][room.row]
    free: Ints = capacity - table.used[room.row]
    lacking = room.ask > free
    limited = None
    if not room.always:
        limited = capacity > 0
        lacking &= limited
    verdict = Verdict(room.name, lacking.astype(np.int32), [f"insufficient {room.name}"])
    verdict.room, verdict.free, verdict.limited = room, free, limited
    return verdict


class Verdicts:
    """Holds all verdicts, in the filters' order."""

    def __init__(self, table: NodeTable, verdicts: Sequence[Verdict], *, ids_max: int | None) -> None:
        self._table = table
        self._ids_max = ids_max
        self._all = list(verdicts)
        self._obstacles: dict[str, int] | None = None

    def __iter__(self) -> Iterator[Verdict]:
        return iter(self._all)

    def blocked(self) -> Bools:
        """Returns a mask of the nodes that any filter rejects."""
        found = np.zeros(len(self._table), np.bool_)
        for verdict in self._all:
            found |= verdict.codes != 0
        return found

    def only(self, *names: str) -> Ints:
        """Returns the rows of the nodes that are rejected only by filters among `names`."""
        by_these, by_others = np.zeros(len(self._table), np.bool_), np.zeros(len(self._table), np.bool_)
        for verdict in self._all:
            (by_these if verdict.name in names else by_others)[verdict.codes != 0] = True
        return np.flatnonzero(by_these & ~by_others)

    def at(self, row: int) -> list[Verdict]:
        """Returns the verdicts that reject the node."""
        return [verdict for verdict in self._all if verdict.codes[row]]

    def take(self, row: int) -> bool:
        """Adds a replica to a feasible node. Returns whether it still has capacity for another."""
        fell = False
        for verdict in self._all:
            room = verdict.room
            if room is None:
                continue
            verdict.free[row] -= room.ask
            if room.ask > verdict.free[row] and (verdict.limited is None or verdict.limited[row]):
                verdict.codes[row] = 1
                verdict.rows = None
                fell = True
        return not fell

    def fell(self, row: int) -> None:
        """Counts a node that has just become infeasible under its first obstacle."""
        if self._obstacles is not None:
            name = self.at(row)[0].name
            self._obstacles[name] = self._obstacles.get(name, 0) + 1

    def replaced(self, verdict: Verdict, codes: Codes) -> None:
        """Replaces a verdict's results for all nodes."""
        verdict.codes = codes
        verdict.rows = None
        self._obstacles = None

    def obstacles(self) -> str:
        """Returns a one-line summary that counts each rejected node once, under its first obstacle."""
        if self._obstacles is None:
            self._obstacles = {}
            open_still = np.ones(len(self._table), np.bool_)
            for verdict in self._all:
                hit = (verdict.codes != 0) & open_still
                count = int(np.count_nonzero(hit))
                if count:
                    self._obstacles[verdict.name] = self._obstacles.get(verdict.name, 0) + count
                    open_still &= ~hit
        return explain.obstacles(self._obstacles)

    def rejections(self) -> tuple[FilterRejection, ...]:
        """Returns every reason against every node: by filter and reason, in the order of the filters."""
        found: list[FilterRejection] = []
        for verdict in self._all:
            if verdict.rows is None:
                verdict.rows = tuple(self._rows(verdict))
            found += verdict.rows
        return tuple(found)

    def _rows(self, verdict: Verdict) -> list[FilterRejection]:
        """Builds a verdict's rejections, one for each reason."""
        found = []
        for reason, rows in sorted(self._groups(verdict).items(), key=lambda group: group[0]):
            ids = tuple(self._table.ids[row] for row in rows[: self._ids_max].tolist())
            words = self._capacity_reason(verdict, rows) or reason
            found.append(FilterRejection(verdict.name, words, ids, len(rows)))
        return found

    def _groups(self, verdict: Verdict) -> dict[str, Ints]:
        """Returns the rejected rows, by reason."""
        if len(verdict.reasons) <= _FEW_REASONS:
            by_code = [(code, np.flatnonzero(verdict.codes == code)) for code in range(1, len(verdict.reasons) + 1)]
        else:
            order = np.argsort(verdict.codes, kind="stable")
            codes = verdict.codes[order]
            starts = np.flatnonzero(np.diff(codes, prepend=-1))
            by_code = list(zip(codes[starts].tolist(), np.split(order, starts[1:]), strict=True))
        merged: dict[str, Ints] = {}
        for code, rows in by_code:
            if code and len(rows):
                reason = verdict.reasons[code - 1]
                merged[reason] = np.union1d(merged[reason], rows) if reason in merged else rows
        return merged

    def _capacity_reason(self, verdict: Verdict, rows: Ints) -> str:
        """Describes a capacity shortage with the most that any of the rows has free; "" for other filters."""
        if verdict.room is None:
            return ""
        return verdict.room.reason(free=int(verdict.free[rows].max()), nodes=len(rows))

    def rejections_at(self, row: int) -> tuple[FilterRejection, ...]:
        """Returns every reason against one node."""
        ids, rows = (self._table.ids[row],), np.array([row])
        return tuple(
            FilterRejection(v.name, self._capacity_reason(v, rows) or v.reason_at(row) or "", ids, 1)
            for v in self.at(row)
        )
