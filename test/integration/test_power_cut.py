"""Files that are written once for a replica survive a power cut."""

import os
import shutil
import subprocess
from contextlib import contextmanager

import pytest
from structlog.testing import capture_logs

from cloudless.agent.runtime.containerd.runtime import ContainerdRuntime
from cloudless.agent.runtime.containerd.volumes.storage import why_no_limits
from cloudless.agent.runtime.process.state import ReplicaDirectory
from cloudless.agent.runtime.wasm.modules import MAGIC, Modules
from cloudless.agent.runtime_api import Sandbox
from cloudless.aio.clock import SystemClock
from cloudless.coordinator.wal.files import OsFilesystem
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import LogEntry
from cloudless.core.spec import Container, ContainerPort, WorkloadSpec
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures.containerd import ContainerdMachine
from cloudless.testing.missing import missing


@pytest.fixture(autouse=True)
def disks_can_be_made():
    if os.geteuid() != 0:
        missing("root, who mounts disks")
    if reason := why_no_limits():
        missing(reason)


class Disk:
    """A private ext4 file system. A power cut loses the latest writes as on real ext4, where names reach the disk
    before file contents."""

    def __init__(self, directory):
        self._image = directory / "disk.img"
        self._left = directory / "left.img"
        self._folder = directory / "disk"
        self._folder.mkdir()
        with self._image.open("wb") as file:
            file.truncate(256 * 2**20)
        subprocess.run(["mkfs.ext4", "-q", "-F", str(self._image)], check=True)

    @contextmanager
    def mounted(self):
        subprocess.run(["mount", "-o", "loop", str(self._image), str(self._folder)], check=True)
        try:
            yield self._folder
        finally:
            subprocess.run(["umount", str(self._folder)], check=True)

    @contextmanager
    def until_a_power_cut(self):
        with self.mounted() as folder:
            yield folder
            self.cut()
        self.boot()

    def cut(self):
        """Captures the disk's current contents, which `boot` restores."""
        with (self._folder / "another").open("wb") as file:
            os.fsync(file.fileno())  # ext4 commits all pending directory entries with this sync
        self.cut_at_once()

    def cut_at_once(self):
        """Like `cut`, but drops all unsynced data."""
        shutil.copyfile(self._image, self._left)

    def boot(self):
        self._left.rename(self._image)


@pytest.fixture
def disk(tmp_path):
    return Disk(tmp_path)


def test_process_sandbox_record_survives_a_power_cut(disk):
    port = ContainerPort(name="http", container_port=80)
    spec = WorkloadSpec(containers=(Container(name="main", process=("x",), ports=(port,)),))
    with disk.until_a_power_cut() as folder:
        ReplicaDirectory(folder, "r1").create(Sandbox("r1", "default", "web", 1, spec), user=1234)
        before = ReplicaDirectory(folder, "r1").view(())
    with disk.mounted() as folder:
        after = ReplicaDirectory(folder, "r1")
        assert after.view(()) == before
        assert (before.namespace, after.user) == ("default", 1234)


def test_module_survives_a_power_cut(disk, tmp_path):
    (tmp_path / "module").write_bytes(MAGIC + bytes(4096))
    with disk.until_a_power_cut() as folder:
        shutil.copyfile(tmp_path / "module", folder / "pulled")
        Modules(folder / "modules").add_pulled(folder / "pulled", "r.io/m:1", manifest="sha256:1", now_ms=1)
    with disk.mounted() as folder:
        path, _ = Modules(folder / "modules").find("r.io/m:1")
        assert path.read_bytes() == (tmp_path / "module").read_bytes()


def test_acknowledged_log_entries_survive_a_power_cut(disk):
    """Records are written into a hole in the file, so their block allocations must be synced too."""
    written = [LogEntry(index, 1, b"%d" % index * 300) for index in range(1, 601)]

    def opened(folder):
        return Log.open(OsFilesystem(), folder / "wal", segment_bytes=350_000, salt=lambda: 7)

    with disk.mounted() as folder:
        log = opened(folder)
        for entry in written:
            log.append([entry])
        disk.cut_at_once()
        log.close()
    disk.boot()
    with disk.mounted() as folder, capture_logs() as said:
        log = opened(folder)
        assert log.entries(1, 1000) == written
        log.close()
    assert said == []


@pytest.mark.containerd
@pytest.mark.xdist_group("containerd-recovery")
async def test_image_layers_survive_a_power_cut(disk, tmp_path):
    require_containerd()
    with disk.mounted() as folder:
        machine = ContainerdMachine(folder)
        machine.start()
        try:
            place = machine.agent(tmp_path / "agent")
            runtime = ContainerdRuntime(place.config, data_dir=place.data_dir, clock=SystemClock())
            await runtime.start()
            await runtime.import_image(machine.box_archive)
            disk.cut()
            before = unpacked(folder)
            await runtime.close()
            await place.purge()
        finally:
            machine.stop()
    disk.boot()
    with disk.mounted() as folder:
        assert unpacked(folder) == before
    assert max(before.values()) > 100_000


def unpacked(folder):
    """The files of all layers, with their sizes."""
    snapshots = folder.glob("containerd/root/*snapshotter*/snapshots/*")
    files = [path for layer in snapshots for path in layer.rglob("*") if path.is_file() and not path.is_symlink()]
    return {str(path.relative_to(folder)): path.stat().st_size for path in files}
