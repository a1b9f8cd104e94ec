"""A full disk keeps no coordinator from starting, nor ends it: what it has can still be read. What it only notes for
later waits."""

from __future__ import annotations

import asyncio
import errno
import os
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.coordinator import assembly
from cloudless.coordinator.cluster import join, membership
from cloudless.testing.coordinator import coordinator_config, running_coordinator
from cloudless.testing.simloop import SimClock, SimLoop, run


async def test_it_starts_though_nobody_can_be_told_where_it_listens(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running_coordinator(tmp_path) as first:
        await first.put_workload("before", replicas=0)

    def no_room(path: Path, data: bytes) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(path))

    monkeypatch.setattr(assembly, "write_private", no_room)
    async with running_coordinator(tmp_path) as again:
        assert [name for _, name in again.state.workloads] == ["before"]


def test_a_member_goes_on_and_notes_the_others_once_there_is_room(tmp_path: Path) -> None:
    config = coordinator_config(tmp_path)
    directory: Any = SimpleNamespace(own_member="", others=lambda: [SimpleNamespace(api_addresses=("c2:8443",))])
    presence: Any = SimpleNamespace(ready=True, leaderless_ms=0)

    async def main(loop: SimLoop) -> None:
        keeping = asyncio.create_task(
            membership.keep(config, directory, presence, SimClock(loop), credentials=lambda: None, jitter=lambda: 0.5)  # type: ignore[arg-type, return-value]
        )
        await asyncio.sleep(10)  # its folder is not there: nothing can be written
        assert not keeping.done()
        join.directory(config).mkdir(parents=True)
        await asyncio.sleep(120)
        assert join.remembered_others(config) == ("c2:8443",)
        keeping.cancel()

    run(main, limit_s=200)
