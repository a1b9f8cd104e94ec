"""The event loop's histogram and counter show what prometheus_client's own would."""

from __future__ import annotations

import pytest
from prometheus_client import CollectorRegistry, Counter, Histogram, generate_latest
from prometheus_client.openmetrics.exposition import generate_latest as generate_openmetrics

from cloudless.observe.counters import LoopCounter, from_zero
from cloudless.observe.histograms import LoopHistogram

BUCKETS = (0.001, 0.01, 0.5)


@pytest.mark.parametrize("amounts", [(), (0.001,), (0.0, 0.0011, 0.01, 0.4, 0.5, 0.6, 100.0)])
def test_histogram_matches_prometheus_client(amounts: tuple[float, ...]) -> None:
    mine, usual = CollectorRegistry(), CollectorRegistry()
    histogram = LoopHistogram("seconds", "How long.", buckets=BUCKETS, registry=mine)
    reference = Histogram("seconds", "How long.", buckets=BUCKETS, registry=usual)
    for amount in amounts:
        histogram.observe(amount)
        reference.observe(amount)
    assert _lines(mine) == _lines(usual)


def test_histogram_has_labelled_series_and_exemplars() -> None:
    mine, usual = CollectorRegistry(), CollectorRegistry()
    histogram = LoopHistogram("seconds", "How long.", ["method"], buckets=BUCKETS, registry=mine)
    reference = Histogram("seconds", "How long.", ["method"], buckets=BUCKETS, registry=usual)
    for method, amount, trace in [("/a", 0.3, "t1"), ("/b", 0.0001, "t2"), ("/a", 0.4, "t3"), ("/a", 9.0, "")]:
        exemplar = {"trace_id": trace} if trace else None
        histogram.series(method).observe(amount, exemplar)
        reference.labels(method).observe(amount, exemplar)
    assert _lines(mine) == _lines(usual)
    assert _with_exemplars(mine) == _with_exemplars(usual)
    assert any('# {trace_id="t3"} 0.4' in line for line in _with_exemplars(mine))


def test_counter_matches_prometheus_client() -> None:
    mine, usual = CollectorRegistry(), CollectorRegistry()
    counter = LoopCounter("calls_total", "Calls.", ["method", "code"], registry=mine)
    reference = Counter("calls_total", "Calls.", ["method", "code"], registry=usual)
    assert _lines(mine) == _lines(usual)
    for values in [("/a", "OK"), ("/b", "OK"), ("/a", "OK"), ("/a", "NOT_FOUND")]:
        counter.inc(*values)
        reference.labels(*values).inc()
    counter.add(40, "/a", "OK")
    reference.labels("/a", "OK").inc(40)
    assert _lines(mine) == _lines(usual)
    assert _with_exemplars(mine) == _with_exemplars(usual)


def test_a_counter_may_begin_at_zero() -> None:
    mine, usual = CollectorRegistry(), CollectorRegistry()
    LoopCounter("calls_total", "Calls.", ["code"], zeros=["OK"], registry=mine).inc("NOT_FOUND")
    reference = from_zero(Counter("calls_total", "Calls.", ["code"], registry=usual), "OK")
    reference.labels("NOT_FOUND").inc()
    assert _lines(mine) == _lines(usual)


def _lines(registry: CollectorRegistry) -> list[str]:
    return [line for line in generate_latest(registry).decode().splitlines() if "_created" not in line]


def _with_exemplars(registry: CollectorRegistry) -> list[str]:
    """Without the times of the exemplars."""
    lines = generate_openmetrics(registry).decode().splitlines()
    return [line.rpartition(" ")[0] if " # " in line else line for line in lines if "_created" not in line]
