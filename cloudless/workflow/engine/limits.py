"""Defines the limits of workflows and runs. A call that exceeds one is refused; a run that does gets an incident."""

from __future__ import annotations

from typing import Final

DEFINITION_BYTES_MAX: Final = 2**20
NODES_MAX: Final = 1000

VALUE_BYTES_MAX: Final = 256 * 2**10  # an input, an output or one variable, as JSON
VALUE_DEPTH_MAX: Final = 64
VARIABLES_BYTES_MAX: Final = 2**20  # the variables and step outputs of a run
RUN_BYTES_MAX: Final = 8 * 2**20  # the same, with the inputs of its unfinished tasks
TOKENS_MAX: Final = 1000
HOOKS_MAX: Final = 1000  # notifications and lineage events of a run that wait to be sent
ITEMS_MAX: Final = 10_000  # of one fan-out
QUEUED_ITEMS_MAX: Final = 200  # of one fan-out that wait for a worker; each makes every event of the run cost more
LARGE_BYTES_MAX: Final = 64 * 2**20  # the input of a job or a worker, with the large outputs in it
CALL_DEPTH_MAX: Final = 16
NAME_CHARS_MAX: Final = 256  # task types, message names, correlation keys, error codes and variable names
MESSAGE_CHARS_MAX: Final = 2000  # of an error; a longer one is cut
POOL_SLOTS_MAX: Final = 10_000
POOL_WAIT_MS: Final = 3_600_000  # a longer wait for a slot is reported
POOL_NAME: Final = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
POOL_NAME_REMEDY: Final = "use up to 128 letters, digits, _, . and -"
CANDIDATES_MAX: Final = 100
SURVIVORS_MAX: Final = 4  # suspended attempts of one step that are kept beside the current one
LOSSES_MAX: Final = 100  # lost attempts of one step, which use no retry

# Both count from the start of a run, and again from each resolved incident. They stop an endless loop.
STEPS_MAX: Final = 100_000
HISTORY_BYTES_MAX: Final = 64 * 2**20

# When one call of `advance` has used any of these, the run pauses, so that other runs get their turn.
MOVES_PER_ADVANCE: Final = 1000
BYTES_PER_ADVANCE: Final = 128 * 2**10
COST_PER_ADVANCE: Final = 20_000  # in the unit of `Context.charge`
COST_MAX: Final = 1_000_000  # one stage of a step cannot pause, and gets an incident here
PAUSE_MS: Final = 20  # also the least time between two ticks, so that short timers cannot keep a run busy
# What one call may write at all. With what a transaction adds, it stays below etcd's limit of 1.5 MB for an entry.
CHANGE_BYTES_MAX: Final = 2**20

SKEW_MS_MAX: Final = 60_000  # a clock that is behind by up to this is ignored; by more, it has been corrected

LIVE_RUNS_MAX: Final = 100_000
LIVE_BYTES_MAX: Final = 256 * 2**20
RETENTION_MS: Final = 30 * 86_400_000
