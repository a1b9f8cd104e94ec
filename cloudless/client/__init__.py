"""Provides the Python client of a Cloudless fabric. docs/python-client.md is its manual.

    with Client.from_context() as client:
        for workload in client.workloads.list():
            print(workload.metadata.name, workload.status.ready)

The names in `__all__` are the public API; every module is private. In `_calls`, `routing`, `retries` and `resuming`
decide where a call goes, whether it is retried and where a stream continues. `transport` and `async_transport` execute
those decisions, and `cloudlessctl` uses the first. Each operation is written once, as a generator of `steps`, which
`stream` and `async_stream` run. The methods of both clients are written in `_async_*`, from which `make docs` generates
the blocking ones in `_generated_*`. `_workers` runs the `worker` steps of workflows, and `_authoring` builds and tests
workflows locally.
"""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from cloudless.client._async_client import AsyncClient, AsyncResources
    from cloudless.client._authoring.builder import StepBuilder, WorkflowBuilder
    from cloudless.client._authoring.expression import Expression
    from cloudless.client._authoring.results import WorkflowTestResult
    from cloudless.client._authoring.tests import WorkflowTest
    from cloudless.client._batches import MapOptions, MapResult, MapSummary
    from cloudless.client._calls.async_stream import AsyncStream
    from cloudless.client._calls.findings import ChangeWarning
    from cloudless.client._calls.stream import Stream
    from cloudless.client._generated_client import Client, Resources
    from cloudless.client._results import Applied, Change, ExecResult
    from cloudless.client._run_records import HumanTask, StepError, WorkflowRun, WorkflowRunRecord, WorkflowRunStep
    from cloudless.client._workers.fake_tasks import FakeTasks, TaskOutcome
    from cloudless.client._workers.handlers import BusinessError, Task, TaskError
    from cloudless.client._workers.worker import AsyncWorker, Worker

__all__ = [
    "Applied",
    "AsyncClient",
    "AsyncResources",
    "AsyncStream",
    "AsyncWorker",
    "BusinessError",
    "Change",
    "ChangeWarning",
    "Client",
    "ExecResult",
    "Expression",
    "FakeTasks",
    "HumanTask",
    "MapOptions",
    "MapResult",
    "MapSummary",
    "Resources",
    "StepBuilder",
    "StepError",
    "Stream",
    "Task",
    "TaskError",
    "TaskOutcome",
    "Worker",
    "WorkflowBuilder",
    "WorkflowRun",
    "WorkflowRunRecord",
    "WorkflowRunStep",
    "WorkflowTest",
    "WorkflowTestResult",
]

_MODULES = {
    "_async_client": ("AsyncClient", "AsyncResources"),
    "_batches": ("MapOptions", "MapResult", "MapSummary"),
    "_calls.async_stream": ("AsyncStream",),
    "_authoring.builder": ("StepBuilder", "WorkflowBuilder"),
    "_authoring.expression": ("Expression",),
    "_authoring.results": ("WorkflowTestResult",),
    "_authoring.tests": ("WorkflowTest",),
    "_generated_client": ("Client", "Resources"),
    "_results": ("Applied", "Change", "ExecResult"),
    "_calls.findings": ("ChangeWarning",),
    "_calls.stream": ("Stream",),
    "_workers.fake_tasks": ("FakeTasks", "TaskOutcome"),
    "_workers.handlers": ("BusinessError", "Task", "TaskError"),
    "_run_records": ("HumanTask", "StepError", "WorkflowRun", "WorkflowRunRecord", "WorkflowRunStep"),
    "_workers.worker": ("AsyncWorker", "Worker"),
}

if not TYPE_CHECKING:  # a type checker would accept any name

    def __getattr__(name: str) -> object:
        """Imports a public name on first use: `cloudlessctl` needs only the transport, and the model is slow to
        load."""
        for module, names in _MODULES.items():
            if name in names:
                return getattr(importlib.import_module(f"{__name__}.{module}"), name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
