"""Finds a workload spec's external references: config maps, secrets and its replicas' labels."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.core.remembered import remembered
from cloudless.core.replacing import replace
from cloudless.core.spec import (
    ConfigMapKeyReference,
    ConfigMapVolume,
    Container,
    EnvReference,
    SecretKeyReference,
    SecretVolume,
    Volume,
    WorkloadSpec,
    all_containers,
)
from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE


def config_map_sources(volume: Volume) -> tuple[ConfigMapVolume, ...]:
    """Returns the volume's config map sources: those that it projects, or its own one, or none."""
    if volume.projected is not None:
        return volume.projected.config_maps
    return () if volume.config_map is None else (volume.config_map,)


def volumes_at_start(spec: WorkloadSpec) -> Iterator[Volume]:
    """Yields the volumes, with the sources that a Compose bind mount copies into its volume marked optional. A later
    version may have dropped a file from the config map or secret while this one must still run, and the volume has its
    copy."""
    return _with_bind_sources(spec, optional=True)


def volumes_awaited(spec: WorkloadSpec) -> Iterator[Volume]:
    """Yields the volumes that a start waits for, with a bind mount's config maps and secrets whichever keys they
    have."""
    return _with_bind_sources(spec, items=())


def _with_bind_sources(spec: WorkloadSpec, **changes: object) -> Iterator[Volume]:
    """Yields the volumes, with `changes` applied to the config maps and secrets that bind mounts copy from."""
    binds = (volume.persistent for volume in spec.volumes if volume.name.startswith((BIND_DIRECTORY, BIND_FILE)))
    copied = {claim.copy_from for claim in binds if claim is not None}
    for volume in spec.volumes:
        if volume.name not in copied or (files := volume.projected) is None:
            yield volume
            continue
        config_maps = tuple(replace(source, **changes) for source in files.config_maps)
        secrets = tuple(replace(source, **changes) for source in files.secrets)
        yield replace(volume, projected=replace(files, config_maps=config_maps, secrets=secrets))


def secret_sources(volume: Volume) -> tuple[SecretVolume, ...]:
    """Returns the volume's secret sources: those that it projects, or its own one, or none."""
    if volume.projected is not None:
        return volume.projected.secrets
    return () if volume.secret is None else (volume.secret,)


def environment_secrets(container: Container) -> Iterator[EnvReference | SecretKeyReference]:
    """Yields the references to secrets in a container's `envFrom` and `env`."""
    yield from (source.secret_ref for source in container.env_from if source.secret_ref is not None)
    for variable in container.env:
        if variable.value_from is not None and variable.value_from.secret_key_ref is not None:
            yield variable.value_from.secret_key_ref


def secret_uses(spec: WorkloadSpec) -> Iterator[SecretVolume | EnvReference | SecretKeyReference]:
    """Yields each reference to a secret in volumes and environments, but not image pull secrets."""
    yield from (source for volume in spec.volumes for source in secret_sources(volume))
    yield from (reference for container in all_containers(spec) for reference in environment_secrets(container))


def config_map_uses(spec: WorkloadSpec) -> Iterator[ConfigMapVolume | EnvReference | ConfigMapKeyReference]:
    yield from (source for volume in spec.volumes for source in config_map_sources(volume))
    for container in all_containers(spec):
        yield from (source.config_map_ref for source in container.env_from if source.config_map_ref is not None)
        sources = (variable.value_from for variable in container.env if variable.value_from is not None)
        yield from (source.config_map_key_ref for source in sources if source.config_map_key_ref is not None)


def secret_names(spec: WorkloadSpec) -> set[str]:
    """Returns the names of the secrets in volumes and environments, without image pull secrets."""
    return {reference.name for reference in secret_uses(spec)}


@remembered
def config_map_names(spec: WorkloadSpec) -> tuple[str, ...]:
    """Returns the sorted names of the config maps in volumes and environments."""
    return tuple(sorted({reference.name for reference in config_map_uses(spec)}))


def shows_labels(volume: Volume) -> bool:
    """Returns whether the volume has a downward API file with the replica's labels."""
    files = volume.projected.downward if volume.projected is not None else ()
    return any(file.field_ref is not None and file.field_ref.field_path.startswith("metadata.labels") for file in files)


@remembered
def reads_labels(spec: WorkloadSpec) -> bool:
    """Returns whether the downward API gives the replica's labels to a container."""
    sources = (variable.value_from for container in all_containers(spec) for variable in container.env)
    fields = (source.field_ref.field_path for source in sources if source is not None and source.field_ref is not None)
    return any(map(shows_labels, spec.volumes)) or any(field.startswith("metadata.labels") for field in fields)
