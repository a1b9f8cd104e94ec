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
    if volume.projected is not None:
        return volume.projected.config_maps
    return () if volume.config_map is None else (volume.config_map,)


def volumes_at_start(spec: WorkloadSpec) -> Iterator[Volume]:
    """The files that a Compose bind mount copies into its volume are optional. A later version may have dropped one
    from the config map or secret while this one must still run, and the volume has its copy."""
    return _with_bind_sources(spec, optional=True)


def volumes_awaited(spec: WorkloadSpec) -> Iterator[Volume]:
    """What a start waits for. That includes a bind mount's config maps and secrets, whichever keys they have."""
    return _with_bind_sources(spec, items=())


def _with_bind_sources(spec: WorkloadSpec, **changes: object) -> Iterator[Volume]:
    binds = (each.persistent for each in spec.volumes if each.name.startswith((BIND_DIRECTORY, BIND_FILE)))
    copied = {each.copy_from for each in binds if each is not None}
    for volume in spec.volumes:
        if volume.name not in copied or (files := volume.projected) is None:
            yield volume
            continue
        config_maps = tuple(replace(each, **changes) for each in files.config_maps)
        secrets = tuple(replace(each, **changes) for each in files.secrets)
        yield replace(volume, projected=replace(files, config_maps=config_maps, secrets=secrets))


def secret_sources(volume: Volume) -> tuple[SecretVolume, ...]:
    if volume.projected is not None:
        return volume.projected.secrets
    return () if volume.secret is None else (volume.secret,)


def environment_secrets(container: Container) -> Iterator[EnvReference | SecretKeyReference]:
    """The references to secrets in a container's `envFrom` and `env`."""
    yield from (source.secret_ref for source in container.env_from if source.secret_ref is not None)
    for variable in container.env:
        if variable.value_from is not None and variable.value_from.secret_key_ref is not None:
            yield variable.value_from.secret_key_ref


def secret_uses(spec: WorkloadSpec) -> Iterator[SecretVolume | EnvReference | SecretKeyReference]:
    yield from (source for volume in spec.volumes for source in secret_sources(volume))
    yield from (each for container in all_containers(spec) for each in environment_secrets(container))


def config_map_uses(spec: WorkloadSpec) -> Iterator[ConfigMapVolume | EnvReference | ConfigMapKeyReference]:
    yield from (source for volume in spec.volumes for source in config_map_sources(volume))
    for container in all_containers(spec):
        yield from (source.config_map_ref for source in container.env_from if source.config_map_ref is not None)
        sources = (variable.value_from for variable in container.env if variable.value_from is not None)
        yield from (source.config_map_key_ref for source in sources if source.config_map_key_ref is not None)


def secret_names(spec: WorkloadSpec) -> set[str]:
    """The secrets in volumes and environments, without image pull secrets."""
    return {each.name for each in secret_uses(spec)}


@remembered
def config_map_names(spec: WorkloadSpec) -> tuple[str, ...]:
    """The names are sorted."""
    return tuple(sorted({each.name for each in config_map_uses(spec)}))


def shows_labels(volume: Volume) -> bool:
    files = volume.projected.downward if volume.projected is not None else ()
    return any(file.field_ref is not None and file.field_ref.field_path.startswith("metadata.labels") for file in files)


@remembered
def reads_labels(spec: WorkloadSpec) -> bool:
    """Whether the downward API gives the replica's labels to a container."""
    sources = (variable.value_from for container in all_containers(spec) for variable in container.env)
    fields = (source.field_ref.field_path for source in sources if source is not None and source.field_ref is not None)
    return any(map(shows_labels, spec.volumes)) or any(field.startswith("metadata.labels") for field in fields)
