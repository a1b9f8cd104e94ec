"""Idle cost of a coordinator and of agents that each run a replica: resident memory and share of one core.

An agent of the last release runs in the same fabric, on the same Python and libraries, as the base for memory.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from unittest import mock

from cloudless.dev import containerd
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing.bench import Report, cpu_s, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.last_release import LAST

ROOT = Path(__file__).parents[2]
SETTLE_S = 22.0  # an agent releases its startup memory after 10 quiet seconds
MEASURE_S = 20.0
BOX = "cloudless.local/box:bench"
MANIFEST = f"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: idle}}
spec:
  replicas: 2
  placement: {{antiAffinity: [{{topologyKey: node, required: true}}]}}
  containers: [{{name: main, image: {BOX}, command: [sleep, '100000']}}]
"""


def status_mib(pid: int, field: str) -> float:
    for line in Path(f"/proc/{pid}/status").read_text().splitlines():
        if line.startswith(f"{field}:"):
            return int(line.split()[1]) / 1024
    raise ProcessLookupError(pid)


def built(commit: str) -> Path:
    """The source of a commit with its C extensions; kept for the next run."""
    tree = Path("/var/tmp", f"cloudless-{os.getuid()}-{commit}")
    tree.mkdir(mode=0o700, exist_ok=True)
    if tree.is_symlink() or tree.stat().st_uid != os.getuid():
        sys.exit(f"{tree} belongs to another user; remove it")
    if not (tree / "built").exists():
        archive = subprocess.run(["git", "-C", str(ROOT), "archive", commit], stdout=subprocess.PIPE)
        if archive.returncode:
            sys.exit(f"this benchmark needs a git checkout that has the commit {commit}")
        subprocess.run(["tar", "-x", "-C", str(tree)], input=archive.stdout, check=True)
        subprocess.run([sys.executable, "setup.py", "-q", "build_ext", "--inplace"], cwd=tree, check=True)
        (tree / "built").touch()
    return tree


def compile_tree(top: Path) -> None:
    """Compiling bytecode at startup would add megabytes of resident memory."""
    packages = [str(top / name) for name in ("cloudless", "agent", "coordinator")]
    subprocess.run([sys.executable, "-m", "compileall", "-q", *packages], check=True)


def start_released(fabric: LocalFabric, plan: AgentPlan, programs: Path) -> None:
    with mock.patch.object(fabric, "programs", programs):
        fabric.start_agent(plan)
    fabric.wait_for(lambda: plan.name in fabric.ready_nodes(), what="the release's node", process=f"agent-{plan.name}")
    assert LAST.commit in Path(f"/proc/{fabric.pid(f'agent-{plan.name}')}/maps").read_text()


def main() -> None:
    argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter).parse_args()
    if reason := containerd.missing():
        sys.exit(f"this benchmark needs containers: {reason}")
    release, programs, old = LAST.commit, LAST.compiled_programs(), AgentPlan(name="old", index=2)
    report = Report("idle", "Idle cost, one coordinator and agents with one running replica each")
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(Path(scratch), tag="clidle", agents=[AgentPlan("n1", 1)], subnet_prefix="10.203") as fabric,
    ):
        try:
            start_released(fabric, old, programs)
            archive = Path(scratch) / "box.tar"
            build_image(archive, BOX, cmd=["/bin/sh"])
            fabric.ctl("image", "import", str(archive))
            fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=MANIFEST)
            time.sleep(SETTLE_S)
            measure(report, {name: fabric.pid(name) for name in ("agent-old", "agent-n1", "coordinator")}, release)
        finally:
            fabric.stop("agent-old")
            fabric.purge_agent(old)
    report.write()


def measure(report: Report, pids: dict[str, int], release: str) -> None:
    before = {name: cpu_s(pid) for name, pid in pids.items()}
    time.sleep(MEASURE_S)
    used = {name: 100 * (cpu_s(pid) - before[name]) / MEASURE_S for name, pid in pids.items()}
    for what, field in (("memory", "VmRSS"), ("memory without files", "RssAnon")):
        base, ours = (sample([status_mib(pids[name], field)], "MiB") for name in ("agent-old", "agent-n1"))
        bar = "at most 1.1 and under 80 MiB" if field == "VmRSS" else ""
        report.row(f"agent at {release} {what}", base)
        report.row(f"agent-n1 {what}", ours, base=base, bar=bar, met=ours.median <= min(1.1 * base.median, 80))
    report.row("agent-n1 CPU", sample([used["agent-n1"]], "%"), bar="under 1 % of a core", met=used["agent-n1"] < 1)
    report.row("coordinator memory", sample([status_mib(pids["coordinator"], "VmRSS")], "MiB"))
    report.row("coordinator CPU", sample([used["coordinator"]], "%"))


if __name__ == "__main__":
    main()
