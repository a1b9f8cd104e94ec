"""Kills the containers of a test's node, as a power cut does."""

from __future__ import annotations

import contextlib
import os
import signal
import time
from pathlib import Path

from cloudless.dev.fabric import LocalFabric
from cloudless.dev.processes import ProcessId, with_arguments


def shims(fabric: LocalFabric, node: str) -> list[ProcessId]:
    """The processes that hold the node's containers. containerd runs the same program with `delete` to clean up after
    a dead shim."""
    own = {f"{fabric.tag}-{node}", fabric.containerd_address}
    return with_arguments(lambda words: "containerd-shim" in words[0] and own <= set(words) and "delete" not in words)


def kill_containers(fabric: LocalFabric, node: str) -> None:
    """Lets those that are starting finish first. The nodes share one containerd, which a simulated power cut does not
    restart, so it would keep a half-created container forever."""
    _kill_once(fabric, node, starting=False)
    quiet = 0  # consecutive polls that found nothing; containerd may still be starting a container
    while quiet < 3:
        time.sleep(0.3)
        quiet = 0 if shims(fabric, node) else quiet + 1
        _kill_once(fabric, node, starting=True)


def _kill_once(fabric: LocalFabric, node: str, *, starting: bool) -> None:
    found = {process.pid for process in shims(fabric, node)}
    holding: set[int] = set()
    for entry in Path("/proc").iterdir():
        if not entry.name.isdigit():
            continue
        with contextlib.suppress(OSError):
            parent = int((entry / "stat").read_bytes().rpartition(b")")[2].split()[1])
            if parent in found:
                holding.add(parent)
                os.kill(int(entry.name), signal.SIGKILL)
    for pid in found if starting else holding:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
