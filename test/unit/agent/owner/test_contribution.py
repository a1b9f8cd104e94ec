"""What `owner status` shows: the replicas of the device, and its contribution across restarts."""

from __future__ import annotations

import asyncio
import contextlib
import json
from dataclasses import replace
from pathlib import Path

from cloudless.agent.cli import owner as owner_cli
from cloudless.agent.owner import contribution
from cloudless.agent.runtime_api import ContainerStats
from cloudless.aio.tasks import cancel_all
from cloudless.core.spec import RestartPolicyKind, WorkloadType
from cloudless.testing.fakes.supervised import assignment, tell

GOLDEN = Path(__file__).parents[3] / "golden" / "owner" / "status-1.json"


class Counters:
    cpu_s = readings = 0

    async def stats(self, replica_id, container):
        self.readings += 1
        return ContainerStats(self.cpu_s * 10**6, 0, 1)


def test_nothing_is_counted_twice_across_restarts(tmp_path):
    job, counters = assignment("job-1", policy=RestartPolicyKind.NEVER), Counters()
    job = replace(job, namespace="lab", spec=replace(job.spec, type=WorkloadType.JOB))

    @contextlib.asynccontextmanager
    async def recording(node):
        async with node.agent() as supervisor:
            await supervisor.assign(1, [job])
            recorder = contribution.ContributionRecorder(
                tmp_path, replicas=supervisor, runtime=counters, clock=node.clock, fabric="home", priority=str
            )
            task = asyncio.ensure_future(recorder.run())
            await asyncio.sleep(60)
            yield
            await asyncio.sleep(60)
            await cancel_all([task])

    async def story(node):
        async with recording(node):
            counters.cpu_s = 5
        assert [(each.id, each.state) for each in contribution.read(tmp_path).replicas] == [("job-1", "Running")]
        async with recording(node):
            counters.cpu_s = 7
        async with recording(node):
            node.device.exit("job-1", "main", code=0)
        async with recording(node):
            pass

    tell(tmp_path, story)
    ledger = contribution.read(tmp_path)
    assert (ledger.namespaces, ledger.replicas) == ({"lab": contribution.Share(7_000, 1)}, [])


def test_a_node_with_many_replicas_reads_one_counter_a_second(tmp_path):
    counters = Counters()
    counters.cpu_s = 2

    async def story(node):
        async with node.agent() as supervisor:
            await supervisor.assign(1, [assignment(f"web-{number}") for number in range(40)])
            recorder = contribution.ContributionRecorder(
                tmp_path, replicas=supervisor, runtime=counters, clock=node.clock, fabric="home", priority=str
            )
            task = asyncio.ensure_future(recorder.run())
            await asyncio.sleep(130)
            await cancel_all([task])

    tell(tmp_path, story)
    assert counters.readings <= 130
    assert [each.cpu_ms for each in contribution.read(tmp_path).namespaces.values()] == [80_000]


def test_the_first_format_is_read(tmp_path, capsys):
    (tmp_path / contribution.FILE).write_bytes(GOLDEN.read_bytes())
    assert owner_cli.main(["status", f"--data-dir={tmp_path}"]) == 0
    shown = capsys.readouterr().out
    assert "at least 2.0 h of CPU time and 12 completed jobs" in shown
    assert "The agent last saw these replicas" in shown
    assert owner_cli.main(["status", "-o", "json", f"--data-dir={tmp_path}"]) == 0
    assert json.loads(capsys.readouterr().out)["replicas"][0]["namespace"] == "lab"


def test_a_damaged_file_is_reported(tmp_path, capsys):
    (tmp_path / contribution.FILE).write_text("{")
    assert owner_cli.main(["status", f"--data-dir={tmp_path}"]) == 1
    assert "is damaged" in capsys.readouterr().err
