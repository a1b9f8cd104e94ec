"""Implements optimistic concurrency for apply functions. The messages are replicated state and must not change."""

from typing import Final, Protocol

from cloudless.errors import Conflict

# The conflict reason for a command that was prepared on an outdated state. The proposer prepares the command again and
# retries.
DECIDED_BEFORE: Final = "DecidedBefore"


class _Revised(Protocol):
    @property
    def revision(self) -> int: ...


def expect_revision(stored: _Revised | None, expected: int | None, *, resource: str) -> None:
    """Raises Conflict (RevisionMismatch) unless `stored` has the expected revision. 0 expects that the resource does
    not exist, and None accepts any revision. `resource` names it in the message: `service shop/web`."""
    actual = 0 if stored is None else stored.revision
    if expected is None or expected == actual:
        return
    found = "does not exist" if stored is None else f"exists at revision {actual}"
    wanted = "that it does not exist" if expected == 0 else f"revision {expected}"
    raise Conflict(
        f"{resource} {found}, expected {wanted}",
        reason="RevisionMismatch",
        remedy="read it again and repeat the change",
    )
