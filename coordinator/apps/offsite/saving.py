"""Writes the copy of each app to the off-site target: after it has changed or was lost there, and once a day."""

from __future__ import annotations

import contextlib
import hashlib
from collections import defaultdict
from collections.abc import Callable, Iterator
from typing import Any, Final

import structlog

from cloudless.backups.repository import app_copies
from cloudless.backups.repository.about import APP, About, external_key
from cloudless.backups.repository.repository import Objects, Repository
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.core import members
from cloudless.coordinator.apps.offsite import backups
from cloudless.coordinator.apps.offsite.coverage import has_data
from cloudless.coordinator.apps.offsite.state import RecordSavedApps
from cloudless.coordinator.backup.upload import in_daemon_thread
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.apply.imports import ImportedImage
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.volumes.core.protection import OffsiteTarget, SavedApp, protection_of
from cloudless.core.access.master_key import SealedKey
from cloudless.core.replacing import replace
from cloudless.core.secret import SecretRecord
from cloudless.core.syntax.labels import APP as APP_LABEL
from cloudless.core.syntax.labels import RESTORED_FROM
from cloudless.errors import CloudlessError, Corrupt, NotFound, PermissionDenied, Unavailable
from cloudless.resources.app.model import App
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.configmap.model import ConfigMap
from cloudless.resources.ingress.model import Ingress
from cloudless.resources.serviceaccount.model import ServiceAccount
from cloudless.resources.snapshotschedule.model import SnapshotSchedule
from cloudless.resources.volume.model import PersistentVolume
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


class Saver:
    """One pass over all apps. Blocks, and raises only if the credentials cannot be opened."""

    def __init__(
        self, state: State, envelope: Envelope, target: OffsiteTarget, *, now_ms: int, open_: Open, reads_back: bool
    ) -> None:
        self._reads_back = reads_back
        self._state, self._envelope, self._target, self._now_ms, self._open = state, envelope, target, now_ms, open_
        self._values = destinations.credentials(state, envelope, "", target.destination, now_ms=now_ms)
        self._outage = ""  # an error of the endpoint, for which each further app would wait as long

    def run(self, digest_key: bytes) -> RecordSavedApps:
        last = {each.key: each for each in protection_of(self._state).saved_apps}
        by_namespace = defaultdict[str, list[App]](list)
        for (namespace, _), app in sorted(self._state.table(App).items()):
            by_namespace[namespace] += [app] if app.history else []
        saved, forgotten = [], []
        for namespace, apps in by_namespace.items():
            present = members.resources_in(self._state, namespace)
            for app in apps:
                new = SavedApp(namespace, app.metadata.name, app.created_at_ms)
                before = last.pop(new.key, new)
                if (after := self._attempt(before, lambda: self._save(app, present, before, digest_key))) != before:  # noqa: B023
                    saved.append(after)
        for before in last.values():
            after = self._attempt(before, lambda: self._retire(before, _DELETED))  # noqa: B023
            if not after.failure:
                forgotten.append(after)
            elif after != before:
                saved.append(after)
        return RecordSavedApps(self._target.since_ms, tuple(saved), tuple(forgotten))

    def _attempt(self, before: SavedApp, work: Callable[[], SavedApp]) -> SavedApp:
        try:
            return replace(work(), failure="")
        except CloudlessError as error:
            if isinstance(error, Unavailable | PermissionDenied):
                self._outage = self._outage or error.message
            return replace(before, failure=str(error)[:_FAILURE_MAX])

    def _save(self, app: App, present: members.Namespace, before: SavedApp, digest_key: bytes) -> SavedApp:
        if before.saved_at_ms and (self._reads_back or before.failure or not before.digest):
            before = self._read_back(before, digest_key)
        is_down = backups.is_down(app, present)
        if is_down and before.saved_at_ms:  # only the earlier copy still knows all of its volumes
            return replace(
                before if before.digest == _DOWN else self._retire(before, _DOWN), revision=app.current.number
            )
        backup = backups.backup_of(self._state, self._envelope, app, present)
        data, digest = backup.SerializeToString(), _DOWN if is_down else backups.digest_of(backup, digest_key)
        if digest == before.digest and 0 <= self._now_ms - before.saved_at_ms < REFRESH_MS:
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
            app_copies.write(repository, data, about)
        return replace(before, saved_at_ms=self._now_ms, revision=app.current.number, digest=digest)

    def _read_back(self, saved: SavedApp, digest_key: bytes) -> SavedApp:
        """What the bucket really has."""
        with self._repository(saved) as repository:
            found = app_copies.read_back(repository, since_ms=saved.saved_at_ms)
        if found is None:
            log.warning("offsite.app_copy_lost", namespace=saved.namespace, app=saved.name)
            return replace(saved, saved_at_ms=0, digest="")
        backup, about = found
        return replace(saved, digest=about.inactive or backups.digest_of(backup, digest_key))

    def _retire(self, before: SavedApp, why: str) -> SavedApp:
        """So that a restore of all apps does not start it."""
        if before.saved_at_ms:
            with self._repository(before) as repository, contextlib.suppress(Corrupt, NotFound):
                app_copies.mark_inactive(repository, why, now_ms=self._now_ms)
        return replace(before, digest=why)

    @contextlib.contextmanager
    def _repository(self, app: SavedApp) -> Iterator[Repository]:
        if self._outage:
            raise Unavailable(self._outage)
        to = self._target.destination
        name = hashlib.sha256("/".join(map(str, (to.secret, *app.key))).encode()).hexdigest()[:32]
        with self._open(destinations.location(to, self._values, name)) as objects:
            yield Repository(objects, external_key(self._values["PASSWORD"], name))


class AppSaving(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "offsite-apps", period_s=PERIOD_S)
        self._store, self._envelope = backend.store, Envelope.of(backend.keyring)
        self._keyring = backend.keyring
        self._seen: object = None
        self._seen_at_ms = self._read_back_at_ms = 0

    def begin_term(self) -> None:
        self._seen_at_ms = self._read_back_at_ms = 0

    async def lead(self, term: int) -> None:
        state, now_ms = self._store.snapshot.state, self._store.now_ms()
        if (target := protection_of(state).offsite) is None:
            return
        inputs = _inputs(state)
        saved = protection_of(state).saved_apps
        reads_back = not 0 <= now_ms - self._read_back_at_ms < _RECHECK_MS
        retries = any(each.failure for each in saved) and not 0 <= now_ms - self._seen_at_ms < RETRY_MS
        is_set_again = any(not (each.digest or each.failure) for each in saved)
        if inputs == self._seen and not (reads_back or retries or is_set_again):
            return
        saver = Saver(
            state,
            self._envelope,
            target,
            now_ms=now_ms,
            open_=lambda at: contextlib.closing(S3Directory(at)),
            reads_back=reads_back,
        )
        digest_key = self._keyring.derive(backups.DIGEST_PURPOSE)
        command = await in_daemon_thread(lambda: saver.run(digest_key))
        if command.saved or command.forgotten:
            await self._store.propose(command, actor=ACTOR, term=term)
        self._seen, self._seen_at_ms = inputs, now_ms
        if reads_back:
            self._read_back_at_ms = now_ms

    def on_bug(self, error: Exception) -> float:
        """A copy that fails must not stop the fabric. The problem `OffsiteCopyOverdue` reports it."""
        log.error(
            "offsite.apps_not_saved", cause=str(error) if isinstance(error, CloudlessError) else type(error).__name__
        )
        return RETRY_MS / 1000


def _inputs(state: State) -> object:
    """All that the copies are made of. Comparing two is fast, because unchanged parts are the same objects."""
    kinds: tuple[type[Any], ...] = (ConfigMap, Ingress, Bucket, ServiceAccount, SnapshotSchedule)
    workloads = ((key, each) for key, each in state.workloads.items() if APP_LABEL in each.metadata.labels)
    return (
        (protection_of(state).offsite, state.table(SealedKey), state.table(SecretRecord), state.table(ImportedImage)),
        {key: (each.metadata, each.spec, each.current, each.created_at_ms) for key, each in state.table(App).items()},
        {key: (each.metadata, each.spec, each.deleting) for key, each in workloads},
        {key: (each.metadata, each.spec, has_data(each)) for key, each in state.table(PersistentVolume).items()},
        [{key: (each.metadata, each.spec) for key, each in state.table(kind).items()} for kind in kinds],
    )
