"""Queues the records of calls that write no log entry of their own, and proposes them in batches."""

import asyncio
import contextlib
import secrets
from typing import Final

import structlog
from prometheus_client import Counter

from cloudless.aio.clock import Clock
from cloudless.coordinator.access.audit.aggregation import FailureLimiter, RepeatCounter
from cloudless.coordinator.access.core.audit import BATCH_MAX, RecordAudit
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.core.access.audit import FAILED, AuditRecord
from cloudless.errors import CloudlessError, InvalidArgument
from cloudless.observe.counters import LoopCounter
from cloudless.observe.gauges import LoopGauge

DROPPED = Counter("cloudless_audit_dropped_calls_total", "Calls whose audit records were lost: the queue was full.")
AGGREGATED = LoopCounter(
    "cloudless_audit_aggregated_calls_total", "Calls that were counted in the audit record of another call.", []
)
QUEUED = LoopGauge("cloudless_audit_queued_records", "Audit records on this coordinator that are not committed yet.")

log = structlog.get_logger(__name__)

QUEUE_MAX: Final = 20_000
BATCH_DELAY_S: Final = 0.1
STALLED_MS: Final = 5000
COMMIT_WAIT_S: Final = 2.0
_TICK_S: Final = 1.0


class Recorder:
    """Queues one coordinator's audit records, which `run` writes. Event loop only."""

    def __init__(self, store: Store[State], clock: Clock, *, coordinator_id: str) -> None:
        self.coordinator_id = coordinator_id
        self._store = store
        self._clock = clock
        self._queue: list[AuditRecord] = []  # a batch stays here until it is committed
        self._batch: tuple[str, RecordAudit] | None = None  # retried under its request id, so it is applied once
        self._waiting_since_ms = 0  # monotonic; when the queue last advanced, or stopped being empty
        self._dropped = 0  # calls dropped since the last record that reported drops
        self._reads = RepeatCounter()
        self._failures = {True: FailureLimiter(), False: FailureLimiter()}  # by whether the client is authenticated
        self._writing = asyncio.Lock()
        self._woken = asyncio.Event()

    @property
    def stalled(self) -> bool:
        """Returns whether records have been waiting for too long, or are too many."""
        if not self._queue:
            return False
        return len(self._queue) > QUEUE_MAX // 2 or self._clock.monotonic_ms() - self._waiting_since_ms > STALLED_MS

    def add(self, record: AuditRecord) -> None:
        """Queues the record, or counts it as dropped if the queue is full."""
        if len(self._queue) >= QUEUE_MAX:
            if not self._dropped:
                log.error("audit.dropping_records", queued=len(self._queue))
            DROPPED.inc(record.count)
            self._dropped += record.count
            return
        if not self._queue:
            self._waiting_since_ms = self._clock.monotonic_ms()
        self._queue.append(record)
        QUEUED.value = len(self._queue)
        self._woken.set()

    def add_read(self, record: AuditRecord) -> None:
        """Queues a record as `add` does, but identical reads share a record."""
        if self._reads.count(record):
            AGGREGATED.inc()
        else:
            self._reads.open(record, self._clock.monotonic_ms())
            self.add(record)

    def add_failure(self, record: AuditRecord, *, authenticated: bool) -> None:
        """Queues a record as `add` does, within the budgets for calls that any client can cause."""
        if self._failures[authenticated].add(record, self._clock.monotonic_ms()):
            self.add(record)
        else:
            AGGREGATED.inc()
            self._woken.set()

    async def commit(self, *, counts: bool = False) -> None:
        """Writes what is queued, and with `counts` the pending counts too. Returns after `COMMIT_WAIT_S` at the latest,
        and at once without a leader; the records then stay queued."""
        if counts:
            self._collect(everything=True)
        if self._queue and self._store.leader_id:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(COMMIT_WAIT_S):
                    await self._write()

    async def run(self) -> None:
        """Collects and proposes the queued records in batches forever, and waits after a failed write."""
        while True:
            if not (self._queue or self._reads or any(self._failures.values())):
                self._woken.clear()
                await self._woken.wait()
            await asyncio.sleep(BATCH_DELAY_S)
            self._collect()
            if not await self._write():
                await asyncio.sleep(_TICK_S)
            elif not self._queue:
                self._woken.clear()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_TICK_S):
                        await self._woken.wait()

    async def close(self) -> None:
        """Commits the remaining records and counts, and logs an error if any are lost."""
        await self.commit(counts=True)
        if self._queue:
            log.error("audit.records_lost", records=len(self._queue))

    def _collect(self, *, everything: bool = False) -> None:
        """Moves the due records of repeated reads and failures into the queue."""
        now_ms = self._clock.monotonic_ms()
        counters: tuple[RepeatCounter | FailureLimiter, ...] = (self._reads, *self._failures.values())
        for counted in counters:
            for record in counted.due(now_ms, everything=everything):
                self.add(record)

    async def _write(self) -> bool:
        """Proposes the queued records in batches, and returns whether all of them are committed now."""
        async with self._writing:
            remaining = len(self._queue)
            while remaining > 0:
                if not self._store.snapshot.state.coordinators:  # it is still joining, and has none of the log yet
                    return False
                if self._batch is None:
                    self._batch = f"audit/{secrets.token_hex(12)}", RecordAudit(tuple(self._queue[:BATCH_MAX]))
                request_id, command = self._batch
                try:
                    await self._store.propose(
                        command, actor=f"coordinator/{self.coordinator_id}", request_id=request_id
                    )
                except InvalidArgument as error:  # a bug; a retry would block all later records
                    log.error("audit.records_rejected", cause=error.message)
                    DROPPED.inc(sum(record.count for record in command.records))
                except CloudlessError as error:
                    log.warning("audit.not_written_yet", reason=error.reason, queued=len(self._queue))
                    return False
                remaining -= len(command.records)
                self._advance(len(command.records))
            return True

    def _advance(self, written: int) -> None:
        """Removes the written records from the queue, and queues a record that counts any dropped ones."""
        del self._queue[:written]
        self._batch, self._waiting_since_ms = None, self._clock.monotonic_ms()
        QUEUED.value = len(self._queue)
        if self._dropped:
            dropped, self._dropped = self._dropped, 0
            self.add(
                AuditRecord(
                    time_ms=self._store.now_ms(),
                    action="Dropped",
                    coordinator=self.coordinator_id,
                    outcome=FAILED,
                    reason="QueueFull",
                    count=dropped,
                )
            )
