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
    """The devices of one replica."""

    allocated: tuple[GpuAllocation, ...] = ()
    named: tuple[str, ...] = ()

    def uses(self, device: CdiDevice) -> bool:
        return any(is_same(each.device, device) for each in self.allocated) or any(
            covers(name, device) for name in self.named
        )

    def excludes(self, device: CdiDevice) -> bool:
        return any(not each.shared and is_same(each.device, device) for each in self.allocated)


def claim_of(spec: WorkloadSpec, allocated: tuple[GpuAllocation, ...] = ()) -> Claim:
    return Claim(allocated, tuple(device_names(spec)))


def uses_devices(spec: WorkloadSpec) -> bool:
    return any(container.devices for container in all_containers(spec))


def requests_of(spec: WorkloadSpec) -> list[Device]:
    return [each for container in all_containers(spec) for each in container.devices if is_counted(each)]


def kind_of(name: str) -> str:
    return name.partition("=")[0]


def covers(name: str, device: CdiDevice) -> bool:
    """Whether a CDI name or a host path gives access to the device."""
    return name == device.name or name in device.aliases or any(is_within(file, name) for file in device.files)


def is_same(one: CdiDevice, other: CdiDevice) -> bool:
    """Also true if the device was renamed between the two descriptions."""
    return covers(one.name, other) or covers(other.name, one) or not set(one.files).isdisjoint(other.files)


def is_lent(device: CdiDevice, entries: Sequence[str], *, dedicated: bool) -> bool:
    """An owner lends a device by listing any of its names, or by dedicating the node."""
    return dedicated or any(is_device_listed(name, entries) for name in (device.name, *device.aliases))


def contested(claim: Claim, others: Iterable[Claim]) -> str:
    """The name of a device that `claim` and another use, although one of them has it alone; empty if there is none."""
    for other in others:
        for holder, user in ((claim, other), (other, claim)):
            for each in holder.allocated:
                if not each.shared and user.uses(each.device):
                    return each.device.name
    return ""


def suits(device: CdiDevice, request: Device) -> bool:
    return kind_of(device.name) == request.cdi and device.memory_bytes >= request.min_memory_bytes


def describe_request(request: Device) -> str:
    memory = f" with {format_bytes(request.min_memory_bytes)}" if request.min_memory_bytes else ""
    return f"{request.count or 1} {'shared ' * request.shared}{request.cdi}{memory}"


def allocate(spec: WorkloadSpec, devices: Sequence[CdiDevice], others: Sequence[Claim]) -> Claim | str:
    """The claim of one more replica on a node that lends `devices`, or why it does not fit there.

    As in Kubernetes, containers that run together get different GPUs, and init containers reuse them.
    """
    if name := contested(claim_of(spec), others):
        return f"another replica has {name} alone"
    allocated: list[GpuAllocation] = []
    for stage in (tuple(running_containers(spec)), *((each,) for each in spec.init_containers if not each.sidecar)):
        earlier, claims = Claim(tuple(allocated)), list(others)
        asked = [(each, container.name) for container in stage for each in container.devices if is_counted(each)]
        for request, container in sorted(asked, key=lambda pair: (pair[0].shared, -pair[0].min_memory_bytes)):
            free, count = _free(request, devices, claims, preferred=earlier), request.count or 1
            if len(free) < count:
                return f"insufficient gpus: asks {describe_request(request)}, free {len(free)}"
            taken = tuple(GpuAllocation(container, device, request.shared) for device in free[:count])
            claims.append(Claim(taken))
            allocated += taken
    return claim_of(spec, tuple(allocated))


def _free(
    request: Device, devices: Sequence[CdiDevice], claims: Sequence[Claim], *, preferred: Claim
) -> list[CdiDevice]:
    """The least used first, then the smallest, which keeps large GPUs for the requests that need them."""
    blocks = Claim.excludes if request.shared else Claim.uses
    free = (each for each in devices if suits(each, request) and not any(blocks(claim, each) for claim in claims))
    return sorted(
        free, key=lambda each: (not preferred.uses(each), sum(c.uses(each) for c in claims), each.memory_bytes)
    )
