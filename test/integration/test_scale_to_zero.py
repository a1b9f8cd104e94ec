"""A sleeping app of a web server and PostgreSQL, on three coordinators. Clients enter at `edge`; it runs on `home`."""

from __future__ import annotations

import contextlib
import http.client
import json
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest
import yaml

from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.errors import CloudlessError
from cloudless.resources.ingress.model import INGRESS_LABEL
from cloudless.testing.fabric import require_containerd, running_fabric
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.images import python_image
from cloudless.testing.images.postgres_image import DATA, build_postgres_image
from cloudless.testing.network import visit_counter
from cloudless.testing.network.ingress_node import require_haproxy

pytestmark = [
    pytest.mark.soak,
    pytest.mark.containerd,
    pytest.mark.xdist_group("scale-to-zero"),
    pytest.mark.timeout(900),
]

PAGE = (Path(__file__).parents[2] / "docs/autoscaling.md").read_text()
GUIDE = PAGE.partition("\n## Scale to zero\n")[2].replace("15m", "2s")
ONE_LINE, AUTOSCALER = map(yaml.safe_load, re.findall(r"```yaml\n(.*?)```", GUIDE, re.DOTALL))
WEB, POSTGRES = "cloudless.local/visits:test", "cloudless.local/postgres:test"
INGRESS, PUBLISHED, WIKI = 80, 8080, 8081
EDGE = AgentPlan("edge", 1, runtimes=("containerd", "process"), labels={INGRESS_LABEL: "true", "at": "edge"})
HOME = AgentPlan("home", 2, runtimes=("containerd",), labels={"at": "home"}, settings={"owner-disk": "4Gi"})
SERVICES = {
    "db": {
        "image": POSTGRES,
        "command": ["sh", "-c", "echo host all all all trust >/tmp/hba; exec entrypoint -c hba_file=/tmp/hba"],
        "environment": {"POSTGRES_PASSWORD": "example"},
        "volumes": [f"rows:{DATA}"],
        "healthcheck": {"test": "pg_isready -h 127.0.0.1", "interval": "500ms", "timeout": "60s", "retries": 600},
    },
    "web": {
        "image": WEB,
        "command": python_image.command(),
        "ports": [f"{PUBLISHED}:8080"],
        "depends_on": {"db": {"condition": "service_healthy"}},
        "deploy": {"placement": {"constraints": ["node.labels.at == home"]}},
    },
}


def resource(kind: str, name: str, **spec: object) -> dict[str, object]:
    return {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def on_edge(name: str, script: str, **container: object) -> dict[str, object]:
    main = {"name": "main", "image": WEB, "command": ["sh", "-c", script], **container}
    placement, termination = {"nodeSelector": {"at": "edge"}}, {"gracePeriod": "100ms"}
    return resource("Workload", name, replicas=1, containers=[main], placement=placement, termination=termination)


@dataclass
class Site:
    fabric: LocalFabric
    net: Underlay
    file: Path

    def compose(self, *words: str) -> str:
        return self.fabric.ctl("compose", "-f", str(self.file), *words).stdout

    def apply(self, *documents: object, namespace: str = "default") -> None:
        text = "\n---\n".join(map(json.dumps, documents))
        self.fabric.ctl("-n", namespace, "apply", "-f", "-", "--wait", "--timeout", "180s", stdin=text)

    def ask(self, port: int, host: str = "shop.test", node: str = "edge", method: str = "GET") -> tuple[int, str]:
        connection = http.client.HTTPConnection(self.net.address(node), port, timeout=180)
        try:
            connection.request(method, "/", headers={"Host": host})
            response = connection.getresponse()
            return response.status, response.read().decode()
        finally:
            connection.close()

    def visit(self, port: int) -> int:
        status, text = self.ask(port, method="POST")  # which no proxy repeats
        assert status == 200, text
        return int(text.split()[0])

    def replicas(self, prefix: str) -> set[str]:
        return {each["id"] for each in self.fabric.get("replicas") if each["id"].startswith(prefix)}

    def until_asleep(self, prefix: str = "shop") -> None:
        self.fabric.wait_for(lambda: not self.replicas(prefix), what=f"the sleep of {prefix}", timeout_s=180)

    def until_held(self, port: int, *, is_held: bool = True) -> None:
        def matches() -> bool:
            rules = subprocess.check_output([*self.net.enter("edge"), "nft", "list", "sets", "ip"], text=True)
            return bool(re.search(rf"set ports {{[^}}]*\b{port}\b", rules)) is is_held

        self.fabric.wait_for(matches, what="the node's hold", timeout_s=180, poll_s=0.05)


@pytest.fixture(scope="module")
def site() -> Iterator[Site]:
    require_containerd()
    require_haproxy()
    root = Path(tempfile.mkdtemp(prefix="cloudless-sleep-"))
    root.chmod(0o711)
    python_image.build_python_image(root / "web.tar", WEB, program=Path(visit_counter.__file__))
    build_postgres_image(root / "postgres.tar", POSTGRES)
    with (
        Underlay(("c1", "c2", "c3", "edge", "home"), tag="slp") as net,
        running_fabric(
            root,
            tag="clslp",
            agents=(EDGE, HOME),
            coordinators=3,
            coordinator_settings={"session-silence-misses-min": "60"},
            hosts=net,
            agent_hosts=net,
            in_process_ctl=True,
        ) as fabric,
    ):
        for node, archive in (("edge", "web.tar"), ("home", "web.tar"), ("home", "postgres.tar")):
            fabric.ctl("image", "import", str(root / archive), "--node", node)
        site = Site(fabric, net, root / "compose.yaml")
        volumes = {"rows": {"x-cloudless": {"size": "256Mi", "node": "home"}}}
        site.file.write_text(json.dumps({"name": "shop", "services": SERVICES, "volumes": volumes, **ONE_LINE}))
        site.compose("up", "-d", "--wait", "--wait-timeout", "300")
        site.apply(resource("Ingress", "shop", rules=[{"host": "shop.test", "service": "shop-web"}]))
        fabric.ctl("wait", "ingress/shop", "--for", "ready", "--timeout", "120s")
        yield site
    shutil.rmtree(root)


@pytest.fixture(scope="module")
def wiki(site: Site) -> Site:
    """Adds a single workload on the ingress node, with frequent health checks. It crashes if its config map says so."""
    script = '[ "$MODE" = good ] && echo wiki >/tmp/index.html && exec httpd -f -p 8080 -h /tmp'
    probe = {"http": {"path": "/", "port": 8080}, "period": "200ms", "timeout": "60s"}
    site.apply(
        mode("good"),
        on_edge("wiki", script, readinessProbe=probe, envFrom=[{"configMapRef": {"name": "mode"}}]),
        on_edge("client", "sleep 9999"),
        resource("Service", "wiki", workload="wiki", ports=[{"port": 80, "targetPort": 8080, "nodePort": WIKI}]),
        resource("Ingress", "wiki", rules=[{"host": "wiki.test", "service": "wiki"}]),
        AUTOSCALER,
    )
    site.fabric.ctl("wait", "ingress/wiki", "--for", "ready", "--timeout", "120s")
    return site


def mode(word: str) -> dict[str, object]:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "mode"}, "data": {"MODE": word}}


def fetch(site: Site, namespace: str = "default") -> str:
    command = ("sh", "-c", "printf 'GET / HTTP/1.0\\r\\n\\r\\n' | nc wiki.default 80 2>&1")
    return site.fabric.ctl("-n", namespace, "exec", "workload/client", "--", *command, check=False).stdout


def test_a_sleeping_app_is_healthy_and_answers_the_first_request_with_the_clients_address(site: Site) -> None:
    site.until_asleep()
    assert site.fabric.get("apps")[0]["status"]["phase"] == "Sleeping"
    assert site.compose("ps").count("Sleeping") == site.fabric.ctl("get", "workloads").stdout.count("Sleeping") == 2
    assert not re.search("shop-web|shop-db", site.fabric.ctl("doctor", check=False).stdout)
    assert site.ask(PUBLISHED, node="home") == (200, f"1 {site.net.address('home').rpartition('.')[0]}.254")


@pytest.mark.parametrize("kills_leader", [False, True])
def test_200_requests_that_arrive_together_are_answered(site: Site, kills_leader: bool) -> None:
    site.until_asleep()
    leader = site.fabric.leader()
    with ThreadPoolExecutor(200) as pool:
        visits = pool.map(site.visit, [INGRESS, PUBLISHED] * 100)
        if kills_leader:
            site.fabric.kill_coordinator(leader)
        numbers = sorted(visits)
    assert numbers == list(range(numbers[0], numbers[0] + 200))
    if kills_leader:
        site.fabric.spawn_coordinator(leader)
        site.fabric.wait_coordinator(leader)


@pytest.mark.parametrize("delay_s", [0, *(pytest.param(each, marks=pytest.mark.soak) for each in (0.4, 0.6, 0.9, 1.4))])
def test_requests_that_race_the_going_to_sleep_are_answered(site: Site, delay_s: float) -> None:
    with socket.create_connection((site.net.address("edge"), PUBLISHED), timeout=180):
        site.until_held(PUBLISHED, is_held=False)
    site.until_held(PUBLISHED)
    time.sleep(delay_s)  # selects the step that the requests meet; any must do
    with ThreadPoolExecutor() as pool:
        assert len(set(pool.map(site.visit, [INGRESS, PUBLISHED]))) == 2


def test_an_open_connection_keeps_awake_and_health_checks_do_not(wiki: Site) -> None:
    with socket.create_connection((wiki.net.address("edge"), PUBLISHED), timeout=180) as idle:
        wiki.until_asleep("wiki")
        assert fetch(wiki).endswith("wiki\n")
        wiki.until_asleep("wiki")
        idle.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert idle.recv(12) == b"HTTP/1.0 200"


def test_the_commands_of_the_guide(site: Site) -> None:
    printed = {}
    for line in re.findall(r"^cloudlessctl (.*)", GUIDE, re.MULTILINE):
        first, *words = shlex.split(line, comments=True)
        if words == ["ps"]:
            site.until_asleep()
        if words[:1] == ["exec"]:  # needs a real stdin; on a stalled machine, the app may sleep again first
            run = partial(LocalFabric.ctl, site.fabric, first, "-f", str(site.file), *words, stdin="")
            site.fabric.wait_for(run, what="the command", retry=(CloudlessError,), timeout_s=180)
            continue
        printed[(words or [first])[0]] = site.compose(*words) if words else site.fabric.ctl(first).stdout
    assert "Sleeping" in printed["ps"]
    assert "workload.woken" in printed["events"]
    site.visit(PUBLISHED)  # a later test's network policy would break an app that is still starting


def test_a_network_policy_applies_to_held_connections(wiki: Site) -> None:
    wiki.until_asleep("wiki")
    wiki.apply(resource("NetworkPolicy", "closed", ingress={"allow": []}))
    try:
        with ThreadPoolExecutor() as pool:
            through_ingress = pool.submit(wiki.ask, INGRESS, "wiki.test")
            assert "refused" in fetch(wiki)
            assert through_ingress.result()[0] == 503
    finally:
        wiki.fabric.ctl("delete", "networkpolicy", "closed")


def test_a_policy_that_admits_only_replicas_does_not_delay_one_on_another_node(wiki: Site) -> None:
    wiki.until_asleep()
    spec = {"podSelector": {}, "ingress": [{"from": [{"podSelector": {}}]}]}
    wiki.apply(resource("NetworkPolicy", "inside", **spec) | {"apiVersion": "networking.k8s.io/v1"})
    try:
        wiki.fabric.ctl("exec", "workload/client", "--", "nc", "-w", "60", "shop-db", "5432", "-e", "true")
    finally:
        wiki.fabric.ctl("delete", "networkpolicy", "inside")


def test_exec_wakes_a_workload_and_keeps_it_awake(wiki: Site) -> None:
    wiki.until_asleep("wiki")
    assert wiki.fabric.ctl("exec", "workload/wiki", "--", "sh", "-c", "sleep 8; echo done").stdout == "done\n"


def test_another_namespace_wakes_nothing(wiki: Site) -> None:
    wiki.apply(on_edge("client", "sleep 9999"), namespace="other")
    wiki.until_asleep("wiki")
    assert "refused" in fetch(wiki, "other")
    assert not wiki.replicas("wiki")


def test_a_process_wakes_a_service_through_its_proxy(wiki: Site) -> None:
    wiki.until_asleep("wiki")
    main = {"name": "main", "process": ["/bin/sh", "-c", 'curl -fsS -x "$CLOUDLESS_PROXY" http://wiki']}
    wiki.apply(resource("Workload", "fetch", type="job", containers=[main]))
    assert wiki.fabric.ctl("logs", "workload/fetch").stdout.strip() == "wiki"


def test_requests_wait_for_an_agent_that_was_killed(wiki: Site) -> None:
    wiki.until_asleep("wiki")
    wiki.fabric.kill("agent-edge")
    with ThreadPoolExecutor() as pool:
        answers = pool.map(wiki.ask, [INGRESS, WIKI], ["wiki.test"] * 2)
        wiki.fabric.start_agent(EDGE)
        assert list(answers) == [(200, "wiki\n")] * 2


def test_a_failed_start_is_a_clear_error(wiki: Site) -> None:
    wiki.until_asleep("wiki")
    wiki.apply(mode("bad"))
    with ThreadPoolExecutor() as pool:
        direct = pool.submit(wiki.ask, WIKI)
        status, text = wiki.ask(INGRESS, "wiki.test")
    assert (status, text.partition(",")[0]) == (503, "The application did not start")
    assert isinstance(direct.exception(), ConnectionRefusedError)
    assert "workload.wake_failed" in wiki.fabric.ctl("events").stdout


def test_a_monitor_neither_wakes_nor_keeps_awake_and_another_client_is_named(site: Site) -> None:
    def request(user_agent: str) -> tuple[int, str | None]:
        with contextlib.closing(http.client.HTTPConnection(site.net.address("edge"), INGRESS, timeout=180)) as client:
            client.request("GET", "/status", headers={"Host": "shop.test", "User-Agent": user_agent})
            return (response := client.getresponse()).status, response.getheader("cloudless-state")

    def is_named() -> bool:
        assert request("Checker/1") == (200, None)
        return "(Checker/1) requested /status" in site.fabric.ctl("describe", "app", "shop").stdout

    site.until_asleep()
    assert request("Uptime-Kuma/1.23") == (200, "sleeping")
    assert "app/shop woken" in site.fabric.ctl("wake", "shop").stdout
    site.fabric.wait_for(is_named, what="the client's name")
    assert request("Uptime-Kuma/1.23") == (200, None)
    site.fabric.wait_for(lambda: request("Uptime-Kuma/1.23") == (200, "sleeping"), what="sleep", timeout_s=180)


def test_a_dead_route_names_the_listener_and_its_probes_do_not_prevent_sleep(site: Site) -> None:
    ports = [{"port": 80, "targetPort": 8080}]
    site.apply(
        on_edge("local", "exec httpd -f -p 127.0.0.1:8080 -h /tmp"),
        resource("Service", "local", workload="local", ports=ports),
        resource("Ingress", "local", rules=[{"host": "local.test", "service": "local"}]),
    )
    assert "port 8080: it listens there only on 127.0.0.1" in site.fabric.ctl("get", "problems", "-o", "wide").stdout
    site.apply(resource("Autoscaler", "local", workload="local", minReplicas=0, maxReplicas=1, sleepAfter="2s"))
    site.until_asleep("local")
    assert "BackendFailing" in site.fabric.ctl("get", "ingress", "local").stdout
    for kind in ("ingress", "autoscaler", "service", "workload"):
        site.fabric.ctl("delete", kind, "local")
