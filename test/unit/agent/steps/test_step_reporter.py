"""A node stores nothing over the results of an attempt that has replaced its own."""

from __future__ import annotations

import asyncio

import pytest

from cloudless.agent.runtime.step_variables import FILES, INPUT
from cloudless.agent.runtime_api import StepDirectory
from cloudless.agent.state.status import StatusReports
from cloudless.agent.steps.reporter import StepReporter
from cloudless.agent.steps.transfers import Transfers
from cloudless.api.v1 import step_job_pb2
from cloudless.core.model import Assignment, ReplicaPhase, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.core.spec import Container, EnvVar, StepAttempt, WorkloadSpec
from cloudless.errors import FailedPrecondition
from cloudless.testing.waiting import eventually
from cloudless.workflow import step_jobs

SPEC = WorkloadSpec(containers=(Container(name="main"),), step=StepAttempt(1, 2, 1, bucket="results", prefix="w/"))


class Node:
    """The runtime, the supervisor and the coordinator around a replica that has written one file."""

    def __init__(self, directory):
        self.directory, self.reports, self.assigned = directory, StatusReports(), Assignment("r", spec=SPEC)
        self.ended, self.calls, self.uploads = False, [], []
        self.reporter = StepReporter(
            self, call=self.call, call_artifacts=self.call, secret_of=self.text, gateway=self.text
        )
        (directory / FILES).mkdir()
        (directory / FILES / "out.csv").write_text("1")

    def assignment(self, replica_id):
        return self.assigned

    def log_path(self, replica_id, container):
        return self.directory / f"{container}.log"

    async def step_directory(self, sandbox):
        return StepDirectory(self.directory, "/")

    async def text(self, *_):
        return "http://gateway.invalid"

    async def call(self, method, request):
        self.calls.append(method)
        if method == "GetStepInput" and self.ended:
            raise FailedPrecondition("the attempt has ended", reason="AttemptEnded")
        return step_job_pb2.GetStepInputResponse()

    async def upload(self, verb, location, order, *objects):
        self.uploads.append(asyncio.current_task())
        if not objects:
            await asyncio.Event().wait()


@pytest.fixture
async def node(tmp_path, monkeypatch):
    made = Node(tmp_path)
    monkeypatch.setattr(Transfers, "do", made.upload)
    running = asyncio.create_task(made.reporter.run(made))
    yield made
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


async def test_a_program_that_started_early_gets_its_input_when_its_attempt_begins(node, monkeypatch):
    main = Container(name="main", env=(EnvVar(step_jobs.EARLY_VARIABLE, "true"),))
    node.assigned = Assignment("r", spec=replace(SPEC, containers=(main,)))
    seen = []

    async def input_of(replica_id):
        seen.append((node.directory / INPUT).exists())
        if len(seen) < 3:
            raise FailedPrecondition("not yet", reason=step_jobs.NOT_BEGUN)
        return '{"rows": 1}'

    monkeypatch.setattr(node.reporter, "input_of", input_of)
    node.is_frozen = lambda _: False
    node.reports.put("r", ReplicaStatus(phase=ReplicaPhase.RUNNING))
    await eventually((node.directory / INPUT).exists)
    assert (seen, (node.directory / INPUT).read_text()) == ([False] * 3, '{"rows": 1}')


async def test_a_program_that_ends_before_its_input_has_not_done_its_step(node, monkeypatch):
    main = Container(name="main", env=(EnvVar(step_jobs.EARLY_VARIABLE, "true"),))
    node.assigned, sent = Assignment("r", spec=replace(SPEC, containers=(main,))), []
    monkeypatch.setattr(node.reporter, "call", lambda method, request: asyncio.sleep(0, sent.append(request)))
    node.reports.put("r", ReplicaStatus(phase=ReplicaPhase.SUCCEEDED))
    await eventually(lambda: sent)
    assert sent[0].problem == "InputNotRead"


async def test_the_files_of_an_attempt_that_was_given_up_are_not_stored(node):
    node.ended = True
    node.reports.put("r", ReplicaStatus(phase=ReplicaPhase.SUCCEEDED))
    await eventually(lambda: node.uploads or "ReportStepResult" in node.calls)
    assert not node.uploads


async def test_an_upload_ends_when_its_replica_is_stopped(node):
    node.reports.put("r", ReplicaStatus(phase=ReplicaPhase.SUCCEEDED))
    await eventually(lambda: node.uploads)
    node.assigned = replace(node.assigned, stopping=True)
    node.reports.put("r", ReplicaStatus(phase=ReplicaPhase.STOPPING))
    for _ in range(100):
        await asyncio.sleep(0)
    assert node.uploads[0].cancelled()


async def test_a_repeated_removal_does_not_replace_the_saved_log_with_nothing(node):
    node.log_path("r", "main").write_text("done\n")
    await node.reporter.removing(node.assigned)
    node.log_path("r", "main").unlink()
    await node.reporter.removing(node.assigned)
    assert node.calls == ["SaveStepLogs"]
