"""Finds the secrets, config maps and volumes that a workload or a backup needs, and would not have."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from cloudless.changes.change import Change, Key, Resource
from cloudless.changes.finding import Finding, Reason
from cloudless.core import references
from cloudless.core.spec import all_containers


def findings(change: Change) -> Iterator[Finding]:
    for old, new in change.replaced("Workload"):
        for key in sorted(_needs(new) - _needs(old)) if new is not None and new.spec != old.spec else ():
            if key not in change.intent.uploaded and change.after(key) is None:
                message = f"the new version of {old} cannot start, because {key[0].lower()}/{key[2]} does not exist"
                yield old.finding(Reason.DEPENDENCY_MISSING, message, "create it, or correct its name")
    for old, new in change.replaced("Secret", "ConfigMap"):
        if new is None:
            yield from _deleted(change, old)


def _deleted(change: Change, old: Resource) -> Iterator[Finding]:
    namespace, remedy = old.metadata.namespace, f"create {old} again, or remove the reference"
    for workload in change.all_after("Workload", namespace):
        if old.key in _needs(workload):
            message = f"{workload} needs {old}, and cannot start another replica without it"
            yield workload.finding(Reason.DEPENDENCY_MISSING, message, remedy)
    for kind in ("Volume", "Bucket", "SnapshotSchedule") if old.kind == "Secret" else ():
        for each in change.all_after(kind, namespace):
            destination = each.spec.snapshots and each.spec.snapshots.destination
            if destination and destination.secret == old.metadata.name:
                message = f"the off-site snapshots of {each} need {old}, which has their keys and password"
                yield each.finding(Reason.PROTECTION_REDUCED, message, remedy)


def _needs(workload: Resource) -> set[Key]:
    spec, namespace = workload.spec, workload.metadata.namespace
    secrets: list[Any] = [each for volume in spec.volumes for each in references.secret_sources(volume)]
    maps: list[Any] = [each for volume in spec.volumes for each in references.config_map_sources(volume)]
    for container in all_containers(spec):
        secrets += references.environment_secrets(container)
        maps += (each.config_map_ref for each in container.env_from)
        maps += (each.value_from.config_map_key_ref for each in container.env if each.value_from)
    return {
        *(("Secret", namespace, each.name) for each in secrets if not each.optional),
        *(("ConfigMap", namespace, each.name) for each in maps if each and not each.optional),
        *(("Volume", namespace, e.persistent.name) for e in spec.volumes if e.persistent and e.persistent.name),
    }
