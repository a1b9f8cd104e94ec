"""A renamed directory is a new Compose project, whose empty volumes look like a loss of data."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2, control_pb2
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.core.translated.compose_names import repository
from cloudless.deploy.compose_apps import is_app_of, service_of
from cloudless.deploy.fabric import Fabric
from cloudless.deploy.requests import workload_batches
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.manifest import Parsed
from cloudless.wording import listed


def warnings(fabric: Fabric, read: Parsed) -> Iterator[str]:
    """Following this hint puts the project on the other's data, so names alone are not enough: many projects have a
    service `app`. The images and the paths of the data must be the same too."""
    (model,) = read.projects
    apps = [] if model.is_named else list(fabric.listed("App", [(fabric.namespace, "")], COMPOSE_PROJECT))
    if any(is_app_of(each, model.name) for each in apps):
        return
    built = [each.image for each in read.builds]
    for app in (each for each in apps if each.history):
        origin, name = app.history[-1].origin, app.metadata.labels[COMPOSE_PROJECT]
        if not origin.startswith("/") or os.path.exists(origin):
            continue
        ours = [each for batch in workload_batches(read.manifests, dry_run=True) for each in batch.workloads]
        theirs = _outline(_workloads(fabric, app), built=())
        if any(paths for _, _, paths in theirs) and theirs <= _outline(ours, built=built):
            before, now = _volumes(_workloads(fabric, app)), _volumes(ours)
            volumes = (
                "new volumes" if before.isdisjoint(now) else f"the existing data of {listed(sorted(before & now))}"
            )
            volumes += f" and new volumes {listed(sorted(now - before))}" if before & now and now - before else ""
            yield (
                f"warning: {model.name!r} is a new project, with {volumes}. The project {name!r} has the same "
                f"services, images and mounts, and its directory {origin} is not on this machine; if you renamed it, "
                f"add `name: {name}` to the file"
            )


def _workloads(fabric: Fabric, app: app_pb2.App) -> Iterator[control_pb2.WorkloadManifest]:
    """From its revision, because the app may be down."""
    request = app_pb2.GetAppContentRequest(namespace=app.metadata.namespace, name=app.metadata.name)
    with suppress(FailedPrecondition, NotFound):
        resources = fabric.call(rpc.GetAppContent, request).content.resources
        yield from (each.workload for each in resources if each.HasField("workload"))


def _volumes(workloads: Iterable[control_pb2.WorkloadManifest]) -> set[str]:
    return {volume.persistent.name for workload in workloads for volume in workload.spec.volumes} - {""}


def _outline(
    workloads: Iterable[control_pb2.WorkloadManifest], *, built: Collection[str]
) -> set[tuple[str, str, frozenset[str]]]:
    """Each service, its image and where it mounts volumes. A built image is named after its project."""
    found = set()
    for each in workloads:
        main, volumes = each.spec.containers[0], {v.name for v in each.spec.volumes if v.HasField("persistent")}
        image = "" if main.image in built or main.image.startswith(f"{BUILT_REGISTRY}/") else repository(main.image)
        found.add((service_of(each), image, frozenset(m.mount_path for m in main.volume_mounts if m.name in volumes)))
    return found
