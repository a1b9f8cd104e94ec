"""Paced reading of status changes, on virtual time."""

from __future__ import annotations

import asyncio

import pytest

from cloudless.agent.state.status import PacedReader, StatusReports
from cloudless.core.model import ReplicaStatus
from cloudless.testing import simloop


async def follow(*, replicas: int, changes: int, every_s: float) -> tuple[int, float]:
    """How often the reader ran, and the longest time that a change waited for it."""
    reports, now_s = StatusReports(), asyncio.get_running_loop().time
    for number in range(replicas):
        reports.put(f"web-{number}", ReplicaStatus())
    changed_at_s = {}

    async def change() -> None:
        for number in range(1, changes + 1):
            await asyncio.sleep(every_s)
            reports.put("web-0", ReplicaStatus(restart_count=number))
            changed_at_s[reports.version] = now_s()

    writer, reader, version, delays_s = asyncio.create_task(change()), PacedReader(reports), reports.version, []
    while version < replicas + changes:
        await reader.wait_beyond(version)
        delays_s.append(now_s() - changed_at_s[version + 1])
        version = reports.version
    await writer
    return len(delays_s), max(delays_s)


@pytest.mark.parametrize("replicas", [200, 2000])
def test_a_long_series_of_changes_is_read_in_batches(replicas: int) -> None:
    runs, delay_s = simloop.run(lambda _: follow(replicas=replicas, changes=600, every_s=0.01))
    assert runs <= 40
    assert delay_s <= 0.201


@pytest.mark.parametrize(("replicas", "changes", "every_s"), [(200, 6, 0.001), (200, 50, 0.25), (5, 600, 0.01)])
def test_other_changes_are_read_immediately(replicas: int, changes: int, every_s: float) -> None:
    assert simloop.run(lambda _: follow(replicas=replicas, changes=changes, every_s=every_s)) == (changes, 0)
