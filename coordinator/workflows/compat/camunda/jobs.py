"""Serves jobs and messages. Camunda's `retries` counts the attempt that is under way too."""

from typing import Any, Final

from cloudless.api.v1 import task_pb2 as pb
from cloudless.api.v1 import trigger_pb2
from cloudless.coordinator.rpc.gateway.foreign import Exchange, Reply
from cloudless.coordinator.workflows.compat.camunda import keys
from cloudless.coordinator.workflows.compat.camunda.definitions import Definitions
from cloudless.coordinator.workflows.compat.camunda.fields import TENANT, Fields, body, variables_of
from cloudless.coordinator.workflows.compat.camunda.instances import DONE
from cloudless.errors import AlreadyExists, InvalidArgument

WAIT_MS: Final = 4000  # by default; the official client gives up a request after 5 s unless told otherwise
_WAIT_MS_MAX: Final = 25_000
_JOBS_MAX: Final = 1000


def _job(exchange: Exchange) -> dict[str, Any]:
    """Returns the request fields that identify the job of the path's key."""
    run_id, token = keys.split(exchange.variables["key"], "jobKey")
    return {"namespace": exchange.namespace, "id": pb.TaskAttempt(run_id=run_id, token=token)}


async def activate(exchange: Exchange) -> Reply:
    """Leases jobs of a type to the worker, waiting for some if necessary, and replies with them."""
    given = await body(
        exchange, type=str, worker=str, timeout=int, maxJobsToActivate=int, fetchVariable=list, requestTimeout=int
    )
    request = pb.PollTasksRequest(
        namespace=exchange.namespace,
        type=given.need("type"),
        worker=given.get("worker"),
        limit=min(given.positive("maxJobsToActivate"), _JOBS_MAX),
        lease_ms=given.positive("timeout"),
        wait_ms=max(0, min(given.get("requestTimeout") or WAIT_MS, _WAIT_MS_MAX)),
    )
    fetched, definitions, jobs = given.texts("fetchVariable"), Definitions(exchange), []
    for task in (await exchange.call("WorkerService/PollTasks", request)).tasks:
        key = keys.inner(task.id.run_id, task.id.token)
        jobs.append(
            {
                **(await definitions.by_key(task.version)).fields,
                **dict.fromkeys(("userTask", "rootProcessInstanceKey", "businessId", "jobLeaseToken")),
                "jobKey": key,
                "elementInstanceKey": key,
                "processInstanceKey": str(task.id.run_id),
                "type": task.type,
                "elementId": task.step,
                "customHeaders": dict(task.headers),
                "worker": request.worker,
                "retries": task.retries + 1,
                "deadline": task.lease_until_ms,
                "variables": variables_of(task.input_json, fetched, otherwise="input"),
                "physicalTenantId": exchange.namespace,
                "kind": "BPMN_ELEMENT",
                "listenerEventType": "UNSPECIFIED",
                "tags": [],
                "priority": 0,
            }
        )
    return Reply({"jobs": jobs})


async def complete(exchange: Exchange) -> Reply:
    """Completes the job with its variables, and raises InvalidArgument if the output is rejected."""
    given = await body(exchange, variables=dict)
    request = pb.CompleteTaskRequest(**_job(exchange), output_json=given.json("variables") or "{}")
    if rejection := (await exchange.call("WorkerService/CompleteTask", request)).rejection:
        raise InvalidArgument(f"the job has failed instead: {rejection}", reason="OutputRejected")
    return DONE


async def fail(exchange: Exchange) -> Reply:
    """Fails the job with the body's message, remaining retries (by default 0), backoff and variables."""
    given = await body(exchange, retries=int, errorMessage=str, retryBackOff=int, variables=dict)
    request = pb.FailTaskRequest(
        **_job(exchange),
        message=given.get("errorMessage"),
        retries=max(0, given.get("retries", 0)),
        delay_ms=given.get("retryBackOff", 0),
        variables_json=given.json("variables") if given.get("variables") else "",
    )
    await exchange.call("WorkerService/FailTask", request)
    return DONE


async def throw(exchange: Exchange) -> Reply:
    """Fails the job with a BPMN business error."""
    given = await body(exchange, errorCode=str, errorMessage=str, variables=dict)
    request = pb.FailTaskRequest(
        **_job(exchange),
        business=True,
        code=given.need("errorCode"),
        message=given.get("errorMessage"),
        payload_json=given.json("variables"),
    )
    await exchange.call("WorkerService/FailTask", request)
    return DONE


async def update(exchange: Exchange) -> Reply:
    """Changes the job's remaining retries or renews its lease."""
    changes = Fields((await body(exchange, changeset=dict)).need("changeset"), "changeset.", retries=int, timeout=int)
    request = pb.RenewTaskRequest(**_job(exchange))
    if changes.get("retries") is not None:
        request.retries = changes.positive("retries") - 1
    if changes.get("timeout") is not None or not request.HasField("retries"):
        request.lease_ms = changes.positive("timeout")
    await exchange.call("WorkerService/RenewTask", request)
    return DONE


def _message(exchange: Exchange, given: Fields) -> dict[str, Any]:
    """Returns the request fields of a message: namespace, name, correlation key and payload."""
    named = {"namespace": exchange.namespace, "name": given.need("name")}
    return {**named, "correlation_key": given.get("correlationKey"), "payload_json": given.json("variables") or "{}"}


async def publish(exchange: Exchange) -> Reply:
    """Publishes a message and answers with its key; a duplicate id raises AlreadyExists."""
    given = await body(exchange, name=str, correlationKey=str, variables=dict, timeToLive=int, messageId=str)
    request = trigger_pb2.PublishMessageRequest(
        **_message(exchange, given), ttl_ms=given.get("timeToLive"), id=given.get("messageId")
    )
    response = await exchange.call("TriggerService/PublishMessage", request)
    if response.duplicate and not response.retried:
        raise AlreadyExists("a message with this id has been published already", reason="DuplicateMessage")
    return Reply({"messageKey": str(response.key), "tenantId": TENANT})


async def correlate(exchange: Exchange) -> Reply:
    """Correlates a message at once, and replies with the first process instance that received it."""
    given = await body(exchange, name=str, correlationKey=str, variables=dict)
    request = trigger_pb2.CorrelateMessageRequest(**_message(exchange, given))
    response = await exchange.call("TriggerService/CorrelateMessage", request)
    run = str(response.receivers[0].run)
    return Reply({"messageKey": str(response.key), "tenantId": TENANT, "processInstanceKey": run})


async def broadcast(exchange: Exchange) -> Reply:
    """Publishes a signal in the namespace, and replies with its key."""
    given = await body(exchange, signalName=str, variables=dict)
    request = trigger_pb2.PublishMessageRequest(
        namespace=exchange.namespace, name=given.need("signalName"), payload_json=given.json("variables"), signal=True
    )
    response = await exchange.call("TriggerService/PublishMessage", request)
    return Reply({"signalKey": str(response.key), "tenantId": TENANT})
