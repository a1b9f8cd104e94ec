"""`cloudlessctl map` against GNU parallel and Dask on the same cores. Needs root, for containers.

Each side starts warm: the fabric has assembled its image, and Dask's cluster is up. The time of `map` is that of the
whole command, with the start of its containers. Name parts to run only those: parallel, dask, slow, scale, release,
many.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.testing.bench import Report, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.last_release import LAST

ROUNDS = int(os.environ.get("ROUNDS", "3"))
CORES = len(os.sched_getaffinity(0))
ONE_SECOND = "import time\nwhile time.process_time() < 1: pass"
ALL_CORES = {"owner-cpu": str(CORES), "owner-dedicated": "true"}


@contextmanager
def pool(*names: str, programs: Path | None = None) -> Iterator[tuple[LocalFabric, Path]]:
    plans = [AgentPlan(name, at + 1, labels={"kind": name[:4]}, settings=ALL_CORES) for at, name in enumerate(names)]
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as scratch,  # /tmp may be in memory
        running_fabric(Path(scratch), tag="bmap", agents=plans, programs=programs) as fabric,
    ):
        (Path(scratch) / "project").mkdir()
        for kind in {each.labels["kind"] for each in plans}:
            mapped(fabric, Path(scratch, "project"), 40, "-j", "1", "-l", f"kind={kind}", "--", "sleep 0.25 # {}")
        yield fabric, Path(scratch, "project")


def mapped(fabric: LocalFabric, scratch: Path, count: int, *arguments: str) -> tuple[float, float]:
    """The seconds, and the client's peak memory in MiB."""
    results = tempfile.mkdtemp(dir=scratch.parent)
    command = [str(fabric.programs / "cloudlessctl"), "map", "--config", str(fabric.context_file), "--results", results]
    began = time.perf_counter()
    with subprocess.Popen([*command, *arguments], stdin=subprocess.PIPE, stderr=subprocess.DEVNULL, cwd=scratch) as run:
        run.stdin.write(numbers(count))
        run.stdin.close()
        _, status, usage = os.wait4(run.pid, 0)
    took = time.perf_counter() - began
    assert (status, len(os.listdir(results))) == (0, count + 1)
    shutil.rmtree(results)
    fabric.wait_for(lambda: not fabric.get("replicas"), what="the end of the warm containers", timeout_s=60)
    return took, usage.ru_maxrss / 1024


def numbers(count: int) -> bytes:
    return "".join(f"{each}\n" for each in range(count)).encode()


def ratio(report: Report, what: str, peer: str, rounds: list[tuple[float, float]], bar: float, unit: str = "s") -> None:
    base, own = (sample(each, unit) for each in zip(*rounds, strict=True))
    report.row(f"{what}: {peer}", base)
    report.row(f"{what}: map", own, base=base, bar=f"at most {bar}", met=own.median <= bar * base.median)


def against_parallel(report: Report) -> None:
    with pool("node") as (fabric, scratch):
        (scratch / "second.py").write_text(ONE_SECOND)
        python, rounds = os.path.realpath(sys.executable), []
        for _ in range(ROUNDS):
            command = [
                "parallel",
                "--will-cite",
                "--results",
                tempfile.mkdtemp(dir=scratch.parent),
                python,
                "second.py",
            ]
            began = time.perf_counter()
            subprocess.run(command, input=numbers(200), cwd=scratch, check=True)
            rounds.append((time.perf_counter() - began, mapped(fabric, scratch, 200, "--", "python", "second.py")[0]))
    ratio(report, "200 items of 1 s of CPU", "GNU parallel", rounds, 1.15)


def trivial(number: int) -> bytes:
    return subprocess.run(["/bin/echo", str(number)], capture_output=True, check=True).stdout


def under_dask(count: int) -> float:
    from distributed import Client

    with Client(n_workers=CORES, threads_per_worker=1, host="127.0.0.1", dashboard_address=None) as client:
        client.gather(client.map(trivial, range(-40, 0)))
        began = time.perf_counter()
        assert b"".join(client.gather(client.map(trivial, range(count)))) == numbers(count)
        return time.perf_counter() - began


def against_dask(report: Report) -> None:
    with pool("node") as (fabric, scratch):
        rounds = [(under_dask(5000), mapped(fabric, scratch, 5000, "--", "/bin/echo")[0]) for _ in range(ROUNDS)]
    ratio(report, "5,000 times echo", "Dask", rounds, 1.0)


def with_slow_node(report: Report) -> None:
    """The items sleep, so that the nodes do not compete for the cores."""
    item = ("-j", "4", "--", "case $CLOUDLESS_NODE in slow) sleep 10;; *) sleep 1;; esac # {}")
    with pool("fast1", "fast2", "slow") as (fabric, scratch):
        rounds = [
            (mapped(fabric, scratch, 200, "-l", "kind=fast", *item)[0], mapped(fabric, scratch, 200, *item)[0])
            for _ in range(ROUNDS)
        ]
    ratio(report, "200 items, with a third node at a tenth of the speed", "without it", rounds, 1.1)


def peak_mib(pid: int) -> float:
    return int(re.findall(r"VmHWM:\s+(\d+)", Path(f"/proc/{pid}/status").read_text())[0]) / 1024


def at_size(count: int) -> tuple[float, float]:
    with pool("node") as (fabric, scratch):
        daemons = [fabric.pid(name) for name in ("coordinator", "agent-node")]
        idle_mib = sum(map(peak_mib, daemons))
        took, client_mib = mapped(fabric, scratch, count, "--", "/bin/echo")
        return took, client_mib + sum(map(peak_mib, daemons)) - idle_mib


def at_scale(report: Report) -> None:
    rounds = [(at_size(5000), at_size(50_000)) for _ in range(ROUNDS)]
    for at, (what, unit) in enumerate((("time", "s"), ("memory of the client, and growth of the daemons", "MiB"))):
        ratio(report, f"50,000 items, {what}", "5,000 items", [(few[at], many[at]) for few, many in rounds], 11, unit)


def trivial_times(programs: Path | None) -> list[float]:
    with pool("node", programs=programs) as (fabric, scratch):
        alone = mapped(fabric, scratch, 5000, "--", "/bin/echo")[0]
        with (scratch / "model").open("wb") as model:
            model.writelines(os.urandom(2**20) for _ in range(1024))
        return [alone, mapped(fabric, scratch, 5000, "--include", "model", "--", "/bin/echo")[0]]


def against_release(report: Report) -> None:
    released = LAST.compiled_programs()
    rounds = [(trivial_times(released), trivial_times(None)) for _ in range(ROUNDS)]
    for at, what in enumerate(("5,000 times echo", "the same beside a shared file of 1 GiB")):
        ratio(report, what, f"release {LAST.version}", [(old[at], new[at]) for old, new in rounds], 1.0)


def beside_many(report: Report) -> None:
    """One item, so that the time of the command is that of the first result. Python lists its script's directory."""
    with pool("node") as (fabric, scratch):
        projects = {name: scratch.parent / name for name in ("none", "nested", "flat")}
        for project in projects.values():
            project.mkdir()
            (project / "job.py").write_text("print(open('settings').read())")
            (project / "settings").write_text("1")
        for at in range(200_000):
            (projects["nested"] / str(at // 1000)).mkdir(exist_ok=True)
            (projects["nested"] / str(at // 1000) / str(at)).touch()
            (projects["flat"] / str(at)).touch()
        os.sync()
        rounds = [
            [mapped(fabric, project, 1, "--", "python", "job.py")[0] for project in projects.values()]
            for _ in range(ROUNDS)
        ]
    for at, where in ((1, "in 200 directories"), (2, "in the script's directory")):
        ratio(report, f"first result beside 200,000 files {where}", "none", [(row[0], row[at]) for row in rounds], 1.5)


def main() -> None:
    report = Report("map", f"Batches on {CORES} cores, {ROUNDS} turns")
    parts = {"parallel": against_parallel, "dask": against_dask, "slow": with_slow_node, "scale": at_scale}
    parts |= {"release": against_release, "many": beside_many}
    for name in sys.argv[1:] or parts:
        parts[name](report)
    report.write()


if __name__ == "__main__":
    main()
