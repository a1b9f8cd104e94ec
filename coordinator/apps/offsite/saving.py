"""Writes the copy of each app to the off-site target: after the app or its snapshots have changed, after the copy was
lost there, and once a day. It also removes the expired restore points, together with their copies."""

import contextlib
import functools
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from typing import Any, Final

import structlog

from cloudless.aio import work_pool
from cloudless.backups.repository import app_copies
from cloudless.backups.repository.about import APP, About, external_key
from cloudless.backups.repository.repository import Objects, Reference, Repository
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import members
from cloudless.coordinator.apps.offsite import backups
from cloudless.coordinator.apps.offsite.state import RecordSavedApps
from cloudless.coordinator.apps.restore_points import plan
from cloudless.coordinator.backup.upload import in_daemon_thread
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.fsm.apply.imports import ImportedImage
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, SavedApp, protection_of
from cloudless.coordinator.volumes.core.restore_points import POINTS, copy_place, has_data, points_of
from cloudless.coordinator.volumes.core.snapshots import is_restorable
from cloudless.core.access.master_key import SealedKey
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord
from cloudless.core.syntax.labels import APP as APP_LABEL
from cloudless.core.syntax.labels import RESTORED_FROM
from cloudless.errors import CloudlessError, Corrupt, NotFound, PermissionDenied, Unavailable
from cloudless.resources.app.model import App
from cloudless.resources.app.restore_point import RestorePoint, RestorePointCopy
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.configmap.model import ConfigMap
from cloudless.resources.disruptionbudget.model import DisruptionBudget
from cloudless.resources.ingress.model import Ingress
from cloudless.resources.networkpolicy.model import NetworkPolicy
from cloudless.resources.serviceaccount.model import ServiceAccount
from cloudless.resources.snapshotschedule.model import SnapshotSchedule
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volumesnapshot.model import VolumeSnapshot
from cloudless.s3.endpoint import S3Directory, S3Location

log = structlog.get_logger(__name__)

ACTOR: Final = "system/offsite"
PERIOD_S: Final = 2.0
REFRESH_MS: Final = 86_400_000  # so that damage to one copy costs little, and a bucket that refuses writes is noticed
RETRY_MS: Final = 60_000
_RECHECK_MS: Final = 600_000  # of which copies are a day old, missing or damaged
_FAILURE_MAX: Final = 400
_DELETED, _DOWN = "deleted", "down"

Open = Callable[[S3Location], contextlib.AbstractContextManager[Objects]]


def _open(at: S3Location) -> contextlib.AbstractContextManager[Objects]:
    return contextlib.closing(S3Directory(at))


class Saver:
    """Makes one pass over all apps to update their copies. Blocks, and raises only if the credentials cannot be opened.

    Without `compares`, it looks only at the apps that have other snapshots than their latest copy.
    """

    def __init__(
        self,
        state: State,
        envelope: Envelope,
        target: OffsiteTarget,
        *,
        now_ms: int,
        open_: Open,
        reads_back: bool,
        compares: bool = True,
    ) -> None:
        self._reads_back, self._compares = reads_back, compares
        self._state, self._envelope, self._target, self._now_ms, self._open = state, envelope, target, now_ms, open_
        self._values = destinations.credentials(state, envelope, "", target.destination, now_ms=now_ms)
        self._outage = ""  # an error of the endpoint, for which each further app would wait as long
        self.copies = plan.Copies()

    def run(self, digest_key: bytes) -> RecordSavedApps:
        """Saves changed apps, retires deleted ones, and returns the command that records the results."""
        last = {app.key: app for app in protection_of(self._state).saved_apps}
        by_namespace = defaultdict[str, list[App]](list)
        for (namespace, _), app in sorted(self._state.table(App).items()):
            by_namespace[namespace] += [app] if app.history else []
        saved, forgotten = [], []
        for namespace, apps in by_namespace.items():
            present = members.resources_in(self._state, namespace)
            for app in apps:
                new = SavedApp(namespace, app.metadata.name, app.created_at_ms)
                before = last.pop(new.key, new)
                after = before
                if self._compares or self._has_new_data(app, before):
                    after = self._attempt(before, functools.partial(self._save, app, present, before, digest_key))
                saved += [after] if after != before else []
                self._delete_expired(app, after)
        for before in last.values() if self._compares else ():
            after = self._attempt(before, lambda: self._retire(before, _DELETED))  # noqa: B023
            if not after.failure:
                forgotten.append(after)
            elif after != before:
                saved.append(after)
        return RecordSavedApps(self._target.since_ms, tuple(saved), tuple(forgotten))

    def _has_new_data(self, app: App, saved: SavedApp) -> bool:
        """Returns whether the app's snapshots or points have changed since its last successful copy."""
        data = backups.data_digest(backups.snapshots_of(self._state, app))
        is_saved = saved.digest.endswith(data) and self._uncopied_point(app, saved) is None
        return not (saved.failure or saved.digest == _DOWN or is_saved)

    def _uncopied_point(self, app: App, saved: SavedApp) -> Key | None:
        """Returns the key of the point that the app's next copy would hold, unless the target has that point."""
        point = plan.copied_point(self._state, app)
        return POINTS.key(point) if point is not None and not self._copies_of([point], saved) else None

    def _attempt(self, before: SavedApp, work: Callable[[], SavedApp]) -> SavedApp:
        """Runs `work`, and returns its result, or `before` with the failure. An endpoint's outage is remembered."""
        try:
            return replace(work(), failure="")
        except CloudlessError as error:
            if isinstance(error, Unavailable | PermissionDenied):
                self._outage = self._outage or error.message
            return replace(before, failure=str(error)[:_FAILURE_MAX])

    def _save(self, app: App, present: members.Namespace, before: SavedApp, digest_key: bytes) -> SavedApp:
        """Writes the app's copy if it has changed or is a day old, and returns its new record."""
        if before.saved_at_ms and (self._reads_back or before.failure or not before.digest):
            before = self._read_back(app, before, digest_key)
        is_down = backups.is_down(app, present)
        if is_down and before.saved_at_ms:  # only the earlier copy still knows all of its volumes
            return replace(
                before if before.digest == _DOWN else self._retire(before, _DOWN), revision=app.current.number
            )
        backup = backups.backup_of(self._state, self._envelope, app, present)
        data, digest = backup.SerializeToString(), _DOWN if is_down else backups.digest_of(backup, digest_key)
        point = self._uncopied_point(app, before)
        if digest == before.digest and point is None and 0 <= self._now_ms - before.saved_at_ms < REFRESH_MS:
            return before
        earlier = app.metadata.annotations.get(RESTORED_FROM, "")
        about = About(
            kind=APP,
            fabric=self._state.trust_domain,
            namespace=before.namespace,
            source=before.name,
            source_created_at_ms=before.created_at_ms,
            name=f"{before.name}.revision-{app.current.number}",
            taken_at_ms=self._now_ms,
            size_bytes=len(data),
            inactive=_DOWN if is_down else "",
            continues=int(earlier) if earlier.isascii() and earlier.isdigit() and len(earlier) < 16 else 0,
        )
        with self._repository(before) as repository:
            spared = {_reference(copy) for copy in self._copies_of(points_of(self._state, app), before).values()}
            written = app_copies.write(repository, data, about, spared=spared)
        repeats = digest.partition(".")[0] == before.digest.partition(".")[0]
        if point is not None:
            self.copies.written[point] = RestorePointCopy(*self._place(before), written.id, written.root, repeats)
        return replace(before, saved_at_ms=self._now_ms, revision=app.current.number, digest=digest)

    def _copies_of(self, points: Iterable[RestorePoint], app: SavedApp) -> dict[Key, RestorePointCopy]:
        """Returns the copies of these points that are at the present target, by the key of their point."""
        copies = ((POINTS.key(point), point.copy) for point in points)
        return {key: copy for key, copy in copies if copy and (copy.location, copy.repository) == self._place(app)}

    def _delete_expired(self, app: App, saved: SavedApp) -> None:
        """Deletes the copies of expired points, unless a copy is the first of its definition. A point whose copy cannot
        be deleted stays, so that the next pass tries again."""
        expired = plan.expired(self._state, points_of(self._state, app))
        doomed = {key: copy for key, copy in self._copies_of(expired, saved).items() if copy.repeats}
        with contextlib.suppress(CloudlessError), contextlib.ExitStack() as stack:
            if doomed and not saved.failure:
                repository = stack.enter_context(self._repository(saved))
                newest = repository.references()[-1:]
                for key, copy in list(doomed.items()):
                    if _reference(copy) not in newest:
                        repository.objects.delete(_reference(copy).object_name)
                    del doomed[key]
        self.copies.undeleted |= doomed.keys()

    def _read_back(self, app: App, saved: SavedApp, digest_key: bytes) -> SavedApp:
        """Returns the app's record corrected by what the bucket really has, and notes the lost copies of its points."""
        with self._repository(saved) as repository:
            found = app_copies.read_back(repository, since_ms=saved.saved_at_ms)
            copies = self._copies_of(points_of(self._state, app), saved)
            stored = set(repository.references()) if copies else set()
        self.copies.lost |= {key for key, copy in copies.items() if _reference(copy) not in stored}
        if found is None:
            log.warning("offsite.app_copy_lost", namespace=saved.namespace, app=saved.name)
            return replace(saved, saved_at_ms=0, digest="")
        backup, about = found
        return replace(saved, digest=about.inactive or backups.digest_of(backup, digest_key))

    def _retire(self, before: SavedApp, why: str) -> SavedApp:
        """Marks an app's copy as inactive, so that a restore of all apps does not start it."""
        if before.saved_at_ms:
            with self._repository(before) as repository, contextlib.suppress(Corrupt, NotFound):
                app_copies.mark_inactive(repository, why, now_ms=self._now_ms)
        return replace(before, digest=why)

    @contextlib.contextmanager
    def _repository(self, app: SavedApp) -> Iterator[Repository]:
        """Opens the app's repository at the target for a block; raises Unavailable during an outage."""
        if self._outage:
            raise Unavailable(self._outage)
        _, name = self._place(app)
        with self._open(destinations.location(self._target.destination, self._values, name)) as objects:
            yield Repository(objects, external_key(self._values["PASSWORD"], name))

    def _place(self, app: SavedApp) -> tuple[str, str]:
        """Returns the location and the repository name of the app's copies."""
        return copy_place(self._target.destination, app.key)


def _reference(copy: RestorePointCopy) -> Reference:
    return Reference(copy.id, copy.root)


def one_pass(
    state: State,
    envelope: Envelope,
    digest_key: bytes,
    *,
    now_ms: int,
    reads_back: bool,
    compares: bool,
    open_: Open = _open,
) -> list[Command]:
    """Writes the copies that are due, and returns the entries that record them and amend the points. Blocks."""
    copies, commands = plan.Copies(), list[Command]()
    if (target := protection_of(state).offsite) is not None:
        saver = Saver(state, envelope, target, now_ms=now_ms, open_=open_, reads_back=reads_back, compares=compares)
        saved, copies = saver.run(digest_key), saver.copies
        commands += [saved] if saved.saved or saved.forgotten else []
    # The points come first: whoever sees that an app is saved expects that of its point too.
    return [*plan.amendments(state, copies), *commands]


class AppSaving(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "offsite-apps", period_s=PERIOD_S)
        self._store, self._envelope = backend.store, Envelope.of(backend.keyring)
        self._keyring = backend.keyring
        self._seen_state: State | None = None
        self._seen: object = None
        self._seen_data: object = None
        self._seen_at_ms = self._read_back_at_ms = 0

    def begin_term(self) -> None:
        self._seen_at_ms = self._read_back_at_ms = 0

    async def lead(self, term: int) -> None:
        """Saves apps and amends their restore points, if their inputs have changed or a retry or check is due."""
        state, now_ms = self._store.snapshot.state, self._store.now_ms()
        target, saved = protection_of(state).offsite, protection_of(state).saved_apps
        if target is None and not len(state.table(VolumeSnapshot)) + len(state.table(RestorePoint)):
            return
        inputs, data = self._seen, self._seen_data
        if state is not self._seen_state:  # in a thread, because this reads every snapshot
            inputs, data = await work_pool.run(ACTOR, lambda: (_inputs(state), _data_inputs(state)))
        reads_back = not 0 <= now_ms - self._read_back_at_ms < _RECHECK_MS
        retries = any(app.failure for app in saved) and not 0 <= now_ms - self._seen_at_ms < RETRY_MS
        is_set_again = any(not (app.digest or app.failure) for app in saved)
        compares = inputs != self._seen or reads_back or retries or is_set_again
        if not compares and data == self._seen_data:
            self._seen_state = state
            return
        digest_key = self._keyring.derive(backups.DIGEST_PURPOSE)
        work = functools.partial(
            one_pass, state, self._envelope, digest_key, now_ms=now_ms, reads_back=reads_back, compares=compares
        )
        commands = await (in_daemon_thread(work) if target else work_pool.run(ACTOR, work))
        for command in commands:
            await self._store.propose(command, actor=ACTOR, term=term)
        self._seen_state, self._seen, self._seen_data = state, inputs, data
        if compares:
            self._seen_at_ms = now_ms
        if reads_back:
            self._read_back_at_ms = now_ms

    def on_bug(self, error: Exception) -> float:
        """Logs the error, and returns the retry delay, so that the fabric goes on. `OffsiteCopyOverdue` reports it."""
        log.error(
            "offsite.apps_not_saved", cause=str(error) if isinstance(error, CloudlessError) else type(error).__name__
        )
        return RETRY_MS / 1000


def _inputs(state: State) -> object:
    """Returns all that the copies are made of. Comparing two is fast, because unchanged parts are the same objects."""
    kinds: tuple[type[Any], ...] = (ConfigMap, Ingress, Bucket, ServiceAccount, SnapshotSchedule)
    kinds += (NetworkPolicy, DisruptionBudget)
    workloads = ((key, record) for key, record in state.workloads.items() if APP_LABEL in record.metadata.labels)
    return (
        protection_of(state).copies,
        (protection_of(state).offsite, state.table(SealedKey), state.table(SecretRecord), state.table(ImportedImage)),
        {key: (app.metadata, app.spec, app.current, app.created_at_ms) for key, app in state.table(App).items()},
        {key: (record.metadata, record.spec, record.deleting) for key, record in workloads},
        {
            key: (volume.metadata, volume.spec, has_data(volume))
            for key, volume in state.table(PersistentVolume).items()
        },
        [{key: (record.metadata, record.spec) for key, record in state.table(kind).items()} for kind in kinds],
    )


def _data_inputs(state: State) -> object:
    """Returns all that decides which snapshots a copy names, and which points it may hold."""
    return (
        state.table(RestorePoint),
        {
            key: (snapshot.status.phase, snapshot.status.upload, is_restorable(state, snapshot))
            for key, snapshot in state.table(VolumeSnapshot).items()
        },
        {key: volume.status.history for key, volume in state.table(PersistentVolume).items()},
        {key: app.update.running.phase for key, app in state.table(App).items() if app.update and app.update.running},
    )
