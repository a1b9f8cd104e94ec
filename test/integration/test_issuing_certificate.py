"""Renewal of the issuing certificate when an offline root key is briefly given to one coordinator."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.coordinator.cluster import ca_renewal
from cloudless.identity import renewal
from cloudless.identity.ca import ISSUING_TTL_MS, CertificateAuthority
from cloudless.testing.coordinator import TRUST_DOMAIN, Cluster
from cloudless.testing.waiting import eventually


class _Ago(SystemClock):
    def now_ms(self) -> int:
        return super().now_ms() - ISSUING_TTL_MS * 3 // 4


async def test_root_key_on_one_coordinator_renews_all_issuing_certificates(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ca_renewal, "LOOK_INTERVAL_S", 0.05)
    monkeypatch.setattr(renewal, "LOOK_INTERVAL_MS", 50)
    authority = tmp_path / "c1" / "ca"
    old = CertificateAuthority.create(authority, TRUST_DOMAIN, _Ago())
    key = (authority / "root.key").rename(tmp_path / "safe")
    cluster = Cluster(tmp_path)
    try:
        c1 = await cluster.start("c1")
        c2 = await cluster.add("c2")
        early = await c2.node("early")
        assert {m.coordinator.identity.authority.issuing_expires_at_ms for m in (c1, c2)} == {old.issuing_expires_at_ms}
        key.rename(authority / "root.key")

        def renewed() -> bool:
            ends = [m.coordinator.identity.authority.issuing_expires_at_ms for m in (c1, c2)]
            return min(ends) > old.issuing_expires_at_ms and len(set(ends)) == 1

        await eventually(renewed, what="both have the new issuing certificate")
        assert not (tmp_path / "c2" / "ca" / "root.key").exists()
        late = await c2.node("late")
        for credentials in (early, late):
            for member in (c1, c2):
                async with member.channel(credentials) as channel:
                    await channel.channel_ready()
    finally:
        for name in list(cluster.members):
            await cluster.stop(name)
