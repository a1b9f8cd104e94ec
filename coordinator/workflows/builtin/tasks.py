"""Implements BuiltinWorkerService. The worker runs on a node, so nothing that it sends is trusted."""

from typing import Final

from prometheus_client import Counter

from cloudless.api.v1 import builtin_pb2 as pb
from cloudless.api.v1 import task_pb2
from cloudless.coordinator.access.secrets import consumers
from cloudless.coordinator.access.secrets.access_tokens import refuse_expired
from cloudless.coordinator.access.secrets.encryption import Envelope
from cloudless.coordinator.rpc.access import BUILTIN_WORKER
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import LOCAL, READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.workflows.api import task_links
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.index import BUILTIN
from cloudless.coordinator.workflows.runs.polling import Leased, Poll
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.core.secret import SecretRecord
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.notifications.tasks import ANSWER_CODE
from cloudless.workflow.engine.model import builtin, events
from cloudless.workflow.engine.model.graph import Executor, Graph, Work
from cloudless.workflow.engine.model.run import Failure, Run, Status, Token, task_input
from cloudless.workflow.engine.values import json_values

LEASE_MS: Final = 30_000
WAIT_MS_MAX: Final = 60_000
TASKS_MAX: Final = 100
INFO_BYTES_MAX: Final = 8192
DELAY_MS_MAX: Final = 3_600_000
_TOKENS_MAX: Final = 10**9  # of one attempt

SETTLED = Counter(
    "cloudless_workflow_builtin_attempts_total", "Attempts that the built-in worker ended.", ["type", "result"]
)
AI_TOKENS = Counter("cloudless_workflow_ai_tokens_total", "Tokens that AI providers reported.", ["namespace", "kind"])


class BuiltinTasks:
    """Serves the built-in worker's RPCs. The caller's `name` is its replica, and its `claims` are its namespace."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._engine = engine_of(backend)

    async def PollBuiltinTasks(
        self, request: pb.PollBuiltinTasksRequest, context: object
    ) -> pb.PollBuiltinTasksResponse:
        """Leases built-in tasks of the caller's namespace to it, waiting a limited time for some."""
        caller = current().caller
        poll = Poll((BUILTIN, caller.claims), caller.name, LEASE_MS, _clamp(request.limit, 1, TASKS_MAX), caller.actor)
        leased = await self._engine.polls.poll(poll, _clamp(request.wait_ms, 0, WAIT_MS_MAX) / 1000)
        return pb.PollBuiltinTasksResponse(tasks=[await self._offered(lease) for lease in leased])

    async def _offered(self, leased: Leased) -> pb.BuiltinTask:
        """Builds a leased task's message, and completes the input of a notification."""
        task = _to_proto(leased, self._backend.store.now_ms())
        if task.type == builtin.NOTIFY_TASK:
            notification = self._backend, graph_of(leased.version), leased.run, leased.token
            task.input_json = json_values.encode(await task_links.notification_input(*notification))
            task.has_secrets |= bool(task_links.answer_code(*notification))
        return task

    async def GetBuiltinTaskSecrets(
        self, request: pb.GetBuiltinTaskSecretsRequest, context: object
    ) -> pb.GetBuiltinTaskSecretsResponse:
        """Returns the secret values of a task that the caller has leased. Their names come from the run's version of
        the graph, where no template can reach them."""
        caller = current().caller
        found = self._engine.live(caller.claims, request.task.run_id)
        if found is None:
            raise _no_task()
        token, work = _task(graph_of(found[0]), found[1], request.task)
        if (token.status, token.holder, token.attempt) != (Status.RUNNING, caller.name, request.task.attempt):
            raise FailedPrecondition("this worker has no lease on the task", reason="AttemptEnded")
        named = secrets_of(work)
        note_for_audit(
            namespace=caller.claims,
            resource=f"workflow/{found[0].name}",
            detail=f"run {request.task.run_id}: secrets {', '.join(sorted(set(named.values())))}",
        )
        values = {
            purpose: secret_value(self._backend, caller.claims, reference) for purpose, reference in named.items()
        }
        if token.task_type == builtin.NOTIFY_TASK and (
            code := task_links.answer_code(self._backend, graph_of(found[0]), found[1], token)
        ):
            values[ANSWER_CODE] = code.encode()
        return pb.GetBuiltinTaskSecretsResponse(values=values)

    async def RenewBuiltinTask(
        self, request: pb.RenewBuiltinTaskRequest, context: object
    ) -> pb.RenewBuiltinTaskResponse:
        await self._send(request.task, events.Renew(request.task.token, request.task.attempt, LEASE_MS))
        return pb.RenewBuiltinTaskResponse()

    async def SettleBuiltinTask(
        self, request: pb.SettleBuiltinTaskRequest, context: object
    ) -> pb.SettleBuiltinTaskResponse:
        """Applies a built-in task's result to its run, and counts the result and any AI tokens."""
        info = json_values.canonical(request.info_json, "info")
        if len(info) > INFO_BYTES_MAX or not isinstance(counts := json_values.decode(info) or {}, dict):
            raise InvalidArgument(f"info must be an object of at most {INFO_BYTES_MAX} bytes", reason="InvalidInfo")
        event, result = _event(request, info)
        task_type = await self._send(request.task, event)
        SETTLED.labels(task_type, result).inc()
        for kind in ("prompt", "completion"):
            if isinstance(count := counts.get(f"{kind}Tokens"), int):
                AI_TOKENS.labels(current().caller.claims, kind).inc(_clamp(count, 0, _TOKENS_MAX))
        return pb.SettleBuiltinTaskResponse()

    async def _send(self, attempt: task_pb2.TaskAttempt, event: events.Event) -> str:
        """Sends an event to a built-in task's run, and returns the type of the task."""
        namespace = current().caller.claims

        def decide(transaction: Transaction) -> str:
            """Sends the event to the attempt's run if the task still exists, and returns the task's type."""
            run = transaction.run(namespace, attempt.run_id)
            if run is None:
                raise _no_task()
            token, _ = _task(transaction.graph(run), run, attempt)
            transaction.send(namespace, run.id, event)
            return token.task_type

        return await self._engine.transact(decide, namespace=namespace)


def secret_value(backend: Backend, namespace: str, reference: str) -> bytes:
    """Returns the decrypted value of a NAME/KEY reference. Raises FailedPrecondition."""
    name, _, key = reference.partition("/")
    record = backend.state.table(SecretRecord).get((namespace, name))
    if record is None:
        remedy = f"cloudlessctl secret create generic {name} -n {namespace}"
        raise FailedPrecondition(f"secret {name} does not exist", reason="SecretMissing", remedy=remedy)
    if not consumers.admits(record.secret, builtin.NAME):
        raise FailedPrecondition(
            f"the built-in worker is not an audience of secret {name}",
            reason="SecretWrongAudience",
            remedy=f"write the secret again, with --audience {builtin.NAME} too",
        )
    refuse_expired(record.secret, now_ms=backend.clock.now_ms())
    values = Envelope.of(backend.keyring).open(record)
    if key not in values:
        raise FailedPrecondition(f"secret {name} has no key {key}", reason="SecretKeyMissing")
    return values[key]


def secrets_of(work: Work) -> dict[str, str]:
    """Returns a task's secret references (NAME/KEY) by purpose."""
    prefix = builtin.SECRET_HEADER
    return {name.removeprefix(prefix): value for name, value in work.headers.items() if name.startswith(prefix)}


def _task(graph: Graph, run: Run, attempt: task_pb2.TaskAttempt) -> tuple[Token, Work]:
    """Returns the token and work of a built-in task. Raises NotFound, also if the key differs: another task may reuse
    its numbers after a restore."""
    token = run.tokens.get(attempt.token)
    work = None if token is None else graph.nodes[token.node].work
    if token is None or work is None or work.executor is not Executor.BUILTIN:
        raise _no_task()
    if token.task_type == builtin.CHANNEL_TASK or attempt.attempt < 1 or run.step_key(token) != attempt.key:
        raise _no_task()
    return token, work


def _no_task() -> NotFound:
    return NotFound("this built-in task has ended, or never existed", reason="TaskNotFound")


def _event(request: pb.SettleBuiltinTaskRequest, info: str) -> tuple[events.Event, str]:
    """Returns the event for a task's outcome, and the result's label for metrics."""
    token, attempt, outcome = request.task.token, request.task.attempt, request.WhichOneof("outcome")
    if outcome == "output_json":
        output = json_values.canonical(request.output_json, "the output")
        return events.Complete(token, attempt, output, info), "succeeded"
    if outcome == "abandoned":
        return events.Lose(token, attempt, "the built-in worker stopped", info), "abandoned"
    if outcome is None:
        raise InvalidArgument("an outcome is required", reason="FieldRequired")
    failure = request.failure
    event = events.Fail(
        token,
        attempt,
        Failure(failure.code or "WorkerError", failure.message, bool(failure.business_payload_json)),
        retries=0 if failure.permanent else None,
        delay_ms=_clamp(failure.delay_ms, 0, DELAY_MS_MAX) or None,
        incident=failure.incident,
        payload=json_values.canonical(failure.business_payload_json, "the payload"),
        info=info,
    )
    return event, "failed"


def _to_proto(leased: Leased, now_ms: int) -> pb.BuiltinTask:
    """Returns the message for a leased task, removing a lineage task's message if the run is masked."""
    run, token = leased.run, leased.token
    graph, text = graph_of(leased.version), task_input(run, token)
    work = graph.nodes[token.node].work
    assert work is not None
    if token.task_type == "lineage" and (graph.definition.mask or graph.definition.redact):
        text = _without_message(text)
    return pb.BuiltinTask(
        task=task_pb2.TaskAttempt(run_id=run.id, token=token.id, attempt=token.attempt, key=run.step_key(token)),
        type=token.task_type,
        input_json=text,
        has_secrets=bool(secrets_of(work)),
        lease_ms=LEASE_MS,
        timeout_ms=max(1, token.deadline_ms - now_ms) if token.deadline_ms else 0,
    )


def _without_message(text: str) -> str:
    """Returns a lineage event without its error's message, which may quote a masked value that the run no longer
    holds."""
    given = json_values.decode(text)
    if not (error := given["event"]["error"]):
        return text
    return json_values.encode(given | {"event": given["event"] | {"error": error | {"message": ""}}})


def _clamp(value: int, low: int, high: int) -> int:
    return max(low, min(value, high))


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["BuiltinWorkerService"],
    BuiltinTasks,
    (
        # The history of each run records its attempts.
        Method("PollBuiltinTasks", BUILTIN_WORKER, LOCAL, None),
        Method("GetBuiltinTaskSecrets", BUILTIN_WORKER, READ, None, audit=Audit.SECRET),
        Method("RenewBuiltinTask", BUILTIN_WORKER, WRITE, None, audit=Audit.DENIALS),
        Method("SettleBuiltinTask", BUILTIN_WORKER, WRITE, None, audit=Audit.DENIALS),
    ),
)
