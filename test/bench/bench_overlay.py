"""Measures TCP, UDP and round trips between two directly connected hosts (network namespaces). Needs root.

It compares the bare link, vxlan, and this mesh with and without its fast path. It adds nebula, wireguard-go and tinc,
from PATH or unpacked from Debian's packages. All run at once and are measured in alternating rounds, so that other load
affects each equally.

.venv/bin/python test/bench/bench_overlay.py [--rounds 3] [--seconds 2] [--mtu 1280]
"""

from __future__ import annotations

import argparse
import json
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.bench_peers import available
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.identity import Fabric

HOSTS = ("a", "b")
ENDS = [sys.executable, str(Path(__file__).with_name("overlay_ends.py"))]


@dataclass
class Way:
    """A network path. `to` is host b's address on it, and `processes` carry its traffic."""

    name: str
    to: str
    processes: list[int] = field(default_factory=list)


class Bench:
    """Starts and stops programs on the hosts."""

    def __init__(self, net: Underlay, folder: Path, stack: ExitStack) -> None:
        self.net, self.folder, self._stack = net, folder, stack

    def start(self, host: str, *argv: object, ready: bool = False) -> int:
        """Starts a program and returns its pid. With `ready`, waits until it reports readiness."""
        output = subprocess.PIPE if ready else subprocess.DEVNULL
        command = [*self.net.enter(host), *map(str, argv)]
        process = subprocess.Popen(command, cwd=self.folder, stdout=output, stderr=None if ready else output)
        self._stack.callback(process.wait)
        self._stack.callback(process.kill)
        if ready:
            assert process.stdout is not None
            assert process.stdout.readline() == b"ready\n"
        return process.pid

    def run(self, host: str, *argv: object, **options: Any) -> str:
        command = [*(self.net.enter(host) if host else []), *map(str, argv)]
        return subprocess.run(command, cwd=self.folder, check=True, capture_output=True, text=True, **options).stdout

    def address(self, host: str, device: str, address: str) -> None:
        """Waits until the network device exists, and assigns the address to it."""
        deadline = time.monotonic() + 20
        while True:
            try:
                self.run(host, "ip", "link", "set", device, "up")
                break
            except subprocess.CalledProcessError:
                if time.monotonic() > deadline:
                    raise
                time.sleep(0.1)
        self.run(host, "ip", "address", "add", f"{address}/24", "dev", device)


def vxlan(bench: Bench) -> Way:
    for number, (host, other) in enumerate(zip(HOSTS, reversed(HOSTS), strict=True), 1):
        link = f"ip link add benchvx type vxlan id 7 dstport 4789 dev eth0 remote {bench.net.address(other)}"
        bench.run(host, *link.split())
        bench.address(host, "benchvx", f"10.170.1.{number}")
    return Way("vxlan, not encrypted", "10.170.1.2")


def nebula(bench: Bench) -> Way:
    bench.run("", "nebula-cert", "ca", "-name", "bench")
    way = Way("nebula", "10.170.2.2")
    for number, (host, other) in enumerate(zip(HOSTS, reversed(HOSTS), strict=True), 1):
        bench.run("", "nebula-cert", "sign", "-name", host, "-ip", f"10.170.2.{number}/24")
        settings = {
            "pki": {"ca": "ca.crt", "cert": f"{host}.crt", "key": f"{host}.key"},
            "static_host_map": {f"10.170.2.{3 - number}": [f"{bench.net.address(other)}:4242"]},
            "lighthouse": {"am_lighthouse": False, "hosts": []},
            "listen": {"host": "0.0.0.0", "port": 4242, "batch": 64},
            "tun": {"dev": "benchneb", "mtu": 1300},
            "firewall": {way: [{"port": "any", "proto": "any", "host": "any"}] for way in ("inbound", "outbound")},
        }
        (bench.folder / f"{host}.yml").write_text(json.dumps(settings))
        way.processes.append(bench.start(host, "nebula", "-config", f"{host}.yml"))
    return way


def wireguard(bench: Bench) -> Way:
    way, public = Way("wireguard-go", "10.170.3.2"), {}
    for host in HOSTS:
        key = bench.run("", "wg", "genkey")
        (bench.folder / f"{host}.wg").write_text(key)
        public[host] = bench.run("", "wg", "pubkey", input=key).strip()
        way.processes.append(bench.start(host, "wireguard-go", "-f", f"benchwg{host}"))
    for number, (host, other) in enumerate(zip(HOSTS, reversed(HOSTS), strict=True), 1):
        device = f"benchwg{host}"
        bench.address(host, device, f"10.170.3.{number}")
        peer = ["peer", public[other], "allowed-ips", "10.170.3.0/24", "endpoint", f"{bench.net.address(other)}:51820"]
        bench.run(host, "wg", "set", device, "private-key", f"{host}.wg", "listen-port", "51820", *peer)
    return way


def tinc(bench: Bench) -> Way:
    way, folders = Way("tinc", "10.170.4.2"), {host: bench.folder / f"tinc-{host}" for host in HOSTS}
    for number, (host, other) in enumerate(zip(HOSTS, reversed(HOSTS), strict=True), 1):
        (folders[host] / "hosts").mkdir(parents=True)
        (folders[host] / "tinc.conf").write_text(f"Name = {host}\nConnectTo = {other}\nInterface = benchtinc\n")
        said = f"Address = {bench.net.address(host)}\nSubnet = 10.170.4.{number}/32\n"
        (folders[host] / "hosts" / host).write_text(said)
        bench.run("", "tincd", "-c", folders[host], "-K", "2048", stdin=subprocess.DEVNULL)
    for number, (host, other) in enumerate(zip(HOSTS, reversed(HOSTS), strict=True), 1):
        shutil.copy(folders[other] / "hosts" / other, folders[host] / "hosts" / other)
        way.processes.append(bench.start(host, "tincd", "-c", folders[host], "-D", f"--pidfile={folders[host]}/pid"))
        bench.address(host, "benchtinc", f"10.170.4.{number}")
    return way


def mesh(bench: Bench, mtu: int, *, fast: bool) -> Way:
    folder, block = bench.folder / ("fast" if fast else "slow"), 171 if fast else 172
    fabric, port, device = Fabric(folder / "ca"), 8400 + block, f"bench{'fast' if fast else 'slow'}"
    said = {}
    for number, host in enumerate(HOSTS):
        fabric.member("node", host).save(folder / host)
        subnet = f"10.{block}.{number}.0/24"
        said[host] = {"address": bench.net.address(host), "port": port, "subnet": subnet, "device": device}
    (folder / "mesh.json").write_text(json.dumps(said))
    way = Way("the mesh" if fast else "the mesh in Python", f"10.{block}.1.1")
    for host in HOSTS:
        argv = [*ENDS, "node", host, folder, mtu, "fast" if fast else "slow"]
        way.processes.append(bench.start(host, *argv, ready=True))
    return way


def measure(bench: Bench, way: Way, seconds: float) -> dict[str, Any]:
    before = sum(map(cpu_s, way.processes))
    found = json.loads(bench.run("a", *ENDS, "source", way.to, bench.net.address("b"), seconds, timeout=120))
    return found | {"cpu": sum(map(cpu_s, way.processes)) - before}


def report(ways: list[Way], found: dict[str, list[dict[str, Any]]]) -> None:
    """Ratios are relative to nebula if it is installed, and otherwise to the bare link."""
    base = "nebula" if "nebula" in found else ways[0].name
    judged = base == "nebula"
    table = Report("overlay", f"Between two hosts on one cable; ratios are to {base if judged else 'the bare link'}")

    def rows(what: str, unit: str, value: Callable[[dict[str, Any]], float], bar: str = "", limit: float = 0) -> None:
        figures = {way.name: sample([value(each) for each in found[way.name]], unit) for way in ways}
        for name, figure in figures.items():
            ratio = figure.median / figures[base].median if figures[base].median else 0.0
            met = ratio >= limit if unit == "Mb" else ratio <= limit if unit == "us" else figure.median <= limit
            shown = bar if judged and name == "the mesh" else ""
            table.row(f"{what}: {name}", figure, base=figures[base], bar=shown, met=met)

    def trip(share: float) -> Callable[[dict[str, Any]], float]:
        return lambda each: statistics.quantiles(each["trips"], n=100)[round(100 * share) - 1] * 1000

    rows("TCP", "Mb", lambda each: each["tcp1"], "at least 0.7", 0.7)
    rows("TCP, 8 streams", "Mb", lambda each: each["tcp8"])
    rows("round trip", "us", trip(0.5), "at most 3", 3)
    rows("round trip, p99", "us", trip(0.99))
    rows("lost of 100 Mb/s", "%", lambda each: each["udp100"][0], "none", 0.01)
    rows("lost of 300 Mb/s", "%", lambda each: each["udp300"][0])
    rows("lost of 1 Gb/s", "%", lambda each: each["udp1000"][0])
    rows("CPU of both ends, all of it", "s", lambda each: each["cpu"])
    table.write()


@contextmanager
def all_ways(mtu: int) -> Iterator[tuple[Bench, list[Way]]]:
    with Underlay(HOSTS, tag="obench") as net, tempfile.TemporaryDirectory() as scratch, ExitStack() as stack:
        bench = Bench(net, Path(scratch), stack)
        ways = [Way("bare", net.address("b")), vxlan(bench), mesh(bench, mtu, fast=True), mesh(bench, mtu, fast=False)]
        ways += [make(bench) for name, (make, programs) in PEERS.items() if available(name, programs)]
        bench.start("b", *ENDS, "sink", ready=True)
        yield bench, ways


PEERS: dict[str, tuple[Callable[[Bench], Way], dict[str, str]]] = {  # with each program's Debian package
    "nebula": (nebula, {"nebula": "nebula", "nebula-cert": "nebula"}),
    "wireguard-go": (wireguard, {"wireguard-go": "wireguard-go", "wg": "wireguard-tools"}),
    "tinc": (tinc, {"tincd": "tinc"}),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=2.0)
    parser.add_argument("--mtu", type=int, default=1280)
    asked = parser.parse_args()
    found = defaultdict(list)
    with all_ways(asked.mtu) as (bench, ways):
        for _ in range(asked.rounds):
            for way in ways:
                found[way.name].append(measure(bench, way, asked.seconds))
    report(ways, found)


if __name__ == "__main__":
    main()
