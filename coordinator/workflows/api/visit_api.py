"""Implements `StepVisitService`."""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from cloudless.aio import work_pool
from cloudless.api.v1 import visit_pb2 as pb
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.api import listing, reading, views, visits
from cloudless.coordinator.workflows.api.callers import person_in
from cloudless.coordinator.workflows.api.people import Person
from cloudless.coordinator.workflows.core.records import WorkflowVersion
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.errors import InvalidArgument, NotFound
from cloudless.workflow.engine.model.graph import Executor
from cloudless.workflow.engine.model.history import HistoryRecord
from cloudless.workflow.engine.model.run import Phase, Run

NONE: Final = "none"
VARIABLES_MAX: Final = 100
RUN_RECORDS_MAX: Final = 40_000
_PAGE_RUNS: Final = 200
_PAGE_RECORDS: Final = 4000  # the run that crosses it is the last
_LOADED_BYTES_MAX: Final = 2**20  # the same, for the values of runs that are read whole


@dataclass(frozen=True, slots=True)
class _Found:
    row: StoredRun
    version: WorkflowVersion
    records: Sequence[HistoryRecord]


def _page(view: View, request: pb.ListStepVisitsRequest, executor: str) -> tuple[list[_Found], bool]:
    """Returns a page of runs with the records of their matching steps, and whether more follow."""
    namespace, live = namespace_or_default(request.namespace), [phase for phase in Phase if not phase.finished]
    if request.run_id:
        rows = [row for row in [reading.stored(view, namespace, request.run_id)] if row]
        rows = [row for row in rows if request.workflow in ("", row.workflow) and request.version in (0, row.version)]
        rows = [row for row in rows if not request.live or row.phase in live]
    else:
        phases, after = live if request.live else (), listing.position(request.page_token, 2)
        wanted = listing.RunFilter(namespace, workflow=request.workflow, version=request.version, phases=phases)
        rows = listing.runs(view, wanted, after=after, limit=_PAGE_RUNS + 1, oldest_first=False)
    found: list[_Found] = []
    versions: dict[int, tuple[WorkflowVersion, list[str]]] = {}
    count = 0
    for row in rows[:_PAGE_RUNS]:
        if count >= _PAGE_RECORDS:
            break
        if row.version not in versions:
            stored = view.get(tables.VERSIONS, (row.version,))
            assert stored is not None, "a kept run keeps its version"
            version = WorkflowVersion(*stored)
            versions[row.version] = version, visits.steps_of(graph_of(version), executor, request.step)
        version, steps = versions[row.version]
        records = reading.steps_history(view, row.id, steps, limit=RUN_RECORDS_MAX + 1) if steps else []
        if len(records) > RUN_RECORDS_MAX:
            raise InvalidArgument(
                f"these steps of run {row.id} have more than {RUN_RECORDS_MAX:,} records",
                reason="SearchTooWide",
                remedy="ask for one step, or for another workflow or run",
            )
        found.append(_Found(row, version, records))
        count += len(records)
    return found, len(rows) > len(found)


def _shown(loaded: Sequence[tuple[_Found, Run | None]], names: Sequence[str], person: Person) -> list[pb.RunVisits]:
    """Builds the visits of each run. A caller who is no viewer sees only those of its own tasks."""
    shown, processes = [], {}
    for found, run in loaded:
        row, graph = found.row, graph_of(found.version)
        if row.version not in processes:
            processes[row.version] = views.process(found.version)
        entry = pb.RunVisits(process=processes[row.version])
        folded = visits.fold(graph, found.records, run)
        if person.viewer:
            entry.run.CopyFrom(views.listed(row))
            entry.run.incidents = len(views.incidents_of(run)) if run else 0
        elif folded := [visit for visit in folded if visits.is_own(graph, visit, person)]:
            entry.run.id, entry.run.workflow, entry.run.version = row.id, row.workflow, row.version
        else:
            continue
        entry.visits.extend(folded)
        if names and run:
            entry.scopes_json = visits.scopes(graph, run, names, shown_by=None if person.viewer else folded)
        shown.append(entry)
    return shown


class StepVisitService:
    def __init__(self, backend: Backend) -> None:
        self._engine = engine_of(backend)

    async def ListStepVisits(self, request: pb.ListStepVisitsRequest, _: object) -> pb.ListStepVisitsResponse:
        """Returns a page of runs with their step visits, filtered by executor, with requested variables."""
        if request.executor not in ("", NONE, *Executor):
            raise InvalidArgument(f"executor must be one of {', '.join(Executor)} or {NONE}", reason="BadValue")
        if len(request.variables) > VARIABLES_MAX:
            raise InvalidArgument(f"variables may have at most {VARIABLES_MAX} names", reason="BadValue")
        namespace = namespace_or_default(request.namespace)
        person = person_in(namespace)
        executor = request.executor or ("" if person.viewer else Executor.HUMAN.value)
        page, more = await self._engine.store.tables.read(lambda view: _page(view, request, executor))
        loaded: list[tuple[_Found, Run | None]] = []
        loaded_bytes, last = 0, ""
        for found in page:
            if loaded_bytes > _LOADED_BYTES_MAX:
                more = True
                break
            row, run = found.row, None
            last = f"{row.created_ms}.{row.id}"
            if not found.records and executor not in ("", NONE):
                continue
            reads_values = bool(request.variables or graph_of(found.version).definition.mask)
            if reads_values or not row.expires_ms:
                try:
                    run = (await reading.load(self._engine, namespace, row.id))[1]
                except NotFound:  # its retention has ended meanwhile
                    continue
                if reads_values:
                    loaded_bytes += run.header.value_bytes
            loaded.append((found, run))
        runs = await work_pool.run(namespace, _shown, loaded, list(request.variables), person)
        return pb.ListStepVisitsResponse(runs=runs, next_page_token=last if more else "")
