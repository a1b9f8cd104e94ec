"""Stores the versions of workflows, for apply functions. A replaced version stays in memory until its last run ends."""

from cloudless.coordinator.core.disk_table import PutRow
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.workflows.core.records import VERSIONS, WorkflowVersion, current_version
from cloudless.coordinator.workflows.runs import tables
from cloudless.core.quick import replace


def publish(
    t: Transition, namespace: str, name: str, *, generation: int, graph: bytes, spec: bytes, author_role: str = ""
) -> WorkflowVersion:
    """Makes a new version the current one. Call it at most once in an entry, whose index becomes its uid."""
    before = current_version(t.state, namespace, name)
    retire(t, namespace, name)
    first_uid = t.index if before is None else before.first_uid
    version = WorkflowVersion(
        namespace, name, t.index, generation, graph, spec, t.now_ms, t.actor, author_role, first_uid=first_uid
    )
    t.put(VERSIONS, version)
    t.rows.append(PutRow(tables.VERSIONS, tables.version_row(version)))
    return version


def retire(t: Transition, namespace: str, name: str) -> None:
    """Retires the current version, if there is one, so that no new run starts on it."""
    version = current_version(t.state, namespace, name)
    if version is not None:
        t.remove(VERSIONS, (namespace, name))
        if version.live_runs:
            t.put(VERSIONS, replace(version, retired=True))


def count_runs(t: Transition, version: WorkflowVersion, more: int) -> None:
    """Adds `more` to a version's count of live runs, and drops a retired version that has none left."""
    versions, version = t.state.table(WorkflowVersion), replace(version, live_runs=version.live_runs + more)
    key = VERSIONS.key(version)
    t.rewrite(
        VERSIONS, versions.delete(key) if version.retired and not version.live_runs else versions.set(key, version)
    )
