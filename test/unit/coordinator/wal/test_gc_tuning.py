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


@pytest.mark.slow
@pytest.mark.parametrize("objects_max", [0, 10**9])
async def test_an_old_cycle_is_collected_unless_that_would_take_long(objects_max, monkeypatch):
    monkeypatch.setattr(gc_tuning, "COLLECT_INTERVAL_S", 0)
    monkeypatch.setattr(gc_tuning, "COLLECT_OBJECTS_MAX", objects_max)
    cycle = threading.Event()
    cycle.itself, alive = cycle, weakref.ref(cycle)
    gc.collect()
    del cycle
    collecting = asyncio.create_task(gc_tuning.collect_old_cycles())
    for _ in range(2):
        await asyncio.sleep(0)
    collecting.cancel()
    assert (alive() is None) == bool(objects_max)
