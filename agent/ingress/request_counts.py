"""Counts the requests to each endpoint of a service, from HAProxy's counters, for the usage history. Pure."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from cloudless.agent.ingress.processes import rows
from cloudless.agent.ingress.routes import Route

QUESTION: Final = "show stat -1 6 -1"  # all backends and servers
BACKENDS: Final = "show stat -1 2 -1"
_CODES: Final = tuple(f"hrsp_{code}" for code in ("1xx", "2xx", "3xx", "4xx", "5xx", "other"))
_BACKEND: Final = "BACKEND"


class RequestCounts:
    def __init__(self) -> None:
        self._services: dict[str, tuple[str, str]] = {}  # by backend
        self._seen: dict[tuple[str, str], tuple[int, int]] | None = None  # by backend and server; None: not known
        self._counts: dict[tuple[str, str, str], tuple[int, int]] = {}

    def replaced(self, routes: Iterable[Route], *, adopted: bool) -> None:
        """Call when a process serves these routes. The counters of an adopted one do not start at zero."""
        self._services = {route.backend: (route.namespace, route.service) for route in routes}
        self._seen = None if adopted else {}

    def read(self, answer: str) -> None:
        """Records the running process's answer to `QUESTION`."""
        seen, self._seen = self._seen, dict(self._seen or {})
        for row in rows(answer, ("pxname", "svname", "addr", *_CODES)):
            key, service = (row["pxname"], row["svname"]), self._services.get(row["pxname"])
            now = self._seen[key] = sum(int(row[code] or 0) for code in _CODES), int(row["hrsp_5xx"] or 0)
            if seen is None or service is None or now == (before := seen.get(key, (0, 0))):
                continue
            requests, errors = now[0] - before[0], now[1] - before[1]
            if row["svname"] == _BACKEND:
                self._add((*service, ""), requests, errors)
            else:  # the backend's row includes these
                self._add((*service, row["addr"]), requests, errors)
                self._add((*service, ""), -requests, -errors)

    def in_flight(self, answer: str) -> dict[tuple[str, str], int]:
        """The queued and running requests by namespace and service, from the answer to `BACKENDS`."""
        found: dict[tuple[str, str], int] = {}
        for row in rows(answer, ("pxname", "scur")):
            if (service := self._services.get(row["pxname"])) is not None:
                found[service] = found.get(service, 0) + int(row["scur"] or 0)
        return found

    def take(self) -> dict[tuple[str, str, str], tuple[int, int]]:
        """(requests, errors) since the last call, by namespace, service and endpoint; "": the proxy answered."""
        counts, self._counts = self._counts, {}
        return {key: (requests, max(errors, 0)) for key, (requests, errors) in counts.items() if requests > 0}

    def _add(self, key: tuple[str, str, str], requests: int, errors: int) -> None:
        before = self._counts.get(key, (0, 0))
        self._counts[key] = before[0] + requests, before[1] + errors
