"""Replicas on different hosts reach each other by address, through two real agents in separate network namespaces.

The tests cover ping, TCP and UDP, an address change and a killed agent. Only one agent uses the fast path.
"""

import contextlib
import json
import os
import socket
import subprocess
import sys
import time

import pytest

from cloudless.agent.network import namespaces
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_image
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.underlay import Underlay

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("mesh"), pytest.mark.timeout(300)]

ETH_P_IP, ETH_P_ALL = 0x0800, 0x0003
BOX = "cloudless.local/box:test"
PLANS = [
    AgentPlan(name, at, settings={"runtime-subnet": "", "owner-share": "0.3", "mesh-fast-path": fast})
    for at, name, fast in ((1, "n1", "true"), (2, "n2", "false"))
]
MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: pair}}
spec:
  disruption: {{offlineGrace: 2m}}  # `auto` would replace the replica of a killed agent after 1.5 s
  replicas: 2
  placement: {{antiAffinity: [{{workload: pair, topologyKey: node, required: true}}]}}
  termination: {{gracePeriod: 1s}}
  containers:
    - name: main
      image: {BOX}
      command: [/bin/sh, -c, "mkdir /tmp/www; hostname > /tmp/www/index.html; exec httpd -f -p 8080 -h /tmp/www"]
      ports: [{{name: http, containerPort: 8080}}]
      readinessProbe: {{http: {{path: /, port: http}}, period: 1s}}
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}}}
      securityContext: {{capabilities: {{add: [NET_RAW]}}}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: pair}}
spec: {{workload: pair, ports: [{{port: 80, targetPort: http, nodePort: 3080}}], ipFamilies: [IPv4, IPv6]}}
"""
# An echo server, which prints a line when it is listening.
CALLER = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: caller}
spec:
  placement: {nodeSelector: {node: n1}}
  containers:
    - name: main
      process: [/bin/sleep, "100000"]
      env: [{name: http_proxy, value: $(CLOUDLESS_PROXY)}]
      resources: {requests: {cpu: 20m, memory: 16Mi}}
  termination: {gracePeriod: 1s}
"""
ECHO = """
import socket, sys
kind = socket.SOCK_STREAM if sys.argv[1] == "tcp" else socket.SOCK_DGRAM
here = socket.socket(socket.AF_INET6, kind)
here.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
here.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
here.bind(("::", 7000))
if kind == socket.SOCK_STREAM:
    here.listen()
    print("ready", flush=True)
    here, _ = here.accept()
    while data := here.recv(65536):
        here.sendall(data)
else:
    print("ready", flush=True)
    while True:
        data, sender = here.recvfrom(65536)
        here.sendto(data, sender)
"""
ASK_BY_NAME = """
import socket, sys, urllib.request
from cloudless.testing.network.dns import ask, read_answer
resolver = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
resolver.settimeout(20)
resolver.connect((sys.argv[1], 53))
resolver.send(ask("pair.default.svc.cloudless"))
(address,) = read_answer(resolver.recv(4096)).records
print(urllib.request.urlopen(f"http://{address}/", timeout=20).read().decode())
"""
# Sends each input line and prints the reply. It reads while it sends, because the peer replies at once and the buffers
# would otherwise fill up.
ASK = """
import socket, sys, threading
kind = socket.SOCK_STREAM if sys.argv[1] == "tcp" else socket.SOCK_DGRAM
there = socket.socket(socket.AF_INET6 if ":" in sys.argv[2] else socket.AF_INET, kind)
there.settimeout(40)
there.connect((sys.argv[2], 7000))
for line in sys.stdin:
    data, got = line.strip().encode() * int(sys.argv[3]), b""
    threading.Thread(target=there.sendall, args=(data,)).start()
    while len(got) < len(data):
        got += there.recv(65536)
    print("same" if got == data else "other", there.getsockname()[0], flush=True)
"""


class Replica:
    def __init__(self, fabric, found):
        self.id, self.node, self.address = found["id"], found["nodeId"], found["status"]["address"]
        self.namespace = fabric.directory / "agents" / self.node / "netns" / self.id
        told = [*f"nsenter --net={self.namespace} -- ip -6 -o addr show eth0 scope global".split()]
        self.ipv6 = subprocess.run(told, capture_output=True, text=True, check=True).stdout.split()[3].partition("/")[0]

    def runs(self, program, *arguments):
        """Runs a program in the replica's network namespace."""
        command = ["nsenter", f"--net={self.namespace}", "--", sys.executable, "-c", program, *arguments]
        return subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1)


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_containerd()
    with (
        Underlay(("c1", "n1", "n2"), tag="ovl") as net,
        running_fabric(
            tmp_path_factory.mktemp("overlay"), tag="clovl", agents=PLANS, hosts=net, agent_hosts=net
        ) as local,
    ):
        box = local.directory / "box.tar"
        build_image(box, BOX, cmd=["/bin/sh"])
        local.ctl("image", "import", str(box))
        manifest = local.directory / "pair.yaml"
        manifest.write_text(MANIFEST)
        local.ctl("apply", "-f", str(manifest), "--wait", "--timeout", "60s")
        local.net = net
        yield local


@pytest.fixture
def pair(fabric):
    one, two = sorted((Replica(fabric, found) for found in fabric.get("replicas")), key=lambda replica: replica.node)
    return one, two


class Tap:
    """Captures all IPv4 packets on a link of this machine or of a network namespace."""

    def __init__(self, link, *, namespace=None):
        def opened():
            return socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0)

        self._socket = namespaces.inside(namespace, opened) if namespace else opened()
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 2**22)
        self._socket.bind((link, ETH_P_ALL))

    def packets(self):
        """The packets captured so far."""
        self._socket.settimeout(0.2)
        with contextlib.suppress(TimeoutError):
            while True:
                packet, (_, protocol, *_) = self._socket.recvfrom(65536)
                if protocol == ETH_P_IP:
                    yield packet

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self._socket.close()


def ping(fabric, source, target, *options):
    return fabric.ctl("exec", source.id, "--", "ping", "-c", "3", *options, target.address)


class Conversation:
    """One connection between two replicas, which echoes lines of any length."""

    def __init__(self, kind, source, target, *, times=1, ipv6=False):
        self.source = source.ipv6 if ipv6 else source.address
        self.server = target.runs(ECHO, kind)
        assert self.server.stdout.readline() == "ready\n"
        self.client = source.runs(ASK, kind, target.ipv6 if ipv6 else target.address, str(times))

    def says(self, line):
        self.client.stdin.write(f"{line}\n")
        assert self.client.stdout.readline() == f"same {self.source}\n"

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in (self.client, self.server):
            process.kill()
            process.wait()
            process.stdin.close()
            process.stdout.close()


def test_replicas_on_different_nodes_reach_each_other(fabric, pair):
    one, two = pair
    assert one.address.startswith("10.160.")
    assert one.address.rpartition(".")[0] != two.address.rpartition(".")[0]
    assert "3 packets received" in ping(fabric, one, two).stdout
    assert "3 packets received" in ping(fabric, two, one, "-s", "20000").stdout
    with Conversation("tcp", one, two, times=200_000) as tcp:
        tcp.says("hello")
    with Conversation("udp", two, one, times=280) as udp:  # 1400 bytes: larger than a packet between the nodes
        udp.says("hello")
    shown = fabric.ctl("network", "path", "n1", "n2").stdout
    assert shown.startswith(f"n1 reaches n2 directly at {fabric.net.address('n2')}:"), shown
    described = fabric.ctl("describe", "node", "n2").stdout
    assert f"{fabric.net.address('n2')}:" in described
    for name, fast in (("n1", "overlay.fast-path yes -"), ("n2", "overlay.fast-path no disabled: mesh.fast_path")):
        lines = fabric.ctl("describe", "node", name).stdout.splitlines()
        assert fast in [" ".join(line.split()) for line in lines]


def test_overlay_traffic_is_encrypted_on_the_underlay(fabric, pair):
    """Only QUIC passes between the nodes. As a control, the plaintext is visible on the replicas' own links."""
    one, two = pair
    ends = {socket.inet_aton(fabric.net.address(name)) for name in ("n1", "n2")}
    with Tap(fabric.net.line("n1")) as between, Tap("eth0", namespace=one.namespace) as within:
        for kind in ("tcp", "udp"):
            with Conversation(kind, one, two, times=80) as conversation:
                conversation.says("attack-at-dawn")
        carried = [packet for packet in between.packets() if {packet[12:16], packet[16:20]} == ends]
        assert sum(map(len, carried)) > 4 * 80 * len("attack-at-dawn"), "all of it went there and back"
        assert {packet[9] for packet in carried} == {socket.IPPROTO_UDP}
        assert not any(b"attack" in packet or b"dawn" in packet for packet in carried)
        assert any(b"attack-at-dawn" in packet for packet in within.packets())


def test_replicas_and_services_have_ipv6_as_well(fabric, pair):
    one, two = pair

    def within(*command):
        return fabric.ctl("exec", one.id, "--", *command).stdout.strip()

    found = [line.split()[-1] for line in within("nslookup", "pair.default.svc.cloudless").splitlines() if "fd" in line]
    (virtual,) = {address for address in found if ":" in address}
    assert {within("wget", "-qO-", f"http://[{virtual}]/") for _ in range(4)} == {one.id, two.id}
    with Conversation("tcp", one, two, times=200_000, ipv6=True) as tcp:
        tcp.says("hello")
    with Conversation("udp", two, one, times=280, ipv6=True) as udp:
        udp.says("hello")
    assert "3 packets received" in within("ping", "-6", "-c", "3", "-s", "20000", two.ipv6)


def test_service_routes_to_replicas_on_other_nodes(fabric, pair):
    one, two = pair
    answers = {fabric.ctl("exec", one.id, "--", "wget", "-qO-", "http://pair").stdout.strip() for _ in range(4)}
    assert answers == {one.id, two.id}


def test_a_process_reaches_replicas_on_other_nodes(fabric, pair):
    fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=CALLER)
    try:
        (caller,) = (each["id"] for each in fabric.get("replicas") if each["workload"] == "caller")
        asks = "import urllib.request; print(urllib.request.urlopen('http://pair/', timeout=20).read().decode())"
        asking = ("exec", caller, "--", "/usr/bin/python3", "-c", asks)
        assert {fabric.ctl(*asking).stdout.strip() for _ in range(4)} == {replica.id for replica in pair}
        assert "port.reached" not in fabric.log_file("coordinator").read_text(), "not through a coordinator"
    finally:
        fabric.ctl("delete", "workload/caller", "--wait", "--timeout", "60s")


def test_node_port_routes_external_traffic_to_replicas_on_all_nodes(fabric, pair):
    asks = "import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1], timeout=20).read().decode().strip())"
    for name in ("n1", "n2"):
        command = [*fabric.net.enter("c1"), sys.executable, "-c", asks, f"http://{fabric.net.address(name)}:3080"]
        answers = {subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip() for _ in range(2)}
        assert answers == {replica.id for replica in pair}


def test_remote_host_is_unreachable_from_replicas(fabric, pair):
    one, two = pair
    gateway = f"{two.address.rpartition('.')[0]}.1"
    host = subprocess.Popen(
        [*fabric.net.enter("n2"), sys.executable, "-c", ECHO, "tcp"], stdout=subprocess.PIPE, text=True
    )
    try:
        assert host.stdout.readline() == "ready\n"
        asks = "import socket, sys; socket.create_connection((sys.argv[1], 7000), timeout=float(sys.argv[2]))"
        for source, reaches in ((one, False), (two, True)):
            client = source.runs(asks, gateway, "20" if reaches else "1")
            client.communicate()
            assert (client.returncode == 0) is reaches
    finally:
        host.kill()
        host.communicate()


def wait_for_way(fabric):
    """Newly started agents take a moment to join the network."""
    ping = ("network", "ping", "n1", "n2", "-c", "1")
    fabric.wait_for(lambda: fabric.ctl(*ping, check=False).returncode == 0, what="a way to n2", timeout_s=60)


def doctor(fabric, *node):
    """The exit status, and the level and text of each failed check."""
    done = fabric.ctl("network", "doctor", *node, "-o", "json", check=False)
    found = [each for each in json.loads(done.stdout) if each["level"] != "ok"]
    return done.returncode, {each["check"]: (each["level"], each["text"]) for each in found}


def test_node_connectivity_and_failure_reasons_are_reported(fabric, pair):
    quickly = ("-c", "2", "--interval", "100ms")
    for target, way in (("n2", "directly at"), ("default/pair", "ms"), (f"replica/{pair[1].id}", "ms")):
        shown = fabric.ctl("network", "ping", "n1", target, *quickly).stdout
        assert way in shown, shown
        assert "2 sent, 2 answered, 0 % lost" in shown, shown
    fabric.wait_for(lambda: doctor(fabric) == (0, {}), what="no finding")  # a stalled node's probe counts as lost

    def broken(*rule):
        command = ["nft", "add", "rule", "inet", "cuts", "input", *rule, "drop"]
        subprocess.run([*fabric.net.enter("n1"), *command], check=True)

    try:
        broken("udp", "length", ">", "1250")
        assert doctor(fabric, "n1") == (
            1,
            {"mtu": ("problem", "packets of 1280 bytes do not arrive at n2, but small ones do")},
        )
        broken("meta", "l4proto", "udp")
        code, found = doctor(fabric, "n1")
        assert code == 1
        assert found["coordinators"] == ("problem", f"no answer over UDP from {fabric.address()}")
        assert found["peers"][0] == "problem"
        assert found["peers"][1].startswith("no path to n2: ")
        lost = fabric.ctl("network", "ping", "n1", "n2", *quickly, check=False)
        assert (lost.returncode, lost.stdout.splitlines()[-1]) == (1, "2 sent, 0 answered, 100 % lost")
    finally:
        fabric.net.heal()
    wait_for_way(fabric)


def test_a_connection_survives_another_address_and_a_killed_agent(fabric, pair):
    one, two = pair

    def sessions():
        lines = fabric.log_file("agent-n2").read_text().split("\n")[:-1]
        return [json.loads(line) for line in lines if '"session.established"' in line]

    with Conversation("tcp", one, two) as tcp:
        tcp.says("before")
        earlier = len(sessions())
        fabric.net.readdress("n2")
        tcp.says("from another address")
        new = fabric.wait_for(lambda: sessions()[earlier:], what="a session from the new address", timeout_s=60)
        assert new[0]["rotation"], "the agent waited for its old session to time out"
        fabric.kill("agent-n1")
        fabric.start_agent(PLANS[0])
        tcp.says("after the agent was killed")
    links = subprocess.run([*fabric.net.enter("n1"), "ip", "-j", "link"], capture_output=True, text=True, check=True)
    assert len([link for link in json.loads(links.stdout) if link["ifname"].endswith("-m")]) == 1


@pytest.mark.soak
def test_connection_survives_a_partition_and_a_lossy_link(fabric, pair):
    """Nodes without a direct path use the coordinator as a relay. A connection to an unplugged node waits for its
    return."""
    one, two = pair
    with Conversation("tcp", one, two, times=500) as tcp:
        try:
            tcp.says("before")
            fabric.net.split(["n1"], ["n2"])
            tcp.says("around the cut")
            fabric.net.heal()
            tcp.says("healed")
            fabric.net.unplug("n2")
            time.sleep(5)
            fabric.net.plug("n2")
            tcp.says("the cable is back")
            fabric.net.lose("n2", 10)
            for number in range(20):
                tcp.says(f"{number}: a tenth is lost each way")
        finally:
            fabric.net.heal()
    wait_for_way(fabric)

    def answers(caller):
        return {fabric.ctl("exec", caller.id, "--", "wget", "-qO-", "http://pair").stdout.strip() for _ in range(4)}

    # An exec on n2 needs its session. Until that has recovered, n2 can still be declared unreachable.
    fabric.wait_for(
        lambda: answers(two) == answers(one) == {one.id, two.id},
        what="the service to lead to both again",
        timeout_s=60,
        retry=(CloudlessError,),
    )


def test_connections_and_dns_work_without_coordinators(fabric, pair):
    """Lasts `OFFLINE_S` (120 in `make chaos`). An agent is killed meanwhile, and finds its peers from its saved
    state."""
    one, two = pair
    offline_s = float(os.environ.get("OFFLINE_S", "5"))

    def asks_by_name():
        """Resolves the service's name on the node, connects, and returns the replica that answers."""
        with one.runs(ASK_BY_NAME, f"{one.address.rpartition('.')[0]}.1") as asking:
            return asking.communicate()[0].strip()

    def answers():
        return {asks_by_name() for _ in range(4)}

    def works(tcp):
        tcp.says("still here")
        assert answers() == {one.id, two.id}

    def works_for(tcp, seconds):
        began = time.monotonic()
        works(tcp)
        while time.monotonic() - began < seconds:
            time.sleep(0.5)
            works(tcp)

    # An earlier test kills an agent, whose replica gets no connections until the coordinator has seen it return.
    fabric.wait_for(lambda: len(fabric.ready_nodes()) == 2, what="both nodes", timeout_s=60)
    fabric.wait_for(lambda: answers() == {one.id, two.id}, what="both endpoints", timeout_s=60)
    with Conversation("tcp", one, two) as tcp:
        tcp.says("before")
        fabric.stop_coordinator()
        try:
            works_for(tcp, offline_s / 2)
            fabric.kill("agent-n1")
            fabric.start_agent(PLANS[0])
            works_for(tcp, offline_s / 2)  # its first line waits for the overlay, which starts after the resolver
        finally:
            fabric.start_coordinator()
    fabric.wait_for(lambda: len(fabric.ready_nodes()) == 2, what="both nodes", timeout_s=60)


def test_node_that_blocks_inbound_traffic_is_still_reachable(fabric, pair):
    """As behind a home router, it can open connections and receive their replies."""
    one, two = pair
    rules = "ct state established,related accept; udp dport 1024-65535 drop"
    for rule in rules.split("; "):
        command = ["nft", "add", "rule", "inet", "cuts", "input", *rule.split()]
        subprocess.run([*fabric.net.enter("n2"), *command], check=True)
    for name in ("agent-n1", "agent-n2"):  # no session is left from before
        fabric.stop(name)
    for plan in PLANS:
        fabric.start_agent(plan)
    wait_for_way(fabric)
    with Conversation("tcp", one, two) as tcp:
        tcp.says("hello")


def test_a_node_that_is_removed_is_cut_off(fabric, pair):
    """The last test here: the node does not come back."""
    one, two = pair
    with Conversation("tcp", one, two) as tcp:
        tcp.says("hello")
    cuts = fabric.log_file("agent-n1").read_text().count("mesh.peer_cut")
    fabric.ctl("node", "remove", "n2", "--force")
    cut = fabric.wait_for(
        lambda: fabric.log_file("agent-n1").read_text().count("mesh.peer_cut") > cuts, what="the cut", timeout_s=60
    )
    assert cut
    assert fabric.ctl("exec", one.id, "--", "ping", "-c", "1", "-W", "2", two.address, check=False).returncode != 0
    fabric.wait_for(lambda: "->NodeRemoved" in fabric.log_file("agent-n2").read_text(), what="n2 to learn it")
