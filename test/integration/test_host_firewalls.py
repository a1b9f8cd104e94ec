"""Two agents under real firewalls with their default settings: ufw on n1, firewalld on n2.

Either the replicas' traffic passes, or `network doctor` names the rule that blocks it and a command. The tests run that
command as it is printed.
"""

import contextlib
import json
import socket
from types import SimpleNamespace

import pytest

from cloudless.agent.network import namespaces
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures import firewalls
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.network.dns import ask, read_answer

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.xdist_group("mesh"), pytest.mark.timeout(400)]

BOX = "cloudless.local/box:test"
PLANS = [AgentPlan(f"n{at}", at, settings={"runtime-subnet": "", "owner-share": "0.3"}) for at in (1, 2)]
MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: pair}}
spec:
  replicas: 2
  placement: {{antiAffinity: [{{workload: pair, topologyKey: node, required: true}}]}}
  termination: {{gracePeriod: 1s}}
  containers:
    - name: main
      image: {BOX}
      command: [httpd, -f, -p, "8080", -h, /tmp]
      ports: [{{name: http, containerPort: 8080, hostPort: 3081}}]
      readinessProbe: {{tcp: {{port: http}}, period: 1s}}
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: pair}}
spec: {{workload: pair, ports: [{{port: 80, targetPort: http}}]}}
"""
QUESTION = ask("pair.default.svc.cloudless")
ALL = {"dns/udp", "dns/tcp", "to peer", "from peer", "outbound", "host port"}


class Site:
    def __init__(self, fabric, net):
        self.fabric, self.net = fabric, net
        self.replicas = {found["nodeId"]: found for found in fabric.get("replicas")}

    def socket(self, node, kind=socket.SOCK_STREAM):
        """In the network of the node's replica; of c1, which has no firewall, in that of the host."""
        if node == "c1":
            path = self.net.enter(node)[1].removeprefix("--net=")
        else:
            path = self.fabric.directory / "agents" / node / "netns" / self.replicas[node]["id"]
        return namespaces.inside(path, lambda: socket.socket(socket.AF_INET, kind))

    def working(self, node, *, timeout_s=1.5):
        """Which kinds of traffic of the node's replica get through."""
        peer = "n2" if node == "n1" else "n1"
        own, other = (self.replicas[name]["status"]["address"] for name in (node, peer))
        resolver = (own.rpartition(".")[0] + ".1", 53)
        found = set()
        with self.socket("c1") as outside:
            outside.bind((self.net.address("c1"), 0))
            outside.listen()
            for name, source, target in (
                ("dns/udp", node, resolver),
                ("dns/tcp", node, resolver),
                ("to peer", node, (other, 8080)),
                ("from peer", peer, (own, 8080)),
                ("outbound", node, outside.getsockname()),
                ("host port", "c1", (self.net.address(node), 3081)),
            ):
                kind = socket.SOCK_DGRAM if name == "dns/udp" else socket.SOCK_STREAM
                with self.socket(source, kind) as client, contextlib.suppress(OSError):
                    client.settimeout(timeout_s)
                    client.connect(target)
                    if name == "dns/udp":
                        client.send(QUESTION)
                        assert read_answer(client.recv(4096)).records
                    found.add(name)
        return found

    def doctor(self, node):
        """Its findings about firewalls."""
        done = self.fabric.ctl("network", "doctor", node, "-o", "json", check=False)
        return [each for each in json.loads(done.stdout) if each["check"] == "firewall" and each["level"] != "ok"]

    def repair(self, host, findings):
        for finding in findings:
            host.run(finding["remedy"].partition(": ")[2])


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    """With firewalld repaired as the doctor advised; `before` has the state of n2 until then."""
    require_containerd()
    firewalls.require_firewalls()
    with (
        Underlay(("c1", "n1", "n2"), tag="fwl") as net,
        firewalls.ufw(net.enter("n1")) as ufw,
        firewalls.firewalld(net.enter("n2")) as firewalld,
        running_fabric(
            tmp_path_factory.mktemp("fw"),
            tag="clfwl",
            agents=PLANS,
            hosts=net,
            agent_hosts=net,
            coordinator_settings={"session-silence-misses-min": "15"},  # no link fails: a silent agent is only stalled
        ) as fabric,
    ):
        build_image(fabric.directory / "box.tar", BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(fabric.directory / "box.tar"))
        (fabric.directory / "pair.yaml").write_text(MANIFEST)
        fabric.ctl("apply", "-f", str(fabric.directory / "pair.yaml"), "--wait", "--timeout", "90s")
        ping = ("network", "ping", "n1", "n2", "-c", "1")
        fabric.wait_for(lambda: fabric.ctl(*ping, check=False).returncode == 0, what="a path to n2", timeout_s=60)
        made = Site(fabric, net)
        made.ufw, made.firewalld = ufw, firewalld
        made.before = SimpleNamespace(working=made.working("n2"), findings=made.doctor("n2"))
        made.repair(firewalld, made.before.findings)
        yield made


def test_under_firewalld_the_doctor_names_the_rules_and_its_command_repairs_them(site):
    assert site.before.working == {"host port"}
    (finding,) = site.before.findings
    assert finding["level"] == "problem"
    for words in ("firewalld", "filter_INPUT", "filter_FORWARD", "reject with icmpx admin-prohibited", "DNS"):
        assert words in finding["text"]
    assert "published ports" not in finding["text"]
    assert site.working("n2", timeout_s=30) == ALL
    assert site.doctor("n2") == []


def test_under_ufw_names_and_traffic_work_and_the_host_stays_closed(site):
    assert site.working("n1", timeout_s=30) == ALL
    assert site.doctor("n1") == []
    gateway = site.replicas["n1"]["status"]["address"].rpartition(".")[0] + ".1"
    with site.socket("n1") as client:
        client.settimeout(1)
        with pytest.raises(TimeoutError):  # without ufw, a closed port refuses
            client.connect((gateway, 54))
    assert "--dport 53" in site.ufw.run("iptables -S INPUT"), "iptables can still read its table"
    site.ufw.run("ufw reload")
    site.fabric.wait_for(lambda: site.working("n1") == ALL, what="traffic after a reload", timeout_s=60)


def test_under_ufw_replicas_reach_the_s3_gateway_and_nodes_the_chunks_through_the_overlay(site):
    site.fabric.ctl("bucket", "create", "photos")
    data = site.fabric.directory / "agents" / "n1"
    gateway = site.replicas["n1"]["status"]["address"].rpartition(".")[0] + ".1"

    def get(client, address, path):
        with client:
            client.settimeout(10)
            client.connect(address)
            client.sendall(f"GET {path} HTTP/1.1\r\nHost: node\r\nConnection: close\r\n\r\n".encode())
            return client.makefile().read()

    def probed():
        host, _, port = json.loads((data / "listen.json").read_text())["metrics"].partition(":")
        on_n1 = namespaces.inside(site.net.enter("n1")[1].removeprefix("--net="), socket.socket)
        return 'cloudless_storage_holder_requests_total{result="ok"}' in get(on_n1, (host, int(port)), "/metrics")

    answer = site.fabric.wait_for(lambda: get(site.socket("n1"), (gateway, 8448), "/"), what="S3", retry=(OSError,))
    assert answer.startswith("HTTP/1.1 403")
    site.fabric.wait_for(probed, what="a request of n2", timeout_s=120, poll_s=0.5, retry=(OSError,))
    with site.socket("c1") as outside:
        outside.settimeout(0.5)
        with pytest.raises(TimeoutError):
            outside.connect((site.net.address("n1"), 8446))


def test_where_ufw_rejects_the_doctor_names_the_rules_and_its_command_repairs_them(site):
    site.ufw.run("ufw default reject routed && ufw deny 53")
    assert site.working("n1", timeout_s=0.5) == set()
    (finding,) = site.doctor("n1")
    assert finding["level"] == "problem"
    for words in ("-A ufw-user-input -p udp -m udp --dport 53 -j DROP", "-A ufw-reject-forward -j REJECT"):
        assert words in finding["text"]
    site.repair(site.ufw, [finding])
    assert site.working("n1", timeout_s=30) == ALL
    assert site.doctor("n1") == []
