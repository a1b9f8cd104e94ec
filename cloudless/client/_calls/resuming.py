"""Decides where a list or a broken stream continues. No I/O."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, Final

from cloudless.aio.backoff import exponential_delay
from cloudless.errors import CloudlessError, Compacted, DeadlineExceeded, FailedPrecondition, Unavailable, WatchLagged

if TYPE_CHECKING:
    from google.protobuf.message import Message

PAGE_SIZE: Final = 1000
RECONNECT_MS_FIRST: Final = 200
RECONNECT_MS_MAX: Final = 3_000
RECONNECT_ATTEMPTS_MAX: Final = 20  # without any message in between


def list_options(request: Any) -> Any:
    """Returns the part of a request that has its filter and page: its `options`, or else the request itself."""
    return request.options if "options" in request.DESCRIPTOR.fields_by_name else request


class Pages:
    """Collects the responses' `field`, and advances `request` from page to page."""

    def __init__(self, request: Message, field: str) -> None:
        self.items: list[Any] = []
        self.revision = 0  # of the first page, to watch from; 0: the list has none
        self.complete = False
        self._field = field
        self._options = list_options(request)
        self._options.page_size = self._options.page_size or PAGE_SIZE

    def add(self, response: Any) -> None:
        """Appends a page's items, and points the request at the next page or marks the list complete."""
        self.items += getattr(response, self._field)
        self.revision = self.revision or getattr(response, "revision", 0)
        self._options.page_token = response.next_page_token
        self.complete = not response.next_page_token


class Cursor:
    """Tracks the position of a watch. `left_ms` bounds the whole watch, and raises DeadlineExceeded."""

    def __init__(self, revision: int, left_ms: Callable[[], int] | None) -> None:
        self.revision = revision
        self._left_ms = left_ms
        self._failures = 0
        self._connected = False  # whether a coordinator has responded; until then, failures are raised at once

    @property
    def starts_over(self) -> bool:
        """Returns whether the next stream lists the current state again, as there is no revision to resume from."""
        return self._connected and not self.revision

    def timeout_ms(self) -> int | None:
        return self._left_ms() if self._left_ms is not None else None

    def received(self, revision: int) -> None:
        """Resets the failure count, marks the stream connected, and advances the revision."""
        self._failures, self._connected = 0, True
        self.revision = max(self.revision, revision)

    def ended(self, error: CloudlessError | None, *, coordinators: int) -> int:
        """Records a stream's end, and returns the pause in ms before the next; 0 while another coordinator is untried.
        `error` is None if the coordinator stopped gracefully. Raises it if the watch cannot continue."""
        self._failures += 1
        if isinstance(error, Compacted | WatchLagged):
            self.revision, self._connected = 0, True
        elif isinstance(error, Unavailable):
            if self._failures > RECONNECT_ATTEMPTS_MAX or not (self.revision or self._connected):
                raise error
        elif isinstance(error, DeadlineExceeded):
            self.timeout_ms()
        elif error is not None:
            raise error
        if self._failures < coordinators:
            return 0
        return min(reconnect_delay_ms(self._failures), self.timeout_ms() or RECONNECT_MS_MAX)


def reconnect_delay_ms(failures: int) -> int:
    return exponential_delay(failures, first=RECONNECT_MS_FIRST, limit=RECONNECT_MS_MAX)


def log_may_return(error: CloudlessError) -> bool:
    """Returns whether a broken log stream can be reopened: a coordinator failed, or the node is changing
    coordinators."""
    if isinstance(error, Unavailable):
        return True
    return isinstance(error, FailedPrecondition) and error.reason == "NodeNotConnected"
