"""The source of a Compose bind mount may lack a file at a start, but not its whole config map or secret."""

import pytest

from cloudless.agent.runtime.containerd.volumes import replica_secrets as of_containers
from cloudless.agent.runtime.containerd.volumes.storage import Storage
from cloudless.agent.runtime.process import replica_secrets as of_processes
from cloudless.agent.runtime.process.state import ReplicaDirectory
from cloudless.agent.runtime.sources import check_config_maps
from cloudless.agent.runtime_api import Sandbox
from cloudless.core import spec as s
from cloudless.core.model import ConfigMapData
from cloudless.core.syntax.labels import BIND_DIRECTORY
from cloudless.errors import FailedPrecondition, NotFound

BOUND = f"{BIND_DIRECTORY}etc"
ITEMS = (s.FileItem("kept", "kept"), s.FileItem("gone", "gone"))
CONTAINER = s.Container("web", image="web:1", volume_mounts=(s.VolumeMount(BOUND, "/etc/web"),))
FILES = s.ProjectedVolume((s.ConfigMapVolume("files", ITEMS),), (s.SecretVolume("keys", ITEMS),))
VOLUMES = (
    s.Volume("files", projected=FILES),
    s.Volume(BOUND, persistent=s.PersistentVolumeSource("etc", copy_from="files")),
)


def sandbox(*config_maps):
    spec = s.WorkloadSpec(containers=(CONTAINER,), volumes=VOLUMES)
    return Sandbox("r1", "default", "web", 1, spec, config_maps=config_maps)


def test_a_container_waits_for_the_config_map_but_not_for_its_keys():
    check_config_maps(sandbox(ConfigMapData("files", {"kept": "x"})), CONTAINER)
    with pytest.raises(FailedPrecondition, match="config map default/files does not exist"):
        check_config_maps(sandbox(), CONTAINER)


@pytest.mark.parametrize("runtime", ["containerd", "proot"])
async def test_a_container_waits_for_the_secret_but_not_for_its_keys(tmp_path, runtime):
    stored = {"keys": {"kept": b"x"}}

    async def read(namespace, name, replica_id):
        if name not in stored:
            raise NotFound(f"secret {name} does not exist", reason="SecretMissing")
        return stored[name]

    async def values():
        if runtime == "containerd":
            (found,) = (
                await of_containers.ReplicaSecrets(Storage(tmp_path), read).fetch(sandbox(), CONTAINER)
            ).values()
            return found
        secrets = of_processes.ReplicaSecrets(read, in_files=False)
        return (await secrets.fetch(sandbox(), CONTAINER, ReplicaDirectory(tmp_path, "r1"))).variables

    assert list((await values()).values()) == [b"x"]
    stored.clear()
    with pytest.raises(NotFound, match="secret keys does not exist"):
        await values()
