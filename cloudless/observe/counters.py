"""Provides counters that are exported from zero, and a fast single-threaded counter for hot paths."""

from collections import defaultdict
from collections.abc import Iterable, Sequence

from prometheus_client import REGISTRY, CollectorRegistry, Counter, Histogram
from prometheus_client.metrics_core import CounterMetricFamily
from prometheus_client.registry import Collector


def from_zero[Metric: (Counter, Histogram)](metric: Metric, *values: str) -> Metric:
    """Initialises the series of a single-label metric for these values. A series that starts with its first event
    shows no increase, so alerts would miss that event."""
    for value in values:
        metric.labels(value)
    return metric


class LoopCounter(Collector):
    """Exports the same data as `prometheus_client.Counter` at a third of the cost. It takes no lock, so only one thread
    at a time may call `inc`. For a single-label counter, `zeros` are the values to initialise, as in `from_zero`."""

    def __init__(
        self,
        name: str,
        documentation: str,
        labels: Sequence[str],
        *,
        zeros: Iterable[str] = (),
        registry: CollectorRegistry = REGISTRY,
    ) -> None:
        """Starts the label values in `zeros` at 0, and registers the counter with Prometheus."""
        self._name = name
        self._documentation = documentation
        self._labels = tuple(labels)
        self._counts: defaultdict[tuple[str, ...], int] = defaultdict(int, {(value,): 0 for value in zeros})
        registry.register(self)

    def inc(self, *values: str) -> None:
        self._counts[values] += 1

    def add(self, amount: int, *values: str) -> None:
        self._counts[values] += amount

    def describe(self) -> Iterable[CounterMetricFamily]:
        return (CounterMetricFamily(self._name, self._documentation, labels=self._labels),)

    def collect(self) -> Iterable[CounterMetricFamily]:
        family = CounterMetricFamily(self._name, self._documentation, labels=self._labels)
        for values, count in tuple(self._counts.items()):
            family.add_metric(values, float(count))
        return (family,)
