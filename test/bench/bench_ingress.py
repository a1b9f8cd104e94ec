"""The ingress beside the same HAProxy configured by hand, and the time that 1,000 routes take. Needs root and wrk.

A coordinator and an agent run as real processes. The proxies take turns under the same keep-alive load, each with 1,000
routes and one core. Routes are timed from the start of `cloudlessctl apply` until the last one answers. The bars:
0.9 of the requests per second, and 2 s.

With PEERS=1 it compares HAProxy with Caddy instead, both configured by hand. With RELEASE=1 it compares a plain
route with the same route in the configuration that the last release writes. The bar: 0.95 of the requests per second.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shlex
import sys
import tempfile
import time
from pathlib import Path

import aiohttp
import ingress_peers as peers
import psutil

from cloudless.agent.ingress import processes
from cloudless.agent.runtime.process import memory
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.addresses import free_port
from cloudless.testing.bench import Report, sample
from cloudless.testing.bench_peers import require
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.last_release import LAST
from cloudless.testing.network.echo_server import http_echo
from cloudless.testing.network.ingress_node import route, routes_from, site

ROUTES = 1_000
TURNS = 7
SECONDS = 2
APPLIES = 3
CHANGES = 5
WEBSOCKETS = 10


def hosts(turn: int) -> list[str]:
    return [f"app{number}.turn{turn}.test" for number in range(ROUTES)]


def manifest(kind: str, name: str, spec: object) -> str:
    return json.dumps({"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec})


def ingress(name: str, names: list[str]) -> str:
    rules = [{"host": host, "service": "web"} for host in names]
    return manifest("Ingress", name, {"rules": rules, "tls": [{"issuer": "none"}]})


def applied_ms(fabric: LocalFabric, port: int, documents: list[str], last_host: str) -> float:
    began_s = time.perf_counter()
    fabric.ctl("apply", "-f", "-", stdin="\n---\n".join(documents))
    peers.until_answered(port, last_host)
    return (time.perf_counter() - began_s) * 1000


def beside_by_hand(directory: Path) -> None:
    report, port = Report("ingress", f"an ingress node with {ROUTES:,} routes"), free_port()
    pinned = directory / "haproxy"
    pinned.write_text(f'#!/bin/sh\nexec {shlex.join([*peers.ON_PROXY_CORE, processes.program("haproxy").path])} "$@"\n')
    pinned.chmod(0o755)
    settings = {"ingress-listen": f"127.0.0.1:{port}", "ingress-program": str(pinned)}
    plan = AgentPlan("vps", 1, runtimes=("process",), settings=settings, labels={INGRESS_LABEL: "true"})
    with contextlib.ExitStack() as stack:
        host, target = stack.enter_context(Underlay(())).gateway, free_port()  # a service cannot lead to loopback
        stack.enter_context(peers.replica(directory, f"{host}:{target}"))
        fabric = stack.enter_context(running_fabric(directory, tag="clbing", agents=[plan], with_containerd=False))
        service = {"backends": [{"addresses": [host]}], "ports": [{"port": target}]}
        applied_ms(fabric, port, [manifest("Service", "web", service), ingress("all", ["first.test"])], "first.test")
        took = [applied_ms(fabric, port, [ingress("all", hosts(n))], hosts(n)[-1]) for n in range(APPLIES)]
        names = hosts(APPLIES - 1)
        root = memory.find(directory / "agents" / plan.name / "ingress")
        assert root is not None
        contenders = {"the ingress": (port, processes.running(root)[-1], fabric.pid(f"agent-{plan.name}"))}
        for what, bare in (("by hand", False), ("by hand, without log and headers", True)):
            proxy = stack.enter_context(contextlib.closing(peers.Haproxy(directory, bare=bare)))
            proxy.apply(dict.fromkeys(names, f"{host}:{target}"))
            contenders[what] = (proxy.port, proxy.pid)
        loads: dict[str, list[peers.Load]] = {what: [] for what in contenders}
        for _ in range(TURNS):
            for what, (at, *pids) in contenders.items():
                loads[what].append(peers.load(at, names[ROUTES // 2], *pids, seconds=SECONDS))
        if failed := sum(each.failed for turns in loads.values() for each in turns):
            raise SystemExit(f"{failed} requests failed")
        rates = {what: sample([each.per_second for each in turns], "1/s") for what, turns in loads.items()}
        for what, rate in rates.items():
            bar = ">= 0.9" if what == "the ingress" else ""
            base = rates["by hand"]
            report.row(f"requests: {what}", rate, base=base, bar=bar, met=rate.median >= 0.9 * base.median)
        costs = {what: sample([each.per_cpu_second for each in turns], "1/s") for what, turns in loads.items()}
        for what, cost in costs.items():
            report.row(f"per CPU s: {what}", cost, base=costs["by hand"])
        one = sample(took)
        report.row(f"{ROUTES:,} routes of one ingress answer", one, bar="< 2 s", met=one.median < 2000)
        names = hosts(APPLIES)
        separate = [ingress(f"app{number}", [name]) for number, name in enumerate(names)]
        many = sample([applied_ms(fabric, port, separate, names[-1])])
        report.row(f"{ROUTES:,} more ingresses of one route answer", many, bar="< 2 s", met=many.median < 2000)
    report.write()


def beside_release(directory: Path) -> None:
    report, target = Report("ingress_release", f"a plain route among {ROUTES:,}"), f"127.0.0.1:{free_port()}"
    names, release = hosts(0), f"release {LAST.version}"
    plain = [route(name) for name in names]
    steps = {"rateLimit": {"requests": 10}}, {"compress": {}}, {"redirect": {"regex": "/a", "to": "/b"}}
    posts = {"when": [{"type": "method", "values": ["POST"]}]}
    other = routes_from(site("other.test", *steps, rule=posts, timeout="none", trustedProxies=["192.0.2.1"]))
    tables = {
        release: (str(LAST.programs() / "python"), plain),
        "this version": (sys.executable, plain),
        "this version, beside a route with options": (sys.executable, plain + other),
    }
    with peers.replica(directory, target), contextlib.ExitStack() as stack:
        proxies = {what: stack.enter_context(peers.generated(directory, *how, target)) for what, how in tables.items()}
        loads: dict[str, list[peers.Load]] = {what: [] for what in proxies}
        for _ in range(2 * TURNS + 1):
            for what, (port, pid) in proxies.items():
                loads[what].append(peers.load(port, names[ROUTES // 2], pid, seconds=1))
    if failed := sum(each.failed for turns in loads.values() for each in turns):
        raise SystemExit(f"{failed} requests failed")
    for title, figure in (("requests", "per_second"), ("per CPU s", "per_cpu_second")):
        rates = {what: sample([getattr(each, figure) for each in turns], "1/s") for what, turns in loads.items()}
        report.row(f"{title}: {release}", base := rates.pop(release))
        for what, rate in rates.items():
            report.row(f"{title}: {what}", rate, base=base, bar=">= 0.95", met=rate.median >= 0.95 * base.median)
    report.write()


async def choice(directory: Path) -> None:
    report, target = Report("ingress_peers", f"HAProxy and Caddy with {ROUTES:,} routes"), f"127.0.0.1:{free_port()}"
    async with contextlib.AsyncExitStack() as stack:
        stack.enter_context(peers.replica(directory, target))
        echo = f"127.0.0.1:{await stack.enter_async_context(http_echo('echo'))}"
        client = await stack.enter_async_context(aiohttp.ClientSession())
        for name, make in (("HAProxy", peers.Haproxy), ("Caddy", peers.Caddy)):
            with contextlib.closing(make(directory)) as proxy:

                def applied_ms(turn: int, proxy: peers.Haproxy | peers.Caddy = proxy) -> float:
                    began_s = time.perf_counter()
                    proxy.apply({"load.test": target, "ws.test": echo, **dict.fromkeys(hosts(turn), target)})
                    return (time.perf_counter() - began_s) * 1000

                report.row(f"{name}: routes applied", sample([applied_ms(turn) for turn in range(APPLIES)]))
                loads = [peers.load(proxy.port, "load.test", proxy.pid, seconds=SECONDS) for _ in range(APPLIES)]
                report.row(f"{name}: requests per CPU s", sample([each.per_cpu_second for each in loads], "1/s"))
                report.row(f"{name}: memory", sample([psutil.Process(proxy.pid).memory_info().rss / 2**20], "MiB"))
                url, headers = f"http://127.0.0.1:{proxy.port}", {"Host": "ws.test"}
                sockets = [await client.ws_connect(url, headers=headers) for _ in range(WEBSOCKETS)]
                running = peers.wrk(proxy.port, "load.test", 5 * SECONDS)
                for turn in range(CHANGES):
                    await asyncio.sleep(0.5)
                    await asyncio.to_thread(applied_ms, APPLIES + turn)
                failed = (await asyncio.to_thread(peers.outcome, running))[2]
                report.row(f"{name}: requests failed in {CHANGES} changes", sample([failed], ""))
                dropped = sum([not await _echoes(each) for each in sockets])
                report.row(f"{name}: WebSockets dropped of {WEBSOCKETS}", sample([dropped], ""))
    report.write()


async def _echoes(websocket: aiohttp.ClientWebSocketResponse) -> bool:
    with contextlib.suppress(ConnectionError):
        await websocket.send_str("there?")
        return (await websocket.receive(timeout=10)).type is aiohttp.WSMsgType.TEXT
    return False


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as place:
        if os.environ.get("PEERS"):
            require({"caddy": "caddy"})
            asyncio.run(choice(Path(place)))
        elif os.environ.get("RELEASE"):
            beside_release(Path(place))
        else:
            beside_by_hand(Path(place))
