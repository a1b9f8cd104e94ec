"""Freezing by signals, on real processes."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess

import pytest

from cloudless.agent.runtime import freezer
from cloudless.agent.runtime.process.records import stat_fields
from cloudless.host import process_trees
from cloudless.testing.missing import require_program
from cloudless.testing.waiting import until

# A loop that forks all the time, below a shell with job control, which ends if it sees its child stop.
SCRIPT = 'set -m; sh -c \'while :; do echo >>"$0"; sleep 0.01; done\' "$0"'


@pytest.mark.parametrize("tracer", [[], pytest.param(["proot"], marks=pytest.mark.slow)], ids=["plain", "proot"])
def test_a_process_tree_stands_still_and_then_goes_on(tmp_path, tracer):
    if tracer:
        require_program(tracer[0])
    file = tmp_path / "progress"
    file.touch()
    process = subprocess.Popen([*tracer, "bash", "-c", f"{SCRIPT}; exit", file], start_new_session=True)
    try:
        for _ in range(5):
            before = file.stat().st_size
            until(lambda before=before: file.stat().st_size > before + 2)
            freezer.set_frozen("r-1", [process.pid], True)
            until(lambda: all(map(is_still, process_trees.members([process.pid]))))
            freezer.set_frozen("r-1", [process.pid], False)
        assert process.poll() is None
    finally:
        for pid in process_trees.members([process.pid]):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        process.wait()


def is_still(pid):
    """A zombie waits for its stopped parent, and the parent in a vfork for its stopped child."""
    return process_trees.is_stopped(pid) or stat_fields(pid)[:1] in ([], [b"Z"], [b"D"])
