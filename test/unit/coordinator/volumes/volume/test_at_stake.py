"""The data that a change would erase, and the changes that the API refuses for that reason."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.agent.runtime.written_files import is_unwritten
from cloudless.agent.runtime_api import ReplicaVolume
from cloudless.api.v1 import session_pb2
from cloudless.config import CoordinatorConfig
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.rpc.services import stakes
from cloudless.coordinator.rpc.services.usage import NodeAnswer
from cloudless.coordinator.storage.repair.records import HolderHealth, StorageHealth
from cloudless.coordinator.storage.repair.state import RecordStorageHealth
from cloudless.coordinator.volumes.core import at_stake
from cloudless.coordinator.workloads.core.replica_deletion import deletion_plan
from cloudless.core import spec as s
from cloudless.core.model import ContainerStatus, NodeState, Replica, RolloutAction, Taint
from cloudless.core.replacing import replace
from cloudless.core.syntax.labels import COMPOSE_SERVICE
from cloudless.core.translated import image_volumes
from cloudless.testing.fakes.fabric_model import NAMESPACE, service
from cloudless.testing.fakes.volume_fabric import VolumeFabric, lender, using

NATIVE, COMPOSE = s.Metadata("db", NAMESPACE), s.Metadata("db", NAMESPACE, {COMPOSE_SERVICE: "db"})
WRITTEN = {"image_volumes": ["/data"]}
UNWRITTEN = {"image_volumes": ["/data"], "unwritten_volumes": ["/data"]}


class Running(VolumeFabric):
    """The workload `db` in its second generation on node `a`. `usage` is what the node answers; None: it does not."""

    def __init__(self, metadata: s.Metadata, usage: dict[str, Any] | None, spec: s.WorkloadSpec | None = None) -> None:
        super().__init__("a")
        self.answer, self.asked = usage, 0
        self.has_directories = False  # as its node reports with each status
        for version in (service(replicas=1, image="db:0"), spec or service(replicas=1, image="db:1")):
            self.apply(c.PutWorkload(metadata, version))
            self.settle()

    def _report(self, replica: Replica) -> c.ReportedReplica | None:
        report = super()._report(replica)
        if report is None:
            return None
        containers = (ContainerStatus("main", "running", has_image_volumes=self.has_directories),)
        return replace(report, status=replace(report.status, containers=containers, runtime="containerd"))

    async def stakes(self, command: c.Command) -> list[at_stake.Stake]:
        async def ask_nodes(hub: object, replicas: Iterable[Replica], question: object) -> list[NodeAnswer]:
            self.asked += 1
            ids = frozenset(each.id for each in replicas)
            usage = [session_pb2.ContainerUsage(replica_id=each, **self.answer or {}) for each in ids]
            return [NodeAnswer("a", ids, usage, "no answer" if self.answer is None else "")]

        snapshot = SimpleNamespace(state=self.state, index=len(self.log))
        store = SimpleNamespace(snapshot=snapshot, now_ms=lambda: self.now_ms)
        backend: Any = SimpleNamespace(store=store, config=CoordinatorConfig(), hub=SimpleNamespace(usages=dict))
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(stakes, "ask_nodes", ask_nodes)
            return await stakes.stakes_of(backend, command)

    async def refusal(self, command: c.Command) -> str:
        return str(at_stake.refusal(await self.stakes(command)) or "")


ERASING = {
    "update": c.PutWorkload(NATIVE, service(replicas=1, image="db:2")),
    "update that fits nowhere": c.PutWorkload(
        NATIVE, replace(service(replicas=1), placement=s.Placement(node_selector={"no": "such"}))
    ),
    "update to no replicas": c.PutWorkload(NATIVE, service(replicas=0, image="db:1")),
    "scale down": c.ScaleWorkload(NAMESPACE, "db", 0),
    "restart": c.RestartWorkload(NAMESPACE, "db"),
    "stop": c.StopWorkloads(NAMESPACE, ("db",), "user"),
    "stop and start": c.StartWorkloads(NAMESPACE, ("db",), "user", restart=True),
    "undo": c.ControlRollout(NAMESPACE, "db", RolloutAction.UNDO),
    "drain": c.UpdateNode("a", cordoned=True, draining=True),
    "taint": c.UpdateNode("a", set_taints=(Taint("gone", "", s.TaintEffect.NO_EXECUTE),)),
    "node removal": c.RemoveNode("a", force=True),
}


@pytest.mark.parametrize("change", ERASING)
async def test_a_change_that_erases_a_written_image_volume_is_refused(change: str) -> None:
    fabric = Running(NATIVE, WRITTEN)
    fabric.join("b")
    refusal = await fabric.refusal(ERASING[change])
    assert f"/data of replica {fabric.replicas('db')[0].id}" in refusal
    fabric.answer = UNWRITTEN
    assert await fabric.refusal(ERASING[change]) == ""


@pytest.mark.parametrize(
    "command",
    [
        c.PutWorkload(NATIVE, service(replicas=1, image="db:1")),
        c.PutWorkload(NATIVE, service(replicas=2, image="db:1")),
        c.PutWorkload(s.Metadata("new", NAMESPACE), service()),
        c.ScaleWorkload(NAMESPACE, "db", 2),
        c.ControlRollout(NAMESPACE, "db", RolloutAction.PAUSE),
        c.UpdateNode("a", cordoned=True),
    ],
)
async def test_a_change_that_ends_no_replica_asks_no_node(command: c.Command) -> None:
    fabric = Running(NATIVE, WRITTEN)
    assert (await fabric.refusal(command), fabric.asked) == ("", 0)


async def test_a_label_or_a_taint_that_evicts_nothing_is_not_refused() -> None:
    taint = Taint("busy", "", s.TaintEffect.NO_SCHEDULE)
    assert await Running(NATIVE, WRITTEN).refusal(c.UpdateNode("a", set_labels={"x": "y"}, set_taints=(taint,))) == ""


@pytest.mark.parametrize("metadata", [NATIVE, COMPOSE])
async def test_a_silent_node_holds_up_only_services_whose_image_volumes_are_not_kept(metadata: s.Metadata) -> None:
    restart, fabric = ERASING["restart"], Running(metadata, None)
    assert await fabric.refusal(restart) == ""
    fabric.has_directories = True
    fabric.apply(restart)
    fabric.settle()
    assert "which node a did not report" in await fabric.refusal(restart)


async def test_an_earlier_agent_is_asked_unless_it_keeps_the_image_volumes() -> None:
    kept = image_volumes.with_keeping(service(replicas=1), keep=True)
    for spec, is_refused in ((None, True), (kept, False)):
        fabric = Running(COMPOSE, None, spec)
        fabric.apply(c.ReportNode("a", NodeState.READY, "connected", replace(lender(), spec_schema=19)))
        assert ("which node a did not report" in await fabric.refusal(ERASING["restart"])) is is_refused


@pytest.mark.parametrize(("runtime", "is_refused"), [("containerd", False), ("proot", True)])
async def test_a_stop_is_refused_only_where_the_node_would_not_keep_the_files(runtime: str, is_refused: bool) -> None:
    fabric = Running(NATIVE, WRITTEN, image_volumes.declined(service(replicas=1)))
    fabric.apply(c.AnnounceCoordinator("c1", "1", SCHEMA), actor="coordinator/c1")
    (replica,) = fabric.replicas("db")
    fabric.apply(c.ReportReplicas("a", (c.ReportedReplica(replica.id, replace(replica.status, runtime=runtime)),)))
    assert bool(await fabric.refusal(ERASING["stop"])) is is_refused


async def test_a_deletion_is_refused_like_any_other_change() -> None:
    fabric = Running(NATIVE, WRITTEN)
    fabric.has_directories = True
    fabric.apply(ERASING["restart"])
    fabric.settle()
    (replica,) = fabric.replicas("db")
    for deletion in (c.DeleteWorkload(NAMESPACE, "db"), deletion_plan(fabric.state, replica)):
        fabric.answer = WRITTEN
        assert f"/data of replica {replica.id}" in await fabric.refusal(deletion)
        fabric.answer = UNWRITTEN
        assert await fabric.refusal(deletion) == ""


async def test_an_ephemeral_volume_is_protected_only_as_an_anonymous_volume_of_compose() -> None:
    spec, restart = service(replicas=1), ERASING["restart"]
    main = replace(spec.containers[0], volume_mounts=(s.VolumeMount("volume-0", "/cache"),))
    spec = replace(spec, containers=(main,), volumes=(s.Volume("volume-0", s.EphemeralVolume()),))
    assert "/cache of replica" in await Running(COMPOSE, {}, spec).refusal(restart)
    assert await Running(COMPOSE, {"unwritten_volumes": ["/cache"]}, spec).refusal(restart) == ""
    assert await Running(NATIVE, {}, spec).refusal(restart) == ""


@pytest.mark.parametrize("sole", [0, 3])
async def test_the_removal_of_a_node_with_the_last_copy_of_an_object_is_refused(sole: int) -> None:
    fabric = Running(NATIVE, {})
    fabric.join("b")
    fabric.apply(RecordStorageHealth(StorageHealth(holders=(HolderHealth("b", 5, sole),))))
    refusal = at_stake.objects_refusal(await fabric.stakes(c.RemoveNode("b")))
    assert ("3 chunks of the object store cannot be read without node b" in str(refusal)) is bool(sole)


def test_an_owner_who_stops_lending_disk_deletes_no_volume() -> None:
    fabric = VolumeFabric("a")
    fabric.put_volume("rows")
    fabric.put("db", using("rows"))
    fabric.settle()
    before = dict(fabric.disks["a"])
    assert fabric.apply(c.ReportNode("a", NodeState.READY, "connected", lender(0))).result.accepted
    fabric.advance(3_600_000)
    assert (len(before), fabric.disks["a"], fabric.volume("rows").deleting) == (1, before, False)


def test_a_volume_is_unwritten_until_a_file_is_added_or_changed(tmp_path: Path) -> None:
    volume = ReplicaVolume("/data", tmp_path / "data", tmp_path / "marker", of_image=True)
    assert not is_unwritten(volume), "in doubt"
    (volume.directory / "sub").mkdir(parents=True)
    assert is_unwritten(volume)
    file = volume.directory / "sub/of-the-image"
    file.write_text("seed")
    assert not is_unwritten(volume), "it has no marker, so it started empty"
    volume.marker.touch()
    assert is_unwritten(volume)
    while file.stat().st_ctime_ns <= volume.marker.stat().st_ctime_ns:  # until the file system's clock has ticked
        file.write_text("rows")
        os.utime(file, ns=(0, 0))
    assert not is_unwritten(volume)
