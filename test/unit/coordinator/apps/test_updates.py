"""Updates of apps on a model of the fabric: each way in which one can end, and what it leaves of the data."""

from __future__ import annotations

import re

import pytest

from cloudless.api.v1 import app_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.access.policies.state import PutPolicy
from cloudless.coordinator.access.quotas.state import PutQuota
from cloudless.coordinator.access.secrets.state import DeleteSecret, PutSecret
from cloudless.coordinator.apps.core.history import AddAppRevision, judged_history, rollback_target
from cloudless.coordinator.apps.definitions.state import DeleteApp, PutApp
from cloudless.coordinator.apps.updates import advancing, starting, way_back
from cloudless.coordinator.apps.updates.draft import Draft
from cloudless.coordinator.apps.updates.plan import Answer, plan, question_of
from cloudless.coordinator.apps.updates.trial import Trial, is_overtaken, last_verdict
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.health.liveness import RETURN_MS_MIN
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.network.ingress.backends import Backends
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.coordinator.network.services.state import DeleteService, PutService
from cloudless.coordinator.volumes.snapshots.commands import DeleteVolumeSnapshot
from cloudless.coordinator.workloads.core.image_digests import digests_of, digests_of_replica
from cloudless.coordinator.workloads.core.reconcile.replica_groups import Deadlines
from cloudless.core import spec as s
from cloudless.core.model import ContainerStatus, Feature, NodeState, ReplicaPhase, ReplicaStatus
from cloudless.core.policy import PolicyEffect, PolicyRule, PolicySpec
from cloudless.core.replacing import replace
from cloudless.core.secret import SealedData, Secret, SecretEntry
from cloudless.core.service import ServicePort, ServiceSpec
from cloudless.core.syntax.labels import APP
from cloudless.ctl.resources.app.updates import next_steps
from cloudless.errors import FailedPrecondition
from cloudless.problems.model import Facts
from cloudless.problems.rules.updates import problems
from cloudless.resources.app.model import App, AppMember, AppRevision, AppSpec
from cloudless.resources.app.updates import SETTLE_MS, TIMEOUT_MS, AppUpdate, AppUpdatePolicy
from cloudless.resources.app.updates import AppUpdatePhase as Phase
from cloudless.resources.ingress.model import IngressRule, IngressSpec
from cloudless.resources.quota.model import QuotaSpec
from cloudless.resources.volume.model import VolumeSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE, refusal
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric
from cloudless.testing.fakes.volume_fabric import GIB, using
from cloudless.testing.sim.persistent.updates import undo

OLD, NEW, NEWER = ("sha256:" + digit * 64 for digit in "123")
KEY = (NAMESPACE, "shop")
HOUR_MS = 3_600_000


def mounting(*volumes, image="db:1", read_only=False):
    spec = using(*volumes, image=image)
    mounts = tuple(s.VolumeMount(name, f"/{name}", read_only) for name in volumes)
    return replace(spec, containers=(replace(spec.containers[0], volume_mounts=mounts),))


class Shop(SnapshotFabric):
    """`db` writes `rows` on n1, and `web` writes `files` on n2. The registry has a new image for `web`."""

    def __init__(self, *, volumes=True, **policy):
        self.registry, self.problems, self.leading_since_ms, self._update_due_ms = {"web:1": NEW}, {}, 0, None
        self.grace_ms, self.trial, self.unvisited = RETURN_MS_MIN, Trial(0, now_ms=0), lambda replica: False
        super().__init__("n1", "n2")
        self.apply(c.AnnounceCoordinator("c1", "1", SCHEMA), actor="coordinator/c1")
        self.configure(**policy)
        for name, volume, node in (("db", "rows", "n1"), ("web", "files", "n2")):
            self.declare(volume, VolumeSpec(GIB, node))
            self.write(volume, "old")
            self.add(name, mounting(*[volume] * volumes, image=f"{name}:1"))
        members = (AppMember("Workload", "db"), AppMember("Workload", "web"))
        self.do(AddAppRevision(*KEY, AppRevision(1, members=members, images={"db:1": OLD, "web:1": OLD})))

    def configure(self, **policy):
        self.do(PutApp(s.Metadata("shop", NAMESPACE), AppSpec(AppUpdatePolicy(**policy))))

    def add(self, name, spec):
        self.do(c.PutWorkload(s.Metadata(name, NAMESPACE, {APP: "shop"}), spec, image_digests={f"{name}:1": OLD}))

    @property
    def app(self):
        return self.state.table(App)[KEY]

    @property
    def last(self):
        return self.app.update.updates[-1]

    def draft(self):
        deadlines = Deadlines(self.now_ms, self.clock_stability)
        return Draft(self.state, self.app, index=self.index, deadlines=deadlines, return_grace_ms=self.grace_ms)

    def decide(self, function):
        draft = self.draft()
        function(draft, actor="user/test")
        self.do(draft.entry())

    def update(self):
        def begin(draft, actor):
            starting.record_check(draft, starting.Found(self.registry, {}))
            starting.begin(draft, actor=actor, restore_data=draft.policy.restore_data)

        self.advance(1)
        self.decide(begin)

    def migrate(self):
        """Begins an update whose new images change both volumes."""
        self.update()
        assert self.last.phase is Phase.VERIFYING
        for volume in ("rows", "files"):
            self.write(volume, "migrated")

    def crash(self, restarts, *, looping=False):
        (replica,) = self.replicas("web")
        reason, phase = ("CrashLoopBackOff", ReplicaPhase.STARTING) if looping else ("", ReplicaPhase.READY)
        container = ContainerStatus("main", reason=reason, restart_count=restarts, finished_at_ms=self.now_ms)
        status = ReplicaStatus(phase, reason, containers=(container,), restart_count=restarts)
        self.fails = lambda each: False
        self.silent = replica.id if looping else ""
        self.do(c.ReportReplicas(replica.node_id, (c.ReportedReplica(replica.id, status),)))

    silent = ""

    def _report(self, replica):
        return None if replica.id == self.silent and not replica.stopping else super()._report(replica)

    def fail(self):
        self.advance(SETTLE_MS - 1)
        self.crash(1)
        self.advance(1)
        self.crash(3, looping=True)

    def running(self):
        return [digest for each in self.ready("web") for digest in digests_of_replica(self.state, each).values()]

    def data(self):
        return [self.read("rows"), self.read("files")]

    def saved(self):
        """By name, without the log index that some have."""
        ready = {
            re.sub(r"(?<=before)-\d+$", "", name): each.status
            for name, each in self.snapshots().items()
            if each.status.root
        }
        return {name: self.stored[each.repository, each.id] for name, each in ready.items()}

    def reasons(self):
        return [each.reason for each in problems(Facts(self.now_ms, apps=[to_proto(self.app, app_pb2.App)]))]

    def reconcile_dirty(self):
        if KEY not in self.state.table(App):
            return super().reconcile_dirty()
        draft = self.draft()
        answer = question_of(draft) and Answer(self.registry, self.problems)
        plan(draft, answer, leading_since_ms=self.leading_since_ms)
        self._update_due_ms = draft.deadlines.earliest_ms
        if (entry := draft.entry()) is not None:
            result = self.apply(entry).result
            assert result.accepted, result.message
        return self._judge() + super().reconcile_dirty() + (entry is not None)

    def _judge(self):
        """As the loop of trials, for the revision of an update."""
        draft = self.draft()
        if not (way_back.is_of_update(draft) and self.app.current.watched) or is_overtaken(draft):
            return False
        if self.trial.number != self.app.current.number:
            self.trial = Trial(self.app.current.number, now_ms=self.now_ms)
        verdict = self.trial.verdict(draft, leading_since_ms=self.leading_since_ms)
        self._update_due_ms = min(filter(None, (self._update_due_ms, draft.deadlines.earliest_ms)), default=None)
        if verdict is not None and verdict.outcome == "Failed":
            unvisited = [each.id for each in self.state.replicas.values() if self.unvisited(each)]
            draft = self.draft()
            way = way_back.assess(draft, verdict.failure, failure=self.trial.failure, unvisited=unvisited)
            way_back.from_update(draft, way)
            verdict = draft.entry()
        if verdict is not None:
            result = self.apply(verdict).result
            assert result.accepted, result.message
        return verdict is not None

    def advance(self, ms):
        until_ms = self.now_ms + ms
        while self._update_due_ms is not None and self._update_due_ms <= until_ms:
            super().advance(self._update_due_ms - self.now_ms)
        super().advance(until_ms - self.now_ms)


def test_an_update_succeeds_once_it_has_settled_and_keeps_the_old_data():
    shop = Shop()
    shop.migrate()
    shop.advance(SETTLE_MS - 1)
    assert shop.last.phase is Phase.VERIFYING
    shop.advance(1)
    assert (shop.last.phase, shop.running(), shop.data()) == (Phase.SUCCEEDED, [NEW], ["migrated"] * 2)
    assert shop.app.current.images == {"db:1": OLD, "web:1": NEW}
    assert shop.saved() == {"files.before": "old", "rows.before": "old"}
    assert (shop.app.update.available, shop.reasons()) == ((), [])


def test_an_update_and_its_way_back_work_in_a_fabric_with_a_policy():
    shop = Shop()
    shop.do(PutPolicy(s.Metadata("all", "other"), PolicySpec(rules=(PolicyRule("all", PolicyEffect.ALLOW),))))
    shop.migrate()
    shop.fail()
    shop.advance(SETTLE_MS)
    assert (shop.last.phase, shop.running()) == (Phase.ROLLED_BACK, [OLD])


def test_the_snapshots_wait_for_the_last_writer_and_nothing_else_stops():
    shop = Shop()
    database, shop.lingers = shop.ready("db"), lambda replica: replica.workload == "web"
    shop.update()
    assert shop.last.phase is Phase.SNAPSHOTTING
    shop.write("files", "written while stopping")
    shop.lingers = lambda replica: False
    shop.settle()
    assert (shop.saved()["files.before"], shop.ready("db")) == ("written while stopping", database)


@pytest.mark.parametrize("restore_data", [False, True])
def test_a_failed_update_returns_to_the_old_images_and_on_request_to_the_old_data(restore_data):
    shop = Shop(restore_data=restore_data)
    shop.migrate()
    shop.fail()
    shop.advance(SETTLE_MS)
    assert (shop.last.phase, shop.running()) == (Phase.ROLLED_BACK, [OLD])
    assert shop.data() == ["old" if restore_data else "migrated"] * 2
    assert list(shop.saved().values()).count("migrated") == 2
    assert (shop.app.update.failed_digests, shop.reasons()) == ((NEW,), ["UpdateFailed"])
    steps = "\n".join(next_steps(to_proto(shop.app, app_pb2.App).update.updates[-1], "shop", "default"))
    assert ("volume restore rows rows.update-1-kept" if restore_data else "rollback shop --restore-data") in steps


def test_a_crash_or_an_election_starts_the_settling_time_again():
    shop = Shop()
    shop.migrate()
    shop.advance(SETTLE_MS - 1)
    shop.crash(1)
    shop.advance(SETTLE_MS - 1)
    shop.leading_since_ms = shop.now_ms
    shop.advance(SETTLE_MS - 1)
    assert shop.last.phase is Phase.VERIFYING
    shop.advance(1)
    assert shop.last.phase is Phase.SUCCEEDED


@pytest.mark.parametrize("grace_ms", [RETURN_MS_MIN, 90_000])
def test_a_short_settling_time_does_not_end_before_a_new_leader_can_miss_a_dead_node(grace_ms):
    shop = Shop(settle_ms=1000)
    shop.migrate()
    shop.leading_since_ms, shop.grace_ms = shop.now_ms, grace_ms
    shop.advance(grace_ms)
    assert shop.last.phase is Phase.VERIFYING
    shop.advance(RETURN_MS_MIN)
    assert shop.last.phase is Phase.SUCCEEDED


def test_a_revision_is_not_healthy_before_a_new_leader_can_miss_a_dead_node():
    shop = Shop(settle_ms=1000)
    shop.do(AddAppRevision(*KEY, replace(shop.app.current, number=2, watched=("web",))))
    trial, elected_ms, outcomes = Trial(2, now_ms=shop.now_ms), shop.now_ms, []
    for _ in range(2):
        shop.advance(RETURN_MS_MIN)
        outcomes.append((verdict := trial.verdict(shop.draft(), leading_since_ms=elected_ms)) and verdict.outcome)
    assert outcomes == [None, "Healthy"]


def routed_shop():
    """Revision 2 watches a route to `web`, which one node serves."""
    shop = Shop(settle_ms=1000)
    shop.do(
        PutService(
            s.Metadata("web", NAMESPACE),
            ServiceSpec(workload="web", ports=(ServicePort("", 80),)),
            network="10.43.0.0/16",
        )
    )
    shop.do(PutIngress(s.Metadata("site", NAMESPACE), IngressSpec(rules=(IngressRule(host="a.test", service="web"),))))
    shop.do(AddAppRevision(*KEY, replace(shop.app.current, number=2, watched=("web",), watched_routes=("site",))))
    return shop, Trial(2, now_ms=shop.now_ms)


def verdict_after(shop, trial, duration_ms):
    shop.advance(duration_ms)
    return trial.verdict(shop.draft(), leading_since_ms=0)


def test_a_revision_is_not_healthy_while_its_route_has_no_service():
    shop, trial = routed_shop()
    assert verdict_after(shop, trial, SETTLE_MS).outcome == "Healthy"
    shop.do(DeleteService(NAMESPACE, "web"))
    verdict = verdict_after(shop, trial, 1)
    assert (verdict.outcome, "a.test gets no answer" in verdict.failure, trial.is_intended) == ("Failed", True, True)


def test_a_revision_fails_if_its_route_gets_no_answer_until_the_timeout(monkeypatch):
    shop, trial = routed_shop()
    monkeypatch.setattr(Backends, "outage", lambda *_: "port 80 refuses connections")
    assert verdict_after(shop, trial, TIMEOUT_MS - 1) is None
    verdict = verdict_after(shop, trial, 1)
    assert (verdict.outcome, verdict.failure, trial.is_intended) == ("Failed", "port 80 refuses connections", False)


def test_a_revision_that_is_replaced_while_its_route_gets_no_answer_has_failed(monkeypatch):
    shop, _ = routed_shop()
    app = replace(shop.app, history=(*shop.app.history[:-1], replace(shop.app.current, outcome="Verifying")))
    assert [verdict.outcome for verdict in last_verdict(shop.state, app)] == [""]
    monkeypatch.setattr(Backends, "outage", lambda *_: "port 80 refuses connections")
    assert [verdict.outcome for verdict in last_verdict(shop.state, app)] == ["Failed"]


@pytest.mark.parametrize(("did_answer", "phase"), [(True, Phase.ROLLED_BACK), (False, Phase.SUCCEEDED)])
def test_an_update_is_undone_if_a_route_that_answered_gets_no_answer(monkeypatch, did_answer, phase):
    shop, _ = routed_shop()
    monkeypatch.setattr(Backends, "outage", lambda *_: "" if did_answer else "it never answered")
    shop.update()
    monkeypatch.setattr(Backends, "outage", lambda *_: "port 80 refuses connections")
    for _ in range(3):
        shop.advance(TIMEOUT_MS // 2 + 1)
    assert shop.last.phase is phase


def test_an_outage_of_the_coordinators_does_not_use_up_the_timeout():
    shop = Shop()
    shop.migrate()
    shop.now_ms = shop.leading_since_ms = shop.now_ms + HOUR_MS
    shop.crash(1)  # as by a power cut
    shop.advance(SETTLE_MS)
    assert shop.last.phase is Phase.SUCCEEDED


def test_early_crashes_are_forgiven_and_endless_ones_are_not():
    shop = Shop()
    shop.registry["db:1"] = NEW  # so the other may only be missing its database
    shop.migrate()
    shop.crash(4, looping=True)
    for restarts in range(5, 5 + TIMEOUT_MS // 50_000):
        assert shop.last.phase is Phase.VERIFYING
        shop.crash(restarts)
        shop.advance(50_000)
    shop.advance(1)
    shop.crash(100)
    assert "not healthy after 15m: keeps restarting" in shop.last.cause


def test_an_app_without_volumes_is_never_stopped():
    shop = Shop(volumes=False, restore_data=True)
    shop.fails = lambda replica: NEW in digests_of_replica(shop.state, replica).values()
    shop.update()
    shop.advance(TIMEOUT_MS + SETTLE_MS)
    assert (shop.last.phase, shop.running(), shop.told("workload.stopped")) == (Phase.ROLLED_BACK, [OLD], [])


def test_the_old_images_may_fail_too():
    shop = Shop(timeout_ms=120_000)
    shop.fails = lambda replica: replica.workload == "web" and replica.generation > 1
    shop.update()
    shop.advance(240_000)
    assert shop.last.phase is Phase.FAILED
    assert "the app has the old images on the data that the new ones left, but is not healthy" in shop.last.message


def full_quota(shop):
    shop.do(PutQuota(s.Metadata("few", NAMESPACE), QuotaSpec({"volumesnapshots": "3"})))


OBSTACLES = {
    "cannot pull web:1: no space": lambda shop: shop.problems.update({"web:1": "no space"}),
    "before the new image: Broken": lambda shop: setattr(shop, "breaks", lambda task: task.capture),
    "no snapshot before": lambda shop: setattr(shop, "breaks", lambda task: task.capture and not shop.ready("web")),
    "volumesnapshots": full_quota,
}


@pytest.mark.parametrize("cause", OBSTACLES)
def test_an_update_that_cannot_be_prepared_changes_nothing(cause):
    shop = Shop()
    OBSTACLES[cause](shop)
    shop.update()
    assert (shop.last.phase, shop.running(), shop.app.current.images["web:1"]) == (Phase.ABORTED, [OLD], OLD)
    assert cause in shop.last.message
    assert (shop.data(), shop.app.update.failed_digests) == (["old"] * 2, ())


@pytest.mark.parametrize("cause", ["user/test cancelled it", "node n1, which is Unreachable"])
def test_an_update_that_is_interrupted_before_its_rollout_starts_the_app_again(cause):
    shop = Shop()
    shop.holds = lambda task: task.capture and not shop.ready("web")
    shop.update()
    assert (shop.last.phase, shop.ready("web")) == (Phase.SNAPSHOTTING, [])
    if "cancelled" in cause:
        shop.decide(advancing.cancel)
    else:
        shop.set_state("n1", NodeState.UNREACHABLE)
    shop.holds = lambda task: False
    shop.settle()
    assert (shop.last.phase, shop.running()) == (Phase.ABORTED, [OLD])
    assert cause in shop.last.message


def test_an_update_from_a_backup_of_the_coordinators_restores_nothing():
    shop = Shop(restore_data=True)
    shop.migrate()
    shop.restore(shop.backup())
    shop.settle()
    assert (shop.last.phase, way_back.points(shop.draft())) == (Phase.FAILED, ())
    assert "restored from a backup" in shop.last.message


def started(shop):
    """Has the new version of `web` run, and fail."""
    shop.migrate()
    shop.fail()
    shop.advance(SETTLE_MS)


@pytest.mark.parametrize(("has_clients", "data"), [(False, ["migrated", "old"]), (True, ["migrated", "migrated"])])
def test_the_way_back_restores_only_what_no_client_can_have_written(has_clients, data):
    shop = Shop()
    database, shop.unvisited = shop.ready("db"), lambda replica: not has_clients
    started(shop)
    assert (shop.last.phase, shop.running(), shop.data(), shop.ready("db")) == (
        Phase.ROLLED_BACK,
        [OLD],
        data,
        database,
    )
    assert shop.saved().get("files.update-1-kept") == (None if has_clients else "migrated")


def needing_database(shop):
    shop.add("web", replace(mounting("files", image="web:1"), depends_on=(s.Dependency("db"),)))


OTHER_CLIENTS = {
    "none": lambda shop: None,
    "a worker": lambda shop: shop.add("worker", mounting(image="worker:1")),
    "a neighbour": lambda shop: shop.put("neighbour", mounting(image="worker:1")),
    "a port": lambda shop: shop.do(
        PutService(
            s.Metadata("db", NAMESPACE),
            ServiceSpec(workload="db", ports=(ServicePort("", 5432, node_port=5432),)),
            network="10.43.0.0/16",
        )
    ),
}


@pytest.mark.parametrize("others", OTHER_CLIENTS)
def test_the_way_back_restores_a_database_that_only_the_failed_version_has_used(others):
    shop = Shop()
    shop.unvisited = lambda replica: replica.workload == "web"
    needing_database(shop)
    OTHER_CLIENTS[others](shop)
    started(shop)
    assert shop.data() == ["old" if others == "none" else "migrated", "old"]


def test_a_version_that_keeps_exiting_is_undone_without_a_wait():
    shop = Shop()
    shop.migrate()
    shop.crash(2, looping=True)
    assert shop.running() == [OLD]


def test_a_node_that_is_away_is_not_blamed_on_the_images():
    shop = Shop(restore_data=True)
    shop.migrate()
    shop.set_state("n2", NodeState.UNREACHABLE)
    shop.advance(2 * HOUR_MS)
    assert (shop.last.phase, shop.reasons()) == (Phase.VERIFYING, ["UpdateWaiting"])
    shop.set_state("n2", NodeState.READY)
    shop.advance(2 * SETTLE_MS)
    assert shop.last.phase is Phase.SUCCEEDED


@pytest.mark.parametrize("step", ["capture", "restore"])
def test_a_rollback_is_retried_while_the_app_stays_stopped(step):
    shop = Shop(restore_data=True)
    shop.migrate()
    uid = shop.volume("rows").status.uid
    repository = shop.snapshots()[shop.last.volumes[1].before].status.repository
    shop.breaks = lambda task: getattr(task, step) and task.repository == repository
    shop.fail()
    shop.advance(400_000)
    assert (shop.last.phase, shop.ready("db"), shop.volume("rows").status.uid) == (Phase.RESTORING, [], uid)
    assert shop.read("files") == ("migrated" if step == "capture" else "old")
    assert ("is retried" in shop.last.message, shop.reasons()) == (True, ["UpdateWaiting"])
    shop.breaks = lambda task: False
    shop.advance(HOUR_MS)
    assert (shop.last.phase, shop.data()) == (Phase.ROLLED_BACK, ["old"] * 2)
    assert sorted(shop.saved().values()) == ["migrated", "migrated", "old", "old"]


def test_a_cancelled_restore_leaves_the_app_stopped_and_says_which_data_is_old():
    shop = Shop(restore_data=True)
    shop.migrate()
    shop.holds = lambda task: task.restore and shop.read("files") == "old"
    shop.fail()
    shop.decide(advancing.cancel)
    shop.holds = lambda task: False
    shop.settle()
    assert (shop.last.phase, shop.data()) == (Phase.FAILED, ["migrated", "old"])
    assert "the old data of only files; it stays stopped" in shop.last.message
    assert shop.state.workloads[NAMESPACE, "db"].stopped_by == ("user",)


def test_a_restore_is_not_committed_after_something_has_used_the_volume():
    shop = Shop(restore_data=True)
    shop.migrate()
    shop.holds = lambda task: task.capture
    shop.fail()
    draft = shop.draft()
    draft.wait("planned before the attachment")
    shop.put("reader", mounting("rows"))
    shop.reconcile_one((NAMESPACE, "reader"))
    assert refusal(shop.apply(draft.entry()))[1] == "DecidedBefore"
    shop.holds = lambda task: False
    shop.write("rows", "written by another")
    shop.settle()
    assert "also used by workload reader, so it is never restored" in shop.last.message
    shop.do(c.DeleteWorkload(NAMESPACE, "reader"))
    assert (shop.data(), shop.saved()[shop.last.volumes[1].kept]) == (["old"] * 2, "written by another")


def test_a_volume_whose_node_is_removed_is_restored_on_another():
    shop = Shop(restore_data=True)
    shop.migrate()
    shop.set_state("n2", NodeState.LOST)
    shop.do(c.RemoveNode("n2", abandon_volumes=True))
    shop.advance(TIMEOUT_MS + SETTLE_MS)
    assert (shop.last.phase, shop.data(), shop.app.update.failed_digests) == (Phase.ROLLED_BACK, ["old"] * 2, ())


def test_a_shared_volume_is_restored_by_no_update():
    shop = Shop(restore_data=True)
    shop.put("other", mounting("files", read_only=True))
    with pytest.raises(FailedPrecondition, match="volume files is also used by workload other"):
        shop.update()
    shop.configure(restore_data=True, exclude_volumes=("files",))
    shop.migrate()
    shop.fail()
    assert shop.data() == ["old", "migrated"]


@pytest.mark.parametrize(
    ("prepare", "why"),
    [
        (lambda shop: shop.do(c.StopWorkloads(NAMESPACE, ("web",), "user")), "that use web:1 are stopped"),
        (lambda shop: shop.set_state("n1", NodeState.UNREACHABLE), "node n1, which is Unreachable"),
        (
            lambda shop: (
                shop.declare("large", VolumeSpec(9 * GIB, "n1")) or shop.declare("big", VolumeSpec(9 * GIB, "n2"))
            ),
            "could not be restored",
        ),
        (lambda shop: shop.configure(exclude_volumes=("fils",)), "exclude volume fils, which does not exist"),
        (Shop.update, "update 1 runs the new images"),
    ],
)
def test_an_update_is_refused_with_its_cause(prepare, why):
    shop = Shop(restore_data=True)
    prepare(shop)
    with pytest.raises(FailedPrecondition, match=why):
        shop.update()


def secret(*keys, **settings):
    entries = tuple(SecretEntry(key, 1) for key in keys)
    visible = Secret(s.Metadata("login", NAMESPACE), "Opaque", 1, entries, **settings)
    return PutSecret(visible, SealedData(b"data", b"key"))


class ShopWithPassword(Shop):
    def join(self, name, *, info):
        super().join(name, info=replace(info, features=(*info.features, Feature("containerd.secret-variables", True))))

    def add(self, name, spec):
        if name == "db":
            self.do(secret("password"))
            variable = s.EnvVar("P", value_from=s.ValueSource(secret_key_ref=s.SecretKeyReference("login", "password")))
            spec = replace(spec, containers=(replace(spec.containers[0], env=(variable,)),))
        super().add(name, spec)


def replaced_by(command):
    return lambda shop: [shop.do(DeleteSecret(NAMESPACE, "login")), shop.do(command)]


# The running replica outlives each of these, and its successor would not start.
CANNOT_RESTART = {
    "secret/login does not exist": lambda shop: shop.do(DeleteSecret(NAMESPACE, "login")),
    "secret/login has no key password": replaced_by(secret("token")),
    "secret/login has other audiences": replaced_by(secret("password", audiences=("ci",))),
    "secret/login has expired": replaced_by(secret("password", expires_at_ms=1)),
    "node n1, which has its volumes, does not accept": lambda shop: shop.do(c.UpdateNode("n1", cordoned=True)),
}


@pytest.mark.parametrize("cause", CANNOT_RESTART)
def test_the_schedule_does_not_stop_a_workload_that_could_not_start_again(cause):
    shop = ShopWithPassword(schedule="@hourly")
    shop.registry = {"db:1": NEW}
    (running,) = shop.ready("db")
    CANNOT_RESTART[cause](shop)
    shop.advance(2 * HOUR_MS)
    assert (shop.ready("db"), shop.app.update.updates) == ([running], ())
    assert cause in shop.told("app.update_skipped")[0]


@pytest.mark.parametrize("cause", CANNOT_RESTART)
def test_an_update_checks_that_again_before_it_stops_the_app(cause):
    shop = ShopWithPassword()
    shop.registry, (running,) = {"db:1": NEW}, shop.ready("db")
    shop.holds = lambda task: task.capture
    shop.update()
    CANNOT_RESTART[cause](shop)
    shop.holds = lambda task: False
    shop.settle()
    shop.advance(3_000)
    assert ([each.id for each in shop.ready("db")], shop.last.phase) == ([running.id], Phase.ABORTED)
    assert cause.replace("/", " ") in shop.last.message


def restore_rows(draft, actor):
    held = (next(each for each in draft.update.volumes if each.name == "rows"),)
    starting.begin_restore(draft, AppUpdate(actor=actor, restores="point", volumes=held), cause="a user asked")


@pytest.mark.parametrize("begin", [undo, restore_rows])
@pytest.mark.parametrize("cause", ["secret/login does not exist", "node n1, which has its volumes, does not accept"])
def test_a_return_to_old_data_is_refused_until_a_workload_that_could_not_start_again_is_stopped(begin, cause):
    shop = ShopWithPassword()
    shop.migrate()
    shop.advance(SETTLE_MS)
    CANNOT_RESTART[cause](shop)
    with pytest.raises(FailedPrecondition, match="workload db could not start again"):
        shop.decide(begin)
    shop.do(c.StopWorkloads(NAMESPACE, ("db",), "user"))
    shop.decide(begin)
    shop.advance(SETTLE_MS)
    assert shop.read("rows") == "old"


@pytest.mark.parametrize("cause", ["secret/login does not exist", "node n1, which has its volumes, does not accept"])
def test_the_way_back_stops_no_workload_that_could_not_start_again(cause):
    shop = ShopWithPassword(restore_data=True)
    shop.migrate()
    (running,) = shop.ready("db")
    CANNOT_RESTART[cause](shop)
    shop.fail()
    shop.advance(SETTLE_MS)
    assert (shop.ready("db"), shop.running(), shop.data()) == ([running], [OLD], ["migrated"] * 2)
    assert "the data was not restored" in shop.last.message
    assert cause.replace("/", " ") in shop.last.message


def test_an_app_is_neither_applied_nor_deleted_while_its_data_returns():
    shop = Shop(restore_data=True)
    shop.migrate()
    shop.holds = lambda task: task.restore
    shop.decide(advancing.cancel)
    for command in (AddAppRevision(*KEY, AppRevision(4)), DeleteApp(*KEY)):
        applied = shop.apply(command)
        assert (refusal(applied)[1], "--cancel" in applied.result.remedy) == ("UpdateInProgress", True)
    shop.holds = lambda task: False
    shop.advance(SETTLE_MS)
    assert (shop.last.phase, shop.running(), shop.app.update.failed_digests) == (Phase.ROLLED_BACK, [OLD], ())
    shop.do(DeleteApp(*KEY))


@pytest.mark.parametrize("has_failed", [False, True])
def test_a_deployment_ends_an_update_that_is_only_being_judged(has_failed):
    shop = Shop()
    shop.migrate()
    if has_failed:
        shop.fail()
    shop.advance(1)
    shop.do(AddAppRevision(*KEY, AppRevision(shop.app.current.number + 1)))
    assert (shop.app.update.running, shop.reasons()) == (None, [])


def test_a_workload_that_a_user_has_stopped_stays_stopped():
    shop = Shop()
    shop.do(c.StopWorkloads(NAMESPACE, ("db",), "user"))
    shop.migrate()
    shop.advance(SETTLE_MS)
    assert (shop.last.phase, shop.ready("db")) == (Phase.SUCCEEDED, [])


def test_the_schedule_updates_and_does_not_try_a_failed_digest_again():
    shop = Shop(schedule="0 * * * *")
    shop.advance(HOUR_MS - shop.now_ms % HOUR_MS - 1)
    assert not shop.app.update.updates
    shop.advance(1)
    shop.fail()
    shop.advance(2 * HOUR_MS)
    assert (shop.last.number, shop.running()) == (1, [OLD])
    why = "the new web:1 has failed or was rolled back before"
    assert shop.told("app.update_skipped") == [f"the scheduled update was skipped: {why}"]
    shop.registry["web:1"] = NEWER
    shop.advance(HOUR_MS)
    assert (shop.last.phase, shop.running(), shop.reasons()) == (Phase.SUCCEEDED, [NEWER], [])


def test_a_schedule_that_only_reports_says_so_once_and_until_the_image_runs():
    shop = Shop(schedule="@hourly", report_only=True)
    shop.advance(3 * HOUR_MS)
    assert (shop.told("app.update_available"), shop.reasons()) == (["new images: web:1"], ["UpdateAvailable"])
    record = shop.state.workloads[NAMESPACE, "web"]
    assert digests_of(record) == {"web:1": OLD}
    shop.apply(c.PutWorkload(record.metadata, record.spec, image_digests={"web:1": NEW}))
    shop.do(AddAppRevision(*KEY, replace(shop.app.current, number=2)))
    assert shop.reasons() == []


def test_old_snapshots_are_pruned_but_never_those_of_replaced_data():
    shop = Shop(restore_data=True, keep=1)
    shop.migrate()
    shop.fail()
    shop.advance(SETTLE_MS)
    for digest in (NEW, NEWER):
        shop.registry["web:1"] = digest
        shop.update()
        shop.advance(SETTLE_MS)
    names = sorted(name for name in shop.snapshots() if "rows" in name)
    assert names == [shop.last.volumes[1].before, "rows.update-1-kept"]


def test_an_undo_returns_to_the_old_images_and_data_while_their_snapshots_exist():
    shop = Shop()
    with pytest.raises(FailedPrecondition, match="it has had no update"):
        shop.decide(undo)
    shop.migrate()
    shop.advance(SETTLE_MS)
    shop.decide(undo)
    shop.advance(SETTLE_MS)
    assert (shop.last.phase, shop.running(), shop.data()) == (Phase.ROLLED_BACK, [OLD], ["old"] * 2)
    assert (shop.saved()["rows.update-2-kept"], shop.app.update.failed_digests) == ("migrated", (NEW,))
    for volume in shop.last.volumes:
        shop.do(DeleteVolumeSnapshot(NAMESPACE, volume.before))
    with pytest.raises(FailedPrecondition, match="no snapshot from before them"):
        shop.decide(undo)


@pytest.mark.parametrize("command", [c.StopWorkloads(NAMESPACE, ("web",), "user"), c.DeleteWorkload(NAMESPACE, "web")])
def test_a_user_who_stops_a_service_during_its_update_keeps_the_new_data(command):
    shop = Shop(restore_data=True)
    shop.migrate()
    shop.do(command)
    shop.advance(2 * SETTLE_MS)
    assert (shop.last.phase, shop.data(), shop.app.current.images["web:1"]) == (Phase.FAILED, ["migrated"] * 2, NEW)
    assert "was not verified, and the app keeps its new images: workload web was" in shop.last.message
    steps = "\n".join(next_steps(to_proto(shop.app, app_pb2.App).update.updates[-1], "shop", "default"))
    assert ("rollback shop --restore-data" in steps, "anyway" in steps) == (True, False)


def test_the_schedule_does_not_bring_back_an_image_that_a_user_has_rolled_back():
    shop = Shop(schedule="@hourly")
    shop.advance(HOUR_MS + SETTLE_MS)
    assert (shop.last.phase, shop.running()) == (Phase.SUCCEEDED, [NEW])
    record = shop.state.workloads[NAMESPACE, "web"]
    shop.apply(c.PutWorkload(record.metadata, record.spec, image_digests={"web:1": OLD}))
    shop.do(AddAppRevision(*KEY, replace(shop.app.history[0], number=3, cause="rollback to 1")))
    shop.advance(2 * HOUR_MS)
    assert shop.running() == [OLD]
    shop.registry["web:1"] = NEWER
    shop.advance(HOUR_MS + SETTLE_MS)
    assert shop.running() == [NEWER]


def test_a_failed_update_is_not_the_default_of_a_rollback():
    shop = Shop()
    shop.migrate()
    shop.fail()
    shop.advance(SETTLE_MS)
    assert [each.outcome for each in judged_history(shop.app)] == ["", "Failed", ""]
    assert rollback_target(shop.app).number == 1


def test_failed_revisions_do_not_displace_the_last_one_that_worked():
    shop = Shop()
    for number in range(2, 20):
        shop.do(AddAppRevision(*KEY, AppRevision(number, outcome="Failed")))
    assert (rollback_target(shop.app).number, len(shop.app.history)) == (1, 10)


@pytest.mark.parametrize("outside", ["host path /srv/photos", "bucket photos", "volume files"])
def test_a_restore_names_the_data_that_it_did_not_restore(outside):
    shop = Shop(restore_data=True, exclude_volumes=("files",) if "volume" in outside else ())
    on_host = (s.Volume("photos", host_path=s.HostPathVolume("/srv/photos")),)
    spec = replace(mounting("photos", read_only="host" not in outside), volumes=on_host, replicas=0)
    shop.add("indexer", replace(spec, bucket=s.BucketUse("photos", read_only="bucket" not in outside)))
    shop.migrate()
    shop.fail()
    shop.advance(SETTLE_MS)
    assert "the old data" not in shop.last.message
    assert shop.last.message.endswith(f"rows was restored; not restored, because no snapshot has it: {outside}")
