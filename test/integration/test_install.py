"""The installer and its units on a machine with systemd: from nothing to a device with work, and back to nothing."""

from __future__ import annotations

import json
import subprocess
import sys
import sysconfig
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.release import building, metadata
from cloudless.testing import installed, last_release
from cloudless.testing.fabric import require_containerd
from cloudless.testing.fixtures import booted
from cloudless.testing.fixtures.booted import Machine
from cloudless.testing.missing import missing

pytestmark = [pytest.mark.soak, pytest.mark.containerd, pytest.mark.timeout(1200)]

ROOT = Path(__file__).parents[2]
SOURCES = ("agent", "cloudless", "config", "constraints", "coordinator", "ctl", "deployments")
SOURCES += ("pyproject.toml", "setup.py", "README.md", "LICENSE")
INSTALL = "/srv/cloudless/deployments/install"
IMAGE = "cloudless.local/box:1"
RESOLVED = {"PIP_NO_DEPS": "1"}  # the first installation of each role shows that its dependencies resolve
# A container and a plain process, each identified by its sleep duration.
WORK = f"""\
apiVersion: cloudless.dev/v1
kind: Volume
metadata: {{name: data}}
spec: {{size: 16Mi}}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: contained}}
spec:
  replicas: 1
  volumes: [{{name: data, persistent: {{name: data}}}}]
  containers:
    - {{name: main, image: "{IMAGE}", command: [/bin/sleep, "77001"], volumeMounts: [{{name: data, mountPath: /data}}]}}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: plain}}
spec: {{replicas: 1, containers: [{{name: main, process: [/usr/bin/sleep, "77002"]}}]}}
"""
# Installs this checkout's packages ($1: its Python) on a machine that is otherwise new and has no network.
PREPARE = r"""
set -eu
mkdir -p /etc/cloudless /etc/systemd/system.conf.d /var/lib/containerd
mount -t tmpfs tmpfs /var/lib/containerd # one overlay cannot write to another one
printf %s "listen: {advertise: ['127.0.0.1:8443'], advertise_enroll: ['127.0.0.1:8442']}" \
  >/etc/cloudless/coordinator.yaml # whose last line is left open
printf '[Manager]\nDefaultEnvironment=PYTHONPATH=/srv/packages LD_LIBRARY_PATH=/srv/python/lib\n' \
  >/etc/systemd/system.conf.d/packages.conf
rm -f /usr/local/bin/python3
# The checkout's pip and bytecode serve each environment, which saves unpacking the one and compiling the other.
cat >/usr/local/bin/python3 <<END
#!/bin/sh
if [ "\$1 \$2" = "-m venv" ]; then
  $1 -m venv --without-pip "\$3" && exec cp -r /srv/bytecode/cloudless "\$3"/lib/python3*/site-packages
fi
exec $1 "\$@"
END
printf '#!/bin/sh\nexec gcc "$@" -O0 -g0\n' >/usr/local/bin/quick-cc
chmod 755 /usr/local/bin/python3 /usr/local/bin/quick-cc
systemctl daemon-reexec
systemctl start containerd # as its package does
"""
# A next version whose agent ends as soon as it is started.
BREAK = """
set -eu
mkdir /tmp/broken
cd /srv/cloudless
cp -RL cloudless constraints deployments pyproject.toml setup.py README.md LICENSE /tmp/broken
echo 'import sys; print("a broken version", file=sys.stderr); sys.exit(5)' >/tmp/broken/cloudless/agent/main.py
"""
# The paths that an installation touches, except for logs and for containerd's empty namespace directories.
LOOK = """
find /etc /home /opt /srv /usr/local/bin -xdev
find /root /run /usr/lib /var -xdev -path '*/containerd/*' -prune -o -name '*cloudless*' -print
ls /sys/class/net
nft list tables
cut -d ' ' -f 2 /proc/mounts
find /sys/fs/cgroup -name '*cloudless*'
"""


@pytest.fixture(scope="module")
def bytecode(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("bytecode")
    installed.write_bytecode(ROOT / "cloudless", directory / "cloudless")
    return directory


@pytest.fixture
def machine(tmp_path: Path, bytecode: Path) -> Iterator[Machine]:
    require_containerd()
    if reason := booted.missing():
        missing(reason)
    (place := tmp_path / "machine").mkdir()
    folders = {
        "/srv/bytecode": bytecode,
        "/srv/cloudless": ROOT,
        "/srv/packages": Path(sysconfig.get_path("purelib")),
        "/srv/python": Path(sys.base_prefix),
    }
    python = f"/srv/python/bin/python{sys.version_info.major}.{sys.version_info.minor}"
    with booted.booted(place, folders) as started:
        started.run("sh", "-c", PREPARE, "sh", python)
        started.environment |= {
            "CC": "quick-cc",
            "CLOUDLESS_CONFIG": "/tmp/config.yaml",
            "LD_LIBRARY_PATH": "/srv/python/lib",
            # For pip, 0 turns these features off, and 1 would turn them on.
            "PIP_NO_BUILD_ISOLATION": "0",
            "PIP_NO_COMPILE": "0",
            "PYTHONPATH": "/srv/packages",
        }
        yield started


def pids(machine: Machine) -> list[str]:
    """The pids of the container's program, the plain process and the ingress proxy."""
    programs = ("/.*/sleep 77001", "/.*/sleep 77002", "/.*/haproxy -D .*")
    return [machine.run("pgrep", "-x", "-f", program).stdout for program in programs]


def look(machine: Machine) -> set[str]:
    return set(machine.run("sh", "-c", LOOK).stdout.splitlines())


def install(machine: Machine) -> None:
    """Installs a coordinator, and then a node with the command that the coordinator prints."""
    find_tokens = "find", "/etc", "/var", "-name", "join.token"
    of_the_host = machine.run(*find_tokens).stdout  # the machine is a copy of the host
    refused = machine.run(INSTALL, "--role", "agent", check=False)
    assert refused.returncode == 1
    assert "run the command that `cloudlessctl join` prints" in refused.stderr
    machine.run(INSTALL, "--role", "coordinator", "--name", "c1")
    for built in ("_fastpath", "_http2", "_codec", "_syncer"):  # there is a compiler
        assert machine.run("find", "/opt/cloudless", "-name", f"{built}.*").stdout
    machine.run("cloudlessctl", "config", "import", "/var/lib/cloudless/coordinator/admin.yaml")
    machine.run("tar", "-czf", "/var/tmp/source.tar.gz", "-C", "/srv", *(f"cloudless/{each}" for each in SOURCES))
    join = "cloudlessctl", "join", "pi-1", "--archive", "file:///var/tmp/source.tar.gz", "-o", "json"
    shown = json.loads(machine.run(*join).stdout)
    assert "this device is enrolled" in machine.run("sh", stdin=f"cd /var/tmp\n{shown['command']}\n").stdout
    machine.run("rm", "-r", "/var/tmp/cloudless")  # the source tree, which is the user's to keep
    machine.run("cloudlessctl", "wait", "node/pi-1", "--for", "ready")
    assert machine.run(*find_tokens).stdout == of_the_host
    assert "eyJ" not in machine.run("journalctl", "-o", "cat").stdout  # the prefix of every token


def put_to_work(machine: Machine) -> list[str]:
    build = f"import pathlib, cloudless.dev.image as image; image.build_image(pathlib.Path('/tmp/box.tar'), {IMAGE!r})"
    machine.run("/opt/cloudless/current/bin/python", "-c", build)
    machine.run("cloudlessctl", "image", "import", "/tmp/box.tar")
    machine.run("cloudlessctl", "apply", "-f", "-", "--wait", stdin=WORK)
    machine.run("cloudlessctl", "doctor")
    assert "127.0.0.1:8443 responds" in machine.run("cloudless-agent", "doctor").stdout
    machine.run("cloudlessctl", "label", "node", "pi-1", "ingress.cloudless.io/enabled=true")
    machine.run("sh", "-c", "until journalctl -o cat | grep -q ingress.proxy_loaded; do sleep 1; done")
    return pids(machine)


def test_install_upgrade_rollback_and_uninstall_of_a_device(machine: Machine) -> None:
    untouched = look(machine)
    install(machine)
    before = put_to_work(machine)
    machine.environment |= RESOLVED

    as_nobody = "setpriv", "--reuid=65534", "env", "HOME=/var/tmp"
    assert "with sudo" in machine.run(*as_nobody, "cloudless-agent", "owner", "status", check=False).stderr
    assert "with sudo" in machine.run(*as_nobody, "cloudless-agent", "doctor", check=False).stdout
    assert "already has an agent" in machine.run(*as_nobody, INSTALL, "--role", "agent", "--user", check=False).stderr

    machine.run("systemctl", "stop", "cloudless-agent")
    assert pids(machine) == before
    machine.run(INSTALL, "--role", "agent", "--name", "pi-1", "--dedicated")
    assert json.loads(machine.run("cloudless-agent", "owner", "show", "-o", "json").stdout)["terms"]["dedicated"]
    assert "cap_sys_time" in machine.run("systemctl", "show", "-p", "CapabilityBoundingSet", "cloudless-agent").stdout
    machine.run("sh", "-c", UNTIL_SERVING, timeout_s=120)
    machine.run("cloudlessctl", "wait", "node/pi-1", "--for", "ready")
    assert pids(machine) == before
    # Both the new programs and those that the plain process was started with.
    assert len(machine.run("find", "/opt/cloudless", "-maxdepth", "1", "-name", "release.*").stdout.split()) == 2

    machine.run("sh", "-c", BREAK)
    broken = machine.run("/tmp/broken/deployments/install", "--role", "agent", check=False)
    assert broken.returncode == 1
    assert "a broken version" in broken.stderr
    assert "The previous version is running again" in broken.stderr
    machine.run("sh", "-c", UNTIL_SERVING, timeout_s=120)
    machine.run("cloudlessctl", "wait", "node/pi-1", "--for", "ready")
    assert pids(machine) == before

    machine.run("cloudlessctl", "cp", "/etc/passwd", "volume/data:/")
    machine.run("cloudlessctl", "exec", "workload/contained", "--", "test", "-s", "/data/passwd")
    assert "Add --delete-volumes" in machine.run(INSTALL, "--uninstall", "--purge", check=False).stderr
    assert pids(machine) == before

    assert "still in /var/lib/cloudless" in machine.run(INSTALL, "--uninstall").stdout
    assert machine.run("pgrep", "-f", "cloudless|sleep 7700", check=False).stdout == ""
    for kept in ("agent/identity/credentials.json", "coordinator/bootstrap.done"):
        machine.run("test", "-s", f"/var/lib/cloudless/{kept}")
    assert machine.run("find", "/var/lib/cloudless/agent/persistent", "-name", "disk.img").stdout
    machine.run(INSTALL, "--uninstall", "--purge", "--delete-volumes")
    assert look(machine) - untouched == set()


# The installer also restarts the coordinator, which listens a moment after systemd has started it.
UNTIL_SERVING = "until cloudlessctl get nodes; do sleep 0.5; done"
ELSEWHERE = """
systemd-run --quiet --unit=elsewhere /usr/local/bin/cloudless-coordinator --data-dir /tmp/elsewhere --metrics-listen= \
  --identity-trust-domain home.example --listen-api 127.0.0.1:7443 --listen-enroll 127.0.0.1:7442 \
  --listen-member 127.0.0.1:7444 --listen-advertise 127.0.0.1:7443 --listen-advertise-enroll 127.0.0.1:7442 \
  --listen-advertise-member 127.0.0.1:7444
until [ -e /tmp/elsewhere/admin.yaml ] && [ -e /tmp/elsewhere/listen.json ]; do sleep 0.1; done
cloudlessctl config import /tmp/elsewhere/admin.yaml
cloudlessctl config use-context home.example
"""
# Each installation from source takes many seconds to build; the first test covers that.
WHEEL = """
set -eu
mkdir /tmp/source
cd /srv/cloudless
cp -RL cloudless pyproject.toml setup.py README.md LICENSE /tmp/source
python3 -m pip wheel -q --disable-pip-version-check --no-deps --wheel-dir /tmp/wheel /tmp/source
ls /tmp/wheel/*.whl
"""
MEMBER = "sed -i \"s/listen: {/&advertise_member: '127.0.0.1:8444', /\" /etc/cloudless/coordinator.yaml"
STATE = "/var/lib/private/cloudless/coordinator"


def coordinators(machine: Machine) -> dict[str, str]:
    """Their roles, by id."""
    status = json.loads(machine.run("cloudlessctl", "cluster", "status", "-o", "json").stdout)
    return {view["coordinator"]["id"]: view["role"] for view in status["coordinators"]}


def test_a_coordinator_is_restored_and_members_are_replaced(machine: Machine) -> None:
    """Follows docs/recovery.md, as the service's own user."""
    machine.environment |= RESOLVED
    wheel = machine.run("sh", "-c", WHEEL).stdout.strip()
    as_coordinator = (INSTALL, "--from", wheel, "--role", "coordinator", "--name")
    machine.run("sh", "-c", MEMBER)
    machine.run(*as_coordinator, "c1")
    machine.run("cloudlessctl", "config", "import", "/var/lib/cloudless/coordinator/admin.yaml")
    machine.run("cloudlessctl", "cluster", "backup", "/tmp/fabric.backup")

    in_use = machine.run(*as_coordinator, "c5", "--restore", "/tmp/fabric.backup", check=False)
    assert in_use.returncode == 1
    assert f"this machine already has a coordinator, with its state in {STATE}." in in_use.stderr
    assert coordinators(machine) == {"c1": "leader"}
    machine.run("systemctl", "stop", "cloudless-coordinator")
    machine.run("mv", STATE, f"{STATE}.old")
    assert "The coordinator is running." in machine.run(*as_coordinator, "c5", "--restore", "/tmp/fabric.backup").stdout
    assert coordinators(machine) == {"c5": "leader"}

    machine.run("sh", "-c", ELSEWHERE)
    for name, empty in (("c2", ["rm", "-r", STATE]), ("c4", ["find", STATE, "-mindepth", "1", "-delete"])):
        machine.run("systemctl", "stop", "cloudless-coordinator")
        machine.run(*empty)
        token = machine.run("cloudlessctl", "cluster", "add", name).stdout
        assert (
            "The coordinator is running."
            in machine.run(*as_coordinator, name, "--join-token-file", "-", stdin=token).stdout
        )
        assert set(coordinators(machine)) == {"c1", name}
        assert machine.run("find", "/var/lib/private", "-name", "join.token").stdout == ""
        machine.run("cloudlessctl", "cluster", "remove", name)


# The CLI of the release in $1, and an `ssh` that runs its commands on this machine.
OWN_SSH = """
set -eu
rm -rf /var/tmp/cli && mkdir /var/tmp/cli # the machine sees what the host has there
tar -xzf "$1"/cloudless-*-linux-"$2".tar.gz -C /var/tmp/cli
printf '#!/bin/sh\\nfor last; do :; done\\nexec sh -c "$last"\\n' >/usr/local/bin/ssh
chmod 755 /usr/local/bin/ssh
"""


def test_one_command_makes_the_last_release_from_source_upgradable(machine: Machine) -> None:
    release = building.ensure_release([metadata.this_architecture()])
    there = f"/srv/cloudless/{release.relative_to(ROOT.resolve())}"
    machine.environment |= RESOLVED
    archive = "build/last-release.tar.gz"
    subprocess.run(["git", "archive", "--prefix=cloudless/", "-o", archive, last_release.COMMIT], cwd=ROOT, check=True)
    machine.run("tar", "-xzf", f"/srv/cloudless/{archive}", "-C", "/tmp")
    machine.run("/tmp/cloudless/deployments/install", "--role", "coordinator")
    machine.run("cloudlessctl", "config", "import", "/var/lib/cloudless/coordinator/admin.yaml")
    line = machine.run("cloudlessctl", "join", "pi-1", "--archive", f"file:///srv/cloudless/{archive}").stdout
    machine.run("sh", stdin=f"cd /var/tmp\n{line}")
    work = WORK.rpartition("---")[2]
    machine.run("cloudlessctl", "apply", "-f", "-", "--wait", stdin=work)
    kept = ("sh", "-c", "pgrep -xf '/.*/sleep 77002' && sha256sum /var/lib/cloudless/agent/identity/node.key")
    before = machine.run(*kept).stdout

    machine.run("sh", "-c", OWN_SSH, "sh", there, metadata.this_architecture())
    added = machine.run("/var/tmp/cli/bin/cloudlessctl", "machine", "add", "localhost", "--release", there)
    assert (added.stdout, "warning" in added.stderr) == ("node/pi-1 is ready\n", False), added.stderr
    assert machine.run(*kept).stdout == before
    assert machine.run("cat", "/opt/cloudless/good/targets.json").stdout.encode() == metadata.load(release).targets
    machine.run("systemctl", "is-active", "cloudless-updater.path")
    assert "this device is enrolled" in machine.run("sh", stdin=machine.run("cloudlessctl", "join").stdout).stdout
    assert machine.run(*kept).stdout == before


def test_one_command_recovers_a_fabric_on_a_surviving_node(machine: Machine) -> None:
    release = building.ensure_release([metadata.this_architecture()])
    there = f"/srv/cloudless/{release.relative_to(ROOT.resolve())}"
    machine.run("sh", "-c", OWN_SSH, "sh", there, metadata.this_architecture())
    ctl = "/var/tmp/cli/bin/cloudlessctl"
    init = (ctl, "machine", "init", "localhost", "--name", "pi-1", "--release", there)
    key = next(word for word in machine.run(*init).stdout.split() if word.startswith("CLRK1-"))
    machine.run(ctl, "apply", "-f", "-", "--wait", stdin=WORK.rpartition("---")[2])
    kept = ("sh", "-c", "pgrep -xf '/.*/sleep 77002' && sha256sum /var/lib/cloudless/agent/identity/node.key")
    before = machine.run(*kept).stdout
    assert "already has a coordinator" in machine.run(*init, "--recover", "localhost", stdin=key, check=False).stderr
    check = f"{ctl} backup recover localhost --check --key-file /tmp/key 2>&1"
    machine.run(
        "sh", "-c", f"cat >/tmp/key; sleep 6; while {check} | grep -q 'no copy has'; do sleep 1; done", stdin=key
    )
    machine.run("sh", "-c", f"systemctl stop cloudless-coordinator && rm -r {STATE}")

    for _ in ("it can be", "repeated"):
        done = machine.run(*init, "--recover", "localhost", stdin=key)
        assert (done.stdout, "The copy" in done.stderr) == ("node/pi-1 is ready\n", True), done.stderr
    assert "plain" in machine.run(ctl, "get", "workloads").stdout
    assert machine.run(*kept).stdout == before
