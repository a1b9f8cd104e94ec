"""Updates one container's tracked state from observations: starts, exits, restart policy and adoption."""

from dataclasses import fields
from typing import Any, Final

from cloudless.agent.core import backoff, probes
from cloudless.agent.core.model import ContainerFacts, ContainerTrack, Moment, Role, Stage
from cloudless.agent.runtime_api import ContainerState, ContainerView
from cloudless.core.containers.container_stops import STOPPED_BY_USER
from cloudless.core.replacing import replace
from cloudless.core.rules.defaults import MEMORY_LIMIT_FACTOR
from cloudless.core.spec import (
    Container,
    Resources,
    RestartPolicy,
    RestartPolicyKind,
    WorkloadSpec,
    WorkloadType,
    all_containers,
)
from cloudless.core.syntax.quantity import format_bytes

EXIT_CODE_UNKNOWN: Final = 255

OOM_KILLED: Final = "OOMKilled"
COMPLETED: Final = "Completed"
ERROR: Final = "Error"
LOST: Final = "ContainerLost"
DEVICE_REBOOTED: Final = "DeviceRebooted"  # the container was found exited at the first observation after a reboot
RESTARTING: Final = "Restarting"
CRASH_LOOP: Final = "CrashLoopBackOff"
# Consecutive exits that make a crash loop: the first run and two restarts.
_CRASH_LOOP_ENDS: Final = 3
# A crash loop is over once a run has lasted twice as long as the previous run, within these bounds.
_STABLE_MS_MIN: Final = 10_000
_STABLE_MS_MAX: Final = backoff.DEFAULT.reset_ms
RETRIES_EXHAUSTED: Final = "RetriesExhausted"
_NOT_STOPPING: Final[dict[str, Any]] = {
    "stop_cause": "",
    "stop_since_wall_ms": 0,
    "stop_until_ms": 0,
    "held": False,
    "pre_stop_done": False,
    "pre_stops_done": 0,
    "pre_stop_sleep_until_ms": 0,
}
# Every other journaled fact is an unchanged copy of the track's field with the same name.
_DERIVED: Final = ("exited", "started", "ready", "hooks_done", "message", "retry_at_wall_ms")
_COPIED: Final = tuple(field.name for field in fields(ContainerFacts) if field.name not in _DERIVED)
LIVENESS_FAILED: Final = "LivenessProbeFailed"
STARTUP_FAILED: Final = "StartupProbeFailed"
POST_START_FAILED: Final = "PostStartHookFailed"
FAILURE_OF: Final = {
    probes.ProbeKind.POST_START: POST_START_FAILED,
    probes.ProbeKind.STARTUP: STARTUP_FAILED,
    probes.ProbeKind.LIVENESS: LIVENESS_FAILED,
}


def policy_of(spec: WorkloadSpec) -> RestartPolicyKind:
    """Returns the restart policy. By default, jobs restart on failure and other workloads always restart."""
    if spec.restart_policy.policy is not None:
        return spec.restart_policy.policy
    return (
        RestartPolicyKind.ON_FAILURE if spec.type in (WorkloadType.JOB, WorkloadType.CRON) else RestartPolicyKind.ALWAYS
    )


def _policy_for(role: Role, spec: WorkloadSpec | None) -> RestartPolicyKind:
    """Returns a container's restart policy. An init container does not run again after a success; a sidecar always
    does."""
    if spec is None:
        return RestartPolicyKind.NEVER
    if role is Role.SIDECAR:
        return RestartPolicyKind.ALWAYS
    policy = policy_of(spec)
    return RestartPolicyKind.ON_FAILURE if role is Role.INIT and policy is RestartPolicyKind.ALWAYS else policy


def restored(
    facts: ContainerFacts, delays: backoff.Delays, *, grace_ms: int, now_ms: int, wall_ms: int
) -> ContainerTrack:
    """Restores a container's track from the journal after an agent restart, before it is observed again."""
    backing_off = facts.failures > 0 and facts.attempt == facts.ended_attempt and not facts.exited
    wait_ms = backoff.delay_ms(delays, failures=facts.failures, jitter=0.5) if backing_off else 0
    if facts.retry_at_wall_ms:  # the remaining delay, capped at the full delay in case the clock jumped
        wait_ms = min(max(0, facts.retry_at_wall_ms - wall_ms), wait_ms)
    return ContainerTrack(
        **_copied(facts),
        retry_at_ms=now_ms + wait_ms if backing_off else 0,
        retry_at_wall_ms=wall_ms + wait_ms if backing_off else 0,
        stage=Stage.EXITED if facts.exited else Stage.WAITING,
        message=facts.message,
        stop_until_ms=now_ms + max(0, grace_ms - max(0, wall_ms - facts.stop_since_wall_ms)),
        # The probe results of the journaled run, kept until it is known whether that run is still current.
        probes=probes.ContainerProbes(
            started=facts.started,
            readiness=probes.ProbeTrack(due_at_ms=0, passing=facts.ready),
            hooks_done=facts.hooks_done,
        ),
    )


def facts_of(track: ContainerTrack) -> ContainerFacts:
    """Returns the facts of the track that are kept in the journal."""
    return ContainerFacts(
        **_copied(track),
        exited=track.stage is Stage.EXITED,
        started=track.probes.started,
        ready=probes.ready(track.probes),
        retry_at_wall_ms=track.retry_at_wall_ms if track.ended_attempt == track.attempt else 0,
        message=track.message if track.ended_attempt == track.attempt and not track.start_failures else "",
        hooks_done=track.probes.hooks_done,
    )


def _copied(source: ContainerTrack | ContainerFacts) -> dict[str, Any]:
    """Returns the fields that a track and its journaled facts have in common, by name."""
    return {name: getattr(source, name) for name in _COPIED}


def age_ms(track: ContainerTrack, *, wall_ms: int) -> int:
    """Returns how long the current run has lasted; 0 if its start time is unknown or in the future."""
    return max(0, wall_ms - track.started_at_wall_ms) if track.started_at_wall_ms else 0


def running(track: ContainerTrack, container: Container | None, view: ContainerView, *, now: Moment) -> ContainerTrack:
    """Returns the track of a running container, which was either just started or adopted."""
    if track.stage in (Stage.RUNNING, Stage.STOPPING) and track.attempt == view.attempt:
        return track
    same_run = track.attempt == view.attempt and track.ended_attempt < view.attempt
    if not same_run:
        track = replace(track, **_NOT_STOPPING)
    adopted = replace(
        track,
        stage=Stage.STOPPING if track.stop_since_wall_ms else Stage.RUNNING,
        busy=False,
        attempt=view.attempt,
        ended_attempt=min(track.ended_attempt, view.attempt - 1),
        start_failures=0,
        unstable_until_ms=now.monotonic_ms + _stable_after_ms(track) if track.reason == CRASH_LOOP else 0,
        retry_at_ms=0,
        retry_at_wall_ms=0,
        reason="",
        message="",
        exit_code=0,
        started_at_wall_ms=view.started_at_ms,
        finished_at_wall_ms=0,
        image_digest=view.image_digest or track.image_digest,
        tag_digest=view.tag_digest if view.image_digest else track.tag_digest,
        image_port=view.image_port if view.image_digest else track.image_port,
        has_image_volumes=view.has_image_volumes,
        probes=probes.ContainerProbes(),
    )
    if container is None:
        return adopted
    return replace(
        adopted,
        probes=probes.begin(
            container,
            now_ms=now.monotonic_ms,
            age_ms=age_ms(adopted, wall_ms=now.wall_ms),
            started=same_run and track.probes.started,
            ready=same_run and probes.ready(track.probes),
            hooks_done=track.probes.hooks_done if same_run else 0,
            image_health_check=view.image_health_check,
        ),
    )


def _stable_after_ms(ended: ContainerTrack) -> int:
    """Returns how long the next run must last to end a crash loop: twice the last run, within bounds."""
    lasted_ms = ended.finished_at_wall_ms - ended.started_at_wall_ms if ended.started_at_wall_ms else 0
    return min(max(_STABLE_MS_MIN, 2 * lasted_ms), _STABLE_MS_MAX)


def instability(track: ContainerTrack) -> str:
    """Returns why a running container still counts as crash looping; empty if it does not."""
    if track.stage is not Stage.RUNNING or not track.unstable_until_ms:
        return ""
    last = f"{track.last_reason} (exit code {track.last_exit_code})"
    return f"exited {track.failures} times in a row, last with {last}; running again, but not stable yet"


def observed(
    track: ContainerTrack,
    spec: WorkloadSpec | None,
    container: Container | None,
    view: ContainerView | None,
    *,
    now: Moment,
) -> ContainerTrack:
    """Returns the track after observing the runtime. A container with an operation in flight is unchanged."""
    seen = _seen(track, spec, container, view, now=now)
    return replace(seen, rebooted=False) if seen.rebooted else seen


def _seen(
    track: ContainerTrack,
    spec: WorkloadSpec | None,
    container: Container | None,
    view: ContainerView | None,
    *,
    now: Moment,
) -> ContainerTrack:
    """Returns the track updated by the runtime's view: the container is running, exited, lost or never started."""
    if track.busy or track.stage is Stage.EXITED:
        return track
    if view is None:
        if track.attempt <= track.ended_attempt:
            return track
        gone = ContainerView("", track.name, ContainerState.EXITED, track.attempt, exit_code=EXIT_CODE_UNKNOWN)
        return _ended(track, spec, gone, reason=LOST, now=now)
    match view.state:
        case ContainerState.RUNNING:
            return running(track, container, view, now=now)
        case ContainerState.EXITED if view.attempt > track.ended_attempt:
            return ended(track, spec, view, now=now)
        case ContainerState.CREATED if view.attempt > track.ended_attempt and track.stage is not Stage.WAITING:
            # Created but never started. Only a crash between those two steps causes this, so the run does not count.
            return replace(track, stage=Stage.WAITING, attempt=view.attempt - 1)
        case _:
            return track


def ended(track: ContainerTrack, spec: WorkloadSpec | None, view: ContainerView, *, now: Moment) -> ContainerTrack:
    """Returns the track after a run ended. Counts the exit once, then schedules a restart if the policy asks for
    one."""
    if view.oom_killed:
        reason = OOM_KILLED
    elif track.stop_cause:
        reason = track.stop_cause
    else:
        reason = COMPLETED if view.exit_code == 0 else ERROR
    return _ended(track, spec, view, reason=reason, now=now)


def _ended(
    track: ContainerTrack, spec: WorkloadSpec | None, view: ContainerView, *, reason: str, now: Moment
) -> ContainerTrack:
    """Returns the track after a run ended for `reason`: waiting for a restart, or exited permanently."""
    rules = spec.restart_policy if spec is not None else RestartPolicy()
    delays = backoff.from_spec(rules.backoff)
    started = view.started_at_ms or track.started_at_wall_ms
    finished = view.finished_at_ms or now.wall_ms
    lasted = finished - started if started else 0
    failures = 1 if lasted >= delays.reset_ms else track.failures + 1
    with_device = _ended_with_device(track, view)
    if with_device:  # a reboot does not count as a failure
        reason, failures = DEVICE_REBOOTED, failures - 1
    completed = reason == COMPLETED
    after = replace(
        track,
        busy=False,
        attempt=view.attempt,
        ended_attempt=view.attempt,
        failures=failures,
        start_failures=0,
        exit_code=view.exit_code,
        started_at_wall_ms=started,
        finished_at_wall_ms=finished,
        image_digest=view.image_digest or track.image_digest,
        tag_digest=view.tag_digest if view.image_digest else track.tag_digest,
        image_port=view.image_port if view.image_digest else track.image_port,
        wrote_files=view.wrote_files,
        has_image_volumes=view.has_image_volumes,
        last_reason=reason,
        last_exit_code=view.exit_code,
        message=_cause(track, spec, reason) or _missing_capability_hint(view.missing_capability),
        probes=probes.ContainerProbes(),
        **_NOT_STOPPING,
    )
    policy = _policy_for(track.role, spec)
    is_stopped = track.stop_cause == STOPPED_BY_USER and spec is not None  # a user starts it whatever the policy
    if is_stopped or (track.held and reason == track.stop_cause and policy is not RestartPolicyKind.NEVER):
        after = replace(after, stage=Stage.WAITING, failures=track.failures, reason=reason)
        return replace(after, retry_at_ms=now.monotonic_ms, retry_at_wall_ms=now.wall_ms)
    wanted = policy is RestartPolicyKind.ALWAYS or (policy is RestartPolicyKind.ON_FAILURE and not completed)
    if not wanted:
        return replace(after, stage=Stage.EXITED, reason=reason, terminal_failure=not completed)
    if with_device:
        return replace(
            after, stage=Stage.WAITING, reason=reason, retry_at_ms=now.monotonic_ms, retry_at_wall_ms=now.wall_ms
        )
    if 0 < rules.max_retries < failures and track.role is not Role.SIDECAR:
        message = f"exited {failures} times in a row, last with {_last_exit(after)}"
        return replace(after, stage=Stage.EXITED, reason=RETRIES_EXHAUSTED, message=message, terminal_failure=True)
    wait = backoff.delay_ms(delays, failures=failures, jitter=now.jitter)
    times = f"{failures} times in a row, last" if failures > 1 else "once,"
    return replace(
        after,
        stage=Stage.WAITING,
        reason=CRASH_LOOP if failures >= _CRASH_LOOP_ENDS else RESTARTING,
        message=f"exited {times} with {_last_exit(after)}; restarting after {wait / 1000:.1f} s",
        retry_at_ms=now.monotonic_ms + wait,
        retry_at_wall_ms=now.wall_ms + wait,
    )


def _ended_with_device(track: ContainerTrack, view: ContainerView) -> bool:
    """Returns whether a reboot ended the run: the exit was first observed after a reboot and has no other cause."""
    own = view.exit_code == 0 or view.oom_killed or (track.stop_cause and not track.held)
    return track.rebooted and not own


def _last_exit(ended: ContainerTrack) -> str:
    """Formats the reason, code and message of the last exit."""
    cause = f": {ended.message}" if ended.message else ""
    return f"{ended.last_reason} (exit code {ended.last_exit_code}){cause}"


def _cause(track: ContainerTrack, spec: WorkloadSpec | None, reason: str) -> str:
    """Returns the details of an exit that its reason does not convey."""
    if reason in FAILURE_OF.values():
        kind = probes.failed(track.probes)
        checked = track.probes.track(kind) if kind is not None else None
        return checked.detail if checked is not None else ""
    if reason == DEVICE_REBOOTED:
        return "the device was restarted"
    if reason == OOM_KILLED:
        containers = all_containers(spec) if spec is not None else ()
        return _out_of_memory(
            next((container.resources for container in containers if container.name == track.name), Resources())
        )
    return ""


def _missing_capability_hint(capability: str) -> str:
    """Returns advice to add the capability, or "" if none is named."""
    if not capability:
        return ""
    return (
        f"its output suggests that it lacks the capability {capability}; "
        f"add `cap_add: [{capability}]` in Compose, or securityContext.capabilities.add"
    )


def _out_of_memory(resources: Resources) -> str:
    """Returns the message that explains an out-of-memory kill, given the container's resources."""
    limit = resources.limits.memory_bytes
    if not limit and resources.unlimited:
        return (
            "the memory that the node's owner lends ran out, and containers without a limit are killed first; "
            "reserve what it needs with resources.requests.memory"
        )
    if not limit:
        return "it ran out of memory"
    exceeded = f"it exceeded its memory limit of {format_bytes(limit)}"
    # A stored spec has its defaults filled in, so a default can be recognized only by its value.
    if not resources.unlimited and limit == resources.requests.memory_bytes * MEMORY_LIMIT_FACTOR:
        return f"{exceeded}, the default of twice its request; set resources.limits.memory or resources.unlimited"
    return exceeded


def start_refused(
    track: ContainerTrack, *, reason: str, message: str, permanent: bool, delays: backoff.Delays, now: Moment
) -> ContainerTrack:
    """Returns the track after a failed start. Unless `permanent`, the start is retried with the same attempt number."""
    if permanent:
        return replace(track, stage=Stage.EXITED, busy=False, terminal_failure=True, reason=reason, message=message)
    failures = track.start_failures + 1
    wait = backoff.delay_ms(delays, failures=failures, jitter=now.jitter)
    return replace(
        track,
        stage=Stage.WAITING,
        busy=False,
        start_failures=failures,
        retry_at_ms=now.monotonic_ms + wait,
        retry_at_wall_ms=now.wall_ms + wait,
        reason=reason,
        message=message,
    )
