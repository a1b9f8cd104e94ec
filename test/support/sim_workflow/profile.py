"""The parameters of one seed."""

from __future__ import annotations

import random
from dataclasses import dataclass
from typing import Final

FAULTS: Final = (
    "crash",
    "crash_all",
    "freeze",
    "isolate",
    "cut_link",
    "transfer_leadership",
    "slow_disk",
    "full_disk",
    "failing_disk",
    "shift_clock",
    "jump_clock",
)


@dataclass(frozen=True, slots=True)
class Profile:
    coordinators: int = 3
    faults: tuple[str, ...] = FAULTS
    fault_phase_s: float = 40.0
    fault_pause_s: float = 4.0
    stalls: float = 0.05  # the chance that a request is delayed by up to `stall_s`, and that its answer is lost
    stall_s: float = 6.0
    start_pause_s: float = 2.0
    keys: float = 0.5  # the share of starts that have a key; each is sent by two clients at once
    unreliable: float = 0.25  # the share of attempts that fail, stall or are abandoned
    operators: bool = True  # cancel, move and rerun
    triggers: bool = True  # a schedule, a start by message, and a limit of active runs
    bpmn: bool = False  # two of the four workflows are generated BPMN processes
    short_turns: bool = False  # runs pause after a few moves and decisions are deferred, so events come in between
    snapshot_entries: int = 100
    neighbours: bool = False  # other namespaces compete for a small pool of live runs
    pipelines: bool = False  # a pool, sensors and a dataset trigger
    dataflow: bool = False  # files, large outputs and data intervals
    dags: bool = False  # a DAG's timetable, pauses, a backfill, and limits on attempts
    sleepers: float = 0.0  # the share of jobs whose node sleeps, and goes on beside the next attempt
    early_starts: bool = False  # jobs start ahead of their attempts


def draw(rng: random.Random) -> Profile:
    return Profile(
        coordinators=rng.choice((1, 3, 3, 3)),
        faults=tuple(rng.sample(FAULTS, rng.randint(3, len(FAULTS)))),
        fault_pause_s=rng.choice((2.0, 4.0, 8.0)),
        stalls=rng.choice((0.0, 0.03, 0.15)),
        start_pause_s=rng.choice((1.0, 2.0, 4.0)),
        unreliable=rng.choice((0.1, 0.25, 0.5)),
        operators=rng.random() < 0.6,
        triggers=rng.random() < 0.6,
        short_turns=rng.random() < 0.3,
        snapshot_entries=rng.choice((15, 40, 200)),
        bpmn=rng.random() < 0.35,
        fault_phase_s=rng.choice((40.0, 70.0)),  # a schedule is first due after a minute
        neighbours=rng.random() < 0.2,
        pipelines=rng.random() < 0.4,
        dataflow=rng.random() < 0.3,
        sleepers=rng.choice((0.0, 0.0, 0.3)),
        dags=rng.random() < 0.25,
        early_starts=rng.random() < 0.3,
    )
