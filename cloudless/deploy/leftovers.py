"""Finds what a Compose project without an app has left behind. For an app, the coordinator does."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax.labels import COMPOSE_DIRECTORY, COMPOSE_PROJECT, COMPOSE_SERVICE, COMPOSE_UPLOAD
from cloudless.core.translated.compose_names import label_value
from cloudless.deploy import Deployed, compose_apps

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2
    from cloudless.manifest import Parsed

_PROTECTIONS: Final = ("basic_auth", "forward_auth", "login", "allow_from", "deny_from", "private")


def former_routes(deployed: Deployed, read: Parsed) -> list[tuple[str, str, str]]:
    """Returns the kind, namespace and name of the routes that the files no longer define, with their secrets, in the
    order of deletion: a protected route goes after those that would inherit its requests. The routes of services that
    are not in `read`, such as those of other profiles, stay."""
    ours = [document for document in read.documents if COMPOSE_SERVICE in document.metadata.labels]
    services = {
        (doc.key[0], doc.metadata.labels.get(COMPOSE_PROJECT), doc.metadata.labels[COMPOSE_SERVICE]) for doc in ours
    }
    stated = {document.key for document in ours if document.kind.name == "Ingress"}
    found = list(deployed.listed("Ingress", [document.key for document in ours], COMPOSE_SERVICE))
    former = []
    for there in sorted(
        found, key=lambda route: any(field.name in _PROTECTIONS for field, _ in route.spec.ListFields())
    ):
        namespace, name, labels = there.metadata.namespace, there.metadata.name, there.metadata.labels
        is_ours = (namespace, labels.get(COMPOSE_PROJECT), labels[COMPOSE_SERVICE]) in services
        if is_ours and (namespace, name) not in stated:
            former.append(("Ingress", namespace, name))
            former += [("Secret", namespace, name)] if there.spec.basic_auth.secret == name else []
    return former


def superseded(deployed: Deployed, read: Parsed, *, keep_used: bool = True) -> list[tuple[str, str]]:
    """Returns the keys of the config maps with earlier versions of the uploaded directories. With `keep_used`, it omits
    those that a deployed workload mounts: its replicas still run, and `rollout undo` returns to it."""
    ours = {
        document.key: document.metadata.labels[COMPOSE_UPLOAD]
        for document in read.others
        if COMPOSE_UPLOAD in document.metadata.labels
    }
    uploads = {(namespace, upload) for (namespace, _), upload in ours.items()}
    earlier = [
        _key(there)
        for there in deployed.listed("ConfigMap", ours, COMPOSE_UPLOAD)
        if _key(there) not in ours and (there.metadata.namespace, there.metadata.labels[COMPOSE_UPLOAD]) in uploads
    ]
    if not keep_used or not earlier:
        return earlier
    used = {
        (there.metadata.namespace, source.name)
        for there in deployed.listed("Workload", earlier, COMPOSE_SERVICE)
        for volume in there.spec.volumes
        for source in volume.projected.config_maps
    }
    return [] if used.isdisjoint(earlier) else [key for key in earlier if key not in used]


def _key(resource: Any) -> tuple[str, str]:
    return resource.metadata.namespace, resource.metadata.name


def orphans_of(
    deployed: Deployed, read: Parsed, are_two: Callable[[str, str], bool] = lambda *_: False
) -> list[types_pb2.Workload]:
    """Returns the deployed workloads of the projects in `read` whose services have left the files."""
    found = []
    for model in read.projects:
        own = (
            document
            for document in read.documents
            if document.metadata.labels.get(COMPOSE_PROJECT) == label_value(model.name)
        )
        for namespace in sorted({document.metadata.namespace for document in own}):
            for orphan in compose_apps.orphans(
                compose_apps.of_project(deployed, "Workload", namespace, model.name), model
            ):
                recorded = orphan.metadata.annotations.get(COMPOSE_DIRECTORY)
                if model.is_named or not (recorded and are_two(recorded, str(model.directory))):
                    found.append(orphan)
    return found
