"""Finds the log schema of a workload spec, from 14 on. Older coordinators and agents would drop its newer fields.

The results for released schemas must not change: apply counts the nodes that match a system workload by them.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from cloudless.core import spec as s
from cloudless.core.containers.references import environment_secrets
from cloudless.core.rules.security import granted_sysctls
from cloudless.core.rules.volume import mount_path_problem, root_mount, volume_mount_problem
from cloudless.core.since import schema_used

SPEC_SCHEMA: Final = 20  # the newest schema that this software understands
ROOT_VOLUME_SCHEMA: Final = 19


def spec_schema_of(spec: s.WorkloadSpec) -> int:
    """Returns the schema that coordinators and the agent must support; 0 if the spec has no field of schema 14 or
    later."""
    declared = schema_used(spec)
    if declared < ROOT_VOLUME_SCHEMA and any(map(root_mount, s.all_containers(spec))):  # older software refuses it
        return ROOT_VOLUME_SCHEMA
    if declared < 18 and spec.step and _has_newer_pattern(spec.step.redact):
        return 18
    if declared < 17 and granted_sysctls(spec):  # older agents refuse them
        return 17
    if declared < 15 and _has_secrets_without_image(spec):
        return 15
    return declared or (14 if _has_newer_mount_path(spec) else 0)


def _has_newer_pattern(redact: Iterable[str]) -> bool:
    """Returns whether `redact` has a pattern that needs schema 18; older software fails on the text that it should
    mask."""
    return not set(redact) <= {"email", "card"}


def _has_secrets_without_image(spec: s.WorkloadSpec) -> bool:
    """Returns whether a process or module has mounts or secret variables. Older agents would start it without its
    secrets."""
    programs = (container for container in s.all_containers(spec) if container.process or container.module)
    return any(program.volume_mounts or any(environment_secrets(program)) for program in programs)


def _has_newer_mount_path(spec: s.WorkloadSpec) -> bool:
    """Returns whether a mount path is one that older agents refuse: with a trailing slash, or in /dev."""
    mounts = (mount for container in spec.containers for mount in container.volume_mounts)
    return any(mount_path_problem(mount.mount_path) and not volume_mount_problem(mount.mount_path) for mount in mounts)
