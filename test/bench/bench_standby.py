"""PostgreSQL with a standby: what the rounds cost pgbench, and the time of a failover, with 50 MiB and with 5 GiB.

Both nodes share this machine's cores and disk, so pgbench pays for the target's work too. A turn lasts for the default
interval. The turns without a standby come first, because a standby also costs between its rounds. Each later turn has
one round, which carries the changes of the turn before it. The bytes that a round reads are all that the kernel counts
for an agent and its workers. The bytes that changed are the blocks in which the standby's files differ afterwards.

For a failover, the node's agent and containers are killed under a fixed load, some seconds after a round. The time
runs from `volume failover --now` until a transaction commits. It needs 20 GiB of disk space.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import itertools
import json
import os
import re
import signal
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cloudless.agent.snapshots.integrity import blocks
from cloudless.agent.volumes.disk.images import MOUNT
from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.images.postgres_image import DATA, build_postgres_image, program

IMAGE, TAG = "cloudless.local/postgres:bench", "benchsb"
SETTINGS = {"owner-disk": "16Gi", "device-class": "server"}
NODES = {f"n{index}": AgentPlan(f"n{index}", index, runtimes=("containerd",), settings=SETTINGS) for index in (1, 2)}
SCALES = {"50 MiB": 3, "1 GiB": 68, "5 GiB": 342}
DEFAULT_SIZES = ("50 MiB", "5 GiB")
INTERVAL_S, CLIENTS, RATE = 60, 8, 200
COST_MAX, FAILOVER_RATIO_MAX, READ_RATIO_MAX = 0.1, 1.5, 4
WAIT = ("--timeout", "900s")


class Database:
    def __init__(self, fabric: LocalFabric, scale: int) -> None:
        # The blocks that are rewritten between two rounds take space twice.
        self.fabric, self._size = fabric, f"{scale * 24 + 2300}Mi"
        self.set_interval(None)
        container = {
            "name": "db",
            "image": IMAGE,
            "env": [{"name": "POSTGRES_PASSWORD", "value": "bench"}],
            "resources": {"unlimited": True},
            "readinessProbe": {
                "exec": {"command": ["pg_isready", "-h", "127.0.0.1"]},
                "period": "1s",
                "timeout": "60s",
            },
            "volumeMounts": [{"name": "data", "mountPath": DATA}],
        }
        spec = {"volumes": [{"name": "data", "persistent": {"name": "db"}}], "containers": [container]}
        self._apply("Workload", spec, "--wait", *WAIT)
        with self.pgbench("--initialize", "--init-steps=dtGvp", f"--scale={scale}") as filling:
            assert filling.wait() == 0

    def _apply(self, kind: str, spec: dict[str, Any], *flags: str) -> None:
        document = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": "db"}, "spec": spec}
        self.fabric.ctl("apply", "-f", "-", *flags, stdin=json.dumps(document))

    def set_interval(self, interval: str | None) -> None:
        self._apply(
            "Volume",
            {"size": self._size} | ({"standby": {"interval": interval}} if interval else {"protection": "none"}),
        )

    def status(self) -> dict[str, Any]:
        return dict(self.fabric.get("volume", "db")[0]["status"])

    def sync(self) -> dict[str, Any]:
        """Has one round, and then none until the next call."""

        def latest() -> dict[str, Any]:
            copies = (each["status"] for each in self.fabric.get("volumes") if "sync" in each["status"])
            return next((each.get("fill", {}) for each in copies), {})

        before = latest().get("id", 0)
        self.set_interval("5s")
        self.fabric.wait_for(lambda: latest().get("id", 0) != before, what="a round", timeout_s=120, poll_s=0.5)
        self.set_interval("24h")
        self.fabric.wait_for(lambda: latest()["finishedAtMs"], what="its end", timeout_s=900, poll_s=1)
        assert not self.status()["standby"]["message"], self.status()["standby"]["message"]
        return dict(self.status()["standby"])

    def checkpoint(self) -> None:
        self.fabric.ctl("exec", "workload/db", "--", "psql", "-U", "postgres", "-c", "CHECKPOINT")

    @contextlib.contextmanager
    def pgbench(self, *flags: str, address: str = "") -> Iterator[subprocess.Popen[str]]:
        address = address or self._address()
        environment = {"PGUSER": "postgres", "PGPASSWORD": "bench", "PGHOST": address}
        with subprocess.Popen(
            [program("pgbench"), *flags], env=environment, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, text=True
        ) as process:
            try:
                yield process
            finally:
                process.kill()

    def _address(self, away_from: str = "") -> str:
        replicas = (each for each in self.fabric.get("replicas") if each["nodeId"] != away_from)
        return next((each["status"].get("address", "") for each in replicas), "")

    def _commits(self, *, away_from: str) -> bool:
        if not (address := self._address(away_from)):
            return False
        with self.pgbench("--no-vacuum", "--transactions=1", address=address) as probe:
            return probe.wait() == 0

    def turn(self, rounds: list[dict[str, Any]] | None = None) -> float:
        """Transactions per second; with `rounds`, beside a round, which it adds."""
        self.checkpoint()
        with self.pgbench("--no-vacuum", f"--client={CLIENTS}", f"--time={INTERVAL_S}") as load:
            if rounds is not None:
                before, status = self._counters(), self.sync()
                rounds.append(status | {name: value - before[name] for name, value in self._counters().items()})
            return float(re.findall(r"^tps = ([\d.]+)", load.communicate()[0], re.MULTILINE)[0])

    def _counters(self) -> dict[str, float]:
        source = self.status()["node"]
        pids = {"source" if name == source else "target": self.fabric.pid(f"agent-{name}") for name in NODES}
        # A worker counts once its agent has reaped it.
        self.fabric.wait_for(lambda: not any(map(_has_worker, pids.values())), what="the workers' end", poll_s=0.2)
        read = {side: int(Path(f"/proc/{pid}/io").read_text().split()[1]) for side, pid in pids.items()}
        return read | {"s": time.monotonic(), "cpu": sum(cpu_s(pid, children=True) for pid in pids.values())}

    def standby_digests(self, directory: Path) -> dict[tuple[int, int], bytes]:
        """Those of the standby's blocks, by inode and group."""
        (received,) = directory.glob("**/persistent/*/received")
        found = {}
        for path in filter(Path.is_file, (received.parent / MOUNT).rglob("*")):
            with path.open("rb") as file:
                for part, data in enumerate(iter(functools.partial(file.read, blocks.GROUP_BYTES), b"")):
                    found[path.stat().st_ino, part] = blocks.digests(data, 0)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return found

    def fail_over(self) -> tuple[float, float]:
        """The seconds until the volume is on the other node, and until a transaction commits."""
        fabric, lost = self.fabric, self.status()["node"]
        self.sync()
        self.checkpoint()
        with self.pgbench("--no-vacuum", "--client=2", f"--rate={RATE}", "--time=900"):
            time.sleep(20)
            self.sync()
            power_off(fabric, lost)
        fabric.wait_for(lambda: lost not in fabric.ready_nodes(), what="the node's absence", timeout_s=300, poll_s=1)
        began_s = time.monotonic()
        fabric.ctl("volume", "failover", "db", "--now", "--yes", "--no-wait")
        fabric.wait_for(lambda: self.status()["node"] != lost, what="the switch", timeout_s=300, poll_s=0.05)
        switched_s = time.monotonic()
        fabric.wait_for(lambda: self._commits(away_from=lost), what="a transaction", timeout_s=600, poll_s=0.1)
        ready_s, kept = time.monotonic(), self.status()["transfer"]["copy"]
        self.set_interval(None)
        fabric.start_agent(NODES[lost])
        fabric.wait_for(lambda: len(fabric.get("replicas")) == 1, what="the old replica's end", timeout_s=300, poll_s=1)
        fabric.wait_for(
            lambda: fabric.ctl("delete", "volume", kept, "--wait", *WAIT), what="its deletion", retry=(CloudlessError,)
        )
        print(switched_s - began_s, ready_s - began_s, file=sys.stderr)
        return switched_s - began_s, ready_s - began_s


def power_off(fabric: LocalFabric, node: str) -> None:
    fabric.kill(f"agent-{node}")
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            if f"/{TAG}-{node}/" in (process / "cgroup").read_text():
                os.kill(int(process.name), signal.SIGKILL)


def _has_worker(pid: int) -> bool:
    return (
        subprocess.run(["pgrep", "-P", str(pid), "-f", "sync.worker"], capture_output=True, check=False).returncode == 0
    )


def changed_bytes(before: dict[tuple[int, int], bytes], after: dict[tuple[int, int], bytes]) -> int:
    count = 0
    for key, found in after.items():
        pairs = itertools.zip_longest(memoryview(found).cast("Q"), memoryview(before.get(key, b"")).cast("Q"))
        count += sum(new is not None and new != old for new, old in pairs)
    return count * blocks.BLOCK_BYTES


def measure_cost(report: Report, name: str, database: Database, turns: int, directory: Path) -> None:
    without, beside, rounds = [database.turn() for _ in range(turns)], [], []
    database.sync()
    database.turn([])  # the first update reads each changed file whole
    digests = database.standby_digests(directory)
    for _ in range(turns):
        beside.append(database.turn(rounds))
        before, digests = digests, database.standby_digests(directory)
        rounds[-1]["changed"] = changed_bytes(before, digests)
        print(name, without, beside[-1], rounds[-1], file=sys.stderr)
    base, met = sample(without, "/s"), statistics.median(beside) >= (1 - COST_MAX) * statistics.median(without)
    report.row(f"{name}: pgbench without rounds", base)
    report.row(f"{name}: pgbench with rounds", sample(beside, "/s"), base=base, bar="at least 0.9", met=met)
    report.row(f"{name}: time of a round", sample([each["s"] for each in rounds], "s"))
    report.row(f"{name}: its CPU time on both nodes", sample([each["cpu"] for each in rounds], "s"))
    report.row(f"{name}: its pause", sample([each["pauseMs"] for each in rounds]))
    report.row(f"{name}: its traffic", sample([each["transferredBytes"] / 2**20 for each in rounds], "MiB"))
    changed = sample([each["changed"] / 2**20 for each in rounds], "MiB")
    report.row(f"{name}: changed", changed)
    for side in ("source", "target"):
        read = sample([each[side] / 2**20 for each in rounds], "MiB")
        met = read.median <= READ_RATIO_MAX * changed.median
        report.row(f"{name}: read on the {side}", read, base=changed, bar="at most 4", met=met)


def measure(directory: Path, asked: argparse.Namespace) -> Report:
    report, small = Report("standby", f"pgbench with {CLIENTS} clients beside a standby, and failovers to it"), None
    plans = list(NODES.values())
    with running_fabric(directory, tag=TAG, agents=plans, subnet_prefix="10.234", in_process_ctl=True) as fabric:
        fabric.ctl("image", "import", str(build_postgres_image(directory / "postgres.tar", IMAGE)))
        for name in asked.size or DEFAULT_SIZES:
            database = Database(fabric, SCALES[name])
            if asked.turns:
                measure_cost(report, name, database, asked.turns, directory)
            if times := [database.fail_over() for _ in range(asked.failovers)]:
                switched, ready = (sample(each, "s") for each in zip(*times, strict=True))
                bar, met = ("at most 1.5", ready.median <= FAILOVER_RATIO_MAX * small.median) if small else ("", True)
                report.row(f"{name}: failover until the switch", switched)
                report.row(f"{name}: failover until a commit", ready, base=small, bar=bar, met=met)
                small = small or ready
            fabric.ctl("delete", "workload", "db", "--volumes", "--wait", *WAIT)
    return report


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--size", action="append", choices=SCALES)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--failovers", type=int, default=3)
    asked = parser.parse_args()
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    with tempfile.TemporaryDirectory(dir="/var/tmp") as scratch:  # /tmp may be in memory
        measure(Path(scratch), asked).write()


if __name__ == "__main__":
    main()
