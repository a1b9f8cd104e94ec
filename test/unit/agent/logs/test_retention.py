"""Logs across runs and replicas: run boundaries, rotation, and retention after a replica is removed."""

from __future__ import annotations

import asyncio
import itertools
import os
import queue
import random
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.agent.logs import files as logs
from cloudless.agent.logs import run_index
from cloudless.agent.logs.reader import LogReader
from cloudless.agent.logs.retention import RetainedLogs
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.ctl.commands.logs import merge
from cloudless.errors import FailedPrecondition

HOUR_MS = 3_600_000


async def read(path: Path, watcher: LogWatcher | None = None, **options: object) -> bytes:
    reader = LogReader(path, watcher or LogWatcher(max_bytes=0), **options)  # type: ignore[arg-type]
    async with reader:
        return b"".join([chunk async for chunk in reader.chunks(follow=False, finished=lambda: True)])


def append(path: Path, data: bytes) -> None:
    with path.open("ab") as file:
        file.write(data)


async def test_previous_returns_the_log_of_the_previous_run(tmp_path: Path) -> None:
    path = tmp_path / "main.log"
    run_index.mark(path, 0)
    append(path, b"one\none again\n")
    with pytest.raises(FailedPrecondition) as none:
        await read(path, previous=True)
    assert none.value.reason == "NoPreviousRun"
    run_index.mark(path, 1)
    run_index.mark(path, 1)  # marking the same run again has no effect
    append(path, b"two\n")
    assert await read(path, previous=True) == b"one\none again\n"
    assert await read(path, previous=True, tail_lines=1) == b"one again\n"
    run_index.mark(path, 2)
    assert await read(path, previous=True) == b"two\n"
    assert await read(path) == b"one\none again\ntwo\n"


@pytest.mark.parametrize("rotated_after", range(6))
async def test_run_boundaries_survive_a_rotation(tmp_path: Path, rotated_after: int) -> None:
    path = tmp_path / "main.log"
    watcher = LogWatcher(max_bytes=1)
    watcher.watch([path])
    for number in range(6):
        if number % 2 == 0:
            run_index.mark(path, number // 2)
        append(path, b"%d\n" % number)
        if number == rotated_after:
            await watcher.poll()
            assert path.stat().st_size == 0
    assert await read(path, watcher, previous=True) == b"2\n3\n"
    assert await read(path, watcher, previous=True, tail_lines=1) == b"3\n"


async def test_previous_run_lost_to_rotation_is_reported(tmp_path: Path) -> None:
    path = tmp_path / "main.log"
    watcher = LogWatcher(max_bytes=1)
    watcher.watch([path])
    run_index.mark(path, 0)
    append(path, b"0\n")
    run_index.mark(path, 1)
    for _ in range(2):
        append(path, b"1\n")
        await watcher.poll()
    with pytest.raises(FailedPrecondition) as gone:
        await read(path, watcher, previous=True)
    assert gone.value.reason == "PreviousRunForgotten"
    with pytest.raises(FailedPrecondition):
        await read(tmp_path / "none.log", previous=True)


@pytest.mark.parametrize("damage", [b"", b"x", b"\xff" * 16, b"\0" * 40, bytes(range(256)) * 4], ids=range(5))
def test_damaged_marks_are_ignored(tmp_path: Path, damage: bytes) -> None:
    path = tmp_path / "main.log"
    run_index.mark(path, 0)
    run_index.mark(path, 1)
    append(run_index.runs_of(path), damage)
    found = run_index.read(path)
    assert [run.attempt for run in found[:2]] == [0, 1]
    assert all(a.attempt < b.attempt for a, b in itertools.pairwise(found))


@pytest.mark.parametrize("seed", range(8))
async def test_reader_resumes_from_a_position_across_rotations(tmp_path: Path, seed: int) -> None:
    """Despite any rotation meanwhile, no line is repeated and no retained line is skipped."""
    chance = random.Random(seed)
    path = tmp_path / "main.log"
    watcher = LogWatcher(max_bytes=1)
    watcher.watch([path])
    written, shown, position, missed = b"", b"", 0, 0
    for number in range(60):
        line = b"%d %s\n" % (number, b"x" * chance.choice([0, 10, 70_000]))
        append(path, line)
        written += line
        if chance.random() < 0.2:
            await watcher.poll()  # rotates
        if chance.random() < 0.4:
            reader = LogReader(path, watcher, from_position=position)
            async with reader:
                await reader.open()
                missed += reader.missed_bytes
                async for chunk in reader.chunks(follow=False, finished=lambda: True):
                    shown += chunk
                    if chance.random() < 0.3:
                        break
                position = reader.position
    async with LogReader(path, watcher, from_position=position) as reader:
        await reader.open()
        missed += reader.missed_bytes
        shown += b"".join([chunk async for chunk in reader.chunks(follow=False, finished=lambda: True)])
    assert len(shown) + missed == len(written)
    if not missed:
        assert shown == written
    numbers = [int(line.split()[0]) for line in shown.splitlines()]
    assert numbers == sorted(set(numbers))


def kept(tmp_path: Path, replica: str, kept_logs: RetainedLogs, *, data: bytes, now_ms: int) -> None:
    folder = tmp_path / "logs" / replica
    folder.mkdir(parents=True)
    path = folder / "main.log"
    run_index.mark(path, 0)
    append(path, data)
    append(logs.index_of(path), logs.INDEX_ENTRY.pack(len(data), now_ms))
    kept_logs.keep(replica, namespace="default", workload="web", logs={"main": path}, now_ms=now_ms)
    append(path, b"last words\n")  # while it is being killed
    for file in folder.iterdir():
        file.unlink()


async def test_logs_of_removed_replicas_are_retained_within_limits(tmp_path: Path) -> None:
    # Each log uses a directory and four small files.
    kept_logs = RetainedLogs(tmp_path / "kept", bytes_max=50_000, hours=2)
    for number in range(4):
        kept(tmp_path, f"web-{number}", kept_logs, data=b"x" * 999 + b"\n", now_ms=number * 1000)
    assert [kept_logs.find(f"web-{number}") is not None for number in range(4)] == [False, False, True, True]
    found = kept_logs.find("web-3")
    assert found is not None
    assert (found.namespace, found.workload, found.containers) == ("default", "web", ("main",))
    assert await read(kept_logs.path("web-3", "main")) == b"x" * 999 + b"\nlast words\n"
    kept_logs.prune(now_ms=2 * HOUR_MS + 2000)
    assert [kept_logs.find(f"web-{number}") is not None for number in range(4)] == [False, False, False, True]
    kept_logs.prune(now_ms=2 * HOUR_MS + 3000)
    assert os.listdir(tmp_path / "kept") == []


@pytest.mark.slow
def test_retained_logs_of_short_jobs_respect_the_limit_in_disk_blocks(tmp_path: Path) -> None:
    """Even a five-byte file occupies a whole disk block."""
    kept_logs = RetainedLogs(tmp_path / "kept", bytes_max=2**20, hours=2)
    for number in range(1000):
        kept(tmp_path, f"job-{number:03}", kept_logs, data=b"done\n", now_ms=number)
    files = [file for folder in (tmp_path / "kept").iterdir() for file in folder.iterdir()]
    assert sum(max(file.stat().st_size, 4096) for file in files) <= 2**20
    left = sorted(os.listdir(tmp_path / "kept"))
    assert left == [f"job-{number:03}" for number in range(1000 - len(left), 1000)], "the oldest logs are deleted first"
    assert len(left) > 40


@pytest.mark.parametrize("limits", [{"bytes_max": 0, "hours": 1}, {"bytes_max": 1000, "hours": 0}])
def test_retention_can_be_disabled(tmp_path: Path, limits: dict[str, int]) -> None:
    kept(tmp_path, "web-0", RetainedLogs(tmp_path / "kept", **limits), data=b"x\n", now_ms=0)
    assert not (tmp_path / "kept").exists()


@pytest.mark.parametrize("name", ["", "..", "../x", ".x", "a/b"])
def test_unsafe_replica_names_are_not_found(tmp_path: Path, name: str) -> None:
    assert RetainedLogs(tmp_path / "kept", bytes_max=1, hours=1).find(name) is None


class Log:
    """An in-memory log. `feed` appends to it, and feeding None ends it."""

    def __init__(self, prefix: str, *chunks: bytes, open_: bool = False) -> None:
        self.prefix = prefix.encode()
        self._chunks: queue.Queue[bytes | None] = queue.Queue()
        for chunk in chunks:
            self.feed(chunk)
        if not open_:
            self.feed(None)

    def feed(self, chunk: bytes | None) -> None:
        self._chunks.put(chunk)

    def chunks(self, *, stamped: bool = False) -> Iterator[bytes]:
        assert stamped
        while (chunk := self._chunks.get()) is not None:
            yield chunk


def at(second: int, text: str) -> bytes:
    return b"2027-01-15T08:00:%02d.000Z %s\n" % (second, text.encode())


@pytest.mark.parametrize("follow", [False, True])
@pytest.mark.parametrize("timestamps", [False, True])
def test_lines_of_several_logs_come_in_order(follow: bool, timestamps: bool) -> None:
    one = Log("[a] ", at(1, "a1") + at(3, "a3")[:-5], at(3, "a3")[-5:] + at(3, "a3 again"))
    two = Log("[b] ", at(2, "b2"), at(2, "b2 again") + b"a long line's rest\n" + at(9, "b9")[:-1])
    out: list[bytes] = []
    merge.together([one, two], out.append, follow=follow, timestamps=timestamps)
    lines = b"".join(out).decode().splitlines()
    texts = [line[4 + 25 * timestamps :] if line[4:8] == "2027" else line[4:] for line in lines]
    assert texts == ["a1", "b2", "b2 again", "a long line's rest", "a3", "a3 again", "b9"]
    assert [line[1] for line in lines] == ["a", "b", "b", "b", "a", "a", "b"]


def test_an_idle_followed_log_does_not_block_the_others() -> None:
    quiet, busy = Log("[q] ", open_=True), Log("[b] ", open_=True)
    out: list[bytes] = []
    shown = threading.Event()

    def write(data: bytes) -> None:
        if data:
            out.append(data)
            shown.set()

    running = threading.Thread(
        target=merge.together, args=([quiet, busy], write), kwargs={"follow": True, "timestamps": False}
    )
    running.start()
    busy.feed(at(1, "one"))
    assert shown.wait(60)
    assert out == [b"[b] one\n"]
    for log in (quiet, busy):
        log.feed(None)
    running.join(60)
    assert not running.is_alive()


@pytest.mark.slow
def test_a_long_log_is_read_no_further_than_it_is_shown() -> None:
    """While waiting for one log, the reader buffers a bounded number of lines from the other."""
    ahead, behind = Log("", open_=True), Log("", open_=True)
    taken = 0

    class Endless(Log):
        def chunks(self, *, stamped: bool = False) -> Iterator[bytes]:
            nonlocal taken
            for _ in range(100_000):
                taken += 1
                yield at(5, "x")

    endless = Endless("")
    out: list[bytes] = []
    running = threading.Thread(
        target=merge.together, args=([endless, behind], out.append), kwargs={"follow": False, "timestamps": False}
    )
    running.start()
    behind.feed(at(1, "first"))
    while not out:
        pass
    assert out[0] == b"first\n"
    assert taken <= merge.LINES_HELD + 3
    behind.feed(None)
    running.join(60)
    assert taken == 100_000
    del ahead


async def test_marking_a_run_creates_the_log_directory(tmp_path: Path) -> None:
    await asyncio.to_thread(run_index.mark, tmp_path / "not/yet/main.log", 0)
    assert [run.attempt for run in run_index.read(tmp_path / "not/yet/main.log")] == [0]
