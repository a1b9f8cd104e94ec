"""Decides how many pytest-xdist workers run, which tests share one, and in which order they start."""

from __future__ import annotations

import contextlib
import math
import os
import zlib
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import psutil
import pytest
from xdist.scheduler.loadgroup import LoadGroupScheduling

_GIB: Final = 2**30
_WORKERS_MAX: Final = 16  # each worker collects all tests, and with more the longest file decides the time anyway
# Each takes minutes in one worker, so the others would wait for it if it started late. The longest is first.
_LONGEST: Final = ("map", "browser", "containerd-fabric", "chaos", "dags", "compose-day2", "test/smoke")
# Many short files, which keep every worker busy until the end.
_LAST: Final = "test/unit"


@dataclass(frozen=True)
class Capacity:
    """The processors and memory that the tests may use."""

    cores: int
    memory_bytes: int

    @classmethod
    def here(cls, cgroup: Path = Path("/sys/fs/cgroup")) -> Capacity:
        """In a container, the limits of its cgroup count."""
        cores, memory_bytes = len(os.sched_getaffinity(0)), psutil.virtual_memory().total
        with contextlib.suppress(OSError, ValueError):  # no cgroup v2, or "max"
            quota, period = map(int, (cgroup / "cpu.max").read_text().split())
            cores = min(cores, math.ceil(quota / period))
        with contextlib.suppress(OSError, ValueError):
            memory_bytes = min(memory_bytes, int((cgroup / "memory.max").read_text()))
        return cls(cores, memory_bytes)

    @property
    def workers(self) -> int:
        """For tests that compute. The extra worker uses the time in which another one waits."""
        return max(1, min(self.cores + 1, self.memory_bytes // _GIB, _WORKERS_MAX))

    @property
    def fabrics(self) -> int:
        """For tests with real components. A fabric waits for about a third of its time."""
        return max(1, min(self.cores * 3 // 2, self.memory_bytes // (3 * _GIB), _WORKERS_MAX))


class FileScheduling(LoadGroupScheduling):  # type: ignore[misc]
    """Keeps an `xdist_group` in one worker, and so each file that has none, whose module fixtures then run once."""

    def _split_scope(self, nodeid: str) -> str:
        return str(super()._split_scope(nodeid)).partition("::")[0]

    def _reschedule(self, node: object) -> None:
        """A worker must know one test ahead. xdist gives it two, so a long group could queue behind another one."""
        if not self.workqueue or self._pending_of(self.assigned_work[node]) < 2:
            super()._reschedule(node)


def scope(item: pytest.Item) -> str:
    """The test's `xdist_group`, or else its file."""
    group = item.get_closest_marker("xdist_group")
    return str(group.args[0]) if group else item.nodeid.partition("::")[0]


def rank(item: pytest.Item) -> tuple[int, int]:
    """A sort key. The checksum mixes tests that compute with tests that wait. A group keeps its order."""
    name = scope(item)
    if name.startswith(_LAST):
        return 2, 0
    places = (place for place, prefix in enumerate(_LONGEST) if name.startswith(prefix))
    return next(((0, place) for place in places), (1, zlib.crc32(name.encode())))


def shard(items: list[pytest.Item], number: int, count: int) -> list[pytest.Item]:
    """Deals whole scopes to `count` shards, and returns the tests of one. The first is number 1."""
    chosen = set(sorted({scope(item) for item in items})[number - 1 :: count])
    return [item for item in items if scope(item) in chosen]
