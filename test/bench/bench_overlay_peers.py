"""Measures one node's cost of 100 and 1,000 peers: memory, idle CPU, and the time to connect to all.

The peers are real mesh endpoints in another process on this machine.

.venv/bin/python test/bench/bench_overlay_peers.py [--rest 10]
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import json
import logging
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil
import structlog

from cloudless.agent.overlay import fastpath
from cloudless.agent.overlay.mesh import Mesh
from cloudless.aio.datagrams import UdpSocket
from cloudless.core.overlay.routing import Peer
from cloudless.identity.csr import read_certificate
from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.identity import Fabric
from cloudless.testing.network.fastpath import device_pair
from cloudless.testing.network.mesh import packet

HUB = "10.160.0.9"
AT_ONCE = 32  # concurrent handshakes, limited because one program answers for all peers


def subnet(number: int) -> str:
    return f"10.{161 + number // 256}.{number % 256}.0/24"


def peer(name: str, chain_pem: bytes, where: str, *ports: int) -> Peer:
    return Peer(name, read_certificate(chain_pem).public_key_sha256, (where,), tuple(("127.0.0.1", p) for p in ports))


async def crowd(folder: Path, count: int) -> None:
    """Runs this many nodes, each of which knows only the hub. Prints each node's port and key."""
    fabric, loop, said = Fabric(folder), asyncio.get_running_loop(), []
    hub = Peer("hub", (folder / "hub").read_text(), ("10.160.0.0/24",))
    for number in range(count):
        udp, shown = UdpSocket("127.0.0.1", 0), fabric.member("node", f"n{number}")
        mesh = Mesh(shown, udp, mtu=1280, deliver=lambda _: None, refuse=lambda _: None)
        own = peer(f"n{number}", shown.chain_pem, subnet(number))
        mesh.update([hub, own])
        loop.add_reader(udp.fileno(), mesh.read)
        said.append((udp.port, own.key_sha256))
    print(json.dumps(said), flush=True)
    await asyncio.Event().wait()


async def hub(folder: Path, count: int, rest_s: float) -> dict[str, float]:
    shown, udp, process = Fabric(folder).member("node", "hub"), UdpSocket("127.0.0.1", 0), psutil.Process()
    own = peer("hub", shown.chain_pem, "10.160.0.0/24")
    (folder / "hub").write_text(own.key_sha256)
    argv = [sys.executable, __file__, "--crowd", str(count), "--folder", str(folder)]
    with subprocess.Popen(argv, stdout=subprocess.PIPE) as others:
        try:
            assert others.stdout is not None
            said = json.loads(others.stdout.readline())
            device, _kernel = device_pair()
            fast = None if fastpath.why_unavailable() else fastpath.FastPath(device.fileno(), udp)
            mesh = Mesh(shown, udp, mtu=1280, deliver=lambda _: None, refuse=lambda _: None, fast=fast)
            asyncio.get_running_loop().add_reader(udp.fileno(), mesh.read)
            gc.collect()
            before, began, cpu = process.memory_info().rss, time.monotonic(), cpu_s(os.getpid())
            ends = [
                Peer(f"n{number}", key, (subnet(number),), (("127.0.0.1", port),))
                for number, (port, key) in enumerate(said)
            ]
            mesh.update([own, *ends])
            care = asyncio.create_task(mesh.run())
            while missing := {f"n{number}" for number in range(count)} - set(mesh.sessions()):
                mesh.carry(
                    [packet(HUB, subnet(int(name[1:])).replace(".0/24", ".9")) for name in sorted(missing)[:AT_ONCE]]
                )
                await asyncio.sleep(0.05)
            reached_s, reached_cpu_s = time.monotonic() - began, cpu_s(os.getpid()) - cpu
            await asyncio.sleep(1)  # let the traffic after the handshakes settle
            gc.collect()
            used, cpu = process.memory_info().rss - before, cpu_s(os.getpid())
            await asyncio.sleep(rest_s)
            cpu = cpu_s(os.getpid()) - cpu
            care.cancel()
            return {
                "memory": used / 2**20,
                "reached": reached_s,
                "reached_cpu": reached_cpu_s,
                "cpu": 100 * cpu / rest_s,
            }
        finally:
            others.kill()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rest", type=float, default=10.0, help="seconds")
    for role in ("--crowd", "--hub"):
        parser.add_argument(role, type=int, default=0, help=argparse.SUPPRESS)
    parser.add_argument("--folder", type=Path, help=argparse.SUPPRESS)
    asked = parser.parse_args()
    structlog.configure(wrapper_class=structlog.make_filtering_bound_logger(logging.ERROR))
    if asked.crowd:
        asyncio.run(crowd(asked.folder, asked.crowd))
    elif asked.hub:
        print(json.dumps(asyncio.run(hub(asked.folder, asked.hub, asked.rest))))
    else:
        report = Report("overlay_peers", "One node that talks to many others")
        for count in (100, 1000):
            with tempfile.TemporaryDirectory() as folder:
                Fabric(Path(folder))
                argv = [sys.executable, __file__, "--hub", str(count), "--folder", folder, "--rest", str(asked.rest)]
                found = json.loads(subprocess.check_output(argv))
            report.row(f"{count} peers: memory", sample([found["memory"]], "MiB"))
            report.row(f"{count} peers: until all are reached", sample([found["reached"]], "s"))
            report.row(f"{count} peers: CPU for that", sample([found["reached_cpu"]], "s"))
            report.row(f"{count} peers: CPU at rest, of one core", sample([found["cpu"]], "%"))
        report.write()


if __name__ == "__main__":
    main()
