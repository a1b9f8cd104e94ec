"""Implements NodeService, which serves the nodes in the replicated state with the latest reports of their agents."""

from collections.abc import AsyncIterator
from typing import Final

from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import session_pb2
from cloudless.api.v1.convert import fill, from_proto
from cloudless.coordinator.core.commands import RemoveNode, UpdateNode
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import CLUSTER_ADMIN, CLUSTER_OPERATOR, CLUSTER_VIEWER
from cloudless.coordinator.rpc.backend import refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.rpc.records import listing, watching
from cloudless.coordinator.rpc.records.collection import NODES
from cloudless.coordinator.rpc.services.channels import frames
from cloudless.coordinator.rpc.services.network import NetworkProbes, find_node
from cloudless.coordinator.rpc.services.stakes import refuse_erasure, stakes_of
from cloudless.coordinator.rpc.validation import node_violations
from cloudless.coordinator.volumes.core import at_stake
from cloudless.coordinator.volumes.core.generations import generation_of
from cloudless.coordinator.volumes.core.inventory import holds_data, volumes_on
from cloudless.coordinator.volumes.core.standbys import is_last_resort
from cloudless.coordinator.workflows.core import image_copies
from cloudless.coordinator.workloads.core.gpu_claims import claims_on
from cloudless.coordinator.workloads.core.replica_deletion import deletion_plan
from cloudless.coordinator.workloads.core.views import node_reserved
from cloudless.core.model import Node, Taint
from cloudless.core.nodes.own_machines import is_own
from cloudless.errors import FailedPrecondition, ResourceExhausted
from cloudless.machine import machine_id_of
from cloudless.resources.volume.model import VolumePhase

NOT_CONNECTED_MS = -1
DISK_USES_MAX: Final = 64


def removal_remedy(state: State, node_id: str, stored: str) -> str:
    """Returns the remedy for removing a node that holds volumes. The state machine's own, `stored`, cannot change
    between releases."""
    if state.is_ready(node_id):
        return f"move them with `cloudlessctl drain {node_id}` while the node is online; else {stored}"
    removal = f"`cloudlessctl node remove {node_id} --force --abandon-volumes`"
    held = [volume for volume in volumes_on(state, node_id) if holds_data(volume) or is_last_resort(state, volume)]
    if all(volume.status.kept_from and volume.status.phase is VolumePhase.UNCLAIMED for volume in held):
        return f"these are earlier copies that no app uses; give them up with {removal}"
    failover = f"`cloudlessctl volume failover --node {node_id}`"
    return f"continue from their standbys or snapshots with {failover}; then give up the old copies with {removal}"


class Nodes(NetworkProbes):
    async def GetDiskUse(self, request: pb.GetDiskUseRequest, context: object) -> pb.GetDiskUseResponse:
        node = find_node(self._backend.state, request.id)
        return pb.GetDiskUseResponse(uses=await self._disk_uses(node.id, free_caches=False))

    async def FreeCaches(self, request: pb.FreeCachesRequest, context: object) -> pb.FreeCachesResponse:
        node = listing.exact(NODES, self._backend.state, required(request.id, "id"))
        return pb.FreeCachesResponse(uses=await self._disk_uses(node.id, free_caches=True))

    async def _disk_uses(self, node_id: str, *, free_caches: bool) -> list[session_pb2.DiskUse]:
        """Raises the node's error, or ResourceExhausted."""
        uses = []
        opening = session_pb2.OpenChannel(disk=session_pb2.DiskOpen(free_caches=free_caches))
        async with await self._backend.hub.open_channel(node_id, opening) as channel:
            async for frame in frames(channel):
                if frame.HasField("disk_use"):
                    uses.append(frame.disk_use)
                if len(uses) > DISK_USES_MAX:
                    raise ResourceExhausted(f"node {node_id} reports more than {DISK_USES_MAX} directories")
        return uses

    async def GetNode(self, request: pb.GetNodeRequest, context: object) -> pb.GetNodeResponse:
        state = self._backend.state
        return pb.GetNodeResponse(node=self._view(state, find_node(state, request.id)))

    async def ListNodes(self, request: pb.ListNodesRequest, context: object) -> pb.ListNodesResponse:
        snapshot, query = self._backend.store.snapshot, listing.query(current(), request.options)
        page = listing.page(NODES, snapshot, query, request.options, lambda node: self._view(snapshot.state, node))
        return pb.ListNodesResponse(nodes=page.items, next_page_token=page.next_page_token, revision=page.revision)

    async def WatchNodes(self, request: pb.WatchNodesRequest, context: object) -> AsyncIterator[pb.WatchNodesResponse]:
        query = listing.query(current(), request.options)
        events = watching.watch(self._backend.store, NODES, query, from_revision=request.from_revision)
        async for event in events:
            if isinstance(event, watching.Present):
                yield pb.WatchNodesResponse(node=self._view(event.state, event.item), revision=event.revision)
            else:
                yield pb.WatchNodesResponse(**event.fields())

    async def UpdateNode(self, request: pb.UpdateNodeRequest, context: object) -> pb.UpdateNodeResponse:
        """Changes a node's cordon, drain, labels and taints; refuses to erase data without `erase_data`."""
        self._check_known(request.id)
        update = UpdateNode(
            node_id=request.id,
            cordoned=request.cordoned if request.HasField("cordoned") else None,
            draining=request.draining if request.HasField("draining") else None,
            set_labels=dict(request.set_labels),
            remove_labels=tuple(request.remove_labels),
            set_taints=tuple(from_proto(taint, Taint) for taint in request.set_taints),
            remove_taints=tuple(request.remove_taints),
        )
        refuse_violations(node_violations(update))
        if not request.erase_data and not self._backend.remembers():
            await refuse_erasure(self._backend, update)
        before = self._backend.state.nodes.get(request.id)
        await self._backend.write(update)
        state = self._backend.state
        if before and (after := state.nodes.get(request.id)) and is_own(before) != is_own(after):
            for replica in list(state.replicas_on(after.id)):  # a batch's container gets its variables when it starts
                if (spec := state.spec_of(replica)) and spec.batch and not replica.stopping:
                    await self._backend.write(deletion_plan(state, replica), suffix=f"/{replica.id}")
        # The update succeeded, even if the node has been removed since.
        return pb.UpdateNodeResponse(node=self._view(state, state.nodes.get(request.id) or Node(request.id)))

    async def RemoveNode(self, request: pb.RemoveNodeRequest, context: object) -> pb.RemoveNodeResponse:
        """Removes the node, and refuses if that would lose data that the request does not abandon."""
        self._check_known(request.id)
        removal = RemoveNode(request.id, request.force, request.abandon_volumes)
        stakes = [] if self._backend.remembers() else await stakes_of(self._backend, removal)
        refusal = at_stake.snapshots_refusal(self._backend.state, request.id, abandons_volumes=request.abandon_volumes)
        if (refusal := refusal or at_stake.objects_refusal(stakes)) and not request.abandon_objects:
            raise refusal
        if not request.abandon_images and (refusal := image_copies.removal_refusal(self._backend.state, request.id)):
            raise refusal
        if not request.abandon_volumes and (refusal := at_stake.refusal(stakes, flag="--abandon-volumes")):
            raise refusal
        try:
            await self._backend.write(removal)
        except FailedPrecondition as error:
            if error.reason != "NodeHoldsVolumes":
                raise
            remedy = removal_remedy(self._backend.state, request.id, error.remedy)
            raise FailedPrecondition(error.message, reason=error.reason, remedy=remedy) from None
        return pb.RemoveNodeResponse()

    def _check_known(self, node_id: str) -> None:
        """Raises NotFound with suggestions. Skipped for a retry, which gets its first result."""
        if not self._backend.remembers():
            listing.exact(NODES, self._backend.state, required(node_id, "id"))

    def _view(self, state: State, node: Node) -> pb.NodeView:
        """Returns the node with its reservations, GPU use, any refused device, and its live reports."""
        view = pb.NodeView(heartbeat_age_ms=NOT_CONNECTED_MS, replicas=len(state.replicas_by_node.get(node.id, ())))
        fill(node, view.node)
        fill(node_reserved(state, node.id), view.reserved)
        claims = claims_on(state, node.id) if node.device.cdi_devices else []
        for gpu in node.device.cdi_devices:
            if users := sum(claim.uses(gpu) for claim in claims):
                view.gpu_uses.add(name=gpu.name, replicas=users, exclusive=any(claim.excludes(gpu) for claim in claims))
        if (refused := generation_of(state, node.id).refused) is not None:
            fill(refused, view.refused)
        live = self._backend.hub.live(node.id)
        if live is not None:
            if live.usage is not None:
                view.usage.SetInParent()
                fill(live.usage, view.usage)
            view.heartbeat_age_ms = live.heartbeat_age_ms
            view.heartbeat_interval_ms = live.heartbeat_interval_ms
            view.clock_skew_ms = live.clock_skew_ms
            view.machine_id = machine_id_of(live.boot_id) if live.boot_id else ""
        return view


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["NodeService"],
    Nodes,
    (
        Method("GetNode", CLUSTER_VIEWER, READ, "GET /v1/nodes/{id}"),
        Method("ListNodes", CLUSTER_VIEWER, READ, "GET /v1/nodes"),
        Method("WatchNodes", CLUSTER_VIEWER, READ, "GET /v1/nodes:watch"),
        Method("UpdateNode", CLUSTER_ADMIN, WRITE, "PATCH /v1/nodes/{id}"),
        Method("RemoveNode", CLUSTER_ADMIN, WRITE, "DELETE /v1/nodes/{id}"),
        Method("GetPath", CLUSTER_VIEWER, READ, "GET /v1/nodes/{source}/path"),
        Method("Ping", CLUSTER_VIEWER, READ, "GET /v1/nodes/{source}/ping"),
        Method("DiagnoseNetwork", CLUSTER_VIEWER, READ, "GET /v1/nodes:diagnose"),
        Method("GetDiskUse", CLUSTER_VIEWER, READ, "GET /v1/nodes/{id}/disk"),
        Method("FreeCaches", CLUSTER_OPERATOR, READ, "POST /v1/nodes/{id}/disk:freeCaches", audit=Audit.CALLS),
    ),
)
