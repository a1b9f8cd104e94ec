"""The Compose cluster, started with the documented commands on a recent Docker with the containerd image store.

The engine has no network, and no image but the base.
"""

import json

import pytest
import yaml

from cloudless.dev.image import build_web_image
from cloudless.testing.fixtures.docker import ROOT, running_docker
from cloudless.testing.fixtures.docker_base import PACKAGES, write_base
from cloudless.testing.waiting import until

pytestmark = pytest.mark.timeout(1800)

BASE = "cloudless.local/base:test"
WEB = "cloudless.local/web:test"
THREE = ("-f", "docker-compose.yml", "-f", "docker-compose.ha.yml")


@pytest.fixture(scope="module")
def docker(tmp_path_factory):
    directory = tmp_path_factory.mktemp("docker")
    with running_docker(directory, daemons=8, recent=True) as engine:
        print(engine("version"), engine("buildx", "version"), engine("compose", "version"))
        assert "io.containerd.snapshotter" in engine("info", "--format", "{{.DriverStatus}}")
        archive = directory / "base.tar"
        with archive.open("wb") as out:
            write_base(out, PACKAGES)
        engine("import", str(archive), BASE)
        archive.unlink()
        yield engine
        compose(engine, *THREE, "down", "--volumes", "--timeout", "2")


def compose(docker, *arguments):
    return docker.compose("-p", "fabric", *arguments, environment={"BASE_IMAGE": BASE})


def ctl(docker, *arguments, stdin=None):
    return docker("exec", "-i", "fabric-coordinator-1", "cloudlessctl", *arguments, stdin=stdin)


def test_the_cluster_starts_from_nothing_and_serves_a_page(docker, tmp_path):
    def states():
        return [each["node"].get("state") for each in json.loads(ctl(docker, "get", "nodes", "-o", "json"))["items"]]

    compose(docker, "up", "-d", "--build")
    until(states, lambda seen: seen == ["Ready"] * 3, what="three ready nodes", timeout_s=300)
    build_web_image(tmp_path / "web.tar", WEB)
    with (tmp_path / "web.tar").open("rb") as archive:
        ctl(docker, "image", "import", "-", stdin=archive)
    manifest = yaml.safe_load((ROOT / "deployments/docker/hello.yaml").read_text())
    (container,) = manifest["spec"]["containers"]
    container["image"] = WEB
    del container["args"]
    ctl(docker, "apply", "-f", "-", "--wait", "--timeout", "180s", stdin=yaml.safe_dump(manifest))
    assert "node: vps" in docker.fetch("http://127.0.0.1:8080")


def test_it_grows_to_three_coordinators(docker):
    def voters():
        members = json.loads(ctl(docker, "--stale", "cluster", "status", "-o", "json"))["coordinators"]
        return sorted(each["coordinator"]["id"] for each in members if each["role"] in ("leader", "voter"))

    compose(docker, *THREE, "up", "-d", "--build")
    until(voters, lambda seen: seen == ["c1", "c2", "c3"], what="three voters", timeout_s=300)
