"""Applies an agent's host port table (`ports`) to the kernel, and deletes the UDP flows that it makes stale."""

import asyncio
import functools
from collections.abc import Awaitable, Callable
from ipaddress import IPv4Address

import structlog

from cloudless.agent.network.kernel import conntrack, nft
from cloudless.agent.network.kernel.conntrack import Flow
from cloudless.agent.network.ports import HostPorts
from cloudless.aio.waiting import run_to_completion
from cloudless.core.overlay.embedded import Embedding

log = structlog.get_logger(__name__)


class PortTable:
    """Writes the host port table. Event loop only. `run` calls a function in a thread. `ipv6` is None without IPv6."""

    def __init__(self, ports: HostPorts, run: Callable[..., Awaitable[object]], ipv6: Embedding | None) -> None:
        self.writing = asyncio.Lock()  # one writer at a time
        self._ports = ports
        self._run = run
        self._ipv6 = ipv6
        self._stale = True  # the kernel's table is outdated or unknown
        self._served: frozenset[int] = frozenset()  # the UDP host ports in the kernel's table

    async def write(self, *, changed: bool = True) -> None:
        """Returns once the kernel's table is current. With `changed` False, writes only if an earlier write failed.
        Raises the errors of `nft.run`."""
        self._stale = self._stale or changed
        if not self._stale:
            return
        async with self.writing:
            if not self._stale:
                return  # a concurrent call has already written the table
            script, served = self._ports.table(), self._ports.datagram_ports()
            self._stale = False
            try:
                await run_to_completion(self._run(nft.run, script))
            except BaseException:
                self._stale = True
                raise
            opened, self._served = served - self._served, served
        if opened:
            # A flow that began while the port had no target would keep going to this host itself.
            await self._forget(
                lambda flow: (
                    flow.sent_to[1] in opened
                    and flow.answered_from == flow.sent_to[0]
                    and conntrack.is_own(flow.answered_from)
                )
            )

    def outdate(self) -> None:
        """Makes the next `write` replace the table."""
        self._stale = True

    def lost(self) -> None:
        """Records that the kernel's table was removed."""
        self._stale, self._served = True, frozenset()

    async def forget(self, address: IPv4Address) -> None:
        """Deletes the UDP flows of a removed replica, as the next replica at its address may be in another
        namespace."""
        await self._forget(lambda flow: flow.has(address), of=address)

    async def _forget(self, unwanted: Callable[[Flow], bool], *, of: IPv4Address | None = None) -> None:
        """Deletes the matching UDP flows from connection tracking, and only logs a failure."""
        try:
            await self._run(functools.partial(conntrack.forget_datagrams, unwanted, self._ipv6, of=of))
        except OSError as error:
            log.warning("network.flows_kept", cause=error.strerror)
