"""Computes the CPU, memory, storage and processes available to the fabric, minus the owner's reservation."""

import contextlib
import json
import os
from pathlib import Path

from cloudless.agent.device import network
from cloudless.agent.device.system import System
from cloudless.agent.paths import nearest_existing
from cloudless.config import OwnerConfig
from cloudless.core.spec import ResourceAmounts
from cloudless.errors import FailedPrecondition
from cloudless.host.files import write_atomic


def _own_groups(system: System, controller: str) -> list[str]:
    """Returns the directories of this process's cgroups for a controller, innermost first; each one's limit applies."""
    mounts = [line.split(" ") for line in system.read("/proc/mounts").splitlines()]
    for line in system.read("/proc/self/cgroup").splitlines():
        _, names, path = line.split(":", 2)
        if controller in names.split(","):
            targets = [row[1] for row in mounts if row[2] == "cgroup" and controller in row[3].split(",")]
        elif names == "":
            targets = [row[1] for row in mounts if row[2] == "cgroup2"]
        else:
            continue
        for target in targets:
            parts = [part for part in path.split("/") if part]
            groups = ["/".join([target, *parts[:n]]) for n in range(len(parts), -1, -1)]
            if any(name.startswith(f"{controller}.") for group in groups for name in system.names(group)):
                return groups
    return []


def cpu_millis(system: System) -> int:
    """Returns the usable CPU in millicores: the least of the affinity and the quotas of the agent's cgroups."""
    found = system.affinity_cpus * 1000
    for group in _own_groups(system, "cpu"):
        quota, _, period = system.read(f"{group}/cpu.max").partition(" ")
        if not quota:
            quota = system.read(f"{group}/cpu.cfs_quota_us")
            period = system.read(f"{group}/cpu.cfs_period_us")
        if quota.isdigit() and period.isdigit() and int(period):
            found = min(found, int(quota) * 1000 // int(period))
    return found


def meminfo(system: System) -> dict[str, int]:
    """Returns the values of /proc/meminfo in bytes, by name."""
    found = {}
    for line in system.read("/proc/meminfo").splitlines():
        name, _, value = line.partition(":")
        number = value.split()[:1]
        if number and number[0].isdigit():
            found[name] = int(number[0]) * 1024
    return found


def require_meminfo(system: System) -> None:
    """Raises FailedPrecondition if the device hides its memory, the one fact that no agent can do without."""
    if "MemTotal" not in meminfo(system):
        raise FailedPrecondition(
            "cannot read /proc/meminfo, without which replicas could take all memory of this device",
            reason="FeatureMissing",
            remedy="let the agent read that file; in a systemd unit, remove ProcSubset=pid",
        )


def memory_limit(system: System) -> tuple[int, str]:
    """Returns the tightest memory limit in bytes and its cgroup, or the device's memory if there is no limit."""
    found, where = meminfo(system).get("MemTotal", 0), ""
    for group in _own_groups(system, "memory"):
        limit = system.number(f"{group}/memory.max") or system.number(f"{group}/memory.limit_in_bytes")
        if limit is not None and 0 < limit < found:
            found, where = limit, group
    return found, where


def pids_max(system: System) -> int:
    """Returns the lowest of the kernel's `pid_max` and the pids limits of this process's cgroups."""
    found = system.number("/proc/sys/kernel/pid_max") or 32_768
    for group in _own_groups(system, "pids"):
        found = min(found, system.number(f"{group}/pids.max") or found)
    return found


def storage_free(system: System, data_dir: Path) -> int:
    """Returns the bytes that were free for the agent's user on the data directory's file system at the first call.

    The offered capacity must not shrink as workloads fill it, so the value is saved in the directory, per file system.
    """
    place = nearest_existing(data_dir)
    stat = system.statvfs(place)
    device, free = place.stat().st_dev, int(stat.f_bavail * stat.f_frsize)
    memory = data_dir / "storage.json"
    with contextlib.suppress(OSError, ValueError, KeyError, TypeError):
        known = json.loads(memory.read_text())
        if known["device"] == device:
            return min(int(known["bytes"]), int(stat.f_blocks * stat.f_frsize))
    with contextlib.suppress(OSError):  # the journal reports an unwritable directory
        data_dir.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_atomic(memory, json.dumps({"device": device, "bytes": free}).encode())
    return free


def storage_used(stat: os.statvfs_result) -> int:
    """Returns the bytes in use on the whole file system."""
    return (stat.f_blocks - stat.f_bfree) * stat.f_frsize


def offered(system: System, owner: OwnerConfig, data_dir: Path) -> ResourceAmounts:
    """Returns the capacity after the owner's limits, which can offer less than the device has, never more.

    `storage_bytes` is the initial free space. `egress_bps` is the speed of the default route's link, or 0 if unknown.
    """
    share = min(1.0, max(0.0, owner.share))
    cpu, memory = cpu_millis(system), memory_limit(system)[0]
    return ResourceAmounts(
        cpu_millis=min(cpu, owner.cpu_millis or int(cpu * share)),
        memory_bytes=min(memory, owner.memory_bytes or int(memory * share)),
        storage_bytes=int(storage_free(system, data_dir) * share),
        egress_bps=network.egress_bps(system),
        pids=int(pids_max(system) * share),
    )
