"""Asks peers for the coordinators' addresses, and answers them, inside the mesh's authenticated sessions."""

import asyncio
from collections.abc import Callable, Sequence
from typing import Final

from cloudless.core.overlay import packets
from cloudless.discovery import choice

_TIMEOUT_S: Final = 1.0
_BYTES_MAX: Final = 512  # below the smallest MTU


class Directions:
    """Exchanges coordinator addresses with peers. Event loop only. `known` returns them while this node has a session
    with a coordinator."""

    def __init__(self, known: Callable[[], Sequence[str]] = tuple) -> None:
        self.known = known
        self._asked: dict[str, asyncio.Future[list[str]]] = {}  # by peer

    async def ask(self, node_id: str, send: Callable[[bytes], None]) -> list[str]:
        """Asks a peer for the coordinators' addresses. Returns none if it has no session, or is of an older release."""
        answer: asyncio.Future[list[str]] = asyncio.get_running_loop().create_future()
        self._asked[node_id] = answer
        try:
            send(packets.WHERE)
            return await asyncio.wait_for(answer, _TIMEOUT_S)
        except TimeoutError:
            return []
        finally:
            self._asked.pop(node_id, None)

    def take(self, node_id: str, message: bytes, answer: Callable[[bytes], None]) -> bool:
        """Answers a question, or records an answer. Returns False if the message is neither."""
        if message == packets.WHERE:
            text = "".join(f"{address} " for address in self.known()).encode()[:_BYTES_MAX]
            answer(packets.THERE + text.rpartition(b" ")[0])
        elif message.startswith(packets.THERE):
            if (asked := self._asked.get(node_id)) is not None and not asked.done():
                named = message[1:].decode("ascii", "replace").split()
                asked.set_result([address for address in named if choice.is_elsewhere(address)])
        else:
            return False
        return True
