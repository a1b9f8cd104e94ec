"""Finds the Compose project that a command line refers to: its files, its name and its deployed services."""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from graphlib import TopologicalSorter
from typing import TYPE_CHECKING, Any

from cloudless.core.syntax.labels import COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label, label_value
from cloudless.core.translated.compose_settings import ComposeSettings
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output.file_names import FileNames
from cloudless.ctl.resources import Query, compose_directories, manifests
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.ctl.resources.replica.resource import REPLICA
from cloudless.deploy import compose_apps
from cloudless.errors import NotFound
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2
    from cloudless.manifest import FileProblem, Parsed, Source
    from cloudless.manifest.compose_model import ComposeModel


@dataclass(frozen=True, slots=True)
class Service:
    """Describes a deployed service. One with `network_mode: service:OTHER` is a container in the workload of the
    other."""

    name: str
    workload: Any  # the API's record
    container: str

    @property
    def key(self) -> tuple[str, str]:
        return self.workload.metadata.namespace, self.workload.metadata.name


class Project:
    """Represents a Compose project. It reads files and calls the API on first use; any member may raise
    CloudlessError."""

    def __init__(self, app: App, files: Sequence[str], settings: ComposeSettings) -> None:
        self._app, self._given, self.settings = app, tuple(files), settings
        self._is_checked = False
        self.names = FileNames()  # of the resources that were rendered or listed

    @classmethod
    def of(cls, app: App, *, import_data: bool = False) -> Project:
        """Returns the project that the flags of `compose` select."""
        settings = replace(app.settings.flags["compose_settings"], import_data=import_data)
        return cls(app, app.settings.flags["compose_files"], settings)

    def use_file_names(self) -> None:
        """Makes later messages name services and volumes as the Compose file does, unless --verbose is given."""
        if not self._app.settings.verbose:
            self._app.reword = self.names.reworded

    @cached_property
    def _found(self) -> list[str]:
        """Returns the paths of the Compose files: those given, or else the nearest project's."""
        start = manifests.working_directory() / self.settings.project_directory
        return list(self._given) or compose_directories.nearest_project(self._app.environment, start)

    @cached_property
    def sources(self) -> list[Source]:
        """Returns the project's Compose files as sources, or raises a usage error if there are none."""
        if not self._found:
            remedy = "change to the project's directory, or give its file: cloudlessctl compose -f FILE ..."
            raise usage("there is no compose.yaml or docker-compose.yml in this directory or its parents", remedy)
        return list(manifests.sources_of(self._app, self._found))

    @cached_property
    def model(self) -> ComposeModel:
        """Loads the project's Compose model, raising on its problems, and learns its volumes' names."""
        from cloudless.manifest.foreign.compose.files.model import load_model

        model, problems = load_model(
            [(source.name, source.data) for source in self.sources], manifests.workstation(self._app, self.settings)
        )
        manifests.refuse_problems(self._app, problems)
        assert model is not None
        self.names.learn_volumes(model)
        return model

    def command_to_start(self, taken_down: str) -> str:
        """Returns the command that deploys a service again. It takes the name from `Exposure.taken_down`."""
        names = {dns_label(name): name for name in self.model.services} if self.has_file else {}
        return f"cloudlessctl compose up -d {names.get(taken_down, 'SERVICE')}"

    def require(self, names: Sequence[str]) -> None:
        """Raises NotFound unless the files have each of these services, in any profile."""
        self._require(names, self.model.services)

    def _require(self, names: Sequence[str], known: Collection[str]) -> None:
        """Raises `NotFound` for the first name that is not a known service of the project."""
        for name in names:
            if name not in known:
                hint = f"its services are {listed(sorted(known))}" if known else "`cloudlessctl compose ls` lists them"
                what = f"has no service {name!r}" if known else f"is not deployed in namespace {self.key[0]}"
                raise NotFound(f"the project {self.name!r} {what}", reason="NoSuchService", remedy=hint)

    def render(
        self,
        names: Sequence[str] = (),
        *,
        more: Sequence[Source] = (),
        offline: bool = False,
        consequence: str = "",
        is_shown: Callable[[FileProblem], bool] | None = None,
    ) -> Parsed:
        """Translates the project's files into the resources of an app.

        As in Compose, naming a service enables its profiles. `more` are override files. With `offline`, deployed
        services may have other names.
        """
        self.require(names)
        profiles = tuple(sorted(self.model.profiles | self.model.profiles_of(names)))
        local = manifests.workstation(self._app, replace(self.settings, profiles=profiles, app=True))
        if not offline:
            local = manifests.connected(self._app, local, adopting=True)
        read = manifests.read_sources(
            self._app, [*self.sources, *more], local, consequence=consequence, is_shown=is_shown
        )
        if read.projects[1:]:
            raise usage("these files are separate projects, with different names", "give the files of one project")
        for document in read.documents:
            self.names.learn(document.kind.name, [document])
        return read

    @property
    def has_file(self) -> bool:
        """Returns whether the command uses the Compose file. As in Compose, it does not if only -p is given."""
        if self.settings.project_name:
            return bool(self._given)
        return bool(self._found or not self._app.environment.get("COMPOSE_PROJECT_NAME"))

    @cached_property
    def name(self) -> str:
        """Returns the project's name from its files, or without any from the flag or COMPOSE_PROJECT_NAME."""
        if self.has_file:
            return self.model.name
        return self.settings.project_name or self._app.environment["COMPOSE_PROJECT_NAME"]

    @property
    def key(self) -> tuple[str, str]:
        """Returns the namespace and name of the project's app."""
        return self._app.namespace, dns_label(self.name)

    def listed(self, kind: str) -> list[Any]:
        """Returns the project's stored resources of a kind, read again on each call."""
        found = compose_apps.of_project(self._app.fabric, kind, self.key[0], self.name)
        self.names.learn(kind, found)
        return found

    def all_replicas(self) -> list[types_pb2.Replica]:
        return REPLICA.items(self._app, Query(self.key[0], selector=f"{COMPOSE_PROJECT}={label_value(self.name)}"))[0]

    def deployed(self) -> list[Service]:
        """Fetches all deployed services, also orphans, each after those that it depends on."""
        workloads = {item.metadata.name: item for item in self.listed("Workload") if _is_service(item)}
        if self.has_file and not self._is_checked:
            self._app.fabric.check_directory(self.model)
            self._is_checked = True
        found = {
            name: [Service(workload.metadata.labels[COMPOSE_SERVICE], workload, workload.spec.containers[0].name)]
            for name, workload in workloads.items()
        }
        if any(len(workload.spec.containers) > 1 for workload in workloads.values()):
            for service in self.listed("Service"):
                name, host = service.metadata.labels.get(COMPOSE_SERVICE, ""), workloads.get(service.spec.workload)
                joined = {dns_label(f"with-{dns_label(name, unique_by=unique)}") for unique in ("", name)}
                containers = host.spec.containers[1:] if host is not None else ()
                for container in (spec.name for spec in containers if spec.name in joined):
                    found[service.spec.workload].append(Service(name, host, container))
        needs = {name: [need.workload for need in workloads[name].spec.depends_on] for name in sorted(workloads)}
        return [service for name in TopologicalSorter(needs).static_order() for service in found.get(name, ())]

    def services(self, names: Sequence[str] = ()) -> list[Service]:
        """Returns the deployed ones among the named services, in the order of `deployed`.

        Without names, returns those of the enabled profiles, or all if there is no file. Raises NotFound for a name
        that is neither in the file nor deployed.
        """
        deployed = self.deployed()
        known = {*(service.name for service in deployed), *(self.model.services if self.has_file else ())}
        if not self.has_file and not known.issuperset(names):
            known.update(filter(None, map(compose_apps.service_of, self.listed("ProxyConfig"))))
        self._require(names, known)
        wanted = names or (self.model.enabled if self.has_file else known)
        return [service for service in deployed if service.name in wanted]

    def service(self, name: str) -> Service:
        """Returns a deployed service. Raises NotFound, also if the service is in the file but not deployed."""
        for match in self.services([name]):
            return match
        remedy = f"start it: cloudlessctl compose up -d {name}"
        raise NotFound(f"the service {name!r} is not running", reason="ServiceNotRunning", remedy=remedy)

    def replicas(self, service: Service) -> list[types_pb2.Replica]:
        """Returns the service's replicas, oldest first or by ordinal. Compose's `--index` counts them from 1."""
        return ordered(list_replicas(self._app, namespace=service.key[0], workload=service.key[1]))


def _is_service(workload: types_pb2.Workload) -> bool:
    return COMPOSE_SERVICE in workload.metadata.labels and not compose_apps.is_one_off(workload)


def ordered(replicas: Sequence[types_pb2.Replica]) -> list[types_pb2.Replica]:
    """Sorts replicas by ordinal and then by age, with those that are stopping last."""
    return sorted(replicas, key=lambda replica: (replica.stopping, replica.ordinal, replica.created_at_ms, replica.id))


def chosen_workloads(read: Parsed, names: Sequence[str], *, with_dependencies: bool) -> set[str]:
    """Returns the workload names of the named services, or all if none is named."""
    needs = {item.metadata.name: [need.workload for need in item.spec.depends_on] for item in read.manifests}
    labels = set(map(label_value, names))
    found = [
        service.spec.workload for service in read.services if service.metadata.labels.get(COMPOSE_SERVICE) in labels
    ]
    for name in found if with_dependencies else ():  # the list grows
        found += [needed for needed in needs[name] if needed not in found]
    return set(found if names else needs)
