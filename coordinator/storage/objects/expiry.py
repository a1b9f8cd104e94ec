"""Enforces the buckets' expiry rules on the leader, with a paced scan of the keys that the rules name."""

import asyncio
from collections.abc import Iterator
from functools import partial
from typing import Final

import structlog

from cloudless.coordinator.core.disk_table import DiskTable, RowKey
from cloudless.coordinator.core.state import State
from cloudless.coordinator.core.table import Key
from cloudless.coordinator.storage.core.object_store import ledger_of
from cloudless.coordinator.storage.objects import expiry_rules as rules
from cloudless.coordinator.storage.objects import tables
from cloudless.coordinator.storage.objects.commands import SetExpiryTime, StoredUpload, StoredVersion
from cloudless.coordinator.storage.objects.committer import ACTOR, Committer, Write
from cloudless.coordinator.storage.objects.listing import END
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.tables.view import View
from cloudless.errors import CloudlessError, NotFound
from cloudless.observe.counters import LoopCounter
from cloudless.observe.gauges import LoopGauge
from cloudless.resources.bucket.model import Bucket

log = structlog.get_logger(__name__)

EXPIRED = LoopCounter(
    "cloudless_storage_expired_total",
    "Objects, versions and uploads that an expiry rule selected for deletion.",
    ["kind"],
    zeros=[table.name for table in (tables.OBJECTS, tables.VERSIONS, tables.UPLOADS)],
)
LAG = LoopGauge(
    "cloudless_storage_expiry_lag_seconds", "Lag of expiry behind the clock, after a clock jump or an outage."
)

PERIOD_S: Final = 60.0
PAGE_ROWS: Final = 250
_PAUSE_S: Final = 0.1  # after each full page
_IDLE_FACTOR: Final = 10  # a long scan is followed by a pause that is so many times longer
_STORE_EVERY_MS: Final = 600_000


class Expiry(LeaderLoop):
    def __init__(self, store: Store[State]) -> None:
        super().__init__(store, "object-expiry", period_s=PERIOD_S, first_s=PERIOD_S)
        self._store = store
        self._committer = Committer(store)  # its own, so that no request waits behind a page of deletions
        self._trusted_ms = 0
        self._trusted_at_s = store.seconds()

    async def lead(self, term: int) -> None:
        """Runs one expiry scan, and lengthens the period in proportion to its duration."""
        began_s = self._store.seconds()
        try:
            await self.scan()
        finally:
            self.period_s = max(PERIOD_S, _IDLE_FACTOR * (self._store.seconds() - began_s))

    async def follow(self) -> float:
        """Resets the trusted time and the lag metric, and returns the default period."""
        self._trusted_ms, self._trusted_at_s, LAG.value = 0, self._store.seconds(), 0
        return PERIOD_S

    def on_error(self, error: CloudlessError) -> None:
        log.info("objects.expiry_postponed", reason=error.reason, cause=error.message)

    def on_bug(self, error: Exception) -> None:
        log.error("objects.expiry_bug", exc_info=error)

    async def scan(self) -> None:
        """Applies the active expiry rules of all buckets, deleting what is due."""
        buckets = self._store.snapshot.state.table(Bucket)
        names = sorted(name for name, bucket in buckets.items() if rules.active_rules(bucket))
        time_ms = await self._trusted_time(wanted=bool(names))
        for name in names if time_ms else ():
            for table, prefix in _ranges(buckets[name]):
                await self._scan_range(name, buckets[name], table, prefix, time_ms)

    async def _trusted_time(self, *, wanted: bool) -> int:
        """Advances and returns the time used for expiry in this pass; 0 means that the pass is skipped."""
        store, state = self._store, self._store.snapshot.state
        stored_ms, now_ms, now_s = ledger_of(state).expiry_time_ms, store.now_ms(), store.seconds()
        elapsed_ms, self._trusted_at_s = int(1000 * (now_s - self._trusted_at_s)), now_s
        if not wanted:
            self._trusted_ms, LAG.value = 0, 0
            if stored_ms:
                await store.propose(SetExpiryTime(0), actor=ACTOR)
            return 0
        trusted_ms = max(self._trusted_ms, stored_ms)
        if doubt := rules.clock_doubt(now_ms, store.clock_stability, state.nodes.values()):
            log.warning("objects.expiry_paused", cause=doubt)
        else:
            self._trusted_ms = trusted_ms = rules.trusted_time(trusted_ms, now_ms=now_ms, elapsed_ms=elapsed_ms)
        LAG.value = max(0, now_ms - trusted_ms) // 1000 if trusted_ms else 0
        if trusted_ms >= stored_ms + _STORE_EVERY_MS:
            await store.propose(SetExpiryTime(trusted_ms), actor=ACTOR)
        return 0 if doubt else min(trusted_ms, now_ms)

    async def _scan_range(self, name: Key, bucket: Bucket, table: DiskTable, prefix: bytes, time_ms: int) -> None:
        """Expires the due versions or uploads under the prefix, page by page."""

        def current(state: State) -> Bucket:
            """Returns the bucket in this state. Raises NotFound if it was deleted or created again."""
            found = state.table(Bucket).get(name)
            if found is None or found.uid != bucket.uid:
                raise NotFound(f"bucket {name[1]} was deleted", reason="NoSuchBucket")
            return found

        expire = rules.expire_upload if table is tables.UPLOADS else rules.expire_version
        after: RowKey | None = ()
        while after is not None:
            due, after = await self._store.tables.read(partial(_due, bucket, table, prefix, after, time_ms))
            writes = [Write(current, [key], partial(expire, key, due_id, time_ms)) for key, due_id in due]
            for outcome in await asyncio.gather(*map(self._committer.commit, writes), return_exceptions=True):
                if isinstance(outcome, BaseException):
                    raise outcome
            EXPIRED.add(len(due), table.name)
            if after is not None:
                await asyncio.sleep(_PAUSE_S)


def _ranges(bucket: Bucket) -> Iterator[tuple[DiskTable, bytes]]:
    """Yields each table with the prefixes that its rules name, none of them within another."""
    active = rules.active_rules(bucket)
    for table, applying in (
        (tables.OBJECTS, [rule for rule in active if rule.after_ms]),
        (tables.VERSIONS, [rule for rule in active if rule.after_ms or rule.noncurrent_after_ms]),
        (tables.UPLOADS, [rule for rule in active if rule.uploads_after_ms]),
    ):
        last = None
        for prefix in sorted(rule.prefix.encode() for rule in applying):
            if last is None or not prefix.startswith(last):
                last = prefix
                yield table, prefix


def _due(
    bucket: Bucket, table: DiskTable, prefix: bytes, after: RowKey, time_ms: int, view: View
) -> tuple[list[tuple[bytes, str]], RowKey | None]:
    """Returns the keys and ids of what has expired in one page, and where the next page starts."""
    start, stop = () if after else (bucket.uid, prefix), (bucket.uid, prefix + END)
    page = view.page(table, limit=PAGE_ROWS, after=after, start=start, stop=stop)
    if table is tables.UPLOADS:
        uploads = (StoredUpload(*row[1:]) for row in page.rows)
        return [(up.key, up.data.hex()) for up in uploads if rules.upload_expired(bucket, up, time_ms)], page.next
    due = []
    for version in (StoredVersion(*row[1:]) for row in page.rows):
        if rules.version_expired(bucket, version, time_ms) and (
            version.data or version.replaced_ms or rules.is_only_version(view, bucket.uid, version.key)
        ):
            due.append((version.key, version.version_id))
    return due, page.next
