"""Says why data has no copy on another machine, and which command gives it one.

The problems, `backup status` and the last line of `compose up` all use these words.
"""

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple

from cloudless.api.v1 import volumesnapshot_pb2
from cloudless.problems.model import Facts
from cloudless.resources.snapshotschedule.model import DEFAULT, EXEMPT
from cloudless.resources.volume.model import NO_OTHER_NODE, NO_PROTECTION, NO_STANDBY, external_location

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, protection_pb2, volume_pb2

TURN_ON: Final = "run `cloudlessctl backup defaults on`"
_OFF_SITE: Final = "copy it off-site (`cloudlessctl backup target`)"
ADD_NODE: Final = f"add a stable node with free disk space (`cloudlessctl join`), or {_OFF_SITE}"
_ADD_MACHINE: Final = f"add a node on another machine (`cloudlessctl join`), or {_OFF_SITE}"
ALONE: Final = "there is no other node, so nothing protects it from the loss of its disk"
BUCKET_STEP: Final = "add a node that lends disk space (`cloudlessctl join`), or set the bucket's spec.snapshots"


class ProtectionGap(NamedTuple):
    cause: str
    next_step: str


def snapshot_policy(volume: volume_pb2.PersistentVolume) -> volume_pb2.SnapshotPolicy:
    """Returns the snapshot policy in the volume's status, or else the one in its spec."""
    return volume.status.snapshots if volume.status.HasField("snapshots") else volume.spec.snapshots


def is_disposable(volume: volume_pb2.PersistentVolume) -> bool:
    """Returns whether the volume's spec asks for no protection, or it has the exemption label."""
    return bool(volume.spec.protection == NO_PROTECTION or volume.metadata.labels.get(EXEMPT) == "true")


def volumes_with_snapshots(facts: Facts) -> set[tuple[str, str]]:
    ready = (
        snapshot for snapshot in facts.snapshots if snapshot.status.phase == volumesnapshot_pb2.SNAPSHOT_PHASE_READY
    )
    return {(snapshot.metadata.namespace, snapshot.spec.volume) for snapshot in ready}


def machines_by_node(views: Iterable[control_pb2.NodeView] | None) -> dict[str, str]:
    """Returns the machine id of each node. A node that is not connected counts as a machine of its own."""
    return {view.node.id: view.machine_id or f"node/{view.node.id}" for view in views or ()}


def gap_of(volume: volume_pb2.PersistentVolume, machines: Mapping[str, str]) -> ProtectionGap | None:
    """Returns why the volume has no copy on another machine, or None if it has or is getting one. `machines` is empty
    if they are unknown."""
    own = machines.get(volume.status.node_id)
    keepers = [keeper for keeper in volume.status.keepers if own is None or machines.get(keeper.node_id) != own]
    if any(keeper.snapshot_id for keeper in keepers):
        return None
    if keepers and not volume.status.standby.node_id:
        step = f"keep {keepers[0].node_id} online, on an unmetered link and with free disk space, until it has one"
        return ProtectionGap("no other machine has a whole snapshot yet", step)
    return _without_copy(volume, alone=len(machines) == 1) or _on_one_machine(volume, machines)


def _on_one_machine(volume: volume_pb2.PersistentVolume, machines: Mapping[str, str]) -> ProtectionGap | None:
    """Returns the protection gap of a volume whose copies share its machine, or None."""
    status, policy = volume.status, snapshot_policy(volume)
    own = machines.get(status.node_id)
    if own is None or volume.spec.share.server or (policy.schedule and policy.destination.endpoint):
        return None
    if all(machine == own for machine in machines.values()):
        return ProtectionGap("all nodes are on one machine, so its copies would be lost with it", _ADD_MACHINE)
    if machines.get(status.standby.node_id) == own and (status.snapshot_obstacle or not policy.schedule):
        edit = f"`cloudlessctl edit volume {volume.metadata.name} -n {volume.metadata.namespace}`"
        cause = f"its node and that of its standby, {status.standby.node_id}, are on one machine"
        return ProtectionGap(cause, f"set `standby.node` to a node of another machine with {edit}, or {_OFF_SITE}")
    return None


def _without_copy(volume: volume_pb2.PersistentVolume, *, alone: bool) -> ProtectionGap | None:
    """Returns why a volume has no copy and how to give it one, or None if it is protected."""
    spec, status, policy = volume.spec, volume.status, snapshot_policy(volume)
    standby, namespace = status.standby, volume.metadata.namespace
    edit = f"`cloudlessctl edit volume {volume.metadata.name} -n {namespace}`"
    alone = alone or standby.message == NO_STANDBY + NO_OTHER_NODE
    if standby.node_id or (policy.schedule and policy.destination.endpoint):
        return None
    if policy.schedule and status.schedule != DEFAULT:
        return ProtectionGap(ALONE, ADD_NODE) if alone and not spec.share.server else None
    if location := external_location(spec):
        step = f"run `{_schedule_command(volume.metadata.name, namespace)}`, or set `protection: none` with {edit}"
        return ProtectionGap(f"its files are in {location}, which gets no default copies", step)
    if spec.protection == NO_PROTECTION and not spec.HasField("standby"):
        return ProtectionGap("its protection is none", f"remove `protection` with {edit}")
    is_wanted = standby.by_default or spec.HasField("standby")
    if alone:
        return ProtectionGap(ALONE, ADD_NODE if is_wanted else f"{TURN_ON}, and {ADD_NODE}")
    if is_wanted and not standby.message:
        return None
    why = standby.message.removeprefix(NO_STANDBY) or "default protection is off"
    if not spec.HasField("standby") and (spec.node or why.startswith("no workload")):
        return ProtectionGap(why, f"add `standby: {{}}` with {edit}")
    if not is_wanted:
        return ProtectionGap(why, TURN_ON)
    hint = f"; `standby: {{}}` in {edit} accepts any permitted node" if standby.by_default else ""
    return ProtectionGap(why, ADD_NODE + hint)


def _schedule_command(volume: str, namespace: str) -> str:
    return f"cloudlessctl backup schedule @daily --volume {volume} -n {namespace}"


def unmanaged_step(data: protection_pb2.UnmanagedData) -> str:
    """Returns the next step that gives an `UnmanagedData` message's data a copy."""
    exempt = f"if it is disposable, label workload {data.workload} {EXEMPT}=true"
    if data.kind != "host path":
        return f"mount a persistent volume there, after saving its files with `cloudlessctl cp`; {exempt}"
    create = f"cloudlessctl volume create NAME --directory {data.path} --node {data.node_id or 'NODE'}"
    schedule = _schedule_command("NAME", data.namespace)
    return f"run `{create} -n {data.namespace}` and `{schedule}`; {exempt}"
