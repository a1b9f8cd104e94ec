"""A runtime that fails when the agent starts, in virtual time."""

import asyncio
from types import SimpleNamespace

import pytest

from cloudless.agent.runtime.router import RouterRuntime
from cloudless.agent.runtime_discovery import Runtimes
from cloudless.aio.clock import SystemClock
from cloudless.config import AgentConfig, RuntimeConfig
from cloudless.testing.engines import run_virtual


@pytest.mark.parametrize(("failures", "tried_at"), [(0, [0]), (1, [0, 1]), (8, [0, 1, 3, 7, 15, 31, 63, 123, 183])])
def test_it_is_retried_soon_and_then_once_a_minute(tmp_path, monkeypatch, failures, tried_at):
    config = AgentConfig(data_dir=tmp_path, runtime=RuntimeConfig(names=("wasm",)))
    unused = dict.fromkeys(("ask_secrets", "read_secret", "neighbours", "accounts", "host_access", "volume_store"))
    runtimes = Runtimes(config, SystemClock(), node_name="n1", router=RouterRuntime(()), **unused)
    times = []

    async def start():
        times.append(asyncio.get_running_loop().time())
        if len(times) <= failures:
            raise ImportError("cannot open shared object file: Bad address")

    async def main():
        await runtimes.open()
        assert await runtimes.await_missing() == bool(failures)
        assert not await runtimes.await_missing()

    monkeypatch.setattr(runtimes, "_make", lambda name: SimpleNamespace(start=start))
    run_virtual(main)
    assert [round(each - times[0]) for each in times] == tried_at


def test_the_cause_is_told_while_a_used_runtime_is_awaited(tmp_path, monkeypatch):
    (tmp_path / "runtimes").write_text("wasm\n")
    config, causes = AgentConfig(data_dir=tmp_path, runtime=RuntimeConfig(names=("wasm",))), []
    unused = dict.fromkeys(("ask_secrets", "read_secret", "neighbours", "accounts", "host_access", "volume_store"))
    runtimes = Runtimes(
        config, SystemClock(), node_name="n1", router=RouterRuntime(()), on_waiting=causes.append, **unused
    )

    async def start():
        if not causes:
            raise OSError("denied")

    monkeypatch.setattr(runtimes, "_make", lambda name: SimpleNamespace(start=start))
    run_virtual(runtimes.open)
    assert causes == ["wasm: OSError: denied", ""]
