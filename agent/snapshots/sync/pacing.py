"""Lets a standby's round give way to the applications of a busy node.

A low priority would count only within the agent's cgroup, and could starve a round that holds a lock of the file
system. So the round rests between its steps instead. Each rest adds to the standby's lag, and their sum is limited.
"""

import os
import re
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Final

REST_S_MAX: Final = 8.0  # on each side of one round
_FIRST_S: Final = 1.0  # a round that is shorter never rests
_SLICE_S: Final = 0.02


def is_node_busy() -> bool:
    """Returns whether other threads are waiting for a core or for a disk."""
    try:
        counts = dict(re.findall(r"procs_(\w+) (\d+)", Path("/proc/stat").read_text()))
    except OSError:
        return False
    return int(counts.get("running", 0)) > (os.cpu_count() or 1) or int(counts.get("blocked", 0)) > 0


@dataclass(eq=False, repr=False)
class Pace:
    left_s: float = REST_S_MAX
    clock: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep
    is_busy: Callable[[], bool] = is_node_busy

    def __post_init__(self) -> None:
        self._due_s: float | None = None

    def give_way(self) -> None:
        """Sleeps for half of the time on a busy node, until its budget is used. Call it often, and never in a pause."""
        if self._due_s is None:
            self._due_s = self.clock() + _FIRST_S
        elif self.left_s > 0 and self.clock() >= self._due_s:
            if self.is_busy():
                self.sleep(_SLICE_S)
                self.left_s -= _SLICE_S
            self._due_s = self.clock() + _SLICE_S
