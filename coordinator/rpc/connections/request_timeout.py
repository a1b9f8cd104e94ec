"""Enforces the time limit for receiving a request message. Deadlines apply only after the message is complete."""

import asyncio
from typing import Any, Final

import grpc.aio
from google.protobuf.message import DecodeError

from cloudless.errors import DeadlineExceeded, InvalidArgument

STALL_S: Final = 30.0  # idle limit; equals the default deadline of a call
TOTAL_S: Final = 120.0  # total limit; equals the longest deadline of a call


def timed_out(limit_s: float) -> DeadlineExceeded:
    """Returns the refusal of a request that exceeded this limit."""
    return DeadlineExceeded(
        f"the request was not received completely within the limit of {limit_s:g} s",
        reason="RequestTimeout",
        remedy="check the link to the coordinator, then send the request again",
    )


def limit_s(context: Any) -> float:
    """Returns the time limit for a call's only request. A client on a slow link gets more by stating a longer
    deadline."""
    return min(max(context.time_remaining() or 0, STALL_S), TOTAL_S)


async def read_request(context: Any) -> object:
    """Reads the only request of a call that began at its headers. Raises DeadlineExceeded, InvalidArgument."""
    within_s = limit_s(context)
    try:
        async with asyncio.timeout(within_s):
            request = await context.read()
    except TimeoutError:
        raise timed_out(round(within_s)) from None
    except DecodeError:
        raise InvalidArgument("the request cannot be parsed", reason="BadRequest") from None
    if request is grpc.aio.EOF:
        raise InvalidArgument("the call ended before its request", reason="RequestMissing")
    return request
