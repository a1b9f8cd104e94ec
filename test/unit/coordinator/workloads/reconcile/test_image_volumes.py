"""The VOLUMEs of a Compose service's image get persistent volumes, with nodes that decide as the agent does."""

from __future__ import annotations

from unittest import mock

import pytest

from cloudless.agent.runtime.containerd.volumes.image_volumes import request_lasting, with_kept
from cloudless.agent.runtime_api import VolumesRequested
from cloudless.api.v1 import control_pb2
from cloudless.api.v1.convert import fill
from cloudless.coordinator.apps.updates.revision_snapshots import SKIP
from cloudless.coordinator.core import commands as c
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.rpc.services.workload.workloads import puts_of
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.core.model import ContainerStatus, Replica, ReplicaPhase, ReplicaStatus, RolloutAction
from cloudless.core.replacing import replace
from cloudless.core.spec import Container
from cloudless.core.translated import image_volumes
from cloudless.manifest import Source, parse
from cloudless.testing.fakes.fabric_model import NAMESPACE
from cloudless.testing.fakes.volume_fabric import GIB, VolumeFabric, lender

IMAGES = {"plain": [], "one": ["/data"], "one-b": ["/data"], "two": ["/data", "/logs"], "other": ["/logs"]}


class Nodes(VolumeFabric):
    def __init__(self, *nodes: str, schema: int = SCHEMA) -> None:
        super().__init__(*nodes)
        self.apply(c.AnnounceCoordinator("c1", "1", schema), actor="coordinator/c1")

    def _report(self, replica: Replica) -> c.ReportedReplica | None:
        if not replica.stopping and replica.status.phase is ReplicaPhase.STARTING:
            try:
                self._container(replica)
            except VolumesRequested as error:
                waiting = (ContainerStatus("main", "waiting", error.reason, requested_volumes=error.paths),)
                status = ReplicaStatus(ReplicaPhase.STARTING, containers=waiting)
                return None if replica.status.containers else c.ReportedReplica(replica.id, status)
        return super()._report(replica)

    def _container(self, replica: Replica) -> Container:
        spec = self.state.spec_of(replica)
        assert spec is not None
        config = {"Volumes": dict.fromkeys(IMAGES[spec.containers[0].image])}
        container = with_kept(config, spec, spec.containers[0])
        (assigned,) = (each for each in assignments_for(self.state, replica.node_id) if each.replica_id == replica.id)
        if assigned.requests_volumes:
            request_lasting(config, container)
        return container

    def up(self, image: str, more: str = "") -> str:
        text = f"{{name: app, services: {{store: {{image: {image}, restart: always, {more}}}}}}}"
        return self._put(text)

    def native(self, image: str) -> str:
        spec = f"{{containers: [{{name: main, image: {image}}}]}}"
        return self._put(f"{{apiVersion: cloudless.dev/v1, kind: Workload, metadata: {{name: store}}, spec: {spec}}}")

    def _put(self, text: str) -> str:
        (manifest,) = parse([Source("compose.yaml", text)], namespace=NAMESPACE).manifests
        request = control_pb2.ApplyWorkloadsRequest()
        asked = request.workloads.add()
        fill(manifest.metadata, asked.metadata)
        fill(manifest.spec, asked.spec)
        return self.do(*puts_of(request, self.state))

    def do(self, command: c.Command) -> str:
        result = self.apply(command).result
        assert result.accepted, result
        self.settle()
        return result.changed

    def waive_snapshots(self) -> None:
        for volume in map(self.volume, self.volume_names()):
            self.do(PutVolume(replace(volume.metadata, annotations={SKIP: "false"}), volume.spec))

    def mounted(self) -> list[dict[str, str]]:
        """For each ready replica, the uid of the volume at each path."""
        return [
            {
                mount.mount_path: held.uid
                for mount in self._container(replica).volume_mounts
                for held in replica.volumes
                if held.name == mount.name
            }
            for replica in sorted(self.ready("store"), key=lambda each: each.ordinal or 0)
        ]


UNDO = c.ControlRollout(NAMESPACE, "store", RolloutAction.UNDO)


@pytest.mark.parametrize("replicas", [1, 3])
def test_each_replica_keeps_its_volume_across_update_restart_undo_and_deletion(replicas: int) -> None:
    fabric, scale = Nodes("a", "b"), f"scale: {replicas}"
    fabric.up("one", scale)
    first = fabric.mounted()
    assert len({each["/data"] for each in first}) == replicas
    assert fabric.up("one", scale) == "unchanged"
    fabric.up("one-b", scale)
    assert fabric.mounted() == first
    for command in (UNDO, c.RestartWorkload(NAMESPACE, "store")):
        fabric.do(command)
        assert fabric.mounted() == first
    fabric.do(c.DeleteWorkload(NAMESPACE, "store"))
    fabric.up("one", scale)
    assert fabric.mounted() == first


@pytest.mark.parametrize(("image", "starts"), [("one", True), ("one-b", False)])
def test_another_image_gets_the_volume_of_a_deleted_service_only_after_a_snapshot(image: str, starts: bool) -> None:
    fabric = Nodes("a")  # it takes no snapshots
    fabric.up("one")
    first = fabric.mounted()
    fabric.do(c.DeleteWorkload(NAMESPACE, "store"))
    fabric.up(image)
    preparation = fabric.state.workloads[NAMESPACE, "store"].preparation
    assert (fabric.mounted(), preparation and preparation.reason) == (
        (first, None) if starts else ([], "SnapshotFailed")
    )


def test_an_image_without_volumes_takes_no_disk() -> None:
    fabric = Nodes("a")
    fabric.up("plain")
    assert (fabric.mounted(), fabric.volume_names()) == ([{}], [])


def test_a_later_image_gets_the_volumes_that_it_declares_and_undo_finds_the_others() -> None:
    fabric = Nodes("a")
    fabric.up("one")
    (first,) = fabric.mounted()
    fabric.waive_snapshots()
    fabric.up("other")
    (second,) = fabric.mounted()
    fabric.waive_snapshots()
    assert (list(first), list(second)) == (["/data"], ["/logs"])
    fabric.do(UNDO)
    assert fabric.mounted() == [first]
    fabric.up("two")
    assert fabric.mounted() == [first | second]


def test_the_volume_stays_when_the_file_starts_or_stops_naming_the_path() -> None:
    fabric = Nodes("a")
    fabric.up("one")
    first = fabric.mounted()
    for more in ("volumes: [/data]", ""):
        fabric.up("one", more)
        assert fabric.mounted() == first


def test_a_tmpfs_at_the_path_takes_no_disk() -> None:
    fabric = Nodes("a")
    fabric.up("one", "tmpfs: [/data]")
    assert (fabric.mounted(), fabric.volume_names()) == ([{}], [])


def test_the_replica_moves_to_a_node_that_lends_disk() -> None:
    fabric = Nodes()
    fabric.join("none", info=lender(0))
    fabric.join("disk", info=lender())
    fabric.up("one", "scale: 2")
    assert (fabric.places("store"), [list(each) for each in fabric.mounted()]) == (["disk"] * 2, [["/data"]] * 2)


@pytest.mark.parametrize("lent", [0, GIB])
def test_without_enough_disk_the_service_still_runs(lent: int) -> None:
    fabric = Nodes()
    fabric.join("a", info=lender(lent))
    fabric.up("one", "scale: 2")
    assert (fabric.mounted(), fabric.volume_names()) == ([{}, {}], [])
    assert not image_volumes.keeps(fabric.state.workloads[NAMESPACE, "store"].spec)
    assert fabric.up("one", "scale: 2") == "unchanged"


def test_a_service_of_an_earlier_release_is_left_alone_until_it_changes() -> None:
    fabric = Nodes("a")
    with mock.patch("cloudless.coordinator.rpc.services.workload.workloads._gets_image_volumes", return_value=False):
        fabric.up("one")  # as release 0.1 stored it
    assert (fabric.up("one"), fabric.mounted()) == ("unchanged", [{}])
    fabric.up("one-b")
    kept = fabric.mounted()
    assert list(kept[0]) == ["/data"]
    fabric.do(UNDO)
    assert fabric.mounted() == kept


def test_a_peer_on_an_older_agent_is_not_stopped_for_it() -> None:
    fabric = Nodes()
    fabric.join("old", info=replace(lender(), spec_schema=16))
    fabric.up("one")
    assert (fabric.mounted(), fabric.volume_names()) == ([{}], [])


def test_a_service_that_is_not_from_compose_keeps_the_volume_of_its_image() -> None:
    fabric = Nodes("a")
    assert fabric.native("one") == "created"
    first = fabric.mounted()
    assert (list(first[0]), fabric.native("one")) == (["/data"], "unchanged")
    fabric.do(c.RestartWorkload(NAMESPACE, "store"))
    assert fabric.mounted() == first
