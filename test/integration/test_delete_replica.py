"""`DeleteReplica` and `cloudlessctl delete replica` against a real coordinator."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from structlog.testing import capture_logs

from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.coordinator.core.commands import ReportedReplica, ReportNode, ReportReplicas
from cloudless.core.model import NodeState, Replica, ReplicaPhase, ReplicaStatus, Role
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator
from cloudless.testing.ctl import here
from cloudless.testing.fakes.fabric_model import device
from cloudless.testing.waiting import eventually

JOB = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: batch}
spec: {type: job, completion: {completions: 2, parallelism: 2}, containers: [{name: main, image: "batch:1"}]}
"""


@pytest.fixture
async def c(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path) as running:
        yield running


async def ctl(c: RunningCoordinator, *words: str) -> tuple[int, str, str]:
    with capture_logs():  # the coordinator logs to the same stdout
        done = await asyncio.to_thread(here, SimpleNamespace(context_file=c.admin_context), *words, check=False)
    return done.returncode, done.stdout, done.stderr


async def propose(c: RunningCoordinator, command: Any) -> None:
    await c.store.propose(command, actor="node/n1", request_id=f"test-{c.store.snapshot.index}")


async def add_node(c: RunningCoordinator) -> None:
    await c.node("n1")
    await propose(c, ReportNode("n1", NodeState.READY, device=device()))


async def report(c: RunningCoordinator, replica: Replica, *phases: ReplicaPhase) -> None:
    for phase in phases:
        await propose(c, ReportReplicas("n1", (ReportedReplica(replica.id, ReplicaStatus(phase=phase)),)))
    assert c.state.replicas[replica.id].status.phase is phases[-1]


async def active(c: RunningCoordinator, count: int, *, node: str = "n1") -> list[Replica]:
    def found() -> list[Replica] | None:
        replicas = [r for r in c.state.replicas.values() if not r.stopping and r.node_id == node]
        return replicas if len(replicas) == count else None

    return await eventually(found, what=f"{count} replicas")


async def test_a_replica_stops_gracefully_and_is_replaced(c: RunningCoordinator) -> None:
    await add_node(c)
    await c.put_workload("web", replicas=2)
    deleted, kept = await active(c, 2)
    await report(c, deleted, ReplicaPhase.RUNNING, ReplicaPhase.READY)

    for _ in range(2):
        assert await ctl(c, "delete", "pod", deleted.id) == (0, f"replica/{deleted.id} deleted\n", "")
    stopping = c.state.replicas[deleted.id]
    assert (stopping.stopping, stopping.stop_reason) == (True, "Deleted"), "it is listed until its node has stopped it"

    await propose(c, ReportReplicas("n1", (ReportedReplica(deleted.id, gone=True),)))
    now = {replica.id for replica in await active(c, 2)}
    assert kept.id in now
    assert deleted.id not in c.state.replicas
    assert (await ctl(c, "delete", "replica", deleted.id))[0] == 3
    assert await ctl(c, "delete", "replica", deleted.id, "--ignore-not-found") == (0, "", "")


async def test_a_pending_replica_is_replaced(c: RunningCoordinator) -> None:
    await c.put_workload("web")
    (pending,) = await active(c, 1, node="")
    assert await ctl(c, "delete", f"replica/{pending.id}", "--wait") == (0, f"replica/{pending.id} deleted\n", "")
    (replacement,) = await active(c, 1, node="")
    assert replacement.id != pending.id


async def test_wait_times_out_while_the_replica_is_stopping(c: RunningCoordinator) -> None:
    await add_node(c)
    await c.put_workload("web")
    (replica,) = await active(c, 1)
    code, _, errors = await ctl(c, "delete", "replica", replica.id, "--wait", "--timeout", "200ms")
    assert code != 0
    assert f"replica/{replica.id} is still stopping" in errors


async def test_deleting_needs_the_operator_role_and_the_full_id(c: RunningCoordinator) -> None:
    await c.put_workload("web")
    (replica,) = await active(c, 1, node="")
    for name, binding, namespace, id, code in (
        ("viewer", (Role.VIEWER, "default"), "default", replica.id, "permission_denied"),
        ("outsider", (Role.OPERATOR, "shop"), "default", replica.id, "permission_denied"),
        ("elsewhere", (Role.OPERATOR, "shop"), "shop", replica.id, "not_found"),
        ("prefix", (Role.OPERATOR, "default"), "default", replica.id[:-1], "not_found"),
    ):
        async with c.channel(await c.user(name, binding)) as channel:
            stub: Any = control_pb2_grpc.WorkloadServiceStub(channel)
            request = control_pb2.DeleteReplicaRequest(namespace=namespace, id=id)
            assert (await failure_of(stub.DeleteReplica(request))).code == code, name
    assert list(c.state.replicas) == [replica.id]


async def test_a_result_is_kept_until_its_run_has_finished(c: RunningCoordinator, tmp_path: Path) -> None:
    await add_node(c)
    (tmp_path / "job.yaml").write_text(JOB)
    assert (await ctl(c, "apply", "-f", str(tmp_path / "job.yaml")))[0] == 0
    first, second = await active(c, 2)
    await report(c, first, ReplicaPhase.RUNNING, ReplicaPhase.SUCCEEDED)
    code, _, errors = await ctl(c, "delete", "replica", first.id)
    assert code != 0
    assert "counts toward run 1" in errors
    assert not c.state.replicas[first.id].stopping

    await report(c, second, ReplicaPhase.RUNNING, ReplicaPhase.SUCCEEDED)
    await eventually(lambda: c.state.workloads["default", "batch"].runs[0].finished_at_ms, what="the end of the run")
    assert (await ctl(c, "delete", "replica", first.id))[0] == 0
    assert c.state.workloads["default", "batch"].runs[0].succeeded == 2
