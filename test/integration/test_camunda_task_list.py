"""A custom task list, written with Camunda's official Python SDK: its backend has one API token for all users."""

from __future__ import annotations

import itertools
import json
import os
from contextlib import asynccontextmanager

import httpx
import pytest
from camunda_orchestration_sdk import CamundaAsyncClient, errors
from camunda_orchestration_sdk import models as m

from cloudless.coordinator.workflows.api import visit_api
from cloudless.core.model import Role
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.waiting import eventually

HEAD = """<definitions xmlns="http://www.omg.org/spec/BPMN/20100524/MODEL" xmlns:z="http://camunda.org/schema/zeebe/1.0"
id="d"><error id="e" errorCode="REFUSED"/>"""
FLOWS = [*itertools.pairwise(("start", "review", "book", "end")), ("refused", "end")]
LEAVE = f"""{HEAD}<process id="leave" name="Leave" isExecutable="true">
  <startEvent id="start"><extensionElements><z:formDefinition formId="ask"/></extensionElements></startEvent>
  <userTask id="review" name="Review [urgent]"><extensionElements>
    <z:userTask/><z:formDefinition formId="answer"/><z:assignmentDefinition assignee="=boss" candidateGroups="hr"/>
    <z:ioMapping><z:input source="=days * 8" target="hours"/></z:ioMapping>
  </extensionElements></userTask>
  <serviceTask id="book">
    <extensionElements><z:taskDefinition type="book" retries="2"/></extensionElements>
  </serviceTask>
  <boundaryEvent id="refused" attachedToRef="book"><errorEventDefinition errorRef="e"/></boundaryEvent>
  <endEvent id="end"/>
  {"".join(f'<sequenceFlow id="{a}-{b}" sourceRef="{a}" targetRef="{b}"/>' for a, b in FLOWS)}
</process></definitions>"""
FORMS = {name: json.dumps({"id": name, "type": "default", "components": []}) for name in ("ask", "answer")}


@pytest.fixture
async def c(tmp_path, monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy") or name.startswith("CAMUNDA_")]:
        monkeypatch.delenv(name)
    monkeypatch.setattr(visit_api, "_PAGE_RUNS", 2)  # so that every search has several pages
    async with running_coordinator(tmp_path / "c", listen__http="127.0.0.1:0") as coordinator:
        yield coordinator


@asynccontextmanager
async def client(c, *, token="", user=None):
    port = c.coordinator.rpc.http_address.rpartition(":")[2]
    settings = {"CAMUNDA_REST_ADDRESS": f"https://localhost:{port}/camunda/shop/v2", "CAMUNDA_AUTH_STRATEGY": "NONE"}
    settings["CAMUNDA_MTLS_CA"] = c.admin.bundle_pem.decode()
    if user:
        settings |= {"CAMUNDA_MTLS_CERT": user.chain_pem.decode(), "CAMUNDA_MTLS_KEY": user.key_pem.decode()}
    else:
        settings |= {"CAMUNDA_AUTH_STRATEGY": "BASIC", "CAMUNDA_BASIC_AUTH_USERNAME": "backend"}
        settings["CAMUNDA_BASIC_AUTH_PASSWORD"] = token
    async with CamundaAsyncClient(configuration=settings, timeout=httpx.Timeout(120)) as sdk:
        yield sdk


@pytest.fixture
async def backend(c):
    async with client(c, token=await c.api_token((Role.OPERATOR, "shop"))) as sdk:
        yield sdk


async def deploy(sdk, directory, model, forms=FORMS):
    files = {"p.bpmn": model} | {f"{name}.form": text for name, text in forms.items()}
    for name, text in files.items():
        (directory / name).write_text(text)
    return (await sdk.deploy_resources_from_files([directory / name for name in files])).processes[0]


@pytest.fixture
async def requests(backend, tmp_path):
    """The process instances of four requests for leave, by their days."""
    await deploy(backend, tmp_path, LEAVE)
    found = {}
    for days, boss in ((1, "tina"), (2, "tina"), (3, "bob"), (4, "bob")):
        request = {"processDefinitionId": "leave", "variables": {"days": days, "boss": boss}}
        started = await backend.create_process_instance(data=m.ProcessCreationById.from_dict(request))
        found[days] = started.process_instance_key
    return found


async def tasks(sdk, **wanted):
    return (await sdk.search_user_tasks(data=m.UserTaskSearchQuery.from_dict({"filter": wanted}))).items


async def complete(sdk, instance, **variables):
    (task,) = await tasks(sdk, processInstanceKey=instance)
    await sdk.complete_user_task(
        task.user_task_key, data=m.UserTaskCompletionRequest.from_dict({"variables": variables})
    )
    return task.user_task_key


def owners(items, requests):
    return sorted(days for days, key in requests.items() for each in items if each.process_instance_key == key)


async def test_a_definition_has_its_start_form(c, backend, tmp_path):
    key = (await deploy(backend, tmp_path, LEAVE)).process_definition_key
    definition = await backend.get_process_definition(key)
    assert (definition.process_definition_id, definition.name, definition.has_start_form) == ("leave", "Leave", True)
    form = await backend.get_start_process_form(key)
    assert (form.form_id, form.schema) == ("ask", FORMS["ask"])

    plain = LEAVE.replace('<z:formDefinition formId="ask"/>', "").replace('"leave"', '"plain"')
    key = (await deploy(backend, tmp_path, plain, {})).process_definition_key
    assert not (await backend.get_process_definition(key)).has_start_form
    async with c.http(c.admin) as session, session.get(f"/camunda/shop/v2/process-definitions/{key}/form") as response:
        assert response.status == 204  # as Camunda specifies; this SDK's call fails on it

    lacking = LEAVE.replace('"ask"', '"absent"').replace('"leave"', '"lacking"')
    with pytest.raises(errors.NotFoundError, match="absent has not been deployed"):
        await backend.get_start_process_form((await deploy(backend, tmp_path, lacking, {})).process_definition_key)


async def test_a_backend_acts_for_users_and_a_person_with_the_same_role_does_not(c, backend, requests):
    (task,) = await tasks(backend, processInstanceKey=requests[1])
    key = task.user_task_key
    async with client(c, user=await c.user("olga", (Role.OPERATOR, "shop"))) as olga:
        with pytest.raises(errors.UnexpectedStatus, match=r"403(.|\n)*API token"):
            await complete(olga, requests[1])
        with pytest.raises(errors.ApiError, match="403"):
            await olga.unassign_user_task(key)
    async with client(c, token=await c.api_token((Role.VIEWER, "shop"))) as viewer:
        with pytest.raises(errors.UnexpectedStatus, match="403"):
            await complete(viewer, requests[1])

    with pytest.raises(errors.ConflictError):
        await backend.assign_user_task(key, data=m.UserTaskAssignmentRequest(assignee="bob", allow_override=False))
    await backend.unassign_user_task(key)
    assert owners(await tasks(backend, assignee={"$exists": False}), requests) == [1]
    await backend.assign_user_task(key, data=m.UserTaskAssignmentRequest(assignee="bob", allow_override=False))
    await complete(backend, requests[1], approved=True)

    done = await backend.get_user_task(key)
    assert (done.state, done.assignee, done.candidate_groups) == ("COMPLETED", "bob", ["hr"])
    assert done.completion_date >= done.creation_date
    assert (await backend.get_user_task_form(key)).schema == FORMS["answer"]
    found = (await backend.search_user_task_variables(key)).items
    assert {each.name: each.value for each in found} == {"approved": "true", "boss": '"tina"', "days": "1"}


async def test_tasks_and_instances_are_found_by_state_date_and_variable(c, backend, requests):
    await complete(backend, requests[1], approved=True)
    await complete(backend, requests[3], approved=False)
    await backend.cancel_process_instance(requests[4], data=m.CancelProcessInstanceRequest())
    every = {"$in": ["CREATED", "COMPLETED", "CANCELED"]}

    def variable(name, value):
        return [{"name": name, "value": value}]

    for wanted, expected in (
        ({}, [2]),
        ({"state": every}, [1, 2, 3, 4]),
        ({"state": "COMPLETED"}, [1, 3]),
        ({"state": "CANCELED", "assignee": "bob"}, [4]),
        ({"state": {"$neq": "CREATED"}, "assignee": {"$like": "t?n*"}}, [1]),
        ({"state": every, "name": {"$like": "* [urgent]"}, "candidateGroup": {"$in": ["hr", "it"]}}, [1, 2, 3, 4]),
        ({"name": {"$like": "Review \\*"}}, []),
        ({"completionDate": {"$gt": "2020-01-01T00:00:00+02:00"}}, [1, 3, 4]),
        ({"state": every, "creationDate": {"$lt": "2020-01-01T00:00:00Z"}}, []),
        ({"processInstanceVariables": variable("boss", '"tina"')}, [2]),
        ({"state": every, "processInstanceVariables": variable("approved", "false")}, [3]),
        ({"state": every, "processInstanceVariables": variable("days", {"$in": ["1", "4"]})}, [1, 4]),
        ({"localVariables": variable("hours", "16")}, [2]),
        ({"localVariables": variable("days", "2")}, []),
    ):
        assert owners(await tasks(backend, **wanted), requests) == expected, wanted

    query = m.ProcessInstanceSearchQuery.from_dict({"filter": {"variables": variable("boss", '"bob"')}})
    assert owners((await backend.search_process_instances(data=query)).items, requests) == [3, 4]
    query = m.VariableSearchQuery.from_dict({"filter": {"name": "approved", "value": "true"}})
    assert owners((await backend.search_variables(data=query)).items, requests) == [1]

    async with client(c, user=await c.user("tina", (Role.TASKS, "shop"))) as tina:
        assert owners(await tasks(tina, state=every), requests) == [1, 2]
        assert owners(await tasks(tina, processInstanceVariables=variable("days", "2")), requests) == [2]
        # What a run has set since her task ended is not hers to read, not even by guessing it.
        assert not await tasks(tina, state=every, processInstanceVariables=variable("approved", "true"))
        (other,) = await tasks(backend, state="COMPLETED", assignee="bob")
        with pytest.raises(errors.NotFoundError):
            await tina.get_user_task(other.user_task_key)
    async with c.http(await c.user("nobody", (Role.TASKS, "shop"))) as session:
        for executor in ("", "none", "worker", "human"):
            async with session.get("/v1/step-visits", params={"namespace": "shop", "executor": executor}) as response:
                assert (response.status, (await response.json()).get("runs", [])) == (200, [])


async def test_jobs_and_element_instances_show_where_each_instance_is(backend, requests):
    jobs = {}
    for days in (1, 2, 3, 4):
        await complete(backend, requests[days])
        request = m.JobActivationRequest(type_="book", timeout=600_000, max_jobs_to_activate=1, worker=f"w{days}")
        (jobs[days],) = (await backend.activate_jobs(data=request)).jobs
    await backend.complete_job(jobs[1].job_key, data=m.JobCompletionRequest())
    await backend.throw_job_error(jobs[2].job_key, data=m.JobErrorRequest(error_code="REFUSED"))
    await backend.fail_job(jobs[3].job_key, data=m.JobFailRequest(retries=0, error_message="ledger is down"))

    async def found_jobs(**wanted):
        query = {"filter": wanted, "sort": [{"field": "jobKey"}]}
        return (await backend.search_jobs(data=m.JobSearchQuery.from_dict(query))).items

    shown = [(x.job_key, x.state, x.worker, x.error_code, x.error_message) for x in await found_jobs(type="book")]
    assert shown == [
        (jobs[1].job_key, "COMPLETED", "w1", None, None),
        (jobs[2].job_key, "ERROR_THROWN", "w2", "REFUSED", None),
        (jobs[3].job_key, "FAILED", "w3", None, "ledger is down"),
        (jobs[4].job_key, "CREATED", "w4", None, None),
    ]
    (leased,) = await found_jobs(state="CREATED")
    assert (leased.retries, round(leased.deadline.timestamp() * 1000)) == (2, jobs[4].deadline)
    assert owners(await found_jobs(state="FAILED", retries={"$lt": 1}), requests) == [3]

    async def elements(**wanted):
        query = m.ElementInstanceSearchQuery.from_dict({"filter": wanted})
        return (await backend.search_element_instances(data=query)).items

    assert [(x.element_id, x.type_, x.state) for x in await elements(processInstanceKey=requests[2])] == [
        ("leave", "PROCESS", "COMPLETED"),
        ("start", "START_EVENT", "COMPLETED"),
        ("review", "USER_TASK", "COMPLETED"),
        ("book", "SERVICE_TASK", "TERMINATED"),
        ("refused", "BOUNDARY_EVENT", "COMPLETED"),
        ("end", "END_EVENT", "COMPLETED"),
    ]
    assert owners(await elements(state="ACTIVE", elementId="book"), requests) == [3, 4]
    assert len(await elements(elementInstanceScopeKey=requests[4])) == 3
    (stuck,) = await elements(hasIncident=True, type="SERVICE_TASK")
    (incident,) = (await backend.search_incidents(data=m.IncidentSearchQuery())).items
    assert (stuck.incident_key, stuck.element_instance_key) == (incident.incident_key, jobs[3].element_instance_key)
    assert await backend.get_element_instance(stuck.element_instance_key) == stuck
    assert (await backend.get_element_instance(requests[1])).type_ == "PROCESS"


@pytest.mark.parametrize(
    ("timer", "runs"),
    [
        ('<timeCycle>=cycle(2, duration("PT1S"))</timeCycle>', 2),
        ('<timeCycle>="R2/" + "PT1S"</timeCycle>', 2),
        ('<timeDate>=now() + duration("PT1S")</timeDate>', 1),
    ],
)
async def test_a_start_timer_in_feel_starts_its_runs(backend, tmp_path, timer, runs):
    start = f'<startEvent id="s"><timerEventDefinition>{timer}</timerEventDefinition></startEvent>'
    await deploy(backend, tmp_path, f'{HEAD}<process id="tick" isExecutable="true">{start}</process></definitions>', {})

    async def started():
        return len((await backend.search_process_instances(data=m.ProcessInstanceSearchQuery())).items)

    await eventually(started, lambda count: count == runs, what="the timer's runs", poll_s=0.1)
