"""Evaluates affinity, anti-affinity and spread for all nodes at once, and updates the counts during placement."""

from collections.abc import Sequence
from typing import Final

import numpy as np

from cloudless.coordinator.workloads.core.scheduler import columns
from cloudless.coordinator.workloads.core.scheduler.affinity import Term
from cloudless.coordinator.workloads.core.scheduler.attributes import DOMAIN
from cloudless.coordinator.workloads.core.scheduler.explanations.rejections import Verdict
from cloudless.coordinator.workloads.core.scheduler.table import Codes, Floats, Ints, NodeTable

_NO_ROWS: Final[Ints] = np.empty(0, np.int64)
ORDER: Final = ("affinity", "anti_affinity", "spread")  # the affinity filters, in order


class DomainCounts:
    """Counts, during planning, the replicas that match one term in each topology domain."""

    def __init__(self, table: NodeTable, term: Term, *, eligible: Ints) -> None:
        """Sums the term's counts by domain. `eligible` are the rows of the nodes that a spread's skew is measured
        over."""
        facet = table.facet(DOMAIN + term.topology_key)
        self.term = term
        self._places = facet.codes
        self._counts: Ints = np.zeros(len(facet.values), np.int64)
        np.add.at(self._counts, facet.codes[table.rows_of(term.counts)], list(term.counts.values()) or 0)
        self._total = int(self._counts.sum())
        self._measured = np.flatnonzero(np.bincount(facet.codes[eligible])) if term.filter == "spread" else None
        self._lowest = self._count_lowest()

    def _count_lowest(self) -> int:
        """Returns the lowest replica count among the measured domains, or 0 if there are none."""
        measured = self._measured
        return 0 if measured is None or not len(measured) else int(self._counts[measured].min())

    def take(self, row: int) -> Ints | None:
        """Adds one of the workload's replicas on the node. Returns the rows whose result may have changed; None for
        all."""
        if not self.term.own:
            return _NO_ROWS
        place = self._places[row]
        self._counts[place] += 1
        self._total += 1
        lowest, self._lowest = self._lowest, self._count_lowest()
        if self._lowest != lowest or (self.term.filter == "affinity" and self._total == 1):
            return None
        return np.flatnonzero(self._places == place)

    def excess(self) -> Ints:
        """Returns by how much each domain violates the term; 0 or less means not at all."""
        return self._excess(self._counts)

    def _excess(self, counts: Ints) -> Ints:
        """Returns by how much domains with these counts violate the term."""
        match self.term.filter:
            case "affinity":
                first = self._total == 0 and (self.term.own or not self.term.required)
                return np.zeros_like(counts) if first else (counts == 0).astype(np.int64)
            case "spread":
                return counts + (1 - self._lowest - self.term.max_skew)
        return counts

    def against(self, number: int) -> Codes:
        """Returns `number` for each node that violates the term, else 0."""
        found: Codes = np.where(self.excess() > 0, number, 0).astype(np.int32)[self._places]
        return found

    def points(self) -> Floats:
        """Returns each node's penalty for violating the term."""
        found: Floats = (columns.points(self.excess()) * self.term.weight)[self._places]
        return found

    def points_at(self, rows: Ints) -> Floats:
        """Returns the penalty for violating the term, for the nodes in `rows`."""
        found: Floats = columns.points(self._excess(self._counts[self._places[rows]])) * self.term.weight
        return found


def judge(terms: Sequence[DomainCounts], *, nodes: int) -> Codes:
    """Returns, for each node, the first of `terms` that it violates, counted from 1; 0 for none."""
    codes = np.zeros(nodes, np.int32)
    for number, term in enumerate(terms, start=1):
        codes = np.where(codes == 0, term.against(number), codes)
    return codes


def verdicts(terms: Sequence[DomainCounts], *, nodes: int) -> list[tuple[Verdict, list[DomainCounts]]]:
    """Returns a verdict for each filter that has required terms, each with those terms."""
    found = []
    for name in ORDER:
        of_it = [counts for counts in terms if counts.term.required and counts.term.filter == name]
        if of_it:
            found.append((Verdict(name, judge(of_it, nodes=nodes), [t.term.reason for t in of_it]), of_it))
    return found
