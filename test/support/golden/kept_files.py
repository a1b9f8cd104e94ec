"""The golden log of files that outlast their replica, of paused workloads, and of a finished service's removed node."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import commands as c
from cloudless.core import model as m
from cloudless.core import spec as s
from cloudless.core.syntax.labels import COMPOSE_SERVICE


def commands() -> Iterator[tuple[str, c.Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    admin, node, loop = "user/admin", "node/a", "system/reconciler"

    def placed(replica_id: str) -> c.ApplyPlan:
        replica = c.PlannedReplica(replica_id, 1, m.PlacementDecision("a"))
        return c.ApplyPlan("shop", "notes", 10**6, replicas=(replica,))

    def report(replica_id: str, phase: m.ReplicaPhase, *, gone: bool = False) -> c.ReportReplicas:
        main = m.ContainerStatus("main", "exited", started_at_ms=1, wrote_files=True, has_image_volumes=True)
        status = m.ReplicaStatus(phase, containers=(main,))
        return c.ReportReplicas("a", (c.ReportedReplica(replica_id, status, gone=gone),))

    yield "coordinator/c1", c.AnnounceCoordinator("c1", "0.5.0", 20)
    yield admin, c.CreateToken(m.JoinToken("a", "*", max_uses=1, expires_at_ms=2**60))
    yield node, c.EnrollNode("a", "a", "key")
    device = m.DeviceInfo(capacity=s.ResourceAmounts(1000, 2**30), spec_schema=20)
    yield node, c.ReportNode("a", m.NodeState.READY, "connected", device)
    once = s.RestartPolicy(s.RestartPolicyKind.NEVER, keep_finished=True)
    spec = s.WorkloadSpec(replicas=1, containers=(s.Container("main", "notes:1"),), restart_policy=once)
    yield admin, c.PutWorkload(s.Metadata("notes", "shop", {COMPOSE_SERVICE: "notes"}), spec)
    yield loop, placed("notes-aaaaa")
    yield node, report("notes-aaaaa", m.ReplicaPhase.READY)
    yield admin, c.PauseWorkloads("shop", ("notes",))
    yield admin, c.PauseWorkloads("shop", ("notes",), resume=True)
    yield loop, c.ApplyPlan("shop", "notes", 10**6, stops=(c.PlannedStop("notes-aaaaa", "Stopped"),))
    yield node, report("notes-aaaaa", m.ReplicaPhase.SUCCEEDED, gone=True)
    yield loop, placed("notes-bbbbb")
    yield node, report("notes-bbbbb", m.ReplicaPhase.SUCCEEDED)
    yield admin, c.RemoveNode("a")

    yield admin, c.CreateToken(m.JoinToken("again", "*", max_uses=1, expires_at_ms=2**60))
    yield node, c.EnrollNode("again", "a", "another key")
    yield node, c.ReportNode("a", m.NodeState.READY, "connected", device)
    numbered = s.WorkloadSpec(replicas=2, containers=spec.containers, ordinals=s.Ordinals(parallel=True))
    yield admin, c.PutWorkload(s.Metadata("db", "shop", {COMPOSE_SERVICE: "db"}), numbered)
    second = c.PlannedReplica("db-1-aaaaa", 1, m.PlacementDecision("a"), ordinal=1)
    yield loop, c.ApplyPlan("shop", "db", 10**6, replicas=(second,))
    yield loop, c.ApplyPlan("shop", "db", 10**6, stops=(c.PlannedStop(second.replica_id, "Stopped"),))
    yield node, report(second.replica_id, m.ReplicaPhase.SUCCEEDED, gone=True)
