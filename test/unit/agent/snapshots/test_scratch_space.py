"""No scratch directory outlives its check or its agent."""

import asyncio
from types import SimpleNamespace

import pytest

from cloudless.agent.snapshots import scratch_space
from cloudless.agent.snapshots.tasks import VolumeTasks
from cloudless.agent.volumes.store import VolumeStore


def leave(work):
    (left := work / scratch_space.DIRECTORY / "data").mkdir(parents=True)
    (left / "rows").write_text("restored")
    (work / "volume.json").write_text("{}")


async def test_it_is_removed_when_the_check_is_cancelled(tmp_path):
    with pytest.raises(asyncio.CancelledError):  # noqa: PT012
        async with scratch_space.reserved(tmp_path):
            leave(tmp_path)
            raise asyncio.CancelledError
    assert [each.name for each in tmp_path.iterdir()] == ["volume.json"]


async def test_an_agent_removes_what_a_crash_has_left(tmp_path):
    store, started = VolumeStore(tmp_path), asyncio.Event()
    works = (store.root / "volume", store.external.directory("share"))
    for work in works:
        leave(work)

    async def changed():
        started.set()
        await asyncio.Future()

    tasks = VolumeTasks(SimpleNamespace(tasks={}, changed=changed), store, None, call=None, gateway=None, rounds=None)
    running = asyncio.create_task(tasks.run())
    await started.wait()
    running.cancel()
    await asyncio.wait([running])
    assert [[each.name for each in work.iterdir()] for work in works] == [["volume.json"]] * 2
