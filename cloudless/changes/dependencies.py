"""Finds the secrets, config maps, volumes and images that a workload, a route or a backup needs, and would not have."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from functools import partial
from typing import Any, Final, NamedTuple

from cloudless.changes.change import Change, Key, Resource, Stored
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.changes.properties import Breach, broken
from cloudless.core.containers import references
from cloudless.core.rules.file import path_parts
from cloudless.core.rules.image import references_of
from cloudless.core.spec import (
    ConfigMapKeyReference,
    ConfigMapVolume,
    SecretKeyReference,
    SecretVolume,
    WorkloadSpec,
    all_containers,
)

_MISSING: Final = "Missing"
_REMEDIES: Final = {
    _MISSING: "create it, or correct its name",
    "KeyMissing": "add the key, or correct its name",
    "WrongAudience": "add the workload to its audiences",
    "Expired": "write it again with a later expiry",
}


class MissingDependency(NamedTuple):
    """Describes why a new replica would wait."""

    key: Key
    cause: str  # after the kind, this is the reason of the waiting replica, as in SecretKeyMissing
    text: str  # follows the resource's name

    def __str__(self) -> str:
        return f"{self.key[0].lower()}/{self.key[2]} {self.text}"


def lacks(get: Callable[[Key], Resource | None], workload: Resource, *, now_ms: int) -> Iterator[MissingDependency]:
    """Yields each secret, config map or volume that a new replica of the workload would miss. Running replicas keep
    their copies, so a lack shows only at the next start."""
    spec, (_, namespace, name) = workload.spec, workload.key
    uses: list[tuple[str, Any]] = [
        *(("Secret", use) for use in references.secret_uses(spec)),
        *(("ConfigMap", use) for use in references.config_map_uses(spec)),
    ]
    for kind, use in uses:
        if (found := get(key := (kind, namespace, use.name))) is None:
            yield from () if use.optional else [MissingDependency(key, _MISSING, "does not exist")]
        elif kind == "Secret" and found.spec and name not in found.spec:
            yield MissingDependency(key, "WrongAudience", "has other audiences")
        elif 0 < found.expires_at_ms <= now_ms:
            yield MissingDependency(key, "Expired", "has expired")
        elif not use.optional and (absent := (_keys_used(use) | _keys_mounted(spec, use)) - _keys_of(found)):
            yield MissingDependency(key, "KeyMissing", f"has no key {min(absent)}")
    for volume in (source.persistent.name for source in spec.volumes if source.persistent and source.persistent.name):
        if get(key := ("Volume", namespace, volume)) is None:
            yield MissingDependency(key, _MISSING, "does not exist")


def _keys_used(use: object) -> set[str]:
    """Returns the keys of a secret or config map that a volume or a key reference names explicitly."""
    if isinstance(use, SecretVolume | ConfigMapVolume):
        return {item.key for item in use.items}
    return {use.key} if isinstance(use, SecretKeyReference | ConfigMapKeyReference) else set()


def _keys_mounted(spec: WorkloadSpec, use: object) -> set[str]:
    """Returns the keys that containers mount by a subPath, if `use` is a volume of all keys of one source."""
    if not isinstance(use, SecretVolume | ConfigMapVolume) or use.items:
        return set()
    volumes = {volume.name for volume in spec.volumes if use is volume.secret or use is volume.config_map}
    mounts = (mount for container in all_containers(spec) for mount in container.volume_mounts if mount.name in volumes)
    return {key for mount in mounts for key in path_parts(mount.sub_path)[:1]}


def _keys_of(resource: Resource) -> set[str]:
    return {*resource.entries} if resource.kind == "Secret" else {*resource.spec.data, *resource.spec.binary_data}


def findings(change: Change) -> Iterator[Finding]:
    """Yields findings about workloads, restarts and backups that would lack a dependency."""
    # A commit needs no approval for these, because it is tried again until it can start.
    around = [*(new.key for new in change.puts("Workload")), *_reduced(change)]
    for finding in broken(change, partial(_can_start, change), around):
        key = finding.kind, finding.namespace, finding.name
        if key not in change.written and change.intent.is_asleep(key):
            message = finding.message.replace("cannot start a new replica", "is asleep, and could not wake", 1)
            remedy = f"first run `cloudlessctl -n {key[1]} wake {key[2]}`; it then stays awake while that is missing"
            finding = replace(finding, level=Level.REFUSAL.value, message=message, remedy=remedy)
        yield replace(finding, breaks_property=False)
    for old, new in change.replaced("Secret"):
        yield from _of_backups(change, old) if new is None else ()
    for workload in filter(None, map(change.after, change.intent.restarted)):
        for lack in lacks(change.after, workload, now_ms=change.now_ms):
            message = f"{workload} could not start again, because {lack}"
            yield workload.finding(Reason.DEPENDENCY_MISSING, message, _REMEDIES[lack.cause], Level.REFUSAL)
    if change.intent.from_files and change.intent.app is None:
        yield from _ahead_of_images(change)


def _ahead_of_images(change: Change) -> Iterator[Finding]:
    """Yields a note for each service or ingress that drops a target before a workload's new image is pulled. Only an
    app's resources are written together, so only they can wait for a pull."""
    waiting = {
        old.metadata.namespace: old
        for old, new in change.replaced("Workload")
        if new is not None and not references_of(new.spec) <= references_of(old.spec)
    }
    for old, new in change.replaced("Service", "Ingress") if waiting else ():
        if new is not None and old.metadata.namespace in waiting and _targets(old) - _targets(new):
            workload = waiting[old.metadata.namespace]
            message = f"{old} changes before {workload} has its new image, and stays changed if the pull fails"
            yield old.finding(Reason.AHEAD_OF_IMAGE, message, "`app apply` and `compose up` wait for it", Level.NOTE)


def _targets(resource: Resource) -> set[tuple[object, ...]]:
    """Returns the (service, port) pairs of an ingress, or the (workload, port) pairs of a service."""
    if resource.kind == "Ingress":
        return {(rule.service, rule.port) for rule in resource.spec.rules}
    return {(resource.spec.workload, port.target_port) for port in resource.spec.ports}


def _reduced(change: Change) -> Iterator[Key]:
    """Yields the secrets and config maps that may offer less than before. A client must list their users."""
    for old, new in change.replaced("Secret", "ConfigMap"):
        if new is None or not _keys_of(old) <= _keys_of(new) or (old.kind == "Secret" and new.spec != old.spec):
            yield old.key


def _can_start(change: Change, state: Stored, around: Collection[Key]) -> Iterator[Breach]:
    """Yields a breach for each dependency that an existing workload lacks. A new one may precede what it needs."""
    keys = {key for key in around if key[0] == "Workload"}
    for kind, namespace, name in (key for key in around if key[0] in ("Secret", "ConfigMap")):
        keys.update(user.key for user in state.linked("Workload", namespace, (kind, name)))
    for workload in filter(None, (state.get(key) for key in sorted(keys) if change.before.get(key))):
        for lack in lacks(state.get, workload, now_ms=change.now_ms):
            if lack.key in change.written or lack.key not in change.intent.uploaded:
                message = f"{workload} cannot start a new replica, because {lack}"
                finding = workload.finding(Reason.DEPENDENCY_MISSING, message, _REMEDIES[lack.cause])
                yield Breach((workload.key, lack), finding)


def _of_backups(change: Change, secret: Resource) -> Iterator[Finding]:
    """Yields a finding for each resource whose off-site snapshots need the deleted secret."""
    for kind in ("Volume", "Bucket", "SnapshotSchedule"):
        for source in change.result.linked(kind, secret.metadata.namespace, ("Secret", secret.metadata.name)):
            message = f"the off-site snapshots of {source} need {secret}, which has their keys and password"
            if change.intent.accepts_loss or change.intent.removes_app or change.intent.is_rollback:
                yield source.finding(
                    Reason.PROTECTION_REDUCED, message, f"create {secret} again, or remove the reference"
                )
            else:
                yield source.finding(
                    Reason.PROTECTION_REDUCED, message, f"first remove it from {source}", Level.REFUSAL
                )
