"""Installations without root are upgraded through the fabric, and a node has only the parts that it uses.

| host | installation                                           |
|------|--------------------------------------------------------|
| vps  | coordinator and agent of a user who has a systemd      |
| pc   | agent of a user who has none                           |
| pi   | agent as root                                          |

Runs as root in `make test-hosts`. The tests build on each other, in the order of this file.
"""

import json
import shutil
from collections.abc import Iterator
from functools import partial
from pathlib import Path

import pytest
import wasmtime

from cloudless.dev.image import build_image
from cloudless.release import building, metadata, parts, signing
from cloudless.testing import releases, waiting
from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures.fleet import Fleet
from cloudless.testing.network.git_servers import Repository, git_daemon

pytestmark = pytest.mark.timeout(1800)

ROOT = Path(__file__).parents[2]
PROGRAMS = {"vps": "/home/me/.local/lib/cloudless-agent", "pc": "/home/me/.local/lib/cloudless-agent"}
PROGRAMS["pi"] = "/opt/cloudless"
IMAGE = "cloudless.local/box:1"
WORK = f"""\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: everywhere}}
spec:
  type: system
  containers: [{{name: main, image: "{IMAGE}", command: [/bin/sleep, "77004"]}}]
"""
MODULE = """\
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {name: module}
spec: {type: job, containers: [{name: main, module: "nothing:1"}]}
"""
WITH_VOLUME = f"""\
services:
  main: {{image: "{IMAGE}", entrypoint: [/bin/sleep, "77005"], volumes: ["data:/data"], restart: always}}
volumes: {{data: {{}}}}
"""
# Rootless containers need the tun device, a home that is not on an overlay, and a proc with nothing mounted in it.
FOR_CONTAINERS = """
mkdir -p /mnt/proc && mount -t proc proc /mnt/proc
umount /dev/net/tun && rm /dev/net/tun && mknod -m 666 /dev/net/tun c 10 200
install -d -o me -g me /var/lib/containerd/home
mount --bind /var/lib/containerd/home /home/me
"""
# The hosts have no logind, which would start the user's systemd.
LOG_IN = """
install -d -o me -g me -m 700 /run/user/$(id -u me)
cd /etc/systemd/system
mkdir -p user@.service.d user-runtime-dir@.service.d
printf '[Service]\\nPAMName=\\nEnvironment=XDG_RUNTIME_DIR=/run/user/%%i\\n' >user@.service.d/test.conf
printf '[Service]\\nExecStart=\\nExecStart=/bin/true\\n' >user-runtime-dir@.service.d/test.conf
systemctl daemon-reload
systemctl start user@$(id -u me)
"""

until = partial(waiting.until, timeout_s=180, poll_s=1)


def as_user(fleet: Fleet, name: str, script: str) -> str:
    become = ("setpriv", "--reuid=me", "--regid=me", "--init-groups", "env", "--chdir=/home/me", "HOME=/home/me")
    return fleet[name].run(*become, "sh", "-e", stdin=script).stdout


@pytest.fixture(scope="module")
def release() -> Path:
    return building.ensure_release([metadata.this_architecture()], progress=print)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory, release: Path) -> Iterator[Fleet]:
    assert not hosts.missing()
    with hosts.fresh_hosts(tmp_path_factory.mktemp("fleet"), nat=False) as fleet:
        for name in ("vps", "pc"):
            fleet[name].run("sh", "-ec", FOR_CONTAINERS)
        fleet["vps"].run("sh", "-ec", LOG_IN)
        shutil.copytree(release, fleet["vps"].root / "srv/release")
        fleet["vps"].run("chmod", "-R", "a+rX", "/srv/release")
        as_user(
            fleet, "vps", f"sh /srv/release/install --role coordinator --user --advertise {fleet.net.address('vps')}"
        )
        admin = as_user(fleet, "vps", "cat .local/state/cloudless-agent/coordinator/admin.yaml")
        fleet.ctl("config", "import", "-", stdin=admin)
        fleet.ctl("upgrade", str(release), "--yes")
        for name in ("vps", "pc"):
            print(as_user(fleet, name, fleet.ctl("join", name, "--user").stdout))
        fleet["pi"].run("sh", stdin=fleet.ctl("join", "pi").stdout)
        for name in hosts.HOSTS:
            fleet.ctl("wait", f"node/{name}", "--for", "ready")
        build_image(archive := fleet.directory / "box.tar", IMAGE)
        fleet.ctl("image", "import", str(archive))
        fleet.ctl("apply", "-f", "-", stdin=WORK)
        until(lambda: all(containers(fleet).values()), what="a container on each host")
        yield fleet


def containers(fleet: Fleet) -> dict[str, str]:
    return {name: fleet[name].run("pgrep", "-xf", "/bin/sleep 77004", check=False).stdout for name in hosts.HOSTS}


def parts_of(fleet: Fleet, name: str) -> set[str]:
    return set(fleet[name].run("ls", f"{PROGRAMS[name]}/current/parts").stdout.split())


def serials(fleet: Fleet) -> dict[str, int]:
    read = {name: fleet[name].run("cat", f"{PROGRAMS[name]}/current/targets.json").stdout for name in hosts.HOSTS}
    return {name: json.loads(text)["signed"]["version"] for name, text in read.items()}


def successor(release: Path, directory: Path) -> metadata.Release:
    """Signs the same bundle again, which makes it a newer release."""
    shutil.copytree(release, directory)
    old, key = metadata.load(release), signing.load_key(signing.key_path())
    return signing.sign(directory, key, version=old.version, build=old.build, parts=old.listed_parts)


def test_a_lent_node_is_small_and_fetches_the_engine_for_its_first_module(fleet: Fleet) -> None:
    assert (parts_of(fleet, "pc"), parts_of(fleet, "pi")) == ({parts.NODE}, {parts.NODE})
    installed_bytes = int(fleet["pi"].run("du", "-sB1", "/opt/cloudless").stdout.split()[0])
    print(f"a lent node installs {installed_bytes / 1e6:.0f} MB")
    assert installed_bytes <= 195e6
    before = containers(fleet)
    (module := fleet.directory / "nothing.wasm").write_bytes(wasmtime.wat2wasm('(module (func (export "_start")))'))
    fleet.ctl("image", "import", str(module), "--reference", "nothing:1")
    fleet.ctl("apply", "-f", "-", "--wait", stdin=MODULE)
    assert (parts_of(fleet, "pc"), parts_of(fleet, "pi")) == ({parts.NODE, parts.WASM},) * 2
    assert containers(fleet) == before


def test_a_node_fetches_the_parts_for_git_and_for_snapshots(fleet: Fleet, tmp_path) -> None:
    repository = Repository(tmp_path)
    repository.push("Add a volume", {"compose.yaml": WITH_VOLUME})
    fleet.ctl("cordon", "vps", "pc")
    with git_daemon(repository, fleet.net.gateway) as url:
        fleet.ctl("app", "follow", "notes", url, "--timeout", "5m")
        fleet.ctl("app", "unfollow", "notes")
    fleet.ctl("uncordon", "vps", "pc")
    until(lambda: fleet["pi"].run("pgrep", "-xf", "/bin/sleep 77005", check=False).stdout, what="the app")
    fleet.ctl("volume", "snapshot", "notes-data", "--timeout", "3m")
    assert parts_of(fleet, "pi") == {parts.NODE, *parts.OPTIONAL}


def test_every_host_is_upgraded_with_its_parts_unless_its_owner_forbids(fleet: Fleet, release: Path, tmp_path) -> None:
    before, old, new = containers(fleet), serials(fleet), successor(release, tmp_path / "next")
    as_user(fleet, "pc", ".local/bin/cloudless-agent owner set --allow-upgrades false")
    until(lambda: "not allow" in fleet.ctl("upgrade", str(tmp_path / "next"), "--dry-run").stdout, what="the refusal")
    print(fleet.ctl("upgrade", str(tmp_path / "next"), "--yes").stdout)
    assert serials(fleet) == {"vps": new.serial, "pc": old["pc"], "pi": new.serial}
    as_user(fleet, "pc", ".local/bin/cloudless-agent owner set --allow-upgrades true")
    until(lambda: serials(fleet)["pc"] == new.serial, what="pc to follow")
    fleet.ctl("upgrade", str(tmp_path / "next"), "--yes")
    assert (parts_of(fleet, "pc"), parts_of(fleet, "pi")) == ({parts.NODE, parts.WASM}, {parts.NODE, *parts.OPTIONAL})
    assert containers(fleet) == before


@pytest.mark.parametrize(("name", "version"), [("vps", "90.1.0"), ("pc", "90.2.0")])
def test_a_release_that_does_not_start_goes_back(fleet: Fleet, release: Path, tmp_path, name, version) -> None:
    before, old = containers(fleet), serials(fleet)
    agent = f"""#!/bin/sh
        [ "$(hostname)" != {name} ] || [ $# != 0 ] || {{ echo a broken version >&2; exit 5; }}
        exec "$(dirname "$(readlink -f "$0")")/python" -I -m cloudless.agent.main "$@"
    """
    key = signing.load_key(signing.key_path())
    releases.variant(release, tmp_path, key, version=version, files={"bin/cloudless-agent": agent.encode()})
    done = fleet.ctl("upgrade", str(tmp_path), "--yes", "--skip", "pi", check=False)
    assert (done.returncode != 0, "a broken version" in done.stdout + done.stderr) == (True, True), done
    fleet.ctl("upgrade", "--cancel")
    fleet.ctl("wait", f"node/{name}", "--for", "ready")
    assert (serials(fleet)[name], containers(fleet)) == (old[name], before)


def test_stopping_gives_each_host_back_until_it_is_installed_again(fleet: Fleet) -> None:
    fleet["pi"].run("/opt/cloudless/current/install", "--stop")
    for name in ("pc", "vps"):
        print(as_user(fleet, name, f"{PROGRAMS[name]}/current/install --stop"))
    assert not any(containers(fleet).values())
    for name in hosts.HOSTS:
        left = partial(fleet[name].run, "pgrep", "-af", "cloudless|rootlesskit", check=False)
        until(left, lambda done: not done.stdout, what=f"the processes of {name} to exit", timeout_s=10)
    as_user(fleet, "vps", f"{PROGRAMS['vps']}/current/install --role coordinator")
    assert not containers(fleet)["vps"]
    nodes = [each["node"] for each in json.loads(fleet.ctl("get", "nodes", "-o", "json").stdout)["items"]]
    assert {node["id"]: int(node["device"]["release"].get("serial", 0)) for node in nodes} == serials(fleet)
    for name in ("pc", "vps"):
        as_user(fleet, name, f"{PROGRAMS[name]}/current/install --role agent")
    fleet["pi"].run("/opt/cloudless/current/install", "--role", "agent")
    until(lambda: all(containers(fleet).values()), what="a container on each host")


def test_a_node_becomes_a_coordinator_with_parts_from_its_fabric(fleet: Fleet) -> None:
    before = containers(fleet)
    fleet["pi"].run("/opt/cloudless/current/install", "--role", "coordinator")
    assert parts_of(fleet, "pi") == set(parts.ALL)
    fleet["pi"].run("cloudlessctl", "--help")
    assert containers(fleet) == before


def test_uninstalling_both_roles_leaves_nothing(fleet: Fleet) -> None:
    as_user(fleet, "vps", f"{PROGRAMS['vps']}/current/install --uninstall --purge")
    assert as_user(fleet, "vps", "find . -name '*cloudless*'") == ""
