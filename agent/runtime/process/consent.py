"""Decides whether processes need the owner's consent, because they would run without a sandbox.

Without root and without Landlock, a replica can read and change every file of the agent's user. A node that ran
processes before this term existed keeps running them, and reports that they have no sandbox.
"""

from pathlib import Path
from typing import TYPE_CHECKING, Final

from cloudless.agent.runtime.process import findings, users
from cloudless.errors import Unavailable
from cloudless.host.files import write_private

if TYPE_CHECKING:
    from cloudless.agent.core.owner import Terms

EXPOSED: Final = "no sandbox: a process can read and change every file of the agent's user, including the node's key"
MISSING: Final = (
    "this device has no sandbox for processes, and its owner has not agreed to that: "
    "`cloudless-agent owner set --allow-unsandboxed true`"
)
_ASKS_FILE: Final = "process.asks-owner"  # in the data directory of a node whose processes began with this term


def note_new_node(data_dir: Path) -> None:
    """Marks a new node without root as needing consent. Call before the runtime creates its directory. Raises
    OSError."""
    if not (data_dir / "process").exists() and not users.is_root():
        require_from_now_on(data_dir)


def require_from_now_on(data_dir: Path) -> None:
    """Marks the node as needing consent for processes, as when the owner of an older node refuses unsandboxed work.
    Raises OSError."""
    write_private(data_dir / _ASKS_FILE, b"")


def lacks_sandbox() -> bool:
    """Returns whether processes can read the agent's files. The first call blocks."""
    try:
        return not users.is_root() and not findings.confines_reads(findings.run())
    except Unavailable:  # no probe has shown a sandbox
        return True


def refuses(data_dir: Path, terms: Terms | None) -> bool:
    """Returns whether processes may not run under these terms. A dedicated node has no owner's files to protect."""
    if terms is not None and (terms.allow_unsandboxed or terms.dedicated):
        return False
    return (data_dir / _ASKS_FILE).exists() and lacks_sandbox()


def summary(data_dir: Path, terms: Terms) -> str:
    """Returns what may run without a sandbox, in words for the owner."""
    allowed = ["images may run under proot"] if terms.allow_unsandboxed else []
    if (data_dir / "process").exists() and lacks_sandbox() and not refuses(data_dir, terms):
        allowed.append("processes run without a sandbox")
    return "; ".join(allowed) or "not allowed"
