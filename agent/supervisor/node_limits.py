"""Keeps the parent cgroup's limits at the capacity that the node's owner lends.

Lowering a memory limit below the current use makes the kernel kill processes (cgroup v2) or refuse the limit (v1). So
the limit at first only stops growth, and replicas are evicted gracefully until the rest fit.
"""

import asyncio
import errno
from collections.abc import Awaitable, Callable
from dataclasses import KW_ONLY, dataclass
from typing import Final

import structlog

from cloudless.agent.runtime.parent_cgroup import ParentCgroup
from cloudless.aio.waiting import wait_for_event
from cloudless.core.spec import ResourceAmounts
from cloudless.core.syntax.quantity import format_bytes

log = structlog.get_logger(__name__)

_INTERVAL_S: Final = 1.0
_TRANSIENT: Final = (errno.EBUSY, errno.EINTR, errno.EAGAIN, errno.ENOMEM)
_HEADROOM_BYTES: Final = 64 * 2**20  # added to the current usage, for kernel memory and for shutting down


@dataclass(eq=False)
class NodeLimits:
    """Sets the parent cgroup's limits. Event loop only. `lent` gives the node's capacity now; call `wake` when it
    changes. `evict` evicts one replica for the given cause. `report` gets a resource, and why it has no limit; the
    cause is empty once it has."""

    cgroup: ParentCgroup
    _: KW_ONLY
    lent: Callable[[], ResourceAmounts]
    evict: Callable[[str], Awaitable[None]]
    report: Callable[[str, str], None] = lambda resource, cause: None

    def __post_init__(self) -> None:
        self._applied = {"memory": 0, "pids": 0}
        self._failures: dict[str, str] = {}
        self._changed = asyncio.Event()

    def wake(self) -> None:
        self._changed.set()

    async def run(self) -> None:
        """Applies the limits whenever the lent capacity changes, until cancelled."""
        while True:
            lent = self.lent()
            is_applied = lent.pids in (0, self._applied["pids"]) and lent.memory_bytes in (0, self._applied["memory"])
            await wait_for_event(self._changed, None if is_applied else _INTERVAL_S)
            self._changed.clear()
            await self.apply()

    async def apply(self) -> None:
        """Moves the limits towards the lent capacity, and evicts a replica if they use more memory than that.

        It is idempotent, and touches no file while nothing changes.
        """
        lent = self.lent()
        await self._set("pids", self.cgroup.limit_pids, lent.pids)
        if lent.memory_bytes in (0, self._applied["memory"]):
            return
        used_bytes = await asyncio.to_thread(self.cgroup.used_bytes)
        if used_bytes <= lent.memory_bytes:
            await self._set("memory", self.cgroup.limit_memory, lent.memory_bytes)
            return
        if not 0 < self._applied["memory"] <= used_bytes + _HEADROOM_BYTES:
            await self._set("memory", self.cgroup.limit_memory, used_bytes + _HEADROOM_BYTES)
        await self.evict(f"its owner lends {format_bytes(lent.memory_bytes)}, and replicas use {used_bytes // 2**20}Mi")

    async def _set(self, resource: str, limit: Callable[[int], None], amount: int) -> None:
        """Applies a changed, non-zero limit in a thread, and reports success or a permanent failure."""
        if amount in (0, self._applied[resource]):
            return
        try:
            await asyncio.to_thread(limit, amount)
        except OSError as error:
            if self._failures.get(resource) != str(error):
                log.warning("node.not_limited", resource=resource, cause=str(error))
            self._failures[resource] = str(error)
            if error.errno not in _TRANSIENT:  # a permanent error, as on a phone: retrying would waste power
                self._applied[resource] = amount
                self.report(resource, f"cannot limit {resource}: {error}")
        else:
            self._applied[resource] = amount
            self._failures.pop(resource, None)
            self.report(resource, "")
            log.info("node.limited", resource=resource, limit=amount)
