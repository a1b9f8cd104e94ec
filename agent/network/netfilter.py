"""Queries the kernel's packet filter over nfnetlink, which takes microseconds and needs no subprocess.

`conntrack` uses the same mechanism.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import struct
from collections.abc import AsyncGenerator, Iterator
from dataclasses import dataclass
from typing import Final

_NETLINK_NETFILTER: Final = 12
_NLMSG_ERROR, _NLMSG_DONE = 2, 3
_F_REQUEST, F_ACK, F_DUMP = 0x1, 0x4, 0x300
_TYPE_MASK: Final = 0x3FFF
_BUFFER: Final = 1 << 16
_GET_TABLE, _GET_CHAIN, _GET_RULE = 0x0A01, 0x0A04, 0x0A07  # of nf_tables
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
    """A base chain. `table`: with its family."""

    table: str
    name: str
    drops: bool  # its policy is DROP


def open_socket(groups: int = 0) -> socket.socket:
    """`groups`: the multicast groups to join. Raises OSError."""
    made = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW | socket.SOCK_CLOEXEC, _NETLINK_NETFILTER)
    try:
        made.bind((0, groups))
    except OSError:
        made.close()
        raise
    return made


async def changes(*, settle_s: float = 0.1, at_least_every_s: float = 30.0) -> AsyncGenerator[None, None]:
    """Yields immediately, and then shortly after any change in nftables, including this agent's. Bursts are coalesced.
    Also yields periodically, in case the kernel sends no notifications."""
    changed = asyncio.Event()
    with contextlib.ExitStack() as ending:
        with contextlib.suppress(OSError, AttributeError):  # unsupported, or not permitted
            told = ending.enter_context(open_socket(_GROUP_TABLES))
            told.setblocking(False)
            asyncio.get_running_loop().add_reader(told, _drain, told, changed)
            ending.callback(asyncio.get_running_loop().remove_reader, told)
        while True:
            changed.clear()
            yield
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(at_least_every_s):
                    await changed.wait()
            await asyncio.sleep(settle_s)


def _drain(told: socket.socket, changed: asyncio.Event) -> None:
    changed.set()
    with contextlib.suppress(OSError):  # drained, or the buffer overflowed, which also signals a change
        while True:
            told.recv(_BUFFER)


def tables() -> frozenset[str]:
    """The names of all tables of nftables, each with its family ("ip filter"). Raises OSError."""
    with open_socket() as kernel:
        return frozenset(
            f"{_NAMES.get(payload[0], '?')} {_text(dict(attributes(payload[4:]))[_TABLE_NAME])}"
            for payload in talk(kernel, _GET_TABLE, F_DUMP, header(0))
        )


def base_chains(hook: str) -> list[Chain]:
    """The IP chains of all tables at a hook, `input` or `forward`. Raises OSError."""
    found = []
    with open_socket() as kernel:
        for payload in talk(kernel, _GET_CHAIN, F_DUMP, header(0)):
            told, family = dict(attributes(payload[4:])), _NAMES.get(payload[0], "?")
            number = dict(attributes(told.get(_CHAIN_HOOK, b""))).get(_HOOK_NUMBER)
            if family in ("inet", "ip", "ip6") and number == struct.pack("!I", _HOOKS[hook]):
                drops = told.get(_CHAIN_POLICY) == bytes(4)
                found.append(Chain(f"{family} {_text(told[_CHAIN_TABLE])}", _text(told[_CHAIN_NAME]), drops))
    return found


def rules_with(comment: str, chain: Chain) -> list[int]:
    """The handles of a chain's rules that have this comment. Raises OSError."""
    family, _, table = chain.table.partition(" ")
    where = attribute(_RULE_TABLE, table.encode() + b"\0") + attribute(_RULE_CHAIN, chain.name.encode() + b"\0")
    with open_socket() as kernel:
        return [
            int.from_bytes(dict(attributes(payload[4:]))[_RULE_HANDLE])
            for payload in talk(kernel, _GET_RULE, F_DUMP, header(_FAMILIES[family]) + where)
            if comment.encode() + b"\0" in payload
        ]


def header(family: int) -> bytes:
    return struct.pack("=BBH", family, 0, 0)


def talk(kernel: socket.socket, kind: int, flags: int, body: bytes) -> Iterator[bytes]:
    """Sends a request and yields the payloads of its response. Raises OSError with the kernel's errno."""
    kernel.send(struct.pack("=IHHII", 16 + len(body), kind, _F_REQUEST | flags, 1, 0) + body)
    while True:
        data = kernel.recv(_BUFFER)
        while len(data) >= 16:
            length, answer, _, _, _ = struct.unpack_from("=IHHII", data)
            payload, data = data[16:length], data[(length + 3) & ~3 :]
            if answer == _NLMSG_DONE:
                return
            if answer == _NLMSG_ERROR:
                number = -struct.unpack_from("=i", payload)[0]
                if number:
                    raise OSError(number, f"netfilter request failed: {os.strerror(number)}")
                return
            yield payload


def attribute(kind: int, value: bytes) -> bytes:
    return struct.pack("=HH", 4 + len(value), kind) + value + b"\0" * (-len(value) % 4)


def attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    while len(data) >= 4:
        length, kind = struct.unpack_from("=HH", data)
        if length < 4:
            return
        yield kind & _TYPE_MASK, data[4:length]
        data = data[(length + 3) & ~3 :]


def _text(value: bytes) -> str:
    return value.rstrip(b"\0").decode(errors="replace")
