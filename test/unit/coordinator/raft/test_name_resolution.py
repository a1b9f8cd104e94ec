"""Resolution of member names with a slow or unavailable name server."""

import asyncio
import gc
import socket

import pytest

from cloudless.coordinator.raft.network.name_resolution import Resolver

FOUND = [(socket.AF_INET, socket.SOCK_STREAM, 6, "", ("192.0.2.1", 8444))] * 2


@pytest.fixture
async def asked(monkeypatch):
    """The queries that the name server has not answered yet."""
    waiting = []

    async def getaddrinfo(host, port, **_):
        waiting.append(asyncio.get_running_loop().create_future())
        return await waiting[-1]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", getaddrinfo)
    return waiting


async def give_up_on(lookup, name="c2"):
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.01):
            await lookup.find(name, 8444)


async def test_pending_lookup_is_not_repeated(asked):
    lookup = Resolver()
    for _ in range(5):
        await give_up_on(lookup)
    assert len(asked) == 1
    asked[0].set_result(FOUND)
    assert await lookup.find("c2", 8444) == ["192.0.2.1"]
    await give_up_on(lookup)  # an answered name is resolved again, because it may have changed
    assert len(asked) == 2


async def test_invalid_host_name_raises_os_error():
    with pytest.raises(OSError, match=r"'c2\.\.lan' is not a valid host name"):
        await Resolver().find("c2..lan", 8444)


async def test_another_name_does_not_wait_for_the_first(asked):
    lookup = Resolver()
    await give_up_on(lookup)
    await give_up_on(lookup, "c3")
    assert len(asked) == 2


async def test_abandoned_lookup_error_does_not_reach_the_exception_handler(asked):
    told = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: told.append(context))
    lookup = Resolver()
    await give_up_on(lookup)
    asked[0].set_exception(socket.gaierror(-3, "Temporary failure in name resolution"))
    await asyncio.sleep(0)
    del lookup
    gc.collect()
    await asyncio.sleep(0)
    assert told == []
