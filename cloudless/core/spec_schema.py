"""Tells whether a workload spec has fields of log schema 14 to 16, which older coordinators and agents would drop."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from operator import attrgetter
from typing import Any, Final

from cloudless.core import spec as s
from cloudless.core.references import environment_secrets
from cloudless.core.volume_rules import mount_path_problem, volume_mount_problem

SPEC_SCHEMA: Final = 16  # the newest that this software understands

FIELDS_OF_14: Final[Mapping[type, tuple[str, ...]]] = {
    s.WorkloadSpec: (
        "init_containers", "ordinals", "depends_on", "replica_labels", "replica_annotations", "hostname", "subdomain",
        "domainname", "host_aliases", "dns",
    ),
    s.Container: (
        "env_from", "substitution", "health_check", "post_start", "stop_signal", "stdin", "tty", "ulimits", "devices",
        "sidecar", "pre_stop",
    ),
    s.Resources: ("unlimited",),
    s.ValueSource: ("config_map_key_ref", "field_ref", "resource_field_ref"),
    s.SecretKeyReference: ("optional",),
    s.SecurityContext: ("user", "group", "supplemental_groups", "fs_group"),
    s.VolumeMount: ("sub_path", "sub_path_expr"),
    s.Volume: ("persistent", "config_map", "projected", "host_path"),
    s.EphemeralVolume: ("memory", "mode"),
    s.ConfigVolume: ("default_mode",),
    s.SecretVolume: ("items", "default_mode", "optional"),
    s.RestartPolicy: ("keep_finished",),
    s.Placement: ("node_affinity",),
    s.Affinity: ("match_expressions",),
    s.AntiAffinity: ("match_expressions",),
}  # fmt: skip
FIELDS_OF_15: Final[Mapping[type, tuple[str, ...]]] = {
    s.WorkloadSpec: ("service_account",),
    s.Rollout: ("restart_on_secret_change",),
}
_UNSET_14, _UNSET_15 = (
    {cls: (attrgetter(*names), attrgetter(*names)(cls())) for cls, names in fields.items()}
    for fields in (FIELDS_OF_14, FIELDS_OF_15)
)


def spec_schema_of(spec: s.WorkloadSpec) -> int:
    """The schema that coordinators and the agent must support; 0 if the spec has no field of schema 14 or later."""
    if spec.bucket is not None or spec.step is not None:
        return 16
    if _sets_any(_UNSET_15, spec) or _has_secrets_without_image(spec):
        return 15
    return 14 if needs_schema_14(spec) else 0


def _has_secrets_without_image(spec: s.WorkloadSpec) -> bool:
    """Older agents would start such a process or module without its secrets."""
    programs = (each for each in s.all_containers(spec) if each.process or each.module)
    return any(each.volume_mounts or any(environment_secrets(each)) for each in programs)


def _sets_any(fields: Mapping[type, tuple[Any, Any]], spec: s.WorkloadSpec) -> bool:
    return any((found := fields.get(type(part))) is not None and found[0](part) != found[1] for part in _parts(spec))


def needs_schema_14(spec: s.WorkloadSpec) -> bool:
    if _sets_any(_UNSET_14, spec):
        return True
    # Older agents refuse mount paths with a trailing slash, and those in /dev.
    mounts = (mount for container in spec.containers for mount in container.volume_mounts)
    return any(mount_path_problem(each.mount_path) and not volume_mount_problem(each.mount_path) for each in mounts)


def _parts(spec: s.WorkloadSpec) -> Iterator[Any]:
    yield from (spec, spec.security_context, spec.placement, *spec.placement.affinity, *spec.placement.anti_affinity)
    yield from (spec.restart_policy, spec.rollout)
    for volume in spec.volumes:
        yield from (volume, volume.ephemeral, volume.config, volume.secret)
    for container in s.all_containers(spec):
        yield from (container, container.resources, container.security_context, *container.volume_mounts)
        for variable in container.env:
            if variable.value_from is not None:
                yield from (variable.value_from, variable.value_from.secret_key_ref)
