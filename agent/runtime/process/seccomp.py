"""Builds the process runtime's seccomp filter: a deny list in classic BPF, generated without a library.

Denied with EPERM: access to other processes (ptrace, process_vm_*, kcmp, pidfd_getfd), kernel administration (modules,
kexec, bpf, perf events, userfaultfd, reboot, swap, accounting, quotas, kernel log, I/O ports), keyrings, setting clocks
and host names, mounts, and all namespace operations (unshare, setns, clone with a namespace flag). Denied with ENOSYS,
so that programs fall back: clone3 (the filter cannot read its flags), io_uring (it would bypass the filter), and every
call newer than this list. Only the socket families listed below are allowed, and terminal input cannot be injected
(TIOCSTI, TIOCLINUX). Programs of a foreign ABI (32-bit or x32 on 64-bit) get EPERM for every call.

The system call numbers are those of libseccomp 2.5, which the tests compare them with. A deny list is weaker than the
container runtimes' allow list, but it runs arbitrary host programs without breaking them.
"""

import errno
import os
import struct
from collections.abc import Iterable

_ARCHITECTURES = {"amd64": 0xC000003E, "arm64": 0xC00000B7, "arm": 0x40000028}
_ORDER = ("amd64", "arm64", "arm")

# name: numbers on amd64, arm64, arm (-1: the architecture has none)
DENIED: dict[str, tuple[int, int, int]] = {
    "acct": (163, 89, 51),
    "add_key": (248, 217, 309),
    "adjtimex": (159, 171, 124),
    "bpf": (321, 280, 386),
    "chroot": (161, 51, 61),
    "clock_adjtime": (305, 266, 372),
    "clock_adjtime64": (-1, -1, 405),
    "clock_settime": (227, 112, 262),
    "clock_settime64": (-1, -1, 404),
    "delete_module": (176, 106, 129),
    "fanotify_init": (300, 262, 367),
    "finit_module": (313, 273, 379),
    "fsconfig": (431, 431, 431),
    "fsmount": (432, 432, 432),
    "fsopen": (430, 430, 430),
    "fspick": (433, 433, 433),
    "init_module": (175, 105, 128),
    "ioperm": (173, -1, -1),
    "iopl": (172, -1, -1),
    "kcmp": (312, 272, 378),
    "kexec_file_load": (320, 294, 401),
    "kexec_load": (246, 104, 347),
    "keyctl": (250, 219, 311),
    "lookup_dcookie": (212, 18, 249),
    "migrate_pages": (256, 238, 400),
    "mount": (165, 40, 21),
    "mount_setattr": (442, 442, 442),
    "move_mount": (429, 429, 429),
    "move_pages": (279, 239, 344),
    "name_to_handle_at": (303, 264, 370),
    "nfsservctl": (180, 42, 169),
    "open_by_handle_at": (304, 265, 371),
    "open_tree": (428, 428, 428),
    "perf_event_open": (298, 241, 364),
    "pidfd_getfd": (438, 438, 438),
    "pivot_root": (155, 41, 218),
    "process_vm_readv": (310, 270, 376),
    "process_vm_writev": (311, 271, 377),
    "ptrace": (101, 117, 26),
    "quotactl": (179, 60, 131),
    "quotactl_fd": (443, 443, 443),
    "reboot": (169, 142, 88),
    "request_key": (249, 218, 310),
    "setdomainname": (171, 162, 121),
    "sethostname": (170, 161, 74),
    "setns": (308, 268, 375),
    "settimeofday": (164, 170, 79),
    "swapoff": (168, 225, 115),
    "swapon": (167, 224, 87),
    "syslog": (103, 116, 103),
    "umount2": (166, 39, 52),
    "unshare": (272, 97, 337),
    "userfaultfd": (323, 282, 388),
    "uselib": (134, -1, 86),
    "vhangup": (153, 58, 111),
}
ABSENT: dict[str, tuple[int, int, int]] = {
    "clone3": (435, 435, 435),
    "io_uring_enter": (426, 426, 426),
    "io_uring_register": (427, 427, 427),
    "io_uring_setup": (425, 425, 425),
}
CHECKED: dict[str, tuple[int, int, int]] = {"clone": (56, 220, 120), "ioctl": (16, 29, 54), "socket": (41, 198, 281)}
TRACING = ("ptrace", "process_vm_readv", "process_vm_writev")  # allowed for proot
# proot 5.1 does not translate the paths of these, so they would act on the device's files. Programs fall back.
UNTRANSLATED: dict[str, tuple[int, int, int]] = {
    "execveat": (322, 281, 387),
    "faccessat2": (439, 439, 439),
    "fchmodat2": (452, 452, 452),
    "getxattrat": (464, 464, 464),
    "listxattrat": (465, 465, 465),
    "openat2": (437, 437, 437),
    "removexattrat": (466, 466, 466),
    "renameat2": (316, 276, 382),
    "setxattrat": (463, 463, 463),
    "statx": (332, 291, 397),
}
# The calls that `broker.py` can take over, and the one that subscribes to them.
BROKERED: dict[str, tuple[int, int, int]] = {
    "bind": (49, 200, 282),
    "connect": (42, 203, 283),
    "link": (86, -1, 9),
    "linkat": (265, 37, 330),
    "listen": (50, 201, 284),
    "open": (2, -1, 5),
    "openat": (257, 56, 322),
    "seccomp": (317, 277, 383),
    "unlink": (87, -1, 10),
    "unlinkat": (263, 35, 328),
}
# The calls by which a program finds out about a path, which the broker can report.
LOOKUPS: dict[str, tuple[int, int, int]] = {
    "access": (21, -1, 33),
    "chdir": (80, 49, 12),
    "creat": (85, -1, 8),
    "execve": (59, 221, 11),
    "faccessat": (269, 48, 334),
    "fstatat64": (-1, -1, 327),
    "lstat": (6, -1, 107),
    "lstat64": (-1, -1, 196),
    "mkdir": (83, -1, 39),
    "mkdirat": (258, 34, 323),
    "newfstatat": (262, 79, -1),
    "readlink": (89, -1, 85),
    "readlinkat": (267, 78, 332),
    "rename": (82, -1, 38),
    "renameat": (264, 38, 329),
    "rmdir": (84, -1, 40),
    "stat": (4, -1, 106),
    "stat64": (-1, -1, 195),
    **{name: UNTRANSLATED[name] for name in ("faccessat2", "openat2", "renameat2", "statx")},
    **{name: BROKERED[name] for name in ("open", "openat", "unlink", "unlinkat")},
}

_NEWEST = 466  # removexattrat; newer calls get ENOSYS
_ARM_PRIVATE = 0x0F0000  # cacheflush, set_tls, ...: every program on arm needs them
_NAMESPACES = 0x7E02_0080  # CLONE_NEWNS, CGROUP, UTS, IPC, USER, PID, NET, TIME
_TERMINAL_INPUT = (0x5412, 0x541C)  # TIOCSTI, TIOCLINUX
AF_UNIX, AF_INET, AF_INET6, AF_NETLINK = 1, 2, 10, 16

_LOAD, _EQUAL, _GREATER, _GREATER_EQUAL, _ANY_BIT, _RETURN = 0x20, 0x15, 0x25, 0x35, 0x45, 0x06
_NUMBER_AT, _ARCHITECTURE_AT, _ARGUMENTS_AT = 0, 4, 16
_ALLOW, _NOTIFY = 0x7FFF_0000, 0x7FC0_0000
_AND, _TYPE_MASK, _STREAMS = 0x54, 0xF, (1, 5)  # SOCK_STREAM, SOCK_SEQPACKET
_WITH_DIRECTORY = (
    "faccessat",
    "fstatat",
    "mkdirat",
    "newfstatat",
    "openat",
    "readlinkat",
    "renameat",
    "statx",
    "unlinkat",
)
_AT_FDCWD = 0xFFFF_FF9C


def _errno_action(number: int) -> int:
    return 0x0005_0000 | number  # SECCOMP_RET_ERRNO


def program(
    arch: str, *, unix_sockets: bool, unix_streams: bool = False, proot: bool = False, clone3: bool = False
) -> bytes | None:
    """Builds the filter for `arch` (amd64, arm64, arm), for prctl(PR_SET_SECCOMP); None if the numbers are not known.

    `unix_sockets` False refuses socket(AF_UNIX). Use it for containers that run as the device's own user: session
    services (D-Bus, container engines) listen on such sockets and fully trust that user. `unix_streams` then
    still allows those that send only after connect(2), which the broker checks. `proot`: for proot and its guest.
    `clone3` allows that call, and with it namespaces.
    """
    if arch not in _ARCHITECTURES:
        return None
    column = _ORDER.index(arch)
    code: list[tuple[int, int, int, int]] = []

    def test(opcode: int, value: int, then: list[tuple[int, int, int, int]]) -> None:
        """Appends a comparison that runs `then` when it holds; `then` must end with a return."""
        code.append((opcode, 0, len(then), value))
        code.extend(then)

    def back(value: int) -> list[tuple[int, int, int, int]]:
        """Returns the instruction that ends the filter with this action."""
        return [(_RETURN, 0, 0, value)]

    code.append((_LOAD, 0, 0, _ARCHITECTURE_AT))
    code.append((_EQUAL, 1, 0, _ARCHITECTURES[arch]))
    code.extend(back(_errno_action(errno.EPERM)))
    code.append((_LOAD, 0, 0, _NUMBER_AT))
    if arch == "arm":
        test(_GREATER_EQUAL, _ARM_PRIVATE, back(_ALLOW))
    test(_GREATER, _NEWEST, back(_errno_action(errno.ENOSYS)))
    for name, numbers in DENIED.items():
        if numbers[column] >= 0 and not (proot and name in TRACING):
            test(_EQUAL, numbers[column], back(_errno_action(errno.EPERM)))
    for name, numbers in (ABSENT | UNTRANSLATED if proot else ABSENT).items():
        if not (clone3 and name == "clone3"):
            test(_EQUAL, numbers[column], back(_errno_action(errno.ENOSYS)))
    first, second = (_LOAD, 0, 0, _ARGUMENTS_AT), (_LOAD, 0, 0, _ARGUMENTS_AT + 8)
    test(
        _EQUAL,
        CHECKED["clone"][column],
        [first, (_ANY_BIT, 0, 1, _NAMESPACES), *back(_errno_action(errno.EPERM)), *back(_ALLOW)],
    )
    feeding = [(_EQUAL, len(_TERMINAL_INPUT) - i, 0, value) for i, value in enumerate(_TERMINAL_INPUT)]
    test(_EQUAL, CHECKED["ioctl"][column], [second, *feeding, *back(_ALLOW), *back(_errno_action(errno.EPERM))])
    families = [AF_INET, AF_INET6, AF_NETLINK] + ([AF_UNIX] if unix_sockets else [])
    allowed = [(_EQUAL, len(families) - i, 0, value) for i, value in enumerate(families)]
    verdict = [*back(_errno_action(errno.EAFNOSUPPORT)), *back(_ALLOW)]
    streams = []
    if unix_streams and not unix_sockets:
        kinds = [(_EQUAL, len(_STREAMS) - i, 0, value) for i, value in enumerate(_STREAMS)]
        by_kind = [second, (_AND, 0, 0, _TYPE_MASK), *kinds, *verdict]
        streams = [(_EQUAL, 0, len(by_kind), AF_UNIX), *by_kind]
    test(_EQUAL, CHECKED["socket"][column], [first, *streams, *allowed, *verdict])
    code.extend(back(_ALLOW))
    return _packed(code)


def broker_fields(arch: str, calls: Iterable[str], *, reports: bool = False) -> dict[str, str | int | list[str]]:
    """Returns the fields of a launch record that hand these calls to the broker. Files are opened often, so only the
    flags of shm_open(3), sem_open(3) and tmpfile(3) are handed over, unless it `reports` all lookups."""
    column = _ORDER.index(arch)
    numbers = {name: BROKERED[name][column] for name in calls if BROKERED[name][column] >= 0}
    notify, allow = (_RETURN, 0, 0, _NOTIFY), (_RETURN, 0, 0, _ALLOW)
    code = [(_LOAD, 0, 0, _NUMBER_AT)]  # the other filter refuses foreign architectures
    reported = {name: columns[column] for name, columns in LOOKUPS.items() if reports and columns[column] >= 0}
    connect = [BROKERED["connect"][column]] if reports else []
    for number in (*reported.values(), *connect):
        code += [(_EQUAL, 0, 1, number), notify]
    for name, number in numbers.items():
        then = [notify]
        if name.startswith("open"):
            flags = (_LOAD, 0, 0, _ARGUMENTS_AT + (16 if name.endswith("at") else 8))
            then = [flags, (_ANY_BIT, 0, 1, os.O_NOFOLLOW | os.O_EXCL), notify, allow]
        if name.endswith("at"):
            then = [(_LOAD, 0, 0, _ARGUMENTS_AT), (_EQUAL, 1, 0, _AT_FDCWD), allow, *then]
        code += [(_EQUAL, 0, len(then), number), *then]
    return {
        "broker_filter": _packed([*code, allow]).hex(),
        "broker_seccomp": BROKERED["seccomp"][column],
        "broker_call": [f"{name}:{number}" for name, number in numbers.items()],
        # With the argument that has the path. Before it, there may be a directory.
        "lookup_call": [f"{number}:{int(name.startswith(_WITH_DIRECTORY))}" for name, number in reported.items()],
        "connect_call": list(map(str, connect)),
        "content_call": [str(number) for name, number in reported.items() if name.startswith(("open", "exec", "rena"))],
    }


def _packed(code: Iterable[tuple[int, int, int, int]]) -> bytes:
    return b"".join(struct.pack("=HBBI", *instruction) for instruction in code)
