"""A real coordinator with a full or damaged disk refuses clearly, loses nothing and gives a hint."""

import ctypes
import errno
import os
import signal

import pytest

from cloudless.errors import FailedPrecondition
from cloudless.testing.fabric import InProcessCtlFabric

pytestmark = pytest.mark.timeout(300)


@pytest.fixture
def fabric(tmp_path):
    local = InProcessCtlFabric(tmp_path, tag="cldisk")
    yield local
    local.stop("coordinator", number=signal.SIGKILL)


def tokens(fabric):
    return {t["id"] for t in fabric.get("tokens")}


def newest_segment(fabric):
    return sorted((fabric.directory / "coordinator" / "log" / "wal").iterdir())[-1]


def records(segment):
    """The file's records, without the preallocated space after them."""
    return segment.read_bytes().rstrip(b"\0")


def test_torn_tail_is_truncated_and_mid_log_corruption_prevents_start(fabric):
    fabric.start_coordinator()
    for _ in range(40):
        fabric.ctl("token", "create", "--node", "n-*")
    before = tokens(fabric)
    assert len(before) == 40
    fabric.kill("coordinator")
    segment = newest_segment(fabric)
    segment.write_bytes(records(segment) + b"\x17half a record that a power cut left")
    fabric.start_coordinator()
    assert tokens(fabric) == before
    fabric.kill("coordinator")

    segment = newest_segment(fabric)
    data = bytearray(records(segment))
    data[len(data) // 2] ^= 0x10
    segment.write_bytes(data)
    with pytest.raises(FailedPrecondition, match="ended with 5"):
        fabric.start_coordinator()
    log = fabric.log_file("coordinator").read_text()
    assert segment.name in log
    assert "remedy" in log
    assert "Traceback" not in log
    assert segment.read_bytes() == bytes(data), "a refused log must stay as it was found"


def _fill(file):
    """Fills the disk."""
    descriptor = os.open(file, os.O_WRONLY | os.O_CREAT)
    try:
        while os.write(descriptor, bytes(4096)):
            pass
    except OSError as error:
        if error.errno != errno.ENOSPC:
            raise
    finally:
        os.close(descriptor)


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting a small disk needs root")
def test_full_disk_refuses_writes_until_space_is_freed(fabric):
    data = fabric.directory / "coordinator"
    data.mkdir(parents=True)
    libc = ctypes.CDLL(None, use_errno=True)
    assert libc.mount(b"tmpfs", os.fsencode(data), b"tmpfs", 0, b"size=4m,mode=700") == 0
    try:
        fabric.start_coordinator()
        fabric.ctl("token", "create", "--node", "before")
        ballast = data / "ballast"
        _fill(ballast)
        refused = None
        for _ in range(200):  # a few writes may still fit in the last page
            refused = fabric.ctl("token", "create", "--node", "during", check=False)
            if refused.returncode:
                break
        assert refused is not None
        assert refused.returncode != 0
        assert "space" in refused.stderr
        assert "Traceback" not in refused.stderr
        known = tokens(fabric)  # reads still work
        ballast.unlink()
        fabric.ctl("token", "create", "--node", "after")
        assert len(tokens(fabric)) == len(known) + 1
        fabric.kill("coordinator")
        fabric.start_coordinator()
        assert len(tokens(fabric)) == len(known) + 1
    finally:
        fabric.stop("coordinator", number=signal.SIGKILL)
        assert libc.umount2(os.fsencode(data), 2) == 0
