"""A replica starts in the trace that came with its assignment."""

import asyncio

import pytest

from cloudless.agent.supervisor import tracing
from cloudless.testing.fakes.supervised import assignment, tell

PARENT = f"00-{1:032x}-{2:016x}-01"


@pytest.mark.parametrize("delay_s", [0, 600], ids=["at-once", "after-a-resync"])
def test_a_trace_parent_waits_for_its_assignment(tmp_path, monkeypatch, delay_s):
    begun = []
    monkeypatch.setattr(tracing.tracing, "begin", lambda tracer, name, known, parent: begun.append((name, parent)))

    async def story(node):
        async with node.agent() as supervisor:
            supervisor.causes.learn({"web-1": PARENT})
            await asyncio.sleep(delay_s)
            await supervisor.assign(5, [assignment()])
            assert begun == [("replica.start", PARENT)]

    tell(tmp_path, story)
