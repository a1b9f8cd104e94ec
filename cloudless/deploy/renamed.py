"""Refuses a project whose directory was renamed, which makes it a new project whose volumes are empty."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2, control_pb2
from cloudless.core.rules.image import BUILT_REGISTRY
from cloudless.core.syntax.labels import COMPOSE_PROJECT
from cloudless.core.translated.compose_names import repository
from cloudless.deploy import NOTHING
from cloudless.deploy.compose_apps import is_app_of, service_of
from cloudless.deploy.fabric import Fabric
from cloudless.deploy.requests import workload_batches
from cloudless.errors import Conflict, FailedPrecondition, NotFound
from cloudless.manifest import Parsed
from cloudless.wording import listed


def refuse(fabric: Fabric, read: Parsed) -> None:
    """Raises Conflict if the new project looks like a deployed one whose directory is gone. Following the hint puts it
    on the other's data, so the images and data paths must match too: many projects have a service `app`."""
    (model,) = read.projects
    apps = [] if model.is_named else list(fabric.listed("App", [(fabric.namespace, "")], COMPOSE_PROJECT))
    if any(is_app_of(app, model.name) for app in apps):
        return
    built = [build.image for build in read.builds]
    for app in (candidate for candidate in apps if candidate.history):
        origin, name = app.history[-1].origin, app.metadata.labels[COMPOSE_PROJECT]
        if not origin.startswith("/") or os.path.exists(origin):
            continue
        ours = [workload for batch in workload_batches(read.manifests, dry_run=True) for workload in batch.workloads]
        theirs = _outline(_workloads(fabric, app), built=())
        if any(paths for _, _, paths in theirs) and theirs <= _outline(ours, built=built):
            before, now = _volumes(_workloads(fabric, app)), _volumes(ours)
            volumes = (
                "new volumes" if before.isdisjoint(now) else f"the existing data of {listed(sorted(before & now))}"
            )
            volumes += f" and new volumes {listed(sorted(now - before))}" if before & now and now - before else ""
            raise Conflict(
                f"{model.name!r} would be a new project, with {volumes}. The project {name!r} has the same services, "
                f"images and mounts, and its directory {origin} is not on this machine{NOTHING}",
                reason="OtherProject",
                remedy=f"if you renamed it, add `name: {name}` to the file; for a new project, add -p {model.name}",
            )


def _workloads(fabric: Fabric, app: app_pb2.App) -> Iterator[control_pb2.WorkloadManifest]:
    """Yields an app's workloads from its current revision, because the app may be down."""
    request = app_pb2.GetAppContentRequest(namespace=app.metadata.namespace, name=app.metadata.name)
    with suppress(FailedPrecondition, NotFound):
        resources = fabric.call(rpc.GetAppContent, request).content.resources
        yield from (resource.workload for resource in resources if resource.HasField("workload"))


def _volumes(workloads: Iterable[control_pb2.WorkloadManifest]) -> set[str]:
    """Returns the names of the persistent volumes that the workloads use."""
    return {volume.persistent.name for workload in workloads for volume in workload.spec.volumes} - {""}


def _outline(
    workloads: Iterable[control_pb2.WorkloadManifest], *, built: Collection[str]
) -> set[tuple[str, str, frozenset[str]]]:
    """Returns each service with its image and its volumes' mount paths. A built image counts as empty, because it is
    named after its project."""
    found = set()
    for workload in workloads:
        main, volumes = (
            workload.spec.containers[0],
            {volume.name for volume in workload.spec.volumes if volume.HasField("persistent")},
        )
        image = "" if main.image in built or main.image.startswith(f"{BUILT_REGISTRY}/") else repository(main.image)
        found.add(
            (
                service_of(workload),
                image,
                frozenset(mount.mount_path for mount in main.volume_mounts if mount.name in volumes),
            )
        )
    return found
