"""Known bugs in the rules of acknowledgement, collection and metadata, which the checks must catch.

`python -m cloudless.testing.sim_storage.mutants` prints the first seed that catches each. A mutant replaces text in the
source of functions, as in `cloudless.testing.sim_raft.mutants`.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from typing import Final

from cloudless.testing.sim_raft import mutants as texts
from cloudless.testing.sim_storage.profile import Profile
from cloudless.testing.sim_storage.scenario import Outcome, run_seed


@dataclass(frozen=True, slots=True)
class Mutant:
    """`edits`: a function, a text in it, and the replacement. `found`: part of the violation. `first`: a seed that
    catches it."""

    name: str
    edits: tuple[tuple[str, str, str], ...]
    profile: Profile
    found: str
    first: int = 0


@contextmanager
def applied(mutant: Mutant) -> Iterator[None]:
    with ExitStack() as stack:
        for function, old, new in mutant.edits:
            stack.enter_context(texts.applied(texts.Mutant(mutant.name, function, ((old, new),))))
        yield


def hunt(mutant: Mutant, *, seeds_max: int) -> Outcome:
    """The first run that has the expected violation, or else the last."""
    with applied(mutant):
        for seed in range(mutant.first, mutant.first + seeds_max):
            outcome = run_seed(seed, profile=mutant.profile)
            if mutant.found in outcome.violation:
                break
    return outcome


_CALM: Final = Profile(
    coordinators=1, holders=3, memory_bytes=8 << 30, faults=(), losses=0, stalls=0.0, fault_phase_s=30.0, think_s=0.5
)
_OUTAGES: Final = replace(_CALM, faults=("sleep_node", "fill_disk"), fault_pause_s=2.0)
_RACES: Final = replace(_CALM, stalls=0.15, clients=6, keys=2, bodies=12, fault_phase_s=60.0)
_CHURN: Final = replace(
    _RACES, holders=4, stalls=0.25, keys=4, faults=("drain",), fault_pause_s=1.0, fault_phase_s=120.0
)
_LEADERS: Final = replace(
    _CALM, coordinators=3, keys=1, clients=6, think_s=0.1, faults=("isolate_leader",), fault_phase_s=12.0
)
_WRITER: Final = "agent.storage.chunks.writer:BlobWriter."
_OBJECT: Final = "coordinator.storage.objects."
_REPAIR: Final = "coordinator.storage.repair."
_DISCARDED: Final = "has discarded the recorded copy"

MUTANTS: Final = (
    Mutant(
        "one copy is a quorum",
        (("core.storage.chunk_placement:write_quorum", "// 2 + 1", "// 2"),),
        _OUTAGES,
        "acknowledged with 1 synced",
    ),
    Mutant(
        "a failed copy counts",
        ((_WRITER + "_replicate", "errors[node_id] = error", "synced.append(node_id)"),),
        _OUTAGES,
        "never synced",
        first=2,
    ),
    Mutant(
        "a copy of an object does not stamp its chunks",
        ((_WRITER + "copy", "self._confirm(blob.extents, blob.ticket)", "self._confirm(blob.extents, 0)"),),
        _RACES,
        _DISCARDED,
        first=3,
    ),
    Mutant(
        "a commit ignores the horizon",
        ((_OBJECT + "apply:ticket_expired", "ticket < horizon", "False"),),
        _RACES,
        _DISCARDED,
    ),
    Mutant(
        "a sweep ignores the stamps",
        (("agent.storage.repair.comparison:Comparison._settle", "answer.horizon", "2**62"),),
        _RACES,
        _DISCARDED,
    ),
    Mutant(
        "a repair ignores the horizon",
        ((_REPAIR + "state:_add", "ticket < horizon_of(t.state)", "False"),),
        _CHURN,
        _DISCARDED,
        first=11,
    ),
    Mutant(
        "a dropped row takes a newer one with it",
        ((_REPAIR + "state:_remove", '"written", seen', '"written", 2**62'),),
        _RACES,
        "was left with",
    ),
    Mutant(
        "shards replace copies before there are six",
        (
            (
                _REPAIR + "planning:plan",
                "if ensure:",
                "if shards and (drop := tuple(_whole(rows.valid))): return Plan(TRIM, drop=drop)\n    if ensure:",
            ),
        ),
        replace(_OUTAGES, cold=True, holders=6, keys=6, faults=("fill_disk", "crash_node"), fault_pause_s=1.0),
        "was left with",
        first=2,
    ),
    Mutant(
        "a restore does not suspend collection",
        (("coordinator.core.maintenance:Maintenance.suspended", "restored_since(self.resumed, index)", "False"),),
        replace(_CALM, restores=True, bodies=30, fault_phase_s=15.0),
        "discarded after a restore",
    ),
    Mutant(
        "a write ignores changes since it read its key",
        ((_OBJECT + "apply:change_objects", "changed.intersection(digests)", "False"),),
        _LEADERS,
        "not linearizable",
        first=8,
    ),
    Mutant(
        "a retried write runs again",
        ((_OBJECT + "committer:_decide_all", "receipts.get(item.write.request)", "None"),),
        replace(_RACES, keys=1, stalls=0.2, stall_s=40.0, fault_phase_s=120.0),
        "not linearizable",
        first=2,
    ),
    Mutant(
        "a read skips the barrier",
        ((_OBJECT + "service:ObjectStore._read", "await self._store.read_barrier()", "pass"),),
        _LEADERS,
        "not linearizable",
        first=2,
    ),
)


def main() -> int:
    missed = 0
    for mutant in MUTANTS:
        if sys.argv[1:] and not any(word in mutant.name for word in sys.argv[1:]):
            continue
        outcome = hunt(replace(mutant, first=0), seeds_max=15)
        caught = mutant.found in outcome.violation
        missed += not caught
        print(f"{mutant.name}: {f'seed {outcome.seed}' if caught else 'NOT CAUGHT'}: {outcome.violation}", flush=True)
    return 1 if missed else 0


if __name__ == "__main__":
    sys.exit(main())
