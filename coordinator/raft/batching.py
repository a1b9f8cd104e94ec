"""Batches individual proposals for group commit.

Even the smallest batch costs a driver turn, a write, a sync and a response from each member. On a busy event loop,
callers arrive a few at a time. A batch then waits, up to a limit, while the loop has other work and proposals keep
arriving. On an idle loop it waits for one iteration, or a little longer after a large batch, whose callers are probably
about to return. A single writer always waits for just one iteration, however long that takes: on a slow machine, no
iteration is fast enough to look idle.
"""

import asyncio
from collections.abc import Callable
from typing import Final

WAIT_S_MAX: Final = 0.010
QUIET_S: Final = 0.002  # this long without a new proposal means that the loop is busy with other work
BUSY_S: Final = 0.00003  # a loop iteration that did any work takes longer than this
# A batch waits this many idle iterations for each proposal of the previous batch, not counting the first. The total is
# at most PATIENCE_MAX (about 0.2 ms).
PATIENCE: Final = 4
PATIENCE_MAX: Final = 40
# A batch of this size is sent at once if none is in flight, so that the peers process it while the next one fills.
ENOUGH: Final = 32


class Batcher:
    """Decides when a batch of proposals is complete. `ready` is called on the event loop, a few iterations after a
    batch's first `begin`. `resting` returns whether no earlier batch is in flight."""

    def __init__(self, *, seconds: Callable[[], float], ready: Callable[[], None], resting: Callable[[], bool]) -> None:
        self._resting = resting
        self._seconds = seconds
        self._ready = ready
        self._loop = asyncio.get_running_loop()
        self._count = 0  # proposals in this batch
        self._counted = 0  # `_count` at the last check
        self._looked_s = 0.0
        self._quiet_s = 0.0  # the batch is ready at this time, unless another proposal arrives
        self._until_s = 0.0  # the batch is ready at this time at the latest
        self._idle = 0  # consecutive idle iterations
        self._patience = 0  # the batch is ready once `_idle` exceeds this
        self.under_way = False

    def begin(self) -> None:
        """Counts one proposal, and starts a batch if none is under way."""
        self._count += 1
        if not self.under_way:
            self.under_way = True
            self._idle = 0
            self._looked_s = self._seconds()
            self._until_s = self._looked_s + WAIT_S_MAX
            self._loop.call_soon(self._look)

    def _look(self) -> None:
        """Calls `ready` if the batch has waited enough, or else checks again in the next loop iteration."""
        now_s = self._seconds()
        self._idle = self._idle + 1 if now_s - self._looked_s <= BUSY_S else 0
        self._looked_s = now_s
        if self._count > self._counted:
            self._counted = self._count
            self._quiet_s = min(now_s + QUIET_S, self._until_s)
        alone = self._count == 1 and not self._patience
        enough = (alone or self._count >= ENOUGH) and self._resting()
        if self._idle <= self._patience and now_s < self._quiet_s and not enough:
            self._loop.call_soon(self._look)
            return
        self._patience = min((self._count - 1) * PATIENCE, PATIENCE_MAX)
        self._count = self._counted = 0
        self.under_way = False
        self._ready()
