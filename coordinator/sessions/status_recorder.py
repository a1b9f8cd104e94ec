"""Writes a node's status reports to the log.

The recorder is level-triggered: it compares the node's latest report with the state, and proposes the difference until
none is left. The session's reader never waits for it. Pending reports are keyed by replica, so memory stays bounded
while the log is slow.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Iterator, Sequence

import structlog
from prometheus_client import Counter

from cloudless.aio.backoff import exponential_delay
from cloudless.aio.clock import Clock
from cloudless.api.v1 import service_pb2, session_pb2, types_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.coordinator.access.core.policy.signing import refusals
from cloudless.coordinator.core import versions
from cloudless.coordinator.core.commands import RecordEvent, ReportedReplica, ReportNode, ReportReplicas, ReportVolumes
from cloudless.coordinator.core.health.liveness import changed_reports
from cloudless.coordinator.core.health.records import SKEW_STEP_MS, recordable, skew_to_record, with_health
from cloudless.coordinator.core.schemas import KEPT_FILES_SCHEMA
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core import port_reports, subnets
from cloudless.coordinator.sessions.egress_events import EgressDenials
from cloudless.coordinator.sessions.generations import SessionGeneration
from cloudless.coordinator.sessions.overlay_map import NetworkMaps
from cloudless.coordinator.sessions.tracing import reporting
from cloudless.coordinator.sessions.volume_recorder import VolumeRecorder
from cloudless.coordinator.store.store import Store
from cloudless.core.model import DeviceInfo, NodeState, NodeUsage, ReplicaStatus, Severity
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError, InvalidArgument, NotFound, PermissionDenied, Unavailable
from cloudless.observe.replica_text import masked_status

log = structlog.get_logger(__name__)

REPORTS_PER_ENTRY_MAX = 500
REPORT_BYTES_PER_ENTRY_MAX = 512 * 1024  # an engine may limit an entry to 1 MiB
# Reports go into the log, so their size is limited: no node may fill it with one message.
DEVICE_BYTES_MAX = 64 * 1024
STATUS_BYTES_MAX = 64 * 1024
ID_LENGTH_MAX = 128
_UNSIGNED_KEPT = 256
RETRY_DELAY_MS_MIN = 100
RETRY_DELAY_MS_MAX = 5_000
LEADERLESS_DELAY_MS_MAX = 1_000  # short, because a new leader is imminent or there is nothing else to do

REPORTS = Counter("cloudless_replica_reports_total", "Replica status reports received, by result.", ["result"])


class StatusRecorder:
    """Records one session's reports, starting with its `hello`. `address`: the agent's remote address. `skew_ms`
    returns the node's clock offset, and `is_silent` whether it has timed out. `recorded` is called with the sequence
    number of the newest report that is in the log."""

    def __init__(
        self,
        node_id: str,
        hello: session_pb2.Hello,
        *,
        store: Store[State],
        clock: Clock,
        silence_ms: int,
        address: str,
        maps: NetworkMaps | None,
        skew_ms: Callable[[], int],
        is_silent: Callable[[], bool],
        recorded: Callable[[int], None],
        generation: SessionGeneration,
    ) -> None:
        self._generation = generation
        self._node_id = node_id
        self._instance_id = hello.instance_id[:ID_LENGTH_MAX]
        self._store = store
        self._clock = clock
        self._silence_ms = silence_ms
        self._address = address
        self._maps = maps
        self._skew_ms = skew_ms
        self._is_silent = is_silent
        self._recorded = recorded
        self._device = _device(hello.device) if hello.HasField("device") else None
        self._device_refused = False
        self._reports: dict[str, ReportedReplica] = {}
        self._traceparents: dict[str, str] = {}  # by replica, for reports that have one
        self._latest: dict[str, ReportedReplica] = {}  # the latest report on each replica
        self._sizes: dict[str, int] = {}  # the size of each report, in bytes
        self._compare_due = False  # the log may now differ from `_latest`
        self._unsigned: deque[str] = deque(maxlen=_UNSIGNED_KEPT)  # image refusals that were already recorded
        self._journal_refused = hello.journal_refused[:ID_LENGTH_MAX]
        self._known_revision = hello.assignments_revision
        self._denials = EgressDenials(node_id, clock)
        self._endpoints: session_pb2.NodeEndpoints | None = None  # None: the node is not in the overlay network
        self._volumes = VolumeRecorder(node_id, clock)
        self._ports: port_reports.ReportNodePorts | None = None
        self._is_current = False  # until the state is current, recently created volumes would look unknown
        self._was_silent = False  # reports were held back while the node was silent
        self._report_sequence = 0
        self._due = asyncio.Event()
        self._due.set()

    def close(self) -> None:
        """Breaks the reference cycle with the ended session, which would keep both objects and the gRPC call alive
        until the garbage collector runs."""
        self._skew_ms, self._is_silent, self._recorded = int, bool, lambda sequence: None

    def take_device(self, message: types_pb2.DeviceInfo) -> None:
        """Queues the node's device description. Raises InvalidArgument if the message is too large."""
        self._device, self._device_refused = _device(message), False
        self._due.set()

    def take_endpoints(self, endpoints: session_pb2.NodeEndpoints) -> None:
        """Stores the node's endpoints, and wakes the loop that records them."""
        self._endpoints = endpoints
        self._due.set()

    def take_denial(self, denial: session_pb2.EgressDenial) -> None:
        """Queues an egress denial for recording, unless it is dropped."""
        if self._denials.take(denial, self._store.snapshot.state):
            self._due.set()

    def take_report(self, report: session_pb2.ReplicaReport) -> None:
        """Queues a report. The local state must be current, because unknown replicas are dropped."""
        state = self._store.snapshot.state
        for observation in report.replicas:
            replica = state.replicas.get(observation.replica_id)
            if replica is None or replica.node_id != self._node_id:  # bounds the queue
                REPORTS.labels("unknown").inc()
            elif observation.ByteSize() > STATUS_BYTES_MAX:
                REPORTS.labels("refused").inc()
                log.warning("session.report_refused", node=self._node_id, reason="StatusTooLarge", replica=replica.id)
            else:
                status = masked_status(
                    replica.id, state.spec_of(replica), from_proto(observation.status, ReplicaStatus)
                )
                self._latest[replica.id] = self._reports[replica.id] = ReportedReplica(
                    replica.id, _storable(state, status), observation.gone
                )
                self._sizes[replica.id] = observation.ByteSize()
                if observation.HasField("traceparent"):
                    self._traceparents[replica.id] = observation.traceparent
        self._report_sequence = max(self._report_sequence, report.sequence)
        self._due.set()

    def take_volumes(self, report: session_pb2.VolumeReport) -> None:
        """Keeps the node's volume report, and wakes the task that records it."""
        self._volumes.take(report)
        self._due.set()

    def take_generation(self, generation: int) -> None:
        """Keeps the generation that the node reports, and wakes the task that records it."""
        self._generation.take(generation)
        self._due.set()

    def take_ports(self, report: service_pb2.NodePortReport) -> None:
        """Replaces the pending report of node ports, and wakes the task that records it."""
        self._ports = port_reports.command_of(self._node_id, report)
        self._due.set()

    def take_heartbeat(self, usage: NodeUsage | None = None) -> None:
        """Wakes the recorder if a heartbeat leaves something to record. Call it after measuring the clock offset."""
        self._volumes.take_usage(usage)
        node = self._store.snapshot.state.nodes.get(self._node_id)
        if node is None or node.state is not NodeState.READY:
            self._due.set()  # the node timed out while it was silent
        elif abs(self._skew_ms() - node.clock_skew_ms) > SKEW_STEP_MS:
            self._due.set()
        elif self._reports and self._was_silent:
            self._was_silent = False
            self._due.set()
        if self._compare_due:
            self._compare()
        if self._volumes.due(self._store.snapshot.state) is not None or self._ports_are_due():
            self._due.set()

    def state_is_current(self) -> None:
        """Notes that this coordinator has caught up with the log, and wakes the recording loop."""
        self._is_current = True
        self._due.set()

    def look_again(self) -> None:
        """Wakes the recorder, because the log may now accept more of the node's reports."""
        self._compare_due = True
        self._due.set()

    def replicas_changed(self) -> None:
        """Schedules a comparison of the log with the node's latest replica reports. A stale report can be committed
        after a newer one, if the node sent it to a stalled coordinator before it moved here."""
        self._compare_due = True

    def _compare(self) -> None:
        """Requeues the reports that differ from the log. Runs at most once per heartbeat, so that an abandoned session
        does not repeat stale reports."""
        self._compare_due = False
        replicas = self._store.snapshot.state.replicas
        for replica_id, said in list(self._latest.items()):
            replica = replicas.get(replica_id)
            if replica is None or replica.node_id != self._node_id:
                del self._latest[replica_id]
                self._sizes.pop(replica_id, None)
            elif replica.status != said.status or said.gone:
                self._reports.setdefault(replica_id, said)
                self._due.set()

    async def run(self) -> None:
        """Records reports, and retries those that fail while the node keeps running. Raises PermissionDenied for a
        removed node."""
        failures = 0
        while True:
            await self._due.wait()
            self._due.clear()
            try:
                await self._record_network()  # first, because a ready node gets replicas, which need addresses
                await self._record_node()
                await self._record_journal()
                await self._record_set_back()
                await self._record_generation()
                await self._record_replicas()
                await self._record_volumes()
                await self._record_ports()
                await self._record_denials()
                failures = 0
            except NotFound:
                raise removed(self._node_id) from None
            except CloudlessError as error:
                longest_ms = LEADERLESS_DELAY_MS_MAX if error.reason == "NoLeader" else RETRY_DELAY_MS_MAX
                delay_ms = exponential_delay(failures, first=RETRY_DELAY_MS_MIN, limit=longest_ms)
                failures += 1
                log.warning(
                    "session.report_not_recorded",
                    node=self._node_id,
                    reason=error.reason,
                    cause=error.message,
                    retry_in_ms=delay_ms,
                )
                await asyncio.sleep(delay_ms / 1000)
                self._due.set()

    async def _record_node(self) -> None:
        """Records the node as ready, with its device and clock skew, if the log differs."""
        node = self._store.snapshot.state.nodes.get(self._node_id)
        if node is None:
            raise removed(self._node_id)
        state = self._store.snapshot.state
        told, device = self._device, self._device
        if device is not None:
            device = recordable(device)
        changed = device is not None and device != node.device and not self._device_refused
        skew_ms = skew_to_record(node, self._skew_ms())
        if node.state is NodeState.READY and not changed and skew_ms is None:
            return
        command = ReportNode(
            self._node_id, NodeState.READY, "connected", device if changed else None, clock_skew_ms=skew_ms
        )
        command = with_health(command, state, now_ms=self._clock.now_ms())
        try:
            await self._store.propose(command, actor=f"node/{self._node_id}")
        except InvalidArgument as error:
            if not changed:
                raise
            log.warning("session.device_refused", node=self._node_id, reason=error.reason, cause=error.message)
            self._device_refused = told is self._device
            self._due.set()
            return
        if node.state is not NodeState.READY:
            log.info(
                "node.ready", node=self._node_id, transition=f"{node.state or 'Enrolling'}->Ready", cause="connected"
            )

    async def _record_network(self) -> None:
        """Proposes the node's endpoints and subnets, if they differ from the stored ones."""
        state, told = self._store.snapshot.state, self._endpoints
        if told is None or self._maps is None:
            return
        node = state.nodes.get(self._node_id)
        if node is None:
            raise removed(self._node_id)
        command = subnets.report(
            state,
            self._node_id,
            told,
            replicas=self._maps.replicas,
            own_subnets=self._maps.own_subnets,
            seen=self._address,
        )
        if node.network is None or subnets.placed(state, node, command) != node.network:
            await self._store.propose(command, actor=f"node/{self._node_id}")

    async def _record_journal(self) -> None:
        """Records an event, once, if the node's stored assignments failed verification."""
        if not self._journal_refused:
            return
        event = RecordEvent(
            type="security.journal_refused",
            severity=Severity.WARNING,
            resource=f"node/{self._node_id}",
            description=f"the node's stored assignments failed verification ({self._journal_refused}); "
            "nothing was started from them",
            metadata={"node": self._node_id, "reason": self._journal_refused},
        )
        # The agent reports this in every session; record it once per agent process.
        once_id = f"journal-refused/{self._node_id}/{self._instance_id}"
        await self._store.propose(event, actor=f"node/{self._node_id}", request_id=once_id)
        self._journal_refused = ""

    async def _record_set_back(self) -> None:
        """Reports a log that was rolled back by a machine snapshot or a file backup. Agents ignore assignments older
        than their own, so such a log's changes reach no node, while everything else looks healthy."""
        known = self._known_revision
        if known > self._store.snapshot.index and known > (index := await self._store.read_barrier()):
            event = RecordEvent(
                type="cluster.set_back",
                severity=Severity.ERROR,
                resource=f"node/{self._node_id}",
                description=f"has assignments from entry {known}, but the log ends at {index}: the coordinators' "
                "disk was rolled back, and the node ignores their changes until "
                "`cloudlessctl backup restore-quorum`",
                metadata={"known": str(known), "index": str(index)},
            )
            once_id = f"set-back/{self._node_id}/{self._instance_id}/{known}"
            await self._store.propose(event, actor=f"node/{self._node_id}", request_id=once_id)
            log.error("cluster.set_back", node=self._node_id, known=known, index=index)
        self._known_revision = 0

    async def _record_generation(self) -> None:
        """Proposes the node's generation, if the local state is current and a change is due."""
        if self._is_current and (command := self._generation.due()) is not None:
            await self._store.propose(command, actor=f"node/{self._node_id}")

    async def _record_volumes(self) -> None:
        """Proposes the node's volume reports, unless the local state is stale or the node is silent."""
        if self._is_current and not self._is_silent():  # a silent node may have newer reports elsewhere
            await self._volumes.record(self._store.snapshot.state, self._propose_report)

    def _ports_are_due(self) -> bool:
        return self._ports is not None and port_reports.needs_entry(self._store.snapshot.state, self._ports)

    async def _record_ports(self) -> None:
        """Proposes the node's ports if they are due, unless the state is stale or the node is silent."""
        if self._is_current and not self._is_silent() and self._ports_are_due():
            await self._store.propose(self._ports, actor=f"node/{self._node_id}")

    async def _record_denials(self) -> None:
        """Proposes the pending egress denial events one by one, until none is left."""
        while (event := self._denials.next()) is not None:
            await self._store.propose(event, actor=f"node/{self._node_id}")
            self._denials.recorded()

    async def _record_replicas(self) -> None:
        """Proposes the changed replica reports in batches and acknowledges them, keeping them on failure."""
        if self._reports and self._is_silent():
            # The agent may have moved to another coordinator, which would have newer reports.
            self._was_silent = True
            return
        reports, self._reports = self._reports, {}
        traceparents, self._traceparents = self._traceparents, {}
        sequence = self._report_sequence
        try:
            state = self._store.snapshot.state
            worthwhile = changed_reports(state, self._node_id, reports.values())
            REPORTS.labels("unchanged").inc(len(reports) - len(worthwhile))
            await self._record_unsigned(worthwhile)
            for batch in self._entries(worthwhile):
                with reporting(self._node_id, batch, traceparents):
                    await self._propose_report(ReportReplicas(self._node_id, batch))
                REPORTS.labels("recorded").inc(len(batch))
                for report in batch:
                    _log_transition(self._node_id, report)
        except InvalidArgument as error:
            # A retry would not help, and would block all later reports.
            REPORTS.labels("refused").inc(len(reports))
            log.warning("session.report_refused", node=self._node_id, reason=error.reason, cause=error.message)
        except CloudlessError:
            # Reports that arrived meanwhile are newer, and take precedence.
            self._reports = {**reports, **self._reports}
            raise
        if sequence > 0:
            self._recorded(sequence)

    def _entries(self, reports: Sequence[ReportedReplica]) -> Iterator[tuple[ReportedReplica, ...]]:
        """Splits the reports, in order, into batches that each fit in a log entry."""
        start = size = 0
        for position, report in enumerate(reports):
            adds = self._sizes.get(report.replica_id, STATUS_BYTES_MAX)
            if position - start >= REPORTS_PER_ENTRY_MAX or (size and size + adds > REPORT_BYTES_PER_ENTRY_MAX):
                yield tuple(reports[start:position])
                start, size = position, 0
            size += adds
        if reports:
            yield tuple(reports[start:])

    async def _record_unsigned(self, reports: Sequence[ReportedReplica]) -> None:
        """Records an event, once, for each image that the node refused because of its signature."""
        for name, event in refusals(self._store.snapshot.state, self._node_id, reports):
            if name not in self._unsigned:
                await self._store.propose(event, actor=f"node/{self._node_id}", request_id=name)
                self._unsigned.append(name)

    async def _propose_report(self, command: ReportReplicas | ReportVolumes) -> None:
        """Proposes with a timeout, so that a retry uses the newest report, and happens only if the node is still
        connected."""
        try:
            async with asyncio.timeout(max(self._silence_ms, RETRY_DELAY_MS_MAX) / 1000):
                await self._store.propose(command, actor=f"node/{self._node_id}")
        except TimeoutError:
            raise Unavailable("the report was not committed in time", reason="NotRecordedInTime") from None


def _storable(state: State, status: ReplicaStatus) -> ReplicaStatus:
    """Returns the status without the fields that a coordinator of the last release would drop."""
    if versions.schema_of_all(state) >= KEPT_FILES_SCHEMA:
        return status
    containers = (replace(container, wrote_files=False, has_image_volumes=False) for container in status.containers)
    return replace(status, containers=tuple(containers))


def _device(message: types_pb2.DeviceInfo) -> DeviceInfo:
    """Converts a device description. Raises InvalidArgument (DeviceTooLarge)."""
    if message.ByteSize() > DEVICE_BYTES_MAX:
        raise InvalidArgument(
            f"the device's description is longer than {DEVICE_BYTES_MAX} bytes", reason="DeviceTooLarge"
        )
    return from_proto(message, DeviceInfo)


def _log_transition(node_id: str, report: ReportedReplica) -> None:
    log.info(
        "replica.reported",
        replica=report.replica_id,
        node=node_id,
        phase="gone" if report.gone else report.status.phase,
        reason=report.status.reason,
        restarts=report.status.restart_count,
    )


def removed(node_id: str) -> PermissionDenied:
    """Returns the error for a node that is not a member of the fabric."""
    return PermissionDenied(
        f"node {node_id} is not a member of this fabric",
        reason="NodeRemoved",
        remedy="to enrol it again, remove identity/ from its data directory and start it with a new join token",
    )
