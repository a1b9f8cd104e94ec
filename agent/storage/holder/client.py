"""Implements `Holders`: accesses local chunks directly, and remote chunks through their nodes' chunk servers."""

from collections.abc import Callable, Mapping, Sequence

from cloudless.agent.storage.chunks.tasks import compute
from cloudless.agent.storage.holder import protocol
from cloudless.agent.storage.holder.peers import Peers
from cloudless.agent.storage.interfaces import ChunkStore, StorageView
from cloudless.backups.repository.cipher import name_of
from cloudless.errors import Corrupt, Unavailable
from cloudless.identity.credentials import Credentials


class HolderClient(Peers):
    def __init__(
        self,
        view: StorageView,
        keys: Mapping[str, str],
        store: ChunkStore | None,
        credentials: Callable[[], Credentials],
    ) -> None:
        super().__init__(view, keys, credentials)
        self._store = store

    async def put(self, node_id: str, name: bytes, data: bytes, ticket: int) -> None:
        if node_id == self._view.node_id:
            await self._own().put(name, data, ticket)
        else:
            await self._peer(node_id).request("PUT", f"/v1/chunks/{name.hex()}?ticket={ticket}", data)

    async def confirm(self, node_id: str, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        """Confirms the chunks at the node under the ticket, and returns the names that it has."""
        if node_id == self._view.node_id:
            return await self._own().confirm(names, ticket)
        present: set[bytes] = set()
        for start in range(0, len(names), protocol.CONFIRM_NAMES_MAX):
            asked = b"".join(names[start : start + protocol.CONFIRM_NAMES_MAX])
            answer = await self._peer(node_id).request("POST", f"/v1/confirm?ticket={ticket}", asked)
            present.update(protocol.split_names(answer))
        return [name for name in names if name in present]

    async def get(self, node_id: str, name: bytes) -> bytes:
        """Returns the chunk from the local store or that node, and raises Corrupt if its hash is wrong."""
        if node_id == self._view.node_id:
            return await self._own().get(name)
        chunk = await self._peer(node_id).request("GET", f"/v1/chunks/{name.hex()}")
        if await compute(len(chunk), name_of, chunk) != name:
            raise Corrupt(f"it sent wrong data for chunk {name.hex()[:16]}", reason="ChunkDamaged")
        return chunk

    def _own(self) -> ChunkStore:
        """Returns this node's chunk store, and raises Unavailable if it has none."""
        if self._store is None:
            raise Unavailable("it holds no chunks", reason="NotAHolder")
        return self._store
