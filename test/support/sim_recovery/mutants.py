"""Known bugs in the choice of a recovery copy and in the fence, which the simulation must catch. See `sim.mutants`."""

from __future__ import annotations

from typing import Final

from cloudless.testing.sim.mutants import Mutant, applied
from cloudless.testing.sim_recovery.scenario import run_seed

_RETRIEVAL: Final = "backups.control_plane.retrieval:"
_FENCE: Final = "coordinator.backup.fence:"

MUTANTS: Final = (
    Mutant(
        "only the named node is asked",
        "was chosen, but a node has",
        _RETRIEVAL + "Retrieval._ask_holders",
        (("new = [address for address in dict.fromkeys(named)", "new = [address for address in ()"),),
    ),
    Mutant(
        "the copy with the latest time is chosen",
        "was chosen, but a node has",
        _RETRIEVAL + "_age",
        (("return copy.index, copy.at_ms", "return copy.at_ms, copy.index"),),
    ),
    Mutant(
        "a damaged copy reports the time of its last name",
        "more is lost than was reported",
        _RETRIEVAL + "Retrieval._read",
        (("copy.base.index, copy.base.at_ms", "copy.base.index, copy.at_ms"),),
    ),
    Mutant(
        "a recovery ignores the indexes that nodes have seen",
        "not after 60 s",
        "backups.control_plane.histories:first_index",
        (("(seen + _LAG_MAX) // REVISION_GAP", "0"),),
        first=3,
    ),
    Mutant(
        "a superseded coordinator admits nodes",
        "has returned to",
        _FENCE + "Fence.admit",
        (("if behind and", "if False and"),),
    ),
    Mutant(
        "a node's lease stops no coordinator",
        "a node has stopped each former history",
        _FENCE + "Fence._signed_revision",
        (("return int(lease.revision)", "return 0"),),
        first=1,
    ),
    Mutant(
        "the successor calls only once",
        "its successor has stopped each coordinator",
        _FENCE + "fence_former",
        (("await asyncio.sleep(_CALL_INTERVAL_S if", "return await asyncio.sleep(_CALL_INTERVAL_S if"),),
        first=1,
    ),
    Mutant(
        "a node does not journal unchanged assignments of a recovery",
        "obeys an earlier history again",
        "agent.supervisor.supervisor:Supervisor.assign",
        ((" and not recovered:", ":"),),
        first=6,
    ),
)


def hunt(mutant: Mutant, *, seeds_max: int) -> tuple[int, str]:
    """The first seed that fails, and its message; empty if none does."""
    with applied(mutant):
        for seed in range(mutant.first, mutant.first + seeds_max):
            try:
                run_seed(seed)
            except AssertionError as error:
                return seed, str(error)
    return -1, ""
