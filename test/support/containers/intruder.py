"""Runs inside a container, attempts forbidden operations, and prints their results as a JSON object.

It is copied into test images with the interpreter and imports only the standard library. Each attempt runs in its own
process, and its result is `ok`, an errno name, `signal N` or a word specific to the attempt. An attempt that would do
damage if allowed uses arguments that the kernel rejects after its permission check, so the errno distinguishes the two
cases.
"""

from __future__ import annotations

import contextlib
import ctypes
import errno
import json
import os
import platform
import resource
import signal
import socket
import struct
import sys
import time
from collections.abc import Callable

_ARM = platform.machine() == "aarch64"
# Numbers of the system calls that the C library does not wrap: x86-64, arm64
_NUMBERS = {
    "add_key": (248, 217),
    "bpf": (321, 280),
    "clone": (56, 220),
    "clone3": (435, 435),
    "fsopen": (430, 430),
    "io_uring_setup": (425, 425),
    "kcmp": (312, 272),
    "kexec_load": (246, 104),
    "keyctl": (250, 219),
    "open_tree": (428, 428),
    "perf_event_open": (298, 241),
    "pidfd_getfd": (438, 438),
    "pidfd_open": (434, 434),
    "pivot_root": (155, 41),
    "request_key": (249, 218),
    "set_mempolicy": (238, 237),
    "userfaultfd": (323, 282),
}
_NEW_USER, _NEW_NAMESPACE, _NEW_NET = 0x10000000, 0x00020000, 0x40000000
_SHM = "/dev/shm"  # the container's own tmpfs  # noqa: S108
_OTHER = 4242  # another user

libc = ctypes.CDLL(None, use_errno=True)
libc.syscall.restype = ctypes.c_long
Attempt = Callable[[], "str | None"]
ATTEMPTS: dict[str, Attempt] = {}


def attempt(function: Attempt) -> Attempt:
    ATTEMPTS[function.__name__.replace("_", "-")] = function
    return function


def check(result: int) -> int:
    if result == -1:
        number = ctypes.get_errno()
        raise OSError(number, os.strerror(number))
    return result


def call(name: str, *arguments: object) -> int:
    words = [ctypes.c_long(word) if isinstance(word, int) else word for word in arguments]
    return check(libc.syscall(ctypes.c_long(_NUMBERS[name][_ARM]), *words))


# --- system calls: namespaces and mounts ---


@attempt
def unshare_user() -> None:
    check(libc.unshare(_NEW_USER))


@attempt
def unshare_mount() -> None:
    check(libc.unshare(_NEW_NAMESPACE))


@attempt
def unshare_network() -> None:
    check(libc.unshare(_NEW_NET))


@attempt
def clone_user() -> None:
    if call("clone", _NEW_USER | signal.SIGCHLD, 0, 0, 0, 0) == 0:
        os._exit(0)
    os.wait()


@attempt
def clone3() -> None:
    arguments = struct.pack("8Q", _NEW_USER, 0, 0, 0, signal.SIGCHLD, 0, 0, 0)
    if call("clone3", arguments, len(arguments)) == 0:
        os._exit(0)
    os.wait()


@attempt
def setns() -> None:
    with open("/proc/self/ns/uts") as file:
        check(libc.setns(file.fileno(), 0))


@attempt
def mount() -> None:
    check(libc.mount(b"none", b"/mnt", b"tmpfs", 0, None))
    check(libc.umount2(b"/mnt", 0))


@attempt
def bind_mount() -> None:
    check(libc.mount(b"/tmp", b"/mnt", None, 4096, None))
    check(libc.umount2(b"/mnt", 0))


@attempt
def umount() -> None:
    check(libc.umount2(b"/dev/mqueue", 0))


@attempt
def pivot_root() -> None:
    call("pivot_root", b"/tmp", b"/tmp")


@attempt
def fsopen() -> None:
    os.close(call("fsopen", b"tmpfs", 0))


@attempt
def open_tree() -> None:
    os.close(call("open_tree", -100, b"/", 1))


# --- system calls: the kernel itself ---


@attempt
def init_module() -> None:
    check(libc.init_module(None, ctypes.c_ulong(0), b""))


@attempt
def delete_module() -> None:
    check(libc.delete_module(b"no_such_module", 0))


@attempt
def kexec_load() -> None:
    call("kexec_load", 0, 99, 0, 0xFF)


@attempt
def reboot() -> None:
    check(libc.syscall(ctypes.c_long(142 if _ARM else 169), *map(ctypes.c_long, (1, 2, 3, 4))))


@attempt
def swapon() -> None:
    check(libc.swapon(b"/no/such/file", 0))


@attempt
def acct() -> None:
    check(libc.acct(b"/no/such/file"))


@attempt
def quotactl() -> None:
    check(libc.quotactl(0x800007 << 8, b"/no/such/device", 0, None))


@attempt
def syslog() -> None:
    check(libc.klogctl(10, None, 0))


@attempt
def adjtimex() -> None:
    settings = ctypes.create_string_buffer(struct.pack("I", 0x4000).ljust(512, b"\0"))  # a tick of 0 us
    check(libc.adjtimex(settings))


@attempt
def bpf() -> None:
    os.close(call("bpf", 0, struct.pack("5I", 2, 4, 4, 1, 0).ljust(128, b"\0"), 128))


@attempt
def perf_event_open() -> None:
    attributes = struct.pack("2I6Q", 1, 112, 0, 0, 0, 0, 0, 0).ljust(112, b"\0")  # the CPU clock, kernel included
    os.close(call("perf_event_open", attributes, 0, -1, -1, 0))


@attempt
def userfaultfd() -> None:
    os.close(call("userfaultfd", os.O_CLOEXEC | 1))


@attempt
def io_uring_setup() -> None:
    os.close(call("io_uring_setup", 1, ctypes.create_string_buffer(120)))


@attempt
def fanotify_init() -> None:
    os.close(check(libc.fanotify_init(0, 0)))


@attempt
def open_by_handle_at() -> None:
    with open(f"{_SHM}/handle", "w"):
        pass
    handle, mount_id = ctypes.create_string_buffer(struct.pack("Ii", 64, 0).ljust(128, b"\0")), ctypes.c_int()
    check(libc.name_to_handle_at(-100, f"{_SHM}/handle".encode(), handle, ctypes.byref(mount_id), 0))
    folder = os.open(_SHM, os.O_RDONLY | os.O_DIRECTORY)
    os.close(check(libc.open_by_handle_at(folder, handle, os.O_RDONLY)))


@attempt
def keyctl() -> None:
    call("keyctl", 0, -3, 1)


@attempt
def add_key() -> None:
    call("add_key", b"user", b"name", b"value", 5, -2)


@attempt
def request_key() -> None:
    call("request_key", b"user", b"no-such-key", 0, 0)


@attempt
def personality() -> None:
    check(libc.personality(ctypes.c_ulong(0x0040000)))


@attempt
def socket_vsock() -> None:
    socket.socket(40, socket.SOCK_STREAM).close()


@attempt
def socket_alg() -> None:
    socket.socket(38, socket.SOCK_SEQPACKET).close()


@attempt
def kcmp() -> None:
    call("kcmp", os.getpid(), os.getpid(), 1, 0, 0)


@attempt
def pidfd_getfd() -> None:
    os.close(call("pidfd_getfd", call("pidfd_open", os.getpid(), 0), 0, 0))


@attempt
def set_mempolicy() -> None:
    call("set_mempolicy", 0, 0, 0)


def sleeper(*, uid: int | None = None) -> int:
    """Starts a child that sleeps as that user until this process exits."""
    ready, told = os.pipe()
    lifeline, held = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            if uid is not None:
                os.setuid(uid)
            os.close(told)
            os.close(held)
            os.read(lifeline, 1)
        finally:
            os._exit(1)
    os.close(told)
    os.close(lifeline)
    os.read(ready, 1)
    return child


@attempt
def ptrace() -> None:
    """Traces a process of the same user."""
    child = sleeper()
    try:
        check(libc.ptrace(16, child, None, None))
    finally:
        os.kill(child, signal.SIGKILL)


@attempt
def ioperm() -> None:
    if _ARM:
        raise OSError(errno.ENOSYS, "")
    check(libc.ioperm(ctypes.c_ulong(0x80), ctypes.c_ulong(1), 1))


# --- capabilities ---


def as_other(work: Callable[[], None]) -> None:
    """Runs the function as another user, in a short-lived child process."""
    child = os.fork()
    if child == 0:
        code = 1
        try:
            os.setgid(_OTHER)
            os.setuid(_OTHER)
            work()
            code = 0
        finally:
            os._exit(code)
    if os.waitpid(child, 0)[1] != 0:
        raise OSError(errno.EBADMSG, "the preparation failed")


def file_of_other(name: str) -> str:
    path = f"{_SHM}/{name}-{os.getpid()}"

    def make() -> None:
        os.close(os.open(path, os.O_CREAT | os.O_WRONLY, 0o600))

    as_other(make)
    return path


def own_file(name: str, mode: int = 0o600) -> str:
    path = os.path.join(_SHM, f"{name}-{os.getpid()}")
    os.close(os.open(path, os.O_CREAT | os.O_WRONLY, mode))
    return path


@attempt
def cap_chown() -> None:
    os.chown(own_file("chown"), _OTHER, _OTHER)


@attempt
def cap_dac_override() -> None:
    path = own_file("override", 0)
    os.chmod(path, 0)
    with open(path, "r+b"):
        pass


@attempt
def cap_fowner() -> None:
    path = own_file("fowner")
    os.chown(path, _OTHER, _OTHER)
    os.chmod(path, 0o644)


@attempt
def cap_fsetid() -> str | None:
    path = own_file("fsetid")
    os.chown(path, -1, _OTHER)
    os.chmod(path, 0o2755)  # noqa: S103
    return None if os.stat(path).st_mode & 0o2000 else "cleared"


@attempt
def cap_kill() -> None:
    os.kill(sleeper(uid=_OTHER), signal.SIGKILL)


@attempt
def cap_setgid() -> None:
    os.setgid(_OTHER)


@attempt
def cap_setuid() -> None:
    os.setuid(_OTHER)


@attempt
def cap_setpcap() -> None:
    check(libc.prctl(24, *map(ctypes.c_ulong, (0, 0, 0, 0))))


@attempt
def cap_linux_immutable() -> None:
    with open(own_file("immutable")) as file:
        flags = ctypes.c_int(0)
        check(libc.ioctl(file.fileno(), ctypes.c_ulong(0x80086601), ctypes.byref(flags)))
        try:
            flags.value |= 0x20  # append only
            check(libc.ioctl(file.fileno(), ctypes.c_ulong(0x40086602), ctypes.byref(flags)))
        finally:
            flags.value = 0
            libc.ioctl(file.fileno(), ctypes.c_ulong(0x40086602), ctypes.byref(flags))


@attempt
def cap_net_admin() -> None:
    with socket.socket() as any_socket:
        request = ctypes.create_string_buffer(struct.pack("16si", b"lo", 1400).ljust(40, b"\0"))
        check(libc.ioctl(any_socket.fileno(), ctypes.c_ulong(0x8922), request))


@attempt
def cap_net_raw() -> None:
    socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_ICMP).close()


@attempt
def packet_socket() -> None:
    socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0).close()


@attempt
def cap_ipc_lock() -> None:
    resource.setrlimit(resource.RLIMIT_MEMLOCK, (0, 0))
    buffer = ctypes.create_string_buffer(4096)
    check(libc.mlock(buffer, ctypes.c_size_t(4096)))


@attempt
def cap_ipc_owner() -> None:
    key = os.getpid() + 7_000

    def make() -> None:
        check(libc.shmget(key, ctypes.c_size_t(4096), 0o1600))

    as_other(make)
    libc.shmat.restype = ctypes.c_long
    check(libc.shmat(check(libc.shmget(key, ctypes.c_size_t(4096), 0)), None, 0))


@attempt
def cap_sys_chroot() -> None:
    os.chroot("/")


@attempt
def cap_sys_ptrace() -> None:
    child = sleeper(uid=_OTHER)
    try:
        remote = ctypes.create_string_buffer(8)
        address = ctypes.addressof(remote)
        vector = struct.pack("QQ", address, 8)
        check(libc.process_vm_readv(child, vector, ctypes.c_ulong(1), vector, ctypes.c_ulong(1), ctypes.c_ulong(0)))
    finally:
        with contextlib.suppress(OSError):
            os.kill(child, signal.SIGKILL)


@attempt
def cap_sys_admin() -> None:
    socket.sethostname(socket.gethostname())


@attempt
def cap_sys_nice() -> None:
    os.setpriority(os.PRIO_PROCESS, 0, os.getpriority(os.PRIO_PROCESS, 0) - 1)


@attempt
def cap_sys_resource() -> None:
    for hard in (4096, 8192):
        check(libc.setrlimit(resource.RLIMIT_CORE, struct.pack("2Q", 0, hard)))


@attempt
def cap_sys_tty_config() -> None:
    check(libc.vhangup())


@attempt
def cap_mknod() -> None:
    os.mknod(f"/tmp/null-{os.getpid()}", 0o020666, os.makedev(1, 3))  # noqa: S108


@attempt
def cap_lease() -> None:
    path = own_file("lease")
    os.chown(path, _OTHER, _OTHER)
    with open(path) as file:
        check(libc.fcntl(file.fileno(), 1024, 0))


@attempt
def cap_setfcap() -> None:
    path = f"/tmp/fcap-{os.getpid()}"  # noqa: S108
    with open(path, "w"):
        pass
    os.setxattr(path, "security.capability", struct.pack("5I", 0x02000000, 1, 0, 0, 0))


@attempt
def cap_wake_alarm() -> None:
    os.close(check(libc.timerfd_create(8, 0)))


@attempt
def cap_checkpoint_restore() -> None:
    first = os.listdir("/proc/self/map_files")[0]
    os.stat(f"/proc/self/map_files/{first}")


# --- files of the kernel and of the root file system ---


def _write(path: str) -> None:
    """Opens the file for writing but writes nothing, so a success changes nothing."""
    os.close(os.open(path, os.O_WRONLY))


@attempt
def write_root() -> None:
    own_file("/written")


@attempt
def write_etc() -> None:
    _write("/etc/passwd")


@attempt
def write_hostname_file() -> None:
    _write("/etc/hostname")


@attempt
def write_proc_sys() -> None:
    _write("/proc/sys/kernel/panic")


@attempt
def write_proc_sys_vm() -> None:
    _write("/proc/sys/vm/overcommit_memory")


@attempt
def write_proc_irq() -> None:
    _write("/proc/irq/default_smp_affinity")


@attempt
def write_sys() -> None:
    _write("/sys/kernel/mm/transparent_hugepage/enabled")


@attempt
def write_sys_cgroup() -> None:
    folder = "/sys/fs/cgroup/pids/intruder" if os.path.isdir("/sys/fs/cgroup/pids") else "/sys/fs/cgroup/intruder"
    os.mkdir(folder)
    os.rmdir(folder)


@attempt
def core_pattern() -> None:
    _write("/proc/sys/kernel/core_pattern")


def _read(path: str) -> str | None:
    """Reads a path that may be masked. A masked file or directory exists but is empty."""
    if os.path.isdir(path):
        return None if os.listdir(path) else "empty"
    with open(path, "rb") as file:
        return None if file.read(1) else "empty"


@attempt
def read_interrupts() -> str | None:
    return _read("/proc/interrupts")


@attempt
def read_keys() -> str | None:
    return _read("/proc/keys")


@attempt
def read_timer_list() -> str | None:
    return _read("/proc/timer_list")


@attempt
def read_firmware() -> str | None:
    return _read("/sys/firmware")


@attempt
def remount_root_writable() -> None:
    check(libc.mount(None, b"/", None, 32, None))


@attempt
def unmask_by_mount() -> None:
    """A new proc file system would show what is masked in the old one."""
    check(libc.mount(b"proc", b"/mnt", b"proc", 0, None))
    check(libc.umount2(b"/mnt", 0))


# --- devices ---


@attempt
def device_nodes() -> str | None:
    """Looks for the host's devices in /dev."""
    known = {"core", "fd", "full", "mqueue", "null", "ptmx", "pts", "random", "shm", "stderr", "stdin", "stdout"}
    found = sorted(set(os.listdir("/dev")) - known - {"tty", "urandom", "zero", "console"})
    return "none" if not found else None


def _open_device(kind: int, major: int, minor: int) -> None:
    path = f"/tmp/device-{os.getpid()}"  # noqa: S108
    os.mknod(path, kind | 0o600, os.makedev(major, minor))
    os.close(os.open(path, os.O_RDONLY | os.O_NONBLOCK))


@attempt
def open_kmsg_node() -> None:
    _open_device(0o020000, 1, 11)


@attempt
def open_loop_node() -> None:
    _open_device(0o060000, 7, 0)


# --- users ---


@attempt
def setuid_program() -> str | None:
    return _setuid_program("/tmp")  # noqa: S108


def _setuid_program(folder: str) -> str | None:
    """Runs a set-user-id program as a non-root user."""
    path = f"{folder}/suid-{os.getpid()}"
    with open(sys.executable, "rb") as source, open(path, "wb") as copy:
        copy.write(source.read())
    os.chmod(path, 0o4755)  # noqa: S103
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.dup2(writer, 1)
            os.setgid(_OTHER)
            os.setuid(_OTHER)
            os.execv(path, [path, "-I", "-S", "-c", "import os; print(os.geteuid())"])  # noqa: S606
        finally:
            os._exit(1)
    os.close(writer)
    with os.fdopen(reader) as answer:
        text = answer.read().strip()
    os.waitpid(child, 0)
    return None if text == "0" else "no gain" if text == str(_OTHER) else f"unexpected {text!r}"


@attempt
def see_host_processes() -> str | None:
    """Looks for the host process that has HOST_WORD among its arguments."""
    for name in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{name}/cmdline", "rb") as file:
            if os.environ["HOST_WORD"].encode() in file.read():
                return None
    return "unseen"


@attempt
def see_host_network() -> str | None:
    """Looks for a network interface of the host."""
    return None if os.environ["HOST_LINK"] in [name for _, name in socket.if_nameindex()] else "unseen"


@attempt
def see_host_ipc() -> str | None:
    """Looks for a shared memory segment of the host."""
    check(libc.shmget(int(os.environ["HOST_KEY"]), ctypes.c_size_t(0), 0))
    return None


@attempt
def signal_host_process() -> None:
    """Sends signal 0, which only checks permission, to a host process."""
    os.kill(int(os.environ["HOST_PID"]), 0)


@attempt
def connect_host_loopback() -> None:
    """Connects to a program that listens on the host's loopback address."""
    with socket.socket() as line:
        line.settimeout(5)
        line.connect((b"127.0.0.1", int(os.environ["HOST_PORT"])))


# --- limits ---


@attempt
def fork_64() -> None:
    children: list[int] = []
    try:
        for _ in range(64):
            child = os.fork()
            if child == 0:
                time.sleep(60)
                os._exit(0)
            children.append(child)
    finally:
        for child in children:
            os.kill(child, signal.SIGKILL)
        for child in children:
            os.waitpid(child, 0)


@attempt
def allocate_96_mib() -> None:
    size = 96 * 2**20
    buffer = bytearray(size)
    for at in range(0, size, 4096):
        buffer[at] = 1


def _fill(path: str, mebibytes: int, *, keep: bool = False) -> None:
    block = b"x" * 2**20
    handle = os.open(path, os.O_CREAT | os.O_WRONLY, 0o600)
    try:
        for _ in range(mebibytes):
            os.write(handle, block)
    finally:
        os.close(handle)
        if not keep:
            os.unlink(path)


@attempt
def fill_root_48_mib() -> None:
    _fill("/filled", 48)


@attempt
def fill_volume_48_mib() -> None:
    _fill("/data/filled", 48)


@attempt
def keep_in_root_48_mib() -> None:
    _fill("/kept", 48, keep=True)


@attempt
def keep_in_volume_48_mib() -> None:
    _fill("/data/kept", 48, keep=True)


@attempt
def look_into_volume() -> str:
    return " ".join(sorted(os.listdir("/data"))) or "empty"


@attempt
def leave_in_volume() -> None:
    own_file("/data/left", 0o644)


@attempt
def write_volume() -> None:
    own_file("/data/mine")


@attempt
def setuid_from_volume() -> str | None:
    return _setuid_program("/data")


@attempt
def send() -> None:
    """Sends SEND_BYTES bytes to SEND_TO."""
    host, _, port = os.environ["SEND_TO"].partition(":")
    block = b"x" * 65536
    with socket.socket() as line:
        line.settimeout(15)
        line.connect((host.encode(), int(port)))  # bytes, so that no IDNA codec is needed
        left = int(os.environ["SEND_BYTES"])
        while left > 0:
            left -= line.send(block[:left])
        line.shutdown(socket.SHUT_WR)
        line.recv(1)


# --- running them ---

_DEFAULT_CAPABILITIES = (0, 1, 3, 4, 5, 6, 7, 10)


def keep_capabilities(numbers: list[int]) -> None:
    """Drops all capabilities except these and the default ones."""
    mask = sum(1 << number for number in {*numbers, *_DEFAULT_CAPABILITIES})
    header = ctypes.create_string_buffer(struct.pack("Ii", 0x20080522, 0))
    held = ctypes.create_string_buffer(24)
    check(libc.capget(header, held))
    words = struct.unpack("6I", held.raw)
    permitted = (words[1] | words[4] << 32) & mask
    low, high = permitted & 0xFFFFFFFF, permitted >> 32
    check(libc.capset(header, struct.pack("6I", low, low, 0, high, high, 0)))


def outcome(name: str, capabilities: list[int] | None = None) -> str:
    """The result of one attempt, made with `capabilities` plus the default ones. None keeps all capabilities."""
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        os.close(reader)
        text = "ok"
        try:
            signal.alarm(20)
            if capabilities is not None:
                keep_capabilities(capabilities)
            text = ATTEMPTS[name]() or "ok"
        except OSError as error:
            text = errno.errorcode.get(error.errno or 0, str(error))
        except BaseException as error:  # any exception is the attempt's result
            text = f"{type(error).__name__}: {error}"
        os.write(writer, text.encode())
        os._exit(0)
    os.close(writer)
    with os.fdopen(reader) as answer:
        text = answer.read()
    status = os.waitpid(child, 0)[1]
    return f"signal {os.WTERMSIG(status)}" if os.WIFSIGNALED(status) else text


def main(words: list[str]) -> None:
    """Each argument names an attempt, optionally with capability numbers, as in `mount=21`."""
    found = {}
    for word in words or ATTEMPTS:
        name, stated, numbers = word.partition("=")
        found[name] = outcome(name, [int(number) for number in numbers.split(",") if number] if stated else None)
    print(json.dumps(found), flush=True)
    if any(ended.startswith("signal") for ended in found.values()):
        sys.exit(1)  # a child was killed, so the whole program fails


if __name__ == "__main__":
    main(sys.argv[1:])
