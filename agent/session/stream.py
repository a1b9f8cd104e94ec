"""Runs one stream to a coordinator, from Hello until it closes.

Several tasks run concurrently: heartbeats, status reports, other updates, and receiving. Reports (full after Welcome,
then changes) are sequential and retried until acknowledged. Only one message is sent at a time.
"""

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final, Protocol

import structlog

from cloudless.agent.overlay.membership import Membership
from cloudless.agent.session.catalogue_position import CataloguePosition
from cloudless.agent.session.heartbeats import Heartbeats
from cloudless.agent.state.assignment_patches import ReceivedSets
from cloudless.agent.state.config_maps import ReceivedConfigMaps
from cloudless.agent.state.signed_assignments import REFUSED, AssignmentVerifier, Renewal, VerifiedAssignments
from cloudless.agent.state.status import Observation, PacedReader, StatusReports
from cloudless.agent.supervisor.rollbacks import RollbackGuard
from cloudless.agent.supervisor.volumes import Volumes
from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.aio.streams import MessageStream
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.access_pb2 import AccessReport, AccessTable
from cloudless.api.v1.convert import to_proto
from cloudless.api.v1.ingress_table_pb2 import IngressReport, IngressTable
from cloudless.api.v1.service_pb2 import NodePortReport
from cloudless.backups.control_plane.histories import RECOVERED_MIN
from cloudless.core.model import Assignment, DeviceInfo, NodeUsage
from cloudless.errors import Corrupt, Unauthenticated, Unavailable

log = structlog.get_logger(__name__)

type Stream = MessageStream[pb.ConnectRequest, pb.ConnectResponse]

# A report larger than this is sent in parts, far below the transport's limit.
_OBSERVATIONS_PER_REPORT: Final = 500
_REPORT_BYTES_MAX: Final = 2**20  # coordinators reject messages over 4 MiB
_SKEW_WARNING_MS: Final = 5_000
_NOTES_WAITING: Final = 16


class Node(Protocol):
    """Describes the part of the supervisor that a link uses."""

    reports: StatusReports
    ready: asyncio.Event
    revision: int

    async def assign(self, revision: int, assignments: Sequence[Assignment], granted: VerifiedAssignments) -> bool: ...

    async def renew(self, renewal: Renewal) -> bool: ...


class Access(Protocol):
    """Describes the node's gateway for private devices, as a link uses it."""

    @property
    def running(self) -> bool: ...

    def learn(self, table: AccessTable) -> None: ...

    async def next_report(self, last: AccessReport | None) -> AccessReport: ...


class Ingress(Protocol):
    """Describes the node's HTTP proxy, as a link uses it."""

    @property
    def running(self) -> bool: ...

    def learn(self, parts: Sequence[IngressTable]) -> None: ...

    async def next_report(self, last: IngressReport | None) -> IngressReport: ...


@dataclass(frozen=True, slots=True)
class LinkServices:
    """Holds the dependencies that all links of a session share.

    `open_channel` must not block. `grants` verifies the signatures of assignments. `journal_refused` returns why
    the journal failed signature verification, if it did. With `learn_catalogue`, the link requests the service catalog,
    and passes all parts of an update in one call. A node without a `network` does not join the overlay. `learn_causes`
    receives the traceparents of each assignment set, by replica id, before the set is delivered.
    """

    node: Node
    clock: Clock
    boot_id: str
    instance_id: str
    device: Callable[[], DeviceInfo]
    usage: Callable[[], NodeUsage]
    open_channel: Callable[[pb.OpenChannel, Stream], None]
    learn_coordinators: Callable[[tuple[str, ...]], None]
    grants: AssignmentVerifier
    journal_refused: Callable[[], str] = str
    learn_catalogue: Callable[[Sequence[pb.Catalogue]], None] | None = None
    network: Membership | None = None
    learn_causes: Callable[[Mapping[str, str]], None] | None = None
    volumes: Volumes | None = None
    learn_authority_step: Callable[[int], None] = lambda step: None
    learn_storage_role: Callable[[bool, bool], None] = lambda wanted, gateway: None
    learn_log_archive: Callable[[bool], None] = lambda enabled: None
    ingress: Ingress | None = None
    access: Access | None = None
    next_port_report: Callable[[NodePortReport | None], Awaitable[NodePortReport]] | None = None
    call_port: Callable[[], int] = int
    signed_lease: Callable[[], bytes] = bytes
    recovery_copy_index: Callable[[], int] = int
    guard: RollbackGuard | None = None
    catalogue_position: CataloguePosition = field(default_factory=CataloguePosition)


class Link:
    """Runs one stream of a session. Call `handshake`, then `run`, and always `close`. `on_suspicion` is called
    periodically while `suspicion` is not empty."""

    def __init__(self, stream: Stream, services: LinkServices, *, on_suspicion: Callable[[], None]) -> None:
        self.coordinator_id = ""
        self.stream = stream
        self._services = services
        self._heartbeats = Heartbeats(services.clock, services.usage, on_suspicion=on_suspicion)
        self._sending = asyncio.Lock()
        self._acknowledged = asyncio.Event()
        self._report_sequence = 0
        self._acknowledged_sequence = 0
        self._device_changed = asyncio.Event()
        self._endpoints_changed = asyncio.Event()
        self._notes: asyncio.Queue[pb.ConnectRequest] = asyncio.Queue(maxsize=_NOTES_WAITING)
        self._hello_device = types_pb2.DeviceInfo()
        self._assignments: asyncio.Queue[pb.ConnectResponse] = asyncio.Queue(maxsize=16)
        self._identity = object()  # outlives this link in `CataloguePosition`, without keeping its connection open
        self._catalogue: list[pb.Catalogue] = []  # buffered until the last part arrives
        self._routes: list[IngressTable] = []  # also buffered until the last part arrives
        self._certificates: tuple[bytes, ...] = ()  # the certificates of the coordinator that signs on this stream
        self._config_maps = ReceivedConfigMaps()
        self._sets = ReceivedSets()
        self._generation = 0  # the last that this link has reported

    @property
    def suspicion(self) -> str:
        """Returns why this coordinator is suspect: `silent` or `leaderless`; empty if it is not."""
        return self._heartbeats.suspicion

    async def handshake(self, *, only_with_leader: bool = False) -> None:
        """Exchanges Hello and Welcome. Raises Unavailable on any other answer, or, with `only_with_leader`, if the
        coordinator knows no leader (NoLeader)."""
        services = self._services
        hello = pb.Hello(
            boot_id=services.boot_id,
            instance_id=services.instance_id,
            wall_clock_ms=services.clock.now_ms(),
            assignments_revision=services.node.revision,
            only_with_leader=only_with_leader,
            signed_assignments=True,
            journal_refused=services.journal_refused(),
            catalogue=services.learn_catalogue is not None,
            ingress=services.ingress is not None,
            ingress_running=services.ingress is not None and services.ingress.running,
            access=services.access is not None,
            access_running=services.access is not None and services.access.running,
            adaptive_heartbeat=True,
            assignment_patches=True,
            call_port=services.call_port(),
            signed_lease=services.signed_lease() if services.node.revision >= RECOVERED_MIN else b"",
            recovery_copy_index=services.recovery_copy_index(),
        )
        if services.network is not None and services.network.takes_partial:
            hello.catalogue_partial = True
            hello.catalogue_peers.extend(services.network.wanted_nodes())
        if services.guard is not None:
            hello.generation = self._generation = services.guard.generation.stored.generation
        services.catalogue_position.offer(hello, self._identity)
        self._hello_device = to_proto(services.device(), types_pb2.DeviceInfo)
        hello.device.CopyFrom(self._hello_device)
        await self._send(pb.ConnectRequest(hello=hello))
        answer = await self.stream.receive()
        if answer is None or answer.WhichOneof("message") != "welcome":
            raise Unavailable("the coordinator did not accept this node's session", reason="NoWelcome")
        welcome = answer.welcome
        self.coordinator_id = welcome.coordinator_id
        self._heartbeats.welcomed(welcome)
        skew_ms = services.clock.now_ms() - welcome.wall_clock_ms
        if abs(skew_ms) > _SKEW_WARNING_MS and welcome.wall_clock_ms:
            log.warning("session.clock_skew", skew_ms=skew_ms)
        services.learn_coordinators(tuple(welcome.coordinators))

    async def run(self) -> None:
        """Serves the stream until the coordinator ends it. Raises Unavailable when it breaks or falls silent."""
        self._services.catalogue_position.running += 1
        try:
            await self._serve()
        except BaseException as error:
            # Break the reference cycle traceback -> task group -> this task -> error, which would keep the connection
            # open until the garbage collector runs.
            error.__traceback__ = None
            raise
        finally:
            self._services.catalogue_position.running -= 1
            await self.close()

    async def _serve(self) -> None:
        """Runs the receiver, the heartbeats and all reporting tasks until receiving ends."""
        async with asyncio.TaskGroup() as group:
            helpers = [
                group.create_task(self._heartbeats.run(self._send)),
                group.create_task(self._report()),
                group.create_task(self._report_volumes()),
                group.create_task(self._report_generation()),
                group.create_task(self._report_ingress()),
                group.create_task(self._report_access()),
                group.create_task(self._report_ports()),
                group.create_task(self._report_endpoints()),
                group.create_task(self._send_notes()),
                group.create_task(self._report_device()),
                group.create_task(self._take_assignments()),
            ]

            def ended(_: asyncio.Task[None]) -> None:
                """Cancels the other tasks once receiving has ended."""
                for helper in helpers:
                    helper.cancel()

            group.create_task(self._receive()).add_done_callback(ended)

    async def close(self) -> None:
        await self.stream.close()

    async def goodbye(self, reason: str) -> None:
        """Sends Goodbye with the reason, and closes the link."""
        await self._send(pb.ConnectRequest(goodbye=pb.Goodbye(reason=reason)))
        await self.close()

    def device_changed(self) -> None:
        self._device_changed.set()

    def endpoints_changed(self) -> None:
        self._endpoints_changed.set()

    def note(self, message: pb.ConnectRequest) -> None:
        """Sends a best-effort message, which may be dropped."""
        with contextlib.suppress(asyncio.QueueFull):
            self._notes.put_nowait(message)

    async def _send(self, message: pb.ConnectRequest) -> None:
        async with self._sending:
            await self.stream.send(message)

    async def _report(self) -> None:
        """Sends a full replica report once the node is ready, and then each change."""
        node = self._services.node
        await node.ready.wait()  # an earlier report would wrongly say that nothing runs here
        version = await self._deliver(since=None)
        reader = PacedReader(node.reports)
        while True:
            await reader.wait_beyond(version)
            version = await self._deliver(since=version)

    async def _deliver(self, *, since: int | None) -> int:
        """Sends the changes since that version (None: everything) until they are acknowledged. Each retry carries the
        latest status. Returns the acknowledged version."""
        reports = self._services.node.reports
        backoff = Backoff(first_s=2.0, max_s=30.0)
        while True:
            version = reports.version
            observations = reports.everything() if since is None else reports.since(since)
            last = await self._send_report(observations, full=since is None)
            try:
                async with asyncio.timeout(backoff.delay_s):
                    while self._acknowledged_sequence < last:
                        self._acknowledged.clear()
                        await self._acknowledged.wait()
            except TimeoutError:
                log.warning("session.report_repeated", sequence=last, waited_ms=backoff.delay_ms)
                backoff.fail()
            else:
                reports.acknowledge(version)
                return version

    async def _send_report(self, observations: tuple[Observation, ...], *, full: bool) -> int:
        """Sends one full report or several deltas, and returns the last sequence number. A full report that exceeds one
        message is sent as deltas, because no part of it is complete."""
        sent = [to_proto(observation, pb.ReplicaObservation) for observation in observations]
        parts = list(in_parts(sent, count_max=max(1, len(sent)) if full else _OBSERVATIONS_PER_REPORT))
        for part in parts or [[]]:
            self._report_sequence += 1
            report = pb.ReplicaReport(sequence=self._report_sequence, full=full and len(parts) <= 1, replicas=part)
            await self._send(pb.ConnectRequest(report=report))
        return self._report_sequence

    async def _report_volumes(self) -> None:
        """Sends the volume reports each time they change, forever."""
        volumes, version = self._services.volumes, 0
        while volumes is not None:
            await volumes.wait_beyond(version)
            version = volumes.version
            observations = [to_proto(report, types_pb2.VolumeObservation) for report in volumes.reports()]
            await self._send(pb.ConnectRequest(volumes=pb.VolumeReport(volumes=observations)))

    async def _report_generation(self) -> None:
        """Sends the guard's generation each time it advances, forever."""
        while (guard := self._services.guard) is not None:
            self._generation = await guard.generation.beyond(self._generation)
            await self._send(pb.ConnectRequest(generation=self._generation))

    async def _report_access(self) -> None:
        """Sends each new report of the access service, forever."""
        access, report = self._services.access, None
        while access is not None:
            report = await access.next_report(report)
            await self._send(pb.ConnectRequest(access=report))

    async def _report_ingress(self) -> None:
        """Sends each new ingress report, forever."""
        ingress, report = self._services.ingress, None
        while ingress is not None:
            report = await ingress.next_report(report)
            await self._send(pb.ConnectRequest(ingress=report))

    async def _report_ports(self) -> None:
        """Sends each new report of the node ports, forever."""
        next_report, report = self._services.next_port_report, None
        while next_report is not None:
            report = await next_report(report)
            await self._send(pb.ConnectRequest(node_ports=report))

    async def _report_device(self) -> None:
        """Sends each change of the device description, including any since Hello. A link is not notified of changes
        until it is the current link."""
        if to_proto(self._services.device(), types_pb2.DeviceInfo) != self._hello_device:
            self._device_changed.set()
        while True:
            await self._device_changed.wait()
            self._device_changed.clear()
            device = to_proto(self._services.device(), types_pb2.DeviceInfo)
            await self._send(pb.ConnectRequest(device=device))

    async def _report_endpoints(self) -> None:
        """Sends the node's network endpoints at first and each time they change, forever."""
        network = self._services.network
        if network is None:
            return
        sent = None
        while True:
            self._endpoints_changed.clear()
            endpoints = network.endpoints()
            if sent is None or _without_known(endpoints) != _without_known(sent):
                sent = endpoints
                await self._send(pb.ConnectRequest(endpoints=endpoints))
            await self._endpoints_changed.wait()

    async def _send_notes(self) -> None:
        """Sends the queued messages as they arrive, forever."""
        while True:
            await self._send(await self._notes.get())

    async def _take_assignments(self) -> None:
        """Passes the newest queued assignment set, and any later lease renewal, to the supervisor. Runs until
        cancelled."""
        while True:
            messages = [await self._assignments.get()]
            while not self._assignments.empty():
                messages.append(self._assignments.get_nowait())
            newest: VerifiedAssignments | None = None  # supersedes older sets
            renewal: Renewal | None = None
            causes: dict[str, str] = {}
            for message in messages:
                causes |= message.traceparents
                match self._decode(message):
                    case Renewal() as renewal:
                        pass
                    case VerifiedAssignments() as granted if (
                        newest is None or granted.lease.revision >= newest.lease.revision
                    ):
                        newest, renewal = granted, None
            if newest is not None:
                if self._services.learn_causes is not None:
                    self._services.learn_causes(causes)
                await self._services.node.assign(newest.lease.revision, newest.assignments, newest)
                if self._services.guard is not None:
                    self._services.guard.judged()
            if renewal is not None:
                await self._services.node.renew(renewal)

    def _decode(self, message: pb.ConnectResponse) -> VerifiedAssignments | Renewal | None:
        """Decodes an assignment set or a renewal. None if verification fails: the node keeps its current
        assignments."""
        grants = self._services.grants
        try:
            if message.HasField("lease_renewal"):
                self._fill_in_certificates(message.lease_renewal)
                return grants.renewal(message.lease_renewal)
            self._fill_in_certificates(message.signed_assignments.lease)
            return grants.granted(message.signed_assignments)
        except (Corrupt, Unauthenticated) as error:
            REFUSED.labels(error.reason).inc()
            log.error("assignments.refused", coordinator=self.coordinator_id, reason=error.reason, cause=error.message)
        return None

    def _fill_in_certificates(self, lease: pb.SignedLease) -> None:
        """Remembers the certificates of a lease, or gives the last ones to a lease that has none."""
        if lease.certificates:
            self._certificates = tuple(lease.certificates)
        else:
            lease.certificates.extend(self._certificates)

    async def _receive(self) -> None:
        """Dispatches each message from the coordinator until the stream ends."""
        while True:
            message = await self.stream.receive()
            if message is None:
                return
            self._heartbeats.heard()
            match message.WhichOneof("message"):
                case "heartbeat_ack":
                    self._heartbeats.acknowledged(message.heartbeat_ack)
                    self._services.learn_authority_step(message.heartbeat_ack.authority_step)
                    if (ack := message.heartbeat_ack).HasField("storage"):
                        self._services.learn_storage_role(ack.storage, ack.storage_gateway)
                        self._services.learn_log_archive(ack.archive_logs)
                case "generation" if self._services.guard is not None:
                    self._services.guard.generation.advance(message.generation)
                case "config_map_part":
                    self._config_maps.add(message.config_map_part)
                case "signed_assignments":
                    self._sets.complete(message.signed_assignments)
                    self._config_maps.complete(message.signed_assignments)
                    await self._assignments.put(message)
                case "lease_renewal":
                    await self._assignments.put(message)
                case "report_ack":
                    sequence = message.report_ack.sequence
                    if self._acknowledged_sequence < sequence <= self._report_sequence:
                        self._acknowledged_sequence = sequence
                        self._acknowledged.set()
                case "catalogue" if self._services.learn_catalogue is not None:
                    self._catalogue.append(message.catalogue)
                    if not message.catalogue.more:
                        parts, self._catalogue = self._catalogue, []
                        self._services.learn_catalogue(parts)
                        self._services.catalogue_position.took(parts[-1], self._identity)
                case "access" if self._services.access is not None:
                    self._services.access.learn(message.access)
                case "ingress" if self._services.ingress is not None:
                    self._routes.append(message.ingress)
                    if not message.ingress.more:
                        tables, self._routes = self._routes, []
                        self._services.ingress.learn(tables)
                case "open_channel":
                    self._services.open_channel(message.open_channel, self.stream)
                case "coordinators":
                    self._services.learn_coordinators(tuple(message.coordinators.addresses))
                case "network":
                    if self._services.network is not None:
                        self._services.network.learn(message.network)
                case other:  # a newer coordinator may send message types that this agent does not know
                    log.debug("session.message_ignored", message=other)


def in_parts(
    observations: Sequence[pb.ReplicaObservation], *, count_max: int, bytes_max: int = _REPORT_BYTES_MAX
) -> Iterator[list[pb.ReplicaObservation]]:
    """Splits the observations, in order, into non-empty parts that each fit one message."""
    part: list[pb.ReplicaObservation] = []
    size = 0
    for observation in observations:
        adds = observation.ByteSize()
        if part and (len(part) >= count_max or size + adds > bytes_max):
            yield part
            part, size = [], 0
        part.append(observation)
        size += adds
    if part:
        yield part


def _without_known(endpoints: pb.NodeEndpoints) -> pb.NodeEndpoints:
    """Returns a copy without `known`, the node's version of the network map, which matters only when connecting."""
    copy = pb.NodeEndpoints()
    copy.CopyFrom(endpoints)
    copy.known = b""
    return copy
