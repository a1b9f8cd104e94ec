"""Volumes that are a directory, a share or on another disk, on a model of the fabric."""

import pytest

from cloudless.changes.data import with_location
from cloudless.coordinator.apps.definitions.state import PutApp
from cloudless.coordinator.apps.updates import volumes as update_volumes
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.volumes.core import locations
from cloudless.coordinator.volumes.core.inventory import assigned_volumes, free_bytes
from cloudless.coordinator.volumes.persistent.state import DeleteVolume, PutVolume
from cloudless.coordinator.workloads.core.assignments import may_have_data
from cloudless.core import spec as s
from cloudless.core.model import Feature, NodeState
from cloudless.core.replacing import replace
from cloudless.core.rules.security import DEDICATED_FEATURE
from cloudless.core.storage.volume_locations import FEATURE, SHARE_FEATURES, VolumeDirectory, VolumeShare
from cloudless.core.syntax.labels import APP
from cloudless.errors import CloudlessError
from cloudless.resources.app.model import App
from cloudless.resources.volume.model import VolumeSpec, validate_volume
from cloudless.resources.volume.policy import FailoverPolicy, SnapshotPolicy
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.resources.volume.transfer import TransferKind
from cloudless.testing.fakes.fabric_model import NAMESPACE, refusal
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, snapshotter
from cloudless.testing.fakes.volume_fabric import GIB, using

MOVE, RESTORE, FAILOVER = TransferKind
MEDIA = VolumeSpec(node="a", directory=VolumeDirectory("/mnt/hdd/media"))
SMB = VolumeShare("smb", "nas", "/films", secret="login")
SHARE = VolumeSpec(share=SMB)
NAME = s.Metadata("media", NAMESPACE)


def able(*, dedicated=True):
    names = (FEATURE, *SHARE_FEATURES.values(), *[DEDICATED_FEATURE] * dedicated)
    return replace(info := snapshotter(), features=(*info.features, *(Feature(name, True) for name in names)))


@pytest.fixture
def fabric():
    made = SnapshotFabric()
    made.apply(c.AnnounceCoordinator("c1", "1", SCHEMA), actor="coordinator/c1")
    for name in "ab":
        made.join(name, info=able())
    return made


def deploy(fabric, name, *volumes, image="db:1", labels=None, **more):
    spec = using(*volumes, image=image)
    mounts = tuple(s.VolumeMount(each, f"/{each}") for each in volumes)
    spec = replace(spec, containers=(replace(spec.containers[0], volume_mounts=mounts),), **more)
    fabric.do(c.PutWorkload(s.Metadata(name, NAMESPACE, labels or {}), spec))


def waiting(fabric, name):
    (replica,) = (each for each in fabric.replicas(name) if not each.node_id)
    return f"{replica.placement.summary} {replica.placement.rejections}"


@pytest.mark.parametrize(
    ("spec", "path"),
    [
        (VolumeSpec(directory=VolumeDirectory("/")), "spec.directory.path"),
        (VolumeSpec(directory=VolumeDirectory("/srv/../etc")), "spec.directory.path"),
        (VolumeSpec(disk="mnt"), "spec.disk"),
        (replace(MEDIA, disk="/mnt"), "spec.disk"),
        (replace(MEDIA, size_bytes=GIB), "spec.size"),
        (replace(SHARE, standby=StandbyPolicy()), "spec.standby"),
        (VolumeSpec(share=replace(SMB, type="ceph")), "spec.share.type"),
        (VolumeSpec(share=replace(SMB, server="me:hunter2@nas")), "spec.share.server"),
        (VolumeSpec(share=replace(SMB, path="/a,suid")), "spec.share.path"),
        *(
            (VolumeSpec(share=replace(SMB, options=(option,))), "spec.share.options[0]")
            for option in ("suid", "dev", "password=hunter2", "credentials=/x", "ip=10.0.0.1", "uid=0,suid", "sec=krb5")
        ),
    ],
)
def test_a_bad_location_is_refused_without_quoting_a_password(spec, path):
    (violation,) = validate_volume(NAME, spec)
    assert (violation.path, "hunter2" in str(violation)) == (path, False)


@pytest.mark.parametrize(
    ("spec", "is_admin", "of_app", "said"),
    [
        (MEDIA, False, False, "volume create media -n default --node a --directory /mnt/hdd/media"),
        (MEDIA, True, True, "an app's source cannot grant"),
        (SHARE, False, True, "--share smb://nas/films --secret login"),
        (VolumeSpec(node="a", disk="/mnt"), False, False, "only an admin"),
        (replace(MEDIA, node=""), True, False, r"does not say of which node \(a, b\)"),
        (replace(MEDIA, node="old"), True, False, "an agent of release 0.3"),
    ],
)
def test_a_location_needs_an_admin_and_a_node_that_knows_it(fabric, spec, is_admin, of_app, said):
    fabric.join("old", info=snapshotter())
    with pytest.raises(CloudlessError) as refused:
        locations.granted(fabric.state, NAME, spec, is_admin=is_admin, of_app=of_app)
    assert refused.match(said)


def test_a_manifest_without_the_location_keeps_it_and_any_other_needs_a_new_grant():
    claim = VolumeSpec(GIB, snapshots=SnapshotPolicy("@daily"))
    assert with_location(MEDIA, claim) == replace(MEDIA, snapshots=claim.snapshots)
    assert locations.is_granted(MEDIA, with_location(MEDIA, claim))
    read_only = replace(MEDIA, directory=replace(MEDIA.directory, read_only=True))
    assert not locations.is_granted(read_only, MEDIA)
    assert not locations.is_granted(SHARE, VolumeSpec(share=replace(SMB, server="other")))


def test_a_bound_volume_cannot_become_other_files(fabric):
    fabric.declare("data", VolumeSpec(GIB, "a"))
    assert refusal(fabric.apply(PutVolume(s.Metadata("data", NAMESPACE), MEDIA)))[1] == "VolumeLocationFixed"


def test_an_older_agent_is_never_given_such_a_volume(fabric):
    fabric.declare("media", MEDIA)
    fabric.do(c.ReportNode("a", NodeState.READY, "downgraded", snapshotter()))
    deploy(fabric, "player", "media")
    assert (assigned_volumes(fabric.state, "a"), fabric.volume("media").status.phase) == ((), "Ready")
    assert "release 0.3" in waiting(fabric, "player")


@pytest.mark.parametrize(("spec", "flag"), [(MEDIA, "--host-paths /mnt/hdd/media"), (SHARE, "--allow-privileged")])
def test_a_lent_device_needs_the_consent_of_its_owner(fabric, spec, flag):
    for name in "ab":
        fabric.do(c.ReportNode(name, NodeState.READY, "lent", able(dedicated=False)))
    fabric.declare("media", spec)
    deploy(fabric, "player", "media")
    assert flag in waiting(fabric, "player")


@pytest.mark.parametrize("spec", [MEDIA, SHARE])
@pytest.mark.parametrize("kind", TransferKind)
def test_no_transfer_replaces_the_files(fabric, spec, kind):
    fabric.declare("media", replace(spec, node="a"))
    fabric.snapshot("media", "first")
    if kind is FAILOVER:
        fabric.set_state("a", NodeState.LOST)
    with pytest.raises(CloudlessError, match="never moves or replaces"):
        fabric.ask(kind, "media", snapshot="" if kind is MOVE else "first")


def test_a_drain_leaves_a_directory_and_the_volumes_that_are_used_with_it(fabric):
    fabric.declare("media", MEDIA)
    fabric.declare("config", VolumeSpec(GIB))
    deploy(fabric, "player", "config", "media")
    fabric.drain("a")
    assert [fabric.volume(name).status.node_id for name in fabric.volume_names()] == ["a", "a"]
    assert "must stay with volume media, which is /mnt/hdd/media" in fabric.transfer("config").message


def test_no_automatic_failover_loses_data_for_an_app_that_needs_the_directory(fabric):
    fabric.declare("media", MEDIA)
    fabric.declare("config", VolumeSpec(GIB, "a", SnapshotPolicy("@daily"), failover=FailoverPolicy(60_000)))
    deploy(fabric, "player", "config", "media")
    fabric.snapshot("config", "first")
    fabric.set_state("a", NodeState.LOST)
    fabric.advance(600_000)
    assert "without volume media" in fabric.transfer("config").message


def test_a_share_is_mounted_on_every_node_that_needs_it_and_holds_no_volume_back(fabric):
    fabric.join("old", info=snapshotter(100 * GIB))
    fabric.declare("media", SHARE)
    for node in "ab":
        fabric.declare(f"config-{node}", VolumeSpec(GIB, node))
        deploy(fabric, f"app-{node}", f"config-{node}", "media")
    assert [fabric.places(f"app-{node}") for node in "ab"] == [["a"], ["b"]]
    assert [may_have_data(fabric.state, n, namespace=NAMESPACE, name="login") for n in ("a", "b", "old")] == [1, 1, 0]
    assert refusal(fabric.apply(DeleteVolume(NAMESPACE, "media")))[1] == "VolumeInUse"

    fabric.drain("a")
    assert (fabric.places("app-a"), fabric.volume("media").status.node_id) == (["b"], "b")
    fabric.do(c.RemoveNode("a"))
    assert (fabric.volume("media").status.phase, fabric.told("volume.unknown")) == ("Ready", [])


def test_a_volume_on_another_disk_takes_no_lent_space_and_is_restored_there(fabric):
    fabric.declare("large", VolumeSpec(100 * GIB, "a", disk="/mnt/hdd"))
    fabric.declare("large", VolumeSpec(200 * GIB, "a", disk="/mnt/hdd"))
    fabric.snapshot("large", "first")
    fabric.ask(RESTORE, "large", snapshot="first")
    (assigned,) = assigned_volumes(fabric.state, "a")
    assert (fabric.transfer("large").phase, assigned.disk, assigned.size_bytes) == ("Done", "/mnt/hdd", 200 * GIB)
    assert free_bytes(fabric.state, fabric.state.nodes["a"]) == 10 * GIB


def test_an_update_names_a_directory_and_adds_only_to_snapshots_that_it_has(fabric):
    fabric.do(PutApp(s.Metadata("player", NAMESPACE)))
    fabric.declare("media", MEDIA)
    for image in ("db:1", "db:2"):
        deploy(fabric, "player", "media", image=image, labels={APP: "player"})
    warning = fabric.state.workloads[NAMESPACE, "player"].history[-1].warning
    assert (warning, fabric.snapshots()) == (
        "no snapshot before the new image covers volume media (/mnt/hdd/media)",
        {},
    )

    fabric.snapshot("media", "first")
    deploy(fabric, "player", "media", image="db:3", labels={APP: "player"})
    assert len(fabric.snapshots()) == 2
    app = fabric.state.table(App)[NAMESPACE, "player"]
    assert update_volumes.protected_volumes(fabric.state, app) == []  # so no rollback restores it
