"""Keeps a `Peer` for each holder that this node has called."""

import ssl
from collections.abc import Callable, Collection, Mapping

from cloudless.agent.storage.holder.peer import Peer
from cloudless.agent.storage.holder.protocol import PING_HOST, PING_TARGET
from cloudless.agent.storage.interfaces import StorageView
from cloudless.errors import Unavailable
from cloudless.identity.credentials import Credentials
from cloudless.identity.tls import MutualTls


class Peers:
    """Holds the peers by node. `keys` has the key hash of each node in the map. Call `follow` when the map or `avoided`
    changes."""

    def __init__(self, view: StorageView, keys: Mapping[str, str], credentials: Callable[[], Credentials]) -> None:
        self.avoided: Collection[str] = ()  # overlay addresses whose traffic a coordinator would relay
        self._view, self._keys, self._credentials = view, keys, credentials
        self._peers: dict[tuple[str, str], Peer] = {}  # by node and server name
        self._offline: set[str] = set()
        self._tls: tuple[Credentials, ssl.SSLContext] | None = None

    async def ping(self, node_id: str) -> None:
        await self._peer(node_id, PING_HOST).request("GET", PING_TARGET)

    def follow(self) -> None:
        """Updates the peers to the map: closes those whose key or addresses changed, and retries those that are
        back."""
        for (node_id, host), peer in list(self._peers.items()):
            holder = self._view.holders.get(node_id)
            if holder is None or (peer.key, peer.addresses) != (self._keys.get(node_id), self._usable(node_id)):
                self._peers.pop((node_id, host)).close()
            elif holder.online and node_id in self._offline:
                peer.forgive()
            else:
                peer.close_idle()
        self._offline = {node_id for node_id, _ in self._peers if not self._view.holders[node_id].online}

    def close(self) -> None:
        while self._peers:
            self._peers.popitem()[1].close()

    def _usable(self, node_id: str) -> tuple[str, ...]:
        """Returns the holder's addresses, without those on avoided hosts."""
        addresses = self._view.holders[node_id].addresses
        return tuple(address for address in addresses if address.rpartition(":")[0] not in self.avoided)

    def _peer(self, node_id: str, host: str = "") -> Peer:
        """Returns the cached Peer for the node and host or creates it; raises if the node is no holder."""
        if (peer := self._peers.get((node_id, host))) is None:
            if node_id not in self._view.holders or not self._keys.get(node_id):
                raise Unavailable("it is not a holder", reason="NotAHolder")
            peer = self._peers[node_id, host] = Peer(
                self._keys[node_id], self._usable(node_id), self._context, host=host
            )
        return peer

    def _context(self) -> ssl.SSLContext:
        """Returns the cached client TLS context, which presents this node's certificate and verifies none."""
        credentials = self._credentials()
        if self._tls is None or self._tls[0] is not credentials:
            context = MutualTls.of(credentials).dialling
            # A node's certificate is not valid for servers. `Peer` pins its key before it sends anything.
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
            self._tls = credentials, context
        return self._tls[1]
