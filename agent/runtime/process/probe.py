"""Tests which confinement features the kernel allows this process: `python -I -S probe.py`, run by `findings`.

Each test runs in its own child process, because an inherited seccomp filter may raise SIGSYS instead of returning an
error, as on Android. It prints one line per test, `name 0|1 detail`, and uses only the standard library.
"""

import _socket
import ctypes
import functools
import os
import re
import struct
import sys
from collections.abc import Callable

sys.path.append(os.path.dirname(os.path.abspath(__file__)))  # appended, so the standard library takes precedence

import broker
import launch

_LANDLOCK_CREATE_RULESET = 444
_CLONE_NEWNS, _CLONE_NEWUSER = 0x0002_0000, 0x1000_0000
_PR_SET_SECCOMP, _PR_SET_NO_NEW_PRIVS = 22, 38


_libc = ctypes.CDLL(None, use_errno=True)


def _result(value: int) -> tuple[int, str]:
    """Returns a C call's result, with the text of errno if it failed."""
    return value, "" if value >= 0 else os.strerror(ctypes.get_errno())


def _landlock() -> tuple[int, str]:
    """Probes Landlock, and returns its ABI version or a negative value, with a description."""
    value, why = _result(_libc.syscall(_LANDLOCK_CREATE_RULESET, None, ctypes.c_size_t(0), 1))
    return value, f"ABI {value}" if value > 0 else why


def _no_new_privs() -> tuple[int, str]:
    """Tries to set `no_new_privs`, and returns the call's result and error text."""
    return _result(_libc.prctl(_PR_SET_NO_NEW_PRIVS, *(ctypes.c_ulong(value) for value in (1, 0, 0, 0))))


def _seccomp() -> tuple[int, str]:
    """Tries to install an allow-all seccomp filter, and returns the call's result and error text."""
    allow = ctypes.create_string_buffer(struct.pack("=HBBI", 0x06, 0, 0, 0x7FFF_0000), 8)
    program = struct.pack("@HP", 1, ctypes.addressof(allow))
    _no_new_privs()
    return _result(_libc.prctl(_PR_SET_SECCOMP, 2, program, ctypes.c_ulong(0), ctypes.c_ulong(0)))


def _broker() -> tuple[int, str]:
    """Tests whether a parent can answer its child's system calls, and use its descriptors and memory (Linux 5.9)."""
    if tuple(int(part) for part in re.findall(r"\d+", os.uname().release)[:2]) < (5, 9):
        return -1, "Linux 5.9 is needed"
    number = {"x86_64": 317, "aarch64": 277}.get(os.uname().machine, 383) if sys.maxsize > 2**32 else 383
    allow = struct.pack("=HBBI", 0x06, 0, 0, 0x7FFF_0000).hex()
    ours, theirs = _socket.socketpair()
    read_end, write_end = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.close(write_end)
            _no_new_privs()
            broker.subscribe({"broker_filter": [allow], "broker_seccomp": [str(number)]}, theirs)
            os.read(read_end, 1)  # until the parent exits
        finally:
            os._exit(0)
    theirs.close()
    if not ours.recv(1):
        return -1, "seccomp has no user notifications"
    broker.descriptor_of(child, read_end)
    os.open(f"/proc/{child}/mem", os.O_RDONLY)
    return 0, ""


def _mount_namespace() -> tuple[int, str]:
    """Tries to enter a private mount namespace, and returns the result and error text."""
    value, why = _result(_libc.unshare(_CLONE_NEWNS))
    if value < 0:
        return value, why
    return _result(_libc.mount(b"none", b"/", None, ctypes.c_ulong(0x4000 | (1 << 18)), None))


def _terminals() -> tuple[int, str]:
    """Tries to mount a private /dev/pts, and returns the result and error text."""
    value, why = _mount_namespace()
    if value < 0:
        return value, why
    options = b"newinstance,ptmxmode=0666,mode=0600"
    return _result(_libc.mount(b"devpts", b"/dev/pts", b"devpts", ctypes.c_ulong(0), options))


def _user_namespace() -> tuple[int, str]:
    """Tries to enter a new user namespace, and returns the call's result and error text."""
    return _result(_libc.unshare(_CLONE_NEWUSER))


def _proot() -> tuple[int, str]:
    """Tests whether this process runs under proot, which makes the kernel execute its loader in place of every program.
    The detail is the loader's path on the host: the file that is mapped at this process's `startcode`
    (proc_pid_stat(5))."""
    with open("/proc/self/status", "rb") as file:
        if b"\nTracerPid:\t0\n" in file.read():
            return -1, ""
    with open("/proc/self/stat", "rb") as file:
        code = int(file.read().rpartition(b")")[2].split()[23])
    with open("/proc/self/maps", errors="replace") as file:
        for line in file:
            addresses, *_, path = line.rstrip("\n").split(maxsplit=5)
            start, end = (int(address, 16) for address in addresses.split("-"))
            if start <= code < end and path != os.readlink("/proc/self/exe"):
                return 0, path
    return -1, ""


def _loader(*, by_exe: bool) -> tuple[int, str]:
    """Tests whether a program starts under proot if Landlock allows executing only the loader. `by_exe`: how to find
    it."""
    value, path = _proot()
    if value < 0:
        return value, ""
    child = os.fork()
    if child == 0:
        try:
            rule = {"landlock_loader": ["1"]} if by_exe else {"landlock_rule": [f"1:{path}"]}
            _no_new_privs()
            launch.restrict_files({"landlock": ["1:0:0:8"], **rule})  # handles only the execute right
            os.execv(sys.executable, [sys.executable, "-I", "-S", "-c", ""])  # noqa: S606
        finally:
            os._exit(1)
    return -1 if os.waitpid(child, 0)[1] else 0, ""


PROBES: dict[str, Callable[[], tuple[int, str]]] = {
    "landlock": _landlock,
    "seccomp": _seccomp,
    "broker": _broker,
    "mount-namespace": _mount_namespace,
    "terminals": _terminals,
    "userns": _user_namespace,
    "proot": _proot,
    "loader-by-path": functools.partial(_loader, by_exe=False),
    "loader-by-exe": functools.partial(_loader, by_exe=True),
}


def _run_probe_in_child(name: str) -> tuple[bool, str]:
    """Runs the probe in a forked child, and returns whether it succeeded and its detail."""
    read_end, write_end = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            value, detail = PROBES[name]()
        except (OSError, AttributeError) as error:
            value, detail = -1, str(error)
        os.write(write_end, f"{int(value >= 0)} {detail}".encode())
        os._exit(0)
    os.close(write_end)
    answer = os.read(read_end, 4096).decode()
    os.close(read_end)
    _, status = os.waitpid(child, 0)
    if not answer:
        return False, f"killed by signal {os.WTERMSIG(status)}" if os.WIFSIGNALED(status) else "no answer"
    flag, _, detail = answer.partition(" ")
    return flag == "1", detail


def main() -> None:
    """Prints one line for each probe: its name, 1 or 0, and its detail."""
    for name in PROBES:
        available, detail = _run_probe_in_child(name)
        sys.stdout.write(f"{name} {int(available)} {detail}\n")


if __name__ == "__main__":
    main()
