"""Finds the data that a workload would lose or share. No change deletes a volume, but an application that starts on an
empty one looks as if it had lost its data, and then writes new data that cannot be merged with the old."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final, NamedTuple

from cloudless.changes.change import Change, Key, Resource, Stored
from cloudless.changes.finding import Finding, Level, Reason
from cloudless.changes.links import PER_REPLICA
from cloudless.changes.writers import program_of
from cloudless.core.replacing import replace
from cloudless.core.spec import all_containers
from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE, PERSISTENT_VOLUME

if TYPE_CHECKING:
    from cloudless.resources.volume.model import VolumeSpec

# By the prefix of a mount's name: the mounts that the same line of a Compose file can turn into.
_SAME_SOURCE: Final = {
    BIND_DIRECTORY: (BIND_DIRECTORY, "directory-", "host-"),
    BIND_FILE: (BIND_FILE, "file-", "host-"),
}


class _Data(NamedTuple):
    volume: str  # empty: a path on the node
    path: str  # in the volume, or on the node

    def __str__(self) -> str:
        if not self.volume:
            return f"{self.path} of its node"
        return f"volume/{self.volume}" + (f":/{self.path}" if self.path else "")


class _Mount(NamedTuple):
    name: str
    data: _Data | None  # None: it holds nothing that outlasts a replica
    is_written: bool = False


def with_location(stored: VolumeSpec, wanted: VolumeSpec, *, is_claim: bool = False) -> VolumeSpec:
    """Returns the spec to write for an existing volume, which keeps its stored directory, share or disk if the manifest
    names none. `is_claim`: the location is that of a PersistentVolume. Release 0.2 ignored those, so its data may be in
    the volume."""
    if not (stored.directory or stored.share or stored.disk):
        if is_claim:
            return replace(wanted, directory=None, share=None, node=stored.node, size_bytes=stored.size_bytes)
        return wanted
    if not (wanted.directory or wanted.share or wanted.disk):
        place = {"directory": stored.directory, "share": stored.share, "disk": stored.disk, "node": stored.node}
        return replace(wanted, size_bytes=wanted.size_bytes if stored.disk else 0, **place)
    return wanted if wanted.node or wanted.share else replace(wanted, node=stored.node)


def findings(change: Change) -> Iterator[Finding]:
    """Yields findings about volumes and buckets that the change would detach, leave or share."""
    named, is_deployment = set[str](), change.intent.app is not None and not change.intent.removes_app
    for old, new in change.replaced("Workload"):
        if new is not None or is_deployment:  # otherwise its deletion is what the user asked for
            for data, finding in _detached(change, old, new):
                named.add(data.volume)
                yield finding
    for left in filter(None, map(change.before.get, sorted(change.intent.left_behind))):
        name = left.metadata.name
        if left.kind == "Workload":
            yield from _check_renamed_service(change, left)
        elif left.kind == "Bucket" or (
            left.kind == "Volume" and name not in named and not _users(change.result, left.key)
        ):
            yield left.finding(
                Reason.DATA_DETACHED, f"{left} is no longer used, and is kept with its data", level=Level.NOTE
            )
    yield from _shared(change)
    for claim in change.puts("Volume"):
        bound = claim.metadata.annotations.get(PERSISTENT_VOLUME)
        if bound and not (claim.spec.directory or claim.spec.share):
            message = f"{claim} has its own data already, so it does not use the PersistentVolume {bound}"
            yield claim.finding(Reason.DATA_DETACHED, message, "copy the data there, delete the volume and apply again")


def _mounts(workload: Resource | None) -> dict[tuple[str, str], _Mount]:
    """Returns a workload's mounts by container and path. The first replica's volume stands for `perReplica`."""
    if workload is None or not workload.spec.volumes:
        return {}
    volumes, found = {volume.name: volume for volume in workload.spec.volumes}, {}
    for container in all_containers(workload.spec):
        for mount in container.volume_mounts:
            volume, below, data = volumes[mount.name], mount.sub_path or mount.sub_path_expr, None
            if volume.persistent is not None:
                data = _Data(volume.persistent.name or f"{volume.name}-{workload.metadata.name}-0", below)
            elif volume.host_path is not None:
                data = _Data("", f"{volume.host_path.path}/{below}" if below else volume.host_path.path)
            is_data = data is not None and bool(data.volume or not mount.read_only)
            found[container.name, mount.mount_path] = _Mount(mount.name, data if is_data else None, not mount.read_only)
    return found


def _volumes(workload: Resource) -> set[str]:
    """Returns the names of the volumes that a workload mounts."""
    return {mount.data.volume for mount in _mounts(workload).values() if mount.data} - {""}


def _users(state: Stored, volume: Key) -> list[Resource]:
    """Returns the workloads that mount the volume."""
    _, namespace, name = volume
    links = ("Volume", name), (PER_REPLICA, name.removesuffix("-0"))
    return [user for link in links for user in state.linked("Workload", namespace, link) if name in _volumes(user)]


def _detached(change: Change, old: Resource, new: Resource | None) -> Iterator[tuple[_Data, Finding]]:
    """Yields the data that a workload no longer mounts, with a finding for each. A volume may move to another path or
    service, as long as no other data takes its place."""
    now = _mounts(new)
    for place, (name, data, is_written) in _mounts(old).items():
        after = now.get(place, _Mount("", None))
        if data is None or after.data == data:
            continue
        if (shifted := _shifted(old, place, data, now)) is not None:
            yield data, _refused(change, shifted) if is_written else shifted
            continue
        # The user never named the Volume of a local path, and would not notice that an edit elsewhere changes it.
        is_unnoticed = any(name.startswith(k) and after.name.startswith(v) for k, v in _SAME_SOURCE.items())
        if after.data is None and not is_unnoticed and (not data.volume or _has_moved(change, old, data)):
            continue
        is_renamed = new is None and _has_successor(change, old)
        if is_renamed:
            message = f"the successor of {old} does not get {data}, which has the data of {place[1]} and is kept"
        elif new is None:
            message = f"{data} has the data of {place[1]} of the orphan {old}, and is kept"
        else:
            message = f"{old} no longer mounts {data}, which has the data of {place[1]} and is kept"
            message += f": {place[1]} gets {after.data} instead" if after.data else ""
        finding = old.finding(Reason.DATA_DETACHED, message, _remedy(old, data), Level.NOTE)
        # Whoever removes a mount or a service knows that its data is no longer used.
        is_replaced = after.data is not None or is_renamed
        yield data, _refused(change, finding) if is_unnoticed or (is_written and is_replaced) else finding


def _refused(change: Change, finding: Finding) -> Finding:
    """Refuses to run a program on other data than before, unless the user has chosen that."""
    intent = change.intent
    if intent.accepts_loss or intent.is_rollback or intent.is_edit:
        return dataclasses.replace(finding, level=Level.WARNING.value)
    remedy = f"{finding.remedy}; to continue without it, add --erase-data"
    return dataclasses.replace(finding, level=Level.REFUSAL.value, remedy=remedy)


def _has_successor(change: Change, removed: Resource) -> bool:
    """Returns whether the change creates a workload that runs the same programs, as when a service is renamed."""
    programs = set(map(program_of, removed.spec.containers))
    created = (new for new in change.puts("Workload") if change.before.get(new.key) is None)
    return any(programs == set(map(program_of, new.spec.containers)) for new in created)


def _shifted(old: Resource, place: tuple[str, str], data: _Data, now: dict[tuple[str, str], _Mount]) -> Finding | None:
    """Returns a finding if the volume is mounted at or around the same path as before, but shows other files."""
    if not data.volume:
        return None
    if place in now:
        if (other := now[place].data) is None or other.volume != data.volume:
            return None
        what = f"{other} at {place[1]} instead of {data}"
    else:
        paths = (path for (name, path), mount in now.items() if name == place[0] and mount.data == data)
        if (path := next((candidate for candidate in paths if _are_nested(candidate, place[1])), None)) is None:
            return None
        what = f"{data} at {path} instead of {place[1]}"
    message = f"{old} mounts {what}, so its files are no longer where they were"
    return old.finding(Reason.DATA_DETACHED, message, "restore the mount, or move the files within the volume")


def _are_nested(*paths: str) -> bool:
    """Returns whether one of two paths lies strictly below the other."""
    outer, inner = sorted(path.rstrip("/") + "/" for path in paths)
    return inner != outer and inner.startswith(outer)


def _has_moved(change: Change, old: Resource, data: _Data) -> bool:
    """Returns whether the data is still in use. A backup service that has always mounted it does not count, unless the
    workload itself is removed."""
    new = change.written[old.key]
    if any(mount.data == data for mount in _mounts(new).values()):
        return True
    for other in _users(change.result, ("Volume", old.metadata.namespace, data.volume)):
        if any(mount.data == data for mount in _mounts(other).values()):
            before = _mounts(change.before.get(other.key)).values()
            if (new is None and other.app == old.app) or all(mount.data != data for mount in before):
                return True
    return False


def _remedy(workload: Resource, data: _Data) -> str:
    if not data.volume:
        return "to keep using that data, restore the mount, or copy the files first"
    if not workload.project:
        return f"to keep using that data, mount {data} again"
    below = f" and the subpath {data.path}" if data.path else ""
    return f"to keep using that data, mount a volume with {{external: true, name: {data.volume}}}{below}"


def _check_renamed_service(change: Change, orphan: Resource) -> Iterator[Finding]:
    """Yields a finding if a new workload may be the orphan under another name, and shares or lacks its volume."""
    _, namespace, name = orphan.key
    volumes, programs = _volumes(orphan), set(map(program_of, orphan.spec.containers))
    for new in change.puts("Workload") if volumes and orphan.spec.replicas else ():
        if (new.metadata.namespace, new.project) != (namespace, orphan.project) or change.before.get(new.key):
            continue
        shared = volumes & _volumes(new)
        if shared and programs.isdisjoint(map(program_of, new.spec.containers)):
            reason, effect = Reason.DATA_SHARED, f"it and the new {new} both use volume/{min(shared)}"
        elif not shared and new.spec.containers[0].image == orphan.spec.containers[0].image:
            reason, effect = Reason.DATA_DETACHED, f"the new {new} does not get its data, as in volume/{min(volumes)}"
        else:
            continue
        remedy = f"if you renamed the service: cloudlessctl -n {namespace} delete {orphan} service/{name}"
        finding = orphan.finding(reason, f"{orphan} is not in these files and stays, and {effect}", remedy)
        if reason is Reason.DATA_DETACHED:
            finding = _refused(change, dataclasses.replace(finding, remedy=_remedy(orphan, _Data(min(volumes), ""))))
        yield finding
        return


def _shared(change: Change) -> Iterator[Finding]:
    """Yields a finding for each volume that also holds another project's data. As in Compose, a volume with `name:`
    belongs to no project, so two projects may use the same name."""
    projects = {workload.project for workload in change.puts("Workload")} - {""}
    volumes = (*change.puts("Volume"), *filter(None, map(change.before.get, change.intent.shared)))
    for volume in (volume for volume in volumes if projects and volume.project not in projects):
        if projects.isdisjoint(user.project for user in _users(change.before, volume.key)):
            for user in _users(change.result, volume.key):
                if user.project not in projects and user.key not in change.written:
                    message = f"{volume} also holds the data of {user}, which is not in this project"
                    remedy = "rename the volume, or write external: true to share it"
                    yield volume.finding(Reason.DATA_SHARED, message, remedy)
