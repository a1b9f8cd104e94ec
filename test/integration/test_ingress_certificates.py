"""Two real ingress nodes get certificates from Pebble, which validates through their proxies."""

from __future__ import annotations

import json
import re
import socket
import ssl
import urllib.request
from pathlib import Path

import pytest

from cloudless.dev.fabric import AgentPlan
from cloudless.host import dns
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.addresses import free_port
from cloudless.testing.fabric import running_fabric
from cloudless.testing.network.ingress_node import require_haproxy
from cloudless.testing.network.pebble import running_pebble

pytestmark = [pytest.mark.xdist_group("ingress-certificates"), pytest.mark.timeout(600)]

DEPLOYMENTS = Path(__file__).parents[2] / "deployments"
LIFETIME_S = 12
NODES = {"one.example.org": "127.0.0.1", "two.example.org": "127.0.0.2"}  # each name leads the CA to another node
BROKEN, PRIVATE = "broken.example.org", "web.internal"
MANIFEST = f"""\
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: web}}
spec: {{workload: web, ports: [{{port: 80}}]}}
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {{name: web}}
spec:
  rules: {json.dumps([{"host": host, "service": "web"} for host in (BROKEN, *NODES, PRIVATE)])}
"""


@pytest.fixture(scope="module")
def world(tmp_path_factory):
    require_haproxy()
    directory, https = tmp_path_factory.mktemp("certificates"), free_port()
    with running_pebble(directory / "pebble", lifetime_s=LIFETIME_S) as pebble:
        for host, address in {**NODES, BROKEN: "127.0.0.3"}.items():
            pebble.point(host, address)
        listeners = [
            {"ingress-listen": f"{address}:{pebble.http_port}", "ingress-https-listen": f"{address}:{https}"}
            for address in NODES.values()
        ]
        agents = [
            AgentPlan(f"n{at}", at, runtimes=("process",), labels={INGRESS_LABEL: "true"}, settings=settings)
            for at, settings in enumerate(listeners, start=1)
        ]
        settings = {
            re.sub("_+", "-", name): str(value).replace("True", "true") for name, value in pebble.settings.items()
        }
        with running_fabric(
            directory,
            tag="clacme",
            agents=agents,
            with_containerd=False,
            coordinator_settings=settings | {"acme-retry": "1s", "session-silence-misses-min": "60"},
            in_process_ctl=True,
        ) as fabric:
            fabric.ctl("apply", "-f", "-", stdin=MANIFEST)
            yield fabric, pebble, https


def shared_serial(world, host, roots, *, other_than=""):
    """Waits until both nodes present one certificate that the roots verify for the host."""
    fabric, _, https = world
    context = ssl.create_default_context(cadata=roots)

    def presented(address):
        with (
            socket.create_connection((address, https), 60) as raw,
            context.wrap_socket(raw, server_hostname=host) as tls,
        ):
            return tls.getpeercert()["serialNumber"]

    def shared():
        serials = set(map(presented, NODES.values()))
        return serials.pop() if len(serials) == 1 and other_than not in serials else ""

    return fabric.wait_for(shared, what=f"a certificate for {host}", timeout_s=180, retry=(OSError,))


def status_of(fabric, host):
    certificates = fabric.get("ingresses")[0]["status"].get("certificates", ())
    return next((each for each in certificates if each["host"] == host), {})


def test_a_failing_challenge_is_explained_and_succeeds_once_the_name_is_corrected(world, monkeypatch):
    fabric, pebble, _ = world
    monkeypatch.setattr(dns, "addresses_of", lambda name: {"127.0.0.1"})
    fabric.wait_for(lambda: "could not validate" in status_of(fabric, BROKEN).get("lastError", ""), what="the failure")

    def explains(*command):
        said = fabric.ctl(*command, check=False).stdout
        return all(text in said for text in (BROKEN, "127.0.0.3", "port 80"))

    fabric.wait_for(lambda: explains("describe", "ingress", "web"), what="the cause in describe")
    fabric.wait_for(lambda: explains("doctor"), what="the cause in doctor")  # it gives a coordinator only seconds
    pebble.point(BROKEN, "127.0.0.2")
    shared_serial(world, BROKEN, pebble.root_pem())


def test_both_nodes_share_each_order_and_its_renewal(world):
    fabric, pebble, _ = world
    first = {host: shared_serial(world, host, pebble.root_pem()) for host in NODES}
    for host in NODES:
        shared_serial(world, host, pebble.root_pem(), other_than=first[host])
    events = json.loads(fabric.ctl("events", "-o", "json", "--limit", "1000").stdout)["items"]
    for host in NODES:
        # Only a stall makes an attempt fail. No order is placed while another is open.
        words = [
            each["type"] for each in events if each["type"].startswith("certificate.") and host in each["description"]
        ]
        assert "certificate.renewed" in words
        assert "certificate.ordered certificate.ordered" not in " ".join(words)


def test_the_trust_bundle_verifies_a_private_name(world):
    assert shared_serial(world, PRIVATE, world[0].ctl("auth", "bundle").stdout)


def test_panels_and_alerts_ask_for_ingress_metrics_that_exist(world):
    fabric, _, _ = world
    files = (DEPLOYMENTS / "grafana/dashboards/network.json", DEPLOYMENTS / "prometheus/alerts.yml")
    asked = {name for file in files for name in re.findall(r"cloudless_ingress_\w+", file.read_text())}
    assert len(asked) > 8
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def declared():
        pages = (opener.open(f"http://{each['targets'][0]}/metrics", timeout=60) for each in fabric.scrape_targets())
        return {name for page in pages for name in re.findall(r"# TYPE (\w+)", page.read().decode())}

    fabric.wait_for(lambda: asked <= declared(), what="every metric", retry=(OSError,))
