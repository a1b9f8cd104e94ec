"""A write whose response was lost succeeds when retried under its request id, even if its object was since deleted. An
update never recreates a deleted object."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc.aio
import pytest

from cloudless.api.v1 import (
    control_pb2,
    control_pb2_grpc,
    discovery_pb2,
    discovery_pb2_grpc,
    policy_pb2,
    policy_pb2_grpc,
    spec_pb2,
    types_pb2,
)
from cloudless.coordinator.core.commands import PutWorkload
from cloudless.coordinator.raft.proposals import outcome_unknown
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator

ONCE = (("cloudless-request-id", "once"),)


@pytest.fixture
async def c(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path) as running:
        yield running


@pytest.fixture
async def channel(c: RunningCoordinator) -> AsyncIterator[grpc.aio.Channel]:
    async with c.channel() as opened:
        yield opened


def _web(request: Any, *, image: str = "web:1") -> Any:
    request.metadata.name = "web"
    request.spec.replicas = 1
    request.spec.containers.add(name="main", image=image)
    return request


CHANGES = {
    "CreateWorkload": _web(control_pb2.CreateWorkloadRequest()),
    "UpdateWorkload": _web(control_pb2.UpdateWorkloadRequest(), image="web:2"),
    "ScaleWorkload": control_pb2.ScaleWorkloadRequest(name="web", replicas=3),
    "RestartWorkload": control_pb2.RestartWorkloadRequest(name="web"),
}


@pytest.mark.parametrize("method", CHANGES)
async def test_a_repeated_change_of_a_workload_that_is_gone(channel: grpc.aio.Channel, method: str) -> None:
    workloads = control_pb2_grpc.WorkloadServiceStub(channel)
    if method != "CreateWorkload":
        await workloads.CreateWorkload(CHANGES["CreateWorkload"])
    first = (await getattr(workloads, method)(CHANGES[method], metadata=ONCE)).workload
    await workloads.DeleteWorkload(control_pb2.DeleteWorkloadRequest(name="web"))
    again = (await getattr(workloads, method)(CHANGES[method], metadata=ONCE)).workload
    assert (again.metadata.name, again.revision) == ("web", first.revision)
    assert again.deleting, "it is gone"
    missing = await failure_of(workloads.GetWorkload(control_pb2.GetWorkloadRequest(name="web")))
    assert missing.code == "not_found", "the repeat changed nothing"


async def test_retried_undo_and_run_of_a_deleted_workload(channel: grpc.aio.Channel) -> None:
    workloads = control_pb2_grpc.WorkloadServiceStub(channel)
    await workloads.CreateWorkload(CHANGES["CreateWorkload"])
    pause = control_pb2.ControlRolloutRequest(name="web", action=types_pb2.ROLLOUT_ACTION_PAUSE)
    job = _web(control_pb2.CreateWorkloadRequest())
    job.metadata.name, job.spec.replicas = "job", 0
    job.spec.type, job.spec.schedule.cron = spec_pb2.WORKLOAD_TYPE_CRON, "0 0 1 1 *"
    await workloads.CreateWorkload(job)
    run = control_pb2.StartRunRequest(name="job")
    twice = (("cloudless-request-id", "run"),)
    await workloads.ControlRollout(pause, metadata=ONCE)
    first = await workloads.StartRun(run, metadata=twice)
    for name in ("web", "job"):
        await workloads.DeleteWorkload(control_pb2.DeleteWorkloadRequest(name=name))
    assert (await workloads.ControlRollout(pause, metadata=ONCE)).workload.deleting
    assert (await workloads.StartRun(run, metadata=twice)).run.number == first.run.number


async def test_retried_deletion_succeeds(c: RunningCoordinator, channel: grpc.aio.Channel) -> None:
    """cloudlessctl retries like this if the coordinator applied the deletion but failed before it responded."""
    services = discovery_pb2_grpc.DiscoveryServiceStub(channel)
    policies = policy_pb2_grpc.PolicyServiceStub(channel)
    nodes = control_pb2_grpc.NodeServiceStub(channel)
    service = discovery_pb2.PutServiceRequest()
    service.metadata.name = "web"
    service.spec.selector["app"] = "web"
    service.spec.ports.add(name="http", port=80)
    await services.PutService(service)
    policy = policy_pb2.PutPolicyRequest()
    policy.metadata.name = "team"
    policy.spec.rules.add(name="one", effect=policy_pb2.POLICY_EFFECT_DENY).privileged.SetInParent()
    await policies.PutPolicy(policy)
    await c.node("pi-1")
    for number, (delete, request) in enumerate(
        (
            (services.DeleteService, discovery_pb2.DeleteServiceRequest(name="web")),
            (policies.DeletePolicy, policy_pb2.DeletePolicyRequest(name="team")),
            (nodes.RemoveNode, control_pb2.RemoveNodeRequest(id="pi-1")),
        )
    ):
        metadata = (("cloudless-request-id", f"delete-{number}"),)
        await delete(request, metadata=metadata)
        await delete(request, metadata=metadata)
        assert (await failure_of(delete(request))).code == "not_found"


async def test_create_with_a_host_port_conflict_reports_the_conflict(channel: grpc.aio.Channel) -> None:
    service = discovery_pb2.PutServiceRequest()
    service.metadata.name = "door"
    service.spec.selector["app"] = "web"
    service.spec.ports.add(name="http", port=80, node_port=8080)
    await discovery_pb2_grpc.DiscoveryServiceStub(channel).PutService(service)
    create = _web(control_pb2.CreateWorkloadRequest())
    create.spec.containers[0].ports.add(name="http", container_port=80, host_port=8080)
    error = await failure_of(control_pb2_grpc.WorkloadServiceStub(channel).CreateWorkload(create))
    assert (error.code, error.reason) == ("conflict", "HostPortInUse")


async def test_a_refused_update_stays_refused(channel: grpc.aio.Channel) -> None:
    """The first attempt may still be in flight when the second one gets "not found"."""
    workloads = control_pb2_grpc.WorkloadServiceStub(channel)
    for _ in range(2):
        error = await failure_of(workloads.UpdateWorkload(CHANGES["UpdateWorkload"], metadata=ONCE))
        assert (error.code, error.reason) == ("not_found", "WorkloadNotFound")
        await workloads.ApplyWorkloads(
            control_pb2.ApplyWorkloadsRequest(workloads=[_web(control_pb2.WorkloadManifest())])
        )


async def test_update_racing_a_deletion_does_not_recreate_the_workload(channel: grpc.aio.Channel) -> None:
    workloads = control_pb2_grpc.WorkloadServiceStub(channel)
    for _ in range(10):
        await workloads.CreateWorkload(CHANGES["CreateWorkload"])
        await asyncio.gather(
            workloads.DeleteWorkload(control_pb2.DeleteWorkloadRequest(name="web")),
            workloads.UpdateWorkload(CHANGES["UpdateWorkload"]),
            return_exceptions=True,
        )
        missing = await failure_of(workloads.GetWorkload(control_pb2.GetWorkloadRequest(name="web")))
        assert missing.code == "not_found"


async def test_concurrent_updates_all_apply(channel: grpc.aio.Channel) -> None:
    workloads = control_pb2_grpc.WorkloadServiceStub(channel)
    await workloads.CreateWorkload(CHANGES["CreateWorkload"])
    updates = [_web(control_pb2.UpdateWorkloadRequest(), image=f"web:{number}") for number in range(2, 10)]
    await asyncio.gather(*(workloads.UpdateWorkload(update) for update in updates))
    found = await workloads.GetWorkload(control_pb2.GetWorkloadRequest(name="web"))
    assert found.workload.generation == 9


async def test_batch_with_unknown_outcome_is_retried_as_a_whole(
    c: RunningCoordinator, channel: grpc.aio.Channel, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A per-workload "unknown" result would be final, so the client could not retry it with the same id."""
    workloads = control_pb2_grpc.WorkloadServiceStub(channel)
    batch = control_pb2.ApplyWorkloadsRequest()
    for name in ("one", "two", "three"):
        _web(batch.workloads.add()).metadata.name = name
    propose = c.store.propose

    async def lose_one(command: Any, **options: Any) -> Any:
        done = await propose(command, **options)
        if isinstance(command, PutWorkload) and command.metadata.name == "two":
            raise outcome_unknown("the leader changed")
        return done

    with monkeypatch.context() as patched:
        patched.setattr(c.store, "propose", lose_one)
        lost = await failure_of(workloads.ApplyWorkloads(batch, metadata=ONCE))
    assert (lost.code, lost.reason) == ("unavailable", "OutcomeUnknown")
    answer = await workloads.ApplyWorkloads(batch, metadata=ONCE)
    assert [outcome.changed for outcome in answer.outcomes] == ["created"] * 3
