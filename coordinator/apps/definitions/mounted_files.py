"""Does for the mounted files of a commit or a rollback what a client does for its own deployment."""

import asyncio
import dataclasses
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import partial
from typing import Any

from cloudless.api.v1 import app_pb2 as pb
from cloudless.api.v1.convert import from_proto
from cloudless.changes.finding import Finding
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core.history import find_app
from cloudless.coordinator.apps.definitions import contents
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.staging import Stage
from cloudless.coordinator.volumes.persistent.files_api import compare, has_copies, stored_files
from cloudless.core.containers.copied_files import CopiedFiles, copied_files, deletion_annotation
from cloudless.core.model import WorkloadRecord
from cloudless.core.replacing import replace
from cloudless.core.spec import WorkloadSpec
from cloudless.core.syntax.labels import BIND_DIRECTORY, COMPOSE_CONTENT, COMPOSE_INCOMPLETE
from cloudless.deploy.mounted_files import comparison, new_differences
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.resources.app.model import FAILED, HEALTHY, App, AppStatus
from cloudless.resources.volume import differences
from cloudless.resources.volume.model import PersistentVolume


def add_deletions(stage: Stage, app: App, puts: Iterable[Any], content: pb.AppContent, *, is_commit: bool) -> None:
    """Lists in these workloads the files that `content` lacks, and that the app's last commit had, or the failed
    revision that a rollback leaves."""
    state, namespace = stage.before, app.metadata.namespace
    tracked = _paths_of_last_commit(state, Envelope.of(stage.backend.keyring), app)
    leaves_failure = not is_commit and find_app(stage.state, namespace, app.metadata.name).current.outcome == FAILED
    notes = {resource.volume.metadata.name: resource.volume.metadata.annotations for resource in content.resources}
    for put in puts:
        record = state.workloads.get((namespace, put.metadata.name))
        copies = copied_files(record.spec) if record else ()
        deployed = {copy.name: {*copy.deleted, *(copy.paths if leaves_failure else ())} for copy in copies}
        paths = {copy.name: copy.paths for copy in copied_files(from_proto(put.spec, WorkloadSpec))}
        for volume in (volume for volume in put.spec.volumes if volume.name.startswith(BIND_DIRECTORY)):
            noted: Mapping[str, str] = notes.get(volume.persistent.name, {})
            # Without files, the mount of a commit is empty. That of another revision may be too large to be carried.
            if noted.get(COMPOSE_CONTENT) == "data" or not (is_commit or volume.name in paths):
                continue
            known = set() if COMPOSE_INCOMPLETE in noted else tracked.get(volume.persistent.name, set())
            deleted = known.union(deployed.get(volume.name, ())) - paths.get(volume.name, set())
            key, value = deletion_annotation(volume.name, deleted)
            if deleted or (not paths.get(volume.name) and volume.name in deployed.keys() | paths.keys()):
                put.spec.replica_annotations[key] = value
            else:
                put.spec.replica_annotations.pop(key, None)


def keep_merged(put: Any, stored: PersistentVolume) -> None:
    """Copies the annotation that marks a volume as getting its directory's edits, because a commit never states it.
    Without it, `compose up` would treat a directory that has grown as data, and stop copying edits."""
    if COMPOSE_CONTENT not in put.metadata.annotations and stored.metadata.annotations.get(COMPOSE_CONTENT) == "merged":
        put.metadata.annotations[COMPOSE_CONTENT] = "merged"


def _paths_of_last_commit(state: State, envelope: Envelope, app: App) -> dict[str, set[str]]:
    """Returns the paths that the app's last commit copied into each volume."""
    tracked: dict[str, set[str]] = {}
    revision = next((revision for revision in reversed(app.history) if revision.commit), None)
    with suppress(FailedPrecondition):
        for resource in contents.opened(state, envelope, app, revision).resources if revision else ():
            for copy in copied_files(from_proto(resource.workload.spec, WorkloadSpec)):
                tracked.setdefault(copy.volume, set()).update(copy.paths)
    return tracked


def differences_of(state: State, app: App) -> Iterator[tuple[str, bool]]:
    """Yields a sentence on each of the app's volumes that differs from its source, and whether an edit is withheld."""
    namespace = app.metadata.namespace
    for name in (member.name for member in app.current.members if member.kind == "Volume"):
        volume = state.table(PersistentVolume).get((namespace, name))
        unapplied, left = differences.differing(volume) if volume is not None else ((), ())
        if what := differences.described(unapplied, left):
            remedy = differences.how_to_settle(namespace, name, [*unapplied, *left])
            yield f"volume/{name} {what}; {remedy}", bool(unapplied)


def with_differences(state: State, app: App, status: AppStatus) -> tuple[App, AppStatus]:
    """Returns the app and its status as clients see them, with the files that differ from their source. A commit whose
    edit is not in effect is not shown as healthy until the user has settled that."""
    found = list(differences_of(state, app)) if status.phase != "Down" else []
    if not found:
        return app, status
    if app.current.commit and app.current.outcome in (HEALTHY, "") and any(is_withheld for _, is_withheld in found):
        app = replace(app, history=(*app.history[:-1], replace(app.current, outcome=differences.FILES_DIFFER)))
    return app, replace(status, message="; ".join(filter(None, (status.message, *(text for text, _ in found)))))


async def findings(stage: Stage, records: Iterable[WorkloadRecord]) -> list[Finding]:
    """Returns the new differences between copied files and their volumes. If a node does not answer, it reports them
    once it has copied the files."""
    asked = (_of_copy(stage, record, copy) for record in records for copy in copied_files(record.spec))
    return list(dict.fromkeys(finding for found in await asyncio.gather(*asked) for finding in found))


def not_rolled_back(content: pb.AppContent, replaced: Iterable[WorkloadRecord]) -> Iterator[str]:
    """Yields a warning for each mounted directory whose files the revision, or the workloads it replaces, could not
    hold."""
    specs = [record.spec for record in replaced]
    uncarried = {volume.persistent.name for spec in specs for volume in spec.volumes if volume.persistent}
    uncarried -= {copy.volume for spec in specs for copy in copied_files(spec)}
    claims = [volume.persistent for resource in content.resources for volume in resource.workload.spec.volumes]
    for volume in (resource.volume.metadata for resource in content.resources):
        is_carried = any(claim.name == volume.name and claim.copy_from for claim in claims)
        if volume.annotations.get(COMPOSE_CONTENT) not in ("merged", "settings"):
            continue
        if is_carried and volume.name in uncarried:
            yield (
                f"volume/{volume.name} may keep files of your last deployment, because no revision has recorded "
                "them; to get the earlier ones, deploy them with `compose up`"
            )
        elif not is_carried:
            yield (
                f"volume/{volume.name} keeps the files of your last deployment, because this revision has no copy of "
                "that directory; to get the earlier ones, deploy them with `compose up`"
            )


async def _of_copy(stage: Stage, record: WorkloadRecord, copy: CopiedFiles) -> list[Finding]:
    """Asks the volume's node to compare the copied files, and returns the new differences; none after an error."""
    namespace = record.metadata.namespace
    volume = stage.before.table(PersistentVolume).get((namespace, copy.volume))
    if volume is None or not has_copies(volume):
        return []
    lookup = partial(stored_files, stage.state, Envelope.of(stage.backend.keyring), namespace)
    try:
        report = await compare(stage.backend.hub, volume, comparison(record.metadata.name, copy, lookup))
    except CloudlessError:
        return []
    # A file that git never had is no part of the commit, so the commit need not wait for it.
    is_withheld = bool(report.newly_kept) or not set(copy.deleted).isdisjoint(report.newly_left)
    found = new_differences(namespace, copy.volume, report.newly_kept, report.newly_left)
    return [dataclasses.replace(finding, breaks_property=is_withheld) for finding in found]
