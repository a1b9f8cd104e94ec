"""The golden log of workflow runs. Its graph and run parts are literal text, as a released coordinator stored them."""

from __future__ import annotations

import zlib
from collections.abc import Iterator
from typing import Final

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.workflows.api.state import DeletedRun, DeletedVersion, DeleteRuns
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.definitions.state import PutWorkflow
from cloudless.coordinator.workflows.runs import commands as c
from cloudless.core.quick import replace
from cloudless.core.spec import Metadata
from cloudless.workflow.engine.model.history import HistoryRecord

_NODES: Final = (
    '{"id":"","kind":"scope","dag":true,"keeps_steps":true,"result":{"language":"cel","text":"steps.b.output"}}',
    '{"id":"a","kind":"work","name":"a","work":{"executor":"worker","type":{"language":"json","text":"\\"t\\""}},'
    '"each":{"items":{"language":"json","text":"2"}},"retry":{"max_retries":2,"delay_ms":1000},"timeout_ms":60000}',
    '{"id":"b","kind":"set","name":"b","needs":["a"],"trigger":"allDone",'
    '"result":{"language":"template","text":"[\\"${{ vars.x }}\\",\\"${{ steps.a.output }}\\"]"}}',
)
# Not compressed, so that the bytes do not depend on the build of zlib.
GRAPH: Final = b"\x01" + zlib.compress(f'{{"nodes":[{",".join(_NODES)}]}}'.encode(), 0)
# The first item of `a` has its output, and the second waits for a retry.
PARTS: Final = {
    "run": '{"origin":{"id":1,"uid":"u","namespace":"shop","workflow":"orders","version":1,"generation":1},'
    '"created_ms":5,"started_ms":5,"wake_ms":2000,"last_id":5,"sequence":1,"variable_bytes":8,"value_bytes":32}',
    "t1": '{"id":1,"node":"","status":"open","stage":"attempt","visit":1,"attempt":1}',
    "t2": '{"id":2,"node":"a","parent":1,"role":"body","status":"open","stage":"repeat","visit":1,"count":2,"total":2}',
    "t4": '{"id":4,"node":"a","parent":2,"role":"item","status":"backoff","stage":"attempt","visit":3,"index":1,'
    '"attempt":1,"failures":1,"retries":1,"due_ms":2000,"task_type":"t","failure":{"code":"Boom","node":"a"}}',
    "e5": '{"type":"PublishMessage","name":"m","key":"k","payload":"null","ttl_ms":0}',
    "1/v:x": "7",
    "1/d:a": "running",
    "1/n:a": "3",
    "2/items": "[0,1]",
    "2/o:0": "8",
}


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""

    def changed(*transactions: c.RunTransaction) -> tuple[str, Command]:
        return "system/workflows", c.ChangeRuns(transactions)

    orders, base = Metadata("orders", "shop"), c.RunChange("shop", 1, 0, "orders", 1)
    row = c.StoredRun(1, "shop", "orders", 1, 1, "Running", "manual", "user/alice", "key", 0, 4, 5, 5)
    record = HistoryRecord(1, 6, "attempt.failed", "a", 4, 2, 1, 1, 5, "user/bob", '{"holder":"größer"}')
    start = c.RunTransaction(
        (replace(base, changed=PARTS, history=(record,), summary=row),), (c.RecordChange("", "ids", 0, "1000"),)
    )
    later = replace(base, expected_revision=c.ANY_REVISION, changed={"1/v:y": "1"}, removed=("e5",))
    yield "user/alice", PutWorkflow(orders, b"first spec", 0, GRAPH)
    yield changed(start)
    yield changed(start, c.RunTransaction((later,), after=(0,)), c.RunTransaction((later,)))  # only the last applies
    yield "user/alice", PutWorkflow(orders, b"second spec", None, GRAPH)  # the run keeps its version
    ended = replace(row, phase="Failed", ended_ms=9, expires_ms=99, error_code="Boom", warnings=1)
    event = c.RunEvent("workflow.run_failed", "run 1 failed", True)
    end = replace(base, expected_revision=3, removed=("t1", "t2", "t4"), summary=ended, archive=True, events=(event,))
    yield changed(c.RunTransaction((end,), (c.RecordChange("", "ids", 2, ""),)))
    version = WorkflowVersion("shop", "orders", 1, 1, GRAPH, b"first spec")
    yield changed(c.RunTransaction((replace(base, changed=PARTS, summary=row, restored=version),)))  # a rerun
    deletion = DeleteRuns(6, (DeletedRun("shop", 1, "guard/1"),), (DeletedVersion("shop", "orders", 1),))
    yield "system/workflows", deletion  # spared: it is live
    paused = c.WorkflowEvent("shop", "orders", c.RunEvent("workflow.paused", "paused"))
    yield changed(c.RunTransaction((replace(end, expected_revision=6),), events=(paused,)))
    yield "system/workflows", deletion
