"""Provides a fast single-threaded histogram for hot paths."""

import time
from bisect import bisect_left
from collections.abc import Iterable, Mapping, Sequence

from prometheus_client import REGISTRY, CollectorRegistry
from prometheus_client.metrics_core import HistogramMetricFamily
from prometheus_client.registry import Collector
from prometheus_client.samples import Exemplar
from prometheus_client.utils import floatToGoString


class Series:
    __slots__ = ("_bounds", "_counts", "_exemplars", "_sum")

    def __init__(self, bounds: Sequence[float]) -> None:
        self._bounds = bounds
        self._counts = [0] * (len(bounds) + 1)
        self._exemplars: dict[int, Exemplar] = {}  # the latest exemplar of each bucket
        self._sum = 0.0

    def observe(self, amount: float, exemplar: Mapping[str, str] | None = None) -> None:
        """Counts an observation. `exemplar` has labels that identify its source, such as a trace id."""
        bucket = bisect_left(self._bounds, amount)
        self._counts[bucket] += 1
        self._sum += amount
        if exemplar:
            self._exemplars[bucket] = Exemplar(dict(exemplar), amount, time.time())

    def add_to(self, family: HistogramMetricFamily, labels: Sequence[str]) -> None:
        """Adds this series to the metric family as cumulative buckets, with its exemplars and sum."""
        total, buckets = 0, []
        for bucket, (bound, count) in enumerate(zip((*self._bounds, float("inf")), self._counts, strict=True)):
            total += count
            row = floatToGoString(bound), float(total)  # type: ignore[no-untyped-call]
            exemplar = self._exemplars.get(bucket)
            buckets.append(row if exemplar is None else (*row, exemplar))
        family.add_metric(labels, buckets, self._sum)


class LoopHistogram(Collector):
    """Exports the same data as `prometheus_client.Histogram` at a third of the cost. It takes no lock, so only one
    thread at a time may call `observe`. `buckets` are ascending upper bounds. With `labels`, observe through `series`.
    """

    def __init__(
        self,
        name: str,
        documentation: str,
        labels: Sequence[str] = (),
        *,
        buckets: Sequence[float],
        registry: CollectorRegistry = REGISTRY,
    ) -> None:
        """Registers the histogram with Prometheus; one without labels gets its only series at once."""
        self._name = name
        self._documentation = documentation
        self._labels = tuple(labels)
        self._bounds = tuple(buckets)
        self._series: dict[tuple[str, ...], Series] = {}
        if not labels:
            self.observe = self.series().observe
        registry.register(self)

    def series(self, *values: str) -> Series:
        """Returns the series for these label values, and creates it on first use."""
        found = self._series.get(values)
        if found is None:
            found = self._series[values] = Series(self._bounds)
        return found

    def describe(self) -> Iterable[HistogramMetricFamily]:
        return (HistogramMetricFamily(self._name, self._documentation, labels=self._labels),)

    def collect(self) -> Iterable[HistogramMetricFamily]:
        family = HistogramMetricFamily(self._name, self._documentation, labels=self._labels)
        for values, series in tuple(self._series.items()):
            series.add_to(family, values)
        return (family,)
