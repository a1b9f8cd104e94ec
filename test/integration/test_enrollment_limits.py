"""An unauthenticated client at the enrolment listener can exhaust only its own address's share, for a few seconds."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import subprocess
import sys
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import pytest
from structlog.testing import capture_logs

from cloudless.errors import Unavailable
from cloudless.identity.channel import channel_options, error_from_rpc
from cloudless.identity.enrollment import enroll
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator
from cloudless.testing.missing import missing
from cloudless.testing.waiting import eventually

ENROLL = "/cloudless.api.v1.EnrollmentService/Enroll"
ELSEWHERE = "127.0.0.3"
DOCUMENT = Path(__file__).parents[2] / "docs" / "security.md"
# The connection limit for each address. The last connection is from another address, and is not blocked.
CONNECTS = """
import socket
for address, other in (("127.0.0.1", "127.0.0.3"), ("::1", None)):
    family = socket.AF_INET if other else socket.AF_INET6
    server = socket.create_server((address, 8442), backlog=500, family=family)
    held = []
    while len(held) < 200:
        try:
            held.append(socket.create_connection((address, 8442), timeout=20))
        except ConnectionRefusedError:
            break
    print(len(held))
    if other:
        socket.create_connection((address, 8442), timeout=20, source_address=(other, 0))
"""


@pytest.fixture
async def c(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path) as running:
        yield running


@contextlib.asynccontextmanager
async def seen_from(source: str, address: str) -> AsyncIterator[str]:
    """An address that forwards to `address`, so that calls appear to come from `source`."""
    host, _, port = address.rpartition(":")
    carrying: set[asyncio.Task[None]] = set()

    async def carry(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError):
            while data := await reader.read(65536):
                writer.write(data)
                await writer.drain()

    async def accept(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        there = await asyncio.open_connection(host, int(port), local_addr=(source, 0))
        carrying.update(asyncio.create_task(carry(*ends)) for ends in ((reader, there[1]), (there[0], writer)))

    server = await asyncio.start_server(accept, "127.0.0.1", 0)
    try:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()
        for task in carrying:
            task.cancel()
        await asyncio.gather(*carrying, return_exceptions=True)


class Strangers:
    """Unauthenticated calls that never send their request."""

    def __init__(self, c: RunningCoordinator, address: str) -> None:
        self._credentials = grpc.ssl_channel_credentials(c.admin.bundle_pem)
        self._options = channel_options(c.trust_domain)
        self._address = address
        self._channels: list[grpc.aio.Channel] = []
        self.calls: list[Any] = []

    async def hold(self, count: int) -> None:
        """Returns once all have reached the coordinator."""
        for first in range(0, count, 50):  # one connection carries at most 64 calls
            channel = grpc.aio.secure_channel(self._address, self._credentials, options=self._options)
            self._channels.append(channel)
            new = [channel.stream_unary(ENROLL)() for _ in range(first, min(first + 50, count))]
            await asyncio.gather(*(call.wait_for_connection() for call in new), return_exceptions=True)
            self.calls += new

    async def refusals(self, count: int) -> set[str]:
        """The reasons for this many refusals."""

        def refused() -> list[Any]:
            ended = [call for call in self.calls if call.done()]
            return ended if len(ended) >= count else []

        outcomes = await asyncio.gather(*await eventually(refused, what="refusals"), return_exceptions=True)
        assert len(outcomes) == count
        return {error_from_rpc(error).reason for error in outcomes if isinstance(error, grpc.aio.AioRpcError)}

    async def go(self) -> None:
        for call in self.calls:
            call.cancel()
        for channel in self._channels:
            await channel.close()


async def test_one_address_cannot_exhaust_the_shared_limit(c: RunningCoordinator) -> None:
    jwt = await c.token(node_pattern="*", max_uses=5)
    async with seen_from(ELSEWHERE, c.enroll_address) as elsewhere:
        strangers = Strangers(c, elsewhere)
        with capture_logs() as lines:
            await strangers.hold(300)
            assert await strangers.refusals(300 - 64) == {"TooManyCalls"}
        told = [(line["event"], line["source"]) for line in lines if line["log_level"] == "warning"]
        assert told == [("security.calls_limited", ELSEWHERE)], "once, not for each call"
        await enroll(jwt, "n1")
        with pytest.raises(Unavailable) as refused:  # an agent retries this error
            await enroll(jwt, "n2", endpoints=[elsewhere])
        assert refused.value.reason == "TooManyCalls"
        await strangers.go()
        await enroll(jwt, "n3")


async def test_a_call_that_ends_without_a_request_is_refused_without_an_internal_error(c: RunningCoordinator) -> None:
    credentials, options = grpc.ssl_channel_credentials(c.admin.bundle_pem), channel_options(c.trust_domain)
    async with grpc.aio.secure_channel(c.enroll_address, credentials, options=options) as channel:
        with capture_logs() as lines, pytest.raises(grpc.aio.AioRpcError) as refused:
            await channel.stream_unary(ENROLL)(iter(()))
    assert error_from_rpc(refused.value).reason == "RequestMissing"
    assert [line for line in lines if line["log_level"] == "error"] == []


async def test_many_devices_behind_one_address_enrol_at_once(c: RunningCoordinator) -> None:
    jwt = await c.token(node_pattern="*", max_uses=100)
    root = c.admin.bundle_pem

    async def device(name: str) -> None:
        while True:
            with contextlib.suppress(Unavailable):
                await enroll(jwt, name, trusted_root_pem=root)
                return

    async with asyncio.timeout(60):
        await asyncio.gather(*(device(f"n{number}") for number in range(100)))
    assert len(c.state.nodes) == 100


def test_the_documented_firewall_limits_the_connections_of_each_address() -> None:
    if os.geteuid() != 0:
        missing("root is needed for a network namespace")
    found = re.search(r"^```nft\n(.*?)^```$", DOCUMENT.read_text(), re.MULTILINE | re.DOTALL)
    assert found is not None
    alone = 'ip link set lo up && nft -f - && exec "$@"'
    done = subprocess.run(
        ["unshare", "--net", "sh", "-c", alone, "sh", sys.executable, "-c", CONNECTS],
        input=found[1], capture_output=True, text=True, timeout=60, check=False,
    )  # fmt: skip
    assert (done.stdout.split(), done.stderr) == (["100", "100"], "")
