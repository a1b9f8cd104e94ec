"""Follows a watch, and resumes it from its last revision when the stream breaks."""

import time
from collections.abc import Callable, Iterator
from typing import Any

from cloudless.api.methods import Request, Response, Streaming
from cloudless.client._calls.resuming import Cursor
from cloudless.ctl.client.client import Client
from cloudless.errors import CloudlessError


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

    `left_ms` returns the time left, after which it raises DeadlineExceeded. Raises Unavailable if the coordinators stay
    unreachable.
    """
    cursor = Cursor(from_revision, left_ms)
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
