"""The golden log of CA rotation."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core import authority as a
from cloudless.coordinator.core import commands as c
from cloudless.core.access.authority import AuthorityRoot
from cloudless.core.model import JoinToken, Role, RoleBinding, User

_LATER_MS = 4_000_000_000_000


def root(name: str) -> AuthorityRoot:
    return AuthorityRoot(name, f"root {name}\n", f"issuing {name}\n", f"cross {name}\n")


def commands() -> Iterator[tuple[str, c.Command]]:
    """Append only."""
    for command in (
        c.PutUser(User("alice", (RoleBinding(Role.ADMIN, "*"),))),
        c.CreateToken(JoinToken("t1", "*", max_uses=2, expires_at_ms=_LATER_MS)),
        c.EnrollNode("t1", "valid", "key-v", "0a", _LATER_MS),
        c.EnrollNode("t1", "expired", "key-e", "0b", 1),
        a.RecordCertificates((a.MemberCertificate("user/alice", "key-a", "r1", _LATER_MS, 1000),)),
        a.StartAuthorityRotation(root("r1"), root("unused"), 0),
        a.FinishAuthorityRotation(1),  # refused
        a.AbortAuthorityRotation(1),
        a.StartAuthorityRotation(root("r1"), root("r2"), 2),
        a.AcknowledgeAuthority("c1", 3),  # not a member
        c.CreateToken(JoinToken("t2", "*", max_uses=1, expires_at_ms=_LATER_MS, coordinator_id="c1")),
        c.EnrollCoordinator("t2", "c1", "key-c", log_schema=15),
        a.AcknowledgeAuthority("c1", 3),
        a.RecordCertificates((a.MemberCertificate("node/valid", "key-v", "r2", _LATER_MS, 1000),)),
        a.AbortAuthorityRotation(4),
        a.FinishAuthorityRotation(5),
    ):
        yield "user/alice", command
