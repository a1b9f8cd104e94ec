"""Implements `Holders`: accesses local chunks directly, and remote chunks through their nodes' chunk servers."""

from __future__ import annotations

import ssl
from collections.abc import Callable, Collection, Mapping, Sequence

from cloudless.agent.storage.chunks.tasks import compute
from cloudless.agent.storage.holder import protocol
from cloudless.agent.storage.holder.peer import Peer
from cloudless.agent.storage.interfaces import ChunkStore, StorageView
from cloudless.errors import Corrupt, Unavailable
from cloudless.identity.credentials import Credentials
from cloudless.identity.tls import MutualTls
from cloudless.repository.cipher import name_of


class HolderClient:
    """`keys` has the key hash of each node in the map. Call `follow` when the map or `avoided` changes."""

    def __init__(
        self,
        view: StorageView,
        keys: Mapping[str, str],
        store: ChunkStore | None,
        credentials: Callable[[], Credentials],
    ) -> None:
        self.avoided: Collection[str] = ()  # overlay addresses whose traffic a coordinator would relay
        self._view, self._keys, self._store, self._credentials = view, keys, store, credentials
        self._peers: dict[str, Peer] = {}
        self._offline: set[str] = set()
        self._tls: tuple[Credentials, ssl.SSLContext] | None = None

    async def put(self, node_id: str, name: bytes, data: bytes, ticket: int) -> None:
        if node_id == self._view.node_id:
            await self._own().put(name, data, ticket)
        else:
            await self._peer(node_id).request("PUT", f"/v1/chunks/{name.hex()}?ticket={ticket}", data)

    async def confirm(self, node_id: str, names: Sequence[bytes], ticket: int) -> Sequence[bytes]:
        if node_id == self._view.node_id:
            return await self._own().confirm(names, ticket)
        present: set[bytes] = set()
        for start in range(0, len(names), protocol.CONFIRM_NAMES_MAX):
            asked = b"".join(names[start : start + protocol.CONFIRM_NAMES_MAX])
            answer = await self._peer(node_id).request("POST", f"/v1/confirm?ticket={ticket}", asked)
            present.update(protocol.split_names(answer))
        return [name for name in names if name in present]

    async def get(self, node_id: str, name: bytes) -> bytes:
        if node_id == self._view.node_id:
            return await self._own().get(name)
        chunk = await self._peer(node_id).request("GET", f"/v1/chunks/{name.hex()}")
        if await compute(len(chunk), name_of, chunk) != name:
            raise Corrupt(f"it sent wrong data for chunk {name.hex()[:16]}", reason="ChunkDamaged")
        return chunk

    async def ping(self, node_id: str) -> None:
        await self._peer(node_id).request("GET", "/v1/ping")

    def follow(self) -> None:
        for node_id, peer in list(self._peers.items()):
            holder = self._view.holders.get(node_id)
            if holder is None or (peer.key, peer.addresses) != (self._keys.get(node_id), self._usable(node_id)):
                self._peers.pop(node_id).close()
            elif holder.online and node_id in self._offline:
                peer.forgive()
            else:
                peer.close_idle()
        self._offline = {node_id for node_id in self._peers if not self._view.holders[node_id].online}

    def close(self) -> None:
        while self._peers:
            self._peers.popitem()[1].close()

    def _own(self) -> ChunkStore:
        if self._store is None:
            raise Unavailable("it holds no chunks", reason="NotAHolder")
        return self._store

    def _usable(self, node_id: str) -> tuple[str, ...]:
        addresses = self._view.holders[node_id].addresses
        return tuple(address for address in addresses if address.rpartition(":")[0] not in self.avoided)

    def _peer(self, node_id: str) -> Peer:
        if (peer := self._peers.get(node_id)) is None:
            if node_id not in self._view.holders or not self._keys.get(node_id):
                raise Unavailable("it is not a holder", reason="NotAHolder")
            peer = self._peers[node_id] = Peer(self._keys[node_id], self._usable(node_id), self._context)
        return peer

    def _context(self) -> ssl.SSLContext:
        credentials = self._credentials()
        if self._tls is None or self._tls[0] is not credentials:
            context = MutualTls.of(credentials).dialling
            # A node's certificate is not valid for servers. `Peer` pins its key before it sends anything.
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            self._tls = credentials, context
        return self._tls[1]
