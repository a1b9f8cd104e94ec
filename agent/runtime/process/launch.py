"""Applies the restrictions of a launch record to a new process, then executes the program.

It runs outside the agent (`python -I -S`): as a child of `shim.py` for a container, and standalone for an exec
(`launch.py RECORD_FD ERROR_FD`). It uses only the standard library and makes no decisions; the record specifies
everything. A failure is written to the error pipe as `stage errno text`. After a successful exec, the pipe closes
empty. proot keeps it open, so its guest's first process writes `ok PID` instead; see `records.launch_failure`.

The order matters: first the privileged steps (cgroups, mounts, opening the rules' directories), then no_new_privs and
Landlock, then the user and group, and last the seccomp filter, which forbids the earlier steps.
"""

import _signal  # the core of `signal` without enums, which halves the start-up time
import _socket
import ctypes
import errno
import os
import resource
import stat
import struct
import sys

sys.path.append(os.path.dirname(os.path.abspath(__file__)))  # appended, so the standard library takes precedence

import broker
from program import Refused, enter_working_dir, execute
from records import Record, decode, encode, number, one, read

_libc = ctypes.CDLL(None, use_errno=True)

_CLONE_NEWNS = 0x0002_0000
_MS_RDONLY = 1
_MS_NOSUID, _MS_NODEV, _MS_NOEXEC, _MS_REMOUNT, _MS_BIND, _MS_REC, _MS_PRIVATE = 2, 4, 8, 32, 0x1000, 0x4000, 1 << 18
_PR_SET_PDEATHSIG, _PR_SET_KEEPCAPS, _PR_SET_SECCOMP, _PR_CAPBSET_DROP = 1, 8, 22, 24
_PR_SET_NO_NEW_PRIVS, _PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE = 38, 47, 2
_SECCOMP_MODE_FILTER = 2
_CAPABILITY_VERSION_3 = 0x20080522
_LANDLOCK_CREATE_RULESET, _LANDLOCK_ADD_RULE, _LANDLOCK_RESTRICT_SELF = 444, 445, 446  # on every architecture
_LANDLOCK_RULE_PATH_BENEATH = 1
_LANDLOCK_FILE_RIGHTS = 0x1 | 0x2 | 0x4 | 0x4000 | 0x8000  # execute, write, read, truncate, ioctl: all file rights
_TIOCSCTTY = 0x540E
_OPENAT2, _AT_FDCWD = 437, -100


def _check(stage: str, result: int, text: str) -> int:
    """Returns a C call's result. Raises Refused for this stage if it is negative."""
    if result < 0:
        number = ctypes.get_errno()
        raise Refused(stage, number, f"{text}: {os.strerror(number)}")
    return result


def _prctl(option: int, *arguments: int) -> int:
    """Calls prctl(2) with the arguments padded by zeros, and returns the result without checking it."""
    padded = [ctypes.c_ulong(value) for value in (*arguments, 0, 0, 0, 0)[:4]]
    return int(_libc.prctl(option, *padded))


def _join_cgroups(record: Record) -> None:
    """Moves the calling process into the record's cgroups."""
    for path in record.get("cgroup", []):
        with open(path + "/cgroup.procs", "w") as file:
            file.write("0")


def _limit(record: Record) -> None:
    """Applies the record's resource limits, OOM score and nice value to this process."""
    for item in record.get("rlimit", []):
        kind, value = map(int, item.split(":"))
        _, hard = resource.getrlimit(kind)
        bounded = value if hard == resource.RLIM_INFINITY else min(value, hard)
        resource.setrlimit(kind, (bounded, bounded))
    for item in record.get("ulimit", []):
        kind, soft, hard = map(int, item.split(":"))
        try:
            resource.setrlimit(kind, (soft, hard))
        except ValueError, OSError:
            raise Refused("ulimits", errno.EPERM, "they exceed the limits of the agent's user") from None
    if score := number(record, "oom_score_adj"):
        try:
            with open("/proc/self/oom_score_adj", "w") as file:
                file.write(str(score))
        except OSError:  # Android denies this call
            pass
    if nice := number(record, "nice"):
        # An agent that is itself niced may not be allowed to give its containers a higher priority.
        os.setpriority(os.PRIO_PROCESS, 0, max(nice, os.getpriority(os.PRIO_PROCESS, 0)))


def _mount(source: str, target: str, kind: str | None, flags: int, options: str = "") -> None:
    encoded = None if kind is None else kind.encode()
    result = _libc.mount(source.encode(), target.encode(), encoded, ctypes.c_ulong(flags), options.encode() or None)
    _check("mount", result, f"mount on {target}")


def _private_mounts(record: Record) -> None:
    """Mounts the replica's directory on /tmp and a private /dev/shm, which hides other programs' sockets and files.
    With `private_terminals`, also a private /dev/pts."""
    _check("mount", _libc.unshare(_CLONE_NEWNS), "new mount namespace")
    _mount("none", "/", None, _MS_REC | _MS_PRIVATE)
    _mount(one(record, "private_tmp"), "/tmp", None, _MS_BIND)  # noqa: S108 (the mount point)
    _mount("none", "/tmp", None, _MS_BIND | _MS_REMOUNT | _MS_NOSUID | _MS_NODEV)  # noqa: S108
    if os.path.isdir("/dev/shm"):  # noqa: S108
        memory = os.open(one(record, "memory"), os.O_PATH | os.O_CLOEXEC) if "memory" in record else None
        _mount("tmpfs", "/dev/shm", "tmpfs", _MS_NOSUID | _MS_NODEV, "mode=1777,size=64m")  # noqa: S108
        if memory is not None:
            target = one(record, "memory_at")
            os.mkdir(target)
            _mount(f"/proc/self/fd/{memory}", target, None, _MS_BIND)
            _mount("none", target, None, _MS_BIND | _MS_REMOUNT | _MS_RDONLY | _MS_NOSUID | _MS_NODEV | _MS_NOEXEC)
            os.close(memory)
    if "private_terminals" in record:
        _mount("devpts", "/dev/pts", "devpts", _MS_NOSUID | _MS_NOEXEC, "newinstance,ptmxmode=0666,mode=0600")


def _open_loader() -> int:
    """Opens the file that the kernel executed for this process. Under proot that is proot's loader, which may have no
    path in the guest. proot redirects open(2) of /proc/self/exe to the program, but leaves openat2(2) to the kernel."""
    how = struct.pack("=QQQ", os.O_PATH | os.O_CLOEXEC, 0, 0)
    result = _libc.syscall(_OPENAT2, _AT_FDCWD, b"/proc/self/exe", how, ctypes.c_size_t(len(how)))
    return _check("landlock", result, "proot's loader")


def _allow(ruleset: int, *, beneath: int, rights: int, name: str) -> None:
    """Adds a Landlock rule that grants `rights` below the descriptor `beneath`, and closes that."""
    if not stat.S_ISDIR(os.fstat(beneath).st_mode):
        rights &= _LANDLOCK_FILE_RIGHTS
    if rights:  # the kernel refuses an empty rule
        argument = struct.pack("=Qi", rights, beneath)
        result = _libc.syscall(_LANDLOCK_ADD_RULE, ruleset, _LANDLOCK_RULE_PATH_BENEATH, argument, 0)
        _check("landlock", result, f"landlock rule for {name}")
    os.close(beneath)


def restrict_files(record: Record) -> None:
    """Enforces the record's Landlock rules on this process. Raises Refused."""
    handled, network, scoped, size = map(int, one(record, "landlock").split(":"))
    attributes = struct.pack("=QQQ", handled, network, scoped)[:size]
    ruleset = _libc.syscall(_LANDLOCK_CREATE_RULESET, attributes, ctypes.c_size_t(size), 0)
    _check("landlock", ruleset, "landlock ruleset")
    for rule in record.get("landlock_rule", []):
        rights_text, _, path = rule.partition(":")
        try:
            beneath = os.open(path, os.O_PATH | os.O_CLOEXEC)
        except OSError:
            continue  # the directory is missing on this device, or this user cannot see it anyway
        _allow(ruleset, beneath=beneath, rights=int(rights_text) & handled, name=path)
    if "landlock_loader" in record:
        _allow(ruleset, beneath=_open_loader(), rights=number(record, "landlock_loader"), name="proot's loader")
    _check("landlock", _libc.syscall(_LANDLOCK_RESTRICT_SELF, ruleset, 0), "landlock")
    os.close(ruleset)


def _become(record: Record) -> None:
    """Switches to the record's user, and drops all capabilities that the record does not keep."""
    uid, gid = number(record, "uid"), number(record, "gid")
    keep = [int(value) for value in record.get("capability", [])]
    for capability in range(64):
        if capability not in keep:
            _prctl(_PR_CAPBSET_DROP, capability)  # fails with EINVAL past the kernel's last capability
    if keep:
        _check("identity", _prctl(_PR_SET_KEEPCAPS, 1), "keep capabilities")
    os.setgroups([])
    os.setresgid(gid, gid, gid)
    os.setresuid(uid, uid, uid)
    if keep:
        mask = sum(1 << bit for bit in keep)
        header = struct.pack("=Ii", _CAPABILITY_VERSION_3, 0)
        low, high = mask & 0xFFFF_FFFF, mask >> 32
        _check("identity", _libc.capset(header, struct.pack("=6I", low, low, low, high, high, high)), "capset")
        for capability in keep:
            _check("identity", _prctl(_PR_CAP_AMBIENT, _PR_CAP_AMBIENT_RAISE, capability), "ambient capability")


class _Program(ctypes.Structure):
    _fields_ = [("length", ctypes.c_ushort), ("filter", ctypes.c_void_p)]


def _seccomp(record: Record) -> None:
    """Installs the record's seccomp filter."""
    code = bytes.fromhex(one(record, "seccomp"))
    buffer = ctypes.create_string_buffer(code, len(code))
    program = _Program(len(code) // 8, ctypes.addressof(buffer))
    result = _libc.prctl(_PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, ctypes.byref(program), 0, 0)
    _check("seccomp", result, "system call filter")


def confine(record: Record, *, parent: int, channel: _socket.socket | None) -> None:
    """Applies all of the record's restrictions to this process. The exit of `parent` kills it; `channel` leads to its
    broker."""
    os.umask(0o022)
    _join_cgroups(record)
    _limit(record)
    if "private_tmp" in record:
        _private_mounts(record)
    os.chdir(one(record, "home"))
    _check("no_new_privs", _prctl(_PR_SET_NO_NEW_PRIVS, 1), "no_new_privs")
    if "landlock" in record:
        restrict_files(record)
    if "uid" in record:
        _become(record)
    _prctl(_PR_SET_PDEATHSIG, _signal.SIGKILL)  # changing the user clears this signal, so set it afterwards
    if os.getppid() != parent:
        os._exit(137)
    if "proot" not in record:
        enter_working_dir(record)
    if channel is not None:
        broker.subscribe(record, channel)
    if "seccomp" in record:
        _seccomp(record)


def _with_secrets(record: Record) -> Record:
    """Returns the record with its secret variables, read from memory, added to the environment."""
    if "secret_env" not in record:
        return record
    hidden = read(one(record, "secret_env"))
    if hidden is None:
        raise Refused("setup", errno.ENOENT, "the secret variables are no longer in memory")
    return {**record, "env": [*hidden["env"], *record.get("env", [])]}


def _under_proot(record: Record, error_fd: int) -> Record:
    """Returns the record that executes proot. The program's variables must not affect proot, and may be secret, so the
    guest's first process reads them from a descriptor."""
    guest = _check("setup", _libc.memfd_create(b"record", 0), "memfd_create")
    with open(guest, "wb", closefd=False) as file:
        file.write(encode({key: record.get(key, []) for key in ("arg", "env", "working_dir")}))
    os.lseek(guest, 0, os.SEEK_SET)
    os.set_inheritable(error_fd, True)
    return {"arg": [*record["proot"], str(guest), str(error_fd)], "env": record["proot_env"]}


def run(record: Record, *, parent: int, error_fd: int, channel: _socket.socket | None = None) -> None:
    """Confines and executes. On failure, writes to the error pipe and exits with status 127."""
    try:
        for number_ in (_signal.SIGPIPE, _signal.SIGXFSZ, _signal.SIGTERM, _signal.SIGINT, _signal.SIGHUP):
            _signal.signal(number_, _signal.SIG_DFL)
        _signal.pthread_sigmask(_signal.SIG_SETMASK, ())
        record = _with_secrets(record)  # while the agent's files are still visible
        confine(record, parent=parent, channel=channel)
        execute(_under_proot(record, error_fd) if "proot" in record else record)
    except Refused as refused:
        os.write(error_fd, refused.report)
    except OSError as error:
        os.write(error_fd, f"setup {error.errno or 0} {error.strerror}: {error.filename or ''}".encode())
    os._exit(127)


def _run_with_broker(record: Record, *, parent: int, error_fd: int) -> None:
    """Runs the program as a child, serves as its broker, and exits with its status. Signals reach it through their
    group."""
    _prctl(_PR_SET_PDEATHSIG, _signal.SIGKILL)
    if os.getppid() != parent:
        os._exit(137)
    _signal.pthread_sigmask(_signal.SIG_BLOCK, _signal.valid_signals())
    ours, theirs = _socket.socketpair()
    me, child = os.getpid(), os.fork()
    if child == 0:
        ours.close()
        run(record, parent=me, error_fd=error_fd, channel=theirs)
    theirs.close()
    os.close(error_fd)
    broker.serve(record, ours)
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    os._exit(128 - code if code < 0 else code)


def main() -> None:
    """Reads the launch record from a descriptor, starts a session, and runs the program confined."""
    record_fd, error_fd, parent = map(int, sys.argv[1:4])
    with open(record_fd, "rb") as file:
        record = decode(file.read())
    assert record is not None
    os.set_inheritable(error_fd, False)
    os.setsid()
    if "tty" in record:
        import fcntl

        fcntl.ioctl(0, _TIOCSCTTY, 0)
    if "broker_filter" in record:
        _run_with_broker(record, parent=parent, error_fd=error_fd)
    run(record, parent=parent, error_fd=error_fd)


if __name__ == "__main__":
    main()
