"""Collects the lines that agents send to this coordinator, and writes them together."""

import asyncio
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

import structlog
from msgspec.structs import replace

from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1.replica_log_pb2 import LogBlock
from cloudless.coordinator.core.state import State
from cloudless.coordinator.storage.logs import segments
from cloudless.coordinator.storage.logs.archive import Archive
from cloudless.coordinator.storage.logs.segments import Line
from cloudless.core.syntax.labels import is_dns_label
from cloudless.errors import CloudlessError, Internal, ResourceExhausted
from cloudless.observe.counters import LoopCounter

log = structlog.get_logger(__name__)

LINES = LoopCounter(
    "cloudless_log_archive_lines_total",
    "Lines that agents sent for the log archive. Agents send failed ones again.",
    ["result"],
    zeros=["stored", "dropped", "failed"],
)

PERIOD_S: Final = 5.0
QUOTA_BYTES: Final = 2**30  # also the basis of budgets if the bucket has no quota
WAITING_BYTES_MAX: Final = 8 * 2**20
_HOURLY_PARTS: Final = 4  # in an hour, one workload may write this part of the quota, before compression
_BUDGETS_MAX: Final = 10_000
_ATTEMPTS: Final = 3
_REPORTED_AFTER_S: Final = 120.0
_RETRIED_WITHIN_S: Final = 300.0
_BACKLOG_BYTES: Final = 512 * 1024
_PERIOD_S_MIN: Final = 1.0
_NOTICE: Final = (
    b"[cloudless: %d lines are not archived: this workload writes more than its share of the log archive]\n"
)


class Block(NamedTuple):
    """Holds lines as an agent sends them. `last` has the position of the last one, and no text."""

    last: Line
    data: bytes

    @property
    def directory(self) -> str:
        return segments.directory_of(self.last.namespace, self.last.workload)

    @property
    def line_count(self) -> int:
        return self.data.count(b"\n")

    @property
    def weight(self) -> int:
        return len(self.data) + self.line_count * segments.LINE_OVERHEAD_BYTES

    def lines(self) -> Iterator[Line]:
        """Yields each complete line of the data, truncated, with the position at which it ends."""
        position = self.last.position - len(self.data)
        for raw in self.data.split(b"\n")[:-1]:
            position += len(raw) + 1
            yield replace(self.last, position=max(position, 0), text=segments.cut(raw.decode(errors="replace")))


def accepted(state: State, node_id: str, sent: Iterable[LogBlock]) -> Iterator[Block]:
    """Yields the blocks that the node may write. A deleted replica cannot be checked, but its lines name their node."""
    for block in sent:
        replica, own = state.replicas.get(block.replica_id), (node_id, block.namespace, block.workload)
        known = own if replica is None else (replica.node_id, replica.namespace, replica.workload)
        if known == own and all(
            map(is_dns_label, (block.namespace, block.workload, block.replica_id, block.container))
        ):
            time_ms, position = min(max(block.time_ms, 0), segments.TIME_MS_MAX), max(block.position, 0)
            last = Line(
                time_ms, block.replica_id, block.container, position, block.namespace, block.workload, node_id, ""
            )
            yield Block(last, block.data)


class Budgets:
    """Keeps a token bucket for each workload. The quota alone would not protect the holders' disks, where deleted
    chunks stay for hours. Pure."""

    def __init__(self) -> None:
        self._spent: dict[str, tuple[float, float]] = {}  # by directory: bytes, and as of when; oldest first

    def admit(self, blocks: Iterable[Block], *, quota_bytes: int, now_s: float) -> tuple[list[Block], int]:
        """Returns the newest blocks that fit, with a notice for each log that lost some, and the number of lost
        lines."""
        hourly = quota_bytes / _HOURLY_PARTS
        kept: list[Block] = []
        lost: dict[tuple[str, str], tuple[Line, int]] = {}
        for block in sorted(blocks, reverse=True):
            source = block.last.replica, block.last.container
            spent, at_s = self._spent.pop(block.directory, (0.0, now_s))
            spent = max(0.0, spent - hourly * (now_s - at_s) / 3600)
            if spent + block.weight <= hourly and source not in lost:
                spent += block.weight
                kept.append(block)
            else:
                newest, count = lost.get(source, (block.last, 0))
                lost[source] = newest, count + block.line_count
            self._spent[block.directory] = spent, now_s
        while len(self._spent) > _BUDGETS_MAX:
            del self._spent[next(iter(self._spent))]
        kept += (Block(replace(line, position=0), _NOTICE % count) for line, count in lost.values())
        return kept, sum(count for _, count in lost.values())

    def refund(self, blocks: Iterable[Block]) -> None:
        """Returns to the budgets the weight of blocks that were not stored, and will be sent again."""
        for block in blocks:
            if (known := self._spent.get(block.directory)) is not None:
                self._spent[block.directory] = known[0] - block.weight, known[1]


class Intake:
    """Writes the lines of all nodes together, every `PERIOD_S` while there are any. Use it only on the event loop."""

    def __init__(self, archive: Archive) -> None:
        self._archive, self._budgets = archive, Budgets()
        self._blocks: list[Block] = []
        self._bytes = 0
        self._callers: list[asyncio.Future[None]] = []
        self._wanted = asyncio.Event()
        self._hurried = asyncio.Event()  # a node has a backlog, and its next lines wait for this write
        self._failure: CloudlessError | None = None  # of the last write
        self._failing_s = self._failed_s = 0.0  # the first and the last of the present failures

    def failure(self) -> str:
        """Returns why writes have kept failing; empty if they have not, or if agents no longer retry."""
        recent = asyncio.get_running_loop().time() - self._failed_s < _RETRIED_WITHIN_S
        lasting = self._failure is not None and recent and self._failed_s - self._failing_s >= _REPORTED_AFTER_S
        return str(self._failure) if lasting else ""

    async def append(self, blocks: list[Block]) -> None:
        """Queues the blocks, and returns when their lines are stored. They are also stored if the caller is cancelled,
        as when its node loses power. Raises CloudlessError."""
        if self._bytes >= WAITING_BYTES_MAX:
            raise ResourceExhausted("too many lines are waiting for the log archive", reason="SlowDown")
        loop, quota_bytes = asyncio.get_running_loop(), self._archive.bucket().spec.quota_bytes or QUOTA_BYTES
        if sum(block.weight for block in blocks) >= _BACKLOG_BYTES:
            self._hurried.set()
        blocks, dropped = self._budgets.admit(blocks, quota_bytes=quota_bytes, now_s=loop.time())
        LINES.add(dropped, "dropped")
        self._blocks += blocks
        self._bytes += sum(block.weight for block in blocks)
        self._callers.append(stored := loop.create_future())
        self._wanted.set()
        await stored

    async def run(self) -> None:
        """Writes the collected blocks to the archive in batches, and answers their callers, forever."""
        loop = asyncio.get_running_loop()
        while True:
            await self._wanted.wait()
            self._wanted.clear()
            self._hurried.clear()
            blocks, callers, began_s = self._blocks, self._callers, loop.time()
            self._blocks, self._callers, self._bytes = [], [], 0
            failure = await self._write(blocks)
            LINES.add(sum(block.line_count for block in blocks), "failed" if failure else "stored")
            if failure is not None:
                self._budgets.refund(blocks)
                self._failed_s = loop.time()
                if self._failure is None:
                    self._failing_s = self._failed_s
                    log.warning("logs.not_archived", reason=failure.reason, cause=failure.message)
            self._failure = failure and failure.copy()
            for caller in (future for future in callers if not future.done()):
                caller.set_exception(failure.copy()) if failure else caller.set_result(None)
            del blocks, callers
            await asyncio.sleep(began_s + _PERIOD_S_MIN - loop.time())
            await wait_for_event(self._hurried, began_s + PERIOD_S - loop.time())

    async def _write(self, blocks: list[Block], attempts: int = _ATTEMPTS) -> CloudlessError | None:
        """Writes the blocks to the archive, and returns the error or None. It retries, because a node that has died
        cannot."""
        try:
            await self._archive.write_recent(lambda: (line for block in blocks for line in block.lines()))
        except CloudlessError as error:
            if attempts == 1:
                return error
            await asyncio.sleep(1)
            return await self._write(blocks, attempts - 1)
        except Exception:  # the lines of a replica must not stop the coordinator
            log.exception("logs.intake_bug")
            return Internal("archiving failed", remedy="see the coordinator's log, and report this as a bug")
        return None
