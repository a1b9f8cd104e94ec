import pytest

from cloudless.resources.volume.model import VolumeSpec
from cloudless.testing.fakes.snapshot_fabric import SnapshotFabric
from cloudless.testing.fakes.volume_fabric import GIB, using


@pytest.fixture
def fabric() -> SnapshotFabric:
    """Nodes a and b. The workload `db` runs on a, and its volume `data` holds "one"."""
    fabric = SnapshotFabric("a", "b")
    fabric.declare("data", VolumeSpec(GIB, "a"))
    fabric.put("db", using("data"))
    fabric.settle()
    fabric.write("data", "one")
    return fabric
