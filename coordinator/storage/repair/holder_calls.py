"""Answers the workers of the holders, on any coordinator. A holder's report changes only its own rows."""

from collections.abc import Iterable, Sequence
from typing import Final

from cloudless.api.v1 import repair_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.config.repair import RepairConfig
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.maintenance import ScrubResult, maintenance_of
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.object_store import RESTORE_GAP, horizon_of
from cloudless.coordinator.storage.core.storage_nodes import storage_node
from cloudless.coordinator.storage.objects.tables import WHOLE
from cloudless.coordinator.storage.repair import planning, queries
from cloudless.coordinator.storage.repair.fleet import Fleet, fleet_of
from cloudless.coordinator.storage.repair.planning import Copy
from cloudless.coordinator.storage.repair.records import ChunkCopy, batch_of
from cloudless.coordinator.storage.repair.state import CorrectCopies, FinishRepair, RecordScrub
from cloudless.coordinator.storage.repair.waiting import until
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.core.storage.chunk_digest import COMPARED_MAX, DIGESTS_MAX, NAME_BYTES, PREFIXES, digest
from cloudless.errors import FailedPrecondition, InvalidArgument

POLL_S: Final = 15.0


class HolderCalls:
    """Serves the holders' RPCs. Each method takes the caller's node id and the request of the RPC that it is named
    after."""

    def __init__(self, store: Store[State], config: RepairConfig, *, backup_interval_ms: int = 0) -> None:
        self._store, self._config = store, config
        self._trash_ms = max(config.trash_retention_ms, 2 * backup_interval_ms)

    async def poll_repair(self, node_id: str, request: pb.PollRepairRequest) -> pb.PollRepairResponse:
        """Returns the node's new batch, sweep and scrub, after waiting for a change if asked. A stale answer is
        harmless: apply checks the report."""
        store, config = self._store, self._config

        def orders() -> tuple[int, int, int]:
            """Returns the revision of the node's new batch (0: none), and the current sweep and scrub."""
            index, state = store.snapshot.index, store.snapshot.state
            batch, record = batch_of(state, node_id), maintenance_of(state)
            new = batch.revision if batch is not None and batch.revision != request.batch else 0
            return new, max(record.sweep, index - index % RESTORE_GAP), record.scrub  # a restore starts a comparison

        if request.wait:
            await until(store, lambda: orders() != (0, request.sweep, request.scrub), POLL_S)
        snapshot, (revision, sweep, scrub) = store.snapshot, orders()
        response = pb.PollRepairResponse(
            batch=revision,
            sweep=sweep,
            scrub=scrub,
            repair_bytes_per_s=config.rate_bytes,
            scrub_bytes_per_s=config.scrub_rate_bytes,
            scrub_interval_ms=config.scrub_interval_ms,
            trash_retention_ms=0 if maintenance_of(snapshot.state).suspended(snapshot.index) else self._trash_ms,
        )
        if revision and (batch := batch_of(snapshot.state, node_id)) is not None:
            names = [task.copy.chunk for task in batch.tasks]
            chunks = await store.tables.read(lambda view: queries.chunks(view, names))
            response.tasks.extend(to_proto(task, pb.RepairTask) for task in batch.tasks)
            copies = (copy for chunk in chunks.values() for copy in chunk.copies)
            response.sources.extend(to_proto(_to_chunk_copy(copy), pb.ChunkCopy) for copy in copies)
        return response

    async def finish_repair(self, node_id: str, request: pb.FinishRepairRequest) -> pb.FinishRepairResponse:
        """Proposes the results of the node's repair batch, and ignores a report on another batch."""
        _check_names([name for name in request.names if name])
        await self._store.read_barrier()
        batch = batch_of(self._store.snapshot.state, node_id)
        if batch is not None and batch.revision == request.batch:
            if len(request.names) != len(batch.tasks):
                raise InvalidArgument(f"the batch has {len(batch.tasks)} tasks", reason="WrongTaskCount")
            await self._propose(node_id, FinishRepair(node_id, request.batch, tuple(request.names)))
        return pb.FinishRepairResponse()

    async def get_chunk_digests(self, node_id: str, request: pb.GetChunkDigestsRequest) -> pb.GetChunkDigestsResponse:
        """Returns, for each requested prefix, a digest of the chunk names that the node should hold."""
        first, stop = request.first_prefix, request.first_prefix + request.count
        if not 0 <= first < stop <= min(PREFIXES, first + DIGESTS_MAX):
            raise InvalidArgument(f"ask for 1 to {DIGESTS_MAX} prefixes below {PREFIXES}", reason="BadPrefixes")
        await self._store.read_barrier()
        disk_index = self._disk_index(node_id)

        def read(view: View) -> list[bytes]:
            """Returns a digest, for each requested prefix, of the chunk names that the node should hold."""
            return [
                digest(queries.all_held_names(view, node_id, prefix, disk_index=disk_index))
                for prefix in range(first, stop)
            ]

        return pb.GetChunkDigestsResponse(digests=await self._store.tables.read(read))

    async def compare_chunks(self, node_id: str, request: pb.CompareChunksRequest) -> pb.CompareChunksResponse:
        """Returns which chunks in a range the node lacks, must report as found, and may delete."""
        _check_names(request.names)
        _check_names([request.first, request.last])
        await self._store.read_barrier()
        # The horizon is taken before the rows are read: a row that is added later has a ticket that is not below it.
        snapshot, disk_index, fleet = self._store.snapshot, self._disk_index(node_id), self._fleet()
        response = pb.CompareChunksResponse(index=snapshot.index, horizon=horizon_of(snapshot.state))
        suspended = maintenance_of(snapshot.state).suspended(snapshot.index)

        def read(view: View) -> None:
            """Fills the response with the names that the node lacks, must have recorded, and may delete."""
            first, last = request.first, request.last
            expected = queries.held_names(view, node_id, first, last, disk_index=disk_index, limit=COMPARED_MAX)
            response.last = last = expected[-1] if len(expected) == COMPARED_MAX else last
            held = {name for name in request.names if first <= name <= last}
            extra = sorted(held.difference(expected))
            needed = {copy.name for copy in _needed(view, node_id, extra, fleet)}
            response.missing.extend(name for name in expected if name not in held)
            response.needed.extend(name for name in extra if name in needed)
            response.garbage.extend(name for name in extra if name not in needed and not suspended)

        await self._store.tables.read(read)
        return response

    async def report_chunks(self, node_id: str, request: pb.ReportChunksRequest) -> pb.ReportChunksResponse:
        """Records the copies that the node reports as lost or found, and its scrub result."""
        _check_names(request.lost)
        _check_names(request.found)
        store = self._store
        await store.read_barrier()
        self._disk_index(node_id)
        if request.index > store.snapshot.index:
            raise InvalidArgument("the comparison is of a log that was lost in a restore", reason="BadIndex")
        fleet = self._fleet()
        lost, found = await store.tables.read(
            lambda view: (queries.held_rows(view, node_id, request.lost), _needed(view, node_id, request.found, fleet))
        )
        lost = [copy for copy in lost if copy.written <= request.index]
        record = maintenance_of(store.snapshot.state)
        if lost or found or (request.garbage and not record.garbage):
            command = CorrectCopies(request.index, tuple(map(_to_chunk_copy, lost)), tuple(found), request.garbage)
            await self._propose(node_id, command)
        if request.HasField("scrub"):
            scrub = request.scrub
            result = ScrubResult(node_id, min(scrub.request, record.scrub), 0, scrub.chunks, scrub.damaged)
            await self._propose(node_id, RecordScrub(result))
        return pb.ReportChunksResponse()

    def _fleet(self) -> Fleet:
        return fleet_of(self._store.snapshot.state, self._config, self._store.now_ms())

    def _disk_index(self, node_id: str) -> int:
        """Returns the log index at which the node's disk was last replaced. Raises FailedPrecondition if it is no
        holder."""
        record = storage_node(self._store.snapshot.state, node_id)
        if record is None or not record.disk_id:
            raise FailedPrecondition(f"node {node_id} holds no chunks", reason="NotAHolder")
        return record.disk_index

    async def _propose(self, node_id: str, command: Command) -> None:
        """Proposes a command as the node, without a request id, because each of these commands may be repeated."""
        await self._store.propose(command, actor=f"node/{node_id}")


def _needed(view: View, node_id: str, names: Sequence[bytes], fleet: Fleet) -> list[ChunkCopy]:
    """Returns the files without a valid row that must be recorded: those back on a replaced disk, and copies of a chunk
    that has too few."""
    rows = {copy.name: copy for copy in queries.held_rows(view, node_id, names)}
    chunks = queries.chunks(view, [rows[name].chunk if name in rows else name for name in names])
    needed = []
    for name in dict.fromkeys(names):
        row = rows.get(name)
        chunk = chunks.get(row.chunk if row else name)
        if chunk is None or (policy := fleet.policy(chunk.buckets)) is None:
            continue
        if row is None and planning.lacks_copies(chunk.copies, policy, fleet):
            needed.append(ChunkCopy(name, WHOLE, node_id, name, chunk.size))
        elif row is not None and not planning.valid(row, fleet):
            needed.append(_to_chunk_copy(row))
    return needed


def _to_chunk_copy(copy: Copy) -> ChunkCopy:
    return ChunkCopy(copy.chunk, copy.position, copy.node_id, copy.name, copy.size)


def _check_names(names: Iterable[bytes]) -> None:
    for count, name in enumerate(names, start=1):
        if len(name) != NAME_BYTES or count > COMPARED_MAX:
            raise InvalidArgument(f"send at most {COMPARED_MAX} names of {NAME_BYTES} bytes", reason="BadChunkNames")
