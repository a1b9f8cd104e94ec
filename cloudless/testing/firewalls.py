"""Debian's ufw and firewalld, as `scripts/setup` unpacks them, running on one host of an `Underlay`.

Each gets a private mount namespace in which the packages appear installed and /run is empty. It therefore sees neither
the machine's system bus nor its configuration, and changes only the packet filter of that host's network namespace.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from cloudless.testing.missing import missing

_UNPACKED: Final = Path(__file__).resolve().parents[2] / "build/firewalls"
_ENVIRONMENT: Final = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"}
_TIMEOUT_S: Final = 90
_INSTALL: Final = """
mount -t tmpfs none /var/log
umount -R -l /run 2>/dev/null || true
mount -t tmpfs none /run
mkdir -p /run/dbus /run/layers/usr/lib /run/layers/etc /run/work/usr /run/work/etc
cp -r "$1/usr" "$1/etc" /run/layers
[ ! -d "$1/lib/ufw" ] || cp -r "$1/lib/ufw" /run/layers/usr/lib
for each in usr etc; do
  mount -t overlay none -o "lowerdir=/$each,upperdir=/run/layers/$each,workdir=/run/work/$each" "/$each"
done
cp /usr/share/ufw/iptables/*.rules /usr/share/ufw/ufw.conf /etc/ufw
cat > /run/bus.conf <<END
<busconfig><type>system</type><listen>unix:path=/run/dbus/system_bus_socket</listen><policy context="default">
<allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/></policy></busconfig>
END
# The copies of other tests' mounts would keep their loop devices busy.
cd /
findmnt -rno TARGET | grep "^$2/" | sort -r | xargs -r umount -l 2>/dev/null || true
echo ready
read -r _
"""


def require_firewalls() -> None:
    if not all((_UNPACKED / "usr/sbin" / name).exists() for name in ("ufw", "firewalld")):
        missing("ufw and firewalld in build/firewalls (scripts/setup --dev --system)")
    if not shutil.which("dbus-daemon") or not shutil.which("iptables"):
        missing("dbus-daemon and iptables (scripts/setup --dev --system)")


class Host:
    """A root shell on a host that has both packages."""

    def __init__(self, pid: int) -> None:
        self.enter = ["nsenter", f"--target={pid}", "--net", "--mount", "--"]

    def run(self, command: str, *, check: bool = True) -> str:
        """The output of a shell command."""
        done = subprocess.run(
            [*self.enter, "sh", "-c", command], env=_ENVIRONMENT, capture_output=True, text=True, timeout=_TIMEOUT_S
        )  # fmt: skip
        assert not check or done.returncode == 0, f"{command}: {done.stdout}{done.stderr}"
        return done.stdout


@contextlib.contextmanager
def ufw(enter: Sequence[str]) -> Iterator[Host]:
    """Enabled, with the package's defaults. `enter`: as `Underlay.enter` returns it."""
    with _host(enter) as host:
        host.run("ufw --force enable")
        yield host


@contextlib.contextmanager
def firewalld(enter: Sequence[str]) -> Iterator[Host]:
    """Running, with the package's defaults. `enter`: as `Underlay.enter` returns it."""
    with _host(enter) as host, _daemon(host, "dbus-daemon", "--nofork", "--config-file=/run/bus.conf"):
        _wait_for(host, "test -S /run/dbus/system_bus_socket && echo running")
        with _daemon(host, "firewalld", "--nofork", "--nopid"):
            _wait_for(host, "firewall-cmd --state")
            yield host


@contextlib.contextmanager
def _host(enter: Sequence[str]) -> Iterator[Host]:
    network = subprocess.check_output([*enter, "readlink", "/proc/self/ns/net"], text=True).strip()
    assert network != os.readlink("/proc/self/ns/net"), "a firewall must not run in the machine's own network"
    private = ["unshare", "--mount", "--propagation=private"]
    command = [*enter, *private, "sh", "-ec", _INSTALL, "sh", str(_UNPACKED), tempfile.gettempdir()]
    with subprocess.Popen(command, env=_ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout is not None
        assert holder.stdout.readline() == b"ready\n", "the packages could not be mounted"
        yield Host(holder.pid)


@contextlib.contextmanager
def _daemon(host: Host, *command: str) -> Iterator[None]:
    with subprocess.Popen([*host.enter, *command], env=_ENVIRONMENT) as process:
        try:
            yield
        finally:
            process.kill()


def _wait_for(host: Host, command: str) -> None:
    deadline_s = time.monotonic() + _TIMEOUT_S
    while host.run(command, check=False) != "running\n":
        assert time.monotonic() < deadline_s, f"no success of `{command}` within {_TIMEOUT_S} s"
        time.sleep(0.1)
