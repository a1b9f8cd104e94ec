"""Validates a replica's termination settings: the grace period and the pre-stop hook."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from cloudless.core.rules.container import command_violations, http_violations
from cloudless.core.rules.defaults import TERMINATION
from cloudless.core.spec import Container, PreStop, Termination
from cloudless.core.syntax.quantity import format_duration
from cloudless.core.violations import Violation, duration


def termination_violations(termination: Termination, containers: Sequence[Container], path: str) -> Iterator[Violation]:
    """Checks the grace period and the pre-stop hook, which has exactly one kind. A sleep counts against the grace
    period, so it must leave time to exit."""
    yield from duration(termination.grace_period_ms, f"{path}.gracePeriod")
    hook = termination.pre_stop
    if hook is not None:
        yield from _pre_stop_violations(hook, containers, f"{path}.preStop")
        grace_ms = termination.grace_period_ms or TERMINATION.grace_period_ms
        if hook.sleep_ms >= grace_ms > 0:
            what = (
                f"a sleep of {format_duration(hook.sleep_ms)} uses up the grace period of {format_duration(grace_ms)}"
            )
            yield Violation(f"{path}.preStop.sleep", what, "shorten it or raise termination.gracePeriod")


def _pre_stop_violations(hook: PreStop, containers: Sequence[Container], path: str) -> Iterator[Violation]:
    kinds = [key for key in ("exec", "http") if getattr(hook, key) is not None] + (["sleep"] if hook.sleep_ms else [])
    if len(kinds) != 1:
        what = f"a hook has one kind, not {' and '.join(kinds)}" if kinds else "a hook needs a kind"
        yield Violation(path, what, "give exactly one of exec, http and sleep")
    if hook.exec is not None:
        yield from command_violations(hook.exec, f"{path}.exec")
    if hook.http is not None:
        ports = [port for container in containers for port in container.ports]
        yield from http_violations(hook.http, ports, f"{path}.http")
    yield from duration(hook.sleep_ms, f"{path}.sleep")
