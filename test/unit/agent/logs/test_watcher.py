"""The log watcher with real kernel notifications, and followers whose log is created, removed or rotated."""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest

from cloudless.agent.logs import files, run_index
from cloudless.agent.logs.reader import LogReader
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.testing.waiting import eventually


@asynccontextmanager
async def running(watcher: LogWatcher) -> AsyncIterator[None]:
    task = asyncio.ensure_future(watcher.run())
    try:
        yield
    finally:
        task.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            await task


class Follower:
    def __init__(self, path: Path, watcher: LogWatcher, **options) -> None:
        self.got = b""
        self.over = False
        self._more = asyncio.Event()
        self._reader = LogReader(path, watcher, **options)
        self.task = asyncio.ensure_future(self._run())

    async def _run(self) -> None:
        async with self._reader as reader:
            async for chunk in reader.chunks(follow=True, finished=lambda: self.over):
                self.got += chunk
                self._more.set()

    async def until(self, wanted: bytes) -> None:
        async with asyncio.timeout(60):
            while wanted not in self.got:
                self._more.clear()
                await self._more.wait()


def append(path: Path, data: bytes) -> None:
    with path.open("ab") as file:
        file.write(data)


async def test_a_follower_is_woken_by_a_write_without_polling(tmp_path: Path, monkeypatch) -> None:
    for name in ("watcher._POLL_INTERVAL_S", "reader._FOLLOW_CHECK_S", "reader._UNWATCHED_CHECK_S"):
        monkeypatch.setattr(f"cloudless.agent.logs.{name}", 3600)
    path = tmp_path / "main.log"
    path.touch()
    watcher = LogWatcher(max_bytes=0)
    watcher.watch([path])
    async with running(watcher):
        follower = Follower(path, watcher)
        for number in range(5):
            append(path, b"line %d\n" % number)
            await follower.until(b"line %d\n" % number)
        follower.over = True
        append(path, b"no newline")
        await asyncio.wait_for(follower.task, 60)
        assert follower.got.endswith(b"line 4\nno newline")
        assert len(files.LogIndex.read(path).sizes) >= 5


@pytest.mark.slow
async def test_a_log_is_rotated_and_followed_across(tmp_path: Path) -> None:
    path = tmp_path / "main.log"
    watcher = LogWatcher(max_bytes=2048)
    watcher.watch([path])
    async with running(watcher):
        with path.open("ab", buffering=0) as writer:  # opened once in append mode, as containerd's shim does
            follower = Follower(path, watcher)
            for number in range(16):
                writer.write(b"%05d %s\n" % (number, b"x" * 300))
                await follower.until(b"%05d " % number)
            follower.over = True
            await asyncio.wait_for(follower.task, 60)
        assert [line[:5] for line in follower.got.splitlines()] == [b"%05d" % n for n in range(16)]
        assert files.rotated(path).stat().st_size >= 2048
        assert path.stat().st_size < 4096
        kept = files.rotated(path).read_bytes() + path.read_bytes()
        assert follower.got.endswith(kept)
        assert sorted(p.name for p in tmp_path.iterdir()) == [
            "main.log",
            "main.log.1",
            "main.log.1.base",
            "main.log.1.idx",
            "main.log.base",
            "main.log.idx",
        ]


async def test_a_log_that_cannot_be_indexed_is_still_rotated(tmp_path: Path) -> None:
    """This happens on a full disk, and the log's writer must not be able to stall the node."""
    path = tmp_path / "main.log"
    append(path, b"x" * 4096)
    files.index_of(path).mkdir()  # nothing can be written there
    watcher = LogWatcher(max_bytes=2048)
    watcher.watch([path])
    await watcher.poll()
    assert path.stat().st_size == 0
    assert files.rotated(path).stat().st_size == 4096


def numbered(first: int, count: int) -> bytes:
    return b"".join(b"%07d %s\n" % (number, b"x" * 1015) for number in range(first, first + count))


async def test_a_rotation_keeps_only_the_end_of_a_log_that_is_far_too_large(tmp_path: Path) -> None:
    path = tmp_path / "main.log"
    watcher = LogWatcher(max_bytes=2**20)
    watcher.watch([path])
    append(path, numbered(0, 500))
    await watcher.poll()
    append(path, numbered(500, 4500))
    run_index.mark(path, 1)
    append(path, b"second run\n")
    await watcher.poll()
    assert files.rotated(path).read_bytes() == numbered(2953, 2047) + b"second run\n"
    assert (files.read_base(files.rotated(path)), files.read_base(path)) == (2953 * 1024, 5000 * 1024 + 11)
    assert files.LogIndex.read(files.rotated(path)).sizes == (2047 * 1024 + 11,)
    assert run_index.read(files.rotated(path)) == [run_index.Run(1, 2047 * 1024)]


async def test_a_rotation_ends_although_the_writer_is_faster_than_the_copy(tmp_path: Path, monkeypatch) -> None:
    path, lines, pread = tmp_path / "main.log", 1024, os.pread

    def outrun(*arguments):
        nonlocal lines
        if lines < 50_000 and arguments[1] == 2**20:
            append(path, numbered(lines, 2048))
            lines += 2048
        return pread(*arguments)

    append(path, numbered(0, lines))
    watcher = LogWatcher(max_bytes=2**20)
    watcher.watch([path])
    monkeypatch.setattr(os, "pread", outrun)
    await watcher.poll()
    assert lines < 20_000
    kept, first = files.rotated(path).read_bytes(), files.read_base(files.rotated(path)) // 1024
    assert (path.stat().st_size, files.read_base(path)) == (0, lines * 1024)
    assert kept == numbered(first, 1023)
    assert first + 1023 == lines - 2048, "only what was written during the last read is lost"


async def test_single_byte_writes_do_not_grow_the_index_without_bound(tmp_path: Path) -> None:
    path = tmp_path / "main.log"
    watcher = LogWatcher(max_bytes=2048)
    watcher.watch([path])
    for _ in range(1000):
        append(path, b".")
        await watcher.poll()
        assert files.index_of(path).exists() == (path.stat().st_size > 0)
    assert sum(file.stat().st_size for file in tmp_path.iterdir()) < 2 * 2 * 2048
    assert (path.stat().st_size, files.rotated(path).stat().st_size) == (1000 % 128, 128)


async def test_a_follower_waits_for_a_log_that_is_not_there_yet_and_ends_when_it_is_removed(tmp_path: Path) -> None:
    path = tmp_path / "replica" / "main.log"
    watcher = LogWatcher(max_bytes=0)
    watcher.watch([path])
    async with running(watcher):
        follower = Follower(path, watcher)
        await asyncio.sleep(0.05)
        path.parent.mkdir()
        append(path, b"first\n")
        await follower.until(b"first\n")
        append(path, b"last\n")
        shutil.rmtree(path.parent)  # the follower can still read the last lines through its open file
        follower.over = True
        watcher.watch([])
        await asyncio.wait_for(follower.task, 60)
        assert follower.got == b"first\nlast\n"
        assert not path.parent.exists()


async def test_two_followers_each_get_their_own_tail_and_new_lines(tmp_path: Path) -> None:
    path = tmp_path / "main.log"
    append(path, b"a\nb\nc\n")
    watcher = LogWatcher(max_bytes=0)
    watcher.watch([path])
    async with running(watcher):
        one, two = Follower(path, watcher, tail_lines=1), Follower(path, watcher, tail_lines=0)
        await one.until(b"c\n")
        await eventually(lambda: two._reader._segments, poll_s=0.001)
        append(path, b"d\n")
        await one.until(b"d\n")
        await two.until(b"d\n")
        one.over = two.over = True
        await asyncio.gather(one.task, two.task)
        assert (one.got, two.got) == (b"c\nd\n", b"d\n")


async def test_an_overlong_line_is_handed_out_in_parts(tmp_path: Path) -> None:
    path = tmp_path / "main.log"
    append(path, b"x" * (3 * files.LINE_BYTES_MAX) + b"\nend\n")
    async with LogReader(path, LogWatcher(max_bytes=0)) as reader:
        chunks = [chunk async for chunk in reader.chunks(follow=False, finished=lambda: True)]
    assert max(map(len, chunks)) <= 2 * files.LINE_BYTES_MAX
    assert b"".join(chunks) == path.read_bytes()


async def test_a_missing_log_is_empty(tmp_path: Path) -> None:
    async with LogReader(tmp_path / "no.log", LogWatcher(max_bytes=0)) as reader:
        assert [c async for c in reader.chunks(follow=False, finished=lambda: True)] == []


async def test_tail_of_a_large_log_reads_little(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    import os

    path = tmp_path / "main.log"
    with path.open("wb") as file:
        for _ in range(16):
            file.write(b"some words of a log line\n" * 40_000)  # 16 MB
    read = 0
    real = os.pread

    def counted(file: int, size: int, offset: int) -> bytes:
        nonlocal read
        data = real(file, size, offset)
        read += len(data)
        return data

    monkeypatch.setattr(os, "pread", counted)
    async with LogReader(path, LogWatcher(max_bytes=0), tail_lines=10) as reader:
        got = b"".join([c async for c in reader.chunks(follow=False, finished=lambda: True)])
    assert got == b"some words of a log line\n" * 10
    assert read < 2 * files.READ_BYTES
