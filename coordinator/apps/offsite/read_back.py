"""Compares the records of off-site snapshots with the contents of their bucket: every 10 minutes, and on request."""

import contextlib
import functools
import itertools
from collections.abc import Callable, Container, Iterable, Iterator
from dataclasses import dataclass
from typing import Final

import structlog

from cloudless.backups.repository.about import external_key
from cloudless.backups.repository.read_back import Known, Reading
from cloudless.backups.repository.repository import OtherKey, Reference, Repository, references_in
from cloudless.coordinator.access.secrets import destinations
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.apps.offsite.state import KEY_PREFIX
from cloudless.coordinator.backup.upload import in_daemon_thread
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.storage.buckets.snapshot_policy import scheduled
from cloudless.coordinator.storage.snapshots import rules
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.volumes.core.protection import protection_of
from cloudless.coordinator.volumes.core.snapshots import REPOSITORIES, is_usable, stored_in
from cloudless.coordinator.volumes.snapshots import losses
from cloudless.core.replacing import replace
from cloudless.errors import CloudlessError, Conflict, NotFound, Unavailable
from cloudless.resources.bucket.model import Bucket
from cloudless.resources.volume.policy import SnapshotDestination
from cloudless.resources.volumesnapshot.model import SnapshotLoss, VolumeRepository
from cloudless.s3.endpoint import S3Directory, S3Location

log = structlog.get_logger(__name__)

ACTOR: Final = "system/offsite"
PERIOD_S: Final = 600.0
_FIRST_S: Final = 30.0
_FAILURE_MAX: Final = 400

Open = Callable[[S3Location], contextlib.AbstractContextManager[S3Directory]]


@dataclass(eq=False, repr=False)
class Reader:
    """Reads off-site repositories back, to find lost snapshots. Remembers the roots that it has read, so that a further
    pass costs one listing for each repository. With `only_target`, it leaves out earlier targets, which may no longer
    answer. `only` limits it to these repositories."""

    envelope: Envelope
    open: Open = lambda at: contextlib.closing(S3Directory(at))
    only_target: bool = False
    only: Container[str] | None = None

    def __post_init__(self) -> None:
        self._known: dict[str, dict[Reference, Known]] = {}  # by repository

    def changes(self, state: State, *, now_ms: int) -> list[Command]:
        """Returns the entries for what differs from the records. Blocks. Not thread-safe."""
        self._state, self._now_ms, self._earlier, self._known = state, now_ms, self._known, {}
        self._outages: dict[str, str] = {}  # by endpoint: an error for which each further listing would wait as long
        repositories = sorted(state.table(VolumeRepository).items())
        volumes = (
            self._check_volume(repository)
            for (_, name), repository in repositories
            if self.only is None or name in self.only
        )
        return list(itertools.chain(*volumes, *map(self._check_bucket, scheduled(state) if self.only is None else ())))

    def _check_volume(self, repository: VolumeRepository) -> Iterator[Command]:
        """Yields the command that records a volume repository's lost snapshots or read failure, if that has changed."""
        (namespace, name), to = REPOSITORIES.key(repository), repository.destination
        ready = [snapshot.status for snapshot in stored_in(self._state, name) if is_usable(snapshot)]
        if to is None or not ready or not self._may_call(to) or repository.stranded or repository.include_deleted:
            return
        suspects = [loss.object for loss in repository.losses if loss.altered]
        try:
            with self._reading(namespace, repository.imported_from or name, to, suspects) as reading:
                found = [(status.id, reading.find(Reference(status.id, status.root))) for status in ready]
            lost = tuple(SnapshotLoss(number, result.lost, result.altered) for number, result in found if result.lost)
            command = losses.RecordReadBack(namespace, name, lost)
        except OtherKey:
            return  # `PasswordWatch` reports that
        except CloudlessError as error:
            command = losses.RecordReadBack(namespace, name, failure=error.message[:_FAILURE_MAX])
        if losses.after(repository, command, now_ms=self._now_ms) != repository:
            yield command

    def _check_bucket(self, bucket: Bucket) -> Iterator[Command]:
        """Yields the command that records whether a bucket's latest complete snapshot is lost or unreadable. Only that
        snapshot has a record, which names it but has no digest."""
        last, to = bucket.current_snapshots(), bucket.spec.snapshots and bucket.spec.snapshots.destination
        if not to or not last.latest or not last.floor_id or last.node_id or not self._may_call(to):
            return
        try:
            with self._reading(bucket.metadata.namespace, last.repository, to, []) as reading:
                found = map(reading.find, reversed(references_in(reading.stamps)))
                named = (result for result in found if result.about and result.about.name == last.latest)
                lost = next((result.lost for result in named if result.about and not result.about.partial), "its root")
            after = rules.lost(last, lost) if lost else replace(last, unread_since_ms=0)
        except OtherKey:
            return
        except CloudlessError:
            after = replace(last, unread_since_ms=last.unread_since_ms or self._now_ms)
        if after != last:
            yield rules.record(bucket, after)

    def _may_call(self, to: SnapshotDestination) -> bool:
        """Returns whether an administrator has set this endpoint. A coordinator calls no other; nodes check those."""
        target = protection_of(self._state).offsite
        is_target = target is not None and to.endpoint.rstrip("/") == target.destination.endpoint.rstrip("/")
        return is_target or (to.secret.startswith(KEY_PREFIX) and not self.only_target)

    @contextlib.contextmanager
    def _reading(self, namespace: str, name: str, to: SnapshotDestination, suspects: list[str]) -> Iterator[Reading]:
        """Opens and lists a repository's directory, and yields a `Reading` whose findings are remembered."""
        self._known[name] = earlier = self._earlier.get(name, {})
        values = destinations.credentials(self._state, self.envelope, namespace, to, now_ms=self._now_ms)
        if to.endpoint in self._outages:
            raise Unavailable(self._outages[to.endpoint])
        with self.open(destinations.location(to, values, name)) as objects:
            try:
                stamps = objects.stamps()
            except CloudlessError as error:
                if isinstance(error, Unavailable):
                    self._outages[to.endpoint] = error.message
                if error.reason != "NoSuchBucket":
                    raise
                stamps = {}
            repository = functools.cache(lambda: Repository(objects, external_key(values["PASSWORD"], name)))
            yield (reading := Reading(repository, stamps, earlier, suspects))
            self._known[name] = reading.known


async def read_back(backend: Backend, reader: Reader, *, term: int | None = None) -> None:
    """Reads the off-site snapshots back, records the results, and asks for snapshots that replace lost ones."""
    store, state, now_ms = backend.store, backend.state, backend.store.now_ms()

    async def propose(commands: Iterable[Command]) -> None:
        for command in commands:
            with contextlib.suppress(Conflict, NotFound):  # its bucket has changed meanwhile
                await store.propose(command, actor=ACTOR, term=term)

    await propose(await in_daemon_thread(lambda: reader.changes(state, now_ms=now_ms)))
    await propose(losses.replacements(backend.state, now_ms=store.now_ms()))


async def read_back_now(backend: Backend) -> None:
    """Reads every root at the target again, for a user who is waiting."""
    await read_back(backend, Reader(Envelope.of(backend.keyring), only_target=True))


class ReadBackLoop(LeaderLoop):
    def __init__(self, backend: Backend) -> None:
        super().__init__(backend.store, "offsite-read-back", period_s=PERIOD_S, first_s=_FIRST_S)
        self._backend, self._reader = backend, Reader(Envelope.of(backend.keyring))

    async def lead(self, term: int) -> None:
        """Runs one read-back pass over the off-site snapshots."""
        reader, self._reader = self._reader, Reader(self._reader.envelope)  # a cancelled pass keeps its thread
        await read_back(self._backend, reader, term=term)
        self._reader = reader

    async def follow(self) -> float:
        return _FIRST_S  # so that a new leader does not wait for a whole period

    def on_bug(self, error: Exception) -> None:
        """Logs that the read-back has failed."""
        log.error(
            "offsite.not_read_back", cause=str(error) if isinstance(error, CloudlessError) else type(error).__name__
        )
