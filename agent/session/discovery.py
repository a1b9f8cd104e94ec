"""Connects the `Finder` to this device's network, as `discovery.methods` allows."""

import asyncio
import contextlib
import sys
from collections.abc import Callable, Iterable, Sequence
from functools import cached_property
from typing import Final

import structlog

from cloudless.agent.device.network import addresses
from cloudless.agent.device.system import System
from cloudless.agent.node_network import NodeNetwork
from cloudless.agent.overlay.mesh_port import bind, read_into
from cloudless.agent.rootless import host as host_network
from cloudless.agent.session.client import Session
from cloudless.agent.session.finder import Finder, Source
from cloudless.agent.session.nearby import NearbyPeers
from cloudless.aio.datagrams import UdpSocket
from cloudless.config import AgentConfig
from cloudless.core.overlay.paths import Endpoint
from cloudless.discovery import calls, choice
from cloudless.discovery.probe import coordinator_at
from cloudless.discovery.source import multicast_source
from cloudless.errors import Unavailable
from cloudless.identity.credentials import Credentials
from cloudless.identity.keys import load_key_pem, public_key_sha256

log = structlog.get_logger(__name__)

_QUERY_TIMEOUT_S: Final = 60.0


class Discovery:
    """Runs the enabled discovery methods. Event loop only. `learnt` returns the addresses that a coordinator last
    advertised."""

    def __init__(
        self,
        config: AgentConfig,
        network: NodeNetwork,
        *,
        credentials: Callable[[], Credentials],
        learnt: Callable[[], Sequence[str]],
        jitter: Callable[[], float],
    ) -> None:
        """Creates the Finder with the sources that `discovery.methods` enables."""
        self._config, self._network, self._credentials = config, network, credentials
        self._methods = config.discovery.methods
        self._socket: UdpSocket | None = None  # for calls, on a node without the overlay
        self._has_tried_to_bind = False
        sources: dict[str, Source] = {
            choice.LOCALHOST: self._on_localhost,
            choice.MDNS: self._over_mdns,
            choice.PEERS: self._from_peers,
        }

        def reachable() -> Sequence[str]:  # the storage process dials them too
            """Returns the learnt addresses, after making them reachable on the host's network."""
            host_network.reach(known := learnt())
            return known

        self.finder = Finder(
            configured=config.coordinators,
            learnt=reachable,
            verify=self._verify,
            sources={method: source for method, source in sources.items() if method in self._methods},
            jitter=jitter,
        )

    def call_port(self) -> int:
        """Returns the UDP port at which this node takes a coordinator's calls, or 0 for none."""
        if choice.CALLS not in self._methods:
            return 0
        self._listen()  # the first Hello may ask before `run` has begun
        return self._socket.port if self._socket is not None else self._network.membership.port

    async def run(self, session: Session) -> None:
        """Listens for calls and searches for coordinators and peers until cancelled. Start the overlay first."""
        overlay = self._network.overlay
        with contextlib.ExitStack() as stack:
            stack.callback(self._stop_listening)
            if choice.CALLS in self._methods:
                self._listen()
            async with asyncio.TaskGroup() as group:
                if overlay is not None and choice.MDNS in self._methods:
                    membership = self._network.membership
                    nearby = NearbyPeers(
                        membership, self._key_sha256, session.is_served, self._own_addresses, overlay.found_at
                    )
                    group.create_task(nearby.run())
                await self.finder.run(session)

    def directions(self, session: Session) -> Sequence[str]:
        """Returns the coordinators' addresses that this node tells a peer which asks."""
        return self.finder.addresses() if choice.PEERS in self._methods and session.connected else ()

    def _own_addresses(self) -> Sequence[str]:
        """Returns this device's IP addresses, or its multicast source address if none is found."""
        return addresses(System.here(), bridge=self._config.runtime.bridge) or (multicast_source(),)

    def _listen(self) -> None:
        """Binds the mesh's UDP port to take coordinators' calls, unless the overlay has it. Tries only once, and logs a
        warning if that fails."""
        overlay = self._network.overlay
        if self._has_tried_to_bind or not self._config.mesh.listen or (overlay and overlay.available):
            return
        self._has_tried_to_bind = True
        try:
            socket = self._socket = bind(self._config.mesh.listen)
        except OSError as error:
            log.warning("discovery.failed", method=choice.CALLS, cause=str(error), remedy="check mesh.listen")
            return
        asyncio.get_running_loop().add_reader(socket.fileno(), read_into, socket, self.take_call)

    def _stop_listening(self) -> None:
        socket, self._socket, self._has_tried_to_bind = self._socket, None, False
        if socket is not None:
            asyncio.get_running_loop().remove_reader(socket.fileno())
            socket.close()

    def take_call(self, datagram: bytes, source: Endpoint) -> None:
        """Passes on the address in a coordinator's call, and ignores any other datagram."""
        if choice.CALLS not in self._methods:
            return
        if calls.is_call(datagram) and (hint := calls.hint(datagram, source=source[0], key_sha256=self._key_sha256)):
            self.finder.called(hint)

    @cached_property
    def _key_sha256(self) -> str:
        return public_key_sha256(load_key_pem(self._credentials().key_pem).public_key())

    async def _verify(self, address: str) -> bool:
        """Returns whether a coordinator of this fabric answers at the address."""
        own = self._credentials()
        host_network.reach([address])
        return bool(await coordinator_at(address, roots_pem=own.bundle_pem, trust_domain=own.trust_domain))

    async def _on_localhost(self) -> Sequence[str]:
        """Returns the localhost addresses to try, derived from the known coordinators' addresses."""
        return choice.on_localhost(self.finder.addresses())

    async def _from_peers(self) -> Sequence[str]:
        """Asks the overlay's peers for the coordinators' addresses."""
        overlay = self._network.overlay
        return () if overlay is None else await overlay.ask_for_coordinators()

    async def _over_mdns(self) -> Sequence[str]:
        """Queries mDNS for coordinators in a child process, because the agent would never get the library's memory
        back."""
        if not choice.any_on_lan(self.finder.addresses()):
            return ()
        return await host_network.run(self._ask_mdns(choice.fabric_tags(self._credentials().history_pem)))

    @staticmethod
    async def _ask_mdns(tags: Iterable[str]) -> Sequence[str]:
        """Runs an mDNS query for the tags in a subprocess, and returns the addresses that it prints."""
        command = ("-P", "-m", "cloudless.discovery.mdns", *tags)
        pipe = asyncio.subprocess.PIPE
        child = await asyncio.create_subprocess_exec(sys.executable, *command, stdout=pipe, stderr=pipe)
        try:
            out, errors = await asyncio.wait_for(child.communicate(), _QUERY_TIMEOUT_S)
        finally:
            if child.returncode is None:
                with contextlib.suppress(ProcessLookupError):
                    child.kill()
                await child.wait()
        if child.returncode:
            raise Unavailable(errors.decode(errors="replace").strip().rpartition("\n")[2] or "the query was killed")
        return out.decode().split()
