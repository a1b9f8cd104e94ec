"""The real fabric of `make test`: a container, an object and a workflow, with the programs started as a user would."""

from __future__ import annotations

import json
import random

import pytest

from cloudless.core.storage.bucket_access import GATEWAY_LABEL
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_web_image
from cloudless.testing import fork_server
from cloudless.testing.fabric import WEB, require_containerd, running_fabric

pytestmark = pytest.mark.containerd

PATIENT = ("--request-timeout", "120s")


@pytest.fixture(scope="module")
def fabric(tmp_path_factory):
    require_containerd()
    directory, agents = tmp_path_factory.mktemp("smoke"), [AgentPlan("n1", 1, labels={GATEWAY_LABEL: "true"})]
    with (
        fork_server.enabled(False),
        running_fabric(directory, tag="tsmok", agents=agents) as made,
    ):
        build_web_image(directory / "web.tar", WEB, www={"hello.txt": "hello from a replica\n"})
        made.ctl("image", "import", str(directory / "web.tar"))
        yield made


def apply(fabric, kind, name, spec, *flags):
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}
    fabric.ctl("apply", "-f", "-", *flags, stdin=json.dumps(manifest))


def test_a_container_serves_a_page(fabric):
    container = {"name": "main", "image": WEB, "readinessProbe": {"tcp": {"port": 8080}, "period": "1s"}}
    apply(fabric, "Workload", "web", {"containers": [container]}, "--wait", "--timeout", "120s")
    page = fabric.ctl("exec", "web", "--", "wget", "-qO-", "http://127.0.0.1:8080/hello.txt")
    assert page.stdout == "hello from a replica\n"


def test_an_object_is_stored_and_read_back(fabric, tmp_path):
    content = random.Random(1).randbytes(3_000_000)
    (tmp_path / "sent").write_bytes(content)
    fabric.ctl("bucket", "create", "files")
    fabric.ctl("bucket", "cp", str(tmp_path / "sent"), "s3://files/one", *PATIENT)
    fabric.ctl("bucket", "cp", "s3://files/one", str(tmp_path / "received"), *PATIENT)
    assert (tmp_path / "received").read_bytes() == content


def test_a_workflow_passes_a_value_through_a_container(fabric):
    command = ["sh", "-c", 'cat "$CLOUDLESS_INPUT" >"$CLOUDLESS_OUTPUT"']
    job = {"containers": [{"name": "main", "image": WEB, "command": command}]}
    apply(fabric, "Workflow", "double", {"steps": [{"name": "copy", "job": job, "input": {"n": "${{ 2 * 21 }}"}}]})
    run = fabric.ctl("run", "workflow/double", "--wait", "-o", "jsonpath={.output.n}")
    assert run.stdout.strip() == "42"


def test_the_smoke_test_of_doctor_runs_a_container_and_leaves_nothing(fabric):
    found = json.loads(fabric.ctl("doctor", "--node", "n1", "-o", "json", check=False).stdout)
    tried = [(each["level"], each["text"]) for each in found if each["check"] == "smoke test of n1"]
    assert tried[0] == ("ok", "a container runs on n1, and finds services by name")
    assert fabric.ctl("get", "services", "-n", "cloudless-check", "-o", "name").stdout == ""
