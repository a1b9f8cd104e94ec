"""The golden log of the jobs of workflow steps."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.core.commands import Command, PutWorkload
from cloudless.coordinator.workflows.jobs.state import RecordStepLogs, StepLog
from cloudless.core.spec import Container, Metadata, StepAttempt, WorkloadSpec, WorkloadType


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    step = StepAttempt(7, 2, 1, "uid/load/1", True, "lake", "orders/7/load/1/", ("main/DAY",))
    job = WorkloadSpec(WorkloadType.JOB, containers=(Container("main", "etl:1"),), step=step)
    yield "system/workflows", PutWorkload(Metadata("orders-load-7-2-1", "shop"), job, 0)
    logs = (StepLog("main", b"done\n\xff", 12, "s3://lake/orders/7/load/1/logs/1/main.log"), StepLog("init"))
    yield "node/n1", RecordStepLogs(7, 2, 1, "n1", "orders-load-7-2-1-abcde", logs)
    yield "node/n1", RecordStepLogs(7, 2, 1, "n1", "orders-load-7-2-1-abcde", (StepLog("main", b"done\n"),))
