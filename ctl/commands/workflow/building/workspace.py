"""Fits the tasks of compiled DAGs to the fabric: the volume that they share, and their memory under a quota."""

import contextlib
import dataclasses
import json
import re
from collections.abc import Callable, Iterable, Sequence
from itertools import chain, count
from pathlib import Path
from typing import Final

from cloudless.airflow_runtime import PACKAGE, layout
from cloudless.api import rpc
from cloudless.api.v1 import airflow_pb2, configmap_pb2, quota_pb2, volume_pb2, workflow_pb2
from cloudless.core.quick import replace
from cloudless.core.rules.volume import root_mount
from cloudless.core.spec import EnvVar, VolumeMount, WorkloadSpec
from cloudless.ctl.app import App
from cloudless.ctl.resources import Query
from cloudless.ctl.resources.node.resource import NODE
from cloudless.errors import InvalidArgument, NotFound, PermissionDenied
from cloudless.manifest import Parsed, Source, parse
from cloudless.resources.document import Document
from cloudless.resources.quota.model import MEMORY_LIMITS
from cloudless.resources.workflow.manifest import WorkflowManifest
from cloudless.resources.workflow.model import WorkflowStep
from cloudless.wording import listed
from cloudless.workflow.step_jobs import EARLY_VARIABLE

_SETTINGS: Final = "airflow"
_TURN_ON: Final = (
    f"run `cloudlessctl configmap create {_SETTINGS} -n {{}} --from-literal {layout.SETTING}=on` (if the config map "
    "exists, add that key), and apply the files again"
)
_VOLUME: Final = {"apiVersion": "cloudless.dev/v1", "kind": "Volume", "metadata": {"name": layout.VOLUME}, "spec": {}}


def with_workspace(app: App, parsed: Parsed) -> Parsed:
    """Returns `parsed` with its DAGs' tasks fitted to the workspace and the quota. Raises CloudlessError.

    It adds the volume if that is missing, or makes tasks that do not mount it.
    """
    dags = [doc for doc in parsed.of(WorkflowManifest) if doc.file.endswith(".py")]
    exists = any((doc.kind.name, doc.metadata.name) == ("Volume", layout.VOLUME) for doc in parsed.rest) or _exists(app)
    setting, sharing = _setting(app), list(filter(_mounts_workspace, dags))
    can_share = sharing and setting != "off" and (exists or _can_be_made(app))
    directories = _directories(app, sharing, is_asked=setting == "on") if can_share else {}
    if exists and (
        leaving := [dag.metadata.name for dag in dags if dag.key not in directories and _has_files(app, dag)]
    ):
        app.note(
            f"warning: the tasks of {listed(leaving)} no longer mount volume/{layout.VOLUME}, which has their files "
            f"and is kept. They start without those files; to keep using them, set {layout.SETTING}=on in the config "
            f'map {_SETTINGS}, and remove any "workspace": False from their executor_config'
        )
    applied = _applied(app, [dag for dag in dags if dag.key in directories])
    is_limited, keys = _needs_limits(app), {dag.key for dag in dags}

    def fitted(document: Document) -> Document:
        """Returns a selected workflow with its jobs fitted and stamped, and other documents unchanged."""
        if not isinstance(document, WorkflowManifest) or document.key not in keys:
            return document
        document = _with_jobs(document, lambda job: _fitted(job, directories.get(document.key), is_limited=is_limited))
        return (
            _with_jobs(document, lambda job: _stamped(job, applied[document.key]))
            if document.key in applied
            else document
        )

    added = [Source("Airflow's tasks", json.dumps(_VOLUME))] if directories and not exists else []
    return dataclasses.replace(parsed, rest=(*parse(added, namespace=app.namespace).rest, *map(fitted, parsed.rest)))


def for_older_image(parsed: Parsed) -> Parsed:
    """Returns the DAGs with the jobs that the runtime in an image of release 0.3 expects."""

    def older(job: WorkloadSpec) -> WorkloadSpec:
        """Returns the job without the mounts and the variable that an older image does not support."""
        task, *others = job.containers
        mounts = tuple(mount for mount in task.volume_mounts if not _needs_root_volume(mount))
        env = tuple(var for var in task.env if var.name != EARLY_VARIABLE)
        return replace(job, containers=(replace(task, volume_mounts=mounts, env=env), *others))

    rest = (_with_jobs(doc, older) if isinstance(doc, WorkflowManifest) else doc for doc in parsed.rest)
    return dataclasses.replace(parsed, rest=tuple(rest))


def _needs_root_volume(mount: VolumeMount) -> bool:
    """Returns whether the mount is the system or home directory of the workspace volume."""
    return mount.name == layout.VOLUME and mount.sub_path in (layout.SYSTEM, layout.HOME)


def _applied(app: App, dags: Sequence[WorkflowManifest]) -> dict[tuple[str, str], int]:
    """Returns for each DAG the number by which its tasks tell a return to earlier files from an old run. It is the time
    of the apply that changed the image, so that applying the same files again changes nothing."""
    stored = {dag.key: _variables(_stored_steps(app, dag.metadata.name)) for dag in dags}
    numbers = {key: env.get(layout.APPLIED_VARIABLE, "") for key, env in stored.items()}
    found = {key: int(text) if text.isdecimal() else 0 for key, text in numbers.items()}
    images = {dag.key: _variables(dag.spec.steps).get(layout.IMAGE_VARIABLE) for dag in dags}
    changed = {image for key, image in images.items() if stored[key].get(layout.IMAGE_VARIABLE) != image}
    new = max([app.clock.now_ms(), *(number + 1 for number in found.values())])  # the last client's clock may be ahead
    return {key: new if image in changed else found[key] for key, image in images.items()}


def _variables(steps: Iterable[workflow_pb2.WorkflowStep | WorkflowStep]) -> dict[str, str]:
    """Returns the variables of the tasks in the steps, which are messages or records."""
    containers = (container for step in steps if step.job for container in step.job.containers[:1])
    return {variable.name: variable.value for container in containers for variable in container.env}


def _stamped(job: WorkloadSpec, applied: int) -> WorkloadSpec:
    """Returns the job with the number of its apply in a variable, if its task mounts the workspace at /."""
    task, *others = job.containers
    if not applied or not root_mount(task):
        return job
    env = (*task.env, EnvVar(layout.APPLIED_VARIABLE, str(applied)))
    return replace(job, containers=(replace(task, env=env), *others))


def _has_files(app: App, dag: WorkflowManifest) -> bool:
    """Returns whether the stored DAG has a directory in the workspace."""
    return bool(_stored_directory(app, dag.metadata.name))


def _directories(app: App, dags: Sequence[WorkflowManifest], *, is_asked: bool) -> dict[tuple[str, str], str]:
    """Returns the project's directory in the workspace for each DAG that gets one.

    A stored DAG keeps its own wherever its files are now. One that has none is not moved to one node unasked, and nor
    are new DAGs of its project.
    """
    stored = {dag.key: _stored_directory(app, dag.metadata.name) for dag in dags}
    found: dict[tuple[str, str], str] = {}
    for root in sorted({_root(dag) for dag in dags}):
        own = {dag.key: stored[dag.key] for dag in dags if _root(dag) == root}
        known = next(filter(None, own.values()), None)
        if known or is_asked or "" not in own.values():
            known = known or _new_directory(app, root, dags, taken=found.values())
            found |= {key: directory or known for key, directory in own.items() if is_asked or directory != ""}
    if len(found) < len(dags):
        app.note(
            f"note: the tasks of {len(dags) - len(found)} of these DAGs share no files, as before; to give them a "
            f"workspace on one node, {_TURN_ON.format(app.namespace)}"
        )
    return found


def _new_directory(app: App, root: Path, applied: Sequence[WorkflowManifest], *, taken: Iterable[str]) -> str:
    """Returns the workspace directory of a stored DAG of this project, or else an unused one.

    Two projects in one directory would read each other's data, and many are in a directory `airflow`. A stored DAG is
    of this project if its file is here, and is not one of those that now define other DAGs.
    """
    files, used = {Path(doc.file).resolve() for doc in applied}, set(taken)
    for dag in rpc.ListDags(app.client, airflow_pb2.ListDagsRequest(namespace=app.namespace)).dags:
        if dag.file and (directory := _stored_directory(app, dag.name)):
            if (file := root / dag.file).is_file() and file.resolve() not in files:
                return directory
            used.add(directory)
    name = layout.PROJECTS + (re.sub(r"[^\w-]+", "-", root.name, flags=re.ASCII).strip("-")[:100] or "default")
    free = next(option for option in chain([name], (f"{name}-{number}" for number in count(2))) if option not in used)
    if free != name:
        app.note(f"note: other DAGs have their files in {name} of volume/{layout.VOLUME}, so these get {free}")
    return free


def _exists(app: App) -> bool:
    """Returns whether the workspace volume exists."""
    try:
        rpc.GetVolume(app.client, volume_pb2.GetVolumeRequest(namespace=app.namespace, name=layout.VOLUME))
    except NotFound:
        return False
    return True


def _setting(app: App) -> str:
    """Returns the config map's workspace setting: "on", "off", or "" if it is not stated."""
    try:
        found = rpc.GetConfigMap(app.client, configmap_pb2.GetConfigMapRequest(namespace=app.namespace, name=_SETTINGS))
    except NotFound:
        return ""
    value = found.configmap.spec.data.get(layout.SETTING, "").strip().lower()
    if value not in ("", "on", "off"):
        what = f"{layout.SETTING} in the config map {_SETTINGS} is {value[:40]!r}"
        raise InvalidArgument(what, reason="BadValue", remedy="set it to on or off")
    return str(value)


def _can_be_made(app: App) -> bool:
    """Returns whether a node may be able to hold the workspace volume, and warns if none can."""
    with contextlib.suppress(PermissionDenied):
        views, _ = NODE.items(app, Query())
        if views and not any(view.node.device.owner.volume_bytes for view in views):
            app.note(
                "warning: no node lends disk space for volumes, so tasks share no files and keep none; "
                "`cloudless-agent doctor` on a node names the cause. Once one does, " + _TURN_ON.format(app.namespace)
            )
            return False
    return True


def _needs_limits(app: App) -> bool:
    """Returns whether a quota of the namespace restricts memory limits."""
    quotas = rpc.ListQuotas(app.client, quota_pb2.ListQuotasRequest(options={"namespace": app.namespace})).quotas
    return any(MEMORY_LIMITS in quota.spec.hard for quota in quotas)


def _mounts_workspace(document: WorkflowManifest) -> bool:
    return any(volume.name == layout.VOLUME for step in document.spec.steps if step.job for volume in step.job.volumes)


def _root(document: WorkflowManifest) -> Path:
    """Returns the DAG's project directory: the parent of an enclosing `dags`, or else the file's own."""
    directory = Path(document.file).absolute().parent.resolve()
    return next((path.parent for path in (directory, *directory.parents) if path.name == "dags"), directory)


def _stored_steps(app: App, name: str) -> Sequence[workflow_pb2.WorkflowStep]:
    """Fetches the steps of the stored workflow, or returns none if it does not exist."""
    request = workflow_pb2.GetWorkflowRequest(namespace=app.namespace, name=name)
    try:
        return rpc.GetWorkflow(app.client, request).workflow.spec.steps
    except NotFound:
        return ()


def _stored_directory(app: App, name: str) -> str | None:
    """Returns a stored DAG's directory in the workspace: "" if its tasks have no workspace, None if it has no tasks."""
    containers = [container for step in _stored_steps(app, name) for container in step.job.containers]
    mounts = [mount for container in containers for mount in container.volume_mounts if mount.name == layout.VOLUME]
    own = (str(mount.sub_path) for mount in mounts if mount.sub_path.startswith(layout.PROJECTS))
    return next(own, "" if containers and not mounts else None)


def _with_jobs(document: WorkflowManifest, change: Callable[[WorkloadSpec], WorkloadSpec]) -> WorkflowManifest:
    """Returns the workflow with `change` applied to the job of every step."""

    def steps(listed: Sequence[WorkflowStep]) -> tuple[WorkflowStep, ...]:
        return tuple(replace(step, job=change(step.job)) if step.job else step for step in listed)

    spec = replace(document.spec, steps=steps(document.spec.steps), on_exit=steps(document.spec.on_exit))
    return dataclasses.replace(document, spec=spec)


def _fitted(job: WorkloadSpec, project: str | None, *, is_limited: bool) -> WorkloadSpec:
    """Returns an Airflow task's job with its `project` directory mounted (None: no workspace), and limited if asked."""
    task, *others = job.containers
    if PACKAGE not in task.command:
        return job
    mounts = tuple(
        replace(mount, sub_path=project) if mount.name == layout.VOLUME and layout.PROJECTS in mount.sub_path else mount
        for mount in task.volume_mounts
        if project or mount.name != layout.VOLUME
    )
    resources = replace(task.resources, unlimited=task.resources.unlimited and not is_limited)
    volumes = tuple(volume for volume in job.volumes if project or volume.name != layout.VOLUME)
    return replace(job, volumes=volumes, containers=(replace(task, volume_mounts=mounts, resources=resources), *others))
