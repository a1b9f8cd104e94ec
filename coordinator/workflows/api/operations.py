"""Performs operator actions on runs. Each function returns the updated run; `advance` decides what is allowed."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Literal

from cloudless.coordinator.workflows.api import migrations, reading, repeats
from cloudless.coordinator.workflows.jobs import bucket
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.coordinator.workflows.runs.transaction import Outdated, Transaction
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Role, Run, Status


@dataclass(frozen=True, slots=True)
class Target:
    """Identifies a run, the actor of an operation on it, and the request id."""

    namespace: str
    run_id: int
    actor: str = ""
    request: repeats.Request | None = None


@dataclass(frozen=True, slots=True)
class OperationResult:
    """Holds a run after an operation. `repeated` means that an earlier copy of the request made the change."""

    graph: Graph
    run: Run
    answer: str = ""
    repeated: bool = False


def _changed(transaction: Transaction, run_id: int, answer: str) -> OperationResult | str:
    """Returns the result with the run that this transaction has changed, or only the answer if it changed none."""
    pending = transaction.runs.get(run_id)
    return answer if pending is None else OperationResult(graph_of(pending.version), pending.run, answer)


async def _done(engine: RunEngine, namespace: str, run_id: int, result: OperationResult | str) -> OperationResult:
    """Returns the result, or for a repeated request's bare answer, loads the run to build one."""
    if isinstance(result, OperationResult):
        return result
    version, run = await reading.load(engine, namespace, run_id)
    return OperationResult(graph_of(version), run, result, repeated=True)


async def start(
    engine: RunEngine, request: starts.StartRequest, *, version: int = 0, repeat: repeats.Request | None = None
) -> OperationResult:
    """Starts a run, or returns the one with the same key or request id. Only a start with a key reads the disk: a key
    lasts as long as its run."""

    def check(transaction: Transaction) -> None:
        """Raises unless the requested version is current, a needed bucket exists, and a run may begin at the requested
        steps."""
        current = starts.version_in(transaction.state, request.namespace, request.workflow)
        if version not in (0, current.uid):
            raise FailedPrecondition(
                f"version {version} of {request.workflow} is not the current one", reason="VersionNotCurrent"
            )
        if request.cause != "inference":
            bucket.require(transaction.state, current)
        graph = graph_of(current)
        nodes = [graph.nodes[step] for step in request.at if step in graph.nodes]
        internal = [node.id for node in nodes if node.hidden or not node.id]
        if internal and request.cause != "inference":
            raise InvalidArgument(f"the workflow has no top-level step {internal[0]!r}", reason="StepNotFound")
        if any(graph.root.dag or node.host for node in nodes if node.id not in internal):
            raise FailedPrecondition(
                "a run cannot begin at a boundary event, or at a step that is ordered by `needs`",
                reason="NotMovable",
                remedy="leave out `at`, or rerun an earlier run from that step",
            )

    def begin(transaction: Transaction) -> str:
        """Runs the precondition check, starts the run, and returns its id as text."""
        check(transaction)
        return str(starts.start(transaction, request).id)

    def without_key(transaction: Transaction) -> OperationResult | str:
        """Starts the run at most once per request id, and returns the operation's result."""
        answer = repeats.once(transaction, repeat, lambda: begin(transaction))
        return _changed(transaction, int(answer), answer)

    def with_key(transaction: Transaction, found: int) -> OperationResult | str:
        """Returns the id of the run that already has the key, or else starts one and returns the result."""
        if found:
            return str(found)
        check(transaction)
        return _changed(transaction, starts.start_once(transaction, request, found)[0], "")

    while True:
        if request.key:
            result = await engine.transact_on(
                lambda view: starts.run_with_key(view, request), with_key, namespace=request.namespace
            )
        else:
            result = await engine.transact(without_key, namespace=request.namespace)
        try:
            return await _done(
                engine, request.namespace, 0 if isinstance(result, OperationResult) else int(result), result
            )
        except NotFound:
            if not request.key:  # else its run was deleted just now, which has freed the key
                raise


async def change(engine: RunEngine, target: Target, act: Callable[[Transaction, Run], str | None]) -> OperationResult:
    """Calls `act` with the live run, once for each request. Raises FailedPrecondition (RunFinished), NotFound."""

    def live(transaction: Transaction) -> str:
        """Applies the action to the live run and returns its answer, or raises `NotFound`."""
        run = transaction.run(target.namespace, target.run_id)
        if run is None:
            raise NotFound("the run is not live", reason="RunNotLive")
        return act(transaction, run) or ""

    def decide(transaction: Transaction) -> OperationResult | str:
        """Applies the action at most once per request id, and returns the operation's result."""
        answer = repeats.once(transaction, target.request, lambda: live(transaction))
        return _changed(transaction, target.run_id, answer)

    try:
        result = await engine.transact(decide, namespace=target.namespace)
    except NotFound as error:
        if error.reason != "RunNotLive":
            raise
        _, run = await reading.load(engine, target.namespace, target.run_id)
        raise FailedPrecondition(f"run {run.id} has ended: {run.header.phase}", reason="RunFinished") from None
    return await _done(engine, target.namespace, target.run_id, result)


async def send(engine: RunEngine, target: Target, event: events.Event) -> OperationResult:
    """Applies the event to the target run in a transaction, and returns the updated run."""

    def act(transaction: Transaction, _: Run) -> None:
        transaction.send(target.namespace, target.run_id, event)

    return await change(engine, target, act)


async def cancel(engine: RunEngine, target: Target, event: events.Cancel) -> OperationResult:
    """Cancels a run. One that has already ended in the wanted phase stays as it is."""
    try:
        return await send(engine, target, event)
    except FailedPrecondition as error:
        done = await _done(engine, target.namespace, target.run_id, "")
        if error.reason != "RunFinished" or done.run.header.phase is not event.phase:
            raise
        return done


async def migrate(engine: RunEngine, target: Target) -> OperationResult:
    """Moves a live run to its workflow's current version. One that is already on it stays as it is."""

    def act(transaction: Transaction, run: Run) -> None:
        """Migrates the run to the workflow's current version, if it needs that."""
        if planned := migrations.to_current(transaction, transaction.version(run), actor=target.actor):
            transaction.migrate(run, *planned)

    try:
        return await change(engine, target, act)
    except FailedPrecondition as error:
        if error.reason != "RunFinished":
            raise
        remedy = f"resume it with: cloudlessctl workflow rerun run/{target.run_id} --latest"
        raise FailedPrecondition(error.message, reason=error.reason, remedy=remedy) from None


async def rerun(engine: RunEngine, target: Target, event: events.Rerun, *, latest: bool = False) -> OperationResult:
    """Reruns steps of a live or finished run; with `latest`, on the current version of the workflow."""
    namespace, run_id = target.namespace, target.run_id

    def act(transaction: Transaction, found: reading.Archived | None) -> str:
        """Sends the rerun event to a live run or revives a finished one, on the latest version if asked."""
        plan = partial(migrations.to_current, transaction, actor=event.actor, rerun=event)
        if (run := transaction.run(namespace, run_id)) is not None:
            if latest and (planned := plan(transaction.version(run))):
                transaction.migrate(run, *planned)
            else:
                transaction.send(namespace, run_id, event)
        elif found is None:
            raise Outdated  # it has finished since the lookup
        elif latest and (planned := plan(found.version)):
            transaction.revive(planned[0], found.parts, planned[1])
        else:
            transaction.revive(found.version, found.parts, event)
        return ""

    def decide(transaction: Transaction, found: reading.Archived | None) -> OperationResult | str:
        return _changed(transaction, run_id, repeats.once(transaction, target.request, lambda: act(transaction, found)))

    await engine.store.read_barrier()  # the lookup raises if it does not know the run
    result = await engine.transact_on(
        lambda view: reading.archived(view, namespace, run_id), decide, namespace=namespace
    )
    return await _done(engine, namespace, run_id, result)


async def resolve(
    engine: RunEngine,
    target: Target,
    action: Literal["retry", "skip", "fail"],
    *,
    token: int = 0,
    step: str = "",
    sequence: int = 0,
) -> OperationResult:
    """Resolves the incidents that match. The answer is their number, which is smaller if one entry cannot hold all."""

    def act(transaction: Transaction, run: Run) -> str:
        """Resolves the run's matching incidents, and returns their count as text."""
        chosen = [
            candidate
            for candidate in run.tokens.values()
            if candidate.status is Status.INCIDENT
            if token in (0, candidate.id) and step in ("", candidate.node) and sequence in (0, candidate.incident)
        ]
        if not chosen:
            which = "such incident" if token or step or sequence else "incident"
            raise FailedPrecondition(f"run {run.id} has no {which}", reason="NoIncident")
        resolved = 0
        for stuck in chosen:
            now = run.tokens.get(stuck.id)  # resolving one may end others
            if now is not None and now.incident == stuck.incident and not (resolved and transaction.full):
                run = transaction.send(target.namespace, run.id, events.Resolve(stuck.id, action, actor=target.actor))
                resolved += 1
        return str(resolved)

    return await change(engine, target, act)


async def move(
    engine: RunEngine, target: Target, event: events.Move, *, cancel_steps: Sequence[str] = (), variables: str = ""
) -> OperationResult:
    """Sends `event`, extended to cancel every token at `cancel_steps`. `variables` are set first."""

    def act(transaction: Transaction, run: Run) -> None:
        """Sets any variables, and sends the move that cancels the chosen tokens and starts new ones."""
        cancelled = dict.fromkeys(event.cancel)
        for step in cancel_steps:
            there = [token.id for token in run.tokens.values() if token.node == step and token.role in _OF_A_STEP]
            if not there:
                raise FailedPrecondition(f"run {run.id} has no token at step {step[:60]!r}", reason="NoTokenThere")
            cancelled |= dict.fromkeys(there)
        if variables:
            transaction.send(target.namespace, run.id, events.SetVariables(variables, actor=event.actor))
        whole = events.Move(tuple(cancelled), event.start, event.scope, actor=event.actor)
        transaction.send(target.namespace, run.id, whole)

    return await change(engine, target, act)


_OF_A_STEP = (Role.STEP, Role.BODY)
