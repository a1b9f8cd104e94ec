"""Lists runs from the on-disk table, and open tasks and incidents from the index."""

import heapq
import re
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Final

from cloudless.api.v1.run_pb2 import ListIncidentsRequest
from cloudless.api.v1.task_pb2 import ListHumanTasksRequest
from cloudless.coordinator.tables.view import View
from cloudless.coordinator.workflows.core.records import live_run
from cloudless.coordinator.workflows.runs import tables
from cloudless.coordinator.workflows.runs.commands import StoredRun
from cloudless.coordinator.workflows.runs.decoding import graph_of
from cloudless.coordinator.workflows.runs.engine import RunEngine
from cloudless.errors import InvalidArgument
from cloudless.workflow.engine.model.graph import Graph
from cloudless.workflow.engine.model.run import Phase, Run, Token

PAGE_SIZE_MAX: Final = 1000
COUNT_MAX: Final = 10_000
_TOKENS_SEEN_MAX: Final = 2000  # for one page, which may therefore be short
MASKED_BYTES_MAX: Final = 2**20  # of the runs with a mask on one page, which reads all their values
_is_position = re.compile(r"\d{1,18}(\.\d{1,18})*", re.ASCII).fullmatch


def page_size(asked: int, default: int = 100) -> int:
    """Returns the requested page size or the default for 0, and rejects one out of range."""
    if not 0 <= asked <= PAGE_SIZE_MAX:
        raise InvalidArgument(f"page_size must be 0 to {PAGE_SIZE_MAX}", reason="BadPageSize")
    return asked or default


def position(page_token: str, length: int) -> tuple[int, ...]:
    """Parses a page token, which is the `length` numbers of the last item, joined by dots. Raises InvalidArgument."""
    if page_token and (not _is_position(page_token) or page_token.count(".") != length - 1):
        raise InvalidArgument(
            "the page token is not one of this list", reason="BadPageToken", remedy="start again without a token"
        )
    return tuple(map(int, page_token.split("."))) if page_token else ()


@dataclass(frozen=True, slots=True)
class RunFilter:
    """Selects runs. Without a `namespace`, it covers all that are `visible`. Other empty fields match everything."""

    namespace: str = ""
    visible: Callable[[str], bool] = lambda namespace: True
    workflow: str = ""
    version: int = 0
    phases: Sequence[Phase] = ()
    key: str = ""
    cause: str = ""
    parent: int = 0
    since_ms: int = 0
    until_ms: int = 0

    def sql(self) -> tuple[str, list[object]]:
        """Returns the SQL condition and its values. The caller adds the first parameter, the namespace."""
        # Few runs are live, so their index is the better one; the plus keeps SQLite from the others.
        live = bool(self.phases) and not any(phase.finished for phase in self.phases)
        conditions: list[str] = ["+namespace = ? AND expires_ms = 0" if live else "namespace = ?"]
        values: list[Any] = []
        for condition, value in (
            ("workflow = ?", self.workflow),
            ("version = ?", self.version),
            ("start_key = ?", self.key),
            ("cause = ?", self.cause),
            ("parent = ?", self.parent),
            ("created_ms >= ?", self.since_ms),
            ("created_ms < ?", self.until_ms),
        ):
            if value:
                conditions.append(condition)
                values.append(value)
        if phases := sorted({phase.value for phase in self.phases}):
            conditions.append(f"phase IN ({', '.join('?' * len(phases))})")
        return " AND ".join(conditions), [*values, *phases]

    def namespaces(self, view: View) -> Iterator[str]:
        """Yields the filter's namespace, or else each visible namespace that has runs."""
        if self.namespace:
            yield self.namespace
            return
        name = ""
        while rows := view.query("SELECT namespace FROM workflow_runs WHERE namespace > ? ORDER BY 1 LIMIT 1", (name,)):
            if self.visible(name := rows[0][0]):
                yield name


def runs(view: View, wanted: RunFilter, *, after: tuple[int, ...], limit: int, oldest_first: bool) -> list[StoredRun]:
    """Returns up to `limit` matching runs after a position, in the order of (created_ms, id)."""
    condition, values = wanted.sql()
    if after:
        condition += f" AND (created_ms, id) {'>' if oldest_first else '<'} (?, ?)"
    order, by_key = "ASC" if oldest_first else "DESC", "+" if wanted.key else ""  # a key has its own index
    statement = (
        f"SELECT {', '.join(tables.RUNS.columns)} FROM workflow_runs WHERE {condition} "  # noqa: S608  constants
        f"ORDER BY {by_key}created_ms {order}, id {order} LIMIT ?"
    )
    rows = (row for name in wanted.namespaces(view) for row in view.query(statement, (name, *values, *after, limit)))
    first = heapq.nsmallest if oldest_first else heapq.nlargest
    return first(limit, (StoredRun(*row) for row in rows), key=lambda run: (run.created_ms, run.id))


def count(view: View, wanted: RunFilter) -> int:
    """Returns the number of matching runs, capped at `COUNT_MAX`."""
    condition, values = wanted.sql()
    statement = f"SELECT count(*) FROM (SELECT 1 FROM workflow_runs WHERE {condition} LIMIT ?)"  # noqa: S608  constants
    rows = (row for name in wanted.namespaces(view) for row in view.query(statement, (name, *values, COUNT_MAX)))
    return min(COUNT_MAX, sum(int(row[0]) for row in rows))


async def tokens(
    engine: RunEngine,
    kind: str,
    request: ListIncidentsRequest | ListHumanTasksRequest,
    *,
    visible: Callable[[str], bool],
    where: Callable[[Run, Token], bool] = lambda run, token: True,
) -> tuple[list[tuple[Graph, Run, Token]], str]:
    """Returns one page of the tokens in the index buckets (kind, namespace) that `where` accepts, and the next page
    token."""
    limit, after = page_size(request.page_size), position(request.page_token, 2)
    workflow, run_id = request.workflow, request.run_id
    await engine.index.settle()
    state = engine.store.snapshot.state

    def wanted(namespace: str, run: int) -> bool:
        live = live_run(state, namespace, run) if workflow else None
        return run_id in (0, run) and (live is None or live.workflow == workflow)

    members = (
        (run, token, namespace)
        for bucket in engine.index.buckets(kind)
        if visible(bucket[1])
        for namespace, run, token in engine.index.members(bucket)
        if (run, token) > after and wanted(namespace, run)
    )
    found: list[tuple[Graph, Run, Token]] = []
    last, last_run, masked_bytes = "", 0, 0
    for seen, (run, token, namespace) in enumerate(heapq.nsmallest(_TOKENS_SEEN_MAX + 1, members)):
        if len(found) == limit or seen == _TOKENS_SEEN_MAX or (run != last_run and masked_bytes > MASKED_BYTES_MAX):
            return found, last
        live = engine.live(namespace, run)
        assert live is not None, "the index matches the state"
        if run != last_run and graph_of(live[0]).definition.mask and (stored := live_run(state, namespace, run)):
            masked_bytes += stored.size_bytes
        if where(live[1], live[1].tokens[token]):
            found.append((graph_of(live[0]), live[1], live[1].tokens[token]))
        last, last_run = f"{run}.{token}", run
    return found, ""
