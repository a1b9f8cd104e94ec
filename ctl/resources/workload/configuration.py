"""Describes a workload's variables, mounts and volumes."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from cloudless.core.syntax.quantity import format_bytes
from cloudless.ctl.resources.describe import block, pair, rows

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2


def container_configuration(container: spec_pb2.Container) -> Iterator[str]:
    if container.env_from:
        yield pair("env from", ", ".join(map(_env_source, container.env_from)), 2)
    if container.env:
        yield pair("env", ", ".join(f"{variable.name}={_value(variable)}" for variable in container.env), 2)
    for index, mount in enumerate(container.volume_mounts):
        within = mount.sub_path or mount.sub_path_expr
        source = f"{mount.name}/{within}" if within else mount.name
        yield pair(
            "" if index else "mounts", f"{mount.mount_path} from {source}{' (ro)' if mount.read_only else ''}", 2
        )


def volumes(spec: spec_pb2.WorkloadSpec) -> Iterator[str]:
    if spec.volumes:
        yield from block(
            "Volumes", rows(("NAME", "KIND", "SOURCE"), [(volume.name, *_volume(volume)) for volume in spec.volumes])
        )


def _named(reference: Any, key: str = "") -> str:
    """Formats a reference as its name, with the key and "(optional)" where they apply."""
    return str(reference.name) + (f"/{key}" if key else "") + (" (optional)" if reference.optional else "")


def _env_source(source: spec_pb2.EnvSource) -> str:
    if source.HasField("secret_ref"):
        text = f"secret {_named(source.secret_ref)}"
    else:
        text = f"config map {_named(source.config_map_ref)}"
    return text + (f" with prefix {source.prefix}" if source.prefix else "")


def _value(variable: spec_pb2.EnvVar) -> str:
    """Returns the variable's literal value, or the source of its value in angle brackets."""
    source = variable.value_from
    if source.HasField("secret_key_ref"):
        return f"<secret {_named(source.secret_key_ref, source.secret_key_ref.key)}>"
    if source.HasField("config_map_key_ref"):
        return f"<config map {_named(source.config_map_key_ref, source.config_map_key_ref.key)}>"
    fact = source.field_ref.field_path or source.resource_field_ref.resource
    return f"<{fact}>" if fact else str(variable.value)


def _volume(volume: spec_pb2.Volume) -> tuple[str, str]:
    """Returns a volume's kind and a description of its source."""
    if volume.HasField("config"):
        return "config", ", ".join(sorted(volume.config.files))
    if volume.HasField("config_map"):
        return "configMap", _named(volume.config_map)
    if volume.HasField("secret"):
        return "secret", _named(volume.secret)
    if volume.HasField("projected"):
        parts = [f"config map {_named(source)}" for source in volume.projected.config_maps]
        parts += [f"secret {_named(source)}" for source in volume.projected.secrets]
        return "projected", ", ".join([*parts, *(["downward API"] if volume.projected.downward else [])])
    if volume.HasField("persistent"):
        copied = f", with the files of {volume.persistent.copy_from}" if volume.persistent.copy_from else ""
        return "persistent", (volume.persistent.name or "one for each replica") + copied
    if volume.HasField("host_path"):
        return "hostPath", volume.host_path.path
    ephemeral = volume.ephemeral
    limit = f", at most {format_bytes(ephemeral.size_limit_bytes)}" if ephemeral.size_limit_bytes else ""
    return "ephemeral", ("memory" if ephemeral.memory else "disk") + limit + (
        ", from the image" if ephemeral.from_image else ""
    )
