"""A new workload on volumes that have data, on a model of the fabric."""

from __future__ import annotations

import pytest

from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.core import spec as s
from cloudless.core.model import ReplicaPhase, ReplicaStatus
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.resources.volume.model import VolumeSpec
from cloudless.testing.fakes.fabric_model import NAMESPACE, service
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric, syncer
from cloudless.testing.fakes.volume_fabric import GIB, numbered, using

SHOP = {COMPOSE_PROJECT: "shop"}
ONE, OTHER = "sha256:" + "1" * 64, "sha256:" + "2" * 64


def db(image, spec=None, *, read_only=False):
    spec = spec or using("rows")
    mounts = (s.VolumeMount(spec.volumes[0].name, "/rows", read_only=read_only),)
    return replace(spec, containers=(replace(spec.containers[0], image=image, volume_mounts=mounts),))


class Fabric(SnapshotFabric):
    def __init__(self, schema=SCHEMA):
        super().__init__("n1")
        self.apply(c.AnnounceCoordinator("c1", "1", schema), actor="coordinator/c1")
        self.declare("rows", VolumeSpec(GIB, "n1"))
        self.write("rows", "old")

    def create(self, name, spec, labels=None, **digests):
        self.do(c.PutWorkload(s.Metadata(name, NAMESPACE, labels or {}), spec, image_digests=digests))

    def delete(self, *names):
        for name in names:
            self.do(c.DeleteWorkload(NAMESPACE, name))

    def saved(self):
        taken = sorted((each.status.id, each.status.repository) for each in self.snapshots().values())
        return [self.stored[repository, number] for number, repository in taken]


@pytest.mark.parametrize("name", ["db", "renamed"])
@pytest.mark.parametrize("spec", [using("rows"), numbered(1, size_bytes=GIB)], ids=["named", "per replica"])
def test_another_image_waits_for_a_snapshot(name, spec):
    fabric = Fabric()
    fabric.create("db", db("db:1", spec))
    (volume,) = (each.volume for each in fabric.ready("db")[0].volumes)
    fabric.write(volume, "of 1")
    fabric.delete("db")
    fabric.holds = lambda task: task.capture
    fabric.create(name, db("db:2", spec if name == "db" else using(volume)))
    assert not fabric.ready(name)
    fabric.holds = lambda task: False
    fabric.settle()
    assert (len(fabric.ready(name)), fabric.saved()) == (1, ["of 1"])


@pytest.mark.parametrize(
    ("image", "digests", "saved"),
    [
        ("db:1", {}, []),
        ("db:1", {"db:1": ONE}, []),
        ("db:1", {"db:1": OTHER}, ["old"]),
        ("db:latest", {"db:latest": ONE}, []),
        ("db:latest", {}, ["old"]),
    ],
)
def test_the_same_name_needs_a_snapshot_only_if_it_may_be_another_image(image, digests, saved):
    fabric = Fabric()
    fabric.create("db", db(image), **{image: ONE})
    fabric.delete("db")
    fabric.create("renamed", db(image), **digests)
    assert (len(fabric.ready("renamed")), fabric.saved()) == (1, saved)


def test_an_image_is_forgotten_once_another_one_has_had_the_volume():
    fabric = Fabric()
    for name, image in (("db", "db:1"), ("renamed", "db:2"), ("db", "db:1")):
        fabric.create(name, db(image))
        fabric.write("rows", f"of {image}")
        fabric.delete(name)
    assert fabric.saved() == ["of db:1", "of db:2"]


def test_a_volume_that_moves_still_knows_its_images():
    fabric = Fabric()
    fabric.declare("rows", VolumeSpec(GIB))
    fabric.join("n2", info=syncer())
    fabric.create("db", db("db:1"))
    fabric.delete("db")
    left_by = fabric.volume("rows").status.left_by
    fabric.drain("n1")
    status = fabric.volume("rows").status
    assert (status.node_id, status.left_by, len(left_by)) == ("n2", left_by, 1)


def test_an_image_that_never_started_is_not_known():
    fabric = Fabric()
    fabric.create("db", db("db:1"))
    fabric.delete("db")
    fabric.holds = lambda task: task.capture
    for _ in range(2):
        fabric.create("db", db("db:2"))
        assert not fabric.ready("db")
        fabric.delete("db")


@pytest.mark.parametrize(("image", "saved"), [("db:1", []), ("db:2", ["old"])])
def test_a_successor_gets_a_snapshot_while_the_earlier_workload_still_exists(image, saved):
    fabric = Fabric()
    fabric.create("db", db("db:1"))
    fabric.create("renamed", db(image))
    assert fabric.saved() == saved


def test_a_volume_that_an_earlier_release_left_gets_a_snapshot():
    fabric = Fabric(schema=17)
    for image in ("db:1", "db:2"):
        fabric.create("db", db(image))
        fabric.delete("db")
    assert (fabric.saved(), fabric.volume("rows").status.left_by) == ([], ())
    fabric.apply(c.AnnounceCoordinator("c1", "2", SCHEMA), actor="coordinator/c1")
    fabric.create("db", db("db:2"))
    assert fabric.saved() == ["old"]


@pytest.mark.parametrize("order", [("db", "web"), ("web", "db")])
@pytest.mark.parametrize(("image", "saved"), [("web:1", []), ("web:2", ["old"])])
def test_a_new_image_of_a_project_may_migrate_its_database(order, image, saved):
    fabric = Fabric()
    fabric.create("db", db("db:1"), SHOP)
    fabric.create("web", service(image="web:1"), SHOP)
    fabric.delete(*order)
    for name in order:
        fabric.create(name, db("db:1") if name == "db" else service(image=image), SHOP)
    assert fabric.saved() == saved


def test_two_workloads_that_begin_a_volume_together_wait_for_nothing():
    fabric = Fabric()
    fabric.apply(c.PutWorkload(s.Metadata("db", NAMESPACE), db("db:1")))
    fabric.reconcile_dirty()
    assert fabric.volume("rows").status.epoch
    fabric.create("tool", db("tool:1"))
    assert fabric.saved() == []


@pytest.mark.parametrize(
    "spec", [db("tool:1", read_only=True), replace(db("tool:1"), type=s.WorkloadType.JOB)], ids=["reader", "job"]
)
def test_neither_a_reader_nor_a_job_waits_or_makes_the_next_start_wait(spec):
    fabric = Fabric()
    fabric.create("db", db("db:1"))
    fabric.delete("db")
    fabric.create("tool", spec)
    assert fabric.ready("tool")
    fabric.delete("tool")
    fabric.create("db", db("db:1"))
    assert fabric.saved() == []


def test_attempts_that_crash_do_not_displace_the_snapshot_of_the_good_data():
    fabric = Fabric()
    for number in range(1, 8):
        fabric.create("db", db(f"db:{number}"))
        fabric.write("rows", f"of {number}")
        if number > 1:
            crashing = ReplicaStatus(ReplicaPhase.READY, "CrashLoopBackOff")
            fabric.do(c.ReportReplicas("n1", (c.ReportedReplica(fabric.ready("db")[0].id, crashing),)))
        fabric.delete("db")
    assert fabric.saved() == ["of 1", "of 6"]
