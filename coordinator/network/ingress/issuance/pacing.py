"""Keeps the account's new orders below the limit of Let's Encrypt, which is 300 in 3 hours, and divides them. Pure.

An order counts whether or not its validation succeeds. A namespace gets a share of all orders. New names draw on a
smaller pool too, which leaves the rest to renewals: a namespace gets a share of that, and an ingress a share of this.
"""

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.coordinator.network.ingress.issuance.decisions import Step
from cloudless.coordinator.network.ingress.issuance.renewal_info import issue_time
from cloudless.core.access.certificate import ACME, HostCertificate
from cloudless.core.replacing import replace
from cloudless.core.shares import room

ORDERS_MAX: Final = 250
NEW_NAMES_MAX: Final = 200
WINDOW_MS: Final = 3 * 3_600_000
_RETRIES_MAX: Final = 7  # of one name in a window, by the default schedule
_NAMESPACE_NEW_MAX: Final = room(NEW_NAMES_MAX, used=0, own=0)
_LIMIT: Final = f"the fabric places at most {ORDERS_MAX} orders in 3 hours, renewals first"
_REMEDY: Final = "wait, or remove hosts that need no certificate; this keeps the account within the CA's rate limit"

type _Counter = tuple[str, ...]  # "all" or "new", then the namespace, then the ingress


class OrderPacer:
    """Paces the orders of one term of leadership. It estimates those of earlier leaders from `records`."""

    def __init__(self, records: Iterable[HostCertificate], directory_url: str) -> None:
        """Counts the past order attempts that the records show for this CA."""
        self._placed: list[tuple[int, list[_Counter]]] = []
        for record in records:
            self._placed += [(time_ms, _counters(record)) for time_ms in _attempts(record, directory_url)]

    def admit(self, orders: Iterable[Step], *, now_ms: int) -> list[Step]:
        """Counts the orders that may be placed now, and turns the others into waits."""
        self._placed = [entry for entry in self._placed if now_ms < entry[0] + WINDOW_MS]
        used = Counter(counter for _, counters in self._placed for counter in counters)
        wake_at_ms = min([now_ms, *(time_ms for time_ms, _ in self._placed)]) + WINDOW_MS
        steps = []
        for step in _interleaved(orders):
            if obstacle := _obstacle(step.record, used):
                waiting = replace(step.record, problem=f"waiting for its turn: {obstacle}", remedy=_REMEDY)
                steps.append(Step(waiting, wake_at_ms=wake_at_ms))
            else:
                self._placed.append((now_ms, _counters(step.record)))
                used.update(_counters(step.record))
                steps.append(step)
        return steps


def _obstacle(record: HostCertificate, used: Counter[_Counter]) -> str:
    """Returns why the order must wait, or "". The text is stored, so it contains no changing numbers."""
    namespace = record.namespace
    pools: list[tuple[str, int, _Counter, str]] = [("namespace", ORDERS_MAX, ("all",), namespace)]
    if not _is_renewal(record):
        pools.append(("namespace", NEW_NAMES_MAX, ("new",), namespace))
        pools.append(("ingress", _NAMESPACE_NEW_MAX, ("new", namespace), record.ingress))
    for holder, size, pool, name in pools:
        if not room(size, used=used[pool], own=used[(*pool, name)]):
            return f"its {holder} has used its share; {_LIMIT}" if used[(*pool, name)] else _LIMIT
    return ""


def _counters(record: HostCertificate) -> list[_Counter]:
    """Returns the keys of the counters that an order for this host counts against."""
    counters: list[_Counter] = [("all",), ("all", record.namespace)]
    if not _is_renewal(record):
        counters += [("new",), ("new", record.namespace), ("new", record.namespace, record.ingress)]
    return counters


def _is_renewal(record: HostCertificate) -> bool:
    return record.stored is not None and record.stored.issuer == ACME


def _interleaved(orders: Iterable[Step]) -> list[Step]:
    """Sorts orders with renewals first. Namespaces alternate, and within each the names that failed least come
    first."""
    taken, turns = Counter[tuple[bool, str]](), []
    for step in sorted(orders, key=lambda step: step.record.backoff.failures if step.record.backoff else 0):
        is_new = not _is_renewal(step.record)
        taken[is_new, step.record.namespace] += 1
        turns.append(((is_new, taken[is_new, step.record.namespace]), step))
    return [step for _, step in sorted(turns, key=lambda turn: turn[0])]


def _attempts(record: HostCertificate, directory_url: str) -> Iterator[int]:
    """Yields the estimated times of the host's past orders at this CA."""
    if (order := record.order) is not None and order.directory_url == directory_url:
        yield order.created_at_ms
    if (backoff := record.backoff) is not None and backoff.directory_url == directory_url:
        yield from [backoff.failed_at_ms] * min(backoff.failures, _RETRIES_MAX)  # only the last time is stored
    if (stored := record.stored) is not None and stored.source == directory_url:
        yield issue_time(stored)
