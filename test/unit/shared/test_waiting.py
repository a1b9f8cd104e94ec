"""Work that continues when its waiter is cancelled."""

import asyncio
import gc
import weakref

import pytest

from cloudless.aio.waiting import first_done, outcome


async def test_work_continues_after_a_waiter_cancels_and_the_next_gets_the_result():
    work = asyncio.get_running_loop().create_future()
    first = asyncio.ensure_future(outcome(work))
    await asyncio.sleep(0)
    first.cancel()
    with pytest.raises(asyncio.CancelledError):
        await first
    work.set_result(7)
    assert await outcome(work) == 7


async def test_error_reaches_waiters_and_is_otherwise_silent():
    told = []
    asyncio.get_running_loop().set_exception_handler(lambda _, context: told.append(context))

    async def fail():
        await asyncio.sleep(0.01)
        raise OSError("gone")

    with pytest.raises(OSError, match="gone"):
        await outcome(asyncio.ensure_future(fail()))
    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.001):
            await outcome(asyncio.ensure_future(fail()))
    await asyncio.sleep(0.02)
    gc.collect()
    await asyncio.sleep(0)
    assert told == []


async def test_cancelled_work_cancels_its_waiters():
    work = asyncio.ensure_future(asyncio.sleep(10))
    asyncio.get_running_loop().call_soon(work.cancel)
    with pytest.raises(asyncio.CancelledError):
        await outcome(work)


async def test_first_completion_wakes_the_waiter():
    slow, quick = asyncio.ensure_future(asyncio.sleep(10)), asyncio.ensure_future(asyncio.sleep(0.001))
    await first_done(slow, quick)
    assert (slow.done(), quick.done()) == (False, True)
    await first_done(slow, quick)  # at once
    slow.cancel()


async def test_cancelled_waiter_leaves_no_reference_cycles():
    class Held:
        pass

    work = asyncio.get_running_loop().create_future()

    async def wait(held):
        await first_done(work)

    held = Held()
    alive = weakref.ref(held)
    waiting = asyncio.ensure_future(wait(held))
    del held
    await asyncio.sleep(0)
    gc.collect()
    gc.disable()
    try:
        waiting.cancel()
        while not waiting.done():
            await asyncio.sleep(0)
        del waiting
        await asyncio.sleep(0)
        assert alive() is None
    finally:
        gc.enable()
