"""The store's threads."""

from __future__ import annotations

import asyncio
import threading

import pytest

from cloudless.coordinator.threads import Threads


async def test_results_and_errors_come_back_and_one_thread_does_for_one_job_at_a_time() -> None:
    threads = Threads(4, name="test")
    first = await threads.run(threading.current_thread)
    with pytest.raises(ZeroDivisionError):
        await threads.run(lambda: 1 / 0)
    assert await threads.run(threading.current_thread) is first is not threading.current_thread()
    threads.stop()
    first.join(10)
    assert not first.is_alive()
    with pytest.raises(RuntimeError, match="stopped"):
        threads.run(int)


async def test_as_many_work_at_once_as_may() -> None:
    threads, together = Threads(3, name="test"), threading.Barrier(3, timeout=10)

    def meet() -> int:
        together.wait()
        return threading.get_ident()

    jobs = [threads.run(meet) for _ in range(9)]
    threads.stop()
    assert len(set(await asyncio.gather(*jobs))) == 3


async def test_work_that_was_given_up_before_it_began_is_not_done() -> None:
    threads, go, done = Threads(1, name="test"), threading.Event(), threading.Event()
    first = threads.run(go.wait)
    threads.run(done.set).cancel()
    go.set()
    await asyncio.gather(first, threads.run(int))
    threads.stop()
    assert not done.is_set()
