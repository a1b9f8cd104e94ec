"""Compose projects on real nodes: a database, a locally built image and a large data directory."""

import json
import os
import re
import socket

import pytest

from cloudless.dev.containerd import PrivateContainerd
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import BUSYBOX, build_image
from cloudless.testing.fabric import BOX, require_containerd, running_fabric
from cloudless.testing.fixtures.docker import program, running_docker
from cloudless.testing.images.postgres_image import build_postgres_image

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("applications"), pytest.mark.timeout(600)]

FIRST = AgentPlan("n1", 1, runtimes=("containerd",))
SECOND = AgentPlan("n2", 2, runtimes=("containerd",))
WAIT = ("--wait", "--timeout", "120s")
DATABASE = """
name: shop
services:
  db:
    image: test.local/postgres:{tag}
    restart: unless-stopped
    environment: {{POSTGRES_PASSWORD: example}}
    ports: ["127.0.0.1:25432:5432"]
    volumes: ["data:/var/lib/postgresql/data"]
    healthcheck: {{test: [CMD, pg_isready, -h, 127.0.0.1], interval: 1s, timeout: 20s, retries: 60}}
    {more}
  fill:
    image: test.local/postgres:1
    command: pgbench --initialize --host db --username postgres postgres
    environment: {{PGPASSWORD: example}}
    depends_on: {{db: {{condition: service_healthy}}}}
    profiles: [fill]
volumes: {{data: {{}}}}
"""


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_containerd()
    directory = tmp_path_factory.mktemp("applications")
    with running_fabric(directory, tag="clapps", agents=[FIRST], isolated=True, in_process_ctl=True) as local:
        build_image(directory / "box.tar", BOX, cmd=["/bin/sh"])
        local.ctl("image", "import", str(directory / "box.tar"))
        yield local


def answer(fabric, workload, *command):
    """The output of a command in the workload, once it succeeds."""

    def succeeded():
        done = fabric.ctl("exec", f"workload/{workload}", "--", *command, check=False)
        return done.returncode == 0 and done.stdout.strip()

    return fabric.wait_for(succeeded, what=f"`{' '.join(command)}` in {workload}", timeout_s=120)


def replica_ids(fabric, workload):
    return {each["id"] for each in fabric.get("replicas") if each["workload"] == workload and not each["stopping"]}


@pytest.mark.soak
def test_database_rows_survive_replica_disruptions(fabric, tmp_path):
    for tag in "12":
        archive = build_postgres_image(tmp_path / "postgres.tar", f"test.local/postgres:{tag}", variant=tag)
        fabric.ctl("image", "import", str(archive))
    project = tmp_path / "compose.yaml"
    seen = set()

    def apply(*flags, tag="2", more=""):
        project.write_text(DATABASE.format(tag=tag, more=more))
        return fabric.ctl("apply", "-f", str(project), *WAIT, *flags).stdout

    def check_rows(*, replaced=True):
        query = "select count(*) from pgbench_accounts"
        assert answer(fabric, "db", "psql", "-U", "postgres", "-Atc", query) == "100000"
        assert replica_ids(fabric, "db").isdisjoint(seen) is replaced
        seen.update(replica_ids(fabric, "db"))

    said = apply("--profile", "fill", tag="1")
    assert said.splitlines()[-1] == "service/db port 5432/TCP is published at 127.0.0.1:25432 (n1)"
    fabric.wait_for(
        lambda: "done in" in fabric.ctl("logs", "workload/fill", check=False).stdout, what="pgbench", timeout_s=120
    )
    socket.create_connection(("127.0.0.1", 25432), timeout=60).close()
    check_rows()
    apply()
    check_rows()
    apply(more="mem_limit: 512m")
    check_rows()
    fabric.ctl("rollout", "restart", "db")
    fabric.ctl("rollout", "status", "db", "--timeout", "120s")
    check_rows()

    daemon = PrivateContainerd(fabric.directory / "containerd", isolated=True)
    fabric.kill("agent-n1")
    daemon.kill()
    daemon.start()
    fabric.start_agent(FIRST)
    check_rows(replaced=False)

    fabric.ctl("delete", "-f", str(project), "--profile", "fill", *WAIT)
    (published,) = (item for item in json.loads(apply("-o", "json"))["items"] if "published" in item)
    assert [(each["address"], each["port"]) for each in published["published"]] == [("127.0.0.1", 25432)]
    check_rows()
    fabric.ctl("delete", "-f", str(project), "--volumes", *WAIT)


def test_a_large_directory_is_copied_into_its_volume_and_keeps_the_apps_changes(fabric, tmp_path):
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "large").write_bytes(os.urandom(40 * 2**20))
    (tmp_path / "data" / "note").write_text("local")
    project = tmp_path / "compose.yaml"
    service = f"image: {BOX}, command: [sleep, '3000'], stop_grace_period: 1s, volumes: ['./data:/data']"
    project.write_text(f"name: files\nservices: {{keeper: {{{service}}}}}\n")
    assert "each deployment copies your edits" in fabric.ctl("apply", "-f", str(project), *WAIT).stderr
    assert answer(fabric, "keeper", "stat", "-c", "%s", "/data/large") == str(40 * 2**20)
    fabric.ctl("exec", "workload/keeper", "--", "sh", "-c", "echo changed >/data/note")
    fabric.ctl("apply", "-f", str(project), *WAIT)
    assert answer(fabric, "keeper", "cat", "/data/note") == "changed"
    fabric.ctl("delete", "-f", str(project), "--volumes", *WAIT)


@pytest.mark.soak
def test_a_built_image_rolls_out_when_it_changes_and_reaches_a_node_that_joins_later(
    fabric, tmp_path, tmp_path_factory, monkeypatch
):
    (tmp_path / "busybox").write_bytes(BUSYBOX.read_bytes())
    (tmp_path / "busybox").chmod(0o755)
    (tmp_path / "Dockerfile").write_text(
        'FROM scratch\nARG WORD\nENV WORD=$WORD\nCOPY busybox /busybox\nCMD ["/busybox", "sleep", "3000"]\n'
    )
    project = tmp_path / "compose.yaml"

    def apply(word, *flags, check=True):
        project.write_text(
            f"name: own\nservices: {{app: {{build: {{args: {{WORD: {word}}}}}, stop_grace_period: 1s}}}}"
        )
        return fabric.ctl("apply", "-f", str(project), *WAIT, *flags, check=check)

    def word():
        return re.search("^WORD=(.*)", answer(fabric, "app", "/busybox", "env"), re.MULTILINE)[1]

    monkeypatch.setattr(fabric, "in_process", False)  # the builder is found through the environment
    with running_docker(tmp_path_factory.mktemp("docker")) as docker:
        for name in ("DOCKER_HOST", "DOCKER_BUILDKIT"):
            monkeypatch.setenv(name, docker.environment[name])
        monkeypatch.setenv("CLOUDLESS_BUILDER", program("docker"))
        apply("one")
        assert word() == "one"
        assert "workload/app unchanged" in apply("one").stdout
        assert "workload/app unchanged" in apply("two", "--no-build").stdout
        assert "workload/app configured" in apply("two").stdout
        assert word() == "two"
    failed = apply("three", check=False)
    assert (failed.returncode != 0, "no image builder is available" in failed.stderr) == (True, True)
    monkeypatch.undo()

    try:
        fabric.start_agent(SECOND)
        fabric.wait_for(lambda: "n2" in fabric.ready_nodes(), what="the second node", timeout_s=60)
        fabric.ctl("drain", "n1", "--timeout", "120s")
        assert {each["nodeId"] for each in fabric.get("replicas", "app") if not each["stopping"]} == {"n2"}
        assert word() == "two"
        fabric.ctl("delete", "-f", str(project), *WAIT)
    finally:
        fabric.ctl("uncordon", "n1")
        fabric.stop("agent-n2")
        fabric.purge_agent(SECOND)
