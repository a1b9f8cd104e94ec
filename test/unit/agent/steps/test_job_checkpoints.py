"""When a node saves a step's checkpoint, and what it may reach on a coordinator."""

import asyncio
from types import SimpleNamespace

import pytest

from cloudless.agent.runtime.step_variables import CHECKPOINT
from cloudless.agent.runtime_api import StepDirectory
from cloudless.agent.state.status import StatusReports
from cloudless.agent.steps import shared_files
from cloudless.agent.steps.reporter import StepReporter
from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.batch.core.artifacts import NO_ROOM, step_group
from cloudless.coordinator.workflows.artifacts import api
from cloudless.coordinator.workflows.jobs.results import StepResult, event_of
from cloudless.core.model import Assignment, Replica, ReplicaPhase, ReplicaStatus
from cloudless.core.spec import Container, StepAttempt, WorkloadSpec
from cloudless.errors import FailedPrecondition, PermissionDenied
from cloudless.testing.waiting import eventually

SPEC = WorkloadSpec(containers=(Container(name="main"),), step=StepAttempt(1, 2, 2, "key"))
OWN, OTHER = step_group(1, 2, "key"), step_group(1, 3, "other")


class Node:
    """The runtime, the supervisor and the coordinator around a step's replica."""

    def __init__(self, directory):
        self.directory, self.reports, self.frozen, self.calls = (
            directory,
            StatusReports(),
            False,
            [],
        )
        self.answer = None
        self.reporter = StepReporter(self, call=self.call, call_artifacts=self.call, secret_of=None, gateway=None)

    def assignment(self, replica_id):
        return Assignment("r", spec=SPEC)

    def is_frozen(self, replica_id):
        return self.frozen

    async def step_directory(self, sandbox):
        return StepDirectory(self.directory, "/")

    async def call(self, method, request):
        self.calls.append(method)
        if self.answer is not None:
            return await self.answer(method, request)
        return pb.UseReplicaArtifactResponse()

    def write(self):
        (self.directory / CHECKPOINT).mkdir()
        (self.directory / CHECKPOINT / "n").write_text("1")


@pytest.fixture
async def node(tmp_path):
    made = Node(tmp_path)
    running = asyncio.create_task(made.reporter.run(made))
    yield made
    running.cancel()
    await asyncio.gather(running, return_exceptions=True)


async def test_a_pause_saves_the_checkpoint_at_once(node):
    node.write()
    node.frozen = True
    node.reports.put("r", ReplicaStatus(phase=ReplicaPhase.RUNNING))
    await eventually(lambda: node.calls == ["UseReplicaArtifact", "SaveStepCheckpoint"])


async def test_an_empty_checkpoint_causes_no_call(node):
    (node.directory / CHECKPOINT).mkdir()
    node.reports.put("r", ReplicaStatus(phase=ReplicaPhase.FAILED))
    await eventually(lambda: "ReportStepResult" in node.calls)
    assert node.calls == ["ReportStepResult"]


@pytest.mark.parametrize("cause", ["the disk is full", "it wrote more than"])
async def test_a_failed_attempt_says_that_its_checkpoint_was_not_stored(node, monkeypatch, cause):
    async def call(method, request):
        if method == "UseReplicaArtifact" and cause == "the disk is full":
            raise FailedPrecondition(cause, reason=NO_ROOM)
        results.extend([request] if method == "ReportStepResult" else [])
        return pb.UseReplicaArtifactResponse()

    results = []
    if cause != "the disk is full":
        monkeypatch.setattr(shared_files, "RESULT_FILES_MAX", 0)
    node.write()
    node.answer = call
    node.reports.put("r", ReplicaStatus(phase=ReplicaPhase.FAILED, reason="Error"))
    await eventually(lambda: results)
    failure = event_of(Replica("r", "job"), SPEC.step, from_proto(results[0], StepResult)).failure
    assert failure.code == "JobFailed"
    assert failure.message.startswith(f"the job failed; its checkpoint was not stored: {cause}")


@pytest.mark.parametrize(("group", "name"), [(OWN, f"{OTHER}/a"), (OWN, "run-1/a"), ("", f"{OWN}/a")])
@pytest.mark.parametrize("operation", ["get", "put", "delete"])
async def test_a_replica_reaches_no_checkpoint_of_another_step(group, name, operation):
    async def reach(replica_id):
        return "scope", group  # an empty group is that of a batch's replica

    request = pb.UseReplicaArtifactRequest(
        **{operation: {"names": [name]} if operation == "delete" else {"name": name}}
    )
    with pytest.raises(PermissionDenied, match="only the checkpoints of steps that it runs"):
        await api.Artifacts.UseReplicaArtifact(SimpleNamespace(_reach=reach), request, None)
