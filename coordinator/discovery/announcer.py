"""Announces this coordinator over mDNS, if it listens on a LAN."""

import asyncio
import contextlib
import importlib
from collections.abc import Callable
from typing import Final

import structlog

from cloudless.coordinator.cluster.addresses import Directory
from cloudless.coordinator.discovery.own_address import OwnAddress
from cloudless.coordinator.rpc.connections import addresses
from cloudless.discovery import choice
from cloudless.identity.credentials import Credentials

_LOOK_INTERVAL_S: Final = 1.0
_RENEW_S: Final = 600  # a link that went down, or was replaced, has lost its multicast membership

log = structlog.get_logger(__name__)


async def announce(own: OwnAddress, directory: Directory, credentials: Callable[[], Credentials]) -> None:
    """Runs until cancelled. A failure is logged once, and retried: the coordinator works without mDNS."""

    def wanted() -> tuple[list[str], bytes]:
        """Returns the LAN hosts to announce, and the fabric's root certificates."""
        # An advertised address names a second interface on which a wildcard listener is meant to be found.
        further = directory.own_api if addresses.is_wildcard(own.api) else ()
        hosts = dict.fromkeys(map(choice.host_of, (own.here, *further)))
        return [host for host in hosts if choice.is_on_lan(host)], credentials().history_pem

    failure = ""
    while True:
        hosts, roots_pem = current = wanted()
        async with contextlib.AsyncExitStack() as stack:
            try:
                if hosts:
                    await _start(stack, directory.coordinator_id, hosts, own.api, roots_pem)
            except (OSError, ImportError) as error:
                if str(error) != failure:
                    log.warning("discovery.failed", method=choice.MDNS, cause=(failure := str(error)))
            for _ in range(_RENEW_S):
                await asyncio.sleep(_LOOK_INTERVAL_S)
                if wanted() != current:
                    break


async def _start(stack: contextlib.AsyncExitStack, name: str, hosts: list[str], bound: str, roots_pem: bytes) -> None:
    """Announces the coordinator over mDNS on these hosts, until `stack` closes."""
    mdns = await asyncio.to_thread(importlib.import_module, "cloudless.discovery.mdns")
    if hosts := [host for host in mdns.lan_hosts() if host in hosts]:
        port, tags = addresses.split(bound, "listen.api")[1], choice.fabric_tags(roots_pem)
        await stack.enter_async_context(mdns.announced(name, hosts=hosts, port=port, tags=tags))
        log.debug("discovery.announced", hosts=hosts, port=port)
