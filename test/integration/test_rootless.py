"""A node that an ordinary user runs, in a fabric with a node that root runs."""

from __future__ import annotations

import json
import os
import signal
import socket
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import httpx
import psutil
import pytest

from cloudless import contexts
from cloudless.client import Client
from cloudless.dev.fabric import AgentPlan, LocalFabric
from cloudless.dev.image import build_image, build_web_image
from cloudless.testing.addresses import lasting_port
from cloudless.testing.fabric import BOX, WEB, require_containerd, running_fabric
from cloudless.testing.images.postgres_image import build_postgres_image
from cloudless.testing.rootless import UID, RootlessNode, rootless_node

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("rootless"), pytest.mark.timeout(400)]

PAGE = "hello from a laptop\n"
HOST_PORT, INGRESS_PORT = lasting_port(), lasting_port()
LAPTOP = AgentPlan("laptop", 2, labels={"role": "laptop"}, settings={"device-class": "laptop"})
MANIFEST = f"""
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: web}}
spec:
  containers:
    - name: main
      image: {WEB}
      ports: [{{name: web, containerPort: 8080, hostPort: {HOST_PORT}}}]
      readinessProbe: {{http: {{path: /, port: 8080}}, period: 1s}}
      resources: {{requests: {{cpu: 20m, memory: 16Mi}}, limits: {{cpu: 500m, memory: 64Mi}}}}
  placement: {{nodeSelector: {{role: laptop}}}}
  termination: {{gracePeriod: 1s}}
---
apiVersion: cloudless.dev/v1
kind: Service
metadata: {{name: web}}
spec: {{workload: web, ports: [{{port: 80, targetPort: web}}]}}
---
apiVersion: cloudless.dev/v1
kind: Ingress
metadata: {{name: web}}
spec:
  rules: [{{host: web.test, service: web}}]
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: client}}
spec:
  containers: [{{name: main, image: {WEB}, resources: {{requests: {{cpu: 20m, memory: 16Mi}}}}}}]
  placement: {{nodeSelector: {{role: server}}}}
  termination: {{gracePeriod: 1s}}
"""
NEIGHBOUR = """
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: neighbour, namespace: %s}
spec:
  containers: [{name: main, image: %s, command: [sleep, "1000"], resources: {requests: {cpu: 20m, memory: 16Mi}}}]
  placement: {nodeSelector: {role: laptop}}
  termination: {gracePeriod: 1s}
"""


@pytest.fixture(scope="module")
def laptop(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RootlessNode]:
    require_containerd()
    labels = {"role": "server", "ingress.cloudless.io/enabled": "true"}
    server = AgentPlan("server", 1, labels=labels, settings={"ingress-listen": f"127.0.0.1:{INGRESS_PORT}"})
    directory = tmp_path_factory.mktemp("rootless")
    with (
        running_fabric(directory, tag="clrl", agents=[server], in_process_ctl=True) as fabric,
        rootless_node(fabric, LAPTOP) as node,
    ):
        build_web_image(directory / "web.tar", WEB, www={"index.html": PAGE.encode()})
        build_image(directory / "box.tar", BOX, cmd=["/bin/sh"])
        for name in ("web", "box"):
            fabric.ctl("image", "import", str(directory / f"{name}.tar"))
        fabric.ctl("apply", "-f", "-", "--wait", stdin=MANIFEST)
        yield node


def device(node: RootlessNode) -> dict[str, Any]:
    (found,) = [each["node"] for each in node.fabric.get("nodes") if each["node"]["id"] == node.plan.name]
    return dict(found["device"])


def page_at(fabric: LocalFabric, port: int, **headers: str) -> None:
    fabric.wait_for(
        lambda: httpx.get(f"http://127.0.0.1:{port}/", headers=headers, trust_env=False).text == PAGE,
        what=f"the page at port {port}",
        timeout_s=90,
        retry=(httpx.TransportError,),
    )


def page_by_name(fabric: LocalFabric) -> None:
    fetch = ("exec", "client", "--", "timeout", "3", "wget", "-q", "-O", "-", "http://web/")
    fabric.wait_for(lambda: fabric.ctl(*fetch, check=False).stdout == PAGE, what="the page by name", timeout_s=90)


def named(text: str) -> set[int]:
    return {each.pid for each in psutil.process_iter(["name"]) if text in (each.info["name"] or "")}


def servers(node: RootlessNode) -> set[int]:
    shims = named("shim")
    return {
        each.pid
        for each in psutil.process_iter(["cmdline", "ppid"])
        if "httpd" in " ".join((each.info["cmdline"] or [])[:2]) and each.info["ppid"] in shims
    } & node.processes()


def test_a_replica_is_reached_by_name_through_the_ingress_and_at_its_host_port(laptop: RootlessNode) -> None:
    page_by_name(laptop.fabric)
    page_at(laptop.fabric, INGRESS_PORT, host="web.test")
    page_at(laptop.fabric, HOST_PORT)


def test_a_port_on_one_address_is_not_called_open(laptop: RootlessNode) -> None:
    fabric, port = (
        laptop.fabric,
        {"port": 80, "targetPort": "web", "nodePort": lasting_port(), "nodeAddress": "127.0.0.1"},
    )
    spec = {"workload": "web", "ports": [port], "nodeSelector": {"role": "laptop"}}
    service = {"apiVersion": "cloudless.dev/v1", "kind": "Service", "metadata": {"name": "local"}, "spec": spec}
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(service))
    fabric.wait_for(
        lambda: "needs a node with root" in fabric.ctl("describe", "service", "local").stdout, what="the cause"
    )
    fabric.ctl("delete", "service", "local")


def test_the_node_reports_the_devices_addresses_and_what_it_cannot_do(laptop: RootlessNode) -> None:
    own, server = device(laptop), next(n["node"] for n in laptop.fabric.get("nodes") if n["node"]["id"] == "server")
    assert own["addresses"][0] == server["device"]["addresses"][0]
    assert not any(address.startswith("198.19.") for address in own["addresses"])
    features = {each["name"]: each for each in own["features"]}
    for name in ("memory-limit", "cpu-limit", "pids-limit", "privileged"):
        assert not features[f"containerd.{name}"].get("available"), name
        assert "rootless" in features[f"containerd.{name}"]["detail"]
    assert features["containerd.persistent-volumes"]["available"]
    assert features["seccomp"]["available"]
    metrics = json.loads((laptop.data_dir / "listen.json").read_text())["metrics"]
    assert httpx.get(f"http://{metrics}/healthz", trust_env=False).status_code == 200


def test_a_container_is_filtered_and_does_not_reach_the_devices_loopback(laptop: RootlessNode) -> None:
    with socket.create_server(("127.0.0.1", 0)) as private, socket.create_server(("0.0.0.0", 0)) as public:
        routes = [(host, private) for host in ("127.0.0.1", "198.19.254.2", "198.19.254.3")]
        routes.append((device(laptop)["addresses"][0], public))
        tries = "".join(f"timeout 2 nc {host} {each.getsockname()[1]} </dev/null & " for host, each in routes)
        script = f"{tries} wait; grep Seccomp: /proc/1/status"
        assert laptop.fabric.ctl("exec", "web", "--", "sh", "-c", script).stdout.split() == ["Seccomp:", "2"]
        private.setblocking(False)
        public.setblocking(False)
        public.accept()[0].close()
        with pytest.raises(BlockingIOError):
            private.accept()


def test_neighbours_reach_each_other_only_within_their_namespace(laptop: RootlessNode) -> None:
    fabric = laptop.fabric
    fabric.ctl("apply", "-f", "-", "--wait", stdin="---".join(NEIGHBOUR % (each, BOX) for each in ("default", "games")))
    (address,) = [each["status"]["address"] for each in fabric.get("replicas") if each["id"].startswith("web")]
    fetch = ("--", "timeout", "5", "wget", "-q", "-O", "-", f"http://{address}:8080/")
    assert fabric.ctl("exec", "neighbour", *fetch).stdout == PAGE
    assert "refused" in fabric.ctl("exec", "neighbour", "-n", "games", *fetch, check=False).stderr


def test_steps_run_from_an_image_as_a_process_and_in_the_built_in_worker(laptop: RootlessNode) -> None:
    def job(script: str, **container: object) -> dict[str, Any]:
        source = "command" if container else "process"
        return {"containers": [{"name": "main", source: ["/bin/sh", "-c", script], **container}]}

    steps = [
        {"name": "fetch", "http": {"url": "http://web/"}},
        {"name": "write", "job": job('printf 7 >"$CLOUDLESS_FILES/n"', image=WEB)},
        {"name": "read", "needs": ["write"], "files": ["write"]},
    ]
    steps[2]["job"] = job('cat "$CLOUDLESS_INPUT_FILES/write/n" >"$CLOUDLESS_OUTPUT"')
    spec = {"steps": steps, "bucket": "passing"}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workflow", "metadata": {"name": "flow"}, "spec": spec}
    fabric = laptop.fabric
    fabric.ctl("bucket", "create", "passing")
    fabric.ctl("cordon", "server")
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))
    with Client(contexts.load(fabric.context_file).get(), timeout_s=180) as client:
        run = client.runs.wait(client.runs.start("flow").id, timeout_s=180, check=False)
    assert run.error is None
    assert (run.output["read"], run.output["fetch"]["body"]) == (7, PAGE)


def test_a_replica_of_another_user_has_idle_priority(laptop: RootlessNode) -> None:
    (server,) = map(psutil.Process, servers(laptop))
    assert server.uids().real not in (0, UID)
    laptop.fabric.wait_for(
        lambda: (
            (os.sched_getscheduler(server.pid), server.ionice().ioclass) == (os.SCHED_IDLE, psutil.IOPRIO_CLASS_IDLE)
        ),
        what="idle CPU and I/O priority",
    )


@pytest.mark.soak
def test_a_pause_freezes_a_job_that_has_no_cgroup(laptop: RootlessNode) -> None:
    container = {"name": "main", "image": WEB, "command": ["sleep", "7007"]}
    spec = {"type": "job", "containers": [container], "placement": {"nodeSelector": {"role": "laptop"}}}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": {"name": "batch"}, "spec": spec}
    fabric = laptop.fabric
    fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))
    (job,) = fabric.wait_for(
        lambda: [
            each
            for each in psutil.process_iter(["cmdline"])
            if each.info["cmdline"] == container["command"] and each.pid in laptop.processes()
        ],
        what="the job",
    )
    for command, status in (("pause", psutil.STATUS_STOPPED), ("resume", psutil.STATUS_SLEEPING)):
        assert laptop.agent("owner", command).returncode == 0
        fabric.wait_for(lambda status=status: job.status() == status, what=f"the job to be {status}")
    page_at(fabric, HOST_PORT)


@pytest.mark.soak
def test_compose_runs_a_database_that_keeps_its_rows(laptop: RootlessNode, tmp_path: Path) -> None:
    fabric, image = laptop.fabric, "cloudless.local/postgres:test"
    fabric.ctl("image", "import", str(build_postgres_image(tmp_path / "image.tar", image)), "--node", "laptop")
    db = {
        "image": image,
        "environment": {"POSTGRES_PASSWORD": "secret"},
        "healthcheck": {"test": ["CMD", "pg_isready"], "interval": "1s"},
        "deploy": {"placement": {"constraints": ["node.labels.role == laptop"]}},
    }
    (tmp_path / "compose.yaml").write_text(json.dumps({"name": "shop", "services": {"db": db}}))
    compose = partial(fabric.ctl, "compose", "-f", str(tmp_path / "compose.yaml"))
    query = partial(fabric.ctl, "exec", "workload/shop-db", "--", "psql", "-U", "postgres", "-Atc")
    try:
        compose("up", "--wait")
        query("create table orders as select 42")
        compose("down")
        compose("up", "--wait")
        assert query("select * from orders").stdout == "42\n"
    finally:
        compose("down", "--volumes")


@pytest.mark.soak
def test_a_process_is_reached_by_name(laptop: RootlessNode) -> None:
    serve = 'echo process >index.html; exec busybox httpd -f -p "$CLOUDLESS_ADDRESS:8099"'
    container = {"name": "main", "process": ["/bin/sh", "-c", serve], "ports": [{"containerPort": 8099}]}
    specs = {
        "Workload": {"containers": [container], "placement": {"nodeSelector": {"role": "laptop"}}},
        "Service": {"workload": "plain", "ports": [{"port": 80, "targetPort": 8099}]},
    }
    fabric = laptop.fabric
    for kind, spec in specs.items():
        manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": "plain"}, "spec": spec}
        fabric.ctl("apply", "-f", "-", "--wait", stdin=json.dumps(manifest))
    fetch = ("exec", "client", "--", "timeout", "3", "wget", "-q", "-O", "-", "http://plain/")
    fabric.wait_for(lambda: fabric.ctl(*fetch, check=False).stdout == "process\n", what="the process's page")
    fabric.ctl("delete", "workload", "plain", "--yes")


def test_a_volume_has_consistent_snapshots_and_moves_to_a_node_with_root(laptop: RootlessNode) -> None:
    fabric = laptop.fabric
    count = "n=0; while :; do n=$((n + 1)); echo $n >>/data/first; echo $n >>/data/second; usleep 1000; done"
    main = {"name": "main", "image": BOX, "volumeMounts": [{"name": "rows", "mountPath": "/data"}]}
    main["command"] = ["sh", "-c", f"[ -e /data/first ] && exec sleep 1000; {count}"]
    workload = {"containers": [main], "volumes": [{"name": "rows", "persistent": {"name": "rows"}}]}
    specs = {"Volume": {"node": "laptop"}, "Workload": workload | {"termination": {"gracePeriod": "1ms"}}}
    for kind, spec in specs.items():
        manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": "rows"}, "spec": spec}
        fabric.ctl("apply", "-f", "-", "--wait", stdin=json.dumps(manifest))

    def lines() -> list[int]:
        fabric.ctl("wait", "workload/rows", "--for", "available")
        script = "wc -l </data/first; wc -l </data/second"
        return [int(word) for word in fabric.ctl("exec", "workload/rows", "--", "sh", "-c", script).stdout.split()]

    try:
        before = lines()[1]
        fabric.ctl("volume", "snapshot", "rows", "--name", "early")
        after = lines()[0]
        fabric.wait_for(lambda: lines()[0] > after, what="the writer to go on")
        fabric.ctl("volume", "restore", "rows", "early", "--yes")
        first, second = lines()
        assert before <= second <= first <= min(second + 1, after)
        fabric.ctl("uncordon", "server")
        fabric.ctl("volume", "move", "rows", "--to", "server")
        assert lines() == [first, second]
    finally:
        fabric.ctl("delete", "workload", "rows", "--wait")
        fabric.ctl("delete", "volume", "rows")


def test_the_owners_commands_work_from_outside(laptop: RootlessNode) -> None:
    assert laptop.agent("owner", "set", "--allow-metered", "true").returncode == 0
    findings = {each["check"]: each for each in json.loads(laptop.agent("doctor", "-o", "json").stdout)}
    assert findings["agent"]["level"] == findings["coordinators"]["level"] == findings["rootless"]["level"] == "ok"
    assert "Limits without root" in findings["containerd.memory-limit"]["remedy"]
    assert not {"containerd", "containerd.network", "containerd.services"} & findings.keys()


def test_containers_keep_running_and_serving_while_the_agent_restarts(laptop: RootlessNode) -> None:
    before = servers(laptop)
    laptop.stop_agent()
    page_at(laptop.fabric, HOST_PORT)
    laptop.start()
    page_by_name(laptop.fabric)
    assert servers(laptop) == before != set()


@pytest.mark.soak
def test_the_node_comes_back_after_sleep_a_power_cut_and_the_loss_of_its_network(laptop: RootlessNode) -> None:
    laptop.suspend()
    with pytest.raises(httpx.TransportError):
        httpx.get(f"http://127.0.0.1:{HOST_PORT}/", timeout=1, trust_env=False)
    laptop.resume()
    page_at(laptop.fabric, HOST_PORT)
    laptop.kill()
    assert not laptop.processes()
    laptop.start()
    page_by_name(laptop.fabric)
    before = servers(laptop)
    (slirp,) = laptop.processes() & named("slirp4netns")
    os.kill(slirp, signal.SIGKILL)
    assert laptop.fabric.wait_ended(laptop.process) == 1
    laptop.start()
    page_at(laptop.fabric, HOST_PORT)
    assert len(servers(laptop) - before) == len(servers(laptop)) == 1


def test_a_purge_ends_every_process_and_leaves_only_the_users_own_files(laptop: RootlessNode) -> None:
    laptop.fabric.ctl(
        "exec", "neighbour", "--", "sh", "-c", "mkdir -m 700 /db && touch /db/rows && chown -R 999:999 /db"
    )

    def owners() -> set[int]:
        return {path.lstat().st_uid for path in laptop.data_dir.rglob("*")}

    laptop.stop_agent()
    assert owners() > {UID}
    done = laptop.purge()
    assert (done.returncode, done.stderr) == (0, ""), done.stderr
    assert (laptop.processes(), owners()) == (set(), {UID})
