"""Workloads: what users ask for."""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from typing import Any, Final

from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.output.times import age, instant
from cloudless.ctl.resources.resource import Column, Query, Resource, Watch
from cloudless.ctl.resources.workload import status


def source(container: Any) -> str:
    """What a container's program is, in one word or an argv."""
    return str(container.image or container.module or " ".join(container.process))


def _workload_data(workload: Any) -> dict[str, Any]:
    from cloudless.api.v1.convert import from_proto
    from cloudless.core.spec import Metadata, WorkloadSpec
    from cloudless.manifest.encode import manifest

    document = manifest(from_proto(workload.metadata, Metadata), from_proto(workload.spec, WorkloadSpec))
    document["metadata"] |= {
        "generation": workload.generation,
        "revision": workload.revision,
        "createdAt": instant(workload.created_at_ms),
        "updatedAt": instant(workload.updated_at_ms),
    }
    if workload.deleting:
        document["metadata"]["deleting"] = True
    return document | {"status": plain(workload.status)}


def _list_workloads(app: App, query: Query) -> tuple[list[Any], int]:
    request = control_pb2.ListWorkloadsRequest(options=query.options())
    return app.client.pages("Workload", "ListWorkloads", request, "workloads")


def _get_workload(app: App, name: str) -> Any:
    request = control_pb2.GetWorkloadRequest(namespace=app.namespace, name=name)
    return app.client.call("Workload", "GetWorkload", request).workload


WORKLOAD: Final = Resource(
    "workload",
    "workloads",
    ("wl",),
    True,
    (
        Column("NAME", lambda w, _: w.metadata.name),
        Column("READY", lambda w, _: status.ready(w)),
        Column("STATUS", lambda w, _: status.status(w)),
        Column("UPDATED", lambda w, _: "-" if status.has_runs(w) else str(w.status.updated)),
        Column("AGE", lambda w, at: age(w.created_at_ms, at.now_ms)),
        Column("TYPE", lambda w, _: field_word(w.spec, "type"), wide=True),
        Column("IMAGES", lambda w, _: ",".join(map(source, w.spec.containers)), wide=True),
        Column("GENERATION", lambda w, _: str(w.generation), wide=True),
        Column("PRIORITY", lambda w, _: str(w.spec.priority), wide=True),
        Column("MESSAGE", lambda w, _: w.status.message, wide=True),
    ),
    _list_workloads,
    _get_workload,
    lambda w: w.metadata.name,
    lambda w: w.metadata.namespace,
    _workload_data,
    Watch(
        "Workload",
        "WatchWorkloads",
        lambda query, revision: control_pb2.WatchWorkloadsRequest(options=query.options(), from_revision=revision),
        "workload",
        lambda message: message.deleted_name,
    ),
)


@cache
def of_type(type: str) -> Resource:
    """Only those workloads whose `spec.type` is this one, as a list."""

    def listed(app: App, query: Query) -> tuple[list[Any], int]:
        every, revision = _list_workloads(app, query)
        return [workload for workload in every if field_word(workload.spec, "type") == type], revision

    return replace(WORKLOAD, plural=f"{type}s", items=listed, watch=None)
