"""A node on Debian's kernel with AppArmor and cgroup v2. Runs in the guest of `make test-hosts`."""

import subprocess
import sys
from pathlib import Path

import pytest

from cloudless.dev import demo
from cloudless.testing.fixtures.guest_node import NAME, PAGE, GuestNode

LABEL = "/proc/self/attr/apparmor/current"
DEFAULT = "cloudless-default (enforce)"
LAST = "zz-099"  # of the operator's 100 profiles


def parser(profile: str, *options: str) -> None:
    subprocess.run(["apparmor_parser", "--skip-cache", *options], input=profile, text=True, check=True)


def loaded() -> str:
    return Path("/sys/kernel/security/apparmor/profiles").read_text()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> GuestNode:
    started = GuestNode(tmp_path_factory.mktemp("fabric"))
    parser("".join(f"profile zz-{number:03} {{}}\n" for number in range(99)))
    parser(f"profile {LAST} flags=(attach_disconnected) {{ file, capability, network, signal, unix, }}")
    assert "cloudless-default" not in loaded()
    started.start()
    return started


@pytest.fixture(scope="module")
def profiles(node: GuestNode) -> None:
    """Two containers that differ only in their AppArmor profile."""
    unconfined = {"name": "unconfined", "securityContext": {"appArmorProfile": {"type": "Unconfined"}}}
    node.apply("profiles", [{"name": "main"}, unconfined])
    node.ready("profiles")


@pytest.mark.usefixtures("profiles")
def test_a_replica_is_confined_without_a_manual_step(node: GuestNode) -> None:
    labels = node.shell("profiles", f"cat /proc/1/attr/apparmor/current {LABEL}")
    assert labels.stdout.splitlines() == [DEFAULT, DEFAULT]
    assert node.features()["apparmor"].get("available")


@pytest.mark.usefixtures("profiles")
def test_an_access_that_only_apparmor_forbids_is_denied(node: GuestNode) -> None:
    allowed = node.shell("profiles", f"cat {LABEL}; head -n 1 /proc/kallsyms", container="unconfined")
    assert (allowed.returncode, allowed.stdout.splitlines()[0]) == (0, "unconfined")
    denied = node.shell("profiles", "head -n 1 /proc/kallsyms")
    assert (denied.returncode, denied.stdout) == (1, "")
    assert "Permission denied" in denied.stderr


def test_the_last_of_many_profiles_can_be_scheduled_on(node: GuestNode) -> None:
    assert f"apparmor.{LAST}" in node.features()
    node.apply("local", [{"name": "main"}], securityContext={"appArmorProfile": {"type": "Localhost", "path": LAST}})
    node.ready("local")
    assert node.shell("local", f"cat {LABEL}").stdout == f"{LAST} (enforce)\n"


def test_a_granted_disk_can_be_opened_and_no_other(node: GuestNode) -> None:
    owner = [str(Path(sys.executable).with_name("cloudless-agent")), "owner", "set", "--dedicated", "true"]
    subprocess.run([*owner, "--config", "/etc/cloudless/agent.yaml"], check=True)
    node.ctl("app", "grant", "disk", "--node", NAME, "--device", "/dev/vda")
    devices = [{"hostPath": "/dev/vda", "containerPath": "/dev/sda", "permissions": "r"}]
    node.apply("disk", [{"name": "main", "devices": devices}, {"name": "other"}], securityContext={"runAsUser": 0})
    node.ready("disk")
    read = node.shell("disk", f"cat {LABEL}; head -c 4096 /dev/sda | wc -c; sleep 9 >&- 2>&- & kill $!")
    assert (read.stdout.split(), read.stderr) == (["cloudless-devices-sd", "(enforce)", "4096"], "")
    assert "not permitted" in node.shell("disk", ": >>/dev/sda").stderr
    assert "Permission denied" in node.shell("disk", "head -n 1 /proc/kallsyms").stderr
    assert "Permission denied" in node.shell("disk", "echo >/dev/vdb").stderr
    other = node.shell("disk", f"cat {LABEL}; echo >/dev/sda", container="other")
    assert (other.stdout, "Permission denied" in other.stderr) == (f"{DEFAULT}\n", True)
    # As between two containers that share their process namespace
    confined = ["sh", "-c", 'printf "exec $0" >/proc/self/attr/apparmor/exec && exec sh -c "$1"']
    with subprocess.Popen([*confined, "cloudless-devices-sd", "echo; exec sleep 60"], stdout=subprocess.PIPE) as peer:
        assert peer.stdout is not None
        peer.stdout.readline()
        subprocess.run([*confined, "cloudless-default", f"kill {peer.pid}"], check=True)


def signal_a_child(profile: str) -> subprocess.CompletedProcess[str]:
    """Under a stacked label, which Linux 6.17 gives to a container's exec and older kernels give on request."""
    stack = f'printf "stack {profile}" >/proc/self/attr/apparmor/exec && exec sh -c "$0"'
    script = f"cat {LABEL}; sleep 5 >/dev/null 2>&1 & kill -9 $!"
    return subprocess.run(["sh", "-c", stack, script], capture_output=True, text=True, check=False)


@pytest.mark.usefixtures("node")
def test_a_process_with_a_stacked_label_can_signal_its_child() -> None:
    shipped = (demo.ROOT / "config/apparmor/cloudless-default").read_text().splitlines(keepends=True)
    parser("".join(line for line in shipped if "//&" not in line).replace("cloudless-default", "plain-peers"))
    assert "Permission denied" in signal_a_child("plain-peers").stderr
    done = signal_a_child("cloudless-default")
    assert done.stdout.startswith("cloudless-default//&unconfined ")
    assert (done.returncode, done.stderr) == (0, "")


def test_the_demo_runs_with_its_limits_on_cgroup_v2(node: GuestNode) -> None:
    assert " cgroup " not in Path("/proc/mounts").read_text()
    assert node.run_demo() == [PAGE] * demo.REPLICAS
    for replica in node.replicas(demo.WORKLOAD):
        (group,) = Path("/sys/fs/cgroup/cloudless").glob(f"{replica['id']}*")
        limits = [(group / name).read_text().strip() for name in ("cpu.max", "memory.max", "pids.max")]
        assert limits == ["50000 100000", str(64 * 2**20), "64"]
    assert [0 < used < 64 * 2**20 for used in node.memory_bytes(demo.WORKLOAD)] == [True] * demo.REPLICAS
    forks = node.shell(demo.WORKLOAD, "for each in $(seq 80); do sleep 60 >&- 2>&- & done", container="web")
    assert "can't fork" in forks.stderr
    node.ctl("delete", "workload", demo.WORKLOAD)  # its probes take much of an emulated CPU


@pytest.mark.parametrize("runtime", ["container", "process"])
def test_exceeding_the_memory_limit_is_reported_as_oomkilled(node: GuestNode, runtime: str) -> None:
    command = ["/bin/sh", "-c", "exec dd if=/dev/zero of=/dev/null bs=200M count=1"]
    limits = {"limits": {"memory": "32Mi"}}
    node.apply(
        runtime, [{"name": "main", "process" if runtime == "process" else "command": command, "resources": limits}]
    )

    def reasons() -> set[str]:
        containers = [each for replica in node.replicas(runtime) for each in replica["status"].get("containers", [])]
        return {each.get("lastReason") for each in containers} - {None, ""}

    assert node.wait_for(reasons, "a restart") == {"OOMKilled"}
    node.ctl("delete", "workload", runtime)


def test_an_unloaded_profile_is_loaded_again_for_the_next_container(node: GuestNode) -> None:
    parser("profile cloudless-default {}", "--remove")
    assert "cloudless-default" not in loaded()
    node.apply("later", [{"name": "main"}])
    node.ready("later")
    assert node.shell("later", f"cat {LABEL}").stdout == f"{DEFAULT}\n"


@pytest.mark.usefixtures("node")
def test_the_installer_asks_apt_for_the_parser() -> None:
    """The guest has no network, so apt is a stand-in, and the installer stops at its failure."""
    programs = {"dpkg-query": '[ "$3" = apparmor ] || echo install ok installed', "apt-get": 'echo "$@"; exit 100'}
    Path("/usr/local/bin").mkdir(parents=True, exist_ok=True)
    for name, script in programs.items():
        Path("/usr/local/bin", name).write_text(f"#!/bin/sh\n{script}\n")
        Path("/usr/local/bin", name).chmod(0o755)
    install = [str(demo.ROOT / "deployments/install"), "--role", "agent"]
    failed = subprocess.run(install, capture_output=True, text=True, check=False)
    assert "install -y -q --no-remove apparmor" in failed.stderr
