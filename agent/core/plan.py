"""Decides whether to start, adopt, stop or remove each replica that is assigned to, known to or found on the node."""

from collections.abc import Mapping
from dataclasses import dataclass

from cloudless.core.model import Assignment


@dataclass(frozen=True, slots=True)
class Start:
    """Starts a replica that is assigned and not yet on the node."""

    assignment: Assignment


@dataclass(frozen=True, slots=True)
class Adopt:
    """Adopts a replica that is assigned and already on the node from before an agent restart."""

    assignment: Assignment


@dataclass(frozen=True, slots=True)
class Update:
    """Updates a known replica whose assignment changed (for example, it must stop)."""

    assignment: Assignment


@dataclass(frozen=True, slots=True)
class Stop:
    """Stops a known replica that is no longer assigned."""

    replica_id: str


@dataclass(frozen=True, slots=True)
class RemoveUnknown:
    """Removes a replica that is on the node but not assigned."""

    replica_id: str


@dataclass(frozen=True, slots=True)
class LeaveAlone:
    """Leaves a replica that was found before any assignments came from a coordinator or the journal, as it may be
    assigned."""

    replica_id: str


type Decision = Start | Adopt | Update | Stop | RemoveUnknown | LeaveAlone


def plan(
    *,
    assignments: Mapping[str, Assignment] | None,
    known: Mapping[str, Assignment | None],
    found: frozenset[str],
) -> tuple[Decision, ...]:
    """Returns one decision per replica that needs one, sorted by replica id.

    `assignments`: the desired replicas; None until a coordinator or the journal provides them. `known`: the replicas
    already supervised, with their current assignment (None: being removed). `found`: the sandboxes on the node.
    Idempotent: once its decisions are executed, another call changes nothing.
    """
    wanted = assignments or {}
    decisions: list[Decision] = []
    for replica_id in sorted({*wanted, *known, *found}):
        assignment = wanted.get(replica_id)
        if assignment is not None:
            if replica_id not in known:
                decisions.append(Adopt(assignment) if replica_id in found else Start(assignment))
            elif known[replica_id] != assignment:
                decisions.append(Update(assignment))
        elif assignments is None:
            if replica_id not in known:
                decisions.append(LeaveAlone(replica_id))
        elif replica_id in known:
            if known[replica_id] is not None:
                decisions.append(Stop(replica_id))
        else:
            decisions.append(RemoveUnknown(replica_id))
    return tuple(decisions)
