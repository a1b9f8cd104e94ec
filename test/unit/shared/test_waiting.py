"""Work that goes on when who waits for it gives up."""

import asyncio
import gc
import weakref

import pytest

from cloudless.aio.waiting import first_done, outcome


async def test_it_goes_on_and_the_next_one_hears_of_it():
    work = asyncio.get_running_loop().create_future()
    first = asyncio.ensure_future(outcome(work))
    await asyncio.sleep(0)
    first.cancel()
    with pytest.raises(asyncio.CancelledError):
        await first
    work.set_result(7)
    assert await outcome(work) == 7


async def test_an_error_is_for_who_waits_and_no_news_otherwise():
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


async def test_cancelled_work_cancels_who_waits():
    work = asyncio.ensure_future(asyncio.sleep(10))
    asyncio.get_running_loop().call_soon(work.cancel)
    with pytest.raises(asyncio.CancelledError):
        await outcome(work)


async def test_the_first_of_several_wakes_who_waits():
    slow, quick = asyncio.ensure_future(asyncio.sleep(10)), asyncio.ensure_future(asyncio.sleep(0.001))
    await first_done(slow, quick)
    assert (slow.done(), quick.done()) == (False, True)
    await first_done(slow, quick)  # at once
    slow.cancel()


async def test_who_gives_up_leaves_nothing_to_the_garbage_collector():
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
