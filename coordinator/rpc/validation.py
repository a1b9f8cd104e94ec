"""Validates administrative requests, and reports all violations at once with the request's field names.

Workloads are validated by `cloudless.core.rules.validation`. Apply functions repeat the checks that the state's
invariants depend on.
"""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.access.core.rbac import EVERYWHERE
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.fsm.apply.tokens import USES_MAX
from cloudless.core.model import JoinToken, User
from cloudless.core.node_spec import taint_violations
from cloudless.core.rules.validation import validate_labels, validate_name
from cloudless.core.syntax.labels import is_dns_label, is_label_value
from cloudless.core.violations import Violation
from cloudless.identity.spiffe import COORDINATOR, is_name

TTL_MS_MIN: Final = 1_000
TTL_MS_MAX: Final = 366 * 24 * 3_600_000
BINDINGS_MAX: Final = 100
PATTERN_LENGTH_MAX: Final = 63
_PATTERN_CHARACTERS: Final = frozenset("abcdefghijklmnopqrstuvwxyz0123456789-*?")


def token_violations(token: JoinToken, *, ttl_ms: int) -> Iterator[Violation]:
    """Validates a new join token. A lifetime or use count of 0, or an empty pattern, means the default."""
    pattern = token.node_pattern
    if len(pattern) > PATTERN_LENGTH_MAX or not _PATTERN_CHARACTERS.issuperset(pattern):
        yield Violation(
            "node_pattern",
            f"{pattern[:80]!r} is not a valid node name pattern",
            "use a-z, 0-9 and -, with * for any text and ? for any one character, at most 63 characters",
        )
    for name, value in (("region", token.region), ("zone", token.zone)):
        if not is_label_value(value):
            yield Violation(name, f"{value[:80]!r} is not a label value")
    yield from validate_labels(token.labels, "labels")
    yield from ttl_violations(ttl_ms, "a token")
    if not 0 <= token.max_uses <= USES_MAX:
        yield Violation("max_uses", f"{token.max_uses} is out of range", f"use 1 to {USES_MAX}")


def coordinator_violations(coordinator_id: str, *, ttl_ms: int) -> Iterator[Violation]:
    """Validates a new coordinator. `ttl_ms` is its token's lifetime, or 0 for the default."""
    if not is_name(COORDINATOR, coordinator_id):
        yield Violation(
            "id",
            f"{coordinator_id[:80]!r} is not a valid coordinator id",
            "use at most 63 letters, digits, dots, dashes and underscores, the first a letter or digit",
        )
    yield from ttl_violations(ttl_ms, "a token")


def user_violations(user: User, *, ttl_ms: int) -> Iterator[Violation]:
    """Validates a new or changed user. `ttl_ms` is the certificate's lifetime, or 0 for the default."""
    yield from validate_name(user.name, "name")
    if len(user.bindings) > BINDINGS_MAX:
        yield Violation("bindings", f"{len(user.bindings)} bindings are too many", f"use at most {BINDINGS_MAX}")
    for number, binding in enumerate(user.bindings):
        if binding.role is None:
            yield Violation(f"bindings[{number}].role", "a role is required", "use tasks, viewer, operator or admin")
        if binding.namespace != EVERYWHERE and not is_dns_label(binding.namespace):
            yield Violation(
                f"bindings[{number}].namespace",
                f"{binding.namespace[:80]!r} is not a valid namespace",
                "use a name, or *",
            )
    yield from ttl_violations(ttl_ms, "a certificate")


def node_violations(update: UpdateNode) -> Iterator[Violation]:
    """Yields the violations of the labels and taints that the update sets."""
    yield from validate_labels(update.set_labels, "set_labels")
    for number, taint in enumerate(update.set_taints):
        yield from taint_violations(taint, f"set_taints[{number}]")


def ttl_violations(ttl_ms: int, what: str) -> Iterator[Violation]:
    """Yields a violation if a lifetime is given and is not between 1 s and 366 days."""
    if ttl_ms and not TTL_MS_MIN <= ttl_ms <= TTL_MS_MAX:
        yield Violation("ttl", f"the lifetime of {what} is out of range", "use 1s to 366 days")
