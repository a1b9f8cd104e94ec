"""Cost of notifications, the log archive, the push of logs and the usage history, against a commit without them.

Both versions run at the same time, each with two fabrics: an idle node with a silent container, for the bytes written
to disk; and a coordinator with 100 simulated nodes, for its memory. The newer coordinator holds 30 days of history,
and is asked for all of it every minute. The default duration includes one commit of the history.

    .venv/bin/python test/bench/bench_monitoring.py [--base COMMIT] [--minutes 11]
"""

from __future__ import annotations

import argparse
import asyncio
import contextlib
import http.server
import os
import sqlite3
import sys
import tempfile
import threading
import time
from collections.abc import AsyncIterator, Iterator
from pathlib import Path
from unittest import mock

import psutil
from bench_agents import Bench, Coordinator
from bench_idle import BOX, ROOT, built, compile_tree, status_mib

from cloudless import contexts
from cloudless.coordinator.usage import history, model, tiers
from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing import ctl, usage_history
from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.fabric import running_fabric

BASE = "b4224fcf"
NODES = 100
SETTLE_S = 60
MANIFEST = f"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: idle}}
spec:
  containers: [{{name: main, image: {BOX}, command: [sleep, '100000']}}]
"""


class Receiver(http.server.BaseHTTPRequestHandler):
    """Stands for the webhook, the heartbeat's monitor and Loki."""

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.send_response(204)
        self.end_headers()

    do_GET = do_POST

    def log_message(self, *_: object) -> None:
        return


def switches(url: str) -> list[tuple[str, ...]]:
    return [
        ("notify", "add", "hook", f"{url}/hook"),
        ("notify", "add", "alive", f"{url}/alive", "--heartbeat", "5m"),
        ("log-archive", "enable"),
    ]


@contextlib.contextmanager
def idle_fabric(directory: Path, index: int, url: str) -> Iterator[LocalFabric]:
    """Without `url`, nothing is switched on."""
    directory.mkdir()
    plan = AgentPlan("n1", 1, settings={"log-shipping-loki-url": url} if url else {})
    options = {"tag": f"clmon{index}", "subnet_prefix": f"10.{204 + index}", "in_process_ctl": True}
    with running_fabric(directory, agents=[plan], **options) as fabric:
        for arguments in switches(url) if url else ():
            fabric.ctl(*arguments)
        build_image(directory / "box.tar", BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(directory / "box.tar"))
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", stdin=MANIFEST)
        yield fabric


@contextlib.asynccontextmanager
async def large_fabric(directory: Path, url: str) -> AsyncIterator[Coordinator]:
    directory.mkdir()
    coordinator = await asyncio.to_thread(Coordinator, directory, {})
    listening, context = coordinator.listening, coordinator.data / "admin.yaml"
    admin = contexts.load(context).get().credentials()
    bench = Bench(coordinator.process.pid, listening["api"], listening["metrics"], admin)
    try:
        if url:
            await asyncio.to_thread(fill_month, coordinator.data)
        for arguments in switches(url) if url else ():
            done = await ctl.in_thread(context, *arguments)
            assert done.code == 0, done.err
        await bench.connect(await bench.enrol(listening["enroll"], NODES))
        await bench.until_ready(120)
        await bench.replica_on_each(keep=True)
        yield coordinator
        assert not [agent.lost for agent in bench.agents if agent.lost]
    finally:
        for agent in bench.agents:
            agent.close()
        coordinator.process.terminate()
        coordinator.process.wait()


def fill_month(data_dir: Path) -> None:
    """Fills every tier, for each node and one replica on it, by repeating a minute."""
    replicas = [usage_history.replica("default", "", "kept", f"old-{n}", f"load-{n:05d}") for n in range(NODES)]
    usage_history.seed(data_dir, replicas, minutes=1)
    with contextlib.closing(sqlite3.connect(data_dir / history.FILE)) as db, db:
        (newest,) = tiers.times(db, 1)
        rows = tiers.rows_at(db, 1, newest)
        for minute in range(newest - 31 * 1440, newest):  # in the order of time, which decides how full pages are
            for step, steps in model.TIERS:
                if minute % step == 0 and newest - minute < step * steps:
                    tiers.merge(db, step, minute, rows)


def written_kib(pid: int) -> float:
    """Of a process and its children, such as the storage process."""
    process = psutil.Process(pid)
    return sum(each.io_counters().write_bytes for each in (process, *process.children(recursive=True))) / 1024


async def measure(scratch: Path, base: str, minutes: int, url: str) -> None:
    report = Report("monitoring", f"With notifications, log archive, log push and usage history, against {base}")
    idle, large = [], []
    async with contextlib.AsyncExitStack() as stack:
        for index, (tree, target) in enumerate(((built(base), ""), (ROOT, url))):
            with mock.patch.dict(os.environ, PYTHONPATH=str(tree)):
                starting = idle_fabric(scratch / f"idle{index}", index, target)
                idle.append(await asyncio.to_thread(starting.__enter__))
                stack.push(starting)
                large.append(await stack.enter_async_context(large_fabric(scratch / f"large{index}", target)))
            assert str(tree) in Path(f"/proc/{idle[-1].pid('agent-n1')}/maps").read_text()
        await asyncio.sleep(SETTLE_S)
        writers = {name: [fabric.pid(name) for fabric in idle] for name in ("agent-n1", "coordinator")}
        before = {pid: written_kib(pid) for pids in writers.values() for pid in pids}
        pids = [each.process.pid for each in large]
        cpu_before, began = [cpu_s(pid) for pid in pids], time.monotonic()
        context = large[1].data / "admin.yaml"
        for _ in range(minutes):
            await asyncio.sleep(60)
            done = await ctl.in_thread(context, "top", "nodes", "--since", "30d", "--no-headers")
            assert len(done.out.splitlines()) == NODES, done.err
        took_s = time.monotonic() - began
        for name, what in (("agent-n1", "idle node"), ("coordinator", "its coordinator")):
            old, new = (sample([(written_kib(pid) - before[pid]) * 3600 / took_s], "KiB") for pid in writers[name])
            bar = "at most 2 x" if name == "agent-n1" else ""
            report.row(f"{what} writes per hour, base", old)
            report.row(f"{what} writes per hour", new, base=old, bar=bar, met=new.median <= 2 * old.median)
        old, new = (sample([status_mib(pid, "VmRSS")], "MiB") for pid in writers["agent-n1"])
        report.row("idle agent's memory", new, base=old)
        old, new = (sample([status_mib(pid, "VmRSS")], "MiB") for pid in pids)
        report.row(f"coordinator of {NODES} nodes, memory, base", old)
        met = new.median <= 1.2 * old.median
        report.row(f"coordinator of {NODES} nodes, memory", new, base=old, bar="at most 1.2 x", met=met)
        old, new = (sample([100 * (cpu_s(p) - was) / took_s], "%") for p, was in zip(pids, cpu_before, strict=True))
        report.row("its CPU", new, base=old)
        size_kib = (large[1].data / history.FILE).stat().st_size / 1024
        report.row("history of one series", sample([size_kib / (2 * NODES + 1)], "KiB"))
        report.write()
        # The figures count only if the features worked.
        recent = await ctl.in_thread(context, "top", "nodes", "--since", "1m", "--no-headers")
        assert len(recent.out.splitlines()) == NODES, recent.err
        print(idle[1].ctl("top", "workloads", "idle", "--since", f"{minutes}m").stdout)
        print(idle[1].ctl("top", "nodes", "n1", "--since", f"{minutes}m").stdout)
        print(idle[1].ctl("log-archive", "status").stdout)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--base", default=BASE)
    parser.add_argument("--minutes", type=int, default=11)
    asked = parser.parse_args()
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    for top in (built(asked.base), ROOT):
        compile_tree(top)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Receiver) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:  # /tmp may be in memory
            asyncio.run(measure(Path(scratch), asked.base, asked.minutes, f"http://127.0.0.1:{server.server_port}"))
        server.shutdown()


if __name__ == "__main__":
    main()
