"""Samples the device's current resource usage for heartbeats."""

import contextlib
from pathlib import Path

from cloudless.agent.device import capacity
from cloudless.agent.device.conditions import Conditions
from cloudless.agent.device.system import System
from cloudless.agent.paths import nearest_existing
from cloudless.core.model import NodeUsage


class UsageSampler:
    def __init__(self, data_dir: Path, system: System, conditions: Conditions) -> None:
        self._system = system
        self._conditions = conditions
        self._data_dir = data_dir
        self._memory_total, self._memory_group = capacity.memory_limit(self._system)
        self._last_cpu = self._cpu()

    def _cpu(self) -> tuple[int, int, int]:
        """Returns (busy ticks, all ticks, CPUs) since boot, from /proc/stat. User time already includes guest time."""
        busy = total = cpus = 0
        for line in self._system.read("/proc/stat").splitlines():
            if line.startswith("cpu "):
                ticks = [int(value) for value in line.split()[1:9]]
                total = sum(ticks)
                busy = total - ticks[3] - ticks[4]
            elif line.startswith("cpu"):
                cpus += 1
        return busy, total, max(1, cpus)

    def _cpu_millis(self) -> int:
        """Returns the CPU usage since the previous call, in millicores."""
        busy, total, cpus = self._cpu()
        last_busy, last_total, _ = self._last_cpu
        self._last_cpu = (busy, total, cpus)
        elapsed = total - last_total
        return max(0, (busy - last_busy) * 1000 * cpus // elapsed) if elapsed > 0 else 0

    def memory(self) -> tuple[int, int]:
        """Returns the unreclaimable bytes in use, without page cache, and the total bytes available to this agent."""
        if self._memory_group:
            current = self._system.number(f"{self._memory_group}/memory.current")
            if current is None:
                current = self._system.number(f"{self._memory_group}/memory.usage_in_bytes") or 0
            stat = dict(
                line.split(" ", 1) for line in self._system.read(f"{self._memory_group}/memory.stat").splitlines()
            )
            cached = int(stat.get("total_inactive_file") or stat.get("inactive_file") or 0)
            return max(0, current - cached), self._memory_total
        info = capacity.meminfo(self._system)
        used = max(0, info.get("MemTotal", 0) - info.get("MemAvailable", info.get("MemFree", 0)))
        return used, self._memory_total

    def memory_stall_percent(self) -> float:
        """Returns the percentage of the last 10 s in which all tasks waited for memory, or 0 if the kernel has no PSI.

        See Documentation/accounting/psi.rst.
        """
        place = f"{self._memory_group}/memory.pressure" if self._memory_group else "/proc/pressure/memory"
        for line in self._system.read(place).splitlines():
            kind, _, figures = line.partition(" avg10=")
            if kind == "full":
                with contextlib.suppress(ValueError):
                    return float(figures.split(" ", 1)[0])
        return 0.0

    def sample(self) -> NodeUsage:
        """Returns the CPU usage since the previous sample, and current values for the rest.

        It takes well under a millisecond. Power and link are read at most every 5 s.
        """
        self._conditions.refresh()
        stat = self._system.statvfs(nearest_existing(self._data_dir))
        return NodeUsage(
            cpu_millis=self._cpu_millis(),
            memory_bytes=self.memory()[0],
            storage_bytes=capacity.storage_used(stat),
            battery_percent=self._conditions.power.battery_percent,
            power_source=self._conditions.power.source,
            metered=self._conditions.metered,
        )
