"""Implements AirflowService."""

import itertools
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import airflow_pb2 as pb
from cloudless.api.v1 import workflow_pb2
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, view
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.coordinator.rpc.records.listing import PAGE_BYTES_MAX
from cloudless.coordinator.workflows.api import reading, views
from cloudless.coordinator.workflows.compat.airflow import search
from cloudless.coordinator.workflows.compat.airflow.instances import Instance, Instances
from cloudless.coordinator.workflows.core.records import WorkflowVersion, current_version
from cloudless.coordinator.workflows.definitions.state import StoredWorkflow
from cloudless.coordinator.workflows.runs import starts
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.coordinator.workflows.sources.status import Sources
from cloudless.coordinator.workflows.triggers import backfills, dag_schedules, loop, schedules
from cloudless.coordinator.workflows.triggers.api import triggers_of
from cloudless.core import allowance
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.workflow.airflow import identity
from cloudless.resources.workflow.bpmn.names import workflow_name
from cloudless.workflow.engine.model.graph import Executor, Graph
from cloudless.workflow.engine.model.run import INPUT, ROOT_TOKEN, Run
from cloudless.workflow.engine.payloads.masking import mask_of
from cloudless.workflow.engine.schedules import timetable
from cloudless.workflow.engine.values import json_values

if TYPE_CHECKING:
    from cloudless.coordinator.core.state import State

INSTANCES_MAX: Final = 20_000  # of one run


class Airflow:
    def __init__(self, backend: Backend) -> None:
        self._backend, self._engine = backend, engine_of(backend)

    async def ListDags(self, request: pb.ListDagsRequest, context: object) -> pb.ListDagsResponse:
        """Returns the named or all DAGs of the namespace, with their stale settings and last runs."""
        namespace, state = namespace_or_default(request.namespace), self._backend.state
        names = (
            [workflow_name(request.name)]
            if request.name
            else sorted(name for home, name in state.table(StoredWorkflow) if home == namespace)
        )
        dags = [self._dag(starts.version_in(state, namespace, name), state) for name in names]
        sources = Sources(state)
        for dag in dags:
            dag.stale_settings.extend(sources.stale_settings(namespace, dag.name))
        last = await self._backend.store.tables.read(lambda view: [search.last_run(view, namespace, n) for n in names])
        for dag, (run_state, started_ms) in zip(dags, last, strict=True):
            dag.last_run_state, dag.last_run_started_ms = run_state, started_ms
        if request.name and (version := current_version(self._backend.state, namespace, names[0])) is not None:
            await self._engine.index.settle()
            kept = backfills.listed(self._backend.state, loop.catalog_of(self._engine), version)
            dags[0].backfill_starts_ms.extend(backfill.first_ms for backfill in kept)
        return pb.ListDagsResponse(dags=dags)

    def _dag(self, version: WorkflowVersion, state: State) -> pb.Dag:
        """Builds the DAG message of a workflow version, with its schedule, pause state and next due time."""
        spec, triggers = workflow_pb2.WorkflowSpec.FromString(version.spec), triggers_of(self._backend, version)
        schedule, due_ms = schedules.schedule_of(version), triggers.next_due_ms
        dates = timetable.run_dates(schedule, due_ms) if due_ms and schedule and schedule.timetable else None
        start_ms, end_ms = (dates and dates.interval_ms) or (due_ms, due_ms)
        return pb.Dag(
            name=version.name,
            dag_id=_dag_id(version),
            file=identity.stated(graph_of(version).root, "file"),
            description=spec.description,
            labels=state.table(StoredWorkflow)[version.namespace, version.name].metadata.labels,
            author=version.author,
            updated_at_ms=version.created_at_ms,
            cron=spec.schedule.cron,
            time_zone=spec.schedule.time_zone,
            paused=triggers.paused or triggers.suspended,
            next_due_ms=triggers.next_due_ms,
            next_logical_date_ms=start_ms,
            next_interval_start_ms=start_ms,
            next_interval_end_ms=end_ms,
            max_active_runs=spec.max_active_runs,
            max_active_jobs=spec.max_active_jobs,
            pause_after_failures=spec.pause_after_failures,
            allowed_run_types=[name for name, cause in identity.CAUSES.items() if cause in spec.allowed_causes],
            lacks_timetable=dag_schedules.lacks_timetable(version),
        )

    async def SearchDagRuns(self, request: pb.SearchDagRunsRequest, context: object) -> pb.SearchDagRunsResponse:
        """Returns the matching DAG runs and their total; raises if their inputs make the page too large."""
        namespace, size_bytes = namespace_or_default(request.namespace), 0
        search.check(request)
        state, schedule = self._backend.state, None
        if request.workflow:
            request.workflow = workflow_name(request.workflow)
            schedule = schedules.schedule_of(starts.version_in(state, namespace, request.workflow))
        rows, total = await self._backend.store.tables.read(
            lambda view: search.search(view, namespace, request, schedule)
        )
        response = pb.SearchDagRunsResponse(total=total)
        for stored in rows:
            current = current_version(state, namespace, stored.row.workflow)
            found = search.with_dates(stored, schedules.schedule_of(current) if current else None)
            try:
                version, run = await reading.load(self._engine, namespace, found.row.id)
            except NotFound:  # it was deleted just now
                continue
            shown = views.listed(found.row)
            shown.uid = run.header.origin.uid
            if request.with_input:
                shown.input_json = await work_pool.compute(namespace, _input, graph_of(version), run)
            if (size_bytes := size_bytes + shown.ByteSize()) > PAGE_BYTES_MAX:
                cause = "the inputs of these runs exceed 3 MiB"
                raise InvalidArgument(cause, reason="PageTooLarge", remedy=f"set limit to {len(response.runs)}")
            response.runs.add(
                run=shown,
                dag_id=_dag_id(version),
                run_id=found.run_id,
                run_type=found.run_type,
                state=found.state,
                logical_date_ms=found.logical_date_ms,
                version_created_ms=version.created_at_ms,
            )
        return response

    async def ListTaskInstances(
        self, request: pb.ListTaskInstancesRequest, context: object
    ) -> pb.ListTaskInstancesResponse:
        """Returns all task instances of a run, or those of one step in full detail."""
        namespace = namespace_or_default(request.namespace)
        folded = Instances(graph_of((await reading.load(self._engine, namespace, request.run))[0]))
        run, _ = await reading.load_with_progress(self._engine, namespace, request.run, folded)
        if request.step:
            named = await work_pool.compute(namespace, _named, folded, run, request.step, request.map_index)
            return pb.ListTaskInstancesResponse(
                instances=[await self._whole(folded.graph, run, instance) for instance in named]
            )
        return await work_pool.compute(namespace, _all_instances, folded, run)

    async def _whole(self, graph: Graph, run: Run, instance: Instance) -> pb.TaskInstance:
        """Returns an instance's message with its tries, error and output."""
        shown, failure, namespace = _instance(instance), instance.step.failure, run.header.origin.namespace
        shown.tries.extend(pb.TaskTry(token=token, attempt=attempt) for token, attempt in instance.tries)
        if failure is not None:
            message = await work_pool.compute(namespace, lambda: mask_of(graph, run).text(failure.message))
            shown.error = f"{failure.code}: {message}"
        succeeded, left_xcoms = instance.state == "success", shown.from_file and instance.state in ("failed", "skipped")
        failure_sequence = instance.failure if left_xcoms else 0
        if sequence := instance.success if succeeded else failure_sequence:
            records, _ = await self._backend.store.tables.read(
                lambda view: reading.history_page(view, run.id, after=sequence - 1, step="", limit=1)
            )
            for record in await work_pool.compute(namespace, views.history, graph, run, records):
                detail = json_values.decode(record.detail_json)
                if succeeded:
                    shown.output_json = json_values.encode(detail.get("output"))
                elif isinstance(info := detail.get("info"), dict) and "details" in info:
                    shown.output_json = json_values.encode(info["details"])
        return shown


def _dag_id(version: WorkflowVersion) -> str:
    return identity.stated(graph_of(version).root, "dag") or version.name


def _input(graph: Graph, run: Run) -> str:
    """Returns the run's input as JSON, with secret values masked."""
    return mask_of(graph, run).json(run.value(ROOT_TOKEN, INPUT) or json_values.NULL)


def _counted(folded: Instances, run: Run) -> Iterator[Instance]:
    """Yields the instances that Airflow would show: those of tasks whose dates include the run."""
    logical_ms = 0 if run.header.origin.cause == "backfill" else run.header.origin.logical_ms
    for instance in folded.of(run):
        allowance.spend(views.MESSAGE_UNITS)
        node = instance.node
        if identity.is_task(folded.graph, node) and (not logical_ms or identity.is_in_dates(node, logical_ms)):
            yield instance


def _named(folded: Instances, run: Run, step: str, map_index: int) -> list[Instance]:
    """Returns the instances with this step or task id and this map index."""
    found = (instance for instance in _counted(folded, run) if instance.map_index == map_index)
    return [instance for instance in found if step in (instance.node.id, identity.task_id(instance.node))]


def _all_instances(folded: Instances, run: Run) -> pb.ListTaskInstancesResponse:
    """Returns a response with all of the run's task instances; raises if there are too many."""
    found = list(itertools.islice(_counted(folded, run), INSTANCES_MAX + 1))
    if len(found) > INSTANCES_MAX:
        raise InvalidArgument(f"the run has more than {INSTANCES_MAX:,} task instances", reason="PageTooLarge")
    return pb.ListTaskInstancesResponse(instances=map(_instance, found))


def _instance(instance: Instance) -> pb.TaskInstance:
    node, step = instance.node, instance.step
    task_id = identity.stated(node, "task")
    return pb.TaskInstance(
        task_id=task_id or node.id,
        from_file=bool(task_id),
        step=node.id,
        map_index=instance.map_index,
        name=task_id or node.name,
        type=identity.stated(node, "operator") or node.element or node.kind.value,
        scope=node.scope,
        state=instance.state,
        try_number=len(instance.tries) or step.visits,
        max_tries=instance.max_tries,
        started_ms=step.started_ms or step.ended_ms,  # as in Airflow, a skipped task starts when it ends
        ended_ms=step.ended_ms,
        holder=step.holder,
        job=node.work is not None and node.work.executor is Executor.JOB,
    )


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["AirflowService"],
        Airflow,
        tuple(
            Method(name, view(in_namespace), READ, None) for name in ("ListDags", "SearchDagRuns", "ListTaskInstances")
        ),
    ),
)
