"""Defines the replicated state of CA rotation, and finds the members that depend on a root that is being replaced."""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key, Table
from cloudless.core.access.authority import FEATURE, PREPARING, STABLE, Authority, AuthorityRoot
from cloudless.core.model import CredentialUse, Node, NodeState, User
from cloudless.core.quick import quick_frozen
from cloudless.core.since import Since
from cloudless.core.spec import Metadata

SINCE: Final = 15  # the log schema


@quick_frozen
class MemberCertificate:
    """Records the newest known certificate for one key. A node has one record, and a user has one for each key."""

    member: str = ""  # node/NAME or user/NAME
    public_key_sha256: str = ""
    root_sha256: str = ""
    expires_at_ms: int = 0
    ttl_ms: int = 0
    reissuable: bool = False  # the certificate was valid when its root was replaced
    revision: int = 0
    # For a user's key:
    description: Annotated[str, Since(18)] = ""
    created_at_ms: Annotated[int, Since(18)] = 0
    used_at_ms: Annotated[int, Since(18)] = 0
    made_with: Annotated[tuple[CredentialUse, ...], Since(18)] = ()


@quick_frozen
class StartAuthorityRotation(Command):
    current: AuthorityRoot = AuthorityRoot()
    next: AuthorityRoot = AuthorityRoot()
    step: int = 0  # every command carries the step that its proposer saw


@quick_frozen
class AcknowledgeAuthority(Command):
    coordinator_id: str = ""
    step: int = 0


@quick_frozen
class FinishAuthorityRotation(Command):
    step: int = 0


@quick_frozen
class AbortAuthorityRotation(Command):
    step: int = 0


@quick_frozen
class RecordCertificates(Command):
    certificates: tuple[MemberCertificate, ...] = ()


def _key(member: str, public_key_sha256: str) -> Key:
    """Returns the table key of a certificate: by member for a node, else by member and key hash."""
    return "", member if member.startswith("node/") else f"{member}/{public_key_sha256}"


_NAME: Final = Metadata("ca", "")
AUTHORITY: Final = Table(kind="authority", record=Authority, field="authorities", since=9, metadata=lambda _: _NAME)
CERTIFICATES: Final = Table(
    kind="membercertificate",
    record=MemberCertificate,
    field="member_certificates",
    since=9,
    metadata=lambda record: Metadata(_key(record.member, record.public_key_sha256)[1], ""),
)
_NEVER_ROTATED: Final = Authority()


def authority_of(state: State) -> Authority:
    """Returns the state of CA rotation. Before the first rotation, it has step 0 and no roots."""
    return state.table(Authority).get(("", _NAME.name), _NEVER_ROTATED)


def recorded(state: State, member: str, public_key_sha256: str) -> MemberCertificate | None:
    """Returns the certificate record for this key, or None. A node has only one record, which may belong to another
    key."""
    return state.table(MemberCertificate).get(_key(member, public_key_sha256))


def is_member(state: State, certificate: MemberCertificate) -> bool:
    """Returns whether the certificate belongs to a node with that key, or to a user and a key that are not revoked."""
    kind, _, name = certificate.member.partition("/")
    if kind == "node":
        return name in state.nodes and state.nodes[name].public_key_sha256 == certificate.public_key_sha256
    user = state.users.get(name) if kind == "user" else None
    if user is None or user.revoked:
        return False
    issued_at_ms = certificate.expires_at_ms - certificate.ttl_ms
    return not is_key_revoked(state, user, certificate.public_key_sha256, issued_at_ms=issued_at_ms)


def certificate_id(public_key_sha256: str) -> str:
    """Returns a certificate's id as a credential. It derives from the key, which a renewal keeps."""
    return public_key_sha256[:16]


def is_key_revoked(state: State, user: User, public_key_sha256: str, *, issued_at_ms: int) -> bool:
    """Returns whether the user's key was revoked, or predates their cutoff and is not recorded."""
    if certificate_id(public_key_sha256) in user.revoked_credentials:
        return True
    is_earlier = user.unrecorded_since_ms > 0 and issued_at_ms < user.unrecorded_since_ms
    return is_earlier and recorded(state, f"user/{user.name}", public_key_sha256) is None


def changes_record(state: State, certificate: MemberCertificate) -> bool:
    """Returns whether recording the certificate would change anything. A key never goes back to a root that does not
    sign."""
    if not is_member(state, certificate):
        return False
    known = recorded(state, certificate.member, certificate.public_key_sha256)
    if known is None or known.public_key_sha256 != certificate.public_key_sha256:
        return True
    if known.root_sha256 == certificate.root_sha256:
        return certificate.member.startswith("user/") and certificate.expires_at_ms > known.expires_at_ms
    return certificate.root_sha256 == authority_of(state).signing


def reissuable(state: State, member: str, public_key_sha256: str) -> MemberCertificate | None:
    """Returns the record that entitles this key to a new certificate, or None. The entitlement ends once the key is
    seen with a certificate from the signing root."""
    known = recorded(state, member, public_key_sha256)
    if known is None or known.public_key_sha256 != public_key_sha256 or not known.reissuable:
        return None
    return known if known.root_sha256 != authority_of(state).signing and is_member(state, known) else None


def is_certified(state: State, member: str, public_key_sha256: str, *, now_ms: int) -> bool:
    """Returns whether a user's key has a valid certificate from the signing root. Other copies of the context may be
    older."""
    known = recorded(state, member, public_key_sha256) if member.startswith("user/") else None
    if known is None or known.root_sha256 != authority_of(state).signing:
        return False
    return now_ms < known.expires_at_ms and is_member(state, known)


@dataclass(frozen=True, slots=True)
class Dependent:
    member: str
    public_key_sha256: str
    blocking: bool
    detail: str


def dependents(state: State) -> list[Dependent]:
    """Returns the members that have not moved to the signing root; after a rotation, only those that may still
    return."""
    authority = authority_of(state)
    found = []
    if authority.phase != STABLE:
        detail = "has not confirmed the keys yet; if it is down, start or remove it"
        found += [
            Dependent(f"coordinator/{name}", "", True, detail)
            for name, record in state.coordinators.items()
            if not record.removed and name not in authority.acknowledged
        ]
    if authority.phase != PREPARING:
        found += _members(state, rotating=authority.phase != STABLE)
    named = {dependent.member for dependent in found}
    found += [
        Dependent(f"node/{name}", "", False, "older agent: still trusts the old root; upgrade it")
        for name in stuck_agents(state)
        if f"node/{name}" not in named
    ]
    return sorted(found, key=lambda dependent: (dependent.member, dependent.public_key_sha256))


def _members(state: State, *, rotating: bool) -> Iterator[Dependent]:
    """Yields the nodes and users that still need a certificate from the signing root."""
    records = list(state.table(MemberCertificate).values())
    for record in records:
        if reissuable(state, record.member, record.public_key_sha256) is None:
            continue
        kind, _, name = record.member.partition("/")
        if kind == "node":
            blocking, detail = _of_node(state.nodes[name])
        else:
            blocking, detail = True, "renews at its next command; an older cloudlessctl needs a new context"
        yield Dependent(record.member, record.public_key_sha256, blocking and rotating, detail)
    if rotating:
        known = {record.member for record in records}
        for name, user in state.users.items():
            if not (user.revoked or user.invited_by) and f"user/{name}" not in known:
                yield Dependent(f"user/{name}", "", True, "key unknown: must run a command, or get a new context later")


def stuck_agents(state: State) -> list[str]:
    """Returns the nodes whose agent cannot replace its trust bundle, once the fabric's first root no longer signs."""
    authority = authority_of(state)
    if not authority.step or authority.signing == authority.roots[0].sha256:
        return []
    return sorted(name for name, node in state.nodes.items() if not _follows(node))


def _follows(node: Node) -> bool:
    """Returns whether the node's agent can follow a CA rotation."""
    return node.device.has_feature(FEATURE)


def _of_node(node: Node) -> tuple[bool, str]:
    """Returns whether a node with an old certificate blocks the rotation, and a description of its status."""
    if not _follows(node):
        return True, "older agent: upgrade it, or wait until it renews its certificate"
    if node.state is NodeState.READY:
        return True, "is renewing its certificate"
    return False, "offline: renews its certificate when it returns"
