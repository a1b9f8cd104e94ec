"""Path selection: which of a peer's addresses to dial, which session to use, and when to abandon one.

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

NEXT_PATH_S: Final = 0.1  # after which the next address is tried beside the last (RFC 8305, 5)
CALL_S: Final = 0.1  # after which the peer is asked to come here instead
RELAY_S: Final = 0.8  # after which relays are tried as well
DIAL_S: Final = 5.0  # after which an address is given up
RETRY_S_MIN: Final = 1.0
RETRY_S_MAX: Final = 30.0
DIRECT_S_MIN: Final = 5.0  # a peer that is reached through a relay is tried directly again after so long
DIRECT_S_MAX: Final = 300.0

DOUBT_S: Final = 3.0  # unanswered for so long: another session is tried beside it
LOST_S: Final = 15.0  # unanswered for so long: it is given up
KEEPALIVE_S: Final = 20.0  # a NAT forgets after 30 s
IDLE_S: Final = 300.0
SPARE_S: Final = 10.0  # a relayed session without traffic, once there is a direct one

Endpoint = tuple[str, int]


class Path(NamedTuple):
    """Where datagrams for a peer go: to its own address and port, or to those of a relay."""

    host: str
    port: int
    alias: bytes = b""  # the peer's, for the relay; empty: it is the peer's own address

    @property
    def endpoint(self) -> Endpoint:
        return self.host, self.port

    def __str__(self) -> str:
        return f"{'relay ' if self.alias else ''}{endpoint(*self.endpoint)}"


class Kind(Enum):
    """How a peer is reached."""

    DIRECT = "direct"
    PUNCHED = "punched"  # at the address of a NAT, which the peer has opened from inside
    RELAYED = "relayed"


def kind(path: Path, *, nat_addresses: Collection[str]) -> Kind:
    """`nat_addresses`: those of the peer that are not its own."""
    if path.alias:
        return Kind.RELAYED
    return Kind.PUNCHED if path.host in nat_addresses else Kind.DIRECT


class Nat(Enum):
    """What is between a node and the servers that it asks for its address (RFC 4787, 4.1)."""

    NONE = "none"
    CONE = "cone"  # one port outside, whoever is sent to
    SYMMETRIC = "symmetric"  # another port for each who is sent to
    UNCLEAR = "unclear"  # there is one, and a single server cannot tell which
    UNSEEN = "unseen"  # no server answers


def nat(seen: Iterable[Endpoint], *, own: Collection[str], port: int) -> Nat:
    """As `outside`: what several servers saw of a node's socket tells what is before it."""
    seen = list(seen)
    changed = _changed(seen, own=own, port=port)
    if not changed:
        return Nat.NONE if seen else Nat.UNSEEN
    ports: dict[str, list[int]] = {}
    for host, at in changed:
        ports.setdefault(host, []).append(at)
    if any(len(set(found)) > 1 for found in ports.values()):
        return Nat.SYMMETRIC
    return Nat.CONE if any(len(found) > 1 for found in ports.values()) else Nat.UNCLEAR


def outside(seen: Iterable[Endpoint], *, own: Collection[str], port: int) -> tuple[Endpoint, ...]:
    """Where a node behind a NAT can be reached, from what several servers saw of its socket. A NAT that takes another
    port for each server (symmetric) takes another one for each peer as well: what it shows leads nowhere."""
    ports: dict[str, set[int]] = {}
    for host, at in _changed(seen, own=own, port=port):
        ports.setdefault(host, set()).add(at)
    return tuple((host, min(found)) for host, found in sorted(ports.items()) if len(found) == 1)


def _changed(seen: Iterable[Endpoint], *, own: Collection[str], port: int) -> list[Endpoint]:
    """What was seen that is not the node's own address and port."""
    return [(host, at) for host, at in seen if not ip_address(host).is_loopback and not (host in own and at == port)]


def in_order(endpoints: Iterable[Endpoint], *, own: Collection[str], worked: Endpoint | None = None) -> list[Endpoint]:
    """A peer's addresses as they are to be tried: the one that worked last, those next to an address of this device,
    those of the internet, then the others (of networks inside the peer, mostly), each as the peer has them. An address
    that this device has itself leads to itself."""
    near = [ip_network((address, 64 if ":" in address else 24), strict=False) for address in own]

    def rank(endpoint: Endpoint) -> int:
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
    """How long a peer that could not be reached is left alone, after so many failures in a row. `relayed`: it could not
    be reached directly."""
    shortest, longest = (DIRECT_S_MIN, DIRECT_S_MAX) if relayed else (RETRY_S_MIN, RETRY_S_MAX)
    return min(shortest * 2.0 ** min(max(failures, 1) - 1, 16), longest)


@dataclass(frozen=True, slots=True)
class Condition:
    """How a session stands. `asked_at`: when something was first sent that nothing has answered yet; None: all is
    answered."""

    begun_by: str  # node id
    since: float
    carried_at: float  # the last packet of a replica, either way
    sent_at: float
    asked_at: float | None = None
    relayed: bool = False


class Care(Enum):
    """What a session needs."""

    NOTHING = "nothing"
    PING = "ping"
    REPLACE = "replace"  # try another one beside it
    END_IDLE = "idle"
    END_LOST = "lost"


def care(session: Condition, *, now: float, here: str, spare: bool = False) -> Care:
    """What to do with a session now. `here`: this node's id; `spare`: packets go on another one."""
    silent_s = 0.0 if session.asked_at is None else now - session.asked_at
    if silent_s >= LOST_S:
        return Care.END_LOST
    if now - session.carried_at >= (SPARE_S if spare and session.relayed else IDLE_S):
        return Care.END_IDLE
    if silent_s >= DOUBT_S:
        return Care.REPLACE
    # Who began it may be behind a NAT, which has to see a packet now and then.
    return Care.PING if session.begun_by == here and now - session.sent_at >= KEEPALIVE_S else Care.NOTHING


def preferred(sessions: Sequence[Condition], *, now: float) -> int:
    """The index of the session to send on: one that answers, a direct one, begun by the lower id, the newest."""

    def rank(at: int) -> tuple[bool, bool, str, float]:
        session = sessions[at]
        doubtful = session.asked_at is not None and now - session.asked_at >= DOUBT_S
        return doubtful, session.relayed, session.begun_by, -session.since

    return min(range(len(sessions)), key=rank)
