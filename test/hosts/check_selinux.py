"""A node with SELinux enforcing: Debian's default policy and the project's module. Runs in a guest of test-hosts."""

import re
import subprocess
from pathlib import Path

import pytest

from cloudless.testing.fixtures import ordinary_workload as shop
from cloudless.testing.fixtures.guest_node import GuestNode

ENFORCE = Path("/sys/fs/selinux/enforce")
LABEL = r"system_u:system_r:cloudless_container_t:s0:c\d+,c\d+"
OWN_LABEL = "tr -d '\\0' </proc/self/attr/current"


def denials() -> list[str]:
    """The kernel's AVC records. With no_new_privs a tool keeps its caller's domain, which is logged and harmless."""
    journal = subprocess.check_output(["journalctl", "-o", "cat", "_TRANSPORT=audit"], text=True)
    return [line for line in journal.splitlines() if "denied" in line and "nnp_transition" not in line]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> GuestNode:
    assert ENFORCE.read_text() == "1"
    started = GuestNode(tmp_path_factory.mktemp("fabric"))
    started.start()
    started.apply("other", [{"name": "main"}], securityContext={"seLinuxOptions": {"level": "s0:c1,c2"}})
    shop.apply(started)
    started.ready("other")
    return started


def test_the_node_reports_selinux(node: GuestNode) -> None:
    features = node.features()
    assert (features["selinux"]["available"], features["selinux"]["detail"]) == (True, "enforcing")
    assert not features["apparmor"].get("available")


def test_each_replica_has_its_own_categories(node: GuestNode) -> None:
    label = shop.run(node, OWN_LABEL)
    assert re.fullmatch(LABEL, label)
    assert shop.run(node, "tr -d '\\0' </proc/1/attr/current", container="second") == label
    assert node.shell("other", OWN_LABEL).stdout == "system_u:system_r:cloudless_container_t:s0:c1,c2" != label


@pytest.mark.parametrize(
    "check", [shop.check_streams, shop.check_network, shop.check_secrets_and_settings, shop.check_volume]
)
def test_an_ordinary_workload(node: GuestNode, check) -> None:
    check(node)


@pytest.mark.usefixtures("node")
def test_the_ordinary_workload_caused_no_denial() -> None:
    assert denials() == []


@pytest.mark.parametrize(
    "label", ["system_u:object_r:etc_t:s0", "system_u:object_r:cloudless_file_t:s0:c1,c2"], ids=["node", "replica"]
)
def test_an_access_that_only_selinux_forbids_is_denied(node: GuestNode, label: str) -> None:
    """A file that every user may read, with the label of the node's settings or of another replica."""
    name = label.split(":")[2]
    (page,) = Path("/var/lib/cloudless/agent").glob(f"**/{node.ready(shop.NAME)[0]['id']}/**/site/**/index.html")
    page.with_name(name).write_text("text")
    subprocess.run(["chcon", label, page.with_name(name)], check=True)
    denied = node.shell(shop.NAME, f"cat /site/{name}")
    assert (denied.returncode, denied.stdout) == (1, "")
    assert "Permission denied" in denied.stderr
    record = node.wait_for(lambda: [each for each in denials() if f"tcontext={label} " in each], "the AVC record")[0]
    assert re.search(rf'denied +{{ read }} .* name="{name}" .* scontext={LABEL} .* permissive=0', record)
    ENFORCE.write_text("0")
    try:
        assert shop.run(node, f"cat /site/{name}") == "text"
    finally:
        ENFORCE.write_text("1")
