"""Decides whether a member that proves its key gets a new certificate after the old one has expired."""

from typing import Final

from cloudless.coordinator.core.authority import MemberCertificate, is_member
from cloudless.coordinator.core.state import State
from cloudless.core.model import Node

_RETRY_MS: Final = 10 * 60_000  # a device whose response was lost asks again within this time


def within_window(expires_at_ms: int, *, window_ms: int, now_ms: int) -> bool:
    """Returns whether a certificate with this expiry is replaced without an administrator; never with a window of 0."""
    return window_ms > 0 and now_ms < expires_at_ms + window_ms


def is_settled(node: Node, *, ttl_ms: int, at_ms: int) -> bool:
    """Returns whether the node's newest certificate was issued too long before `at_ms` for a request to be a retry."""
    return at_ms > node.certificate_expires_at_ms - ttl_ms + min(_RETRY_MS, ttl_ms // 2)


def is_copy(node: Node, *, held_until_ms: int, ttl_ms: int) -> bool:
    """Returns whether a device has used the node's identity since the caller's certificate expired, at `held_until_ms`
    (0: unknown). One of the two is then a copy of the other."""
    replaced = 0 < held_until_ms <= node.certificate_expires_at_ms - ttl_ms
    return replaced and is_settled(node, ttl_ms=ttl_ms, at_ms=node.state_since_ms)


def user_returns(state: State, held: MemberCertificate, *, default_ttl_ms: int, window_ms: int, now_ms: int) -> bool:
    """Returns whether a user's expired certificate is replaced. One that was issued for less than the default lifetime
    grants temporary access, which stays expired. So does the key of a user who has since continued with another key,
    such as that of a lost laptop."""
    if not is_member(state, held) or 10 * held.ttl_ms < 9 * default_ttl_ms:  # renewals round the lifetime down
        return False
    records = (record for record in state.table(MemberCertificate).values() if record.member == held.member)
    if any(record.expires_at_ms - record.ttl_ms > held.expires_at_ms for record in records):
        return False
    return within_window(held.expires_at_ms, window_ms=window_ms, now_ms=now_ms)
