"""Implements TriggerService and LineageService."""

import bisect
import heapq
import itertools
from functools import partial
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import asdict, replace

from cloudless.aio import work_pool
from cloudless.api.v1 import lineage_pb2
from cloudless.api.v1 import trigger_pb2 as pb
from cloudless.coordinator.rpc.access import in_filter, in_namespace, namespace_or_default, operate, view, view_visible
from cloudless.coordinator.rpc.backend import Backend, derived_id, refuse_violations, required
from cloudless.coordinator.rpc.call import current, note_for_audit
from cloudless.coordinator.rpc.method import READ, WRITE, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.workflows.api import callers
from cloudless.coordinator.workflows.api.callers import canonical_json
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.runs.transaction import Transaction
from cloudless.coordinator.workflows.sources.status import Sources
from cloudless.coordinator.workflows.triggers import (
    backfills,
    dates,
    loop,
    metrics,
    pipelines,
    pools,
    records,
    schedules,
    timers,
)
from cloudless.coordinator.workflows.triggers.data import dataset_history, lineage
from cloudless.coordinator.workflows.triggers.declarations import scheduled_input
from cloudless.coordinator.workflows.triggers.messages import Message
from cloudless.coordinator.workflows.triggers.records import Backfill, Receipt, Reprocess
from cloudless.core.model import Role
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import InvalidArgument, NotFound
from cloudless.observe import tracing
from cloudless.workflow.engine.payloads import inputs
from cloudless.workflow.engine.values import json_values, schemas

if TYPE_CHECKING:
    from google.protobuf import message

_DATASETS_BYTES_MAX: Final = 2 * 2**20  # in one response


class Triggers:
    def __init__(self, backend: Backend) -> None:
        self._backend, self._engine = backend, engine_of(backend)
        self._catalog = loop.catalog_of(self._engine)

    async def _version(self, request: Any) -> WorkflowVersion:
        """Returns the current version of the request's workflow. On return, the catalog matches the state."""
        await self._engine.index.settle()
        namespace, name = namespace_or_default(request.namespace), required(request.workflow, "workflow")
        version = starts.version_in(self._backend.state, namespace, name)
        note_for_audit(resource=f"workflow/{version.name}")
        return version

    async def _version_for_write(self, request: message.Message) -> WorkflowVersion:
        """Waits for a read barrier, and returns the current version of the request's workflow."""
        await self._backend.store.read_barrier()
        return await self._version(request)

    async def GetTriggers(self, request: pb.GetTriggersRequest, context: object) -> pb.GetTriggersResponse:
        return pb.GetTriggersResponse(triggers=await self._triggers(request))

    async def _triggers(
        self, request: pb.GetTriggersRequest | pb.PauseWorkflowRequest | pb.ResumeWorkflowRequest
    ) -> pb.WorkflowTriggers:
        return triggers_of(self._backend, await self._version(request))

    async def ListPipelines(self, request: pb.ListPipelinesRequest, context: object) -> pb.ListPipelinesResponse:
        """Returns a page of the visible workflows' pipeline statuses, with failed runs and source problems."""
        caller, namespace = current().caller, namespace_or_default(request.namespace)
        size, after = listing.page_size(request), tuple(request.page_token.split("/", 1))
        await self._engine.index.settle()
        table = self._backend.state.table(WorkflowVersion)
        names = {key[0] for key in table} if request.all_namespaces else {namespace}
        visible = {name for name in names if caller.may(Role.VIEWER, name)}
        keys = heapq.nsmallest(size + 1, (key for key in table if key[0] in visible and key > after))
        versions = [table[key] for key in keys[:size] if not table[key].retired]
        waits = pools.long_waits(self._backend.state, self._catalog, self._engine.store.now_ms())
        found = {
            version.uid: pipelines.status_of(
                self._engine, self._catalog, version, waits.get((version.namespace, version.name), ())
            )
            for version in versions
        }
        statuses = {uid: status for uid, status in found.items() if status is not None}
        automatic = {uid for uid, status in statuses.items() if status.scheduled or status.triggered}
        if watched := [version for version in versions if version.uid in automatic]:
            failed = await self._backend.store.tables.read(lambda tables: pipelines.failed_runs(tables, watched))
            for uid, (run_id, code) in failed.items():
                statuses[uid].failed_run, statuses[uid].error_code = run_id, code
        sources = Sources(self._backend.state)
        for version in versions:
            if source := sources.needing_attention(version.namespace, version.name):
                status = statuses.setdefault(
                    version.uid, pb.Pipeline(namespace=version.namespace, workflow=version.name)
                )
                status.source.CopyFrom(source)
        token = "/".join(keys[size - 1]) if len(keys) > size else ""
        return pb.ListPipelinesResponse(pipelines=statuses.values(), next_page_token=token)

    async def PauseWorkflow(self, request: pb.PauseWorkflowRequest, context: object) -> pb.PauseWorkflowResponse:
        changed = await self._set_paused(request, paused=True)
        return pb.PauseWorkflowResponse(changed=changed, triggers=await self._triggers(request))

    async def ResumeWorkflow(self, request: pb.ResumeWorkflowRequest, context: object) -> pb.ResumeWorkflowResponse:
        changed = await self._set_paused(request, paused=False)
        return pb.ResumeWorkflowResponse(changed=changed, triggers=await self._triggers(request))

    async def _set_paused(self, request: pb.PauseWorkflowRequest | pb.ResumeWorkflowRequest, *, paused: bool) -> bool:
        known, actor = await self._version_for_write(request), current().caller.actor
        return await self._engine.transact(
            lambda transaction: schedules.set_paused(transaction, _latest(transaction, known), actor, paused=paused),
            namespace=known.namespace,
        )

    async def CreateBackfill(self, request: pb.CreateBackfillRequest, context: object) -> pb.CreateBackfillResponse:
        """Validates and creates a backfill, or in a dry run returns the dates that would get a run."""
        version, options = await self._version_for_write(request), await _backfill_options(request)
        namespace = version.namespace
        if options["input"] == json_values.NULL:
            options["input"] = await work_pool.compute(namespace, scheduled_input, version)
        schema = graph_of(version).root.schema
        filled = inputs.with_defaults(options["input"], defaults=graph_of(version).definition.input_defaults)
        if schema and (why := await work_pool.compute(namespace, schemas.violation, schema, filled)):
            raise InvalidArgument(f"the input does not match the workflow's schema: {why}", reason="InvalidInput")
        start, end, store = required(request.start, "start"), required(request.end, "end"), self._backend.store
        planned, due = await work_pool.run(
            namespace, partial(backfills.plan, version, start, end, now_ms=store.now_ms())
        )
        wanted = replace(planned, actor=current().caller.actor, request=derived_id("backfill", length=20), **options)
        if request.dry_run:
            logical = await work_pool.run(namespace, dates.logical_dates, backfills.schedule_of(wanted, version), due)
            found = await store.tables.read(lambda tables: dates.look_up(tables, version, logical, manual=True))
            dates_ms = [due_ms for due_ms in due if backfills.gets_run(wanted.reprocess, found[due_ms])]
            preview = replace(wanted, skipped=len(due) - len(dates_ms))
            shown = [logical[due_ms] for due_ms in dates_ms] if wanted.timetable else []
            return pb.CreateBackfillResponse(
                backfill=_backfill(version, preview), dates_ms=dates_ms, logical_dates_ms=shown
            )
        created = await self._engine.transact(
            lambda transaction: backfills.create(transaction, self._catalog, version, wanted), namespace=namespace
        )
        return pb.CreateBackfillResponse(backfill=_backfill(version, created))

    async def ListBackfills(self, request: pb.ListBackfillsRequest, context: object) -> pb.ListBackfillsResponse:
        version = await self._version(request)
        found = backfills.listed(self._backend.state, self._catalog, version)
        return pb.ListBackfillsResponse(backfills=[_backfill(version, backfill) for backfill in found])

    async def CancelBackfill(self, request: pb.CancelBackfillRequest, context: object) -> pb.CancelBackfillResponse:
        known = await self._version_for_write(request)
        note_for_audit(detail=f"backfill={request.id}")
        cancelled = await self._engine.transact(
            lambda transaction: backfills.cancel(transaction, _latest(transaction, known), request.id),
            namespace=known.namespace,
        )
        return pb.CancelBackfillResponse(backfill=_backfill(known, cancelled))

    async def ListPools(self, request: pb.ListPoolsRequest, context: object) -> pb.ListPoolsResponse:
        await self._engine.index.settle()
        namespace = namespace_or_default(request.namespace)
        return pb.ListPoolsResponse(pools=pools.listed(self._backend.state, self._catalog, namespace))

    async def PutPool(self, request: pb.PutPoolRequest, context: object) -> pb.PutPoolResponse:
        if not request.HasField("slots"):  # 0 would stop the pool's tasks
            raise InvalidArgument("slots is required", reason="FieldRequired")
        note_for_audit(detail=f"slots={request.slots}")
        return pb.PutPoolResponse(changed=await self._resize(request, request.slots))

    async def DeletePool(self, request: pb.DeletePoolRequest, context: object) -> pb.DeletePoolResponse:
        return pb.DeletePoolResponse(changed=await self._resize(request, None))

    async def _resize(self, request: pb.PutPoolRequest | pb.DeletePoolRequest, slots: int | None) -> bool:
        """Sets the pool's slots, or deletes the pool for `None`, and returns whether it changed."""
        namespace, name = namespace_or_default(request.namespace), required(request.name, "name")
        refuse_violations(validate_metadata(Metadata("pool", namespace)))
        changed = await self._engine.transact(
            lambda transaction: pools.resize(transaction, self._catalog, namespace, name, slots), namespace=namespace
        )
        note_for_audit(resource=f"pool/{name}")
        return changed

    async def PublishMessage(self, request: pb.PublishMessageRequest, context: object) -> pb.PublishMessageResponse:
        """Publishes a message or signal; returns its receivers, and whether it is buffered or a duplicate."""
        message = await _message(request, ttl_ms=request.ttl_ms, id=request.id, signal=request.signal)
        receipt, duplicate = await self._publish(message)
        return pb.PublishMessageResponse(
            key=receipt.number,
            receivers=_receivers(receipt),
            buffered=receipt.buffered,
            duplicate=duplicate,
            retried=duplicate and receipt.request == message.request,
        )

    async def CorrelateMessage(
        self, request: pb.CorrelateMessageRequest, context: object
    ) -> pb.CorrelateMessageResponse:
        """Delivers a message that must reach a run at once, and returns its key and receivers."""
        receipt, _ = await self._publish(await _message(request, must_correlate=True))
        return pb.CorrelateMessageResponse(key=receipt.number, receivers=_receivers(receipt))

    async def _publish(self, message: Message) -> tuple[Receipt, bool]:
        """Publishes the message, and returns its receipt and whether it was a duplicate."""
        receipt, duplicate = await loop.publish(self._engine, message)
        note_for_audit(resource=f"message/{receipt.number}")
        kept = "buffered" if receipt.buffered else "dropped"
        metrics.PUBLISHED.labels("duplicate" if duplicate else "delivered" if receipt.receivers else kept).inc()
        return receipt, duplicate


def triggers_of(backend: Backend, version: WorkflowVersion) -> pb.WorkflowTriggers:
    """Returns the workflow's pause state, next and last due times, skips, and counts of runs."""
    state, schedule = backend.state, schedules.schedule_of(version)
    position = schedules.for_version(schedules.stored_state(state, version), version)
    times = []
    if schedule is not None and position.timing:
        times.append(schedules.next_due(schedule, position, backend.store.now_ms()))
    if data := records.data_of(state, version, records.TIMERS):
        times.append(timers.next_ms(records.decode(data, records.TimerStates)))
    workflow = loop.catalog_of(engine_of(backend)).workflow(version.namespace, version.name)
    return pb.WorkflowTriggers(
        paused=bool(position.paused_by),
        paused_by=position.paused_by,
        suspended=schedule is not None and schedule.suspend,
        next_due_ms=0 if position.paused_by else min(filter(None, times), default=0),
        last_due_ms=position.last_due_ms,
        skipped=position.skipped,
        skip_reason=position.skip_reason,
        active_runs=workflow.running,
        queued_runs=len(workflow.queued),
    )


def _latest(transaction: Transaction, known: WorkflowVersion) -> WorkflowVersion:
    """Returns the workflow's current version in the transaction's state."""
    return starts.version_in(transaction.state, known.namespace, known.name)


async def _backfill_options(request: pb.CreateBackfillRequest) -> dict[str, Any]:
    """Validates the request, and returns its `reprocess`, `max_active_runs` and canonical `input`."""
    if request.reprocess not in ("", *Reprocess):
        raise InvalidArgument("reprocess is none, failed or all", reason="InvalidBackfill")
    if not 0 <= request.max_active_runs <= backfills.ACTIVE_RUNS_MAX:
        cause = f"a backfill has 1 to {backfills.ACTIVE_RUNS_MAX} active runs at a time"
        raise InvalidArgument(cause, reason="InvalidBackfill")
    text = await canonical_json(request.namespace, request.input_json, "the input")
    if json_values.size(text) > backfills.INPUT_BYTES_MAX:
        raise InvalidArgument("the input of a backfill has at most 16 KiB", reason="ValueTooLarge")
    reprocess = Reprocess(request.reprocess or Reprocess.NONE)
    return {"reprocess": reprocess, "max_active_runs": request.max_active_runs or 1, "input": text}


def _backfill(version: WorkflowVersion, backfill: Backfill) -> pb.Backfill:
    """Converts the backfill to its message, with its number of active runs and any warning."""
    shown = {name: value for name, value in asdict(backfill).items() if name in pb.Backfill.DESCRIPTOR.fields_by_name}
    shown |= {"active": len(backfill.active), "message": backfill.message or backfills.doubt_about(backfill, version)}
    return pb.Backfill(namespace=version.namespace, workflow=version.name, **shown)


async def _message(request: pb.CorrelateMessageRequest | pb.PublishMessageRequest, **more: Any) -> Message:
    """Builds the message to publish from the request, with the caller, a request id and the trace."""
    return Message(
        namespace_or_default(request.namespace),
        request.name,
        request.correlation_key,
        await canonical_json(request.namespace, request.payload_json, "the message's payload"),
        request=derived_id("message", length=20),
        actor=current().caller.actor,
        traceparent=tracing.traceparent(),
        **more,
    )


def _receivers(receipt: Receipt) -> list[pb.MessageReceiver]:
    return [pb.MessageReceiver(**asdict(receiver)) for receiver in receipt.receivers]


class Datasets:
    def __init__(self, backend: Backend) -> None:
        self._backend, self._engine = backend, engine_of(backend)

    async def _lineage(
        self,
        request: lineage_pb2.GetDatasetHistoryRequest | lineage_pb2.GetLineageRequest | lineage_pb2.ListDatasetsRequest,
    ) -> lineage.Lineage:
        """Waits for the index to catch up, and returns the lineage graph that the caller may see."""
        await self._engine.index.settle()
        return lineage.Lineage(self._backend.state, loop.catalog_of(self._engine), partial(callers.lists, request))

    async def ListDatasets(
        self, request: lineage_pb2.ListDatasetsRequest, context: object
    ) -> lineage_pb2.ListDatasetsResponse:
        size, known = listing.page_size(request), await self._lineage(request)
        names = known.names()
        rest = names[bisect.bisect_right(names, request.page_token) :]
        page = _described(known, rest[:size])
        token = page[-1].name if len(page) < len(rest) else ""
        return lineage_pb2.ListDatasetsResponse(
            datasets=page, next_page_token=token, now_ms=self._engine.store.now_ms()
        )

    async def _lineage_of_dataset(
        self, request: lineage_pb2.GetDatasetHistoryRequest | lineage_pb2.GetLineageRequest
    ) -> lineage.Lineage:
        """Returns the visible lineage graph, or raises `NotFound` if it lacks the request's dataset."""
        known, name = await self._lineage(request), required(request.dataset, "dataset")
        if not known.knows(name):
            raise NotFound(
                f"no workflow reads or writes the dataset {name[:100]!r}",
                reason="DatasetNotFound",
                remedy="list the datasets of all your namespaces with: cloudlessctl lineage -A",
            )
        return known

    async def GetDatasetHistory(
        self, request: lineage_pb2.GetDatasetHistoryRequest, context: object
    ) -> lineage_pb2.GetDatasetHistoryResponse:
        writers = (await self._lineage_of_dataset(request)).writers(request.dataset)
        response = await self._engine.store.tables.read(
            lambda view: dataset_history.read(view, request.dataset, writers)
        )
        response.now_ms = self._engine.store.now_ms()
        return response

    async def GetLineage(
        self, request: lineage_pb2.GetLineageRequest, context: object
    ) -> lineage_pb2.GetLineageResponse:
        """Returns the dataset with its upstream and downstream edges and related datasets, within limits."""
        if request.depth < 0:
            raise InvalidArgument("depth cannot be negative", reason="InvalidDepth")
        known, name = await self._lineage_of_dataset(request), request.dataset
        upstream, downstream = (
            list(itertools.islice(known.edges(name, upstream=up, depth_max=request.depth), lineage.EDGES_MAX + 1))
            for up in (True, False)
        )
        edges = (*upstream[: lineage.EDGES_MAX], *downstream[: lineage.EDGES_MAX])
        others = sorted({end for edge in edges for end in (edge.source, edge.target)} - {"", name})
        related = _described(known, others)
        return lineage_pb2.GetLineageResponse(
            dataset=known.dataset(name),
            upstream=upstream[: lineage.EDGES_MAX],
            downstream=downstream[: lineage.EDGES_MAX],
            related=related,
            truncated=len(edges) < len(upstream) + len(downstream) or len(related) < len(others),
            now_ms=self._engine.store.now_ms(),
        )


def _described(known: lineage.Lineage, names: list[str]) -> list[lineage_pb2.Dataset]:
    """Returns the messages of the leading datasets that fit into one response."""
    found, size_bytes = [], 0
    for name in names:
        if size_bytes > _DATASETS_BYTES_MAX:
            break
        found.append(known.dataset(name))
        size_bytes += found[-1].ByteSize()
    return found


_VIEW, _OPERATE = view(in_namespace), operate(in_namespace)

SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["TriggerService"],
        Triggers,
        (
            Method("GetTriggers", _VIEW, READ, "GET /v1/workflows/{workflow}/triggers"),
            Method("ListPipelines", view_visible(in_filter), READ, "GET /v1/pipelines"),
            Method("PauseWorkflow", _OPERATE, WRITE, "POST /v1/workflows/{workflow}/pause"),
            Method("ResumeWorkflow", _OPERATE, WRITE, "POST /v1/workflows/{workflow}/resume"),
            Method("CreateBackfill", _OPERATE, WRITE, "POST /v1/workflows/{workflow}/backfills"),
            Method("ListBackfills", _VIEW, READ, "GET /v1/workflows/{workflow}/backfills"),
            Method("CancelBackfill", _OPERATE, WRITE, "POST /v1/workflows/{workflow}/backfills/{id}/cancel"),
            Method("ListPools", _VIEW, READ, "GET /v1/pools"),
            Method("PutPool", _OPERATE, WRITE, "PUT /v1/pools/{name}"),
            Method("DeletePool", _OPERATE, WRITE, "DELETE /v1/pools/{name}"),
            Method("PublishMessage", _OPERATE, WRITE, "POST /v1/messages"),
            Method("CorrelateMessage", _OPERATE, WRITE, "POST /v1/messages:correlate"),
        ),
    ),
    Servicer(
        lineage_pb2.DESCRIPTOR.services_by_name["LineageService"],
        Datasets,
        (
            Method("ListDatasets", view_visible(in_filter), READ, "GET /v1/datasets"),
            Method("GetLineage", view_visible(in_filter), READ, "GET /v1/lineage"),
            Method("GetDatasetHistory", view_visible(in_filter), READ, "GET /v1/dataset-history"),
        ),
    ),
)
