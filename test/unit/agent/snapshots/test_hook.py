"""The failures of a snapshot hook. `test_volume_moves.py` runs one in a real container."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

import pytest

from cloudless.agent.runtime_api import ExecRequest
from cloudless.agent.snapshots import hook
from cloudless.core.storage.volume_tasks import SnapshotHook
from cloudless.errors import FailedPrecondition
from cloudless.observe.replica_text import ReplicaMask
from cloudless.testing import simloop


class Process:
    """Both the runtime and its one session."""

    def __init__(self, *, takes_s: float, code: int) -> None:
        self._takes_s, self._code = takes_s, code
        self.closed = False

    async def exec(self, request: ExecRequest) -> Process:
        return self

    async def output(self) -> AsyncIterator[tuple[bool, bytes]]:
        yield True, b"no such\n\x1btable"
        await asyncio.Event().wait()  # a child keeps it open

    async def wait(self) -> int:
        await asyncio.sleep(self._takes_s)
        return self._code

    async def close(self) -> None:
        self.closed = True


@pytest.mark.parametrize(
    ("takes_s", "code", "cause"),
    [(1, 3, "exit status 3 in replica db-1: no such table"), (60, 0, "did not finish within 5000 ms")],
)
def test_a_failed_hook_is_explained_and_ended(takes_s: float, code: int, cause: str) -> None:
    process = Process(takes_s=takes_s, code=code)
    with pytest.raises(FailedPrecondition, match=cause):
        simloop.run(
            lambda loop: hook.run(
                SnapshotHook(timeout_ms=5000), process, ReplicaMask("db-1", None), replica_id="db-1", container="db"
            )
        )
    assert process.closed
