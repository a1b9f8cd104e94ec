"""Compares workload priorities, for the preemption planner and for the state machine, which checks them again."""

from __future__ import annotations

from typing import Final

PRIORITY_GAP: Final = 10  # what stops for another has a priority lower by this much at least
PREEMPTED: Final = "Preempted"  # why a replica stops that makes room
CAPACITY_REDUCED: Final = "CapacityReduced"  # and why one whose device offers less than it did
