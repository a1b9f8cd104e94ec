"""Scale to zero: the memory of thirty sleeping apps, and the first answer against `scale --replicas 1` until ready.

.venv/bin/python test/bench/bench_sleep.py
"""

from __future__ import annotations

import http.client
import json
import sys
import tempfile
import time
from pathlib import Path

from bench_idle import SETTLE_S, status_mib

from cloudless.api.v1.control_pb2 import GetWorkloadRequest
from cloudless.api.v1.control_pb2_grpc import WorkloadServiceStub
from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.dev.processes import with_arguments
from cloudless.identity.channel import open_sync_channel
from cloudless.testing.bench import Report, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.underlay import Underlay

APPS, ROUNDS, FIRST_PORT = 30, 9, 8100
BOX = "cloudless.local/box:bench"
MARK = "/tmp/bench-sleep"  # in the command line of each server


def deploy(fabric: LocalFabric, file: Path, number: int, after: str, *, start_s: int = 0) -> None:
    script = f"sleep {start_s}; mkdir {MARK}; echo ok >{MARK}/index.html; exec httpd -f -p 8080 -h {MARK}"
    web = {
        "image": BOX,
        "command": ["sh", "-c", script],
        "ports": [f"{FIRST_PORT + number}:8080"],
        "stop_grace_period": "0s",
        "healthcheck": {"test": "wget -qO- 127.0.0.1:8080", "interval": "100ms", "retries": 100},
    }
    file.write_text(json.dumps({"name": f"a{number}", "services": {"web": web}, "x-cloudless": {"sleepAfter": after}}))
    fabric.ctl("compose", "-f", str(file), "up", "-d")


def until_empty(fabric: LocalFabric) -> None:
    fabric.wait_for(lambda: not fabric.get("replicas"), what="the end of all replicas", timeout_s=300)
    time.sleep(1)


def processes(text: str) -> list[int]:
    return [each.pid for each in with_arguments(lambda words: any(text in word for word in words))]


def node_mib(fabric: LocalFabric, root: Path) -> float:
    """The agent, containerd and any shims."""
    until_empty(fabric)
    time.sleep(SETTLE_S)
    return sum(status_mib(pid, "VmRSS") for pid in {fabric.pid("agent-n1"), *processes(str(root / "containerd"))})


def scale_ms(fabric: LocalFabric) -> float:
    fabric.ctl("scale", "workload/a0-web", "--replicas", "0")
    until_empty(fabric)
    request = GetWorkloadRequest(namespace="default", name="a0-web")
    with open_sync_channel(fabric.address(), fabric._credentials()) as channel:
        get = WorkloadServiceStub(channel).GetWorkload
        assert not get(request).workload.status.ready
        began_s = time.monotonic()
        fabric.ctl("scale", "workload/a0-web", "--replicas", "1")  # --wait would also wait for it to stay ready
        while not get(request).workload.status.ready:
            time.sleep(0.01)
        took_s = time.monotonic() - began_s
    fabric.ctl("scale", "workload/a0-web", "--replicas", "0")
    return took_s * 1000


def first_answer_ms(fabric: LocalFabric, address: str) -> float:
    until_empty(fabric)
    began_s, connection = time.monotonic(), http.client.HTTPConnection(address, FIRST_PORT + 1, timeout=60)
    connection.request("GET", "/")
    assert connection.getresponse().read() == b"ok\n"
    return (time.monotonic() - began_s) * 1000


def measure(report: Report, fabric: LocalFabric, root: Path, address: str) -> None:
    file = root / "compose.yaml"
    deploy(fabric, file, 0, "never")
    fabric.wait_for(lambda: processes(MARK), what="a server")
    scale_ms(fabric)
    before_mib = node_mib(fabric, root)
    for number in range(1, APPS + 1):
        deploy(fabric, file, number, "1s")
    each_mib, left = (node_mib(fabric, root) - before_mib) / APPS, len(processes(MARK))
    report.row(f"containers of {APPS} sleeping apps", sample([left], ""), bar="none", met=not left)
    report.row("node memory per sleeping app", sample([each_mib], "MiB"), bar="under 1 MiB", met=each_mib < 1)
    for start_s in (0, 1):
        deploy(fabric, file, 0, "never", start_s=start_s)
        deploy(fabric, file, 1, "1s", start_s=start_s)
        pairs = [(scale_ms(fabric), first_answer_ms(fabric, address)) for _ in range(ROUNDS)]
        base, ours = (sample(each, "ms") for each in zip(*pairs, strict=True))
        what, met = f"server that starts in {start_s} s", ours.median <= 1.3 * base.median
        report.row(f"scale to ready, {what}", base)
        report.row(f"first answer, {what}", ours, base=base, bar="at most 1.3", met=met)


def main() -> None:
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    report = Report("sleep", "Scale to zero, on one node")
    with (
        tempfile.TemporaryDirectory() as scratch,
        Underlay(("c1", "n1"), tag="bslp") as net,
        running_fabric(
            Path(scratch),
            tag="clbslp",
            agents=[AgentPlan("n1", 1)],
            subnet_prefix="10.214",
            hosts=net,
            agent_hosts=net,
            in_process_ctl=True,  # the base must not include the start of cloudlessctl
        ) as fabric,
    ):
        build_image(Path(scratch, "box.tar"), BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(Path(scratch, "box.tar")))
        measure(report, fabric, Path(scratch), net.address("n1"))
    report.write()


if __name__ == "__main__":
    main()
