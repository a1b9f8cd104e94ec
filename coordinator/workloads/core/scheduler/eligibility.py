"""Finds the nodes that match a spec, for workloads that run on every matching node."""

from collections.abc import Iterable

import numpy as np

from cloudless.coordinator.access.core.policy.placement import allows_unsandboxed
from cloudless.coordinator.core.state import State
from cloudless.coordinator.workloads.core.scheduler import filters
from cloudless.coordinator.workloads.core.scheduler.explanations.rejections import judge
from cloudless.coordinator.workloads.core.scheduler.host_grants import grant_filters
from cloudless.coordinator.workloads.core.scheduler.platforms import platform_filters
from cloudless.coordinator.workloads.core.scheduler.table import nodes_of
from cloudless.core.spec import Metadata, WorkloadSpec


def matching_nodes(state: State, metadata: Metadata, spec: WorkloadSpec) -> list[str]:
    """Returns the sorted ids of the nodes whose attributes match the spec, whatever their current condition."""
    return _passing(state, _kind_filters(state, metadata, spec))


def eligible_nodes(state: State, metadata: Metadata, spec: WorkloadSpec, *, any_platform: bool = False) -> list[str]:
    """Returns the sorted ids of the matching nodes that are ready and accept new work of this namespace, regardless of
    capacity. `any_platform` includes those whose platform its images are known to lack."""
    matching = (*_kind_filters(state, metadata, spec), *(() if any_platform else _platforms(state, metadata, spec)))
    return _passing(state, (*filters.condition_filters(metadata.namespace), *matching))


def accepting_nodes(state: State, metadata: Metadata, spec: WorkloadSpec) -> list[str]:
    """Returns `eligible_nodes`, and those that would be eligible if their agent were upgraded."""
    conditions = [rule for rule in filters.condition_filters(metadata.namespace) if rule.name != filters.OUTDATED]
    return _passing(state, (*conditions, *_kind_filters(state, metadata, spec), *_platforms(state, metadata, spec)))


def refusals(state: State, metadata: Metadata, spec: WorkloadSpec) -> dict[str, str]:
    """Returns the first reason of each node that is not eligible, by its id."""
    matching, table = (*_kind_filters(state, metadata, spec), *_platforms(state, metadata, spec)), nodes_of(state)
    found: dict[str, str] = {}
    for verdict in judge(table, (*matching, *filters.condition_filters(metadata.namespace))):
        for row in np.flatnonzero(verdict.codes).tolist():
            found.setdefault(table.ids[row], verdict.reason_at(row) or "")
    return found


def _kind_filters(state: State, metadata: Metadata, spec: WorkloadSpec) -> tuple[filters.Filter, ...]:
    by_policy = allows_unsandboxed(state, metadata, spec)
    return filters.kind_filters(spec, grant_filters(state, metadata, spec), by_policy=by_policy)


def _platforms(state: State, metadata: Metadata, spec: WorkloadSpec) -> tuple[filters.Filter, ...]:
    """Returns the filters for the platforms that the stored workload's images lack, if it has this spec. They are no
    part of `matching_nodes`, which decides where a system workload's replicas may stay."""
    record = state.workloads.get((metadata.namespace, metadata.name))
    found = () if record is None else platform_filters(record)
    return found if found and record is not None and record.spec == spec else ()


def _passing(state: State, found: Iterable[filters.Filter]) -> list[str]:
    """Returns the ids of the nodes that pass all the filters."""
    table = nodes_of(state)
    passing = np.ones(len(table), np.bool_)
    for verdict in judge(table, found):
        passing &= verdict.codes == 0
    return [table.ids[row] for row in np.flatnonzero(passing).tolist()]
