"""Computes the security context of a command that runs as another user. Policies judge it; the node applies it."""

from __future__ import annotations

import re
from typing import Any

from cloudless.core.replacing import replace
from cloudless.core.rules.security import merged
from cloudless.core.spec import Container, SecurityContext, WorkloadSpec, all_containers
from cloudless.errors import InvalidArgument

_USER = re.compile(r"([A-Za-z0-9_][A-Za-z0-9_.$-]{0,63})(?::([A-Za-z0-9_][A-Za-z0-9_.$-]{0,63}))?")


def user_fields(text: str) -> dict[str, Any]:
    """Parses USER[:GROUP], each a name or a number, into fields of a security context. Raises InvalidArgument."""
    match = _USER.fullmatch(text)
    if match is None or any(part and part.isdecimal() and int(part) >= 2**31 for part in match.groups()):
        what = f"{text[:80]!r} is not a user"
        raise InvalidArgument(what, reason="BadUser", remedy="write USER or USER:GROUP, as names or numbers")
    found: dict[str, Any] = {}
    for key, word in zip(("user", "group"), match.groups(""), strict=True):
        found |= {key: "", f"run_as_{key}": int(word)} if word.isdecimal() else {key: word, f"run_as_{key}": None}
    return found


def context_as(spec: WorkloadSpec, container: str, user: str) -> SecurityContext:
    """Returns the container's whole context with `user` in place of its user and group; unchanged if `user` is
    empty."""
    own = next((candidate.security_context for candidate in all_containers(spec) if candidate.name == container), None)
    return replace(merged(spec.security_context, own), **(user_fields(user) if user else {}))


def spec_as(spec: WorkloadSpec, container: str, user: str) -> WorkloadSpec:
    """Returns the spec in which the container has the context of `context_as`, and inherits no user or group."""

    def changed(containers: tuple[Container, ...]) -> tuple[Container, ...]:
        """Returns the containers, each with its merged security context, and the chosen one with `user`."""
        contexts = (context_as(spec, member.name, user if member.name == container else "") for member in containers)
        return tuple(
            replace(member, security_context=context) for member, context in zip(containers, contexts, strict=True)
        )

    shared = spec.security_context and replace(
        spec.security_context, user="", group="", run_as_user=None, run_as_group=None
    )
    return replace(
        spec,
        security_context=shared,
        containers=changed(spec.containers),
        init_containers=changed(spec.init_containers),
    )
