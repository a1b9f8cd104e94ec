"""Resolves host names for a caller that dials repeatedly."""

import asyncio
import socket

from cloudless.aio.waiting import outcome


class Resolver:
    """Reuses a pending lookup instead of starting a new lookup. Each unanswered lookup blocks one of the few resolver
    threads, and the rest must stay free for the other members' names."""

    def __init__(self) -> None:
        self._name: tuple[str, int] = ("", 0)
        self._asked: asyncio.Future[list[str]] | None = None

    async def find(self, host: str, port: int) -> list[str]:
        """Returns the host's IP addresses, in the order in which to try them. Raises OSError."""
        if self._asked is None or self._name != (host, port):
            self._name = host, port
            self._asked = asyncio.ensure_future(_ask(host, port))
        asked = self._asked
        try:
            return await outcome(asked)
        finally:
            if asked.done() and self._asked is asked:
                self._asked = None


async def _ask(host: str, port: int) -> list[str]:
    """Resolves the host, and returns its distinct IP addresses."""
    try:
        found = await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)
    except UnicodeError as error:  # such as `c2..lan`, or a label of over 63 characters
        raise OSError(f"{host!r} is not a valid host name") from error
    return list(dict.fromkeys(str(address[0]) for *_, address in found))
