"""Pauses of the garbage collector are counted, so that they may overlap."""

import asyncio
import gc
import sys
import threading
import weakref

import pytest

from cloudless.coordinator.wal import gc_tuning


def test_the_collector_is_back_after_the_last_pause_ends():
    assert gc.isenabled()
    with gc_tuning.paused():
        assert not gc.isenabled()
        with gc_tuning.paused():
            assert not gc.isenabled()
        assert not gc.isenabled()
    assert gc.isenabled()


def test_pauses_of_two_threads_overlap():
    inside, leave = threading.Event(), threading.Event()

    def other() -> None:
        with gc_tuning.paused():
            inside.set()
            leave.wait(60)

    thread = threading.Thread(target=other)
    with gc_tuning.paused():
        thread.start()
        assert inside.wait(60)
    assert not gc.isenabled(), "the other thread is not done"
    leave.set()
    thread.join()
    assert gc.isenabled()


def test_a_collector_that_was_off_stays_off():
    gc.disable()
    try:
        with gc_tuning.paused():
            pass
        assert not gc.isenabled()
    finally:
        gc.enable()


def test_prefer_latency_freezes_existing_objects():
    thresholds, interval = gc.get_threshold(), sys.getswitchinterval()
    try:
        gc_tuning.prefer_latency()
        assert gc.get_freeze_count() > 1000
    finally:
        gc.unfreeze()
        gc.set_threshold(*thresholds)
        sys.setswitchinterval(interval)


def test_frozen_objects_are_excluded_from_later_collections():
    made = []
    try:
        before = gc.get_freeze_count()
        with gc_tuning.paused(freeze=True):
            made += [[number] for number in range(20_000)]
        assert gc.get_freeze_count() >= before + 20_000
        assert not any(each is made[5] for each in gc.get_objects())
        assert gc.isenabled()
    finally:
        gc.unfreeze()


def old_garbage(objects):
    """A reference to a cycle of that many objects, which has outlived the young collections."""
    cycle = threading.Event()
    cycle.itself, cycle.parts = cycle, [[] for _ in range(objects)]
    gc.collect()
    return weakref.ref(cycle)


@pytest.fixture
async def next_round(monkeypatch):
    """Of a process with so many live objects that collections take long."""
    monkeypatch.setattr(gc_tuning, "COLLECT_INTERVAL_S", 0)
    monkeypatch.setattr(gc_tuning, "_CROWDED_INTERVAL_S", 0)
    monkeypatch.setattr(gc_tuning, "COLLECT_OBJECTS_MAX", 10_000)
    gc.freeze()
    live = [[] for _ in range(20_000)]
    collecting = asyncio.create_task(gc_tuning.collect_old_cycles())

    async def wait():
        for _ in range(3):
            await asyncio.sleep(0)

    await wait()
    yield wait
    collecting.cancel()
    live.clear()
    gc.unfreeze()


async def test_a_little_garbage_is_not_worth_a_long_collection(next_round):
    alive = old_garbage(100)
    await next_round()
    assert alive() is not None


async def test_garbage_cannot_prevent_its_own_collection(next_round):
    """Each S3 client of an off-site copy leaves tens of thousands of objects."""
    alive = old_garbage(50_000)
    await next_round()
    assert alive() is None


async def test_a_small_process_is_always_collected(next_round, monkeypatch):
    monkeypatch.setattr(gc_tuning, "COLLECT_OBJECTS_MAX", 10**9)
    alive = old_garbage(0)
    await next_round()
    assert alive() is None
