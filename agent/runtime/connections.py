"""Counts the TCP connections of a replica, so that the coordinator knows whether it had clients."""

import asyncio
from pathlib import Path
from typing import Final, Protocol, runtime_checkable

from cloudless.agent.network import namespaces
from cloudless.core.rules import security
from cloudless.core.spec import WorkloadSpec, all_containers

_WITH_HOST_STACK: Final = ("", "runc", "crun", "gvisor")  # runtime classes; a virtual machine has its own counters


@runtime_checkable
class CountsConnections(Protocol):
    async def accepted_connections(self, replica_id: str, *, with_outgoing: bool) -> int | None:
        """Counts those of all runs of the replica's containers since its sandbox was made. None: unknown."""
        ...


async def accepted_by(runtime: object, replica_id: str, spec: WorkloadSpec) -> int | None:
    contexts = (security.merged(spec.security_context, each.security_context) for each in all_containers(spec))
    is_countable = all(context.runtime_class_name in _WITH_HOST_STACK for context in contexts)
    if not (is_countable and isinstance(runtime, CountsConnections)):
        return None
    # A worker fetches its work. Only a service that depends on others has another reason to connect at its start.
    return await runtime.accepted_connections(replica_id, with_outgoing=not spec.depends_on)


async def accepted_in(network_namespace: Path, *, with_outgoing: bool) -> int:
    """Reads the kernel's counter, which covers IPv4 and IPv6. Raises OSError."""
    text = await asyncio.to_thread(namespaces.inside, network_namespace, Path("/proc/thread-self/net/snmp").read_text)
    names, values = (line.split() for line in text.splitlines() if line.startswith("Tcp:"))
    counts = dict(zip(names[1:], map(int, values[1:]), strict=True))
    established = counts["ActiveOpens"] - counts["AttemptFails"]
    return counts["PassiveOpens"] + (max(0, established) if with_outgoing else 0)
