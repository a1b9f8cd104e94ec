"""Fits the tasks of compiled DAGs to the fabric: the volume that they share, and their memory under a quota."""

from __future__ import annotations

import contextlib
import dataclasses
import json
import re
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Final

from cloudless.airflow_runtime import PACKAGE, layout
from cloudless.api import rpc
from cloudless.api.v1 import configmap_pb2, quota_pb2, volume_pb2, workflow_pb2
from cloudless.core.quick import replace
from cloudless.core.spec import WorkloadSpec
from cloudless.ctl.app import App
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.node.resource import NODE
from cloudless.errors import InvalidArgument, NotFound, PermissionDenied
from cloudless.manifest import Parsed, Source, parse
from cloudless.resources.document import Document
from cloudless.resources.quota.model import MEMORY_LIMITS
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.resources.workflow.model import WorkflowStep

_SETTINGS: Final = "airflow"
_VOLUME: Final = {"apiVersion": "cloudless.dev/v1", "kind": "Volume", "metadata": {"name": layout.VOLUME}, "spec": {}}


def with_workspace(app: App, parsed: Parsed) -> Parsed:
    """`parsed` with the volume if it is missing, or with tasks that do not mount it. Raises CloudlessError."""
    dags = [each for each in parsed.of(WorkflowManifest) if each.file.endswith(".py")]
    exists = any((x.kind.name, x.metadata.name) == ("Volume", layout.VOLUME) for x in parsed.rest) or _exists(app)
    is_shared = any(map(_mounts, dags)) and _is_wanted(app) and (exists or _can_be_made(app))
    is_limited, roots = _needs_limits(app), {each.key: _root(each) for each in dags}
    names = {root: _name(app, root, [x for x in dags if roots[x.key] == root]) for root in set(roots.values())}

    def fitted(document: Document) -> Document:
        if not isinstance(document, WorkflowManifest) or document.key not in roots:
            return document
        name = names[roots[document.key]] if is_shared else None
        return _with_jobs(document, lambda job: _fitted(job, name, is_limited=is_limited))

    added = [Source("Airflow's tasks", json.dumps(_VOLUME))] if is_shared and not exists else []
    return dataclasses.replace(parsed, rest=(*parse(added, namespace=app.namespace).rest, *map(fitted, parsed.rest)))


def _exists(app: App) -> bool:
    try:
        rpc.GetVolume(app.client, volume_pb2.GetVolumeRequest(namespace=app.namespace, name=layout.VOLUME))
    except NotFound:
        return False
    return True


def _is_wanted(app: App) -> bool:
    try:
        found = rpc.GetConfigMap(app.client, configmap_pb2.GetConfigMapRequest(namespace=app.namespace, name=_SETTINGS))
    except NotFound:
        return True
    value = found.configmap.spec.data.get(layout.SETTING, "on").strip().lower()
    if value not in ("on", "off"):
        what = f"{layout.SETTING} in the config map {_SETTINGS} is {value[:40]!r}"
        raise InvalidArgument(what, reason="BadValue", remedy="set it to on or off")
    return bool(value == "on")


def _can_be_made(app: App) -> bool:
    with contextlib.suppress(PermissionDenied):
        views, _ = NODE.items(app, Query())
        if views and not any(view.node.device.owner.volume_bytes for view in views):
            app.note(
                "warning: no node lends disk space for volumes, so tasks share no files and keep none; "
                "`cloudless-agent doctor` on a node names the cause. Apply the files again once one does"
            )
            return False
    return True


def _needs_limits(app: App) -> bool:
    quotas = rpc.ListQuotas(app.client, quota_pb2.ListQuotasRequest(options={"namespace": app.namespace})).quotas
    return any(MEMORY_LIMITS in each.spec.hard for each in quotas)


def _mounts(document: WorkflowManifest) -> bool:
    return any(each.name == layout.VOLUME for step in document.spec.steps if step.job for each in step.job.volumes)


def _root(document: WorkflowManifest) -> Path:
    directory = Path(document.file).absolute().parent.resolve()
    return next((each.parent for each in (directory, *directory.parents) if each.name == "dags"), directory)


def _name(app: App, root: Path, dags: Sequence[WorkflowManifest]) -> str:
    """Of the project's directory in the volume. Stored DAGs keep theirs, wherever their files are now."""
    for document in dags:
        request = workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=document.metadata.name)
        with contextlib.suppress(NotFound):
            for step in rpc.GetWorkflow(app.client, request).workflow.spec.steps:
                for mount in (each for container in step.job.containers for each in container.volume_mounts):
                    if mount.name == layout.VOLUME and mount.sub_path.startswith(layout.PROJECTS):
                        return str(mount.sub_path)
    return layout.PROJECTS + (re.sub(r"[^\w-]+", "-", root.name, flags=re.ASCII).strip("-")[:100] or "default")


def _with_jobs(document: WorkflowManifest, change: Callable[[WorkloadSpec], WorkloadSpec]) -> WorkflowManifest:
    def steps(listed: Sequence[WorkflowStep]) -> tuple[WorkflowStep, ...]:
        return tuple(replace(each, job=change(each.job)) if each.job else each for each in listed)

    spec = replace(document.spec, steps=steps(document.spec.steps), on_exit=steps(document.spec.on_exit))
    return dataclasses.replace(document, spec=spec)


def _fitted(job: WorkloadSpec, project: str | None, *, is_limited: bool) -> WorkloadSpec:
    """`project` None: it gets no workspace."""
    task, *others = job.containers
    if PACKAGE not in task.command:
        return job
    mounts = tuple(
        replace(each, sub_path=project) if each.name == layout.VOLUME and layout.PROJECTS in each.sub_path else each
        for each in task.volume_mounts
        if project or each.name != layout.VOLUME
    )
    resources = replace(task.resources, unlimited=task.resources.unlimited and not is_limited)
    volumes = tuple(each for each in job.volumes if project or each.name != layout.VOLUME)
    return replace(job, volumes=volumes, containers=(replace(task, volume_mounts=mounts, resources=resources), *others))
