"""Notices that the PASSWORD in the secret of an external destination has changed, for volumes and for buckets."""

import asyncio
import contextlib
from collections.abc import Iterator
from typing import Final

import structlog

from cloudless.backups.repository.about import external_key, key_check
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.storage.buckets import sealing
from cloudless.coordinator.storage.buckets.snapshot_policy import scheduled
from cloudless.coordinator.storage.snapshots import rules
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.volumes.snapshots.external.passwords import RecordRepositoryPassword, is_news, is_watched
from cloudless.core.secret import SecretRecord
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.resources.volumesnapshot.model import VolumeRepository

log = structlog.get_logger(__name__)

ACTOR: Final = "system/volumes"
PERIOD_S: Final = 2.0

Seen = dict[tuple[str, str], int]  # by namespace and repository: the revision of the secret that was compared


def changes(state: State, envelope: Envelope, seen: Seen, *, now_ms: int) -> Iterator[Command]:
    """Yields the commands that record changed passwords, and updates `seen`. Blocks, because a key takes a while to
    derive. Raises Unavailable (MasterKeyUnavailable)."""
    before = dict(seen)
    seen.clear()

    def new_password(namespace: str, repository: str, to: SnapshotDestination) -> bytes:
        """Returns the secret's password, or nothing if it was compared before or is unusable, which fails the next
        snapshot."""
        if (record := state.table(SecretRecord).get((namespace, to.secret))) is not None:
            seen[namespace, repository] = record.secret.revision
            with contextlib.suppress(FailedPrecondition, Corrupt):
                if before.get((namespace, repository)) != record.secret.revision:
                    return destinations.credentials(state, envelope, namespace, to, now_ms=now_ms)["PASSWORD"]
        return b""

    for (namespace, name), repository in sorted(state.table(VolumeRepository).items()):
        to = repository.destination
        password = new_password(namespace, name, to) if to and is_watched(repository) else b""
        if password and is_news(repository, check := key_check(external_key(password, name))):
            yield RecordRepositoryPassword(namespace, name, check)
    for bucket in scheduled(state):
        last, to = bucket.current_snapshots(), bucket.spec.snapshots.destination if bucket.spec.snapshots else None
        password = new_password(bucket.metadata.namespace, last.repository, to) if to and last.latest else b""
        if to and password and sealing.fingerprint(state, envelope, bucket, password) != last.fingerprint:
            yield rules.record(bucket, rules.password_changed(last, to.secret))


class PasswordWatch(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "snapshot-passwords", period_s=PERIOD_S)
        self._store, self._envelope = backend.store, Envelope.of(backend.keyring)
        self._seen: Seen = {}
        self._tables: tuple[object, ...] = ()

    def begin_term(self) -> None:
        self._seen, self._tables = {}, ()

    async def lead(self, term: int) -> None:
        """Proposes a record of each repository whose password has changed since the last check."""
        state, now_ms, seen = self._store.snapshot.state, self._store.now_ms(), dict(self._seen)
        tables = (state.table(SecretRecord), state.table(VolumeRepository))
        is_same = bool(self._tables) and all(old is new for old, new in zip(self._tables, tables, strict=True))
        if is_same or not tables[0]:
            return
        for command in await asyncio.to_thread(lambda: list(changes(state, self._envelope, seen, now_ms=now_ms))):
            await self._store.propose(command, actor=ACTOR, term=term)
        self._seen, self._tables = seen, tables

    def on_error(self, error: CloudlessError) -> None:
        log.warning("volumes.passwords_not_compared", cause=error.message)
