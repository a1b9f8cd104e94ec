"""Makes the kernel's OOM killer choose a batch before any other replica.

The kernel kills the process with the highest sum of `oom_score_adj` and its share of memory, in thousandths. Replicas
have 500 to 1000, so a large service would go before a smaller item. While a batch runs, it therefore has 1000, and the
others a hundredth of their value. That is undone without a record, so also by a restarted agent.
"""

import asyncio
import contextlib
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.parent_cgroup import OOM_SCORE_ADJ_MAX, OOM_SCORE_ADJ_MIN
from cloudless.agent.runtime_api import Runtime
from cloudless.errors import CloudlessError
from cloudless.host import process_trees

_DIVISOR: Final = 100


def adjusted(score: int, *, is_batch: bool, beside_batch: bool) -> int:
    """Returns the `oom_score_adj` that a process with `score` should have."""
    if is_batch:
        return OOM_SCORE_ADJ_MAX
    if beside_batch:
        return score // _DIVISOR if score >= OOM_SCORE_ADJ_MIN else score
    return score * _DIVISOR if OOM_SCORE_ADJ_MIN <= score * _DIVISOR <= OOM_SCORE_ADJ_MAX else score


class OomOrder:
    """Keeps the OOM scores of replicas adjusted while a batch runs, and otherwise does nothing. Event loop only."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._running: set[str] = set()
        self._batches: set[str] = set()
        self._due: set[str] = set()
        self._changed = asyncio.Event()

    def note(self, replica_id: str, *, is_batch: bool, has_processes: bool) -> None:
        """Records a change of a replica's status, and schedules the adjustments that follow. Later processes inherit
        them."""
        had_batches = bool(self._batches)
        (self._running.add if has_processes else self._running.discard)(replica_id)
        (self._batches.add if has_processes and is_batch else self._batches.discard)(replica_id)
        if had_batches != bool(self._batches) or (is_batch and not self._batches):
            self._due |= self._running
        elif self._batches and has_processes:
            self._due.add(replica_id)
        if self._due:
            self._changed.set()

    async def run(self) -> None:
        """Applies the scheduled adjustments until cancelled."""
        while True:
            await self._changed.wait()
            self._changed.clear()
            while self._due:
                replica_id = self._due.pop()
                with contextlib.suppress(CloudlessError, OSError):  # it has just ended
                    roots = await self._runtime.processes(replica_id)
                    is_batch, beside_batch = replica_id in self._batches, bool(self._batches)
                    await asyncio.to_thread(_adjust, roots, is_batch=is_batch, beside_batch=beside_batch)


def _adjust(roots: Iterable[int], *, is_batch: bool, beside_batch: bool) -> None:
    """Sets `oom_score_adj` of every process in the trees, according to their relation to a batch."""
    for pid in process_trees.members(roots):
        with contextlib.suppress(OSError, ValueError):  # it has exited, or Android denies the call
            file = Path(f"/proc/{pid}/oom_score_adj")
            score = int(file.read_text())
            if (wanted := adjusted(score, is_batch=is_batch, beside_batch=beside_batch)) != score:
                file.write_text(str(wanted))
