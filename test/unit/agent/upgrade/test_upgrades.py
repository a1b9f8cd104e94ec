"""The agent receives a release over a channel, and confirms it only when it is healthy."""

from __future__ import annotations

import asyncio
from collections import deque
from pathlib import Path

import pytest

from cloudless.agent.channels.frames import PeerDisconnected
from cloudless.agent.cli.doctor_upgrades import described
from cloudless.agent.upgrade.upgrades import Upgrades
from cloudless.aio.flow import Pace
from cloudless.api.v1 import session_pb2 as pb
from cloudless.core.model import ReleaseStatus, UpgradeResult
from cloudless.errors import CloudlessError
from cloudless.release import metadata
from cloudless.release.installation import AGENT
from cloudless.testing import devices
from cloudless.testing.devices import Device
from cloudless.testing.releases import new_key


class Coordinator:
    """Answers each range in frames of 100 bytes, and breaks the stream after `frames` of them."""

    def __init__(self, source: Path, *, frames: int = 10**6, extra: bytes = b"") -> None:
        self._source, self._frames, self._extra = source, frames, extra
        self._queued: deque[bytes] = deque()
        self.offsets: list[int] = []

    async def send(self, message: pb.ChannelRequest) -> None:
        wanted = message.wanted
        self.offsets.append(wanted.offset)
        data = (self._source / wanted.name).read_bytes()[wanted.offset : wanted.offset + wanted.length]
        self._queued += (data[start : start + 100] + self._extra for start in range(0, len(data), 100))

    async def receive(self) -> pb.ChannelResponse | None:
        self._frames -= 1
        return pb.ChannelResponse(data=self._queued.popleft()) if self._frames >= 0 else None


class Node:
    def __init__(self, tmp_path: Path) -> None:
        key = new_key(tmp_path)
        devices.install(tmp_path / "root", devices.release(tmp_path / "first", key, "1.0.0"), [AGENT])
        self.source = devices.release(tmp_path / "second", key, "2.0.0")
        self.device = Device(tmp_path / "root")
        self.reports: list[ReleaseStatus] = []

    def upgrades(self) -> Upgrades:
        return Upgrades(
            self.device.daemons[AGENT], owner_allows=lambda: self.device.allowed, report=self.reports.append
        )

    async def receive(self, request_id: str = "r1", **options) -> list[int]:
        release, stream = metadata.load(self.source), Coordinator(self.source, **options)
        asked = pb.ReleaseOpen(root=release.root, targets=release.targets, request_id=request_id)
        await self.upgrades().receive(asked, stream)
        return stream.offsets


@pytest.fixture
def node(tmp_path: Path) -> Node:
    return Node(tmp_path)


@pytest.mark.parametrize(("damaged", "offsets"), [(False, [200]), (True, [200, 0])])
async def test_a_broken_transfer_resumes(node: Node, damaged: bool, offsets: list[int]) -> None:
    with pytest.raises(PeerDisconnected):
        await node.receive(frames=2)
    if damaged:
        (node.device.installation.staging(AGENT) / "bundle").write_bytes(bytes(200))
    assert await node.receive() == offsets
    assert node.reports[-1].installing == "r1"
    assert await node.receive() == [], "a new leader repeats the request"
    assert node.device.update().outcome == "Installed"


async def test_a_release_can_be_staged_before_it_is_requested(node: Node) -> None:
    assert await node.receive("") == [0]
    assert node.device.update() is None
    assert await node.receive("r1") == []
    assert node.device.update().outcome == "Installed"


async def test_refusals(node: Node) -> None:
    async def reason(request_id: str, **options) -> str:
        with pytest.raises(CloudlessError) as caught:
            await node.receive(request_id, **options)
        return caught.value.reason

    node.device.allowed = False
    assert await reason("r1") == "OwnerForbids"
    node.device.allowed = True
    assert await reason("r1", extra=bytes(5000)) == "UnexpectedFrame"
    assert await reason("../r1") == "BadRequestId"
    await node.receive("r1")
    assert await reason("r2") == "UpgradeInProgress"


@pytest.mark.parametrize(
    ("adopted", "connected", "reason"),
    [(True, True, ""), (True, False, "NoCoordinator"), (False, True, "NotConfirmed")],
)
async def test_health_needs_adoption_and_a_session(
    node: Node, tmp_path: Path, adopted: bool, connected: bool, reason: str
) -> None:
    node.source = devices.release(tmp_path / "silent", new_key(tmp_path), "2.0.0", behaviour="hangs")
    await node.receive()

    async def one_round() -> None:
        rounds = asyncio.Queue[None]()
        running = asyncio.ensure_future(
            node.upgrades().run(adopted=lambda: rounds.put_nowait(None) or adopted, connected=lambda: connected)
        )
        for _ in range(2):
            await rounds.get()
        running.cancel()

    node.device.each_second = lambda: node.device.now_ms() == 1000 and asyncio.run(one_round())
    assert (await asyncio.to_thread(node.device.update)).reason == reason


@pytest.mark.parametrize(("bits_per_s", "rtt_s"), [(256e3, 0.3), (2e6, 0.05), (100e6, 0.1)])
def test_the_pace_fills_the_link_without_a_long_queue(bits_per_s: float, rtt_s: float) -> None:
    pace, under_way = Pace(), deque[tuple[float, int]]()
    now_s = link_free_s = longest_queue_s = 0.0
    received = 0
    while now_s < 60:
        while sum(length for _, length in under_way) < pace.window_bytes:
            length = pace.window_bytes // 4
            link_free_s = max(link_free_s, now_s + rtt_s) + 8 * length / bits_per_s
            longest_queue_s = max(longest_queue_s, link_free_s - now_s - rtt_s)
            under_way.append((link_free_s, length))
        now_s, length = under_way.popleft()
        pace.arrived(length, now_s=now_s)
        received += length
    assert longest_queue_s < 1.5, "a coordinator is suspect after 3 s"
    assert 8 * received / now_s > 0.9 * bits_per_s


def test_the_doctor_warns_of_a_rollback_until_that_version_is_installed() -> None:
    result = UpgradeResult("r1", "2.0.0", "RolledBack", "DoesNotStart", "it exits. Its last log lines:\nboom")
    assert [(each.level, each.text) for each in described(ReleaseStatus("1.0.0", 7, root_id="ab", result=result))] == [
        ("ok", "release 1.0.0 (serial 7); accepts releases that are signed by the key ab"),
        ("warning", "the last upgrade ended as RolledBack (DoesNotStart): it exits"),
    ]
    assert [each.level for each in described(ReleaseStatus("2.0.0", result=result))] == ["ok"]
