"""Creates a replica's sandbox: its address, network, files and user namespace.

A containerd record describes the sandbox, so that a restarted agent finds it (see `labels`).
"""

import asyncio
import contextlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from ipaddress import IPv4Address
from pathlib import Path

import structlog
from google.protobuf import any_pb2

from cloudless.agent.network.addresses import ServerFor, gateway
from cloudless.agent.network.bridge import ReplicaNetworks
from cloudless.agent.network.isolation import Isolation
from cloudless.agent.network.subnets import Subnets
from cloudless.agent.runtime.containerd import labels
from cloudless.agent.runtime.containerd.api import containers_pb2
from cloudless.agent.runtime.containerd.client import Client
from cloudless.agent.runtime.containerd.oci import idmap, shared_namespaces, spec
from cloudless.agent.runtime.containerd.oci.idmap import UserNamespace
from cloudless.agent.runtime.containerd.sandbox import pause, sandbox_names
from cloudless.agent.runtime.containerd.sandbox.sandbox_files import Directories
from cloudless.agent.runtime.containerd.tasks import RUNTIME, SPEC_TYPE, Tasks
from cloudless.agent.runtime.containerd.volumes.storage import Storage
from cloudless.agent.runtime.ids import CONTAINERS, IdAllocator
from cloudless.agent.runtime_api import Sandbox
from cloudless.config import RuntimeConfig
from cloudless.core.model import PortBinding
from cloudless.core.spec import all_containers, running_containers
from cloudless.errors import AlreadyExists, InvalidArgument

log = structlog.get_logger(__name__)


@dataclass(eq=False)
class Sandboxes(Mapping[str, labels.SandboxRecord]):
    """Maps replica ids to this node's sandboxes. Changes require the replica's lock. Event loop only."""

    config: RuntimeConfig
    folders: Directories
    storage: Storage
    _: KW_ONLY
    resolver: ServerFor | None
    subnets: Subnets
    isolation: Isolation | None

    def __post_init__(self) -> None:
        self._networks = self._new_networks()
        self._ids = IdAllocator(CONTAINERS)
        self._records: dict[str, labels.SandboxRecord] = {}

    def __getitem__(self, replica_id: str) -> labels.SandboxRecord:
        return self._records[replica_id]

    def __iter__(self) -> Iterator[str]:
        return iter(self._records)

    def __len__(self) -> int:
        return len(self._records)

    async def adopt(self, records: Sequence[containers_pb2.Container]) -> None:
        """Adopts the sandboxes that containerd has records of, with their networks."""
        found = [labels.read_sandbox(record.labels) for record in records if labels.CONTAINER not in record.labels]
        self._records = {sandbox.replica_id: sandbox for sandbox in found}
        self._ids.restore({sandbox.replica_id: sandbox.first_user for sandbox in found if sandbox.first_user})
        networks: dict[str, tuple[IPv4Address, Sequence[PortBinding]]] = {
            sandbox.replica_id: (IPv4Address(sandbox.address), sandbox.ports)
            for sandbox in found
            if not sandbox.host_network
        }
        await self._networks.start(
            networks,
            owners={sandbox.replica_id: _owner(sandbox) for sandbox in found},
            egress={sandbox.replica_id: sandbox.egress for sandbox in found},
            nameservers=await asyncio.to_thread(
                lambda: {replica: self.folders.nameservers(replica) for replica in networks}
            ),
        )

    async def remove_strays(self) -> None:
        """Removes the files of sandboxes without a record, which a killed agent left behind."""
        for holder in (self.storage, self.folders):
            for replica in holder.known() - set(self._records):
                try:
                    await asyncio.to_thread(holder.remove, replica)
                except OSError as error:  # a process that the killed agent started still has a file open
                    log.warning("sandbox.stray_kept", replica=replica, cause=str(error))

    async def close(self) -> None:
        """Stops managing the networks. Running replicas keep theirs."""
        await self._networks.close()
        self._networks = self._new_networks()

    def _new_networks(self) -> ReplicaNetworks:
        return ReplicaNetworks(
            bridge=self.config.bridge,
            subnets=self.subnets,
            directory=self.folders.network,
            isolation=self.isolation,
        )

    async def make(self, client: Client, tasks: Tasks, sandbox: Sandbox) -> labels.SandboxRecord:
        """Creates a sandbox, and leaves nothing behind on failure. Raises InvalidArgument for a spec that containerd
        cannot run."""
        replica = sandbox.replica_id
        if any(container.process for container in all_containers(sandbox.spec)):
            raise InvalidArgument("containerd runs images, not host processes", reason="FeatureMissing")
        context = sandbox.spec.security_context
        host_network = bool(context and context.host_network)
        has_users = context is not None and context.host_users is False
        first_user = self._ids.allocate(replica, like=sandbox.files_id) if has_users else 0
        ports = tuple(
            PortBinding(port.name, port.container_port, port.host_port, port.protocol)
            for container in running_containers(sandbox.spec)
            for port in container.ports
        )
        # Save before writing the record, because a restarted agent would complete the sandbox from the record.
        await asyncio.to_thread(sandbox_names.save, self.folders.names(replica), sandbox)
        if not host_network:
            await self._networks.ready()
        address = self.config.process_address if host_network else str(self._networks.reserve(replica))
        written = labels.sandbox_labels(
            sandbox, address=address, ports=ports, host_network=host_network, first_user=first_user
        )
        record = containers_pb2.Container(
            id=labels.sandbox_id(replica),
            labels=written,
            runtime=containers_pb2.Container.Runtime(name=RUNTIME),
            spec=any_pb2.Any(type_url=SPEC_TYPE, value=b"{}"),
        )
        made = labels.read_sandbox(written)
        request = containers_pb2.CreateContainerRequest(container=record)
        with contextlib.suppress(AlreadyExists):
            await client.call(client.containers.Create, request)
        try:
            await self.repair(made)
        except BaseException:
            await tasks.remove(record.id)
            if not host_network:
                await self._networks.remove(replica)
            await asyncio.to_thread(self.folders.remove, replica)
            self._ids.release(replica)
            raise
        self._records[replica] = made
        log.info("sandbox.created", replica=replica, workload=sandbox.workload, address=address)
        return made

    async def repair(self, known: labels.SandboxRecord) -> None:
        """Creates the missing parts of a sandbox."""
        address = "" if known.host_network else known.address
        node = str(gateway(self.subnets.of(IPv4Address(address))).ip) if address else known.address
        nameservers = await asyncio.to_thread(
            self.folders.make,
            known.replica_id,
            address=address,
            addresses=sandbox_names.Addresses(known.address, node),
            namespace=known.namespace,
            resolver=self.resolver(IPv4Address(address)) if self.resolver is not None and address else "",
        )
        users = self._users(known)
        if users is not None:
            await asyncio.to_thread(idmap.ensure, users)
        if not known.host_network:
            await self._networks.ensure(
                known.replica_id,
                known.ports,
                owner=_owner(known),
                egress_bps=known.egress_bps,
                egress=known.egress,
                nameservers=nameservers,
                users=users.namespace if users else None,
            )

    async def repair_network(self, replica_id: str) -> None:
        """Recreates the replica's network after a reboot."""
        known = self._records[replica_id]
        if not known.host_network and not self._networks.exists(replica_id):
            await self.repair(known)

    async def share(self, sandbox: Sandbox) -> shared_namespaces.SharedNamespaces | None:
        """Returns the namespaces that the replica's containers share, creating them if missing. Returns None if there
        is only one container, whose shared memory is then freed whenever it exits. Raises FailedPrecondition."""
        if len(all_containers(sandbox.spec)) < 2:
            return None
        shared, users = self.folders.shared(sandbox.replica_id), self.users(sandbox.replica_id)
        await asyncio.to_thread(
            shared_namespaces.ensure, shared, shm_size_bytes=sandbox.spec.shm_size_bytes, users=users
        )
        return shared

    async def pause(self, tasks: Tasks, sandbox: Sandbox, host: spec.Host) -> Path:
        """Returns the PID namespace that the replica's containers share, creating it if missing. Raises
        FailedPrecondition."""
        network, file = self.network_namespace(sandbox.replica_id), self.folders.log(sandbox.replica_id, pause.NAME)
        return await pause.ensure(tasks, sandbox, host, network=network, log=file)

    async def remove(self, tasks: Tasks, replica_id: str) -> None:
        """Removes a sandbox whose containers are already gone. The record is deleted last, so that an interrupted
        removal can be repeated."""
        await pause.remove(tasks, replica_id)
        if not self._records[replica_id].host_network:
            await self._networks.remove(replica_id)
        await asyncio.to_thread(self.storage.remove, replica_id)
        await asyncio.to_thread(self.folders.remove, replica_id)
        self._ids.release(replica_id)
        await tasks.remove(labels.sandbox_id(replica_id))
        del self._records[replica_id]
        log.info("sandbox.removed", replica=replica_id)

    def users(self, replica_id: str) -> UserNamespace | None:
        """Returns the replica's user namespace; None if it uses the host's."""
        return self._users(self._records[replica_id])

    def _users(self, known: labels.SandboxRecord) -> UserNamespace | None:
        """Returns the sandbox's user namespace, or `None` if it has none."""
        return self.folders.users(known.replica_id, known.first_user) if known.first_user else None

    def network_namespace(self, replica_id: str) -> Path | None:
        """Returns the path of the replica's network namespace; None if it uses the host's."""
        return None if self._records[replica_id].host_network else self._networks.namespace_path(replica_id)

    def resolves(self) -> bool:
        """Returns whether replicas use the agent's resolver, as far as is known before the node has a subnet."""
        if self.resolver is None:
            return False
        return not self.subnets.own or any(self.resolver(subnet[1]) for subnet in self.subnets.own)

    @property
    def ipv6(self) -> bool:
        return self.subnets.ipv6 is not None

    async def set_serving(self, replica_ids: frozenset[str]) -> None:
        await self._networks.set_serving(replica_ids)


def _owner(sandbox: labels.SandboxRecord) -> str:
    """Returns the key under which replicas share a host port: their workload."""
    return f"{sandbox.namespace}/{sandbox.workload}"
