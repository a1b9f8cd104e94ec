"""Fills the volumes of a Compose project from this machine before its workloads are applied: imports data once, and
sends the changes of other directories each time. `apply` and `compose up` both call `upload_all`."""

from __future__ import annotations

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
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.manifest import Parsed

# Annotation, until `apply` writes the volume's own manifest: a copy to a node of an earlier release is under way.
_UPLOADING: Final = "compose.cloudless.dev/uploading"
_NAMED_MAX: Final = 100


@dataclass(frozen=True, slots=True)
class Choice:
    """`imports` is the user's flag. Without it, `asks` (`compose up`) asks on a terminal and else refuses; `apply`
    imports directories, and does not look for Docker volumes."""

    asks: bool = False
    imports: bool | None = None
    read_with: str = ""


def upload_all(app: App, parsed: Parsed, *, timeout_ms: int, choice: Choice = Choice()) -> bool:
    """Returns whether files changed in a volume that was in use. Asks every question before the first write. Raises
    CloudlessError."""
    work = _Uploads(app, parsed, timeout_ms, choice)
    data = [each for each in parsed.uploads if each.holds is Holds.DATA and work.lacks_data(each)]
    decided = work.decide(data + work.docker_volumes())
    for each, source in decided:
        if source is not None:
            work.import_(each, source)
    for each in parsed.uploads:
        if each.holds is not Holds.DATA:
            work.send_changes(each)
    work.place_linked()
    return work.has_changed_files


def preview(app: App, parsed: Parsed) -> bool:
    """Names the files that `upload_all` would delete or replace, and returns whether it would change any."""
    changes_files = False
    for each in (each for each in parsed.uploads if each.is_mirrored):
        target = Target(app, each.namespace, each.volume, timeout_ms=0)
        try:
            if (volume := target.get()) is None or not volume.status.node_id or target.state() is None:
                continue
            listing = mirror.listing_of(each.directory, each.owner, each.unfetched)
            plan = mirror.plan(target, listing, each.directory, deletes=each.holds is Holds.SETTINGS)
            deleted = mirror.deletable(target, plan.deleted, known_to_stay=differing(volume)[1])
        except CloudlessError as error:
            app.note(f"note: cannot tell which files volume/{each.volume} would lose: {error.message}")
            continue
        staying = {TOP, *plan.newly_kept, *differing(volume)[0]}
        changes_files |= bool(deleted) or any(item.entry and name not in staying for name, item in plan.changes)
        if deleted:
            app.note(f"warning: would delete in volume/{each.volume}: {table.safe(listed(deleted, _NAMED_MAX))}")
        if plan.replaced and not each.is_small:  # else `deploy.mounted_files` names them
            app.note(f"note: would replace in volume/{each.volume}: {table.safe(listed(plan.replaced, _NAMED_MAX))}")
        _note_differences(app, each, plan, [name for name in plan.missing if name not in deleted])
    return changes_files


def _note_differences(app: App, upload: VolumeUpload, plan: mirror.Plan, left: Sequence[str]) -> None:
    kept = [] if upload.is_small else plan.newly_kept  # the deployment has compared the files that its manifests carry
    for finding in new_differences(upload.namespace, upload.volume, kept, left):
        app.note_finding(finding)


class _Uploads:
    def __init__(self, app: App, parsed: Parsed, timeout_ms: int, choice: Choice) -> None:
        self._app, self._parsed, self._timeout_ms, self._choice = app, parsed, timeout_ms, choice
        self._volumes = {each.key: volume_pb2.PersistentVolume() for each in parsed.of(VolumeManifest)}
        for manifest in parsed.of(VolumeManifest):
            fill_spec(manifest, self._volumes[manifest.key])
        self._docker = Docker(app, choice.read_with)
        self._unfinished: set[str] = set()  # volumes with an import that was begun
        self._placed: dict[tuple[str, str], str] = {}  # the node of each volume that this command has created
        self.has_changed_files = False

    def _target(self, each: VolumeUpload) -> Target:
        return Target(self._app, each.namespace, each.volume, self._timeout_ms)

    def docker_volumes(self) -> list[VolumeUpload]:
        """The named volumes that have nothing yet, and a namesake in the user's Docker."""
        if not (self._choice.asks if self._choice.imports is None else self._choice.imports):
            return []
        self._warn_of_anonymous_volumes()
        keys = {
            (manifest.metadata.namespace, each.persistent.name)
            for manifest in self._parsed.manifests
            for each in manifest.spec.volumes
            if COMPOSE_SERVICE in manifest.metadata.labels and each.persistent and each.persistent.name == each.name
        }
        found = [VolumeUpload("", *key, Path()) for key in sorted(keys)]
        found = [each for each in found if not _is_external(self._volumes.get((each.namespace, each.volume)))]
        found = [each for each in found if not (_was_used(stored := self._target(each).get()) or _is_external(stored))]
        if found and self._docker.is_denied:
            empty = listed([f"volume/{each.volume}" for each in found])
            self._app.note(f"warning: you may not ask Docker whether it has data for {empty}, so none is imported")
            self._app.note("hint: if it has: cloudlessctl volume import VOLUME docker:NAME --read-with sudo --replace")
        names = self._docker.ask("volume", "ls", "--quiet") if found else []
        named = [
            replace(each, docker_volume=name) for each in found for name in names if dns_label(name) == each.volume
        ]
        return [each for each in named if self.lacks_data(each)]

    def _warn_of_anonymous_volumes(self) -> None:
        """Their counterparts are created with the replicas, so nothing can be imported before."""
        deployed = {each.metadata.name for each in list_workloads(self._app, self._app.namespace)}
        if deployed.isdisjoint(each.metadata.name for each in self._parsed.manifests):
            for project in self._parsed.projects:
                for path, name in self._docker.anonymous_volumes(project.name):
                    self._app.note(f"warning: Docker keeps {path} in an anonymous volume, which is not imported")
                    self._app.note(
                        f"hint: stop its service, and run: cloudlessctl volume import VOLUME {name} --replace"
                    )

    def lacks_data(self, each: VolumeUpload) -> bool:
        """Any other volume holds the data of an application, an import, a restore or `cp`, and is left alone."""
        target = self._target(each)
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
            if (state := target.state()) is not None:
                is_empty = not state.has_files
            else:
                is_empty = transfer.is_empty(self._app, each.namespace, each.volume)
            if (is_empty or _UPLOADING in volume.metadata.annotations) and not (state and state.importing):
                return True
        if state is not None and state.importing and not state.has_files:
            self._unfinished.add(each.volume)
            return True
        if recorded == Holds.NOTHING or (recorded != Holds.DATA and not volume.status.epoch):
            self._app.note(f"warning: volume/{each.volume} already has files or users, so {each.source} is not copied")
            self._app.note(f"hint: to replace its files: {_command(each)} --replace")
        return False

    def decide(self, due: list[VolumeUpload]) -> list[tuple[VolumeUpload, Source | None]]:
        """Also lets volumes start empty, or wait for data that cannot be read."""
        choice, wanted = self._choice, []
        for each in due:
            answer = "no" if choice.imports is False else "yes"
            if choice.asks and choice.imports is None:
                question = f"{each.source} has data. Import it into volume/{each.volume}? With no, that starts empty."
                answer = sources.ask(table.safe(question), ("yes", "no"))
            if not answer:
                names = listed([one.source for one in due])
                raise FailedPrecondition(
                    f"this project has data on this machine: {names}; nothing was applied",
                    reason="DataNotImported",
                    remedy="take it along with `compose up --import-data` (add --read-with docker or "
                    "--read-with sudo if you cannot read it), or start empty with `compose up --no-import-data`",
                )
            wanted += [each] * (answer == "yes")
        found = [(each, self._source(each)) for each in wanted]
        for each in due:
            if each not in wanted:
                self._app.note(f"note: volume/{each.volume} starts empty, and {each.source} is not imported")
                if each.volume in self._unfinished:
                    importer.step(self._target(each), session_pb2.IMPORT_ACTION_CANCEL)
        for each, source in found:
            if source is None:
                self._hold(each)
        return found

    def _source(self, each: VolumeUpload) -> Source | None:
        """None: `apply` goes on without what it cannot read."""
        choice = self._choice
        if choice.asks or choice.imports:
            self._docker.refuse_if_in_use(each.source)
        if each.docker_volume:
            return sources.docker_volume(self._docker, each.docker_volume)
        try:
            return sources.local(self._app, each.directory, read_with=choice.read_with)
        except FailedPrecondition as error:
            if error.reason != sources.UNREADABLE or choice.asks or choice.imports:
                raise
            self._app.note(f"warning: {error.message}, so the services of volume/{each.volume} wait for its data")
            self._app.note("hint: apply again with --read-with docker or --read-with sudo, or with --no-import-data")
            return None

    def _hold(self, each: VolumeUpload) -> None:
        self._place(each, holds=True)
        if not importer.state_of(self._target(each)).importing:
            importer.step(self._target(each), session_pb2.IMPORT_ACTION_BEGIN)

    def import_(self, each: VolumeUpload, source: Source) -> None:
        target = self._target(each)
        volume = self._place(each, holds=True, size_bytes=source.size_bytes)
        self._app.note(f"importing {source.name} into volume/{each.volume} on node/{volume.status.node_id}")
        if source.size_bytes and target.repeated(target.state) is None:
            self._copy_to_earlier_release(each, volume)
            return
        work = importer.Import(target, source, may_replace=_UPLOADING in volume.metadata.annotations)
        self._app.note(work.summary(work.run()))

    def _copy_to_earlier_release(self, each: VolumeUpload, volume: volume_pb2.PersistentVolume) -> None:
        volume.metadata.annotations[_UPLOADING] = "true"
        self._target(each).put(volume, size_bytes=volume.spec.size_bytes)
        source = f"{each.directory}/." if each.directory.is_dir() else str(each.directory)
        place = (f"volume/{each.volume}", "/")
        if transfer.upload(self._app, source, place, keep_owners=True, namespace=each.namespace):
            what = f"{each.at}: some files of {each.directory} were not copied"
            remedy = "correct or remove them, and apply again; no workload was applied"
            raise FailedPrecondition(what, reason="UploadIncomplete", remedy=remedy)

    def send_changes(self, each: VolumeUpload) -> None:
        """The manifests carry a small directory too (`copyFrom`), though without owners."""
        target = self._target(each)
        is_new = (before := target.get()) is None or not before.status.node_id
        if each.holds is Holds.NOTHING and not is_new:
            return
        listing = mirror.listing_of(each.directory, each.owner, each.unfetched)
        size_bytes = sum(item.entry.size for item in listing.items.values() if item.entry)
        try:
            volume = self._place(each, holds=False, size_bytes=size_bytes)
            state = target.state()
        except CloudlessError as error:
            if not each.is_small:
                raise
            missed = "their owners" if is_new else "a snapshot before, and none is deleted"
            self._app.note(f"warning: {error.message}; the files of {each.directory} arrive without {missed}")
            return
        if state is None:
            if not each.is_small and (is_new or _UPLOADING in volume.metadata.annotations):
                self._copy_to_earlier_release(each, volume)
            elif not each.is_small:
                what = f"node/{volume.status.node_id} or the coordinator runs an earlier release"
                self._app.note(f"warning: {what}, so changes of {each.directory} are not copied; upgrade it")
            return
        plan = mirror.plan(
            target, listing, each.directory, deletes=each.holds is Holds.SETTINGS, asks_git=each.is_mirrored
        )
        changes, snapshot = self._undoable(each, plan)
        changed = [name for name, _ in changes]  # any of them may be lost, unless the node says otherwise
        try:
            if each.holds is Holds.UNRECORDED and not is_new:  # a database may be running, so it waits for `copyFrom`
                return
            changed, kept = mirror.send(target, changes)
        finally:
            named = self._note_losses(each, plan, set(changed), snapshot)
        self.has_changed_files |= bool(changed and volume.status.epoch)
        left = [name for name, has_left in kept.items() if has_left and name in plan.missing]
        if plan.missing or kept or any(differing(volume)):
            staying = [name for name in plan.missing if name not in changed and name not in left]
            unapplied, left_before = (
                [name for name in names if name in listing.unknown] for names in differing(volume)
            )
            left += mirror.record(target, kept=[*kept, *unapplied], left=staying + left_before)
        _note_differences(self._app, each, plan, left)
        if not each.is_small:  # else the translator has warned, and the workloads change
            transfer.note_left_out(self._app, listing.report)
            if changed and volume.status.epoch:
                if others := table.safe(listed([name for name in changed if name not in named])):
                    self._app.note(f"note: volume/{each.volume} follows your change of {others}")
                self._restart_users(each)

    def _undoable(self, each: VolumeUpload, plan: mirror.Plan) -> tuple[list[tuple[str, mirror.Item]], str]:
        """Keeps a copy of what the volume may lose. Returns the changes that may be made, and the snapshot, if any."""
        target, lost = self._target(each), [*plan.deleted, *plan.replaced]
        deleted, replaced = (table.safe(listed(names, _NAMED_MAX)) for names in (plan.deleted, plan.replaced))
        if not lost or (not (deleted and each.holds is Holds.SETTINGS) and self._carried(each).issuperset(lost)):
            return plan.changes, ""
        try:
            snapshot = upload_snapshots.take(target, deletes=bool(deleted))
        except CloudlessError as error:
            if each.holds is not Holds.SETTINGS and replaced:
                raise FailedPrecondition(
                    f"{each.at}: your files would replace {replaced} in volume/{each.volume}, and no copy can be kept: "
                    f"{error.message}; no workload was applied",
                    reason="UploadNotUndoable",
                    remedy="fix that, or list the mount under x-cloudless.settings to replace them anyway, or under "
                    "x-cloudless.data to keep them",
                ) from None
            effects = [f"it keeps {deleted}"] * bool(deleted) + [f"replacing {replaced} is final"] * bool(replaced)
            self._app.note(
                f"warning: volume/{each.volume} has no snapshot, so {' and '.join(effects)}: {error.message}"
            )
            staying = {name for name, item in plan.changes if item.entry is None}
            return [change for change in plan.changes if change[0] not in staying], ""
        return plan.changes, snapshot

    def _note_losses(self, upload: VolumeUpload, plan: mirror.Plan, changed: set[str], snapshot: str) -> set[str]:
        """Names and returns the files that the node has deleted or replaced, and says how to get them back."""
        gone = [name for name in plan.deleted if name in changed]
        overwritten = [name for name in plan.replaced if name in changed and snapshot]
        deleted, replaced = (table.safe(listed(names, _NAMED_MAX)) for names in (gone, overwritten))
        if deleted and upload.holds is not Holds.SETTINGS:
            undo = "" if snapshot else "; `cloudlessctl app rollback` undoes that"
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

    def _carried(self, each: VolumeUpload) -> set[str]:
        """Returns the files that the app's current revision has, and that `app rollback` therefore brings back."""
        carried = set[str]()
        for workload in list_workloads(self._app, each.namespace) if each.is_small else ():
            volumes = workload.spec.volumes if APP in workload.metadata.labels else ()
            seeds = {one.persistent.copy_from for one in volumes if one.persistent.name == each.volume}
            for files in (one.projected for one in volumes if one.name in seeds):
                carried.update(item.path for source in (*files.config_maps, *files.secrets) for item in source.items)
        return carried

    def _restart_users(self, each: VolumeUpload) -> None:
        """Unlike a new rollout, this keeps their images."""
        applied = {manifest.key for manifest in self._parsed.manifests}
        for workload in list_workloads(self._app, each.namespace):
            name = workload.metadata.name
            if (each.namespace, name) not in applied or workload.stopped_by or not uses(workload, each.volume):
                continue
            if any(one.persistent.copy_from for one in workload.spec.volumes if one.persistent.name == each.volume):
                continue  # its new spec replaces it, and the present one would copy the earlier files again
            request = control_pb2.StartWorkloadsRequest(namespace=each.namespace, names=[name], restart=True)
            try:
                rpc.StartWorkloads(self._app.client, request)
                self._app.note(f"workload/{name} restarted")
            except FailedPrecondition as error:
                self._app.note(f"warning: workload/{name} has the new files, but was not restarted: {error.message}")

    def _place(self, each: VolumeUpload, *, holds: bool, size_bytes: int = 0) -> Any:
        """Returns the volume once it is on a node."""
        target, key = self._target(each), (each.namespace, each.volume)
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
            {(manifest.metadata.namespace, each.persistent.name) for each in manifest.spec.volumes if each.persistent}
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


def _is_external(volume: volume_pb2.PersistentVolume | None) -> bool:
    return volume is not None and bool(location(volume))


def _was_used(volume: volume_pb2.PersistentVolume | None) -> bool:
    if volume is None:
        return False
    return bool(volume.status.epoch or volume.spec.HasField("source") or phase(volume) in ("Unclaimed", "Lost"))


def _command(each: VolumeUpload) -> str:
    return f"cloudlessctl -n {each.namespace} volume import {each.volume} {shlex.quote(each.source)}"
