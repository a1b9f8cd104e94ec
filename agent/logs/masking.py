"""Masks a replica's output before it leaves the node. The files on the node stay as they are."""

from collections.abc import Callable, Sequence

from cloudless.core.model import Assignment
from cloudless.observe.replica_text import ReplicaMask
from cloudless.workflow.engine.payloads.redaction import redact


def patterns_of(assignment: Assignment | None) -> tuple[str, ...]:
    """Returns the `spec.redact` of the workflow whose step the replica runs."""
    return assignment.spec.step.redact if assignment and assignment.spec.step else ()


def masker(assignment: Assignment, *, keep_lines: bool = False) -> Callable[[str], str]:
    """Returns a function for stored copies that masks the replica's secrets and passwords, and then its patterns."""
    mask = ReplicaMask(assignment.replica_id, assignment)
    return lambda text: mask.output(text, keep_lines=keep_lines)


def redact_lines(data: bytes, patterns: Sequence[str], *, stamped: bool) -> bytes:
    """Masks the patterns in lines. `stamped` lines keep their sizes, from which coordinators derive their positions."""
    return redact(data.decode(errors="surrogateescape"), patterns, same_size=stamped).encode(errors="surrogateescape")
