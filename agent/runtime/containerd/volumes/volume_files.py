"""Computes the files of a file volume from its sources. Pure."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

from cloudless.agent.runtime import sources
from cloudless.agent.runtime_api import Sandbox
from cloudless.core.containers.downward import ReplicaFacts, field_value, resource_value
from cloudless.core.containers.references import config_map_sources, secret_sources, shows_labels
from cloudless.core.rules.file import path_parts
from cloudless.core.spec import ConfigMapVolume, SecretVolume, Volume
from cloudless.errors import FailedPrecondition

DEFAULT_MODE: Final = 0o444
type Parts = tuple[str, ...]  # the components of a path within a volume; (): the volume's root


@dataclass(frozen=True, slots=True)
class File:
    data: bytes = field(repr=False)
    mode: int


type Files = Mapping[Parts, File]


def secret_values(namespace: str, volume: Volume, data: Mapping[str, Mapping[str, bytes]]) -> dict[str, bytes]:
    """Returns the values that the volume takes from secrets, keyed by a relative storage path for `files_of`. `data`
    has each of the volume's secrets; a missing optional secret is empty. Raises FailedPrecondition
    (SecretKeyMissing)."""
    stored: dict[str, bytes] = {}
    for index, source in enumerate(secret_sources(volume)):
        values, name = data[source.name], f"secret {namespace}/{source.name}"
        keys = [item.key for item in source.items] or values
        found = sources.selected(values, keys, optional=source.optional, source=name, reason="SecretKeyMissing")
        stored |= {_prefix(volume, index) + key: value for key, value in found.items()}
    return stored


def files_of(volume: Volume, sandbox: Sandbox, facts: ReplicaFacts, secrets: Mapping[str, bytes]) -> Files:
    """Returns the volume's files by path. `secrets`: as `secret_values` returned them. Raises FailedPrecondition
    (ConfigMapMissing, ConfigMapKeyMissing, BadFileName)."""
    files = {path_parts(path): file for path, file in _files(volume, sandbox, facts, secrets)}
    for first, second in pairwise(sorted(files)):
        if second[: len(first)] == first:
            what = f"{'/'.join(first)!r:.80} is both a file and a directory in volume {volume.name}"
            raise FailedPrecondition(what, reason="BadFileName")
    return files


def below(files: Files, volume: Volume, sub_path: str) -> Files:
    """Returns the files at or below a subPath, relative to it. Raises FailedPrecondition (BadSubPath) if there are
    none, unless a source is optional."""
    prefix = path_parts(sub_path)
    found = {parts[len(prefix) :]: file for parts, file in files.items() if parts[: len(prefix)] == prefix}
    optional = any(source.optional for source in config_map_sources(volume)) or any(
        source.optional for source in secret_sources(volume)
    )
    if prefix and not found and not optional:
        raise FailedPrecondition(f"volume {volume.name} has no file {sub_path!r:.80} to mount", reason="BadSubPath")
    return found


def may_change(volume: Volume, sandbox: Sandbox) -> bool:
    """Returns whether the files can change while a container runs. A replica's secrets never change."""
    fixed = {data.name for data in sandbox.config_maps if data.immutable}
    return shows_labels(volume) or any(source.name not in fixed for source in config_map_sources(volume))


def _prefix(volume: Volume, index: int) -> str:
    """Returns the prefix under which the values of the volume's secret number `index` are stored."""
    return "" if volume.secret is not None else f"{index}/"


def _files(
    volume: Volume, sandbox: Sandbox, facts: ReplicaFacts, secrets: Mapping[str, bytes]
) -> Iterator[tuple[str, File]]:
    """Yields the path and content of each file of every source. If two have the same path, the later one wins."""
    if volume.config is not None:
        mode = volume.config.default_mode or DEFAULT_MODE
        yield from ((name, File(text.encode(), mode)) for name, text in volume.config.files.items())
    default = (volume.projected.default_mode if volume.projected is not None else 0) or DEFAULT_MODE
    for config_map in config_map_sources(volume):
        yield from _items(config_map, sources.config_map_files(sandbox, config_map), default)
    for index, secret in enumerate(secret_sources(volume)):
        prefix = _prefix(volume, index)
        values = {path.removeprefix(prefix): value for path, value in secrets.items() if path.startswith(prefix)}
        yield from _items(secret, values, default)
    for file in volume.projected.downward if volume.projected is not None else ():
        if file.field_ref is not None:
            yield file.path, File(field_value(file.field_ref, facts).encode(), file.mode or default)
        elif file.resource_field_ref is not None:
            amount = resource_value(file.resource_field_ref, facts, container="")
            yield file.path, File(amount.encode(), file.mode or default)


def _items(
    source: ConfigMapVolume | SecretVolume, values: Mapping[str, bytes], default: int
) -> Iterator[tuple[str, File]]:
    """Yields the files of one config map or secret: the listed items, or else one for each key."""
    mode = source.default_mode or default
    if not source.items:
        yield from ((key, File(value, mode)) for key, value in values.items())
    yield from ((item.path, File(values[item.key], item.mode or mode)) for item in source.items if item.key in values)
