"""Opens the firewalls for storage. Replicas reach their node's S3 gateway despite their egress rules, and other nodes
reach the chunk server through the overlay. The rules for the host's other links do not change."""

import asyncio
from typing import Final

import structlog

from cloudless.agent.network.addresses import mesh_link
from cloudless.agent.network.firewall import host_firewall
from cloudless.agent.network.isolation import Isolation
from cloudless.aio.waiting import run_to_completion
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

_CHECK_INTERVAL_S: Final = 10.0  # a firewall that reloads drops the rules


class StorageFirewall:
    def __init__(self, isolation: Isolation) -> None:
        self._isolation = isolation
        self._allowed: object = None
        self._due_s = 0.0
        self._failure = ""
        self._writing = asyncio.Lock()

    async def allow(self, s3: frozenset[tuple[str, int]], *, chunk_port: int) -> None:
        """Opens the firewalls for the S3 addresses on the bridge and the chunk port (0: none). It is cheap to
        repeat."""
        async with self._writing:
            now_s, isolation = asyncio.get_running_loop().time(), self._isolation
            replace = (s3, chunk_port) != self._allowed
            if not replace and now_s < self._due_s:
                return
            self._allowed, self._due_s = (s3, chunk_port), now_s + _CHECK_INTERVAL_S
            ports = sorted({(isolation.bridge, port) for _, port in s3})
            ports += [(mesh_link(isolation.bridge), chunk_port)] if chunk_port else []
            try:
                if isolation.s3 != s3:
                    isolation.s3 = s3
                    if isolation.held():
                        await isolation.write()
                await run_to_completion(
                    asyncio.to_thread(host_firewall.allow_storage_ports, isolation.bridge, ports, replace=replace)
                )
            except (CloudlessError, OSError) as error:
                if str(error) != self._failure:
                    log.warning("storage.ports_not_opened", cause=str(error))
                self._failure = str(error)
