"""Which replica continues with the files that an earlier one wrote, and which services stay finished."""

from __future__ import annotations

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.workloads.core import kept_files
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.core import spec as s
from cloudless.core.model import ContainerStatus, NodeState, OwnerTerms, Replica, ReplicaPhase, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, device, service

NOTES = s.Metadata("notes", NAMESPACE, {COMPOSE_SERVICE: "notes"})
STOP, START = (kind(NAMESPACE, ("notes",), "user") for kind in (c.StopWorkloads, c.StartWorkloads))
HOUR_MS = 3_600_000


class Home(Fabric):
    """The Compose service `notes` runs on node `a`, and the empty node `b` has joined since."""

    def __init__(self, spec: s.WorkloadSpec | None = None, *, writes: bool = True) -> None:
        super().__init__()
        self.writes = writes
        self.apply(c.AnnounceCoordinator("c1", "1", SCHEMA), actor="coordinator/c1")
        self.join("a")
        self.do(c.PutWorkload(NOTES, spec or service()))
        self.join("b", info=device(cpu_millis=64_000))

    def _report(self, replica: Replica) -> c.ReportedReplica | None:
        if (report := super()._report(replica)) is None:
            return None
        containers = (ContainerStatus("main", "running", started_at_ms=1, wrote_files=self.writes),)
        return replace(report, status=replace(report.status, containers=containers))

    def do(self, *commands: c.Command) -> None:
        for command in commands:
            assert self.apply(command).result.accepted
            self.advance(1_000)
            self.advance(1_000)

    def owner(self, *, pauses: bool) -> None:
        info = replace(device(), owner=OwnerTerms(accepting=not pauses, evicting=pauses))
        self.do(c.ReportNode("a", NodeState.READY, "connected", info))

    def files(self) -> set[tuple[str, str]]:
        """The node and the files of each replica that is assigned."""
        return {(node, each.files_id) for node in self.state.nodes for each in assignments_for(self.state, node)}

    def kept(self) -> set[tuple[str, str]]:
        return {(node, name) for node in self.state.nodes for name in kept_files.kept_on(self.state, node)}


@pytest.mark.parametrize("replicas", [1, 3])
def test_each_replica_has_its_files_again_after_a_stop_and_a_restart(replicas: int) -> None:
    fabric = Home(service(replicas=replicas))
    first = fabric.files()
    fabric.do(STOP)
    fabric.advance(HOUR_MS)
    assert (len(first), fabric.files(), fabric.kept()) == (replicas, set(), first)
    for command in (START, replace(START, restart=True)):
        fabric.do(command)
        assert (fabric.files(), fabric.kept(), len(fabric.ready("notes"))) == (first, set(), replicas)


def test_a_service_that_wrote_files_waits_for_the_end_of_the_owners_pause() -> None:
    fabric = Home()
    first = fabric.files()
    fabric.owner(pauses=True)
    fabric.advance(HOUR_MS)
    (waiting,) = fabric.replicas("notes")
    assert (fabric.kept(), waiting.node_id) == (first, "")
    fabric.owner(pauses=False)
    assert fabric.files() == first


def test_a_service_that_wrote_nothing_moves_when_the_owner_pauses() -> None:
    fabric = Home(writes=False)
    fabric.owner(pauses=True)
    assert (fabric.places("notes"), fabric.kept()) == (["b"], set())


@pytest.mark.parametrize(
    "change",
    [
        c.PutWorkload(NOTES, service(image="web:2")),
        c.RestartWorkload(NAMESPACE, "notes"),
        c.UpdateNode("a", cordoned=True, draining=True),
    ],
)
def test_new_containers_start_without_the_files(change: c.Command) -> None:
    fabric = Home()
    first = fabric.files()
    fabric.do(change)
    fabric.advance(HOUR_MS)
    assert (len(fabric.ready("notes")), fabric.files() & first, fabric.kept()) == (1, set(), set())


def test_the_files_of_a_stopped_service_end_with_it() -> None:
    fabric = Home()
    fabric.do(STOP, c.DeleteWorkload(NAMESPACE, "notes"))
    assert (fabric.kept(), dict(fabric.state.workloads)) == (set(), {})


def test_a_pause_keeps_the_replica_and_ends_with_it() -> None:
    fabric, pause = Home(), c.PauseWorkloads(NAMESPACE, ("notes",))
    for command, is_paused in ((pause, True), (replace(pause, resume=True), False), (pause, True)):
        fabric.do(command)
        assert [each.paused for each in assignments_for(fabric.state, "a")] == [is_paused]
    fabric.do(STOP, START)
    assert [each.paused for each in assignments_for(fabric.state, "a")] == [False]


@pytest.mark.parametrize("phase", [ReplicaPhase.SUCCEEDED, ReplicaPhase.FAILED])
def test_a_finished_service_runs_again_only_on_request_after_its_node_is_removed(phase: ReplicaPhase) -> None:
    fabric = Home(replace(service(), restart_policy=s.RestartPolicy(s.RestartPolicyKind.NEVER, keep_finished=True)))
    (first,) = fabric.replicas("notes")
    fabric.do(c.ReportReplicas("a", (c.ReportedReplica(first.id, ReplicaStatus(phase)),)))
    fabric.do(c.RemoveNode("a", force=True))
    fabric.advance(HOUR_MS)
    assert [(each.id, each.status.phase) for each in fabric.replicas("notes")] == [(first.id, phase)]
    assert fabric.files() == set()
    fabric.do(replace(START, rerun=True))
    assert (fabric.places("notes"), len(fabric.replicas("notes"))) == (["b"], 1)
