"""Certificate renewal on devices that are on for part of each day, and on those that are always on."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from cloudless.agent.identity.renewal import Readmission, renew_early, renewed
from cloudless.config import AgentConfig
from cloudless.errors import Unavailable
from cloudless.identity.credentials import Credentials
from cloudless.identity.renewal import Renewer
from cloudless.identity.spiffe import SpiffeId
from cloudless.testing.identity import Fabric
from cloudless.testing.simloop import SimClock, SimLoop, run

WHO = SpiffeId("fabric.example", "node", "n1")
DAY_H = 24
HOUR_MS = 3_600_000


class SleepingClock(SimClock):
    """The clock of a device that can sleep. During sleep, only the wall clock advances."""

    slept_ms = 0

    def now_ms(self) -> int:
        return super().now_ms() + self.slept_ms


class Device:
    def __init__(self, loop: SimLoop, directory: Path) -> None:
        self.clock = SleepingClock(loop)
        self.fabric = Fabric(directory / "ca", clock=self.clock)
        self.renewals = 0
        self.connected = True
        self.start(self.fabric.member("node", "n1", ttl_ms=DAY_H * HOUR_MS))

    def start(self, credentials: Credentials) -> None:
        self.renewer = Renewer(
            credentials,
            renew=self._renew,
            save=lambda _: None,
            on_renewed=lambda _: None,
            clock=self.clock,
            jitter=lambda: 0.5,
        )
        young = renew_early(self.renewer, self.clock, connected=lambda: self.connected, jitter=lambda: 0.5)
        self._tasks = [asyncio.create_task(self.renewer.run()), asyncio.create_task(young)]

    async def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    async def _renew(self, csr_der: bytes) -> tuple[bytes, int]:
        if not self.connected:
            raise Unavailable("no coordinator is connected")
        self.renewals += 1
        issued = self.fabric.ca.sign_csr(csr_der, WHO, DAY_H * HOUR_MS)
        return issued.chain_pem, issued.expires_at_ms

    def left_h(self) -> float:
        return (self.renewer.credentials.expires_at_ms - self.clock.now_ms()) / HOUR_MS


@pytest.mark.slow
@pytest.mark.parametrize("on_h", [5, 9, 15])
@pytest.mark.parametrize("asleep", [False, True])
def test_certificate_survives_a_device_that_is_off_at_night(tmp_path: Path, on_h: int, asleep: bool) -> None:
    async def main(loop: SimLoop) -> None:
        device = Device(loop, tmp_path)
        for _ in range(10):
            await asyncio.sleep(on_h * 3600)
            off_h = DAY_H - on_h
            if asleep:
                device.clock.slept_ms += off_h * HOUR_MS
            else:
                await device.stop()
                await asyncio.sleep(off_h * 3600)
                device.start(device.renewer.credentials)
            assert device.left_h() > 1
        await device.stop()

    run(main, limit_s=1e7)


@pytest.mark.slow
def test_certificate_survives_a_coordinator_that_is_off_at_night(tmp_path: Path) -> None:
    async def main(loop: SimLoop) -> None:
        device = Device(loop, tmp_path)
        for _ in range(10):
            await asyncio.sleep(9 * 3600)
            device.connected = False
            await asyncio.sleep(15 * 3600)
            assert device.left_h() > 1
            device.connected = True
        await device.stop()

    run(main, limit_s=1e7)


def test_always_on_node_renews_at_two_thirds_after_its_first_day(tmp_path: Path) -> None:
    async def main(loop: SimLoop) -> None:
        device = Device(loop, tmp_path)
        await asyncio.sleep(DAY_H * 3600)
        first = device.renewals
        assert first <= 8
        await asyncio.sleep(10 * DAY_H * 3600)
        assert device.renewals - first <= 10 * 24 / 15
        await device.stop()

    run(main, limit_s=1e7)


def test_no_early_renewal_without_a_coordinator(tmp_path: Path) -> None:
    async def main(loop: SimLoop) -> None:
        device = Device(loop, tmp_path)
        device.connected = False
        await asyncio.sleep(14 * 3600)
        assert device.renewals == 0
        await device.stop()

    run(main, limit_s=1e7)


def test_clock_jumps_cause_at_most_one_renewal_each(tmp_path: Path) -> None:
    async def main(loop: SimLoop) -> None:
        device = Device(loop, tmp_path)
        for _ in range(24):
            await asyncio.sleep(3600)
            device.clock.slept_ms += 2 * DAY_H * HOUR_MS
        assert device.renewals <= 24, "at most one renewal per apparent expiry of the certificate"
        await device.stop()

    run(main, limit_s=1e7)


class NobodyAsked(Readmission):
    async def ask(self, credentials: Credentials, csr_der: bytes) -> tuple[bytes, int]:
        raise AssertionError("an administrator would be asked to approve of a node that is connected")


def test_fast_clock_does_not_trigger_readmission_while_connected(tmp_path: Path) -> None:
    async def answer(_: bytes) -> tuple[bytes, int, tuple[str, ...]]:
        return b"chain", 7, ()

    async def main(_: SimLoop) -> None:
        credentials = Fabric(tmp_path / "ca").member("node", "n1")
        config = AgentConfig(data_dir=tmp_path)
        now_ms = credentials.expires_at_ms + HOUR_MS
        readmission = NobodyAsked(config)
        assert await renewed(config, credentials, b"", now_ms=now_ms, ask=answer, readmission=readmission) == (
            b"chain",
            7,
        )

    run(main)
