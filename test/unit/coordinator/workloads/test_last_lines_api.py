"""LastLinesService on a real coordinator, and the limits of its table."""

from __future__ import annotations

import dataclasses

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import last_lines_pb2 as pb
from cloudless.api.v1 import last_lines_pb2_grpc
from cloudless.coordinator.workloads.last_lines import api
from cloudless.coordinator.workloads.last_lines.state import LAST_LINES, RecordLastLines
from cloudless.core.containers.last_lines import LastLines
from cloudless.core.model import Role
from cloudless.testing.coordinator import failure_of, running_coordinator
from cloudless.testing.waiting import eventually


@pytest.fixture
async def coordinator(tmp_path):
    async with running_coordinator(tmp_path) as running:
        yield running


async def call(coordinator, method, request, credentials=None):
    async with coordinator.channel(credentials) as channel:
        return await getattr(last_lines_pb2_grpc.LastLinesServiceStub(channel), method)(request)


async def record(coordinator, *replica_ids, expired=()):
    items = tuple(LastLines("shop", each, "main", "web", "pi", "Error", 1, "text") for each in replica_ids)
    await coordinator.store.propose(RecordLastLines(items, expired), actor="node/pi")


async def stored(coordinator):
    return await coordinator.store.tables.read(lambda view: [row[1] for row in view.scan(LAST_LINES)])


async def test_only_an_operator_of_the_namespace_reads_the_lines(coordinator):
    await record(coordinator, "web-a")
    alice = await coordinator.user("alice", (Role.VIEWER, "shop"), (Role.OPERATOR, "other"))
    for request in ({"replica_id": "web-a"}, {"workload": "web"}):
        own, other = (pb.GetLastLinesRequest(namespace=each, **request) for each in ("shop", "other"))
        assert [each.text for each in (await call(coordinator, "GetLastLines", own)).items] == ["text"]
        assert (await failure_of(call(coordinator, "GetLastLines", own, alice))).reason == "RoleRequired"
        assert not (await call(coordinator, "GetLastLines", other, alice)).items


async def test_a_node_writes_only_short_texts_of_its_own_replicas(coordinator):
    await coordinator.put_workload("web")
    [replica_id] = await eventually(lambda: list(coordinator.state.replicas) or None, what="a replica")
    node = await coordinator.node("other")
    items = [pb.LastLines(replica_id=each, container="main", text="forged") for each in (replica_id, "web-gone")]
    await call(coordinator, "SaveLastLines", pb.SaveLastLinesRequest(items=items), node)
    assert await stored(coordinator) == []
    for bad in ([pb.LastLines(text="é" * 2049)], [pb.LastLines()] * 33):
        error = await failure_of(call(coordinator, "SaveLastLines", pb.SaveLastLinesRequest(items=bad), node))
        assert error.reason == "BadReport"


async def test_removed_replicas_expire_first_and_a_repeated_text_is_no_write(coordinator, monkeypatch):
    monkeypatch.setattr(api, "ROWS_MAX", 3)
    for replica_id in ("live", "web-a", "web-a-b"):
        await record(coordinator, replica_id)
    old = LastLines("shop", "live", "main", "web", "pi", "Error", 1, "text")
    new, now_ms = dataclasses.replace(old, replica_id="new"), SystemClock().now_ms()

    async def command(item, at_ms):
        return await coordinator.store.tables.read(lambda view: api._command(view, [item], {"live"}, now_ms=at_ms))

    assert await command(old, now_ms) == RecordLastLines()
    assert (await command(new, now_ms)).expired == ("web-a",)
    assert (await command(new, now_ms + 2 * api.REMOVED_MS)).expired == ("web-a", "web-a-b")
    await record(coordinator, "new", expired=("web-a",))
    assert await stored(coordinator) == ["live", "new", "web-a-b"]
