"""Chooses the node for the new copies of a transfer: one with space for them all and room for all their replicas,
which the placement rules of all their users permit."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Final, NamedTuple

from cloudless.config import SchedulerConfig
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.demand import copy_bytes, lacking_bytes
from cloudless.coordinator.volumes.core.inventory import (
    can_give_way,
    free_bytes,
    lent_bytes,
    pinning,
    takes_snapshots,
    volumes_on,
)
from cloudless.coordinator.volumes.core.protection import has_default_standby
from cloudless.coordinator.volumes.core.snapshots import origin_of
from cloudless.coordinator.volumes.core.standbys import is_standby, room_bytes, standby_on, standbys_of, takes_sync
from cloudless.coordinator.volumes.core.table import TABLE
from cloudless.coordinator.volumes.core.transfers import consumers, is_target
from cloudless.coordinator.volumes.snapshots import default_standbys, key_holders, mounts
from cloudless.coordinator.volumes.snapshots.copies.rules import Members, attached
from cloudless.coordinator.workloads.core.records import resources
from cloudless.coordinator.workloads.core.records.runs import RUN_TYPES
from cloudless.coordinator.workloads.core.scheduler.nominations import CLAIMED
from cloudless.coordinator.workloads.core.scheduler.plan import Planner
from cloudless.coordinator.workloads.core.scheduler.relations import selects
from cloudless.coordinator.workloads.core.scheduler.volumes import instability
from cloudless.coordinator.workloads.core.scheduler.weights import weights_of
from cloudless.core.model import Node, NodeState, WorkloadRecord
from cloudless.core.oldest_release import is_outdated
from cloudless.core.replacing import replace
from cloudless.core.spec import Affinity
from cloudless.core.syntax.label_matching import replica_labels
from cloudless.core.syntax.quantity import format_bytes
from cloudless.resources.volume.model import NO_OTHER_NODE, PersistentVolume

_WEIGHTS: Final = weights_of(SchedulerConfig())  # only the boards' filters are used
_CAUSES_MAX: Final = 4
_TRANSIENT: Final = ("pressure", "host_ports", "gpus", "spread", CLAIMED)  # filters about the replicas of the moment


class Target(NamedTuple):
    node_id: str  # empty: there is none
    obstacle: str = ""


def choose(
    state: State,
    members: Members,
    *,
    among: Iterable[str],
    prefer: Sequence[str] = (),
    avoid: str = "",
    source: str = "",
    reusing: bool = False,
) -> Target:
    """Returns the best of these nodes for the new copies: a preferred one, else the most stable with the most space.
    `avoid` comes last. `source` is a snapshot that fills the new copy, and may be of another volume. `reusing`: a
    standby would become the new copy, so its space counts as free."""

    def rank(node: Node) -> tuple[bool, bool, int, int, str]:
        return node.id not in prefer, node.id == avoid, instability(node), -free_bytes(state, node), node.id

    namespace = members[0].metadata.namespace
    origin = origin_of(state, namespace, source)
    fit = TargetRequirements(state, members)

    def obstacle(node: Node) -> str:
        why = fit.space_obstacle(node, reusing=reusing) or fit.replica_obstacle(node)
        return why or (key_holders.obstacle(state, node, namespace, origin) if origin else "")

    return _first(sorted((state.nodes[node_id] for node_id in among), key=rank), obstacle)


def choose_standby(
    state: State, volume: PersistentVolume, group: Members, *, among: Iterable[str], prefer: str
) -> Target:
    """Returns the best of these nodes for the volume's standby, or the obstacle. A standby protects the data even on a
    node that has no capacity for the replicas, so such a node comes last. `group` are the volumes with a standby that
    are used together with this one, and itself."""
    alone, together = TargetRequirements(state, [volume]), TargetRequirements(state, group)
    present = {copy.status.node_id for member in group for copy in standbys_of(state, member)}

    def obstacle(node: Node) -> str:
        if why := alone.space_obstacle(node) or key_holders.obstacle(state, node, *TABLE.key(volume)):
            return why
        if node.draining or node.cordoned:
            return "it is draining" if node.draining else "it is cordoned"
        if is_outdated(node.device.agent_version) and node.id not in present:
            return "its agent is outdated"
        if not takes_sync(node):
            return "its agent cannot keep a standby"
        return default_standbys.node_obstacle(state, volume, node) if has_default_standby(state, volume) else ""

    def rank(node: Node) -> tuple[bool, bool, bool, bool, int, int, str]:
        """Returns a sort key that puts the preferred, healthy, roomy and stable nodes first."""
        failing = any(held.status.failed_at_ms for held in volumes_on(state, node.id))
        cramped = bool(together.space_obstacle(node, reusing=True) or together.replica_obstacle(node))
        room = room_bytes(state, volume, node)
        return node.id != prefer, failing, cramped, node.id not in present, instability(node), -room, node.id

    return _first(sorted((state.nodes[node_id] for node_id in among), key=rank), obstacle)


def _first(nodes: Iterable[Node], obstacle: Callable[[Node], str]) -> Target:
    """Returns the first node without an obstacle, or else a summary of the obstacles."""
    causes: dict[str, list[str]] = {}
    for node in nodes:
        if not (why := obstacle(node)):
            return Target(node.id)
        causes.setdefault(why, []).append(node.id)
    named = [f"{ids[0]}{f' and {len(ids) - 1} more' if ids[1:] else ''}: {why}" for why, ids in causes.items()]
    return Target("", f"no node fits ({'; '.join(named[:_CAUSES_MAX])})" if named else NO_OTHER_NODE)


class TargetRequirements:
    """Checks a node against what the volumes of one transfer and their replicas require."""

    def __init__(self, state: State, members: Members) -> None:
        self._state, self._members = state, members
        self._users = list(_users(state, members))
        names, namespace = [member.metadata.name for member in members], members[0].metadata.namespace
        self._everyone = {user.metadata.name: user for name in names for user in mounts.users(state, namespace, name)}
        self._boards: dict[str, Planner] = {}

    def space_obstacle(self, node: Node, *, reusing: bool = False) -> str:
        """Returns why the node cannot hold the copies (state, agent, owner's terms, space), or else ""."""
        size_bytes, owner = 0, node.device.owner
        for member in self._members:
            standby = standby_on(self._state, member, node.id) if reusing and takes_sync(node) else None
            size_bytes += lacking_bytes(member, standby) if standby else copy_bytes(self._state, member, node)
            if standby is not None and can_give_way(self._state, standby):  # so its space has counted as free
                size_bytes += standby.status.size_bytes
        if node.state is not NodeState.READY:
            return f"it is {node.state}"
        if not lent_bytes(node):
            return "it lends no disk space for volumes"
        if not takes_snapshots(node):
            return "its agent cannot restore snapshots"
        if owner is not None and owner.namespaces and self._members[0].metadata.namespace not in owner.namespaces:
            return "its owner does not allow the namespace"
        if free_bytes(self._state, node) < size_bytes:
            return f"less than {format_bytes(size_bytes)} of its lent disk space is free"
        return ""

    def replica_obstacle(self, node: Node) -> str:
        """Returns why the volumes' users could not run on the node, or "" if they all could."""
        if all(member.status.node_id == node.id for member in self._members):
            return ""  # a restore: the replicas belong there already
        if node.draining or node.cordoned:
            return "it is draining" if node.draining else "it is cordoned"
        for record, _ in self._users:
            if not (board := self._board(record)).admits(node.id):
                why = board.place_on(node.id).summary.removeprefix("cannot run on its node: ")
                return f"workload {record.metadata.name} cannot run there: {why}"
        running = {record.metadata.name for record, _ in self._users}
        for name, record in self._everyone.items():
            if name not in running and (why := self._idle_obstacle(record, node)):
                return f"{mounts.title(record)} could not run there: {why}"
        for member in self._members:
            if why := key_holders.obstacle(self._state, node, *TABLE.key(member)):
                return why
        everyone = (*self._users, *self._other_arrivals(node))
        asked = (resources.fragment_of(record.spec) for record, count in everyone for _ in range(count))
        used = resources.plus(self._state.reserved.get(node.id, resources.NOTHING), resources.total(asked))
        if over := resources.exceeded(used, node.device.capacity):
            return f"insufficient {over[0].partition('_')[0]} for all replicas"
        ports = Counter(port for record, _ in everyone for port in resources.host_ports_of(record.spec))
        return "the replicas need the same host port" if any(count > 1 for count in ports.values()) else ""

    def _idle_obstacle(self, record: WorkloadRecord, node: Node) -> str:
        """Returns why a user without replicas could not run on the node, or "". Its rules apply, but it needs no
        capacity now."""
        board = self._board(record)
        for verdict in board.verdicts.at(row := board.table.index[node.id]):
            unmet_everywhere = verdict.name == "affinity" and verdict.codes.all()  # its peers do not run either
            if verdict.room is None and verdict.name not in _TRANSIENT and not unmet_everywhere:
                return verdict.reasons[int(verdict.codes[row]) - 1]
        return ""

    def _moves_together(self, record: WorkloadRecord, term: Affinity) -> bool:
        """Returns whether an affinity term selects another workload that uses the moving volumes."""
        return any(
            selects(term, owner=record.metadata.name, name=name, labels=replica_labels(other.metadata, other.spec))
            for name, other in self._everyone.items()
            if name != record.metadata.name
        )

    def _board(self, record: WorkloadRecord) -> Planner:
        """Returns a scheduler's planner for the workload without its persistent volumes, which would pin it to their
        present node, and without an affinity to other users of the volumes, which move with it."""
        if record.metadata.name not in self._boards:
            names = {volume.persistent.name for volume in record.spec.volumes if volume.persistent}
            shares = names - pinning(self._state, record.metadata.namespace, names)
            free = (
                volume for volume in record.spec.volumes if not volume.persistent or volume.persistent.name in shares
            )
            spec = replace(record.spec, volumes=tuple(free))
            affinity = tuple(term for term in spec.placement.affinity if not self._moves_together(record, term))
            spec = replace(spec, placement=replace(spec.placement, affinity=affinity))
            going = {replica.id for replica in attached(self._state, self._members)}
            self._boards[record.metadata.name] = Planner(
                self._state, replace(record, spec=spec), weights=_WEIGHTS, usage={}, now_ms=0, ignoring=going
            )
        return self._boards[record.metadata.name]

    def _other_arrivals(self, node: Node) -> Iterator[tuple[WorkloadRecord, int]]:
        """Yields the users of other transfers to the node, for which nothing is reserved yet, with their replica
        counts."""
        volumes, ours = self._state.table(PersistentVolume), {id(member) for member in self._members}
        coming: dict[tuple[str, str], list[PersistentVolume]] = {}
        for copy in volumes_on(self._state, node.id):
            volume = None if copy.deleting else volumes.get((copy.metadata.namespace, copy.status.copy_of))
            if volume is None or (is_standby(copy) and not is_target(volume, copy)):
                continue
            if id(volume) not in ours and volume.status.node_id != node.id:
                coming.setdefault((volume.metadata.namespace, volume.status.node_id), []).append(volume)
        for members in coming.values():
            yield from _users(self._state, members)


def _users(state: State, members: Members) -> Iterator[tuple[WorkloadRecord, int]]:
    """Yields each workload that wants replicas on these volumes, and how many."""
    names, counts = {member.metadata.name for member in members}, Counter[str]()
    namespace = members[0].metadata.namespace
    for record, ordinal, used in consumers(state, namespace, members[0].status.node_id):
        spec = record.spec
        if used & names and ordinal is None:
            counts[record.metadata.name] = 1 if spec.type in RUN_TYPES else spec.replicas
        elif used & names and ordinal is not None and spec.ordinals is not None:
            counts[record.metadata.name] += 0 <= ordinal - spec.ordinals.start < spec.replicas
    return ((state.workloads[namespace, name], count) for name, count in counts.items() if count)
