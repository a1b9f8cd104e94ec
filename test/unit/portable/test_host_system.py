"""The decisions of `cloudless-host`, and on macOS and Windows also its use of the real system."""

import json
import subprocess
import sys
from types import SimpleNamespace

import psutil
import pytest
import wakepy

from cloudless.errors import InvalidArgument
from cloudless.host_program import bootstrap, report, service
from cloudless.host_program.commands import node_name
from cloudless.host_program.guest import host_mounts
from cloudless.host_program.main import invitation_in, this_system
from cloudless.host_program.programs import decoded
from cloudless.host_program.report import CpuTimes

on_a_host = pytest.mark.skipif(sys.platform not in ("darwin", "win32"), reason="needs macOS or Windows")


@pytest.mark.parametrize(
    ("busy_s", "guest_s", "machines_s", "percent"),
    [
        (8, 8, None, 0),  # only the guest works
        (6, 2, None, 50),
        (8, 8, 2, 75),  # the guest counts time that it did not get
        (6, 2, 6, 50),  # the owner's own virtual machine works
        (2, 3, None, 0),
        (4, -100, None, 50),  # the guest has restarted
    ],
)
def test_the_load_leaves_out_the_guest(busy_s, guest_s, machines_s, percent):
    before = CpuTimes(0, 0, 0, 0)
    assert report.busy_percent(before=before, after=CpuTimes(8, busy_s, guest_s, machines_s)) == percent
    assert report.busy_percent(before=before, after=before) is None


def test_a_child_of_the_relay_that_has_ended_does_not_spare_the_others(monkeypatch):
    waits = [sys.executable, "-c", "import sys; sys.stdin.read()"]
    with (
        subprocess.Popen(waits, stdin=subprocess.PIPE) as relay,
        subprocess.Popen(waits, stdin=subprocess.PIPE) as ended,
        subprocess.Popen(waits, stdin=subprocess.PIPE) as ssh,
    ):
        children = [psutil.Process(ended.pid), psutil.Process(ssh.pid)]
        ended.communicate()
        monkeypatch.setattr(psutil.Process, "children", lambda *_, **__: children)
        service._kill(relay)
    assert ssh.returncode != 0, "it was not killed, and ran until its input ended"


@pytest.mark.parametrize(
    ("battery", "reported"),
    [
        (None, ("mains", -1)),
        (SimpleNamespace(percent=49.6, power_plugged=False), ("battery", 50)),
        (SimpleNamespace(percent=255, power_plugged=None), ("unknown", -1)),
    ],
)
def test_power(monkeypatch, battery, reported):
    monkeypatch.setattr(psutil, "sensors_battery", lambda: battery)
    assert report.power() == reported


def test_only_the_read_only_programs_of_wsl_may_come_from_the_host():
    table = r"""/dev/sdd / ext4 rw 0 0
        tools /init 9p ro,aname=tools 0 0
        drivers /usr/lib/wsl/drivers 9p ro 0 0
        lib /usr/lib/wsl/lib 9p rw 0 0
        C:\134 /mnt/c 9p ro,aname=drvfs 0 0
        :/Users/anna /Users/anna fuse.sshfs ro 0 0"""
    assert host_mounts(table) == ["/usr/lib/wsl/lib", "/mnt/c", "/Users/anna"]


@pytest.mark.parametrize(
    ("host", "node"), [("Anna's MacBook.local", "annas-macbook"), ("DESKTOP_7", "desktop-7"), ("电脑", "laptop")]
)
def test_a_node_is_named_after_its_host(host, node):
    assert node_name(host) == node


def test_the_encodings_of_windows():
    assert decoded("Debian\r\n".encode("utf-16-le")) == decoded(b"Debian\n") == "Debian"
    jwt, download = invitation_in("https://[fd00::1]:8443/join/a/ a.b.c\r\n".encode("utf-8-sig"), sha256="00")
    assert (jwt, download.addresses, download.path) == ("a.b.c", ("[fd00::1]:8443",), "/join/a/")
    with pytest.raises(InvalidArgument):
        invitation_in(b"a.b.c", sha256="00")


@on_a_host
def test_a_report_of_this_system():
    reporter = report.Reporter(this_system())
    reporter.count_cpu(guest_s=0)
    made = json.loads(json.dumps(reporter.report()))
    assert made["power"] in ("mains", "battery")
    assert made["idleSeconds"] >= 0
    assert made["timeZone"]


@on_a_host
def test_this_system_can_be_kept_awake():
    with wakepy.keep.running(on_fail="error") as mode:
        assert mode.active_method.name in ("caffeinate", "SetThreadExecutionState")


@on_a_host
def test_the_archive_runs(tmp_path):
    (tmp_path / "host.pyz").write_bytes(bootstrap.archive())
    command = [sys.executable, "-I", tmp_path / "host.pyz", "--help"]
    assert b"uninstall" in subprocess.run(command, input=b"", capture_output=True, check=True).stdout


@on_a_host
def test_the_stock_shell_parses_the_script():
    if sys.platform == "darwin":
        shell, script = ["/bin/sh", "-n"], "macos"
    else:
        parse = "$null = [scriptblock]::Create([Console]::In.ReadToEnd())"
        shell, script = ["powershell.exe", "-NoProfile", "-Command", parse], "windows"
    text = bootstrap.files_for("0" * 64, ["amd64"])[script]
    done = subprocess.run(shell, input=text, capture_output=True, check=False)
    assert (done.returncode, done.stderr) == (0, b"")
