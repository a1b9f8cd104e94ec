"""Decides how many node losses one chunk survives, and what to do about it. It is pure.

A plan makes copies or shards, has them verified, or drops rows; never two of these at once. Rows are dropped only when
those that remain meet the bucket's policy and their own holders have just verified them, because a row may describe a
disk that has died unnoticed.
"""

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Final, NamedTuple

from cloudless.coordinator.storage.objects.tables import WHOLE
from cloudless.coordinator.storage.repair.fleet import (
    DATA_SHARDS,
    SHARDS,
    Availability,
    Fleet,
    Member,
    Redundancy,
    spreads,
)
from cloudless.core.storage.chunk_placement import ranked

RECODE_BYTES_MIN: Final = 64 << 10  # below this, six files take about as many blocks as three copies
VERIFIED_FOR_MS: Final = 300_000
REPAIR, MOVE, RECODE, TRIM = "repair", "move", "recode", "trim"  # most important first
WORK: Final = (REPAIR, MOVE, RECODE, TRIM)


class Copy(NamedTuple):
    """Holds a row of `COPIES`."""

    chunk: bytes
    position: int
    node_id: str
    name: bytes
    size: int
    written: int
    verified_ms: int


@dataclass(frozen=True, slots=True)
class Plan:
    work: str = ""  # one of `WORK`; empty: nothing is to be done
    ensure: tuple[tuple[str, int], ...] = ()  # node and position
    drop: tuple[Copy, ...] = ()
    urgent: bool = False
    waiting: str = ""  # why nothing is done for a degraded chunk


def valid(copy: Copy, fleet: Fleet) -> bool:
    """Returns whether the row is of a holder's present disk."""
    member = fleet.members.get(copy.node_id)
    return member is not None and copy.written > member.disk_index


def survives(copies: Sequence[Copy]) -> int:
    """Returns how many nodes of these copies may be lost; -1 if the chunk cannot be read from them."""
    readable = len({copy.position for copy in copies} - {WHOLE}) >= DATA_SHARDS
    by_shards = max(len(_shard_set(copies)) - DATA_SHARDS, 0) if readable else -1
    return max(len(_whole(copies)) - 1, by_shards)


def promised(policy: Redundancy) -> int:
    """Returns the node losses that a chunk survives unless it is degraded."""
    return policy.copies - 1


def recoded(copies: Sequence[Copy]) -> bool:
    """Returns whether the copies include a full set of shards."""
    return len(_shard_set(copies)) == SHARDS


def lacks_copies(copies: Sequence[Copy], policy: Redundancy, fleet: Fleet) -> bool:
    """Returns whether a further copy that turns up must be kept. That is never true of a chunk that was just
    trimmed."""
    rows = _Rows(copies, fleet)
    return survives(rows.staying) < promised(policy) or survives(rows.near) < min(1, promised(policy))


def plan(
    chunk: bytes,
    size: int,
    copies: Sequence[Copy],
    policy: Redundancy,
    fleet: Fleet,
    *,
    now_ms: int,
    failed: Collection[str] = (),
) -> Plan:
    """Returns the next step for one chunk: copies to make or verify, rows to drop, or a reason to wait. `failed` are
    the nodes on which a task for this chunk has just failed."""
    rows = _Rows(copies, fleet)
    if survives(rows.online) < 0:
        return Plan(waiting="NoSource")
    if failed:  # its sources may be damaged or missing, which only they may report
        stale = [copy for copy in rows.online if not _fresh(copy, now_ms) and copy.node_id not in failed]
        if checks := tuple((copy.node_id, copy.position) for copy in stale if _works(fleet.members[copy.node_id])):
            return Plan(REPAIR, checks, urgent=survives(rows.near) < 1)
    if policy.keepers:
        return _for_keepers(chunk, rows, policy, fleet, now_ms, failed)
    # The last copy of a bucket that wants only one is no emergency, unless its node is leaving.
    urgent = survives(rows.near) < 1 and (policy.copies > 1 or not _whole(rows.staying))
    free = [member for member in fleet.members.values() if member.takes_chunks]
    usable = free if urgent else [member for member in free if not member.holder.metered]
    shards = _shard_set(rows.staying)
    spare = _shard_targets(rows, shards, usable, fleet) if _codable(policy, size) else None
    # Filter only now: if a failure changed the form, each retry would first undo the previous one's shards.
    usable = [member for member in usable if member.holder.node_id not in failed]
    if spare is None:
        keep = _whole(rows.staying)
        missing = max(policy.copies - len(keep), min(2, policy.copies) - len(_whole(rows.near)) if urgent else 0)
        ensure = _place(chunk, [WHOLE] * missing, usable, _whole(rows.valid), keep, fleet)
    else:
        keep = shards
        positions = [position for position in range(SHARDS) if position not in {copy.position for copy in shards}]
        missing = len(positions)
        if urgent and not missing:  # two are away
            positions = [next(copy.position for copy in shards if copy not in rows.near)]
        ensure = _place(chunk, positions, [member for member in spare if member in usable], (), keep, fleet)
        if urgent and not ensure:
            ensure = _place(chunk, [WHOLE] * (2 - len(_whole(rows.near))), usable, _whole(rows.valid), (), fleet)
    degraded = survives(rows.online) < promised(policy)
    if ensure:
        if (
            not urgent
            and survives([copy for copy in rows.online if not fleet.members[copy.node_id].holder.metered]) < 0
        ):
            return Plan(waiting="Metered" if degraded else "")
        short = survives(
            [copy for copy in rows.valid if fleet.members[copy.node_id].availability is not Availability.GONE]
        )
        leaving = any(fleet.members[copy.node_id].leaving for copy in rows.valid)
        work = REPAIR if short < promised(policy) or (urgent and not leaving) else MOVE if leaving else RECODE
        return Plan(work, ensure, urgent=urgent)
    if missing > 0:
        taken = {copy.node_id for copy in _whole(rows.valid)}
        metered = any(member.holder.node_id not in taken for member in free)
        return Plan(waiting=("Metered" if metered else "NoTarget") if degraded else "")
    trim = _trim(chunk, rows, keep, SHARDS if spare is not None else policy.copies, fleet, now_ms, failed)
    return trim or Plan(waiting="NodeAway" if degraded else "")


class _Rows:
    def __init__(self, copies: Sequence[Copy], fleet: Fleet) -> None:
        """Groups a chunk's valid copies by whether their holder is online, briefly away or staying."""

        def where(condition: Callable[[Member], bool]) -> list[Copy]:
            """Returns the valid copies whose holder meets the condition."""
            return [copy for copy in self.valid if condition(fleet.members[copy.node_id])]

        self.all = copies
        self.valid = [copy for copy in copies if valid(copy, fleet)]
        self.valid.sort(key=lambda copy: fleet.members[copy.node_id].availability)
        self.online = where(lambda member: member.online)
        self.near = where(lambda member: member.availability <= Availability.BRIEFLY_AWAY)
        self.staying = where(lambda member: member.stays)


def _for_keepers(
    chunk: bytes, rows: _Rows, policy: Redundancy, fleet: Fleet, now_ms: int, failed: Collection[str]
) -> Plan:
    """Gives each keeper a copy while it is present, and removes those of other nodes. No copy is urgent, so none
    crosses a metered link."""
    holding, names = {copy.node_id for copy in rows.valid}, {keeper.node_id for keeper in policy.keepers}
    lacking = (fleet.members.get(keeper.node_id) for keeper in policy.keepers if not keeper.full)
    able = (
        member.holder for member in lacking if member is not None and member.takes_chunks and not member.holder.metered
    )
    ensure = tuple((holder.node_id, WHOLE) for holder in able if holder.node_id not in (*holding, *failed))
    if ensure and any(not fleet.members[copy.node_id].holder.metered for copy in rows.online):
        return Plan(REPAIR, ensure)
    keep = [copy for copy in rows.online if copy.node_id in names]
    return (_trim(chunk, rows, keep, len(keep), fleet, now_ms, failed) if keep else None) or Plan()


def _trim(
    chunk: bytes, rows: _Rows, keep: Sequence[Copy], count: int, fleet: Fleet, now_ms: int, failed: Collection[str]
) -> Plan | None:
    """Returns a plan that verifies `count` rows of `keep` and then drops the surplus, or None if there is none. `keep`
    are enough rows of the wanted form on nodes that stay."""
    members = fleet.members
    if invalid := tuple(copy for copy in rows.all if copy not in rows.valid):
        return Plan(TRIM, drop=invalid)
    able = {copy.node_id: copy for copy in keep if _works(members[copy.node_id]) and copy.node_id not in failed}
    keepers = [able[holder.node_id] for holder in islice(ranked(chunk, [members[n].holder for n in able]), count)]
    # The copy of an absent node costs nothing, and may yet be needed.
    surplus = [row for row in rows.valid if row not in keepers and (row in rows.online or members[row.node_id].leaving)]
    if len(keepers) < count or not surplus:
        return None
    work = MOVE if any(members[copy.node_id].leaving for copy in surplus) else TRIM
    if unverified := tuple((copy.node_id, copy.position) for copy in keepers if not _fresh(copy, now_ms)):
        return Plan(work, unverified)
    return Plan(work, drop=tuple(surplus))


def _fresh(copy: Copy, now_ms: int) -> bool:
    """Returns whether the copy was verified within `VERIFIED_FOR_MS`."""
    return copy.verified_ms > 0 and abs(now_ms - copy.verified_ms) < VERIFIED_FOR_MS


def _works(member: Member) -> bool:
    """Returns whether the holder is online and its owner allows it to verify its copies now."""
    return member.online and member.holder.refusing in ("", "DiskFull")


def _codable(policy: Redundancy, size: int) -> bool:
    """Returns whether the chunk may be erasure-coded. Shards survive two losses, which is too few for a bucket that
    asks for more than three copies."""
    return policy.cold and size >= RECODE_BYTES_MIN and promised(policy) <= SHARDS - DATA_SHARDS


def _shard_targets(rows: _Rows, shards: Sequence[Copy], usable: Sequence[Member], fleet: Fleet) -> list[Member] | None:
    """Returns the nodes that can take the missing shards; None if the chunk is to be kept as copies. Recoding begins
    only on stable nodes, but any node may replace one of them."""
    taken = {copy.node_id for copy in rows.valid if copy.position != WHOLE}
    spare = [member for member in usable if member.holder.node_id not in taken]
    stable = [member for member in spare if member.holder.stable]
    if len(shards) + len(stable) >= SHARDS:
        spare = stable
    elif _whole(rows.staying):
        return None
    nodes = [*(fleet.members[copy.node_id].holder for copy in shards), *(member.holder for member in spare)]
    return spare if len(shards) == SHARDS or (len(nodes) >= SHARDS and spreads(nodes)) else None


def _place(
    chunk: bytes,
    positions: Sequence[int],
    candidates: Sequence[Member],
    holding: Sequence[Copy],
    beside: Sequence[Copy],
    fleet: Fleet,
) -> tuple[tuple[str, int], ...]:
    """Chooses a candidate that is not `holding` for each position, preferring unmetered ones, as (node, position)."""
    if not positions:
        return ()
    taken = {copy.node_id for copy in holding}
    others = [member.holder for member in candidates if member.holder.node_id not in taken]
    unmetered = [holder for holder in others if not holder.metered]
    order = ranked(chunk, unmetered or others, [fleet.members[copy.node_id].holder for copy in beside])
    positions = positions if unmetered else positions[:1]  # one may end the emergency
    return tuple((holder.node_id, position) for position, holder in zip(positions, order, strict=False))


def _whole(copies: Sequence[Copy]) -> list[Copy]:
    """Returns the copies that are whole chunks rather than shards."""
    return [copy for copy in copies if copy.position == WHOLE]


def _shard_set(copies: Sequence[Copy]) -> list[Copy]:
    """Returns shards of different positions on different nodes. Earlier rows are preferred."""
    chosen: dict[int, Copy] = {}
    for copy in copies:
        if copy.position != WHOLE and all(copy.node_id != other.node_id for other in chosen.values()):
            chosen.setdefault(copy.position, copy)
    return list(chosen.values())
