"""Defines how replicas are listed, shown, watched and deleted. A replica is an instance of a workload on one node."""

from typing import TYPE_CHECKING, Final

from cloudless.api import rpc
from cloudless.api.v1 import control_pb2
from cloudless.ctl.app import App
from cloudless.ctl.output.times import age
from cloudless.ctl.resources import kinds
from cloudless.ctl.resources.replica.status import away, port, replica_status, restarts
from cloudless.ctl.resources.resource import Column, Query, Resource, Watch, described_in

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2


def _list_replicas(app: App, query: Query) -> tuple[list[types_pb2.Replica], int]:
    request = control_pb2.ListReplicasRequest(options=query.options())
    return rpc.ListReplicas.pages(app.client, request)


def _get_replica(app: App, name: str) -> types_pb2.Replica:
    request = control_pb2.GetReplicaRequest(namespace=app.namespace, id=name)
    return rpc.GetReplica(app.client, request).replica


def _delete_replica(app: App, namespace: str, name: str, erase_data: bool) -> None:
    rpc.DeleteReplica(app.client, control_pb2.DeleteReplicaRequest(namespace=namespace, id=name, erase_data=erase_data))


REPLICA: Final = Resource(
    kinds.REPLICA,
    (
        Column("NAME", lambda r, _: r.id),
        Column("WORKLOAD", lambda r, _: r.workload),
        Column("STATUS", lambda r, at: replica_status(r, at.away)),
        Column("NODE", lambda r, _: r.node_id),
        Column("RESTARTS", lambda r, _: str(restarts(r))),
        Column("AGE", lambda r, at: age(r.created_at_ms, at.now_ms)),
        Column("ADDRESS", lambda r, _: r.status.address, wide=True),
        Column("PORTS", lambda r, _: ",".join(map(port, r.status.ports)), wide=True),
        Column("RUNTIME", lambda r, _: r.status.runtime, wide=True),
        Column("GENERATION", lambda r, _: str(r.generation), wide=True),
        Column("MESSAGE", lambda r, _: r.status.message or ("" if r.node_id else r.placement.summary), wide=True),
    ),
    _list_replicas,
    _get_replica,
    lambda r: r.id,
    described_in("cloudless.ctl.resources.replica.describe"),
    namespace=lambda r: r.namespace,
    unreachable_nodes=away,
    delete=_delete_replica,
    watch=Watch(
        rpc.WatchReplicas,
        lambda query, revision: control_pb2.WatchReplicasRequest(options=query.options(), from_revision=revision),
        "replica",
        lambda message: message.deleted_id,
    ),
)
