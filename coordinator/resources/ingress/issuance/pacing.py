"""Keeps the account's new orders below the limit of Let's Encrypt, which is 300 in 3 hours. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from cloudless.coordinator.resources.ingress.issuance.decisions import Step
from cloudless.core.certificate import ACME, HostCertificate
from cloudless.core.replacing import replace

ORDERS_MAX: Final = 250
WINDOW_MS: Final = 3 * 3_600_000
_RETRIES_MAX: Final = 7  # of one name in a window, by the default schedule
_PROBLEM: Final = f"waiting for its turn: the fabric places at most {ORDERS_MAX} orders in 3 hours, renewals first"
_REMEDY: Final = "wait; this keeps the account within the CA's rate limit"


class OrderPacer:
    """For one term of leadership. It estimates the orders of earlier leaders from `records`."""

    def __init__(self, records: Iterable[HostCertificate], directory_url: str) -> None:
        self._times_ms = [time_ms for record in records for time_ms in _attempts(record, directory_url)]

    def admit(self, orders: Iterable[Step], *, now_ms: int) -> list[Step]:
        """Counts the orders that may be placed now, and turns the others into waits."""
        self._times_ms = sorted(time_ms for time_ms in self._times_ms if now_ms < time_ms + WINDOW_MS)
        steps = []
        for step in sorted(orders, key=_rank):
            if len(self._times_ms) < ORDERS_MAX:
                self._times_ms.append(now_ms)
                steps.append(step)
            else:
                waiting = replace(step.record, problem=_PROBLEM, remedy=_REMEDY)
                steps.append(Step(waiting, wake_at_ms=self._times_ms[-ORDERS_MAX] + WINDOW_MS))
        return steps


def _rank(step: Step) -> tuple[bool, int]:
    stored, backoff = step.record.stored, step.record.backoff
    return stored is None or stored.issuer != ACME, 0 if backoff is None else backoff.failures


def _attempts(record: HostCertificate, directory_url: str) -> Iterator[int]:
    if (order := record.order) is not None and order.directory_url == directory_url:
        yield order.created_at_ms
    if (backoff := record.backoff) is not None and backoff.directory_url == directory_url:
        yield from [backoff.failed_at_ms] * min(backoff.failures, _RETRIES_MAX)  # only the last time is stored
    if (stored := record.stored) is not None and stored.source == directory_url:
        # The inverse of `renewal_time`, since a CA backdates `not_before_ms`.
        yield stored.expires_at_ms - 3 * (stored.expires_at_ms - stored.renew_at_ms)
