"""Builds a container's Landlock rules for file access (kernel documentation, userspace-api/landlock.rst).

Everything not listed here is denied to every user, including root. A container may read and execute the device's
programs and libraries, read its configuration and /proc, and use a few device files. It has full access to the
replica's own directory. The memory and environment of other processes stay inaccessible, because Landlock checks that
access like ptrace.
"""

_EXECUTE, _WRITE_FILE, _READ_FILE, _READ_DIR = 1, 2, 4, 8
_TRUNCATE, _IOCTL_DEV = 1 << 14, 1 << 15
_SCOPE_ABSTRACT_UNIX, _SCOPE_SIGNAL = 1, 2

_READ = _READ_FILE | _READ_DIR
_RUN = _READ | _EXECUTE
RUN_FILE = _READ_FILE | _EXECUTE  # the kernel needs both to execute a file
_USE_DEVICE = _READ_FILE | _WRITE_FILE | _IOCTL_DEV | _READ_DIR

_RULES: tuple[tuple[int, tuple[str, ...]], ...] = (
    (_RUN, ("/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/opt", "/nix/store")),
    (_RUN, ("/system", "/system_ext", "/vendor", "/apex", "/linkerconfig", "/data/data/com.termux/files/usr")),
    (_READ, ("/etc", "/run/systemd/resolve", "/run/resolvconf", "/proc", "/sys/fs/cgroup", "/sys/devices/system")),
    (_READ, ("/sys/kernel/mm/transparent_hugepage", "/dev/random", "/dev/urandom")),
    (_USE_DEVICE, ("/dev/null", "/dev/zero", "/dev/full", "/dev/tty")),
)
TERMINALS = ("/dev/pts", "/dev/ptmx")  # only with a private /dev/pts; otherwise it holds other users' terminals


def handled(abi: int) -> tuple[int, int, int, int]:
    """Returns the (file rights, network rights, scopes, size of the attribute structure) that a kernel of this ABI
    handles.

    Network rights stay 0, because egress is controlled elsewhere. From ABI 6 on a container cannot signal processes
    outside, nor reach their abstract sockets.
    """
    files = (1 << 13) - 1
    if abi >= 2:
        files |= 1 << 13  # rename and link across directories
    if abi >= 3:
        files |= _TRUNCATE
    if abi >= 5:
        files |= _IOCTL_DEV
    scopes = _SCOPE_ABSTRACT_UNIX | _SCOPE_SIGNAL if abi >= 6 else 0
    return files, 0, scopes, 24 if abi >= 6 else 16 if abi >= 4 else 8


def rules(abi: int, *, own: tuple[str, ...]) -> list[str]:
    """Returns the default rules as `rights:path`; the launcher skips a missing path. `own`: the replica's
    directories."""
    everything = handled(abi)[0]
    found = [f"{rights & everything}:{path}" for rights, paths in _RULES for path in paths]
    return [*found, *(f"{everything}:{path}" for path in own)]


def to_use(*paths: str) -> list[str]:
    """Returns rules that allow using more devices; the launcher leaves out rights that the kernel does not know."""
    return [f"{_USE_DEVICE}:{path}" for path in paths]


def to_read(abi: int, paths: list[str]) -> list[str]:
    """Returns rules that allow reading and executing more paths. A path that does not exist is skipped."""
    return [f"{_RUN & handled(abi)[0]}:{path}" for path in paths]
