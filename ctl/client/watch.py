"""Follows a watch, and resumes it from its last revision when the stream breaks."""

import contextlib
import time
from collections.abc import Callable, Iterator
from typing import Any, Final

from cloudless.aio.clock import SystemClock
from cloudless.api.methods import Request, Response, Streaming
from cloudless.client._calls.resuming import Cursor
from cloudless.ctl.client.client import Client, deadline
from cloudless.errors import CloudlessError, DeadlineExceeded

_LAST_LOOK_MS: Final = 3000


def follow(
    client: Client,
    method: Streaming[Request, Response],
    make_request: Callable[[int], Request],
    *,
    from_revision: int = 0,
    revision_of: Callable[[Any], int] = lambda message: int(message.revision),
    left_ms: Callable[[], int] | None = None,
    on_relist: Callable[[], None] = lambda: None,
    sleep: Callable[[float], None] = time.sleep,
) -> Iterator[Response]:
    """Yields the messages of a watch. A broken stream is reopened after the last revision seen, immediately if there is
    another coordinator, so a message can arrive twice. If that revision is too old, or the initial list was incomplete,
    the watch restarts from revision 0. `on_relist` is called first, so that the caller can discard items that may have
    been deleted.

    `left_ms` returns the time left, after which it raises DeadlineExceeded. If the initial list has not come by then,
    it first asks once more, so that a short wait tells the state too. Raises Unavailable if the coordinators stay
    unreachable.
    """

    def messages(cursor: Cursor) -> Iterator[Response]:
        return _resumed(client, method, make_request, cursor, revision_of=revision_of, on_relist=on_relist, sleep=sleep)

    has_listed = bool(from_revision)
    try:
        for message in messages(Cursor(from_revision, left_ms)):
            has_listed = has_listed or getattr(message, "synced", True)
            yield message
    except DeadlineExceeded:
        if not has_listed:
            on_relist()
            with contextlib.suppress(CloudlessError):
                for message in messages(Cursor(0, deadline(SystemClock(), _LAST_LOOK_MS))):
                    yield message
                    if getattr(message, "synced", True):
                        break
        raise


def _resumed(
    client: Client,
    method: Streaming[Request, Response],
    make_request: Callable[[int], Request],
    cursor: Cursor,
    *,
    revision_of: Callable[[Any], int],
    on_relist: Callable[[], None],
    sleep: Callable[[float], None],
) -> Iterator[Response]:
    while True:
        if cursor.starts_over:
            on_relist()
        timeout_ms = cursor.timeout_ms()
        messages, cancel = method(client, make_request(cursor.revision), timeout_ms=timeout_ms)
        error = None
        try:
            for message in messages:
                cursor.received(revision_of(message))
                yield message
        except CloudlessError as raised:
            error = raised
        finally:
            cancel()
        if delay_ms := cursor.ended(error, coordinators=len(client.addresses)):
            sleep(delay_ms / 1000)
