"""A fast gauge for values that change with every write."""

from __future__ import annotations

from prometheus_client import Gauge


class LoopGauge:
    """Shows `value` when it is asked: `Gauge.set` takes a lock and four calls."""

    def __init__(self, name: str, documentation: str) -> None:
        self.value: float = 0
        Gauge(name, documentation).set_function(lambda: self.value)
