"""Hosts that already have a life become a fabric, and leave it as they were. Runs as root in `make test-hosts`.

| host | what is in the way                                                                                        |
|------|-----------------------------------------------------------------------------------------------------------|
| vps  | Debian 13 behind 1:1 NAT, on a LAN in the replicas' range, with ufw, nginx on port 80 and a held dpkg lock |
| pc   | Its own container and firewall table, a program on the metrics port, and a disk below the state directory |
| pi   | Behind a home router, on a LAN that is the range of the services                                          |

The tests build on each other, in the order of this file.
"""

import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import httpx
import pytest

from cloudless.dev.image import build_image
from cloudless.release import building, metadata
from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures import mirror
from cloudless.testing.fixtures.fleet import PASSWORD, Fleet
from cloudless.testing.fixtures.registry import DebianRegistry, make_image, shell_layer
from cloudless.testing.fixtures.routers import ONE_TO_ONE, RESTRICTED, Routers
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.waiting import until

pytestmark = pytest.mark.timeout(1800)

DEBIAN_13 = Path(__file__).parents[2] / "build/hosts/debian-13"
COMPOSE = """
name: hello
services:
  web:
    image: {image}
    command: [sh, -c, "echo $$CLOUDLESS_NODE >/dev/shm/index.html; exec httpd -f -p 8080 -h /dev/shm"]
    restart: always
    init: true
    expose: ["8080"]
    deploy: {{mode: global}}
    labels: ["traefik.http.routers.web.rule=Host(`hello.test`)"]
"""
NOTES = """
apiVersion: cloudless.dev/v1
kind: Volume
metadata: {{name: notes}}
spec: {{size: 32Mi}}
---
apiVersion: cloudless.dev/v1
kind: Workload
metadata: {{name: notes}}
spec:
  placement: {{nodeAffinity: [{{weight: 100, matchExpressions: [{{key: node, operator: In, values: [pc]}}]}}]}}
  volumes: [{{name: data, persistent: {{name: notes}}}}]
  containers:
    - name: main
      image: "{image}"
      init: true
      command: [sleep, "9999"]
      volumeMounts: [{{name: data, mountPath: /data}}]
"""
UNTIDY = {
    "vps": """
        sed -i 's/^IPT_MODULES=.*/IPT_MODULES=/; s/^IPT_SYSCTL=.*//' /etc/default/ufw
        ufw logging off; ufw allow 22/tcp; ufw allow 80/tcp; ufw --force enable
        systemctl start nginx
    """,
    "pc": """
        nft 'table inet own { chain input { type filter hook input priority 0; tcp dport 23 drop; }; }'
        ctr -n own image import - </srv/own.tar
        ctr -n own run -d --null-io own.test/box:1 mine /bin/sleep 77003
        systemd-run --unit=kafka systemd-socket-activate -l 9092 sleep 1
    """,
}
LOCK = "import fcntl, time; file = open('/var/lib/dpkg/lock-frontend', 'w'); fcntl.lockf(file, 2); time.sleep(9999)"
# What is the host's own. Packages stay installed, so their files and accounts are left out.
LOOK = """
find /etc/systemd/system /etc/ufw /etc/nginx /home /opt /srv /usr/local/bin /var/www -type f -exec sha256sum {} +
find /etc /opt /run /usr/local /var -xdev -path '*/containerd/*' -prune -o -iname '*cloudless*' -print
ip -br address; ip route
if command -v ufw >/dev/null; then iptables -S; ip6tables -S; else nft --stateless list ruleset; fi
! command -v nft >/dev/null || nft list tables | grep cloudless
pgrep -a -f '^nginx: master|^/bin/sleep 77003|cloudless-agent --|cloudless-coordinator --|haproxy -D' | grep -v pgrep
"""
DISK = "/var/lib/cloudless/agent/logs/disk"


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    assert not hosts.missing()
    building.ensure_release([metadata.this_architecture()], progress=print)
    kinds, lans = {"vps": ONE_TO_ONE, "pi": RESTRICTED}, {"vps": "10.160.0", "pi": "10.192.9"}
    with Underlay(hosts.HOSTS) as net, Routers(net, kinds, lans) as routers, ExitStack() as stack:
        fleet = Fleet(tmp_path_factory.mktemp("fleet"), net, routers, {"vps": DEBIAN_13 / "root"})
        stack.callback(fleet.close)
        fleet.environment = {**os.environ, **fleet.environment, "HOME": str(Path.home())}
        for name in hosts.HOSTS:
            fleet.power_on(name)
        stack.enter_context(mirror.serving(fleet, "vps", DEBIAN_13 / "debs"))
        build_image(fleet["pc"].root / "srv/own.tar", "own.test/box:1")
        fleet["pc"].run("systemctl", "start", "containerd")
        for name, script in UNTIDY.items():
            fleet[name].run("sh", "-ec", script)
        yield fleet


@pytest.fixture(scope="module")
def image(fleet: Fleet, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    registry = DebianRegistry(tmp_path_factory.mktemp("registry"), tls=True, host=fleet.net.gateway)
    with ExitStack() as stack:
        stack.callback(registry.stop)
        registry.start()
        for name in hosts.HOSTS:
            fleet[name].run("tee", "-a", "/etc/ssl/certs/ca-certificates.crt", stdin=registry.authority.read_text())
        yield registry.push("hello", "1", make_image([shell_layer()]))


def look(fleet: Fleet, name: str) -> set[str]:
    return set(fleet[name].run("sh", stdin=LOOK, check=False).stdout.splitlines())


@pytest.fixture(scope="module")
def before() -> dict[str, set[str]]:
    return {}


def mend(fleet: Fleet, message: str) -> None:
    """Runs the commands for ufw that a message names."""
    fleet["vps"].run("sh", "-ec", re.search(r"\((sudo ufw .*?)\)", message)[1])


def site(fleet: Fleet, port: int = 80) -> str:
    url = f"http://{fleet.net.address('vps')}:{port}/"
    return httpx.get(url, headers={"Host": "hello.test"}, trust_env=False, timeout=3).text.strip()


def test_the_survey_names_the_firewall_and_the_web_server_and_changes_nothing(fleet: Fleet, image: str) -> None:
    assert fleet["vps"].run("cat", "/etc/debian_version").stdout.startswith("13.")
    untouched = look(fleet, "vps")
    refused = fleet.ctl("machine", "init", "vps", "--dedicated", check=False)
    assert refused.returncode == 1
    for words in ("nginx listens on port 80", "--http-port", "443 (HTTPS)", "sudo ufw allow 8443/udp", "not changed"):
        assert words in refused.stderr
    assert look(fleet, "vps") == untouched
    mend(fleet, refused.stderr)


def test_the_installation_waits_for_the_lock_and_ends_with_a_request(fleet: Fleet, before: dict) -> None:
    fleet["vps"].run("ufw", "allow", "8080/tcp")
    before |= {name: look(fleet, name) for name in hosts.HOSTS}
    fleet["vps"].run("systemd-run", "--unit=updates", "python3", "-c", LOCK)
    ctl = str(Path(sys.executable).with_name("cloudlessctl"))
    command, said = [ctl, "machine", "init", "vps", "--dedicated", "--http-port", "8080"], ""
    with subprocess.Popen(command, env=fleet.environment, stderr=subprocess.PIPE, text=True) as init:
        for line in init.stderr:
            said += line
            if "Waiting for the package manager, which is busy with python3" in line:
                fleet["vps"].run("systemctl", "stop", "updates")
    print(said)
    assert init.returncode == 0
    assert "Waiting for the package manager" in said
    assert f"reaches it through the ingress at {fleet.net.address('vps')}:8080" in said
    assert "nginx" in site(fleet)


def test_the_other_hosts_join_and_a_site_answers_from_each(fleet: Fleet, image: str) -> None:
    added = fleet.ctl("machine", "add", "pc", "--dedicated", stdin=PASSWORD + "\n").stderr
    assert ("so metrics are on port 19092" in added, "ok: vps reaches it" in added) == (True, True), added
    added = fleet.ctl("machine", "add", "pi").stderr
    assert ("10.192.9.0/24" in added, "the machine is lent" in added) == (True, True), added
    (fleet.directory / "compose.yaml").write_text(COMPOSE.format(image=image))
    fleet.ctl("compose", "-f", str(fleet.directory / "compose.yaml"), "up", "-d", "--wait")
    seen: set[str] = set()
    until(lambda: seen.add(site(fleet, 8080)) or seen >= set(hosts.HOSTS), timeout_s=120)
    assert fleet.ctl("get", "workloads", "-n", "cloudless-check", "-o", "name").stdout == ""


def test_the_ingress_keeps_its_public_address_behind_nat(fleet: Fleet) -> None:
    for _ in range(6):  # the agent chooses among the coordinator's addresses at random
        fleet["vps"].run("systemctl", "restart", "cloudless-agent")
        fleet.ctl("wait", "node/vps", "--for", "ready")
        assert "10.160.0." not in fleet.ctl("get", "ingress", "-o", "jsonpath={.items[0].status.addresses}").stdout


def test_buckets_and_the_console_work_without_further_steps(fleet: Fleet, tmp_path: Path) -> None:
    (tmp_path / "photo").write_bytes(content := os.urandom(100_000))
    fleet.ctl("bucket", "create", "photos")
    fleet.ctl("bucket", "cp", str(tmp_path / "photo"), "s3://photos/photo")
    fleet.ctl("bucket", "cp", "s3://photos/photo", str(tmp_path / "again"))
    assert (tmp_path / "again").read_bytes() == content
    url = json.loads(fleet.ctl("cluster", "status", "-o", "json").stdout)["consoleUrl"]
    assert httpx.get(url, verify=False, trust_env=False).status_code == 200
    fleet["vps"].run("ufw", "prepend", "deny", "8447")
    refused = fleet.ctl("bucket", "ls", "s3://photos", check=False)
    fleet["vps"].run("ufw", "delete", "deny", "8447")
    assert "open 8447/tcp" in refused.stderr


def test_a_firewall_that_closes_later_is_found_by_every_diagnosis(fleet: Fleet) -> None:
    for port in ("8080", "443"):
        fleet["vps"].run("ufw", "prepend", "deny", port)
    assert "cannot connect to the ingress" in fleet.ctl("doctor", check=False).stdout
    until(lambda: "its firewall (ufw) blocks it" in fleet.ctl("get", "problems", "-o", "wide").stdout, timeout_s=120)
    for command in (("doctor",), ("network", "doctor", "vps"), ("doctor", "--node", "pc")):
        found = fleet.ctl(*command, check=False)
        assert (found.returncode, "ufw prepend allow in on eth0 to any port 443" in found.stdout) == (1, True)
    for port in ("8080", "443"):
        fleet["vps"].run("ufw", "delete", "deny", port)
    until(lambda: "firewall" not in fleet.ctl("get", "problems", "-o", "wide").stdout, timeout_s=60)


def test_removal_moves_the_data_and_leaves_the_host_as_it_was(fleet: Fleet, image: str, before: dict) -> None:
    fleet.ctl("apply", "-f", "-", "--wait", stdin=NOTES.format(image=image))
    fleet.ctl("exec", "workload/notes", "--", "sh", "-c", "echo kept >/data/note")
    fleet["pc"].run("sh", "-ec", f"mkdir -p {DISK}; mount -t tmpfs none {DISK}; echo mine >{DISK}/photo")

    removed = fleet.ctl("machine", "remove", "pc", "--yes", stdin=PASSWORD + "\n").stderr
    assert ("volume default/notes" in removed, f"mounted at: {DISK}" in removed) == (True, True), removed
    fleet.ctl("wait", "workload/notes", "--for", "available")
    assert fleet.ctl("exec", "workload/notes", "--", "cat", "/data/note").stdout == "kept\n"
    assert fleet["pc"].run("cat", f"{DISK}/photo").stdout == "mine\n"
    fleet["pc"].run("umount", DISK)
    fleet.ctl("machine", "remove", "pc", stdin=PASSWORD + "\n")
    assert look(fleet, "pc") == before["pc"]
    assert "has no Cloudless" in fleet.ctl("machine", "remove", "pc", stdin=PASSWORD + "\n").stdout


def test_the_last_machine_needs_a_flag_for_each_loss(fleet: Fleet, before: dict) -> None:
    fleet.ctl("machine", "remove", "pi", "--yes")
    for flags, words in (
        (("--yes",), "--destroy-fabric"),
        (("--yes", "--destroy-fabric"), "--delete-volumes"),
        (("--destroy-fabric", "--delete-volumes"), "add --yes"),
    ):
        assert words in fleet.ctl("machine", "remove", "vps", *flags, check=False).stderr
        assert site(fleet, 8080) == "vps"
    fleet.ctl("machine", "remove", "vps", "--yes", "--destroy-fabric", "--delete-volumes")
    assert {name: look(fleet, name) for name in hosts.HOSTS} == before
