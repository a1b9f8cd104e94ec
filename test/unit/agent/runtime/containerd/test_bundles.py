from pathlib import Path

import pytest

from cloudless.agent.runtime.containerd import bundles
from cloudless.errors import FailedPrecondition

TASKS = "/run/containerd/io.containerd.runtime.v2.task"


@pytest.mark.parametrize(
    ("path", "is_own"),
    [
        (f"{TASKS}/cloudless/r1.main", True),
        (f"{TASKS}/cloudless/r2.main", False),
        (f"{TASKS}/moby/r1.main", False),
        (f"{TASKS}/cloudless/r1.main/rootfs/data", False),
        ("/data/cloudless/r1.main", False),
    ],
)
def test_only_the_containers_own_bundle_is_stale(path, is_own):
    found = bundles.stale(f"containerd: mkdir {path}: file exists", namespace="cloudless", container_id="r1.main")
    assert found == (Path(path) if is_own else None)


def test_a_workload_cannot_name_a_bundle_through_the_runtimes_error():
    message = f"containerd: OCI runtime create failed: exec: mkdir /home{TASKS}/cloudless/r1.main: file exists"
    assert bundles.stale(message, namespace="cloudless", container_id="r1.main") is None


def test_a_bundle_whose_shim_never_started_is_removed(tmp_path):
    (tmp_path / "r1.main" / "rootfs").mkdir(parents=True)
    (tmp_path / "r1.main" / "config.json").write_text("{}")
    bundles.remove(tmp_path / "r1.main", address="unused")
    assert list(tmp_path.iterdir()) == []


def test_files_in_the_root_file_system_are_never_deleted(tmp_path):
    (tmp_path / "rootfs").mkdir()
    (tmp_path / "rootfs" / "data").write_text("kept")
    with pytest.raises(FailedPrecondition, match="left the bundle") as raised:
        bundles.remove(tmp_path, address="unused")
    assert "restart containerd" in raised.value.remedy
    assert (tmp_path / "rootfs" / "data").read_text() == "kept"
