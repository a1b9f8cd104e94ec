"""Host access and default capabilities of Compose services, in real containers."""

from __future__ import annotations

import re
import shlex
from functools import partial
from pathlib import Path

import pytest

from cloudless.agent.cli import owner as owner_cli
from cloudless.dev.fabric import LocalFabric
from cloudless.errors import CloudlessError
from cloudless.testing.fabric import BOX
from cloudless.testing.images.sshd_image import build_sshd_image

pytestmark = [pytest.mark.containerd, pytest.mark.xdist_group("containerd-fabric"), pytest.mark.timeout(600)]

SSHD = "cloudless.test/sshd:1"
FORGE = f"""
name: forge
x-service: &service {{image: "{SSHD}", restart: always, stop_grace_period: 0s}}
services:
  server: *service
  vpn: {{<<: *service, command: ip link set lo down}}
"""
MEDIA = f"""
name: media
services:
  player:
    image: "{BOX}"
    command: sh -c "ip link set lo mtu 1400 && exec sleep 100000"
    restart: always
    stop_grace_period: 0s
    cap_add: [NET_ADMIN]
    sysctls: [net.ipv4.ip_default_ttl=77]
    devices: ["/dev/zero:/dev/camera"]
    volumes: ["FILMS:/films:ro"]
"""


@pytest.mark.soak
def test_sshd_and_ping_work_and_a_crash_names_its_capability(container_fabric: LocalFabric, tmp_path: Path) -> None:
    ctl, wait_for = partial(container_fabric.ctl, "-n", "forge"), partial(container_fabric.wait_for, timeout_s=60)
    (tmp_path / "compose.yaml").write_text(FORGE)
    ctl("image", "import", str(build_sshd_image(tmp_path / "sshd.tar", SSHD)))

    def run(script: str) -> str:
        command = partial(ctl, "exec", "workload/server", "--", "/bin/sh", "-c", script)
        return wait_for(command, what=script, retry=(CloudlessError,)).stdout

    try:
        ctl("apply", "-f", str(tmp_path / "compose.yaml"))
        login = "ssh -F /dev/null -i /etc/key -o StrictHostKeyChecking=no -o BatchMode=yes 127.0.0.1"
        assert run(f"{login} echo in") == "in\n"
        assert "/dev/pts/" in run(f"{login} -tt 'sleep 0.5; tty'"), "sshd writes an audit record for a terminal"
        ping = "/usr/bin/ping -c 1 127.0.0.1"
        assert run(f"{ping} && su -s /bin/sh -c '{ping}' sshd").count("1 received") == 2
        # Podman's eleven, and NET_RAW only in the bounding set.
        assert run("awk '/^Cap(Prm|Bnd)/ {print $2}' /proc/self/status").split() == [
            "00000000800405fb",
            "00000000800425fb",
        ]
        wait_for(lambda: "`cap_add: [NET_ADMIN]`" in ctl("get", "replicas", "-o", "json").stdout, what="the hint")
    finally:
        ctl("delete", "-f", str(tmp_path / "compose.yaml"), "--wait", "--ignore-not-found")


def test_a_grant_on_a_lent_and_on_a_dedicated_device(container_fabric: LocalFabric, tmp_path: Path) -> None:
    ctl, wait_for = partial(container_fabric.ctl, "-n", "media"), partial(container_fabric.wait_for, timeout_s=60)
    (films := tmp_path / "films").mkdir()
    (films / "first").write_text("film ")
    (tmp_path / "project").mkdir()
    (file := tmp_path / "project/compose.yaml").write_text(MEDIA.replace("FILMS", str(films)))

    def owner(*arguments: str) -> None:
        assert owner_cli.main([f"--data-dir={container_fabric.directory / 'agents/n2'}", *arguments]) == 0

    def printed(program: str, text: str) -> list[str] | None:
        found = re.search(f"`{program} ([^`]+ --[^`]+)`", text)
        return shlex.split(found[1]) if found else None

    def owners_command() -> list[str] | None:
        return printed("sudo cloudless-agent owner", ctl("get", "replicas", "-o", "wide").stdout)

    def plays() -> None:
        script = "cat /films/first /proc/sys/net/ipv4/ip_default_ttl; test -c /dev/camera && ! touch /films/new"
        command = partial(ctl, "exec", "workload/player", "--", "/bin/sh", "-c", script)
        assert wait_for(command, what="the player", retry=(CloudlessError,)).stdout == "film 77\n"

    withdraw = ("set", "--unset=host_paths", "--unset=devices", "--unset=allow_privileged", "--unset=dedicated")
    try:
        grant = printed("cloudlessctl", ctl("apply", "-f", str(file), check=False).stderr)
        grant[grant.index("--node") + 1] = "n2"
        ctl(*grant)
        ctl("apply", "-f", str(file))
        owner(*wait_for(owners_command, what="the owner's command"))
        plays()
        owner(*withdraw)
        wait_for(owners_command, what="the eviction")
        owner("set", "--dedicated", "true")
        plays()
        ctl("app", "revoke", "media")
        wait_for(lambda: " n2 " not in ctl("get", "replicas").stdout, what="the replica to stop")
    finally:
        owner(*withdraw)
        ctl("delete", "-f", str(file), "--wait", "--ignore-not-found")
        ctl("app", "revoke", "media", check=False)
