"""Benchmarks 200 replicas on one node.

`start` compares their start rate with `ctr run -d`, in turns. Those containers have no network, seccomp filter or
limits; a further row shows what the filter alone costs `ctr`. It takes about a minute for each round.

`rest` measures the recovery from a killed containerd, and the idle cost without health checks and with one check per
replica every ten seconds. CPU is a share of one core. runc starts each check's process, so the shims' share includes
runc and the check itself.

.venv/bin/python test/bench/bench_node.py [--part start|rest] [--rounds 2] [--replicas 200] [--seconds 60]
"""

from __future__ import annotations

import argparse
import subprocess
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from cloudless import contexts
from cloudless.api.v1 import control_pb2, control_pb2_grpc, spec_pb2, types_pb2
from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.dev.processes import ProcessId, with_arguments
from cloudless.errors import FailedPrecondition
from cloudless.identity.channel import open_sync_channel
from cloudless.testing.bench import Report, Sample, cpu_s, sample
from cloudless.testing.fabric import running_fabric

BOX = "cloudless.local/box:bench"
NODE = "n1"
PLAN = AgentPlan(name=NODE, index=1, settings={"owner-cpu": "64"})
PARTS = ("start", "rest")
AT_ONCE = 4  # an agent's limit on concurrent starts
COMMAND = ("sleep", "100000")
PERIOD_S = 10
SETTLE_S = 10.0
ALL_S = 300.0  # the timeout for all replicas to start, stop or be adopted
DEFAULT = control_pb2.ListOptions(namespace="default")


class Shims:
    """The shims of one containerd namespace, one for each container."""

    def __init__(self, address: str, namespace: str) -> None:
        def mine(arguments: Sequence[str]) -> bool:
            named = {address, namespace} <= set(arguments)
            return named and Path(arguments[0]).name.startswith("containerd-shim")

        self.processes = with_arguments(mine)

    def memory_mib(self) -> float:
        return sum(proportional_mib(process.pid) for process in self.processes)

    def cpu_s(self) -> float:
        """Their CPU time, including that of their terminated children: runc and the checks."""
        return sum(cpu_s(process.pid, children=True) for process in self.processes)


def proportional_mib(pid: int) -> float:
    """The proportional set size (PSS): resident memory, with each shared page divided among its processes."""
    for line in Path(f"/proc/{pid}/smaps_rollup").read_text().splitlines():
        if line.startswith("Pss:"):
            return int(line.split()[1]) / 1024
    raise ProcessLookupError(pid)


class Ctr:
    """Starts containers with `ctr run -d`, with the same concurrency as the agent."""

    def __init__(self, address: str, archive: Path) -> None:
        self._base = ["ctr", "--address", address, "--namespace", "bench-ctr"]
        self._address = address
        self._call("image", "import", str(archive))

    def _call(self, *arguments: str) -> None:
        subprocess.run([*self._base, *arguments], check=True, capture_output=True)

    def run(self, containers: int, *flags: str) -> tuple[float, float]:
        """Returns the seconds until all run and the MiB that their shims use, then removes them."""
        names = [f"b{number}" for number in range(containers)]
        with ThreadPoolExecutor(AT_ONCE) as pool:
            began = time.perf_counter()
            list(pool.map(lambda name: self._call("run", "-d", *flags, BOX, name, *COMMAND), names))
            took_s = time.perf_counter() - began
            memory_mib = Shims(self._address, "bench-ctr").memory_mib()
            list(pool.map(lambda name: self._call("task", "delete", "--force", name), names))
            list(pool.map(lambda name: self._call("container", "delete", name), names))
        return took_s, memory_mib


class Node:
    """The replicas of one workload on the fabric's only node."""

    def __init__(self, local: LocalFabric, daemon: containerd.PrivateContainerd, count: int) -> None:
        self._local = local
        self._count = count
        context = contexts.load(local.context_file).get()
        channel = open_sync_channel(context.coordinators[0], context.credentials())
        self._stub = control_pb2_grpc.WorkloadServiceStub(channel)
        self._daemon = daemon
        self._namespace = f"{local.tag}-{NODE}"

    def start(self, *, probed: bool) -> float:
        """Seconds from the call of ApplyWorkloads until all replicas are ready."""
        request = control_pb2.ApplyWorkloadsRequest()
        workload = request.workloads.add()
        workload.metadata.name, workload.metadata.namespace = "many", "default"
        workload.spec.replicas = self._count
        workload.spec.termination.grace_period_ms = 1
        container = workload.spec.containers.add(name="main", image=BOX, command=COMMAND)
        container.resources.requests.cpu_millis = 1
        container.resources.requests.memory_bytes = 16 * 2**20
        if probed:
            check = spec_pb2.Probe(exec=spec_pb2.ExecProbe(command=["true"]), period_ms=PERIOD_S * 1000)
            check.timeout_ms = 5000
            container.liveness_probe.CopyFrom(check)
        began = time.perf_counter()
        (outcome,) = self._stub.ApplyWorkloads(request, timeout=60).outcomes
        if outcome.error_code:
            raise FailedPrecondition(outcome.error_message)
        # Listing the replicas at each poll would take CPU time from their start.
        get = control_pb2.GetWorkloadRequest(namespace="default", name="many")
        self._wait(lambda: self._stub.GetWorkload(get, timeout=30).workload.status.ready == self._count, "all ready")
        took_s = time.perf_counter() - began
        assert len(self.ready()) == self._count
        return took_s

    def remove(self) -> None:
        self._stub.DeleteWorkload(control_pb2.DeleteWorkloadRequest(namespace="default", name="many"), timeout=60)
        self._wait(lambda: not self.replicas(), "all replicas to be gone")

    def replicas(self) -> list[Any]:
        """The replicas from all pages."""
        found: list[Any] = []
        options = control_pb2.ListOptions(namespace="default", page_size=1000)
        while True:
            answer = self._stub.ListReplicas(
                control_pb2.ListReplicasRequest(workload="many", options=options), timeout=30
            )
            found += answer.replicas
            if not answer.next_page_token:
                return found
            options.page_token = answer.next_page_token

    def ready(self) -> list[Any]:
        return [r for r in self.replicas() if r.status.phase == types_pb2.REPLICA_PHASE_READY]

    def measured(self) -> int:
        """The number of containers whose current usage the agent can fetch from containerd."""
        answer = self._stub.GetUsage(control_pb2.GetUsageRequest(options=DEFAULT, workload="many"), timeout=60)
        return sum(not usage.error for usage in answer.containers)

    def processes(self) -> dict[str, ProcessId | None]:
        """The first process of each container, by container id."""
        folder = self._daemon.state / "io.containerd.runtime.v2.task" / self._namespace
        return {path.parent.name: ProcessId.of(int(path.read_text())) for path in folder.glob("*/init.pid")}

    def agent_pid(self) -> int:
        return self._local.pid(f"agent-{NODE}")

    def shims(self) -> Shims:
        return Shims(self._daemon.address, self._namespace)

    def at_rest(self, seconds: float) -> dict[str, float]:
        """The idle CPU use of the agent, containerd and the shims, in % of a core."""
        time.sleep(SETTLE_S)
        agent, shims = self.agent_pid(), self.shims()
        daemon = self._daemon.process()
        assert daemon is not None

        def used() -> dict[str, float]:
            return {"agent": cpu_s(agent), "containerd": cpu_s(daemon.pid), "shims": shims.cpu_s()}

        before, began = used(), time.perf_counter()
        time.sleep(seconds)
        after, took_s = used(), time.perf_counter() - began
        return {name: 100 * (after[name] - before[name]) / took_s for name in before}

    def kill_containerd(self) -> float:
        """Restarts containerd with SIGKILL. Returns the seconds from its start until the agent has adopted all
        containers."""
        self._daemon.kill()
        began = time.perf_counter()
        self._daemon.start()
        self._wait(lambda: self.measured() == self._count, "the agent to reach all containers")
        return time.perf_counter() - began

    def kill_agent(self, plan: AgentPlan) -> float:
        """Restarts the agent with SIGKILL. Returns the seconds until it has adopted all containers."""
        self._local.kill(f"agent-{NODE}")
        began = time.perf_counter()
        self._local.start_agent(plan)
        self._wait(lambda: self.measured() == self._count, "the new agent to reach all containers")
        return time.perf_counter() - began

    def _wait(self, condition: Any, what: str) -> None:
        self._local.wait_for(condition, what=what, timeout_s=ALL_S, process=f"agent-{NODE}", poll_s=0.1)


def one(value: float, unit: str) -> Sample:
    return sample([value], unit)


def start(report: Report, node: Node, ctr: Ctr, *, count: int, rounds: int) -> None:
    figures: defaultdict[str, list[float]] = defaultdict(list)
    for _ in range(rounds):
        took_s, shims_mib = ctr.run(count)
        figures["ctr"].append(count / took_s)
        figures["ctr's shim"].append(shims_mib / count)
        before_s = cpu_s(node.agent_pid(), children=True)
        figures["ours"].append(count / node.start(probed=False))
        figures["agent"].append(1000 * (cpu_s(node.agent_pid(), children=True) - before_s) / count)
        figures["our shim"].append(node.shims().memory_mib() / count)
        node.remove()
        figures["filtered"].append(count / ctr.run(count, "--seccomp")[0])
    base, ours = sample(figures["ctr"], "/s"), sample(figures["ours"], "/s")
    report.row(f"ctr run -d, {AT_ONCE} at a time", base)
    report.row("the same with --seccomp", sample(figures["filtered"], "/s"), base=base)
    report.row("apply to ready", ours, base=base, bar="at least 1.0", met=ours.median >= base.median)
    report.row("agent, CPU of one start", sample(figures["agent"], "ms"))
    base, ours = sample(figures["ctr's shim"], "MiB"), sample(figures["our shim"], "MiB")
    report.row("shim of a container of ctr, memory", base)
    report.row("shims of a replica, memory", ours, base=base, bar="at most 1.1", met=ours.median <= 1.1 * base.median)


def rest(report: Report, node: Node, *, count: int, seconds: float) -> None:
    agent = node.agent_pid()
    empty_mib = proportional_mib(agent)
    node.start(probed=False)
    base, full_mib = one(empty_mib, "MiB"), proportional_mib(agent)
    report.row("agent without replicas, memory", base)
    report.row("agent with all of them, memory", one(full_mib, "MiB"), base=base, bar="under 80 MiB", met=full_mib < 80)
    quiet = node.at_rest(seconds)
    node.remove()

    node.start(probed=True)
    probed = node.at_rest(seconds)
    for name, value in quiet.items():
        bar = "under 1 % of a core" if name == "agent" else ""
        report.row(f"{name} at rest, no checks", one(value, "%"), bar=bar, met=value < 1)
    checks_per_s = count / PERIOD_S
    for name, value in probed.items():
        report.row(f"{name} with {checks_per_s:.0f} checks/s", one(value, "%"))
    for name, value in probed.items():
        report.row(f"{name}, CPU of one check", one(10 * (value - quiet[name]) / checks_per_s, "ms"))

    for who, kill in (("containerd", node.kill_containerd), ("agent", lambda: node.kill_agent(PLAN))):
        before, restarts = node.processes(), sum(r.status.restart_count for r in node.replicas())
        back_s = kill()
        time.sleep(PERIOD_S + 2)  # wait for each container's next health check
        after = node.processes()
        same = sum(after.get(name) == process for name, process in before.items() if process)
        fresh = sum(r.status.restart_count for r in node.replicas()) - restarts
        kept = same == len(node.ready()) == len(before) == count and not fresh
        report.row(f"{who} killed: containers that ran on", one(same, ""), bar=f"{count}, no restart", met=kept)
        report.row(f"{who} killed: all in hand again after", one(back_s, "s"), bar="under 10 s", met=back_s < 10)
    node.remove()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--part", choices=PARTS, help="run only this part")
    parser.add_argument("--rounds", type=int, default=2, help="of the start")
    parser.add_argument("--replicas", type=int, default=200)
    parser.add_argument("--seconds", type=float, default=60.0, help="of each measurement at rest")
    options = parser.parse_args()
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    report = Report("node", f"{options.replicas} replicas on one node")
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(Path(scratch), tag="clnode", agents=[PLAN], subnet_prefix="10.205") as local,
    ):
        archive = Path(scratch, "box.tar")
        build_image(archive, BOX, cmd=["/bin/sh"])
        local.ctl("image", "import", str(archive))
        node = Node(local, containerd.PrivateContainerd(Path(scratch, "containerd")), options.replicas)
        if options.part != "start":  # first, while the agent has never had a replica
            rest(report, node, count=options.replicas, seconds=options.seconds)
        if options.part != "rest":
            start(report, node, Ctr(local.containerd_address, archive), count=options.replicas, rounds=options.rounds)
    report.write()


if __name__ == "__main__":
    main()
