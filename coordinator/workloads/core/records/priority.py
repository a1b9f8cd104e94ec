"""Compares workload priorities, for the preemption planner and for the state machine, which checks them again."""

from typing import Final

PRIORITY_GAP: Final = 10  # a victim's priority is lower by at least this much
PREEMPTED: Final = "Preempted"  # the stop reason of a preempted replica
CAPACITY_REDUCED: Final = "CapacityReduced"  # the stop reason of a replica whose device's capacity has shrunk
