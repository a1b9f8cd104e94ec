"""Applies the generations that nodes report, and a user's acceptance of an older node or volume."""

from typing import Final

from cloudless.coordinator.core.command_type import CommandType
from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.core.outcome import ApplyResult
from cloudless.coordinator.core.transition import Transition
from cloudless.coordinator.volumes.core import generations, table
from cloudless.coordinator.volumes.core.generations import SCHEMA, NodeGeneration, RecordGeneration, generation_of
from cloudless.coordinator.volumes.core.inventory import is_available, volumes_on
from cloudless.coordinator.volumes.core.standbys import is_standby, owner_of, sync_of
from cloudless.core.model import Severity
from cloudless.core.quick import quick_frozen
from cloudless.core.replacing import replace
from cloudless.core.storage.generations import VOLUME_OLDER
from cloudless.errors import FailedPrecondition, NotFound
from cloudless.resources.volume.model import PersistentVolume

TABLE: Final = generations.TABLE


@quick_frozen
class AcceptOlderState(Command):
    """Accepts the older disk of a node, or else the older files of a volume."""

    node_id: str = ""
    namespace: str = ""
    name: str = ""


def record_generation(t: Transition, command: RecordGeneration) -> ApplyResult:
    """Records a node's disk generation at connection, or that one of its devices was refused."""
    known = generation_of(t.state, t.node(command.node_id).id)
    if (refused := command.refused) is not None:
        # The device may have been accepted since it was refused.
        if refused.older and refused.generation >= known.generation:
            return t.accepted("unchanged")
        if refused.older and not (known.refused and known.refused.older):
            text = f"the device at {refused.address} is held back: its disk is older than the fabric remembers"
            t.emit("node.held_back", f"node/{known.node_id}", text, severity=Severity.ERROR)
        t.put(TABLE, replace(known, refused=replace(refused, at_ms=t.now_ms)))
        return t.accepted("updated")
    if command.generation > known.generation:
        known = replace(
            known, generation=command.generation, previous=known.generation, instance_id=command.instance_id
        )
    t.put(TABLE, replace(known, connected_index=t.index))
    return t.accepted("updated")


def accept_older_state(t: Transition, command: AcceptOlderState) -> ApplyResult:
    """Accepts the older state of the command's node or, if it names none, of its volume."""
    if command.node_id:
        _accept_node(t, generation_of(t.state, t.node(command.node_id).id))
    else:
        _accept_volume(t, command.namespace, command.name)
    return t.accepted("updated")


def _accept_node(t: Transition, known: NodeGeneration) -> None:
    """Accepts a held-back node's older disk, and invalidates or warns about the standbys on it."""
    if known.refused is None or not known.refused.older:
        raise FailedPrecondition(
            f"no device of node {known.node_id} is held back for an older disk",
            reason="NotHeldBack",
            remedy="see `cloudlessctl get problems`",
        )
    t.put(TABLE, NodeGeneration(known.node_id, known.refused.generation, connected_index=known.connected_index))
    t.emit("node.older_accepted", f"node/{known.node_id}", "continues with an older disk", severity=Severity.WARNING)
    for copy in filter(is_standby, volumes_on(t.state, known.node_id)):
        volume = owner_of(t.state, copy)
        if volume is not None and is_available(t.state, volume):  # its next update makes it usable again
            sync = replace(sync_of(copy), synced_round=0, synced_at_ms=0)
            t.put(table.TABLE, replace(copy, status=replace(copy.status, sync=sync)))
        elif volume is not None:
            text = f"its standby on {known.node_id} may be older than its lag says, because that node's disk is"
            table.emit(t, volume, "standby_problem", text, Severity.WARNING)


def _accept_volume(t: Transition, namespace: str, name: str) -> None:
    """Lets a volume that is held back continue with its older files."""
    volume = t.state.table(PersistentVolume).get((namespace, name))
    if volume is None:
        raise NotFound(f"volume {namespace}/{name} does not exist", reason="VolumeNotFound")
    if volume.status.message != VOLUME_OLDER:
        raise FailedPrecondition(
            f"volume {namespace}/{name} is not held back for older files",
            reason="NotHeldBack",
            remedy="see `cloudlessctl get problems`; if its whole node is, use `cloudlessctl node accept`",
        )
    index = max(t.index, generation_of(t.state, volume.status.node_id).generation + 1)
    t.put(table.TABLE, replace(volume, status=replace(volume.status, accepted_index=index)))
    table.emit(t, volume, "older_accepted", "continues with older files", Severity.WARNING)


COMMANDS: Final = (
    CommandType(RecordGeneration, record_generation, since=SCHEMA),
    CommandType(AcceptOlderState, accept_older_state, since=SCHEMA),
)
