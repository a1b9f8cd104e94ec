"""Channels in a link, over a pair of sockets."""

import asyncio
import os
import socket

import pytest

from cloudless.dask import links


@pytest.fixture
async def ends():
    """Yields a link, and a queue of the channels that its peer has accepted."""
    accepted, pair = asyncio.Queue(), []
    for is_dialer, each in enumerate(socket.socketpair()):
        streams = await asyncio.open_connection(sock=each)
        pair.append(links.Link(*streams, is_dialer=is_dialer, on_open=lambda channel, _: accepted.put_nowait(channel)))
    running = [asyncio.create_task(each.run()) for each in pair]
    yield pair[0], accepted
    pair[0].close()
    await asyncio.gather(*running)


async def test_a_small_message_overtakes_a_large_one_of_another_channel(ends):
    link, accepted = ends
    large, small, data = link.open("a"), link.open("b"), os.urandom(100 * links.PART_BYTES)
    sending = asyncio.create_task(large.send(data))
    large_end, small_end = await accepted.get(), await accepted.get()
    await small.send(b"heartbeat")
    assert await small_end.receive() == b"heartbeat"
    assert not sending.done()
    assert await large_end.receive() == data


async def test_a_message_arrives_although_its_channel_was_closed_behind_it(ends):
    link, accepted = ends
    channel = link.open("a")
    await channel.send(b"")
    channel.close()
    other = await accepted.get()
    assert await other.receive() == b""
    with pytest.raises(ConnectionError):
        await other.receive()


async def test_the_end_of_a_link_ends_its_channels_on_both_sides(ends):
    link, accepted = ends
    channel = link.open("a")
    other = await accepted.get()
    link.close()
    for call in (channel.receive(), other.receive(), link.open("b").send(b"late")):
        with pytest.raises(ConnectionError):
            await call


async def test_a_link_ends_when_its_peer_stays_silent():
    near, far = socket.socketpair()
    with far:
        link = links.Link(*await asyncio.open_connection(sock=near), is_dialer=False, on_open=print)
        channel = link.open("a")
        await link.run(silence_s_max=0.01)
        assert channel.is_closed
