"""From the silence of a stable node to its replica running elsewhere: a service with default settings, on containerd.

Each node is frozen (SIGSTOP) once, since a node with a record of short absences is waited for on purpose.

    .venv/bin/python test/bench/bench_replacement.py [--nodes 5]
"""

from __future__ import annotations

import argparse
import tempfile
import time
from pathlib import Path

from cloudless.api.v1 import control_pb2, types_pb2
from cloudless.config import SessionConfig
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.testing.bench import Report, sample
from cloudless.testing.fabric import running_fabric
from cloudless.testing.freezing import frozen

IMAGE = "cloudless.local/box:bench"
STABLE_S = 100  # the failure detector trusts a link after 90 s
REST_S = 15  # absences that begin within 10 s of each other count as one disconnect
MANIFEST = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web}}
spec:
  replicas: {replicas}
  placement: {{spread: [{{topologyKey: node}}]}}
  containers: [{{name: main, image: {image}, command: [sh, -c, 'trap exit TERM; sleep 100000 & wait']}}]
"""


def ready(fabric: LocalFabric) -> list[str]:
    """The node of each replica that serves."""
    found = fabric.call("WorkloadService", "ListReplicas", control_pb2.ListReplicasRequest(workload="web")).replicas
    return [r.node_id for r in found if r.status.phase == types_pb2.REPLICA_PHASE_READY and not r.stopping]


def await_mid_interval(fabric: LocalFabric, node: str) -> None:
    """Returns half way between two heartbeats. The timeout counts from the last one, so a freeze at any other moment
    would move the result by up to half an interval, which three turns do not average out."""

    def is_mid_interval() -> bool:
        views = fabric.call("NodeService", "ListNodes", control_pb2.ListNodesRequest()).nodes
        view = next(view for view in views if view.node.id == node)
        return 0.5 <= view.heartbeat_age_ms / view.heartbeat_interval_ms < 0.55

    fabric.wait_for(is_mid_interval, what="the middle of a heartbeat interval", timeout_s=30, poll_s=0.01)


def replacement_s(fabric: LocalFabric, node: str, replicas: int) -> float:
    assert node in ready(fabric)
    pid = fabric.pid(f"agent-{node}")
    await_mid_interval(fabric, node)
    began = time.monotonic()
    with frozen(pid):
        fabric.wait_for(
            lambda: sum(at != node for at in ready(fabric)) == replicas, what="a replacement", timeout_s=90, poll_s=0.02
        )
        return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, default=5)
    count = parser.parse_args().nodes
    plans = [AgentPlan(name=f"n{at}", index=at, settings={"owner-share": "0.15"}) for at in range(1, count + 1)]
    settings = {"session-silence-misses-min": str(SessionConfig().silence_misses_min)}  # test fabrics wait longer
    with (
        tempfile.TemporaryDirectory() as scratch,
        running_fabric(
            Path(scratch), tag="clrepl", agents=plans, subnet_prefix="10.197", coordinator_settings=settings
        ) as fabric,
    ):
        archive, manifest = Path(scratch, "box.tar"), Path(scratch, "web.yaml")
        build_image(archive, IMAGE, cmd=["/bin/sh"])
        manifest.write_text(MANIFEST.format(replicas=count, image=IMAGE))
        fabric.ctl("image", "import", str(archive))
        fabric.ctl("apply", "-f", str(manifest), "--wait", "--timeout", "90s")
        time.sleep(STABLE_S)
        seconds = []
        for plan in plans:
            seconds.append(replacement_s(fabric, plan.name, count))
            print(f"{plan.name}: {seconds[-1]:.2f} s")
            time.sleep(REST_S)
    report, took = Report("replacement", f"A silent node of {count}, default settings"), sample(seconds, "s")
    report.row("silence to the replacement ready", took, bar="under 3 s", met=took.median < 3)
    report.write()


if __name__ == "__main__":
    main()
