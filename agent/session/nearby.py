"""Finds this node's peers on its LAN over mDNS, while no coordinator can tell it their new addresses.

A found address is only dialled. The overlay's handshake decides who is there, as it does for any other address.
"""

import asyncio
import contextlib
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

import structlog

from cloudless.agent.overlay.membership import Membership
from cloudless.agent.rootless import host as host_network
from cloudless.aio.tasks import cancel_all
from cloudless.core.overlay.paths import Endpoint
from cloudless.discovery import choice

log = structlog.get_logger(__name__)

_LOOK_INTERVAL_S: Final = 3.0  # longer than an ordinary reconnect
_RETRY_DELAY_S: Final = 30.0


@dataclass(eq=False, repr=False)
class NearbyPeers:
    """Searches the LAN for peers. Event loop only. `is_served` returns whether a coordinator with a leader is
    connected. `addresses` are the device's. `found` gets a peer's id and its announced endpoints."""

    membership: Membership
    key_sha256: str
    is_served: Callable[[], bool]
    addresses: Callable[[], Sequence[str]]
    found: Callable[[str, Sequence[Endpoint]], None]

    async def run(self) -> None:
        """Searches for peers whenever no coordinator serves the node, until cancelled."""
        before: tuple[str, ...] = ()
        searching: list[asyncio.Task[None]] = []
        try:
            while True:
                if (record := self._record()) != before:
                    await cancel_all(searching)
                    before, searching = record, []
                elif record and not searching:
                    searching = [asyncio.create_task(self._keep_searching(record))]
                await asyncio.sleep(_LOOK_INTERVAL_S)
        finally:
            await cancel_all(searching)

    def _record(self) -> tuple[str, ...]:
        """Returns the node's name, port and addresses; empty while it has no reason to search."""
        if self.is_served() or not self.membership.peers or not self.membership.port:
            return ()
        hosts = [address for address in self.addresses() if choice.is_on_lan(address)]
        return (choice.node_name(self.key_sha256), str(self.membership.port), *hosts) if hosts else ()

    async def _keep_searching(self, record: Sequence[str]) -> None:
        """Runs the mDNS search forever, restarts it after a delay, and logs each new cause of failure."""
        loop, failure = asyncio.get_running_loop(), ""
        while True:
            try:
                cause = await host_network.run(_search(record, lambda line: loop.call_soon_threadsafe(self.take, line)))
            except OSError as error:
                cause = str(error)
            if cause != failure:
                log.warning("discovery.failed", method=choice.MDNS, cause=(failure := cause))
            await asyncio.sleep(_RETRY_DELAY_S)

    def take(self, line: str) -> None:
        """Parses a line of `cloudless.discovery.nodes`, and passes the endpoints of a known peer to `found`."""
        name, port, *hosts = line.split()
        for peer in self.membership.peers.values():
            if choice.node_name(peer.key_sha256) == name:
                self.found(peer.node_id, [(host, int(port)) for host in hosts])


async def _search(record: Sequence[str], take: Callable[[str], object]) -> str:
    """Runs the mDNS search in a child process, and passes each line to `take`. Returns the cause if the child ends."""
    pipe, command = asyncio.subprocess.PIPE, ("-P", "-m", "cloudless.discovery.nodes", *record)
    child = await asyncio.create_subprocess_exec(sys.executable, *command, stdin=pipe, stdout=pipe, stderr=pipe)
    assert child.stdout is not None
    assert child.stderr is not None
    last = asyncio.ensure_future(_last_line(child.stderr))
    try:
        async for line in child.stdout:
            take(line.decode())
        return await last or "the search was killed"
    finally:
        with contextlib.suppress(ProcessLookupError):
            child.kill()
        await cancel_all([last])
        await child.wait()


async def _last_line(stream: asyncio.StreamReader) -> str:
    """Reads the stream to its end, and returns its last non-empty line."""
    line = b""
    while more := await stream.read(4096):
        line = (line + more)[-4096:]
    return line.decode(errors="replace").strip().rpartition("\n")[2]
