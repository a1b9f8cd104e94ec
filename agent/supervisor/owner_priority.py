"""Makes replicas give way to the owner of a lent phone, laptop or desktop, and holds them to the lent CPU.

The parent cgroup does both for the processes in it. Other processes get the idle priority one by one, and are stopped
for a part of each period while they use more than the share, or while the owner needs every core.
"""

import asyncio
import contextlib
import os
import time
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import Final

import structlog

from cloudless.agent.core import duty_cycle
from cloudless.agent.runtime import priority
from cloudless.agent.runtime.parent_cgroup import ParentCgroup
from cloudless.agent.runtime.process.processes import Process
from cloudless.agent.runtime.process.records import start_time, stat_fields
from cloudless.agent.runtime_api import Runtime
from cloudless.agent.supervisor.supervisor import Supervisor
from cloudless.aio.waiting import wait_for_event
from cloudless.core.spec import all_containers
from cloudless.errors import CloudlessError
from cloudless.host import process_trees

log = structlog.get_logger(__name__)

_INTERVAL_S: Final = 1.0
_SWEEP_PAUSE_S: Final = 0.1
_SWEEP_S: Final = 5.0  # finds the processes that left their parent or began a session of their own
_SWEEP_IN_CGROUP_S: Final = 60.0
_PATIENCE_S: Final = 0.02  # it blocks the event loop
_LOAD_INTERVAL_S: Final = 0.4
_TIMEOUT_S: Final = 5.0
_TICK_MS: Final = 1000 / os.sysconf("SC_CLK_TCK")


@dataclass(frozen=True, slots=True)
class _Tree:
    roots: tuple[Process, ...]
    in_cgroup: bool  # the parent cgroup has the idle priority and the limit for it
    swept_s: float

    def pids(self) -> list[int]:
        return process_trees.members(root.pid for root in self.roots if root.alive())


@dataclass(eq=False)
class OwnerPriority:
    """Lowers the replicas' priority and caps their CPU. Event loop only.

    `lent_millis` returns the lent CPU, or None if replicas need not give way. `device_millis` is all the CPU that
    replicas could use.
    """

    cgroup: ParentCgroup
    _: KW_ONLY
    runtime: Runtime
    supervisor: Supervisor
    lent_millis: Callable[[], int | None]
    device_millis: int

    def __post_init__(self) -> None:
        self._lent: int | None = -1  # as applied; -1: nothing is yet
        self._has_cgroup = False
        self._ticks, self._load_read_s, self._owner_load = priority.cpu_ticks(), 0.0, 0.0
        self._trees: dict[str, _Tree] = {}
        self._stale: set[str] = set()
        self._changed = asyncio.Event()
        self._has_trees = asyncio.Event()

    def wake(self) -> None:
        """Triggers a new pass. Call it when the result of `lent_millis` may have changed."""
        self._changed.set()

    def started(self, replica_id: str) -> None:
        """Has the replica's processes lowered in priority soon. Call it when a container or an exec has started."""
        if self._lent is not None:
            self._stale.add(replica_id)
            self._changed.set()

    def describe(self) -> str:
        """Returns a description, for the owner, of how replicas give way."""
        if self._lent is None:
            return "normal, without a CPU cap: the device is dedicated, or is not a phone, laptop or desktop"
        if self._has_cgroup and all(tree.in_cgroup for tree in self._trees.values()):
            return "idle CPU and I/O priority; a cgroup enforces the lent CPU"
        cap = "no cgroup is available, so signals enforce the lent CPU while the agent runs"
        if (own := priority.cpu_cgroup("self")) in ("/", ""):
            return f"idle CPU and I/O priority; {cap}"
        return f"idle I/O priority, but idle CPU priority only against programs in the cgroup {own}; {cap}"

    async def apply(self) -> None:
        """Sets the parent cgroup. Idempotent; touches no file while nothing changes."""
        if (lent := self.lent_millis()) == self._lent:
            return
        own_limits = {
            f"{replica_id}.{container.name}": container.resources.limits.cpu_millis
            for replica_id, assignment in self.supervisor.running().items()
            for container in all_containers(assignment.spec)
        }
        try:
            if lent is None:
                await asyncio.to_thread(self.cgroup.stop_yielding, own_limits)
            else:
                await asyncio.to_thread(
                    self.cgroup.start_yielding, lent if lent < self.device_millis else 0, own_limits
                )
            self._has_cgroup = True
        except OSError as error:
            self._has_cgroup = False
            log.info("node.no_cpu_cgroup", cause=str(error))
        self._lent = lent
        if lent is None:
            await asyncio.to_thread(priority.restore_io, [pid for tree in self._trees.values() for pid in tree.pids()])
        else:
            log.info("node.yielding", cpu_millis=lent, how=self.describe())
        self._trees.clear()

    async def run(self) -> None:
        """Keeps the cgroup, the priorities and the throttling up to date, until cancelled."""
        await self.supervisor.ready.wait()  # the limits of the containers are needed
        async with asyncio.TaskGroup() as group:
            group.create_task(self._throttle())
            while True:
                self._changed.clear()
                await self.apply()
                if self._lent is not None:
                    await self._sweep()
                    await asyncio.sleep(_SWEEP_PAUSE_S)
                if self._lent is None or not self._stale:
                    has_work = self._lent is not None and not self.supervisor.is_empty
                    await wait_for_event(self._changed, _INTERVAL_S if has_work else None)

    async def _sweep(self) -> None:
        """Lowers the priority of each replica whose processes are new, or were last looked at a while ago."""
        stale, self._stale = self._stale, set()
        running, now_s = self.supervisor.running(), time.monotonic()
        self._trees = {replica_id: tree for replica_id, tree in self._trees.items() if replica_id in running}
        for replica_id in running:
            tree = self._trees.get(replica_id)
            age_s = _SWEEP_IN_CGROUP_S if tree is not None and tree.in_cgroup else _SWEEP_S
            if tree is None or replica_id in stale or now_s - tree.swept_s >= age_s:
                with contextlib.suppress(CloudlessError, TimeoutError):
                    async with asyncio.timeout(_TIMEOUT_S):
                        await self._lower(replica_id, now_s)

    async def _lower(self, replica_id: str, now_s: float) -> None:
        """Records the replica's process tree, and gives its processes the idle priority."""
        pids = await self.runtime.processes(replica_id)
        groups = filter(None, map(priority.cpu_cgroup, pids))
        in_cgroup = self._has_cgroup and all(map(self.cgroup.contains, groups))
        tree = self._trees[replica_id] = _Tree(tuple(Process(pid, start_time(pid)) for pid in pids), in_cgroup, now_s)
        self._has_trees.set()
        if not await asyncio.to_thread(lambda: priority.lower(tree.pids(), cpu=not in_cgroup)):
            self._stale.add(replica_id)

    def _allowed_millis(self) -> int:
        """Returns the millicores that replicas may use now, from the lent CPU and the owner's load."""
        lent_millis = self._lent if self._lent is not None and self._lent > 0 else self.device_millis
        return duty_cycle.allowed_millis(
            lent_millis=lent_millis, device_millis=self.device_millis, owner_load=self._owner_load
        )

    def _is_throttled(self) -> bool:
        """Returns whether processes outside the cgroup must be throttled, and refreshes the owner's load."""
        if not any(tree.roots and not tree.in_cgroup for tree in self._trees.values()):
            return False
        if time.monotonic() - self._load_read_s >= _LOAD_INTERVAL_S:
            before, self._ticks, self._load_read_s = self._ticks, priority.cpu_ticks(), time.monotonic()
            self._owner_load = (self._ticks[0] - before[0]) / max(1, self._ticks[1] - before[1])
        return self._allowed_millis() < self.device_millis

    async def _throttle(self) -> None:
        """Stops and resumes the processes outside the cgroup in a duty cycle, to hold them to the allowed CPU.

        It signals from the event loop, so that no SIGCONT can follow the decision to freeze a replica.
        """
        stopped: dict[str, list[int]] = {}
        try:
            while True:
                cycle, (ticks, _), began_s = duty_cycle.DutyCycle(), self._read(), time.monotonic()
                while self._is_throttled():
                    if cycle.run_ms:
                        self._resume(stopped)
                        await asyncio.sleep(cycle.run_ms / 1000)
                    if cycle.run_ms < duty_cycle.PERIOD_MS:
                        self._stop(stopped)
                    ran_s = time.monotonic() - began_s if cycle.run_ms else 0.0
                    await asyncio.sleep((duty_cycle.PERIOD_MS - cycle.run_ms) / 1000)
                    (ticks, used), now_s = self._read(ticks), time.monotonic()
                    cycle = duty_cycle.advance(
                        cycle,
                        lent_millis=self._allowed_millis(),
                        used_ms=used * _TICK_MS,
                        ran_ms=ran_s * 1000,
                        elapsed_ms=(now_s - began_s) * 1000,
                    )
                    began_s = now_s
                self._resume(stopped)
                if not self._trees:
                    self._has_trees.clear()
                    await self._has_trees.wait()
                await asyncio.sleep(_INTERVAL_S / 2)
        finally:
            self._resume(stopped)

    def _read(self, before: dict[str, int] | None = None) -> tuple[dict[str, int], int]:
        """Returns each replica's CPU ticks, with those of its reaped children, and the growth of all since `before`."""
        if not self._is_throttled():
            return {}, 0
        ticks = {
            replica_id: sum(sum(map(int, stat_fields(pid)[11:15])) for pid in tree.pids())
            for replica_id, tree in self._trees.items()
        }
        return ticks, sum(max(0, count - (before or {}).get(replica_id, count)) for replica_id, count in ticks.items())

    def _stop(self, stopped: dict[str, list[int]]) -> None:
        """Suspends the processes of the replicas outside the cgroup, and records them in `stopped`."""
        for replica_id, tree in self._trees.items():
            if not tree.in_cgroup and not self.supervisor.is_frozen(replica_id):
                pids = tree.pids()
                stopped[replica_id] = list(dict.fromkeys((*stopped.get(replica_id, ()), *pids)))
                with contextlib.suppress(PermissionError):
                    process_trees.stop(pids, patience_s=_PATIENCE_S)

    def _resume(self, stopped: dict[str, list[int]]) -> None:
        """Resumes the processes in `stopped`, except those of frozen replicas, and empties it."""
        for replica_id, pids in stopped.items():
            if not self.supervisor.is_frozen(replica_id):
                with contextlib.suppress(PermissionError):
                    process_trees.resume(pids)
        stopped.clear()
