"""Reports the volumes that several replicas of one program write, by the planner's property."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from cloudless.api.v1.convert import from_proto
from cloudless.changes.change import Indexed, Resource
from cloudless.changes.writers import has_one_writer
from cloudless.core.replacing import replace
from cloudless.core.spec import Metadata, WorkloadSpec
from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.volume.model import VolumeSpec

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2, volume_pb2


def problems(facts: Facts) -> Iterator[Problem]:
    running = (item for item in facts.workloads or () if item.spec.volumes and not (item.stopped_by or item.deleting))
    volumes = [_resource("Volume", item, VolumeSpec) for item in facts.volumes]
    state = Indexed([*volumes, *map(_workload, running)] if volumes else ())
    for _, finding in has_one_writer(state, [volume.key for volume in volumes]):
        reason, namespace = "SeveralWriters", finding.namespace
        yield Problem(Severity.WARNING, "volume", finding.name, reason, finding.message, finding.remedy, namespace)


def _resource(kind: str, item: volume_pb2.PersistentVolume | types_pb2.Workload, spec_type: type) -> Resource:
    return Resource(kind, from_proto(item.metadata, Metadata), from_proto(item.spec, spec_type))


def _workload(item: types_pb2.Workload) -> Resource:
    """Converts a workload for the planner. Commands that a viewer cannot see get distinct values, so that none are
    equal."""
    workload = _resource("Workload", item, WorkloadSpec)
    containers = tuple(
        replace(container, command=(item.metadata.name, container.name))
        if "(hidden)" in (*container.command, *container.args)
        else container
        for container in workload.spec.containers
    )
    return workload._replace(spec=replace(workload.spec, containers=containers))
