"""wg-quick behind one NAT, a gateway behind a second, and services behind a third."""

from __future__ import annotations

import json
import os
import re
import select
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from cloudless.ctl.commands.join import qr_code
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_web_image
from cloudless.resources.access.model import GATEWAY_LABEL
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.routers import CONE, RESTRICTED, SYMMETRIC, Routers
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.network.ingress_node import require_haproxy
from cloudless.testing.network.private_device import PrivateDevice, require_wireguard, status
from cloudless.testing.soak import variations

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("private-access"), pytest.mark.timeout(600)]

GUIDE = (Path(__file__).parents[2] / "docs/private-access.md").read_text()
IMAGE = "cloudless.local/web:test"
LABELS = {"at": "home", GATEWAY_LABEL: "true", INGRESS_LABEL: "true"}
ASSIGNED = {"runtime-subnet": ""}
HOME = AgentPlan("home", 1, runtimes=("containerd",), labels=LABELS, settings=ASSIGNED | {"stand-in": "10m"})
FAR = AgentPlan("far", 2, runtimes=("containerd",), labels={"at": "far"}, settings=ASSIGNED)
LINK, TUNNEL_ADDRESS, LAN_ADDRESS, LAN_HOST = "clacc1-w", "10.193.0.1", "192.168.1.10", "192.168.7.7"
PHOTOS, BOOKS = "http://web.photos.svc.cloudless", "http://web.books.svc.cloudless"
PRIVATE, HOST = "http://photos.home.test", ("-H", "Host: photos.home.test")
APP = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web, namespace: {namespace}}}
spec:
  placement: {{nodeSelector: {{at: {node}}}}}
  termination: {{gracePeriod: 1s}}
  disruption: {{offlineGrace: 10m}}
  containers:
    - {{name: web, image: {image}, command: [/bin/busybox, httpd, -f, -p, "8080", -h, /www]}}
    - {{name: echo, image: {image}, command: [/bin/busybox, nc, -ll, -p, "7000", -e, /bin/busybox, cat]}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: web, namespace: {namespace}}}
spec: {{workload: web, ports: [{{port: 80, targetPort: 8080, nodePort: {port}}}]}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: echo, namespace: {namespace}}}
spec: {{workload: web, headless: true, ports: [{{port: 7000}}]}}
---
"""


@dataclass(frozen=True)
class World:
    fabric: LocalFabric
    net: Underlay
    homes: Routers
    laptop: PrivateDevice
    phone: PrivateDevice

    def add(self, name: str, *options: str) -> str:
        """Waits for the gateway, because a client repeats a refused handshake only after 5 s."""
        configuration = self.fabric.ctl("access", "add", name, *options).stdout
        self.fabric.wait_for(lambda: self.admits(configuration), what="the new peer")
        return configuration

    def apply(self, kind: str, name: str, spec: dict[str, Any], namespace: str = "photos") -> None:
        metadata = {"name": name, "namespace": namespace}
        manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": metadata, "spec": spec}
        self.fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))

    def listed(self, what: str = "list") -> Any:
        return json.loads(self.fabric.ctl("access", what, "-o", "json").stdout)["items"]

    def expect(self, wanted: int, enter: list[str], url: str, *options: str) -> None:
        timeout_s = 5 if wanted else 1
        self.fabric.wait_for(
            lambda: status(enter, url, *options, timeout_s=timeout_s) == wanted, what=f"status {wanted} from {url}"
        )

    def resolve(self, name: str) -> str:
        ask = ("getent", "ahostsv4", f"{name}.svc.cloudless")
        return str(self.fabric.wait_for(lambda: self.laptop.run(*ask).stdout, what=name).split()[0])

    def on_gateway(self, *argv: str) -> str:
        return subprocess.run([*self.homes.enter("home"), *argv], capture_output=True, text=True, check=True).stdout

    def admits(self, configuration: str) -> bool:
        return f"{address_in(configuration)}/32" in self.on_gateway("sh", "-c", f"wg show {LINK} allowed-ips || :")


def address_in(configuration: str) -> str:
    return str(re.findall(r"Address = (.*)/32", configuration)[0])


@contextmanager
def running(*argv: str) -> Iterator[subprocess.Popen[bytes]]:
    with subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as process:
        try:
            yield process
        finally:
            process.kill()


def echoes(connection: subprocess.Popen[bytes], *, timeout_s: float = 60) -> bool:
    assert connection.stdin is not None
    assert connection.stdout is not None
    connection.stdin.write(b"x")
    return bool(select.select([connection.stdout], [], [], timeout_s)[0]) and connection.stdout.read(1) == b"x"


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    require_containerd()
    require_haproxy()
    require_wireguard()
    directory = tmp_path_factory.mktemp("access")
    build_web_image(directory / "web.tar", IMAGE, www={"index.html": "here"})
    kinds = {"home": CONE, "far": RESTRICTED, "laptop": SYMMETRIC, "phone": SYMMETRIC}
    with (
        Underlay(("c1", *kinds), tag="acc") as net,
        Routers(net, kinds) as homes,
        running_fabric(
            directory,
            tag="clacc",
            agents=(HOME, FAR),
            coordinator_settings={"session-silence-misses-min": "60"},
            hosts=net,
            agent_hosts=homes,
            in_process_ctl=True,
        ) as fabric,
        ExitStack() as stack,
    ):
        devices = [
            PrivateDevice(directory / name, homes.enter(name), link=f"acc{name}") for name in ("laptop", "phone")
        ]
        for device in devices:
            stack.callback(device.down)
        world = World(fabric, net, homes, *devices)
        fabric.ctl("image", "import", str(directory / "web.tar"))
        apps = APP.format(namespace="photos", node="far", image=IMAGE, port=8081)
        apps += APP.format(namespace="books", node="home", image=IMAGE, port=8082)
        fabric.ctl("apply", "-f", "-", stdin=apps + re.findall(r"```yaml\n(.*?)```", GUIDE, re.DOTALL)[0])
        fabric.wait_for(lambda: not world.listed("gateways")[0].get("problem"), what="the gateway")
        world.laptop.up(world.add("desk"))
        for url in (PHOTOS, BOOKS, PRIVATE):
            world.expect(200, world.laptop.enter, url)
        yield world


def test_a_connected_device_is_listed_with_its_handshake(world: World) -> None:
    world.fabric.wait_for(
        lambda: re.search(
            r"desk +user/admin +10\.193\S+ +\* +\S+ ago +never", world.fabric.ctl("access", "list").stdout
        ),
        what="the handshake",
    )


def test_a_gateway_does_not_offer_its_tunnel_address_to_other_nodes(world: World) -> None:
    script = "from cloudless.agent.device import network as n; print(*n.addresses(n.System.here(), bridge='clacc1'))"
    assert world.on_gateway(sys.executable, "-c", script).split() == [LAN_ADDRESS]


def test_a_device_reaches_its_namespaces_and_nothing_else(world: World, tmp_path: Path) -> None:
    gateway, router, phone = world.homes.enter("home"), world.net.enter("home"), world.phone
    subprocess.run([*router, "ip", "address", "add", f"{LAN_HOST}/32", "dev", "lan0"], check=True)
    foreign = world.resolve("echo.books")
    for name, address, port in (("printer", LAN_HOST, 9000), ("borrowed", foreign, 8080)):
        world.apply(
            "Service", name, {"backends": [{"addresses": [address]}], "ports": [{"port": 80, "targetPort": port}]}
        )
    wider = f"AllowedIPs = 10.193.0.0/20, {LAN_HOST}/32, {LAN_ADDRESS}/32, "  # as a user would try, to reach the LAN
    phone.up(world.add("narrow", "--only", "photos").replace("AllowedIPs = ", wider))
    world.expect(200, phone.enter, PHOTOS)
    desk = next(each["device"]["address"] for each in world.listed() if each["device"]["name"] == "desk")
    (tmp_path / "index.html").write_text("here")
    server = ("busybox", "httpd", "-f", "-p", "9000", "-h", str(tmp_path))
    with running(*gateway, *server), running(*router, *server), running(*world.laptop.enter, *server):
        targets = [world.resolve(name) for name in ("web.books", "printer.photos", "borrowed.photos")]
        targets += [f"{foreign}:8080", f"{TUNNEL_ADDRESS}:8082", f"{LAN_ADDRESS}:8082"]
        targets += [
            f"{host}:9000" for host in (TUNNEL_ADDRESS, LAN_ADDRESS, f"{foreign.rpartition('.')[0]}.1", LAN_HOST)
        ]
        for target in targets:  # each one answers a client that is allowed
            world.expect(200, gateway, target)
        world.expect(200, world.laptop.enter, f"{desk}:9000")
        targets += [f"{desk}:9000", BOOKS]
        with ThreadPoolExecutor(len(targets)) as pool:
            found = pool.map(lambda target: (target, status(phone.enter, target, timeout_s=2)), targets)
        assert dict(found) == dict.fromkeys(targets, 0)
    world.expect(200, phone.enter, PHOTOS)


@pytest.mark.parametrize(("namespace", "url"), [("photos", PHOTOS), ("books", BOOKS)], ids=["remote", "local"])
def test_network_policies_apply_on_every_node(world: World, namespace: str, url: str) -> None:
    anywhere = {"cidr": "0.0.0.0/0"}
    for peer, wanted in (({"replicas": {}}, 0), (anywhere, 200), (anywhere | {"exceptCidrs": ["10.193.0.0/20"]}, 0)):
        world.apply("NetworkPolicy", "web", {"ingress": {"allow": [{"peers": [peer]}]}}, namespace)
        world.expect(wanted, world.laptop.enter, url)
    world.fabric.ctl("-n", namespace, "delete", "networkpolicy", "web")
    world.expect(200, world.laptop.enter, url)


def test_a_private_ingress_answers_its_devices_and_named_lans(world: World) -> None:
    world.homes.forward("home", outside=80, inside=80)
    world.expect(403, world.net.enter("c1"), world.net.address("home"), *HOST)
    world.expect(200, world.net.enter("home"), LAN_ADDRESS, *HOST)
    world.expect(200, world.laptop.enter, PRIVATE.replace("http", "https"), "-k")
    world.apply("Ingress", "web", {"private": True, "rules": [{"host": "books.home.test", "service": "web"}]}, "books")
    world.expect(403, world.net.enter("home"), LAN_ADDRESS, "-H", "Host: books.home.test")
    world.phone.up(world.add("reader", "--only", "books"))
    world.expect(200, world.phone.enter, "http://books.home.test")
    world.expect(403, world.phone.enter, TUNNEL_ADDRESS, *HOST)


def test_a_guests_device_reaches_one_app_of_a_namespace(world: World, tmp_path: Path) -> None:
    ctl, phone = world.fabric.ctl, world.phone
    for app in ("album", "diary"):
        web = {"image": IMAGE, "expose": ["8080"], "stop_grace_period": "1s"}
        (file := tmp_path / f"{app}.yaml").write_text(json.dumps({"name": app, "services": {"web": web}}))
        ctl("compose", "-n", "photos", "-f", str(file), "up", "-d")
        world.apply("Ingress", app, {"private": True, "rules": [{"host": f"{app}.test", "service": f"{app}-web"}]})
    ctl("user", "invite", "grandma")
    phone.up(configuration := world.add("tablet", "--owner", "grandma", "--app", "photos/album"))
    for url in ("http://album-web.photos.svc.cloudless:8080", "http://album.test"):
        world.expect(200, phone.enter, url)
    direct, routed = f"{world.resolve('diary-web.photos')}:8080", (TUNNEL_ADDRESS, "-H", "Host: diary.test")
    for target, refusal in (((direct,), 0), (routed, 403)):
        world.expect(200, world.laptop.enter, *target)
        assert status(phone.enter, *target) == refusal
    assert not phone.run("getent", "ahostsv4", "diary-web.photos.svc.cloudless").stdout
    ctl("user", "remove", "grandma")
    world.fabric.wait_for(lambda: not world.admits(configuration), what="the removal")
    assert status(phone.enter, TUNNEL_ADDRESS, "-H", "Host: album.test") == 0


def test_a_repeated_addition_says_what_happened_to_the_file_and_can_replace_it(world: World, tmp_path: Path) -> None:
    fabric, file = world.fabric, tmp_path / "again.conf"
    fabric.ctl("access", "add", "again", "--only", "books", "--out", str(file))
    first = file.read_text()
    assert "--replace" in fabric.ctl("access", "add", "again", "--out", str(file), check=False).stderr
    assert file.read_text() == first
    with file.open("w") as emptied:
        argv = [str(fabric.programs / "cloudlessctl"), "--config", str(fabric.context_file), "access", "add", "again"]
        error = subprocess.run(argv, stdout=emptied, stderr=subprocess.PIPE, text=True, check=False).stderr
    assert "emptied" in error
    assert "access add again --replace" in " ".join(error.split())
    assert "reaches books until" in fabric.ctl("access", "add", "again", "--replace", "--out", str(file)).stderr
    fabric.wait_for(lambda: world.admits(file.read_text()), what="the new key")
    assert file.stat().st_mode & 0o077 == 0
    assert file.read_text() != first


@pytest.mark.soak
def test_forwarding_headers_neither_make_nor_hide_a_device(world: World) -> None:
    rules, host = [{"host": "proxied.test", "service": "web"}], ("-H", "Host: proxied.test")
    proxies, lan = ["10.0.0.0/8", "192.168.1.1"], world.net.enter("home")
    world.apply(
        "Ingress", "proxied", {"private": True, "allowFrom": ["192.0.2.1"], "trustedProxies": proxies, "rules": rules}
    )
    world.phone.up(world.add("forwarding", "--only", "books"))
    named, own = ("-H", "X-Forwarded-For: 192.0.2.1"), ("-H", f"X-Forwarded-For: {address_in(world.add('spare'))}")
    world.expect(200, lan, LAN_ADDRESS, *host, *named)
    world.expect(403, world.phone.enter, TUNNEL_ADDRESS, *host, *named)
    world.expect(403, world.phone.enter, TUNNEL_ADDRESS, *host, *own)
    world.expect(403, lan, LAN_ADDRESS, *host, *own)


@pytest.mark.parametrize("end", variations(["revocation", "expiry", "user"]))
def test_an_ended_device_loses_its_open_connections(world: World, tmp_path: Path, end: str) -> None:
    ctl, file = world.fabric.ctl, str(tmp_path / "user.yaml")
    ctl("user", "put", f"ann-{end}", "--role", "operator@photos", "--out", file)
    world.phone.up(configuration := world.add("phone", "--config", file))
    world.expect(200, world.phone.enter, PHOTOS)
    command = {
        "revocation": ("access", "revoke", "phone", "--config", file),
        "expiry": ("access", "renew", "phone", "--ttl", "1s", "--config", file),
        "user": ("user", "revoke", "ann-user"),
    }[end]
    with running(*world.phone.enter, "busybox", "nc", world.resolve("echo.photos"), "7000") as connection:
        assert echoes(connection)
        began_s = time.monotonic()
        ctl(*command)
        world.fabric.wait_for(lambda: not world.admits(configuration), what="the removal", poll_s=0.05)
        print(f"cut off {time.monotonic() - began_s:.2f} s after the command began")
        assert not echoes(connection, timeout_s=0.5)
    world.expect(200, world.laptop.enter, PHOTOS)


@pytest.mark.soak
def test_a_renewal_removes_the_expiry_only_on_request(world: World) -> None:
    world.add("visitor", "--ttl", "1d")
    refused = world.fabric.ctl("access", "renew", "visitor", check=False)
    assert (refused.returncode, "--ttl max" in refused.stderr) == (2, True)
    assert "until it is revoked" in world.fabric.ctl("access", "renew", "visitor", "--ttl", "max").stdout
    world.fabric.ctl("access", "revoke", "visitor")


@pytest.mark.soak
def test_a_device_wakes_a_sleeping_service(world: World) -> None:
    ctl = world.fabric.ctl
    workload, service, *_ = APP.format(namespace="wiki", node="far", image=IMAGE, port=8083).split("---")
    ctl("apply", "-f", "-", "--wait", stdin=f"{workload}---{service}")
    world.apply(
        "Autoscaler", "web", {"workload": "web", "minReplicas": 0, "maxReplicas": 1, "sleepAfter": "1s"}, "wiki"
    )
    address = world.resolve("web.wiki")
    world.fabric.wait_for(lambda: "Sleeping" in ctl("get", "workloads", "-n", "wiki").stdout, what="sleep")
    assert status(world.laptop.enter, address, timeout_s=100) == 200


@pytest.mark.parametrize(
    ("options", "error"),
    [
        (("--public-key", "abc"), "not a WireGuard key"),
        (("--endpoint", "https://home.test"), "not HOST or HOST:PORT"),
        (("--gateway", "far"), "is not a gateway"),
        (("--ttl", "4000d"), "10 years"),
    ],
)
def test_bad_input_adds_no_device(world: World, options: tuple[str, str], error: str) -> None:
    assert error in world.fabric.ctl("access", "add", "bad", *options, check=False).stderr
    assert "bad" not in {each["device"]["name"] for each in world.listed()}


def test_the_qr_code_holds_the_printed_configuration(world: World) -> None:
    done = world.fabric.ctl("access", "add", "scanned", "--qr")
    assert "█" in done.stderr
    assert done.stderr.startswith(qr_code(done.stdout, columns=80))


@pytest.mark.soak
def test_the_commands_of_the_guide_work(world: World, tmp_path: Path) -> None:
    script = "".join(re.findall(r"```sh\n(.*?)```", GUIDE, re.DOTALL))
    fabric = world.fabric
    settings = {"PATH": f"{fabric.programs}:{os.environ['PATH']}", "CLOUDLESS_CONFIG": str(fabric.context_file)}
    done = subprocess.run(
        ["sh", "-ec", script], cwd=tmp_path, env=os.environ | settings, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    assert "Endpoint = home.example.com:51820" in (tmp_path / "cloudless.conf").read_text()
    for method in ("AddAccessDevice", "RevokeAccessDevice"):
        assert re.search(f"{method} .*accessdevice/guest", done.stdout), done.stdout
    (own,) = re.findall(r"\[Interface]\n#[^\n]*\n(.*?Keepalive = 25\n)", done.stdout, re.DOTALL)
    world.phone.up(f"[Interface]\nPrivateKey = {(tmp_path / 'tablet.key').read_text()}{own}")
    world.expect(200, world.phone.enter, PHOTOS)


@pytest.mark.soak
def test_the_gateway_restores_its_rules_and_opens_a_host_firewall(world: World) -> None:
    chain = "chain {0} {{ type filter hook {1} priority 0; policy drop; ct state established,related accept; }};"
    chains = " ".join(chain.format(name.upper(), name) for name in ("input", "forward"))
    world.on_gateway("nft", f"flush ruleset; table ip filter {{ {chains} }}")
    try:
        world.phone.up(world.add("filtered"))
        for url in (BOOKS, PHOTOS):
            world.expect(200, world.phone.enter, url)
        assert status(world.phone.enter, f"{TUNNEL_ADDRESS}:8082") == 0
    finally:
        world.on_gateway("nft", "delete table ip filter")


@pytest.mark.soak
def test_access_continues_without_a_coordinator_and_over_an_agent_restart(world: World) -> None:
    fabric, laptop = world.fabric, world.laptop
    log = fabric.log_file("agent-home")
    with running(*laptop.enter, "busybox", "nc", world.resolve("echo.photos"), "7000") as connection:
        assert echoes(connection)
        fabric.stop_coordinator()
        fabric.stop("agent-home")
        for url in (PHOTOS, PRIVATE):
            world.expect(200, laptop.enter, url)
        starts = log.read_text().count("access.gateway_serving")
        fabric.start_agent(HOME)
        fabric.wait_for(lambda: log.read_text().count("access.gateway_serving") > starts, what="the gateway")
        assert echoes(connection)
    for url in (PHOTOS, BOOKS, PRIVATE):
        world.expect(200, laptop.enter, url)
    fabric.start_coordinator()


@pytest.mark.soak
def test_a_gateway_goes_with_its_label_and_returns_with_its_key(world: World) -> None:
    fabric = world.fabric
    fabric.wait_for(lambda: not world.listed("gateways")[0].get("problem"), what="the gateway")
    configuration = world.add("returning")
    fabric.ctl("label", "node", "home", f"{GATEWAY_LABEL}-")
    fabric.wait_for(lambda: "_access_" not in world.on_gateway("nft", "list", "tables"), what="the removal")
    assert LINK not in world.on_gateway("ip", "link")
    assert "the fabric has no gateway" in fabric.ctl("access", "add", "late", check=False).stderr
    fabric.ctl("label", "node", "home", f"{GATEWAY_LABEL}=true")
    world.phone.up(configuration)
    world.expect(200, world.phone.enter, PRIVATE)
