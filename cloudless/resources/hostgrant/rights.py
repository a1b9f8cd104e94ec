"""Finds the host access that a workload needs, and whether a grant covers it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from cloudless.core.model import NodeGrant
from cloudless.core.nodes.host_access import (
    READ_ONLY_SUFFIX,
    access_name,
    is_device_listed,
    is_within,
    is_written,
    split_entry,
)
from cloudless.core.remembered import remembered
from cloudless.core.rules.security import DANGEROUS_CAPABILITIES, SYSCTLS, merged
from cloudless.core.spec import WorkloadSpec, all_containers

HOST_NAMESPACES: Final = ("network", "pid", "ipc")


class Right(NamedTuple):
    """Is one kind of host access: a flag of `cloudlessctl app grant` without its dashes, and the flag's value."""

    flag: str
    value: str = ""

    def __str__(self) -> str:
        return _WORDS[self.flag].format(self.value.replace(READ_ONLY_SUFFIX, " (read-only)"))


_WORDS: Final = {
    "host-path": "the host path {}",
    "device": "the device {}",
    "host-network": "the host's network",
    "host-pid": "the host's PID namespace",
    "host-ipc": "the host's IPC namespace",
    "cap-add": "the capability {}",
    "sysctl": "the sysctl {}",
    "privileged": "privileged mode",
}


def requested(spec: WorkloadSpec) -> tuple[Right, ...]:
    """Returns all host access that the spec asks for, including capabilities and sysctls that need no grant."""
    found = [
        Right("host-path", volume.host_path.path + ("" if is_written(spec, volume) else READ_ONLY_SUFFIX))
        for volume in spec.volumes
        if volume.host_path is not None
    ]
    containers = tuple(all_containers(spec))
    found += (Right("device", access_name(device)) for container in containers for device in container.devices)
    for context in filter(None, (spec.security_context, *(container.security_context for container in containers))):
        found += (Right(f"host-{name}") for name in HOST_NAMESPACES if getattr(context, f"host_{name}"))
        found += (Right("sysctl", sysctl.name) for sysctl in context.sysctls)
    for container in containers:
        if spec.security_context or container.security_context:
            context = merged(spec.security_context, container.security_context)
            added = context.capabilities.add if context.capabilities else ()
            found += (Right("cap-add", name.upper().removeprefix("CAP_")) for name in added)
            found += [Right("privileged")] if context.privileged else []
    return tuple(dict.fromkeys(found))


@remembered
def needs_of(spec: WorkloadSpec) -> tuple[Right, ...]:
    """Returns the host access for which the spec needs a grant."""
    return tuple(
        right
        for right in requested(spec)
        if not (right.flag == "cap-add" and right.value not in DANGEROUS_CAPABILITIES)
        and not (right.flag == "sysctl" and right.value in SYSCTLS)
    )


def allows(grant: NodeGrant, right: Right) -> bool:
    if right.flag == "host-path":
        path, reads_only = split_entry(right.value)
        entries = map(split_entry, grant.host_paths)
        return any(is_within(path, root) and (reads_only or not read_only) for root, read_only in entries)
    if right.flag == "device":
        return is_device_listed(right.value, grant.devices)
    return right in rights_of(grant)


def covers(grant: NodeGrant, needs: Iterable[Right]) -> bool:
    return all(allows(grant, right) for right in needs)


def rights_of(grant: NodeGrant) -> tuple[Right, ...]:
    """Returns all rights that the grant lists."""
    return (
        *(Right("host-path", path) for path in grant.host_paths),
        *(Right("device", name) for name in grant.devices),
        *(Right(f"host-{name}") for name in grant.host_namespaces),
        *(Right("cap-add", name) for name in grant.capabilities),
        *(Right("sysctl", name) for name in grant.sysctls),
        *([Right("privileged")] if grant.privileged else []),
    )


def grant_of(node: str, rights: Iterable[Right]) -> NodeGrant:
    """Builds the grant of exactly these rights. A path that is both read and written is listed once."""
    given = set(rights)

    def values(flag: str) -> tuple[str, ...]:
        """Returns the sorted values of the rights that have this flag."""
        return tuple(sorted(right.value for right in given if right.flag == flag))

    paths = values("host-path")
    return NodeGrant(
        node,
        tuple(path for path in paths if not (path.endswith(READ_ONLY_SUFFIX) and split_entry(path)[0] in paths)),
        values("device"),
        tuple(name for name in HOST_NAMESPACES if Right(f"host-{name}") in given),
        values("cap-add"),
        values("sysctl"),
        Right("privileged") in given,
    )


def flags_of(grant: NodeGrant) -> list[str]:
    """Returns the arguments of `cloudlessctl app grant` that give these rights."""
    return [word for flag, value in rights_of(grant) for word in (f"--{flag}", value) if word]
