"""Limits containers with cgroups (v1, v2 or hybrid), where this process may write to them.

A controller is in only one hierarchy; v1 is checked first, then v2. Each attempt gets its own group,
`<mount>/<prefix>/process/<group>`, outside the service that the agent runs in.
"""

import contextlib
import errno
import os
import signal
import time
from dataclasses import dataclass, field
from pathlib import Path

from cloudless.agent.runtime.parent_cgroup import Bounds, quota_millis
from cloudless.core.spec import Resources
from cloudless.errors import Unavailable

_CONTROLLERS = ("cpu", "cpuacct", "memory", "pids")
_PERIOD_US = 100_000
_QUOTA_US_MIN = 1000  # the kernel rejects a lower quota


@dataclass(frozen=True, slots=True)
class Usage:
    cpu_usage_us: int | None = None
    memory_bytes: int | None = None
    pids: int | None = None


def _write(path: Path, value: str | int) -> None:
    path.write_text(str(value))


def _mounts(root: Path) -> tuple[dict[str, Path], Path | None]:
    """Returns the mount point of each v1 controller, and that of v2, from /proc/mounts."""
    v1: dict[str, Path] = {}
    v2: Path | None = None
    try:
        lines = (root / "proc/mounts").read_text().splitlines()
    except OSError:
        return {}, None
    for line in lines:
        _, target, kind, options, *_ = line.split(" ")
        path = root / target.lstrip("/")
        if kind == "cgroup":
            v1 |= {option: path for option in options.split(",") if option in _CONTROLLERS}
        elif kind == "cgroup2" and v2 is None:
            v2 = path
    return v1, v2


@dataclass(slots=True)
class Cgroups:
    """Manages the containers' cgroups. `parents`: the directory that holds the groups, for each usable controller.
    `missing`: the reason, for each unusable controller."""

    parents: dict[str, Path] = field(default_factory=dict)
    unified: frozenset[str] = frozenset()  # the controllers in `parents` that are v2
    missing: dict[str, str] = field(default_factory=dict)

    @classmethod
    def prepare(cls, prefix: str, *, root: Path = Path("/")) -> Cgroups:
        """Creates the parents. Never raises: unusable controllers are listed in `missing`."""
        groups = cls()
        unified: set[str] = set()
        v1, v2 = _mounts(root)
        for controller in _CONTROLLERS:
            try:
                if controller in v1:
                    parent = v1[controller] / prefix / "process"
                    parent.mkdir(parents=True, exist_ok=True)
                    if not os.access(parent, os.W_OK):
                        raise PermissionError(errno.EACCES, os.strerror(errno.EACCES), str(parent))
                elif v2 is not None and controller != "cpuacct":
                    parent = cls._prepare_unified(v2, prefix, controller)
                    unified.add(controller)
                else:
                    groups.missing[controller] = f"no cgroup hierarchy has the {controller} controller"
                    continue
            except OSError as error:
                groups.missing[controller] = f"cgroup {error.filename}: {error.strerror}"
                continue
            groups.parents[controller] = parent
        if "cpu" in unified:
            groups.missing.pop("cpuacct", None)  # v2 accounts in the cpu controller
        groups.unified = frozenset(unified)
        return groups

    @staticmethod
    def _prepare_unified(mount: Path, prefix: str, controller: str) -> Path:
        """Creates the `process` cgroup with the controller enabled along its path, and returns it."""
        parent = mount
        for part in (*Path(prefix).parts, "process"):
            _write(parent / "cgroup.subtree_control", f"+{controller}")
            parent = parent / part
            parent.mkdir(exist_ok=True)
        _write(parent / "cgroup.subtree_control", f"+{controller}")
        return parent

    def _paths(self, group: str) -> dict[str, Path]:
        return {controller: parent / group for controller, parent in self.parents.items()}

    def folders(self, group: str) -> list[str]:
        """Returns every directory that a process of the group joins."""
        return sorted({str(path) for path in self._paths(group).values()})

    def shim_folders(self) -> list[str]:
        """Creates and returns the directories of the shims' group. It is outside the agent's own cgroup, which the
        service manager may kill as a whole."""
        found = []
        for parent in {*self.parents.values()}:
            path = parent.parent / "shims"
            path.mkdir(exist_ok=True)
            found.append(str(path))
        return sorted(found)

    def oom_files(self, group: str) -> list[str]:
        """Returns the paths of the cgroup files that count the group's OOM kills."""
        if "memory" not in self.parents:
            return []
        name = "memory.events" if "memory" in self.unified else "memory.oom_control"
        return [str(self.parents["memory"] / group / name)]

    def make(self, group: str, resources: Resources) -> None:
        """Creates a new group with the limits, after removing any group of an earlier attempt. Raises OSError."""
        self.remove(group)
        paths = self._paths(group)
        for path in paths.values():
            path.mkdir(exist_ok=True)
        limits, requests = resources.limits, resources.requests
        if "cpu" in paths:
            parent = Bounds(cpu_millis=quota_millis(self.parents["cpu"].parent))
            self._limit_cpu(paths["cpu"], requests.cpu_millis, parent.cpu_limit(limits.cpu_millis))
        if "memory" in paths and limits.memory_bytes:
            self._limit_memory(paths["memory"], limits.memory_bytes)
        if "pids" in paths and limits.pids:
            _write(paths["pids"] / "pids.max", limits.pids)
        elif "pids" in paths and resources.unlimited:
            _write(paths["pids"] / "pids.max", self._bounds().pids_of_unlimited)

    def _bounds(self) -> Bounds:
        """Returns the process limit of the nearest limited ancestor of the groups."""
        for parent in self.parents["pids"].parents:
            with contextlib.suppress(OSError, ValueError):
                return Bounds(pids=int((parent / "pids.max").read_text()))
        return Bounds()

    def _limit_cpu(self, path: Path, request_millis: int, limit_millis: int) -> None:
        """Writes the cgroup's CPU weight from the request and its quota from the limit, each unless 0."""
        quota_us = max(_QUOTA_US_MIN, limit_millis * _PERIOD_US // 1000)
        shares = min(262_144, max(2, request_millis * 1024 // 1000))
        if "cpu" in self.unified:
            if request_millis:
                _write(path / "cpu.weight", 1 + (shares - 2) * 9999 // 262_142)
            if limit_millis:
                _write(path / "cpu.max", f"{quota_us} {_PERIOD_US}")
        else:
            if request_millis:
                _write(path / "cpu.shares", shares)
            if limit_millis:
                _write(path / "cpu.cfs_period_us", _PERIOD_US)
                _write(path / "cpu.cfs_quota_us", quota_us)

    def _limit_memory(self, path: Path, limit_bytes: int) -> None:
        """Writes the cgroup's memory limit without swap; on v2, an OOM kill ends all of its processes."""
        if "memory" in self.unified:
            _write(path / "memory.max", limit_bytes)
            _write(path / "memory.oom.group", 1)
            if (path / "memory.swap.max").exists():
                _write(path / "memory.swap.max", 0)
            return
        _write(path / "memory.limit_in_bytes", limit_bytes)
        with contextlib.suppress(FileNotFoundError):  # kernels without swap accounting
            _write(path / "memory.memsw.limit_in_bytes", limit_bytes)

    def usage(self, group: str) -> Usage:
        """Returns the group's usage, with None for a value that no controller accounts."""
        paths = self._paths(group)
        cpu_us = memory_bytes = pids = None
        if "cpu" in self.unified:
            counters = dict(map(str.split, (paths["cpu"] / "cpu.stat").read_text().splitlines()))
            cpu_us = int(counters["usage_usec"])
        elif "cpuacct" in paths:
            cpu_us = int((paths["cpuacct"] / "cpuacct.usage").read_text()) // 1000
        if "memory" in paths:
            name = "memory.current" if "memory" in self.unified else "memory.usage_in_bytes"
            memory_bytes = int((paths["memory"] / name).read_text())
        if "pids" in paths:
            pids = int((paths["pids"] / "pids.current").read_text())
        return Usage(cpu_us, memory_bytes, pids)

    def remove(self, group: str) -> None:
        """Kills the group's remaining processes and removes it. Raises Unavailable if the kernel does not release
        it."""
        for path in {*self._paths(group).values()}:
            _remove(path)

    def existing(self) -> list[str]:
        """Returns the directories of the groups that exist now."""
        found = set()
        for parent in self.parents.values():
            if parent.is_dir():
                found |= {str(path) for path in parent.iterdir() if path.is_dir()}
        return sorted(found)

    def remove_parents(self) -> None:
        """Removes the (empty) parents and their prefix; for tests and for uninstallation."""
        for parent in {*self.parents.values()}:
            for path in (parent, parent.parent / "shims", parent.parent):
                with contextlib.suppress(OSError):
                    path.rmdir()


def _remove(path: Path) -> None:
    """Removes a cgroup, killing its processes. Raises Unavailable if it is still busy after 5 s."""
    deadline = time.monotonic() + 5
    while True:
        try:
            path.rmdir()
            return
        except FileNotFoundError:
            return
        except OSError as error:
            if error.errno != errno.EBUSY or time.monotonic() > deadline:
                raise Unavailable(f"cgroup {path} cannot be removed: {error.strerror}", reason="CgroupBusy") from None
        for pid in (path / "cgroup.procs").read_text().split():
            with contextlib.suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        time.sleep(0.002)
