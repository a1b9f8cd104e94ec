"""Copies the values of config maps into the workloads that use them, for calls that can store only workloads."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from cloudless.core.replacing import replace
from cloudless.core.spec import ConfigVolume, Container, EnvVar, Substitution, Volume, WorkloadSpec
from cloudless.core.translated.config_digest import CONFIG_DIGEST
from cloudless.errors import InvalidArgument
from cloudless.resources.configmap.manifest import ConfigMapManifest
from cloudless.yamlfile.loader import EXPANDED_BYTES_MAX

_ENTRY_BYTES: Final = 32  # counted for each value, so that many empty ones reach the limit too


class ConfigInliner:
    """Copies config maps into workload specs. `unused`: config maps that no workload uses. `incomplete`: those that a
    workload still refers to."""

    def __init__(self, config_maps: Iterable[ConfigMapManifest]) -> None:
        self._maps = {manifest.key: manifest for manifest in config_maps}
        self.unused = dict(self._maps)
        self.incomplete: dict[tuple[str, str], ConfigMapManifest] = {}
        self._bytes = 0

    def inlined(self, namespace: str, spec: WorkloadSpec) -> WorkloadSpec:
        """Returns the spec with its config maps' values copied in. Raises InvalidArgument if the copies grow too
        large."""
        return replace(
            spec,
            replica_annotations={key: text for key, text in spec.replica_annotations.items() if key != CONFIG_DIGEST},
            containers=tuple(self._container(namespace, container) for container in spec.containers),
            init_containers=tuple(self._container(namespace, container) for container in spec.init_containers),
            volumes=tuple(self._volume(namespace, volume) for volume in spec.volumes),
        )

    def _data(self, namespace: str, name: str, *, possible: bool) -> Mapping[str, str] | None:
        """Returns a config map's data for inlining, or None if the reference has to stay, and records its use."""
        found = self._maps.get((namespace, name))
        if found is None:
            return None
        self.unused.pop(found.key, None)
        if possible and not found.spec.binary_data:
            return found.spec.data
        self.incomplete[found.key] = found
        return None

    def _container(self, namespace: str, container: Container) -> Container:
        """Returns the container with its config map references replaced by literal variables, if possible."""
        can_escape = container.substitution is Substitution.KUBERNETES
        env: list[EnvVar] = []
        sources = container.env_from
        # Inlined variables override every envFrom that stays, so only the last ones can be inlined.
        is_last = True
        for source in reversed(container.env_from):
            name = source.config_map_ref.name if source.config_map_ref else ""
            data = self._data(namespace, name, possible=can_escape and is_last)
            is_last = data is not None
            if data is not None:
                env[:0] = [self._literal(source.prefix + key, value) for key, value in data.items()]
                sources = sources[:-1]
        for variable in container.env:
            reference = variable.value_from.config_map_key_ref if variable.value_from else None
            data = self._data(namespace, reference.name, possible=can_escape) if reference else None
            if reference is None or data is None or (reference.key not in data and not reference.optional):
                env.append(variable)
            elif reference.key in data:
                env.append(self._literal(variable.name, data[reference.key]))
        return replace(container, env=tuple(env), env_from=sources)

    def _volume(self, namespace: str, volume: Volume) -> Volume:
        """Returns a config map volume as a volume with inline files if possible, or else unchanged."""
        for projected in volume.projected.config_maps if volume.projected else ():
            self._data(namespace, projected.name, possible=False)
        source = volume.config_map
        if source is None:
            return volume
        is_flat = all(item.mode in (0, source.default_mode) and "/" not in item.path for item in source.items)
        data = self._data(namespace, source.name, possible=is_flat)
        if data is None or not (source.optional or all(item.key in data for item in source.items)):
            return volume
        files = {item.path or item.key: data[item.key] for item in source.items if item.key in data}
        for path, text in (files if source.items else data).items():
            self._count(path, text)
        return Volume(volume.name, config=ConfigVolume(files if source.items else data, source.default_mode))

    def _literal(self, name: str, value: str) -> EnvVar:
        """Returns a variable with the value escaped against substitution, and counts its size."""
        self._count(name, value)
        return EnvVar(name, value.replace("$", "$$"))

    def _count(self, name: str, value: str) -> None:
        """Adds an entry's size to the total. Raises InvalidArgument above the limit."""
        self._bytes += len(name) + len(value) + _ENTRY_BYTES
        if self._bytes > EXPANDED_BYTES_MAX:
            message = f"the config maps expand to more than {EXPANDED_BYTES_MAX // 2**20} MiB in the workloads"
            raise InvalidArgument(message, reason="BadManifest", remedy="store them with their own call")
