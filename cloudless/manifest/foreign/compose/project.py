"""Holds the state that a Compose project's services share while they are translated, and names them."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from cloudless.core.syntax.labels import COMPOSE_DIRECTORY, COMPOSE_PROJECT
from cloudless.core.translated.compose_names import digest as digest
from cloudless.core.translated.compose_names import dns_label as dns_label
from cloudless.core.translated.compose_names import label_value as label_value
from cloudless.core.translated.compose_names import short_names as short_names
from cloudless.manifest.foreign.compose.origins import At, scope_of
from cloudless.manifest.foreign.compose.values import document, set_entry
from cloudless.manifest.foreign.field_table import Table
from cloudless.manifest.foreign.reading import Reader, Translation, Writer
from cloudless.manifest.local_work import ImageBuild, VolumeUpload
from cloudless.manifest.workstation import Workstation
from cloudless.yamlfile.loader import Mapping, Node

_WORKLOAD_LENGTH_MAX: Final = 50  # leaves room for the names of its replicas' volumes


@dataclass(slots=True)
class Project:
    """Holds a project during its translation. `name` is empty only without a workstation or a `name:`. `is_named` is
    false if it is the directory's."""

    translation: Translation
    workstation: Workstation | None = None
    directory: Path = Path("/")
    name: str = ""
    is_named: bool = False
    is_loaded: bool = True  # false if a file or variable was missing
    profiles: frozenset[str] = frozenset()
    sections: dict[str, Node | None] = field(default_factory=dict)  # volumes, configs, secrets and networks
    workloads: dict[str, str] = field(default_factory=dict)  # the workload of each enabled service
    documents: dict[tuple[str, str], Writer] = field(default_factory=dict)  # other than workloads and services
    volumes: dict[str, str] = field(default_factory=dict)  # Compose's name of each named Volume
    memory_volumes: dict[str, tuple[str, str]] = field(default_factory=dict)  # of tmpfs: first workload and path
    written: set[Path] = field(default_factory=set)  # local paths that some service mounts writable
    stated: dict[Path, str] = field(default_factory=dict)  # local paths that x-cloudless calls data or settings
    volume_settings: dict[Path, Reader] = field(default_factory=dict)  # from x-cloudless.volumes of a service
    private: set[Path] = field(default_factory=set)  # the files of variables and secrets
    from_home: set[Path] = field(default_factory=set)  # local paths that are written with ~
    sleep_after: dict[str, tuple[str, At] | None] = field(default_factory=dict)  # each service's own setting
    builds: list[ImageBuild] = field(default_factory=list)
    uploads: list[VolumeUpload] = field(default_factory=list)  # without their namespace
    files: dict[Path, bytes] = field(default_factory=dict, repr=False)  # the Compose files and env files it has read
    variables: dict[str, str] = field(default_factory=dict, repr=False)  # those that it has used

    @property
    def app(self) -> str:
        """Returns the name of the app that the project becomes, or "" if it becomes none."""
        return dns_label(self.name) if self.workstation is not None and self.workstation.settings.app else ""

    def resource_names(self, services: list[str]) -> dict[str, str]:
        """Returns the name of each service's workload and Service. A deployed service of an app keeps its name."""
        own = short_names(services)
        if not self.app or self.workstation is None:
            return own
        adopted = self.workstation.settings.adopted
        names, taken = {}, set(adopted.values())
        for service, short in own.items():
            name = dns_label(f"{self.app}-{short}", length_max=_WORKLOAD_LENGTH_MAX)
            if name in taken:
                name = dns_label(name, unique_by=f"{self.app} {service}", length_max=_WORKLOAD_LENGTH_MAX)
            names[service] = adopted.get(label_value(service), name)
            taken.add(names[service])
        return names

    def scoped(self, name: str) -> str:
        """Returns the name with the project's name as a prefix, as Compose names its resources."""
        return f"{self.name}_{name}" if self.name else name

    def declare(self, kind: str, name: str, at: At, *, shared: bool = False) -> Writer:
        """Returns the document of this kind and name, creating it if needed. A shared one belongs to no project."""
        if (kind, name) not in self.documents:
            self.documents[kind, name] = target = document(kind, name, at)
            if not shared:
                self.label(target, at)
            if kind == "Volume" and not shared:
                self.record_directory(target, at)
        return self.documents[kind, name]

    def label(self, target: Writer, at: At) -> None:
        """Adds the Compose project's label to a resource, if the project has a name."""
        if self.name:
            self.translation.count(at, self.name)
            set_entry(target, "metadata.labels", COMPOSE_PROJECT, label_value(self.name), at)

    def record_directory(self, target: Writer, at: At) -> None:
        """Records the directory of a project that is named after it, to distinguish projects in directories of the same
        name."""
        if self.name and not self.is_named:
            text = str(self.directory).encode(errors="replace").decode()
            self.translation.count(at, text)
            set_entry(target, "metadata.annotations", COMPOSE_DIRECTORY, text, at)

    def definition(self, section: str, name: str, table: Table, at: At) -> Reader | None:
        """Returns an entry of a top-level section. If it is missing, reports a problem at `at` and returns None."""
        entries = self.sections.get(section)
        if not isinstance(entries, Mapping) or name not in entries.items:
            what = f"{name[:60]!r} is not defined"
            self.translation.report(at, "", what, f"add it under the top-level key {section}")
            return None
        return Reader(self.translation, entries, section).inner(name, table)

    def path(self, name: str, at: At) -> Path | None:
        """Resolves a path written at `at`. Without a workstation, reports a problem and returns None."""
        if self.workstation is None:
            what = "this needs a local file, and no files are read here"
            self.translation.report(at, "", what, "apply the project with `cloudlessctl apply`")
            return None
        return self.workstation.resolve(name, scope_of(at).directory)

    def shown(self, path: Path) -> str:
        return (self.workstation.shown(path) if self.workstation is not None else str(path))[:300]

    def read(self, path: Path, at: At) -> bytes | None:
        """Returns a local file's content, or reports a problem and returns None if it cannot be read."""
        assert self.workstation is not None
        try:
            return self.workstation.read(path)
        except OSError as error:
            self.unreadable(path, error, at)
            return None

    def unreadable(self, path: Path, error: OSError, at: At) -> None:
        """Reports a problem for a file that is missing or cannot be read."""
        if isinstance(error, FileNotFoundError):
            self.translation.report(at, "", f"{self.shown(path)} does not exist", "create it, or correct the path")
        else:
            what = f"cannot read {self.shown(Path(error.filename or path))}: {error.strerror}"
            self.translation.report(at, "", what, "check the path and its permissions")
