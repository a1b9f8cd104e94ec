"""Defines the public state of the fabric's certificate authority (CA): its roots and the phase of a rotation.

stable --rotate--> preparing --a majority has the keys--> issuing --finish--> stable (new root)
                       |                                     |
                     abort --> stable (old root)           abort --> reverting --finish--> stable (old root)
"""

from __future__ import annotations

from typing import Final

from cloudless.core.quick import quick_frozen

STABLE: Final = "stable"
PREPARING: Final = "preparing"
ISSUING: Final = "issuing"
REVERTING: Final = "reverting"

# Reported by agents that replace their certificate and trust bundle after missing a rotation.
FEATURE: Final = "agent.ca-rotation"


@quick_frozen
class AuthorityRoot:
    sha256: str = ""
    root_pem: str = ""
    issuing_pem: str = ""
    # Cross-certificates: this root and its issuing key signed by the previous root, and that root by its predecessor.
    cross_pem: str = ""


@quick_frozen
class Authority:
    """Holds the CA's state, from the first rotation on. `signing` and `other` are hashes of `roots`."""

    roots: tuple[AuthorityRoot, ...] = ()  # oldest first, retired ones included
    phase: str = STABLE
    signing: str = ""
    other: str = ""  # the next root while preparing; the retiring root while issuing or reverting; empty if stable
    step: int = 0  # increases with each change of phase
    changed_at_ms: int = 0
    acknowledged: tuple[str, ...] = ()  # coordinators that have the keys and are in this phase
    revision: int = 0

    def root(self, sha256: str) -> AuthorityRoot:
        return next(root for root in self.roots if root.sha256 == sha256)

    def accepts(self, sha256: str) -> bool:
        """Returns whether this is the hash of the signing root, or of the other root of a rotation in progress."""
        return sha256 in (self.signing, self.other) and bool(sha256)

    @property
    def trusted(self) -> tuple[AuthorityRoot, ...]:
        """Returns the roots of the trust bundle, oldest first. The next root is left out until it signs, so an early
        abort leaves no trace on members."""
        names = (self.signing,) if self.phase == PREPARING else (self.signing, self.other)
        return tuple(root for root in self.roots if root.sha256 in names)

    @property
    def bundle_pem(self) -> str:
        return "".join(root.root_pem for root in self.trusted)

    @property
    def history_pem(self) -> str:
        """Returns the PEM text of all roots, including the retired ones."""
        return "".join(root.root_pem for root in self.roots)
