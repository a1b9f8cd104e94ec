"""Converts and validates requests. A large request may have millions of parts, so it is read in the work pool."""

from collections.abc import Callable
from typing import Any, Final

from google.protobuf.message import Message

from cloudless.aio import work_pool
from cloudless.coordinator.rpc.call import current
from cloudless.errors import ResourceExhausted
from cloudless.transcoding.statuses import TOO_LARGE

SMALL_BYTES: Final = 1024  # a part can be as small as two bytes, yet take 30 microseconds to convert and validate
PARTS_MAX: Final = 200_000  # each part takes hundreds of bytes once it is converted


async def read[T](request: Any, function: Callable[..., T], *args: Any) -> T:
    """Calls `function(request, *args)`, which must be pure. Raises ResourceExhausted (TooLarge, SlowDown)."""
    if (size_bytes := request.ByteSize()) <= SMALL_BYTES:
        return function(request, *args)

    def counted() -> T:
        """Checks the request's number of parts, and then calls the function."""
        check_parts(request)
        return function(request, *args)

    return await work_pool.run(current().caller.share, counted, size_bytes=size_bytes)


def expected_revision(request: Any) -> int | None:
    return request.expected_revision if request.HasField("expected_revision") else None


def check_parts(request: Message, parts_max: int = PARTS_MAX) -> None:
    """Raises ResourceExhausted (TooLarge) if a request's lists and maps, at any depth, have more than `parts_max`
    entries."""
    parts, todo = 0, [request]
    while todo:
        for field, value in todo.pop().ListFields():
            parts += len(value) if field.is_repeated else 0
            if parts > parts_max:
                raise ResourceExhausted(
                    f"the lists and maps of the request have more than {parts_max:,} entries",
                    reason=TOO_LARGE,
                    remedy="make it smaller, or split it into several requests",
                )
            if field.message_type is not None and not field.message_type.GetOptions().map_entry:
                todo += value if field.is_repeated else [value]
