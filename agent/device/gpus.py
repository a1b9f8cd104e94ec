"""Describes the node's CDI devices. CDI files state no model or memory, so those come from the vendor's driver."""

import contextlib
import glob
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final

import structlog

from cloudless.agent.device.system import System
from cloudless.core.model import CdiDevice
from cloudless.core.nodes.gpus import kind_of
from cloudless.core.replacing import replace

log = structlog.get_logger(__name__)

_NVIDIA: Final = "nvidia.com/gpu"
_QUERY: Final = ("--query-gpu=index,uuid,memory.total,name", "--format=csv,noheader,nounits")
_ROW: Final = re.compile(r"^(\d+), (\S+), (?:(\d{1,9})|[^,\n]*), (.+)$", re.MULTILINE)  # unified memory is [N/A]
_QUERY_S: Final = 10.0


class GpuScanner:
    """Reads the devices again only when a CDI file has changed, because a query wakes a sleeping GPU."""

    def __init__(self, directories: Sequence[str], system: System) -> None:
        self.devices: tuple[CdiDevice, ...] = ()
        self._directories = [Path(name) for name in directories]
        self._system = system
        self._read: list[tuple[Path, int, int]] | None = []  # the files' stamps; None: the driver must be asked again

    def scan(self) -> bool:
        """Reads the CDI devices again if their files have changed, and returns whether `devices` changed. Blocks."""
        if (stamps := self._stamps()) == self._read:
            return False
        from cloudless.agent.runtime.containerd.oci.cdi_inventory import inventory, model_text

        problems: list[str] = []
        found = inventory(self._directories, problems)
        for problem in problems:
            log.warning("cdi.skipped", cause=problem)
        nvidia = _ask_nvidia() if any(kind_of(device.name) == _NVIDIA for device in found) else {}
        self._read = None if nvidia is None else stamps
        described = []
        for device in found:
            model, size = self._of_driver(device, nvidia or {})
            described.append(
                replace(device, model=device.model or model_text(model), memory_bytes=device.memory_bytes or size)
            )
        before, self.devices = self.devices, tuple(described)
        return before != self.devices

    def _stamps(self) -> list[tuple[Path, int, int]]:
        """Returns the path, change time and size of each CDI file."""
        found = []
        for path in (
            directory / name for directory in self._directories for name in sorted(glob.glob("*", root_dir=directory))
        ):
            with contextlib.suppress(OSError):
                status = path.stat()
                found.append((path, status.st_ctime_ns, status.st_size))
        return found

    def _of_driver(self, device: CdiDevice, nvidia: Mapping[str, tuple[str, int]]) -> tuple[str, int]:
        """Returns a device's model and memory size as its driver reports them, or "" and 0."""
        if device.name in nvidia:
            return nvidia[device.name]
        for file in device.files:
            directory = f"/sys/class/drm/{Path(file).name}/device"  # as amdgpu fills it
            if size := self._system.number(f"{directory}/mem_info_vram_total"):
                return self._system.read(f"{directory}/product_name"), size
        return "", 0


def _ask_nvidia() -> dict[str, tuple[str, int]] | None:
    """Returns each NVIDIA GPU's model and memory by CDI name, or None if the driver does not answer, as early in a
    boot."""
    if (program := shutil.which("nvidia-smi")) is None:
        return {}
    try:
        answer = subprocess.run([program, *_QUERY], capture_output=True, timeout=_QUERY_S, check=True).stdout
    except (OSError, subprocess.SubprocessError) as error:
        log.warning("gpu.query_failed", cause=str(error))
        return None
    return {
        f"{_NVIDIA}={name}": (model, int(mib or 0) * 2**20)
        for index, uuid, mib, model in _ROW.findall(answer.decode(errors="replace"))
        for name in (index, uuid)
    }
