"""Running nftables scripts: cancellation, and retrying a failed capability check."""

import asyncio
from types import SimpleNamespace

import pytest

from cloudless.agent.network.kernel import nft
from cloudless.aio.waiting import run_to_completion


def test_transient_failure_is_not_cached_forever(monkeypatch):
    now_s, found = [0.0], ["nft did not end within 20 s", "", "never asked"]
    monkeypatch.setattr(nft, "time", SimpleNamespace(monotonic=lambda: now_s[0]))
    why_not = nft.remembered(lambda: found.pop(0))
    assert why_not() == why_not() == "nft did not end within 20 s"
    now_s[0] = 61.0
    assert why_not() == ""
    now_s[0] = 1e9
    assert why_not() == ""


async def test_cancelled_caller_waits_for_the_running_script():
    began, ended = asyncio.Event(), asyncio.Event()

    async def work():
        began.set()
        await ended.wait()

    waiting = asyncio.create_task(run_to_completion(work()))
    await began.wait()
    waiting.cancel()
    for _ in range(5):
        await asyncio.sleep(0)
    assert not waiting.done()
    ended.set()
    with pytest.raises(asyncio.CancelledError):
        await waiting
