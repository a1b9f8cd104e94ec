"""Evicts the replicas that nothing can reach at their address, so that their replacements get a usable one."""

import asyncio
from collections.abc import Callable, Mapping
from ipaddress import IPv4Address
from typing import Final

from cloudless.agent.network.subnets import Subnets
from cloudless.aio.waiting import wait_for_event

_RECHECK_S: Final = 1.0


async def evict_cut_off(
    subnets: Subnets, addresses: Callable[[], Mapping[str, IPv4Address]], evict: Callable[[str, str, str], bool]
) -> None:
    """Evicts each replica whose subnet is cut off, until cancelled. `addresses` are by replica."""
    changed = asyncio.Event()
    subnets.watch(changed.set)
    while True:
        changed.clear()
        for replica_id, address in addresses().items():
            if why := subnets.why_cut_off(subnets.of(address)):
                evict(replica_id, "Evicted", why)
        if any(map(subnets.why_cut_off, subnets.used)):  # an address is reserved before its replica is attached
            await wait_for_event(changed, _RECHECK_S)
        else:
            await changed.wait()
