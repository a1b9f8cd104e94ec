"""Rounds between real volumes."""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.snapshots import reflinks
from cloudless.agent.snapshots.sync import link, plan, wire
from cloudless.agent.snapshots.sync.link import Link
from cloudless.agent.volumes.store import VolumeStore
from cloudless.core.model import AssignedVolume
from cloudless.errors import Corrupt, FailedPrecondition, Unavailable
from cloudless.host import linux
from cloudless.testing.soak import repetitions
from cloudless.testing.storage.snapshot_volumes import MIB, Snapshots, described, new_volume, volume_store
from cloudless.testing.storage.volume_contents import WRITER, change_something, fill_with_every_kind, noise, overwrite
from cloudless.testing.storage.volume_rounds import Pair

pytestmark = pytest.mark.timeout(300)

HARMLESS = ("close", "fspath", "fstat")  # an error in these would leak a descriptor, which a power cut does not


class PowerCut(BaseException):
    pass


@pytest.fixture
def store(tmp_path: Path) -> Iterator[VolumeStore]:
    with volume_store(tmp_path) as made:
        yield made


def settle_clock() -> None:
    time.sleep(0.02)  # a file that changed in the tick of a freeze is read again


def test_every_kind_of_file_is_kept(store: VolumeStore, tmp_path: Path) -> None:
    pair = Pair(store, 512 * MIB)
    (outside := tmp_path / "outside").write_text("not in the volume")
    before = outside.stat()
    fill_with_every_kind(pair.source, str(outside))
    (pair.source.parent / "seeded").touch()
    pair.round()
    pair.assert_equal()
    assert (pair.target / "sparse").stat().st_blocks * 512 < MIB
    assert outside.stat().st_ctime_ns == before.st_ctime_ns
    assert sorted(os.listdir(pair.target.parent)) == ["data", "lost+found", "seeded"]


def test_only_changed_blocks_are_sent_and_an_unchanged_volume_is_not_frozen(store: VolumeStore) -> None:
    pair = Pair(store)
    (pair.source / "dir").mkdir()
    for name, seed in (("dir/table", 0), ("log", 1)):
        (pair.source / name).write_bytes(noise(3 * MIB, seed))
    assert pair.round() > 6 * MIB
    overwrite(pair.source / "dir/table", MIB + 5, b"changed")
    with (pair.source / "log").open("r+b") as file:
        linux.allocate(file.fileno(), MIB // 2, 2 * MIB, mode=3)
    (pair.source / "dir").rename(pair.source / "renamed")
    settle_clock()
    assert 4096 < pair.round() < 8192
    pair.assert_equal()
    assert (pair.target / "log").stat().st_blocks * 512 < 2 * MIB
    assert pair.round() < 1024
    assert (pair.progress.pause_ms, pair.promote().round) == (0, 3)


def test_a_copy_of_another_volume_or_without_an_index_is_compared_and_not_sent_again(store: VolumeStore) -> None:
    pair = Pair(store)
    fill_with_every_kind(pair.source, "/nonexistent")
    (pair.source / "table").write_bytes(noise(3 * MIB))
    pair.round()
    moved = new_volume(store, "moved")
    subprocess.run(["cp", "-a", f"{pair.source}/.", moved], check=True)
    pair.source = moved
    overwrite(moved / "table", 0, b"changed")
    (moved / "dir/deep/same").unlink()
    assert pair.round() < 16384
    pair.assert_equal()
    (moved.parent.parent / "sent-target.db").write_bytes(b"damaged" * 1000)
    with pytest.raises(OSError, match="built again"):
        pair.round()
    assert pair.round() < 16384


@pytest.mark.parametrize("use", ["open", "restore"])
def test_a_copy_that_was_used_holds_no_round(store: VolumeStore, use: str) -> None:
    pair = Pair(store)
    (pair.source / "file").write_text("original")
    settle_clock()
    pair.round()
    store.open("target", name="target") if use == "open" else store.begin_restore("target", "digest")
    (pair.target / "file").write_text("diverged")
    assert not pair.promote().whole
    pair.round()
    pair.assert_equal()


@pytest.mark.parametrize("first", [True, False])
def test_an_interrupted_round_changes_nothing_and_the_next_continues_it(store: VolumeStore, first: bool) -> None:
    pair = Pair(store)
    if not first:
        (pair.source / "table").write_bytes(noise(6 * MIB, 1))
        pair.round()
    before = described(pair.target)
    (pair.source / "table").write_bytes(noise(6 * MIB))
    with pytest.raises(Unavailable):
        pair.round(break_after=5 * MIB)
    assert pair.promote().whole is not first
    if not first:
        assert described(pair.target) == before
        with (pair.target.parent.parent / "received/blocks").open("ab") as journal:
            journal.write(b"\2\0\0\1\0 torn by a power cut")
    overwrite(pair.source / "table", 0, noise(4096, 1))  # as the copy's files still have it
    assert pair.round() < 2 * MIB + 16384
    pair.assert_equal()


def test_a_round_ahead_is_not_whole_and_the_last_round_sends_only_the_rest(store: VolumeStore) -> None:
    pair = Pair(store)
    (pair.source / "table").write_bytes(noise(3 * MIB))
    pair.round(ahead=True)
    assert (pair.promote().round, pair.promote().whole) == (1, False)
    overwrite(pair.source / "table", 0, b"last")
    assert pair.round(stopped=True, epoch=9) < 8192
    assert (pair.promote().whole, pair.promote().epoch) == (True, 9)
    pair.assert_equal()


def test_a_round_that_does_not_fit_leaves_the_copy_as_it_was(store: VolumeStore) -> None:
    pair = Pair(store, target_bytes=16 * MIB)
    pair.round()
    before = described(pair.target)
    (pair.source / "large").write_bytes(b"x" * 40 * MIB)
    with pytest.raises(FailedPrecondition, match="no space for the volume's new data"):
        pair.round()
    (pair.source / "large").write_bytes(noise(2 * MIB))
    pair.spare_bytes = MIB
    with pytest.raises(FailedPrecondition, match="disk has no space"):
        pair.round()
    assert (pair.promote().round, described(pair.target)) == (1, before)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(max(2, repetitions(10))))
def test_after_a_power_cut_at_any_call_the_copy_is_that_of_a_round(
    store: VolumeStore, seed: int, tmp_path: Path
) -> None:
    rng, pair = random.Random(seed), Pair(store, target_bytes=(96, 512)[seed % 2] * MIB)
    (outside := tmp_path / "outside").mkdir()
    pair.round()
    moments, calls = {1: described(pair.source)}, [0]

    def count(frame: object, event: str, function: Any) -> None:
        if event == "c_call" and function.__module__ == "posix" and function.__name__ not in HARMLESS:
            calls[0] -= 1
            if not calls[0]:
                raise PowerCut

    for _ in range(8):
        for _ in range(8):
            change_something(pair.source, rng, outside)
        moments[pair.rounds + 1], calls[0] = described(pair.source), rng.randrange(1, 120)
        with contextlib.suppress(PowerCut):
            pair.round(watch=count)
        pair.cut_power()
        if rng.random() < 0.3:
            continue  # the next round finds what this one left
        held = pair.promote()
        assert described(pair.target) == moments[held.round]
        assert sorted(set(os.listdir(pair.target.parent)) - {"lost+found"}) == ["data"]
    pair.round()
    pair.cut_power()
    pair.assert_equal()
    assert os.listdir(outside) == []


@pytest.mark.slow
@pytest.mark.parametrize("size_bytes", [96 * MIB, 512 * MIB, 0])
def test_a_round_of_a_busy_volume_is_consistent(store: VolumeStore, size_bytes: int) -> None:
    pair = Pair(store, size_bytes or 16 * MIB)
    if not size_bytes:
        asyncio.run(store.create(AssignedVolume("thin", "default", "thin", thin=True)))
        pair.source = store.open("thin", name="thin")
    (pair.source / "a").write_bytes(noise(10 * MIB))
    (pair.source / "b").write_bytes(noise(10 * MIB, 1))
    with subprocess.Popen([sys.executable, "-c", WRITER], cwd=pair.source, stdout=subprocess.PIPE) as writer:
        try:
            writer.stdout.readline()
            for _ in range(2):
                earlier = int((pair.source / "c").read_bytes())
                pair.round()
                a, b, c = ((pair.target / name).read_bytes() for name in "abc")
                assert int(a[:9]) >= int(b[-9:]) >= int(c) >= max(earlier, int(a[:9]) - 1)
                assert (a[9:], b[:-9]) == (noise(10 * MIB)[9:], noise(10 * MIB, 1)[:-9])
        finally:
            writer.kill()


def test_writes_between_the_clone_and_the_pause_are_in_the_round(
    store: VolumeStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    pair = Pair(store, 512 * MIB)
    pair.round()
    (table := pair.source / "table").write_bytes(noise(6 * MIB + 7))
    clone = reflinks.Clones.add

    def clone_then_write(self: reflinks.Clones, original: int) -> bool:
        cloned = clone(self, original)
        overwrite(table, 2 * MIB, b"after the clone")
        overwrite(table, 7 * MIB, b"beyond a hole")
        return cloned

    monkeypatch.setattr(reflinks.Clones, "add", clone_then_write)
    pair.round()
    assert (pair.target / "table").stat().st_size > 7 * MIB
    pair.assert_equal()


def fill_up(data: Path, files: int) -> None:
    """As `dd` does, with ever smaller writes."""
    for size in (MIB, 4096):
        with contextlib.suppress(OSError):
            for index in range(2**31):
                with (data / f"log-{index % files}").open("ab", buffering=0) as file:
                    file.write(b"x" * size)
        linux.sync_filesystem(str(data))


@pytest.mark.parametrize(
    ("size_bytes", "files"), [(16 * MIB, 1), (16 * MIB, 9), pytest.param(512 * MIB, 3000, marks=pytest.mark.soak)]
)
@pytest.mark.parametrize("through", ["rounds", "snapshots"])
def test_a_full_volume_moves(store: VolumeStore, size_bytes: int, files: int, through: str) -> None:
    pair, snapshots = Pair(store, size_bytes, size_bytes), Snapshots()
    fill_up(pair.source, files)
    assert shutil.disk_usage(pair.source).free < MIB
    if through == "rounds":
        pair.round(ahead=True)
        pair.round()
        (pair.source / "log-0").rename(pair.source / "log-x")
        pair.round(stopped=True)
    else:
        snapshots.restore(ahead := snapshots.take(pair.source, ahead=True), pair.target)
        snapshots.restore(snapshots.take(pair.source, ahead), pair.target)
    pair.assert_equal()


@pytest.mark.parametrize("path", [b"data", b"data/../seeded", b"lost+found/x", b"/etc/passwd", b"data//x"])
def test_a_plan_reaches_nothing_outside_the_data(path: bytes) -> None:
    with pytest.raises(Corrupt, match="malformed"):
        plan.decode([wire.Record(wire.Kind.REMOVED, data=path)])


@pytest.mark.parametrize(
    ("host", "names", "direct"), [("127.0.0.1", [], True), (None, [], False), ("127.0.0.1", [], None)]
)
def test_the_link_is_direct_if_possible_and_the_relay_sees_no_data(
    host: str | None, names: list[str], direct: bool | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    """With `direct` None, the offered address leads to another node's worker."""
    (source, left), (right, target), seen = socket.socketpair(), socket.socketpair(), bytearray()

    def forward(one: socket.socket, other: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := one.recv(65536):
                seen.extend(data)
                other.sendall(data)

    with ThreadPoolExecutor(4) as pool, left, right, contextlib.ExitStack() as stack:
        if direct is None:
            ours, theirs = map(stack.enter_context, socket.socketpair())
            pool.submit(link.accept, theirs, host=host, names=())
            offered = Link(ours).hear()["addresses"]
            monkeypatch.setattr(link.sockets, "advertised", lambda *_: offered)
        pool.submit(forward, left, right), pool.submit(forward, right, left)
        accepting = pool.submit(link.accept, target, host=host, names=names)
        with contextlib.closing(link.dial(source)) as near, contextlib.closing(accepting.result()) as far:
            near.send(frame := wire.Frame(wire.FrameKind.BLOCKS, b"a readable secret"))
            assert (far.receive(), near.direct, far.direct) == (frame, bool(direct), bool(direct))
    assert b"secret" not in seen


def test_the_target_admits_no_connection_without_its_token() -> None:
    (source, left), (right, target) = socket.socketpair(), socket.socketpair()
    with ThreadPoolExecutor(1) as pool, source, left, right, target:
        accepting = pool.submit(link.accept, target, host="127.0.0.1", names=())
        Link(left).say(**Link(right).hear() | {"token": "0" * 32})
        left.shutdown(socket.SHUT_WR)
        with pytest.raises(Unavailable):
            link.dial(source)
        assert Link(left).hear() == {"direct": False}
        Link(right).say(direct=True)
        with pytest.raises(Corrupt):
            accepting.result()
