"""Renders reproducible dashboard screenshots for the documentation: `python -m cloudless.testing.pictures DIRECTORY`.

`make docs` regenerates them. They show a fabric that is defined here, with a frozen clock.
"""

from __future__ import annotations

import asyncio
import os
import re
import sys
import tempfile
from pathlib import Path
from typing import Any, Final

from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.contexts import Contexts
from cloudless.ctl.resources.node.resource import NODE
from cloudless.testing.ctl import Ctl, context_of
from cloudless.testing.dashboard import shown
from cloudless.testing.fake_control import FakeControl

WIDTH: Final = 100
_WORKLOAD: Final = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: %s}
spec:
  replicas: %d
  containers: [{name: main, image: 'registry.example/%s:2', resources: {requests: {cpu: 500m, memory: 256Mi}}}]
"""
_NODES: Final = {  # class, CPUs in use and offered, GiB in use and offered, battery
    "attic-pc": ("DESKTOP", 2300, 8000, 6, 16, -1),
    "gateway": ("GATEWAY", 180, 1000, 0.4, 1, -1),
    "laptop": ("LAPTOP", 1450, 4000, 5, 8, 84),
    "old-phone": ("PHONE", 320, 2000, 1.5, 3, 61),
    "vps": ("VPS", 700, 2000, 1.2, 4, -1),
}
_FONTS: Final = re.compile(r"\s*@font-face \{.*?\}", re.DOTALL)  # external fonts, which an embedded image may not load


def fabric(control: FakeControl, ctl: Ctl) -> None:
    """Five devices, one of them unreachable. `shop` is being updated, and `search` has a pending replica."""
    for name, (kind, cpu, cpus, memory, memories, battery) in _NODES.items():
        view = control.add_node(name)
        view.node.device.device_class = getattr(types_pb2, f"DEVICE_CLASS_{kind}")
        view.node.device.capacity.cpu_millis, view.node.device.capacity.memory_bytes = cpus, memories * 2**30
        view.usage.cpu_millis, view.usage.memory_bytes = cpu, int(memory * 2**30)
        view.usage.battery_percent = battery
        view.usage.power_source = "battery" if name == "old-phone" else "mains"
    for name, count in (("blog", 2), ("search", 3), ("shop", 4)):
        outcome = ctl("apply", "-f", "-", stdin=(_WORKLOAD % (name, count, name)).encode())
        assert outcome.code == 0, outcome.err
    for name, phase in (("blog", "COMPLETE"), ("search", "COMPLETE"), ("shop", "PROGRESSING")):
        workload = control.workloads["default", name]
        workload.rollout.phase = getattr(types_pb2, f"ROLLOUT_PHASE_{phase}")
    _without_place(control.replicas["search-00002"])
    shop = control.workloads["default", "shop"]
    shop.generation = 2
    for number in range(2):
        control.replicas[f"shop-{number:05}"].generation = 2
    starting = control.replicas["shop-00001"].status
    starting.phase, starting.reason, starting.message = types_pb2.REPLICA_PHASE_PREPARING, "Pulling", "layer 3 of 5"
    for replica in control.replicas.values():
        if replica.node_id == "gateway":  # it was lost a while ago, and others took over
            replica.node_id = "attic-pc"
    for name, view in control.nodes.items():
        mine = [replica for replica in control.replicas.values() if replica.node_id == name]
        view.replicas = len(mine)
        view.reserved.cpu_millis, view.reserved.memory_bytes = 500 * len(mine), 256 * 2**20 * len(mine)
    control.nodes["gateway"].node.state = types_pb2.NODE_STATE_UNREACHABLE
    for name in ("blog", "search", "shop"):
        control.refresh("default", name)
    search = control.workloads["default", "search"].status
    search.phase, search.message = types_pb2.WORKLOAD_PHASE_DEGRADED, "1 replica fits nowhere"
    control.remedies.append(
        control_pb2.Remedy(
            change="lower memory to 4Gi", node_id="attic-pc", path="spec.containers[0].resources.requests.memory"
        )
    )


def _without_place(replica: Any) -> None:
    replica.node_id = ""
    replica.ClearField("status")
    replica.ClearField("placement")
    replica.status.phase, replica.status.reason = types_pb2.REPLICA_PHASE_PENDING, "Unplaceable"
    decision = replica.placement
    decision.summary, decision.nodes_considered = "no node fits: insufficient memory on 4 nodes; not ready: 1", 5
    others = [name for name in _NODES if name != "gateway"]
    decision.rejections.add(
        filter="memory", reason="insufficient memory: asks 6Gi, free at most 4Gi", node_ids=others, node_count=4
    )
    decision.rejections.add(filter="ready", reason="unreachable for 40s", node_ids=["gateway"], node_count=1)


async def draw() -> dict[str, str]:
    """Each picture as SVG, by its name."""
    made = {}
    with FakeControl() as control, tempfile.TemporaryDirectory() as scratch:
        ctl = Ctl(control, Path(scratch))
        fabric(control, ctl)
        Contexts().merge(context_of(control, "home")).save(ctl.config)
        async with shown(ctl.app(), size=(WIDTH, 10)) as screen:
            await screen.until("1 nodes 4/5", "3 replicas 7/9", "fits nowhere", "Restart")
            made["dashboard-workloads"] = await screen.picture()
        async with shown(ctl.app(), size=(WIDTH, 18)) as screen:
            await screen.until("1 nodes 4/5", "3 replicas 7/9", "fits nowhere")
            await screen.press("j", "enter")
            await screen.until("search-00002", "It would fit if you", "Back")
            made["dashboard"] = await screen.picture()
        async with shown(ctl.app(), size=(WIDTH, 10), first=NODE) as screen:
            await screen.until("1 nodes 4/5", "3 replicas 7/9", "61%", "Drain")
            made["dashboard-nodes"] = await screen.picture()
    return made


def main() -> None:
    os.environ.pop("NO_COLOR", None)
    folder = Path(sys.argv[1])
    folder.mkdir(parents=True, exist_ok=True)
    for name, svg in asyncio.run(draw()).items():
        plain = _FONTS.sub("", svg).replace("Fira Code", "ui-monospace, Menlo, Consolas")
        (folder / f"{name}.svg").write_text(plain.rstrip() + "\n")


if __name__ == "__main__":
    main()
