"""Applies workers' reports about their tasks. It reads the disk only when a report comes too late, or again."""

from collections.abc import Iterable
from dataclasses import dataclass
from typing import Final

from cloudless.coordinator.workflows.api import reading
from cloudless.coordinator.workflows.api.progress import failure_in
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.polling import Leased, Poll
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Executor, Node
from cloudless.workflow.engine.model.history import HistoryRecord, Type
from cloudless.workflow.engine.model.run import Failure, Role, Token
from cloudless.workflow.engine.tokens.sensors import NOT_READY
from cloudless.workflow.engine.values import json_values

_TOO_LATE: Final = frozenset({"TaskNotFound", "AttemptEnded"})
# The failures that the engine makes of a result.
_REJECTIONS: Final = frozenset({"InvalidOutput", "VariablesTooLarge", "RunTooLarge", "LiveRunsTooLarge", NOT_READY})


@dataclass(frozen=True, slots=True)
class Attempt:
    """Identifies an attempt of a task. `attempt` 0 is the current one, and an empty `key` is not checked."""

    namespace: str
    run_id: int
    token: int
    attempt: int = 0
    key: str = ""


def _is_for_worker(node: Node) -> bool:
    return node.work is not None and node.work.executor is Executor.WORKER


def _token(transaction: Transaction, task: Attempt) -> Token:
    """Returns the live token of a worker's task. Raises NotFound (TaskNotFound) or FailedPrecondition (NotATask)."""
    run = transaction.run(task.namespace, task.run_id)
    token = None if run is None else run.tokens.get(task.token)
    if run is None or token is None or task.key not in ("", run.step_key(token)):
        raise NotFound(f"task {task.token} of run {task.run_id} has ended, or never existed", reason="TaskNotFound")
    if token.role is Role.BODY or not _is_for_worker(transaction.graph(run).nodes[token.node]):
        raise FailedPrecondition(f"token {token.id} of run {run.id} is not a task for a worker", reason="NotATask")
    return token


async def renew(engine: RunEngine, task: Attempt, *, lease_ms: int, retries: int | None = None) -> int:
    """Renews a task's lease or sets its retries, and returns the end of the lease. Without `lease_ms`, that stays."""

    def decide(transaction: Transaction) -> int:
        """Sets the task's retries and renews its lease as requested, and returns the lease's end."""
        token = _token(transaction, task)
        if task.attempt not in (0, token.attempt):
            raise FailedPrecondition(f"this attempt of step {token.node} has ended", reason="AttemptEnded")
        if retries is not None:
            transaction.send(task.namespace, task.run_id, events.SetRetries(token.id, retries))
        if lease_ms:
            run = transaction.send(task.namespace, task.run_id, events.Renew(token.id, task.attempt, lease_ms))
            token = run.tokens[token.id]
        return token.due_ms

    return await engine.transact(decide, namespace=task.namespace)


async def complete(
    engine: RunEngine, task: Attempt, output: str, *, actor: str, then: Poll | None = None
) -> tuple[Failure | None, list[Leased]]:
    """Completes a task. Returns why its output was rejected, if it was, and the tasks that the same entry has leased
    for `then`."""

    def decide(transaction: Transaction) -> tuple[Failure | None, list[Leased]]:
        """Completes the task, and returns any rejection of its output and the next leased tasks."""
        _token(transaction, task)
        transaction.send(task.namespace, task.run_id, events.Complete(task.token, task.attempt, output, actor=actor))
        rejection = _failure(transaction.runs[task.run_id].history[0])
        return rejection, [] if then is None else engine.polls.lease_ready(transaction, then)

    try:
        return await engine.transact(decide, namespace=task.namespace)
    except (NotFound, FailedPrecondition) as error:
        for record in await _reports(engine, task, error):
            failure = _failure(record)
            if failure is None or (task.attempt and failure.code in _REJECTIONS):
                return failure, []
        raise


async def fail(engine: RunEngine, task: Attempt, event: events.Fail, *, variables: str = "") -> None:
    """Records the failure of an attempt, after setting `variables` on the task. A repeated report succeeds."""

    def decide(transaction: Transaction) -> None:
        """Sets any local variables on the task's token, and sends its failure event."""
        _token(transaction, task)
        if variables:
            local = events.SetVariables(variables, task.token, local=True, actor=event.actor)
            transaction.send(task.namespace, task.run_id, local)
        transaction.send(task.namespace, task.run_id, event)

    try:
        await engine.transact(decide, namespace=task.namespace)
    except (NotFound, FailedPrecondition) as error:
        failures = map(_failure, await _reports(engine, task, error) if task.attempt else ())
        if not any(failure is not None and failure.code == event.failure.code for failure in failures):
            raise


async def _reports(engine: RunEngine, task: Attempt, error: CloudlessError) -> Iterable[HistoryRecord]:
    """Returns the records of a worker's earlier reports about the attempt, if `error` says that it has ended."""
    if error.reason not in _TOO_LATE:
        return ()
    try:
        version, _ = await reading.load(engine, task.namespace, task.run_id)
    except NotFound:
        return ()
    records = await engine.store.tables.read(lambda view: reading.token_history(view, task.run_id, task.token))
    started = next((record for record in records if record.type == Type.STEP_STARTED), None)
    node = None if started is None else graph_of(version).nodes.get(started.node)
    if started is None or node is None or not _is_for_worker(node):
        return ()
    if task.key not in ("", json_values.decode(started.detail)["key"]):
        return ()
    ended = (record for record in records if record.type in (Type.ATTEMPT_SUCCEEDED, Type.ATTEMPT_FAILED))
    return [record for record in ended if record.actor and task.attempt in (0, record.attempt)]


def _failure(record: HistoryRecord) -> Failure | None:
    return failure_in(json_values.decode(record.detail)) if record.type == Type.ATTEMPT_FAILED else None
