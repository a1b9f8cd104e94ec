"""Compares a Compose project with its deployed version: protects its data, and removes its superseded uploads."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE, COMPOSE_PROJECT, COMPOSE_SERVICE, COMPOSE_UPLOAD
from cloudless.core.translated.compose_names import label_value
from cloudless.deployed import Deployed
from cloudless.deployed.compose_apps import service_of
from cloudless.errors import Conflict

if TYPE_CHECKING:
    from collections.abc import Sequence

    from cloudless.core.spec import WorkloadSpec
    from cloudless.manifest import Manifest, Parsed

# By the prefix of a deployed volume's name: the volumes that the same Compose line can turn into.
_SAME_SOURCE: Final = {
    BIND_DIRECTORY: (BIND_DIRECTORY, "directory-", "host-"),
    BIND_FILE: (BIND_FILE, "file-", "host-"),
}


def check(deployed: Deployed, read: Parsed, *, consequence: str, orphans_stay: bool = True) -> None:
    """Raises Conflict, which ends with `consequence`, if a service would lose its data.
    Warns about volumes and services that are left behind, and about workloads that an earlier release created."""
    ours = {each.key: each for each in read.manifests if COMPOSE_SERVICE in each.metadata.labels}
    if not ours:
        return
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.spec import WorkloadSpec

    listed = {_key(there): there for there in deployed.listed("Workload", ours, COMPOSE_SERVICE)}
    added = [mine for key, mine in ours.items() if key not in listed]
    defined = {(label_value(each.name), label_value(name)) for each in read.projects for name in each.services}
    for key, there in listed.items():
        stored = from_proto(there.spec, WorkloadSpec)
        if (mine := ours.get(key)) is not None:
            _check_binds(mine, stored, consequence)
            _note_unmounted(deployed, mine, stored)
            _note_upgrade(deployed, mine, stored)
        elif orphans_stay and (there.metadata.labels.get(COMPOSE_PROJECT), service_of(there)) not in defined:
            _note_renamed(deployed, there, stored, added)


def _key(resource: Any) -> tuple[str, str]:
    return resource.metadata.namespace, resource.metadata.name


def _mounts(spec: WorkloadSpec) -> dict[tuple[str, str], tuple[str, str, str]]:
    """By container and path: the workload's volume, its Volume if it has one, and the subPath."""
    volumes = {each.name: each.persistent.name for each in spec.volumes if each.persistent is not None}
    return {
        (container.name, mount.mount_path): (mount.name, volumes.get(mount.name, ""), mount.sub_path)
        for container in spec.containers
        for mount in container.volume_mounts
    }


def _check_binds(mine: Manifest, stored: WorkloadSpec, consequence: str) -> None:
    """The user never named the Volume of a local path, and would not notice that an edit elsewhere changes it."""
    now = _mounts(mine.spec)
    for place, (name, volume, sub_path) in _mounts(stored).items():
        successors = next((each for prefix, each in _SAME_SOURCE.items() if name.startswith(prefix)), ())
        after = now.get(place)
        if after is not None and after[0].startswith(successors) and after[1:] != (volume, sub_path):
            workload = mine.metadata.name
            raise Conflict(
                f"{mine.file}:{mine.line}: {place[1]} of workload/{workload} is in volume/{volume}, and this version "
                f"would mount something else there{consequence}",
                reason="DataDetached",
                remedy=f"restore the mount; or, to continue without that data: "
                f"cloudlessctl delete workload {workload}, then apply again. The volume is kept",
            )


def _volumes(workload: str, spec: WorkloadSpec) -> dict[str, str]:
    """A mount path of each Volume, by its name. The first replica's volume stands for a `perReplica` template."""
    names = {each.name: each.persistent.name for each in spec.volumes if each.persistent is not None}
    return {
        volume or f"{name}-{workload}-0": path
        for (_, path), (name, volume, _) in _mounts(spec).items()
        if name in names
    }


def _note_unmounted(deployed: Deployed, mine: Manifest, stored: WorkloadSpec) -> None:
    """An application that starts on an empty volume looks as if it had lost its data."""
    from cloudless.core.rules import defaults
    from cloudless.core.translated import image_volumes

    workload = mine.metadata.name
    now = _volumes(workload, image_volumes.inherited(defaults.spec_of(mine.spec), stored))
    for volume, path in _volumes(workload, stored).items():
        if volume not in now:
            deployed.note(
                f"warning: workload/{workload} no longer mounts volume/{volume}, which has the data of {path} and is "
                f"kept; to keep using that data, mount a volume with {{external: true, name: {volume}}}"
            )


def _note_renamed(deployed: Deployed, there: Any, stored: WorkloadSpec, added: Sequence[Manifest]) -> None:
    """`there` is not in the files. If one of the `added` services succeeds it, two databases may write one volume."""
    namespace, old = _key(there)
    volumes = _volumes(old, stored)
    project = there.metadata.labels.get(COMPOSE_PROJECT)
    for mine in added if volumes and stored.replicas else ():
        if (mine.metadata.namespace, mine.metadata.labels.get(COMPOSE_PROJECT)) != (namespace, project):
            continue
        new = mine.metadata.name
        if shared := sorted(volumes.keys() & _volumes(new, mine.spec).keys()):
            effect = f"it and the new workload/{new} both use volume/{shared[0]}"
        elif mine.spec.containers[0].image == stored.containers[0].image:
            effect = f"the new workload/{new} does not get its data, as in volume/{min(volumes)}"
        else:
            continue
        deployed.note(
            f"warning: workload/{old} is not in these files and stays, and {effect}; if you renamed the service: "
            f"cloudlessctl -n {namespace} delete workload/{old} service/{old}"
        )
        return


def _note_upgrade(deployed: Deployed, mine: Manifest, stored: WorkloadSpec) -> None:
    from cloudless.core.rules import defaults
    from cloudless.core.translated import compose_upgrade

    if not compose_upgrade.is_first_translation(stored) or compose_upgrade.is_first_translation(mine.spec):
        return
    name = f"workload/{mine.metadata.name}"
    if compose_upgrade.as_first_translated(defaults.spec_of(mine.spec), stored):
        deployed.note(
            f"note: {name} keeps the limits, restarts and other defaults of an earlier release until it changes"
        )


def superseded(deployed: Deployed, read: Parsed, *, keep_used: bool = True) -> list[tuple[str, str]]:
    """The keys of the config maps with earlier versions of the uploaded directories. With `keep_used`, not those that
    a deployed workload mounts: its replicas still run, and `rollout undo` returns to it."""
    ours = {
        each.key: each.metadata.labels[COMPOSE_UPLOAD] for each in read.others if COMPOSE_UPLOAD in each.metadata.labels
    }
    uploads = {(namespace, upload) for (namespace, _), upload in ours.items()}
    earlier = [
        _key(there)
        for there in deployed.listed("ConfigMap", ours, COMPOSE_UPLOAD)
        if _key(there) not in ours and (there.metadata.namespace, there.metadata.labels[COMPOSE_UPLOAD]) in uploads
    ]
    if not keep_used or not earlier:
        return earlier
    used = {
        (there.metadata.namespace, source.name)
        for there in deployed.listed("Workload", earlier, COMPOSE_SERVICE)
        for volume in there.spec.volumes
        for source in volume.projected.config_maps
    }
    return [] if used.isdisjoint(earlier) else [key for key in earlier if key not in used]
