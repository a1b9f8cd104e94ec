"""Which output the agent reports when a container fails."""

from __future__ import annotations

import asyncio

import pytest
from hypothesis import given
from hypothesis import strategies as st

from cloudless.agent.logs import increments, last_lines, run_index
from cloudless.agent.logs.follower import LogFollower
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.agent.state.status import StatusReports
from cloudless.aio.clock import SystemClock
from cloudless.aio.tasks import cancel_all
from cloudless.core.containers.last_lines import LINES_MAX, TEXT_BYTES_MAX, text_of
from cloudless.core.model import Assignment, ContainerStatus, ReplicaPhase, ReplicaStatus
from cloudless.errors import Unavailable
from cloudless.observe.redaction import SecretValues


@pytest.mark.parametrize(
    ("phase", "state", "last_reason", "attempt"),
    [
        (ReplicaPhase.FAILED, "exited", "Error", 2),
        (ReplicaPhase.STOPPING, "exited", "Error", 2),
        (ReplicaPhase.STARTING, "waiting", "OOMKilled", 2),
        (ReplicaPhase.READY, "running", "LivenessProbeFailed", 1),
        (ReplicaPhase.FAILED, "exited", "Evicted", 2),
        (ReplicaPhase.FAILED, "exited", "Completed", None),
        (ReplicaPhase.FAILED, "waiting", "", None),
        (ReplicaPhase.STARTING, "waiting", "OwnerTerms", None),
        (ReplicaPhase.STOPPING, "exited", "Unassigned", None),
    ],
)
def test_only_a_failed_run_is_reported(phase, state, last_reason, attempt):
    container = ContainerStatus("main", state, restart_count=2, last_reason=last_reason)
    assert last_lines.failed_attempt(ReplicaStatus(phase), container) == attempt


async def test_a_run_is_cut_out_across_a_rotation(tmp_path):
    path, watcher = tmp_path / "main.log", LogWatcher(max_bytes=40)
    watcher.watch([path])
    for attempt, data in ((0, b"zero\n"), (1, b"first\n" * 9), (1, b"second"), (2, b"two\n")):
        run_index.mark(path, attempt)
        with path.open("ab") as file:
            file.write(data)
        await watcher.poll()
    ends = [increments.end_of_run(path, attempt) for attempt in range(3)]
    assert ends == [b"zero\n", b"first\n" * 9 + b"second", b"two\n"]


@given(st.lists(st.tuples(st.binary(max_size=8), st.integers(0, 3000)), max_size=4))
def test_the_text_is_the_end_of_the_output_within_the_limits(parts):
    output = b"".join(unit * count for unit, count in parts) + b"the end\n"
    text = text_of(output.decode(errors="surrogateescape"))
    assert text.endswith("the end")
    assert len(text.encode()) <= TEXT_BYTES_MAX
    assert text.count("\n") < LINES_MAX


async def test_lines_are_masked_and_outlast_their_replica_until_a_coordinator_answers(tmp_path):
    class Replicas:
        reports, assignment = StatusReports(), {"job-1": Assignment("job-1")}.get

    calls: asyncio.Queue = asyncio.Queue()
    failures = [Unavailable("no coordinator is connected")]

    async def save(items):
        if failures:
            raise failures.pop()
        calls.put_nowait(items)

    path, held = tmp_path / "main.log", SecretValues([b"hunter2"], replica="job-1")
    path.write_bytes(b"the password hunter2 is wrong\n")
    limits = {"rate_bytes": 1, "buffer_bytes": 1}
    follower = LogFollower(
        tmp_path / "buffer", LogWatcher(max_bytes=0), SystemClock(), log_path=lambda *_: path, rebooted=bool, **limits
    )
    reporter = last_lines.LastLinesReporter(follower, save=save)
    running = asyncio.ensure_future(reporter.run(Replicas))
    await asyncio.sleep(0)
    exited = ContainerStatus("main", "exited", last_reason="Error", last_exit_code=3)
    Replicas.reports.put("job-1", ReplicaStatus(ReplicaPhase.STOPPING, containers=(exited,)))
    await reporter.removing(Assignment("job-1"))
    del held
    path.unlink()
    async with asyncio.timeout(60):
        [saved] = await calls.get()
    await cancel_all([running])
    assert (saved.text, saved.reason, saved.exit_code) == ("the password [redacted] is wrong", "Error", 3)
