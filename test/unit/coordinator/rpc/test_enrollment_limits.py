"""Per-address limits on open calls at the enrollment listener."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.coordinator.rpc.call import Call, Signature
from cloudless.coordinator.rpc.connections.sources import source_of
from cloudless.coordinator.rpc.interceptors.enrollment_limits import ConcurrencyLimit
from cloudless.errors import Unavailable


@pytest.mark.parametrize(
    ("peer", "source"),
    [
        ("ipv4:192.0.2.7:52082", "192.0.2.7"),
        ("ipv6:%5B2001:db8:1:2:3::4%5D:60530", "2001:db8:1:2::/64"),
        ("ipv6:[2001:db8:1:2:ffff::1]:1", "2001:db8:1:2::/64"),
        ("ipv6:%5B::ffff:192.0.2.7%5D:60530", "192.0.2.7"),
        ("ipv6:%5Bfe80::1%25eth0%5D:60530", "fe80::/64"),
        ("unix:", ""),
    ],
)
def test_peer_address_maps_to_its_rate_limit_source(peer: str, source: str) -> None:
    assert source_of(peer) == source


class Callers:
    def __init__(self, **limits: int) -> None:
        self.limit = ConcurrencyLimit(**limits)
        self.open: list[asyncio.Task[None]] = []

    async def call(self, address: str) -> asyncio.Task[None]:
        """Starts a call that runs until it is cancelled, or raises its rejection."""
        begun = asyncio.Event()

        async def serve(call: Call, request: Any) -> None:
            begun.set()
            await asyncio.Event().wait()

        made = Call("/a/b", SimpleNamespace(peer=lambda: f"ipv4:{address}:1"), False, False, {})
        task = asyncio.ensure_future(self.limit(Signature("/a/b"), serve)(made, None))
        waiting = asyncio.ensure_future(begun.wait())
        await asyncio.wait((task, waiting), return_when=asyncio.FIRST_COMPLETED)
        waiting.cancel()
        if task.done():
            await task
        self.open.append(task)
        return task


async def end(task: asyncio.Task[None]) -> None:
    task.cancel()
    await asyncio.wait((task,))


async def test_open_calls_are_limited_per_address_and_in_total() -> None:
    callers = Callers(per_address=2, total=3)
    first = await callers.call("192.0.2.1")
    await callers.call("192.0.2.1")
    with pytest.raises(Unavailable) as refused:
        await callers.call("192.0.2.1")
    assert (refused.value.reason, "from 192.0.2.1" in refused.value.message) == ("TooManyCalls", True)
    await callers.call("192.0.2.2")
    with pytest.raises(Unavailable) as refused:
        await callers.call("192.0.2.3")
    assert "from everywhere" in refused.value.message
    await end(first)
    await callers.call("192.0.2.3")
    for task in callers.open:
        await end(task)
    assert not callers.limit._open
