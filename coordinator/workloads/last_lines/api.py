"""Implements LastLinesService. Each write also deletes expired rows, so the table needs no loop of its own."""

from collections.abc import Container, Iterator, Sequence
from typing import Final

from cloudless.api.v1 import last_lines_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc import access
from cloudless.coordinator.rpc.backend import BaseHandlers
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workloads.last_lines.state import LAST_LINES, RecordLastLines
from cloudless.core.containers.last_lines import ITEMS_PER_CALL, TEXT_BYTES_MAX, LastLines, text_of
from cloudless.core.quick import replace
from cloudless.core.spec import all_containers
from cloudless.errors import InvalidArgument
from cloudless.observe.replica_text import ReplicaMask

ROWS_MAX: Final = 2000
REMOVED_MS: Final = 7 * 24 * 3_600_000  # the age at which the lines of a removed replica expire
_RETURNED_MAX: Final = 20
_REASON_MAX: Final = 64
_COLUMNS: Final = ", ".join(LAST_LINES.columns)
_QUERIES: Final = {
    field: f"SELECT {_COLUMNS} FROM last_lines WHERE namespace = ? AND {field} = ? ORDER BY saved_at_ms DESC LIMIT ?"  # noqa: S608
    for field in ("replica_id", "workload")
}


class LastLinesHandlers(BaseHandlers):
    async def GetLastLines(self, request: pb.GetLastLinesRequest, context: object) -> pb.GetLastLinesResponse:
        """Returns the unexpired last log lines of one replica, or of a workload's replicas."""
        if bool(request.replica_id) == bool(request.workload):
            raise InvalidArgument("name either a replica or a workload", reason="BadRequest")
        backend, field = self._backend, "replica_id" if request.replica_id else "workload"
        parameters = [access.namespace_or_default(request.namespace), getattr(request, field), _RETURNED_MAX]
        rows = await backend.store.tables.read(lambda view: view.query(_QUERIES[field], parameters))
        replicas, oldest_ms = backend.state.replicas, backend.clock.now_ms() - REMOVED_MS
        found = (LastLines(*row) for row in rows)
        kept = (lines for lines in found if lines.replica_id in replicas or lines.saved_at_ms >= oldest_ms)
        return pb.GetLastLinesResponse(items=[to_proto(lines, pb.LastLines) for lines in kept])

    async def SaveLastLines(self, request: pb.SaveLastLinesRequest, context: object) -> pb.SaveLastLinesResponse:
        """Stores the last log lines of the calling node's own replicas, and deletes expired rows."""
        backend, sent = self._backend, [from_proto(item, LastLines) for item in request.items]
        if len(sent) > ITEMS_PER_CALL or any(map(_is_too_long, sent)):
            raise InvalidArgument(f"a call may have {ITEMS_PER_CALL} texts of 4 KiB", reason="BadReport")
        await backend.store.read_barrier()  # a follower may not know the replica yet
        state, now_ms = backend.state, backend.clock.now_ms()
        own = list(_of_node(state, current().caller.name, sent))
        command = await backend.store.tables.read(lambda view: _command(view, own, state.replicas, now_ms=now_ms))
        if command.items:
            await backend.write(command)
        return pb.SaveLastLinesResponse()


def _is_too_long(item: LastLines) -> bool:
    return len(item.text.encode()) > TEXT_BYTES_MAX or len(item.reason) > _REASON_MAX


def _of_node(state: State, node_id: str, sent: Sequence[LastLines]) -> Iterator[LastLines]:
    """Yields the items that belong to containers of the node's own replicas, masked and with their workload filled
    in."""
    for item in sent:
        replica = state.replicas.get(item.replica_id)
        spec = state.spec_of(replica) if replica is not None and replica.node_id == node_id else None
        if replica is not None and spec is not None and any(c.name == item.container for c in all_containers(spec)):
            text = text_of(ReplicaMask.of_spec(replica.id, spec).ending(item.text))
            yield replace(
                item, text=text, namespace=replica.namespace, workload=replica.workload, node_id=node_id, saved_at_ms=0
            )


def _command(view: View, items: Sequence[LastLines], existing: Container[str], *, now_ms: int) -> RecordLastLines:
    """Builds the command that stores the new items and deletes expired rows. It leaves out what is stored already, as a
    crash loop usually repeats its text. In a full table, the oldest rows of removed replicas go first."""
    stored = (view.get(LAST_LINES, (item.replica_id, item.container)) for item in items)
    known = {replace(LastLines(*row), saved_at_ms=0) for row in stored if row is not None}
    new = tuple(item for item in items if item not in known)
    if not new:
        return RecordLastLines()
    rows = view.query("SELECT saved_at_ms, replica_id FROM last_lines ORDER BY saved_at_ms LIMIT ?", [2 * ROWS_MAX])
    ranked = sorted((replica_id in existing, saved_at_ms, replica_id) for saved_at_ms, replica_id in rows)
    expired = {
        replica_id
        for rank, (exists, saved_at_ms, replica_id) in enumerate(ranked)
        if rank < len(rows) + len(new) - ROWS_MAX or (not exists and saved_at_ms < now_ms - REMOVED_MS)
    }
    return RecordLastLines(new, tuple(sorted(expired)))


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["LastLinesService"],
        LastLinesHandlers,
        (
            # Output may reveal secrets, so viewers have no access.
            Method("GetLastLines", access.operate(access.in_namespace), READ, "GET /v1/last-lines"),
            Method("SaveLastLines", access.AGENT, WRITE, None, audit=Audit.DENIALS),
        ),
    ),
)
