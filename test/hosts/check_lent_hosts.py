"""`cloudless-host` drives a real Linux guest under QEMU: on a stand-in Mac, and on Windows's Python under Wine.

`limactl` and `wsl.exe` are stand-ins. The installer, the agent, systemd and nftables in the guest are real.
"""

import io
import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import time
import zipfile
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pip._vendor.distlib
import pytest

from cloudless.ctl.app import App
from cloudless.ctl.commands.upgrade.upload import upload
from cloudless.dev.fabric import LocalFabric
from cloudless.host_program import bootstrap
from cloudless.testing import namespaces
from cloudless.testing.fakes import guest_shell, host_tools
from cloudless.testing.fixtures import guest_image
from cloudless.testing.fixtures.lent_hosts import Host, Mac, write_programs
from cloudless.testing.fixtures.underlay import Underlay
from cloudless.testing.releases import new_key, release_of_checkout
from cloudless.testing.waiting import until

pytestmark = pytest.mark.timeout(3000)

ROOT = Path(__file__).resolve().parents[2]
WINDOWS = ROOT / "build/hosts/windows"
PORT = 7000
# The commands get a mount namespace of their own, in which the share of the test's results stands for the host's files.
GUEST = """
set -eu
modprobe virtio_net
ip link set lo up && ip link set eth0 up && ip address add "$1/24" dev eth0 && ip route add default dev eth0
mkdir -p /mnt/c /mnt/wsl /mnt/wslg /usr/local/bin /stubs
mount -t tmpfs none /mnt/wslg && mount -t tmpfs none /mnt/wsl
mkdir '/mnt/wsl/docker desktop' && mount -t tmpfs none '/mnt/wsl/docker desktop'
printf '#!/bin/sh\\n[ $1 = on ] || ! mountpoint -q /mnt/c || umount -l /mnt/c\\n' >/stubs/share && chmod +x /stubs/share
exec unshare -m sh -c 'mount --move /results /mnt/c && exec "$@"' - "$2" "$3" "$1" "$4" "$5"
"""
# Python does without these two functions, at which Wine 8 aborts.
FOR_WINE = "import sys, _winapi; sys.modules['_wmi'] = None; vars(_winapi).pop('CopyFile2', None)"
IGNORE_LOAD = "owner set --when-busy continue"  # the reports have the real load of the machine that runs the tests
COUNTER = "while :; do sleep 1; done # counted"


@pytest.fixture(scope="module", autouse=True)
def _own_network_and_mounts():
    guest_image.debian_kernel(ROOT / "build/hosts")  # while there is a network
    assert namespaces.isolate()


class Guest:
    def __init__(self, fabric, reached):
        self.fabric, self.reached = fabric, reached

    def shell(self, script):
        return guest_shell.call(self.reached, ["sh", "-c", script])

    def lines(self):
        return json.loads(self.fabric.ctl("join", "laptop", "--ttl", "1h", "-o", "json").stdout)["commands"]

    def replica(self):
        return next(iter(self.fabric.get("replicas")), {}).get("status", {})

    def counted(self):
        """Returns the batch's process, and a count that grows while it runs."""
        script = "grep -l '# counte[d]' /proc/[0-9]*/cmdline 2>/dev/null | sort -V | head -n 1 | cut -d / -f 3"
        process = self.shell(script)[1].strip()
        return process, self.shell(f"grep ^voluntary /proc/{process}/status")[1]


@contextmanager
def booted(directory, name):
    # The Mac's loopback interface has the address that Lima gives it, 192.168.5.2.
    with Underlay(("c1", "loopback", "guest"), subnet="192.168.5.0/24") as net:
        slow = {"session-heartbeat-interval": "10s", "session-silence-misses-min": "12"}
        fabric = LocalFabric(directory / "fabric", tag="lent", hosts=net, coordinator_settings=slow)
        reached = {"address": net.address("guest"), "port": PORT, "secret": secrets.token_hex()}
        qemu = [sys.executable, "-m", "cloudless.testing.fixtures.qemu", "--tap", net.tap("guest"), "--timeout", "2900"]
        shell = [reached["address"], sys.executable, guest_shell.__file__, str(PORT), reached["secret"]]
        command = [*qemu, ROOT / "build/hosts" / name, "--", "sh", "-c", GUEST, "sh", *shell]
        with subprocess.Popen(command, cwd="/") as machine:
            guest = Guest(fabric, reached)
            try:
                fabric.start_coordinator()
                fabric.spawn("loopback", [*net.enter("loopback"), sys.executable, "-m", "http.server", "-d", "/none"])
                units = {f"units/{unit.name}": unit.read_bytes() for unit in ROOT.glob("deployments/systemd/*")}
                release_of_checkout(directory / "release", new_key(directory), files=units)
                with closing(App(environment={"CLOUDLESS_CONFIG": str(fabric.context_file)})) as app:
                    upload(app, directory / "release", current=True)
                until(lambda: machine.poll() or guest.shell(":"), timeout_s=900, poll_s=2, retry=(OSError,))
                assert machine.poll() is None
                yield guest
            finally:
                with suppress(OSError, subprocess.TimeoutExpired):
                    guest.shell("kill $PPID")  # the guest then saves its journal, and powers off
                    machine.wait(120)
                machine.send_signal(signal.SIGINT)
                fabric.stop_together(list(fabric.started()))


def check_batch_follows_the_plug(guest, host):
    """Returns with the batch running."""
    spec = {"replicas": 1, "containers": [{"name": "main", "process": ["/bin/sh", "-c", COUNTER]}]}
    batch = {"name": "count", "labels": {"cloudless.dev/batch": "true"}}
    manifest = {"apiVersion": "cloudless.dev/v1", "kind": "Workload", "metadata": batch, "spec": spec}
    guest.fabric.ctl("apply", "-f", "-", stdin=json.dumps(manifest))
    process = until(lambda: guest.counted()[0], timeout_s=600, poll_s=2)
    until(lambda: guest.replica().get("phase") in ("Running", "Ready"), timeout_s=300, poll_s=2)
    # This waits for the kernel to freeze the process. It starts no program meanwhile, which would starve the agent.
    events = f"/sys/fs/cgroup$(cut -d : -f 3 /proc/{process}/cgroup)/cgroup.events"
    events = guest.shell(f"echo {events}")[1].strip()
    frozen = f"exec 3<> <(:); while ((SECONDS < 30)); do mapfile f <{events}; [[ ${{f[*]}} = *'frozen 1'* ]] && exit; "
    frozen += "read -t 0.1 <&3; done; exit 1"
    for _ in range(3):
        host.plug(False)
        unplugged_s = time.monotonic()
        assert guest_shell.call(guest.reached, ["bash", "-c", frozen])[0] == 0
        took_s = time.monotonic() - unplugged_s
        print(f"frozen {took_s:.1f} s after the unplugging")
        assert took_s < 5
        until(lambda: guest.replica().get("reason") == "Frozen", timeout_s=120, poll_s=1)
        before = guest.counted()
        host.plug(True)
        until(lambda before=before: guest.counted() != before, timeout_s=120, poll_s=1)
        until(lambda: guest.replica().get("reason") != "Frozen", timeout_s=120, poll_s=1)
        assert guest.counted()[0] == process


def check_batch_freezes_without_reports(guest, *, stop, start):
    stop()
    until(lambda: guest.replica().get("reason") == "Frozen", timeout_s=120, poll_s=1)
    start()
    until(lambda: guest.replica().get("reason") != "Frozen", timeout_s=300, poll_s=1)


def succeeded(done):
    print(done.stdout, done.stderr)
    assert done.returncode == 0
    return done.stdout


def test_a_mac(tmp_path):
    with booted(tmp_path, "mac") as guest:
        mac = Mac(tmp_path / "mac", guest.reached)
        try:
            loopback = "curl -s -o /dev/null --connect-timeout 20 http://192.168.5.2:8000/"
            assert guest.shell(loopback)[0] == 0
            guest.shell("date -s '-2 hours'")  # as after the Mac's sleep
            succeeded(mac.type(f"export CLOUDLESS_YES=1\n{guest.lines()['macos']}", timeout_s=1500))
            assert guest.shell(loopback)[0] == 7
            assert abs(int(guest.shell("date +%s")[1]) - time.time()) < 60
            succeeded(mac.run(IGNORE_LOAD))
            check_batch_follows_the_plug(guest, mac)
            until(mac.is_kept_awake, timeout_s=120)
            assert "count" in succeeded(mac.run("status"))
            check_batch_freezes_without_reports(guest, stop=mac.log_out, start=mac.log_in)
            succeeded(mac.run("owner pause"))
            until(lambda: not mac.is_kept_awake(), timeout_s=120)
            succeeded(mac.run("uninstall --yes"))
            assert mac.tools.names() == []
        finally:
            mac.log_out()


class Pc(Host):
    """Wine, with the stand-in for wsl.exe, and with the Python that the join command would have installed."""

    def __init__(self, directory, guest):
        super().__init__(directory, guest)
        self._environment = {"WINEPREFIX": str(directory / "wine"), "WINEDEBUG": "-all", "HOME": str(directory)}
        self._environment |= {"WINEPATH": windows_path(directory / "tools"), "PATH": os.defpath, "TZ": "Asia/Tokyo"}
        subprocess.run(["mount", "--bind", self.supplies, "/sys/class/power_supply"], check=True)  # which Wine reads
        self.local = directory / "wine/drive_c/users/root/AppData/Local"
        self.home = self.local / "cloudless-host"
        python = windows_path(WINDOWS / "python/python.exe")
        succeeded(self.wine("winecfg", "-v", "win10"))
        environment = windows_path(self.home / "python")
        succeeded(self.wine(python, "-c", f"{FOR_WINE}; import venv; venv.create({environment!r})"))
        (self.home / "python/Lib/site-packages/wine.pth").write_text(FOR_WINE)
        for wheel in WINDOWS.glob("win_amd64/*.whl"):
            shutil.unpack_archive(wheel, self.home / "python/Lib/site-packages", "zip")
        (self.home / "host.pyz").write_bytes(bootstrap.archive())
        main = f"import sys; sys.path.insert(0, {windows_path(Path(host_tools.__file__).parent)!r}); import host_tools"
        with zipfile.ZipFile(script := io.BytesIO(), "w") as archive:
            call = f"host_tools.main({windows_path(self.state)!r}, 'wsl.exe', *sys.argv[1:])"
            archive.writestr("__main__.py", f"{main}\n{call}")
        launcher = Path(pip._vendor.distlib.__file__).with_name("t64.exe").read_bytes()
        (directory / "tools").mkdir()
        (directory / "tools/wsl.exe").write_bytes(launcher + f"#!{python}\n".encode() + script.getvalue())

    def wine(self, *words, stdin=""):
        """Wine's own services inherit the streams, so they are files, behind the pipes that Python needs."""
        with (self.directory / "output").open("w+") as output:
            script = '{ cat | wine "$@"; echo $? >"$0"; } 2>&1 | cat & until [ -s "$0" ]; do sleep 0.2; done; sleep 1'
            (status := self.directory / "status").unlink(missing_ok=True)
            (given := self.directory / "input").write_text(stdin)
            command = ["sh", "-c", script.replace("cat |", f"cat {given} |"), status, *words]
            subprocess.run(command, stdout=output, env=self._environment, timeout=1500, check=True)
            return subprocess.CompletedProcess(words, int(status.read_text()), Path(output.name).read_text(), "")

    def run(self, *words):
        return self.wine("cmd", "/c", windows_path(self.local / "Microsoft/WindowsApps/cloudless-host.cmd"), *words)

    def login_command(self):
        found = self.wine("reg", "query", r"HKCU\Software\Microsoft\Windows\CurrentVersion\Run", "/v", "cloudless-host")
        return found.stdout.partition("REG_SZ")[2].split()

    def log_out(self):
        subprocess.run(["wineserver", "--kill"], env=self._environment, check=False)  # of this prefix only
        subprocess.run(["wineserver", "--wait"], env=self._environment, check=False)

    def close(self):
        self.log_out()
        subprocess.run(["umount", "--lazy", "/sys/class/power_supply"], check=False)


def windows_path(path):
    _, in_prefix, rest = str(path).partition("/drive_c")
    return (f"C:{rest}" if in_prefix else f"Z:{path}").replace("/", "\\")


def arguments_from_powershell(line, directory):
    """Runs the line in PowerShell for Linux. Returns the arguments and the input that it gives to Python."""
    python = 'printf "%s\\n" "$@" >"$HOME/arguments"; cat >"$HOME/input"'
    write_programs(directory / "made", {"python.exe": python})
    uv = '[ "$1" != venv ] || { mkdir -p "$5" && cp -r "$HOME/made" "$5/Scripts"; }'
    write_programs(directory / "bin", {"curl.exe": 'echo "$@" >>"$HOME/argv"; exec curl "$@"', "uv.exe": uv})
    environment = {"HOME": str(directory), "LOCALAPPDATA": str(directory / "Anna's [PC]"), "CLOUDLESS_YES": "1"}
    environment |= {"PATH": f"{directory}/bin:{os.defpath}", "DOTNET_SYSTEM_GLOBALIZATION_INVARIANT": "1"}
    environment |= {"POWERSHELL_TELEMETRY_OPTOUT": "1", "POWERSHELL_UPDATECHECK": "Off"}

    def typed(text):
        (directory / "line.ps1").write_text(text)
        command = [WINDOWS / "powershell/bin/pwsh", "-NoProfile", "-NonInteractive", directory / "line.ps1"]
        return subprocess.run(command, env=environment, input="", capture_output=True, text=True, timeout=300)

    assert "no intact download" in typed(re.sub(r"-eq '\w{64}'", f"-eq '{'0' * 64}'", line)).stderr
    assert "Downloading Python" in succeeded(typed(line))
    assert "Downloading Python" not in succeeded(typed(line))
    assert (directory / "Anna's [PC]/cloudless-host/host.pyz").read_bytes() == bootstrap.archive()
    arguments, given = (directory / "arguments").read_text(), (directory / "input").read_text()
    assert not any(secret in arguments + (directory / "argv").read_text() for secret in given.split())
    return arguments.splitlines()[2:], given


def test_a_windows_pc(tmp_path):
    with booted(tmp_path, "pc") as guest:
        arguments, given = arguments_from_powershell(guest.lines()["windows"], tmp_path / "powershell")
        pc = Pc(tmp_path / "pc", guest.reached)
        try:
            program = windows_path(pc.home / "python/Scripts/python.exe"), "-I", windows_path(pc.home / "host.pyz")
            assert "--allow-upgrades false" in succeeded(pc.wine(*program, *arguments, stdin=given))
            assert "/mnt/c" not in guest.shell("cat /proc/mounts")[1]
            assert re.findall(r"/mnt/wsl\S*", guest.shell("cat /proc/1/mounts")[1]) == ["/mnt/wsl"]
            succeeded(pc.run(*IGNORE_LOAD.split()))
            check_batch_follows_the_plug(guest, pc)
            report = json.loads(guest.shell("cat /run/cloudless-host/report.json")[1])
            print(report)
            assert (report["system"], report["batteryPercent"], report["timeZone"]) == ("windows", 80, "Asia/Tokyo")
            assert None not in (report["idleSeconds"], report["busyPercent"])
            until(lambda: guest.shell("test -e /run/cloudless-host/keep-awake")[0] == 0, timeout_s=120, poll_s=1)
            assert "count" in succeeded(pc.run("status"))
            at_login = pc.login_command()
            check_batch_freezes_without_reports(guest, stop=pc.log_out, start=lambda: pc.wine("start", *at_login))
            assert "cannot keep" not in (pc.home / "service.log").read_text()
            succeeded(pc.run("uninstall", "--yes"))
            assert (pc.tools.names(), pc.login_command()) == ([], [])
            until(lambda: not pc.home.exists() and not list(pc.local.rglob("cloudless-host.cmd")), timeout_s=60)
        finally:
            pc.close()


def test_the_client_on_the_python_of_windows(tmp_path):
    """Wine has no PowerShell, and gRPC aborts under it."""
    pc = Pc(tmp_path / "pc", {})
    try:
        packages = "\n".join(windows_path(path) for path in (ROOT, WINDOWS / "client"))
        (pc.home / "python/Lib/site-packages/client.pth").write_text(packages)
        options = ("--noconftest", "-p", "no:cacheprovider", "-k", "not grpc and not stock_shell")
        python, tests = windows_path(pc.home / "python/Scripts/python.exe"), windows_path(ROOT / "test/unit/portable")
        assert "skipped" not in succeeded(pc.wine(python, "-B", "-m", "pytest", *options, tests))
    finally:
        pc.close()
