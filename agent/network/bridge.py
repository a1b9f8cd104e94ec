"""Manages the replicas' network on one node: a bridge, a network namespace and an address per replica, and host ports.

All objects are named after the agent's bridge and stored in its data directory, so several agents can share a machine.
The only machine-wide change is IP forwarding (`forwarding`).

The existing state is authoritative: a restarted agent passes in the replicas that it found, and `reconcile` removes the
rest.
"""

import asyncio
import contextlib
import errno
import hashlib
import os
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from ipaddress import IPv4Address, IPv4Interface, IPv4Network, ip_address, ip_interface, ip_network
from pathlib import Path

import structlog
from prometheus_client import Gauge, Histogram

from cloudless.agent.network import addresses, forwarding, isolation, load_balancer, namespaces, ports, shaping
from cloudless.agent.network.attached import AttachedReplica, NameServers
from cloudless.agent.network.dns import docker_resolver
from cloudless.agent.network.firewall import host_firewall
from cloudless.agent.network.isolation import Isolation
from cloudless.agent.network.kernel import netfilter
from cloudless.agent.network.kernel.families import families
from cloudless.agent.network.kernel.netlink import Netlink
from cloudless.agent.network.porttable import PortTable
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.rootless import host as host_network
from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import run_to_completion
from cloudless.core.model import PortBinding
from cloudless.core.overlay.subnets import merged
from cloudless.core.rules.host_name import DOCKER_RESOLVER
from cloudless.core.spec import Egress
from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument
from cloudless.host.files import opened

log = structlog.get_logger(__name__)
SETUP_SECONDS = Histogram(
    "cloudless_network_setup_seconds",
    "Time to set up one replica's network",
    buckets=(0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.5, 2),
)
ADDRESSES_USED = Gauge("cloudless_network_addresses_used", "Addresses of the node's subnet in use")

_MTU = 1500
_INNER = "eth0"
_HARDWARE_PREFIX = b"\x02\xc1"  # locally administered
_BRIDGE_NAME_MAX = 15
# A small pool, because the kernel creates network namespaces one at a time.
_THREADS = 4
_RETRY_DELAY_S = 5.0
_TABLES_RETRY_S = 10.0


class ReplicaNetworks:
    """Manages all replica networks of one agent. Event loop only; the system calls run in threads."""

    def __init__(
        self,
        *,
        bridge: str,
        directory: Path,
        subnet: str = "",
        subnets: Subnets | None = None,
        isolation: Isolation | None = None,
    ) -> None:
        """Prepares the networks, which `start` creates. `directory` holds the namespace files. Addresses come from
        `subnets`, or from `subnet` if `subnets` is not given. `isolation` is kept informed of the local replicas; if
        None, they are isolated without knowledge of other nodes. Raises InvalidArgument for a bad bridge or subnet."""
        if not 0 < len(bridge) <= _BRIDGE_NAME_MAX or not all(char.isalnum() or char in "._-" for char in bridge):
            raise InvalidArgument(
                f"runtime.bridge: {bridge!r} is not a link name of at most {_BRIDGE_NAME_MAX} characters",
                reason="BadSetting",
            )
        self.bridge = bridge
        self._subnets = subnets or Subnets(subnet)
        self._directory = Path(os.path.realpath(directory))
        self._allocator = addresses.AddressAllocator(next(iter(self._subnets.own), None))
        self._ports = ports.HostPorts(bridge)
        self.isolation = isolation or Isolation(bridge, self._subnets.ipv6)
        self._ports.families = self._families = families(self._subnets.ipv6)
        self._subnets_changed = asyncio.Event()
        self._followers: list[asyncio.Task[None]] = []
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="network")
        self._table = PortTable(self._ports, self._run, self._subnets.ipv6)

    @property
    def network(self) -> IPv4Network:
        """Returns the subnet for new replicas."""
        assert self._allocator.network is not None, "no subnet was given yet"
        return self._allocator.network

    @property
    def gateway(self) -> IPv4Address:
        return addresses.gateway(self.network).ip

    def namespace_path(self, replica_id: str) -> Path:
        return self._directory / replica_id

    def exists(self, replica_id: str) -> bool:
        """Returns whether the replica's network namespace exists. It does not survive a reboot."""
        return namespaces.exists(self.namespace_path(replica_id))

    def reserve(self, replica_id: str) -> IPv4Address:
        """Allocates the replica's address, before its network is created. Raises ResourceExhausted."""
        address = self._allocator.allocate(replica_id)
        if self._subnets.of(address) not in self._subnets.used:
            self._subnets.use(self._in_use())
        ADDRESSES_USED.set(len(self._allocator))
        return address

    async def ready(self) -> None:
        """Waits until there is a subnet for new replicas. A new node gets it from a coordinator."""
        if self._allocator.network != await self._subnets.first():
            await self._take_subnets()

    async def start(
        self,
        known: Mapping[str, tuple[IPv4Address, Sequence[PortBinding]]],
        *,
        owners: Mapping[str, str] | None = None,
        egress: Mapping[str, Egress | None] | None = None,
        nameservers: Mapping[str, tuple[str, ...]] | None = None,
    ) -> None:
        """Creates the bridge and the table, adopts the networks of `known` replicas, and removes this agent's other
        networks. All adopted replicas serve their host ports until `set_serving`. `owners`, `egress` and `nameservers`
        are as in `ensure`, by replica. Idempotent. Raises FailedPrecondition(reason="NetworkUnavailable")."""
        self._allocator.restore({replica: address for replica, (address, _) in known.items()})
        ADDRESSES_USED.set(len(self._allocator))
        self._ports.close()
        self._ports.shares = await self._run(ports.can_share)
        owners, egress, nameservers = owners or {}, egress or {}, nameservers or {}
        residents = {}
        for replica, (address, bindings) in known.items():
            owner, servers = owners.get(replica, ""), nameservers.get(replica, ())
            self._ports.claim(replica, ports.forwards(address, bindings), owner=owner, adopted=True)
            residents[replica] = self._resident(replica, address, owner, egress.get(replica), servers)
        self.isolation.restore(residents)
        self._note_subnets()
        try:
            await self._run(self._make_bridge)
            await self._run(self._reattach, frozenset(known))
            removed = await self._run(self._remove_unknown, frozenset(known))
        except OSError as error:
            at = f" for {error.filename}" if error.filename else ""
            raise FailedPrecondition(
                f"cannot create the bridge {self.bridge}: {error.strerror}{at}",
                reason="NetworkUnavailable",
                remedy="the agent needs root, a writable /proc/sys/net, and the kernel's bridge and veth drivers",
            ) from None
        await self._table.write()
        await self.isolation.write()
        if not self._followers:
            self._followers = [
                asyncio.create_task(self._follow_subnets(), name="network-subnets"),
                asyncio.create_task(self._keep_tables(), name="network-tables"),
            ]
        for replica in removed:
            log.info("network.leftover_removed", replica=replica, bridge=self.bridge)

    async def ensure(
        self,
        replica_id: str,
        bindings: Sequence[PortBinding],
        *,
        owner: str = "",
        egress_bps: int = 0,
        egress: Egress | None = None,
        users: Path | None = None,
        nameservers: tuple[str, ...] = (),
    ) -> IPv4Address:
        """Creates the replica's network and host ports. Idempotent; recreates what a reboot removed.

        `owner` is NAMESPACE/WORKLOAD. Replicas with the same owner share host ports (an empty owner shares none), and
        other namespaces are blocked from the start. `egress_bps`: the egress limit in bits per second; 0: none.
        `egress`: the allowed destinations outside the fabric; None: all. `users`: the file of the user namespace that
        owns the network; None: the agent's. `nameservers` replace the node's for names outside the fabric.

        Raises FailedPrecondition(reason="HostPortInUse"), ResourceExhausted(reason="NoAddress").
        """
        address = self.reserve(replica_id)
        wanted = ports.forwards(address, bindings)
        self._ports.claim(replica_id, wanted, owner=owner)
        began = time.monotonic()
        try:
            await self._run(self._make, replica_id, address, egress_bps, users)
            if DOCKER_RESOLVER in nameservers:
                resolver = addresses.gateway(self._subnets.of(address)).ip
                await self._run(docker_resolver.redirect, self.namespace_path(replica_id), _INNER, resolver)
        except OSError as error:
            raise FailedPrecondition(
                f"cannot create the network of {replica_id}: {error.strerror}", reason="NetworkUnavailable"
            ) from None
        await self._table.write(changed=bool(wanted))
        self.isolation.put(replica_id, self._resident(replica_id, address, owner, egress, nameservers))
        await self.isolation.write()
        SETUP_SECONDS.observe(time.monotonic() - began)
        return address

    async def set_serving(self, replica_ids: frozenset[str]) -> None:
        """Forwards new connections on host ports only to these replicas. Idempotent."""
        await self._table.write(changed=self._ports.set_serving(replica_ids))

    async def remove(self, replica_id: str) -> None:
        """Removes the replica's network. Idempotent."""
        await self._table.write(changed=self._ports.release(replica_id))
        await self._run(self._destroy, replica_id)
        self.isolation.drop(replica_id)
        await self.isolation.write()
        if (address := self._allocator.of(replica_id)) is not None:
            # After the tables are written, so that new flows go to a remaining replica.
            await self._table.forget(address)
        self._allocator.release(replica_id)
        self._subnets.use(self._in_use())
        ADDRESSES_USED.set(len(self._allocator))

    async def remove_all(self) -> None:
        """Removes every namespace, link and table of this agent, the bridge last. Idempotent."""
        await self._end_followers()
        self._ports.close()
        self._allocator.restore({})
        ADDRESSES_USED.set(0)
        await self._run(self._remove_unknown, frozenset())
        await self._run(self._remove_bridge)
        async with self._table.writing:
            await self._run(ports.remove_table, self.bridge)
            await self._run(load_balancer.remove_table, self.bridge)
            await self._run(isolation.remove_tables, self.bridge)
            with contextlib.suppress(OSError):  # there is no packet filter
                await self._run(host_firewall.remove_rules, self.bridge)
            self._table.lost()

    async def close(self) -> None:
        """Releases threads and sockets, and keeps the networks. Returns only when no kernel change is in progress, as
        the caller may remove the networks next."""
        self._ports.close()
        await self._end_followers()
        await asyncio.to_thread(self._threads.shutdown)

    async def _end_followers(self) -> None:
        """Cancels the background tasks, which would write the tables again."""
        followers, self._followers = self._followers, []
        await cancel_all(followers)

    # The subnets may change while replicas run. Running replicas keep their addresses.

    def _in_use(self) -> frozenset[IPv4Network]:
        """Returns the subnets in which replicas have addresses."""
        return frozenset(self._subnets.of(address) for address in self._allocator.in_use())

    def _note_subnets(self) -> None:
        """Updates the allocator, the record of used subnets and the port rules with the current subnets."""
        self._allocator.network = next(iter(self._subnets.own), None)
        self._subnets.use(self._in_use())
        self._ports.networks = merged(self._subnets.on_bridge)
        self._ports.fabric = self._subnets.fabric
        self._ports.chunk_port = self._subnets.chunk_port

    async def _take_subnets(self) -> None:
        """Applies changed subnets to the allocator, the bridge and the port table."""
        before = self._ports.table()
        self._note_subnets()
        if self._ports.table() != before:
            self._table.outdate()
        await self._run(self._make_bridge)
        await self._table.write(changed=False)

    async def _follow_subnets(self) -> None:
        """Applies each change of the node's subnets, and retries after a failure."""
        unwatch = self._subnets.watch(self._subnets_changed.set)
        try:
            while True:
                await self._subnets_changed.wait()
                self._subnets_changed.clear()
                try:
                    await self._take_subnets()
                except (OSError, CloudlessError) as error:
                    log.warning("network.subnets_not_taken", bridge=self.bridge, cause=str(error))
                    await asyncio.sleep(_RETRY_DELAY_S)
                    self._subnets_changed.set()
        finally:
            unwatch()

    async def _run[T](self, work: Callable[..., T], *arguments: object) -> T:
        """Runs the blocking function in the network thread pool."""
        return await asyncio.get_running_loop().run_in_executor(self._threads, work, *arguments)

    async def _keep_tables(self) -> None:
        """Restores the tables when another program removes them (`nft flush ruleset`), and the firewall exceptions when
        a firewall starts to drop forwarded traffic."""
        async with contextlib.aclosing(netfilter.changes()) as events:
            async for _ in events:
                failed = False
                while True:
                    try:
                        await self._restore_tables(force=failed)
                        break
                    except (OSError, CloudlessError) as error:
                        failed = True
                        log.warning("network.tables_not_kept", bridge=self.bridge, cause=str(error))
                        await asyncio.sleep(_TABLES_RETRY_S)

    async def _restore_tables(self, *, force: bool) -> None:
        """Rewrites the missing tables, or all of them with `force`."""
        existing = netfilter.tables()
        if force or any(f"{family.name} {ports.table_name(self.bridge)}" not in existing for family in self._families):
            log.warning("network.tables_lost", bridge=self.bridge)
            await self._table.write()
        if self.isolation.is_lost(existing) or force:
            await self.isolation.write()
        await run_to_completion(self._run(host_firewall.allow_forwarding, self.bridge))

    def _make_bridge(self) -> None:
        """Creates the bridge if it is missing, syncs its gateway addresses, and enables forwarding."""
        with Netlink() as kernel:
            link = kernel.link(self.bridge)
            if link is None:
                kernel.add_bridge(self.bridge, address=addresses.hardware_address(self.bridge))
                link = kernel.link(self.bridge)
            if link is None or link.kind != "bridge":
                raise OSError(errno.EEXIST, f"{self.bridge} exists and is not a bridge")
            kernel.set_group(link.index, addresses.LINK_GROUP)
            kernel.set_up(link.index)
            gateways = sorted(addresses.gateway(subnet) for subnet in self._subnets.on_bridge)
            for version, family in zip((4, 6), self._families, strict=False):
                wanted = {ip_interface(family.address(str(gateway))) for gateway in gateways}
                for gateway in wanted:
                    kernel.add_address(link.index, gateway)
                for left in set(kernel.addresses(link.index, version=version)) - wanted:
                    if version == 4 or not left.ip.is_link_local:  # its subnet has no replicas left
                        kernel.delete_address(link.index, left)
        self._set("ipv4", "route_localnet", "1")
        self._set("ipv4", "forwarding", "1")
        forwarding.enable()
        if host_network.is_rootless():  # a replica that sent to its neighbour directly would be blocked
            for link_name in ("all", self.bridge):
                Path(f"/proc/sys/net/ipv4/conf/{link_name}/send_redirects").write_text("0")
        if self._subnets.ipv6 is not None:
            # duplicate address detection would delay neighbour discovery of replicas
            self._set("ipv6", "accept_dad", "0")
            forwarding.enable_ipv6()

    def _reattach(self, known: frozenset[str]) -> None:
        """Attaches the links of known replicas to a recreated bridge."""
        with Netlink() as kernel:
            bridge = kernel.link(self.bridge)
            mine = {self._link_name(replica) for replica in known}
            for link in kernel.links():
                if bridge is not None and link.name in mine and link.master != bridge.index:
                    kernel.set_master(link.index, master=bridge.index)

    def _set(self, family: str, name: str, value: str) -> None:
        """Sets a sysctl of the bridge, unless it has that value already."""
        setting = Path(f"/proc/sys/net/{family}/conf/{self.bridge}/{name}")
        if setting.read_text().strip() != value:  # a hardened service may only read it
            setting.write_text(value)

    def _make(self, replica_id: str, address: IPv4Address, egress_bps: int = 0, users: Path | None = None) -> None:
        """Creates whatever is missing of a replica's namespace, veth pair, addresses and egress limit. Blocks."""
        path, outer = self.namespace_path(replica_id), self._link_name(replica_id)
        with Netlink() as kernel:
            link, bridge = kernel.link(outer), kernel.link(self.bridge)
            if bridge is None:
                raise OSError(errno.ENODEV, f"the bridge {self.bridge} is gone")
            if not namespaces.exists(path):  # an existing namespace may be in use, so it is never replaced
                if link is not None:
                    try:
                        kernel.delete_link(link.index)
                    except OSError as error:
                        if error.errno != errno.ENODEV:  # the kernel also removes it, shortly after its namespace
                            raise
                    link = None
                namespaces.create(path, users=users)
            if link is None:
                self._connect(kernel, outer, path, bridge=bridge.index, address=address)
            elif link.master != bridge.index:
                kernel.set_master(link.index, master=bridge.index)
            # Also for an existing namespace: the agent may have been killed before it configured it.
            namespaces.inside(path, lambda: self._configure(address))
            made = kernel.link(outer)
            assert made is not None
            kernel.set_hairpin(made.index)  # a replica may reach itself through its host port, or a service
            limited = kernel.link(self._shaper_name(replica_id)) is not None
        if egress_bps and not (limited and link is not None):
            shaping.limit(outer, self._shaper_name(replica_id), bits_per_second=egress_bps)

    def _connect(self, kernel: Netlink, outer: str, path: Path, *, bridge: int, address: IPv4Address) -> None:
        """Creates the veth pair that connects a replica's network namespace to the bridge."""
        with opened(path) as handle:
            kernel.add_veth(
                outer,
                master=bridge,
                peer=_INNER,
                peer_namespace=handle,
                # Derived from the IP address, so that ARP caches stay valid when the address is reused.
                peer_address=_HARDWARE_PREFIX + address.packed,
                mtu=_MTU,
            )

    def _configure(self, address: IPv4Address) -> None:
        """Sets the addresses and routes inside a replica's network namespace."""
        with Netlink() as kernel:
            inner = kernel.link(_INNER)
            if inner is None:
                raise OSError(errno.ENODEV, "the replica's link is gone")
            kernel.set_up(1)  # lo is the first link of every namespace
            subnet = self._subnets.of(address)
            kernel.add_address(inner.index, IPv4Interface((address, subnet.prefixlen)))
            kernel.set_up(inner.index)
            gateway = addresses.gateway(subnet).ip
            if host_network.is_rootless():  # `isolation.frames` cannot divert frames to the host there
                kernel.add_route(inner.index, ip_network(gateway))
                kernel.add_narrow_route(inner.index, subnet, gateway=gateway, mtu=_MTU)
            kernel.add_default_route(inner.index, gateway)
            if (ipv6 := self._subnets.ipv6) is not None:
                # All traffic goes through the host, so a static entry replaces neighbour discovery.
                gateway6 = ip_address(ipv6.of(gateway))
                kernel.add_address(inner.index, ip_interface(ipv6.of(address)))
                kernel.add_neighbour(inner.index, gateway6, addresses.hardware_address(self.bridge))
                kernel.add_route(inner.index, ip_network(gateway6))
                kernel.add_default_route(inner.index, gateway6)
            for network in self._subnets.fabric if self._subnets.mtu else ():
                if not network.subnet_of(subnet):
                    # Set the route's MTU, so that no packet is lost to path MTU discovery.
                    kernel.add_narrow_route(inner.index, network, gateway=gateway, mtu=self._subnets.mtu)
                    if ipv6 is not None:
                        kernel.add_narrow_route(
                            inner.index, ip_network(ipv6.of(network)), gateway=gateway6, mtu=self._subnets.mtu
                        )

    def _destroy(self, replica_id: str) -> None:
        """Deletes the replica's links and its network namespace."""
        with Netlink() as kernel:
            for name in (self._link_name(replica_id), self._shaper_name(replica_id)):
                if (link := kernel.link(name)) is not None:
                    kernel.delete_link(link.index)
        namespaces.remove(self.namespace_path(replica_id))

    def _remove_unknown(self, known: frozenset[str]) -> list[str]:
        """Removes this agent's namespaces and links that belong to no known replica. Returns their replica ids."""
        removed = []
        if self._directory.is_dir():
            for path in list(self._directory.iterdir()):
                if path.name not in known:
                    self._destroy(path.name)
                    removed.append(path.name)
        mine = {self._link_name(replica) for replica in known}
        with Netlink() as kernel:
            bridge = kernel.link(self.bridge)
            for link in kernel.links() if bridge is not None else ():
                if bridge and link.master == bridge.index and link.kind == "veth" and link.name not in mine:
                    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
                        kernel.delete_link(link.index)
        return removed

    def _remove_bridge(self) -> None:
        """Deletes the bridge, if it exists, and the networks' directory, if it is empty."""
        with Netlink() as kernel:
            link = kernel.link(self.bridge)
            if link is not None and link.kind == "bridge":
                kernel.delete_link(link.index)
        with contextlib.suppress(OSError):
            self._directory.rmdir()

    def _shaper_name(self, replica_id: str) -> str:
        """Returns the name of the device that limits the replica's egress, if it has a limit."""
        return "ce" + self._link_name(replica_id)[2:]

    def _resident(
        self, replica_id: str, address: IPv4Address, owner: str, egress: Egress | None, nameservers: tuple[str, ...]
    ) -> AttachedReplica:
        """Builds the `AttachedReplica` with the replica's link, address, egress rules and name servers."""
        upstream = tuple(server for server in nameservers if server != DOCKER_RESOLVER)
        path = self.namespace_path(replica_id)
        servers = NameServers(upstream, path) if upstream else None
        return AttachedReplica(self._link_name(replica_id), address, owner.partition("/")[0], egress, servers, path)

    def _link_name(self, replica_id: str) -> str:
        return "cl" + hashlib.sha256(f"{self.bridge}/{self._directory}/{replica_id}".encode()).hexdigest()[:12]
