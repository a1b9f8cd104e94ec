"""Writes the part of a deployment that is an app: one ApplyApp, after what must exist before it."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, Final, TypeAlias

from cloudless.api import rpc
from cloudless.api.v1 import app_pb2
from cloudless.changes import data, owners, planner
from cloudless.changes.change import Intent
from cloudless.changes.finding import Finding
from cloudless.core.spec import Metadata
from cloudless.core.syntax.labels import APP, COMPOSE_PROJECT
from cloudless.deploy import preview
from cloudless.deploy.fabric import Fabric
from cloudless.errors import FailedPrecondition
from cloudless.manifest import Parsed
from cloudless.manifest.local_work import Holds
from cloudless.resources.document import Document

_Write: TypeAlias = Callable[[], app_pb2.ApplyAppResponse]
_DELETION_POLL_S: Final = 0.5
_DELETION_POLLS_MAX: Final = 360


@dataclass(frozen=True, slots=True)
class AppWrite:
    read: Parsed
    request: app_pb2.ApplyAppRequest
    uploads: Sequence[Any]  # see `app_request`
    orphans: Sequence[Any] = ()
    # The workloads of services that have joined the replica of another one (`network_mode`). They must stop first.
    joined: Sequence[Any] = ()
    is_new: bool = False

    def plan(self, before: preview.Listed, intent: Intent, *, is_whole: bool = True) -> list[Finding]:
        """Returns the client's preview of the app's findings. It knows which workloads leave the app, but nothing else
        that does. Without `is_whole`, it skips the rules that would list the whole namespace."""
        name, namespace = self.request.metadata.name, self.request.metadata.namespace
        stored = before.get(("App", namespace, name))
        app = Metadata(name, namespace, {**(stored.metadata.labels if stored else {}), **self.request.metadata.labels})
        shared = {
            preview.key_of(document) for document in self.read.documents if self._is_shared(before, document, app)
        }
        documents = [
            replace(document, metadata=replace(document.metadata, labels={**document.metadata.labels, APP: name}))
            for document in self.read.documents
            if preview.key_of(document) not in shared
        ]
        orphans, stay = (
            [("Workload", namespace, orphan.metadata.name) for orphan in self.orphans],
            self.request.keep_orphans,
        )
        intent = replace(intent, app=app, shared=sorted(shared), left_behind=orphans if stay else ())
        staying = {
            *map(preview.key_of, documents),
            *((resource.stored.kind, namespace, resource.stored.name) for resource in self.request.content.resources),
        }
        members = ((member.kind, namespace, member.name) for member in (stored.spec.current.members if stored else ()))
        leaving = [key for key in members if key[0] == "Workload" and key not in staying]
        change = preview.change_of(before, documents, intent, () if stay else [*orphans, *leaving], merges=is_whole)
        return planner.plan(change) if is_whole else [*owners.findings(change), *data.findings(change)]

    def _is_shared(self, before: preview.Listed, document: Document, app: Metadata) -> bool:
        """Returns whether the document is a Compose volume with `name:` that exists and is not the app's."""
        is_named = document.kind.name == "Volume" and COMPOSE_PROJECT not in document.metadata.labels
        stored = before.get(preview.key_of(document)) if is_named and self.read.projects else None
        return stored is not None and not owners.belongs(stored.metadata, app)

    def dry_run(self, fabric: Fabric) -> app_pb2.ApplyAppResponse:
        """Marks the stored request as a dry run, sends it, and returns the response."""
        self.request.dry_run = True
        return fabric.call(rpc.ApplyApp, self.request)

    def send(
        self, fabric: Fabric, upload: Callable[[Parsed], None], awaiting: Callable[[_Write], app_pb2.ApplyAppResponse]
    ) -> app_pb2.ApplyAppResponse:
        """Deploys the app, and waits some minutes for a workload or volume of the same name that is still being
        deleted. Nothing is uploaded or stopped unless a dry run has passed. `awaiting`: see `pulls.awaiting`."""
        for poll in range(_DELETION_POLLS_MAX):
            try:
                return self._send(fabric, upload, awaiting)
            except FailedPrecondition as error:
                if error.reason not in ("WorkloadDeleting", "VolumeDeleting"):
                    raise
                if not poll:
                    fabric.note(f"note: {error.message}, so the deployment waits for that")
            time.sleep(_DELETION_POLL_S)
        return self._send(fabric, upload, awaiting)

    def _send(
        self, fabric: Fabric, upload: Callable[[Parsed], None], awaiting: Callable[[_Write], app_pb2.ApplyAppResponse]
    ) -> app_pb2.ApplyAppResponse:
        """Makes one attempt: a dry run if needed, the uploads, and ApplyApp."""
        self.request.await_images = True
        has_volumes = any(volume.persistent for manifest in self.read.manifests for volume in manifest.spec.volumes)
        self.request.merged[:] = [workload.metadata.name for workload in self.joined]
        changes: Sequence[app_pb2.AppChange] = ()
        if self.uploads or self.is_new or (has_volumes and self.read.projects):
            changes = self.dry_run(fabric).changes
            for request in self.uploads:
                request.take_over = self.request.take_over
                fabric.call(rpc.PutConfigMap, request)
            if self.read.uploads and not self.is_new:  # the running version sees those files at once
                self.request.check_start = True
                replaced = (
                    source.volume
                    for source in self.read.uploads
                    if source.holds is not Holds.DATA or source.is_followed
                )
                self.request.uploaded_volumes[:] = replaced
                awaiting(lambda: self.dry_run(fabric))
            upload(self.read)
        self.request.dry_run = False
        answer = awaiting(lambda: fabric.call(rpc.ApplyApp, self.request))
        new = {(change.kind, change.name) for change in changes if change.changed == "created"}
        for change in (reported for reported in answer.changes if (reported.kind, reported.name) in new):
            change.changed = "created"  # the upload has created it
        for name in self.request.merged:
            fabric.note(f"note: workload/{name} deleted: its service now runs in another's replica")
        return answer
