"""A restart is refused if, and only if, a workload that works would not come back in the model of the fabric."""

from __future__ import annotations

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.workloads.config_maps.state import DeleteConfigMap, PutConfigMap
from cloudless.coordinator.workloads.core.restarts import require_return
from cloudless.core import spec as s
from cloudless.core.containers.references import config_map_uses
from cloudless.core.model import ReplicaPhase, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.errors import FailedPrecondition
from cloudless.resources.configmap.model import ConfigMapSpec
from cloudless.resources.volume.model import VolumeSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE, Fabric, service
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric
from cloudless.testing.fakes.volume_fabric import GIB, numbered, using

ONCE = replace(service(image="ok:1"), restart_policy=s.RestartPolicy(s.RestartPolicyKind.NEVER, keep_finished=True))
SHAPES = {
    "recreated": service(rollout=s.Rollout(s.RolloutStrategy.RECREATE)),
    "with surge": service(),
    "with ordinals": replace(service(), ordinals=s.Ordinals()),
    "system": service(kind=s.WorkloadType.SYSTEM),
}
RECREATED = SHAPES["recreated"]
shapes = pytest.mark.parametrize("spec", SHAPES.values(), ids=SHAPES)


def image(spec, name):
    return replace(spec, containers=(replace(spec.containers[0], image=name),))


def reading(spec, name="settings"):
    sources = (s.EnvSource(config_map_ref=s.EnvReference(name)),)
    return replace(spec, containers=(replace(spec.containers[0], env_from=sources),))


def migrated(spec, *, optional=False):
    return replace(spec, depends_on=(s.Dependency("migrate", s.DependencyCondition.COMPLETED, optional),))


class Shop(Fabric):
    """A replica waits for its config maps. The images `ok` and `bad` exit."""

    def __init__(self, **specs):
        super().__init__()
        self.join("a")
        self.do(c.AnnounceCoordinator("c1", "1", SCHEMA), actor="coordinator/c1")
        self.do(PutConfigMap(s.Metadata("settings", NAMESPACE), ConfigMapSpec({"a": "b"})))
        self.is_configured = True
        self.deploy(**specs)

    def _report(self, replica):
        spec = self.state.spec_of(replica)
        if replica.stopping:
            return super()._report(replica)
        if any(each.name != "settings" or not self.is_configured for each in config_map_uses(spec)):
            return None
        if phase := {"ok:1": ReplicaPhase.SUCCEEDED, "bad:1": ReplicaPhase.FAILED}.get(spec.containers[0].image):
            return None if replica.status.phase is phase else c.ReportedReplica(replica.id, ReplicaStatus(phase))
        return super()._report(replica)

    def do(self, command, **more):
        result = self.apply(command, **more).result
        assert result.accepted, result.message
        self.advance(3_000)
        self.advance(3_000)

    def deploy(self, **specs):
        for name, spec in specs.items():
            self.do(c.PutWorkload(s.Metadata(name, NAMESPACE), spec))

    def lose_settings(self):
        self.do(DeleteConfigMap(NAMESPACE, "settings"))
        self.is_configured = False

    def refusal(self, *names):
        try:
            require_return(self.state, NAMESPACE, names, now_ms=self.now_ms)
        except FailedPrecondition as error:
            return error
        return None

    def restart(self, *names):
        """The cause of the refusal. Restarts them anyway, to compare it with what becomes of `web`."""
        assert self.ready("web")
        error = self.refusal(*names)
        self.do(c.StartWorkloads(NAMESPACE, names, "user", restart=True))
        assert bool(self.ready("web")) == (error is None), error
        return error.message.partition(": ")[2] if error else ""


@shapes
def test_a_missing_config_map_refuses_it(spec):
    shop = Shop(web=reading(spec))
    shop.lose_settings()
    assert shop.restart("web") == "config map settings does not exist"
    assert shop.refusal("web") is None, "it no longer works, so nothing is lost"


@shapes
def test_a_rollout_that_is_held_does_not_hide_what_the_running_version_lacks(spec):
    shop = Shop(web=reading(spec))
    shop.lose_settings()
    shop.do(c.RestartWorkload(NAMESPACE, "web"))
    assert shop.restart("web") == "config map settings does not exist"


@shapes
def test_what_only_the_next_version_lacks_does_not_refuse_it(spec):
    shop = Shop(web=spec)
    shop.deploy(web=reading(spec, "typo"))
    assert not shop.restart("web")


@shapes
@pytest.mark.parametrize("names", [("web",), ("migrate", "web")])
def test_after_a_failed_migration_it_is_refused_unless_the_previous_version_returns(spec, names):
    shop = Shop(migrate=ONCE, web=migrated(spec))
    shop.deploy(migrate=image(ONCE, "bad:1"), web=migrated(image(spec, "web:2")))
    cause = shop.restart(*names)
    assert spec is not RECREATED or cause == "it depends on migrate, which has failed"


@shapes
@pytest.mark.parametrize("names", [("web",), ("migrate", "web")])
@pytest.mark.parametrize("optional", [False, True])
def test_a_version_that_has_started_waits_only_for_a_required_dependency_that_restarts_too(spec, names, optional):
    shop = Shop(migrate=ONCE, web=migrated(spec, optional=optional))
    shop.deploy(migrate=image(ONCE, "bad:1"))
    assert bool(shop.restart(*names)) == ("migrate" in names and not optional)


def test_a_dependency_that_restarts_too_must_be_able_to_start():
    shop = Shop(migrate=reading(ONCE), web=migrated(RECREATED))
    shop.lose_settings()
    assert not shop.restart("web")
    assert shop.restart("migrate", "web") == "it depends on migrate: config map settings does not exist"


def test_a_stopped_dependency_starts_with_it():
    shop = Shop(db=service(), web=replace(RECREATED, depends_on=(s.Dependency("db"),)))
    shop.do(c.StopWorkloads(NAMESPACE, ("db",), "user"))
    assert not shop.restart("db", "web")


@shapes
def test_its_own_replica_leaves_the_capacity_that_it_needs(spec):
    large = replace(spec, containers=service(cpu_millis=3000).containers)
    assert not Shop(web=large).restart("web")


@pytest.mark.parametrize("has_other_node", [False, True])
def test_a_cordon_refuses_it_only_if_no_other_node_takes_the_replica(has_other_node):
    shop = Shop(web=RECREATED)
    if has_other_node:
        shop.join("b")
    shop.do(c.UpdateNode("a", cordoned=True))
    assert bool(shop.restart("web")) != has_other_node


@pytest.mark.parametrize("spec", [using("rows"), numbered(2, size_bytes=GIB)], ids=["named", "per replica"])
def test_volumes_that_exist_do_not_refuse_it(spec):
    fabric = SnapshotFabric("n1", "n2")
    fabric.declare("rows", VolumeSpec(GIB, "n1"))
    fabric.do(c.PutWorkload(s.Metadata("db", NAMESPACE), spec))
    assert fabric.ready("db")
    require_return(fabric.state, NAMESPACE, ["db"], now_ms=fabric.now_ms)
