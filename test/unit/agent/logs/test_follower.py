"""The follower and its outboxes on real files, stepped by hand."""

from __future__ import annotations

import asyncio
import base64
import errno
import os
import random
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from weakref import WeakSet

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.agent.logs import follower, masking, outbox, run_index
from cloudless.agent.logs.chunks import LINE_BYTES_MAX, LogChunk
from cloudless.agent.logs.files import INDEX_ENTRY
from cloudless.agent.logs.follower import LogFollower
from cloudless.agent.logs.reader import LogReader
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.aio.tasks import cancel_all
from cloudless.core.model import Assignment
from cloudless.core.spec import Container, SecretVolume, StepAttempt, Volume, WorkloadSpec
from cloudless.errors import InvalidArgument, Unavailable
from cloudless.observe import redaction
from cloudless.observe.redaction import SecretValues
from cloudless.testing.waiting import eventually

PLAIN = WorkloadSpec(containers=(Container(name="main"),))
WITH_SECRET = WorkloadSpec(containers=PLAIN.containers, volumes=(Volume(name="v", secret=SecretVolume(name="db")),))


@pytest.fixture(autouse=True)
def no_secrets_of_other_tests(monkeypatch):
    monkeypatch.setattr(redaction, "_alive", WeakSet())


class Node:
    """Also the follower's clock."""

    rebooted = False

    def __init__(self, root: Path, *, spec: WorkloadSpec = PLAIN, rotate_bytes: int = 0, **limits: int) -> None:
        self.root, self.rotate_bytes, self.time_ms = root, rotate_bytes, 0
        self.limits = {"rate_bytes": 65536, "buffer_bytes": 2**26} | limits
        self.replicas = {name: Assignment(name, "web", "shop", spec=spec) for name in ("r1", "r2")}
        self.restart()

    def now_ms(self) -> int:
        return self.time_ms

    monotonic_ms = now_ms

    def path(self, replica: str = "r1", container: str = "main") -> Path:
        return self.root / f"{replica}-{container}.log"

    def restart(self) -> None:
        """As after a crash."""
        self.watcher = LogWatcher(max_bytes=self.rotate_bytes)
        self.watcher.watch(map(self.path, self.replicas))
        self.follower = LogFollower(
            self.root / "buffer", self.watcher, self, log_path=self.path, rebooted=lambda: self.rebooted, **self.limits
        )

    async def prints(self, data: bytes = b"", replica: str = "r1") -> None:
        """One second passes."""
        with self.path(replica).open("ab") as file:
            file.write(data)
        self.time_ms += 1000
        await self.watcher.poll()
        await self.follower.poll(self.replicas)

    async def delivered(self, destination: str = "loki", *errors: Exception) -> list[LogChunk]:
        box, got, failures = self.follower.open(destination), [], list(errors)

        async def send(chunks: Sequence[LogChunk]) -> None:
            assert sum(each.cost_bytes for each in chunks) <= outbox.BATCH_BYTES_MAX
            if failures:
                raise failures.pop(0)
            got.extend(chunks)

        task = asyncio.ensure_future(box.deliver(send, interval_s=0))
        async with asyncio.timeout(60):
            await eventually(lambda: box.pending_lines, lambda seen: not seen, poll_s=0.001)
            await box.persist()
        await cancel_all([task])
        return got

    async def text(self, destination: str = "loki", *errors: Exception) -> bytes:
        return b"".join(each.data for each in await self.delivered(destination, *errors))


def shipping(root: Path, **options) -> Node:
    node = Node(root, **options)
    node.follower.open("loki")
    return node


def disk_of(node: Node) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in (node.root / "buffer").rglob("*") if path.is_file()}


async def test_without_a_destination_nothing_is_written(tmp_path):
    node = Node(tmp_path)
    running = asyncio.ensure_future(node.follower.run(lambda: node.replicas))
    node.path().write_bytes(b"one\n")
    await node.watcher.poll()
    await node.follower.removing(node.replicas["r1"])
    await cancel_all([running])
    assert not (tmp_path / "buffer").exists()


async def test_a_reachable_destination_costs_one_file_per_checkpoint_and_silence_none(tmp_path):
    node = shipping(tmp_path)
    await node.prints(b"one\n")
    assert await node.text() == b"one\n"
    assert not disk_of(node)
    node.time_ms += follower.CHECKPOINT_MS
    await node.prints()
    [positions] = disk_of(node)
    positions.unlink()
    node.time_ms += follower.CHECKPOINT_MS
    await node.prints()
    assert not disk_of(node)


@given(st.lists(st.sampled_from([b"a\n", b"same\nsame\n", b"long" * 9 + b"\n", b"\n", b"\xff\n", "stop", "crash"])))
def test_each_line_arrives_in_order_across_rotations_restarts_and_crashes(tmp_path_factory, steps):
    async def scenario() -> None:
        node, printed, got = shipping(tmp_path_factory.mktemp("node"), rotate_bytes=64), b"", {}
        unsaved = 0
        for step in steps:
            if isinstance(step, bytes):
                printed += step
                unsaved += max(len(step), INDEX_ENTRY.size)  # a full index rotates the log too
                await node.prints(step)
                continue
            if step == "stop" or unsaved > 64:  # after a crash, only the files can be read again
                await node.follower.checkpoint()
                unsaved = 0
            else:
                got |= {line.position: line.text for each in await node.delivered() for line in each.lines()}
            node.restart()
            await node.prints()
        await node.prints(b"last\n")
        got |= {line.position: line.text for each in await node.delivered() for line in each.lines()}
        assert b"".join(text + b"\n" for text in got.values()) == printed + b"last\n"

    asyncio.run(scenario())


async def test_output_that_rotation_has_deleted_is_not_blamed_on_the_rate(tmp_path):
    node = shipping(tmp_path, rotate_bytes=64)
    for _ in range(3):
        await node.prints(b"line\n" * 13)
    node.restart()
    await node.prints(b"last\n")
    assert (await node.text()).startswith(b"[cloudless] 135 bytes of output were skipped: see runtime.log_max\n")


async def test_a_line_keeps_its_own_time_when_it_is_read_again(tmp_path):
    node = shipping(tmp_path)
    for data in (b"same\nsame\nsa", b"me\n", b"same\n"):
        await node.prints(data)
    first = [line for each in await node.delivered() for line in each.lines()]
    assert len({line.time_ns for line in first}) == 4
    assert abs(first[-1].time_ns - node.path().stat().st_mtime_ns) < 10**6
    node.restart()
    await node.prints()
    assert [line for each in await node.delivered() for line in each.lines()] == first


async def test_a_stopped_agent_delivers_nothing_twice(tmp_path):
    node = shipping(tmp_path)
    running = asyncio.ensure_future(node.follower.run(dict))
    await node.prints(b"one\n")
    assert await node.text() == b"one\n"
    await node.prints(b"two\n")
    await cancel_all([running])
    node.restart()
    await node.prints(b"three\n")
    assert await node.text() == b"two\nthree\n"


async def test_a_last_line_without_a_newline_follows_after_a_quiet_round(tmp_path):
    node = shipping(tmp_path)
    await node.prints(b"one\nlast wo")
    await node.prints(b"rds")
    assert await node.text() == b"one\n"
    await node.prints()
    assert await node.text() == b"last words\n"


async def test_lines_name_their_run(tmp_path):
    node = shipping(tmp_path)
    run_index.mark(node.path(), 0)
    node.path().write_bytes(b"crashed")
    run_index.mark(node.path(), 1)
    await node.prints(b"again\n")
    assert [(each.attempt, each.data) for each in await node.delivered()] == [(0, b"crashed\n"), (1, b"again\n")]


async def test_secrets_are_masked_and_positions_stay_those_of_the_reader(tmp_path):
    node = shipping(tmp_path, spec=WITH_SECRET)
    held = SecretValues([b"hunter2\n", b"user\npass"], replica="r1")
    await node.prints(b"a\nis hunter2\nuser\npass\nb " + base64.b64encode(b"hunter2") + b"\nc\n")
    await node.follower.checkpoint()
    lines = [line for each in await node.delivered() for line in each.lines()]
    assert [line.text for line in lines] == [b"a", b"is [redacted]", b"[redacted]", b"", b"b [redacted]==", b"c"]
    async with LogReader(node.path(), node.watcher, from_position=lines[-2].position) as reader:
        assert [each async for each in reader.chunks(follow=False, finished=bool)] == [b"c\n"]
    del held  # a restart has replaced the value
    node.follower.started("r1", "main")
    await node.prints(b"hunter2\n")
    assert await node.text() == b"[redacted]\n"


async def test_the_patterns_of_a_workflow_are_masked_without_moving_positions(tmp_path):
    patterns, line = ("email", "card"), "jörg@example.org pays with 4111 1111 1111 1111\n".encode()
    node = shipping(tmp_path, spec=replace(PLAIN, step=StepAttempt(redact=patterns)))
    await node.prints(line)
    assert await node.text() == b"*** pays with ***\n"
    live = masking.redact_lines(line, patterns, stamped=True)
    assert (len(live), live.strip(b"*\n")) == (len(line), b" pays with ")


async def test_output_from_before_a_reboot_waits_for_the_secrets(tmp_path):
    node = shipping(tmp_path, spec=WITH_SECRET)
    await node.prints(b"hunter2\n")
    await node.prints()
    assert await node.text() == b""
    node.rebooted, held = True, [SecretValues([b"of an init container"], replica="r1")]
    await node.prints()
    assert await node.text() == b""
    held.append(SecretValues([b"hunter2"], replica="r1"))
    node.follower.started("r1", "main")
    await node.prints()
    assert await node.text() == b"[redacted]\n"
    del held


async def test_a_replica_that_runs_without_its_optional_secret_is_followed(tmp_path):
    node = shipping(tmp_path, spec=WITH_SECRET)
    await node.prints(b"one\n")
    await node.prints(b"two\n")
    assert await node.text() == b"one\ntwo\n"


async def test_the_output_of_a_removed_replica_survives_a_crash(tmp_path):
    node = shipping(tmp_path)
    node.path().write_bytes(b"short job")
    await node.follower.removing(node.replicas.pop("r1"))
    node.path().unlink()
    node.restart()
    assert await node.text() == b"short job\n"


@pytest.mark.parametrize("unit", [b"y\n", b"x" * 200 + b"\n", b"no newline", b"x"])
async def test_a_flood_is_cut_to_the_rate_and_keeps_its_last_line_and_the_neighbours(tmp_path, unit):
    node = shipping(tmp_path, rate_bytes=1024, rotate_bytes=300_000)
    for _ in range(10):
        await node.prints(unit * (200_000 // len(unit)))
    await node.prints(b"quiet\n", "r2")
    await node.prints(b"\nthe end\n")
    chunks = await node.delivered()
    assert sum(each.cost_bytes for each in chunks if not each.skipped_bytes) <= 1024 * (follower.BURST_S + 12) + 99
    assert 1_900_000 < sum(each.skipped_bytes for each in chunks) <= 2_000_001
    assert all(b"were skipped: see log_shipping.rate" in each.data for each in chunks if each.skipped_bytes)
    assert chunks[-1].data.endswith(b"the end\n")
    assert [each.data for each in chunks if each.source.replica_id == "r2"] == [b"quiet\n"]


async def test_an_overlong_line_is_split(tmp_path):
    node = shipping(tmp_path)
    await node.prints(b"x" * (2 * LINE_BYTES_MAX + 5) + b"\n")
    assert [len(line) for line in (await node.text()).splitlines()] == [LINE_BYTES_MAX, LINE_BYTES_MAX, 5]


async def test_a_log_that_was_emptied_is_read_from_its_start(tmp_path):
    node = shipping(tmp_path)
    await node.prints(b"a long first line\n")
    os.truncate(node.path(), 0)
    await node.prints(b"new\n")
    assert await node.text() == b"a long first line\nnew\n"


async def test_an_unreachable_destination_keeps_the_newest_lines_and_delays_no_other(tmp_path):
    node, noise, printed = shipping(tmp_path, buffer_bytes=5 * 4096), random.Random(1), []
    node.follower.open("archive")
    for _ in range(8):
        printed.append(noise.randbytes(1000).hex().encode() + b"\n")
        await node.prints(printed[-1])
        assert await node.text("archive") == printed[-1]
        await node.follower.checkpoint()
    node.restart()
    assert await node.text("loki", Unavailable("refused")) == b"".join(printed[-5:])
    assert [path.name for path in disk_of(node)] == ["positions.json"]


async def test_a_rejected_or_damaged_batch_does_not_block_the_next(tmp_path):
    node = shipping(tmp_path)
    await node.prints(b"too old\n")
    assert await node.text("loki", InvalidArgument("too old")) == b""
    await node.prints(b"damaged\n")
    await node.follower.checkpoint()
    next((tmp_path / "buffer/loki").iterdir()).write_bytes(b"\0" * 9)
    await node.prints(b"fine\n")
    assert await node.text() == b"fine\n"


async def test_a_full_disk_does_not_stop_the_delivery(tmp_path, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(outbox, "write_private", full)
    node = shipping(tmp_path)
    await node.prints(b"one\n")
    await node.follower.checkpoint()
    assert not disk_of(node)  # stored positions would skip the line after a crash
    assert await node.text() == b"one\n"


async def test_a_closed_destination_leaves_nothing_behind(tmp_path):
    node = shipping(tmp_path)
    await node.prints(b"one\n")
    await node.follower.checkpoint()
    await node.follower.close("loki")
    assert not (tmp_path / "buffer/loki").exists()
