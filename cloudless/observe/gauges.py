"""Provides a fast gauge for values that change with every write."""

from prometheus_client import Gauge


class LoopGauge:
    """Exports `value` as a gauge, read at scrape time; `Gauge.set` costs a lock and four calls."""

    def __init__(self, name: str, documentation: str) -> None:
        """Registers a Prometheus gauge that reads `value` at each scrape."""
        self.value: float = 0
        Gauge(name, documentation).set_function(lambda: self.value)
