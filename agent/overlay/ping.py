"""Measures the round-trip time to a peer with a datagram that the other agent echoes immediately."""

import asyncio
import os
import time
from collections.abc import Callable
from typing import Final

from cloudless.core.overlay import packets

BYTES_MIN: Final = 9  # a type byte and a token
_TOKEN_BYTES: Final = BYTES_MIN - 1
_TIMEOUT_S: Final = 1.0


class Pinger:
    """Sends and answers echo requests. Event loop only."""

    def __init__(self) -> None:
        self._asked: dict[bytes, asyncio.Future[float]] = {}  # by token: the arrival time of the reply

    async def round_trip_s(self, send: Callable[[bytes], None], *, size_bytes: int = BYTES_MIN) -> float | None:
        """Measures the round-trip time of a message of this size, sent with `send`; None if there is no reply."""
        token = os.urandom(_TOKEN_BYTES)
        asked: asyncio.Future[float] = asyncio.get_running_loop().create_future()
        self._asked[token] = asked
        began = time.monotonic()
        send((packets.ECHO + token).ljust(size_bytes, b"\0"))
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                return await asked - began
        except TimeoutError:
            return None
        finally:
            del self._asked[token]

    def take(self, message: bytes, answer: Callable[[bytes], None]) -> bool:
        """Answers an echo request, or records an echo reply. Returns False if the message is neither."""
        kind, token = message[:1], message[1:BYTES_MIN]
        if len(token) != _TOKEN_BYTES or kind not in (packets.ECHO, packets.ECHOED):
            return False
        if kind == packets.ECHO:
            answer(packets.ECHOED + message[1:])
        elif (asked := self._asked.get(token)) is not None and not asked.done():
            asked.set_result(time.monotonic())
        return True
