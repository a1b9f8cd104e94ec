"""Limits the CPU, memory and processes of all containers of a node together, in their parent cgroup (v1 or v2)."""

import contextlib
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

# Under memory pressure the kernel kills workloads before the owner's programs and the agent.
OOM_SCORE_ADJ_MAX: Final = 1000
OOM_SCORE_ADJ_MIN: Final = 500
# The pids limit of an unlimited container without a parent limit: enough for any server, too few for a fork bomb.
PIDS_WITHOUT_PARENT: Final = 4096
_NO_LIMIT_BYTES: Final = 2**62  # cgroup v1 shows no limit as a number above this
_PERIOD_US: Final = 100_000
_QUOTA_US_MIN: Final = 1_000  # the kernel rejects a lower quota


@dataclass(frozen=True, slots=True)
class Bounds:
    """Holds the limits of the parent cgroup; 0: none."""

    memory_bytes: int = 0
    pids: int = 0
    cpu_millis: int = 0  # only on cgroup v1, which refuses a container whose limit is above its parent's

    def cpu_limit(self, own_millis: int) -> int:
        return min(own_millis, self.cpu_millis or own_millis)

    @property
    def pids_of_unlimited(self) -> int:
        """Returns the pids limit of an unlimited container: half of the total, so that other containers can still start
        processes after a fork bomb."""
        return self.pids // 2 or PIDS_WITHOUT_PARENT

    def oom_score_adj(self, limit_bytes: int) -> int:
        """Returns the `oom_score_adj` of a container with this memory limit. The kernel kills the process with the
        highest sum of this value and its share of memory, in thousandths. Subtracting the limit's share ranks every
        limited container below every unlimited container."""
        share = -(-1000 * limit_bytes // self.memory_bytes) if self.memory_bytes else 0
        return max(OOM_SCORE_ADJ_MIN, OOM_SCORE_ADJ_MAX - share)


class ParentCgroup:
    """Reads and sets the parent cgroup's limits. Blocks on small files of the kernel. `root` is the root of the file
    system."""

    def __init__(self, prefix: str, *, root: Path = Path("/")) -> None:
        self._root = root
        self._mount = root / "sys/fs/cgroup"
        self._prefix = Path(prefix.strip("/"))
        self._is_unified = os.path.exists(self._mount / "cgroup.controllers")  # `Path.exists` raises if it is denied
        self._memory = self._mount / ("" if self._is_unified else "memory") / self._prefix
        self._pids = self._mount / ("" if self._is_unified else "pids") / self._prefix
        self._cpu = self._mount / ("" if self._is_unified else "cpu") / self._prefix
        self._memory_limit = self._memory / ("memory.max" if self._is_unified else "memory.limit_in_bytes")

    def why_no_limits(self) -> str:
        """Returns why this process can limit neither memory nor processes here, or an empty string."""
        nearest = [next(filter(os.path.exists, (group, *group.parents))) for group in (self._memory, self._pids)]
        if any(os.access(group, os.W_OK) and os.path.exists(group / "cgroup.procs") for group in nearest):
            return ""
        return f"the agent cannot write cgroups at {nearest[0]}"

    def bounds(self) -> Bounds:
        """Reads the cgroup's current memory, process and CPU limits."""
        memory_bytes = _number(self._memory_limit)
        pids = _number(self._pids / "pids.max")
        return Bounds(memory_bytes if memory_bytes < _NO_LIMIT_BYTES else 0, pids, quota_millis(self._cpu))

    def contains(self, cgroup: str) -> bool:
        """Returns whether `cgroup`, a path as in /proc/PID/cgroup, lies within the parent cgroup."""
        return Path(cgroup).is_relative_to("/" / self._prefix)

    def start_yielding(self, limit_millis: int, own_limits: Mapping[str, int]) -> None:
        """Gives the containers the idle CPU priority, and a limit unless that is 0. `own_limits`: of each container,
        by the name of its cgroup. Raises OSError."""
        self._create(self._cpu, "cpu")
        self._set_idle(True)
        self._limit_cpu(limit_millis, own_limits)

    def stop_yielding(self, own_limits: Mapping[str, int]) -> None:
        """Undoes `start_yielding`, also that of an earlier agent. It leaves an administrator's own limit alone."""
        file, idle, _ = self._priority()
        if _number(file) == idle:
            self._limit_cpu(0, own_limits)
            self._set_idle(False)

    def _priority(self) -> tuple[Path, int, int]:
        """Returns the file that sets the CPU priority, with its idle and its normal value."""
        group = self._cpu
        if os.path.exists(group / "cpu.idle"):  # since Linux 5.15
            return group / "cpu.idle", 1, 0
        return (group / "cpu.weight", 1, 100) if self._is_unified else (group / "cpu.shares", 2, 1024)

    def _set_idle(self, idle: bool) -> None:
        """Sets the cgroup's CPU priority to idle or back to normal."""
        file, low, normal = self._priority()
        file.write_text(str(low if idle else normal))

    def _limit_cpu(self, limit_millis: int, own_limits: Mapping[str, int]) -> None:
        """Sets the parent's CPU quota; on cgroup v1, it first caps the children's quotas to fit."""
        if self._is_unified:
            (self._cpu / "cpu.max").write_text(f"{_quota_us(limit_millis) if limit_millis else 'max'} {_PERIOD_US}")
            return
        (self._cpu / "cpu.cfs_quota_us").write_text("-1")
        for group in (quota.parent for quota in self._cpu.glob("*/**/cpu.cfs_quota_us")):
            if own := own_limits.get(group.name) or quota_millis(group):
                with contextlib.suppress(FileNotFoundError):  # the container has exited
                    period_us = _number(group / "cpu.cfs_period_us")
                    millis = Bounds(cpu_millis=limit_millis).cpu_limit(own)
                    (group / "cpu.cfs_quota_us").write_text(str(_quota_us(millis, period_us)))
        if limit_millis:
            (self._cpu / "cpu.cfs_quota_us").write_text(str(_quota_us(limit_millis)))

    def used_bytes(self) -> int:
        """Returns the memory that the kernel cannot reclaim from the containers; 0 if that is not known."""
        keys = ("anon", "shmem") if self._is_unified else ("total_rss", "total_shmem")
        try:
            lines = (self._memory / "memory.stat").read_text().splitlines()
        except OSError:
            return 0
        return sum(int(value) for key, _, value in (line.partition(" ") for line in lines) if key in keys)

    def limit_memory(self, limit_bytes: int) -> None:
        """Limits the containers' memory, including swap. Raises OSError, on cgroup v1 also for a limit below the
        current use."""
        self._create(self._memory, "memory")
        if self._is_unified:
            self._memory_limit.write_text(str(limit_bytes))
            if (swap := self._memory / "memory.swap.max").exists():
                swap.write_text("0")
            return
        with contextlib.suppress(OSError):  # always on since Linux 5.11
            (self._memory / "memory.use_hierarchy").write_text("1")
        files = [self._memory_limit]
        if (with_swap := self._memory / "memory.memsw.limit_in_bytes").exists():
            # The kernel never allows the memory+swap limit to be below the memory limit, so the order matters.
            files.insert(0 if limit_bytes > _number(self._memory_limit) else 1, with_swap)
        for file in files:
            file.write_text(str(limit_bytes))

    def limit_pids(self, lent: int) -> None:
        """Limits the containers' processes. A quarter of the kernel's always stays with the owner and the agent. Raises
        OSError."""
        self._create(self._pids, "pids")
        kernel = [_number(self._root / "proc/sys/kernel" / name) for name in ("pid_max", "threads-max")]
        (self._pids / "pids.max").write_text(str(min([lent, *(most * 3 // 4 for most in kernel if most)])))

    def _create(self, directory: Path, controller: str) -> None:
        """Creates the cgroup directory, enabling the controller at each level on cgroup v2."""
        parent = self._mount if self._is_unified else self._mount / controller
        if not (parent / "cgroup.procs").exists():  # a directory created here would not be a cgroup
            raise FileNotFoundError(f"no cgroup hierarchy with the {controller} controller is mounted at {parent}")
        for part in directory.relative_to(parent).parts:
            # Above a delegated cgroup, the controller is enabled already and the file is not writable.
            if self._is_unified and controller not in _words(parent / "cgroup.subtree_control"):
                (parent / "cgroup.subtree_control").write_text(f"+{controller}")
            parent /= part
            parent.mkdir(exist_ok=True)


def _words(file: Path) -> list[str]:
    """Returns the file's words, or an empty list if it cannot be read."""
    try:
        return file.read_text().split()
    except OSError:
        return []


def quota_millis(group: Path) -> int:
    """Returns the CPU limit of a cgroup v1; 0 if it has none."""
    return max(0, _number(group / "cpu.cfs_quota_us")) * 1000 // (_number(group / "cpu.cfs_period_us") or _PERIOD_US)


def _quota_us(millis: int, period_us: int = _PERIOD_US) -> int:
    return max(_QUOTA_US_MIN, millis * period_us // 1000)


def _number(file: Path) -> int:
    """Reads an integer from a file; returns 0 for `max` and for a file that cannot be read."""
    try:
        return int(file.read_text())
    except OSError, ValueError:
        return 0
