"""Debian's runsc as the runtime class gvisor, on this machine's kernel. Part of `make test-hosts`."""

import os
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.dev import demo
from cloudless.dev.fabric import AgentPlan
from cloudless.dev.image import build_web_image
from cloudless.testing.fabric import running_fabric
from cloudless.testing.fixtures import ordinary_workload as shop
from cloudless.testing.fixtures.guest_node import NAME, OneNode

pytestmark = pytest.mark.timeout(900)
RUNSC = demo.ROOT / "build/runsc/runsc"


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[OneNode]:
    directory = tmp_path_factory.mktemp("gvisor")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PATH", str(RUNSC.parent), prepend=os.pathsep)
        with running_fabric(directory, tag="gvisor", agents=[AgentPlan(NAME, 1)], subnet_prefix="10.171") as fabric:
            started = OneNode(fabric)
            build_web_image(directory / "web.tar", demo.IMAGE)
            started.ctl("image", "import", str(directory / "web.tar"))
            shop.apply(started, runtimeClassName="gvisor")
            yield started


def test_the_node_reports_the_class_and_the_workload_runs_on_gvisors_kernel(node: OneNode) -> None:
    feature = node.features()["containerd.runtime-class-gvisor"]
    assert (feature["available"], feature["detail"]) == (True, str(RUNSC))
    assert "Starting gVisor" in shop.run(node, "dmesg")


@pytest.mark.parametrize(
    "check", [shop.check_streams, shop.check_network, shop.check_secrets_and_settings, shop.check_volume]
)
def test_an_ordinary_workload(node: OneNode, check) -> None:
    check(node)


def test_an_access_that_only_gvisor_forbids_is_denied(node: OneNode) -> None:
    """Both containers have the same image, user and capabilities."""
    node.apply("plain", [{"name": "main"}], termination={"gracePeriod": "1s"})
    node.ready("plain")
    script = "head -n 1 /proc/kallsyms"  # the symbols of the node's kernel
    allowed, denied = node.shell("plain", script), node.shell(shop.NAME, script, container="second")
    assert (allowed.returncode, len(allowed.stdout.split())) == (0, 3)
    assert (denied.returncode, denied.stdout) == (1, "")


def test_limits_hold_and_the_restarted_container_has_its_network(node: OneNode) -> None:
    (replica,) = node.ready(shop.NAME)
    files = Path("/sys/fs/cgroup").glob(f"**/{replica['id']}*main/*")
    limits = {file.name: file for file in files}
    assert (limits.get("cpu.max") or limits["cpu.cfs_quota_us"]).read_text().split()[0] == "90000"
    assert 0 < node.memory_bytes(shop.NAME)[0] < 2 * shop.MEMORY_BYTES
    assert node.shell(shop.NAME, "dd if=/dev/zero of=/dev/null bs=300M count=1").returncode != 0

    def reason() -> str | None:
        containers = node.replicas(shop.NAME)[0]["status"]["containers"]
        return next(each.get("lastReason") for each in containers if each["name"] == "main")

    assert node.wait_for(reason, "a restart") == "OOMKilled"
    assert node.ready(shop.NAME)[0]["id"] == replica["id"]
    shop.check_network(node)
