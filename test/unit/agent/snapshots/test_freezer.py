"""A volume is never left frozen."""

from __future__ import annotations

import contextlib
import os
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from cloudless.agent.snapshots import freeze_guard, freezer
from cloudless.agent.snapshots.freezer import Freezer
from cloudless.errors import FailedPrecondition
from cloudless.testing.storage.snapshot_volumes import new_volume, volume_store

pytestmark = pytest.mark.timeout(300)

HOLDER = """
import os, sys, time
from cloudless.agent.snapshots.freezer import Freezer
with Freezer(os.open(sys.argv[1], os.O_RDONLY), pause_ms_max=0).frozen():
    print(flush=True)
    time.sleep(300)
"""


@pytest.fixture
def mount(tmp_path: Path) -> Iterator[Path]:
    with volume_store(tmp_path) as store:
        made = new_volume(store, "volume", 16 * 2**20).parent
        yield made
        assert not freezer.thaw(made)


@contextlib.contextmanager
def opened(path: Path, pause_ms_max: int) -> Iterator[Freezer]:
    top = os.open(path, os.O_RDONLY)
    with contextlib.closing(Freezer(top, pause_ms_max=pause_ms_max)) as made:
        yield made
    os.close(top)


def touch(path: Path, *, timeout_s: float = 120) -> None:
    """In a process, because a write to a frozen file system cannot be interrupted."""
    subprocess.Popen(["touch", path]).wait(timeout_s)


def test_writes_resume_at_the_limit_and_the_miss_is_reported(mount: Path) -> None:
    with opened(mount, 200) as made:
        with pytest.raises(FailedPrecondition, match="longest allowed pause of 200 ms"), made.frozen():
            touch(mount / "file")
        assert made.longest_pause_ms >= 200


def test_the_work_in_a_missed_pause_is_cut_short(mount: Path) -> None:
    def work(made: Freezer) -> None:
        with made.frozen() as check:
            while True:
                check()
                time.sleep(0.01)

    with opened(mount, 50) as made, pytest.raises(FailedPrecondition, match="longest allowed pause"):
        work(made)


def test_a_killed_worker_leaves_nothing_frozen(mount: Path) -> None:
    with subprocess.Popen([sys.executable, "-c", HOLDER, mount], stdout=subprocess.PIPE) as holder:
        holder.stdout.readline()
        with subprocess.Popen(["touch", mount / "file"]) as writer:
            time.sleep(0.2)
            waited = writer.poll() is None
            holder.kill()
            assert (waited, writer.wait(120)) == (True, 0)


def test_a_killed_guard_leaves_nothing_frozen(mount: Path) -> None:
    with opened(mount, 0) as made, pytest.raises(FailedPrecondition, match="was killed"), made.frozen():
        made._guard.kill()


def test_a_thaw_by_someone_else_spoils_the_snapshot(mount: Path) -> None:
    with opened(mount, 0) as made, pytest.raises(FailedPrecondition), made.frozen():
        assert freezer.thaw(mount)


def test_the_file_system_below_a_mount_point_is_never_frozen(mount: Path) -> None:
    with opened(mount / "data", 1000) as made, pytest.raises(OSError, match="cannot freeze"), made.frozen():
        pass


def test_a_request_that_follows_the_thaw_at_once_is_not_lost(monkeypatch):
    requests, answers = [b"0\n\n0\n\n"], []

    def read(_, size):
        data, requests[0] = requests[0][:size], requests[0][size:]
        return data

    monkeypatch.setattr(freeze_guard, "os", SimpleNamespace(read=read, write=lambda _, data: answers.append(data)))
    monkeypatch.setattr(freeze_guard, "fcntl", SimpleNamespace(ioctl=lambda *_: 0))
    monkeypatch.setattr(freeze_guard, "select", SimpleNamespace(select=lambda ready, *_: (ready, [], [])))
    monkeypatch.setattr(freeze_guard, "is_mount_root", lambda _: True)
    freeze_guard._serve(0)
    assert [each.split()[0] for each in answers] == [b"frozen", b"held"] * 2
