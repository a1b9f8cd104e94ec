"""Implements PlanningService, which explains placements and runs dry runs. It changes nothing."""

from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass
from typing import Any, Final

from cloudless.aio import work_pool
from cloudless.api.v1 import control_pb2 as pb
from cloudless.api.v1 import types_pb2
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.changes.data import with_location
from cloudless.coordinator.core.commands import Command, PutWorkload
from cloudless.coordinator.core.health.online_hours import likely_online
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.dry_run import DryRun, DryRunResult
from cloudless.coordinator.fsm.registry import COMMANDS
from cloudless.coordinator.rpc.access import (
    CLUSTER_VIEWER,
    in_namespace,
    in_workloads,
    namespace_or_default,
    operate,
    view,
)
from cloudless.coordinator.rpc.backend import Backend, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import READ, Method, Servicer
from cloudless.coordinator.rpc.records import listing
from cloudless.coordinator.rpc.records.collection import REPLICAS
from cloudless.coordinator.rpc.request_reading import read
from cloudless.coordinator.rpc.services.stakes import forecast_stakes
from cloudless.coordinator.rpc.services.workload.admission import Admissions
from cloudless.coordinator.rpc.services.workload.workloads import BATCH_MAX, puts_of
from cloudless.coordinator.volumes.core import at_stake
from cloudless.coordinator.workloads.core.scheduler.explanations.suggestions import would_fit_if
from cloudless.coordinator.workloads.core.scheduler.plan import place
from cloudless.coordinator.workloads.core.scheduler.score import Weights
from cloudless.coordinator.workloads.core.scheduler.weights import weights_of
from cloudless.core.model import Node, NodeState, NodeUsage, Replica, WorkloadRecord
from cloudless.core.rules import defaults
from cloudless.core.spec import Metadata
from cloudless.errors import InvalidArgument, NotFound
from cloudless.resources.volume.model import PersistentVolume, VolumeSpec, validate_volume

AWAY_BELOW: Final = 0.5  # a device counts as offline if its availability at the given hour is below this
_HOUR_MS: Final = 3_600_000
# A kind's package is a layer above this one, so its command is found in the registry.
_PUT_VOLUME: Final[Any] = next(command for command in COMMANDS if command.__name__ == "PutVolume")


@dataclass(frozen=True, slots=True)
class _Inputs:
    """Holds the immutable inputs from which a request is answered."""

    state: State
    index: int
    now_ms: int
    weights: Weights
    usage: Mapping[str, NodeUsage]

    def what_if(self, *, at_ms: int = 0) -> DryRun:
        return DryRun(self.state, index=self.index, now_ms=at_ms or self.now_ms, weights=self.weights, usage=self.usage)


class Planning:
    """Computes responses in the work pool, so that a query on a large fabric does not block the coordinator."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._weights = weights_of(backend.config.scheduler)
        self._admissions = Admissions(backend)

    async def ExplainPlacement(
        self, request: pb.ExplainPlacementRequest, context: object
    ) -> pb.ExplainPlacementResponse:
        """Returns where one more replica would be placed now and why, with remedies if it fits nowhere."""
        inputs = self._inputs()
        namespace, name = namespace_or_default(request.namespace), required(request.name, "name")
        record = inputs.state.workloads.get((namespace, name))
        if record is None:
            raise listing.not_found("workload", name, namespace)
        replica = self._replica(inputs.state, record, request.replica_id) if request.replica_id else None
        return await work_pool.run(current().caller.share, _explain, inputs, record, replica)

    async def PlanWorkloads(self, request: pb.PlanWorkloadsRequest, context: object) -> pb.PlanWorkloadsResponse:
        """Dry-runs the workloads and volumes, and returns the changes, outlooks and data at stake."""
        inputs = self._inputs()
        asked = await read(request, puts_of, inputs.state)
        puts = [await self._admissions.decided(inputs.state, put, put.metadata.namespace, asked) for put in asked]
        volumes = _volume_puts(inputs.state, request.volumes)
        forecast = await work_pool.run(current().caller.share, _plan, inputs, volumes, puts)
        stakes = await forecast_stakes(self._backend, inputs.state, forecast, away=())
        return pb.PlanWorkloadsResponse(
            changes=_changes(forecast), workloads=_outlooks(forecast, stakes), data=_data(stakes)
        )

    async def Simulate(self, request: pb.SimulateRequest, context: object) -> pb.SimulateResponse:
        """Dry-runs the loss of nodes or zones, and returns the changes, outlooks and data at stake."""
        inputs = self._inputs()
        if request.at_ms < 0:
            raise InvalidArgument(f"at_ms is {request.at_ms}", reason="BadTime", remedy="give a time after 1970")
        away = _away(inputs, request.drop_nodes, request.drop_zones, request.at_ms)
        forecast = await work_pool.run(current().caller.share, _simulate_outage, inputs, away, request.at_ms)
        stakes = await forecast_stakes(self._backend, inputs.state, forecast, away=away)
        return pb.SimulateResponse(
            changes=_changes(forecast),
            workloads=_outlooks(forecast, stakes),
            nodes_away=sorted(away),
            data=_data(stakes),
        )

    def _inputs(self) -> _Inputs:
        """Returns the current state, index, time, score weights and node usage for a dry run."""
        snapshot = self._backend.store.snapshot
        usage = self._backend.hub.usages()
        return _Inputs(snapshot.state, snapshot.index, self._backend.store.now_ms(), self._weights, usage)

    @staticmethod
    def _replica(state: State, record: WorkloadRecord, text: str) -> Replica:
        """Finds a replica of this workload by id or unique prefix. Raises NotFound, InvalidArgument."""
        found = listing.by_prefix(REPLICAS, state, text, namespace=record.metadata.namespace)
        if found.workload != record.metadata.name:
            raise NotFound(
                f"replica {found.id} belongs to workload {found.workload}, not to {record.metadata.name}",
                reason="ReplicaNotFound",
            )
        return found


def _explain(inputs: _Inputs, record: WorkloadRecord, replica: Replica | None) -> pb.ExplainPlacementResponse:
    """Places one replica in a dry run, and returns the decision, any recorded one, and remedies."""
    arguments: dict[str, Any] = {"weights": inputs.weights, "usage": inputs.usage, "now_ms": inputs.now_ms}
    waiting = (
        other
        for other in inputs.state.replicas_of(record.metadata.namespace, record.metadata.name)
        if not other.node_id
    )
    subject = replica or next(waiting, None)
    arguments["ordinal"] = None if subject is None else subject.ordinal
    decision = place(inputs.state, record, 1, **arguments)[0]
    answer = pb.ExplainPlacementResponse(decision=to_proto(decision, types_pb2.PlacementDecision))
    if replica is not None:
        answer.recorded.CopyFrom(to_proto(replica.placement, types_pb2.PlacementDecision))
    for name in ("locality", "reliability", "cost", "utilization", "network"):
        answer.weights[name] = getattr(inputs.weights, name)
    if not decision.node_id:
        for fit in would_fit_if(inputs.state, record, **arguments):
            answer.remedies.add(change=fit.change, node_id=fit.node_id, path=fit.path)
    return answer


def _volume_puts(state: State, planned: Sequence[pb.PlannedVolume]) -> list[Command]:
    """Validates the planned volumes, and returns the commands that put them. Raises InvalidArgument."""
    if len(planned) > BATCH_MAX:
        what = f"{len(planned)} volumes in one call; at most {BATCH_MAX}"
        raise InvalidArgument(what, reason="BatchTooLarge", remedy="split it")
    volumes = [
        (defaults.metadata_of(from_proto(volume.metadata, Metadata)), VolumeSpec(volume.size_bytes, volume.node))
        for volume in planned
    ]
    refuse_violations(violation for metadata, spec in volumes for violation in validate_volume(metadata, spec))
    stored = (state.table(PersistentVolume).get((meta.namespace, meta.name)) for meta, _ in volumes)
    return [
        _PUT_VOLUME(metadata, with_location(before.spec, spec) if before else spec)
        for (metadata, spec), before in zip(volumes, stored, strict=True)
    ]


def _in_plan(request: pb.PlanWorkloadsRequest) -> set[str]:
    """Returns the namespaces of a plan's workloads and volumes."""
    return {*in_workloads(request), *(namespace_or_default(volume.metadata.namespace) for volume in request.volumes)}


def _plan(inputs: _Inputs, volumes: list[Command], puts: list[PutWorkload]) -> DryRunResult:
    """Applies the volumes and workloads to a copy of the state, and returns the forecast."""
    what_if = inputs.what_if()
    for volume in volumes:
        what_if.apply(volume)
    for put in puts:
        what_if.apply(put)
        what_if.ask_for((put.metadata.namespace, put.metadata.name))
    return what_if.forecast()


def _simulate_outage(inputs: _Inputs, away: set[str], at_ms: int) -> DryRunResult:
    """Returns the forecast of what the reconciler would do without these nodes at the given time."""
    what_if = inputs.what_if(at_ms=at_ms)
    what_if.drop_nodes(away)
    return what_if.forecast()


def _away(inputs: _Inputs, nodes: Sequence[str], zones: Sequence[str], at_ms: int) -> set[str]:
    """Returns the ids of the nodes to simulate as offline. Raises NotFound for an unknown node or zone."""
    known = inputs.state.nodes
    for name in nodes:
        if name not in known:
            raise NotFound(f"node {name[:80]!r} was not found", reason="NodeNotFound")
    for zone in zones:
        if not any(zone in (node.zone, f"{node.region}/{node.zone}") for node in known.values()):
            have = ", ".join(sorted({node.zone for node in known.values() if node.zone})) or "none"
            raise NotFound(f"no node is in zone {zone[:80]!r}", reason="ZoneNotFound", remedy=f"there are: {have}")
    away = {*nodes}
    for node in known.values():
        if node.state not in (NodeState.READY, NodeState.UNREACHABLE):
            continue
        if node.zone in zones or f"{node.region}/{node.zone}" in zones or (at_ms and _usually_away(node, at_ms)):
            away.add(node.id)
    return away


def _usually_away(node: Node, at_ms: int) -> bool:
    """Returns whether the node's presence history makes it unlikely to be online at that time."""
    share = likely_online(node.presence, at_ms, _HOUR_MS)
    return share is not None and share < AWAY_BELOW


def _changes(forecast: DryRunResult) -> list[pb.PlannedChange]:
    return [
        pb.PlannedChange(
            namespace=step.namespace,
            workload=step.workload,
            replica_id=step.replica_id,
            change=step.change,
            from_node=step.from_node,
            to_node=step.to_node,
            reason=step.reason,
        )
        for step in forecast.steps
    ]


def _data(stakes: Sequence[at_stake.Stake]) -> list[pb.DataAtStake]:
    return [pb.DataAtStake(**asdict(stake)) for stake in stakes]


def _outlooks(forecast: DryRunResult, stakes: Sequence[at_stake.Stake]) -> list[pb.WorkloadOutlook]:
    """Returns each workload's forecast replica counts, with warnings of data loss in its message."""
    losses = at_stake.warnings(stakes)
    return [
        pb.WorkloadOutlook(
            namespace=row.namespace,
            name=row.name,
            desired=row.desired,
            placed_before=row.placed_before,
            placed_after=row.placed_after,
            min_available=row.min_available,
            message="; ".join(filter(None, (row.message, losses.get((row.namespace, row.name))))),
        )
        for row in forecast.outlooks
    ]


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["PlanningService"],
    Planning,
    (
        Method("ExplainPlacement", view(in_namespace), READ, "GET /v1/workloads/{name}/placement"),
        # A plan shows which other workloads would move, so planning requires the same role as applying.
        Method("PlanWorkloads", operate(_in_plan), READ, "POST /v1/workloads:plan"),
        Method("Simulate", CLUSTER_VIEWER, READ, "POST /v1/nodes:simulate"),
    ),
)
