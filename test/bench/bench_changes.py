"""Measures how the cost of a change grows with the fabric, on coordinators without nodes.

- The plan of one app's new image, with 10 and with 1,000 apps in its namespace, in turns: by `cloudlessctl plan`
  without the start of Python, and by the coordinator alone. Each app has two services, a volume and a restricted route.
  A project with a bind mount costs more, because the client then lists the namespace's volumes and workloads.
- `cloudlessctl apply` of 1,000 ingresses, against that of one ingress with their 1,000 routes.
"""

from __future__ import annotations

import json
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from functools import partial
from pathlib import Path

from cloudless.api.v1 import app_pb2, control_pb2
from cloudless.client import Client
from cloudless.dev.fabric import LocalFabric
from cloudless.testing.bench import Report, Sample, sample
from cloudless.testing.fabric import running_fabric

FEW, MANY = 10, 1000
PLANS = 41
APPLIES = 5
HEAD = {"apiVersion": "cloudless.dev/v1"}


def project(root: Path, number: int, version: int) -> str:
    labels = {
        f"traefik.http.routers.r{number}.rule": f"Host(`app{number}.example.org`)",
        f"traefik.http.routers.r{number}.middlewares": f"office{number}",
        f"traefik.http.middlewares.office{number}.ipallowlist.sourcerange": "10.0.0.0/8",
    }
    services = {
        "web": {"image": f"web:{version}", "expose": [80], "labels": labels},
        "db": {"image": "db:1", "volumes": ["rows:/data"]},
    }
    file = root / f"app{number}" / "compose.yaml"
    file.parent.mkdir(exist_ok=True)
    file.write_text(json.dumps({"name": f"app{number}", "services": services, "volumes": {"rows": {}}}))
    return str(file)


def planners(stack: ExitStack, root: Path, apps: int) -> tuple[Callable[[], object], Callable[[], object]]:
    """Returns the two ways to plan the change, in a new fabric with that many apps."""
    fabric = stack.enter_context(coordinator(root))
    client = stack.enter_context(Client.from_context(config_file=fabric.context_file))
    for number in range(apps):
        client.apply(Path(project(root, number, 1)), app=f"app{number}")
        if number:  # without nodes, its revision would stay on trial
            stop = control_pb2.StopWorkloadsRequest(names=[f"app{number}-web", f"app{number}-db"])
            client.call(stop, control_pb2.StopWorkloadsResponse)
    content = client.call(app_pb2.GetAppContentRequest(name="app0"), app_pb2.GetAppContentResponse).content
    for resource in content.resources:
        for container in resource.workload.spec.containers:
            container.image = container.image.replace("web:1", "web:2")
    request = app_pb2.ApplyAppRequest(metadata={"name": "app0"}, content=content, dry_run=True)
    file = project(root, 0, 2)
    return partial(fabric.ctl, "plan", "-f", file, check=False), partial(client.call, request, app_pb2.ApplyAppResponse)


def coordinator(root: Path):
    root.mkdir()
    return running_fabric(root, tag="clchange", agents=[], with_containerd=False, in_process_ctl=True)


def in_turns(actions: list[Callable[[], object]], runs: int) -> list[Sample]:
    times: list[list[float]] = [[] for _ in actions]
    for _ in range(runs + 1):
        for action, taken in zip(actions, times, strict=True):
            began = time.perf_counter()
            action()
            taken.append((time.perf_counter() - began) * 1000)
    return [sample(taken[1:]) for taken in times]


def apply_routes(root: Path, *, apart: bool) -> float:
    """Returns the milliseconds of the command, in a new fabric that has the service."""
    rules = [{"host": f"site{number}.example.org", "service": "web", "port": 80} for number in range(MANY)]
    groups = [[rule] for rule in rules] if apart else [rules]
    documents = (
        {**HEAD, "kind": "Ingress", "metadata": {"name": f"site{number}"}, "spec": {"rules": group}}
        for number, group in enumerate(groups)
    )
    with coordinator(root) as fabric:
        fabric.ctl("apply", "-f", "-", stdin="services: {web: {image: 'web:1', expose: [80]}}\nname: web")
        (root / "routes.yaml").write_text("\n---\n".join(map(json.dumps, documents)))
        began = time.perf_counter()
        LocalFabric.ctl(fabric, "apply", "-f", str(root / "routes.yaml"))
        return (time.perf_counter() - began) * 1000


def main() -> None:
    report = Report("changes", "the cost of a change, by the size of the fabric")
    with tempfile.TemporaryDirectory() as scratch:
        with ExitStack() as stack:
            few, many = (planners(stack, Path(scratch, f"apps{count}"), count) for count in (FEW, MANY))
            for what, pair in zip(
                ("cloudlessctl plan", "the coordinator's plan"), zip(few, many, strict=True), strict=True
            ):
                base, value = in_turns(list(pair), PLANS)
                report.row(f"{what}, {FEW} apps", base)
                report.row(
                    f"{what}, {MANY} apps", value, base=base, bar="at most 1.2", met=value.median <= 1.2 * base.median
                )
        turns = [
            [apply_routes(Path(scratch, f"{apart}{turn}"), apart=apart) for apart in (False, True)]
            for turn in range(APPLIES)
        ]
    base, value = (sample(times) for times in zip(*turns, strict=True))
    report.row(f"apply, one ingress with {MANY} routes", base)
    report.row(f"apply, {MANY} ingresses", value, base=base, bar="at most 2", met=value.median <= 2 * base.median)
    report.write()


if __name__ == "__main__":
    main()
