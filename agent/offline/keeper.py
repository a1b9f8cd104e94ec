"""Keeps the sealed store equal to what the coordinators would give this node, and answers from it while they cannot."""

import asyncio
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import KW_ONLY, dataclass
from functools import cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple, Protocol

import structlog

from cloudless.agent.offline import systemd_creds
from cloudless.agent.runtime import bucket_variables
from cloudless.aio.waiting import run_to_completion, wait_for_event
from cloudless.api.v1.ingress_table_pb2 import IngressTable
from cloudless.api.v1.session_pb2 import GetSecretDataResponse
from cloudless.core.containers.references import secret_names
from cloudless.core.model import AssignedVolume, Assignment, Feature
from cloudless.core.nodes import offline_boot
from cloudless.errors import CloudlessError, Corrupt, NotFound

if TYPE_CHECKING:
    from cloudless.agent.offline.store import SealedStore

log = structlog.get_logger(__name__)

_INGRESS: Final = "ingress"
_CHECK_INTERVAL_S: Final = 30.0
_FIRST_SESSION_S: Final = 5.0  # after a reboot, current values are worth this wait
_UNAVAILABLE, _MISSING = "SecretUnavailable", "SecretMissing"


class Use(NamedTuple):
    """Identifies a secret that a replica needs, or that a share needs if `replica_id` is empty."""

    namespace: str
    name: str
    replica_id: str

    @property
    def entry(self) -> str:
        """Returns the name of the secret's entry in the sealed store."""
        return "/".join(("secret", *self))


class Coordinators(Protocol):
    async def secret(self, namespace: str, name: str, replica_id: str) -> GetSecretDataResponse:
        """Fetches a secret for a replica from a coordinator. Raises as `ReadSecret` does."""

    async def secret_revisions(self, uses: Sequence[tuple[str, str, str]]) -> Sequence[int]:
        """Returns each secret's current revision, as in GetSecretRevisionsResponse. Raises CloudlessError."""


def uses_of(assignments: Iterable[Assignment], volumes: Iterable[AssignedVolume]) -> Iterator[Use]:
    """Yields the secrets that the assigned replicas and the shares of the assigned volumes need."""
    for replica in assignments:
        names = (*secret_names(replica.spec), *([bucket_variables.SOURCE] if replica.spec.bucket is not None else ()))
        yield from (Use(replica.namespace, name, replica.replica_id) for name in names)
    for volume in volumes:
        if volume.share is not None and volume.share.secret and not volume.deleted:
            yield Use(volume.namespace, volume.share.secret, "")


@dataclass(eq=False, repr=False)
class Keeper:
    """Keeps sealed copies of the node's secrets and ingress table. Event loop only. Call `wake` when the results of
    `refusal`, `uses` or `is_connected` may have changed."""

    directory: Path
    fabric: str
    coordinators: Coordinators
    _: KW_ONLY
    # Why this node keeps nothing; empty: it keeps. None: unknown, so the store is read and not changed.
    refusal: Callable[[], str | None] = lambda: None
    uses: Callable[[], Collection[Use]] = tuple
    is_connected: Callable[[], bool] = bool

    def __post_init__(self) -> None:
        self._is_member = True
        self._table: IngressTable | None = None  # from a coordinator
        self._sealed_table: IngressTable | None = None
        self._revisions: dict[Use, int] = {}  # of the entries that are known to be in the store
        self._failure = ""
        self._is_complete = False
        self._lock = asyncio.Lock()
        self._due, self._waited = asyncio.Event(), asyncio.Event()

    @cached_property
    def _store(self) -> SealedStore:
        from cloudless.agent.offline.store import SealedStore  # most nodes keep nothing

        return SealedStore(self.directory, fabric=self.fabric)

    def wake(self) -> None:
        self._due.set()

    def learn_membership(self, *, is_member: bool) -> None:
        """Records whether the node is a member. Call it with each new session, and when a coordinator denies it."""
        self._is_member = is_member
        self._waited.set()
        self.wake()

    def learn_table(self, table: IngressTable) -> None:
        """Remembers the latest ingress table, and wakes the keeper to store it."""
        self._table = table
        self.wake()

    @property
    def feature(self) -> Feature:
        """Returns the offline-boot feature: how the key is sealed, or why the feature is unavailable."""
        if why := self._why_disabled():
            return Feature(offline_boot.FEATURE, False, why)
        if self._failure:
            return Feature(offline_boot.FEATURE, False, offline_boot.FAILED + self._failure)
        if not self._is_complete:
            return Feature(offline_boot.FEATURE, False, offline_boot.PENDING)
        how = offline_boot.BY_TPM if self._store.kind == systemd_creds.TPM else offline_boot.BY_HOST_KEY
        unused = f"{offline_boot.TPM_UNUSED}{self._store.why_no_tpm}" if self._store.why_no_tpm else ""
        return Feature(offline_boot.FEATURE, True, how + unused)

    async def read(self, namespace: str, name: str, replica_id: str) -> Mapping[str, bytes]:
        """Returns a secret's data from a coordinator, or else from the sealed store. Implements `ReadSecret`."""
        use = Use(namespace, name, replica_id)
        if self._why_disabled():
            return dict((await self.coordinators.secret(*use)).data)
        await wait_for_event(self._waited, _FIRST_SESSION_S)
        self._waited.set()
        try:
            answer = await self._fetch(use)
        except CloudlessError as error:
            kept = await self._read_entry(use.entry)
            if kept is None or (error.reason != _UNAVAILABLE and await self._is_refusal_confirmed(use)):
                raise
            answer = GetSecretDataResponse.FromString(kept)
            log.info("offline.secret_unsealed", namespace=namespace, name=name, replica=replica_id)
            if not answer.version:
                raise NotFound(
                    f"secret {namespace}/{name} did not exist at the last contact", reason=_MISSING
                ) from None
        return dict(answer.data)

    async def _is_refusal_confirmed(self, use: Use) -> bool:
        """Returns whether the coordinators confirm that the secret is missing or refused. A coordinator that has
        restarted without a quorum may know less than this node."""
        try:
            return (await self.coordinators.secret_revisions([use]))[0] <= 0
        except CloudlessError:
            return False

    async def ingress_table(self) -> IngressTable | None:
        """Returns the ingress table from the sealed store, or None."""
        kept = await self._read_entry(_INGRESS)
        return None if kept is None else IngressTable.FromString(kept)

    async def run(self, changed: Callable[[], None]) -> None:
        """Syncs the store periodically and when woken, until cancelled. Calls `changed` when `feature` changes."""
        reported, checked_s, clock = None, 0.0, asyncio.get_running_loop().time
        while True:
            self._due.clear()
            if check := clock() - checked_s >= _CHECK_INTERVAL_S:
                checked_s = clock()
            await self.sync(check=check)
            if self.feature != reported:
                reported = self.feature
                changed()
            await wait_for_event(self._due, None if self._why_disabled() and not self._failure else _CHECK_INTERVAL_S)

    async def sync(self, *, check: bool = True) -> None:
        """Adds and removes entries. With `check`, also asks whether the kept secrets have changed."""
        try:
            if self._why_disabled():
                await self._erase_store()
            elif self.refusal() is not None:
                await self._update_entries(check=check)
            self._failure = ""
        except (OSError, Corrupt) as error:
            self._failed(error)
        except CloudlessError as error:
            log.debug("offline.not_checked", cause=error.message)

    async def _update_entries(self, *, check: bool) -> None:
        """Removes unused entries and, while connected, stores the ingress table and changed secrets."""
        await self._remove_unused_entries()
        await self._open(replace=self.is_connected())
        if not self.is_connected():
            return
        if (table := self._table) is not None and table is not self._sealed_table and table.enabled:
            await self._call(self._store.put, _INGRESS, table.SerializeToString())
            self._sealed_table = table
        uses = sorted(use for use in self.uses() if check or use not in self._revisions)
        secrets = [use for use in uses if use.name != bucket_variables.SOURCE]
        current = dict(zip(secrets, await self.coordinators.secret_revisions(secrets) if secrets else (), strict=True))
        is_complete = True
        for use in uses:
            if use not in self._revisions and (kept := await self._read_entry(use.entry)) is not None:
                self._revisions[use] = GetSecretDataResponse.FromString(kept).revision
            revision = current.get(use, 0)
            if revision <= 0 and use in current:
                await self._put(use, GetSecretDataResponse() if revision == 0 else None)
            elif self._revisions.get(use) != revision:
                try:
                    await self._fetch(use)
                except CloudlessError as error:
                    is_complete &= error.reason != _UNAVAILABLE
        self._is_complete = is_complete

    async def _fetch(self, use: Use) -> GetSecretDataResponse:
        """Fetches a secret and seals it before a replica gets it, so that a power cut loses none that is in use."""
        answer = await self.coordinators.secret(*use)
        try:
            if self.refusal() == "" and self._is_member:
                await self._open(replace=True)
                await self._put(use, answer)
        except (OSError, Corrupt) as error:  # the replica starts anyway
            self._failed(error)
            self.wake()
        return answer

    async def _put(self, use: Use, answer: GetSecretDataResponse | None) -> None:
        """Stores a secret if it has changed. An empty answer records that it does not exist; None removes its entry,
        because the node may not have it."""
        revision = offline_boot.REFUSED if answer is None else answer.revision
        if self._revisions.get(use) != revision or (answer is not None and answer.version and not revision):
            self._revisions.pop(use, None)
            if answer is None:
                await self._call(self._store.remove, use.entry)
            else:
                await self._call(self._store.put, use.entry, answer.SerializeToString())
            self._revisions[use] = revision

    async def _read_entry(self, entry: str) -> bytes | None:
        """Returns a decrypted entry; None if it is absent, the store is disabled, or reading fails."""
        if self._why_disabled():
            return None
        try:
            await self._open(replace=False)
            return await self._call(self._store.get, entry)
        except (OSError, Corrupt) as error:
            self._failed(error)
            return None

    async def _open(self, *, replace: bool) -> None:
        """Unseals the store's key if necessary. With `replace`, creates a new store if that fails, because a
        coordinator has all that the old one held."""
        async with self._lock:
            if self._store.kind or not (replace or self.directory.exists()):
                return
            try:
                await run_to_completion(asyncio.to_thread(self._store.open))
            except (OSError, Corrupt) as error:
                if not replace:
                    raise
                if self.directory.exists():
                    log.warning("offline.key_replaced", cause=str(error))
                self._forget()
                await run_to_completion(asyncio.to_thread(self._store.create))

    async def _remove_unused_entries(self) -> None:
        """Deletes all stored entries except those in use and, unless it is disabled, the ingress table."""
        async with self._lock:  # a secret that is being sealed belongs to a replica in `uses`
            uses = set(self.uses())
            self._revisions = {use: revision for use, revision in self._revisions.items() if use in uses}
            ingress = [_INGRESS] if self._table is None or self._table.enabled else []
            await run_to_completion(asyncio.to_thread(self._store.retain, [*ingress, *(use.entry for use in uses)]))

    async def _erase_store(self) -> None:
        """Forgets the in-memory state of the store, and erases the store on disk if it exists."""
        self._forget()
        if self.directory.exists():
            await self._call(self._store.erase)
            log.info("offline.erased", cause=self._why_disabled())

    def _forget(self) -> None:
        """Forgets what is known to be in the store, so that the next sync checks everything."""
        self._revisions, self._sealed_table, self._is_complete = {}, None, False

    def _why_disabled(self) -> str:
        return (self.refusal() or "") if self._is_member else "the node was removed from the fabric"

    def _failed(self, error: OSError | Corrupt) -> None:
        """Records why sealing has failed, and logs it unless the cause is the same as before."""
        cause = error.message if isinstance(error, Corrupt) else error.strerror or str(error)
        if cause != self._failure:
            log.warning("offline.not_sealed", cause=cause)
        self._failure = cause

    async def _call[T](self, work: Callable[..., T], *arguments: object) -> T:
        """Runs `work` to completion in a thread, under the store's lock."""
        async with self._lock:
            return await run_to_completion(asyncio.to_thread(work, *arguments))
