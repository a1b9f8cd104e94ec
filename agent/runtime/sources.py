"""Selects the values that a container takes from config maps and secrets, and reports missing sources.

A missing source is a FailedPrecondition that names it, so the container waits and starts when the source appears.
"""

import base64
from collections.abc import Iterable, Mapping

from cloudless.agent.runtime.variables import BAD_ENVIRONMENT
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.containers.downward import NodeFacts, ReplicaFacts
from cloudless.core.containers.references import config_map_sources, secret_sources, volumes_at_start, volumes_awaited
from cloudless.core.model import ConfigMapData
from cloudless.core.rules.file import is_file_volume
from cloudless.core.spec import ConfigMapKeyReference, ConfigMapVolume, Container, EnvReference, Volume
from cloudless.errors import FailedPrecondition, InvalidArgument


def facts_of(sandbox: Sandbox, node: NodeFacts, *, address: str) -> ReplicaFacts:
    name = sandbox.name or sandbox.replica_id
    return ReplicaFacts(name, sandbox.namespace, sandbox.replica_id, sandbox.labels, sandbox.spec, address, node)


def mounted_volumes(sandbox: Sandbox, container: Container) -> list[Volume]:
    """Returns the volumes that the container mounts, without duplicates. Raises InvalidArgument (UnknownVolume)."""
    volumes = {volume.name: volume for volume in sandbox.spec.volumes}
    for mount in container.volume_mounts:
        if mount.name not in volumes:
            raise InvalidArgument(f"there is no volume {mount.name!r}", reason="UnknownVolume")
    return [volumes[name] for name in dict.fromkeys(mount.name for mount in container.volume_mounts)]


def file_volumes(sandbox: Sandbox, container: Container) -> list[Volume]:
    """Returns the file volumes that the container mounts, or that are copied into its persistent volumes."""
    mounted = mounted_volumes(sandbox, container)
    names = {volume.name for volume in mounted} | {
        volume.persistent.copy_from for volume in mounted if volume.persistent
    }
    return [volume for volume in volumes_at_start(sandbox.spec) if volume.name in names and is_file_volume(volume)]


def check_config_maps(sandbox: Sandbox, container: Container) -> None:
    """Raises FailedPrecondition unless the container can start with the replica's present config maps."""
    overridden = {variable.name for variable in container.env}
    for source in container.env_from:
        if source.config_map_ref is not None:
            for key, value in config_map_text(sandbox, source.config_map_ref).items():
                if source.prefix + key not in overridden:
                    _check_text(source.prefix + key, value)
    for variable in container.env:
        if variable.value_from is not None and variable.value_from.config_map_key_ref is not None:
            _check_text(variable.name, config_map_value(sandbox, variable.value_from.config_map_key_ref) or "")
    for volume in file_volumes(sandbox, container):
        for files in config_map_sources(_awaited(sandbox, volume)):
            _config_map_keys(sandbox, files)


def secrets_of(sandbox: Sandbox, volume: Volume) -> list[tuple[str, bool]]:
    """Returns the names of the volume's secrets, each with whether the container may start without it."""
    return [(source.name, source.optional) for source in secret_sources(_awaited(sandbox, volume))]


def config_map_text(sandbox: Sandbox, reference: EnvReference) -> Mapping[str, str]:
    """Returns a config map's text values. As in Kubernetes, binary values never become variables."""
    return _config_map(sandbox, reference.name, optional=reference.optional).data


def config_map_value(sandbox: Sandbox, reference: ConfigMapKeyReference) -> str | None:
    """Returns one value of a config map; None if it is optional and missing."""
    data = _config_map(sandbox, reference.name, optional=reference.optional).data
    source = f"config map {sandbox.namespace}/{reference.name}"
    found = selected(data, [reference.key], optional=reference.optional, source=source, reason="ConfigMapKeyMissing")
    return found.get(reference.key)


def config_map_files(sandbox: Sandbox, source: ConfigMapVolume) -> dict[str, bytes]:
    """Returns the values that the volume exposes, by key."""
    binary = _config_map(sandbox, source.name, optional=source.optional).binary_data
    values = _config_map_keys(sandbox, source)
    return {key: base64.b64decode(text) if key in binary else text.encode() for key, text in values.items()}


def selected[V](
    data: Mapping[str, V], keys: Iterable[str], *, optional: bool, source: str, reason: str
) -> dict[str, V]:
    """Returns the values of these keys. Raises FailedPrecondition with `reason` for a missing required key."""
    found = {}
    for key in keys:
        if key in data:
            found[key] = data[key]
        elif not optional:
            raise FailedPrecondition(f"{source} has no key {key}", reason=reason)
    return found


def _awaited(sandbox: Sandbox, volume: Volume) -> Volume:
    """Returns the volume as `volumes_awaited` has it, which determines what a start waits for."""
    return next(awaited for awaited in volumes_awaited(sandbox.spec) if awaited.name == volume.name)


def _config_map_keys(sandbox: Sandbox, source: ConfigMapVolume) -> dict[str, str]:
    """Returns the undecoded values that the volume selects, by key. Raises FailedPrecondition for a missing one."""
    found = _config_map(sandbox, source.name, optional=source.optional)
    data = {**found.data, **found.binary_data}
    keys, name = [item.key for item in source.items] or data, f"config map {sandbox.namespace}/{source.name}"
    return selected(data, keys, optional=source.optional, source=name, reason="ConfigMapKeyMissing")


def _config_map(sandbox: Sandbox, name: str, *, optional: bool) -> ConfigMapData:
    """Returns the sandbox's config map, or an empty one if it is optional and missing; else raises."""
    found = next((data for data in sandbox.config_maps if data.name == name), None)
    if found is None and not optional:
        raise FailedPrecondition(
            f"config map {sandbox.namespace}/{name} does not exist",
            reason="ConfigMapMissing",
            remedy=f"cloudlessctl configmap create {name} -n {sandbox.namespace}",
        )
    return found or ConfigMapData(name)


def _check_text(variable: str, value: str) -> None:
    """Raises an error if the variable's value contains a zero byte."""
    if "\0" in value:
        what = f"the config map value of environment variable {variable} contains a zero byte; mount it as a volume"
        raise FailedPrecondition(what, reason=BAD_ENVIRONMENT)
