"""Reads the container cgroup counters that outlive their processes, and removes empty cgroups."""

import contextlib
import os
from pathlib import Path

ROOT = Path("/sys/fs/cgroup")


def unified(root: Path = ROOT) -> bool:
    """Returns whether only cgroup version 2 is mounted. With both (hybrid), the OCI runtimes use version 1."""
    return os.path.exists(root / "cgroup.controllers")


def hybrid(root: Path = ROOT) -> bool:
    """Returns whether version 2 is mounted inside version 1's directory, as older systemd does."""
    return not unified(root) and os.path.exists(root / "unified" / "cgroup.controllers")


def controllers(root: Path = ROOT) -> frozenset[str]:
    """Returns the resources that can be limited here: cpu, memory, pids, ..."""
    if unified(root):
        return frozenset((root / "cgroup.controllers").read_text().split())
    try:
        return frozenset(entry.name for entry in root.iterdir() if entry.is_dir())
    except OSError:
        return frozenset()


def swap_accounting(root: Path = ROOT) -> bool:
    """Returns whether swap can be limited. If not, setting a swap limit fails."""
    if unified(root):
        return any(root.glob("*/memory.swap.max"))
    return os.path.exists(root / "memory" / "memory.memsw.limit_in_bytes")


def oom_kills(path: str, root: Path = ROOT) -> int:
    """Returns the number of OOM kills in this cgroup; 0 if it is gone."""
    relative = path.lstrip("/")
    file = root / relative / "memory.events" if unified(root) else root / "memory" / relative / "memory.oom_control"
    try:
        lines = file.read_text().splitlines()
    except OSError:
        return 0
    counters = dict(line.partition(" ")[::2] for line in lines)
    count = counters.get("oom_kill", "0")
    return int(count) if count.isdigit() else 0


def processes(path: str, root: Path = ROOT) -> list[int]:
    """Returns the process ids in this cgroup; none if it is gone."""
    for hierarchy in [root] if unified(root) else _directories(root):
        with contextlib.suppress(OSError):
            return [int(pid) for pid in (hierarchy / path.lstrip("/") / "cgroup.procs").read_text().split()]
    return []


def remove(path: str, root: Path = ROOT) -> None:
    """Removes an empty cgroup, with its empty children, in every hierarchy. Idempotent; a cgroup in use is kept."""
    relative = path.strip("/")
    if not relative:
        return
    hierarchies = [root] if unified(root) else [entry for entry in _directories(root) if not entry.is_symlink()]
    for hierarchy in hierarchies:
        _remove_tree(hierarchy / relative)


def _remove_tree(directory: Path) -> None:
    """Removes the cgroup directory and its children where they are empty, ignoring errors."""
    for child in _directories(directory):
        _remove_tree(child)
    with contextlib.suppress(OSError):
        directory.rmdir()


def _directories(directory: Path) -> list[Path]:
    """Returns the direct subdirectories, or an empty list if the directory cannot be read."""
    try:
        return [entry for entry in directory.iterdir() if entry.is_dir()]
    except OSError:
        return []
