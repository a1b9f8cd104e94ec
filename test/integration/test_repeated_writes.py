"""A write retried after its first result was forgotten is refused, not applied twice."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from cloudless.aio.clock import SystemClock
from cloudless.api.v1 import control_pb2, control_pb2_grpc
from cloudless.coordinator.core import state
from cloudless.coordinator.fsm import snapshot_builder
from cloudless.testing.coordinator import RunningCoordinator, failure_of, running_coordinator
from cloudless.testing.waiting import eventually

REMEMBERED = 8


@pytest.fixture(autouse=True)
def _forgetful(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (state, snapshot_builder):
        monkeypatch.setattr(module, "RESULTS_MAX", REMEMBERED)


@pytest.fixture
async def c(tmp_path: Path) -> AsyncIterator[RunningCoordinator]:
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as running:
        await running.put_workload("web", replicas=0)
        yield running


def _generation(c: RunningCoordinator) -> int:
    return c.state.workloads["default", "web"].generation


async def _others(c: RunningCoordinator) -> None:
    for number in range(REMEMBERED):
        await c.put_workload(f"other-{number}", replicas=0)


async def test_forgotten_retry_is_refused_over_grpc(c: RunningCoordinator) -> None:
    first = (("cloudless-request-id", "once"),)
    repeat = (*first, ("cloudless-request-age", "10000"))
    restart = control_pb2.RestartWorkloadRequest(name="web")
    async with c.channel() as channel:
        workloads = control_pb2_grpc.WorkloadServiceStub(channel)
        await workloads.RestartWorkload(restart, metadata=first)
        await workloads.RestartWorkload(restart, metadata=repeat)
        assert _generation(c) == 2
        await _others(c)
        refused = await failure_of(workloads.RestartWorkload(restart, metadata=repeat))
        assert (refused.code, refused.reason) == ("failed_precondition", "AnswerForgotten")
        assert "not known" in refused.message
        assert refused.remedy
        assert _generation(c) == 2
        wrong = await failure_of(
            workloads.RestartWorkload(restart, metadata=(*first, ("cloudless-request-age", "1 minute")))
        )
        assert (wrong.code, wrong.reason) == ("invalid_argument", "BadRequestAge")


async def test_forgotten_retry_is_refused_over_http(c: RunningCoordinator) -> None:
    async with c.http() as http:

        async def restart(**headers: str) -> tuple[int, str]:
            named = {"Idempotency-Key": "once", **headers}
            async with http.post("/v1/workloads/web:restart", json={}, headers=named) as answer:
                return answer.status, (await answer.json()).get("error", {}).get("reason", "")

        assert await restart() == (200, "")
        await _others(c)
        assert await restart(**{"Cloudless-Request-Age": "10000"}) == (400, "AnswerForgotten")
        assert _generation(c) == 2


class AMinuteLater(SystemClock):
    def now_ms(self) -> int:
        return super().now_ms() + 60_000


async def test_write_sent_during_coordinator_downtime_is_applied(tmp_path: Path) -> None:
    """This holds although the coordinator has forgotten earlier results, and did not observe the time before its
    start."""
    async with running_coordinator(tmp_path) as before:
        await before.put_workload("web", replicas=0)
        await _others(before)
    async with running_coordinator(tmp_path, clock=AMinuteLater()) as c, c.channel() as channel:
        workloads = control_pb2_grpc.WorkloadServiceStub(channel)
        restart = control_pb2.RestartWorkloadRequest(name="web")

        def repeat(request_id: str, age_ms: int) -> Any:
            metadata = (("cloudless-request-id", request_id), ("cloudless-request-age", str(age_ms)))
            return workloads.RestartWorkload(restart, metadata=metadata)

        await repeat("of-the-downtime", 10_000)
        assert _generation(c) == 2
        assert (await failure_of(repeat("of-before", 120_000))).reason == "AnswerForgotten"
        assert _generation(c) == 2


async def test_leader_plans_store_no_request_results(c: RunningCoordinator) -> None:
    """The leader never retries its plans."""

    def planned() -> list[str]:
        return [event.request_id for event in c.state.events if event.actor == "system/reconciler"]

    await c.put_workload("busy", replicas=3)  # it fits nowhere, which a plan records
    await eventually(planned, what="a plan")
    assert not any(request_id in c.state.results for request_id in planned())
