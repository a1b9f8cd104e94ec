"""Formats the GPUs of a node and of a replica, for `describe`."""

from collections.abc import Iterable
from typing import TYPE_CHECKING

from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import rows

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, types_pb2


def gpu_rows(view: control_pb2.NodeView) -> list[str]:
    uses, cells = {entry.name: entry for entry in view.gpu_uses}, []
    for device in view.node.device.cdi_devices:
        use = uses.get(device.name)
        state = "free" if use is None else "reserved" if use.exclusive else f"shared by {use.replicas}"
        memory = rough_bytes(device.memory_bytes) if device.memory_bytes else "unknown"
        cells.append([device.name, device.model or "unknown", memory, state])
    return rows(["NAME", "MODEL", "MEMORY", "USE"], cells)


def with_gpus(reserved: str, allocations: Iterable[types_pb2.GpuAllocation]) -> str:
    """Appends the names of the allocated GPUs to the text of a replica's reserved resources."""
    names = (f"{gpu.device.name} (shared)" if gpu.shared else gpu.device.name for gpu in allocations)
    return ", ".join([reserved, *dict.fromkeys(names)])
