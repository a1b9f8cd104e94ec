"""A transaction holds a whole state, so it must not wait for the cyclic garbage collector."""

import asyncio
import contextlib
import gc

from cloudless.coordinator.wal import gc_tuning
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.errors import NotFound
from cloudless.testing.workflow.triggers import triggered
from cloudless.testing.workflow.workflows import NAMESPACE, dag, task


def transactions():
    return sum(type(each) is Transaction for each in gc.get_objects(0))


@triggered
async def test_repeated_and_refused_starts_leave_no_transaction_behind(fabric):
    await fabric.put("w", dag(task("a")))
    with gc_tuning.paused():
        gc.collect(0)
        await asyncio.gather(*(fabric.engine.start(StartRequest(NAMESPACE, "w", key="same")) for _ in range(5)))
        with contextlib.suppress(NotFound):
            await fabric.engine.start(StartRequest(NAMESPACE, "missing"))
        await fabric.start("w")
        assert transactions() == 0
