"""Defines the table columns of workloads, and their subsets by type."""

from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.resource import Column, Query, Resource, described_in
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard, to_manifest, with_revision
from cloudless.ctl.resources.stub import Stub
from cloudless.ctl.resources.workload import status

if TYPE_CHECKING:
    from cloudless.api.v1 import spec_pb2, types_pb2

_STUB: Final = Stub(kinds.WORKLOAD, put_verb="Update")


def source(container: spec_pb2.Container) -> str:
    """Returns the container's image, module or command line."""
    return str(container.image or container.module or " ".join(container.process))


def _data(workload: types_pb2.Workload) -> dict[str, Any]:
    """Returns the workload's manifest as a dict, with its generation, revision and status."""
    manifest = to_manifest(kinds.WORKLOAD, workload)
    manifest["metadata"]["generation"] = workload.generation
    manifest = with_revision(manifest, workload)
    if workload.deleting:
        manifest["metadata"]["deleting"] = True
    return manifest | {"status": plain(workload.status)}


_COLUMNS: Final = (
    NAME_COLUMN,
    Column("READY", lambda w, _: status.ready(w)),
    Column("STATUS", lambda w, _: status.status(w)),
    Column("UPDATED", lambda w, _: "-" if status.has_runs(w) else str(w.status.updated)),
    AGE_COLUMN,
    Column("TYPE", lambda w, _: field_word(w.spec, "type"), wide=True),
    Column("IMAGES", lambda w, _: ",".join(map(source, w.spec.containers)), wide=True),
    Column("GENERATION", lambda w, _: str(w.generation), wide=True),
    Column("PRIORITY", lambda w, _: str(w.spec.priority), wide=True),
    Column("MESSAGE", lambda w, _: w.status.message, wide=True),
)
# `apply` writes workloads in batches instead of through `put`.
_ALL: Final = replace(
    standard(_STUB, _COLUMNS, describe=described_in("cloudless.ctl.resources.workload.describe")), data=_data
)


def _of_type(type: str) -> Resource:
    """Returns a resource type that lists only the workloads of this type, and has no watch."""

    def items(app: App, query: Query) -> tuple[list[Any], int]:
        """Returns the workloads of this type, and the list's revision."""
        every, revision = _STUB.items(app, query)
        return [workload for workload in every if field_word(workload.spec, "type") == type], revision

    return replace(_ALL, kind=replace(kinds.WORKLOAD, plural=f"{type}s"), items=items, watch=None)


_BY_TYPE: Final = {type: _of_type(type) for type in status.RUN_TYPES}
WORKLOAD: Final = replace(_ALL, subsets={word: _BY_TYPE[type] for word, type in kinds.WORKLOAD_SUBSETS.items()})
