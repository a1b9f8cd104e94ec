"""Assembles the overlay on this node: UDP socket, TUN device, routes and mesh.

The socket is opened at start, because its port is advertised to peers. The other parts are imported and created when
the first peer appears, so a single node does not pay for them.
"""

import asyncio
import contextlib
import errno
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from ipaddress import IPv4Network
from types import ModuleType
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.agent.device.network import router
from cloudless.agent.device.system import System
from cloudless.agent.network.addresses import gateway, mesh_link
from cloudless.agent.overlay import device
from cloudless.agent.overlay.device import Tun
from cloudless.agent.overlay.directions import Directions
from cloudless.agent.overlay.membership import Membership
from cloudless.agent.overlay.mesh_port import open_socket, read_into
from cloudless.agent.overlay.port_mapping import PortMapper
from cloudless.agent.state.descriptors import Descriptors
from cloudless.aio.datagrams import UdpSocket
from cloudless.api.v1.session_pb2 import NetworkPath
from cloudless.config import MeshConfig
from cloudless.core.model import Feature
from cloudless.core.overlay import host_networks, packets
from cloudless.core.overlay.diagnosis import Facts
from cloudless.core.overlay.paths import Endpoint
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.host.deferred_imports import deferred
from cloudless.identity.credentials import Credentials

if TYPE_CHECKING:
    from cloudless.agent.overlay.fastpath import FastPath
    from cloudless.agent.overlay.mesh import Mesh
    from cloudless.agent.overlay.nat_discovery import NatTraversal
    from cloudless.agent.overlay.relaying import NodeRelay

log = structlog.get_logger(__name__)

# The peers that have a session, the busiest first, each with its address; None: the path is relayed.
type Paths = Mapping[str, Endpoint | None]

REACH, FAST_PATH = "overlay", "overlay.fast-path"
FEATURES: Final = (REACH, FAST_PATH, host_networks.FEATURE)
_RETRY_DELAY_S: Final = 30.0
_ROUTES_S: Final = 30.0  # how often to check that the routes still exist
_REPORT_DELAY_S: Final = 10.0  # a briefly unreachable peer is not reported
_NAMED_MAX: Final = 5
_ASK_TIMEOUT_S: Final = 15.0


class Overlay:
    """Runs the overlay on this node. Event loop only. `credentials` returns the current credentials, `own` this
    device's addresses, and `coordinators` the coordinators' addresses. `changed` is called when `features` changes.
    `call` asks a node, through the coordinators, to `meet` this one. The socket and the device are kept in
    `descriptors`, if given."""

    def __init__(
        self,
        config: MeshConfig,
        membership: Membership,
        *,
        bridge: str,
        credentials: Callable[[], Credentials],
        own: Callable[[], Sequence[str]],
        changed: Callable[[], None],
        call: Callable[[str], None],
        coordinators: Callable[[], Sequence[str]],
        descriptors: Descriptors | None = None,
        directions: Callable[[], Sequence[str]] = tuple,
        overlaps: Callable[[], Sequence[Feature]] = tuple,
        on_call: Callable[[bytes, Endpoint], None] = lambda datagram, source: None,
        access_port: int = 0,
    ) -> None:
        """Prepares the overlay, which `run` starts. `directions` returns the coordinators' addresses that peers may
        learn. `on_call` gets all that is not QUIC. `access_port` is that of the WireGuard gateway, for the diagnosis of
        firewalls."""
        self.directions = Directions(directions)
        self.overlaps, self.on_call, self.access_port = overlaps, on_call, access_port
        self._descriptors = descriptors
        self._paths: Paths = {}  # those of the last mesh, in this process or the previous one
        self._config = config
        self._membership = membership
        self._bridge, self._name = bridge, mesh_link(bridge)
        self._credentials = credentials
        self._own = own
        self._changed = changed
        self._call = call
        self._coordinators = coordinators
        self._mesh: Mesh | None = None
        self._mapper: PortMapper | None = None
        self._fast: list[Feature] = []  # the fast path feature; empty until the mesh has started
        self._why_not = device.why_not() if config.listen else "disabled: mesh.listen is empty"
        self._members_changed = asyncio.Event()
        self._reach_changed = asyncio.Event()

    @property
    def available(self) -> bool:
        """Returns whether this node is part of the overlay."""
        return not self._why_not

    @property
    def features(self) -> list[Feature]:
        """Returns the features that say whether replicas here reach those on other nodes, and how fast."""
        return [self._reach, *self._fast, *self.overlaps()]

    @property
    def _reach(self) -> Feature:
        """Returns the feature that reports why the overlay is unavailable, or its unreachable peers."""
        if self._why_not:
            return Feature(REACH, False, self._why_not)
        lost = self._mesh.unreachable() if self._mesh is not None else {}
        named = [f"no path to {name}: {why}" for name, why in sorted(lost.items())[:_NAMED_MAX]]
        more = [f"and {len(lost) - _NAMED_MAX} more"] if len(lost) > _NAMED_MAX else []
        return Feature(REACH, True, "; ".join(named + more))

    async def preload(self) -> None:
        """Imports the mesh module in a thread, if the overlay is available."""
        if self.available:
            with contextlib.suppress(ImportError):  # `run` reports it
                await asyncio.to_thread(_load)

    def paths(self) -> Paths:
        return self._paths if self._mesh is None else self._mesh.paths()

    def resume(self, paths: Paths) -> None:
        """Sets the sessions that `run` opens again. Call it before `run`."""
        self._paths = paths

    def renewed(self) -> None:
        """Makes new sessions use the current credentials. Call it when they change."""
        if self._mesh is not None:
            self._mesh.renew(self._credentials())

    def meet(self, node_id: str) -> None:
        """Dials a node that wants a session with this node but may be unable to begin one."""
        if self._mesh is not None:
            self._mesh.meet(node_id)

    def found_at(self, node_id: str, endpoints: Sequence[Endpoint]) -> None:
        """Dials a peer that is announced at these endpoints on the LAN."""
        if self._mesh is not None:
            self._mesh.found_at(node_id, endpoints)

    async def path(self, node_id: str) -> NetworkPath:
        """Returns the path to a peer. Raises as `present` and `Mesh.path` do."""
        return await self.present().path(node_id)

    async def ask_for_coordinators(self) -> list[str]:
        """Asks some peers for the coordinators' addresses. Raises NotFound, TimeoutError."""
        async with asyncio.timeout(_ASK_TIMEOUT_S):
            return [] if self._mesh is None else await self._mesh.ask_for_coordinators()

    def present(self) -> Mesh:
        """Returns the current mesh. Raises FailedPrecondition(reason="OverlayUnavailable") if there is none."""
        if self._mesh is None:
            why = self._why_not or "the overlay has no other nodes yet"
            raise FailedPrecondition(f"this node is not in the overlay network: {why}", reason="OverlayUnavailable")
        return self._mesh

    def relayed_by_coordinators(self) -> list[str]:
        """Returns the first address of each peer whose packets now go through a relay that is not a node."""
        if self._mesh is None:
            return []
        neighbours = self._mesh.neighbours.values()
        of_nodes = {endpoint for state in neighbours if state.peer.relays for endpoint in state.peer.endpoints}
        relayed = (state for state in neighbours if state.current is not None and state.is_relayed)
        peers = (state.peer for state in relayed if state.current and state.current.path.endpoint not in of_nodes)
        return sorted(str(IPv4Network(peer.subnets[0])[1]) for peer in peers if peer.subnets)

    async def facts(self, away: Collection[str]) -> Facts:
        """Collects the facts for a diagnosis, which takes several seconds if a node is unreachable. `away`: nodes that
        the coordinators cannot reach."""
        from cloudless.agent.overlay import diagnostics

        links = (self._bridge, self._name)
        facts = await diagnostics.of_node(
            self._config, self._membership, links=links, why_not=self._why_not, away=away, access_port=self.access_port
        )
        return facts if self._mesh is None else await diagnostics.of_mesh(facts, self._mesh)

    def moved(self) -> None:
        """Tells the mesh and the port mapper that this device's addresses have changed."""
        if self._mesh is not None:
            self._mesh.moved()
        if self._mapper is not None:
            self._mapper.moved()

    async def run(self) -> None:
        """Runs the overlay while this device supports it, until cancelled."""
        if self._why_not:
            log.warning("mesh.unavailable", cause=self._why_not)
            return
        self._membership.watch(self._members_changed.set)
        unwatch = self._membership.subnets.watch(self._members_changed.set)
        try:
            while True:
                try:
                    await self._serve()
                except (CloudlessError, OSError, ImportError) as error:
                    self._why_not = str(error)
                    if self._descriptors is not None:
                        self._descriptors.drop(device.KEPT)
                    log.warning("mesh.unavailable", cause=str(error), retry_in_ms=int(_RETRY_DELAY_S * 1000))
                    self._changed()
                    await asyncio.sleep(_RETRY_DELAY_S)
                    self._why_not = ""
                    self._changed()
        finally:
            unwatch()

    async def _serve(self) -> None:
        """Opens the UDP socket, waits until the node has peers, and then runs the mesh on it."""
        config, kept, loop = self._config, self._descriptors, asyncio.get_running_loop()
        # With other settings, the stand-in of the previous run must not resume.
        settings, create = f"{config.listen} {config.mtu} {config.relay_bytes}", partial(open_socket, config.listen)
        socket = UdpSocket(opened=create() if kept is None else kept.socket("mesh", settings, create))
        self._membership.listen(socket.port)
        if self._membership.is_alone:  # otherwise the queued packets are for the mesh
            loop.add_reader(socket.fileno(), read_into, socket, self.on_call)  # until the mesh reads the socket
        try:
            while self._membership.is_alone:
                self._members_changed.clear()
                await self._members_changed.wait()
            await self._carry(socket, await asyncio.to_thread(_load))
        finally:
            loop.remove_reader(socket.fileno())
            self._membership.listen(0)
            socket.close()

    async def _carry(self, socket: UdpSocket, mesh_module: ModuleType) -> None:
        """Creates the TUN device and the mesh, and carries packets until cancelled or until either fails."""
        loop = asyncio.get_running_loop()
        ipv6 = self._membership.subnets.ipv6
        slow = mesh_module.why_unavailable() if self._config.fast_path else "disabled: mesh.fast_path"
        tun = Tun(self._name, mtu=self._config.mtu, offload=not slow, descriptors=self._descriptors)
        fast: FastPath | None = None if slow else mesh_module.FastPath(tun.fileno(), socket, ipv6)
        if slow:
            log.warning("mesh.slow", cause=slow)
        self._fast = [Feature(FAST_PATH, not slow, slow)]
        self._changed()

        def refuse(packet: bytes) -> None:
            """Answers a packet that has no path with an ICMP unreachable message."""
            if answer := packets.unreachable(packet, ipv6):
                tun.write(answer)

        mapper = self._mapper = PortMapper(socket.port, lambda: router(System.here()), lambda: outside.moved())
        relay: NodeRelay | None = None
        if self._config.relay_bytes:
            relay = mesh_module.NodeRelay(socket, lambda: self._membership.peers, bytes_per_s=self._config.relay_bytes)
        outside: NatTraversal = mesh_module.NatTraversal(
            self._credentials(),
            socket,
            coordinators=self._coordinators,
            more=self._config.stun,
            relays=self._membership.relays,
            opened=lambda: mapper.endpoint,
            own=self._own,
            learnt=self._membership.set_public_endpoints,
        )
        mesh: Mesh = mesh_module.Mesh(
            self._credentials(),
            socket,
            mtu=self._config.mtu,
            deliver=tun.write,
            refuse=refuse,
            own=self._own,
            changed=self._reach_changed.set,
            call=self._call,
            outside=outside,
            fast=fast,
            ipv6=ipv6,
            relay=relay,
            directions=self.directions,
            other=self.on_call,
            lookups=self._membership.lookups,
        )
        self._mesh = mesh
        mesh.update(self._membership.everybody())  # before the packets that are already queued
        mesh.resume(self._paths)
        loop.add_reader(socket.fileno(), mesh.read)
        gone: asyncio.Future[None] = loop.create_future()

        def carry() -> None:
            """Passes packets from the TUN device to the mesh, and fails `gone` if the device was deleted."""
            try:
                mesh.carry(fast.carry() if fast else tun.read(mesh_module.BATCH))
            except OSError as error:
                if error.errno != errno.EBADFD:
                    raise
                loop.remove_reader(tun.fileno())  # the descriptor would stay readable forever
                if not gone.done():
                    gone.set_exception(OSError(errno.ENODEV, f"the device {self._name} was deleted"))

        async def watch_device() -> None:
            await gone

        loop.add_reader(tun.fileno(), carry)
        failure: Exception | None = None
        log.info("mesh.started", device=self._name, port=socket.port, mtu=self._config.mtu)
        try:
            async with asyncio.TaskGroup() as group:
                group.create_task(mesh.run())
                group.create_task(outside.run())
                if self._config.open_port:
                    group.create_task(mapper.run())
                group.create_task(self._report_reachability())
                group.create_task(watch_device())
                group.create_task(self._follow(mesh, tun))
        except* (CloudlessError, OSError) as failed:
            failure = failed.exceptions[0]  # raising it here would wrap it in a group again
        finally:
            loop.remove_reader(socket.fileno())
            loop.remove_reader(tun.fileno())
            self._paths = mesh.paths()
            mesh.close()
            if fast is not None:
                fast.close()
            tun.close()
            self._mesh = None
        if failure is not None:
            raise failure

    async def _follow(self, mesh: Mesh, tun: Tun) -> None:
        """Keeps the mesh and the routes in sync with the membership."""
        routed: tuple[tuple[IPv4Network, ...], ...] = ()
        subnets = self._membership.subnets
        while True:
            self._members_changed.clear()
            mesh.update(self._membership.everybody())
            if routed != (subnets.fabric, subnets.own[:1]):
                source = gateway(subnets.own[0]).ip if subnets.own else None
                await asyncio.to_thread(tun.route, subnets.fabric, source=source, ipv6=subnets.ipv6)
                routed = (subnets.fabric, subnets.own[:1])
            while not self._members_changed.is_set():
                try:
                    async with asyncio.timeout(_ROUTES_S):
                        await self._members_changed.wait()
                except TimeoutError:
                    if not await asyncio.to_thread(tun.leads_to, subnets.fabric):
                        log.warning("mesh.routes_lost", device=self._name)
                        routed = ()
                        break

    async def _report_reachability(self) -> None:
        """Calls the change callback after a short delay whenever reachability has changed, forever."""
        reported = self._reach
        while True:
            await self._reach_changed.wait()
            await asyncio.sleep(_REPORT_DELAY_S)
            self._reach_changed.clear()
            if self._reach != reported:
                reported = self._reach
                self._changed()


def _load() -> ModuleType:
    """Imports and returns the mesh module."""
    with deferred("service_identity"):  # aioquic needs it only for host names, which nodes do not have
        from cloudless.agent.overlay import mesh

    return mesh
