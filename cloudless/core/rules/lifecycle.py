"""Validates how containers start and stop: init containers, health checks, hooks, signals, users and ulimits."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.core.rules.container import ID_MAX, command_violations, http_violations
from cloudless.core.spec import (
    Container,
    ExecProbe,
    HealthCheck,
    Hook,
    SecurityContext,
    Ulimit,
    WorkloadSpec,
    containers_by_path,
)
from cloudless.core.syntax.signal_names import is_signal
from cloudless.core.violations import Violation, at_most, bounded, duration

HOOKS_MAX: Final = 32
GROUPS_MAX: Final = 64
RETRIES_MAX: Final = 1_000_000
NO_ULIMIT: Final = -1
ULIMITS: Final = (
    "as", "core", "cpu", "data", "fsize", "locks", "memlock", "msgqueue", "nice", "nofile", "nproc", "rss", "rtprio",
    "rttime", "sigpending", "stack",
)  # fmt: skip

_ACCOUNT: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.@$-]{0,63}")


def lifecycle_violations(spec: WorkloadSpec) -> Iterator[Violation]:
    """Yields the violations of init containers, sidecars, each container's lifecycle, and accounts."""
    for position, (path, container) in enumerate(containers_by_path(spec)):
        is_init = position < len(spec.init_containers)
        if container.sidecar and not is_init:
            yield Violation(f"{path}.sidecar", "only an init container can be a sidecar", "move it to initContainers")
        if is_init and not container.sidecar:
            yield from _runs_to_completion(container, path)
        yield from _container(container, path)
    if spec.security_context is not None:
        yield from _accounts(spec.security_context, "spec.securityContext")
        if spec.security_context.fs_group is not None:
            yield from bounded(spec.security_context.fs_group, "spec.securityContext.fsGroup", lowest=0, highest=ID_MAX)


def _runs_to_completion(container: Container, path: str) -> Iterator[Violation]:
    """Yields a violation for each probe or hook of an init container that runs to completion."""
    for key, stated in (
        ("startupProbe", container.startup_probe),
        ("livenessProbe", container.liveness_probe),
        ("readinessProbe", container.readiness_probe),
        ("healthCheck", container.health_check),
        ("postStart", container.post_start),
        ("preStop", container.pre_stop),
    ):
        if stated:
            what = f"an init container that runs to completion cannot have {key}"
            yield Violation(f"{path}.{key}", what, "remove it, or set sidecar: true")


def _container(container: Container, path: str) -> Iterator[Violation]:
    """Checks one container's lifecycle settings. `have` names its source other than an image; empty if it has none."""
    if container.health_check is not None:
        if container.readiness_probe is not None:
            what = "a container has a healthCheck or a readinessProbe, not both"
            yield Violation(f"{path}.healthCheck", what, "remove one of the two")
        yield from _health_check_violations(container.health_check, f"{path}.healthCheck")
    yield from _hook_violations(container.post_start, container, f"{path}.postStart")
    yield from _hook_violations(container.pre_stop, container, f"{path}.preStop")
    if container.stop_signal and not is_signal(container.stop_signal):
        what = f"{container.stop_signal[:80]!r} is not a signal"
        yield Violation(f"{path}.stopSignal", what, "write a name such as SIGINT, or a number from 1 to 64")
    yield from _ulimit_violations(container.ulimits, f"{path}.ulimits")
    if container.security_context is not None:
        yield from _accounts(container.security_context, f"{path}.securityContext")
        if container.security_context.fs_group is not None:
            what = "the containers of a replica share their fsGroup"
            yield Violation(f"{path}.securityContext.fsGroup", what, "set it in spec.securityContext.fsGroup")


def _health_check_violations(check: HealthCheck, path: str) -> Iterator[Violation]:
    if check.command:
        yield from command_violations(ExecProbe(check.command), path)
    yield from duration(check.interval_ms, f"{path}.interval")
    yield from duration(check.timeout_ms, f"{path}.timeout")
    yield from duration(check.start_period_ms, f"{path}.startPeriod")
    yield from duration(check.start_interval_ms, f"{path}.startInterval")
    yield from bounded(check.retries, f"{path}.retries", lowest=0, highest=RETRIES_MAX)


def _hook_violations(hooks: Sequence[Hook], container: Container, path: str) -> Iterator[Violation]:
    yield from at_most(HOOKS_MAX, "hooks", hooks, path)
    for index, hook in enumerate(hooks):
        here = f"{path}[{index}]"
        kinds = [key for key, stated in (("exec", hook.exec), ("http", hook.http), ("sleep", hook.sleep_ms)) if stated]
        if len(kinds) != 1:
            what = f"a hook has one kind, not {' and '.join(kinds)}" if kinds else "a hook needs a kind"
            yield Violation(here, what, "give exactly one of exec, http and sleep")
        if hook.exec is not None:
            yield from command_violations(hook.exec, f"{here}.exec")
        if hook.http is not None:
            yield from http_violations(hook.http, container.ports, f"{here}.http")
        yield from duration(hook.sleep_ms, f"{here}.sleep")


def _ulimit_violations(ulimits: Sequence[Ulimit], path: str) -> Iterator[Violation]:
    seen: set[str] = set()
    for index, limit in enumerate(ulimits):
        here = f"{path}[{index}]"
        if limit.name not in ULIMITS:
            yield Violation(f"{here}.name", f"{limit.name[:80]!r} is not a ulimit", f"use one of {', '.join(ULIMITS)}")
        elif limit.name in seen:
            yield Violation(f"{here}.name", f"{limit.name} is listed twice", "remove one of the two")
        seen.add(limit.name)
        for key, amount in (("soft", limit.soft), ("hard", limit.hard)):
            yield from bounded(amount, f"{here}.{key}", lowest=NO_ULIMIT, highest=2**63 - 1)
        if limit.hard >= 0 and (limit.soft == NO_ULIMIT or limit.soft > limit.hard):
            what = f"the soft limit is above the hard limit of {limit.hard}"
            yield Violation(f"{here}.soft", what, "lower soft or raise hard; -1 is no limit")


def _accounts(context: SecurityContext, path: str) -> Iterator[Violation]:
    """Checks a context's user and groups. `have` names a source other than an image; empty if there is none."""
    for key, name, other, number in (
        ("user", context.user, "runAsUser", context.run_as_user),
        ("group", context.group, "runAsGroup", context.run_as_group),
    ):
        if name and number is not None:
            yield Violation(f"{path}.{key}", f"{key} and {other} are both set", "remove one of the two")
        if name:
            yield from _account_name_violations(name, f"{path}.{key}")
    groups = context.supplemental_groups
    yield from at_most(GROUPS_MAX, "groups", groups, f"{path}.supplementalGroups")
    for index, name in enumerate(groups):
        yield from _account_name_violations(name, f"{path}.supplementalGroups[{index}]")


def _account_name_violations(name: str, path: str) -> Iterator[Violation]:
    if _ACCOUNT.fullmatch(name) is None:
        remedy = "write a number, or a name of at most 64 letters, digits, _, . and -"
        yield Violation(path, f"{name[:80]!r} is not a valid user or group", remedy)
    elif name.isdecimal():
        yield from bounded(int(name), path, lowest=0, highest=ID_MAX)
