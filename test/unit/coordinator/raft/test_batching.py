"""How long proposals are gathered into a group."""

from __future__ import annotations

import asyncio

from cloudless.coordinator.raft.batching import (
    BUSY_S,
    ENOUGH,
    PATIENCE,
    PATIENCE_MAX,
    QUIET_S,
    WAIT_S_MAX,
    Batcher,
)


class Rounds:
    """Measures how many loop iterations each batch takes to gather. `resting`: no other batch is in flight."""

    def __init__(self, *, resting: bool = False) -> None:
        self._now_s = 0.0
        self._ready: asyncio.Event = asyncio.Event()
        self._gathering = Batcher(seconds=lambda: self._now_s, ready=self._ready.set, resting=lambda: resting)

    async def of(self, round_s: float, *, busy: int, more: int = 1000) -> int:
        """The iterations until a batch is ready. The first `busy` iterations take the given time, and the first `more`
        each add a proposal."""
        self._ready.clear()
        self._gathering.begin()
        count = 0
        while not self._ready.is_set():
            assert self._gathering.under_way
            if count < more:
                self._gathering.begin()
            count += 1
            self._now_s += round_s if count <= busy else 0.0
            await asyncio.sleep(0)
        assert not self._gathering.under_way
        return count


async def rounds(round_s: float, *, busy: int, more: int = 1000) -> int:
    return await Rounds().of(round_s, busy=busy, more=more)


async def test_an_idle_loop_waits_for_one_round() -> None:
    assert await rounds(0.0, busy=0) == 1


async def test_batching_waits_while_the_loop_is_busy() -> None:
    assert await rounds(2 * BUSY_S, busy=5) == 6


async def test_batching_wait_is_bounded() -> None:
    round_s = WAIT_S_MAX / 8
    assert BUSY_S < round_s < QUIET_S
    assert await rounds(round_s, busy=100) == 8


async def test_wait_ends_early_when_no_more_proposals_arrive() -> None:
    assert await rounds(QUIET_S / 4, busy=100, more=2) == 6


async def test_no_extra_wait_after_a_group_of_one() -> None:
    gathering = Rounds()
    for _ in range(3):
        assert await gathering.of(0.0, busy=0, more=0) == 1


async def test_single_writer_waits_one_round_on_a_slow_machine() -> None:
    gathering = Rounds(resting=True)
    for _ in range(3):
        assert await gathering.of(2 * BUSY_S, busy=1000, more=0) == 1


async def test_single_proposal_waits_for_more_while_a_group_is_in_flight() -> None:
    assert await Rounds(resting=False).of(2 * BUSY_S, busy=5, more=0) == 6


async def test_wait_is_extended_after_a_larger_group() -> None:
    gathering = Rounds()
    assert await gathering.of(0.0, busy=0, more=1) == 1
    assert await gathering.of(0.0, busy=0, more=0) == 1 + PATIENCE
    assert await gathering.of(0.0, busy=0, more=0) == 1
    assert await gathering.of(2 * BUSY_S, busy=PATIENCE_MAX) == 1 + PATIENCE_MAX
    assert await gathering.of(0.0, busy=0, more=0) == 1 + PATIENCE_MAX


async def test_large_batch_waits_only_while_another_is_in_flight() -> None:
    assert await Rounds(resting=True).of(2 * BUSY_S, busy=2 * ENOUGH) == ENOUGH - 1
    assert await Rounds(resting=False).of(2 * BUSY_S, busy=2 * ENOUGH) == 2 * ENOUGH + 1
