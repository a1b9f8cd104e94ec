"""Decides which nodes hold a recovery copy, and which files a place gets and deletes. Pure."""

from collections import defaultdict
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from typing import Final

from cloudless.backups.control_plane import parts
from cloudless.backups.control_plane.histories import REVISION_GAP
from cloudless.backups.control_plane.parts import Part, RecoveryCopy

OTHER_HISTORY_KEPT_MS: Final = 7 * 24 * 3_600_000


@dataclass(frozen=True, slots=True, kw_only=True)
class Candidate:
    node_id: str
    machine: str
    zone: str = ""
    instability: int = 0
    failed: bool = False  # it has recently refused a copy, or stopped taking it
    holding: bool = False
    enrolled_at_ms: int = 0


def choose(candidates: Iterable[Candidate], *, count: int, own_machine: str) -> list[Candidate]:
    """Picks up to `count` holders. A laptop is chosen before a node on the leader's machine, whose copy survives only
    the loss of a directory or a disk. The last criteria are fixed, so that the next leader chooses the same nodes."""
    left, chosen = list(candidates), list[Candidate]()
    machines, zones = {own_machine}, set[str]()

    def rank(node: Candidate) -> tuple[bool, bool, int, bool, bool, int, str]:
        """Returns the node's sort key: healthy, on another machine, stable, holding, in another zone, oldest."""
        return (
            node.failed, node.machine in machines, node.instability, not node.holding, node.zone in zones,
            node.enrolled_at_ms, node.node_id,
        )  # fmt: skip

    while left and len(chosen) < count:
        chosen.append(best := min(left, key=rank))
        left.remove(best)
        machines.add(best.machine)
        zones.add(best.zone)
    return chosen


@dataclass(frozen=True, slots=True, kw_only=True)
class Writer:
    """Describes the leader's chain, which began at `began_at_ms`. `index` is the last entry that it has applied."""

    key_id: str
    former_key_ids: Collection[str]
    chain: str
    index: int
    began_at_ms: int


def copy_in(held: Iterable[str], chain: str) -> RecoveryCopy | None:
    """Returns the newest copy of this chain among a place's files."""
    return next((copy for copy in parts.copies(held) if copy.base.chain == chain), None)


def missing_segments(outbox: Collection[Part], base: Part, held: Collection[str]) -> list[Part]:
    """Returns the segments to send, in order. They extend the place's present copy if they can, so that it stays
    current while a new base is in transfer."""
    segments = {part.number: part for part in outbox if not part.is_base}
    copy = copy_in(held, base.chain)
    reached = copy.parts[-1].number if copy is not None else base.number
    after = min(reached, base.number) if reached + 1 in segments else base.number
    return [part for number, part in sorted(segments.items()) if number > after and part.name not in held]


def ready_for_base(base: Part, held: Collection[str]) -> bool:
    """Returns whether the place lacks the base but has its first segment, which names the other holders. A recovery
    refuses a copy without that segment, and the base's arrival deletes the previous copy."""
    segments = (part for part in map(parts.parse, held) if part is not None and not part.is_base)
    first = (base.chain, base.number + 1)
    return base.name not in held and any((part.chain, part.number) == first for part in segments)


def surplus(held: Iterable[str], writer: Writer, *, now_ms: int, shared: bool, released: bool = False) -> list[str]:
    """Returns the files to delete, bases first. A copy goes only once the place has a newer one, or is `released`
    because other places have. `shared`: other fabrics may write to the place."""
    chains: dict[tuple[str, str], list[Part]] = defaultdict(list)
    for part in filter(None, map(parts.parse, held)):
        chains[part.key_id, part.chain].append(part)
    own = chains.pop((writer.key_id, writer.chain), [])
    base = max((part for part in own if part.is_base), key=lambda part: (part.number, part.index), default=None)
    gone = [part for part in own if released or (base is not None and part != base and part.number <= base.number)]
    for (key_id, _), files in chains.items():
        index, former = max(part.index for part in files), key_id in writer.former_key_ids
        ours = former or key_id == writer.key_id
        if index > writer.index or (shared and not ours):
            continue  # a higher index: this coordinator may have been replaced, or its disk rolled back
        # The copy from before a restore, or of the node's previous fabric, may be all that is left of that history.
        other_history = not former and (not ours or writer.index - index > REVISION_GAP // 2)
        since_ms = max(writer.began_at_ms, *(part.at_ms for part in files))
        replaced = (released or base is not None) and (not other_history or now_ms - since_ms > OTHER_HISTORY_KEPT_MS)
        if replaced or not any(part.is_base for part in files):
            gone += files
    return [part.name for part in sorted(gone, key=lambda part: (not part.is_base, part.name))]
