"""Stores the off-site target, and the state of each app's copy. The proposer encrypts the credentials."""

from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.access.secrets import sealed_keys
from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.storage.buckets.state import TABLE as BUCKETS
from cloudless.coordinator.volumes.core.protection import (
    COVER_SCHEMA,
    PROTECTION,
    SCHEMA,
    OffsiteTarget,
    SavedApp,
    SavedCopy,
    protection_of,
)
from cloudless.coordinator.volumes.core.suspension import SuspendOffsiteTarget, suspend
from cloudless.core.access.master_key import SealedKey
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.volume.policy import location_of
from cloudless.resources.volumesnapshot.model import VolumeRepository

KEY_PREFIX: Final = "offsite/"  # of sealed credentials. No secret can have such a name, so no manifest can use them


@quick_frozen
class SetOffsiteTarget(Command):
    target: OffsiteTarget | None = None
    credentials: tuple[SealedKey, ...] = ()
    earlier_passwords: tuple[str, ...] = ()


@quick_frozen
class RecordSavedApps(Command):
    since_ms: int = 0
    saved: tuple[SavedApp, ...] = ()
    forgotten: tuple[SavedApp, ...] = ()


@quick_frozen
class RecordSavedCopies(Command):
    since_ms: int = 0
    kind: str = ""
    copies: tuple[SavedCopy, ...] = ()


def stored_credentials(state: State) -> Iterator[SealedKey]:
    """Yields the sealed credentials of the target, and of earlier targets that still have snapshots."""
    return (key for _, key in sorted(state.table(SealedKey).items()) if key.name.startswith(KEY_PREFIX))


def set_target(t: Transition, command: SetOffsiteTarget) -> ApplyResult:
    """Sets or removes the off-site target with its credentials, and resets the records of its copies."""
    before, target = protection_of(t.state), command.target
    if target is None and before.offsite is None and before.suspended is None:
        return t.accepted("unchanged")
    for key in command.credentials:
        sealed_keys.add(t, key, name=key.name, namespace="")
    earlier = before.offsite if before.offsite and target and before.offsite.destination == target.destination else None
    # It always differs from that of the last target, because it tells for which one a copy was made.
    since_ms = max(t.now_ms, before.offsite.since_ms + 1 if before.offsite else 0)
    target = target and replace(target, since_ms=earlier.since_ms if earlier else since_ms)
    used = {
        repository.destination.secret
        for repository in t.state.table(VolumeRepository).values()
        if repository.destination
    }
    for key in list(stored_credentials(t.state)):
        if key.name not in used and not (target and key.name == target.destination.secret):
            sealed_keys.remove(t, key.name)
    passwords = tuple(name for name in command.earlier_passwords if name in used)
    # Whoever sets it again may have emptied the bucket, or mended what failed, so each copy is read back.
    saved = tuple(replace(app, digest="", failure="") for app in before.saved_apps) if earlier else ()
    after = replace(before, offsite=target, earlier_passwords=passwords, saved_apps=saved)
    t.put(PROTECTION, replace(after, saved_copies=(), suspended=None, restored_from_ms=0))
    if target and target.covers_all and not earlier:  # the buckets' snapshots so far may need another password
        for name, bucket in sorted(t.state.table(Bucket).items()):
            if bucket.spec.snapshots is None and bucket.snapshots is not None:
                t.rewrite(BUCKETS, t.state.table(Bucket).set(name, replace(bucket, snapshots=None)))
    text = f"the off-site target is {location_of(target.destination) if target else 'removed'}"
    t.emit("cluster.offsite_target", "cluster", text)
    return t.accepted("updated")


def record_saved_apps(t: Transition, command: RecordSavedApps) -> ApplyResult:
    """Merges saved apps into the record and drops forgotten ones, unless the target has changed."""
    before = protection_of(t.state)
    if before.offsite is None or before.offsite.since_ms != command.since_ms:
        return t.accepted("unchanged")
    apps = {app.key: app for app in (*before.saved_apps, *command.saved)}
    for app in command.forgotten:
        apps.pop(app.key, None)
    t.put(PROTECTION, replace(before, saved_apps=tuple(apps[key] for key in sorted(apps))))
    return t.accepted("updated")


def record_saved_copies(t: Transition, command: RecordSavedCopies) -> ApplyResult:
    """Replaces the recorded copies of one kind, unless the target has changed meanwhile."""
    before = protection_of(t.state)
    if before.offsite is None or before.offsite.since_ms != command.since_ms:
        return t.accepted("unchanged")
    others = (copy for copy in before.saved_copies if copy.kind != command.kind)
    t.put(PROTECTION, replace(before, saved_copies=(*others, *command.copies)))
    return t.accepted("updated")


COMMANDS: Final = (
    CommandType(SuspendOffsiteTarget, suspend, since=COVER_SCHEMA),
    CommandType(RecordSavedCopies, record_saved_copies, since=COVER_SCHEMA),
    CommandType(SetOffsiteTarget, set_target, since=SCHEMA),
    CommandType(RecordSavedApps, record_saved_apps, since=SCHEMA),
)
