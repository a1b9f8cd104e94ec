"""Copies the large bind mounts of a Compose file into their new volumes, before any replica uses them."""

from __future__ import annotations

import shlex
from dataclasses import replace
from typing import TYPE_CHECKING, Final

from cloudless.api.v1 import control_pb2, convert
from cloudless.ctl.app import App
from cloudless.ctl.commands.cp.transfer import is_empty, upload
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.stub import fill_spec
from cloudless.ctl.resources.volume import wait
from cloudless.ctl.resources.volume.resource import STUB, VOLUME, phase
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.volume.manifest import VolumeManifest
from cloudless.resources.volume.model import INITIAL_BYTES

if TYPE_CHECKING:
    from cloudless.manifest import Parsed
    from cloudless.manifest.local_work import VolumeUpload

_AGAIN: Final = "apply again; no workload was applied"
_UPLOADING: Final = "compose.cloudless.dev/uploading"  # annotation, until `apply` writes the volume's own manifest


def upload_all(app: App, parsed: Parsed, *, timeout_ms: int) -> None:
    """Fills empty volumes, and completes an upload that was interrupted. Any other volume holds the data of an
    application, a restore or `cp`, and is left alone. Raises CloudlessError."""
    volumes = {each.key: each for each in parsed.of(VolumeManifest)}
    due = {(each.namespace, each.volume): each for each in parsed.uploads if _is_due(app, each, timeout_ms)}
    for key, each in due.items():
        room_bytes = volumes[key].spec.size_bytes or INITIAL_BYTES * (1 + 2 * each.size_bytes // INITIAL_BYTES)
        volumes[key] = replace(volumes[key], spec=replace(volumes[key].spec, size_bytes=room_bytes))
    for key, each in due.items():
        node = _node_for(app, parsed, list(volumes.values()), each)
        assert VOLUME.put is not None
        metadata = replace(volumes[key].metadata, annotations={**volumes[key].metadata.annotations, _UPLOADING: "true"})
        VOLUME.put(
            app, [replace(volumes[key], metadata=metadata, spec=replace(volumes[key].spec, node=node))], dry_run=False
        )
        wait.created(app, *key, timeout_ms=timeout_ms, bound=True)
        app.note(f"copying {each.directory} ({rough_bytes(each.size_bytes)}) to volume/{each.volume} on node/{node}")
        source = f"{each.directory}/." if each.directory.is_dir() else str(each.directory)
        if upload(app, source, (f"volume/{each.volume}", "/"), keep_owners=True, namespace=each.namespace):
            what = f"{each.at}: some files of {each.directory} were not copied"
            raise FailedPrecondition(what, reason="UploadIncomplete", remedy=f"correct or remove them, and {_AGAIN}")


def _is_due(app: App, wanted: VolumeUpload, timeout_ms: int) -> bool:
    try:
        volume = STUB.get(app, wanted.namespace, wanted.volume)
    except NotFound:
        return True
    if volume.status.epoch or volume.spec.HasField("source"):
        return False
    if _UPLOADING in volume.metadata.annotations or not volume.status.node_id:
        return True
    wait.created(app, wanted.namespace, wanted.volume, timeout_ms=timeout_ms)
    if phase(volume) != "Unclaimed" and is_empty(app, wanted.namespace, wanted.volume):
        return True
    source = f"{wanted.directory}/." if wanted.directory.is_dir() else str(wanted.directory)
    app.note(f"warning: volume/{wanted.volume} already has files, so {wanted.directory} is not copied")
    command = f"cloudlessctl -n {wanted.namespace} cp -a {shlex.quote(source)} volume/{wanted.volume}:/"
    app.note(f"hint: to overwrite them: {command}")
    return False


def _node_for(app: App, parsed: Parsed, volumes: list[VolumeManifest], wanted: VolumeUpload) -> str:
    """The volume's node, or the one on which the scheduler would create it."""
    try:
        if node := STUB.get(app, wanted.namespace, wanted.volume).status.node_id:
            return str(node)
    except NotFound:
        pass
    request = control_pb2.PlanWorkloadsRequest()
    for manifest in parsed.manifests:
        fill_spec(manifest, request.workloads.add())
    for volume in volumes:
        planned = request.volumes.add(size_bytes=volume.spec.size_bytes, node=volume.spec.node)
        convert.fill(volume.metadata, planned.metadata)
    answer = app.client.call("Planning", "PlanWorkloads", request)
    for data in answer.data:
        if (data.namespace, data.name) == (wanted.namespace, wanted.volume) and data.node_id:
            return str(data.node_id)
    causes = [f"{each.name}: {each.message}" for each in answer.workloads if each.message] or ["no replica uses it"]
    raise FailedPrecondition(
        f"{wanted.at}: no node can take volume/{wanted.volume} for {wanted.directory} ({'; '.join(causes)})",
        reason="NoNode",
        remedy=f"free capacity on a node, and {_AGAIN}",
    )
