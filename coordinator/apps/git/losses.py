"""The data that an app would no longer use after a commit. A volume is never deleted, but to the app it is lost."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from cloudless.coordinator.apps.core.leftovers import DATA
from cloudless.coordinator.apps.core.members import Name, workloads_of
from cloudless.coordinator.core.state import State
from cloudless.core.spec import Metadata, all_containers


def detached(before: State, after: State, app: Metadata, changes: Mapping[Name, str]) -> Iterator[str]:
    """A service may be renamed, and a volume may move to another path, as long as its data is still mounted."""
    left = [name for name, change in changes.items() if change == "kept" and name[0] in DATA]
    yield from (f"{kind.lower()}/{name} leaves the source" for kind, name in left)
    now = _mounts(after, app)
    for place, data in _mounts(before, app).items():
        where = f"{place[1]} of workload/{place[0]}"
        if now.get(place, data) != data:
            yield f"{where} would have {_shown(now[place])} instead of {_shown(data)}"
        elif data not in now.values() and ("Volume", data[0]) not in left:
            yield f"{_shown(data)}, which has the data of {where}, would no longer be mounted"


def _mounts(state: State, app: Metadata) -> dict[tuple[str, str], tuple[str, str]]:
    """The volume and subPath, by workload and path. The first replica's volume stands for a `perReplica` template."""
    found = {}
    for record in workloads_of(state, app):
        workload = record.metadata.name
        volumes = {v.name: v.persistent.name or f"{v.name}-{workload}-0" for v in record.spec.volumes if v.persistent}
        for mount in (each for container in all_containers(record.spec) for each in container.volume_mounts):
            if mount.name in volumes:
                found[workload, mount.mount_path] = volumes[mount.name], mount.sub_path or mount.sub_path_expr
    return found


def _shown(data: tuple[str, str]) -> str:
    return f"volume/{data[0]}" + (f":/{data[1]}" if data[1] else "")
