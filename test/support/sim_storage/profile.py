"""The parameters of one run."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final

from cloudless.config.repair import RepairConfig

FAULTS: Final = (
    "crash_node",
    "sleep_node",
    "freeze_node",
    "isolate_node",
    "cut_link",
    "fill_disk",
    "flip_bit",
    "lose_disk",
    "replace_node",
    "drain",
    "crash_coordinator",
    "freeze_coordinator",
    "isolate_leader",
    "transfer_leadership",
)

# Minutes and hours become seconds, so that sweeps and repairs overtake uploads within a short run.
HASTY: Final = RepairConfig(
    urgent_delay_ms=2_000, delay_ms=6_000, delay_max_ms=12_000, collection_interval_ms=1_000, scrub_interval_ms=0
)


@dataclass(frozen=True, slots=True)
class Profile:
    coordinators: int = 3
    holders: int = 4
    memory_bytes: int = 128 << 20  # of a node: two chunks in flight for all its transfers
    cold: bool = False
    versioning: bool = False
    faults: tuple[str, ...] = FAULTS
    fault_phase_s: float = 60.0
    fault_pause_s: float = 3.0
    losses: int = 2  # disks that are lost, and bits that flip, at most
    clients: int = 3
    think_s: float = 0.8
    keys: int = 3
    bodies: int = 6  # with few, uploads often store a chunk that is being collected
    stalls: float = 0.05  # the chance that a request is delayed by up to `stall_s`
    stall_s: float = 12.0
    trash: bool = False  # without it, as on a full disk, a wrong discard cannot be undone
    repair: RepairConfig = HASTY
    deleted_readable_s: float = 1.0
    heartbeat_ms: int = 200
    restores: bool = False  # the run ends with the restore of an older backup, not with the loss of two nodes


def draw(rng: random.Random) -> Profile:
    cold = rng.random() < 0.3
    return Profile(
        coordinators=rng.choice((1, 3, 3)),
        holders=rng.randint(6, 8) if cold else rng.randint(3, 5),
        cold=cold,
        versioning=rng.random() < 0.2,
        faults=tuple(rng.sample(FAULTS, rng.randint(4, len(FAULTS)))),
        fault_pause_s=rng.choice((1.5, 3.0, 6.0)),
        losses=rng.randint(0, 3),
        think_s=rng.choice((0.5, 1.0, 3.0)),
        keys=rng.randint(2, 6),
        bodies=rng.choice((3, 6, 30)),
        stalls=rng.choice((0.0, 0.03, 0.15)),
        trash=rng.random() < 0.3,
    )
