"""Writes of the isolation tables are shared and skipped, but none returns before the kernel has its change."""

from __future__ import annotations

import asyncio
from ipaddress import IPv4Address
from unittest.mock import Mock

import pytest

from cloudless.agent.network import egress, isolation
from cloudless.agent.network.attached import AttachedReplica
from cloudless.agent.network.isolation import Isolation, RemoteFabric
from cloudless.agent.network.kernel import nft
from cloudless.errors import Internal


@pytest.fixture
def scripts(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    applied: list[str] = []
    monkeypatch.setattr(nft, "run", applied.append)
    for module in (isolation, egress):
        monkeypatch.setattr(module, "why_not", lambda: "")
    return applied


async def attach(tables: Isolation, number: int, scripts: list[str]) -> None:
    tables.put(f"web-{number}", AttachedReplica(f"link{number}", IPv4Address(f"10.160.0.{number}"), "shop"))
    await tables.write()
    assert f'"link{number}"' in "".join(scripts)


async def test_concurrent_replicas_share_a_write(scripts: list[str]) -> None:
    redirects = Mock(return_value={})  # read once by each write
    tables = Isolation("br0", redirects=redirects)
    await asyncio.gather(*(attach(tables, number, scripts) for number in range(2, 34)))
    assert len(scripts) == redirects.call_count == 2


async def test_a_failed_write_covers_nobody(scripts: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    fails = iter((False, True, False))

    def run(script: str) -> None:
        if next(fails):
            raise Internal("nft refused the table")
        scripts.append(script)

    monkeypatch.setattr(nft, "run", run)
    tables = Isolation("br0")
    results = await asyncio.gather(*(attach(tables, number, scripts) for number in (2, 3, 4)), return_exceptions=True)
    assert [each and type(each) for each in results] == [None, Internal, None]


async def test_tables_are_computed_only_after_a_change(scripts: list[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(isolation, "packets", packets := Mock(wraps=isolation.packets))
    tables = Isolation("br0")
    await attach(tables, 2, scripts)
    tables.learn(RemoteFabric())
    await tables.write()
    assert packets.call_count == 1
    tables.learn(RemoteFabric({"10.160.1.2": "bank"}))
    await tables.write()
    assert "10.160.1.2" in scripts[1]
    tables.doubt()
    await tables.write()
    assert "add table" in scripts[2]
