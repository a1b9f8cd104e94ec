"""The Android test host has the rules that it claims."""

import signal
import sys

import pytest

from cloudless.testing.android.device import android
from cloudless.testing.android.rules import OLDEST, RELEASES

_ATTEMPTS = """
import ctypes, errno, os, socket, time
libc = ctypes.CDLL(None, use_errno=True)
def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), "")
open("file", "w").close()
attempts = {
    "link": lambda: os.link("file", "other"),
    "memfd": lambda: open(f"/proc/self/fd/{os.memfd_create('x')}"),
    "netlink": lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_RAW).bind((0, 0)),
    "udp": lambda: socket.socket(type=socket.SOCK_DGRAM).bind(("127.0.0.1", 0)),
    "landlock": lambda: checked(libc.syscall(444, 0, 0, 1)),
    "userns": lambda: checked(libc.unshare(0x10000000)),
}
paths = "/proc/net/route /proc/stat /proc/meminfo /sys/fs/cgroup/x /tmp /dev/shm /etc/localtime /usr/bin/env"
for path in paths.split():
    attempts[path] = lambda path=path: os.open(path, os.O_RDONLY)
for name, attempt in attempts.items():
    try:
        attempt()
        print(name, "ok")
    except OSError as error:
        print(name, errno.errorcode[error.errno])
"""


@pytest.mark.parametrize("release", RELEASES)
def test_the_host_denies_what_android_denies(release: int) -> None:
    with android(release) as phone:
        assert dict(line.split() for line in phone.python(_ATTEMPTS).splitlines()) == {
            **dict.fromkeys(("link", "memfd", "/proc/net/route", "/proc/stat", "/sys/fs/cgroup/x"), "EACCES"),
            **dict.fromkeys(("/tmp", "/dev/shm", "/etc/localtime", "/usr/bin/env"), "ENOENT"),
            **dict.fromkeys(("udp", "/proc/meminfo"), "ok"),
            "netlink": "ok" if release == OLDEST else "EACCES",
            "landlock": "ENOSYS",
            "userns": "EPERM",
        }

        def status_after(call: int) -> int:
            code = f"import ctypes; ctypes.CDLL(None).syscall({call}, 0, 0, 0, 0)"
            return phone.run(sys.executable, "-c", code, check=False).returncode

        assert status_after(437) == -signal.SIGSYS, "openat2"
        assert status_after(434) == (-signal.SIGSYS if release == OLDEST else 0), "pidfd_open"
        assert phone.run("getprop", "persist.sys.timezone").stdout == "Europe/Berlin\n"
        assert "PLUGGED_AC" in phone.run("termux-battery-status").stdout
