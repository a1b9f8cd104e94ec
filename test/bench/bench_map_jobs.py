"""`cloudlessctl map` on jobs that move files, and against TaskVine and HyperQueue on the same cores. Needs root.

Name parts to run only those: bytes, photos, echo, release.

`bytes` has the client, three nodes and the coordinator on hosts of their own, and the coordinator's link has 20 Mb/s.
It reads the kernel's counters of their links, so every header and heartbeat counts.

In the other parts each side starts warm: its daemons or workers are up. The time of `map` is that of the whole command,
with the start of its container. Each turn of `photos` has new files, so that no cache has them.
"""

from __future__ import annotations

import io
import json
import os
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import psutil
from bench_map import CORES, ROUNDS, mapped, pool, ratio

from cloudless.dev.fabric import AgentPlan
from cloudless.testing.bench import RESULTS, Report, sample
from cloudless.testing.bench_peers import conda_program
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.last_release import LAST

MB = 10**6
PHOTOS = int(os.environ.get("PHOTOS", "1000"))
PACKAGES = RESULTS.parent / "peers" / "map-jobs"
PILLOW, HYPERQUEUE = "pillow==13.1.0", "hyperqueue==0.27.0"
PYTHON = os.path.realpath(sys.executable)  # the one that items get
RESIZE = """import sys
from PIL import Image
with Image.open(sys.argv[1]) as photo:
    photo.resize((1024, 768)).save(sys.argv[2], quality=85)
"""
UNDER_TASKVINE = """import os, subprocess, sys, time
import ndcctools.taskvine as vine
worker, python, cores = sys.argv[1:]
manager = vine.Manager(port=0)
options = ["--cores", cores, "--workdir", os.path.abspath("worker"), "--single-shot"]
with subprocess.Popen([worker, *options, "127.0.0.1", str(manager.port)], stdout=subprocess.DEVNULL) as process:
    try:
        manager.submit(vine.Task("true"))
        while not manager.wait(5):
            pass
        began, script = time.perf_counter(), manager.declare_file("resize.py", cache=True)
        for name in os.listdir("photos"):
            task = vine.Task(f"{python} resize.py in.jpg out.jpg", cores=1)
            task.add_input(script, "resize.py")
            task.add_input(manager.declare_file(f"photos/{name}"), "in.jpg")
            task.add_output(manager.declare_file(f"small/{name}"), "out.jpg")
            manager.submit(task)
        while not manager.empty():
            manager.wait(5)
        print(time.perf_counter() - began)
    finally:
        process.terminate()
"""
UNDER_HYPERQUEUE = """import os, sys, time
from hyperqueue import Job, LocalCluster
from hyperqueue.cluster import WorkerConfig
def run(count):
    job = Job()
    for at in range(count):
        job.program(["/bin/echo", str(at)], stdout=f"{count}/{at}.stdout", stderr=f"{count}/{at}.stderr")
    client.wait_for_jobs([client.submit(job)])
with LocalCluster(worker_config=WorkerConfig(cores=int(sys.argv[1]))) as cluster:
    client = cluster.client()
    run(40)
    began = time.perf_counter()
    run(5000)
    print(time.perf_counter() - began)
assert open("5000/4999.stdout").read() == "4999\\n"
"""


def with_packages() -> dict[str, str]:
    """Returns the environment of a local Python with the peers' packages, which it installs if need be."""
    if not (PACKAGES / "hyperqueue").exists():
        install = [sys.executable, "-m", "pip", "install", "-q", "--disable-pip-version-check", "--target", PACKAGES]
        subprocess.run([*install, PILLOW, HYPERQUEUE], check=True)
    return os.environ | {"PYTHONPATH": str(PACKAGES)}


def printed_seconds(command: list[str], directory: Path) -> float:
    done = subprocess.run(command, cwd=directory, env=with_packages(), capture_output=True, text=True, timeout=1800)
    assert done.returncode == 0, done.stderr
    return float(done.stdout.split()[-1])


def moved_bytes(report: Report) -> None:
    nodes = [AgentPlan(f"n{at}", at, settings={"owner-dedicated": "true"}) for at in (1, 2, 3)]
    with (
        tempfile.TemporaryDirectory(dir="/var/tmp") as scratch,
        Underlay(("c1", "client", *(each.name for each in nodes)), tag="bj") as net,
        running_fabric(Path(scratch), tag="bjob", agents=nodes, hosts=net, agent_hosts=net) as fabric,
    ):
        for enter, link in (([], net.line("c1")), (net.enter("c1"), "eth0")):
            limit = ["root", "tbf", "rate", "20mbit", "burst", "64kb", "latency", "200ms"]
            subprocess.run([*enter, "tc", "qdisc", "add", "dev", link, *limit], check=True)
        (project := Path(scratch, "project", "in")).mkdir(parents=True)

        def counters() -> tuple[int, int]:
            links = {each: psutil.net_io_counters(pernic=True)[net.line(each)] for each in net.names}
            return sum(each.bytes_recv for each in links.values()), links["c1"].bytes_recv + links["c1"].bytes_sent

        def run(*arguments: str) -> tuple[int, int]:
            """Returns the bytes that all hosts have sent, and those on the coordinator's link."""
            ctl, before = [fabric.programs / "cloudlessctl", "map", "--config", fabric.context_file], counters()
            command = [*net.enter("client"), *ctl, "-o", "json", "--overwrite", "--results", "out", *arguments]
            done = subprocess.run(command, cwd=project.parent, capture_output=True, check=True, timeout=900)
            after = counters()
            print(json.loads(done.stdout)["nodes"], file=sys.stderr)
            fabric.wait_for(lambda: not fabric.get("replicas"), what="the end of the warm containers", timeout_s=60)
            return after[0] - before[0], after[1] - before[1]

        (project.parent / "model.bin").write_bytes(os.urandom(90 * MB))
        for edit in range(2):
            script = f"import time\ntime.sleep(1)\nprint(len(open('model.bin', 'rb').read()), {edit})\n"
            (project.parent / "work.py").write_text(script)
            total, _ = run("--", "python", "work.py", ":::", *map(str, range(60)))
        report.row("after an edit, with a model of 90 MB", sample([total / 1000], "kB"), bar="1 MB", met=total < MB)
        (project.parent / "model.bin").unlink()
        for count in (30, 300):
            shutil.rmtree(project.parent / "out")
            for at in range(count):
                (project / str(at)).write_bytes(os.urandom(300 * MB // count))
            total, relayed = run("in/*", "--", "cp {} copy")
            needed, what = sample([600], "MB"), f"{count} files, 300 MB each way"
            report.row(what, sample([total / MB], "MB"), base=needed, bar="at most 1.1", met=total <= 660 * MB)
            share = sample([relayed / MB], "MB")
            report.row("  of that on the slow link", share, base=needed, bar="below 0.05", met=relayed < 30 * MB)


def photo() -> bytes:
    """Returns a JPEG of 12 megapixels and about 2 MB, as a phone's camera makes them."""
    sys.path.append(str(PACKAGES))
    from PIL import Image

    noise = [Image.effect_noise((1000, 750), 40).resize((4000, 3000), Image.Resampling.BICUBIC) for _ in "rgb"]
    for quality in range(20, 100, 2):
        Image.merge("RGB", noise).save(made := io.BytesIO(), "JPEG", quality=quality)
        if made.tell() >= 2 * MB:
            break
    return made.getvalue()


def photos(report: Report) -> None:
    worker, environment, original = conda_program("vine_worker", "ndcctools"), with_packages(), photo()
    local, taskvine, own = [], [], []
    with pool("node") as (fabric, project):
        (project / "resize.py").write_text(RESIZE)
        (project / "requirements.txt").write_text(PILLOW)
        (project / "photos").mkdir()

        def timed(command: list[str]) -> float:
            began = time.perf_counter()
            subprocess.run(command, cwd=project, env=os.environ if "map" in command else environment, check=True)
            return time.perf_counter() - began

        def checked(seconds: float) -> float:
            assert len(os.listdir(project / "small")) == PHOTOS
            shutil.rmtree(project / "small")
            (project / "small").mkdir()
            os.sync()
            return seconds

        (project / "small").mkdir()
        ctl = [str(fabric.programs / "cloudlessctl"), "map", "--config", str(fabric.context_file)]
        for _ in range(ROUNDS):
            for at in range(PHOTOS):
                (project / "photos" / f"{at}.jpg").write_bytes(original + os.urandom(16))  # readers ignore the end
            os.sync()
            loop = f"ls photos | xargs -P {CORES} -I @ {PYTHON} resize.py photos/@ small/@"
            local.append(checked(timed(["sh", "-c", loop])))
            command = [str(Path(worker).with_name("python")), "-c", UNDER_TASKVINE, worker, PYTHON, str(CORES)]
            taskvine.append(checked(printed_seconds(command, project)))
            for each in ("worker", "vine-run-info"):
                shutil.rmtree(project / each, ignore_errors=True)
            own.append(checked(timed([*ctl, "photos/*", "--merge", "--", "python", "resize.py", "{}", "small/{/}"])))
            shutil.rmtree(os.environ["XDG_STATE_HOME"])  # the journal of the merge
    what = f"{PHOTOS:,} photos"
    ratio(report, what, "xargs -P", list(zip(local, own, strict=True)), 1.15)
    ratio(report, what, "TaskVine", list(zip(taskvine, own, strict=True)), 1.0)


def photos_against_release(report: Report) -> None:
    with_packages()
    original = photo()

    def timed(programs: Path | None) -> float:
        with pool("node", programs=programs) as (fabric, project):
            (project / "resize.py").write_text(RESIZE)
            (project / "requirements.txt").write_text(PILLOW)
            for name in ("photos", "small"):
                (project / name).mkdir()
            for at in range(PHOTOS):
                (project / "photos" / f"{at}.jpg").write_bytes(original + os.urandom(16))
            mapped(fabric, project, 1, "--", "sh", "-c", ":", "resize.py")  # installs the packages
            os.sync()
            ctl, began = [fabric.programs / "cloudlessctl", "map", "--config", fabric.context_file], time.perf_counter()
            subprocess.run(
                [*ctl, "photos/*", "--merge", "--", "python", "resize.py", "{}", "small/{/}"], cwd=project, check=True
            )
            took = time.perf_counter() - began
            assert len(os.listdir(project / "small")) == PHOTOS
        return took

    rounds = [(timed(LAST.compiled_programs()), timed(None)) for _ in range(ROUNDS)]
    ratio(report, f"{PHOTOS:,} photos", f"release {LAST.version}", rounds, 1.0)


def echo(report: Report) -> None:
    def under_hyperqueue() -> float:
        with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
            return printed_seconds([PYTHON, "-c", UNDER_HYPERQUEUE, str(CORES)], Path(directory))

    with pool("node") as (fabric, project):
        rounds = [(under_hyperqueue(), mapped(fabric, project, 5000, "--", "/bin/echo")[0]) for _ in range(ROUNDS)]
    ratio(report, "5,000 times echo", "HyperQueue", rounds, 0.7)


def main() -> None:
    report = Report("map_jobs", f"Batches with files on {CORES} cores, {ROUNDS} turns")
    parts = {"bytes": moved_bytes, "photos": photos, "echo": echo, "release": photos_against_release}
    with tempfile.TemporaryDirectory(dir="/var/tmp") as state:
        os.environ["XDG_STATE_HOME"] = f"{state}/state"
        for name in sys.argv[1:] or parts:
            parts[name](report)
    report.write()


if __name__ == "__main__":
    main()
