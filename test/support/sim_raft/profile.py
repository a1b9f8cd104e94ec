"""The configuration and fault rates of one run: drawn from the seed, or set explicitly to target one case."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final

# The fault types of `faults.Nemesis`, with their relative frequencies.
FAULTS: Final[dict[str, float]] = {
    "power_cut": 3.0,  # in the middle of one of the next writes
    "power_off": 1.5,
    "crash": 2.0,
    "power_off_all": 0.4,
    "crash_all": 0.3,
    "stop": 1.0,
    "slow_disk": 1.0,
    "full_disk": 1.0,
    "failing_disk": 0.7,
    "lossy": 2.0,
    "isolate": 1.5,
    "isolate_leader": 2.0,
    "halves": 1.5,
    "one_way": 1.5,
    "ring": 0.7,
    "slow_link": 1.0,
    "drift": 0.8,
    "jump": 0.5,
    "freeze": 1.0,
    "freeze_leader": 1.0,
    "transfer": 1.0,
    "add": 1.0,
    "remove": 1.2,
    "replace": 0.8,
}


@dataclass(frozen=True, slots=True)
class Profile:
    """The settings of one run.

    - `faults`: weights by name. `pause_s`: the mean time between faults.
    - `think_s`: the mean time between a client's operations. `bursts`: how often it makes several at once.
    - `grow`: the cluster starts with one member, and the others are added.
    - The network's rates are probabilities per message. The fault "lossy" raises them for a while.
    - `cut_in_write`: the first member loses power in this disk operation, and again soon after it restarts.
    - `tables`: writes also change on-disk tables, and reads query them.
    """

    members: int = 3
    grow: bool = False
    safety_s: float = 8.0
    faults: tuple[tuple[str, float], ...] = tuple(FAULTS.items())
    pause_s: float = 0.6
    clients: int = 3
    think_s: float = 0.25
    keys: int = 3
    reads: float = 0.4
    bursts: float = 0.1
    snapshot_entries: int = 40
    segment_bytes: int = 4096
    heartbeat_ms: int = 80
    election_ms: int = 250
    delay_max_s: float = 0.004
    loss: float = 0.0
    duplicate: float = 0.0
    reorder: float = 0.0
    late: float = 0.0
    skewed: bool = False
    through_wire: bool = False
    cut_in_write: int = 0
    tables: bool = False


# A profile for sweeping `cut_in_write`: every kind of disk operation occurs within a second.
EVERY_WRITE: Final = Profile(
    safety_s=1.2,
    faults=(("transfer", 1.0),),
    pause_s=0.5,
    think_s=0.03,
    reads=0.2,
    bursts=0.1,
    snapshot_entries=10,
    segment_bytes=700,
    heartbeat_ms=60,
    election_ms=150,
)


# The only voter moves again and again.
MOVING: Final = Profile(
    members=1,
    safety_s=6.0,
    faults=(
        *(("move", 10.0), ("slow_disk", 3.0), ("power_cut", 0.5), ("crash", 0.5), ("stop", 0.5), ("freeze", 0.5)),
        *(("full_disk", 0.3), ("failing_disk", 0.3), ("isolate", 0.5), ("one_way", 0.5), ("lossy", 0.5)),
    ),
    pause_s=0.12,
    think_s=0.1,
    snapshot_entries=25,
    heartbeat_ms=50,
    election_ms=150,
)


def draw(rng: random.Random) -> Profile:
    """Each run gets about half of the fault types, because one fault can mask the effects of another (swarm testing;
    Groce et al., 2012)."""
    chosen = {name: weight for name, weight in FAULTS.items() if rng.random() < 0.5}
    return Profile(
        members=5 if rng.random() < 0.3 else 3,
        grow=rng.random() < 0.1,
        safety_s=rng.uniform(4.0, 9.0),
        faults=tuple(chosen.items()) or (("crash", 1.0),),
        pause_s=rng.choice((0.15, 0.3, 0.6)),
        clients=rng.randint(2, 4),
        think_s=rng.choice((0.05, 0.1, 0.3)),
        keys=rng.randint(1, 4),
        reads=rng.choice((0.2, 0.4, 0.6)),
        bursts=rng.choice((0.0, 0.1, 0.3)),
        snapshot_entries=rng.choice((5, 12, 25, 60)),
        segment_bytes=rng.choice((600, 1200, 2400, 9600)),
        heartbeat_ms=rng.choice((60, 100)),
        election_ms=rng.choice((200, 300)),
        delay_max_s=rng.choice((0.002, 0.005, 0.02)),
        loss=rng.choice((0.0, 0.0, 0.02, 0.05)),
        duplicate=rng.choice((0.0, 0.02, 0.1)),
        reorder=rng.choice((0.0, 0.02, 0.2)),
        late=rng.choice((0.0, 0.0, 0.01)),
        skewed=rng.random() < 0.4,
        through_wire=rng.random() < 0.05,
    )
