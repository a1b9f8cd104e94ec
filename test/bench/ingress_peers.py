"""HAProxy and Caddy as one would configure them by hand, and the load for them."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from cloudless.agent.ingress import processes
from cloudless.agent.ingress.configuration import config
from cloudless.api.v1.ingress_table_pb2 import IngressRoute, IngressTable
from cloudless.testing.addresses import free_port
from cloudless.testing.bench import cpu_s

# The proxy under test has one core, and the load generator and the replica share another.
_CORES = sorted(os.sched_getaffinity(0))
ON_PROXY_CORE = ("taskset", "-c", str(_CORES[0]))
ON_LOAD_CORE = ("taskset", "-c", str(_CORES[-1]))
_DEFAULTS = "defaults\n mode http\n timeout connect 5s\n timeout client 1m\n timeout server 1m\n timeout tunnel 1h\n"
# Runs in either version of the package.
_GENERATE = """
import sys
from pathlib import Path
from cloudless.agent.ingress import endpoints, listeners, processes, routes
try:
    from cloudless.agent.ingress.configuration import config
except ImportError:
    from cloudless.agent.ingress import config
from cloudless.api.v1.ingress_table_pb2 import IngressTable
here, port, target = sys.argv[1:]
routing = routes.checked(IngressTable.FromString(sys.stdin.buffer.read()))
http = listeners.Listener(("127.0.0.1",), int(port), (":" + port,))
setup = config.Setup({"http": http}, Path(here), None, processes.program("haproxy").version, 400)
servers = {route.id: endpoints.Endpoints({target: 1}) for route in routing.routes}
processes.write(Path(here), config.files(routing, servers, setup))
"""


@dataclass(frozen=True)
class Load:
    per_second: float
    per_cpu_second: float
    failed: int


def wrk(port: int, host: str, seconds: int) -> subprocess.Popen[str]:
    argv = ["wrk", "-t1", "-c32", f"-d{seconds}s", "--timeout=10s", "-H", f"Host: {host}"]
    return subprocess.Popen(
        [*ON_LOAD_CORE, *argv, f"http://127.0.0.1:{port}/photos/1"], stdout=subprocess.PIPE, text=True
    )


def outcome(running: subprocess.Popen[str]) -> tuple[int, float, int]:
    """Requests, requests per second, and failures."""
    said = running.communicate()[0]
    failed = sum(map(int, re.findall(r"(?:connect|read|write|timeout|responses:) (\d+)", said)))
    return int(re.findall(r"(\d+) requests in", said)[0]), float(re.findall(r"Requests/sec: *(\S+)", said)[0]), failed


def load(port: int, host: str, *pids: int, seconds: int) -> Load:
    before_s = sum(map(cpu_s, pids))
    requests, per_second, failed = outcome(wrk(port, host, seconds))
    return Load(per_second, requests / (sum(map(cpu_s, pids)) - before_s), failed)


def until_answered(port: int, host: str) -> None:
    deadline_s = time.monotonic() + 60
    while time.monotonic() < deadline_s:
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as client, contextlib.suppress(OSError):
            client.request("GET", "/", headers={"Host": host})
            answer = client.getresponse()
            if answer.status == 200 and answer.read():
                return
        time.sleep(0.01)
    raise SystemExit(f"{host} does not answer at port {port}")


@contextlib.contextmanager
def replica(directory: Path, address: str) -> Iterator[None]:
    """Answers at once."""
    rules = f"frontend f\n bind {address}\n http-request return status 200 content-type text/plain string hello\n"
    (directory / "replica.cfg").write_text(_DEFAULTS + rules)
    with subprocess.Popen(
        [*ON_LOAD_CORE, processes.program("haproxy").path, "-f", directory / "replica.cfg"]
    ) as server:
        try:
            yield
        finally:
            server.terminate()


@contextlib.contextmanager
def generated(directory: Path, python: str, routes: list[IngressRoute], target: str) -> Iterator[tuple[int, int]]:
    """HAProxy in the configuration that the agent of this Python writes. Yields its port and process id."""
    port, table = free_port(), IngressTable(routes=routes).SerializeToString()
    here = directory / str(port)
    subprocess.run([python, "-c", _GENERATE, here, str(port), target], input=table, cwd=directory, check=True)
    argv = [*ON_PROXY_CORE, processes.program("haproxy").path, "-f", config.MAIN_FILE]
    argv += processes.tuning(processes.program("haproxy")) if python == sys.executable else []
    environment = {**os.environ, config.DIRECTORY_VARIABLE: str(here), config.LOG_VARIABLE: "1"}
    with subprocess.Popen(argv, cwd=here, env=environment, stdout=subprocess.DEVNULL) as proxy:
        try:
            until_answered(port, routes[0].host)
            yield port, proxy.pid
        finally:
            proxy.kill()


class Haproxy:
    """Routes by a map of hosts, with a backend for each. `bare`: without an access log and forwarded headers."""

    def __init__(self, directory: Path, *, bare: bool = False) -> None:
        self.port, self.pid = free_port(), 0
        self._directory, self._bare = directory / f"haproxy-{self.port}", bare
        self._directory.mkdir()
        self._started: list[subprocess.Popen[bytes]] = []

    def apply(self, routes: dict[str, str]) -> None:
        """`routes`: the address of a replica, by host."""
        here, program = self._directory, processes.program("haproxy")
        usual = " log stdout format raw local0\n option httplog\n option forwardfor\n"
        usual += " http-request set-header x-forwarded-proto http\n"
        (here / "hosts.map").write_text("".join(f"{host} {host}\n" for host in routes))
        (here / "haproxy.cfg").write_text(
            f"global\n maxconn 4000\n stats socket {here}/admin level admin expose-fd listeners\n{_DEFAULTS}"
            + (" option idle-close-on-response\n" if program.version >= (2, 6) else "")
            + f"frontend f\n bind 127.0.0.1:{self.port}\n{'' if self._bare else usual}"
            + f" use_backend %[req.hdr(host),lower,map({here}/hosts.map)]\n"
            + "".join(f"backend {host}\n server s {address}\n" for host, address in routes.items())
        )
        handover = ["-x", str(here / "admin"), "-sf", str(self.pid)] if self.pid else []
        with (here / f"{len(self._started)}.log").open("wb") as log:
            argv = [*ON_PROXY_CORE, program.path, "-f", str(here / "haproxy.cfg"), *handover]
            # In its own session like the agent's, because the kernel may share CPU time by session.
            self._started.append(subprocess.Popen(argv, stdout=log, stderr=log, start_new_session=True))
        self.pid = self._started[-1].pid
        until_answered(self.port, next(reversed(routes)))

    def close(self) -> None:
        for each in self._started:
            each.kill()
            each.wait()


class Caddy:
    """As `Haproxy`."""

    def __init__(self, directory: Path) -> None:
        self.port, self._here = free_port(), directory
        self._admin = {"listen": f"unix/{directory}/caddy.sock", "config": {"persist": False}}
        (directory / "caddy.json").write_text(json.dumps({"admin": self._admin}))
        argv = [*ON_PROXY_CORE, "caddy", "run", "--config", str(directory / "caddy.json")]
        with (directory / "caddy.log").open("wb") as log:
            environment = {"PATH": os.environ["PATH"], "HOME": str(directory)}
            self._process = subprocess.Popen(argv, env=environment, stdout=log, stderr=log)
        self.pid = self._process.pid
        while not (directory / "caddy.sock").exists() and self._process.poll() is None:
            time.sleep(0.05)

    def apply(self, routes: dict[str, str]) -> None:
        handlers = [
            {"match": [{"host": [host]}], "handle": [{"handler": "reverse_proxy", "upstreams": [{"dial": address}]}]}
            for host, address in routes.items()
        ]
        server = {"listen": [f"127.0.0.1:{self.port}"], "routes": handlers, "automatic_https": {"disable": True}}
        config = {"admin": self._admin, "apps": {"http": {"servers": {"s": {**server, "logs": {}}}}}}
        argv = ["curl", "-fsS", "--noproxy", "*", "--unix-socket", f"{self._here}/caddy.sock", "-H", "Host:", "-0"]
        argv += ["-H", "Content-Type: application/json", "--data-binary", "@-", "http://localhost/load"]
        subprocess.run(argv, input=json.dumps(config).encode(), check=True)
        until_answered(self.port, next(reversed(routes)))

    def close(self) -> None:
        self._process.send_signal(signal.SIGKILL)
        self._process.wait()
