"""Implements `WorkflowRunService`."""

from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing
from functools import partial
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import run_pb2 as pb
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import Backend, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.workflows.api import callers, listing, operations, reading, retention, views
from cloudless.coordinator.workflows.api.callers import canonical_json
from cloudless.coordinator.workflows.api.watching import Watches
from cloudless.coordinator.workflows.runs import index
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.starts import StartRequest
from cloudless.core.model import Role
from cloudless.errors import InvalidArgument
from cloudless.identity.channel import IDEMPOTENCY_KEY_METADATA
from cloudless.observe import tracing
from cloudless.workflow.engine import limits
from cloudless.workflow.engine.model import events
from cloudless.workflow.engine.model.run import ROOT_TOKEN, Phase

_DATE_MS_MAX: Final = 253_402_214_400_000  # in the year 9999
_PHASES: Final = {phase.value.lower(): phase for phase in Phase}


def _phase(text: str, allowed: Sequence[Phase] = tuple(Phase)) -> Phase:
    """Parses a phase's name in any case, and raises InvalidArgument unless it is an allowed one."""
    if (phase := _PHASES.get(text.lower())) is None or phase not in allowed:
        raise InvalidArgument(f"the phase must be one of {', '.join(allowed)}, not {text[:40]!r}", reason="BadValue")
    return phase


def _few(values: Sequence[Any], field: str) -> tuple[Any, ...]:
    """Returns the values without duplicates. Raises InvalidArgument if there are too many."""
    if len(values) > limits.TOKENS_MAX:
        raise InvalidArgument(f"{field} may have at most {limits.TOKENS_MAX} entries", reason="BadValue")
    return tuple(dict.fromkeys(values))


async def _brief(done: operations.OperationResult) -> pb.WorkflowRun:
    return await work_pool.compute(done.run.header.origin.namespace, views.brief, done.graph, done.run)


class RunService:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._engine = engine_of(backend)
        self._watches = Watches(self._engine)

    def _target(self, request: Any) -> operations.Target:
        return callers.target_of(self._engine, request, request.id)

    async def StartWorkflowRun(self, request: pb.StartWorkflowRunRequest, _: Any) -> pb.StartWorkflowRunResponse:
        """Starts a run, or finds the one with the same key, and returns it with whether it is new."""
        call, dated = current(), request.HasField("date_ms")
        start = StartRequest(
            namespace_or_default(request.namespace),
            required(request.workflow, "workflow"),
            await canonical_json(request.namespace, request.input_json, "the input"),
            actor=call.caller.actor,
            cause="task" if request.by_task else "manual",
            key=callers.short_text(request.key or call.metadata.get(IDEMPOTENCY_KEY_METADATA, ""), "key"),
            date_ms=callers.in_range(request.date_ms, "date_ms", _DATE_MS_MAX) if dated else None,
            run_after_ms=callers.in_range(request.run_after_ms, "run_after_ms", _DATE_MS_MAX),
            traceparent=tracing.traceparent(),
            at=_few(request.at, "at"),
        )
        repeat = None if start.key else callers.repeat_of(self._engine, request)
        done = await operations.start(self._engine, start, version=request.version, repeat=repeat)
        return pb.StartWorkflowRunResponse(run=await _brief(done), created=not (start.key and done.repeated))

    async def GetWorkflowRun(self, request: pb.GetWorkflowRunRequest, _: object) -> pb.GetWorkflowRunResponse:
        namespace = namespace_or_default(request.namespace)
        run, progress = await reading.load_with_progress(self._engine, namespace, request.id)
        return pb.GetWorkflowRunResponse(
            run=await work_pool.compute(namespace, views.detailed, progress.graph, run, progress)
        )

    async def ListWorkflowRuns(self, request: pb.ListWorkflowRunsRequest, _: Any) -> pb.ListWorkflowRunsResponse:
        caller = current().caller
        wanted = listing.RunFilter(
            "" if request.all_namespaces else namespace_or_default(request.namespace),
            lambda namespace: caller.may(Role.VIEWER, namespace),
            workflow=request.workflow,
            version=request.version,
            phases=[_phase(phase) for phase in request.phases],
            key=request.key,
            cause=request.cause,
            parent=request.parent,
            since_ms=request.since_ms,
            until_ms=request.until_ms,
        )
        limit, after = listing.page_size(request.page_size), listing.position(request.page_token, 2)
        rows, total = await self._engine.store.tables.read(
            lambda view: (
                listing.runs(view, wanted, after=after, limit=limit + 1, oldest_first=request.oldest_first),
                listing.count(view, wanted) if request.count else 0,
            )
        )
        response = pb.ListWorkflowRunsResponse(runs=map(views.listed, rows[:limit]), total=total)
        for shown in response.runs:
            if not shown.expires_ms and (live := self._engine.live(shown.namespace, shown.id)) is not None:
                shown.incidents = len(views.incidents_of(live[1]))
        if len(rows) > limit:
            response.next_page_token = f"{rows[limit - 1].created_ms}.{rows[limit - 1].id}"
        return response

    async def WatchWorkflowRun(
        self, request: pb.WatchWorkflowRunRequest, _: object
    ) -> AsyncIterator[pb.WatchWorkflowRunResponse]:
        """Yields the run's detailed state at each change, or only its outcome if that is asked for."""
        namespace = namespace_or_default(request.namespace)
        if request.outcome_only:
            graph, run = await self._watches.outcome(namespace, request.id)
            yield pb.WatchWorkflowRunResponse(run=await work_pool.compute(namespace, views.detailed, graph, run, None))
            return
        async with aclosing(self._watches.states(namespace, request.id)) as states:
            async for run, progress in states:
                shown = await work_pool.compute(namespace, views.detailed, progress.graph, run, progress)
                yield pb.WatchWorkflowRunResponse(run=shown)

    async def ListWorkflowRunHistory(
        self, request: pb.ListWorkflowRunHistoryRequest, _: Any
    ) -> pb.ListWorkflowRunHistoryResponse:
        limit, (after,) = listing.page_size(request.page_size, 500), listing.position(request.page_token, 1) or (0,)
        namespace = namespace_or_default(request.namespace)
        version, run = await reading.load(self._engine, namespace, request.id)
        after, types, phase = max(after, request.after), _few(request.types, "types"), run.header.phase
        records, more = await self._engine.store.tables.read(
            lambda view: reading.history_page(view, run.id, after=after, step=request.step, limit=limit, types=types)
        )
        if graph_of(version).definition.mask:  # its mask must know the values of the newest record
            version, run = await reading.load(self._engine, namespace, request.id)
        return pb.ListWorkflowRunHistoryResponse(
            records=await work_pool.compute(namespace, views.history, graph_of(version), run, records),
            next_page_token=str(records[-1].sequence) if more else "",
            phase=phase.value,
        )

    async def GetWorkflowRunContext(
        self, request: pb.GetWorkflowRunContextRequest, _: object
    ) -> pb.GetWorkflowRunContextResponse:
        """Returns the context that a token of the run sees, by default the root, and any asked scopes."""
        version, run = await reading.load(self._engine, namespace_or_default(request.namespace), request.id)
        share, graph = version.namespace, graph_of(version)
        context = await work_pool.compute(share, views.context, graph, run, request.token or ROOT_TOKEN)
        if request.scopes:
            context.scopes_json = await work_pool.compute(share, views.scopes, graph, run)
        return context

    async def CancelWorkflowRun(self, request: pb.CancelWorkflowRunRequest, _: object) -> pb.CancelWorkflowRunResponse:
        """Ends the run with the requested final phase, by default Cancelled, stopping its exit steps too."""
        target = self._target(request)
        phase = _phase(request.phase or Phase.CANCELLED, [ended for ended in Phase if ended.finished])
        event = events.Cancel(request.reason, phase, stops_exit=True, actor=target.actor)
        return pb.CancelWorkflowRunResponse(run=await _brief(await operations.cancel(self._engine, target, event)))

    async def RerunWorkflowRun(self, request: pb.RerunWorkflowRunRequest, _: Any) -> pb.RerunWorkflowRunResponse:
        """Reruns the named steps and, unless `only`, their dependents, optionally on the latest version."""
        target = self._target(request)
        event = events.Rerun(_few(request.steps, "steps"), not request.only, request.keep_items, actor=target.actor)
        done = await operations.rerun(self._engine, target, event, latest=request.latest)
        return pb.RerunWorkflowRunResponse(run=await _brief(done))

    async def MigrateWorkflowRun(
        self, request: pb.MigrateWorkflowRunRequest, _: object
    ) -> pb.MigrateWorkflowRunResponse:
        done = await operations.migrate(self._engine, self._target(request))
        return pb.MigrateWorkflowRunResponse(run=await _brief(done))

    async def DeleteWorkflowRun(self, request: pb.DeleteWorkflowRunRequest, _: Any) -> pb.DeleteWorkflowRunResponse:
        namespace = namespace_or_default(request.namespace)
        await retention.delete_run(self._engine, namespace, request.id, self._backend.write)
        return pb.DeleteWorkflowRunResponse()

    async def ListIncidents(self, request: pb.ListIncidentsRequest, _: Any) -> pb.ListIncidentsResponse:
        visible = partial(callers.lists, request)
        found, next_page_token = await listing.tokens(self._engine, index.INCIDENT, request, visible=visible)
        shown = await work_pool.compute(current().caller.share, views.incidents, found)
        return pb.ListIncidentsResponse(incidents=shown, next_page_token=next_page_token)

    async def ResolveIncident(self, request: pb.ResolveIncidentRequest, _: object) -> pb.ResolveIncidentResponse:
        """Retries, skips or fails the selected incidents, and returns the run and how many were resolved."""
        action: Any = request.action or "retry"
        if action not in ("retry", "skip", "fail"):
            raise InvalidArgument(f"the action must be retry, skip or fail, not {action[:40]!r}", reason="BadValue")
        done = await operations.resolve(
            self._engine,
            self._target(request),
            action,
            token=request.token,
            step=request.step,
            sequence=request.sequence,
        )
        return pb.ResolveIncidentResponse(run=await _brief(done), resolved=int(done.answer))

    async def SetWorkflowRunVariables(
        self, request: pb.SetWorkflowRunVariablesRequest, _: object
    ) -> pb.SetWorkflowRunVariablesResponse:
        target = self._target(request)
        variables = await canonical_json(request.namespace, request.variables_json, "the variables")
        event = events.SetVariables(variables, request.token or ROOT_TOKEN, request.local, actor=target.actor)
        return pb.SetWorkflowRunVariablesResponse(run=await _brief(await operations.send(self._engine, target, event)))

    async def MoveWorkflowRun(self, request: pb.MoveWorkflowRunRequest, _: Any) -> pb.MoveWorkflowRunResponse:
        """Cancels the named tokens or steps of a run and starts others, setting any given variables."""
        if not (request.cancel_tokens or request.cancel_steps or request.start_steps):
            raise InvalidArgument("name a token or step to cancel, or a step to start", reason="FieldRequired")
        target = self._target(request)
        _few(request.start_steps, "start_steps")
        cancelled = _few(request.cancel_tokens, "cancel_tokens")
        done = await operations.move(
            self._engine,
            target,
            events.Move(cancelled, tuple(request.start_steps), request.scope, actor=target.actor),
            cancel_steps=_few(request.cancel_steps, "cancel_steps"),
            variables=request.variables_json
            and await canonical_json(request.namespace, request.variables_json, "the variables"),
        )
        return pb.MoveWorkflowRunResponse(run=await _brief(done))
