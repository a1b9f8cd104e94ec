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
from typing import Final

from cloudless.api.v1 import types_pb2
from cloudless.contexts import Contexts
from cloudless.ctl.resources.node.resource import NODE
from cloudless.testing.control import Control
from cloudless.testing.ctl import Ctl, context_of
from cloudless.testing.dashboard import shown

WIDTH: Final = 100
_WORKLOAD: Final = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: %s}
spec:
  replicas: %d
  containers: [{name: main, image: 'registry.example/%s', resources: {requests: {cpu: 500m, memory: %s}}}]
"""
_NODES: Final = {  # class, CPUs in use and offered, GiB in use and offered, battery
    "attic-pc": ("DESKTOP", 2300, 8000, 6, 12, -1),
    "gateway": ("GATEWAY", 180, 1000, 0.4, 1, -1),
    "laptop": ("LAPTOP", 1450, 4000, 5, 8, 84),
    "old-phone": ("PHONE", 320, 2000, 1.5, 3, 61),
    "vps": ("VPS", 700, 2000, 1.2, 4, -1),
}
_FONTS: Final = re.compile(r"\s*@font-face \{.*?\}", re.DOTALL)  # external fonts, which an embedded image may not load


def fabric(control: Control) -> None:
    """Five devices, one of them unreachable. `shop` is being updated, and `search` has a pending replica."""
    for name, (kind, cpu, cpus, memory, memories, battery) in _NODES.items():
        control.add_node(name)
        with control.node(name) as agent:
            device, usage = agent.device, agent.usage
            device.device_class = getattr(types_pb2, f"DEVICE_CLASS_{kind}")
            device.capacity.cpu_millis, device.capacity.memory_bytes = cpus, memories * 2**30
            usage.cpu_millis, usage.memory_bytes, usage.battery_percent = cpu, int(memory * 2**30), battery
            usage.power_source = "battery" if name == "old-phone" else "mains"
    control.advance(59 * 60_000)
    control.disconnect("gateway")
    for name, count, request in (("search", 3, "7Gi"), ("blog", 2, "256Mi"), ("shop", 4, "256Mi")):
        control.apply(_WORKLOAD % (name, count, f"{name}:1", request))
    for name in _NODES:
        with control.node(name) as agent:
            agent.starts_as = types_pb2.REPLICA_PHASE_PREPARING
    control.apply(_WORKLOAD % ("shop", 4, "shop:2", "256Mi"))
    with control.replica("shop-00004") as status:
        status.phase = types_pb2.REPLICA_PHASE_READY
    control.advance(60_000)
    # The only date on these screens, which would change them with each run.
    control.proxy.alter("ExplainPlacement", lambda answer: answer.decision.ClearField("decided_at_ms"))


async def draw() -> dict[str, str]:
    """Each picture as SVG, by its name."""
    made = {}
    with Control() as control, tempfile.TemporaryDirectory() as scratch:
        ctl = Ctl(control, Path(scratch))
        fabric(control)
        Contexts().merge(context_of(control, "home")).save(ctl.config)
        async with shown(ctl.app(), size=(WIDTH, 10)) as screen:
            await screen.until("1 nodes 4/5", "3 replicas 8/10", "no node fits", "Restart")
            made["dashboard-workloads"] = await screen.picture()
        async with shown(ctl.app(), size=(WIDTH, 18)) as screen:
            await screen.until("1 nodes 4/5", "3 replicas 8/10", "no node fits")
            await screen.press("j", "enter")
            await screen.until("search-00002", "It would fit if you", "Back")
            made["dashboard"] = await screen.picture()
        async with shown(ctl.app(), size=(WIDTH, 10), first=NODE) as screen:
            await screen.until("1 nodes 4/5", "3 replicas 8/10", "61%", "Drain")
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
