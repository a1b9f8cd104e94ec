"""Collects metrics by route from HAProxy's counters. Each process has its own counters, so their increases are added
here."""

from collections import Counter as Tally
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from typing import Final

from prometheus_client import Counter, Gauge, Histogram, Metric
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from cloudless.agent.ingress.configuration.selection import UNROUTED
from cloudless.agent.ingress.processes import rows
from cloudless.agent.ingress.routes import Route

RUNNING = Gauge("cloudless_ingress_proxy_running", "1 while this node's ingress proxy runs.")
FAILURES = Counter("cloudless_ingress_proxy_failures_total", "Times that the ingress proxy exited or did not start.")
RELOADS = Counter("cloudless_ingress_reloads_total", "Configurations that the ingress proxy has loaded.")
REJECTED = Gauge("cloudless_ingress_rejected", "Routes and certificates that this node cannot serve as specified.")
APPLY_SECONDS = Histogram(
    "cloudless_ingress_apply_seconds",
    "Time that the ingress proxy took to load a configuration.",
    buckets=(0.05, 0.1, 0.25, 0.5, 1, 2, 5, 15),
)

QUESTION: Final = "show stat -1 2 -1"  # all backends
_LABELS: Final = ("namespace", "ingress", "host", "path")
_CODES: Final = ("1xx", "2xx", "3xx", "4xx", "5xx", "other")
_COUNTERS: Final = (*(f"hrsp_{code}" for code in _CODES), "bin", "bout")
_GAUGES: Final = ("scur", "act", "rtime")
_NO_ROUTE: Final = ("",)


@dataclass(slots=True)
class _Process:
    labels: dict[str, tuple[str, ...]]  # by backend
    values: dict[tuple[str, ...], Tally[str]] = field(default_factory=dict)


class RouteMetrics:
    """Collects the routes' metrics for the agent's registry. Event loop only."""

    def __init__(self) -> None:
        self._processes: dict[int, _Process] = {}  # by id: the current one, and replaced ones with connections
        self._current = _Process({})
        self._totals: dict[tuple[str, ...], Tally[str]] = {_NO_ROUTE: Tally()}  # of the current routes

    def read(self, pid: int, answer: str) -> None:
        """Records a process's answer to `QUESTION`."""
        if (process := self._processes.get(pid)) is None:
            return
        found: defaultdict[tuple[str, ...], Tally[str]] = defaultdict(Tally)
        for row in rows(answer, ("pxname", *_COUNTERS, *_GAUGES)):
            if labels := process.labels.get(row.pop("pxname")):
                values, seen = {column: int(value or 0) for column, value in row.items()}, found[labels]
                # An Exact and a Prefix route may share a path.
                highest = {column: max(seen[column], values[column]) for column in ("act", "rtime")}
                seen.update(values)
                dict.update(seen, highest)
        for key in found.keys() & self._totals.keys():
            before = process.values.get(key, Tally())
            self._totals[key].update({column: max(found[key][column] - before[column], 0) for column in _COUNTERS})
        process.values |= found

    def started(self, pid: int, routes: Iterable[Route]) -> None:
        """Starts to count for a process that has taken over with these routes."""
        labels = {route.backend: (route.namespace, route.ingress, route.host, route.path) for route in routes}
        self._current = self._processes[pid] = _Process({UNROUTED: _NO_ROUTE, **labels})
        self._totals = {key: self._totals.get(key, Tally()) for key in self._current.labels.values()}

    def ended(self, pid: int) -> None:
        self._processes.pop(pid, None)

    def _active(self, key: tuple[str, ...]) -> int:
        """Returns a route's number of requests in progress, summed over all HAProxy processes."""
        return sum(process.values[key]["scur"] for process in self._processes.values() if key in process.values)

    def collect(self) -> Iterator[Metric]:
        requests = CounterMetricFamily(
            "cloudless_ingress_requests_total", "Requests by route and class of status.", labels=(*_LABELS, "code")
        )
        received = CounterMetricFamily(
            "cloudless_ingress_request_bytes_total", "Bytes of requests, by route.", labels=_LABELS
        )
        sent = CounterMetricFamily(
            "cloudless_ingress_response_bytes_total", "Bytes of responses, by route.", labels=_LABELS
        )
        latency = GaugeMetricFamily(
            "cloudless_ingress_response_seconds",
            "Mean time to the response headers of a route's last 1024 requests.",
            labels=_LABELS,
        )
        active = GaugeMetricFamily(
            "cloudless_ingress_active_requests", "Requests in progress, by route.", labels=_LABELS
        )
        endpoints = GaugeMetricFamily("cloudless_ingress_endpoints", "Replicas that a route uses.", labels=_LABELS)
        for key, totals in self._totals.items():
            if key != _NO_ROUTE:
                now = self._current.values.get(key, Tally())
                for code in _CODES:
                    requests.add_metric((*key, code), totals[f"hrsp_{code}"])
                received.add_metric(key, totals["bin"])
                sent.add_metric(key, totals["bout"])
                latency.add_metric(key, now["rtime"] / 1000)
                active.add_metric(key, self._active(key))
                endpoints.add_metric(key, now["act"])
        yield from (requests, received, sent, latency, active, endpoints)
        unrouted = self._totals[_NO_ROUTE]["hrsp_4xx"]
        yield CounterMetricFamily(
            "cloudless_ingress_unrouted_requests_total", "Requests that matched no route.", value=unrouted
        )
