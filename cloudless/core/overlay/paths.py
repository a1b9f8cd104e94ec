"""Selects paths: which of a peer's addresses to dial, which session to use, and when to abandon one.

A path is one of a peer's addresses, or a relay. Two nodes can have several sessions, because both dialled at once or a
direct path was found in addition to a relay. Both then choose the same session without negotiating. Times are monotonic
seconds.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass
from enum import Enum
from ipaddress import ip_address, ip_network
from typing import Final, NamedTuple

from cloudless.core.overlay.subnets import endpoint

NEXT_PATH_S: Final = 0.1  # delay until the next address is dialled in parallel (RFC 8305, 5)
CALL_S: Final = 0.1  # delay until the peer is asked to dial this node
RELAY_S: Final = 0.8  # delay until relays are tried too
DIAL_S: Final = 5.0  # the dial timeout of one address
RETRY_S_MIN: Final = 1.0
RETRY_S_MAX: Final = 30.0
DIRECT_S_MIN: Final = 5.0  # the first delay before a relayed peer is dialled directly again
DIRECT_S_MAX: Final = 300.0

DOUBT_S: Final = 3.0  # silence after which a second session is dialled
LOST_S: Final = 15.0  # silence after which a session is abandoned
KEEPALIVE_S: Final = 20.0  # a NAT may drop a mapping after 30 s
IDLE_S: Final = 300.0
SPARE_S: Final = 10.0  # the idle timeout of a relayed session once there is a direct one

Endpoint = tuple[str, int]


class Path(NamedTuple):
    """Describes the destination of a peer's datagrams: the peer's own address and port, or a relay's."""

    host: str
    port: int
    alias: bytes = b""  # the peer's alias at the relay; empty for a direct path

    @property
    def endpoint(self) -> Endpoint:
        return self.host, self.port

    def __str__(self) -> str:
        return f"{'relay ' if self.alias else ''}{endpoint(*self.endpoint)}"


class Kind(Enum):
    DIRECT = "direct"
    PUNCHED = "punched"  # through a NAT mapping that the peer opened by hole punching
    RELAYED = "relayed"


def kind(path: Path, *, nat_addresses: Collection[str]) -> Kind:
    """Classifies a path as direct, punched or relayed. `nat_addresses`: the peer's addresses that belong to a NAT."""
    if path.alias:
        return Kind.RELAYED
    return Kind.PUNCHED if path.host in nat_addresses else Kind.DIRECT


class Nat(Enum):
    """Names the type of NAT between a node and its STUN servers (RFC 4787, 4.1)."""

    NONE = "none"
    CONE = "cone"  # one external port for all destinations
    SYMMETRIC = "symmetric"  # a different external port for each destination
    UNCLEAR = "unclear"  # behind a NAT whose type one server cannot determine
    UNSEEN = "unseen"  # no server answers


def nat(seen: Iterable[Endpoint], *, own: Collection[str], port: int) -> Nat:
    """Infers the NAT type from the addresses at which several servers saw the node's socket. Arguments as in
    `outside`."""
    seen = list(seen)
    changed = _changed(seen, own=own, port=port)
    if not changed:
        return Nat.NONE if seen else Nat.UNSEEN
    ports: dict[str, list[int]] = {}
    for host, at in changed:
        ports.setdefault(host, []).append(at)
    if any(len(set(numbers)) > 1 for numbers in ports.values()):
        return Nat.SYMMETRIC
    return Nat.CONE if any(len(numbers) > 1 for numbers in ports.values()) else Nat.UNCLEAR


def outside(seen: Iterable[Endpoint], *, own: Collection[str], port: int) -> tuple[Endpoint, ...]:
    """Returns the external endpoints of a node behind a NAT, from the addresses at which several servers saw its
    socket. A symmetric NAT's endpoints are omitted, as it uses a new port for each peer."""
    ports: dict[str, set[int]] = {}
    for host, at in _changed(seen, own=own, port=port):
        ports.setdefault(host, set()).add(at)
    return tuple((host, min(numbers)) for host, numbers in sorted(ports.items()) if len(numbers) == 1)


def _changed(seen: Iterable[Endpoint], *, own: Collection[str], port: int) -> list[Endpoint]:
    """Returns the observed endpoints that differ from the node's own address and port, except loopback ones."""
    return [(host, at) for host, at in seen if not ip_address(host).is_loopback and not (host in own and at == port)]


def in_order(endpoints: Iterable[Endpoint], *, own: Collection[str], worked: Endpoint | None = None) -> list[Endpoint]:
    """Returns a peer's endpoints in dial order: the last working endpoint, endpoints on this node's networks, public
    endpoints, then the rest (mostly networks inside the peer). Each group keeps the peer's order. Addresses that this
    node has itself are omitted."""
    near = [ip_network((address, 64 if ":" in address else 24), strict=False) for address in own]

    def rank(endpoint: Endpoint) -> int:
        """Ranks an endpoint: the last one that worked, then nearby, then global, then other addresses."""
        if endpoint == worked:
            return 0
        address = ip_address(endpoint[0])
        if any(address in network for network in near):
            return 1
        return 2 if address.is_global else 3

    here = set(own)
    found = dict.fromkeys([*([worked] if worked else []), *endpoints])
    return sorted((endpoint for endpoint in found if endpoint[0] not in here), key=rank)


def retry_s(failures: int, *, relayed: bool = False) -> float:
    """Returns the delay before a peer is dialled again after `failures` consecutive failures. `relayed`: only direct
    dials failed."""
    shortest, longest = (DIRECT_S_MIN, DIRECT_S_MAX) if relayed else (RETRY_S_MIN, RETRY_S_MAX)
    return min(shortest * 2.0 ** min(max(failures, 1) - 1, 16), longest)


@dataclass(frozen=True, slots=True)
class Condition:
    """Names a session's state. `asked_at`: when the oldest unanswered packet was sent; None if there is none."""

    begun_by: str  # node id
    since: float
    carried_at: float  # the time of the last replica packet, in either direction
    sent_at: float
    asked_at: float | None = None
    relayed: bool = False


class SessionAction(Enum):
    NOTHING = "nothing"
    PING = "ping"
    REPLACE = "replace"  # dial a second session
    END_IDLE = "idle"
    END_LOST = "lost"


def care(session: Condition, *, now: float, here: str, spare: bool = False) -> SessionAction:
    """Returns the next action for a session. `here`: this node's id; `spare`: traffic uses another session."""
    silent_s = 0.0 if session.asked_at is None else now - session.asked_at
    if silent_s >= LOST_S:
        return SessionAction.END_LOST
    if now - session.carried_at >= (SPARE_S if spare and session.relayed else IDLE_S):
        return SessionAction.END_IDLE
    if silent_s >= DOUBT_S:
        return SessionAction.REPLACE
    # The initiator may be behind a NAT, whose mapping needs periodic traffic.
    return (
        SessionAction.PING
        if session.begun_by == here and now - session.sent_at >= KEEPALIVE_S
        else SessionAction.NOTHING
    )


def preferred(sessions: Sequence[Condition], *, now: float) -> int:
    """Returns the index of the session to send on. Prefers, in order: responsive, direct, dialled by the lower id,
    newest."""

    def rank(at: int) -> tuple[bool, bool, str, float]:
        """Returns a sort key that prefers answering and direct sessions, then by initiator, then the newest."""
        session = sessions[at]
        doubtful = session.asked_at is not None and now - session.asked_at >= DOUBT_S
        return doubtful, session.relayed, session.begun_by, -session.since

    return min(range(len(sessions)), key=rank)
