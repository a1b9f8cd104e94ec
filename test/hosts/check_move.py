"""The coordinator moves over SSH to a server that cannot dial it. Runs as root in `make test-hosts`.

pi has the coordinator, and drops the connections of vps, as NAT would. pc is off during the move.
"""

import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from cloudless.release import building, metadata
from cloudless.testing.fixtures import fleet as hosts
from cloudless.testing.fixtures.fleet import PASSWORD, Fleet
from cloudless.testing.waiting import until

pytestmark = pytest.mark.timeout(1800)

ONE_WAY = """table inet one_way { chain in {
  type filter hook input priority 0; ip saddr %s tcp dport 8442-8444 drop;
}; }"""
STATE = "/var/lib/cloudless/coordinator"
ITEMS = 60
HOLD = "/usr/hold"  # the last item runs while this exists


@pytest.fixture(scope="module")
def fleet(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Fleet]:
    assert not hosts.missing()
    release = building.ensure_release([metadata.this_architecture()], progress=print)
    with hosts.fresh_hosts(tmp_path_factory.mktemp("move"), nat=False) as started:
        started.environment = {**os.environ, **started.environment}
        settings = 'listen: {http: "127.0.0.1:8441"}\naudit: {max_records: 123456}\n'
        started["pi"].run("sh", "-c", "mkdir /etc/cloudless; cat >/etc/cloudless/coordinator.yaml", stdin=settings)
        started.ctl("machine", "init", "pi", "--release", str(release), "--no-console", "--skip-checks")
        started.ctl("machine", "add", "pc", "--skip-checks", stdin=PASSWORD + "\n")
        started["pi"].run("nft", "-f", "-", stdin=ONE_WAY % started.net.address("vps"))
        yield started


def connected(fleet: Fleet) -> set[str]:
    views = json.loads(fleet.ctl("get", "nodes", "-o", "json").stdout)["items"]
    return {view["node"]["id"] for view in views if view.get("machineId")}


def test_without_a_tunnel_or_a_route_nothing_changes(fleet: Fleet) -> None:
    reload = "systemctl restart ssh"
    fleet["vps"].run("sh", "-c", f"echo 'AllowTcpForwarding local' >>/etc/ssh/sshd_config; {reload}")
    refused = fleet.ctl("machine", "move", "vps", check=False)
    fleet["vps"].run("sh", "-c", f"sed -i /AllowTcp/d /etc/ssh/sshd_config; {reload}")
    assert refused.returncode
    assert "AllowTcpForwarding yes" in refused.stderr
    assert fleet["vps"].run("test", "-e", "/etc/cloudless", "-o", "-e", "/opt/cloudless", check=False).returncode


def test_the_move_survives_a_killed_command_and_loses_no_result(fleet: Fleet, tmp_path: Path) -> None:
    program, start = str(fleet.programs / "cloudlessctl"), {"env": fleet.environment, "cwd": tmp_path}
    fleet.power_off("pc")
    for number in range(ITEMS):
        (tmp_path / f"{number}.txt").write_text(str(number))
    names = [f"{number}.txt" for number in range(ITEMS)]
    fleet["pi"].run("touch", HOLD)
    script = f'sleep 4; while [ "$0" = {names[-1]} ] && [ -e {HOLD} ]; do sleep 1; done; cat "$0"'
    mapping = [program, "map", *names, "--results", "out", "--", "sh", "-c", script, "{}"]
    with (
        subprocess.Popen(mapping, **start) as batch,
        subprocess.Popen([program, "machine", "move", "vps"], **start) as first,
    ):
        try:
            joined = ("test", "-e", f"{STATE}/member/id")
            until(lambda: not fleet["vps"].run(*joined, check=False).returncode, what="the join", timeout_s=300)
            first.kill()
            moved = fleet.ctl("machine", "move", "vps")
            print(moved.stdout, moved.stderr)
            assert batch.poll() is None, "the batch ended before the move"
            fleet["pi"].run("rm", HOLD)
            assert batch.wait(timeout=600) == 0
        finally:
            first.kill()
            batch.kill()
    assert {path.read_text() for path in tmp_path.glob("out/*/stdout")} == set(map(str, range(ITEMS)))
    assert "have not connected to the new coordinator: pc\n" in moved.stderr
    status = json.loads(fleet.ctl("cluster", "status", "-o", "json").stdout)
    assert [view["role"] for view in status["coordinators"]] == ["leader"]
    assert "max_records: 123456" in fleet["vps"].run("cat", "/etc/cloudless/coordinator.yaml").stdout
    assert json.loads(fleet["vps"].run("cat", f"{STATE}/listen.json").stdout)["http"] == "127.0.0.1:8441"
    digests = ("sh", "-c", f"cd {STATE}/releases && sha256sum */*")
    assert fleet["vps"].run(*digests).stdout == fleet["pi"].run(*digests).stdout
    assert fleet.net.address("vps") in fleet.ctl("join").stdout


def test_nodes_follow_after_sleep_and_reboot_and_the_old_coordinator_stays_off(fleet: Fleet) -> None:
    fleet.power_off("pi")
    for name in ("pi", "pc"):
        fleet.power_on(name)
    until(lambda: connected(fleet), lambda names: names == {"pi", "pc"}, what="both nodes", timeout_s=180)
    exit_status = ("systemctl", "show", "-p", "ExecMainStatus", "--value", "cloudless-coordinator")
    until(lambda: fleet["pi"].run(*exit_status).stdout == "6\n", what="the old coordinator to refuse its start")
    assert "runs the fabric" in fleet.ctl("machine", "move", "vps").stdout
