"""Chooses, on the leader, the keepers of local snapshots, and records which snapshots each has whole."""

from functools import partial
from typing import Final

import structlog

from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.core.storage_nodes import storage_node
from cloudless.coordinator.storage.repair.records import health_of
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, is_usable, stored_in
from cloudless.coordinator.volumes.core.tasks import BUCKET_PREFIX
from cloudless.coordinator.volumes.snapshots import keepers
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.volumesnapshot.model import VolumeRepository

log = structlog.get_logger(__name__)

PERIOD_S: Final = 2.0
# An object's name is `packs/` or `roots/`, and then the id of the snapshot that wrote it, in 19 digits.
_FIRST_INCOMPLETE: Final = """
    SELECT min(CAST(CAST(substr(o.key, 7, 19) AS TEXT) AS INTEGER)) FROM objects o WHERE o.bucket = ? AND EXISTS (
        SELECT 1 FROM object_extents e
        WHERE e.bucket = o.bucket AND e.data = o.data AND length(e.chunk) AND NOT EXISTS (
            SELECT 1 FROM chunk_copies c
            WHERE c.chunk = e.chunk AND c.position = -1 AND c.node_id = ? AND c.written > ?))
"""


def newest_whole(state: State, repository: VolumeRepository, node_id: str, view: View) -> int:
    """Returns the id of the newest snapshot whose chunks are all on the node, or 0. A snapshot uses no object of a
    later one. `view` must not be older than `state`. Blocks."""
    namespace, name = REPOSITORIES.key(repository)
    bucket, record = state.table(Bucket).get((namespace, BUCKET_PREFIX + name)), storage_node(state, node_id)
    if bucket is None or record is None:
        return 0
    [(first,)] = view.query(_FIRST_INCOMPLETE, (bucket.uid, node_id, record.disk_index))
    ids = (snapshot.status.id for snapshot in stored_in(state, name) if is_usable(snapshot))
    return max((number for number in ids if first is None or number < first), default=0)


class KeeperWatch(LeaderLoop):
    def __init__(self, store: Store[State]) -> None:
        super().__init__(store, "snapshot-keepers", period_s=PERIOD_S)
        self._store = store
        self._seen: dict[str, object] = {}  # by repository: the inputs of its last count

    async def lead(self, term: int) -> None:
        """Proposes each repository's keepers with their newest whole snapshots, if those have changed."""
        state, seen = self._store.snapshot.state, dict[str, object]()
        for (namespace, name), repository in state.table(VolumeRepository).items():
            if not repository.keepers:
                continue
            wanted = keepers.wanted(state, repository)
            # Repair surveys the chunks after each change of their copies, and records every new result.
            seen[name] = (wanted, stored_in(state, name), health_of(state).revision)
            if seen[name] == self._seen.get(name):
                continue
            reads = (
                self._store.tables.read(partial(newest_whole, state, repository, keeper.node_id)) for keeper in wanted
            )
            found = [replace(keeper, snapshot_id=await read) for keeper, read in zip(wanted, reads, strict=True)]
            if tuple(found) != repository.keepers:
                command = keepers.SetRepositoryKeepers(namespace, name, tuple(found))
                await self._store.propose(command, actor="system/volumes", term=term)
        self._seen = seen

    def on_error(self, error: CloudlessError) -> None:
        log.warning("volumes.keepers_not_recorded", cause=error.message)
