"""Implements the relay, which forwards datagrams between nodes that cannot reach each other directly.

A node registers by proving its identity from the address that it then sends from. Unauthenticated clients get only STUN
responses. The proof signs a cookie that is valid only for the address it was sent to, so a client cannot direct
datagrams at a third party. Relayed traffic stays encrypted between the two nodes.

    node to relay: RELAYED, the other node's alias, datagram        relay to node: RELAYED, the sender's alias, datagram
"""

from __future__ import annotations

import hashlib
import hmac
import struct
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from cloudless.core.overlay import stun
from cloudless.core.overlay.paths import Endpoint
from cloudless.core.overlay.stun import Message
from cloudless.core.token_bucket import TokenBucket

RELAYED: Final = b"\x10"  # no STUN message or QUIC packet starts with this byte
ALIAS_BYTES: Final = 8
HEADER_BYTES: Final = len(RELAYED) + ALIAS_BYTES
COOKIE_BYTES: Final = 16
LIFETIME_S: Final = 120  # a registration expires after this long without a datagram

_COOKIE_LIFE_S: Final = 60
_MEMBERS_MAX: Final = 10_000
_PROOFS_PER_S: Final = 200  # proofs verified per second; each takes 0.1 ms
_BURST_S: Final = 0.1  # a token bucket holds the tokens of this much time
_BURST_BYTES_MIN: Final = 3000


def alias(node_id: str) -> bytes:
    """Returns the short name that identifies a node in datagrams."""
    return hashlib.sha256(node_id.encode()).digest()[:ALIAS_BYTES]


def wrap(datagram: bytes, name: bytes) -> bytes:
    """Returns the datagram with the relay marker and the member's name before it."""
    return RELAYED + name + datagram


def unwrap(datagram: bytes) -> tuple[bytes, bytes] | None:
    """Returns the alias and the inner datagram; None if the datagram is not relayed."""
    if len(datagram) <= HEADER_BYTES or datagram[:1] != RELAYED:
        return None
    return datagram[1:HEADER_BYTES], datagram[HEADER_BYTES:]


def _allowance(per_s: float, *, at_once: int) -> TokenBucket:
    """Returns a token bucket for this rate, with a burst of at least `at_once`."""
    return TokenBucket(burst=max(per_s * _BURST_S, at_once), rate=per_s)


@dataclass(slots=True)
class _Member:
    node_id: str
    endpoint: Endpoint
    heard_at: float
    allowance: TokenBucket


class Relay:
    """Implements the relay's state. Times are monotonic seconds, and `secret` keys the cookies.

    `is_key(node_id, key)`: whether the node owns this key (DER). `is_proof(key, proof, cookie)`: whether the key signed
    the cookie. `is_member(node_id)`: whether the node is still in the fabric. `bytes_per_s`: the total rate limit, of
    which one node may use half; 0 disables relaying and registration.
    """

    def __init__(
        self,
        secret: bytes,
        *,
        is_key: Callable[[str, bytes], bool],
        is_proof: Callable[[bytes, bytes, bytes], bool],
        is_member: Callable[[str], bool],
        bytes_per_s: int,
    ) -> None:
        self._secret = secret
        self._is_key = is_key
        self._is_proof = is_proof
        self._is_member = is_member
        self._bytes_per_s = bytes_per_s
        self._members: dict[bytes, _Member] = {}  # by alias
        self._at: dict[Endpoint, bytes] = {}  # aliases, by endpoint
        self._allowance = _allowance(bytes_per_s, at_once=_BURST_BYTES_MIN)
        self._proofs = _allowance(_PROOFS_PER_S, at_once=1)
        self._swept_at = 0.0

    def __len__(self) -> int:
        return len(self._members)

    def take(self, datagram: bytes, source: Endpoint, *, now: float) -> tuple[bytes, Endpoint] | None:
        """Relays a datagram or answers a STUN request, and returns what to send and where, if anything."""
        if now - self._swept_at >= 1:
            self._sweep(now)
        if datagram[:1] == RELAYED:
            return self._relay(datagram, source, now)
        request = stun.decode(datagram)
        if request is None or not stun.is_answerable(request):
            return None
        answer = {stun.XOR_MAPPED_ADDRESS: stun.mapped_address(source, request.transaction)}
        if len(given := request.attributes.get(stun.COOKIE, b"")) == COOKIE_BYTES:  # limits amplification
            answer[stun.COOKIE] = self._cookie(source, now)
            if stun.PROOF in request.attributes and self._admit(request, given, source, now):
                answer[stun.LIFETIME] = struct.pack("!I", LIFETIME_S)
        return stun.encode(Message(stun.SUCCESS, request.transaction, answer)), source

    def _relay(self, datagram: bytes, source: Endpoint, now: float) -> tuple[bytes, Endpoint] | None:
        """Returns the datagram to forward and its destination; None if either end is unregistered or a rate limit is
        hit."""
        name = self._at.get(source)
        if name is None or (inner := unwrap(datagram)) is None:
            return None
        sender, receiver = self._members[name], self._members.get(inner[0])
        sender.heard_at = now
        if receiver is None or not all(
            bucket.take(len(datagram), now) for bucket in (sender.allowance, self._allowance)
        ):
            return None
        return wrap(inner[1], name), receiver.endpoint

    def _cookie(self, source: Endpoint, now: float, *, age: int = 0) -> bytes:
        """Returns the HMAC cookie for a source address in the current or an earlier time period."""
        text = f"{int(now) // _COOKIE_LIFE_S - age} {source[1]} {source[0]}"
        return hmac.digest(self._secret, text.encode(), "sha256")[:COOKIE_BYTES]

    def _admit(self, request: Message, cookie: bytes, source: Endpoint, now: float) -> bool:
        """Registers the sender if its cookie and proof are valid, and returns whether it did."""
        if not any(hmac.compare_digest(cookie, self._cookie(source, now, age=age)) for age in (0, 1)):
            return False
        node_id = request.attributes.get(stun.USERNAME, b"").decode(errors="replace")
        name = alias(node_id)
        if not self._bytes_per_s or (len(self._members) >= _MEMBERS_MAX and name not in self._members):
            return False
        key, proof = request.attributes.get(stun.PROOF_KEY, b""), request.attributes[stun.PROOF]
        if not self._is_key(node_id, key):  # first, so that unauthenticated clients cannot exhaust the proof rate limit
            return False
        if not self._proofs.take(1, now) or not self._is_proof(key, proof, cookie):
            return False
        before = self._members.get(name)
        allowance = before.allowance if before else _allowance(self._bytes_per_s / 2, at_once=_BURST_BYTES_MIN)
        self._forget(name)
        self._forget(self._at.get(source, b""))
        self._members[name] = _Member(node_id, source, now, allowance)
        self._at[source] = name
        return True

    def _forget(self, name: bytes) -> None:
        """Removes the named member and its endpoint, if it is known."""
        member = self._members.pop(name, None)
        if member is not None:
            del self._at[member.endpoint]

    def _sweep(self, now: float) -> None:
        """Drops members that are silent or were removed from the fabric."""
        self._swept_at = now
        for name, member in list(self._members.items()):
            if now - member.heard_at > LIFETIME_S or not self._is_member(member.node_id):
                self._forget(name)
