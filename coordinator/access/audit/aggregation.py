"""Counts repeated calls instead of recording each, and limits the rate at which unsuccessful calls add records.

The first call of a kind is recorded at once. Identical ones are counted, and recorded after a delay that doubles while
they continue. No call is lost: one that exceeds a budget is counted in a summary record.
"""

from dataclasses import dataclass
from typing import Final

from cloudless.core.access.audit import DENIED, AuditRecord
from cloudless.core.quick import replace
from cloudless.core.token_bucket import TokenBuckets

SUMMARY: Final = "Summary"  # the action of a record that counts calls of different kinds
DELAY_MS_FIRST: Final = 1000
READ_DELAY_MS_MAX: Final = 10_000
FAILURE_DELAY_MS_MAX: Final = 600_000
SUMMARY_DELAY_MS: Final = 60_000
GROUPS_MAX: Final = 10_000
CLIENT_BURST: Final = 200
CLIENT_INTERVAL_MS: Final = 60_000
TOTAL_BURST: Final = 1000
TOTAL_INTERVAL_MS: Final = 30_000
_CLIENTS_MAX: Final = 10_000


@dataclass(slots=True)
class _Group:
    """Counts a group of identical calls. `count` of them are not recorded yet, and `first` is the earliest of those."""

    first: AuditRecord
    due_ms: int
    delay_ms: int
    delay_ms_max: int
    count: int = 0


class RepeatCounter:
    """Counts identical calls. Times are monotonic."""

    def __init__(self, delay_ms_max: int = READ_DELAY_MS_MAX) -> None:
        self._delay_ms_max = delay_ms_max
        self._groups: dict[AuditRecord, _Group] = {}

    def __len__(self) -> int:
        return len(self._groups)

    def count(self, record: AuditRecord) -> bool:
        """Counts the record's calls if identical ones are being counted, and returns whether it did."""
        group = self._groups.get(_identity(record))
        if group is None:
            return False
        if not group.count:
            group.first = record
        group.count += record.count
        return True

    def open(self, record: AuditRecord, now_ms: int, *, delay_ms: int = DELAY_MS_FIRST) -> None:
        """Starts counting calls identical to this one, unless `GROUPS_MAX` groups exist."""
        if len(self._groups) < GROUPS_MAX:
            self._groups[_identity(record)] = _Group(record, now_ms + delay_ms, delay_ms, self._delay_ms_max)

    def close(self, record: AuditRecord) -> None:
        self._groups.pop(_identity(record), None)

    def due(self, now_ms: int, *, everything: bool = False) -> list[AuditRecord]:
        """Returns a record for each group whose delay has elapsed. Drops groups that had no calls during their
        delay."""
        records = []
        for identity, group in tuple(self._groups.items()):
            if group.due_ms > now_ms and not everything:
                continue
            if not group.count:
                del self._groups[identity]
                continue
            records.append(replace(group.first, count=group.count))
            group.count, group.delay_ms = 0, min(2 * group.delay_ms, group.delay_ms_max)
            group.due_ms = now_ms + group.delay_ms
        return records


class FailureLimiter:
    """Limits the records of unsuccessful calls, for each client and in total. A client over its budget gets a summary
    of its own, while the total budget lasts. Use one for authenticated clients and one for the others, so that
    unauthenticated clients cannot use up the budget of users."""

    def __init__(self) -> None:
        self._clients = TokenBuckets(burst=CLIENT_BURST, period=CLIENT_INTERVAL_MS, keys_max=_CLIENTS_MAX)
        self._total = TokenBuckets(burst=TOTAL_BURST, period=TOTAL_INTERVAL_MS, keys_max=_CLIENTS_MAX)
        self._repeats = RepeatCounter(FAILURE_DELAY_MS_MAX)
        self._summaries = RepeatCounter(FAILURE_DELAY_MS_MAX)
        self._rest = RepeatCounter(SUMMARY_DELAY_MS)

    def __len__(self) -> int:
        return len(self._repeats) + len(self._summaries) + len(self._rest)

    def add(self, record: AuditRecord, now_ms: int) -> bool:
        """Returns True if the record should be written now, or False if it was only counted."""
        if self._repeats.count(record) or not self._within_budget(record, now_ms):
            return False
        self._repeats.open(record, now_ms)
        return True

    def due(self, now_ms: int, *, everything: bool = False) -> list[AuditRecord]:
        """Takes and returns the records and summaries that are due and within the rate limits."""
        records = []
        for record in self._repeats.due(now_ms, everything=everything):
            if self._within_budget(record, now_ms):
                records.append(record)
            else:
                self._repeats.close(record)
        for summary in self._summaries.due(now_ms, everything=everything):
            if self._total.take("", now_ms):
                records.append(summary)
            else:
                self._summaries.close(summary)
                self._count_with_rest(summary, now_ms)
        return records + self._rest.due(now_ms, everything=everything)

    def _within_budget(self, record: AuditRecord, now_ms: int) -> bool:
        """Charges the budgets for the record and returns True, or else counts it in a summary and returns False."""
        if not self._clients.take(f"{record.actor} {record.source}", now_ms):
            summary = replace(_summary(record), actor=record.actor, source=record.source)
            if self._summaries.count(summary):
                return False
            self._summaries.open(summary, now_ms, delay_ms=SUMMARY_DELAY_MS)
            if self._summaries.count(summary):
                return False
        elif self._total.take("", now_ms):
            return True
        self._count_with_rest(record, now_ms)
        return False

    def _count_with_rest(self, record: AuditRecord, now_ms: int) -> None:
        """Adds the record's count to the single summary of all records over the limits."""
        summary = _summary(record)
        if not self._rest.count(summary):
            self._rest.open(summary, now_ms, delay_ms=SUMMARY_DELAY_MS)
            self._rest.count(summary)


def _identity(record: AuditRecord) -> AuditRecord:
    """Returns the record without its time, request id and count, so that identical calls compare equal."""
    return replace(record, time_ms=0, request_id="", count=0)


def _summary(record: AuditRecord) -> AuditRecord:
    """Returns a TooManyRecords summary with the record's time, coordinator and count."""
    return AuditRecord(
        time_ms=record.time_ms,
        action=SUMMARY,
        coordinator=record.coordinator,
        outcome=DENIED,
        reason="TooManyRecords",
        count=record.count,
    )
