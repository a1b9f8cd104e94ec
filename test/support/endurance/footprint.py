"""What the fabric takes of its machine, and whether that levels off."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import psutil

from cloudless.dev import mounts
from cloudless.dev.fabric import FIRST, LocalFabric
from cloudless.testing.endurance.fabric import LASTING_NODE

Sample = Mapping[tuple[str, str], float]  # by subject and unit

SAMPLES_MIN: Final = 6
# By unit: the growth from the second third of the samples to the last that counts as level.
_ALLOWED: Final = {
    "MiB resident": 8.0,
    "descriptors": 8.0,
    "threads": 4.0,
    "mounts": 2.0,
    "loop devices": 1.0,
    "MiB on disk": 48.0,
}


def measure(fabric: LocalFabric) -> Sample:
    agent = psutil.Process(fabric.pid(f"agent-{LASTING_NODE}"))
    groups = {
        "coordinator": [psutil.Process(fabric.pid(fabric.coordinator_process(FIRST)))],
        "agent": [agent],
        "storage process": _beside(agent, "cloudless.agent.storage.process", agent.children()),
        "ingress proxy": _beside(agent, "haproxy.cfg", psutil.process_iter()),
    }
    sample: dict[tuple[str, str], float] = {}
    for name, processes in groups.items():
        figures = []
        for each in processes:
            with suppress(psutil.NoSuchProcess):
                figures.append((each.memory_info().rss / 2**20, each.num_fds(), each.num_threads()))
        for at, unit in enumerate(("MiB resident", "descriptors", "threads")):
            sample[name, unit] = sum(each[at] for each in figures)
    sample["machine", "mounts"] = len(mounts.mounted_below(fabric.directory))
    sample["machine", "loop devices"] = _loop_devices(fabric.directory)
    for name, directory in (
        ("coordinator", fabric.coordinator_data()),
        ("agents", fabric.directory / "agents"),
        ("containerd", fabric.directory / "containerd"),
    ):
        # Its status is 1 if a file vanishes meanwhile.
        used = subprocess.run(["du", "-sxk", directory], capture_output=True, text=True, check=False).stdout
        sample[name, "MiB on disk"] = int(used.split()[0]) / 1024
    return sample


def _beside(agent: psutil.Process, word: str, processes: Iterable[psutil.Process]) -> list[psutil.Process]:
    """Those in the agent's network namespace that have the word in their command line."""
    found = []
    for each in processes:
        with suppress(psutil.NoSuchProcess, FileNotFoundError, ProcessLookupError):
            if word in " ".join(each.cmdline()) and Path(f"/proc/{each.pid}/ns/net").samefile(
                f"/proc/{agent.pid}/ns/net"
            ):
                found.append(each)
    assert found, f"no process has {word} in its command line"
    return found


def _loop_devices(directory: Path) -> int:
    count = 0
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        with suppress(OSError):
            count += directory.name in file.read_text()
    return count


def growing(samples: Sequence[Sample]) -> list[str]:
    """The figures whose lowest value rises: a leak raises that, and passing work does not. The first third of the
    samples is left out, because caches fill during it."""
    third = len(samples) // 3
    found = []
    for subject, unit in samples[0]:
        values = [each[subject, unit] for each in samples]
        before, after = min(values[-2 * third : -third]), min(values[-third:])
        if after - before > _ALLOWED[unit]:
            found.append(f"{subject}: from {before:.0f} to {after:.0f} {unit}")
    return found


def table(samples: Sequence[Sample]) -> str:
    return "\n".join(
        f"{subject + ', ' + unit:32}" + "".join(f"{each[subject, unit]:6.0f}" for each in samples)
        for subject, unit in samples[0]
    )
