"""Names, published ports and network policies between real containers on two hosts that the overlay connects.

The hosts are network namespaces. The coordinator's host also plays the outside world: a client and a name server.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.agent.core.routing import dns
from cloudless.agent.network import namespaces
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image
from cloudless.errors import DeadlineExceeded
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.network.dns import ask, read_answer

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("application-network"), pytest.mark.timeout(400)]

PLANS = [AgentPlan(f"n{at}", at, settings={"runtime-subnet": "", "owner-share": "0.3"}) for at in (1, 2)]
SERVE = "mkdir /tmp/w; hostname > /tmp/w/index.html; httpd -p 9090 -h /tmp/w; exec httpd -f -p 8080 -h /tmp/w"
WORLD = {"api.example.com": "192.0.2.80", "db.example.com": "192.0.2.81"}


def resource(kind: str, name: str, spec: str) -> str:
    return f"---\napiVersion: cloudless.dev/v1\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {{{spec}}}\n"


def workload(name: str, spec: str, command: str = SERVE) -> str:
    container = (
        f"name: main, image: {BOX}, command: [/bin/sh, -c, '{command}'], ports: [{{name: http, containerPort: 8080}}], "
        "resources: {requests: {cpu: 10m, memory: 16Mi}}, securityContext: {capabilities: {add: [NET_RAW]}}"
    )
    common = f"replicaLabels: {{app: {name}}}, termination: {{gracePeriod: 1s}}, containers: [{{{container}}}]"
    return resource("Workload", name, f"{spec}, {common}")


def application(world: str) -> str:
    apart = "antiAffinity: [{workload: db, topologyKey: node, required: true}]"
    names = (
        "hostname: front, domainname: example.test, "
        "hostAliases: [{ip: self, hostnames: [me]}, {ip: host-gateway, hostnames: [host.docker.internal]}], "
        f"dns: {{nameservers: [127.0.0.11, {world}], searches: [example.com], options: ['timeout:10']}}"
    )
    published = (
        "{port: 8080, nodePort: 8001, nodeOnly: true}, {port: 8080, autoNodePort: true, nodeOnly: true}, "
        "{port: 8080, nodePort: 8002, nodeAddress: 127.0.0.1, nodeOnly: true}"
    )
    first = "selector: {statefulset.kubernetes.io/pod-name: db-0}, ports: [{port: 80, targetPort: http}]"
    return "".join(
        (
            workload("db", f"replicas: 2, ordinals: {{parallel: true}}, subdomain: db, placement: {{{apart}}}"),
            workload("app", f"{names}, placement: {{nodeSelector: {{node: n1}}}}"),
            workload("web", "hostname: web, placement: {nodeSelector: {node: n2}}"),
            resource("Service", "db", "selector: {app: db}, headless: true, publishNotReady: true"),
            resource("Service", "first", first),
            resource("Service", "store", "workload: db, allPorts: true, ipFamilies: [IPv4, IPv6]"),
            resource(
                "Service",
                "web",
                f"workload: web, allPorts: true, aliases: [My_Web, db.example.com], ports: [{published}]",
            ),
            resource("Service", "api", "externalName: api.example.com"),
            resource("Service", "site", "externalName: web.default.svc.cluster.local"),
        )
    )


def network_of(net: Underlay, host: str) -> Path:
    return Path(net.enter(host)[1].removeprefix("--net="))


class Application:
    def __init__(self, fabric: LocalFabric, net: Underlay) -> None:
        self.fabric, self.net = fabric, net
        self.look()

    def look(self) -> None:
        """Replicas by workload; those of `db` as db@NODE."""
        found = self.fabric.get("replicas")
        self.replicas = {r["workload"] + (f"@{r['nodeId']}" if r["workload"] == "db" else ""): r for r in found}
        self.services = {each["metadata"]["name"]: each["status"] for each in self.fabric.get("services")}

    def address(self, name: str) -> str:
        return self.replicas[name]["status"]["address"]

    def network(self, name: str) -> Path:
        """Of a replica or a host."""
        if (replica := self.replicas.get(name)) is None:
            return network_of(self.net, name)
        return self.fabric.directory / "agents" / replica["nodeId"] / "netns" / replica["id"]

    def run(self, name: str, command: str) -> str:
        return self.fabric.ctl("exec", self.replicas[name]["id"], "--", "sh", "-c", command, check=False).stdout.strip()

    def fetch(self, source: str, address: str, port: int, *, timeout_s: float = 20) -> str:
        """The host name of the replica that answers; empty: the connection is refused. Raises TimeoutError."""

        def get() -> str:
            with socket.create_connection((address, port), timeout=timeout_s) as connection:
                connection.sendall(b"GET / HTTP/1.0\r\n\r\n")
                return b"".join(iter(lambda: connection.recv(4096), b"")).decode().split()[-1]

        try:
            return namespaces.inside(self.network(source), get)
        except ConnectionRefusedError:
            return ""

    def resolve(self, source: str, name: str, kind: int = dns.A) -> list[str]:
        """At Docker's address and without a search list, as nginx asks."""

        def query() -> bytes:
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as asking:
                asking.settimeout(20)
                asking.sendto(ask(name, kind), ("127.0.0.11", 53))
                return asking.recv(4096)

        return read_answer(namespaces.inside(self.network(source), query)).records

    def expect(self, look, wanted) -> None:
        """Nodes learn of a change shortly after the command that made it has returned."""
        with contextlib.suppress(DeadlineExceeded):
            self.fabric.wait_for(lambda: look() == wanted, what="the expected result", timeout_s=60, retry=(OSError,))
            return
        assert look() == wanted

    def reachable(self, port: int = 8080) -> set[str]:
        """All pairs `source>target` that connect."""
        pairs = ((source, target) for source in self.replicas for target in self.replicas if source != target)
        return {f"{source}>{target}" for source, target in pairs if self.fetch(source, self.address(target), port)}

    @contextlib.contextmanager
    def policies(self, *specs: str) -> Iterator[None]:
        text = "".join(resource("NetworkPolicy", f"p{at}", spec) for at, spec in enumerate(specs))
        self.fabric.ctl("apply", "-f", "-", stdin=text)
        try:
            yield
        finally:
            self.fabric.ctl("delete", "networkpolicies", "--all")


@contextlib.contextmanager
def name_server(network: Path) -> Iterator[None]:
    ended = threading.Event()

    def serve() -> None:
        while not ended.is_set():
            with contextlib.suppress(TimeoutError):
                message, client = server.recvfrom(4096)
                query = dns.read_query(message)
                address = WORLD.get(".".join(query.labels))
                records = [dns.a(address, ttl_s=60)] if address and query.type == dns.A else []
                server.sendto(dns.answer(query, records, code=dns.NO_ERROR if address else dns.NO_SUCH_NAME), client)

    with namespaces.inside(network, lambda: socket.socket(socket.AF_INET, socket.SOCK_DGRAM)) as server:
        server.bind(("0.0.0.0", 53))
        server.settimeout(0.2)
        thread = threading.Thread(target=serve)
        thread.start()
        try:
            yield
        finally:
            ended.set()
            thread.join()


@pytest.fixture(scope="module")
def app(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Application]:
    require_containerd()
    directory = tmp_path_factory.mktemp("appnet")
    with (
        Underlay(("c1", "n1", "n2"), tag="apn") as net,
        running_fabric(
            directory,
            tag="clapn",
            agents=PLANS,
            hosts=net,
            agent_hosts=net,
            coordinator_settings={"session-silence-misses-min": "15"},  # no link fails: a silent agent is only stalled
            in_process_ctl=True,
        ) as fabric,
        name_server(network_of(net, "c1")),
    ):
        build_image(directory / "box.tar", BOX, cmd=["/bin/sh"])
        fabric.ctl("image", "import", str(directory / "box.tar"))
        fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", stdin=application(net.address("c1")))
        made = Application(fabric, net)
        made.expect(lambda: len(made.reachable()), 12)
        yield made


def test_a_replica_has_its_host_name_and_hosts(app: Application) -> None:
    shown = app.run("app", "hostname; hostname -f; cat /proc/sys/kernel/domainname; wget -qO- me:8080").split()
    assert shown == ["front", "front.example.test", "example.test", "front"]
    assert app.run("app", "grep docker /etc/hosts").split()[0] == app.address("app").rpartition(".")[0] + ".1"
    names = {app.run(replica, "hostname -f") for replica in ("db@n1", "db@n2")}
    assert names == {f"db-{number}.db.default.svc.cluster.local" for number in (0, 1)}


def test_every_name_form_resolves_to_its_service(app: Application) -> None:
    wanted = {
        "web:8080": "web", "my_web:9090": "web", "db.example.com:8080": "web", "site:8080": "web",
        "web.default.svc:8080": "web", "web.default.svc.cluster.local:8080": "web", "first": "db-0",
        "db-1.db:8080": "db-1", "db-0.db.default:8080": "db-0", "db-1.db.default.svc.cluster.local:8080": "db-1",
    }  # fmt: skip
    command = f"for url in {' '.join(wanted)}; do timeout 20 wget -qO- http://$url/ || echo failed; done"
    app.expect(lambda: dict(zip(wanted, app.run("app", command).split(), strict=False)), wanted)
    assert app.resolve("app", "web") == [app.services["web"]["virtualIP"]]
    app.expect(lambda: app.resolve("app", "api"), ["api.example.com", WORLD["api.example.com"]])  # by its name server
    peers = [f"0 db-{number}.db.default.svc.cluster.local" for number in (0, 1)]
    app.expect(lambda: sorted(app.resolve("app", "db", dns.SRV)), peers)


def test_all_ports_of_a_virtual_ip_are_forwarded(app: Application) -> None:
    address = app.services["store"]["virtualIP"]
    app.expect(lambda: {app.fetch("app", address, 9090) for _ in range(4)}, {"db-0", "db-1"})
    assert app.fetch("app", address, 7070) == ""
    assert "1 packets received" in app.run("app", "ping -c 1 -W 20 web")


def test_a_node_port_answers_on_its_addresses_only(app: Application) -> None:
    automatic = app.services["web"]["nodePorts"][1]
    assert automatic == 30_000
    for node in ("n1", "n2"):  # the replica is on n2
        for port in (8001, 8002, automatic):
            app.expect(lambda node=node, port=port: app.fetch(node, "127.0.0.1", port), "web")
        outside = [app.fetch("c1", app.net.address(node), port) for port in (8001, 8002, automatic)]
        assert outside == ["web", "", "web"]
    assert "127.0.0.1" in app.fabric.ctl("describe", "service", "web").stdout.partition("Published")[2]
    again = app.fabric.ctl("apply", "-f", "-", stdin=application(app.net.address("c1"))).stdout
    assert "service/web unchanged" in again


def bound(app: Application, host: str, kind: int, address: str, port: int) -> socket.socket:
    """As a program of the host has it."""

    def bind() -> socket.socket:
        held = socket.socket(socket.AF_INET, kind)
        held.bind((address, port))
        return held

    return namespaces.inside(app.network(host), bind)


def test_port_53_is_published_beside_the_resolvers_and_a_taken_port_is_not(app: Application) -> None:
    ports = (
        "{name: t, port: 53, targetPort: 8080, nodePort: 53}, {name: u, port: 53, protocol: UDP, nodePort: 53}, "
        "{name: w, port: 80, targetPort: 8080, nodePort: 8003}"
    )
    manifest = resource("Service", "dns", f"workload: web, nodeSelector: {{node: n1}}, ports: [{ports}]")

    def status() -> dict:
        return next(each["status"] for each in app.fabric.get("services") if each["metadata"]["name"] == "dns")

    def reaches(server: socket.socket, source: str, address: str) -> bool:
        with bound(app, source, socket.SOCK_DGRAM, "", 0) as client:
            client.sendto(address.encode(), (address, 53))
        server.settimeout(20)
        return server.recv(100) == address.encode()

    with bound(app, "n1", socket.SOCK_DGRAM, "127.0.0.53", 53), bound(app, "n1", socket.SOCK_STREAM, "", 8003):
        app.fabric.ctl("apply", "-f", "-", stdin=manifest)
        closed = [{"port": "8003/TCP", "node": "n1", "cause": "another program on the node uses it"}]
        app.expect(lambda: status()["closedPorts"], closed)
        refused = app.fabric.ctl("apply", "-f", "-", "--wait", stdin=manifest, check=False)
        assert refused.returncode != 0
        assert "port 8003/TCP of service dns is open on no node" in refused.stderr
        assert (refused.stdout.count("is published at"), refused.stdout.count("is not open at")) == (2, 1)
    app.expect(lambda: status()["published"], "1/1 nodes")
    outside = app.net.address("n1")
    assert [app.fetch("c1", outside, 8003), app.fetch("c1", outside, 53), app.fetch("n1", "127.0.0.1", 53)] == [
        "web"
    ] * 3
    with bound(app, "web", socket.SOCK_DGRAM, "", 53) as replica:
        assert reaches(replica, "c1", outside)
        assert reaches(replica, "n1", "127.0.0.1")
    with bound(app, "n1", socket.SOCK_DGRAM, "127.0.0.53", 53) as restarted_stub:
        assert reaches(restarted_stub, "n1", "127.0.0.53")
    assert app.resolve("app", "web") == [app.services["web"]["virtualIP"]]
    app.fabric.ctl("delete", "service", "dns")


def test_port_53_can_be_a_host_port(app: Application) -> None:
    ports = "containerPort: 8080, hostPort: 53}, {name: dns, containerPort: 53, hostPort: 53, protocol: UDP"
    manifest = workload("dns", "hostname: dns, placement: {nodeSelector: {node: n2}}")
    with bound(app, "n2", socket.SOCK_DGRAM, "127.0.0.53", 53):
        app.fabric.ctl("apply", "-f", "-", "--wait", stdin=manifest.replace("containerPort: 8080", ports))
    app.expect(lambda: app.fetch("c1", app.net.address("n2"), 53), "dns")
    assert app.run("web", "timeout 20 wget -qO- http://web:9090/") == "web"
    app.fabric.ctl("delete", "workload", "dns")


EVERYONE = ("app", "web", "db@n1", "db@n2")
ALL = {f"{source}>{target}" for source in EVERYONE for target in EVERYONE if source != target}
DB, APP = "{matchLabels: {app: db}}", "{matchLabels: {app: app}}"


def test_ingress_rules_add_up_by_peer_and_port(app: Application) -> None:
    elsewhere = {pair for pair in ALL if ">db" not in pair}
    from_app = f"selector: {DB}, ingress: {{allow: [{{peers: [{{replicas: {APP}}}], ports: [{{port: http}}]}}]}}"
    among = (
        f"selector: {DB}, ingress: {{allow: [{{peers: [{{replicas: {DB}}}], ports: [{{port: 9000, endPort: 9100}}]}}]}}"
    )
    with app.policies(from_app, among):
        app.expect(app.reachable, elsewhere | {"app>db@n1", "app>db@n2"})
        app.expect(lambda: app.reachable(9090), elsewhere | {"db@n1>db@n2", "db@n2>db@n1"})
        virtual = app.services["store"]["virtualIP"]
        assert {app.fetch("app", virtual, 8080) for _ in range(4)} == {"db-0", "db-1"}
        app.expect(lambda: {app.fetch("web", virtual, 8080) for _ in range(2)}, {""})
        assert app.fetch("n1", app.address("db@n1"), 8080), "its own node probes it"
        app.expect(lambda: "2/2" in app.fabric.ctl("get", "networkpolicies").stdout, True)
    app.expect(app.reachable, ALL)


def test_networks_restrict_what_enters_through_a_node_port(app: Application) -> None:
    client, node = app.net.address("c1"), app.net.address("n2")
    web = "selector: {matchLabels: {app: web}}, ingress: {allow: [{peers: [%s]}]}"
    with app.policies(web % "{cidr: 0.0.0.0/0}"):
        app.expect(app.reachable, {pair for pair in ALL if ">web" not in pair})
        assert [app.fetch("c1", app.net.address(name), 8001) for name in ("n1", "n2")] == ["web", "web"]
        assert app.fetch("db@n2", node, 8001) == "web"
    with app.policies(web % f"{{cidr: 0.0.0.0/0, exceptCidrs: [{client}/32]}}, {{cidr: {app.address('app')}/32}}"):
        app.expect(app.reachable, {pair for pair in ALL if ">web" not in pair} | {"app>web"})
        with pytest.raises(TimeoutError):
            app.fetch("c1", node, 8001, timeout_s=3)


@pytest.mark.soak
def test_egress_is_restricted_from_a_replica_s_first_packet_and_without_coordinators(app: Application) -> None:
    only_web = "egress: {allow: [{peers: [{replicas: {matchLabels: {app: web}}}], ports: [{port: http}]}]}"
    selector = "selector: {matchExpressions: [{key: app, operator: In, values: [app, late]}]}"
    attempt = f"wget -qO- {app.address('db@n1')}:8080 2>&1; echo done; sleep 1000"
    late = workload("late", "placement: {nodeSelector: {node: n1}}", attempt)
    wanted = {pair for pair in ALL if not pair.startswith("app>")} | {"app>web"}
    with app.policies(f"{selector}, {only_web}"):
        app.fabric.ctl("apply", "-f", "-", "--wait", "--timeout", "120s", stdin=late)
        app.expect(lambda: "done" in app.fabric.ctl("logs", "workload/late").stdout, True)
        assert "Connection refused" in app.fabric.ctl("logs", "workload/late").stdout
        app.expect(app.reachable, wanted)
        assert app.run("app", "wget -qO- web:8080") == "web", "names resolve"
        app.fabric.stop_coordinator()
        try:
            app.fabric.stop("agent-n1")
            app.fabric.start_agent(PLANS[0])
            app.expect(lambda: app.resolve("app", "web"), [app.services["web"]["virtualIP"]])
            app.expect(lambda: [app.fetch("app", app.address(each), 8080) for each in ("web", "db@n1")], ["web", ""])
        finally:
            app.fabric.start_coordinator()
