"""Serves the searches of element instances and jobs."""

import re
from collections.abc import AsyncIterator
from typing import TYPE_CHECKING, Final

from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys, searching, visits
from cloudless.coordinator.workflows.compat.camunda.fields import TENANT, date
from cloudless.coordinator.workflows.compat.camunda.searching import Item
from cloudless.errors import NotFound
from cloudless.workflow.engine.model.run import ROOT_TOKEN

if TYPE_CHECKING:
    from cloudless.api.v1 import visit_pb2

_OF_PROCESS: Final = ("processDefinitionId", "processDefinitionKey", "processInstanceKey")
_STATES: Final = {"open": "ACTIVE", "Queued": "ACTIVE", "Running": "ACTIVE"} | dict.fromkeys(
    ("succeeded", "Succeeded"), "COMPLETED"
)
_TYPES: Final = {"body": "MULTI_INSTANCE_BODY", "task": "TASK", "subProcess": "SUB_PROCESS"}
_BPMN: Final = re.compile(r"[a-z][A-Za-z]*(Task|Event|Gateway|Activity|SubProcess)")
_SCOPE: Final = "elementInstanceScopeKey"  # a filter, but no field of a result


def _process(run: visit_pb2.RunVisits) -> Item:
    """Returns the Camunda fields that identify the run's process definition and instance."""
    return {
        "processDefinitionId": run.process.id,
        "processDefinitionKey": str(run.run.version),
        "processInstanceKey": str(run.run.id),
        "rootProcessInstanceKey": None if run.run.parent else str(run.run.id),
        "tenantId": TENANT,
    }


def _root(run: visit_pb2.RunVisits) -> Item:
    """Returns the element instance that stands for the whole process."""
    return _process(run) | {
        "elementInstanceKey": str(run.run.id),
        _SCOPE: None,
        "elementId": run.process.id,
        "elementName": run.process.name or run.process.id,
        "type": "PROCESS",
        "state": _STATES.get(run.run.phase, "TERMINATED"),
        "startDate": date(run.run.created_ms),
        "endDate": date(run.run.ended_ms),
        "hasIncident": bool(run.run.incidents),
        "incidentKey": None,
    }


def _element(run: visit_pb2.RunVisits, visit: visit_pb2.StepVisit) -> Item:
    """Returns the element instance of a visit. The steps of a workflow in YAML have the type UNKNOWN."""
    kind = re.sub(r"(?=[A-Z])", "_", visit.element).upper() if _BPMN.fullmatch(visit.element) else "UNKNOWN"
    return _process(run) | {
        "elementInstanceKey": keys.element(run.run.id, visit.token),
        _SCOPE: keys.element(run.run.id, visit.parent),
        "elementId": visit.step,
        "elementName": visit.name or visit.step,
        "type": _TYPES.get(visit.element, kind),
        "state": _STATES.get(visit.state, "TERMINATED"),
        "startDate": date(visit.started_ms),
        "endDate": None if visit.state == "open" else date(visit.changed_ms),
        "hasIncident": bool(visit.incident),
        "incidentKey": keys.inner(run.run.id, visit.incident) if visit.incident else None,
    }


def _without_scope_key(item: Item) -> Item:
    return {name: value for name, value in item.items() if name != _SCOPE}


async def get(exchange: Exchange) -> Reply:
    """Answers with the element instance that the path's key names, or raises NotFound."""
    run_id, token = keys.split_element(exchange.variables["key"], "elementInstanceKey")
    run, visit = await visits.one(exchange, run_id, token, executor=visits.NONE if token == ROOT_TOKEN else "")
    if run is None or (visit is None and token != ROOT_TOKEN):
        raise NotFound(f"no element instance has the key {exchange.variables['key']}", reason="KeyUnknown")
    return Reply(_without_scope_key(_element(run, visit) if visit else _root(run)))


async def search(exchange: Exchange) -> Reply:
    """Answers a search of element instances, which include each process instance's root."""
    own = ("elementInstanceKey", "elementId", "elementName", "type", "state", "incidentKey", "startDate", "endDate")
    filters = dict.fromkeys((*_OF_PROCESS, *own, _SCOPE), str)
    wanted = await searching.read(exchange, (*_OF_PROCESS, *own), **filters, hasIncident=bool)
    live = not any(wanted.admits("state", state) for state in ("COMPLETED", "TERMINATED"))

    async def items() -> AsyncIterator[Item]:
        """Yields the root element and each element instance of the matching runs."""
        async for run, _ in visits.runs(exchange, wanted, live=live or wanted.filter.get("hasIncident", False)):
            yield _root(run)
            for visit in run.visits:
                yield _element(run, visit)

    answer = await wanted.answer(items())
    return Reply(answer | {"items": list(map(_without_scope_key, answer["items"]))})


def _job_state(visit: visit_pb2.StepVisit) -> str:
    """Returns Camunda's job state: CREATED, COMPLETED, CANCELED, FAILED or ERROR_THROWN."""
    if visit.state in ("succeeded", "cancelled", "skipped"):
        return "COMPLETED" if visit.state == "succeeded" else "CANCELED"
    if visit.state == "open" and visit.status not in ("incident", "backoff"):
        return "CREATED"
    return "FAILED" if visit.error.code in ("", "WorkerError") else "ERROR_THROWN"


def _job(run: visit_pb2.RunVisits, visit: visit_pb2.StepVisit) -> Item:
    key, state = keys.inner(run.run.id, visit.token), _job_state(visit)
    return _process(run) | {
        **dict.fromkeys(("deniedReason", "isDenied", "businessId")),
        "jobKey": key,
        "elementInstanceKey": key,
        "elementId": visit.step,
        "type": visit.task_type,
        "state": state,
        "worker": visit.holder,
        "retries": visit.attempts_left,
        "hasFailedWithRetriesLeft": state == "FAILED" and visit.status == "backoff",
        "errorCode": visit.error.code if state == "ERROR_THROWN" else None,
        "errorMessage": visit.error.message or None,
        "customHeaders": dict(visit.headers),
        "deadline": date(visit.lease_until_ms),
        "creationTime": date(visit.started_ms),
        "lastUpdateTime": date(visit.changed_ms),
        "endTime": None if visit.state == "open" else date(visit.changed_ms),
        "kind": "BPMN_ELEMENT",
        "listenerEventType": "UNSPECIFIED",
        "priority": 0,
    }


async def search_jobs(exchange: Exchange) -> Reply:
    own = ("jobKey", "elementInstanceKey", "elementId", "type", "state", "worker", "errorCode", "errorMessage", "kind")
    texts = (*_OF_PROCESS, *own, "listenerEventType", "deadline", "creationTime", "lastUpdateTime", "endTime")
    filters = dict.fromkeys(texts, str) | {"retries": int, "priority": int, "hasFailedWithRetriesLeft": bool}
    wanted = await searching.read(exchange, tuple(filters), **filters)
    live = not any(wanted.admits("state", state) for state in ("COMPLETED", "CANCELED", "FAILED", "ERROR_THROWN"))

    async def items() -> AsyncIterator[Item]:
        """Yields a job for each worker task of the matching runs."""
        async for run, _ in visits.runs(exchange, wanted, executor="worker", live=live):
            for visit in (candidate for candidate in run.visits if candidate.task_type):
                yield _job(run, visit)

    return Reply(await wanted.answer(items()))
