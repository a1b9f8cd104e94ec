"""How scripts come to the kernel: one after the other, and what it once could not do is tried again."""

import asyncio
from types import SimpleNamespace

import pytest

from cloudless.agent.network import nft


def test_a_failure_of_the_moment_is_not_remembered_for_ever(monkeypatch):
    now_s, found = [0.0], ["nft did not end within 20 s", "", "never asked"]
    monkeypatch.setattr(nft, "time", SimpleNamespace(monotonic=lambda: now_s[0]))
    why_not = nft.remembered(lambda: found.pop(0))
    assert why_not() == why_not() == "nft did not end within 20 s"
    now_s[0] = 61.0
    assert why_not() == ""
    now_s[0] = 1e9
    assert why_not() == ""


async def test_who_is_cancelled_waits_for_what_it_has_begun():
    began, ended = asyncio.Event(), asyncio.Event()

    async def work():
        began.set()
        await ended.wait()

    waiting = asyncio.create_task(nft.to_its_end(work()))
    await began.wait()
    waiting.cancel()
    for _ in range(5):
        await asyncio.sleep(0)
    assert not waiting.done()
    ended.set()
    with pytest.raises(asyncio.CancelledError):
        await waiting
