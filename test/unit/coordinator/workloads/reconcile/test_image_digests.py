"""Every replica of a generation runs one digest of a tag, with nodes that follow their assignments."""

from __future__ import annotations

from cloudless.coordinator.apps.core.history import AddAppRevision
from cloudless.coordinator.apps.definitions.state import PutApp, RecordPulledImages
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.workloads.core.assignments import assignments_for, nodes_to_notify
from cloudless.coordinator.workloads.core.image_digests import digests_of
from cloudless.core.model import ContainerStatus, Replica, ReplicaPhase, ReplicaStatus, RolloutAction
from cloudless.core.replacing import replace
from cloudless.core.rules.defaults import spec_of
from cloudless.core.spec import Container, ImagePullPolicy, Metadata, Schedule, WorkloadSpec, WorkloadType
from cloudless.core.syntax.labels import APP
from cloudless.resources.app.model import App, AppMember, AppRevision
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.volume_fabric import VolumeFabric

ONE, TWO, THREE = (f"sha256:{digit * 64}" for digit in "123")


class Nodes(VolumeFabric):
    """`tags` has the digest that each node resolves the tag to; empty: its image is imported."""

    def __init__(self, **tags: str) -> None:
        super().__init__(*tags)
        self.tags = tags
        self.apply(c.AnnounceCoordinator("c1", "1", SCHEMA), actor="coordinator/c1")

    def _report(self, replica: Replica) -> c.ReportedReplica | None:
        if replica.stopping or replica.status.phase is not ReplicaPhase.STARTING:
            return super()._report(replica)
        (assigned,) = (each for each in assignments_for(self.state, replica.node_id) if each.replica_id == replica.id)
        own = self.tags[replica.node_id]
        return running(replica, own and assigned.image_digests.get("web", own), started_at_ms=self.now_ms)

    def do(self, command: c.Command) -> str:
        result = self.apply(command).result
        assert result.accepted, result
        self.settle()
        self.advance(60_000)
        return result.changed

    def runs(self, name: str = "web") -> list[str]:
        return sorted(each.status.containers[0].tag_digest for each in self.ready(name))

    def ids(self) -> set[str]:
        return {each.id for each in self.replicas("web")}

    @property
    def app(self) -> App:
        return self.state.table(App)[NAMESPACE, "shop"]


def running(replica: Replica, digest: str, *, started_at_ms: int) -> c.ReportedReplica:
    container = ContainerStatus("main", "running", started_at_ms=started_at_ms, tag_digest=digest)
    return c.ReportedReplica(replica.id, ReplicaStatus(ReplicaPhase.READY, containers=(container,)))


def put(replicas: int = 1, *, name: str = "web", digest: str = "", app: str = "", **container: object) -> c.PutWorkload:
    spec = spec_of(WorkloadSpec(replicas=replicas, containers=(Container("main", "web", **container),)))
    metadata = Metadata(name, NAMESPACE, {APP: app} if app else {})
    return c.PutWorkload(metadata, spec, image_digests={"web": digest} if digest else {})


def test_a_moved_tag_changes_only_with_a_restart_and_an_undo_returns():
    nodes = Nodes(a=ONE, b=ONE)
    nodes.do(put())
    nodes.tags = {"a": TWO, "b": TWO}
    nodes.do(put(3))
    assert nodes.runs() == [ONE] * 3
    nodes.do(c.RestartWorkload(NAMESPACE, "web"))
    assert nodes.runs() == [TWO] * 3
    nodes.do(c.ControlRollout(NAMESPACE, "web", RolloutAction.UNDO))
    assert nodes.runs() == [ONE] * 3


def test_nodes_that_resolve_a_tag_differently_end_on_one_digest():
    nodes = Nodes(a=ONE, b=TWO)
    nodes.apply(put(2))
    nodes.reconcile_dirty()
    nodes.agents_step()
    first = nodes.replicas("web")
    for replica in first:  # both start before either learns of the other
        nodes.apply(
            c.ReportReplicas(replica.node_id, (running(replica, nodes.tags[replica.node_id], started_at_ms=1),))
        )
    nodes.settle()
    assert {each.node_id for each in first} == {"a", "b"}
    assert nodes.runs() == [nodes.tags[first[0].node_id]] * 2
    assert [each.id in nodes.ids() for each in first] == [True, False]


def test_replicas_that_ran_before_an_upgrade_continue_although_they_differ():
    nodes = Nodes(a="", b="")
    nodes.do(put(2))
    before = nodes.ids()
    for replica, digest in zip(nodes.replicas("web"), (ONE, TWO), strict=True):
        started_at_ms = replica.status.containers[0].started_at_ms
        nodes.do(c.ReportReplicas(replica.node_id, (running(replica, digest, started_at_ms=started_at_ms),)))
    assert (nodes.ids(), nodes.runs()) == (before, [ONE, TWO])


def test_an_unknown_digest_is_recorded_and_another_one_starts_a_generation():
    nodes = Nodes(a="")
    nodes.do(put())
    before, ids = nodes.state, nodes.ids()
    applied = nodes.apply(put(digest=ONE))
    assert nodes_to_notify(before, nodes.state, applied.changes) == ("a",)
    assert (applied.result.changed, nodes.do(put()), nodes.ids()) == ("unchanged", "unchanged", ids)
    assert nodes.do(put(digest=TWO)) == "updated"
    history = nodes.state.workloads[NAMESPACE, "web"].history
    assert [each.image_digests for each in history] == [{"web": ONE}, {"web": TWO}]
    assert not nodes.ids() & ids


def test_cron_runs_bad_digests_and_the_policy_never_pin_nothing():
    nodes = Nodes(a=ONE)
    cron = replace(put(name="cron").spec, type=WorkloadType.CRON, schedule=Schedule(cron="* * * * *"))
    nodes.do(c.PutWorkload(Metadata("cron", NAMESPACE), spec_of(cron)))
    nodes.do(put(name="never", image_pull_policy=ImagePullPolicy.NEVER))
    nodes.tags = {"a": "sha256:../x"}
    nodes.do(put())
    assert [nodes.runs(name) for name in ("cron", "never")] == [[ONE], [ONE]]
    assert [digests_of(each) for each in nodes.state.workloads.values()] == [{}] * 3


def test_an_app_learns_a_digest_for_all_its_workloads_and_keeps_it_through_a_restart():
    nodes, members = Nodes(a=ONE), (AppMember("Workload", "web"), AppMember("Workload", "worker"))
    nodes.do(PutApp(Metadata("shop", NAMESPACE)))
    nodes.do(AddAppRevision(NAMESPACE, "shop", AppRevision(1, members=members)))
    nodes.do(put(0, name="worker", app="shop"))
    nodes.do(put(app="shop", image_pull_policy=ImagePullPolicy.IF_NOT_PRESENT))
    nodes.tags = {"a": TWO}
    nodes.do(c.ScaleWorkload(NAMESPACE, "worker", 1))
    nodes.do(c.RestartWorkload(NAMESPACE, "web"))
    assert (nodes.runs(), nodes.runs("worker"), nodes.app.current.images) == ([ONE], [ONE], {"web": ONE})


def test_a_pulled_image_is_forgotten_once_the_app_has_another_one():
    nodes = Nodes(a=ONE)
    nodes.do(PutApp(Metadata("shop", NAMESPACE)))
    nodes.do(AddAppRevision(NAMESPACE, "shop", AppRevision(1, images={"web": ONE})))
    nodes.do(RecordPulledImages(NAMESPACE, "shop", {"web": TWO}))
    nodes.do(AddAppRevision(NAMESPACE, "shop", AppRevision(2, images={"web": ONE})))
    assert nodes.app.pulled_images == {"web": TWO}
    nodes.do(AddAppRevision(NAMESPACE, "shop", AppRevision(3, images={"web": THREE})))
    assert nodes.app.pulled_images == {}
