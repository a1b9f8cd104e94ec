"""Made-up GPUs, named as NVIDIA's tool names real ones."""

from __future__ import annotations

from typing import Any, Final

from cloudless.core.model import CdiDevice

KIND: Final = "nvidia.com/gpu"


def gpus(*sizes_gib: int) -> tuple[CdiDevice, ...]:
    """As an agent reports `cdi_document`."""
    return tuple(
        CdiDevice(
            f"{KIND}=GPU-{n}", (f"{KIND}={n}", f"{KIND}=all"), (f"/dev/nvidia{n}",), f"Model {size}", size * 2**30
        )
        for n, size in enumerate(sizes_gib)
    )


def cdi_document(*sizes_gib: int, directory: str = "/dev") -> dict[str, Any]:
    nodes = [{"path": f"/dev/nvidia{n}", "hostPath": f"{directory}/nvidia{n}"} for n in range(len(sizes_gib))]
    devices: list[dict[str, Any]] = [{"name": "all", "containerEdits": {"deviceNodes": nodes}}]
    for n, size in enumerate(sizes_gib):
        edits = {"containerEdits": {"deviceNodes": [nodes[n]]}}
        stated = {"cloudless.dev/model": f"Model {size}", "cloudless.dev/memory": f"{size}Gi"} if size else {}
        devices += [{"name": str(n), "annotations": stated, **edits}, {"name": f"GPU-{n}", **edits}]
    return {"cdiVersion": "0.6.0", "kind": KIND, "devices": devices}
