"""The same process workload under Nomad (`raw_exec`) and here: one server and three nodes each, with default settings.

A start lasts from launching the CLI until every process has sent a datagram. The two take turns. Everything runs in
PID and network namespaces that have only loopback, and Nomad's update check and cloud fingerprinters are off.
Needs root; takes under four minutes, and `--part one` about one.

    .venv/bin/python test/bench/bench_nomad.py [--part memory|one|fifty|silence] [--rounds 9]
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import psutil

from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.config import SessionConfig
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.bench import Report, sample
from cloudless.testing.bench_peers import conda_program
from cloudless.testing.fabric import running_fabric
from cloudless.testing.freezing import frozen

NODES = ("n1", "n2", "n3")
PARTS = ("memory", "one", "fifty", "silence")
STABLE_S = 100  # our failure detector trusts a link after 90 s
NOMAD_CGROUPS = ("nomad.slice", "*/nomad")


class Nomad:
    name = "Nomad"

    def __init__(self, program: str, directory: Path) -> None:
        self._program, self._directory = program, directory
        self.pids: dict[str, int] = {}

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        client = {
            "enabled": True,
            "servers": ["127.0.0.1:4647"],
            "network_interface": "lo",
            "cpu_total_compute": 4000,  # some virtual machines report no clock rate
            "options": {"fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"},
        }
        with contextlib.ExitStack() as stack:
            self._start(stack, "server", 0, {"server": {"enabled": True, "bootstrap_expect": 1}})
            self._until(lambda: self._cli("operator", "raft", "list-peers", check=False).count("leader"), "a leader")
            for number, node in enumerate(NODES, start=1):
                self._start(
                    stack, node, number, {"client": client, "plugin": {"raw_exec": {"config": {"enabled": True}}}}
                )
            self._until(lambda: self._cli("node", "status").count(" ready") == len(NODES), "its nodes")
            yield

    def _start(self, stack: contextlib.ExitStack, name: str, number: int, role: dict[str, Any]) -> None:
        config = self._directory / f"nomad-{name}.json"
        common = {
            "name": name,
            "data_dir": str(self._directory / f"nomad-{name}"),
            "bind_addr": "127.0.0.1",
            "advertise": dict.fromkeys(("http", "rpc", "serf"), "127.0.0.1"),
            "ports": {port: 4646 + 10 * number + at for at, port in enumerate(("http", "rpc", "serf"))},
            "disable_update_check": True,
            "consul": {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False},
        }
        config.write_text(json.dumps(common | role))
        log = stack.enter_context(config.with_suffix(".log").open("wb"))
        process = subprocess.Popen([self._program, "agent", f"-config={config}"], stdout=log, stderr=log, env=_ENV)
        stack.enter_context(process)
        stack.callback(process.kill)
        self.pids[name] = process.pid

    def _cli(self, *arguments: str, check: bool = True) -> str:
        done = subprocess.run([self._program, *arguments], env=_ENV, capture_output=True, text=True)
        if check and done.returncode:
            sys.exit(f"nomad {arguments[0]}: {done.stdout}{done.stderr}")
        return done.stdout

    def _until(self, condition: Any, what: str) -> None:
        deadline = time.monotonic() + 90
        while not condition():
            if time.monotonic() > deadline:
                logs = (path.read_text()[-1500:] for path in sorted(self._directory.glob("nomad-*.log")))
                sys.exit("\n".join((f"Nomad did not get {what}:", *logs)))
            time.sleep(0.3)

    def submission(self, job: str, replicas: int, command: list[str]) -> tuple[list[str], dict[str, str]]:
        path = self._directory / "job.hcl"
        path.write_text(
            f'job "{job}" {{\n group "main" {{\n  count = {replicas}\n  task "main" {{\n   driver = "raw_exec"\n'
            f'   config {{\n    command = "{command[0]}"\n    args = {json.dumps(command[1:])}\n   }}\n'
            "   resources {\n    cpu = 10\n    memory = 16\n   }\n  }\n }\n}\n"
        )
        return [self._program, "job", "run", "-detach", str(path)], _ENV

    def node_of(self, job: str) -> str:
        def running() -> list[str]:
            found = json.loads(self._cli("job", "allocs", "-json", job))
            return [each["NodeName"] for each in found if each["ClientStatus"] == "running"]

        self._until(running, "a running allocation")
        return running()[0]

    def remove(self, job: str) -> None:
        self._cli("job", "stop", "-purge", "-detach", job)


class Ours:
    name = "Cloudless"

    def __init__(self, fabric: LocalFabric) -> None:
        self._fabric = fabric
        self.pids = {"server": fabric.pid("coordinator"), **{node: fabric.pid(f"agent-{node}") for node in NODES}}

    def submission(self, job: str, replicas: int, command: list[str]) -> tuple[list[str], dict[str, str]]:
        path = self._fabric.directory / "job.yaml"
        path.write_text(
            f"apiVersion: cloudless.dev/v1\nkind: Workload\nmetadata: {{name: {job}}}\nspec:\n  replicas: {replicas}\n"
            f"  containers:\n    - name: main\n      process: {json.dumps(command)}\n"
            "      resources: {requests: {cpu: 5m, memory: 16Mi}}\n"
        )
        program = Path(sys.executable).with_name("cloudlessctl")
        return [str(program), "apply", "-f", str(path)], _ENV | {"CLOUDLESS_CONFIG": str(self._fabric.context_file)}

    def node_of(self, job: str) -> str:
        def running() -> list[str]:
            request = control_pb2.ListReplicasRequest(workload=job)
            found = self._fabric.call("WorkloadService", "ListReplicas", request).replicas
            return [each.node_id for each in found if each.status.phase == types_pb2.REPLICA_PHASE_READY]

        return self._fabric.wait_for(running, what="a running replica")[0]

    def remove(self, job: str) -> None:
        self._fabric.ctl("delete", f"workload/{job}", "--yes")


System = Nomad | Ours
_ENV = {
    "PATH": "/usr/sbin:/usr/bin:/sbin:/bin",
    "HOME": "/nonexistent",
    "CHECKPOINT_DISABLE": "1",
    "NOMAD_CLI_SHOW_HINTS": "0",
}


class Job:
    """One workload whose processes each send a datagram and then sleep."""

    def __init__(self, system: System, replicas: int) -> None:
        self._system, self._replicas = system, replicas
        self._socket = socket.socket(type=socket.SOCK_DGRAM)
        self._socket.bind(("127.0.0.1", 0))
        self._socket.settimeout(90)
        self._port = self._socket.getsockname()[1]
        self.name = f"job-{self._port}"

    def start_ms(self) -> float:
        command = ["/bin/bash", "-c", f"echo >/dev/udp/127.0.0.1/{self._port}; exec sleep 100000"]
        argv, environment = self._system.submission(self.name, self._replicas, command)
        began = time.perf_counter()
        with subprocess.Popen(argv, env=environment, stdout=subprocess.DEVNULL):
            for _ in range(self._replicas):
                self.wait_for_one()
            return (time.perf_counter() - began) * 1000

    def wait_for_one(self) -> None:
        try:
            self._socket.recv(16)
        except TimeoutError:
            sys.exit(f"a process of {self._system.name} did not start")

    def remove(self, *, processes: int = 0) -> None:
        """Waits until no more than so many processes are left, so that the next turn finds a quiet machine."""
        self._system.remove(self.name)
        self._socket.close()
        deadline = time.monotonic() + 20
        while processes and len(psutil.pids()) > processes and time.monotonic() < deadline:
            time.sleep(0.1)
        time.sleep(0.5)


def proportional_mib() -> float:
    """Of all processes in this PID namespace. A shared page counts once."""
    total = 0
    for process in psutil.process_iter():
        with contextlib.suppress(psutil.Error):
            total += process.memory_full_info().pss
    return total / 2**20


def compare(report: Report, what: str, unit: str, figures: dict[str, list[float]], limit: float = 0) -> None:
    base, ours = sample(figures[Nomad.name], unit), sample(figures[Ours.name], unit)
    report.row(f"{what}: Nomad", base)
    bar = f"at most {limit:.1f}" if limit else ""
    report.row(f"{what}: Cloudless", ours, base=base, bar=bar, met=ours.median <= limit * base.median)


def memory(report: Report, systems: list[System]) -> None:
    time.sleep(10)
    for what, names in (("resident at rest, server", ["server"]), ("resident at rest, node", NODES)):
        figures = {s.name: [psutil.Process(s.pids[name]).memory_info().rss / 2**20 for name in names] for s in systems}
        compare(report, what, "MiB", figures)


def start(report: Report, systems: list[System], *, replicas: int, warm: int, counted: int, limit: float = 0) -> None:
    added: dict[str, list[float]] = {system.name: [] for system in systems}
    times: dict[str, list[float]] = {system.name: [] for system in systems}
    for _ in range(warm + counted):
        for system in systems:
            job, processes, before_mib = Job(system, replicas), len(psutil.pids()), proportional_mib()
            times[system.name].append(job.start_ms())
            time.sleep(0.3)
            if replicas > 1:
                added[system.name].append((proportional_mib() - before_mib) / replicas)
            job.remove(processes=processes)
    compare(report, f"CLI to {replicas} running", "ms", {name: ms[warm:] for name, ms in times.items()}, limit)
    if replicas > 1:
        compare(report, f"memory for each of {replicas}", "MiB", added)


def silence(report: Report, systems: list[System], stable_at: float) -> None:
    """Freezes the node that has the replica until it is replaced. Once: we wait longer for a node that came back."""
    seconds: dict[str, list[float]] = {system.name: [] for system in systems}
    for system in systems:
        if isinstance(system, Ours):
            time.sleep(max(0.0, stable_at - time.monotonic()))
        job = Job(system, 1)
        job.start_ms()
        time.sleep(2)
        pid = system.pids[system.node_of(job.name)]
        began = time.monotonic()
        with frozen(pid):
            job.wait_for_one()
        seconds[system.name].append(time.monotonic() - began)
        job.remove()
    compare(report, "silent node to replacement", "s", seconds)


def measure(program: str, parts: list[str], rounds: int) -> None:
    if [name for _, name in socket.if_nameindex() if psutil.net_if_stats()[name].isup] != ["lo"]:
        sys.exit("--nomad is for this benchmark's own network namespace")
    plans = [AgentPlan(node, at, runtimes=("process",)) for at, node in enumerate(NODES, start=1)]
    settings = {"session-silence-misses-min": str(SessionConfig().silence_misses_min)}  # test fabrics wait longer
    report = Report("nomad", "A process workload, one server and three nodes; ratios are to Nomad")
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(
            Path(scratch), tag="clnomad", agents=plans, with_containerd=False, coordinator_settings=settings
        ) as fabric,
    ):
        Path(scratch).chmod(0o755)
        nomad, stable_at = Nomad(program, Path(scratch)), time.monotonic() + STABLE_S
        with nomad.running():
            systems: list[System] = [nomad, Ours(fabric)]
            if "memory" in parts:
                memory(report, systems)
            if "one" in parts:
                start(report, systems, replicas=1, warm=len(NODES), counted=rounds, limit=1.0)
            if "fifty" in parts:
                start(report, systems, replicas=50, warm=0, counted=max(1, rounds // 4))
            if "silence" in parts:
                silence(report, systems, stable_at)
        for mount in psutil.disk_partitions(all=True):  # the secrets directories of Nomad's tasks
            if mount.mountpoint.startswith(f"{scratch}/nomad-"):
                subprocess.run(["umount", "--lazy", mount.mountpoint], check=True)
    report.write()


def nomad_cgroups() -> set[Path]:
    return {path for pattern in NOMAD_CGROUPS for path in Path("/sys/fs/cgroup").glob(pattern)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--part", choices=PARTS, action="append", help="run only this part; repeatable")
    parser.add_argument("--rounds", type=int, default=9, help="starts of one replica; a quarter as many of 50")
    parser.add_argument("--nomad", help=argparse.SUPPRESS)
    asked = parser.parse_args()
    if asked.nomad:
        measure(asked.nomad, asked.part or list(PARTS), asked.rounds)
        return
    if os.geteuid():
        sys.exit("this benchmark needs root, for its namespaces")
    if nomad_cgroups():
        sys.exit("Nomad's cgroups exist on this machine, and this benchmark would disturb them; stop Nomad first")
    # The shell is the namespace's init: it reaps orphans, and every process ends with it.
    isolated = ["unshare", "--net", "--pid", "--fork", "--kill-child", "--mount-proc"]
    shell = ["bash", "-c", 'ip link set lo up && "$@"; exit $?', "init"]
    command = [sys.executable, __file__, *sys.argv[1:], "--nomad", conda_program("nomad")]
    try:
        sys.exit(subprocess.run([*isolated, *shell, *command]).returncode)
    finally:
        for top in nomad_cgroups():
            for directory, _, _ in os.walk(top, topdown=False):
                with contextlib.suppress(OSError):
                    os.rmdir(directory)


if __name__ == "__main__":
    main()
