"""Leadership with etcd: late notifications change nothing, and a member that cannot catch up yields to another."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

from structlog.testing import capture_logs

from cloudless.coordinator.etcd.layout import Keys
from cloudless.coordinator.etcd.leadership import Leadership
from cloudless.errors import DiskFull, Unavailable
from cloudless.testing import simloop


class Elections:
    """An etcd in which this member wins every election. The key's revision starts at 90 and grows by 10."""

    def __init__(self) -> None:
        self.revision = 80
        self.revoked = 0

    async def grant(self, ttl_s: int) -> tuple[int, int]:
        return 1, ttl_s

    async def txn(self, *_: object) -> Any:
        self.revision += 10
        return SimpleNamespace(succeeded=True, header=SimpleNamespace(revision=self.revision))

    async def keep_alive(self, _lease: int, *, timeout_s: float) -> int:
        return 10

    async def revoke(self, _lease: int) -> None:
        self.revoked += 1


def campaigning(etcd: Elections, catch_up: Any) -> tuple[Leadership, asyncio.Task[None]]:
    client: Any = etcd
    leadership = Leadership(client, Keys("/p/"), "c2", ttl_ms=10_000, catch_up=catch_up, on_change=lambda: None)
    return leadership, asyncio.get_running_loop().create_task(leadership.run())


def test_only_a_newer_key_holder_ends_leadership() -> None:
    async def main() -> None:
        etcd = Elections()
        leadership, task = campaigning(etcd, lambda: asyncio.sleep(0))
        await asyncio.sleep(1)
        assert leadership.leading
        leadership.seen("c1", 5)  # a watch that is far behind
        leadership.gone(7)
        await asyncio.sleep(1)
        assert (leadership.holder, leadership.holder_term) == ("c2", 90)
        assert leadership.leading
        assert not etcd.revoked
        leadership.gone(95)
        await asyncio.sleep(1)
        assert etcd.revoked == 1
        assert leadership.term == 100
        task.cancel()

    simloop.run(lambda _: main())


def test_leader_that_cannot_catch_up_releases_the_key() -> None:
    async def main() -> None:
        etcd = Elections()
        leadership, task = campaigning(etcd, lambda: asyncio.get_running_loop().create_future())
        await asyncio.sleep(20)
        assert not etcd.revoked, "the leader gets some time to catch up"
        await asyncio.sleep(20)
        assert etcd.revoked == 1
        assert not leadership.leading
        task.cancel()

    simloop.run(lambda _: main())


def test_a_member_of_etcd_that_is_frozen_does_not_cost_leadership() -> None:
    """The frozen member does not answer the lease renewal, so another member must be asked in time."""

    class Frozen(Elections):
        asked = 0

        async def keep_alive(self, _lease: int, *, timeout_s: float) -> int:
            self.asked += 1
            if self.asked == 3:
                await asyncio.sleep(timeout_s)
                raise Unavailable("Deadline Exceeded")
            return 10

    async def main() -> None:
        etcd = Frozen()
        leadership, task = campaigning(etcd, lambda: asyncio.sleep(0))
        await asyncio.sleep(60)
        assert etcd.asked > 10
        assert leadership.term == 90, "leadership was never interrupted"
        task.cancel()

    simloop.run(lambda _: main())


def test_an_etcd_that_is_full_for_an_hour_does_not_fill_the_log() -> None:
    class Full(Elections):
        tried = 0

        async def grant(self, ttl_s: int) -> tuple[int, int]:
            self.tried += 1
            raise DiskFull("etcd has no room")

    async def main() -> None:
        etcd = Full()
        _, task = campaigning(etcd, lambda: asyncio.sleep(0))
        with capture_logs() as logs:
            await asyncio.sleep(3600)
        assert etcd.tried > 1000
        assert 50 < len(logs) <= 61
        task.cancel()

    simloop.run(lambda _: main())
