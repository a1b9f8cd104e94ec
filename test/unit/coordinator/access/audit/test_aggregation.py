"""Aggregation loses no call, and bounds the records and the memory that denials cause."""

from __future__ import annotations

import random
from collections.abc import Callable

import pytest

from cloudless.coordinator.access.audit import aggregation
from cloudless.coordinator.access.audit.aggregation import FailureLimiter, RepeatCounter
from cloudless.core.access.audit import AuditRecord

HOUR_MS = 3_600_000


def denial(source: object, name: object = "web", time_ms: int = 0) -> AuditRecord:
    return AuditRecord(
        time_ms=time_ms, actor="anonymous", resource=f"workload/{name}", source=str(source), outcome="denied"
    )


FLOODS: dict[str, Callable[[int, random.Random], AuditRecord]] = {
    "identical": lambda n, rng: denial(1),
    "one client": lambda n, rng: denial(1, n),
    "many clients": lambda n, rng: denial(n, n),
    "many kinds that repeat": lambda n, rng: denial(rng.randrange(8), rng.randrange(300)),
}


@pytest.mark.parametrize("flood", FLOODS)
def test_a_flood_is_counted_exactly_in_a_bounded_number_of_records(flood: str) -> None:
    failures, rng, calls, span_ms = FailureLimiter(), random.Random(1), 18_000, HOUR_MS
    recorded: list[AuditRecord] = []
    for number in range(calls):
        now_ms = number * span_ms // calls
        if failures.add(record := FLOODS[flood](number, rng), now_ms):
            recorded.append(record)
        if number % 25 == 0:
            recorded += failures.due(now_ms)
        assert len(failures) <= aggregation.TOTAL_BURST + 10
    recorded += failures.due(span_ms, everything=True)
    assert sum(record.count for record in recorded) == calls
    assert len(recorded) <= (20 if flood == "identical" else aggregation.TOTAL_BURST + 3 * 60 + 1)
    failures.due(2 * span_ms)
    assert not len(failures)


def test_one_client_cannot_use_up_the_budget_of_another() -> None:
    failures = FailureLimiter()
    for number in range(5 * aggregation.TOTAL_BURST):
        failures.add(denial("loud", number), 0)
    assert failures.add(denial("quiet"), 0)
    (summary,) = failures.due(aggregation.SUMMARY_DELAY_MS)
    assert (summary.source, summary.count) == ("loud", 5 * aggregation.TOTAL_BURST - aggregation.CLIENT_BURST)


def test_repeated_reads_are_recorded_within_the_longest_delay() -> None:
    reads = RepeatCounter()
    reads.open(denial(1), 0)
    waits = []
    for now_ms in range(100, 60_000, 100):
        assert reads.count(denial(1, time_ms=now_ms))
        waits += [now_ms - record.time_ms for record in reads.due(now_ms)]
    assert len(waits) == 8
    assert max(waits) <= aggregation.READ_DELAY_MS_MAX
