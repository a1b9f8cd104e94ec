"""Implements `HumanTaskService` and `WorkerService`."""

import contextlib
from collections.abc import Mapping, Sequence
from functools import partial
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import task_pb2 as pb
from cloudless.api.v1 import workflow_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import Backend, required
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.workflows.api import callers, listing, people, reading, views, workers
from cloudless.coordinator.workflows.api.callers import canonical_json, in_range, person_in, short_text
from cloudless.coordinator.workflows.api.operations import OperationResult, Target
from cloudless.coordinator.workflows.core.records import find_version
from cloudless.coordinator.workflows.runs import index, inputs
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.polling import Leased, Poll
from cloudless.core.model import Role
from cloudless.errors import InvalidArgument
from cloudless.resources.workflow.model import WorkflowSpec
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Failure, Run, Token
from cloudless.workflow.engine.payloads.masking import Mask, mask_of
from cloudless.workflow.engine.tokens.sensors import NOT_READY
from cloudless.workflow.engine.values import json_values

LEASE_MS: Final = 30_000
LEASE_MS_MAX: Final = 7 * 86_400_000
WAIT_MS_MAX: Final = 60_000
TASKS_MAX: Final = 1000
RETRIES_MAX: Final = 100_000
_WAIT_WITHOUT_DEADLINE_S: Final = 25  # such a call is ended after 30 s
_ANSWER_S: Final = 0.5  # that a poll leaves of its deadline


def _choice(request: Any) -> people.TaskSelector:
    """Returns the task selector made of the request's token, step and key."""
    return people.TaskSelector(request.token, request.step, request.key)


def _tasks(
    found: Sequence[tuple[Graph, Run, Token]], persons: Mapping[str, people.Person], whole: bool
) -> list[pb.HumanTask]:
    """Builds the tasks' messages, masked unless the caller may complete them. `persons` has the caller in each
    namespace."""
    masks: dict[int, Mask] = {}  # making one reads all the run's values
    tasks = []
    for graph, run, token in found:
        person = persons[run.header.origin.namespace]
        may_complete = person.may_complete(token)
        if not may_complete and run.id not in masks:
            masks[run.id] = mask_of(graph, run)
        task = views.human_task(graph, run, token, whole=whole, mask=None if may_complete else masks[run.id])
        task.may_complete, task.may_release = may_complete, bool(token.holder) and person.may_release(graph, token)
        tasks.append(task)
    return tasks


async def _shown(graph: Graph, run: Run, token: Token) -> pb.HumanTask:
    """Returns the full message of one task, as the caller may see it."""
    namespace = run.header.origin.namespace
    (task,) = await work_pool.compute(namespace, _tasks, [(graph, run, token)], {namespace: person_in(namespace)}, True)
    return task


def _camunda_schema(spec: bytes, headers: dict[str, str], input_json: str) -> str:
    """Returns the JSON Schema text of a Camunda user task's form, from the serialized workflow spec."""
    from cloudless.resources.workflow.bpmn.forms import schema_text

    variables = json_values.decode(input_json or json_values.NULL)
    return schema_text(from_proto(workflow_pb2.WorkflowSpec.FromString(spec), WorkflowSpec), headers, variables)


def _camunda_form(spec: bytes, headers: dict[str, str]) -> str:
    """Returns the Camunda form that the task's headers name in the serialized spec, or ""."""
    from cloudless.resources.workflow.bpmn.files import form_of

    return form_of(from_proto(workflow_pb2.WorkflowSpec.FromString(spec), WorkflowSpec), headers) or ""


async def _task_of(done: OperationResult) -> pb.HumanTask | None:
    """Returns the task that an operation acted on, or None if it has ended since an earlier copy of the request."""
    token = done.run.tokens.get(int(done.answer.partition(" ")[0]))
    return None if token is None else await _shown(done.graph, done.run, token)


class HumanTaskService:
    def __init__(self, backend: Backend) -> None:
        self._engine = engine_of(backend)

    def _acting(self, request: Any) -> tuple[Target, people.TaskSelector, people.Person]:
        """Returns the target run, the task selector and the caller of a request."""
        target = callers.target_of(self._engine, request, request.run_id)
        person = person_in(target.namespace)
        return target, _choice(request), person.as_backend() if getattr(request, "as_backend", False) else person

    async def ListHumanTasks(self, request: pb.ListHumanTasksRequest, _: Any) -> pb.ListHumanTasksResponse:
        """Returns a page of the open human tasks that the caller may see, or with `mine` may complete."""
        persons: dict[str, people.Person] = {}

        def wanted(run: Run, token: Token) -> bool:
            """Returns whether the task passes the request's filters and the caller may see or complete it."""
            if request.undelivered and not views.undelivered_code(run, token):
                return False
            namespace = run.header.origin.namespace
            if namespace not in persons:
                persons[namespace] = person_in(namespace)
            return persons[namespace].may_complete(token) if request.mine else persons[namespace].may_see(token)

        visible = partial(callers.lists, request, role=Role.TASKS)
        found, next_page_token = await listing.tokens(self._engine, index.HUMAN, request, visible=visible, where=wanted)
        state = self._engine.store.snapshot.state  # that of the page, so it has the version of each run
        tasks = await work_pool.compute(current().caller.share, _tasks, found, persons, False)
        if request.with_process:
            processes: dict[int, pb.HumanTaskProcess] = {}
            for task, (graph, _run, token) in zip(tasks, found, strict=True):
                if task.version not in processes:
                    version = find_version(state, task.namespace, task.workflow, task.version)
                    assert version is not None, "a live run keeps its version"
                    processes[task.version] = views.process(version)
                work = graph.nodes[token.node].work
                task.process.CopyFrom(processes[task.version])
                task.headers.update(work.headers if work else {})
        return pb.ListHumanTasksResponse(tasks=tasks, next_page_token=next_page_token)

    async def GetHumanTask(self, request: pb.GetHumanTaskRequest, _: object) -> pb.GetHumanTaskResponse:
        version, run = await reading.load(self._engine, namespace_or_default(request.namespace), request.run_id)
        graph = graph_of(version)
        task = await _shown(graph, run, _choice(request).of(graph, run, person_in(version.namespace)))
        if task.type == "user" and task.headers:  # an embedded form needs the whole file parsed
            task.schema_json = await work_pool.run(
                version.namespace, _camunda_schema, version.spec, dict(task.headers), task.input_json
            )
        if request.with_process:
            task.process.CopyFrom(views.process(version))
            task.process.form = await work_pool.run(version.namespace, _camunda_form, version.spec, dict(task.headers))
        return pb.GetHumanTaskResponse(task=task)

    async def ClaimHumanTask(self, request: pb.ClaimHumanTaskRequest, _: object) -> pb.ClaimHumanTaskResponse:
        done = await people.claim(self._engine, *self._acting(request), assignee=request.assignee, force=request.force)
        return pb.ClaimHumanTaskResponse(task=await _task_of(done))

    async def ReleaseHumanTask(self, request: pb.ReleaseHumanTaskRequest, _: object) -> pb.ReleaseHumanTaskResponse:
        done = await people.release(self._engine, *self._acting(request))
        return pb.ReleaseHumanTaskResponse(task=await _task_of(done))

    async def CompleteHumanTask(self, request: pb.CompleteHumanTaskRequest, _: object) -> pb.CompleteHumanTaskResponse:
        output = await canonical_json(request.namespace, request.output_json, "the output")
        done = await people.complete(
            self._engine, *self._acting(request), output, request.comment, ignore_form=request.ignore_form
        )
        return pb.CompleteHumanTaskResponse(step=done.answer.partition(" ")[2], phase=done.run.header.phase.value)

    async def DecideHumanTask(self, request: pb.DecideHumanTaskRequest, _: object) -> pb.DecideHumanTaskResponse:
        """Completes an approval task with the verdict and comment, and returns the step and run's phase."""
        if not request.HasField("approved"):
            raise InvalidArgument("approved is required: true or false", reason="FieldRequired")
        note_for_audit(detail="approved" if request.approved else "rejected")
        output = json_values.encode({"approved": request.approved})
        done = await people.complete(self._engine, *self._acting(request), output, request.comment, approval=True)
        return pb.DecideHumanTaskResponse(step=done.answer.partition(" ")[2], phase=done.run.header.phase.value)


def _attempt(request: pb.CompleteTaskRequest | pb.FailTaskRequest | pb.RenewTaskRequest) -> workers.Attempt:
    """Returns the identity of the task attempt that the request names."""
    task = request.id
    number = in_range(task.attempt, "attempt", 2**31)
    return workers.Attempt(namespace_or_default(request.namespace), task.run_id, task.token, number, task.key)


def _parse_poll(request: pb.PollTasksRequest, namespace: str) -> Poll:
    """Validates the request, and returns a poll with defaults for its worker, lease and limit."""
    actor = current().caller.actor
    return Poll(
        (index.WORKER, namespace, short_text(required(request.type, "type"), "type")),
        short_text(request.worker, "worker") or actor,
        in_range(request.lease_ms, "lease_ms", LEASE_MS_MAX) or LEASE_MS,
        in_range(request.limit, "limit", TASKS_MAX) or 1,
        actor,
    )


def _optional(request: pb.FailTaskRequest | pb.RenewTaskRequest, field: str, highest: int) -> int | None:
    """Returns an optional number after checking its range, or None if the field is unset."""
    return in_range(getattr(request, field), field, highest) if request.HasField(field) else None


class WorkerService:
    def __init__(self, backend: Backend) -> None:
        self._engine = engine_of(backend)

    async def PollTasks(self, request: pb.PollTasksRequest, context: Any) -> pb.PollTasksResponse:
        """Leases tasks of the type to the worker, waiting for some within the request's time and deadline."""
        poll, remaining_s = _parse_poll(request, namespace_or_default(request.namespace)), context.time_remaining()
        wait_s = in_range(request.wait_ms, "wait_ms", WAIT_MS_MAX) / 1000
        wait_s = min(wait_s, _WAIT_WITHOUT_DEADLINE_S if remaining_s is None else max(0, remaining_s - _ANSWER_S))
        if not wait_s:  # it has one look, which must show what was started on another coordinator
            await self._engine.store.read_barrier()
        return pb.PollTasksResponse(tasks=await self._tasks(await self._engine.polls.poll(poll, wait_s)))

    async def _tasks(self, leased: Sequence[Leased]) -> list[pb.WorkerTask]:
        """Builds the messages of leased tasks with their whole input, and skips those whose input is invalid."""
        tasks = []
        for lease in leased:
            task = views.worker_task(lease)
            with contextlib.suppress(InvalidArgument):  # it has become an incident
                task.input_json = await inputs.whole(self._engine, lease.run, lease.token, task.input_json)
                tasks.append(task)
        return tasks

    async def RenewTask(self, request: pb.RenewTaskRequest, _: object) -> pb.RenewTaskResponse:
        """Extends the task's lease, sets its retries, or both, and returns the end of the lease."""
        retries = _optional(request, "retries", RETRIES_MAX)
        lease_ms = in_range(request.lease_ms, "lease_ms", LEASE_MS_MAX) or (LEASE_MS if retries is None else 0)
        until_ms = await workers.renew(self._engine, _attempt(request), lease_ms=lease_ms, retries=retries)
        return pb.RenewTaskResponse(lease_until_ms=until_ms)

    async def CompleteTask(self, request: pb.CompleteTaskRequest, _: object) -> pb.CompleteTaskResponse:
        """Completes the task, optionally leases the next ones, and reports if its output was rejected."""
        task, then = _attempt(request), None
        if request.HasField("next"):
            if request.next.namespace not in ("", task.namespace) or request.next.wait_ms:
                raise InvalidArgument("next can have no other namespace, and cannot wait", reason="BadValue")
            then = _parse_poll(request.next, task.namespace)
        output = await canonical_json(request.namespace, request.output_json, "the output")
        failure, leased = await workers.complete(self._engine, task, output, actor=current().caller.actor, then=then)
        # A sensor's worker has done nothing wrong if its output is not the awaited one.
        rejection = "" if failure is None or failure.code == NOT_READY else f"{failure.code}: {failure.message}"
        return pb.CompleteTaskResponse(tasks=await self._tasks(leased), rejection=rejection)

    async def FailTask(self, request: pb.FailTaskRequest, _: object) -> pb.FailTaskResponse:
        """Fails the task's attempt with the worker's error, retries, delay, payload and variables."""
        task = _attempt(request)
        if request.business and (request.HasField("retries") or request.HasField("delay_ms")):
            raise InvalidArgument(
                "a business error is never retried: leave out retries and delay_ms", reason="BadValue"
            )
        event = events.Fail(
            task.token,
            task.attempt,
            Failure(short_text(request.code, "code") or "WorkerError", request.message, request.business),
            retries=_optional(request, "retries", RETRIES_MAX),
            delay_ms=_optional(request, "delay_ms", LEASE_MS_MAX),
            payload=await canonical_json(request.namespace, request.payload_json, "the payload"),
            actor=current().caller.actor,
        )
        variables = request.variables_json and await canonical_json(
            request.namespace, request.variables_json, "the variables"
        )
        await workers.fail(self._engine, task, event, variables=variables)
        return pb.FailTaskResponse()
