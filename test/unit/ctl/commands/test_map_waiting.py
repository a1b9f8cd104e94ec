"""A batch that cannot start says why it waits."""

import asyncio
import contextlib
from unittest.mock import Mock

from cloudless.api import rpc
from cloudless.api.v1 import batch_pb2
from cloudless.batch.model import MapSummary
from cloudless.batch.nodes import NodeWatch
from cloudless.ctl.app import App
from cloudless.testing.coordinator import running_coordinator


async def test_a_fabric_without_nodes_is_named_once_with_the_command_that_adds_one(tmp_path, monkeypatch):
    monkeypatch.setattr("cloudless.batch.nodes.PERIOD_S", 0)
    notes, request = [], batch_pb2.ListBatchNodesRequest(workflow="map-1")
    async with running_coordinator(tmp_path) as coordinator:
        with contextlib.closing(App(environment={"CLOUDLESS_CONFIG": str(coordinator.admin_context)})) as app:
            watch = NodeWatch(
                Mock(survey=lambda **_: rpc.ListBatchNodes(app.client, request)), MapSummary("b", 1), notes.append
            )
            for _ in range(2):
                await asyncio.to_thread(watch.check, has_worked=False)
    assert watch.waits_for == "waiting for a node that takes items"
    assert notes == [
        "note: the fabric has no nodes; add one with `cloudlessctl machine add USER@HOST`",
        "warning: no node takes items now, so the batch waits; Ctrl-C detaches",
    ]
