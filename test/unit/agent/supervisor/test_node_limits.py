"""The parent cgroup follows what the owner lends, in directories laid out like cgroup v1 and v2."""

from __future__ import annotations

from pathlib import Path

import pytest

from cloudless.agent.runtime.parent_cgroup import Bounds, ParentCgroup
from cloudless.agent.supervisor.node_limits import NodeLimits
from cloudless.core.spec import ResourceAmounts

MIB = 2**20
LAYOUTS = {
    "v1": (("memory/cgroup.procs", "pids/cgroup.procs"), "memory/a/b/memory.stat", "total_rss {}\ntotal_cache 999\n"),
    "v2": (("cgroup.procs", "cgroup.controllers"), "a/b/memory.stat", "anon {}\nfile 999\n"),
}


class Node:
    def __init__(self, root: Path, files: tuple[str, ...]) -> None:
        self.mount = root / "sys/fs/cgroup"
        for file in (*(self.mount / name for name in files), root / "proc/sys/kernel/pid_max"):
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text("4000")
        self.lent = ResourceAmounts(memory_bytes=1000 * MIB, pids=4000)
        self.evictions: list[str] = []
        self.cgroup = ParentCgroup("a/b", root=root)
        self.limits = NodeLimits(self.cgroup, lent=lambda: self.lent, evict=self._evict)

    async def _evict(self, cause: str) -> None:
        self.evictions.append(cause)


@pytest.mark.parametrize("version", LAYOUTS)
async def test_a_lower_share_stops_growth_and_evicts_until_the_rest_fits(tmp_path, version):
    files, stat, used = LAYOUTS[version]
    node = Node(tmp_path, files)
    await node.limits.apply()
    assert node.cgroup.bounds() == Bounds(1000 * MIB, 3000)

    (node.mount / stat).write_text(used.format(600 * MIB))
    node.lent = ResourceAmounts(memory_bytes=500 * MIB, pids=2000)
    await node.limits.apply()
    assert node.cgroup.bounds() == Bounds(664 * MIB, 2000)
    assert node.evictions == ["its owner lends 500Mi, and replicas use 600Mi"]

    (node.mount / stat).write_text(used.format(300 * MIB))
    await node.limits.apply()
    assert (node.cgroup.bounds().memory_bytes, len(node.evictions)) == (500 * MIB, 1)


async def test_without_cgroups_nothing_is_created(tmp_path):
    node = Node(tmp_path, ())
    await node.limits.apply()
    assert not node.mount.exists()
    assert node.cgroup.bounds().pids_of_unlimited == 4096


@pytest.mark.parametrize("limit_mib", [1, 128, 500])
def test_a_container_at_its_limit_ranks_below_one_without_a_limit(limit_mib):
    bounds = Bounds(1000 * MIB)
    assert bounds.oom_score_adj(limit_mib * MIB) + limit_mib <= bounds.oom_score_adj(0)
