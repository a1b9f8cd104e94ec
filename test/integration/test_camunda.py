"""Camunda's official Python SDK, unchanged, against a coordinator in this process; and who may use its routes."""

from __future__ import annotations

import asyncio
import base64
import itertools
import json
import os
import re
import ssl

import aiohttp
import httpx
import pytest
from camunda_orchestration_sdk import CamundaAsyncClient, WorkerConfig, errors
from camunda_orchestration_sdk import models as m

from cloudless.coordinator.rpc.interceptors import failure_limit
from cloudless.coordinator.workflows.compat.camunda.routes import API
from cloudless.core.model import Role
from cloudless.dev import demo
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.waiting import eventually
from cloudless.testing.workflow import dmn
from cloudless.testing.workflow.workflow_api import without_certificate, workflow_api

BASE = "/camunda/shop/v2"
STEPS = ("start", "charge", "paid", "check", "ship", "end")
FLOWS = [*itertools.pairwise(STEPS), ("declined", "refused")]
ORDER = f"""<?xml version="1.0" encoding="UTF-8"?>
<definitions xmlns="http://www.omg.org/spec/BPMN/20100524/MODEL" xmlns:z="http://camunda.org/schema/zeebe/1.0" id="d">
  <error id="e" errorCode="DECLINED"/>
  <message id="m" name="paid"><extensionElements><z:subscription correlationKey="=order"/></extensionElements></message>
  <process id="Order_Process" name="Bestellung für Jörg" isExecutable="true">
    <startEvent id="start"/>
    <serviceTask id="charge"><extensionElements>
      <z:taskDefinition type="charge" retries="2"/><z:taskHeaders><z:header key="bank" value="b1"/></z:taskHeaders>
    </extensionElements></serviceTask>
    <boundaryEvent id="declined" attachedToRef="charge"><errorEventDefinition errorRef="e"/></boundaryEvent>
    <intermediateCatchEvent id="paid"><messageEventDefinition messageRef="m"/></intermediateCatchEvent>
    <userTask id="check" name="Check"><extensionElements>
      <z:userTask/><z:formDefinition formId="f"/><z:assignmentDefinition candidateGroups="sales"/>
    </extensionElements></userTask>
    <serviceTask id="ship"><extensionElements><z:taskDefinition type="ship"/></extensionElements></serviceTask>
    <endEvent id="end"/><endEvent id="refused"/>
    {"".join(f'<sequenceFlow id="{a}-{b}" sourceRef="{a}" targetRef="{b}"/>' for a, b in FLOWS)}
  </process>
</definitions>"""
FORM = json.dumps({"id": "f", "type": "default", "components": [{"type": "textfield", "key": "ok"}]})

# The access matrix of the routes, stated by hand. A task decides itself which users may see it and act on it.
TASKS = """
    POST:/user-tasks/search GET:/user-tasks/{key} GET:/user-tasks/{key}/form POST:/user-tasks/{key}/assignment
    POST:/user-tasks/{key}/completion POST:/user-tasks/{key}/variables/search
    POST:/user-tasks/{key}/effective-variables/search DELETE:/user-tasks/{key}/assignee
"""
VIEWER = """
    GET:/topology POST:/process-definitions/search GET:/process-definitions/{key}/xml POST:/process-instances/search
    GET:/process-instances/{key} POST:/incidents/search POST:/variables/search POST:/decision-definitions/evaluation
    GET:/process-definitions/{key} GET:/process-definitions/{key}/form POST:/jobs/search
    POST:/element-instances/search GET:/element-instances/{key}
"""
OPERATOR = """
    POST:/deployments POST:/process-instances POST:/process-instances/{key}/cancellation
    POST:/process-instances/{key}/modification POST:/jobs/activation POST:/jobs/{key}/completion
    POST:/jobs/{key}/failure POST:/jobs/{key}/error PATCH:/jobs/{key} POST:/messages/publication
    POST:/signals/broadcast
    POST:/messages/correlation POST:/incidents/{key}/resolution PUT:/element-instances/{key}/variables
"""


@pytest.fixture
async def c(tmp_path):
    async with running_coordinator(tmp_path / "c", listen__http="127.0.0.1:0") as coordinator:
        yield coordinator


@pytest.fixture
async def sdk(c, monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("CAMUNDA_")]:
        monkeypatch.delenv(name)
    port = c.coordinator.rpc.http_address.rpartition(":")[2]
    settings = {
        "CAMUNDA_REST_ADDRESS": f"https://localhost:{port}{BASE}",
        "CAMUNDA_AUTH_STRATEGY": "NONE",
        "CAMUNDA_MTLS_CA": c.admin.bundle_pem.decode(),
        "CAMUNDA_MTLS_CERT": c.admin.chain_pem.decode(),
        "CAMUNDA_MTLS_KEY": c.admin.key_pem.decode(),
    }
    async with CamundaAsyncClient(configuration=settings, timeout=httpx.Timeout(120)) as client:
        yield client


async def audited(c, wanted):
    """Waits until the audit log has records of namespace shop with these actions and outcomes."""
    async with workflow_api(c) as api:

        async def missing():
            records = (await api.ok("GET", "/v1/audit?namespace=shop&page_size=1000"))["records"]
            return wanted - {(each["action"], each["outcome"]) for each in records}

        await eventually(missing, lambda left: not left, what="the missing audit records", poll_s=0.1)


async def test_the_official_sdk_completes_a_scenario(c, sdk, tmp_path):
    async def start(order, **more):
        request = {"processDefinitionId": "Order_Process", "variables": {"order": order}, **more}
        return await sdk.create_process_instance(data=m.ProcessCreationById.from_dict(request))

    async def job_of(kind):
        request = m.JobActivationRequest(type_=kind, timeout=600_000, max_jobs_to_activate=5, request_timeout=25_000)
        (job,) = (await sdk.activate_jobs(data=request)).jobs
        return job

    async def variables(key):
        query = m.VariableSearchQuery.from_dict({"filter": {"processInstanceKey": key}})
        return {each.name: json.loads(each.value) for each in (await sdk.search_variables(data=query)).items}

    async def instances(**query):
        return await sdk.search_process_instances(data=m.ProcessInstanceSearchQuery.from_dict(query))

    assert [broker.partitions[0].role for broker in (await sdk.get_topology()).brokers] == ["leader"]
    (tmp_path / "order.bpmn").write_text(ORDER, encoding="utf-8")
    (tmp_path / "f.form").write_text(FORM)
    (process,) = (await sdk.deploy_resources_from_files([tmp_path / "order.bpmn", tmp_path / "f.form"])).processes
    latest = m.ProcessDefinitionSearchQuery.from_dict({"filter": {"isLatestVersion": True}})
    (definition,) = (await sdk.search_process_definitions(data=latest)).items
    assert (definition.process_definition_id, definition.version) == ("Order_Process", 1)
    assert await sdk.get_process_definition_xml(process.process_definition_key) == ORDER

    # A job fails until it has no retries, and an operator resolves the incident.
    first = (await start("o1")).process_instance_key
    for retries in (2, 1):
        job = await job_of("charge")
        assert (job.retries, job.custom_headers["bank"], job.variables["order"]) == (retries, "b1", "o1")
        await sdk.fail_job(job.job_key, data=m.JobFailRequest(retries=retries - 1, error_message="bank is down"))
    (incident,) = (await sdk.search_incidents(data=m.IncidentSearchQuery())).items
    assert (incident.error_type, incident.error_message, incident.job_key) == (
        "JOB_NO_RETRIES",
        "bank is down",
        job.job_key,
    )
    assert (await sdk.get_process_instance(first)).has_incident
    await sdk.create_element_instance_variables(first, data=m.SetVariableRequest.from_dict({"variables": {"card": 2}}))
    await sdk.update_job(job.job_key, data=m.JobUpdateRequest.from_dict({"changeset": {"retries": 3}}))
    await sdk.resolve_incident(incident.incident_key)
    job = await job_of("charge")
    assert (job.retries, job.variables["card"]) == (3, 2)

    # The message comes early, and is buffered.
    message = {"name": "paid", "correlationKey": "o1", "timeToLive": 600_000, "variables": {"sum": 9}}
    await sdk.publish_message(data=m.MessagePublicationRequest.from_dict(message))
    await sdk.complete_job(job.job_key, data=m.JobCompletionRequest.from_dict({"variables": {"charged": True}}))
    query = m.UserTaskSearchQuery.from_dict({"filter": {"candidateGroup": "sales", "state": "CREATED"}})
    (task,) = (await eventually(lambda: sdk.search_user_tasks(data=query), lambda found: found.items, poll_s=0.1)).items
    named = m.UserTaskVariableSearchQueryRequest.from_dict({"filter": {"name": "sum"}})
    assert [each.value for each in (await sdk.search_user_task_variables(task.user_task_key, data=named)).items] == [
        "9"
    ]
    every = m.UserTaskEffectiveVariableSearchQueryRequest()
    assert len((await sdk.search_user_task_effective_variables(task.user_task_key, data=every)).items) == 4
    assert (await sdk.get_user_task_form(task.user_task_key)).schema == FORM
    with pytest.raises(errors.ApiError) as refused:
        await sdk.complete_user_task(task.user_task_key)
    assert refused.value.status_code == 403
    await sdk.assign_user_task(task.user_task_key, data=m.UserTaskAssignmentRequest(assignee="admin"))
    assert (await sdk.get_user_task(task.user_task_key)).assignee == "admin"
    await sdk.complete_user_task(
        task.user_task_key, data=m.UserTaskCompletionRequest.from_dict({"variables": {"ok": 1}})
    )
    await sdk.complete_job((await job_of("ship")).job_key)
    assert (await sdk.get_process_instance(first)).state == "COMPLETED"
    assert await variables(first) == {"order": "o1", "card": 2, "charged": True, "sum": 9, "ok": 1}

    second = (await start("o2")).process_instance_key
    error = m.JobErrorRequest.from_dict({"errorCode": "DECLINED", "variables": {"why": "expired"}})
    await sdk.throw_job_error((await job_of("charge")).job_key, data=error)
    assert (await sdk.get_process_instance(second)).state == "COMPLETED"

    by_key = {"processDefinitionKey": process.process_definition_key, "variables": {"order": "o3"}}
    third = (await sdk.create_process_instance(data=m.ProcessCreationByKey.from_dict(by_key))).process_instance_key
    skip = {
        "terminateInstructions": [{"elementInstanceKey": (await job_of("charge")).element_instance_key}],
        "activateInstructions": [{"elementId": "paid", "variableInstructions": [{"variables": {"order": "o4"}}]}],
    }
    await sdk.modify_process_instance(third, data=m.ProcessInstanceModificationInstruction.from_dict(skip))
    correlated = await sdk.correlate_message(data=m.MessageCorrelationRequest(name="paid", correlation_key="o4"))
    assert correlated.process_instance_key == third
    await sdk.cancel_process_instance(third, data=m.CancelProcessInstanceRequest())
    with pytest.raises(errors.NotFoundError):
        await sdk.cancel_process_instance(first, data=m.CancelProcessInstanceRequest())

    newest = {"sort": [{"field": "processInstanceKey", "order": "DESC"}]}
    page = await instances(**newest, page={"limit": 2})
    rest = await instances(**newest, page={"after": page.page.end_cursor})
    assert [each.process_instance_key for each in (*page.items, *rest.items)] == [third, second, first]
    ended = await instances(filter={"state": "TERMINATED", "processDefinitionId": "Order_Process"})
    assert ([each.process_instance_key for each in ended.items], page.page.total_items) == ([third], 3)

    # The SDK's own worker does the last step, while the start waits for the result.
    async def ship(job):
        return {"parcel": f"for {job.variables['order']}"}

    sdk.create_job_worker(WorkerConfig(job_type="ship", job_timeout_milliseconds=600_000), ship)
    workers = asyncio.create_task(sdk.run_workers())
    try:
        waiting = {"awaitCompletion": True, "requestTimeout": 100_000, "fetchVariables": ["parcel"]}
        result = await start("o5", startInstructions=[{"elementId": "ship"}], **waiting)
    finally:
        workers.cancel()
        await asyncio.gather(workers, return_exceptions=True)
    assert result.variables.to_dict() == {"parcel": "for o5"}
    actions = "PutWorkflow StartWorkflowRun ResolveIncident SetWorkflowRunVariables PublishMessage CorrelateMessage "
    actions += "ClaimHumanTask CompleteHumanTask MoveWorkflowRun CancelWorkflowRun"
    await audited(c, {(action, "ok") for action in actions.split()})


async def test_unsupported_requests_are_refused(c):
    job = f"/jobs/{2**62 + 2**26 + 2}"
    async with workflow_api(c) as api:
        for path, body, status, words in (
            ("/process-instances", {"processDefinitionId": "p", "tags": ["a"]}, 400, "tags is not supported"),
            ("/process-instances", {"processDefinitionId": "p", "tenantId": "t"}, 400, "tenantId"),
            ("/process-instances", {"processDefinitionId": 1}, 400, "must be text"),
            ("/process-instances", {"processDefinitionId": "p"}, 404, "does not exist"),
            ("/process-instances/search?x=1", {}, 400, "'x' is not supported"),
            ("/process-instances/search", {"filter": {"state": {"$gt": "ACTIVE"}}}, 400, "$gt is not supported"),
            ("/process-instances/search", {"sort": [{"field": "businessId"}]}, 400, "sorting by businessId"),
            ("/process-instances/search", {"page": {"after": "!"}}, 400, "cursor"),
            ("/user-tasks/search", {"filter": {"creationDate": {"$gt": "today"}}}, 400, "a time with its offset"),
            ("/user-tasks/search", {"filter": {"localVariables": [{"name": "a"}]}}, 400, "value is required"),
            ("/variables/search", {"filter": {"value": "1"}}, 400, "without a name"),
            (
                "/jobs/activation",
                {"type": "t", "timeout": 1, "maxJobsToActivate": 1, "withLease": True},
                400,
                "withLease",
            ),
            (f"/jobs/{2**63}/completion", {}, 400, "must be a key"),
            (f"{job}/completion", {}, 404, "never existed"),
            (f"{job}/completion", b"{", 400, "not JSON"),
            ("/deployments", {}, 400, "multipart"),
            ("/clock/reset", {}, 404, "not supported"),
            ("/topology", {}, 405, "not supported"),
        ):
            answer = await api.ask("POST", BASE + path, body)
            assert (answer.status, answer.json["status"], words in answer.json["detail"]) == (status, status, True), (
                answer.text
            )


async def test_a_deployment_with_odd_headers_or_a_repeated_form_is_refused(c):
    def part(parameters, text):
        return f'--b\r\nContent-Disposition: form-data; name="resources"; {parameters}\r\n\r\n{text}\r\n'

    good = part("filename=o.bpmn", ORDER) + part("filename=f.form", FORM)
    async with workflow_api(c) as api:
        for boundary, more, words in (
            ("boundary=b", part("filename*=idna''%ff.bpmn", ""), "multipart"),
            # Newer releases of Python's parser accept a parameter that has both forms.
            ("boundary=b", part("filename*0*=x; filename*=y", ""), "multipart|x: a resource other than"),
            ("boundary*0*=b; boundary*=b", part("filename=g.form", FORM), "multipart|already defined"),
            ("boundary=b", part("filename=g.form", FORM), "g.form: the form f is already defined in f.form"),
        ):
            body, kind = f"{good}{more}--b--\r\n".encode(), f"multipart/form-data; {boundary}"
            answer = await api.ask("POST", BASE + "/deployments", body, Content_Type=kind)
            assert (answer.status, bool(re.search(words, answer.json["detail"]))) == (400, True), answer.text


async def test_decisions_forms_and_processes_are_deployed_in_any_order(sdk, tmp_path):
    async def deploy(name, text):
        (tmp_path / name).write_text(text, encoding="utf-8")
        return await sdk.deploy_resources_from_files([tmp_path / name])

    async def decide(expression):
        (decision,) = (await deploy("d.dmn", dmn.file(dmn.decision("d", dmn.literal(expression))))).decisions
        return decision.version

    async def result(process):
        request = {"processDefinitionId": process, "awaitCompletion": True, "requestTimeout": 60_000}
        return (await sdk.create_process_instance(data=m.ProcessCreationById.from_dict(request))).variables["r"]

    await deploy("early.bpmn", dmn.process("early"))
    assert [await decide("1"), await decide("1")] == [1, 1]
    await deploy("late.bpmn", dmn.process("late"))
    await deploy("pinned.bpmn", dmn.process("pinned", bindingType="deployment"))
    assert [await result("early"), await result("late")] == [1, 1]
    assert await decide("20") == 2
    with pytest.raises(errors.ApiError) as refused:
        await decide("3 +")
    assert refused.value.status_code == 400
    assert [await result(each) for each in ("early", "late", "pinned")] == [20, 20, 1]

    assert [each.form_id for each in (await deploy("f.form", FORM)).forms] == ["f"]
    await deploy("order.bpmn", ORDER.replace('targetRef="charge"', 'targetRef="check"'))
    await sdk.create_process_instance(data=m.ProcessCreationById.from_dict({"processDefinitionId": "Order_Process"}))
    (task,) = (await sdk.search_user_tasks(data=m.UserTaskSearchQuery())).items
    assert (await sdk.get_user_task_form(task.user_task_key)).schema == FORM


async def test_a_decision_is_evaluated_without_a_process(c, sdk, tmp_path):
    async def evaluated(name, x):
        request = {"decisionDefinitionId": name, "variables": {"x": x}}
        return await sdk.evaluate_decision(data=m.DecisionEvaluationByID.from_dict(request))

    rate = dmn.decision("rate", dmn.table(("<= 5", "1"), (">= 5", "2.5")))
    (tmp_path / "d.dmn").write_text(dmn.file(rate, dmn.decision("d", dmn.literal("rate * x"), "rate")))
    (tmp_path / "p.bpmn").write_text(dmn.process())
    with pytest.raises(errors.NotFoundError):
        await evaluated("d", 1)
    await in_thread(c.admin_context, "apply", "-f", str(tmp_path), "-n", "shop", "--request-timeout=60s")
    assert (await evaluated("d", 3)).output == "3"

    deployed = (await sdk.deploy_resources_from_files([tmp_path / "d.dmn"])).decisions[1]
    by_key = {"decisionDefinitionKey": deployed.decision_definition_key, "variables": {"x": 7}}
    result = await sdk.evaluate_decision(data=m.DecisionEvaluationByKey.from_dict(by_key))
    assert (result.output, result.decision_requirements_key) == ("17.5", deployed.decision_requirements_key)
    ((rule,), (given,)) = result.evaluated_decisions[0].matched_rules, result.evaluated_decisions[0].evaluated_inputs
    assert (given.input_value, rule.rule_index, rule.evaluated_outputs[0].output_value) == ("7", 2, "2.5")
    failed = await evaluated("d", 5)
    assert (failed.failed_decision_definition_id, "both match" in failed.failure_message) == ("rate", True)


async def test_the_defaults_of_the_javascript_sdk_work_with_a_token_as_the_password(c):
    def basic(text):
        return f"Basic {base64.b64encode(text.encode()).decode()}"

    token, search = await c.api_token((Role.VIEWER, "shop")), f"{BASE}/user-tasks/search"
    query = {"page": {"from": 0, "limit": 100}, "sort": [{"field": "creationDate", "order": "asc"}]}
    async with c.http(tls=without_certificate(c)) as session:
        for header, path, status in (
            (basic(f"jörg:{token}"), search, 200),
            (basic(f"demo:{token}"), f"{BASE}/deployments", 403),
            (basic(f"demo:{token}"), "/v1/workflows", 401),
            (basic("demo:demo"), search, 401),
            (basic(token), search, 401),
            ("Basic !", search, 401),
        ):
            async with session.post(path, json=query, headers={"Authorization": header}, timeout=120) as response:
                assert response.status == status, await response.text()


@pytest.mark.soak
def test_the_coordinator_of_the_demo_serves_the_api_at_one_port_across_a_restart(tmp_path, monkeypatch):
    monkeypatch.setattr(demo, "DIRECTORY", tmp_path)
    local, ports = demo.fabric(), []
    for _ in range(2):
        try:
            local.start_coordinator()
            ports.append(local.address(listener="http").rpartition(":")[2])
            token = local.ctl("auth", "token", "create", "--role", "viewer@shop").stdout.strip()
            tls = ssl.create_default_context(cadata=local.ctl("auth", "bundle").stdout)
            url = f"https://localhost:{ports[0]}{BASE}/topology"
            assert httpx.get(url, auth=("demo", token), verify=tls, trust_env=False, timeout=120).status_code == 200
        finally:
            local.stop_together(["coordinator"])


async def test_the_tasks_role_sees_and_answers_only_its_own_tasks(c):
    def user_task(name):
        assignment = f'<z:formDefinition formId="f"/><z:assignmentDefinition candidateUsers="{name}"/>'
        flow = f'<sequenceFlow id="to-{name}" sourceRef="start" targetRef="{name}"/>'
        return (
            f'<userTask id="{name}"><extensionElements><z:userTask/>{assignment}</extensionElements></userTask>{flow}'
        )

    process = f'<process id="P" isExecutable="true"><startEvent id="start"/>{user_task("tina")}{user_task("bob")}'
    xml = f"{ORDER.partition('<error')[0]}{process}</process></definitions>"
    files = aiohttp.FormData()
    files.add_field("resources", xml, filename="p.bpmn")
    files.add_field("resources", FORM, filename="f.form")

    async def ask(session, verb, path, status=200, **more):
        async with session.request(verb, path, timeout=120, **more) as response:
            assert response.status == status, await response.text()
            return await response.json() if status == 200 else None

    search = f"{BASE}/user-tasks/search"
    async with c.http(c.admin) as admin, c.http(await c.user("tina", (Role.TASKS, "shop"))) as tina:
        await ask(admin, "POST", f"{BASE}/deployments", data=files)
        await ask(admin, "POST", f"{BASE}/process-instances", json={"processDefinitionId": "P"})
        every = {each["elementId"]: each for each in (await ask(admin, "POST", search, json={}))["items"]}
        own, other = (f"{BASE}/user-tasks/{every[name]['userTaskKey']}" for name in ("tina", "bob"))
        assert (await ask(tina, "POST", search, json={}))["items"] == [await ask(tina, "GET", own)] == [every["tina"]]
        assert [each["step"] for each in (await ask(tina, "GET", "/v1/tasks?all_namespaces=true"))["tasks"]] == ["tina"]
        assert (await ask(tina, "GET", f"{own}/form"))["schema"] == FORM
        await ask(tina, "GET", other, 404)
        await ask(tina, "POST", f"{own}/variables/search", json={})
        await ask(tina, "POST", f"{other}/variables/search", 404, json={})
        await ask(tina, "POST", f"{other}/completion", 404, json={})
        await ask(tina, "POST", f"{own}/assignment", 204, json={"assignee": "tina"})
        await ask(tina, "POST", f"{own}/completion", 204, json={"variables": {"ok": True}})
        assert [each["elementId"] for each in (await ask(admin, "POST", search, json={}))["items"]] == ["bob"]


@pytest.fixture
def _many_failures(monkeypatch):
    """A coordinator reads this when it starts."""
    monkeypatch.setattr(failure_limit, "BURST", 10_000)


@pytest.mark.usefixtures("_many_failures")
async def test_each_route_admits_exactly_the_expected_callers(c):
    needs = dict.fromkeys(VIEWER.split(), "viewer") | dict.fromkeys(OPERATOR.split(), "operator")
    needs |= dict.fromkeys(TASKS.split(), "tasks")
    assert sorted(needs) == sorted(f"{route.verb}:{route.path}" for route in API.routes)
    assert len(needs) == 35

    async def statuses(session):
        found = {}
        for name in needs:
            verb, _, path = name.partition(":")
            async with session.request(verb, BASE + path.format(key=1), timeout=120) as response:
                found[name] = response.status if response.status in (401, 403) or response.status >= 500 else "admitted"
        return found

    for role, namespace in (
        (Role.TASKS, "shop"),
        (Role.VIEWER, "shop"),
        (Role.OPERATOR, "shop"),
        (Role.ADMIN, "other"),
    ):
        held = (
            {"tasks", role.lower() if role is Role.TASKS else "viewer", role.lower()} if namespace == "shop" else set()
        )
        expected = {name: "admitted" if need in held else 403 for name, need in needs.items()}
        async with c.http(await c.user(role.lower() + "-1", (role, namespace))) as session:
            assert await statuses(session) == expected
        async with c.http(tls=without_certificate(c)) as session:
            session.headers["Authorization"] = f"Bearer {await c.api_token((role, namespace))}"
            assert await statuses(session) == expected
    async with c.http(await c.node("n1")) as session:
        assert set((await statuses(session)).values()) == {403}
    async with c.http(tls=without_certificate(c)) as session:
        assert set((await statuses(session)).values()) == {401}
    await audited(c, {(route.rpc.partition("/")[2], "denied") for route in API.routes})
