"""Measures the connection cost of a virtual IP, compared with other ways to reach a replica.

One client opens connections sequentially from one network namespace to another. It alternates between the replica's own
address, a single nftables rule, one of 1,000 services, and HAProxy as a user-space proxy. Needs root and nftables;
HAProxy is optional. Target: at most 10 % slower than the single rule.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from ipaddress import IPv4Network
from pathlib import Path
from typing import Final

from cloudless.agent.core.routing.backends import backends_of
from cloudless.agent.network import load_balancer
from cloudless.agent.network.bridge import ReplicaNetworks
from cloudless.agent.network.kernel import nft
from cloudless.core.service import CatalogueService, ServiceEndpoint, ServicePort
from cloudless.testing.addresses import spare_subnet
from cloudless.testing.bench import Report, sample
from cloudless.testing.bench_peers import available

SERVICES: Final = 1_000
ROUNDS: Final = 10
CONNECTIONS: Final = 2_000  # per round
NETWORK: Final = IPv4Network("10.199.0.0/16")
PLAIN: Final = "10.198.0.1"
PROXY_PORT: Final = 18080

_SERVE = "import socket\ns = socket.create_server(('', 80), backlog=1024)\nwhile True: s.accept()[0].close()"
_CONNECT = """
import socket, sys, time
host, port, count = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
for _ in range(count):
    began = time.perf_counter()
    with socket.create_connection((host, port), 5) as s: s.recv(1)
    print((time.perf_counter() - began) * 1e6)
"""
_HAPROXY = """
defaults
  mode tcp
  timeout connect 5s
  timeout client 5s
  timeout server 5s
listen web
  bind {gateway}:{port}
  server one {replica}:80
"""


def main() -> None:
    report = Report("connections", f"one connection after the other, through a node with {SERVICES:,} services")
    with asyncio.Runner() as loop, ExitStack() as stack, tempfile.TemporaryDirectory() as folder:
        network = ReplicaNetworks(bridge="clbench0", subnet=spare_subnet(), directory=Path(folder) / "netns")
        try:
            ways = loop.run(_prepare(network))
            stack.enter_context(_running(_inside(network, "server", [sys.executable, "-c", _SERVE])))
            if available("HAProxy", {"haproxy": "haproxy"}):
                config = Path(folder) / "haproxy.cfg"
                config.write_text(
                    _HAPROXY.format(gateway=network.gateway, port=PROXY_PORT, replica=ways["the replica's address"][0])
                )
                stack.enter_context(_running(["haproxy", "-db", "-f", str(config)]))
                ways = {**ways, "HAProxy": (str(network.gateway), PROXY_PORT)}
            time.sleep(1)
            _measure(report, network, ways)
        finally:
            stack.close()
            nft.run("add table ip clbench_plain\ndelete table ip clbench_plain\n")
            load_balancer.remove_table(network.bridge)
            loop.run(_remove(network))
    report.write()


async def _remove(network: ReplicaNetworks) -> None:
    await network.remove_all()
    await network.close()


async def _prepare(network: ReplicaNetworks) -> Mapping[str, tuple[str, int]]:
    """The client's target address for each path."""
    await network.start({})
    replica = str(await network.ensure("server", [], owner="shop/web"))
    await network.ensure("client", [], owner="shop/web")
    port = ServicePort("", 80, "80")
    services = [
        CatalogueService(
            "shop", f"s{n}", str(NETWORK[n + 1]), (port,), None, (ServiceEndpoint("s", "n", "", replica, (80,)),)
        )
        for n in range(SERVICES)
    ]
    nft.run(load_balancer.ruleset(network.bridge, NETWORK, backends_of(services)))
    nft.run(
        "add table ip clbench_plain\n"
        "add chain ip clbench_plain to { type nat hook prerouting priority dstnat; }\n"
        f"add rule ip clbench_plain to ip daddr {PLAIN} tcp dport 80 dnat to {replica}:80\n"
        "add chain ip clbench_plain from { type nat hook postrouting priority srcnat; }\n"
        f"add rule ip clbench_plain from ct original ip daddr {PLAIN} masquerade\n"
    )
    return {
        "the replica's address": (replica, 80),
        "one rule of nftables": (PLAIN, 80),
        "a service": (str(NETWORK[SERVICES // 2]), 80),
    }


def _measure(report: Report, network: ReplicaNetworks, ways: Mapping[str, tuple[str, int]]) -> None:
    took: dict[str, list[float]] = {way: [] for way in ways}
    for _ in range(ROUNDS):
        for way, (host, port) in ways.items():
            line = _inside(network, "client", [sys.executable, "-c", _CONNECT, host, str(port), str(CONNECTIONS)])
            done = subprocess.run(line, capture_output=True, text=True, check=True)
            took[way] += map(float, done.stdout.split())
    plain = sample(took["one rule of nftables"], "us")
    for way, values in took.items():
        shown, is_ours = sample(values, "us"), way == "a service"
        report.row(
            f"{way}: {1e6 / shown.median:,.0f}/s",
            shown,
            base=plain,
            bar="< 1.1 x" if is_ours else "",
            met=not is_ours or shown.median < 1.1 * plain.median,
        )


def _inside(network: ReplicaNetworks, replica: str, line: list[str]) -> list[str]:
    return ["nsenter", f"--net={network.namespace_path(replica)}", *line]


@contextmanager
def _running(line: list[str]) -> Iterator[None]:
    with subprocess.Popen(line) as process:
        try:
            yield
        finally:
            process.kill()


if __name__ == "__main__":
    main()
