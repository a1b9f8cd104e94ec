"""Fills the volumes of a Compose project from this machine before its workloads are applied: imports data once, and
sends the changes of directories each time. `apply` and `compose up` both call `upload_all`."""

import shlex
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2, session_pb2, volume_pb2
from cloudless.archive.digests import TOP
from cloudless.core.syntax.labels import APP, COMPOSE_CONTENT, COMPOSE_SERVICE
from cloudless.core.translated.compose_names import dns_label
from cloudless.ctl.app import App
from cloudless.ctl.commands.cp import transfer
from cloudless.ctl.commands.volume import importer, mirror, sources, upload_snapshots
from cloudless.ctl.commands.volume.readers import Docker
from cloudless.ctl.commands.volume.sources import Source
from cloudless.ctl.commands.volume.target import Target, planned_node, room_for
from cloudless.ctl.output import table
from cloudless.ctl.resources.replica.calls import list_workloads
from cloudless.ctl.resources.stub import fill_spec
from cloudless.ctl.resources.volume.resource import location, phase, uses
from cloudless.deploy.mounted_files import new_differences
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.manifest.local_work import Holds, VolumeUpload
from cloudless.resources.volume.differences import differing
from cloudless.resources.volume.manifest import VolumeManifest
from cloudless.resources.volume.model import NO_PROTECTION
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.manifest import Parsed

# An annotation that release 0.4 left on a volume whose upload was interrupted.
_UPLOADING: Final = "compose.cloudless.dev/uploading"
_NAMED_MAX: Final = 100


@dataclass(frozen=True, slots=True)
class Choice:
    """Holds the user's choices for importing data.

    `imports` is the user's flag. Without it, `asks` (`compose up`) asks on a terminal and else refuses; `apply` imports
    directories, and does not look for Docker volumes.
    """

    asks: bool = False
    imports: bool | None = None
    read_with: str = ""


def upload_all(app: App, parsed: Parsed, *, timeout_ms: int, choice: Choice = Choice()) -> bool:
    """Imports data and sends changed files to the volumes. Returns whether files changed in a volume in use.

    Asks every question before the first write. Raises CloudlessError.
    """
    work = _Uploads(app, parsed, timeout_ms, choice)
    data = [upload for upload in parsed.uploads if upload.holds is Holds.DATA and work.lacks_data(upload)]
    decided = work.decide(data + work.docker_volumes())
    for upload, source in decided:
        if source is not None:
            work.import_(upload, source)
    for upload in parsed.uploads:
        if upload.holds is not Holds.DATA:
            work.send_changes(upload)
        elif upload.is_followed:
            work.follow_import(upload)
    work.place_linked()
    return work.has_changed_files


def preview(app: App, parsed: Parsed) -> bool:
    """Names the files that `upload_all` would delete or replace, and returns whether it would change any."""
    changes_files = False
    for upload in (
        item for item in parsed.uploads if item.is_mirrored or (item.holds is Holds.DATA and item.is_followed)
    ):
        target = Target(app, upload.namespace, upload.volume, timeout_ms=0)
        try:
            if (volume := target.get()) is None or not volume.status.node_id or target.state() is None:
                continue
            if upload.holds is Holds.DATA and TOP not in mirror.copied_to(target):
                continue
            listing = mirror.listing_of(upload.directory, upload.owner, upload.unfetched)
            plan = mirror.plan(target, listing, upload.directory, deletes=upload.holds is Holds.SETTINGS)
            deleted = mirror.deletable(target, plan.deleted, known_to_stay=differing(volume)[1])
        except CloudlessError as error:
            app.note(f"note: cannot tell which files volume/{upload.volume} would lose: {error.message}")
            continue
        staying = {TOP, *plan.newly_kept, *differing(volume)[0]}
        changes_files |= bool(deleted) or any(item.entry and name not in staying for name, item in plan.changes)
        if deleted:
            app.note(f"warning: would delete in volume/{upload.volume}: {table.safe(listed(deleted, _NAMED_MAX))}")
        if plan.replaced and not upload.is_small:  # else `deploy.mounted_files` names them
            app.note(f"note: would replace in volume/{upload.volume}: {table.safe(listed(plan.replaced, _NAMED_MAX))}")
        if upload.holds is Holds.DATA:
            _refuse_mixing(upload, plan)
            continue
        _note_differences(app, upload, plan, [name for name in plan.missing if name not in deleted])
    return changes_files


def _note_differences(app: App, upload: VolumeUpload, plan: mirror.Plan, left: Sequence[str]) -> None:
    """Prints findings for the files that the upload kept or left different in the volume."""
    kept = [] if upload.is_small else plan.newly_kept  # the deployment has compared the files that its manifests carry
    for finding in new_differences(upload.namespace, upload.volume, kept, left):
        app.note_finding(finding)


class _Uploads:
    def __init__(self, app: App, parsed: Parsed, timeout_ms: int, choice: Choice) -> None:
        self._app, self._parsed, self._timeout_ms, self._choice = app, parsed, timeout_ms, choice
        self._volumes = {manifest.key: volume_pb2.PersistentVolume() for manifest in parsed.of(VolumeManifest)}
        for manifest in parsed.of(VolumeManifest):
            fill_spec(manifest, self._volumes[manifest.key])
        self._docker = Docker(app, choice.read_with)
        self._unfinished: set[str] = set()  # volumes with an import that was begun
        self._placed: dict[tuple[str, str], str] = {}  # the node of each volume that this command has created
        self.has_changed_files = False

    def _target(self, upload: VolumeUpload) -> Target:
        return Target(self._app, upload.namespace, upload.volume, self._timeout_ms)

    def docker_volumes(self) -> list[VolumeUpload]:
        """Returns an upload for each named volume that has no data yet, and a namesake in the user's Docker."""
        if not (self._choice.asks if self._choice.imports is None else self._choice.imports):
            return []
        self._warn_of_anonymous_volumes()
        keys = {
            (manifest.metadata.namespace, volume.persistent.name)
            for manifest in self._parsed.manifests
            for volume in manifest.spec.volumes
            if COMPOSE_SERVICE in manifest.metadata.labels
            and volume.persistent
            and volume.persistent.name == volume.name
        }
        found = [VolumeUpload("", *key, Path()) for key in sorted(keys)]
        found = [item for item in found if not _is_external(self._volumes.get((item.namespace, item.volume)))]
        found = [item for item in found if not (_was_used(stored := self._target(item).get()) or _is_external(stored))]
        if found and self._docker.is_denied:
            empty = listed([f"volume/{upload.volume}" for upload in found])
            self._app.note(f"warning: you may not ask Docker whether it has data for {empty}, so none is imported")
            self._app.note("hint: if it has: cloudlessctl volume import VOLUME docker:NAME --read-with sudo --replace")
        names = self._docker.ask("volume", "ls", "--quiet") if found else []
        named = [
            replace(upload, docker_volume=name)
            for upload in found
            for name in names
            if dns_label(name) == upload.volume
        ]
        return [upload for upload in named if self.lacks_data(upload)]

    def _warn_of_anonymous_volumes(self) -> None:
        """Warns that Docker's anonymous volumes are not imported; their counterparts are created only with the
        replicas."""
        deployed = {workload.metadata.name for workload in list_workloads(self._app, self._app.namespace)}
        if deployed.isdisjoint(manifest.metadata.name for manifest in self._parsed.manifests):
            for project in self._parsed.projects:
                for path, name in self._docker.anonymous_volumes(project.name):
                    self._app.note(f"warning: Docker keeps {path} in an anonymous volume, which is not imported")
                    self._app.note(
                        f"hint: stop its service, and run: cloudlessctl volume import VOLUME {name} --replace"
                    )

    def lacks_data(self, upload: VolumeUpload) -> bool:
        """Returns whether the volume is new, empty or has an unfinished import, and so still needs its data.

        Any other volume holds the data of an application, an import, a restore or `cp`, and is left alone.
        """
        target = self._target(upload)
        if (volume := target.get()) is None or not (volume.status.node_id or volume.spec.HasField("source")):
            return True
        recorded = volume.metadata.annotations.get(COMPOSE_CONTENT, "")
        if _was_used(volume):
            try:
                state = target.state()
            except CloudlessError:  # its node is away, and no import could go on
                state = None
        else:
            target.ready()
            state = importer.state_of(target)
            if (not state.has_files or _UPLOADING in volume.metadata.annotations) and not state.importing:
                return True
        if state is not None and state.importing and not state.has_files:
            self._unfinished.add(upload.volume)
            return True
        if recorded == Holds.NOTHING or (recorded != Holds.DATA and not volume.status.epoch):
            self._app.note(
                f"warning: volume/{upload.volume} already has files or users, so {upload.source} is not copied"
            )
            self._app.note(f"hint: to replace its files: {_import_command(upload)} --replace")
        return False

    def decide(self, due: list[VolumeUpload]) -> list[tuple[VolumeUpload, Source | None]]:
        """Decides, by flag or question, which uploads to import, and returns each with its source.

        The other volumes start empty. One whose data cannot be read has no source, and waits for it.
        """
        choice, wanted = self._choice, []
        for upload in due:
            answer = "no" if choice.imports is False else "yes"
            if choice.asks and choice.imports is None:
                question = (
                    f"{upload.source} has data. Import it into volume/{upload.volume}? With no, that starts empty."
                )
                answer = sources.ask(table.safe(question), ("yes", "no"))
            if not answer:
                names = listed([item.source for item in due])
                raise FailedPrecondition(
                    f"this project has data on this machine: {names}; nothing was applied",
                    reason="DataNotImported",
                    remedy="take it along with `compose up --import-data` (add --read-with docker or "
                    "--read-with sudo if you cannot read it), or start empty with `compose up --no-import-data`",
                )
            if answer == "yes":
                wanted.append(upload)
        found = [(upload, self._source(upload)) for upload in wanted]
        for upload in due:
            if upload not in wanted:
                self._app.note(f"note: volume/{upload.volume} starts empty, and {upload.source} is not imported")
                if upload.volume in self._unfinished:
                    importer.step(self._target(upload), session_pb2.IMPORT_ACTION_CANCEL)
        for upload, source in found:
            if source is None:
                self._hold(upload)
        return found

    def _source(self, upload: VolumeUpload) -> Source | None:
        """Returns the source of an import, or None if it is unreadable and `apply` goes on without it."""
        choice = self._choice
        if choice.asks or choice.imports:
            self._docker.refuse_if_in_use(upload.source)
        if upload.docker_volume:
            return sources.docker_volume(self._docker, upload.docker_volume)
        try:
            return sources.local(self._app, upload.directory, read_with=choice.read_with)
        except FailedPrecondition as error:
            if error.reason != sources.UNREADABLE or choice.asks or choice.imports:
                raise
            self._app.note(f"warning: {error.message}, so the services of volume/{upload.volume} wait for its data")
            self._app.note("hint: apply again with --read-with docker or --read-with sudo, or with --no-import-data")
            return None

    def _hold(self, upload: VolumeUpload) -> None:
        """Places the volume and begins an import, so that its services wait for the data."""
        self._place(upload, holds=True)
        if not importer.state_of(self._target(upload)).importing:
            importer.step(self._target(upload), session_pb2.IMPORT_ACTION_BEGIN)

    def import_(self, upload: VolumeUpload, source: Source) -> None:
        """Places the volume on a node, imports the source into it, and prints a summary."""
        target = self._target(upload)
        volume = self._place(upload, holds=True, size_bytes=source.size_bytes)
        self._app.note(f"importing {source.name} into volume/{upload.volume} on node/{volume.status.node_id}")
        work = importer.Import(target, source, may_replace=_UPLOADING in volume.metadata.annotations)
        self._app.note(work.summary(work.run()))

    def send_changes(self, upload: VolumeUpload) -> None:
        """Sends a directory's changes to its volume, after a snapshot if files would be lost, and restarts its users.

        The manifests carry a small directory too (`copyFrom`), though without owners.
        """
        target = self._target(upload)
        is_new = (before := target.get()) is None or not before.status.node_id
        if upload.holds is Holds.NOTHING and not is_new:
            return
        listing = mirror.listing_of(upload.directory, upload.owner, upload.unfetched)
        is_declined = is_new and self._choice.imports is False and upload.holds is Holds.MERGED and not upload.is_small
        size_bytes = sum(item.entry.size for item in listing.items.values() if item.entry)
        try:
            volume = self._place(upload, holds=False, size_bytes=0 if is_declined else size_bytes)
            state = target.state()
        except CloudlessError as error:
            if not upload.is_small:
                raise
            missed = "their owners" if is_new else "a snapshot before, and none is deleted"
            self._app.note(f"warning: {error.message}; the files of {upload.directory} arrive without {missed}")
            return
        if state is None:
            if not upload.is_small:
                raise importer.outdated(target)
            return
        if is_declined:
            self._app.note(f"note: volume/{upload.volume} starts empty, and {upload.source} is not imported")
            mirror.adopt(target, listing)
            return
        plan = mirror.plan(
            target, listing, upload.directory, deletes=upload.holds is Holds.SETTINGS, asks_git=upload.is_mirrored
        )
        # The new revision replaces these itself, after its restore point, which must have the earlier versions.
        deferred = self._carried(upload).intersection(plan.replaced) if plan.replaced else set()
        changes = [(name, item) for name, item in plan.changes if name not in deferred]
        snapshot = self._snapshot_before(upload, plan, volume)
        changed = [name for name, _ in changes]  # any of them may be lost, unless the node says otherwise
        try:
            if upload.holds is Holds.UNRECORDED and not is_new:  # a database may be running, so it waits for `copyFrom`
                return
            changed, kept = mirror.send(target, changes)
        finally:
            named = self._note_losses(upload, plan, set(changed), snapshot)
        self.has_changed_files |= bool(changed and volume.status.epoch)
        left = [name for name, has_left in kept.items() if has_left and name in plan.missing]
        if plan.missing or kept or any(differing(volume)):
            staying = [name for name in plan.missing if name not in changed and name not in left]
            unapplied, left_before = (
                [name for name in names if name in listing.unknown] for names in differing(volume)
            )
            left += mirror.record(target, kept=[*kept, *unapplied], left=staying + left_before)
        _note_differences(self._app, upload, plan, left)
        if not upload.is_small:  # else the translator has warned, and the workloads change
            transfer.note_left_out(self._app, listing.report)
            if changed and volume.status.epoch:
                self._restart_users(upload, [name for name in changed if name not in named])

    def follow_import(self, upload: VolumeUpload) -> None:
        """Sends the changes of a directory since it was imported. The first call only notes its files on the node."""
        target, listing = self._target(upload), mirror.listing_of(upload.directory, unfetched=upload.unfetched)
        if not listing.items:
            return
        try:
            volume = self._place(upload, holds=False) if self._is_unplaced(upload) else target.get()
            if volume is None or (state := target.state()) is None or state.importing:
                return
            if TOP not in mirror.copied_to(target):
                mirror.adopt(target, listing)
                return
        except CloudlessError as error:  # as while its node is away, when none of its services could start either
            self._app.note(f"warning: changes of {upload.source} wait for the next deployment: {error.message}")
            return
        plan = mirror.plan(target, listing, upload.directory, deletes=False)
        _refuse_mixing(upload, plan)
        snapshot, changed = self._snapshot_before(upload, plan, volume), [name for name, _ in plan.changes]
        try:
            changed, _ = mirror.send(target, [change for change in plan.changes if change[0] != TOP])
        finally:
            named = self._note_losses(upload, plan, set(changed), snapshot)
        if kept := table.safe(listed(plan.newly_kept)):
            self._app.note(f"warning: volume/{upload.volume} keeps the app's version of {kept}; `cp` replaces a file")
        if changed and volume.status.epoch:
            self.has_changed_files = True
            self._restart_users(upload, [name for name in changed if name not in named])

    def _is_unplaced(self, upload: VolumeUpload) -> bool:
        return (volume := self._target(upload).get()) is None or not volume.status.node_id

    def _snapshot_before(self, upload: VolumeUpload, plan: mirror.Plan, volume: volume_pb2.PersistentVolume) -> str:
        """Keeps a copy of what the volume may lose, and returns the snapshot's name; empty if it needs none."""
        lost = [*plan.deleted, *plan.replaced]
        is_mirrored_deletion = bool(plan.deleted) and upload.holds is Holds.SETTINGS
        if not lost or (not is_mirrored_deletion and self._carried(upload).issuperset(lost)):
            return ""
        try:
            return upload_snapshots.take(self._target(upload), deletes=bool(plan.deleted))
        except CloudlessError as error:
            if self._volumes.get((upload.namespace, upload.volume), volume).spec.protection == NO_PROTECTION:
                return ""
            effects = ("delete", plan.deleted), ("replace", plan.replaced)
            losses = " and ".join(f"{verb} {table.safe(listed(names, _NAMED_MAX))}" for verb, names in effects if names)
            raise FailedPrecondition(
                f"{upload.at}: your files would {losses} in volume/{upload.volume}, and no copy can be kept: "
                f"{error.message}; no workload was applied",
                reason="UploadNotUndoable",
                remedy="fix that; if it needs no copy, give its mount `protection: none` in x-cloudless.volumes",
            ) from None

    def _note_losses(self, upload: VolumeUpload, plan: mirror.Plan, changed: set[str], snapshot: str) -> set[str]:
        """Names and returns the files that the node has deleted or replaced, and says how to get them back."""
        gone = [name for name in plan.deleted if name in changed]
        overwritten = [name for name in plan.replaced if name in changed and snapshot]
        deleted, replaced = (table.safe(listed(names, _NAMED_MAX)) for names in (gone, overwritten))
        if deleted and upload.holds is not Holds.SETTINGS:
            undo = "" if snapshot or not upload.is_small else "; `cloudlessctl app rollback` undoes that"
            self._app.note(f"note: deleting from volume/{upload.volume} what you deleted in git: {deleted}{undo}")
        elif deleted:
            self._app.note(f"warning: deleting from volume/{upload.volume} what has left {upload.source}: {deleted}")
        if replaced:
            self._app.note(f"note: replacing in volume/{upload.volume}: {replaced}")
        if snapshot and (deleted or replaced):
            # After a restore, the workloads would copy the files that they carry again, and delete those they list.
            is_repeated = upload.is_small and (replaced or self._carried(upload).intersection(gone))
            hint = upload_snapshots.redeploy_hint if is_repeated else upload_snapshots.undo_hint
            self._app.note(hint(self._target(upload), snapshot))
        return {*gone, *overwritten}

    def _carried(self, upload: VolumeUpload) -> set[str]:
        """Returns the files that the app's current revision has, and that `app rollback` therefore brings back."""
        carried = set[str]()
        for workload in list_workloads(self._app, upload.namespace) if upload.is_small else ():
            volumes = workload.spec.volumes if APP in workload.metadata.labels else ()
            seeds = {vol.persistent.copy_from for vol in volumes if vol.persistent.name == upload.volume}
            for files in (volume.projected for volume in volumes if volume.name in seeds):
                carried.update(item.path for source in (*files.config_maps, *files.secrets) for item in source.items)
        return carried

    def _restart_users(self, upload: VolumeUpload, unnamed: Sequence[str]) -> None:
        """Restarts the project's running workloads that mount the volume. Unlike a rollout, this keeps their images.
        `unnamed` are the changed files that no note has named yet."""
        if unnamed:
            self._app.note(f"note: volume/{upload.volume} follows your change of {table.safe(listed(unnamed))}")
        applied = {manifest.key for manifest in self._parsed.manifests}
        for workload in list_workloads(self._app, upload.namespace):
            name = workload.metadata.name
            if (upload.namespace, name) not in applied or workload.stopped_by or not uses(workload, upload.volume):
                continue
            if any(vol.persistent.copy_from for vol in workload.spec.volumes if vol.persistent.name == upload.volume):
                continue  # its new spec replaces it, and the present one would copy the earlier files again
            request = control_pb2.StartWorkloadsRequest(namespace=upload.namespace, names=[name], restart=True)
            try:
                rpc.StartWorkloads(self._app.client, request)
                self._app.note(f"workload/{name} restarted")
            except FailedPrecondition as error:
                self._app.note(f"warning: workload/{name} has the new files, but was not restarted: {error.message}")

    def _place(self, upload: VolumeUpload, *, holds: bool, size_bytes: int = 0) -> Any:
        """Creates the volume on a node unless it has one, and returns it once it is ready."""
        target, key = self._target(upload), (upload.namespace, upload.volume)
        if (stored := target.get()) is None or not stored.status.node_id:
            external = stored or volume_pb2.PersistentVolume(metadata={"namespace": key[0], "name": key[1]})
            wanted, room_bytes = self._volumes.setdefault(key, external), room_for(size_bytes)
            planned = volume_pb2.PersistentVolume(metadata=wanted.metadata, spec=wanted.spec)
            planned.spec.size_bytes = wanted.spec.size_bytes or room_bytes
            request = control_pb2.PlanWorkloadsRequest()
            for manifest in self._parsed.manifests:
                fill_spec(manifest, request.workloads.add())
            volumes = list((self._volumes | {key: planned}).values())
            node = wanted.spec.node or planned_node(self._app, request.workloads, volumes, key)
            target.create(wanted, node=node, room_bytes=room_bytes, holds=holds)
            self._placed[key] = node
        return target.ready()

    def place_linked(self) -> None:
        """Puts the volumes that share a workload with the new ones on the same node. `apply` writes one workload at a
        time, so the scheduler could place such a volume before it knows of the workload that needs both."""
        groups = [
            {(manifest.metadata.namespace, vol.persistent.name) for vol in manifest.spec.volumes if vol.persistent}
            for manifest in self._parsed.manifests
        ]
        pending = list(self._placed)
        while pending:
            placed = pending.pop()
            for key in sorted({key for group in groups if placed in group for key in group} - self._placed.keys()):
                target, wanted = Target(self._app, *key, self._timeout_ms), self._volumes.get(key)
                if wanted is None or _is_external(wanted):
                    continue
                if not (wanted.spec.node or wanted.spec.HasField("source") or target.get()):
                    target.create(wanted, node=self._placed[placed], room_bytes=0, holds=False)
                    target.ready()
                    self._placed[key] = self._placed[placed]
                    pending.append(key)


def _refuse_mixing(upload: VolumeUpload, plan: mirror.Plan) -> None:
    """Raises FailedPrecondition if the volume would get some binary files of a directory that a program has written,
    and not others. They may be those of one database, which has run on both machines."""
    arriving = (item for name, item in plan.changes if name not in plan.kept and item.entry and item.entry.size)
    if plan.kept and any(mirror.text_of(item) is None for item in arriving):
        raise FailedPrecondition(
            f"{upload.at}: {table.safe(listed(plan.kept))} has changed both in {upload.source} and in "
            f"volume/{upload.volume}, so copying your other changes could damage a database; no workload was applied",
            reason="DataDiverged",
            remedy="to ignore the local copy from now on, list the mount under x-cloudless.data; to replace the "
            f"volume's files, stop its services and run `{_import_command(upload)} --replace`",
        )


def _is_external(volume: volume_pb2.PersistentVolume | None) -> bool:
    return volume is not None and bool(location(volume))


def _was_used(volume: volume_pb2.PersistentVolume | None) -> bool:
    """Returns whether the volume exists and has an epoch or a source, or is unclaimed or lost."""
    if volume is None:
        return False
    return bool(volume.status.epoch or volume.spec.HasField("source") or phase(volume) in ("Unclaimed", "Lost"))


def _import_command(upload: VolumeUpload) -> str:
    return f"cloudlessctl -n {upload.namespace} volume import {upload.volume} {shlex.quote(upload.source)}"
