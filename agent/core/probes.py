"""Schedules one container's probes and applies their thresholds. Pure.

The postStart hooks run first, in order, then the startup probe. Liveness and readiness probes do not run until that has
passed. A failed hook, or a startup or liveness probe that fails `failure_threshold` times in a row, requests a restart;
readiness only gates traffic. A Docker health check takes the place of the readiness probe. At most one check of each
kind runs at a time. The supervisor runs each check once and feeds the result back.
"""

from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Final

from cloudless.agent.core import health_checks
from cloudless.core.spec import Container, ExecProbe, HealthCheck, Probe

DEFAULT_PERIOD_MS: Final = 10_000
DEFAULT_TIMEOUT_MS: Final = 1_000
DEFAULT_SUCCESS_THRESHOLD: Final = 1
DEFAULT_FAILURE_THRESHOLD: Final = 3
HOOK_TIMEOUT_MS: Final = 600_000
_HOOK_RETRY_MS: Final = 1_000  # the retry delay of a hook that the runtime could not run


class ProbeKind(StrEnum):
    STARTUP = "startup"
    LIVENESS = "liveness"
    READINESS = "readiness"
    POST_START = "postStart"


@dataclass(frozen=True, slots=True)
class ProbeTrack:
    """Holds one probe's results so far. `passing` is None until a threshold was reached for the first time."""

    due_at_ms: int
    in_flight: bool = False
    successes: int = 0  # consecutive successes
    failures: int = 0  # consecutive failures
    passing: bool | None = None
    detail: str = ""  # describes the last failure, for messages


@dataclass(frozen=True, slots=True)
class ContainerProbes:
    """Holds the probes of one run of a container. None: not configured, or still gated by startup."""

    startup: ProbeTrack | None = None
    liveness: ProbeTrack | None = None
    readiness: ProbeTrack | None = None
    started: bool = False
    hook: ProbeTrack | None = None  # tracks the postStart hook with index `hooks_done`
    hooks_done: int = 0
    health_check: HealthCheck | None = None  # has all fields set; `readiness` tracks its results

    def track(self, kind: ProbeKind) -> ProbeTrack | None:
        """Returns the state of the probe or post-start hook of this kind, or None if it has none."""
        return {
            ProbeKind.STARTUP: self.startup,
            ProbeKind.LIVENESS: self.liveness,
            ProbeKind.READINESS: self.readiness,
            ProbeKind.POST_START: self.hook,
        }[kind]


def probe_of(container: Container, kind: ProbeKind) -> Probe | None:
    """Returns the container's startup, liveness or readiness probe; None if unset or another kind."""
    return {
        ProbeKind.STARTUP: container.startup_probe,
        ProbeKind.LIVENESS: container.liveness_probe,
        ProbeKind.READINESS: container.readiness_probe,
    }.get(kind)


def check_of(probes: ContainerProbes, container: Container, kind: ProbeKind) -> Probe | None:
    """Returns the probe to run when a check of this kind is due."""
    if kind is ProbeKind.POST_START:
        hook = container.post_start[probes.hooks_done]
        return Probe(exec=hook.exec, http=hook.http, timeout_ms=HOOK_TIMEOUT_MS)
    if kind is ProbeKind.READINESS and (check := probes.health_check) is not None:
        return Probe(exec=ExecProbe(check.command), timeout_ms=check.timeout_ms)
    return probe_of(container, kind)


def timeout_ms(probe: Probe) -> int:
    return probe.timeout_ms if probe.timeout_ms > 0 else DEFAULT_TIMEOUT_MS


def period_ms(probe: Probe) -> int:
    return probe.period_ms if probe.period_ms > 0 else DEFAULT_PERIOD_MS


def begin(
    container: Container,
    *,
    now_ms: int,
    age_ms: int = 0,
    started: bool = False,
    ready: bool = False,
    hooks_done: int = 0,
    image_health_check: HealthCheck | None = None,
) -> ContainerProbes:
    """Returns the initial probe state of a container that began to run `age_ms` ago.

    `started`, `ready` and `hooks_done` carry over this run's results from before an agent restart, so that the restart
    does not take a healthy replica out of traffic. Checks keep their original schedule; otherwise all adopted replicas
    would be probed at the same moment in every period.
    """
    check = health_checks.effective(container.health_check, image_health_check)
    fresh = ContainerProbes(hooks_done=hooks_done, health_check=check)
    if not started:
        return _next_hook(fresh, container, now_ms=now_ms, age_ms=age_ms)
    gate = _open_gate(fresh, container, now_ms=now_ms, age_ms=age_ms)
    readiness = gate.readiness
    if ready and check is not None:
        readiness = ProbeTrack(due_at_ms=now_ms + -age_ms % check.interval_ms, passing=True)
    elif ready and readiness is not None:  # an unready container is checked immediately
        readiness = _on_schedule(readiness, container.readiness_probe, now_ms=now_ms, age_ms=age_ms)
        readiness = replace(readiness, passing=True)
    liveness = gate.liveness and _on_schedule(gate.liveness, container.liveness_probe, now_ms=now_ms, age_ms=age_ms)
    return replace(gate, liveness=liveness, readiness=readiness)


def _track(probe: Probe | None, *, now_ms: int, age_ms: int) -> ProbeTrack | None:
    """Returns a new track that is due after the rest of the probe's initial delay; None without a probe."""
    if probe is None:
        return None
    return ProbeTrack(due_at_ms=now_ms + max(0, probe.initial_delay_ms - age_ms))


def _on_schedule(track: ProbeTrack, probe: Probe | None, *, now_ms: int, age_ms: int) -> ProbeTrack:
    """Makes the probe due at the time that it would have had without the agent restart."""
    if probe is None or age_ms <= probe.initial_delay_ms:
        return track
    return replace(track, due_at_ms=now_ms + (probe.initial_delay_ms - age_ms) % period_ms(probe))


def _next_hook(probes: ContainerProbes, container: Container, *, now_ms: int, age_ms: int) -> ContainerProbes:
    """Schedules the next hook; after the last one, the probes."""
    if probes.hooks_done < len(container.post_start):
        return replace(probes, hook=ProbeTrack(due_at_ms=now_ms + container.post_start[probes.hooks_done].sleep_ms))
    if container.startup_probe is not None:
        return replace(probes, hook=None, startup=_track(container.startup_probe, now_ms=now_ms, age_ms=age_ms))
    return _open_gate(probes, container, now_ms=now_ms, age_ms=age_ms)


def _open_gate(probes: ContainerProbes, container: Container, *, now_ms: int, age_ms: int) -> ContainerProbes:
    """Marks the container as started, and schedules its liveness and readiness probes."""
    readiness = _track(container.readiness_probe, now_ms=now_ms, age_ms=age_ms)
    if probes.health_check is not None:
        first_ms = health_checks.delay_ms(probes.health_check, healthy=None, age_ms=0)
        readiness = ProbeTrack(due_at_ms=now_ms + max(0, first_ms - age_ms))
    liveness = _track(container.liveness_probe, now_ms=now_ms, age_ms=age_ms)
    return replace(probes, hook=None, startup=None, liveness=liveness, readiness=readiness, started=True)


def after_sleeps(probes: ContainerProbes, container: Container, *, now_ms: int, age_ms: int) -> ContainerProbes:
    """Completes the current sleep hook once its time has elapsed."""
    if probes.hook is None or probes.hook.due_at_ms > now_ms or not container.post_start[probes.hooks_done].sleep_ms:
        return probes
    return _next_hook(replace(probes, hooks_done=probes.hooks_done + 1), container, now_ms=now_ms, age_ms=age_ms)


def take_due(probes: ContainerProbes, *, now_ms: int) -> tuple[ContainerProbes, tuple[ProbeKind, ...]]:
    """Returns the probes with the due checks marked as in flight, and the kinds of those checks."""
    due: list[ProbeKind] = []
    for kind in ProbeKind:
        track = probes.track(kind)
        if track is not None and not track.in_flight and track.due_at_ms <= now_ms:
            probes = _put(probes, kind, replace(track, in_flight=True))
            due.append(kind)
    return probes, tuple(due)


def record(
    probes: ContainerProbes,
    container: Container,
    kind: ProbeKind,
    *,
    ok: bool | None,
    detail: str,
    now_ms: int,
    age_ms: int,
) -> ContainerProbes:
    """Records one result. None (the check could not run) does not count, and the check runs again when due. The result
    of a probe that is not in flight is ignored."""
    track, probe = probes.track(kind), probe_of(container, kind)
    if track is None or not track.in_flight:
        return probes
    if kind is ProbeKind.POST_START:
        if ok:
            done = replace(probes, hooks_done=probes.hooks_done + 1)
            return _next_hook(done, container, now_ms=now_ms, age_ms=age_ms)
        return replace(probes, hook=ProbeTrack(due_at_ms=now_ms + _HOOK_RETRY_MS, passing=ok, detail=detail))
    if kind is ProbeKind.READINESS and probes.health_check is not None:
        checked = _health(track, probes.health_check, ok=ok, detail=detail, now_ms=now_ms, age_ms=age_ms)
        return replace(probes, readiness=checked)
    if probe is None:
        return probes
    next_due = max(track.due_at_ms + period_ms(probe), now_ms)
    if ok is None:
        return _put(probes, kind, replace(track, in_flight=False, due_at_ms=next_due, detail=detail))
    successes, failures = (track.successes + 1, 0) if ok else (0, track.failures + 1)
    passing = track.passing
    if successes >= (probe.success_threshold or DEFAULT_SUCCESS_THRESHOLD):
        passing = True
    elif failures >= (probe.failure_threshold or DEFAULT_FAILURE_THRESHOLD):
        passing = False
    if kind is ProbeKind.STARTUP and passing:
        return _open_gate(probes, container, now_ms=now_ms, age_ms=age_ms)
    return _put(
        probes,
        kind,
        ProbeTrack(
            due_at_ms=next_due, successes=successes, failures=failures, passing=passing, detail="" if ok else detail
        ),
    )


def _health(
    track: ProbeTrack, check: HealthCheck, *, ok: bool | None, detail: str, now_ms: int, age_ms: int
) -> ProbeTrack:
    """Records a health check's result. A failure counts unless its check began in the start period."""
    healthy, failures = track.passing, track.failures
    began_at_age_ms = max(0, age_ms - (now_ms - track.due_at_ms))
    if ok:
        healthy, failures = True, 0
    elif ok is False and not health_checks.is_starting_up(check, healthy=healthy, age_ms=began_at_age_ms):
        failures += 1
        healthy = False if failures >= check.retries else healthy
    due_at_ms = now_ms + health_checks.delay_ms(check, healthy=healthy, age_ms=age_ms)
    return ProbeTrack(due_at_ms=due_at_ms, failures=failures, passing=healthy, detail="" if ok else detail)


def _put(probes: ContainerProbes, kind: ProbeKind, track: ProbeTrack) -> ContainerProbes:
    """Returns the probes with the track of this kind replaced."""
    match kind:
        case ProbeKind.STARTUP:
            return replace(probes, startup=track)
        case ProbeKind.LIVENESS:
            return replace(probes, liveness=track)
        case ProbeKind.READINESS:
            return replace(probes, readiness=track)
        case ProbeKind.POST_START:
            return replace(probes, hook=track)


def failed(probes: ContainerProbes) -> ProbeKind | None:
    """Returns the kind of the probe whose failure requires a restart, or None."""
    if probes.hook is not None and probes.hook.passing is False:
        return ProbeKind.POST_START
    if probes.startup is not None and probes.startup.passing is False:
        return ProbeKind.STARTUP
    if probes.liveness is not None and probes.liveness.passing is False:
        return ProbeKind.LIVENESS
    return None


def ready(probes: ContainerProbes) -> bool:
    """Returns whether the container may get traffic."""
    return probes.started and (probes.readiness is None or probes.readiness.passing is True)


def is_unhealthy(probes: ContainerProbes) -> bool:
    """Returns whether the container's health check has failed `retries` times in a row."""
    return probes.health_check is not None and probes.readiness is not None and probes.readiness.passing is False


def wake_at_ms(probes: ContainerProbes) -> int | None:
    """Returns when the next check is due; None while every check is in flight or there is none."""
    tracks = (probes.hook, probes.startup, probes.liveness, probes.readiness)
    times = [track.due_at_ms for track in tracks if track and not track.in_flight]
    return min(times, default=None)
