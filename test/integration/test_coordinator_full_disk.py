"""A coordinator starts, keeps running and serves reads on a full disk. Non-essential writes are deferred."""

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


async def test_coordinator_starts_when_it_cannot_record_its_address(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with running_coordinator(tmp_path) as first:
        await first.put_workload("before", replicas=0)

    def no_room(path: Path, data: bytes) -> None:
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), str(path))

    monkeypatch.setattr(assembly, "write_private", no_room)
    async with running_coordinator(tmp_path) as again:
        assert [name for _, name in again.state.workloads] == ["before"]


def test_member_keeps_running_and_records_peers_once_space_is_freed(tmp_path: Path) -> None:
    config = coordinator_config(tmp_path)
    directory: Any = SimpleNamespace(own_member="", others=lambda: [SimpleNamespace(api_addresses=("c2:8443",))])
    presence: Any = SimpleNamespace(ready=True, leaderless_ms=0)

    async def main(loop: SimLoop) -> None:
        keeping = asyncio.create_task(
            membership.keep(config, directory, presence, SimClock(loop), credentials=lambda: None, jitter=lambda: 0.5)  # type: ignore[arg-type, return-value]
        )
        await asyncio.sleep(10)  # its directory is missing, so writes fail
        assert not keeping.done()
        join.directory(config).mkdir(parents=True)
        await asyncio.sleep(120)
        assert join.remembered_others(config) == ("c2:8443",)
        keeping.cancel()

    run(main, limit_s=200)
