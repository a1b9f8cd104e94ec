"""Camunda's connectors on a coordinator in this process: requests to a server of the test, and inbound webhooks."""

from __future__ import annotations

import base64
import hmac
import json

import pytest

from cloudless.api.v1 import workflow_pb2, workflow_pb2_grpc
from cloudless.builtin_worker.exchange import OutboundClient
from cloudless.builtin_worker.task import Task
from cloudless.builtin_worker.worker import outcome
from cloudless.client import AsyncClient
from cloudless.coordinator.workflows.builtin.tasks import secrets_of
from cloudless.core.model import Role
from cloudless.resources.workflow.bpmn.process import compile_process
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.network.web_server import Reply, web_server
from cloudless.testing.waiting import eventually
from cloudless.testing.workflow.bpmn import compiled, definitions, element, rest
from cloudless.testing.workflow.workflow_api import without_certificate
from cloudless.testing.workflow.workflows import drive

KEY, REFERENCE = "correct-horse", "{{secrets.KEY}}"
BASIC = "Basic " + base64.b64encode(f"ann:{KEY}".encode()).decode()
BODY = b'{"order": 7, "kind": "paid"}'


@pytest.fixture
def web():
    with web_server() as running:
        yield running


async def called(inputs, variables=None, **headers):
    """The output or the failure of a REST connector's first attempt."""
    run = drive(compiled(definitions(rest("x", inputs, **headers))), variables)
    task = Task(run.input("x"), "step", secrets=dict.fromkeys(secrets_of(run.graph.nodes["x"].work), KEY))
    async with OutboundClient() as outside:
        result = await outcome("rest", task, outside)
    return json.loads(result) if isinstance(result, str) else result


def to(web, **more):
    return {"url": f"{web.url}/a?v=1", "readTimeoutInSeconds": "0", **more}


async def test_a_request_is_built_from_the_inputs_and_its_response_is_mapped(web):
    web.routes["/a"] = Reply(201, {"total": 2.5, "echo": KEY})
    inputs = to(web, method="post", token=REFERENCE, headers='={"X-Key": token}', body="={note: note}")
    inputs["queryParameters"] = '={q: "a&b c", unset: null}'
    mapped = "={twice: response.body.total * 2, loud: upper case(body.echo)}"
    output = await called(inputs, {"note": REFERENCE}, resultVariable="all", resultExpression=mapped)
    (sent,) = web.requests
    assert (sent.method, sent.target, sent.headers["x-key"]) == ("POST", "/a?v=1&q=a%26b%20c", KEY)
    assert sent.json == {"note": REFERENCE}, "data cannot ask for the secret of another field"
    assert (output["twice"], output["loud"], output["all"]["status"]) == (5, "[REDACTED]", 201)


@pytest.mark.parametrize(
    ("login", "expected"),
    [
        ({"type": "basic", "username": "ann", "password": REFERENCE}, BASIC),
        ({"type": "bearer", "token": "secrets.KEY"}, f"Bearer {KEY}"),
        ({"type": "apiKey", "apiKeyLocation": "headers", "name": "Authorization", "value": REFERENCE}, KEY),
        ({"type": "oauth-client-credentials-flow", "clientId": "ann", "clientSecret": REFERENCE}, "Bearer issued"),
    ],
    ids=["basic", "bearer", "key", "oauth"],
)
async def test_each_authentication_is_sent_and_stays_out_of_the_run(web, login, expected):
    web.routes["/token"] = lambda r: Reply(body={"access_token": "issued"} if KEY.encode() in r.body else {})
    web.routes["/a"] = lambda r: Reply(body=r.headers["authorization"])
    login = {**login, "oauthTokenEndpoint": f"{web.url}/token"}
    output = await called(to(web, **{f"authentication.{k}": v for k, v in login.items()}), resultVariable="r")
    assert web.to("/a")[0].headers["authorization"] == expected
    assert output["r"]["body"].endswith("[redacted]")


@pytest.mark.parametrize(
    ("status", "expression", "expected"),
    [
        (404, "", ("404", False, "")),
        (404, '=if error.code = "500" then bpmnError("E") else null', ("404", False, "")),
        (200, '=if response.body.n = 1 then bpmnError("E", "why") else null', ("E", True, "null")),
        (500, '=jobError("why")', ("JobError", True, "")),
    ],
)
async def test_the_error_expression_decides_how_an_attempt_fails(web, status, expression, expected):
    web.routes["/a"] = Reply(status, {"n": 1})
    failure = await called(to(web), errorExpression=expression)
    assert (failure.code, failure.permanent, failure.business_payload) == expected


def inbound(**settings):
    settings = {"type": "io.camunda:webhook:1", "context": "hook", **settings}
    listed = (element("zeebe:property", name=f"inbound.{name}", value=value) for name, value in settings.items())
    return element("zeebe:properties", "", *listed)


SIGNED = {"shouldValidateHmac": "enabled", "hmacSecret": REFERENCE, "hmacHeader": "X-Sig", "hmacAlgorithm": "sha_256"}
SIGNATURE = {"X-Sig": "sha256=" + hmac.digest(KEY.encode(), BODY, "sha256").hex()}


@pytest.mark.parametrize(
    ("content", "warning"),
    [
        (element("startEvent", "x", inbound(type="io.camunda:connector-kafka-inbound:1")), "inbound connector"),
        (element("startEvent", "x", inbound(**SIGNED, hmacScopes='=["URL"]')), "operator's token"),
        (element("startEvent", "x", inbound(**SIGNED | {"hmacSecret": "=secrets.KEY"})), "operator's token"),
        (element("startEvent", "x", element("zeebe:formDefinition", formId="f")), "start form"),
        (element("task", "x", inbound()), "not served"),
        (rest("x", {"url": "=where", "body": REFERENCE}), "chooses the server"),
        (rest("x", {"url": "=where", "body": "=secrets.KEY"}), "not replaced"),
        (
            element("task", "x", element("zeebe:executionListeners", "", element("zeebe:executionListener"))),
            "not called",
        ),
        (element("userTask", "x", xmlns__f="http://flowable.org/bpmn", f__skipExpression="${x}"), "skipExpression"),
    ],
    ids=lambda value: value[:16],
)
def test_what_will_not_run_as_drawn_gets_a_warning(content, warning):
    result = compile_process(definitions(content))
    assert (result.refusals, [warning in each.message for each in result.warnings]) == ((), [True])


@pytest.fixture
async def c(tmp_path):
    async with running_coordinator(tmp_path, listen__http="127.0.0.1:0") as coordinator:
        yield coordinator


@pytest.fixture
async def client(c):
    async with AsyncClient.from_context(config_file=c.admin_context) as connected:
        yield connected


async def deploy(client, *contents, roots=()):
    spec = {"bpmn": {"xml": definitions(*contents, roots=roots)}}
    await client.apply(
        {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": "main"}, "spec": spec}
    )


async def post(session, headers=None, body=BODY, path="/inbound/default/hook?via=mail"):
    headers = {"Content-Type": "application/json", **(headers or {})}
    async with session.post(path, data=body, headers=headers, timeout=120) as response:
        return response.status, await response.json()


async def output_of(client, run_id):
    run = await eventually(lambda: client.runs.get(run_id), lambda run: run.phase == "Succeeded")
    return run.output


@pytest.mark.parametrize(
    ("settings", "headers"),
    [
        (SIGNED, SIGNATURE),
        ({"auth.type": "BASIC", "auth.username": "ann", "auth.password": REFERENCE}, {"Authorization": BASIC}),
        ({"auth.type": "APIKEY", "auth.apiKey": REFERENCE, "auth.apiKeyLocator": "=request.headers.key"}, {"Key": KEY}),
    ],
    ids=["hmac", "basic", "key"],
)
async def test_a_webhook_starts_a_run_only_with_its_credential(c, client, settings, headers):
    await deploy(client, element("startEvent", "start", inbound(**settings, resultVariable="got")))
    ((name, value),) = headers.items()
    async with c.http(tls=without_certificate(c)) as stranger:
        assert (await post(stranger, headers))[0] == 401, "its secret is missing"
        await client.secrets.put("connectors", {"KEY": KEY + "\n"})
        assert [(await post(stranger, each))[0] for each in ({}, {name: value + "0"})] == [401, 401]
        assert (await post(stranger, headers, path="/inbound/other/hook"))[0] == 401
        status, answer = await post(stranger, headers)
    request = (await output_of(client, answer["processInstanceKey"]))["got"]["request"]
    assert (status, request["body"]["order"], request["params"]) == (200, 7, {"via": "mail"})
    assert value not in str(request)


async def test_a_refused_caller_is_told_about_the_credential_of_the_webhook(c):
    async with c.http(tls=without_certificate(c)) as stranger:
        for headers in ({}, {"Authorization": BASIC}):
            status, answer = await post(stranger, headers)
            assert (status, "no webhook at this path accepts" in answer["error"]["message"]) == (401, True)


@pytest.mark.parametrize(("settings", "clash"), [({}, True), ({"activationCondition": "=false"}, False)])
async def test_a_second_process_on_the_same_webhook_is_reported(c, tmp_path, settings, clash):
    for name in ("old", "old", "new"):
        start = element("startEvent", "start", inbound(**settings))
        (tmp_path / "p.bpmn").write_text(definitions(start, process_id=name))
        said = (await in_thread(c.admin_context, "apply", "-f", str(tmp_path), "--request-timeout=60s")).err
        assert ("workflow old has the webhook hook too" in said) == (clash and name == "new")
    async with c.http() as admin:
        assert ("of new, old" in (await post(admin))[1]["error"]["message"]) == clash


@pytest.mark.parametrize("settings", [{}, {**SIGNED, "auth.type": "JWT"}], ids=["none", "unsupported"])
async def test_an_unprotected_webhook_correlates_only_for_operators(c, client, settings):
    hook = inbound(
        **settings,
        activationCondition='=request.body.kind = "paid"',
        correlationKeyExpression="=request.body.order",
        resultExpression="={kind: request.body.kind}",
        verificationExpression="=if request.body.ping then {body: {pong: true}} else null",
        responseExpression="={statusCode: 202, body: {ok: true}}",
    )
    message = element("message", "m", element("zeebe:subscription", correlationKey="=7"), name="paid")
    await deploy(client, element("receiveTask", "x", hook, messageRef="m"), roots=[message])
    await client.secrets.put("connectors", {"KEY": KEY})
    run = await client.runs.start("main")
    viewer = await c.user("viewer", (Role.VIEWER, "default"))
    async with c.http(tls=without_certificate(c)) as stranger, c.http(viewer) as viewing, c.http() as admin:
        assert [(await post(each, SIGNATURE))[0] for each in (stranger, viewing)] == [401, 403]
        assert [(await post(admin, body=each))[0] for each in (b"{}", b"{", b'{"kind": "paid"}')] == [422, 400, 400]
        assert await post(admin, body=b'{"ping": true}') == (200, {"pong": True})
        assert await post(admin) == (202, {"ok": True})
        assert await output_of(client, run.id) == {"kind": "paid"}
        await deploy(client, element("task", "x"))
        assert (await post(admin))[0] == 404


async def test_a_signal_is_broadcast_through_camundas_api(c, client):
    event = element("intermediateCatchEvent", "x", element("signalEventDefinition", signalRef="s"))
    roots = [element("signal", "s", name="go")]
    await deploy(client, event, roots=roots)
    runs = [await client.runs.start("main") for _ in range(2)]
    async with c.http() as admin:
        await post(
            admin, body=b'{"signalName": "go", "variables": {"n": 1}}', path="/camunda/default/v2/signals/broadcast"
        )
    assert [await output_of(client, each.id) for each in runs] == [{"n": 1}] * 2


async def test_apply_warns_about_a_missing_secret(c):
    xml = definitions(element("startEvent", "start", inbound(**SIGNED)))
    request = workflow_pb2.PutWorkflowRequest(metadata={"name": "main"}, spec={"bpmn": {"xml": xml}})
    async with c.channel() as channel:
        (warning,) = (await workflow_pb2_grpc.WorkflowServiceStub(channel).PutWorkflow(request)).warnings
    assert "cannot read secrets.KEY" in warning
