"""A rollback of etcd is detected, and a query that races with applied entries is not mistaken for one."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

import pytest

from cloudless.coordinator.etcd.layout import Keys
from cloudless.coordinator.etcd.replica import LogFollower
from cloudless.errors import Corrupt


def replica(applied: int, *, applied_meanwhile: int = 0) -> LogFollower:
    """A replica with an empty etcd, whose host applies entries before and during the query."""
    host = SimpleNamespace(applied_index=applied, install=None)

    async def answer(_key: bytes) -> Any:
        host.applied_index += applied_meanwhile
        return SimpleNamespace(kvs=[], header=SimpleNamespace(revision=1))

    client: Any = SimpleNamespace(range=answer)
    nothing: Any = lambda *_: None  # noqa: E731
    made: Any = LogFollower(
        client,
        SimpleNamespace(head=b"head"),  # type: ignore[arg-type]
        host,  # type: ignore[arg-type]
        on_leader=nothing,
        on_leader_gone=nothing,
    )
    return made


async def test_entries_applied_during_a_read_are_not_mistaken_for_a_rollback() -> None:
    await replica(0, applied_meanwhile=1)._check_head()


async def test_etcd_behind_the_applied_index_was_rolled_back() -> None:
    with pytest.raises(Corrupt, match="rolled back to an older state"):
        await replica(1)._check_head()


async def test_entries_applied_during_a_reload_are_not_mistaken_for_a_rollback() -> None:
    read = replica(1)
    host: Any = read.host

    async def txn(_compare: object, _success: object) -> Any:
        host.applied_index += 1  # this member appends after the revision in the response
        head = SimpleNamespace(value=b"1 1", mod_revision=5)
        found = [SimpleNamespace(response_range=SimpleNamespace(kvs=kvs)) for kvs in ([head], [], [])]
        return SimpleNamespace(responses=found, header=SimpleNamespace(revision=5))

    read.client.txn = txn  # type: ignore[method-assign]
    read.keys = Keys("/p/")
    await read._load(host.install)
    assert read.head.index == 1
