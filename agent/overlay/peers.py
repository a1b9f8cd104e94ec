"""Maps addresses to peers, and authenticates a peer's certificate against the member list."""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from cryptography import x509
from cryptography.hazmat.primitives.serialization import Encoding

from cloudless.agent.overlay.peer_state import PeerState, Session
from cloudless.core.overlay import relay
from cloudless.core.overlay.paths import Path
from cloudless.core.overlay.routing import Peer, owner, owners
from cloudless.errors import CloudlessError
from cloudless.identity.csr import read_certificate
from cloudless.identity.spiffe import NODE, SpiffeId


class PeerTable:
    """Holds the overlay's members, as the node `who` knows them."""

    def __init__(self, who: SpiffeId) -> None:
        self.who = who
        self.neighbours: dict[str, PeerState] = {}
        self.owners: Mapping[int, str] = {}
        self._by_address: dict[str | bytes, list[str]] = {}  # by address, and by relay alias

    def update(self, peers: Iterable[Peer]) -> list[tuple[PeerState, str]]:
        """Sets the member list, including this node. Returns the peers that left or changed their key, each with the
        reason."""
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
                self.neighbours[node_id] = PeerState(peer)
            elif neighbour.peer.key_sha256 != peer.key_sha256:
                gone.append((neighbour, "its key changed"))
                self.neighbours[node_id] = PeerState(peer)
            else:
                if neighbour.peer.endpoints != peer.endpoints:
                    neighbour.retry_at = neighbour.direct_at = 0.0  # the peer may be reachable now
                neighbour.peer = peer
        for node_id in set(self.neighbours) - set(known):
            gone.append((self.neighbours.pop(node_id), "it is no longer in the network"))
        return gone

    def owner(self, address: bytes) -> str:
        """Returns the node that owns this IPv4 address (4 bytes); empty if none does."""
        return owner(self.owners, address)

    def of(self, session: Session) -> PeerState | None:
        """Returns the session's actual or expected peer."""
        return self.neighbours.get(session.peer_id or session.expected)

    def admits(self, session: Session) -> bool:
        """Returns whether the session's authenticated peer is still a member, with the same key."""
        neighbour = self.neighbours.get(session.peer_id)
        return neighbour is not None and neighbour.peer.key_sha256 == session.key_sha256

    def at(self, path: Path) -> Iterator[PeerState]:
        """Yields the peers that advertise this path."""
        for node_id in self._by_address.get(path.alias or path.host, ()):
            if path.alias or path.endpoint in self.neighbours[node_id].peer.endpoints:
                yield self.neighbours[node_id]

    def stranger(self, certificates: Sequence[x509.Certificate]) -> str:
        """Returns the name in a verified certificate if it is of a node of this fabric that is not in the table, or
        ""."""
        try:
            who = read_certificate(certificates[0].public_bytes(Encoding.PEM)).spiffe_id
        except CloudlessError, IndexError:
            return ""
        is_node = who.kind == NODE and who.trust_domain == self.who.trust_domain
        return who.name if is_node and who.name not in self.neighbours else ""

    def identify(self, session: Session, certificates: Sequence[x509.Certificate]) -> str:
        """Identifies the peer from its certificate, which TLS has verified. Returns the reason if it is rejected."""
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
