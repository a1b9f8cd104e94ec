"""A watch that resumes from its last revision when the stream breaks."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from typing import Any

from cloudless.client._calls.resuming import Cursor
from cloudless.ctl.client.client import Client
from cloudless.errors import CloudlessError


def follow(
    client: Client,
    service: str,
    method: str,
    make_request: Callable[[int], Any],
    *,
    from_revision: int = 0,
    revision_of: Callable[[Any], int] = lambda message: int(message.revision),
    left_ms: Callable[[], int] | None = None,
    lists_anew: Callable[[], None] = lambda: None,
    sleep: Callable[[float], None] = time.sleep,
) -> Iterator[Any]:
    """Every message of a watch. When the stream breaks it is opened again after the last revision seen, with another
    coordinator at once where there is one, so that a message can come twice. When that revision is too old, or the
    present state was not told to its end, it is told anew (from revision 0): `lists_anew` is called before, to forget
    what was seen, of which some may be gone.

    `left_ms` bounds it all and raises DeadlineExceeded. Raises Unavailable when the coordinator stays away.
    """
    cursor = Cursor(from_revision, left_ms)
    while True:
        if cursor.starts_over:
            lists_anew()
        timeout_ms = cursor.timeout_ms()
        messages, cancel = client.stream(service, method, make_request(cursor.revision), timeout_ms=timeout_ms)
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
