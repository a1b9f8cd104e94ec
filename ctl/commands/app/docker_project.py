"""Lays out the revision of a Compose app as a project that Docker runs.

The user's files stay as they are. A `compose.yaml` above them includes them, with the project's name, its variables
and an override for the mounts that lie elsewhere in the export.
"""

import base64
import posixpath
from collections.abc import Iterator, Mapping
from pathlib import PurePosixPath
from typing import Any, Final, NamedTuple

from cloudless.core.ordinals import replica_volume_name
from cloudless.core.spec import Container, Metadata, Volume, VolumeMount, WorkloadSpec
from cloudless.core.syntax.labels import BIND_DIRECTORY, BIND_FILE, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import digest, dns_label, label_value, short_names
from cloudless.ctl.output import formats
from cloudless.manifest.compose_model import ComposeModel
from cloudless.manifest.foreign.compose.files.dotenv import dotenv

VARIABLES: Final = "variables.env"
_OVERRIDE: Final = "mounts.yaml"
_LOCAL: Final = (BIND_DIRECTORY, BIND_FILE, "directory-", "file-")  # `binds` adds the digest of the path


class File(NamedTuple):
    data: bytes
    mode: int = 0o600


def inside(top: PurePosixPath | str, path: str) -> PurePosixPath:
    """Returns the path below `top`, with the parts that would leave it replaced. Another user chose the path, and an
    included file may lie outside the project."""
    parts = PurePosixPath(path.replace("\0", "_").replace("\\", "_")).parts
    return PurePosixPath(top, *("_" if part == ".." or part.startswith("/") else part for part in parts))


class DockerProject:
    """Collects the files of a Compose project for Docker. Paths are relative to the export. `manifests` are the
    revision's, by `kind/name`. `archived` has a name in Docker for each Volume whose data is exported."""

    def __init__(
        self,
        model: ComposeModel,
        source: Mapping[str, bytes],
        manifests: Mapping[str, Any],
        archived: Mapping[str, str],
    ) -> None:
        self._model, self._manifests, self._archived = model, manifests, archived
        levels_above = max((PurePosixPath(name).parts.count("..") for name in source), default=0)
        self._home = PurePosixPath("tree", *["project"] * levels_above) if levels_above else PurePosixPath("source")
        self.files = {self._own(name): File(data) for name, data in source.items()}
        self._sources = frozenset(self.files)
        paths = set(self._mounted_paths())  # the archive of an outer one would overwrite an inner one
        self._paths = {digest(str(path)): str(path) for path in paths if paths.isdisjoint(path.parents)}
        self._override: dict[str, Any] = {"services": {}, "volumes": {}}
        self.destinations: dict[str, PurePosixPath | str] = {}  # by Volume: a directory, or a volume of Docker
        self.warnings: list[str] = []

    def add(self, metadata: Metadata, spec: WorkloadSpec) -> None:
        """Adds the mounts of a workload's services, and warnings on what is not exported."""
        volumes = {volume.name: volume for volume in spec.volumes}
        for service, container in self._services(metadata, spec):
            self._override["services"][service] = {}
            if "build" in self._model.services[service]:
                self.warnings.append(
                    f"{service} is built from files that no revision keeps; copy them to {self._home}/"
                )
            for mount in container.volume_mounts:
                volume = volumes[mount.name]
                if volume.host_path is not None:
                    self.warnings.append(f"{service} mounts {volume.host_path.path} of its node, which is not exported")
                elif volume.name.startswith(_LOCAL) and not _is_docker_volume(volume):
                    self._local(service, mount, volume, volumes)
                elif volume.persistent is not None:
                    first = replica_volume_name(volume=volume.name, workload=metadata.name, ordinal=0)
                    self._named(service, mount, volume.persistent.name or first)
                elif volume.name.startswith(("secret-", "config-")):
                    self._granted(service, mount, volume)

    def finish(self) -> None:
        """Adds the override file and `compose.yaml`, and warnings on missing services and unused archives."""
        model, services = self._model, self._override["services"]
        for name in sorted(set(model.enabled) - services.keys()):
            self.warnings.append(f"{name} does not run in this app, so the files that it mounts are not exported")
        for name in sorted(self._archived.keys() - self.destinations.keys()):
            self.warnings.append(
                f"Docker does not get data/{name}.tar: no first replica of a deployed service mounts it; "
                "if the app is down, run `compose up` and export it again"
            )
        paths = [str(self._own(posixpath.relpath(model.directory / name, model.directory))) for name in model.sources]
        if changed := {name: service for name, service in services.items() if service}:
            self._write_yaml(_OVERRIDE, self._override | {"services": changed})
            paths.append(_OVERRIDE)
        included = {"path": paths, "project_directory": str(self._home), "env_file": VARIABLES}
        self._write_yaml("compose.yaml", {"name": model.name, "include": [included]})
        if model.profiles:
            self.files[PurePosixPath(".env")] = File(dotenv({"COMPOSE_PROFILES": ",".join(sorted(model.profiles))}))

    def _write_yaml(self, name: str, content: Any) -> None:
        """Adds a YAML file to the project, with each `$` escaped for Compose."""
        self.files[PurePosixPath(name)] = File(formats.to_yaml(content).replace("$", "$$").encode())

    def _own(self, name: str) -> PurePosixPath:
        """Returns the path in the export of a name that is relative to the project's directory."""
        return inside("", posixpath.normpath(f"{self._home}/{name}"))

    def _mounted_paths(self) -> Iterator[PurePosixPath]:
        """Yields the bind-mounted paths that can stay where the files name them. A directory with files of the source
        cannot: it would gain variables that its readers never had."""
        for service in self._model.services.values():
            for entry in service.get("volumes") or ():
                text = str(entry.get("source") if isinstance(entry, dict) else entry).partition(":")[0]
                path = PurePosixPath(posixpath.normpath(text))
                is_below = text.startswith(".") and ".." not in path.parts
                if is_below and not any(self._own(text) in file.parents for file in self._sources):
                    yield path

    def _services(self, metadata: Metadata, spec: WorkloadSpec) -> Iterator[tuple[str, Container]]:
        """Yields each Compose service that a workload runs, with its container."""
        for name, short in short_names(list(self._model.services)).items():
            if label_value(name) == metadata.labels.get(COMPOSE_SERVICE):
                yield name, spec.containers[0]
            yield from (
                (name, container) for container in spec.containers[1:] if container.name == dns_label(f"with-{short}")
            )

    def _local(self, service: str, mount: VolumeMount, volume: Volume, volumes: Mapping[str, Volume]) -> None:
        """Turns a mount of local files into a bind mount, and adds its files or its archive's destination."""
        name = volume.persistent.name if volume.persistent else ""
        stated = self._paths.get(volume.name.rpartition("-")[2]) if not volume.name.startswith(BIND_FILE) else None
        top = inside("mounts", name or volume.name) if stated is None else self._own(stated)
        top = top.parent if stated and volume.name.startswith("file-") else top
        if name in self._archived:
            self.destinations[name] = top
        elif (carrier := volumes.get(volume.persistent.copy_from) if volume.persistent else volume) is not None:
            self.files |= {inside(top, path): file for path, file in self._uploaded(carrier)}
        # Docker would start the service on an empty directory if the data has not been restored.
        self._bind(service, mount, top, may_create=name not in self._archived)

    def _bind(self, service: str, mount: VolumeMount, top: PurePosixPath, *, may_create: bool) -> None:
        """Adds a bind mount of the volume's directory to the service, by a path relative to the project."""
        source = "./" + posixpath.relpath(f"/{inside(top, mount.sub_path)}", f"/{self._home}")
        self._mount(service, mount, type="bind", source=source, bind={"create_host_path": may_create})

    def _named(self, service: str, mount: VolumeMount, name: str) -> None:
        """Mounts an archived volume as an external Docker volume, and records where to restore it."""
        if (restored := self._archived.get(name)) is not None:
            self.destinations[name] = restored
            self._override["volumes"][restored] = {"external": True}
            part = {"volume": {"subpath": mount.sub_path}} if mount.sub_path else {}
            self._mount(service, mount, type="volume", source=restored, **part)

    def _mount(self, service: str, mount: VolumeMount, **fields: Any) -> None:
        """Adds a mount to the service's override. Compose merges mounts by their targets."""
        entry = {**fields, "target": mount.mount_path, "read_only": mount.read_only}
        self._override["services"][service].setdefault("volumes", []).append(entry)

    def _granted(self, service: str, mount: VolumeMount, volume: Volume) -> None:
        """Exports the file of a secret or config. Docker mounts it with its own mode, and the source lacks a large
        one."""
        if volume.projected is None:
            self.warnings.append(f"{service} gets {mount.mount_path} from outside the app, so that is not exported")
            return
        section, project = volume.name.partition("-")[0] + "s", self._model.name
        names = {secret.name for secret in volume.projected.secrets} | {
            config.name for config in volume.projected.config_maps
        }
        for key, definition in self._model.section(section).items():
            name = dns_label(f"{project}_{key}", unique_by=f"{project} {section} {key}")
            if name in names and "file" in definition:
                top = inside("mounts", name)
                self.files |= {inside(top, path): file for path, file in self._uploaded(volume)}
                path = posixpath.relpath(f"/{inside(top, mount.sub_path)}", f"/{self._home}")
                self._override.setdefault(section, {})[key] = {"file": path}

    def _uploaded(self, volume: Volume) -> Iterator[tuple[str, File]]:
        """Yields the path and content of each file of a projected volume's config maps and secrets."""
        if volume.projected is None:
            return
        stored = [(f"configmap/{config.name}", config.items) for config in volume.projected.config_maps]
        for name, items in stored + [(f"secret/{secret.name}", secret.items) for secret in volume.projected.secrets]:
            if (manifest := self._manifests.get(name)) is None:
                self.warnings.append(f"this revision lacks {name}, so its files are not exported")
                continue
            spec = manifest.get("spec", {})
            encoded = manifest.get("data") or spec.get("binaryData", {})
            for item in items:
                data = base64.b64decode(encoded[item.key]) if item.key in encoded else spec["data"][item.key].encode()
                yield item.path, File(data, item.mode & 0o777)


def _is_docker_volume(volume: Volume) -> bool:
    """Returns whether it is a named or anonymous Docker volume, whose name may begin like that of a local path."""
    return volume.persistent is not None and volume.persistent.name in ("", volume.name)
