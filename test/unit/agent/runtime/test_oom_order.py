"""The kernel kills a batch before a service, and services get their values back afterwards."""

import asyncio
import subprocess
import types
from pathlib import Path

from cloudless.agent.runtime.oom_order import OomOrder
from cloudless.testing.waiting import eventually


async def test_services_rank_far_below_a_batch_only_while_one_runs():
    before = {"unlimited": 1000, "limited": 700, "batch": 600}
    processes = {name: subprocess.Popen(["sleep", "60"]) for name in before}
    files = {name: Path(f"/proc/{process.pid}/oom_score_adj") for name, process in processes.items()}

    async def processes_of(replica_id):
        return [processes[replica_id].pid]

    def scores():
        return {name: int(file.read_text()) for name, file in files.items()}

    order = OomOrder(types.SimpleNamespace(processes=processes_of))
    running = asyncio.create_task(order.run())
    try:
        for name, score in before.items():
            files[name].write_text(str(score))
        for name in ("unlimited", "batch", "limited"):
            order.note(name, is_batch=name == "batch", has_processes=True)
        await eventually(lambda: scores() == {"unlimited": 10, "limited": 7, "batch": 1000})
        order.note("batch", is_batch=False, has_processes=False)
        await eventually(lambda: scores() == before | {"batch": 1000})
    finally:
        running.cancel()
        for process in processes.values():
            process.kill()
            process.wait()
