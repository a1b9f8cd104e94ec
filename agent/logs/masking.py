"""Masks a replica's output before it leaves the node. The files on the node stay as they are."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from cloudless.core.model import Assignment
from cloudless.observe.replica_text import ReplicaMask
from cloudless.workflow.engine.payloads.redaction import redact


def patterns_of(assignment: Assignment | None) -> tuple[str, ...]:
    """The `spec.redact` of the workflow whose step the replica runs."""
    return assignment.spec.step.redact if assignment and assignment.spec.step else ()


def masker(assignment: Assignment, *, keep_lines: bool = False) -> Callable[[str], str]:
    """For stored copies: it masks the replica's secrets and passwords, and then its patterns."""
    mask = ReplicaMask(assignment.replica_id, assignment)
    return lambda text: mask.output(text, keep_lines=keep_lines)


def redact_lines(data: bytes, patterns: Sequence[str], *, stamped: bool) -> bytes:
    """Coordinators derive the positions of `stamped` lines from their sizes, so those do not change."""
    return redact(data.decode(errors="surrogateescape"), patterns, same_size=stamped).encode(errors="surrogateescape")
