"""Memory of all our processes on a node, by role, beside the last release. Needs root and HAProxy; takes 9 minutes.

Each version has a fabric with default settings: a plain node with one replica, a node that only holds chunks, and a
node with all roles (chunks, S3 gateway, ingress, built-in worker). Both get the same use: an upload and a download with
the transfer manager of `aws s3 sync`, requests through the ingress, and a workflow. Memory is read before that burst,
30 s and 2 min after it, at rest, and after another workflow has started the worker again. The figure at rest is the
highest of a period that is longer than the intervals of probes and polls.

RSS counts a shared library once for each process. PSS divides it among all processes of this machine, and so is lower
than on a device. "Alone" is the PSS that the node would have on its own: anonymous memory, and each file once.
"""

from __future__ import annotations

import argparse
import contextlib
import gc
import json
import os
import random
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from http.client import HTTPConnection
from io import BytesIO
from pathlib import Path
from typing import Any

import psutil
from bench_idle import status_mib
from s3transfer.manager import TransferManager

from cloudless.agent.ingress import processes as proxies
from cloudless.agent.runtime.process import memory
from cloudless.coordinator.storage.buckets.grants import GATEWAY_LABEL
from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_web_image
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.addresses import free_port
from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.fabric import WEB, running_fabric
from cloudless.testing.last_release import LAST
from cloudless.testing.storage.storage_fabric import StorageFabric

SIZES = [32 * 2**20] * 6 + [100_000] * 200
SETTLE_S = 30
POOLED_S = 120  # the connections between nodes close after 90 s
IDLE_S = 315  # the storage process and the worker stop after 5 min
REST_S = 70
NODES = {"all roles": "n1", "chunks only": "n2", "plain": "n3"}
BARS = {"all roles": 1.1, "chunks only": 1.1, "plain": 1.1}

Figures = dict[str, float]


class Side:
    """The fabric of one version."""

    def __init__(self, store: StorageFabric, ingress_port: int) -> None:
        self.store, self.local, self.ingress_port = store, store.local, ingress_port

    def apply(self, kind: str, **spec: Any) -> None:
        metadata = {"name": "web", "labels": {"app": "web"}}
        document = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": metadata, "spec": spec}
        self.local.ctl("apply", "-f", "-", stdin=json.dumps(document))

    def deploy(self) -> None:
        """Cordons put the replica on the plain node, and the worker on the one with all roles."""
        local = self.local
        build_web_image(local.directory / "web.tar", WEB, www={"index.html": "hello"})
        local.ctl("image", "import", str(local.directory / "web.tar"))
        for node in ("n1", "n2"):
            local.ctl("node", "cordon", node)
        self.apply("Workload", containers=[{"name": "main", "image": WEB, "ports": [{"containerPort": 8080}]}])
        self.apply("Service", selector={"app": "web"}, ports=[{"port": 80, "targetPort": 8080}])
        self.apply("Ingress", rules=[{"host": "web.test", "service": "web"}], tls=[{"issuer": "none"}])
        local.wait_for(self.page, what="the ingress", timeout_s=120, retry=(OSError,))
        local.ctl("node", "cordon", "n3")
        local.ctl("node", "uncordon", "n1")
        self.apply("Workflow", steps=[{"name": "fetch", "http": {"url": "http://web/"}, "retry": {"maxRetries": 5}}])
        self.run_workflow()

    def page(self) -> bool:
        with contextlib.closing(HTTPConnection("127.0.0.1", self.ingress_port, timeout=60)) as connection:
            connection.request("GET", "/", headers={"Host": "web.test"})
            return connection.getresponse().read() == b"hello"

    def run_workflow(self) -> None:
        self.local.ctl("run", "workflow/web", "--wait")

    def burst(self) -> dict[tuple[str, str], float]:
        """Returns what it cost the storage processes, by name and unit."""
        pids = {"gateway": self.store.storage_pid("n1"), "holder": self.store.storage_pid("n2")}
        before_s = sum(map(cpu_s, pids.values()))
        client, rng = self.store.client(https=True), random.Random(0)
        client.create_bucket(Bucket="files")
        with TransferManager(client) as files:
            for done in [files.upload(BytesIO(rng.randbytes(size)), "files", str(n)) for n, size in enumerate(SIZES)]:
                done.result()
            for done in [files.download("files", str(n), BytesIO()) for n in range(len(SIZES))]:
                done.result()
        costs = {(f"burst: peak of the {name}", "MiB"): status_mib(pid, "VmHWM") for name, pid in pids.items()}
        costs["burst: CPU of both", "s"] = sum(map(cpu_s, pids.values())) - before_s
        assert all(self.page() for _ in range(200))
        self.run_workflow()
        return costs

    def write_ms(self) -> float:
        client, began_s = self.store.client(https=True), time.perf_counter()
        client.put_object(Bucket="files", Key="late", Body=os.urandom(100_000))
        return 1000 * (time.perf_counter() - began_s)

    def processes(self, node: str) -> dict[str, list[psutil.Process]]:
        agent = psutil.Process(self.local.pid(f"agent-{node}"))
        root, cgroup = memory.find(self.store.data_dir(node) / "ingress"), f"{self.local.tag}-{node}"
        return {
            "agent": [agent],
            "storage": agent.children(recursive=True),
            "proxy": [psutil.Process(pid) for pid in proxies.running(root)] if root else [],
            "worker": [each for each in running("cloudless.builtin_worker") if cgroup in cgroup_of(each)],
        }

    def measure(self) -> Figures:
        figures = {}
        for role, node in NODES.items():
            parts = self.processes(node)
            figures |= {f"{role}, {kind}": mib for kind, mib in used([p for ps in parts.values() for p in ps]).items()}
            figures |= {f"{role}: {name}, RSS": used(some)["RSS"] for name, some in parts.items() if some}
        figures["coordinator, RSS"] = used([psutil.Process(self.local.pid("coordinator"))])["RSS"]
        daemons = [each for each in running(f"{self.local.directory}/containerd") if each.name() == "containerd"]
        return figures | {"containerd, RSS": used(daemons)["RSS"]}


def running(text: str) -> list[psutil.Process]:
    return [each for each in psutil.process_iter(["cmdline"]) if text in " ".join(each.info["cmdline"] or ())]


def cgroup_of(process: psutil.Process) -> str:
    with contextlib.suppress(OSError):
        return Path(f"/proc/{process.pid}/cgroup").read_text()
    return ""


def used(processes: Sequence[psutil.Process]) -> Figures:
    maps = []
    for process in processes:
        with contextlib.suppress(psutil.NoSuchProcess):
            maps += process.memory_maps()
    files: dict[str, int] = {}
    for each in maps:
        files[each.path] = max(files.get(each.path, 0), each.rss - each.anonymous)
    return {
        "RSS": sum(each.rss for each in maps) / 2**20,
        "PSS": sum(each.pss for each in maps) / 2**20,
        "alone": (sum(each.anonymous for each in maps) + sum(files.values())) / 2**20,
    }


@contextlib.contextmanager
def side(number: int, programs: Path | None) -> Iterator[Side]:
    port, server, first = free_port(), {"device-class": "server"}, 10 * number
    labels = {GATEWAY_LABEL: "true", INGRESS_LABEL: "true"}
    plans = [
        AgentPlan("n1", first + 1, settings=server | {"ingress-listen": f"127.0.0.1:{port}"}, labels=labels),
        AgentPlan("n2", first + 2, settings=server),
        AgentPlan("n3", first + 3, settings=server | {"storage-listen": ""}),
    ]
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(
            Path(scratch),
            tag=f"clrole{number}",
            agents=plans,
            subnet_prefix="10.224",
            coordinator_settings={"network-services": f"10.193.{223 + number}.0/24"},
            programs=programs,
        ) as local,
    ):
        made = Side(StorageFabric(local, plans[:2]), port)
        made.deploy()
        yield made


def compare(stage: str, old: Figures, new: Figures) -> None:
    report = Report(f"roles_{stage.replace(' ', '_')}", f"Memory {stage}; ratios are to release {LAST.commit}")
    for what in old | new:
        base, ours = (sample([figures.get(what, 0.0)], "MiB") for figures in (old, new))
        bar = BARS.get(what.removesuffix(", RSS"), 0) if stage == "at rest" else 0
        met = ours.median <= bar * base.median
        report.row(f"{what} (was {base.median:.0f})", ours, base=base, bar=f"<= {bar}" if bar else "", met=met)
    report.write()


def at_rest(sides: Sequence[Side]) -> list[Figures]:
    highest: list[Figures] = [{} for _ in sides]
    for _ in range(REST_S // 5):
        time.sleep(5)
        for figures, each in zip(highest, sides, strict=True):
            figures |= {what: max(mib, figures.get(what, 0.0)) for what, mib in each.measure().items()}
    return highest


def main() -> None:
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args()
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    released = LAST.compiled_programs()
    with contextlib.chdir("/"), side(1, released) as old, side(2, None) as new:  # the release must not import this tree
        time.sleep(SETTLE_S)
        compare("before the burst", old.measure(), new.measure())
        report, base = Report("roles", "The storage processes; ratios are to the release"), old.burst()
        for (what, unit), cost in new.burst().items():
            report.row(what, sample([cost], unit), base=sample([base[what, unit]], unit))
        gc.collect()  # closes the connections of the S3 clients
        time.sleep(SETTLE_S)
        compare("after the burst", old.measure(), new.measure())
        time.sleep(POOLED_S - SETTLE_S)
        compare("two minutes later", old.measure(), new.measure())
        time.sleep(IDLE_S - POOLED_S)
        compare("at rest", *at_rest([old, new]))
        old.run_workflow()
        new.run_workflow()
        compare("with the worker", old.measure(), new.measure())
        for what in ("first write after the rest", "second write"):
            report.row(what, sample([new.write_ms()]), base=sample([old.write_ms()]))
        report.row("CPU of the gateway's start and these writes", sample([1000 * cpu_s(new.store.storage_pid("n1"))]))
        report.write()


if __name__ == "__main__":
    main()
