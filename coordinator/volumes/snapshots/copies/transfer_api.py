"""VolumeTransferService."""

from collections.abc import Iterable
from typing import Final

from cloudless.api.v1 import volume_pb2
from cloudless.api.v1 import volumesnapshot_pb2 as pb
from cloudless.api.v1.convert import from_proto, to_proto
from cloudless.changes import reach
from cloudless.changes.change import Change, Intent
from cloudless.changes.finding import Finding
from cloudless.coordinator.core.commands import NoOp
from cloudless.coordinator.core.state import State
from cloudless.coordinator.fsm.changes import StoredState
from cloudless.coordinator.rpc.access import in_namespace, namespace_or_default, operate
from cloudless.coordinator.rpc.backend import BaseHandlers, refuse_violations, required
from cloudless.coordinator.rpc.call import current
from cloudless.coordinator.rpc.method import WRITE, Method, Servicer
from cloudless.coordinator.rpc.review import accepted, report
from cloudless.coordinator.volumes.core.inventory import mounting
from cloudless.coordinator.volumes.core.transfers import shown, undecided
from cloudless.coordinator.volumes.snapshots.commands import AdvanceVolumeTransfer, StartVolumeTransfer, TransferStep
from cloudless.coordinator.volumes.snapshots.copies import mending, rules, starts
from cloudless.coordinator.volumes.snapshots.copies.targets import TargetRequirements
from cloudless.core.quick import quick_frozen
from cloudless.core.rules.validation import validate_metadata
from cloudless.core.spec import Metadata
from cloudless.errors import Conflict, FailedPrecondition, InvalidArgument, NotFound
from cloudless.resources.volume.model import PersistentVolume
from cloudless.resources.volume.transfer import TransferKind, TransferPhase


@quick_frozen
class TransferVolumeRequest:
    namespace: str = ""
    name: str = ""
    kind: TransferKind | None = None
    to_node: str = ""
    snapshot: str = ""
    skip_lease: bool = False
    dry_run: bool = False
    allow_wider: bool = False


def _reach_findings(state: State, request: pb.TransferVolumeRequest) -> Iterable[Finding]:
    """Returns the planner's findings on a restore from another volume's snapshot, which exposes that data through this
    one."""
    stored, namespace = StoredState(state), namespace_or_default(request.namespace)
    volume = stored.get(("Volume", namespace, request.name))
    snapshot = stored.get(("VolumeSnapshot", namespace, request.snapshot))
    if volume is None or snapshot is None or snapshot.spec.volume == request.name:
        return ()
    users = filter(
        None,
        (stored.get(("Workload", namespace, user.metadata.name)) for user in mounting(state, namespace, request.name)),
    )
    written = {resource.key: resource for resource in (volume._replace(origin=snapshot.spec.volume), *users)}
    # As with whole files, the planner sees all of the change, so it need not assume that the user stated the guard.
    return reach.findings(Change(stored, written, Intent(from_files=True, accepts_reach=request.allow_wider)))


def start_for(state: State, asked: TransferVolumeRequest, *, now_ms: int) -> StartVolumeTransfer:
    """Returns the command that starts a user's transfer. Raises InvalidArgument, NotFound, FailedPrecondition
    (TransferImpossible)."""
    volume, to_node = _volume(state, asked.namespace, asked.name), asked.to_node
    if asked.kind is None or (asked.snapshot and asked.kind is rules.MOVE):
        raise InvalidArgument("a kind is required, and a move takes no snapshot", reason="BadTransfer")
    if asked.skip_lease and asked.kind is not rules.FAILOVER:
        raise InvalidArgument("only a failover waits for a lease", reason="BadTransfer")
    if to_node and to_node not in state.nodes:
        remedy = "list the nodes: cloudlessctl get nodes"
        raise NotFound(f"node {to_node[:80]!r} does not exist", reason="NodeUnknown", remedy=remedy)
    rules.require_startable(state, volume, asked.kind)
    if asked.kind is rules.MOVE and to_node == volume.status.node_id:
        raise FailedPrecondition(f"volume {asked.name} is on node {to_node} already", reason="TransferImpossible")
    if asked.kind is rules.MOVE:
        command = starts.move(state, volume, to_node=to_node)
    elif asked.kind is rules.RESTORE:
        command = starts.restore(state, volume, required(asked.snapshot, "snapshot")[:254], to_node=to_node)
    else:
        command = starts.failover(
            state, volume, now_ms=now_ms, to_node=to_node, snapshot=asked.snapshot[:254], skip_lease=asked.skip_lease
        )
    members = [state.table(PersistentVolume)[command.namespace, name] for name in command.volumes]
    why = command.obstacle
    if asked.kind is rules.FAILOVER:
        why = why or starts.failover_target(state, members, command.to_node, snapshots=command.snapshots).obstacle
    else:
        why = why or rules.restart_obstacle(state, members, now_ms=now_ms)
    if why:
        verb = {rules.MOVE: "move", rules.RESTORE: "be restored", rules.FAILOVER: "fail over"}[asked.kind]
        raise FailedPrecondition(
            f"volume {asked.name} cannot {verb}: {why}",
            reason="TransferImpossible",
            remedy=f"see `cloudlessctl describe volume {asked.name}` and `cloudlessctl get nodes`",
        )
    return command


def warnings_for(state: State, command: StartVolumeTransfer) -> list[str]:
    """Returns the transfer's warnings about damaged files and about what it would leave stranded."""
    return [*mending.warnings(state, command), *_stranded(state, command)]


def _stranded(state: State, command: StartVolumeTransfer) -> list[str]:
    """Returns a warning if a user fails over to a standby whose node cannot run the replicas."""
    if command.kind is not rules.FAILOVER or not command.direct:
        return []
    members = [state.table(PersistentVolume)[command.namespace, name] for name in command.volumes]
    if not (why := TargetRequirements(state, members).replica_obstacle(state.nodes[command.to_node])):
        return []
    move = f"`cloudlessctl volume move {command.volumes[0]} -n {command.namespace}`"
    return [f"the replicas cannot start on {command.to_node} now ({why}); after the failover, run {move}"]


def _volume(state: State, namespace: str, name: str) -> PersistentVolume:
    """Validates the name and returns the volume; raises NotFound if it is missing or being deleted."""
    namespace = namespace_or_default(namespace)
    refuse_violations(validate_metadata(Metadata(name, namespace), dotted=True))
    volume = state.table(PersistentVolume).get((namespace, name))
    if volume is None or volume.deleting:
        raise NotFound(f"volume {name!r} was not found in namespace {namespace}", reason="VolumeNotFound")
    return volume


def _cancellation(volume: PersistentVolume) -> AdvanceVolumeTransfer:
    """Returns the command that cancels a volume's transfer, or raises if it is automatic or absent."""
    transfer, name = undecided(volume), volume.metadata.name
    if transfer is None:
        raise FailedPrecondition(f"volume {name} has no transfer that can be cancelled", reason="NoTransfer")
    if transfer.automatic:
        remedy = f"cloudlessctl uncordon {transfer.from_node}, or set its spec.onDrain to stay"
        raise FailedPrecondition(
            f"the {str(transfer.kind).lower()} of volume {name} is automatic, and would start again",
            reason="TransferAutomatic",
            remedy=remedy if transfer.kind is rules.MOVE else "remove its spec.failover",
        )
    return AdvanceVolumeTransfer(
        volume.metadata.namespace, name, transfer.id, transfer.phase, TransferStep.FAIL, "", "it was cancelled"
    )


class Transfers(BaseHandlers):
    async def TransferVolume(self, request: pb.TransferVolumeRequest, context: object) -> pb.TransferVolumeResponse:
        """Starts or dry-runs a move, restore or failover, and returns its volumes and warnings."""
        backend, asked = self._backend, from_proto(request, TransferVolumeRequest)
        await backend.store.read_barrier()
        state, warnings = backend.state, []
        if not backend.remembers():  # a retry would find its own transfer in the way
            command = start_for(state, asked, now_ms=backend.store.now_ms())
            warnings = warnings_for(state, command)
            report(current(), accepted(_reach_findings(state, request)))
            state = backend.dry_run(command)[1]
            if not asked.dry_run:
                await backend.write(command)
                state = backend.state
        members = rules.members_of(state, _volume(state, asked.namespace, asked.name))
        volumes = [to_proto(shown(state, member), volume_pb2.PersistentVolume) for member in members]
        return pb.TransferVolumeResponse(volumes=volumes, warnings=warnings)

    async def CancelVolumeTransfer(
        self, request: pb.CancelVolumeTransferRequest, context: object
    ) -> pb.CancelVolumeTransferResponse:
        backend = self._backend
        await backend.store.read_barrier()
        # The entry names the phase that it ends, so it does nothing if the transfer advances first.
        for attempt in range(len(TransferPhase)):
            suffix = f"#{attempt}" if attempt else ""
            is_retry = backend.remembers(suffix)
            command = NoOp() if is_retry else _cancellation(_volume(backend.state, request.namespace, request.name))
            if (await backend.write(command, suffix=suffix)).changed != "unchanged":
                return pb.CancelVolumeTransferResponse()
        raise Conflict(f"the transfer of volume {request.name} keeps changing", remedy="run the command again")


SERVICER: Final = Servicer(
    pb.DESCRIPTOR.services_by_name["VolumeTransferService"],
    Transfers,
    (
        Method("TransferVolume", operate(in_namespace), WRITE, "POST /v1/volumes/{name}:transfer"),
        Method("CancelVolumeTransfer", operate(in_namespace), WRITE, "POST /v1/volumes/{name}:cancelTransfer"),
    ),
)
