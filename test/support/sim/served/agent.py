"""A simulated agent with the real channels, whose containers have images and files."""

from __future__ import annotations

import asyncio
import dataclasses
import os
import tempfile
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Final, NamedTuple, cast

from cloudless.agent.channels.dispatcher import ChannelDispatcher
from cloudless.agent.channels.server import ChannelServer
from cloudless.agent.channels.volume_copies import VolumeCopies
from cloudless.agent.core import model as m
from cloudless.agent.logs.watcher import LogWatcher
from cloudless.agent.runtime.sources import config_map_files
from cloudless.agent.runtime_api import ContainerView, Image, Sandbox
from cloudless.agent.session.stream import LinkServices
from cloudless.agent.volumes import copy_from
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.ingress_table_pb2 import IngressReport, IngressTable
from cloudless.api.v1.service_pb2 import NodePortReport
from cloudless.core.containers.copied_files import CopiedFiles, copied_files, is_only_mirrored
from cloudless.core.containers.references import config_map_sources, volumes_at_start
from cloudless.core.model import Assignment, DeviceInfo, Feature
from cloudless.core.nodes.node_ports import OPEN, port_key
from cloudless.core.replacing import replace
from cloudless.core.spec import Container
from cloudless.git_follower import names as git_follower
from cloudless.identity.csr import read_certificate
from cloudless.identity.spiffe import NODE
from cloudless.testing.fakes.runtime import Behaviour, FakeRuntime
from cloudless.testing.sim import authority
from cloudless.testing.sim.agents import ROOMY, SimAgent
from cloudless.testing.sim.networks import NetworkRuntime, NodeNetwork
from cloudless.testing.sim.served import calls
from cloudless.testing.sim.served.coordinator import dial
from cloudless.testing.sim.served.images import ONE_SHOT, ImageStore, Registry
from cloudless.testing.sim.served.volume_files import VolumeFiles

_FEATURES: Final = (
    "seccomp",
    "containerd.services",
    "containerd.app-networks",
    "containerd.network-policy",
    git_follower.FEATURE,
)
_CRASH: Final = Behaviour(exit_after_ms=200, exit_code=1)


class Started(NamedTuple):
    """A replica's latest container."""

    sandbox: Sandbox
    container: Container
    digest: str
    mounts: dict[str, Path]
    works: bool


def _behaviour(started: Started) -> Behaviour:
    if started.container.image == ONE_SHOT:
        return Behaviour(exit_after_ms=200)
    return Behaviour() if started.works else _CRASH


class Routes:
    """Keeps the table that an ingress node was sent, and reports it as served. It has no address to look up."""

    running = False

    def __init__(self) -> None:
        self.table, self._learned = IngressTable(), asyncio.Event()

    def learn(self, parts: Sequence[IngressTable]) -> None:
        self.table = IngressTable()
        for part in parts:
            self.table.MergeFrom(part)
        self._learned.set()

    async def next_report(self, last: IngressReport | None) -> IngressReport:
        while (report := IngressReport(revision=self.table.revision)) == (last or IngressReport()):
            self._learned.clear()
            await self._learned.wait()
        return report


class ServingAgent(SimAgent):
    def equip(self, registry: Registry, files: VolumeFiles) -> None:
        """Call before it is enrolled."""
        self.registry, self.files, self.images = registry, files, ImageStore(registry)
        self.started: dict[str, Started] = {}  # by replica id
        self.capacity = ROOMY
        self.routes = Routes()
        self.pem = authority.fabric().member(NODE, self.identity, ttl_ms=30 * 86_400_000).chain_pem
        self.certificate = read_certificate(self.pem)
        self.device.behave = lambda sandbox, *_: _behaviour(self.started[sandbox.replica_id])

    def node_ports(self) -> Iterator[tuple[int, str]]:
        """The ports that it forwards, each with its address; empty: all addresses."""
        for service in self.network.catalogue.services.values() if self.network else ():
            for port, number in zip(service.ports, service.node_ports(), strict=True):
                if number:
                    yield number, port.node_address

    def _network_runtime(self, network: NodeNetwork) -> FakeRuntime:
        return _Runtime(self, network)

    def _info(self) -> DeviceInfo:
        info = super()._info()
        return replace(info, features=(*info.features, *(Feature(name, True) for name in _FEATURES)))

    async def _probe(self, replica_id: str, assignment: Assignment, check: m.Check) -> tuple[bool | None, str]:
        return self.started[assignment.replica_id].works, ""

    def _extended(self, services: LinkServices, runtime: FakeRuntime) -> LinkServices:
        supervisor, network = self.supervisor, self.network
        assert supervisor is not None
        assert network is not None
        network.sleep.assignment = supervisor.assignment

        @asynccontextmanager
        async def open_volume(asked: pb.CopyOpen) -> AsyncIterator[Path]:
            async with supervisor.volumes.copying(asked.volume_uid, asked.volume, upload=asked.upload):
                yield self.files.data(asked.volume_uid)

        server = ChannelServer(
            runtime,
            supervisor,
            LogWatcher(max_bytes=2**20),
            spool=self._directory,
            sleep=network.sleep,
            volumes=VolumeCopies(open_volume, supervisor.volumes.exclusively, host_access=cast(Any, None)),
        )
        channels = ChannelDispatcher(self._dial_channel, server.operate)
        return dataclasses.replace(
            services, open_channel=channels.open, next_port_report=self._next_port_report, ingress=self.routes
        )

    async def _dial_channel(self, session: Any) -> calls.ClientStream:
        head = calls.Head("/cloudless.api.v1.SessionService/Channel", self.pem)
        opening = dial(self.world, head, source=self.name, target=session.remote)
        return calls.ClientStream(opening, pb.ChannelResponse.FromString)

    async def _next_port_report(self, last: NodePortReport | None) -> NodePortReport:
        while True:
            report = NodePortReport(host=self.name, ports={port_key("tcp", *each): OPEN for each in self.node_ports()})
            if report != last:
                return report
            await asyncio.sleep(1)


class _Runtime(NetworkRuntime):
    """Also implements `PinsTags`."""

    def __init__(self, agent: ServingAgent, network: NodeNetwork) -> None:
        super().__init__(agent.device, network.subnets)
        self._agent = agent

    async def resolve_tag(self, reference: str, *, cached: bool, **_: Any) -> str:
        return self._agent.images.resolve(reference, cached=cached)

    async def pull_digest(self, reference: str, digest: str, **_: Any) -> None:
        await self._agent.images.pull(reference, digest, moves_tag=True)

    async def prepare_image(self, sandbox: Sandbox, container: Container, **_: Any) -> str:
        await self._pull(sandbox, container)
        return ""

    async def fetch_ahead(self, sandbox: Sandbox, **_: Any) -> str:
        return await self._pull(sandbox, sandbox.spec.containers[0])

    async def prune_images(self, keep: frozenset[str], **_: Any) -> Sequence[Image]:
        used = (each.digest for replica_id, each in self._agent.started.items() if replica_id in self.device.sandboxes)
        return self._agent.images.prune(keep.union(used))

    async def start_container(self, sandbox: Sandbox, container: Container, *, attempt: int) -> ContainerView:
        agent, digest = self._agent, await self._pull(sandbox, container)
        if sandbox.replica_id not in agent.running():
            mounts = dict(self._mount(sandbox, container))
            works = not digest or agent.registry.programs[digest](mounts)
            agent.started[sandbox.replica_id] = Started(sandbox, container, digest, mounts, works)
        view = await super().start_container(sandbox, container, attempt=attempt)
        held = self._container(sandbox.replica_id, container.name)
        held.view = replace(view, image_digest=digest, tag_digest=digest)
        agent.files.started(agent, sandbox.replica_id)
        return held.view

    async def accepted_connections(self, replica_id: str, *, with_outgoing: bool) -> int | None:
        return int(self._agent.started[replica_id].works or self._agent.registry.has_clients)

    async def _pull(self, sandbox: Sandbox, container: Container) -> str:
        if container.image == git_follower.IMAGE:  # each agent builds it
            return ""
        return await self._agent.images.pull(container.image, sandbox.image_digests.get(container.image, ""))

    def _mount(self, sandbox: Sandbox, container: Container) -> Iterator[tuple[str, Path]]:
        volumes = {each.name: each for each in volumes_at_start(sandbox.spec)}
        uids = {each.name: each.uid for each in sandbox.volumes}
        for mount in container.volume_mounts:
            if volumes[mount.name].persistent:
                data = self._agent.files.data(uids[mount.name])
                if is_only_mirrored(sandbox.spec, mount.name):
                    copy_from.finish_removals(data, workload=sandbox.workload)
                for copy in (copy for copy in copied_files(sandbox.spec) if copy.name == mount.name):
                    _copy_from(sandbox, copy, data)
                yield mount.mount_path, data / mount.sub_path


def _copy_from(sandbox: Sandbox, copy: CopiedFiles, data: Path) -> None:
    volumes = {volume.name: volume for volume in volumes_at_start(sandbox.spec)}
    with tempfile.TemporaryDirectory() as directory:
        for source in config_map_sources(volumes.get(copy.files.name, copy.files)):
            files = config_map_files(sandbox, source)
            for key, name in [(each.key, each.path) for each in source.items] or zip(files, files, strict=True):
                if key in files:
                    Path(directory, name).parent.mkdir(parents=True, exist_ok=True)
                    Path(directory, name).write_bytes(files[key])
        copy_from.copy_changed(
            Path(directory),
            data,
            workload=sandbox.workload,
            uid=os.getuid(),
            gid=os.getgid(),
            known=copy_from.Source(copy.deleted, copy.is_whole),
        )
