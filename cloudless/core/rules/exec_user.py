"""The security context of a command that is executed as another user. Policies judge it, and the node applies it."""

from __future__ import annotations

import re
from typing import Any

from cloudless.core.replacing import replace
from cloudless.core.rules.security import merged
from cloudless.core.spec import Container, SecurityContext, WorkloadSpec, all_containers
from cloudless.errors import InvalidArgument

_USER = re.compile(r"([A-Za-z0-9_][A-Za-z0-9_.$-]{0,63})(?::([A-Za-z0-9_][A-Za-z0-9_.$-]{0,63}))?")


def user_fields(text: str) -> dict[str, Any]:
    """The fields of a security context for USER[:GROUP], each a name or a number. Raises InvalidArgument."""
    match = _USER.fullmatch(text)
    if match is None or any(each and each.isdecimal() and int(each) >= 2**31 for each in match.groups()):
        what = f"{text[:80]!r} is not a user"
        raise InvalidArgument(what, reason="BadUser", remedy="write USER or USER:GROUP, as names or numbers")
    found: dict[str, Any] = {}
    for key, word in zip(("user", "group"), match.groups(""), strict=True):
        found |= {key: "", f"run_as_{key}": int(word)} if word.isdecimal() else {key: word, f"run_as_{key}": None}
    return found


def context_as(spec: WorkloadSpec, container: str, user: str) -> SecurityContext:
    """The container's whole context with `user` in place of its user and group; unchanged if `user` is empty."""
    own = next((each.security_context for each in all_containers(spec) if each.name == container), None)
    return replace(merged(spec.security_context, own), **(user_fields(user) if user else {}))


def spec_as(spec: WorkloadSpec, container: str, user: str) -> WorkloadSpec:
    """The spec in which the container has the context of `context_as`, and inherits no user or group."""

    def changed(containers: tuple[Container, ...]) -> tuple[Container, ...]:
        contexts = (context_as(spec, each.name, user if each.name == container else "") for each in containers)
        return tuple(replace(each, security_context=own) for each, own in zip(containers, contexts, strict=True))

    shared = spec.security_context and replace(
        spec.security_context, user="", group="", run_as_user=None, run_as_group=None
    )
    return replace(
        spec,
        security_context=shared,
        containers=changed(spec.containers),
        init_containers=changed(spec.init_containers),
    )
