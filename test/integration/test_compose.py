"""The shipped Compose cluster on a real Docker engine. Its images use a locally built Debian base, so no registry is
needed. Building them takes minutes, so these tests run in the soak (`make soak ONLY=docker`). The gate has
`test_compose_cluster_quick.py`."""

import json
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from cloudless.dev.image import build_web_image
from cloudless.testing.fixtures.docker import ROOT, running_docker
from cloudless.testing.fixtures.docker_base import PACKAGES, write_base
from cloudless.testing.waiting import until

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.timeout(900)]

BASE = "cloudless.local/base:test"
WEB = "cloudless.local/web:test"
SINGLE = ("-f", "docker-compose.yml")
THREE = (*SINGLE, "-f", "docker-compose.ha.yml")
STATUS = ("--stale", "cluster", "status", "-o", "json")
PORTS = {"coordinator": 8443, "coordinator-2": 8453, "coordinator-3": 8463}  # the coordinators' ports on the host


class Cluster:
    def __init__(self, docker, context):
        """`context`: the contexts file of the host's cloudlessctl."""
        self.docker = docker
        self.context = context

    def compose(self, *arguments, files=SINGLE):
        return self.docker.compose(*files, "-p", "fabric", *arguments, environment={"BASE_IMAGE": BASE})

    def ctl(self, *arguments, stdin=None, context=None):
        """Runs the host's cloudlessctl, which connects through the published ports."""
        program = str(Path(sys.executable).with_name("cloudlessctl"))
        environment = {"CLOUDLESS_CONFIG": str(context or self.context)}
        return self.docker.beside(program, *arguments, environment=environment, stdin=stdin)

    def import_context(self, *coordinators, context=None):
        written = self.context.with_name("admin.yaml")
        self.docker("cp", "fabric_coordinator_1:/etc/cloudless/admin.yaml", str(written))
        reached = [f"--coordinator=127.0.0.1:{PORTS[name]}" for name in coordinators]
        self.ctl("config", "import", str(written), *reached, context=context)

    def get(self, *arguments):
        return json.loads(self.ctl("get", *arguments, "-o", "json"))["items"]

    def ready(self):
        """The ready nodes, by name."""
        return {view["node"]["id"]: view["node"] for view in self.get("nodes") if view["node"]["state"] == "Ready"}

    def pages(self):
        """The node of each ready replica of the page. Stale reports of a lost node do not count."""
        there = self.ready()
        found = [replica for replica in self.get("replicas") if replica["status"]["phase"] == "Ready"]
        return sorted(replica["nodeId"] for replica in found if replica["nodeId"] in there)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    directory = tmp_path_factory.mktemp("docker")
    with running_docker(directory, daemons=8) as docker:
        archive = directory / "base.tar"
        with archive.open("wb") as out:
            write_base(out, PACKAGES)
        docker("import", str(archive), BASE)
        archive.unlink()
        cluster = Cluster(docker, directory / "config.yaml")
        cluster.compose("up", "-d", "--build")
        cluster.import_context("coordinator")
        yield cluster
        cluster.compose("down", "--volumes", "--timeout", "2", files=THREE)
        assert docker("ps", "-aq") + docker("volume", "ls", "-q") == ""


@pytest.fixture(scope="module")
def hello(cluster, tmp_path_factory):
    """The documentation's example page, with a locally available image."""
    archive = tmp_path_factory.mktemp("web") / "web.tar"
    build_web_image(archive, WEB)
    until(lambda: len(cluster.ready()), lambda count: count == 3, what="three ready nodes")
    cluster.ctl("image", "import", str(archive))
    manifest = yaml.safe_load((ROOT / "deployments/docker/hello.yaml").read_text())
    (container,) = manifest["spec"]["containers"]
    container["image"] = WEB
    del container["args"]
    cluster.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=yaml.safe_dump(manifest))


def test_three_devices_join_and_no_token_is_in_logs_or_inspect(cluster):
    nodes = until(lambda: len(found := cluster.ready()) == 3 and found, what="three ready nodes")
    assert {name: node["device"]["deviceClass"] for name, node in nodes.items()} == {
        "vps": "vps",
        "laptop": "laptop",
        "gateway": "gateway",
    }
    assert nodes["laptop"]["device"]["powerSource"] == "battery"
    told = cluster.docker("inspect", *cluster.docker("ps", "-aq").split())
    logs = cluster.docker("logs", "fabric_admission_1")
    for name in nodes:
        token = cluster.docker("exec", f"fabric_{name}_1", "cat", "/var/lib/cloudless/join.token").strip()
        assert token.count(".") == 2
        assert token not in told + logs


def test_the_images_have_the_c_extensions(cluster):
    """Everything works without them, but several times slower, so no other test would notice."""
    found = cluster.docker(
        "exec", "fabric_coordinator_1", "find", "/opt/cloudless", "-path", "*-packages/cloudless/*.so"
    )
    assert {Path(path).name.split(".")[0] for path in found.split()} == {"_codec", "_fastpath", "_http2", "_syncer"}


def test_an_ingress_answers_at_its_address_with_nothing_configured(cluster, hello):
    cluster.ctl("apply", "-f", str(ROOT / "deployments/docker/hello-ingress.yaml"))
    cluster.ctl("wait", "ingress/hello", "--for", "ready", "--timeout", "60s")
    (address,) = cluster.get("ingress")[0]["status"]["addresses"]
    assert "node: " in cluster.docker.fetch(f"http://{address}")


def test_replicas_spread_over_the_devices_and_leave_a_lost_one(cluster, hello):
    assert cluster.pages() == ["gateway", "laptop", "vps"], cluster.ctl("explain", "placement", "hello")
    assert "node: vps" in cluster.docker.fetch("http://127.0.0.1:8080")
    cluster.docker("kill", "fabric_laptop_1")
    until(lambda: len(pages := cluster.pages()) == 3 and "laptop" not in pages, what="a replacement")
    cluster.docker("start", "fabric_laptop_1")
    until(cluster.ready, lambda seen: "laptop" in seen, what="the laptop to be back")


def test_exec_and_cp_reach_a_non_root_container(cluster, hello, tmp_path):
    """The kernel exposes such a process only to callers that may trace it."""
    container = {
        "name": "main",
        "image": WEB,
        "command": ["/bin/sleep", "100000"],
        "securityContext": {"runAsUser": 10001},
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    manifest = {
        "apiVersion": "cloudless.dev/v1",
        "kind": "Workload",
        "metadata": {"name": "plain"},
        "spec": {
            "replicas": 1,
            "containers": [container],
            "volumes": [{"name": "data", "persistent": {"name": "data"}}],
        },
    }
    cluster.ctl("volume", "create", "data", "--size", "16Mi")
    cluster.ctl("apply", "-f", "-", "--wait", "--timeout", "60s", stdin=yaml.safe_dump(manifest))
    assert cluster.ctl("exec", "workload/plain", "--", "/bin/busybox", "id", "-u").strip() == "10001"
    (file := tmp_path / "greeting").write_text("hello")
    cluster.ctl("cp", str(file), "workload/plain:/tmp/greeting")
    assert cluster.ctl("exec", "workload/plain", "--", "/bin/busybox", "cat", "/tmp/greeting") == "hello"
    cluster.ctl("cp", str(file), "volume/data:/")
    assert cluster.ctl("exec", "workload/plain", "--", "/bin/busybox", "cat", "/data/greeting") == "hello"
    cluster.ctl("delete", "workload/plain", "--volumes")


def test_an_s3_client_stores_on_three_devices_with_default_settings(cluster, tmp_path):
    until(lambda: len(cluster.ready()), lambda count: count == 3, what="three ready nodes")
    cluster.ctl("bucket", "create", "photos")
    exports = cluster.ctl("bucket", "credentials", "photos", "-o", "env", "--request-timeout", "120s")
    (file := tmp_path / "cat").write_text(content := "meow " * 10_000)
    curl = (
        'curl -q -fsS --noproxy "*" --retry 8 --cacert "$AWS_CA_BUNDLE" --aws-sigv4 "aws:amz:$AWS_REGION:s3" '
        '-u "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" -H x-amz-content-sha256:UNSIGNED-PAYLOAD '
        '"$AWS_ENDPOINT_URL/photos/cat"'
    )
    script = f'eval "$(cat)" && {curl} -T "$1" && {curl}'
    assert cluster.docker.beside("sh", "-c", script, "sh", str(file), stdin=exports) == content
    find = ("find", "/var/lib/cloudless", "-path", "*/chunks/??/*")
    until(
        lambda: all(cluster.docker("exec", f"fabric_{name}_1", *find) for name in cluster.ready()), what="three copies"
    )


def test_one_coordinator_becomes_three_and_each_may_be_lost(cluster, hello):
    cluster.compose("up", "-d", files=THREE)
    cluster.import_context(*PORTS)
    for name in PORTS:
        cluster.import_context(name, context=cluster.context.with_name(f"{name}.yaml"))
    until(lambda: all(has_caught_up(cluster, name, 0) for name in PORTS), what="three coordinators that vote")
    until(lambda: len(cluster.pages()), lambda count: count == 3, what="the pages to be there again")
    for name in PORTS:
        cluster.docker("kill", f"fabric_{name}_1")
        for count in (2, 3):
            cluster.ctl("scale", "workload/hello", "--replicas", str(count))
            until(lambda count=count: len(cluster.pages()) == count, what=f"{count} pages without {name}")
        missed = int(json.loads(cluster.ctl(*STATUS))["appliedIndex"])
        cluster.docker("start", f"fabric_{name}_1")
        until(lambda name=name, missed=missed: has_caught_up(cluster, name, missed), what=f"{name} to be back")
    assert "c3" in cluster.docker("exec", "fabric_coordinator_1", "cloudlessctl", "cluster", "status")


def has_caught_up(cluster, name, index):
    """Whether this coordinator itself reports a leader, three voters, and that it has applied the entry."""
    try:
        status = json.loads(cluster.ctl(*STATUS, context=cluster.context.with_name(f"{name}.yaml")))
    except subprocess.CalledProcessError:
        return False
    voters = {each["coordinator"]["id"] for each in status["coordinators"] if each["role"] in ("leader", "voter")}
    return voters == {"c1", "c2", "c3"} and status["leaderId"] and int(status["appliedIndex"]) >= index
