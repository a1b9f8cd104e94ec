"""Announces a node on its LAN, and finds the others, until its standard input ends.

`python -m cloudless.discovery.nodes NAME PORT HOST...` prints a line `NAME PORT HOST...` for each node that answers a
query. It is a process of its own, because the agent would never get the memory of zeroconf back.
"""

from __future__ import annotations

import asyncio
import sys

from cloudless.aio.waiting import wait_for_event
from cloudless.discovery import choice, mdns


async def run(name: str, port: int, hosts: list[str]) -> None:
    """Announces this node and prints the others that answer, until standard input ends. Raises OSError."""
    ended = asyncio.Event()
    asyncio.get_running_loop().add_reader(sys.stdin, ended.set)
    delay_s = choice.SEARCH_DELAY_S_FIRST
    async with mdns.responding(mdns.NODES, name, hosts=hosts, port=port, properties={}):
        while not ended.is_set():
            for service in await mdns.browse(mdns.NODES, hosts):
                other = service.name.partition(".")[0]
                if other.isascii() and other.isalnum() and (found := mdns.hosts_of(service)):
                    sys.stdout.write(f"{other} {service.port} {' '.join(found)}\n")
            sys.stdout.flush()
            await wait_for_event(ended, delay_s)
            delay_s = min(2 * delay_s, choice.SEARCH_DELAY_S_MAX)


if __name__ == "__main__":
    asyncio.run(run(sys.argv[1], int(sys.argv[2]), sys.argv[3:]))
