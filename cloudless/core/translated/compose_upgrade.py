"""Recognises a workload from the first Compose translation whose service has not changed since.

That translation gave the same file another spec: default limits, probes, restart Always, and anonymous volumes that are
deleted with their replica. Replacing the replicas only because the translation changed would erase those volumes.
"""

from __future__ import annotations

from itertools import product
from typing import Final

from cloudless.core.replacing import replace
from cloudless.core.rules import defaults
from cloudless.core.spec import (
    Container,
    DnsConfig,
    EphemeralVolume,
    ExecProbe,
    ImagePullPolicy,
    Resources,
    RestartPolicyKind,
    Rollout,
    RolloutStrategy,
    SecurityContext,
    Substitution,
    Volume,
    WorkloadSpec,
)

# The default requests of a Compose service. Docker reserves nothing; these requests only keep the scheduler from
# putting unlimited replicas on one node.
CPU_REQUEST_MILLIS: Final = 10
MEMORY_REQUEST_BYTES: Final = 32 * 2**20
DOCKER_RESOLVER: Final = "127.0.0.11"

_CHECK_MS: Final = 30_000
_UNSTATED_ROLLOUTS: Final = tuple(
    defaults.spec_of(WorkloadSpec(rollout=rollout)).rollout
    for rollout in (Rollout(strategy=RolloutStrategy.RECREATE), Rollout(max_unavailable=1))
)


def is_first_translation(spec: WorkloadSpec) -> bool:
    """Returns whether the spec, which must be that of a Compose service, comes from the first translation."""
    return len(spec.containers) == 1 and spec.containers[0].substitution is None


def as_first_translated(filled: WorkloadSpec, stored: WorkloadSpec) -> WorkloadSpec | None:
    """Returns `stored`, with the settings of `filled` that change in place, if both describe the same service; else
    None."""
    if not is_first_translation(stored) or [container.substitution for container in filled.containers] != [
        Substitution.NONE
    ]:
        return None
    rollout = stored.rollout if filled.rollout in _UNSTATED_ROLLOUTS else filled.rollout
    kept = replace(stored, replicas=filled.replicas, rollout=rollout, disruption=filled.disruption)
    volumes = _volumes(filled, stored)
    if volumes is None:
        return None
    policy = replace(filled.restart_policy, keep_finished=False)
    if policy.policy is RestartPolicyKind.NEVER and stored.restart_policy.policy is RestartPolicyKind.ALWAYS:
        policy = replace(policy, policy=RestartPolicyKind.ALWAYS)
    earlier = replace(
        filled,
        containers=(_container(filled.containers[0], stored.containers[0]),),
        volumes=volumes,
        restart_policy=policy,
        rollout=rollout,
        security_context=stored.security_context
        if _without_false(stored.security_context) == _without_false(filled.security_context)
        else filled.security_context,
        ordinals=None,
        depends_on=(),
        dns=None if filled.dns == DnsConfig((DOCKER_RESOLVER,)) else filled.dns,
        host_aliases=tuple(alias for alias in filled.host_aliases if alias.ip != "self"),
    )
    return kept if earlier == kept else None


def _without_false(context: SecurityContext | None) -> SecurityContext:
    """Returns the context with `readOnlyRootFilesystem` and `privileged` unset where they are false."""
    context = context or SecurityContext()
    read_only, privileged = context.read_only_root_filesystem or None, context.privileged or None
    return replace(context, read_only_root_filesystem=read_only, privileged=privileged)


def _volumes(filled: WorkloadSpec, stored: WorkloadSpec) -> tuple[Volume, ...] | None:
    """Returns the volumes as the first translation wrote them; None if it cannot have produced them."""
    if len(filled.volumes) != len(stored.volumes):
        return None
    found = []
    for number, (volume, before) in enumerate(zip(filled.volumes, stored.volumes, strict=True)):
        if volume.ephemeral is not None:
            limit, from_image = volume.ephemeral.size_limit_bytes, volume.ephemeral.from_image
        elif volume.persistent is not None and volume.persistent.per_replica is not None:
            limit, from_image = 0, not volume.persistent.start_empty
        else:
            return None
        # the first translation always left it empty
        from_image = from_image and before.ephemeral is not None and before.ephemeral.from_image
        found.append(Volume(f"volume-{number}", EphemeralVolume(limit, from_image)))
    return tuple(found)


def _container(container: Container, stored: Container) -> Container:
    """Returns the container as the first translation wrote it, following `stored` where that is ambiguous."""
    check, probe = container.health_check, None
    if check is not None and check.command:
        probe = replace(
            defaults.PROBE,
            exec=ExecProbe(check.command),
            initial_delay_ms=check.start_period_ms,
            period_ms=check.interval_ms or _CHECK_MS,
            timeout_ms=check.timeout_ms or _CHECK_MS,
            failure_threshold=check.retries or defaults.PROBE.failure_threshold,
        )
    is_unstated = container.image_pull_policy is ImagePullPolicy.IF_NOT_PRESENT and stored.image_pull_policy is None
    mounts = container.volume_mounts
    return replace(
        container,
        init=container.init and stored.init,  # the first translation accepted and ignored it
        substitution=None,
        health_check=None,
        liveness_probe=probe,
        readiness_probe=probe,
        resources=stored.resources if stored.resources in _resources(container.resources) else container.resources,
        image_pull_policy=None if is_unstated else container.image_pull_policy,
        stop_signal="" if container.stop_signal == "SIGTERM" else container.stop_signal,
        volume_mounts=tuple(replace(mount, name=f"volume-{number}") for number, mount in enumerate(mounts)),
    )


def _resources(resources: Resources) -> list[Resources]:
    """Returns the resources that the first translation may have produced. A request equal to the default may have been
    explicit."""
    requests, limits = resources.requests, resources.limits
    cpu, memory = [requests.cpu_millis], [requests.memory_bytes]
    if cpu[0] == min(CPU_REQUEST_MILLIS, limits.cpu_millis or CPU_REQUEST_MILLIS):
        cpu.append(0)
    if memory[0] == min(MEMORY_REQUEST_BYTES, limits.memory_bytes or MEMORY_REQUEST_BYTES):
        memory.append(0)
    containers = tuple(
        Container(resources=Resources(replace(requests, cpu_millis=millis, memory_bytes=size), limits))
        for millis, size in product(cpu, memory)
    )
    return [container.resources for container in defaults.spec_of(WorkloadSpec(containers=containers)).containers]
