"""The Android test host has the rules that it claims, and single parts of the agent work under them."""

import signal
import sys

import pytest

from cloudless.testing.android.device import android
from cloudless.testing.android.rules import OLDEST, RELEASES
from cloudless.testing.missing import require_program

_ATTEMPTS = """
import ctypes, errno, os, socket, time
libc = ctypes.CDLL(None, use_errno=True)
def checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), "")
open("file", "w").close()
attempts = {
    "link": lambda: os.link("file", "other"),
    "memfd": lambda: open(f"/proc/self/fd/{libc.memfd_create(b'x', 0)}"),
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


_TRAPPED_CALLS = """
import errno, os, threading
from cloudless.host import linux
def call():
    for attempt in (lambda: linux.open_process(os.getpid()), lambda: linux.checked(linux.libc.syscall(437))):
        try:
            attempt()
        except OSError as error:
            print(errno.errorcode[error.errno])
call()
threading.Thread(target=call).start()
"""


def test_a_forbidden_call_fails_as_on_an_old_kernel() -> None:
    with android(OLDEST) as phone:
        assert phone.python(_TRAPPED_CALLS).split() == ["ENOSYS"] * 4


def test_a_key_is_loaded_although_a_memfd_cannot_be_opened_again() -> None:
    code = "from cloudless.identity import tls\nwith tls._readable(b'key') as path: print(open(path).read())"
    with android() as phone:
        assert phone.python(code) == "key"
        assert list((phone.directory / "files/usr/tmp").iterdir()) == []


def test_an_engine_that_dies_is_not_advertised() -> None:
    code = """
import asyncio, pathlib
from cloudless.agent.runtime.wasm import modules, runtime
from cloudless.aio.clock import SystemClock
async def main():
    wasm = runtime.WasmRuntime(pathlib.Path("wasm").absolute(), clock=SystemClock())
    await wasm.start()
    info, _ = await wasm.describe()
    print(info.available, info.detail)
    await wasm.close()
unprotected = pathlib.Path("host.py").absolute()
unprotected.write_text(modules.HOST.read_text().replace("    _survive_traps()\\n", ""))
modules.HOST = unprotected
asyncio.run(main())
"""
    with android() as phone:
        assert phone.python(code) == "False the engine does not work on this device: Bad system call"


def test_a_proot_that_can_emulate_hard_links_is_told_to() -> None:
    code = """
import pathlib
from cloudless.agent.runtime.proot import launcher
found = launcher.find(pathlib.Path.cwd())
print(*found.fields(pathlib.Path("/r"), {}, uid=0, gid=0, scratch=pathlib.Path("/s"))["proot"])
"""
    require_program("proot")
    with android() as phone:
        phone.run("pkg", "install", "-y", "proot")
        can_emulate = "--link2symlink" in phone.run("proot", "--help").stdout
        assert ("--link2symlink" in phone.python(code).split()) == can_emulate
        # Debian's proot lacks the option, which Termux's lists in its help.
        script = '[ "$1" != --help ] || { echo "  --link2symlink"; exit; }; exec "$0.real" "$@"'
        phone.run("sh", "-c", "mv $PREFIX/bin/proot $PREFIX/bin/proot.real")
        phone.write("../usr/bin/proot", f"#!/bin/sh\n{script}\n")
        phone.run("chmod", "700", "../usr/bin/proot")
        assert phone.python(code).split()[1] == "--link2symlink"
