"""Runs one agent's session: turns its reports into log entries, and sends it its assignments.

Three tasks share the stream. The reader receives messages and never waits for the log. The writer sends whatever is
due: the latest acknowledgement, the latest assignments, and channel requests. The recorder (`status_recorder`) writes
the node's reports to the log. The tasks exchange only latest values, so no queue grows when one of them is slow.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from typing import Any

import structlog
from prometheus_client import Counter

from cloudless.aio.backoff import Backoff
from cloudless.aio.clock import Clock
from cloudless.aio.streams import MessageStream
from cloudless.aio.tasks import cancel_all
from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1 import session_pb2, types_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.api.v1.sleep_pb2 import WakeRequest
from cloudless.config import SessionConfig
from cloudless.coordinator.core.authority import authority_of
from cloudless.coordinator.core.health.heartbeat_interval import node_interval_ms
from cloudless.coordinator.core.health.liveness import LEFT
from cloudless.coordinator.core.state import State
from cloudless.coordinator.sessions.assignment_signer import AssignmentSigner
from cloudless.coordinator.sessions.catalog.catalog_view import CatalogueView
from cloudless.coordinator.sessions.catalog.service_catalog import Catalogue
from cloudless.coordinator.sessions.generations import SessionGeneration
from cloudless.coordinator.sessions.overlay_map import MapView, NetworkMaps
from cloudless.coordinator.sessions.role_feed import AccessFeed, IngressFeed, RolePeer
from cloudless.coordinator.sessions.status_recorder import (
    ID_LENGTH_MAX,
    LEADERLESS_DELAY_MS_MAX,
    RETRY_DELAY_MS_MIN,
    StatusRecorder,
)
from cloudless.coordinator.sessions.tracing import assigning
from cloudless.coordinator.storage.core.log_archive import is_archiving
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.volumes.core.inventory import assigned_volumes
from cloudless.coordinator.volumes.core.tasks import assigned_tasks
from cloudless.coordinator.workloads.core.assignments import assignments_for
from cloudless.coordinator.workloads.core.kept_files import kept_on
from cloudless.core.model import AssignedVolume, Assignment, DeviceClass, Node, NodeUsage
from cloudless.core.storage.generations import NODE_OLDER
from cloudless.core.storage.volume_tasks import VolumeTask
from cloudless.errors import CloudlessError, InvalidArgument, PermissionDenied, ResourceExhausted
from cloudless.identity.signing import Signer

log = structlog.get_logger(__name__)

CHANNELS_WAITING_MAX = 64
HELD_REPORTS_MAX = 8
_SKEWS_KEPT = 16
_DISMISSAL_MS = 5_000  # how long to try telling a removed node to stop its replicas
FIRST_ASSIGNMENTS_MS = 250  # delay of other messages after the Welcome, so that the first assignments precede them

HEARTBEATS = Counter("cloudless_heartbeats_total", "Heartbeats received.")
ASSIGNMENT_SETS = Counter("cloudless_assignment_sets_total", "Assignment sets sent to nodes.")

SessionStream = MessageStream[session_pb2.ConnectResponse, session_pb2.ConnectRequest]
_PORTABLE = (DeviceClass.PHONE, DeviceClass.LAPTOP)


class AgentSession:
    """Serves the session of one node, starting with its Hello. `run` returns when the session ends."""

    def __init__(
        self,
        node_id: str,
        stream: SessionStream,
        hello: session_pb2.Hello,
        *,
        store: Store[State],
        clock: Clock,
        config: SessionConfig,
        coordinator_id: str,
        addresses: Callable[[], Sequence[str]],
        leaderless: Callable[[], bool],
        fabric_interval_ms: Callable[[], int] = int,
        signer: Signer,
        catalogue: Catalogue | None = None,
        maps: NetworkMaps | None = None,
        call: Callable[[str], None] = lambda node_id: None,
        wake: Callable[[str, WakeRequest], None] = lambda node_id, request: None,
        address: str = "",
        is_other: Callable[[Node], bool] = lambda node: False,
        storage_role: Callable[[str], tuple[bool, bool]] = lambda node_id: (False, False),
        ingress: IngressFeed | None = None,
        access: AccessFeed | None = None,
        generation: SessionGeneration,
    ) -> None:
        self._generation = generation
        self._storage_role = storage_role
        self.node_id = node_id
        self._is_other = is_other  # whether the log's node of this name is now a different device
        self.address = address
        self.instance_id = hello.instance_id[:ID_LENGTH_MAX]
        self.boot_id = hello.boot_id[:ID_LENGTH_MAX]
        self.usage: NodeUsage | None = None
        self.reported: types_pb2.NodeUsage | None = None  # `usage` as received
        self.pressure_changed = False  # the newest usage is the first one, or has a different pressure
        self._skews_ms: deque[int] = deque(maxlen=_SKEWS_KEPT)
        self.clock_skew_ms = 0
        self.late_ms: int | None = None  # how much later the newest heartbeat was than the fastest; None: unknown
        self._measure_skew(hello.wall_clock_ms, clock.now_ms())
        # `spoke_at_ms`: when the node sent its last heartbeat
        self.began_at_ms = self.heard_at_ms = self.spoke_at_ms = clock.monotonic_ms()
        self.left = ""
        self._stream = stream
        self._store = store
        self._clock = clock
        self._config = config
        self.interval_ms = config.heartbeat_interval_ms  # when the next heartbeat is due, as announced by the node
        self._adaptive = hello.adaptive_heartbeat
        self._fabric_interval_ms = fabric_interval_ms
        self._asked_ms = self._asked_ms_max = self.interval_ms  # the last and the longest requested interval
        self._coordinator_id = coordinator_id
        self._addresses = addresses
        self._leaderless = leaderless
        self._held_reports: list[session_pb2.ReplicaReport] = []  # held until the local state is current
        self._recorder = StatusRecorder(
            node_id,
            hello,
            store=store,
            clock=clock,
            silence_ms=config.heartbeat_interval_ms * config.heartbeat_misses,
            address=address,
            maps=maps,
            skew_ms=lambda: self.clock_skew_ms,
            is_silent=lambda: (
                self._clock.monotonic_ms() - self.heard_at_ms >= self.interval_ms * config.heartbeat_misses
            ),
            recorded=self._acknowledge_report,
            generation=generation,
        )
        # The writer's pending messages. The Welcome and the first assignments are sent first.
        self._heartbeat_ack: int | None = None
        self._report_ack: int | None = None
        self._channels: deque[session_pb2.OpenChannel] = deque()
        self._assignments_due = True
        self._assignments: tuple[Assignment, ...] | None = None
        self._volumes: tuple[AssignedVolume, ...] = ()
        self._volume_tasks: tuple[VolumeTask, ...] = ()
        self._kept_files: tuple[str, ...] = ()
        self._assignment_signer = AssignmentSigner(signer, node_id, clock, patches=hello.assignment_patches)
        self._map_view = None if maps is None else MapView(maps, node_id)
        self._catalogue: CatalogueView | None = None  # None: the agent did not request it
        if catalogue is not None and hello.catalogue:
            self._catalogue = CatalogueView(catalogue, self._map_view, hello)
        self._catalogue_due = True  # set only by the dispatcher, which paces thousands of sessions
        self._current = asyncio.Event()  # the local state is at least as new as any that the node has seen
        self._maps = maps
        self._call = call  # asks another node to start an overlay session with this node
        self._wake = wake
        self._endpoints: session_pb2.NodeEndpoints | None = None  # None: the node is not in the overlay network
        self._network_due = False
        # Set for a removed node: the error that ends the session once the node is notified.
        self._dismissal: CloudlessError | None = None
        self._told_addresses: tuple[str, ...] = ()
        self._addresses_due = False
        self._write_due = asyncio.Event()
        self._write_due.set()
        peer = RolePeer(node_id, address, hello.ingress_running, is_other, self._write_due.set)
        self._ingress = ingress.attach(peer) if ingress is not None and hello.ingress else None
        peer = RolePeer(node_id, address, hello.access_running, is_other, self._write_due.set)
        self._access = access.attach(peer) if access is not None and hello.access else None
        self._ended: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._told_roles: tuple[bool, bool, bool] | None = None
        self._roles_due = False  # its roles may have changed since they were last compared
        self.interval_ms = self._asked_ms_max = self._wanted_interval_ms()  # the first heartbeat may be read late

    def assignments_changed(self) -> None:
        """Sends the node's assignments if they changed."""
        self._assignments_due = True
        self._write_due.set()

    @property
    def is_slow(self) -> bool:
        """Returns whether the node's next heartbeat, whose answer names its roles, may be seconds away."""
        return self._asked_ms > self._config.heartbeat_interval_ms

    def roles_changed(self) -> None:
        """Schedules sending the node its roles."""
        self._roles_due = True
        self._write_due.set()

    def coordinators_changed(self) -> None:
        """Sends the coordinators' addresses if they changed."""
        self._addresses_due = True
        self._write_due.set()
        self._recorder.look_again()

    def needs_catalogue(self) -> bool:
        """Returns whether the latest changes of the catalog may concern this node."""
        return self._catalogue is not None and self._catalogue.is_affected()

    def catalogue_changed(self) -> None:
        """Sends the node the catalog's changes, if it requested the catalog."""
        if self._catalogue is not None:
            self._catalogue_due = True
            self._write_due.set()

    def needs_network(self) -> bool:
        """Returns whether the latest change of the map may concern this node."""
        return self._endpoints is not None and self._map_view is not None and self._map_view.is_affected()

    def network_changed(self) -> None:
        """Sends the node the changes of the overlay network's map."""
        self._network_due = True
        self._write_due.set()

    def replicas_changed(self) -> None:
        """Schedules a comparison of the log with the node's latest replica reports."""
        self._recorder.replicas_changed()

    def open_channel(self, message: session_pb2.OpenChannel) -> None:
        """Queues a request to dial. Raises ResourceExhausted with reason `TooManyChannels`."""
        if len(self._channels) >= CHANNELS_WAITING_MAX:
            raise ResourceExhausted(
                f"{CHANNELS_WAITING_MAX} channels to node {self.node_id} are waiting to be opened",
                reason="TooManyChannels",
            )
        self._channels.append(message)
        self._write_due.set()

    def dismiss(self, error: CloudlessError) -> None:
        """Ends the session of a removed node, like `end`. First sends it an empty assignment set, because its replicas
        are now started elsewhere."""
        if self._dismissal is None:
            self._dismissal = error
            asyncio.get_running_loop().call_later(_DISMISSAL_MS / 1000, self.end, error)
        self.assignments_changed()

    def end(self, error: CloudlessError | None = None) -> None:
        """Ends the session. `run` raises `error`, if one is given."""
        if self._ended.done():
            return
        if error is None:
            self._ended.set_result(None)
        else:
            self._ended.set_exception(error)

    async def run(self, on_heard: Callable[[], None]) -> None:
        """Serves until the node says goodbye, the stream ends or breaks, or `end` is called. `on_heard` is called at
        each message. Raises Unavailable when the stream broke, InvalidArgument for a breach of the protocol, and the
        error passed to `end`."""
        jobs: list[Coroutine[Any, Any, None]] = [self._read(on_heard), self._write(), self._record()]
        tasks = [asyncio.ensure_future(job) for job in jobs]
        catching_up = asyncio.ensure_future(self._catch_up())
        ending = (self._ended, *tasks)
        tasks.append(catching_up)
        try:
            await asyncio.wait(ending, return_when=asyncio.FIRST_COMPLETED)
            for finished in ending:
                if finished.done():
                    _raise_failure(finished)
        finally:
            if self._ended.done():
                self._ended.exception()  # mark it as retrieved, even if another error came first
            self._ended.cancel()
            if self._ingress is not None:
                self._ingress.close()
            if self._access is not None:
                self._access.close()
            await cancel_all(tasks)
            self._recorder.close()

    async def _record(self) -> None:
        """Runs the status recorder, and dismisses the node if it was removed."""
        try:
            await self._recorder.run()
        except PermissionDenied as error:  # the log does not know the node any more
            self.dismiss(error)
            await asyncio.wait((self._ended,))

    async def _read(self, on_heard: Callable[[], None]) -> None:
        """Receives and dispatches the agent's messages until the stream ends or it says goodbye."""
        while (message := await self._stream.receive()) is not None:
            self.heard_at_ms = self._clock.monotonic_ms()
            kind = message.WhichOneof("message")
            self.late_ms = None
            if kind == "heartbeat":
                self._measure_skew(message.heartbeat.wall_clock_ms, self._clock.now_ms())
                self.spoke_at_ms = self.heard_at_ms - (self.late_ms or 0)
                self._on_heartbeat(message.heartbeat)
            on_heard()
            if kind == "report":
                self._on_report(message.report)
            elif kind == "volumes":
                self._recorder.take_volumes(message.volumes)
            elif kind == "generation":
                self._recorder.take_generation(message.generation)
            elif kind == "node_ports":
                self._recorder.take_ports(message.node_ports)
            elif kind == "device":
                self._recorder.take_device(message.device)
            elif kind == "endpoints":
                self._on_endpoints(message.endpoints)
            elif kind == "call_back":
                self._call(message.call_back.node_id)
            elif kind == "wake":
                self._wake(self.node_id, message.wake)
            elif kind == "egress_denial":
                self._recorder.take_denial(message.egress_denial)
            elif kind == "ingress" and self._ingress is not None:
                self._ingress.take(message.ingress)
            elif kind == "access" and self._access is not None:
                self._access.take(message.access)
            elif kind == "goodbye":
                self.left = f"{LEFT}: {message.goodbye.reason[:200]}" if message.goodbye.reason else LEFT
                return
            elif kind == "hello":
                raise InvalidArgument("a session allows only one hello", reason="UnexpectedHello")
            # A message from a later version has no known kind, and is ignored.

    def _measure_skew(self, wall_clock_ms: int, now_ms: int) -> None:
        """Estimates the clock offset from the fastest recent message, because transit time makes the node's clock look
        late."""
        if wall_clock_ms:
            skew_ms = wall_clock_ms - now_ms
            self._skews_ms.append(skew_ms)
            self.clock_skew_ms = max(self._skews_ms)
            self.late_ms = self.clock_skew_ms - skew_ms

    def _on_heartbeat(self, heartbeat: session_pb2.Heartbeat) -> None:
        """Takes a heartbeat's interval and usage, queues its acknowledgement, and informs the recorder."""
        HEARTBEATS.inc()
        self.interval_ms = max(self._config.heartbeat_interval_ms, min(heartbeat.next_ms, self._asked_ms_max))
        if heartbeat.HasField("usage"):
            before, self.usage = self.usage, from_proto(heartbeat.usage, NodeUsage)
            self.pressure_changed = self.pressure_changed or before is None or before.pressure != self.usage.pressure
            self.reported = heartbeat.usage
        self._heartbeat_ack = heartbeat.sequence
        self._write_due.set()
        self._recorder.take_heartbeat(self.usage)

    def _on_endpoints(self, endpoints: session_pb2.NodeEndpoints) -> None:
        """Keeps the node's overlay endpoints, passes them to the recorder, and schedules a map update."""
        if self._endpoints is None and self._map_view is not None:
            self._map_view.offer(endpoints.known)
        self._endpoints = endpoints
        self._recorder.take_endpoints(endpoints)
        self.network_changed()

    def _on_report(self, report: session_pb2.ReplicaReport) -> None:
        """Passes the replica report to the recorder, or holds it until this coordinator has caught up."""
        if not self._current.is_set():
            # Hold the report: until this coordinator catches up, it would drop new replicas as unknown. A report that
            # does not fit is not acknowledged, so the node resends it.
            if len(self._held_reports) < HELD_REPORTS_MAX:
                self._held_reports.append(report)
            return
        self._recorder.take_report(report)

    def _acknowledge_report(self, sequence: int) -> None:
        """Schedules the acknowledgement of replica reports up to this sequence number."""
        self._report_ack = sequence
        self._write_due.set()

    async def _catch_up(self) -> None:
        """Waits until the local state is known to be current. A lagging coordinator must not send assignments, or the
        node would stop replicas that another coordinator assigned. Without a leader this keeps waiting, and the node
        keeps running its last assignments."""
        backoff = Backoff(first_s=RETRY_DELAY_MS_MIN / 1000, max_s=LEADERLESS_DELAY_MS_MAX / 1000)
        while not self._current.is_set():
            try:
                await self._store.read_barrier()
                await self._generation.admit()  # the state that admitted the hello may have been stale
                self._current.set()
            except CloudlessError as error:
                if error.reason == NODE_OLDER:
                    self.end(error)
                    return
                log.debug("session.not_current", node=self.node_id, reason=error.reason, cause=error.message)
                await asyncio.sleep(backoff.fail())
        self._write_due.set()
        self._recorder.state_is_current()
        held, self._held_reports = self._held_reports, []
        for report in held:
            self._on_report(report)

    async def _write(self) -> None:
        """Sends the Welcome, and then each message as it becomes due, until the session ends."""
        self._told_addresses = tuple(self._addresses())
        await self._send(
            welcome=session_pb2.Welcome(
                coordinator_id=self._coordinator_id,
                heartbeat_interval_ms=self._config.heartbeat_interval_ms,
                next_heartbeat_ms=self._ask_interval(),
                wall_clock_ms=self._clock.now_ms(),
                coordinators=self._told_addresses,
                leaderless=self._leaderless(),
            )
        )
        await wait_for_event(self._current, FIRST_ASSIGNMENTS_MS / 1000)
        while True:
            await self._write_due.wait()
            self._write_due.clear()
            if self._assignments_due and self._current.is_set():
                self._roles_due = True
                await self._send_assignments()
                if self._dismissal is not None:
                    await self._send_role_tables()
                    self.end(self._dismissal)
                    return
                if self._heartbeat_ack is None and self._wanted_interval_ms() < self._asked_ms:
                    # Request the shorter interval now, or a short lease could expire before the next heartbeat. This
                    # acknowledges no heartbeat, so it renews no lease.
                    await self._send(heartbeat_ack=self._acknowledgement(0))
            # In a large fabric every node is slow, and most wake-ups are for the map or the catalog.
            check_roles, self._roles_due = self._roles_due and self.is_slow, False
            if check_roles and self._heartbeat_ack is None and self._told_roles not in (None, self._roles()):
                await self._send(heartbeat_ack=self._acknowledgement(0))  # the first bucket must not wait for holders
            if self._catalogue is not None and self._catalogue_due and self._current.is_set():
                self._catalogue_due = False
                await self._send_catalogue(self._catalogue)
            if self._current.is_set():
                await self._send_role_tables()
            if self._current.is_set() and (generation := self._generation.offer()):
                await self._send(generation=generation)
            if self._addresses_due:
                await self._send_addresses()
            if self._network_due and self._current.is_set():
                await self._send_network()
            if (sequence := self._heartbeat_ack) is not None:
                self._heartbeat_ack = None
                ack = self._acknowledgement(sequence)
                await self._send(heartbeat_ack=ack)
                if self._assignment_signer.renewal_due() and not ack.leaderless:
                    await self._send(lease_renewal=self._assignment_signer.renewal())
            if (sequence := self._report_ack) is not None:
                self._report_ack = None
                await self._send(report_ack=session_pb2.ReportAck(sequence=sequence))
            while self._channels:
                await self._send(open_channel=self._channels.popleft())

    def _acknowledgement(self, sequence: int) -> session_pb2.HeartbeatAck:
        """Builds a heartbeat's acknowledgement, with the node's roles and its next interval."""
        step = authority_of(self._store.snapshot.state).step
        ack = session_pb2.HeartbeatAck(sequence=sequence, leaderless=self._leaderless(), authority_step=step)
        if self._current.is_set():
            ack.storage, ack.storage_gateway, ack.archive_logs = self._told_roles = self._roles()
        ack.next_heartbeat_ms = self._ask_interval()
        return ack

    def _roles(self) -> tuple[bool, bool, bool]:
        """Returns whether the node should run a storage process, act as its gateway, and archive logs."""
        return *self._storage_role(self.node_id), is_archiving(self._store.snapshot.state)

    def _wanted_interval_ms(self) -> int:
        """Returns the heartbeat interval to request, which is the configured one for a non-adaptive agent."""
        config = self._config
        if not self._adaptive:
            return config.heartbeat_interval_ms
        return node_interval_ms(
            configured_ms=config.heartbeat_interval_ms,
            fabric_ms=self._fabric_interval_ms(),
            battery_ms=config.heartbeat_interval_battery_ms,
            usage=self.usage,
            renewal_ms=self._assignment_signer.interval_ms,
            is_resting=self._is_resting(),
        )

    def _is_resting(self) -> bool:
        """Returns whether the node is a phone or laptop with nothing assigned to it."""
        if self._assignments is None or self._assignments or self._volumes or self._volume_tasks:
            return False
        node = self._store.snapshot.state.nodes.get(self.node_id)
        return node is not None and node.device is not None and node.device.device_class in _PORTABLE

    def _ask_interval(self) -> int:
        """Notes the interval to ask of the node, and returns it as `next_heartbeat_ms`; 0 for the configured one."""
        self._asked_ms = self._wanted_interval_ms()
        self._asked_ms_max = max(self._asked_ms_max, self._asked_ms)
        return self._asked_ms if self._asked_ms > self._config.heartbeat_interval_ms else 0

    async def _send_assignments(self) -> None:
        """Sends the node's assignments if they changed, after any catalog update that they need."""
        self._assignments_due = False
        snapshot = self._store.snapshot
        node = snapshot.state.nodes.get(self.node_id)
        # A removed device runs nothing: neither its former replicas, nor the replicas of a new node with its name.
        theirs = node is None or self._is_other(node)
        assignments = () if theirs else assignments_for(snapshot.state, self.node_id)
        volumes = () if theirs else assigned_volumes(snapshot.state, self.node_id)
        tasks = () if theirs else assigned_tasks(snapshot.state, self.node_id)
        kept = () if theirs else kept_on(snapshot.state, self.node_id)
        sent = self._assignments, self._volumes, self._volume_tasks, self._kept_files
        if (assignments, volumes, tasks, kept) == sent:
            return
        if view := self._catalogue:
            known = {assignment.replica_id for assignment in self._assignments or ()}
            new = (assignment for assignment in assignments if assignment.replica_id not in known)
            awaited = {
                (assignment.namespace, needed.workload) for assignment in new for needed in assignment.spec.depends_on
            }
            is_due = view.catalogue.refresh_services_of(awaited, snapshot.state, snapshot.index)
            if view.catalogue.catch_up(snapshot.state, snapshot.index, self.node_id) or is_due:
                await self._send_catalogue(view)
        with assigning(
            snapshot.state,
            self.node_id,
            before=self._assignments or (),
            now=assignments,
            traceparent_at=self._store.traceparent,
        ) as traceparents:
            granted = self._assignment_signer.grant(snapshot.index, assignments, volumes, tasks, kept)
            for part in self._assignment_signer.config_maps.parts():
                await self._send(config_map_part=part)
            await self._send(signed_assignments=granted, traceparents=traceparents)
        if tasks and tasks != self._volume_tasks:
            self._generation.data_is_copied()
        self._assignments, self._volumes, self._volume_tasks, self._kept_files = assignments, volumes, tasks, kept
        ASSIGNMENT_SETS.inc()
        log.debug("session.assigned", node=self.node_id, revision=snapshot.index, replicas=len(assignments))

    async def _send_catalogue(self, view: CatalogueView) -> None:
        """Sends the catalog changes that the node lacks, if there are any."""
        snapshot = self._store.snapshot
        for message in view.update(snapshot.state, snapshot.index):
            await self._send(catalogue=message)

    async def _send_role_tables(self) -> None:
        """Sends the access and ingress tables that are due."""
        for table in self._access.due() if self._access is not None else ():
            await self._send(access=table)
        for part in self._ingress.due() if self._ingress is not None else ():
            await self._send(ingress=part)

    async def _send_addresses(self) -> None:
        """Sends the list of coordinator addresses, if it has changed."""
        self._addresses_due = False
        addresses = tuple(self._addresses())
        if addresses != self._told_addresses:
            self._told_addresses = addresses
            await self._send(coordinators=session_pb2.CoordinatorList(addresses=addresses))

    async def _send_network(self) -> None:
        """Sends the node's network map update, if any, after the update of a partial catalog."""
        self._network_due = False
        if self._maps is None or self._endpoints is None or self._map_view is None:
            return
        node = self._store.snapshot.state.nodes.get(self.node_id)
        if node is None or node.network is None or self.node_id not in self._maps:
            return  # a map without this node would imply that it has no subnet
        message = self._map_view.update(self._endpoints, self._store.snapshot.state.subnets)
        if self._catalogue is not None and self._catalogue.is_partial:
            await self._send_catalogue(self._catalogue)  # first, as the node drops packets from unknown addresses
        if message is not None:
            await self._send(network=message)

    async def _send(self, **message: Any) -> None:
        await self._stream.send(session_pb2.ConnectResponse(**message))


def _raise_failure(work: asyncio.Future[None]) -> None:
    """Raises the future's error like `work.result()`, but as a copy. The future keeps the original, whose traceback
    would reference the session; see `StatusRecorder.close`."""
    if isinstance(error := work.exception(), CloudlessError):
        raise error.copy()
    work.result()
