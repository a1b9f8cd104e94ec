"""Three fresh hosts become a fabric, over SSH and with the join command. Runs as root in `make test-hosts`.

The tests build on each other, in the order of this file.
"""

import json
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest

from cloudless.release import building, checkout, metadata
from cloudless.testing import releases
from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures import mirror
from cloudless.testing.fixtures.fleet import PASSWORD, Fleet
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, shell_layer

pytestmark = pytest.mark.timeout(1800)

COMPOSE = """
name: hello
services:
  web:
    image: {image}
    command: [sh, -c, "echo $$CLOUDLESS_NODE >/dev/shm/index.html; exec httpd -f -p 8080 -h /dev/shm"]
    restart: always
    expose: ["8080"]
    deploy: {{mode: global}}
    labels: ["traefik.http.routers.web.rule=Host(`hello.test`)"]
"""
FIREWALL = "table inet closed { chain in { type filter hook input priority 0; tcp dport %s drop; }; }"


@pytest.fixture(scope="module")
def release() -> Path:
    """The one that `machine init` finds in this checkout."""
    return building.ensure_release([metadata.this_architecture()], progress=print)


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    assert not hosts.missing()
    with hosts.fresh_hosts(tmp_path_factory.mktemp("fleet")) as started:
        # For the build: the key and the cache of this user.
        started.environment = {**os.environ, **started.environment, "HOME": str(Path.home())}
        yield started


@pytest.fixture(scope="module")
def image(fleet: Fleet, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    """In a registry that the hosts trust, as they do a public one."""
    registry = DebianRegistry(tmp_path_factory.mktemp("registry"), tls=True, host=fleet.net.gateway)
    with ExitStack() as stack:
        stack.callback(registry.stop)
        registry.start()
        for name in hosts.HOSTS:
            fleet[name].run("tee", "-a", "/etc/ssl/certs/ca-certificates.crt", stdin=registry.authority.read_text())
        yield registry.push("hello", "1", make_image([shell_layer()]))


@pytest.fixture(scope="module")
def debian(fleet: Fleet) -> Iterator[None]:
    """Removes the packages that a node needs from pi, and serves Debian's files of them as its only package index."""
    with mirror.without_packages(fleet, "pi"):
        yield


def containers(fleet: Fleet, name: str) -> str:
    return fleet[name].run("pgrep", "-x", "httpd", "--oldest").stdout


def answers_from_all(fleet: Fleet, expected: set[str]) -> None:
    seen, url = set(), f"http://{fleet.net.address('vps')}/"
    for _ in range(600):
        try:
            response = httpx.get(url, headers={"Host": "hello.test"}, trust_env=False)
            seen |= {response.text.strip()} if response.status_code == 200 else set()
        except httpx.TransportError:
            pass
        if seen == expected:
            return
        fleet["vps"].run("sleep", "0.2")
    pytest.fail(f"only {seen} answered")


def join(fleet: Fleet, line: str) -> subprocess.CompletedProcess[str]:
    return fleet["pi"].run("runuser", "-u", "pi", "--", "bash", stdin=line, check=False)


def remove_pi(fleet: Fleet) -> None:
    fleet.ctl("machine", "remove", "pi")


def uploads(fleet: Fleet, name: str) -> str:
    """The installer's temporary directories. Deeper in /var/tmp, a host sees the files of other tests."""
    return fleet[name].run("find", "/var/tmp", "-maxdepth", "1", "-name", "cloudless.*").stdout


@pytest.mark.usefixtures("debian")
def test_four_commands_give_an_application_behind_the_ingress(fleet: Fleet, image: str, release: Path) -> None:
    for name in hosts.HOSTS:
        assert fleet[name].run("sh", "-c", "command -v python3 || command -v cc", check=False).stdout == ""
        assert fleet[name].run("ls", "-A", str(checkout.find()), check=False).stdout == ""  # /tmp is its own
    assert fleet["pi"].run("sh", "-c", "command -v containerd || command -v nft", check=False).stdout == ""
    assert fleet.net.address("pi") not in fleet["pi"].run("hostname", "-I").stdout.split()  # that is its router's
    (fleet.directory / "compose.yaml").write_text(COMPOSE.format(image=image))

    assert "CLRK1-" in fleet.ctl("machine", "init", "vps").stdout
    fleet.ctl("machine", "add", "pc", stdin=PASSWORD + "\n")
    fleet.ctl("machine", "add", "pi")
    fleet.ctl("compose", "-f", str(fleet.directory / "compose.yaml"), "up", "-d")

    answers_from_all(fleet, set(hosts.HOSTS))
    for name in hosts.HOSTS:
        host = fleet[name]
        assert host.run("cat", str(metadata.PINNED_ROOT)).stdout.encode() == metadata.load(release).root
        host.run("systemctl", "is-active", "cloudless-updater.path")
        assert uploads(fleet, name) == ""
        assert host.run("find", "/var/lib/cloudless/", "-name", "cloudless.*", "-o", "-name", "join.token").stdout == ""
        journal = host.run("journalctl", "-o", "cat").stdout  # sudo logs its arguments there
        assert "eyJ" not in journal
        assert PASSWORD not in journal
    assert fleet["pi"].run("journalctl", "-u", "ssh", "-o", "cat").stdout.count("Accepted ") == 1


def test_repeating_the_commands_restarts_no_container(fleet: Fleet) -> None:
    before = [containers(fleet, name) for name in hosts.HOSTS]
    assert json.loads(fleet.ctl("machine", "init", "vps", "-o", "json").stdout)["context"] == "cloudless.local"
    fleet.ctl("machine", "add", "pi")
    assert [containers(fleet, name) for name in hosts.HOSTS] == before
    assert sorted(fleet.ctl("get", "nodes", "-o", "name").stdout.split()) == ["node/pc", "node/pi", "node/vps"]


def test_a_wrong_password_and_another_key_are_refused(fleet: Fleet, release: Path, tmp_path: Path) -> None:
    assert "sudo on pc failed" in fleet.ctl("machine", "add", "pc", stdin="wrong\n", check=False).stderr
    before = fleet["pi"].run("ls", "-l", "/opt/cloudless").stdout
    releases.variant(release, tmp_path / "foreign", releases.new_key(tmp_path), version="9.0.0")
    refused = fleet.ctl("machine", "add", "pi", "--release", str(tmp_path / "foreign"), check=False)
    assert (refused.returncode, "add --replace-key" in refused.stderr) == (1, True)
    assert fleet["pi"].run("ls", "-l", "/opt/cloudless").stdout == before


def test_a_taken_name_and_a_closed_port_are_named(fleet: Fleet) -> None:
    remove_pi(fleet)
    fleet["pi"].run("hostname", "pc")
    assert "another device is already the node pc" in fleet.ctl("machine", "add", "pi", check=False).stderr
    fleet["pi"].run("hostname", "pi")
    fleet["vps"].run("nft", "-f", "-", stdin=FIREWALL % 8442)
    for command in (("add", "pi"), ("init", "vps")):
        assert "hint: open 8442/tcp in" in fleet.ctl("machine", *command, check=False).stderr
    fleet["vps"].run("nft", "delete", "table", "inet", "closed")


def test_an_interrupted_command_can_be_repeated(fleet: Fleet) -> None:
    command = [str(Path(sys.executable).with_name("cloudlessctl")), "machine", "add", "pi"]
    with subprocess.Popen(command, env=fleet.environment, stderr=subprocess.PIPE, start_new_session=True) as first:
        assert any(b"Installing programs" in line for line in first.stderr)
        os.killpg(first.pid, signal.SIGINT)
    assert first.returncode == 130
    fleet.ctl("machine", "add", "pi")
    assert uploads(fleet, "pi") == ""
    remove_pi(fleet)


def test_the_join_command_refuses_an_altered_download_and_works_behind_nat(fleet: Fleet) -> None:
    line = fleet.ctl("join").stdout
    find = (
        "find",
        "/var/lib/private/cloudless/coordinator/releases",
        "-name",
        f"*-{metadata.this_architecture()}.tar.gz",
    )
    (stored,) = fleet["vps"].run(*find).stdout.split()
    fleet["vps"].run("sh", "-c", 'cp "$0" /tmp/intact && printf altered | dd of="$0" seek=9 conv=notrunc', stored)
    refused = join(fleet, line)
    assert (refused.returncode, "was altered; nothing was installed" in refused.stderr) == (1, True)
    fleet["pi"].run("test", "!", "-e", "/opt/cloudless")

    fleet["vps"].run("cp", "/tmp/intact", stored)
    fleet["pi"].run("rm", "/usr/bin/curl")  # a minimal Debian has only wget
    joined = join(fleet, line)
    assert "this device is enrolled" in joined.stdout, joined.stderr
    answers_from_all(fleet, set(hosts.HOSTS))
    assert "is used up" in join(fleet, line).stderr


def test_a_second_coordinator_becomes_a_voter(fleet: Fleet) -> None:
    added = fleet.ctl("machine", "add", "pc", "--role", "coordinator", stdin=PASSWORD + "\n")
    assert (added.stdout, "add a third" in added.stderr) == ("coordinator/c2 is ready\n", True)
    views = json.loads(fleet.ctl("cluster", "status", "-o", "json").stdout)["coordinators"]
    assert sorted(view["role"] for view in views) == ["leader", "voter"]


def test_two_coordinators_that_are_added_at_once_get_different_names(fleet: Fleet) -> None:
    fleet.ctl("machine", "remove", "pc", "--yes", stdin=PASSWORD + "\n")
    for port in (8442, 8443, 8444):
        fleet.routers.forward("pi", outside=port, inside=port)
    with ThreadPoolExecutor() as pool:
        runs = [
            pool.submit(fleet.ctl, "machine", "add", host, "--role", "coordinator", stdin=PASSWORD + "\n")
            for host in ("pc", "pi", "pi")
        ]
    assert {run.result().stdout for run in runs} == {"coordinator/c3 is ready\n", "coordinator/c4 is ready\n"}
    assert "differs" not in fleet.ctl("doctor", check=False).stdout
