"""Reads, watches and deletes replicas for WorkloadService."""

import json
from collections.abc import AsyncIterator

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.coordinator.rpc.access import namespace_or_default
from cloudless.coordinator.rpc.backend import BaseHandlers, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.records import listing, watching
from cloudless.coordinator.rpc.records.collection import REPLICAS
from cloudless.coordinator.rpc.services.stakes import refuse_erasure
from cloudless.coordinator.workloads.core.replica_deletion import deletion_plan
from cloudless.core.model import Replica


class Replicas(BaseHandlers):
    async def GetReplica(self, request: pb.GetReplicaRequest, context: object) -> pb.GetReplicaResponse:
        return pb.GetReplicaResponse(replica=_to_proto(self._replica(request.namespace, request.id)))

    async def DeleteReplica(self, request: pb.DeleteReplicaRequest, context: object) -> pb.DeleteReplicaResponse:
        replica = self._exact_replica(request.namespace, request.id)
        plan = deletion_plan(self._backend.state, replica)
        if not request.erase_data and not self._backend.remembers():
            await refuse_erasure(self._backend, plan)
        await self._backend.write(plan)
        return pb.DeleteReplicaResponse()

    async def ListReplicas(self, request: pb.ListReplicasRequest, context: object) -> pb.ListReplicasResponse:
        snapshot = self._backend.store.snapshot
        page = listing.page(
            REPLICAS, snapshot, _query(request), request.options, _without_scores if request.omit_scores else _to_proto
        )
        return pb.ListReplicasResponse(
            replicas=page.items, next_page_token=page.next_page_token, revision=page.revision
        )

    async def WatchReplicas(
        self, request: pb.WatchReplicasRequest, context: object
    ) -> AsyncIterator[pb.WatchReplicasResponse]:
        events = watching.watch(self._backend.store, REPLICAS, _query(request), from_revision=request.from_revision)
        render = _without_scores if request.omit_scores else _to_proto
        async for event in events:
            if isinstance(event, watching.Present):
                yield pb.WatchReplicasResponse(replica=render(event.item), revision=event.revision)
            else:
                yield pb.WatchReplicasResponse(**event.fields())

    def _replica(self, namespace: str, text: str) -> Replica:
        """Finds a replica in a namespace by id or unique prefix. Raises NotFound, InvalidArgument."""
        return listing.by_prefix(
            REPLICAS, self._backend.state, required(text, "replica id"), namespace=namespace_or_default(namespace)
        )

    def _exact_replica(self, namespace: str, text: str) -> Replica:
        """Finds a replica by its full id, for calls that act on it. Raises the errors of `_replica`."""
        return listing.exact(
            REPLICAS, self._backend.state, required(text, "replica id"), namespace=namespace_or_default(namespace)
        )


def _to_proto(replica: Replica) -> types_pb2.Replica:
    return to_proto(replica, types_pb2.Replica)


def _without_scores(replica: Replica) -> types_pb2.Replica:
    """Converts the replica, leaving out its placement's candidates and rejections."""
    message = _to_proto(replica)
    if message.HasField("placement"):
        del message.placement.candidates[:], message.placement.rejections[:]
    return message


def _query(request: pb.ListReplicasRequest | pb.WatchReplicasRequest) -> listing.Query[Replica]:
    """Returns the caller's query for replicas, filtered by the request's workload and node."""
    workload, node_id = request.workload, request.node_id

    def where(replica: Replica) -> bool:
        return workload in ("", replica.workload) and node_id in ("", replica.node_id)

    return listing.query(current(), request.options, where=where, filters=json.dumps([workload, node_id]))
