"""A running coordinator renews the CA's issuing certificate, or reports how long it can still sign."""

from __future__ import annotations

import asyncio
import errno
import os
import ssl
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest
from cryptography import x509
from structlog.testing import capture_logs

from cloudless.aio.clock import SystemClock
from cloudless.coordinator.cluster.ca_renewal import EXPIRES, IssuerRenewer
from cloudless.identity import ca
from cloudless.identity.ca import ISSUING_TTL_MS, CertificateAuthority
from cloudless.identity.spiffe import COORDINATOR, NODE, server_name
from cloudless.identity.tls import MutualTls
from cloudless.testing.identity import Fabric
from cloudless.testing.simloop import SimClock, run

DAY_MS = 24 * 3_600_000


class Rig:
    """A new CA and its renewal loop. `at(ms)` sets the wall clock to that long after the CA's creation."""

    def __init__(self, clock: SimClock, directory: Path) -> None:
        self.clock = clock
        self.directory = directory / "ca"
        self.authority = CertificateAuthority.create(self.directory, "fabric.example", clock)
        self.told = 0
        self.keeper = IssuerRenewer(self.authority, others=lambda: (), on_renewed=self._renewed, clock=clock)

    def _renewed(self) -> None:
        self.told += 1

    async def at(self, ms: int) -> list[str]:
        """Runs one check at that time, and returns its log events."""
        self.clock.skew_ms = ms - self.clock.monotonic_ms()
        with capture_logs() as lines:
            await self.keeper.look()
        return [f"{line['event']}: {line['cause']}" if "cause" in line else line["event"] for line in lines]


def simulated(directory: Path, story: Callable[[Rig], Awaitable[None]]) -> None:
    async def main(loop: object) -> None:
        await story(Rig(SimClock(loop), directory))  # type: ignore[arg-type]

    run(main, limit_s=2 * DAY_MS / 1000)


def test_issuing_certificate_is_renewed_in_time_without_a_restart(tmp_path: Path) -> None:
    async def story(rig: Rig) -> None:
        assert await rig.at(ISSUING_TTL_MS // 2) == []
        assert (rig.told, rig.authority.issuing_expires_at_ms) == (0, SimClock.EPOCH_MS + ISSUING_TTL_MS)
        late_ms = ISSUING_TTL_MS * 3 // 4
        assert await rig.at(late_ms) == ["authority.issuing_renewed"]
        assert rig.told == 1
        assert rig.authority.issuing_expires_at_ms == SimClock.EPOCH_MS + late_ms + ISSUING_TTL_MS
        assert EXPIRES._value.get() == rig.authority.issuing_expires_at_ms / 1000
        again = CertificateAuthority.load(rig.directory, rig.clock)
        assert again.issuing_expires_at_ms == rig.authority.issuing_expires_at_ms, "the renewed certificate is saved"
        assert await rig.at(late_ms) == [], "the certificate is renewed only once"

    simulated(tmp_path, story)


def test_without_the_root_key_it_warns_daily_for_the_last_90_days(tmp_path: Path) -> None:
    async def story(rig: Rig) -> None:
        key = (rig.directory / "root.key").rename(tmp_path / "safe")
        warning = "authority.issuing_not_renewed: ca/root.key is missing"
        assert await rig.at(ISSUING_TTL_MS - 91 * DAY_MS) == []
        assert await rig.at(ISSUING_TTL_MS - 89 * DAY_MS) == [warning]
        assert await rig.at(ISSUING_TTL_MS - 89 * DAY_MS) == [], "the warning is logged only once a day"
        await asyncio.sleep(DAY_MS / 1000)
        assert await rig.at(ISSUING_TTL_MS - 88 * DAY_MS) == [warning]
        # The root key returns briefly, even after the expiry. No restart is needed.
        key.rename(rig.directory / "root.key")
        assert await rig.at(ISSUING_TTL_MS + DAY_MS) == ["authority.issuing_renewed"]

    simulated(tmp_path, story)


def test_an_unusable_root_key_is_reported_at_once(tmp_path: Path) -> None:
    async def story(rig: Rig) -> None:
        (rig.directory / "root.key").unlink()
        (rig.directory / "root.key").mkdir()
        (said,) = await rig.at(ISSUING_TTL_MS * 3 // 4)
        assert said.startswith(f"authority.issuing_not_renewed: cannot read {rig.directory}/root.key: ")
        assert CertificateAuthority.load(rig.directory, rig.clock).trust_domain, (
            "the CA loads because it can still sign"
        )

    simulated(tmp_path, story)


def test_a_full_disk_is_reported_and_does_not_prevent_a_start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def story(rig: Rig) -> None:
        def no_room(path: Path, data: bytes) -> None:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

        monkeypatch.setattr(ca, "write_private", no_room)
        (said,) = await rig.at(ISSUING_TTL_MS * 3 // 4)
        assert said.endswith("No space left on device")
        assert CertificateAuthority.load(rig.directory, rig.clock).trust_domain

    simulated(tmp_path, story)


def test_a_clock_that_was_ahead_leaves_a_certificate_that_is_valid(tmp_path: Path) -> None:
    async def story(rig: Rig) -> None:
        await rig.at(3 * ISSUING_TTL_MS)
        rig.clock.skew_ms = 0
        issuing = x509.load_pem_x509_certificate((rig.directory / "issuing.pem").read_bytes())
        assert issuing.not_valid_before_utc.timestamp() * 1000 < rig.clock.now_ms()

    simulated(tmp_path, story)


def test_only_another_copy_of_the_same_ca_is_followed(tmp_path: Path) -> None:
    async def story(rig: Rig) -> None:
        copy = tmp_path / "copy"
        copy.mkdir()
        for name in ("root.pem", "issuing.key", "issuing.pem"):
            (copy / name).write_bytes((rig.directory / name).read_bytes())
        follower = CertificateAuthority.load(copy, rig.clock)
        old = (rig.directory / "issuing.pem").read_bytes()
        await rig.at(ISSUING_TTL_MS * 3 // 4)
        stranger = CertificateAuthority.create(tmp_path / "stranger", "fabric.example", rig.clock)
        assert stranger.issuing_expires_at_ms > follower.issuing_expires_at_ms
        for refused in (b"", b"garbage", old, (tmp_path / "stranger" / "issuing.pem").read_bytes()):
            assert not follower.adopt_issuing(refused)
        assert follower.adopt_issuing((rig.directory / "issuing.pem").read_bytes())
        assert follower.issuing_expires_at_ms == rig.authority.issuing_expires_at_ms
        assert (copy / "issuing.pem").read_bytes() == (rig.directory / "issuing.pem").read_bytes()

    simulated(tmp_path, story)


class _Ago(SystemClock):
    ago_ms = ISSUING_TTL_MS * 3 // 4

    def now_ms(self) -> int:
        return super().now_ms() - self.ago_ms


def test_both_generations_accept_each_other(tmp_path: Path) -> None:
    """Uses real handshakes at the real time, because the ssl module cannot use another clock."""
    CertificateAuthority.create(tmp_path / "ca", "fabric.example", _Ago())
    key = (tmp_path / "ca" / "root.key").rename(tmp_path / "safe")
    before = Fabric(tmp_path / "ca")
    old = {kind: before.member(kind, "m") for kind in (COORDINATOR, NODE)}
    key.rename(tmp_path / "ca" / "root.key")
    after = Fabric(tmp_path / "ca")
    assert after.ca.issuing_expires_at_ms > before.ca.issuing_expires_at_ms
    new = {kind: after.member(kind, "m") for kind in (COORDINATOR, NODE)}
    for server, client in ((old, new), (new, old)):
        shake_hands(MutualTls.of(server[COORDINATOR]).accepting, MutualTls.of(client[NODE]).dialling)


def shake_hands(accepting: ssl.SSLContext, dialling: ssl.SSLContext) -> None:
    """Performs an in-memory handshake. Raises ssl.SSLError if either side refuses."""
    up, down = ssl.MemoryBIO(), ssl.MemoryBIO()
    server = accepting.wrap_bio(up, down, server_side=True)
    client = dialling.wrap_bio(down, up, server_hostname=server_name("fabric.example"))
    done = set()
    while len(done) < 2:
        for side in (client, server):
            try:
                side.do_handshake()
                done.add(side)
            except ssl.SSLWantReadError:
                continue
    with pytest.raises(ssl.SSLWantReadError):
        server.read(1)
