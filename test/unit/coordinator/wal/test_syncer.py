"""The sync thread that runs without the GIL, as a member's writer uses it."""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.coordinator.raft.writer import Writer
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import LogEntry
from cloudless.coordinator.wal.syncer import Syncer
from cloudless.errors import Unavailable
from cloudless.testing.missing import missing

FIRST = 17  # the earlier entries establish that the disk is fast


class Member:
    """`told` records the writer's notifications: the last durable index, or an error."""

    def __init__(self, directory: Path) -> None:
        before = set(threading.enumerate())
        syncer = Syncer.open()
        if syncer is None:
            missing("the syncer was not built")
        (self.thread,) = set(threading.enumerate()) - before
        self.wal = Log.open(OsFilesystem(), directory, segment_bytes=2**20, salt=lambda: 7, seconds=lambda: 0.0)
        self.told: asyncio.Queue[Any] = asyncio.Queue()
        self.tasks: list[asyncio.Task[None]] = []
        self.writer = Writer(
            self.wal,
            run_blocking=asyncio.to_thread,
            spawn=lambda work: self.tasks.append(asyncio.create_task(work)),
            on_durable=lambda number, index, term: self.told.put_nowait(index),
            on_full=self.told.put_nowait,
            on_room=lambda: None,
            on_error=self.told.put_nowait,
            syncer=syncer,
        )

    def write(self, index: int, *, aside: bool = True) -> None:
        self.writer.put(index, truncate_from=0, hard_state=None, entries=[LogEntry(index, 1, b"x")])
        self.writer.flush(aside=aside)


@pytest.fixture
async def member(tmp_path: Path) -> AsyncIterator[Member]:
    member = Member(tmp_path)
    for index in range(1, FIRST):
        member.write(index, aside=False)
        await member.told.get()
    member.tasks.clear()
    yield member
    member.writer.stop()
    await member.writer.close()
    member.wal.close()
    member.thread.join(60)
    assert not member.thread.is_alive()


async def test_write_during_a_sync_is_durable_only_after_the_next_one(member: Member) -> None:
    for index in range(FIRST, FIRST + 3):
        member.write(index)
    assert member.told.empty()
    assert not member.tasks
    assert member.wal.last_index == FIRST
    assert [await member.told.get(), await member.told.get()] == [FIRST, FIRST + 2]


async def test_a_sync_that_the_system_refuses_acknowledges_nothing_and_ends_the_log(member: Member) -> None:
    with Path(os.devnull).open("wb") as unsyncable:
        os.dup2(unsyncable.fileno(), member.wal.descriptor)
    member.write(FIRST)
    member.write(FIRST + 1)
    error = await member.told.get()
    assert error.reason == "DiskFailed"
    assert "cannot sync" in error.message
    assert member.told.empty()
    assert not member.tasks
    with pytest.raises(Unavailable):
        member.wal.sync()


async def test_close_waits_for_the_sync_in_progress(member: Member) -> None:
    member.write(FIRST)
    member.writer.stop()
    await member.writer.close()
    assert member.told.get_nowait() == FIRST
    assert member.wal.last_sync_s > 0
