"""Lists all kinds of credentials in one form, and selects those that a revocation ends. Pure.

`apply` uses the selection, so that a stolen credential cannot make another between the decision and the entry. A change
to it therefore needs a new log schema."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.coordinator.access.api_tokens.state import INVITATION, SESSION, SITE, ApiToken, is_usable
from cloudless.coordinator.access.core import lineage
from cloudless.coordinator.access.core.accounts import OWN, Account, folded
from cloudless.coordinator.core.authority import MemberCertificate, certificate_id, is_member
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.devices.state import reaches
from cloudless.coordinator.storage.buckets import keys
from cloudless.core.model import CredentialUse
from cloudless.core.quick import quick_frozen
from cloudless.resources.access.model import AccessDevice
from cloudless.resources.bucket.model import BucketKey

CERTIFICATE, PASSWORD, TOKEN, DEVICE = "certificate", "password", "token", "device"
S3_KEY, JOIN_TOKEN, SITE_SESSION = "s3-key", "join-token", "site-session"
PERSONAL: Final = (CERTIFICATE, PASSWORD, SESSION)  # these stand for the user as a whole
_OF_PURPOSE: Final = {SESSION: SESSION, SITE: SITE_SESSION, INVITATION: INVITATION}


@quick_frozen
class RevokeCredentials(Command):
    ids: tuple[str, ...] = ()
    all_of: str = ""  # an actor: also revokes all of its credentials, with certificates that the fabric has not seen
    keep: tuple[str, ...] = ()  # these stay, with what they made
    since_ms: int = 0  # what the revoked credentials made before this time stays
    within: str = ""  # an actor: the credentials of others stay
    certificates: tuple[MemberCertificate, ...] = ()  # not recorded yet; they are recorded first
    at_ms: int = 0  # by the clock that dates certificates, which the log's time may trail


@dataclass(frozen=True, slots=True)
class Credential:
    id: str
    kind: str
    owner: str
    description: str
    created_at_ms: int
    expires_at_ms: int  # 0: never
    made_with: tuple[CredentialUse, ...]
    record: Any
    used_at_ms: int = 0


def inventory(state: State, now_ms: int) -> list[Credential]:
    """The credentials that work, with expired certificates, whose keys may be readmitted."""
    return sorted(_all(state, now_ms), key=lambda each: (each.owner, each.created_at_ms, each.kind, each.id))


def _all(state: State, now_ms: int) -> Iterator[Credential]:
    for c in state.table(MemberCertificate).values():
        if c.member.startswith(OWN) and is_member(state, c):
            id_, created_ms = certificate_id(c.public_key_sha256), c.created_at_ms or c.expires_at_ms - c.ttl_ms
            times = created_ms, c.expires_at_ms
            yield Credential(id_, CERTIFICATE, c.member, c.description, *times, c.made_with, c, c.used_at_ms)
    for a in state.table(Account).values():
        if a.password_hash:
            granted_ms = a.made_with[-1].at_ms if a.made_with else 0
            yield Credential(password_id(a), PASSWORD, a.actor, "", granted_ms, 0, a.made_with, a)
    for t in state.table(ApiToken).values():
        if is_usable(state, t, now_ms):
            kind = _OF_PURPOSE.get(t.purpose, TOKEN if t.owner.startswith(OWN) else SESSION)
            yield Credential(t.id, kind, t.owner, t.description, t.created_at_ms, t.expires_at_ms, t.made_with, t)
    for d in state.table(AccessDevice).values():
        if reaches(state, d) is not None and not d.is_expired(now_ms):
            id_, times = lineage.derived_id(d.public_key), (d.created_at_ms, d.expires_at_ms)
            yield Credential(id_, DEVICE, d.owner, d.name, *times, d.made_with, d, d.last_handshake_ms)
    for k in state.table(BucketKey).values():
        if keys.works(state, k, now_ms):
            scope = f"{k.namespace}/{k.bucket or '*'} {k.name}".strip()
            made_with = (CredentialUse(k.token_id, k.owner, k.created_at_ms),) if k.token_id else ()
            yield Credential(k.id, S3_KEY, k.owner, scope, k.created_at_ms, k.expires_at_ms, made_with, k)
    for j in state.tokens.values():
        if not j.revoked and j.uses < j.max_uses and now_ms < j.expires_at_ms:
            admits = f"for {j.coordinator_id or j.node_pattern}"
            yield Credential(j.id, JOIN_TOKEN, j.created_by, admits, j.created_at_ms, j.expires_at_ms, j.made_with, j)


def password_id(account: Account) -> str:
    return lineage.derived_id(account.password_hash)


def selected(every: Sequence[Credential], command: RevokeCredentials) -> list[Credential]:
    """The credentials that the command ends."""
    allowed = (each for each in every if not command.within or folded(each.owner) == folded(command.within))
    candidates = [each for each in allowed if each.id not in command.keep]
    named = {each.id for each in candidates if each.id in command.ids or _is_of(each.owner, command.all_of)}
    made: set[str] = set()
    while more := {
        each.id for each in candidates if each.id not in made and descends(each.made_with, command, made - named)
    }:
        made |= more
    ended = [each for each in candidates if each.id in named or each.id in made]
    personal = {each.owner for each in ended if each.kind in PERSONAL}
    certified = {each.owner for each in ended if each.kind == CERTIFICATE}
    tokens = {each.id for each in ended}

    def is_exposed(each: Credential) -> bool:
        if each.kind == S3_KEY:  # each certificate of its owner can read its secret, and a token's key ends with it
            return each.record.token_id in tokens if each.record.token_id else each.owner in certified
        if each.kind == JOIN_TOKEN:  # an earlier release did not record what made it
            return not each.made_with and each.owner in certified and each.created_at_ms >= command.since_ms
        if each.kind == DEVICE:
            return each.record.token_id in tokens
        return each.kind == SITE_SESSION and each.owner in personal

    return [each for each in candidates if each.id in named or each.id in made or is_exposed(each)]


def descends(made_with: Sequence[CredentialUse], command: RevokeCredentials, also: set[str]) -> bool:
    """Whether the lineage leads to a credential that the command names, or to one of `also`, before a kept one."""
    for use in reversed(made_with):
        if use.id in command.keep:
            return False
        is_named = use.id in command.ids or _is_of(use.actor, command.all_of)
        if use.id in also or (is_named and use.at_ms >= command.since_ms):
            return True
    return False


def _is_of(owner: str, actor: str) -> bool:
    return bool(actor) and folded(owner) == folded(actor)
