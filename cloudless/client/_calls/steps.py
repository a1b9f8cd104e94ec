"""Defines operations as generators of steps, so that the blocking and the asyncio client run the same code.

An operation yields a step and is resumed with its result, or with the CloudlessError that it raised.
"""

from __future__ import annotations

from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, TypeAlias, TypeVar

from cloudless.aio.clock import SystemClock
from cloudless.api.call import Call as Call
from cloudless.client._calls.resuming import Cursor, Pages
from cloudless.client._calls.retries import deadline
from cloudless.errors import CloudlessError, InvalidArgument

if TYPE_CHECKING:
    from google.protobuf.message import Message

T = TypeVar("T")

_TIMEOUT_S_MAX = 365 * 24 * 3600


@dataclass(frozen=True, slots=True, repr=False)
class Open:
    """Opens a stream in place of the previous one. A list of requests is sent on a stream that then stays open."""

    service: str
    method: str
    request: Any
    timeout_ms: int | None = None


@dataclass(frozen=True, slots=True)
class Receive:
    """Results in the stream's next message, or None at its end."""


@dataclass(frozen=True, slots=True)
class Addresses:
    """Results in the coordinators' addresses."""


@dataclass(frozen=True, slots=True)
class Sleep:
    duration_ms: int


@dataclass(frozen=True, slots=True, repr=False)
class Emit:
    """Hands an item to the reader of a `Stream`."""

    item: Any


Steps: TypeAlias = Generator[Call | Open | Receive | Addresses | Sleep | Emit, Any, T]


def milliseconds(timeout_s: float, name: str = "timeout_s") -> int:
    """Converts a timeout to milliseconds. Raises InvalidArgument unless it is above 0 and at most a year."""
    if not 0 < timeout_s <= _TIMEOUT_S_MAX:
        raise InvalidArgument(f"{name} is {timeout_s}", remedy="give a number of seconds above 0, up to a year")
    return max(round(timeout_s * 1000), 1)


def time_limit(timeout_s: float | None) -> Callable[[], int] | None:
    """Returns a function that gives the milliseconds left of the timeout, or None without a timeout."""
    return None if timeout_s is None else deadline(SystemClock(), milliseconds(timeout_s))


def all_pages(service: str, method: str, request: Message, field: str) -> Steps[list[Any]]:
    pages = Pages(request, field)
    while not pages.complete:
        pages.add((yield Call(service, method, request)))
    return pages.items


class Feed:
    """Reads a watch's messages across broken streams. `request` makes the request that resumes after a revision."""

    def __init__(
        self,
        service: str,
        method: str,
        request: Callable[[int], Any],
        *,
        left_ms: Callable[[], int] | None,
        revision: int = 0,
        revision_of: Callable[[Any], int] = lambda message: int(message.revision),
    ) -> None:
        self._service, self._method, self._request = service, method, request
        self._revision_of = revision_of
        self._cursor = Cursor(revision, left_ms)
        self._open = False

    def next(self) -> Steps[Any | None]:
        """Returns the next message, which may be a repeat, or None if the watch could not resume and starts over."""
        cursor = self._cursor
        while True:
            error = None
            try:
                if not self._open:
                    yield Open(self._service, self._method, self._request(cursor.revision), cursor.timeout_ms())
                    self._open = True
                if (message := (yield Receive())) is not None:
                    cursor.received(self._revision_of(message))
                    return message
            except CloudlessError as raised:
                error = raised
            self._open = False
            addresses: Sequence[str] = yield Addresses()
            yield Sleep(cursor.ended(error, coordinators=len(addresses)))
            if cursor.starts_over:
                return None
