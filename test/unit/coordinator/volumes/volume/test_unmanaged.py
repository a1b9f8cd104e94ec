"""The data that workloads write outside volumes."""

from cloudless.coordinator.volumes.core import unmanaged
from cloudless.coordinator.volumes.core.at_stake import NodeReports
from cloudless.core import spec as s
from cloudless.core.model import ContainerStatus
from cloudless.core.replacing import replace
from cloudless.testing.fakes.fabric_model import service
from cloudless.testing.fakes.volume_fabric import VolumeFabric


def test_only_host_paths_that_can_hold_written_data_are_listed():
    paths = {"/srv/media": False, "/srv/music": True, "/run/dbus": False, "/running": False, "/srv/a.sock": False}
    volumes = tuple(s.Volume(f"v{at}", host_path=s.HostPathVolume(path)) for at, path in enumerate(paths))
    mounts = tuple(s.VolumeMount(f"v{at}", f"/{at}", read_only) for at, read_only in enumerate(paths.values()))
    fabric, spec = VolumeFabric("a"), service()
    fabric.put("web", replace(spec, volumes=volumes, containers=(replace(spec.containers[0], volume_mounts=mounts),)))
    assert [each.path for each in unmanaged.host_paths(fabric.state)] == ["/running", "/srv/media"]


def test_a_directory_of_an_image_is_listed_once_the_application_has_written_to_it():
    fabric = VolumeFabric("a")
    fabric.put("db", service())
    fabric.settle()
    (replica,) = fabric.replicas("db")
    containers = (ContainerStatus(has_image_volumes=True),)
    replica = replace(replica, status=replace(replica.status, runtime="containerd", containers=containers))
    state = fabric.state.with_replica(replica)
    reports = NodeReports({replica.id: ["/data", "/empty"]}, {(replica.id, "/empty")})
    found = unmanaged.directories(state, unmanaged.replicas_to_ask(state), reports)
    assert [(each.workload, each.path, each.node_id) for each in found] == [("db", "/data", "a")]
