"""The usage history of a real container under a known load, through a real ingress, across the leader's death."""

from __future__ import annotations

import asyncio
import json
import time
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.addresses import free_port
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.network.ingress_node import ask, require_haproxy

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.timeout(900)]

IMAGE = "cloudless.local/usage:test"
PAGE_BYTES, REQUESTS = 100_000, 120
MANIFEST = f"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web}}
spec:
  termination: {{gracePeriod: 1s}}
  containers:
    - name: main
      image: {IMAGE}
      command: [/bin/busybox, httpd, -f, -p, "8080", -h, /www]
      ports: [{{name: http, containerPort: 8080}}]
    - name: spin
      image: {IMAGE}
      command: [sh, -c, "while :; do :; done"]
      resources: {{requests: {{cpu: 50m}}, limits: {{cpu: 50m}}}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: web}}
spec: {{workload: web, ports: [{{name: http, port: 80, targetPort: http}}]}}
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {{name: web}}
spec: {{rules: [{{host: web.test, service: web, port: http}}]}}
"""


def points(fabric: LocalFabric, kind: str) -> list[dict]:
    items = json.loads(fabric.ctl("top", kind, "--since", "1h", "-o", "json").stdout)["items"]
    return items[0]["points"] if items else []


def total(found: list[dict], field: str) -> float:
    return 60 * sum(point.get(field, 0) for point in found)


def test_a_known_load_is_recorded_and_survives_the_leader(tmp_path: Path) -> None:
    require_containerd()
    require_haproxy()
    port = free_port()
    plan = AgentPlan("n1", 1, labels={INGRESS_LABEL: "true"}, settings={"ingress-listen": f"127.0.0.1:{port}"})
    options = {"tag": "clusage", "coordinators": 3, "in_process_ctl": True}
    with running_fabric(tmp_path, agents=[plan], **options) as fabric:
        build_image(tmp_path / "image.tar", IMAGE, files={"www/index.html": "x" * PAGE_BYTES})
        fabric.ctl("image", "import", str(tmp_path / "image.tar"))
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", stdin=MANIFEST)
        fabric.wait_for(lambda: points(fabric, "replicas"), what="the first sample", timeout_s=180)
        for _ in range(REQUESTS):
            assert len(asyncio.run(ask(port, "web.test")).body) == PAGE_BYTES
        ended_ms = time.time() * 1000
        fabric.kill_coordinator(fabric.leader())
        fabric.leader()
        later = lambda: points(fabric, "replicas")[-1]["timeMs"] + 60_000 > ended_ms  # noqa: E731
        fabric.wait_for(later, what="the minute of the load", timeout_s=180)
        for kind in ("nodes", "workloads", "replicas"):
            assert total(points(fabric, kind), "requestsPerS") == pytest.approx(REQUESTS, rel=0.1)
        found = points(fabric, "workloads")
        assert total(found, "sentBytesPerS") == pytest.approx(REQUESTS * PAGE_BYTES, rel=0.15)
        assert 25 < found[-1]["cpuMillis"] < 80
        assert 100_000 < found[-1]["memoryBytes"] < 50 * 2**20
