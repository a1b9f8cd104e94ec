"""Workers hold more tasks only while those are short."""

import asyncio
from unittest.mock import Mock

import distributed
import pytest

from cloudless.dask.scheduler import Scheduler, saturation
from cloudless.testing.waiting import eventually

FILES = Mock(has_news=bool, compare=bool)


@pytest.mark.parametrize(("duration_s", "wanted"), [(-1, 1.1), (0, 64), (0.125, 4), (10, 1.1)])
def test_a_worker_holds_half_a_second_of_tasks(duration_s, wanted):
    assert saturation(duration_s, configured=1.1) == wanted


async def test_the_scheduler_keeps_dasks_own_invariants_while_it_changes_the_saturation():
    seen = set()

    class Watch(distributed.SchedulerPlugin):
        def transition(self, *_, **__):
            seen.add(scheduler.WORKER_SATURATION)

    async with (
        Scheduler(
            host="127.0.0.1", port=0, dashboard=False, files=FILES, dashboard_address="127.0.0.1:0", validate=True
        ) as scheduler,
        distributed.Worker(scheduler.address, nthreads=1, dashboard_address="127.0.0.1:0"),
        distributed.Client(scheduler.address, asynchronous=True) as client,
    ):
        scheduler.add_plugin(Watch())
        async with asyncio.timeout(120):
            assert await client.gather(client.map(abs, range(300))) == list(range(300))
        assert (max(seen) > 2, scheduler.WORKER_SATURATION) == (True, 1.1)


async def test_the_last_worker_stays_without_an_attempt_to_end_it_while_it_has_results():
    async with (
        Scheduler(host="127.0.0.1", port=0, dashboard=False, files=FILES, dashboard_address="127.0.0.1:0") as scheduler,
        distributed.Worker(scheduler.address, nthreads=1, dashboard_address="127.0.0.1:0"),
        distributed.Client(scheduler.address, asynchronous=True) as client,
    ):
        future = await client.scatter(7)
        await scheduler.retire_down_to(0)
        assert (await future, "retire-workers" in str(scheduler.get_events())) == (7, False)
        future.release()
        await eventually(lambda: not scheduler.tasks)
        await scheduler.retire_down_to(0)
        assert not scheduler.workers


async def test_a_worker_that_restores_scattered_data_survives_its_next_heartbeat():
    async with (
        Scheduler(host="127.0.0.1", port=0, dashboard=False, files=FILES, dashboard_address="127.0.0.1:0") as scheduler,
        distributed.Client(scheduler.address, asynchronous=True) as client,
    ):
        async with distributed.Worker(scheduler.address, nthreads=1, dashboard_address="127.0.0.1:0"):
            future = await client.scatter(7)
        async with distributed.Worker(
            scheduler.address, nthreads=1, dashboard_address="127.0.0.1:0", heartbeat_interval="1h"
        ) as second:
            await eventually(lambda: future.key in second.data)
            await second.heartbeat()
            assert (list(scheduler.workers), await future) == ([second.address], 7)
