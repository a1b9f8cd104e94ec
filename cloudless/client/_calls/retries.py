"""Decides whether and when a failed call is retried. No I/O.

A write gets one request ID and is retried under that ID until its deadline. Coordinators deduplicate by ID; each retry
carries the request's age, so that they can tell whether they would still remember it. If no connection can be made,
nothing was sent, and the write fails after `CONNECT_GRACE_MS`. Once something was sent, every error says that the write
may have been applied. A read is retried only for as long as a leader election may take.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from cloudless.aio.clock import Clock
from cloudless.errors import CloudlessError, DeadlineExceeded, ResourceExhausted, Unauthenticated, Unavailable
from cloudless.identity.channel import REQUEST_AGE_METADATA, REQUEST_ID_METADATA

CONNECT_GRACE_MS: Final = 5_000
LEADERLESS_GRACE_MS: Final = 5_000  # how long a read waits for a leader
# A coordinator that refuses a certificate can only hang up, and so does one that is killed during a handshake.
HUNG_UP: Final = "CertificateRefused"
HUNG_UP_GRACE_MS: Final = 1_000
BACKOFF_MS_FIRST: Final = 100
BACKOFF_MS_SOON: Final = 200  # the longest delay while an election may be in progress
BACKOFF_MS_MAX: Final = 2_000
NOT_KNOWN: Final = "it is not known whether the write was applied: check, then retry if needed"

Metadata = tuple[tuple[str, str], ...]


def was_never_sent(error: CloudlessError) -> bool:
    """Returns whether the connection could not be established."""
    return "failed to connect" in error.message


def had_no_effect(error: CloudlessError) -> bool:
    """Returns whether it is certain that no coordinator executed the request."""
    return was_never_sent(error) or error.reason == "NoLeader"


class Attempts:
    """Tracks the attempts of one call. Without a request ID, they are independent."""

    def __init__(self, request_id: str, clock: Clock) -> None:
        self.request_id = request_id
        self._clock = clock
        self._sent: tuple[int, int] | None = None  # by both clocks: the first attempt that may have arrived
        self._arrived = False  # whether an attempt may have arrived
        self._open = 0  # attempts without a result so far
        self._lost = False  # whether an attempt may have been executed, and its response lost

    def continue_from(self, age_ms: int) -> None:
        """Records that the caller first sent this request `age_ms` ago, and that it may have been executed."""
        self._sent = self._clock.monotonic_ms() - age_ms, self._clock.now_ms() - age_ms
        self._arrived = self._lost = True

    @property
    def in_doubt(self) -> bool:
        """Returns whether an earlier attempt may have applied the write, even if a later one is refused."""
        return bool(self.request_id) and (self._lost or self._open > 0)

    def record_failure(self, error: CloudlessError) -> None:
        """Records the failure of one attempt."""
        self._open -= 1
        self._lost = self._lost or (isinstance(error, Unavailable | DeadlineExceeded) and not had_no_effect(error))

    def metadata(self) -> Metadata:
        """Returns the metadata of the next attempt, which then counts as sent."""
        self._open += 1
        if not self.request_id:
            return ()
        named = ((REQUEST_ID_METADATA, self.request_id),)
        now = self._clock.monotonic_ms(), self._clock.now_ms()
        if self._sent is None:
            self._sent = now
            return named
        # The monotonic clock stops during suspend. Overstating the age is safe; understating it is not.
        age_ms = max(now[0] - self._sent[0], now[1] - self._sent[1], 1)
        return (*named, (REQUEST_AGE_METADATA, str(age_ms)))

    def failed(self, error: Unavailable) -> None:
        """Records that all attempts so far have failed."""
        self._arrived = self._arrived or not was_never_sent(error)
        if not self._arrived:
            self._sent = None


class Retries:
    """Schedules the rounds of one unary call. A call with a `request_id` is a write.

    `unreachable` explains the last error of a call that no coordinator answered. `timeout_hint` tells the user how to
    allow more time.
    """

    def __init__(
        self,
        method: str,
        *,
        request_id: str,
        clock: Clock,
        timeout_ms: int,
        unreachable: Callable[[Unavailable], CloudlessError],
        timeout_hint: str,
    ) -> None:
        self.attempts = Attempts(request_id, clock)
        self._method = method
        self._write = bool(request_id)
        self._clock = clock
        self._unreachable = unreachable
        self._timeout_hint = timeout_hint
        self._started_ms = clock.monotonic_ms()
        self._deadline_ms = self._started_ms + timeout_ms
        self._backoff_ms = 0
        self._refusal: Unavailable | None = None

    def left_ms(self) -> int:
        return self._deadline_ms - self._clock.monotonic_ms()

    def left_s(self) -> float:
        """Returns the timeout of the next attempt, which is never 0."""
        return max(self.left_ms(), 1) / 1000

    def delay_s(self, error: CloudlessError) -> float:
        """Returns the pause before the next round, after one that ended with `error`. Raises the call's error instead
        if there is no next round."""
        now_ms = self._clock.monotonic_ms()
        left_ms, waited_ms = self._deadline_ms - now_ms, now_ms - self._started_ms
        if (final := self._final(error, left_ms=left_ms, waited_ms=waited_ms)) is not None:
            raise final from None
        limit_ms = BACKOFF_MS_SOON if waited_ms < LEADERLESS_GRACE_MS else BACKOFF_MS_MAX
        self._backoff_ms = min(self._backoff_ms * 2 or BACKOFF_MS_FIRST, limit_ms)
        return min(self._backoff_ms, left_ms) / 1000

    def _final(self, error: CloudlessError, *, left_ms: int, waited_ms: int) -> CloudlessError | None:
        """Returns the error that ends the call after this failure, or None if the call is retried."""
        in_doubt = self.attempts.in_doubt
        if isinstance(error, DeadlineExceeded) and not error.remedy:
            if self._refusal is not None and not self._write:
                return self._unreachable(self._refusal)
            return self._late(waited_ms)
        if isinstance(error, Unauthenticated):
            return None if error.reason == HUNG_UP and left_ms > 0 and waited_ms < HUNG_UP_GRACE_MS else error
        if isinstance(error, Unavailable):
            self._refusal = error
            if left_ms <= 0 and in_doubt:
                return self._late(waited_ms)
            if left_ms <= 0 or not (in_doubt or _should_retry(error, waited_ms, write=self._write)):
                return self._unreachable(error)
            self.attempts.failed(error)
            return None
        if isinstance(error, ResourceExhausted) and in_doubt:
            return Unavailable(
                f"{self._method} was not answered, and its retry was refused: {error.message}",
                reason="OutcomeUnknown",
                remedy=f"{NOT_KNOWN}, in a moment",
            )
        return error

    def _late(self, waited_ms: int) -> DeadlineExceeded:
        """Returns the DeadlineExceeded error for a call that was not answered in time."""
        unknown = f"{NOT_KNOWN}; " if self._write else ""
        cause = None if self._refusal is None or was_never_sent(self._refusal) else self._refusal
        detail = f": {cause.message}" if cause else ""
        return DeadlineExceeded(
            f"{self._method} was not answered within {max(waited_ms, 1) / 1000:.3g} s{detail}",
            reason=cause.reason if cause else "NotAnswered",
            remedy=f"{unknown}{self._timeout_hint}",
        )


def _should_retry(error: Unavailable, waited_ms: int, *, write: bool) -> bool:
    """Returns whether to retry: a read only during an election, and an unsent write only briefly."""
    if not write:
        return error.reason == "NoLeader" and waited_ms < LEADERLESS_GRACE_MS
    return not (was_never_sent(error) and waited_ms >= CONNECT_GRACE_MS)


def deadline(clock: Clock, timeout_ms: int) -> Callable[[], int]:
    """Returns a function that gives the milliseconds left, at least 1, and raises DeadlineExceeded when none are."""
    end_ms = clock.monotonic_ms() + timeout_ms

    def left_ms() -> int:
        """Returns the milliseconds left, and raises DeadlineExceeded if there are none."""
        left = end_ms - clock.monotonic_ms()
        if left <= 0:
            raise DeadlineExceeded("timed out")
        return left

    return left_ms
