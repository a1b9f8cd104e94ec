"""Maps addresses to peers, and authenticates a peer's certificate against the member list."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from cloudless.agent.overlay.peer_state import Neighbour, Session
from cloudless.core.overlay import relay
from cloudless.core.overlay.paths import Path
from cloudless.core.overlay.routing import Peer, owner, owners
from cloudless.errors import CloudlessError
from cloudless.identity.csr import read_certificate
from cloudless.identity.spiffe import NODE, SpiffeId


class Roster:
    """The nodes of the network as `who`, one of them, knows them."""

    def __init__(self, who: SpiffeId) -> None:
        self.who = who
        self.neighbours: dict[str, Neighbour] = {}
        self.owners: Mapping[int, str] = {}
        self._by_address: dict[str | bytes, list[str]] = {}  # by the alias that relays use as well

    def update(self, peers: Iterable[Peer]) -> list[tuple[Neighbour, str]]:
        """Takes who is in the network now, this node included. Returns who is not any more, or has another key, and
        what of it is true."""
        peers = list(peers)
        self.owners = owners(peers)
        known = {peer.node_id: peer for peer in peers if peer.node_id != self.who.name}
        self._by_address = {}
        gone = []
        for node_id, peer in known.items():
            names: set[str | bytes] = {relay.alias(node_id), *(host for host, _ in peer.endpoints)}
            for name in names:
                self._by_address.setdefault(name, []).append(node_id)
            neighbour = self.neighbours.get(node_id)
            if neighbour is None:
                self.neighbours[node_id] = Neighbour(peer)
            elif neighbour.peer.key_sha256 != peer.key_sha256:
                gone.append((neighbour, "its key changed"))
                self.neighbours[node_id] = Neighbour(peer)
            else:
                if neighbour.peer.endpoints != peer.endpoints:
                    neighbour.retry_at = neighbour.direct_at = 0.0  # it may be reached now
                neighbour.peer = peer
        for node_id in set(self.neighbours) - set(known):
            gone.append((self.neighbours.pop(node_id), "it is no longer in the network"))
        return gone

    def owner(self, address: bytes) -> str:
        """Whose this IPv4 address (4 bytes) is; empty: nobody's."""
        return owner(self.owners, address)

    def of(self, session: Session) -> Neighbour | None:
        """Whose session it is, or is to be."""
        return self.neighbours.get(session.peer_id or session.expected)

    def admits(self, session: Session) -> bool:
        """Whether who was identified on it is still in the network, with the same key."""
        neighbour = self.neighbours.get(session.peer_id)
        return neighbour is not None and neighbour.peer.key_sha256 == session.key_sha256

    def at(self, path: Path) -> Iterator[Neighbour]:
        """Who says to be there."""
        for node_id in self._by_address.get(path.alias or path.host, ()):
            if path.alias or path.endpoint in self.neighbours[node_id].peer.endpoints:
                yield self.neighbours[node_id]

    def identify(self, session: Session, certificates: Sequence[x509.Certificate]) -> str:
        """Notes whose certificate it is, which TLS has verified; or returns why it is not accepted."""
        if not certificates:
            return "it presented no certificate"
        try:
            shown = read_certificate(certificates[0].public_bytes(Encoding.PEM))
        except CloudlessError as error:
            return error.message
        who = shown.spiffe_id
        neighbour = self.neighbours.get(who.name)
        if who.kind != NODE or who.trust_domain != self.who.trust_domain or neighbour is None:
            return f"{who} is not in the network"
        if session.expected and who.name != session.expected:
            return f"{who} responded instead of node {session.expected}"
        if shown.public_key_sha256 != neighbour.peer.key_sha256:
            return f"{who} presented a different key from the one that it enrolled with"
        session.peer_id, session.key_sha256 = who.name, shown.public_key_sha256
        session.begun_by = session.begun_by or who.name
        return ""
