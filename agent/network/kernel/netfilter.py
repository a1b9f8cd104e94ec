"""Queries the kernel's packet filter over nfnetlink, which takes microseconds and needs no subprocess.

`conntrack` uses the same mechanism.
"""

import asyncio
import contextlib
import socket
import struct
from collections.abc import AsyncGenerator
from dataclasses import dataclass
from typing import Final

from cloudless.agent.network.kernel.netlink import F_DUMP, attribute, attributes, request, text
from cloudless.aio.waiting import wait_for_event

_NETLINK_NETFILTER: Final = 12
_BUFFER: Final = 1 << 16
_GET_TABLE, _GET_CHAIN, _GET_RULE = 0x0A01, 0x0A04, 0x0A07  # nf_tables message types
_TABLE_NAME: Final = 1
_CHAIN_TABLE, _CHAIN_NAME, _CHAIN_HOOK, _CHAIN_POLICY = 1, 3, 4, 5
_RULE_TABLE, _RULE_CHAIN, _RULE_HANDLE = 1, 2, 3
_HOOK_NUMBER: Final = 1
_HOOKS: Final = {"input": 1, "forward": 2}
_GROUP_TABLES: Final = 1 << 6  # the multicast group for nftables changes
_FAMILIES: Final = {"inet": 1, "ip": 2, "bridge": 7, "ip6": 10}
_NAMES: Final = {number: name for name, number in _FAMILIES.items()}


@dataclass(frozen=True, slots=True)
class Chain:
    """Describes a base chain. `table` includes the table's family."""

    table: str
    name: str
    drops: bool  # its policy is DROP


def open_socket(groups: int = 0) -> socket.socket:
    """Opens an nfnetlink socket that joins these multicast groups. Raises OSError."""
    made = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, _NETLINK_NETFILTER)
    try:
        made.bind((0, groups))
    except OSError:
        made.close()
        raise
    return made


async def changes(*, settle_s: float = 0.1, at_least_every_s: float = 30.0) -> AsyncGenerator[None]:
    """Yields immediately, and then shortly after any change in nftables, including this agent's. Bursts are coalesced.
    Also yields periodically, in case the kernel sends no notifications."""
    changed = asyncio.Event()
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError, AttributeError):  # unsupported, or not permitted
            events = stack.enter_context(open_socket(_GROUP_TABLES))
            events.setblocking(False)
            asyncio.get_running_loop().add_reader(events, _drain, events, changed)
            stack.callback(asyncio.get_running_loop().remove_reader, events)
        while True:
            changed.clear()
            yield
            await wait_for_event(changed, at_least_every_s)
            await asyncio.sleep(settle_s)


def _drain(events: socket.socket, changed: asyncio.Event) -> None:
    """Sets the `changed` event, and discards the socket's pending notifications."""
    changed.set()
    with contextlib.suppress(OSError):  # drained, or the buffer overflowed, which also signals a change
        while True:
            events.recv(_BUFFER)


def tables() -> frozenset[str]:
    """Returns the names of all nftables tables, each with its family ("ip filter"). Raises OSError."""
    with open_socket() as kernel:
        return frozenset(
            f"{_NAMES.get(payload[0], '?')} {text(attributes(payload[4:])[_TABLE_NAME])}"
            for payload in request(kernel, _GET_TABLE, F_DUMP, header(0))
        )


def base_chains(hook: str) -> list[Chain]:
    """Returns the IP chains of all tables at a hook, `input` or `forward`. Raises OSError."""
    found = []
    with open_socket() as kernel:
        for payload in request(kernel, _GET_CHAIN, F_DUMP, header(0)):
            fields, family = attributes(payload[4:]), _NAMES.get(payload[0], "?")
            number = attributes(fields.get(_CHAIN_HOOK, b"")).get(_HOOK_NUMBER)
            if family in ("inet", "ip", "ip6") and number == struct.pack("!I", _HOOKS[hook]):
                drops = fields.get(_CHAIN_POLICY) == bytes(4)
                found.append(Chain(f"{family} {text(fields[_CHAIN_TABLE])}", text(fields[_CHAIN_NAME]), drops))
    return found


def rules_with(comment: str, chain: Chain) -> list[int]:
    """Returns the handles of a chain's rules that have this comment. Raises OSError."""
    family, _, table = chain.table.partition(" ")
    where = attribute(_RULE_TABLE, table.encode() + b"\0") + attribute(_RULE_CHAIN, chain.name.encode() + b"\0")
    with open_socket() as kernel:
        return [
            int.from_bytes(attributes(payload[4:])[_RULE_HANDLE])
            for payload in request(kernel, _GET_RULE, F_DUMP, header(_FAMILIES[family]) + where)
            if comment.encode() + b"\0" in payload
        ]


def header(family: int) -> bytes:
    """Returns the four-byte `nfgenmsg` header for the address family."""
    return struct.pack("=BBH", family, 0, 0)
