"""Fills in the defaults of a workload spec.

The coordinator calls `apply` on every write, so the stored spec is complete and `get -o yaml` shows the effective
values. It is idempotent. Zero means "unset" in every field that has a default here. Zero is a valid value of `replicas`
and `priority`, so the manifest reader defaults those two: it decodes a manifest onto `STARTING_SPEC`.
"""

from __future__ import annotations

import dataclasses
from functools import cache
from typing import Any, Final, TypeVar

from cloudless.core.nodes.host_access import is_counted
from cloudless.core.nodes.leases import LEASE_MS
from cloudless.core.quick import replace
from cloudless.core.rules.host_access import normalized
from cloudless.core.rules.job import RUN_RETRIES, UNBOUNDED_RETRIES
from cloudless.core.spec import (
    AUTO,
    NO_RETRIES,
    Affinity,
    AntiAffinity,
    Backoff,
    Completion,
    ConcurrencyPolicy,
    Container,
    ContainerPort,
    Device,
    Disruption,
    Hook,
    HttpProbe,
    Metadata,
    MissedRuns,
    Placement,
    Probe,
    Protocol,
    ReconnectRule,
    ResourceAmounts,
    Resources,
    RestartPolicy,
    RestartPolicyKind,
    Rollout,
    RolloutStrategy,
    Schedule,
    SpreadConstraint,
    Termination,
    Toleration,
    Volume,
    WorkloadSpec,
    WorkloadType,
)
from cloudless.core.violations import DURATION_MS_MAX

NAMESPACE: Final = "default"
CPU_REQUEST_MILLIS: Final = 50
MEMORY_REQUEST_BYTES: Final = 64 * 2**20
MEMORY_LIMIT_FACTOR: Final = 2  # a container may grow to twice its request unless its limit says otherwise
PIDS_LIMIT: Final = 256
AMOUNT_MAX: Final = 2**63 - 1

PROBE: Final = Probe(period_ms=10_000, timeout_ms=1000, success_threshold=1, failure_threshold=3)
HTTP_PROBE: Final = HttpProbe(path="/", scheme="HTTP")
BACKOFF: Final = Backoff(initial_ms=1000, max_ms=5 * 60_000, reset_ms=10 * 60_000)
ROLLOUT: Final = Rollout(strategy=RolloutStrategy.ROLLING_UPDATE, max_surge=1, progress_deadline_ms=10 * 60_000)
_ROLLOUT_WITHOUT_SURGE: Final = replace(ROLLOUT, max_surge=0)
DISRUPTION: Final = Disruption(
    offline_grace_ms=30_000, on_reconnect=ReconnectRule.KEEP_OLDEST, lease_duration_ms=LEASE_MS
)
_SERVICE_DISRUPTION: Final = replace(DISRUPTION, offline_grace_ms=AUTO)
TERMINATION: Final = Termination(grace_period_ms=10_000)
COMPLETION: Final = Completion(parallelism=1, completions=1)
SCHEDULE: Final = Schedule(time_zone="UTC", concurrency=ConcurrencyPolicy.FORBID, missed=MissedRuns.RUN_ONCE, history=3)

T = TypeVar("T")

STARTING_SPEC: Final = WorkloadSpec(replicas=1, priority=50)


def apply(metadata: Metadata, spec: WorkloadSpec) -> tuple[Metadata, WorkloadSpec]:
    """Returns the same workload with each unset field filled in. Also accepts invalid specs."""
    return metadata_of(metadata), spec_of(spec)


def metadata_of(metadata: Metadata) -> Metadata:
    """Returns the metadata, with the default namespace if it has none."""
    return metadata if metadata.namespace else replace(metadata, namespace=NAMESPACE)


def spec_of(spec: WorkloadSpec) -> WorkloadSpec:
    """Returns the spec with each unset field filled in."""
    is_service = spec.type in (None, WorkloadType.SERVICE)
    filled = replace(
        spec,
        type=spec.type or WorkloadType.SERVICE,
        containers=tuple(map(_container, spec.containers)),
        init_containers=tuple(map(_container, spec.init_containers)),
        placement=_placement(spec.placement),
        restart_policy=_restart_policy(spec.restart_policy),
        rollout=_rollout(spec.rollout),
        disruption=_fill_unset(spec.disruption, _SERVICE_DISRUPTION if is_service else DISRUPTION),
        termination=_fill_termination(spec.termination),
    )
    if any(volume.host_path for volume in filled.volumes):
        filled = replace(filled, volumes=tuple(map(_host_path, filled.volumes)))
    if spec.security_context is not None and spec.security_context.host_network:
        filled = replace(
            filled,
            containers=tuple(map(_reserve_host_ports, filled.containers)),
            init_containers=tuple(
                _reserve_host_ports(init) if init.sidecar else init for init in filled.init_containers
            ),
        )
    return _of_runs(spec, filled) if spec.type in (WorkloadType.JOB, WorkloadType.CRON) else filled


def _of_runs(spec: WorkloadSpec, filled: WorkloadSpec) -> WorkloadSpec:
    """Fills in a job's or cron's defaults: it restarts on failure, a bounded number of times, and has no rollout."""
    policy = filled.restart_policy
    per_index = spec.completion is not None and spec.completion.max_retries_per_index is not None
    is_replaced = per_index or policy.max_retries == NO_RETRIES
    return replace(
        filled,
        rollout=spec.rollout,
        restart_policy=replace(
            policy,
            policy=spec.restart_policy.policy
            or (RestartPolicyKind.NEVER if is_replaced else RestartPolicyKind.ON_FAILURE),
            max_retries=policy.max_retries or (UNBOUNDED_RETRIES if per_index else RUN_RETRIES),
        ),
        schedule=_fill_unset(spec.schedule, SCHEDULE) if spec.schedule else None,
        completion=_fill_unset(spec.completion or Completion(), COMPLETION),
    )


def _reserve_host_ports(container: Container) -> Container:
    """Gives each port a host port: on the host's network, a container's ports are reserved as host ports."""
    ports = tuple(replace(port, host_port=port.host_port or port.container_port) for port in container.ports)
    return container if ports == container.ports else replace(container, ports=ports)


def _fill_unset(value: T, default: T) -> T:
    """Returns `value` with each of its fields that is zero, empty or None taken from `default`."""
    if value == default:
        return value
    cls: Any = type(value)
    changes = {}
    for name in _names(cls):
        if not getattr(value, name) and (stated := getattr(default, name)):
            changes[name] = stated
    return replace(value, **changes) if changes else value


@cache
def _names(cls: Any) -> tuple[str, ...]:
    """Returns the names of a dataclass's fields."""
    return tuple(field.name for field in dataclasses.fields(cls))


def _container(container: Container) -> Container:
    """Returns the container with the defaults of its ports, resources, probes, hooks and devices filled in."""
    return replace(
        container,
        ports=tuple(map(_fill_protocol, container.ports)),
        resources=_resources(container.resources),
        startup_probe=_probe(container.startup_probe),
        liveness_probe=_probe(container.liveness_probe),
        readiness_probe=_probe(container.readiness_probe),
        post_start=tuple(map(_fill_hook, container.post_start)),
        pre_stop=tuple(map(_fill_hook, container.pre_stop)),
        devices=tuple(map(_fill_device, container.devices)),
    )


def _fill_hook(hook: Hook) -> Hook:
    return replace(hook, http=_fill_unset(hook.http, HTTP_PROBE)) if hook.http else hook


def _fill_device(device: Device) -> Device:
    """Returns the device with a count of at least 1 if it is counted, or else with normalized paths."""
    if is_counted(device):
        return replace(device, count=device.count or 1)
    return replace(device, host_path=normalized(device.host_path), container_path=normalized(device.container_path))


def _host_path(volume: Volume) -> Volume:
    """Returns the volume with its host path normalized, because policies and owners' terms compare paths as text."""
    source = volume.host_path
    return replace(volume, host_path=replace(source, path=normalized(source.path))) if source else volume


def _fill_protocol(port: ContainerPort) -> ContainerPort:
    return port if port.protocol else replace(port, protocol=Protocol.TCP)


def _resources(resources: Resources) -> Resources:
    """Fills in requests and limits. A request defaults to its limit; memory and pids are limited unless `unlimited`."""
    requests, limits = resources.requests, resources.limits
    requests = _fill_unset(
        requests,
        ResourceAmounts(
            cpu_millis=limits.cpu_millis or CPU_REQUEST_MILLIS,
            memory_bytes=limits.memory_bytes or MEMORY_REQUEST_BYTES,
        ),
    )
    if resources.unlimited:
        return Resources(requests, limits, unlimited=True)
    limits = _fill_unset(
        limits,
        ResourceAmounts(
            memory_bytes=min(requests.memory_bytes * MEMORY_LIMIT_FACTOR, AMOUNT_MAX),
            pids=max(PIDS_LIMIT, requests.pids),
        ),
    )
    return Resources(requests, limits)


def _probe(probe: Probe | None) -> Probe | None:
    """Returns the probe with its defaults filled in."""
    if probe is None:
        return None
    filled = _fill_unset(probe, PROBE)
    return replace(filled, http=_fill_unset(filled.http, HTTP_PROBE)) if filled.http else filled


def _placement(placement: Placement) -> Placement:
    """Returns the placement with the defaults of its terms filled in."""
    if not (placement.tolerations or placement.affinity or placement.anti_affinity or placement.spread):
        return placement
    return replace(
        placement,
        tolerations=tuple(
            _fill_unset(toleration, Toleration(operator="Equal")) for toleration in placement.tolerations
        ),
        affinity=tuple(_fill_unset(term, Affinity(topology_key="node")) for term in placement.affinity),
        anti_affinity=tuple(_fill_unset(term, AntiAffinity(topology_key="node")) for term in placement.anti_affinity),
        spread=tuple(_fill_unset(term, SpreadConstraint(max_skew=1)) for term in placement.spread),
    )


def _restart_policy(policy: RestartPolicy) -> RestartPolicy:
    """Fills in the restart policy. Setting one bound of the backoff adjusts the other's default, so that the initial
    delay is at most the maximum."""
    stated = policy.backoff
    ends = replace(
        BACKOFF,
        initial_ms=min(BACKOFF.initial_ms, stated.max_ms or BACKOFF.initial_ms),
        max_ms=max(BACKOFF.max_ms, stated.initial_ms),
    )
    return replace(policy, policy=policy.policy or RestartPolicyKind.ALWAYS, backoff=_fill_unset(stated, ends))


def _fill_termination(termination: Termination) -> Termination:
    """Returns the termination settings with defaults filled in, also in an HTTP pre-stop hook."""
    filled = _fill_unset(termination, TERMINATION)
    hook = filled.pre_stop
    if hook is None or hook.http is None:
        return filled
    return replace(filled, pre_stop=replace(hook, http=_fill_unset(hook.http, HTTP_PROBE)))


def _rollout(rollout: Rollout) -> Rollout:
    """Fills in the rollout, with a surge of one unless `maxUnavailable` is set or the strategy recreates. The default
    deadline includes the time that a replica must stay ready."""
    no_surge = rollout.max_unavailable or rollout.strategy is RolloutStrategy.RECREATE
    ready_ms = min(max(0, rollout.min_ready_ms), DURATION_MS_MAX - ROLLOUT.progress_deadline_ms)
    unstated = _ROLLOUT_WITHOUT_SURGE if no_surge else ROLLOUT
    return _fill_unset(rollout, replace(unstated, progress_deadline_ms=ROLLOUT.progress_deadline_ms + ready_ms))
