"""`python enter.py DIRECTORY RELEASE UID NAME=VALUE... COMMAND...` runs a command under Android's rules.

DIRECTORY is laid out by `termux.install`. Mounts make the file system, and seccomp filters the system calls. Two rules
need more than a filter can see, so a process of root answers for them until the command and its descendants are gone.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import fcntl
import os
import select
import socket
import struct
import sys
from pathlib import Path

import pyseccomp
import rules

_libc = ctypes.CDLL(None, use_errno=True)
_CLONE_NEWNS, _MS_BIND, _MS_REC, _MS_PRIVATE = 0x20000, 0x1000, 0x4000, 0x40000
_OPEN_TREE, _MOVE_MOUNT, _AT_FDCWD, _CLONE_WITHOUT_FOLLOWING, _FROM_DESCRIPTOR = 428, 429, -100, 0x101, 4
_RECEIVE, _SEND, _ADD_DESCRIPTOR = 0xC050_2100, 0xC018_2101, 0x4018_2103  # SECCOMP_IOCTL_NOTIF_*
_CONTINUE, _ADD_AND_ANSWER = 1, 2
_MFD_CLOEXEC = 1
_DEVICES = ("null", "zero", "full", "random", "urandom", "tty")


def _checked(result: int, what: object) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), str(what))
    return result


def _mount(source: object, target: object, kind: str = "", flags: int = 0, options: str = "") -> None:
    words = (str(source).encode(), str(target).encode(), kind.encode(), ctypes.c_ulong(flags), options.encode())
    _checked(_libc.mount(*words), target)


def _bind(source: Path, target: Path) -> None:
    (target if source.is_dir() else target.parent).mkdir(parents=True, exist_ok=True)
    if not target.exists():
        target.touch()
    _mount(source, target, flags=_MS_BIND | _MS_REC)


def _deny_below(root: Path, directory: str) -> None:
    """Covers each entry with one of mode 000, unless it is readable or leads to one that is."""
    for entry in os.scandir(f"{root}{directory}"):
        path = f"{directory}/{entry.name}"
        if path in rules.READABLE or entry.name.isdigit():
            continue
        if path in ("/sys/class", "/sys/fs") or any(readable.startswith(f"{path}/") for readable in rules.READABLE):
            _deny_below(root, path)
        elif entry.is_symlink():  # mount(2) would follow it
            link = _libc.syscall(_OPEN_TREE, _AT_FDCWD, bytes(root / ".denied-link"), _CLONE_WITHOUT_FOLLOWING)
            _checked(_libc.syscall(_MOVE_MOUNT, link, b"", _AT_FDCWD, entry.path.encode(), _FROM_DESCRIPTOR), path)
            os.close(link)
        else:
            _mount(root / (".denied" if entry.is_dir() else ".denied-file"), entry.path, flags=_MS_BIND)


def _enter_file_system(directory: Path) -> None:
    """There is no /tmp, /var, /dev/shm or /usr/bin/env, and /etc has only `hosts`. The kernel refuses a user namespace
    to a process in a chroot."""
    _checked(_libc.unshare(_CLONE_NEWNS), "unshare")
    _mount("none", "/", flags=_MS_REC | _MS_PRIVATE)
    root = directory / "root"
    _mount("android", root, "tmpfs", options="mode=755")
    (root / ".denied").mkdir(mode=0)
    (root / ".denied-file").touch(mode=0)
    _bind(directory / "files", root / "data/data/com.termux/files")
    _bind(directory / "system", root / "system")
    _bind(Path("/usr/bin"), root / ".debian")
    python = (Path(sys.executable), Path(sys.executable).resolve(), Path(sys.prefix), Path(sys.base_prefix, "lib"))
    for path in (Path("/usr/lib"), Path("/usr/lib64"), Path(__file__).resolve().parents[3], *python[1:]):
        if path.exists():
            _bind(path, Path(f"{root}{path}"))
    for name in _DEVICES:
        _bind(Path("/dev", name), root / "dev" / name)
    links = {"bin": "/system/bin", "etc": "/system/etc", "lib": "usr/lib", "lib64": "usr/lib64"}
    links |= {".denied-link": "/.denied/link", "dev/fd": "/proc/self/fd", "dev/ptmx": "pts/ptmx"}
    links |= {f"dev/{name}": f"/proc/self/fd/{number}" for number, name in enumerate(("stdin", "stdout", "stderr"))}
    step = python[0]
    while step.is_symlink():  # a virtual environment's Python leads through further links
        links[str(step)[1:]] = str(python[1])
        step = step.parent / step.readlink()
    for name, target in links.items():
        if not (root / name).is_symlink():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).symlink_to(target)
    (root / "dev/pts").mkdir()
    _mount("devpts", root / "dev/pts", "devpts", options="newinstance,ptmxmode=0666")
    for name, kind, options in (("proc", "proc", "hidepid=2"), ("sys", "sysfs", "")):
        (root / name).mkdir()
        _mount(kind, root / name, kind, options=options)
        _deny_below(root, f"/{name}")
    os.chroot(root)
    os.chdir("/data/data/com.termux/files/home")


def _load_filter(release: int) -> int:
    """Returns the descriptor on which the supervised calls arrive."""
    actions = dict.fromkeys(rules.allowed_calls(release), pyseccomp.ALLOW)
    actions |= dict.fromkeys(rules.ABSENT_IN_GLIBC.split(), pyseccomp.ERRNO(errno.ENOSYS))
    actions |= dict.fromkeys(rules.IGNORED_BY_GLIBC.split(), pyseccomp.ERRNO(0))
    actions |= dict.fromkeys(rules.DENIED_CALLS, pyseccomp.ERRNO(errno.EACCES))
    actions["memfd_create"] = pyseccomp.NOTIFY
    if not rules.may_bind_netlink(release):
        actions["bind"] = pyseccomp.NOTIFY
    calls = pyseccomp.SyscallFilter(pyseccomp.TRAP)
    calls.set_attr(pyseccomp.Attr.ACT_BADARCH, pyseccomp.ALLOW)  # Debian's proot cancels a call by an invalid number
    for name, action in actions.items():
        if (number := pyseccomp.resolve_syscall(pyseccomp.Arch.NATIVE, name)) >= 0:
            calls.add_rule(action, number)
    calls.load()
    for name in os.listdir("/proc/self/fd"):
        with contextlib.suppress(FileNotFoundError):
            if os.readlink(f"/proc/self/fd/{name}") == "anon_inode:seccomp notify":
                return int(name)
    raise RuntimeError("seccomp has no listener")


def _answer(listener: int) -> None:
    request = bytearray(80)
    fcntl.ioctl(listener, _RECEIVE, request)
    key, pid, _, number, _, _, _, second = struct.unpack_from("=QIIiIQQQ", request)
    if number == pyseccomp.resolve_syscall(pyseccomp.Arch.NATIVE, "memfd_create"):
        # public/te_macros grants an app `read`, `write` and `map` on such a file, but not `open`.
        with open(_libc.memfd_create(b"android", second), "rb") as file:
            os.fchmod(file.fileno(), 0)
            flags = os.O_CLOEXEC if second & _MFD_CLOEXEC else 0
            fcntl.ioctl(listener, _ADD_DESCRIPTOR, struct.pack("=QIIII", key, _ADD_AND_ANSWER, file.fileno(), 0, flags))
        return
    with open(f"/proc/{pid}/mem", "rb", buffering=0) as memory:
        family = int.from_bytes(os.pread(memory.fileno(), 2, second), sys.byteorder)
    error, flags = (-errno.EACCES, 0) if family == socket.AF_NETLINK else (0, _CONTINUE)
    fcntl.ioctl(listener, _SEND, struct.pack("=QqiI", key, 0, error, flags))


def _start_supervisor() -> socket.socket:
    """Returns the socket that takes the listener. The supervisor is no child of the command."""
    ours, theirs = socket.socketpair()
    if child := os.fork():
        os.waitpid(child, 0)
        theirs.close()
        return ours
    try:
        os.setsid()
        if os.fork() == 0:
            ours.close()
            os.closerange(0, theirs.fileno())
            (listener,) = socket.recv_fds(theirs, 1, 1)[1]
            events = select.poll()
            events.register(listener, select.POLLIN)
            while not events.poll()[0][1] & select.POLLHUP:
                with contextlib.suppress(OSError):  # the caller was interrupted or killed
                    _answer(listener)
    finally:
        os._exit(0)


def main(directory: str, release: str, uid: str, *words: str) -> None:
    os.umask(0o022)
    supervisor = _start_supervisor()
    _enter_file_system(Path(directory))
    os.setgroups([])
    os.setgid(int(uid))
    os.setuid(int(uid))
    _libc.prctl(4, 1)  # PR_SET_DUMPABLE, without which /proc/self/fd is root's
    os.umask(0o077)  # as in Termux
    listener = _load_filter(int(release))
    supervisor.sendmsg([b"."], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, struct.pack("i", listener))])
    os.execve("/.debian/env", ["env", *words], {})  # noqa: S606


if __name__ == "__main__":
    main(*sys.argv[1:])
