"""Counts the requests to each endpoint of a service, from HAProxy's counters, for the usage history. Pure."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

from cloudless.agent.ingress.processes import rows
from cloudless.agent.ingress.routes import Route

QUESTION: Final = "show stat -1 6 -1"  # all backends and servers
BACKENDS: Final = "show stat -1 2 -1"
_CODES: Final = tuple(f"hrsp_{code}" for code in ("1xx", "2xx", "3xx", "4xx", "5xx", "other"))
_BACKEND: Final = "BACKEND"


@dataclass(slots=True)
class _Process:
    services: dict[str, tuple[str, str]]  # by backend
    seen: dict[tuple[str, str], tuple[int, int]] | None  # by backend and server; None: not known
    in_flight: Counter[tuple[str, str]] = field(default_factory=Counter)

    def count_in_flight(self, stats: Iterable[dict[str, str]]) -> None:
        """Replaces the per-service counts of requests in progress with those in the backends' rows."""
        self.in_flight.clear()
        for row in stats:
            if row["svname"] == _BACKEND and (service := self.services.get(row["pxname"])) is not None:
                self.in_flight[service] += int(row["scur"] or 0)


class RequestCounts:
    def __init__(self) -> None:
        self._processes: dict[int, _Process] = {}  # by id: the current one, and replaced ones with connections
        self._counts: dict[tuple[str, str, str], tuple[int, int]] = {}

    def started(self, pid: int, routes: Iterable[Route], *, adopted: bool) -> None:
        """Starts to count for a process that serves these routes. The counters of an adopted one do not start at
        zero."""
        services = {route.backend: (route.namespace, route.service) for route in routes}
        self._processes[pid] = _Process(services, None if adopted else {})

    def ended(self, pid: int) -> None:
        self._processes.pop(pid, None)

    def read(self, pid: int, answer: str) -> None:
        """Records a process's answer to `QUESTION`."""
        if (process := self._processes.get(pid)) is None:
            return
        stats = rows(answer, ("pxname", "svname", "addr", "scur", *_CODES))
        process.count_in_flight(stats)
        seen, process.seen = process.seen, dict(process.seen or {})
        for row in stats:
            key, service = (row["pxname"], row["svname"]), process.services.get(row["pxname"])
            now = process.seen[key] = sum(int(row[code] or 0) for code in _CODES), int(row["hrsp_5xx"] or 0)
            if seen is None or service is None or now == (before := seen.get(key, (0, 0))):
                continue
            requests, errors = now[0] - before[0], now[1] - before[1]
            if row["svname"] == _BACKEND:
                self._add((*service, ""), requests, errors)
            else:  # the backend's row includes these
                self._add((*service, row["addr"]), requests, errors)
                self._add((*service, ""), -requests, -errors)

    def in_flight(self, pid: int, answer: str) -> dict[tuple[str, str], int]:
        """Returns the queued and running requests by namespace and service: those in this process's answer to
        `BACKENDS`, and those of the other processes when they were last read."""
        if pid in self._processes:
            self._processes[pid].count_in_flight(rows(answer, ("pxname", "svname", "scur")))
        found: Counter[tuple[str, str]] = Counter()
        for process in self._processes.values():
            found.update(process.in_flight)
        return dict(found)

    def take(self) -> dict[tuple[str, str, str], tuple[int, int]]:
        """Returns and resets the (requests, errors) by namespace, service and endpoint. The endpoint is "" where the
        proxy answered."""
        counts, self._counts = self._counts, {}
        return {key: (requests, max(errors, 0)) for key, (requests, errors) in counts.items() if requests > 0}

    def _add(self, key: tuple[str, str, str], requests: int, errors: int) -> None:
        before = self._counts.get(key, (0, 0))
        self._counts[key] = before[0] + requests, before[1] + errors
