"""A stand-in Mac joins with the line of a real coordinator, and the program drives stand-ins for Lima and WSL."""

from __future__ import annotations

import asyncio
import json
import secrets
import subprocess
from collections.abc import AsyncIterator, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from cloudless.agent.device import host_report
from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.errors import FailedPrecondition
from cloudless.host_program import bootstrap, lima
from cloudless.host_program.wsl import Wsl
from cloudless.testing.coordinator import running_coordinator
from cloudless.testing.ctl import in_thread
from cloudless.testing.fixtures.lent_hosts import Host, Mac, light_guest, write_programs
from cloudless.testing.releases import new_key, tiny_release
from cloudless.testing.waiting import until

INSTALLER = b"""#!/bin/sh
{ echo "$*"; cat; } >/run/installed
cp /run/cloudless-host/report.json /run/first-report
mkdir -p /opt/cloudless/current/bin
printf '#!/bin/sh\\nprintf "%%s|" "$@"\\n' >/opt/cloudless/current/bin/cloudless-agent
chmod +x /opt/cloudless/current/bin/cloudless-agent
"""
AGREED = "export CLOUDLESS_YES=1\n"


@pytest.fixture
def guest(tmp_path: Path) -> Iterator[dict[str, Any]]:
    with light_guest(tmp_path / "guest") as reached:
        yield reached


@pytest.fixture
def mac(tmp_path: Path, guest: dict[str, Any]) -> Iterator[Mac]:
    made = Mac(tmp_path / "mac", guest)
    yield made
    made.log_out()


@pytest.fixture
async def line(tmp_path: Path) -> AsyncIterator[str]:
    tiny_release(tmp_path / "release", new_key(tmp_path), files={"install": INSTALLER})
    async with running_coordinator(tmp_path / "c1") as running:
        with closing(App(environment={"CLOUDLESS_CONFIG": str(running.config.data_dir / "admin.yaml")})) as app:
            await asyncio.to_thread(upload, app, tmp_path / "release", current=True)
        yield (await in_thread(running.admin_context, "join", "air", "--system", "macos")).out


async def test_a_mac_from_the_join_to_the_uninstall(mac: Mac, line: str, tmp_path: Path) -> None:
    theirs = {"status": "Running", "config": {"mounts": [{"location": "~"}]}}
    mac.tools.save("cloudless", theirs)
    joined = await asyncio.to_thread(mac.type, AGREED + line)
    assert joined.returncode == 0, joined.stderr
    assert "'cloudless' is left alone" in joined.stdout
    run, (name,) = tmp_path / "guest/run", set(mac.tools.names()) - {"cloudless"}
    arguments, token = (run / "installed").read_text().splitlines()
    assert arguments == "--role agent --name air --join-token-file -"
    assert token.startswith("eyJ")
    assert token not in mac.calls()
    assert "/join/" not in mac.calls()
    assert "host_report_file: /run/cloudless-host/report.json" in (run / "../etc/cloudless/agent.yaml").read_text()
    first = host_report.read(run / "first-report")
    assert first, "the agent finds a valid report when it first starts"
    assert (first.power, first.battery_percent, first.zone is None) == ("mains", 80, False)
    assert mac.tools.guest(name)["autostart"]

    (run / "cloudless-host/keep-awake").touch()
    until(mac.is_kept_awake)
    assert (mac.home / "caffeinate").read_text().split()[1:] == ["cat"], "only against sleep from idleness"
    mac.plug(False)
    until(lambda: json.loads((run / "cloudless-host/report.json").read_text())["power"] == "battery")
    until(lambda: not mac.is_kept_awake())
    passed = mac.run("owner set --hours '22:00-06:00,Sat 00:00-24:00'").stdout
    assert passed == "owner|--config|/etc/cloudless/agent.yaml|set|--hours|22:00-06:00,Sat 00:00-24:00|"

    mac.log_out()
    mac.tools.save(name, mac.tools.guest(name) | {"status": "Broken"})
    stopped = mac.run("status")
    assert (stopped.returncode, "takes no work" in stopped.stdout) == (1, True)
    mac.log_in()
    until(lambda: mac.run("status").returncode == 0)

    def is_off() -> bool:
        return (mac.tools.guest(name)["status"], mac.tools.guest(name)["autostart"]) == ("Stopped", False)

    mac.log_out()
    mac.set(override={"plain": False, "mounts": [{"location": "~"}]})
    mac.log_in()
    until(is_off)
    until(lambda: "has stopped the guest" in mac.run("status").stdout)
    mac.tools.save(name, mac.tools.guest(name) | {"status": "Running"})  # as after `limactl start`
    until(is_off)
    assert "Lima's setting mounts is in use" in mac.run("start").stderr
    mac.set(override={})
    assert mac.run("start").returncode == 0
    (tmp_path / "guest/proc/mounts").write_text("mount0 /Users/anna virtiofs ro 0 0\n")
    assert mac.run("status").returncode == 1
    until(is_off)
    (tmp_path / "guest/proc/mounts").write_text("")
    assert mac.run("start").returncode == 0

    assert "nothing was removed" in mac.run("uninstall").stderr
    mac.log_out()
    mac.tools.save(name, mac.tools.guest(name) | {"status": "Broken"})
    assert "is broken, and may still work" in mac.run("owner pause").stderr
    assert mac.run("stop").returncode == 0
    assert is_off()
    mac.tools.save(name, mac.tools.guest(name) | {"status": "Running"})
    write_programs(tmp_path / "guest/stubs", {"mktemp": "exit 1"})
    mac.tools.save("cloudless-0123abcd", theirs)
    refused = await asyncio.to_thread(mac.type, AGREED + line)
    assert ("has not joined" in refused.stderr, is_off()) == (True, True)
    assert "cloudless-0123abcd looks like the guest of an earlier join" in refused.stdout
    mac.tools.delete("cloudless-0123abcd")
    assert "cloudlessctl node remove air" in mac.run("uninstall --yes").stdout
    assert (mac.tools.names(), mac.tools.guest("cloudless")) == (["cloudless"], theirs)
    assert [path.name for path in mac.home.rglob("*") if not path.is_dir()] == ["caffeinate"]


async def test_a_mac_that_cannot_join_is_told_why(mac: Mac, line: str, tmp_path: Path, monkeypatch) -> None:
    async def refusal(typed: str) -> str:
        done = await asyncio.to_thread(mac.type, typed)
        assert (done.returncode, (tmp_path / "guest/run/installed").exists()) == (1, False)
        return done.stderr

    assert "nothing was installed" in await refusal(line)
    served = bootstrap.files_for
    with monkeypatch.context() as patch:
        patch.setattr(bootstrap, "files_for", lambda *given: served(*given) | {"macos": secrets.token_bytes()})
        assert "no intact download" in await refusal(AGREED + line)
    with monkeypatch.context() as patch:
        patch.setattr(bootstrap, "files_for", lambda sha256, _: served(sha256, ["amd64"]))
        assert "Run 'cloudlessctl join --arch arm64'" in await refusal(AGREED + line)
    with monkeypatch.context() as patch:
        patch.setattr(bootstrap, "files_for", lambda *given: served(*given) | {"host.pyz": b"altered"})
        assert "host.pyz was altered" in await refusal(AGREED + line)
    assert list(mac.home.iterdir()) == []

    mac.set(version="2.1.3")
    assert "Lima is older than version 2.2" in await refusal(AGREED + line)
    mac.set(version="2.2.0", override={"plain": False, "mounts": [{"location": "~"}], "ssh": {"forwardAgent": True}})
    said = await refusal(AGREED + line)
    assert all(setting in said for setting in ("mounts", "ssh.forwardAgent", "plain", "~/.lima/_config"))
    assert '"start"' not in mac.calls()
    mac.set(override={})
    write_programs(tmp_path / "guest/stubs", {"share": "echo 'mount0 /Users/anna virtiofs ro 0 0' >/proc/mounts"})
    assert "a directory of this computer at /Users/anna" in await refusal(AGREED + line)
    (name,) = mac.tools.names()  # each attempt has gone on with the same guest

    mac.tools.delete(name)
    write_programs(mac.home / "Library/Application Support/cloudless-host/disk", {"ext4.vhdx": ""})
    assert "nothing was removed" in mac.run("uninstall").stderr


def test_lima_is_found_without_the_path_or_installed_with_consent(mac: Mac, tmp_path: Path, monkeypatch) -> None:
    assert {"/opt/homebrew/bin", "/usr/local/bin"} <= set(lima.DIRECTORIES)
    monkeypatch.setattr(lima, "DIRECTORIES", (str(tmp_path / "silicon"), str(tmp_path / "intel")))
    monkeypatch.setattr("cloudless.host_program.programs.answer_to", lambda question: "")
    monkeypatch.setenv("PATH", "/usr/bin:/bin")
    with pytest.raises(FailedPrecondition, match=r"not installed .*lima-vm\.io"):
        lima.Lima("ours").require_tool()
    write_programs(
        tmp_path / "intel", {"brew": f'[ "$*" = "install lima" ] && cp {mac.directory}/bin/limactl "${{0%/*}}"'}
    )
    with pytest.raises(FailedPrecondition, match="run `brew install lima`"):
        lima.Lima("ours").require_tool()
    monkeypatch.setenv("CLOUDLESS_YES", "1")
    lima.Lima("ours").require_tool()
    assert lima.Lima("ours").names() == []


@pytest.fixture
def pc(tmp_path: Path, guest: dict[str, Any], monkeypatch: pytest.MonkeyPatch) -> Host:
    host = Host(tmp_path / "pc", guest)
    monkeypatch.setenv("PATH", host.path)
    monkeypatch.setattr("cloudless.host_program.programs.answer_to", lambda question: "")
    return host


def test_a_distribution_loses_the_drives_and_programs_of_windows(pc: Host, tmp_path: Path) -> None:
    wsl = Wsl("ours", tmp_path / "disk")
    wsl.create()
    (tmp_path / "guest/etc/cloudless-seal").touch()
    with pytest.raises(FailedPrecondition, match="at /mnt/c; it can start Windows programs"):
        wsl.check_isolation()
    wsl.prepare()
    wsl.check_isolation()
    wsl.prepare()
    assert pc.calls().count("--terminate") == 1, "a second join does not interrupt the node"
    assert (tmp_path / "guest/etc/cloudless/agent.yaml").read_text().count("host_report_file") == 1
    assert ["--allow-upgrades false" in warning for warning in wsl.warnings()] == [True, False]
    assert "reaches the ports of your other ones" in wsl.warnings()[1]
    write_programs(tmp_path / "guest/stubs", {"wslinfo": "echo mirrored"})
    assert "127.0.0.1" in wsl.warnings()[2]
    words = ["printf", "%s|", "a b", '"$HOME"']
    assert subprocess.run(wsl.command(*words), input=b"", capture_output=True).stdout == b'a b|"$HOME"|'


def test_a_missing_or_old_wsl_is_installed_only_with_consent(pc: Host, tmp_path: Path, monkeypatch) -> None:
    wsl = Wsl("ours", tmp_path / "disk")
    for version, command in (("2.3.26.0", "wsl --update"), ("", "wsl --install --no-distribution")):
        pc.set(version=version)
        with pytest.raises(FailedPrecondition, match=f"run `{command}`"):
            wsl.require_tool()
        assert pc.tools.host["version"] == version
    monkeypatch.setenv("CLOUDLESS_YES", "1")
    with pytest.raises(FailedPrecondition, match="restart Windows"):
        wsl.require_tool()
    wsl.require_tool()
    pc.set(needs_restart=True)
    with pytest.raises(FailedPrecondition, match="restart Windows"):
        wsl.create()
