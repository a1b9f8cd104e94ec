"""Keeps the `VOLUME`s of a service's image in persistent volumes, one for each path and replica.

Only a node knows an image. Before it first starts a container, it reports the `VOLUME`s that nothing is mounted at.
The coordinator adds volumes for them to the spec, and later specs inherit those. A Compose service asks for that with
the annotation `KEEP`. The spec of any other service stays as it was written until its image has a `VOLUME`.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from cloudless.core.batch import is_batch
from cloudless.core.replacing import replace
from cloudless.core.rules.file import path_parts
from cloudless.core.spec import (
    Container,
    Metadata,
    Ordinals,
    PersistentVolumeSource,
    Volume,
    VolumeMount,
    VolumeTemplate,
    WorkloadSpec,
    WorkloadType,
    all_containers,
)
from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import anonymous_volume_name

SCHEMA: Final = 17  # the schema that coordinators and agents need for this feature
# Annotations of replicas. `ADDED` lists the names of the volumes that the coordinator added.
KEEP: Final = "compose.cloudless.dev/keep-image-volumes"
ADDED: Final = "compose.cloudless.dev/image-volumes"
DECLINED: Final = "cloudless.dev/no-image-volumes"  # a service that is not from Compose could not get them
REQUESTED: Final = "CreatingImageVolumes"  # the reason of a container that waits for its image volumes
_GUEST: Final = "with-"  # prefixes the container name of a service that shares another service's network


def keeps(spec: WorkloadSpec) -> bool:
    """Returns whether the spec asks for its image's volumes to be kept."""
    return KEEP in spec.replica_annotations


def is_implied(metadata: Metadata, spec: WorkloadSpec) -> bool:
    """Returns whether the service gets volumes for its image's `VOLUME`s without `KEEP`."""
    if spec.type is not WorkloadType.SERVICE or COMPOSE_SERVICE in metadata.labels:
        return False
    return DECLINED not in spec.replica_annotations and not is_batch(spec, metadata.labels)


def declined(spec: WorkloadSpec) -> WorkloadSpec:
    """Returns the spec with the `DECLINED` annotation."""
    return replace(spec, replica_annotations={**spec.replica_annotations, DECLINED: "true"})


def with_keeping(spec: WorkloadSpec, *, keep: bool) -> WorkloadSpec:
    """Returns the spec with the `KEEP` annotation set or removed."""
    others = {key: text for key, text in spec.replica_annotations.items() if key != KEEP}
    return replace(spec, replica_annotations=(others | {KEEP: "true"}) if keep else others)


def added(spec: WorkloadSpec) -> list[str]:
    """Returns the names of the volumes that the coordinator added to the spec."""
    return spec.replica_annotations.get(ADDED, "").split()


def with_volumes(metadata: Metadata, spec: WorkloadSpec, paths: Mapping[str, Collection[str]]) -> WorkloadSpec:
    """Returns `spec` with a volume at each of `paths`, which is keyed by container."""
    project, service = metadata.labels.get(COMPOSE_PROJECT, ""), metadata.labels.get(COMPOSE_SERVICE, "")

    def mount(container: str, path: str) -> VolumeMount:
        """Returns the mount of the anonymous volume for one of a container's image paths."""
        owner = container.removeprefix(_GUEST) if container.startswith(_GUEST) else service
        return VolumeMount(
            anonymous_volume_name(project=project, service=owner, workload=metadata.name, path=path), path
        )

    return _with_mounts(
        spec, {name: [mount(name, path) for path in sorted(targets)] for name, targets in paths.items()}
    )


def inherited(spec: WorkloadSpec, earlier: WorkloadSpec) -> WorkloadSpec:
    """Returns `spec` with the volumes that the coordinator added to `earlier`, except where `spec` has its own
    mounts."""
    if keeps(earlier):
        spec = with_keeping(spec, keep=True)
    if DECLINED in earlier.replica_annotations and _images(spec) == _images(earlier):
        spec = declined(spec)
    names = added(earlier)
    if not names or spec.type is not earlier.type:
        return spec
    mounts = {
        container.name: [mount for mount in container.volume_mounts if mount.name in names]
        for container in all_containers(earlier)
    }
    return _with_mounts(spec, mounts)


def _images(spec: WorkloadSpec) -> list[str]:
    return [container.image for container in all_containers(spec)]


def _with_mounts(spec: WorkloadSpec, mounts: Mapping[str, list[VolumeMount]]) -> WorkloadSpec:
    """Returns `spec` with `mounts` added by container, and a per-replica persistent volume for each."""
    names = set(added(spec))
    own = [volume for volume in spec.volumes if volume.name not in names]

    def extended(container: Container) -> Container:
        """Returns the container with the added mounts that do not lie within its own mounts."""
        stated = [mount for mount in container.volume_mounts if mount.name not in names]
        more = {
            mount.mount_path: mount
            for mount in (*mounts.get(container.name, ()), *container.volume_mounts)
            if not any(_is_within(mount.mount_path, other.mount_path) for other in stated)
        }
        return replace(container, volume_mounts=(*stated, *(more[path] for path in sorted(more))))

    result = replace(
        spec,
        containers=tuple(map(extended, spec.containers)),
        init_containers=tuple(map(extended, spec.init_containers)),
    )
    mounted = {mount.name for container in all_containers(result) for mount in container.volume_mounts}
    new = sorted(mounted - {volume.name for volume in own})
    if not new:
        return result
    source = PersistentVolumeSource(per_replica=VolumeTemplate())
    return replace(
        result,
        volumes=(*own, *(Volume(name, persistent=source) for name in new)),
        ordinals=spec.ordinals or Ordinals(parallel=True),
        replica_annotations={**spec.replica_annotations, ADDED: " ".join(new)},
    )


def _is_within(path: str, directory: str) -> bool:
    """Returns whether the path is the directory or lies below it, comparing their components."""
    parts = path_parts(directory)
    return path_parts(path)[: len(parts)] == parts
