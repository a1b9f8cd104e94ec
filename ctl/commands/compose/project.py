"""The Compose project that a command line means: its files, its name and its deployed services."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from graphlib import TopologicalSorter
from typing import TYPE_CHECKING, Any

from cloudless.compose_settings import ComposeSettings
from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.resources import compose_directories, manifests
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.ctl.resources.workload.deployed import DeployedResources
from cloudless.errors import NotFound
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.manifest import Source
    from cloudless.manifest.compose_model import ComposeModel


@dataclass(frozen=True, slots=True)
class Service:
    """A deployed service. One with `network_mode: service:OTHER` is a container in the workload of the other."""

    name: str
    workload: Any  # the API's record
    container: str

    @property
    def key(self) -> tuple[str, str]:
        return self.workload.metadata.namespace, self.workload.metadata.name


class Project:
    """Reads files and calls the API on first use. Every member may raise CloudlessError."""

    def __init__(self, app: App, files: Sequence[str], settings: ComposeSettings) -> None:
        self._app, self._given, self.settings = app, tuple(files), settings

    @classmethod
    def of(cls, app: App) -> Project:
        return cls(app, app.settings.flags["compose_files"], app.settings.flags["compose_settings"])

    @cached_property
    def _found(self) -> list[str]:
        start = manifests.working_directory() / self.settings.project_directory
        return list(self._given) or compose_directories.nearest_project(self._app.environment, start)

    @cached_property
    def sources(self) -> list[Source]:
        if not self._found:
            remedy = "change to the project's directory, or give its file: cloudlessctl compose -f FILE ..."
            raise usage("there is no compose.yaml or docker-compose.yml in this directory or its parents", remedy)
        return list(manifests.sources_of(self._app, self._found))

    @cached_property
    def model(self) -> ComposeModel:
        from cloudless.manifest.foreign.compose.files.model import load_model

        model, problems = load_model(self.sources, manifests.workstation(self._app, self.settings))
        manifests.refuse_problems(self._app, problems)
        assert model is not None
        return model

    @property
    def has_file(self) -> bool:
        """As in Compose, a command that can do without the file does not read it if only -p is given."""
        if self.settings.project_name:
            return bool(self._given)
        return bool(self._found or not self._app.environment.get("COMPOSE_PROJECT_NAME"))

    @cached_property
    def name(self) -> str:
        if self.has_file:
            return self.model.name
        return self.settings.project_name or self._app.environment["COMPOSE_PROJECT_NAME"]

    @property
    def key(self) -> tuple[str, str]:
        """The namespace and name of the project's app."""
        return self._app.namespace, dns_label(self.name)

    def listed(self, kind: str) -> list[Any]:
        """The project's stored resources of a kind, read again on each call."""
        from cloudless.manifest.foreign.compose.project import label_value

        label = f"{COMPOSE_PROJECT}={label_value(self.name)}"
        return list(DeployedResources(self._app).listed(kind, [self.key], label))

    def deployed(self) -> list[Service]:
        """All deployed services, also orphans, each after those that it depends on. Read again on each call."""
        workloads = {w.metadata.name: w for w in self.listed("Workload") if COMPOSE_SERVICE in w.metadata.labels}
        found = {
            name: [Service(each.metadata.labels[COMPOSE_SERVICE], each, each.spec.containers[0].name)]
            for name, each in workloads.items()
        }
        if any(len(each.spec.containers) > 1 for each in workloads.values()):
            for each in self.listed("Service"):
                name, host = each.metadata.labels.get(COMPOSE_SERVICE, ""), workloads.get(each.spec.workload)
                joined = {dns_label(f"with-{dns_label(name, unique_by=unique)}") for unique in ("", name)}
                containers = host.spec.containers[1:] if host is not None else ()
                for container in (each.name for each in containers if each.name in joined):
                    found[each.spec.workload].append(Service(name, host, container))
        needs = {name: [need.workload for need in workloads[name].spec.depends_on] for name in sorted(workloads)}
        return [each for name in TopologicalSorter(needs).static_order() for each in found.get(name, ())]

    def services(self, names: Sequence[str] = ()) -> list[Service]:
        """The deployed ones among these services, in the order of `deployed`. Without names: those of the enabled
        profiles, or without a file all. Raises NotFound for a name that is neither in the file nor deployed."""
        deployed = self.deployed()
        known = {*(each.name for each in deployed), *(self.model.services if self.has_file else ())}
        for name in names:
            if name not in known:
                remedy = (
                    f"its services are {listed(sorted(known))}" if known else "`cloudlessctl compose ls` lists them"
                )
                what = f"has no service {name!r}" if known else f"is not deployed in namespace {self.key[0]}"
                raise NotFound(f"the project {self.name!r} {what}", reason="NoSuchService", remedy=remedy)
        wanted = names or (self.model.enabled if self.has_file else known)
        return [each for each in deployed if each.name in wanted]

    def service(self, name: str) -> Service:
        """Raises NotFound, also if the service is in the file but not deployed."""
        for each in self.services([name]):
            return each
        remedy = f"start it: cloudlessctl compose up -d {name}"
        raise NotFound(f"the service {name!r} is not running", reason="ServiceNotRunning", remedy=remedy)

    def replicas(self, service: Service) -> list[Any]:
        """Oldest first, or by ordinal. Compose's `--index` counts them from 1."""
        found = list_replicas(self._app, namespace=service.key[0], workload=service.key[1])
        return sorted(found, key=lambda each: (each.stopping, each.ordinal, each.created_at_ms, each.id))
