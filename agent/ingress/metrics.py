"""Metrics by route, from HAProxy's counters. A reload resets the counters, so their earlier values are added here."""

from __future__ import annotations

from collections import Counter as Tally
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final

from prometheus_client import Counter, Gauge, Histogram, Metric
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily

from cloudless.agent.ingress.processes import rows
from cloudless.agent.ingress.routes import Route
from cloudless.agent.ingress.selection import UNROUTED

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


class RouteMetrics:
    """A collector for the agent's registry. Event loop only."""

    def __init__(self) -> None:
        self._labels: dict[str, tuple[str, ...]] = {UNROUTED: _NO_ROUTE}  # by backend name in the running process
        self._earlier: dict[tuple[str, ...], Tally[str]] = {}  # the totals of replaced processes
        self._current: dict[tuple[str, ...], Tally[str]] = {}

    def read(self, answer: str) -> None:
        """Records the running process's answer to `QUESTION`."""
        found: defaultdict[tuple[str, ...], Tally[str]] = defaultdict(Tally)
        for row in rows(answer, ("pxname", *_COUNTERS, *_GAUGES)):
            if labels := self._labels.get(row.pop("pxname")):
                values, seen = {column: int(value or 0) for column, value in row.items()}, found[labels]
                # An Exact and a Prefix route may share a path.
                highest = {column: max(seen[column], values[column]) for column in ("act", "rtime")}
                seen.update(values)
                dict.update(seen, highest)
        self._current = dict(found) or self._current

    def replaced(self, routes: Iterable[Route]) -> None:
        """Call when a new process has taken over with these routes."""
        labels = {route.backend: (route.namespace, route.ingress, route.host, route.path) for route in routes}
        self._labels = {UNROUTED: _NO_ROUTE, **labels}
        self._earlier = {key: self._totals(key) for key in self._labels.values()}
        self._current = {}

    def _totals(self, key: tuple[str, ...]) -> Tally[str]:
        earlier, current = self._earlier.get(key, Tally()), self._current.get(key, Tally())
        return Tally({column: earlier[column] + current[column] for column in _COUNTERS})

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
        for key in dict.fromkeys(self._labels.values()):
            if key != _NO_ROUTE:
                totals, now = self._totals(key), self._current.get(key, Tally())
                for code in _CODES:
                    requests.add_metric((*key, code), totals[f"hrsp_{code}"])
                received.add_metric(key, totals["bin"])
                sent.add_metric(key, totals["bout"])
                latency.add_metric(key, now["rtime"] / 1000)
                active.add_metric(key, now["scur"])
                endpoints.add_metric(key, now["act"])
        yield from (requests, received, sent, latency, active, endpoints)
        unrouted = self._totals(_NO_ROUTE)["hrsp_4xx"]
        yield CounterMetricFamily(
            "cloudless_ingress_unrouted_requests_total", "Requests that matched no route.", value=unrouted
        )
