"""Finds the other coordinators when there is no leader because several have moved at once, as behind a new router.

A member that still reaches another one introduces itself (`raft/connections.py`), and needs none of this.
"""

import asyncio
from collections.abc import Callable, Collection

import structlog

from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.cluster.readiness import Readiness
from cloudless.core.model import Coordinator
from cloudless.discovery import choice
from cloudless.discovery.probe import coordinator_at
from cloudless.discovery.search import search
from cloudless.identity.credentials import Credentials

log = structlog.get_logger(__name__)


async def find_members(
    directory: Directory,
    presence: Readiness,
    credentials: Callable[[], Credentials],
    *,
    methods: Collection[str],
    readdress: Callable[[str, str], None],
) -> None:
    """Searches for the other members whenever there is no leader, until cancelled. `readdress` makes the engine dial a
    member at this address, until the log has a new one."""
    searches = 0
    redirected: set[str] = set()
    while True:
        await asyncio.sleep(choice.search_delay_s(searches))
        if presence.leaderless_ms < choice.SEARCH_DELAY_S_FIRST * 1000:
            searches = 0
            continue
        searches += 1
        own, others = credentials(), [other for other in directory.others() if _has_one_host(other)]
        located = await asyncio.gather(*(_recorded_address(other, own) for other in others))
        found = {other.id: address for other, address in zip(others, located, strict=True) if address}
        if len(found) < len(others):
            known = [*directory.own_api, *(address for other in others for address in other.api_addresses)]
            found = await search(known, own, methods={choice.MDNS} & set(methods), wanted=len(others) + 1) | found
        for other in others:
            if other.id not in found:
                continue
            address = choice.at_host(other.member_address, choice.host_of(found[other.id]))
            if address != other.member_address or other.id in redirected:
                log.info("discovery.found", coordinator=other.id, member_address=address)
                redirected.add(other.id)
                readdress(other.id, address)


def _has_one_host(member: Coordinator) -> bool:
    """Returns whether the member's API and member listeners have the same host."""
    return choice.host_of(member.member_address) in map(choice.host_of, member.api_addresses)


async def _recorded_address(member: Coordinator, own: Credentials) -> str:
    """Returns the first recorded address at which the member answers, or ""; its host name may lead to a new place."""
    for address in member.api_addresses:
        if await coordinator_at(address, roots_pem=own.bundle_pem, trust_domain=own.trust_domain) == member.id:
            return address
    return ""
