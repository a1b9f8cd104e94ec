"""The manual's autoscalers follow requests at a real ingress, and the steps of a real worker."""

import contextlib
import json
import re
import socket
import threading
from pathlib import Path

import pytest
import yaml

from cloudless.client import Client, Worker
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.network.ingress_node import require_haproxy

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("autoscaling-demand")]

GUIDE = (Path(__file__).parents[2] / "docs/autoscaling.md").read_text()
# Acknowledges a request, and answers when its body has come.
SERVER = r"""read l; printf 'HTTP/1.1 100 Continue\r\n\r\n'; while read l && [ "$l" != done ]; do :; done
printf 'HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n'"""
NODE = AgentPlan("n1", 1, runtimes=("containerd",), labels={INGRESS_LABEL: "true"})


@pytest.fixture(scope="module")
def net():
    require_containerd()
    require_haproxy()
    with Underlay(("c1", NODE.name), tag="asdm") as made:
        yield made


@pytest.fixture(scope="module")
def fabric(net, tmp_path_factory):
    root, settings = tmp_path_factory.mktemp("demand"), {"scheduler-autoscaler-period": "1s"}
    with running_fabric(
        root,
        tag="clasdm",
        agents=[NODE],
        coordinator_settings=settings,
        in_process_ctl=True,
        hosts=net,
        agent_hosts=net,
    ) as local:
        build_image(root / "box.tar", BOX)
        local.ctl("image", "import", str(root / "box.tar"))
        yield local


def apply(fabric, kind, name, **spec):
    document = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(document))


def autoscale(fabric, name, resource, **more):
    main = {
        "name": "main",
        "image": BOX,
        "command": ["nc", "-ll", "-p", "8080", "-e", "sh", "-c", SERVER],
        "readinessProbe": {"tcp": {"port": 8080}, "period": "200ms", "timeout": "60s"},
        "resources": {"requests": {"cpu": "10m", "memory": "32Mi"}},
    }
    apply(fabric, "Workload", name, containers=[main], termination={"gracePeriod": "1ms"})
    metrics = [yaml.safe_load(re.search(rf"\{{resource: {resource}.*?\}}", GUIDE)[0])]
    at_once = {"stabilizationSeconds": 0}
    apply(fabric, "Autoscaler", name, workload=name, maxReplicas=5, metrics=metrics, scaleDown=at_once, **more)


def shows(fabric, name, *texts, kind="autoscaler"):
    def shown():
        seen = " ".join(fabric.ctl("describe", kind, name).stdout.split())
        if not all(text in seen for text in texts):
            raise CloudlessError(seen)
        return True

    fabric.wait_for(shown, what=str(texts), timeout_s=90, retry=(CloudlessError,))


def test_requests_in_flight(fabric, net):
    autoscale(fabric, "web", "requests")
    shows(fabric, "web", "no ingress routes to workload web")
    apply(fabric, "Service", "front", workload="web", ports=[{"port": 80, "targetPort": 8080}])
    apply(fabric, "Ingress", "web", timeout="10m", rules=[{"host": "web.test", "service": "front", "port": 80}])
    shows(fabric, "web", "Targets: requests: 0/10")
    with contextlib.ExitStack() as stack:

        def begin(host):
            client = stack.enter_context(socket.create_connection((net.address(NODE.name), 80), timeout=60))
            client.sendall(b"POST / HTTP/1.1\r\nHost: %s\r\nContent-Length: 5\r\nExpect: 100-continue\r\n\r\n" % host)
            return client if b" 100 " in client.recv(99) else client.close()

        clients = [fabric.wait_for(lambda: begin(b"web.test"), what="a request", timeout_s=90) for _ in range(20)]
        # A new host reloads the proxy. The first requests stay in the replaced process.
        apply(fabric, "Ingress", "new", timeout="10m", rules=[{"host": "new.test", "service": "front", "port": 80}])
        clients += [fabric.wait_for(lambda: begin(b"new.test"), what="a request", timeout_s=90) for _ in range(10)]
        shows(fabric, "web", "Replicas: 3,", "Targets: requests: 10/10")
        for client in clients:
            client.sendall(b"done\n")
        shows(fabric, "web", "Replicas: 1,", "Targets: requests: 0/10")  # the idle connections do not count


def test_waiting_and_running_steps(fabric, monkeypatch):
    steps = [{"name": f"s{n}", "needs": [], "worker": {"type": "resize" if n < 12 else "mail"}} for n in range(20)]
    apply(fabric, "Workflow", "photos", steps=steps)
    monkeypatch.setenv("CLOUDLESS_CONFIG", str(fabric.context_file))
    worker, begun, finish = Worker(), threading.Event(), threading.Event()

    @worker.handler("resize")
    def resize(task):
        begun.set()
        finish.wait(300)
        return {}

    thread = threading.Thread(target=worker.run)
    with Client.from_context() as client:
        client.runs.start("photos", {})
    thread.start()
    try:
        assert begun.wait(90)
        autoscale(fabric, "resizer", "steps")
        shows(fabric, "resizer", "Replicas: 3,", "Targets: steps of resize: 4/4")
        finish.set()
        shows(fabric, "resizer", "Replicas: 1,", "Targets: steps of resize: 0/4")
    finally:
        finish.set()
        worker.stop()
        thread.join()
