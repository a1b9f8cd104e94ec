"""Opens connections that do not keep a workload awake: an ingress node's probes, and those of exempt uptime monitors.

The replica's node sees only addresses and ports. So they come from source ports that Linux does not choose by itself.
"""

import asyncio
import contextlib
import errno
import itertools
import socket
from typing import Final

QUIET_PORTS: Final = range(61_000, 61_064)
_turns: Final = itertools.cycle(QUIET_PORTS)


async def quiet_socket(address: str, port: int) -> socket.socket:
    """Returns a socket that is connected from one of `QUIET_PORTS`. Raises OSError."""
    for source in itertools.islice(_turns, len(QUIET_PORTS)):
        with contextlib.ExitStack() as failed:
            made = failed.enter_context(socket.socket())
            made.setblocking(False)
            made.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                made.bind(("", source))
                await asyncio.get_running_loop().sock_connect(made, (address, port))
            except OSError as error:
                if error.errno in (errno.EADDRINUSE, errno.EADDRNOTAVAIL):
                    continue
                raise
            failed.pop_all()
            return made
    raise OSError(errno.EADDRINUSE, "no source port is free")
