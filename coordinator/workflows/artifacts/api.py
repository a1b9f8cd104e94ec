"""Implements ArtifactService. Like logs, artifacts need the operator role. A node reaches those of the steps that it
runs."""

import contextlib
from typing import Any, Final

from cloudless.api.v1 import artifact_pb2 as pb
from cloudless.batch.core import facts
from cloudless.batch.core.artifacts import MISSING, NODE_GROUP_PREFIX, STEP_GROUP, Span
from cloudless.coordinator.cluster import move
from cloudless.coordinator.core.state import State
from cloudless.coordinator.rpc.access import AGENT, MEMBER, in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import Backend, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import LOCAL, READ, WRITE, Audit, Method, Servicer
from cloudless.coordinator.workflows.artifacts import checkpoints
from cloudless.coordinator.workflows.artifacts.copies import Copies
from cloudless.coordinator.workflows.artifacts.files import ArtifactFiles, scope_of
from cloudless.coordinator.workflows.core.records import current_version
from cloudless.coordinator.workflows.runs.engine import engine_of
from cloudless.core.nodes import own_machines
from cloudless.errors import FailedPrecondition, InvalidArgument, NotFound, PermissionDenied

_NAMES_MAX: Final = 100
_ROUTE: Final = "/v1/workflows/{workflow}/artifacts"


def _scope(state: State, namespace: str, workflow: str) -> str:
    """Returns the artifact scope of the workflow's current version, or raises `NotFound`."""
    if (version := current_version(state, namespace, workflow)) is None:
        raise NotFound(f"workflow {namespace}/{workflow[:70]} does not exist", reason="WorkflowNotFound")
    return scope_of(version)


def _scope_of_replica(state: State, node_id: str, replica_id: str) -> str | None:
    """Returns the artifact scope of a batch replica on this node, or None if it is not one of a current workflow."""
    replica = state.replicas.get(replica_id)
    spec = state.spec_of(replica) if replica is not None and replica.node_id == node_id else None
    if replica is None or spec is None or spec.batch is None:
        return None
    version = current_version(state, replica.namespace, spec.batch.workflow)
    return scope_of(version) if version is not None and version.first_uid <= spec.batch.version else None


def _few(request: pb.DeleteArtifactsRequest) -> pb.DeleteArtifactsRequest:
    """Returns the request. Raises InvalidArgument if it has too many names."""
    if len(request.names) > _NAMES_MAX:
        raise InvalidArgument(f"names may have at most {_NAMES_MAX} entries", reason="BadValue")
    return request


class Artifacts:
    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._copies = Copies(
            ArtifactFiles.of(backend.config),
            backend.peers,
            backend.clock,
            name=backend.config.id,
            heir=lambda: backend.move.heir(backend.store.status()),
            is_inheriting=lambda: move.pending_successor(backend.store.status()) == backend.config.id,
        )

    def _named(self, request: Any) -> str:
        """Returns the artifact scope of the workflow that a request names. Raises NotFound."""
        namespace = namespace_or_default(request.namespace)
        return _scope(self._backend.state, namespace, required(request.workflow, "workflow"))

    async def PutArtifact(self, request: pb.PutArtifactRequest, context: object) -> pb.PutArtifactResponse:
        """Stores one part of an artifact of the workflow, as an input."""
        await self._copies.put(self._named(request), request, is_input=True)
        return pb.PutArtifactResponse()

    async def GetArtifact(self, request: pb.GetArtifactRequest, context: object) -> pb.GetArtifactResponse:
        return pb.GetArtifactResponse(data=await self._copies.get(self._named(request), request))

    async def DeleteArtifacts(self, request: pb.DeleteArtifactsRequest, context: object) -> pb.DeleteArtifactsResponse:
        await self._copies.delete(self._named(request), _few(request))
        return pb.DeleteArtifactsResponse()

    async def OfferArtifacts(self, request: pb.OfferArtifactsRequest, context: object) -> pb.OfferArtifactsResponse:
        """Publishes a client's offer of files, waits for nodes' wishes, and returns the wanted parts."""
        scope, request.offer.node = self._named(request), ""
        await self._copies.offer(scope, request.offer)
        wanted = await self._copies.board.take_wanted(scope, wait_ms=request.wait_ms)
        return pb.OfferArtifactsResponse(wanted=wanted, has_questions=True)

    async def UseReplicaArtifact(
        self, request: pb.UseReplicaArtifactRequest, context: object
    ) -> pb.UseReplicaArtifactResponse:
        """Serves a node's offer, get, put or delete of artifacts, within what its replica may reach."""
        scope, group = await self._reach(request.replica_id)
        if request.HasField("offer") and not group:
            request.offer.node = current().caller.name
            if request.offer.certificate:
                await self._copies.offer(scope, request.offer)
            offers = self._copies.board.offers(scope, node=request.offer.node, is_own=self._is_own())
            return pb.UseReplicaArtifactResponse(offers=offers)
        names = [request.put.name] if request.HasField("put") else _few(request.delete).names
        reached = [request.get.name] if request.HasField("get") else names
        if any(name.partition("/")[0] != group if group else STEP_GROUP.match(name) for name in reached):
            raise PermissionDenied(
                "a node reaches only the checkpoints of steps that it runs", reason="NotOwnCheckpoint"
            )
        if request.HasField("get"):
            request.get.is_own = self._is_own()
            if not request.get.is_own and request.get.name.partition("/")[0] == facts.OWN_GROUP:
                raise NotFound("the artifact is only for the user's own machines", reason=MISSING)
            return pb.UseReplicaArtifactResponse(data=await self._copies.get(scope, request.get))
        if not all(name.startswith(NODE_GROUP_PREFIX) and "/" in name for name in names):
            raise PermissionDenied("a node changes only the artifacts of runs", reason="NotRunArtifact")
        if request.HasField("put"):
            await self._copies.put(scope, request.put, is_input=False)
        else:
            await self._copies.delete(scope, request.delete)
        return pb.UseReplicaArtifactResponse()

    def _is_own(self) -> bool:
        node = self._backend.state.nodes.get(current().caller.name)
        return node is not None and own_machines.is_own(node)

    async def _reach(self, replica_id: str) -> tuple[str, str]:
        """Returns the scope of the caller's replica, and for a job step the only group that it may use."""
        node_id = current().caller.name
        if (scope := _scope_of_replica(self._backend.state, node_id, replica_id)) is not None:
            return scope, ""
        with contextlib.suppress(NotFound, FailedPrecondition):
            step = self._checkpoint(replica_id)
            return step.scope, step.group
        await self._backend.store.read_barrier()
        if (scope := _scope_of_replica(self._backend.state, node_id, replica_id)) is not None:
            return scope, ""
        step = self._checkpoint(replica_id)
        return step.scope, step.group

    def _checkpoint(self, replica_id: str) -> checkpoints.StepCheckpoint:
        """Returns the checkpoint of the job step that the caller's replica runs."""
        return checkpoints.of_replica(engine_of(self._backend), current().caller.name, replica_id)

    async def GetStepCheckpoint(
        self, request: pb.GetStepCheckpointRequest, context: object
    ) -> pb.GetStepCheckpointResponse:
        await self._backend.store.read_barrier()
        return pb.GetStepCheckpointResponse(checkpoint=self._checkpoint(request.replica_id).span)

    async def SaveStepCheckpoint(
        self, request: pb.SaveStepCheckpointRequest, context: object
    ) -> pb.SaveStepCheckpointResponse:
        """Records the step's new checkpoint in its run, and deletes the previous checkpoint's artifact."""
        await self._backend.store.read_barrier()
        step, new = self._checkpoint(request.replica_id), Span.parse(request.checkpoint)
        if new.group != step.group:
            raise PermissionDenied("the artifact is not one of this step", reason="NotOwnCheckpoint")
        await engine_of(self._backend).send(step.namespace, step.run, step.note(str(new)))
        if step.span and (old := Span.parse(step.span).name) != new.name:
            await self._copies.delete(step.scope, pb.DeleteArtifactsRequest(names=[old]))
        return pb.SaveStepCheckpointResponse()

    async def UseLocalArtifact(
        self, request: pb.UseLocalArtifactRequest, context: object
    ) -> pb.UseLocalArtifactResponse:
        """Performs a peer's artifact request on this coordinator's own files only, and returns any data."""
        is_input = not request.put.name.startswith(NODE_GROUP_PREFIX)
        return pb.UseLocalArtifactResponse(data=await self._copies.locally(request, is_input=is_input))


SERVICERS: Final = (
    Servicer(
        pb.DESCRIPTOR.services_by_name["ArtifactService"],
        Artifacts,
        (
            # Hedging would repeat a transfer that is merely slow.
            Method("PutArtifact", operate(in_namespace), READ, f"PUT {_ROUTE}", at_most_once=True),
            Method("GetArtifact", operate(in_namespace), READ, f"GET {_ROUTE}", at_most_once=True),
            Method("DeleteArtifacts", operate(in_namespace), READ, f"DELETE {_ROUTE}"),
            Method("OfferArtifacts", operate(in_namespace), READ, f"POST {_ROUTE}/offer", at_most_once=True),
            Method("UseReplicaArtifact", AGENT, LOCAL, None),
            Method("GetStepCheckpoint", AGENT, READ, None, own_barrier=True),
            Method("SaveStepCheckpoint", AGENT, WRITE, None, audit=Audit.DENIALS),
            Method("UseLocalArtifact", MEMBER, LOCAL, None),
        ),
    ),
)
