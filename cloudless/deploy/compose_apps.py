"""Compares a Compose project with its app: the names of its services, its orphans, and what an apply leaves alone."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax.labels import COMPOSE_DIRECTORY, COMPOSE_ONE_OFF, COMPOSE_PROJECT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label, label_value, repository, short_names
from cloudless.deploy import Deployed
from cloudless.errors import Conflict

if TYPE_CHECKING:
    from google.protobuf.message import Message

    from cloudless.api.v1 import app_pb2, types_pb2
    from cloudless.manifest.compose_model import ComposeModel
    from cloudless.resources.app.model import App

Name = tuple[str, str]  # a kind, as in a manifest, and a name
UNLABELLED: Final = f"!{COMPOSE_PROJECT}"  # selects what belongs to no project, such as anonymous volumes
KINDS: Final = (  # users come first
    *("Ingress", "ProxyConfig", "Workload", "Service", "NetworkPolicy", "Secret", "ConfigMap", "Volume"),
)


def _listed(deployed: Deployed, kind: str, namespace: str, label: str = "") -> list[Any]:
    return list(deployed.listed(kind, [(namespace, "")], label))


def find_app(deployed: Deployed, namespace: str, project: str) -> app_pb2.App | None:
    """Returns the app with the project's name, whatever its source, or None."""
    get = getattr(deployed, "get", None)  # a `Fabric` has it, and other callers can only list
    apps = [get("App", namespace, dns_label(project))] if get else _listed(deployed, "App", namespace)
    return next((app for app in apps if app and app.metadata.name == dns_label(project)), None)


def _selector(project: str) -> str:
    """Returns the label selector of a Compose project's resources."""
    return f"{COMPOSE_PROJECT}={label_value(project)}"


def is_app_of(app: app_pb2.App | None, project: str) -> bool:
    return app is not None and app.metadata.labels.get(COMPOSE_PROJECT) == label_value(project)


def of_project(deployed: Deployed, kind: str, namespace: str, project: str) -> list[Any]:
    """Lists the project's records of one kind, except those that are being deleted."""
    found = _listed(deployed, kind, namespace, _selector(project))
    return [record for record in found if not getattr(record, "deleting", False)]


def service_of(resource: Any) -> str:
    """Returns the Compose service that the resource's label names, or ""."""
    return str(resource.metadata.labels.get(COMPOSE_SERVICE, ""))


def check_app(app: app_pb2.App | None, project: str) -> None:
    """Raises Conflict if the project would replace an app that is something else."""
    if app is not None and app.history and not is_app_of(app, project):
        theirs = app.metadata.labels.get(COMPOSE_PROJECT)
        source = f"the Compose project {theirs!r}" if theirs else f"a source of type {app.history[-1].source_type}"
        raise Conflict(
            f"app/{app.metadata.name} in namespace {app.metadata.namespace} comes from {source}",
            reason="OtherProject",
            remedy="give your project another name with -p, or another namespace with -n",
        )


def directories(deployed: Deployed, namespace: str, project: str) -> Iterator[str]:
    """Yields the directories that the project's workloads and data came from, as far as they are recorded."""
    stored = [record for kind in ("Workload", "Volume") for record in of_project(deployed, kind, namespace, project)]
    yield from (record.metadata.annotations.get(COMPOSE_DIRECTORY, "") for record in stored)
    app = find_app(deployed, namespace, project)
    volumes = [] if stored else [volume.metadata.name for volume in _listed(deployed, "Volume", namespace, UNLABELLED)]
    if app is not None and app.history and (stored or anonymous_volumes_of(app, volumes)):
        yield app.history[-1].origin


def check_directory(
    deployed: Deployed, namespace: str, model: ComposeModel, are_two: Callable[[str, str], bool]
) -> None:
    """Raises Conflict if the deployed project is from another directory of the same name. The two need no service in
    common: each would take the services of the other for orphans."""
    for recorded in directories(deployed, namespace, model.name) if not model.is_named else ():
        if recorded.startswith("/") and are_two(str(model.directory), recorded):
            raise Conflict(
                f"the project {model.name!r} in namespace {namespace} is the one in {recorded}, not the "
                f"one in {model.directory}",
                reason="OtherProject",
                remedy=f"give yours another name with -p, or another namespace with -n; if they are one project, add "
                f"-p {model.name}",
            )


def adopted_names(
    deployed: Deployed, namespace: str, model: ComposeModel, app: app_pb2.App | App | None
) -> dict[str, str]:
    """Returns the resource name that each service keeps from `apply -f`, for `ComposeSettings.adopted`. It keeps that
    even after `down`: its anonymous volumes are named after its workload, and others may refer to its Service."""
    project, here = label_value(model.name), [(namespace, "")]
    names = {
        service_of(record): record.metadata.name
        for kind in ("Service", "Workload")
        for record in deployed.listed(kind, here, _selector(model.name))
        if record.metadata.labels.get(COMPOSE_PROJECT) == project and service_of(record) and not is_one_off(record)
    }
    missing = {k: v for k, v in short_names(list(model.services)).items() if label_value(k) not in names}
    if not missing:
        return names
    workloads = list(deployed.listed("Workload", here, UNLABELLED))

    def is_taken(name: str) -> bool:
        """Returns whether a service or workload that is not being deleted has this name."""
        stored = (found for kind in ("Service", "Workload") for found in deployed.listed(kind, here, ""))
        return any(found.metadata.name == name and not getattr(found, "deleting", False) for found in stored)

    members = {member.name for revision in (app.history if app else ()) for member in revision.members}
    volumes = [volume.metadata.name for volume in deployed.listed("Volume", here, UNLABELLED) if not volume.deleting]
    for service, short in missing.items():
        prefixed = dns_label(f"{model.name}-{short}")
        # Volumes under the short name may be another project's, so those under its own name count first.
        has_data = anonymous_volumes(short, volumes) and not anonymous_volumes(prefixed, volumes)
        if any(_predates_labels(workload, service, model) for workload in workloads) or (
            prefixed not in members and (short in members or has_data) and not is_taken(short)
        ):
            names[label_value(service)] = short
    return names


def is_one_off(workload: types_pb2.Workload) -> bool:
    return bool(workload.metadata.labels.get(COMPOSE_ONE_OFF) == "True")


def _predates_labels(workload: types_pb2.Workload, service: str, model: ComposeModel) -> bool:
    """Returns whether the workload is this service's, from the first release, which did not label the workloads of a
    project without `name:`."""
    is_candidate = COMPOSE_PROJECT not in workload.metadata.labels and service_of(workload) == label_value(service)
    images = {
        repository(str(image)) for image in (workload.spec.containers[0].image, model.services[service].get("image"))
    }
    return is_candidate and "name" not in model.content and len(images) == 1


def anonymous_volumes(workload: str, volumes: Iterable[str]) -> list[str]:
    """Returns the workload's anonymous volumes, found by name as they have no labels; see `anonymous_volume_name`."""
    return [name for name in volumes if re.fullmatch(rf"(.*-)?[0-9a-f]{{6}}-{workload}-\d+", name)]


def anonymous_volumes_of(app: Any | None, volumes: Collection[str]) -> set[str]:
    """Returns the anonymous volumes of the workloads in all of an app's revisions, also those removed by `down`."""
    members = (member for revision in (app.history if app else ()) for member in revision.members)
    workloads = {member.name for member in members if member.kind == "Workload"}
    return {volume for name in workloads for volume in anonymous_volumes(name, volumes)}


def orphans(workloads: Iterable[types_pb2.Workload], model: ComposeModel) -> list[Any]:
    """Returns the project's workloads whose service is in no profile of its files."""
    defined = {"", *map(label_value, model.services)}
    return [workload for workload in workloads if service_of(workload) not in defined and not is_one_off(workload)]


def orphan_warning(workload: types_pb2.Workload, command: str = "") -> str:
    namespace, name = workload.metadata.namespace, workload.metadata.name
    command = command or f"cloudlessctl -n {namespace} delete workload/{name} service/{name}"
    return (
        f"warning: workload/{workload.metadata.name} is an orphan: it is not in the "
        f"project's files, and keeps its replicas and ports; to remove it: {command}"
    )


def stored_resources(deployed: Deployed, namespace: str, project: str) -> dict[Name, Any]:
    return {
        (kind, record.metadata.name): record
        for kind in KINDS
        for record in of_project(deployed, kind, namespace, project)
    }


def needed_by(resources: Mapping[Name, Any], workloads: Collection[str]) -> set[Name]:
    """Returns the names of these workloads, their Services and routes, what they mount, and the project's network
    policies. `resources` are documents or the API's records."""
    found = {("Workload", name) for name in workloads}
    services = {
        n for (kind, n), resource in resources.items() if kind == "Service" and resource.spec.workload in workloads
    }
    for (kind, name), resource in resources.items():
        if (kind == "Service" and name in services) or (kind == "NetworkPolicy" and workloads):
            found.add((kind, name))
        elif kind == "Ingress" and any(rule.service in services for rule in resource.spec.rules):
            found |= {(kind, name), ("Secret", name), ("Secret", getattr(resource.spec.basic_auth, "secret", name))}
        elif kind == "Workload" and name in workloads:
            found |= _mounted(resource.spec)
    return found & resources.keys()


def with_secrets(resources: Mapping[Name, Any], configs: Iterable[Any]) -> set[Name]:
    """Returns the names of these proxy configs, and of the secrets of their middlewares."""
    found = set()
    for config in configs:
        found.add(("ProxyConfig", config.metadata.name))
        found |= {
            ("Secret", middleware.basic_auth.secret) for middleware in config.spec.middlewares if middleware.basic_auth
        }
    return found & resources.keys()


def proxy_configs(resources: Mapping[Name, Message]) -> list[Any]:
    return [resource for (kind, _), resource in resources.items() if kind == "ProxyConfig"]


def _mounted(given: Any) -> set[Name]:
    """Returns the config maps, secrets and volumes that a workload's spec uses."""
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.containers import references
    from cloudless.core.spec import WorkloadSpec

    spec = given if isinstance(given, WorkloadSpec) else from_proto(given, WorkloadSpec)
    return {
        *(("ConfigMap", name) for name in references.config_map_names(spec)),
        *(("Secret", name) for name in references.secret_names(spec)),
        *(("Secret", secret.name) for secret in spec.image_pull_secrets),
        *(("Volume", volume.persistent.name) for volume in spec.volumes if volume.persistent),
    }
