"""Tells whether a workload spec has fields of log schema 14, which older coordinators and agents would drop."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from operator import attrgetter
from typing import Any, Final

from cloudless.core import spec as s
from cloudless.core.volume_rules import mount_path_problem, volume_mount_problem

SPEC_SCHEMA: Final = 14  # the newest that this software understands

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
_UNSET: Final = {cls: (attrgetter(*names), attrgetter(*names)(cls())) for cls, names in FIELDS_OF_14.items()}


def needs_schema_14(spec: s.WorkloadSpec) -> bool:
    for part in _parts(spec):
        if part is not None:
            read, unset = _UNSET[type(part)]
            if read(part) != unset:
                return True
    # Older agents refuse mount paths with a trailing slash, and those in /dev.
    mounts = (mount for container in spec.containers for mount in container.volume_mounts)
    return any(mount_path_problem(each.mount_path) and not volume_mount_problem(each.mount_path) for each in mounts)


def _parts(spec: s.WorkloadSpec) -> Iterator[Any]:
    yield from (spec, spec.security_context, spec.placement, *spec.placement.affinity, *spec.placement.anti_affinity)
    yield spec.restart_policy
    for volume in spec.volumes:
        yield from (volume, volume.ephemeral, volume.config, volume.secret)
    for container in spec.containers:
        yield from (container, container.resources, container.security_context, *container.volume_mounts)
        for variable in container.env:
            if variable.value_from is not None:
                yield from (variable.value_from, variable.value_from.secret_key_ref)
