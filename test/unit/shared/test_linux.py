"""Linux system calls work whichever headers Python was built against."""

import os
import select
import signal
import subprocess
import sys

import pytest

from cloudless.host import linux


@pytest.fixture
def child():
    process = subprocess.Popen([sys.executable, "-c", "input()"], stdin=subprocess.PIPE)
    yield process
    process.kill()
    process.communicate()


def test_pidfd_sends_signals_and_reports_exit(child):
    handle = linux.open_process(child.pid)
    try:
        assert select.select([handle], [], [], 0)[0] == []
        linux.send_signal(handle, signal.SIGKILL)
        assert select.select([handle], [], [], 10)[0] == [handle]
        assert child.wait() == -signal.SIGKILL
        with pytest.raises(ProcessLookupError):
            linux.send_signal(handle, signal.SIGKILL)
    finally:
        os.close(handle)


def test_memfd_is_freed_with_its_descriptor():
    descriptor = linux.memory_file("secret")
    try:
        os.write(descriptor, b"text")
        assert open(f"/proc/self/fd/{descriptor}", "rb").read() == b"text"  # noqa: SIM115
        assert not os.get_inheritable(descriptor)
        assert os.readlink(f"/proc/self/fd/{descriptor}").startswith("/memfd:secret")
    finally:
        os.close(descriptor)


def test_exited_process_has_no_pidfd(child):
    child.kill()
    child.wait()
    with pytest.raises(ProcessLookupError):
        linux.open_process(child.pid)
