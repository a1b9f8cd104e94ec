"""Decides which replicas may have the same GPU, and selects GPUs for a replica. Coordinators and agents both use it.

A container asks for a number of devices of a CDI kind (a *counted* request), or names a device. Only a counted request
can be exclusive. A name may cover several GPUs, as `nvidia.com/gpu=all` and `/dev/dri` do, and always shares them.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from cloudless.core.model import CdiDevice, GpuAllocation
from cloudless.core.nodes.host_access import device_names, is_counted, is_device_listed, is_within
from cloudless.core.spec import Device, WorkloadSpec, all_containers, running_containers
from cloudless.core.syntax.quantity import format_bytes


class Claim(NamedTuple):
    """Holds the devices that were allocated to one replica, and those that its spec names."""

    allocated: tuple[GpuAllocation, ...] = ()
    named: tuple[str, ...] = ()

    def uses(self, device: CdiDevice) -> bool:
        """Returns whether the claim has this device, by allocation or by name."""
        return any(is_same(gpu.device, device) for gpu in self.allocated) or any(
            covers(name, device) for name in self.named
        )

    def excludes(self, device: CdiDevice) -> bool:
        """Returns whether this claim holds the device exclusively."""
        return any(not gpu.shared and is_same(gpu.device, device) for gpu in self.allocated)


def claim_of(spec: WorkloadSpec, allocated: tuple[GpuAllocation, ...] = ()) -> Claim:
    """Returns a claim of the already allocated GPUs and the device names in the spec."""
    return Claim(allocated, tuple(device_names(spec)))


def uses_devices(spec: WorkloadSpec) -> bool:
    """Returns whether any container asks for a device, whether it is a GPU or not."""
    return any(container.devices for container in all_containers(spec))


def requests_of(spec: WorkloadSpec) -> list[Device]:
    """Returns the counted device requests of all containers."""
    return [device for container in all_containers(spec) for device in container.devices if is_counted(device)]


def kind_of(name: str) -> str:
    """Returns the part of a CDI device name before its `=`, such as `nvidia.com/gpu`."""
    return name.partition("=")[0]


def covers(name: str, device: CdiDevice) -> bool:
    """Returns whether a CDI name or a host path gives access to the device."""
    return name == device.name or name in device.aliases or any(is_within(file, name) for file in device.files)


def is_same(one: CdiDevice, other: CdiDevice) -> bool:
    """Returns whether both describe the same device, even if it was renamed in between."""
    return covers(one.name, other) or covers(other.name, one) or not set(one.files).isdisjoint(other.files)


def is_lent(device: CdiDevice, entries: Sequence[str], *, dedicated: bool) -> bool:
    """Returns whether the owner lends the device, by listing any of its names or by dedicating the node."""
    return dedicated or any(is_device_listed(name, entries) for name in (device.name, *device.aliases))


def contested(claim: Claim, others: Iterable[Claim]) -> str:
    """Returns the name of a device that `claim` and another both use, although one holds it exclusively; else empty."""
    for other in others:
        for holder, user in ((claim, other), (other, claim)):
            for gpu in holder.allocated:
                if not gpu.shared and user.uses(gpu.device):
                    return gpu.device.name
    return ""


def suits(device: CdiDevice, request: Device) -> bool:
    """Returns whether the device is of the requested kind and has enough memory."""
    return kind_of(device.name) == request.cdi and device.memory_bytes >= request.min_memory_bytes


def describe_request(request: Device) -> str:
    memory = f" with {format_bytes(request.min_memory_bytes)}" if request.min_memory_bytes else ""
    return f"{request.count or 1} {'shared ' if request.shared else ''}{request.cdi}{memory}"


def allocate(spec: WorkloadSpec, devices: Sequence[CdiDevice], others: Sequence[Claim]) -> Claim | str:
    """Returns the claim of one more replica on a node that lends `devices`, or the reason why it does not fit.

    As in Kubernetes, containers that run together get different GPUs, and init containers reuse them.
    """
    if name := contested(claim_of(spec), others):
        return f"another replica has {name} alone"
    allocated: list[GpuAllocation] = []
    for stage in (tuple(running_containers(spec)), *((init,) for init in spec.init_containers if not init.sidecar)):
        earlier, claims = Claim(tuple(allocated)), list(others)
        asked = [(device, container.name) for container in stage for device in container.devices if is_counted(device)]
        for request, container in sorted(asked, key=lambda pair: (pair[0].shared, -pair[0].min_memory_bytes)):
            free, count = _free_devices(request, devices, claims, preferred=earlier), request.count or 1
            if len(free) < count:
                return f"insufficient gpus: asks {describe_request(request)}, free {len(free)}"
            taken = tuple(GpuAllocation(container, device, request.shared) for device in free[:count])
            claims.append(Claim(taken))
            allocated += taken
    return claim_of(spec, tuple(allocated))


def _free_devices(
    request: Device, devices: Sequence[CdiDevice], claims: Sequence[Claim], *, preferred: Claim
) -> list[CdiDevice]:
    """Returns the devices that can serve the request: the preferred first, then the least used, then the smallest,
    which keeps large GPUs for the requests that need them."""
    blocks = Claim.excludes if request.shared else Claim.uses
    free = (
        device for device in devices if suits(device, request) and not any(blocks(claim, device) for claim in claims)
    )
    return sorted(
        free,
        key=lambda device: (
            not preferred.uses(device),
            sum(claim.uses(device) for claim in claims),
            device.memory_bytes,
        ),
    )
