"""The built-in worker's controller, credential and RPCs on a coordinator in this process. Its node runs nothing: the
tests run the worker themselves, with the token of its replica."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import AsyncIterator, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from cloudless.api.v1 import auth_pb2, auth_pb2_grpc, task_pb2
from cloudless.api.v1 import builtin_pb2 as pb
from cloudless.builtin_worker.coordinator import Coordinator
from cloudless.builtin_worker.exchange import OutboundClient
from cloudless.builtin_worker.worker import Worker
from cloudless.client import AsyncClient
from cloudless.coordinator.core.commands import ReportedReplica, ReportNode, ReportReplicas
from cloudless.coordinator.core.schemas import SCHEMA
from cloudless.coordinator.rpc.services import problems as problems_service
from cloudless.coordinator.workflows.builtin import controller, tasks
from cloudless.coordinator.workflows.core.records import LiveRun
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.core.model import DeviceInfo, Feature, NodeState, RuntimeInfo
from cloudless.core.rules.validation import validate_spec
from cloudless.core.spec import ResourceAmounts
from cloudless.errors import CloudlessError
from cloudless.identity.credentials import Credentials
from cloudless.testing.coordinator import RunningCoordinator, running_coordinator
from cloudless.testing.network.web_server import Reply, WebServer, web_server
from cloudless.testing.waiting import eventually
from cloudless.testing.workflow import bpmn
from cloudless.testing.workflow.workflow_api import workflow_api
from cloudless.workflow.engine.model import builtin

MOCK_STEP = {"name": "ask", "ai": {"provider": "mock", "prompt": "hello"}}
WORKER = ("default", builtin.NAME)


@dataclass
class Fabric:
    c: RunningCoordinator
    client: AsyncClient
    directory: Path
    node: Credentials | None = None

    async def add_node(self, *features: str) -> None:
        self.node = await self.c.node("n1")
        device = DeviceInfo(
            capacity=ResourceAmounts(cpu_millis=500, memory_bytes=2**30),
            runtimes=(RuntimeInfo("containerd", available=True),),
            features=tuple(Feature(name, True) for name in ("seccomp", *features)),
            spec_schema=SCHEMA,
        )
        await self.c.store.propose(ReportNode("n1", NodeState.READY, device=device), actor="test")

    async def apply(self, kind: str, name: str, namespace: str = "default", **spec: Any) -> None:
        metadata = {"name": name, "namespace": namespace}
        await self.client.apply({"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": metadata, "spec": spec})

    async def start(self, *steps: Any, namespace: str = "default") -> int:
        await self.apply("Workflow", "flow", namespace, steps=list(steps))
        return (await self.client.runs.start("flow", namespace=namespace)).id

    async def step(self, run_id: int, state: str) -> Any:
        """The run's last step, once it has this state."""
        run = await eventually(lambda: self.client.runs.get(run_id), lambda run: run.steps[-1].state == state)
        return run.steps[-1]

    async def connection(self, namespace: str = "default") -> Coordinator:
        def placed() -> Any:
            replicas = self.c.state.replicas_of(namespace, builtin.NAME)
            return next((each for each in replicas if each.node_id and not each.stopping), None)

        request = auth_pb2.IssueReplicaTokenRequest(replica_id=(await eventually(placed, what="a worker")).id)
        async with self.c.channel(self.node) as channel:
            token = (await auth_pb2_grpc.ReplicaTokenServiceStub(channel).IssueReplicaToken(request)).bearer_token
        (self.directory / namespace).write_text(token)
        (self.directory / "ca").write_bytes(self.c.admin.bundle_pem)
        variables = {"API": self.c.api_address, "TRUST_DOMAIN": self.c.trust_domain}
        variables |= {"TOKEN_FILE": str(self.directory / namespace), "CA_FILE": str(self.directory / "ca")}
        return Coordinator({f"CLOUDLESS_{name}": value for name, value in variables.items()})

    @contextlib.asynccontextmanager
    async def worker(self) -> AsyncIterator[None]:
        stop = asyncio.Event()
        async with await self.connection() as connection, OutboundClient() as outside:
            running = asyncio.create_task(Worker(connection, outside, grace_s=0).run(stop))
            try:
                yield
            finally:
                stop.set()
                await running


@pytest.fixture
async def fabric(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Fabric]:
    monkeypatch.setattr(controller, "PERIOD_S", 0.02)
    settings = {"listen__http": "127.0.0.1:0", "session__heartbeat_interval_ms": 600_000}
    async with (
        running_coordinator(tmp_path, **settings) as c,
        AsyncClient.from_context(config_file=c.admin_context) as client,
    ):
        yield Fabric(c, client, tmp_path)


@pytest.fixture
def web() -> Iterator[WebServer]:
    with web_server() as running:
        yield running


async def reason_of(call: Any) -> str:
    with pytest.raises(CloudlessError) as refusal:
        await call
    return refusal.value.reason


async def test_worker_starts_with_a_task_and_stops_when_idle(fabric: Fabric, monkeypatch: pytest.MonkeyPatch) -> None:
    assert not validate_spec(controller.SPEC)
    await fabric.add_node(builtin.FEATURE)
    await fabric.apply("Workflow", "flow", steps=[MOCK_STEP])
    assert not fabric.c.state.workloads
    before = tasks.AI_TOKENS.labels("default", "prompt")._value.get()
    run_id = (await fabric.client.runs.start("flow")).id
    async with fabric.worker():
        step = await fabric.step(run_id, "succeeded")
    assert step.info["promptTokens"] == 1
    await eventually(
        lambda: tasks.AI_TOKENS.labels("default", "prompt")._value.get(),
        lambda seen: seen == before + 1,
        what="the metric",
    )
    assert not fabric.c.state.workloads[WORKER].deleting
    monkeypatch.setattr(controller, "IDLE_MS", 0)
    (replica,) = fabric.c.state.replicas
    await eventually(lambda: fabric.c.state.replicas[replica].stopping, what="its stop")
    await fabric.c.store.propose(ReportReplicas("n1", (ReportedReplica(replica, gone=True),)), actor="test")
    await eventually(lambda: not fabric.c.state.workloads, what="its removal")


async def test_a_task_does_not_wait_for_the_old_worker_to_stop(fabric: Fabric, monkeypatch: pytest.MonkeyPatch) -> None:
    """The node never confirms the stop, like one that is away."""
    await fabric.add_node(builtin.FEATURE)
    run_id = await fabric.start(MOCK_STEP)
    async with fabric.worker():
        await fabric.step(run_id, "succeeded")
    monkeypatch.setattr(controller, "IDLE_MS", 0)
    await eventually(lambda: all(each.stopping for each in fabric.c.state.replicas.values()), what="its stop")
    run_id = await fabric.start(MOCK_STEP)
    async with fabric.worker():
        await fabric.step(run_id, "succeeded")


async def test_a_worker_that_cannot_start_is_an_incident(fabric: Fabric, monkeypatch: pytest.MonkeyPatch) -> None:
    async def cause() -> str:
        error = (await fabric.step(await fabric.start(MOCK_STEP), "incident")).error
        assert error.code == "WorkerUnavailable"
        return str(error.message)

    await fabric.apply(
        "Policy", "own", rules=[{"name": "ours", "effect": "allow", "registries": {"hosts": ["r.test"]}}]
    )
    assert "builtin.cloudless.invalid" in await cause()
    await fabric.apply("Policy", "own", rules=[{"name": "ours", "effect": "allow", "registries": {"hosts": ["*"]}}])
    await fabric.add_node()  # as an older agent
    monkeypatch.setattr(controller, "OBSTACLE_MS", 100)
    assert "it needs a node that runs containers" in await cause()
    monkeypatch.setattr(controller, "OBSTACLE_MS", 10**9)
    monkeypatch.setattr(controller, "PATIENCE_MS", 0)
    pending = lambda: any(each.placement.summary for each in fabric.c.state.replicas.values())  # noqa: E731
    await eventually(pending, what="a replica that fits nowhere")
    assert not any(each.node_id for each in fabric.c.state.replicas.values())
    assert "describe workload cloudless-worker" in await cause()


async def test_a_users_own_worker_is_used_and_kept(fabric: Fabric, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(controller, "IDLE_MS", 0)
    await fabric.add_node(builtin.FEATURE)
    containers = [{"name": "worker", "image": builtin.IMAGE, "imagePullPolicy": "Never"}]
    await fabric.apply("Workload", builtin.NAME, containers=containers, serviceAccount=builtin.NAME)
    record = fabric.c.state.workloads[WORKER]
    async with fabric.worker():
        await fabric.step(await fabric.start(MOCK_STEP), "succeeded")
    await asyncio.sleep(0.1)  # some periods of the controller
    assert (fabric.c.state.workloads[WORKER].spec, fabric.c.state.workloads[WORKER].deleting) == (record.spec, False)


async def test_each_kind_of_worker_reaches_only_its_own_tasks(fabric: Fabric) -> None:
    await fabric.add_node(builtin.FEATURE)
    await fabric.start(MOCK_STEP, {"name": "theirs", "worker": {"type": "ai"}})
    await fabric.start(MOCK_STEP, namespace="other")
    poll, client = pb.PollBuiltinTasksRequest(limit=10), fabric.client
    (theirs,) = (await client.call(task_pb2.PollTasksRequest(type="ai", limit=10), task_pb2.PollTasksResponse)).tasks
    async with await fabric.connection() as own, await fabric.connection("other") as other:
        (ours,) = (await own.call("PollBuiltinTasks", poll)).tasks
        for connection, task in ((own, theirs.id), (other, ours.task)):
            settle = pb.SettleBuiltinTaskRequest(task=task, output_json="1")
            assert await reason_of(connection.call("SettleBuiltinTask", settle)) == "TaskNotFound"
            secrets = pb.GetBuiltinTaskSecretsRequest(task=task)
            assert await reason_of(connection.call("GetBuiltinTaskSecrets", secrets)) == "TaskNotFound"
        settle = pb.SettleBuiltinTaskRequest(task=ours.task, output_json="1", info_json="[1]")
        assert await reason_of(own.call("SettleBuiltinTask", settle)) == "InvalidInfo"
    complete = task_pb2.CompleteTaskRequest(id=ours.task, output_json="1")
    assert await reason_of(client.call(complete, task_pb2.CompleteTaskResponse)) == "NotATask"
    assert await reason_of(client.call(poll, pb.PollBuiltinTasksResponse)) == "NotForThisCaller"
    files = fabric.directory
    async with AsyncClient.from_token(
        fabric.c.api_address, files / "default", ca_file=files / "ca", trust_domain=fabric.c.trust_domain
    ) as as_worker:
        assert await reason_of(as_worker.runs.list()) == "NotForThisCaller"
        assert await reason_of(as_worker.secrets.list()) == "NotForThisCaller"


async def test_a_run_gets_the_current_value_of_the_secret_that_its_version_names(
    fabric: Fabric, web: WebServer
) -> None:
    await fabric.add_node(builtin.FEATURE)
    header = {"name": "X-Key", "secretKeyRef": {"name": "old", "key": "k"}}
    run_id = await fabric.start({"name": "call", "http": {"url": web.url, "secretHeaders": [header]}})
    await fabric.apply("Workflow", "flow", steps=[MOCK_STEP])
    async with fabric.worker():
        for code, values, audiences in (
            ("SecretMissing", {"k": "first"}, ["somebody"]),
            ("SecretWrongAudience", {"other": "second"}, [builtin.NAME]),
            ("SecretKeyMissing", {"k": "third\n"}, [builtin.NAME]),
        ):
            assert (await fabric.step(run_id, "incident")).error.code == code
            await fabric.client.secrets.put("old", values, audiences=audiences)
            await fabric.client.runs.resolve(run_id)
        await fabric.step(run_id, "succeeded")
    assert {each.headers["x-key"] for each in web.requests} == {"third"}


async def test_retries_follow_the_status_under_one_key(fabric: Fabric, web: WebServer) -> None:
    await fabric.add_node(builtin.FEATURE)
    web.routes["/a%2F..%3Fb"] = lambda _: (
        Reply(503, headers={"Retry-After": "1"}) if len(web.requests) == 1 else Reply(404)
    )
    http = {"url": web.url + "/${{ 'a/..?b' }}"}
    run_id = await fabric.start({"name": "call", "http": http, "retry": {"maxRetries": 5, "delay": "1h"}})
    async with fabric.worker():
        step = await fabric.step(run_id, "failed")
    assert (step.error.code, step.attempt) == ("Http404", 2)
    assert len({each.headers["idempotency-key"] for each in web.requests}) == 1


async def test_tasks_run_concurrently_renew_leases_and_are_released(
    fabric: Fabric, web: WebServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = tasks._to_proto

    def hurried(leased: Any, now_ms: int) -> Any:
        task = real(leased, now_ms)
        task.lease_ms = 150  # the worker renews often, and the lease itself stays long
        return task

    monkeypatch.setattr(tasks, "_to_proto", hurried)
    await fabric.add_node(builtin.FEATURE)
    release = threading.Event()
    web.routes["/"] = lambda _: (release.wait(), Reply())[1]
    run_id = await fabric.start(*({"name": name, "http": {"url": web.url}} for name in "abc"))
    try:
        async with fabric.worker():
            await eventually(lambda: len(web.requests), lambda count: count == 3, what="three requests at once")
            leased = fabric.c.state.table(LiveRun)
            await eventually(lambda: fabric.c.state.table(LiveRun), lambda seen: seen is not leased, what="a renewal")
    finally:
        release.set()
    async with fabric.worker():
        run = await fabric.client.runs.wait(run_id, timeout_s=120)
    assert all(step.attempt >= 2 for step in (await fabric.client.runs.get(run.id)).steps)


async def test_direct_inference(fabric: Fabric) -> None:
    await fabric.add_node(builtin.FEATURE)
    providers = [{"name": "llm", "url": "http://llm/v1", "apiKey": {"name": "absent", "key": "k"}}]
    await fabric.apply(
        "Workflow",
        "flow",
        providers=providers,
        vars={"id": "${{ input.id }}"},
        steps=[{"name": "a", "worker": {"type": "a"}}],
    )
    await fabric.apply("Workflow", "first", steps=[MOCK_STEP])
    await fabric.client.runs.start("first")
    async with fabric.worker(), fabric.c.http() as http:

        async def infer(key: str = "", **fields: Any) -> Any:
            body = {"workflow": "flow", "provider": "mock", "prompt": "${{ two words", **fields}
            headers = {"Idempotency-Key": key} if key else {}
            async with http.post("/v1/ai/infer", json=body, headers=headers, timeout=60) as response:
                return await response.json()

        answer, again = [await infer("once", schema={"properties": {"ok": {"type": "boolean"}}}) for _ in range(2)]
        assert answer == again
        assert (answer.get("output"), answer.get("completionTokens")) == ({"ok": True}, "1"), answer
        for fields, reason in (
            ({"model": "offSchema", "schema": {}}, "AnswerOffSchema"),
            ({"provider": ""}, "SecretMissing"),
            ({"provider": "other"}, "ProviderNotFound"),
            ({"schema": {"type": 1}}, "InvalidSchema"),
            ({"prompt": ""}, "FieldRequired"),
        ):
            assert (await infer(**fields))["error"]["reason"] == reason
    runs = await fabric.client.runs.list(workflow="flow")
    assert [(each.cause, each.phase) for each in runs] == [
        ("inference", each) for each in ("Failed", "Failed", "Succeeded")
    ]


async def test_lineage_events_of_a_masked_workflow_have_no_error_message(fabric: Fabric, web: WebServer) -> None:
    await fabric.add_node(builtin.FEATURE)
    steps = [{"name": "stop", "fail": {"code": "Unknown", "message": "no customer ${{ input.email }}"}}]
    await fabric.apply("Workflow", "flow", mask=["email"], lineage={"url": web.url}, steps=steps)
    await fabric.client.runs.start("flow", {"email": "ann@example.com"})
    async with fabric.worker():
        await eventually(lambda: any(each.json["eventType"] == "FAIL" for each in web.requests), what="an event")
    facets = [each.json["run"]["facets"] for each in web.requests]
    assert {each["errorMessage"]["message"] for each in facets if "errorMessage" in each} == {"Unknown"}


async def test_a_refused_notification_is_a_problem_while_its_task_is_open(fabric: Fabric, web: WebServer) -> None:
    web.routes["/refuses"], web.routes["/accepts"] = Reply(400), Reply()
    await fabric.add_node(builtin.FEATURE)
    steps = [
        {"name": name, "approval": {"notify": [{"webhook": f"{web.url}/{name}"}]}} for name in ("accepts", "refuses")
    ]
    run_id = await fabric.start(*steps)
    async with workflow_api(fabric.c) as api:

        async def problems() -> list[str]:
            return [
                each["cause"]
                for each in (await api.ok("GET", "/v1/problems"))["problems"]
                if each["kind"] == "workflow"
            ]

        async with fabric.worker():
            await eventually(
                lambda: any(each.type == "workflow.not_delivered" for each in fabric.c.state.events), what="the event"
            )
        (failure,) = (await api.run(f"/v1/executions/{run_id}"))["undelivered"]
        assert (failure["step"], failure["message"]) == ("refuses", "the webhook answered 400 Bad Request")
        (cause,) = await problems()
        assert ("1 open task" in cause, cause.endswith("at refuses: Http400")) == (True, True)
        await api.ok("POST", f"/v1/executions/{run_id}/decide", {"step": "refuses", "approved": True})
        assert await problems() == []


async def test_a_failed_scheduled_run_is_a_problem_until_a_run_succeeds(
    fabric: Fabric, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(problems_service, "_PAGE_SIZE", 1)
    yearly, works = {"cron": "0 0 1 1 *"}, [{"name": "a", "set": {"done": True}}]
    await fabric.apply("Workflow", "early", schedule=yearly, steps=works)
    await fabric.apply("Workflow", "flow", schedule=yearly, steps=[{"name": "a", "fail": {"code": "Boom"}}])
    backend: Any = fabric.c  # it has all that `engine_of` reads
    await engine_of(backend).start(StartRequest("default", "flow", cause="schedule"))
    async with workflow_api(fabric.c) as api:

        async def causes() -> list[str]:
            listed = (await api.ok("GET", "/v1/problems"))["problems"]
            return [each["cause"] for each in listed if each["kind"] == "workflow"]

        # the leader registers a schedule shortly after the apply
        await eventually(causes)
        assert await causes() == ["its last scheduled run, run/1, failed: Boom"]
        await fabric.apply("Workflow", "flow", schedule=yearly, steps=works)
        assert await causes() != []
        await fabric.client.runs.start("flow")
        assert await causes() == []
        await fabric.apply(
            "Workflow", "order", startOn=[{"message": "m"}], steps=[{"name": "a", "fail": {"code": "No"}}]
        )
        await api.ok("POST", "/v1/messages", {"name": "m"})
        assert await causes() == ["its last triggered run, run/3, failed: No"]


async def test_a_quota_that_refuses_the_worker_is_an_incident(fabric: Fabric, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(controller, "OBSTACLE_MS", 100)
    await fabric.add_node(builtin.FEATURE)
    await fabric.apply("Quota", "small", hard={"memory": "1Mi"})
    error = (await fabric.step(await fabric.start(MOCK_STEP), "incident")).error
    assert (error.code, "quota" in error.message) == ("WorkerUnavailable", True)


async def test_a_rest_connector_reads_its_secret_and_raises_a_business_error(fabric: Fabric, web: WebServer) -> None:
    web.routes["/"] = Reply(404, {"why": "sold"})
    inputs = {"url": web.url, "headers": '={key: "{{secrets.SHOP}}"}', "readTimeoutInSeconds": "0"}
    xml = bpmn.definitions(
        bpmn.rest("x", inputs, errorExpression="=bpmnError(error.code, error.message, error.variables.response.body)"),
        bpmn.element("boundaryEvent", "gone", bpmn.element("errorEventDefinition"), attachedToRef="x"),
    )
    await fabric.add_node(builtin.FEATURE)
    await fabric.client.secrets.put("connectors", {"SHOP": "open-sesame"})
    await fabric.apply("Workflow", "flow", bpmn={"xml": xml})
    run_id = (await fabric.client.runs.start("flow")).id
    async with fabric.worker():
        await fabric.step(run_id, "succeeded")
    assert [each.headers["key"] for each in web.requests] == ["open-sesame"]
    assert (await fabric.client.runs.get(run_id)).output == {"why": "sold"}


async def test_the_worker_posts_an_approvals_title_and_its_answer_link(fabric: Fabric, web: WebServer) -> None:
    await fabric.add_node(builtin.FEATURE)
    web.routes["/hook"] = lambda _: Reply(200)
    approval = {"title": "Pay *Ann*?", "answerByLink": True, "notify": [{"webhook": f"{web.url}/hook"}]}
    run_id = await fabric.start({"name": "review", "approval": approval})
    async with fabric.worker():
        sent = (await eventually(lambda: web.requests, what="the message"))[0].json
    console = f"https://{fabric.c.coordinator.rpc.http_address}"
    assert (sent["title"], sent["page"]) == ("Pay *Ann*?", f"{console}/tasks/default/{run_id}/{sent['token']}")
    assert sent["text"].startswith("Pay \\*Ann\\*?\n")
    assert sent["text"].endswith(f"once.\n{sent['answerLink']}")
    code = sent["answerLink"].removeprefix(f"{console}/approval#code=")
    await fabric.c.call("DecideByApprovalLink", "", code=code, approved=True)
    await fabric.step(run_id, "succeeded")
