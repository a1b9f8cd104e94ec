"""What a coordinator derives from large runs and ingresses is computed off its event loop. Work is counted."""

from __future__ import annotations

import asyncio
import threading
from collections import Counter

import pytest

from cloudless.api.v1 import airflow_pb2, airflow_pb2_grpc, run_pb2, run_pb2_grpc, session_pb2, session_pb2_grpc
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.network.ingress import table
from cloudless.coordinator.network.ingress.backends import Backends
from cloudless.coordinator.network.ingress.issuance import decisions
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.coordinator.workflows.api.progress import Progress
from cloudless.coordinator.workflows.compat.airflow import api as airflow
from cloudless.core.spec import Metadata
from cloudless.resources.ingress.model import INGRESS_LABEL, IngressRule, IngressSpec, IngressTls
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.waiting import eventually
from cloudless.testing.workflow.workflow_api import workflow_api
from cloudless.workflow.engine.payloads.masking import Mask

MASKED = """
    mask: [email]
    steps:
      - {name: ask, form: {title: Hello, assignee: user/bob}}
      - {name: broken, set: {x: "${{ input.absent }}"}, onError: Incident}
"""


@pytest.fixture
async def c(tmp_path):
    settings = {"listen__http": "127.0.0.1:0", "session__heartbeat_interval_ms": 600_000}
    async with running_coordinator(tmp_path, **settings) as coordinator:
        yield coordinator


@pytest.fixture
def count(monkeypatch):
    """Counts the calls of a function on the event loop and in threads."""

    def counting(owner, name):
        calls, function = Counter(), getattr(owner, name)

        def counted(*args, **kwargs):
            calls["loop" if threading.current_thread() is threading.main_thread() else "thread"] += 1
            return function(*args, **kwargs)

        monkeypatch.setattr(owner, name, counted)
        return calls

    return counting


async def test_the_values_of_a_large_run_are_masked_in_a_thread(c, count):
    async with workflow_api(c) as api, c.channel() as channel:
        await api.apply("w", MASKED)
        run = await api.start("w", {"email": "al@example.org", "list": [1] * 10_000})
        runs, dags = run_pb2_grpc.WorkflowRunServiceStub(channel), airflow_pb2_grpc.AirflowServiceStub(channel)
        visits = count(Mask, "_hidden")
        for name, ask in {
            "tasks": lambda: api.ok("GET", "/v1/tasks"),
            "incidents": lambda: runs.ListIncidents(run_pb2.ListIncidentsRequest()),
            "problems": lambda: api.ok("GET", "/v1/problems"),
            "watch": lambda: runs.WatchWorkflowRun(run_pb2.WatchWorkflowRunRequest(id=int(run[-1]))).read(),
            "DAG runs": lambda: dags.SearchDagRuns(airflow_pb2.SearchDagRunsRequest(with_input=True, limit=1)),
        }.items():
            visits.clear()
            assert "al@example.org" not in str(await ask())
            assert visits["loop"] < 100 < 10_000 < visits["thread"], name


async def test_a_long_history_becomes_task_instances_in_a_thread(c, count):
    async with workflow_api(c) as api, c.channel() as channel:
        await api.apply("w", "steps: [{name: a, forEach: {items: 700, parallelism: 100}, set: {x: 1}}]")
        await api.ask("GET", f"{await api.start('w')}:watch?outcome_only=true")
        records, messages = count(Progress, "add"), count(airflow, "_instance")
        request = airflow_pb2.ListTaskInstancesRequest(run=1)
        assert len((await airflow_pb2_grpc.AirflowServiceStub(channel).ListTaskInstances(request)).instances) == 700
        assert records["loop"] == messages["loop"] == 0


async def test_the_table_status_and_certificates_of_many_hosts_are_computed_in_a_thread(c, count):
    async def put(size, issuer):
        rules = tuple(IngressRule(f"h{number}.example.org", "/", "Prefix", "web") for number in range(size))
        spec = IngressSpec(rules, tls=(IngressTls(issuer=issuer),))
        await c.store.propose(PutIngress(Metadata("web", "default"), spec), actor="user/admin")

    async def until_routes(size):
        async with asyncio.timeout(60):
            while len((await session.read()).ingress.routes) != size:
                pass

    routes, backends = count(table, "precedence"), count(Backends, "_backend_problem")
    credentials = await c.node("vps")
    await c.store.propose(UpdateNode("vps", set_labels={INGRESS_LABEL: "true"}), actor="user/admin")
    await put(500, "none")
    async with c.channel(credentials) as channel, workflow_api(c) as api:
        session = session_pb2_grpc.SessionServiceStub(channel).Connect()
        await session.write(session_pb2.ConnectRequest(hello={"instance_id": "i", "ingress": True}))
        await until_routes(500)
        for size in (501, 502, 503):  # the later ones while a table is being built
            await put(size, "none")
            await asyncio.sleep(0.02)
        await until_routes(503)
        for path in ("/v1/ingresses", "/v1/ingresses/web", "/v1/problems"):
            assert "does not exist" in (await api.ask("GET", path)).text
        assert routes["loop"] == backends["loop"] == 0

        hosts = count(decisions, "next_step")
        await put(2, "acme")
        await until_routes(2)
        await eventually(lambda: hosts, what="a decision about certificates")
        assert hosts["loop"] == 0
        session.cancel()
