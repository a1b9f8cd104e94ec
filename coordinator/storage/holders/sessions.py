"""Serves the sessions of storage processes at one coordinator.

A record names the coordinator that has the node's session. That coordinator records what the node reports, and the end
of the session. The leader records what follows from time and from other nodes' reports (`rules.corrections`).
"""

import asyncio
import contextlib
from collections.abc import Callable, Iterable
from typing import Final

import structlog

from cloudless.aio.streams import MessageStream
from cloudless.aio.tasks import cancel_all
from cloudless.api.v1 import storage_pb2 as pb
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.buckets.snapshot_policy import scheduled
from cloudless.coordinator.storage.core.object_store import horizon_of, inline_max_bytes
from cloudless.coordinator.storage.core.storage_nodes import storage_node
from cloudless.coordinator.storage.holders import rules
from cloudless.coordinator.storage.holders.maps import StorageMaps
from cloudless.coordinator.storage.holders.state import MarkStorageNode, ReportStorageNode
from cloudless.coordinator.storage.snapshots.rules import awaited, due_on
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.core.storage.storage_node import StorageNode
from cloudless.errors import CloudlessError, Conflict, FailedPrecondition, Unavailable

log = structlog.get_logger(__name__)

SILENCE_S: Final = 30.0  # six heartbeats
RETURN_S: Final = 3.0  # a session that is back so soon, as after a certificate renewal, leaves no trace
RESTART_S: Final = 20.0  # the same after this coordinator has started
_LEADERLESS_S: Final = 5.0
_PUBLISH_INTERVAL_S: Final = 0.1
_PUBLISH_S_PER_SESSION: Final = 0.002
_CORRECT_INTERVAL_S: Final = 1.0
_REPORT_INTERVAL_S: Final = 0.2  # limits what one node can make a coordinator do

StorageStream = MessageStream[pb.ConnectStorageResponse, pb.ConnectStorageRequest]
Certify = Callable[[pb.ConnectStorageRequest], str]  # returns the chain for a gateway's request


class _Session:
    def __init__(self) -> None:
        self.due = asyncio.Event()
        self.started = False  # its first report is recorded and answered
        self.replaced = False
        self.certificate_pem = ""


class StorageSessions(LeaderLoop):
    """Serves storage sessions. Every coordinator records the end of its own, and the leader also corrects the other
    records."""

    def __init__(self, store: Store[State], coordinator_id: str) -> None:
        super().__init__(store, "storage-nodes", period_s=_CORRECT_INTERVAL_S, first_s=_CORRECT_INTERVAL_S)
        self._store, self._id = store, coordinator_id
        self._maps = StorageMaps()
        self._sessions: dict[str, _Session] = {}
        self._expected_s: dict[str, float] = {}  # until when a node without a session may still return
        self._limits = (0, 0)  # the horizon and the inline size that sessions were sent
        self._awaited: frozenset[str] = frozenset()
        self._active = asyncio.Event()

    async def run(self) -> None:
        """Spawns the publishing task, which outlives terms of leadership, and then runs the loop."""
        self.spawn(self._publish(), ends_with_term=False)
        await super().run()

    async def serve(self, node_id: str, stream: StorageStream, certify: Certify = lambda request: "") -> None:
        """Serves one node's storage session, replacing any earlier one. Returns or raises when it ends."""
        await self._store.read_barrier()  # a lagging member's index could be below the horizon
        if (earlier := self._sessions.get(node_id)) is not None:
            earlier.replaced = True
            earlier.due.set()
        session = self._sessions[node_id] = _Session()
        self._active.set()
        tasks = [
            asyncio.create_task(self._read(node_id, session, stream, certify)),
            asyncio.create_task(self._write(node_id, session, stream)),
        ]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            next(task for task in tasks if task in done).result()
        finally:
            if self._sessions.get(node_id) is session:
                del self._sessions[node_id]
                self._expected_s[node_id] = asyncio.get_running_loop().time() + RETURN_S
            await cancel_all(tasks)

    async def _read(self, node_id: str, session: _Session, stream: StorageStream, certify: Certify) -> None:
        """Receives the node's reports, records those that differ, and signs its certificate requests."""
        store = self._store
        while True:
            try:
                async with asyncio.timeout(SILENCE_S):
                    request = await stream.receive()
                if request is None:
                    return
                if not store.leader_id:  # cut off from the others, this coordinator's map goes stale
                    async with asyncio.timeout(_LEADERLESS_S):
                        await store.read_barrier()
            except TimeoutError:
                raise Unavailable(
                    "the node sent no heartbeat, or there is no leader", reason="StorageSessionStalled"
                ) from None
            state = store.snapshot.state
            node = state.nodes.get(node_id)
            if node is None or not rules.role(state, node_id)[0] or rules.is_absent(node, store.now_ms()):
                raise FailedPrecondition(f"node {node_id} neither holds nor serves objects", reason="NoStorageRole")
            report = rules.reported(node, request, coordinator_id=self._id, probe=self._maps.probe(node_id))
            if rules.differs(storage_node(state, node_id), report):
                await store.propose(ReportStorageNode(report), actor=f"node/{node_id}")
            if request.csr_der:
                session.certificate_pem = certify(request)
            session.due.set()
            await asyncio.sleep(_REPORT_INTERVAL_S)

    async def _write(self, node_id: str, session: _Session, stream: StorageStream) -> None:
        """Sends the node a response with the changes of the map whenever one is due."""
        maps, known = self._maps, None
        while True:
            await session.due.wait()
            session.due.clear()
            if session.replaced:
                raise Unavailable("the node has opened another storage session", reason="SessionReplaced")
            if known is None:
                self._follow()  # its first map has its own record
            response = pb.ConnectStorageResponse(
                ticket=self._store.snapshot.index,
                wall_clock_ms=self._store.now_ms(),
                inline_max_bytes=self._limits[1],
                probe=maps.probe(node_id),
                s3_certificate_pem=session.certificate_pem,
                snapshots_due=due_on(self._store.snapshot.state, node_id, now_ms=self._store.now_ms()),
            )
            if known != maps.version:
                response.map.CopyFrom(maps.since(known))
            known, session.certificate_pem = maps.version, ""
            session.started = True
            await stream.send(response)

    def _follow(self) -> None:
        """Updates the map and limits to the current state, and wakes the sessions if they changed."""
        state = self._store.snapshot.state
        before, self._limits = self._limits, (horizon_of(state), inline_max_bytes(state))
        earlier, self._awaited = self._awaited, awaited(scheduled(state))
        if self._maps.follow(state) or before != self._limits or self._awaited - earlier:
            for session in self._sessions.values():
                if session.started:
                    session.due.set()

    async def _publish(self) -> None:
        """Keeps the map current while there are sessions, until cancelled."""
        while True:
            if not self._sessions:
                self._active.clear()
                await self._active.wait()
            self._follow()
            await asyncio.sleep(max(_PUBLISH_INTERVAL_S, _PUBLISH_S_PER_SESSION * len(self._sessions)))

    async def lead(self, term: int) -> None:
        """Proposes the commands that record ended sessions and correct the storage nodes' records."""
        state = self._store.snapshot.state
        if state.table(StorageNode):
            await self._record([*self._ended(state), *rules.corrections(state, self._store.now_ms())])

    async def follow(self) -> None:
        await self._record(self._ended(self._store.snapshot.state))

    def on_error(self, error: CloudlessError) -> None:
        log.warning("storage.nodes_not_recorded", reason=error.reason, cause=error.message)

    async def _record(self, commands: Iterable[Command]) -> None:
        """Proposes each command, ignoring conflicts."""
        for command in commands:
            with contextlib.suppress(Conflict):  # the next round sees what changed
                await self._store.propose(command, actor="system/storage-nodes")

    def _ended(self, state: State) -> list[MarkStorageNode]:
        """Returns commands that mark as disconnected the overdue sessions which are recorded here but not open."""
        now_s, records = asyncio.get_running_loop().time(), state.table(StorageNode)
        mine = (records[key] for key in sorted(records) if records[key].coordinator_id == self._id)
        missing = [record for record in mine if record.node_id not in self._sessions]
        self._expected_s = {
            record.node_id: self._expected_s.get(record.node_id, now_s + RESTART_S) for record in missing
        }
        return [
            MarkStorageNode(record.node_id, record.revision, True, record.unreachable, record.gone)
            for record in missing
            if now_s >= self._expected_s[record.node_id]
        ]
