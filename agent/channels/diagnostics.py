"""Serves network diagnostics over a channel: the path to a node, pings, and the network's problems."""

import asyncio
import os
import socket
import time
from collections.abc import Awaitable, Callable, Sequence
from typing import TYPE_CHECKING, Final

from cloudless.agent.channels.frames import Stream, send, until_disconnected
from cloudless.api.v1 import session_pb2 as pb
from cloudless.api.v1.convert import to_proto
from cloudless.core.overlay import diagnosis
from cloudless.errors import FailedPrecondition, InvalidArgument
from cloudless.findings import OK, Diagnosis

if TYPE_CHECKING:
    from cloudless.agent.overlay.mesh import Mesh
    from cloudless.agent.overlay.service import Overlay

PINGS_MAX: Final = 1000
INTERVAL_MS_MIN: Final = 100
CONNECT_TIMEOUT_S: Final = 2.0


async def path(overlay: Overlay | None, node_id: str, stream: Stream) -> None:
    """Sends a description of the overlay's path to a node."""
    await send(stream, pb.ChannelRequest(path=await _require_overlay(overlay).path(node_id)))


async def ping(overlay: Overlay | None, asked: pb.PingOpen, stream: Stream) -> None:
    """Sends a Pong for each ping. Raises InvalidArgument for an invalid request, and the errors of
    `Overlay.present`."""
    if not 0 < asked.count <= PINGS_MAX or asked.interval_ms < INTERVAL_MS_MIN:
        bounds = f"1 to {PINGS_MAX} pings, at least {INTERVAL_MS_MIN} ms apart"
        raise InvalidArgument(f"a request must ask for {bounds}", reason="BadPing")
    if asked.address:
        once = _port_pinger(asked.address, asked.port)
    else:
        once = _node_pinger(_require_overlay(overlay).present(), asked.node_id, asked.size_bytes)

    async def work() -> None:
        """Sends the requested number of pings at the requested interval, and reports each result."""
        for number in range(asked.count):
            began = time.monotonic()
            await send(stream, pb.ChannelRequest(pong=await once()))
            if number + 1 < asked.count:
                await asyncio.sleep(max(0.0, began + asked.interval_ms / 1000 - time.monotonic()))

    await until_disconnected(work(), stream)


async def diagnose(
    overlay: Overlay | None, asked: pb.DiagnoseOpen, stream: Stream, *, more: Sequence[Diagnosis] = ()
) -> None:
    """Examines the overlay network and sends the findings, followed by `more`."""

    async def work() -> None:
        """Examines the overlay network, and sends each finding over the channel."""
        if overlay is None:
            text = "not needed: this node runs no containers, and its replicas have no addresses of their own"
            findings = [Diagnosis(OK, "overlay", text)]
        else:
            findings = diagnosis.examine(await overlay.facts(asked.away))
        for finding in (*findings, *more):
            await send(stream, pb.ChannelRequest(finding=to_proto(finding, pb.NetworkFinding)))

    await until_disconnected(work(), stream)


def _require_overlay(overlay: Overlay | None) -> Overlay:
    if overlay is None:
        raise FailedPrecondition("this node is not in the overlay network", reason="OverlayUnavailable")
    return overlay


def _node_pinger(mesh: Mesh, node_id: str, size_bytes: int) -> Callable[[], Awaitable[pb.Pong]]:
    """Returns a function that measures one round trip to a node."""
    if not 0 <= size_bytes <= mesh.mtu:
        raise InvalidArgument(
            f"a message between nodes is limited to {mesh.mtu} bytes", reason="BadPing", remedy="see mesh.mtu"
        )
    anew = True

    async def once() -> pb.Pong:
        """Measures one round trip, and returns its time and path, or the reason why it was lost."""
        nonlocal anew
        neighbour = await mesh.reach(node_id, anew=anew)
        anew = False
        trip_s = await mesh.round_trip_s(neighbour, size_bytes=size_bytes)
        pong = pb.Pong(path=neighbour.path())
        if trip_s is not None:
            pong.rtt_us = max(1, int(trip_s * 1e6))
        else:
            pong.lost = "no reply" if neighbour.current else f"no path: {neighbour.unreachable or 'the peer is gone'}"
        return pong

    return once


def _port_pinger(address: str, port: int) -> Callable[[], Awaitable[pb.Pong]]:
    """Returns a function that opens one TCP connection and closes it immediately."""

    async def once() -> pb.Pong:
        """Times one TCP connect, and returns the duration or the reason why it failed."""
        loop = asyncio.get_running_loop()
        with socket.socket(socket.AF_INET, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as made:
            began = time.monotonic()
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    await loop.sock_connect(made, (address, port))
            except TimeoutError:
                return pb.Pong(lost=f"no response within {CONNECT_TIMEOUT_S:g} s")
            except OSError as error:
                return pb.Pong(lost=os.strerror(error.errno or 0).lower())
            return pb.Pong(rtt_us=max(1, int((time.monotonic() - began) * 1e6)))

    return once
