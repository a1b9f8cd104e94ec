"""The isolation table of `docs/security.md`: operations that a container is denied, and the setting that allows each.

Each row names an attempt of `test/support/containers/intruder.py`. `test/integration/test_isolation.py` runs it with
the same arguments in two real containers: one must deny it and the other must allow it.
`python -m cloudless.testing.containers.isolation_table` writes the table into the document.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from cloudless.agent.runtime.containerd.oci.security import ALL_CAPABILITIES
from cloudless.core.spec import Capabilities, SecurityContext, SecurityProfile

BEGIN, END = "<!-- isolation: begin -->", "<!-- isolation: end -->"
DOCUMENT: Final = Path(__file__).resolve().parents[3] / "docs" / "security.md"

OK: Final = ("ok",)
# Results that show a passed permission check: the kernel rejected the arguments, or lacks the feature.
REACHED: Final = ("EINVAL", "ENOENT", "ENOSYS", "ENOTBLK", "EFAULT", "ENOEXEC", "EBUSY", "ENOKEY", "EAFNOSUPPORT")

_EVERY: Final = tuple(name.removeprefix("CAP_") for name in ALL_CAPABILITIES)
# Each gets one container. It keeps the default capabilities that attempts need for their preparation.
CONTEXTS: Final[Mapping[str, SecurityContext | None]] = {
    "default": None,
    "every capability": SecurityContext(),  # filled in from `granted`, because hosts differ in their capabilities
    "Unconfined": SecurityContext(seccomp_profile=SecurityProfile("Unconfined")),
    "Strict": SecurityContext(seccomp_profile=SecurityProfile("Strict")),
    "drop ALL": SecurityContext(capabilities=Capabilities(drop=("ALL",))),
    "drop some": SecurityContext(capabilities=Capabilities(drop=("FOWNER", "FSETID", "KILL"))),
    "read-only": SecurityContext(read_only_root_filesystem=True),
    "privileged": SecurityContext(privileged=True),
    "host": SecurityContext(host_pid=True, host_network=True, host_ipc=True),
    "own users": SecurityContext(host_users=False),  # also gets the capabilities from `granted`
}


def granted(host: tuple[str, ...]) -> Capabilities:
    """Returns every capability that this host can grant."""
    return Capabilities(add=tuple(name for name in _EVERY if f"CAP_{name}" in host))


@dataclass(frozen=True, slots=True)
class Row:
    """`refused` and `allowed` list the acceptable outcomes. If `capability` is set, the allowed attempt runs with only
    that capability and the default ones."""

    attempt: str
    what: str
    refused_in: str
    refused: tuple[str, ...]
    allowed_in: str
    allowed: tuple[str, ...] = OK
    capability: str = ""

    @property
    def words(self) -> str:
        """The row's argument for the container that allows it."""
        return f"{self.attempt}={ALL_CAPABILITIES.index('CAP_' + self.capability)}" if self.capability else self.attempt


def _call(attempt: str, what: str, capability: str = "", allowed: tuple[str, ...] = OK, refused: str = "EPERM") -> Row:
    """A row for a system call that seccomp denies. Allowing it takes a capability, or disabling the filter."""
    where = "every capability" if capability else "Unconfined"
    return Row(attempt, what, "default", (refused,), where, allowed, capability)


def _capability(attempt: str, what: str, capability: str, refused: str = "EPERM") -> Row:
    return Row(attempt, what, "default", (refused,), "every capability", OK, capability)


CALLS: Final = (
    _call("unshare-user", "`unshare`: a user namespace", ""),
    _call("unshare-mount", "`unshare`: a mount namespace", "SYS_ADMIN"),
    _call("unshare-network", "`unshare`: a network namespace", "SYS_ADMIN"),
    _call("clone-user", "`clone` with a new user namespace", ""),
    _call("clone3", "`clone3` (its flags cannot be filtered)", "", refused="ENOSYS"),
    _call("setns", "`setns`", "SYS_ADMIN"),
    _call("mount", "`mount`: a tmpfs", "SYS_ADMIN"),
    _call("bind-mount", "`mount`: a bind mount", "SYS_ADMIN"),
    _call("umount", "`umount2`", "SYS_ADMIN"),
    _call("fsopen", "`fsopen`", "SYS_ADMIN"),
    _call("open-tree", "`open_tree` with a clone", "SYS_ADMIN"),
    _call("fanotify-init", "`fanotify_init`", "SYS_ADMIN"),
    _call("quotactl", "`quotactl`", "SYS_ADMIN", REACHED),
    _call("init-module", "`init_module`", "SYS_MODULE", REACHED),
    _call("delete-module", "`delete_module`", "SYS_MODULE", REACHED),
    _call("reboot", "`reboot`", "SYS_BOOT", REACHED),
    _call("acct", "`acct`", "SYS_PACCT", REACHED),
    _call("syslog", "`syslog`: the kernel log", "SYSLOG"),
    _call("adjtimex", "`adjtimex`: the clock", "SYS_TIME", REACHED),
    _call("bpf", "`bpf`: a map", "BPF"),
    _call("perf-event-open", "`perf_event_open`: kernel events", "PERFMON"),
    _call("open-by-handle-at", "`open_by_handle_at`", "DAC_READ_SEARCH"),
    _call("kcmp", "`kcmp`", "SYS_PTRACE"),
    _call("pidfd-getfd", "`pidfd_getfd`", "SYS_PTRACE"),
    _call("set-mempolicy", "`set_mempolicy`", "SYS_NICE"),
    _call("ioperm", "`ioperm`: I/O ports", "SYS_RAWIO", (*OK, *REACHED)),
    Row("kexec-load", "`kexec_load`", "every capability", ("EPERM",), "privileged", REACHED),
    Row("swapon", "`swapon`", "every capability", ("EPERM",), "privileged", REACHED),
    Row("pivot-root", "`pivot_root`", "every capability", ("EPERM",), "privileged", REACHED),
    Row("userfaultfd", "`userfaultfd`", "every capability", ("EPERM",), "Unconfined"),
    Row("io-uring-setup", "`io_uring_setup`", "every capability", ("EPERM",), "Unconfined"),
    Row("keyctl", "`keyctl`: the session keyring", "every capability", ("EPERM",), "Unconfined"),
    Row("add-key", "`add_key`", "every capability", ("EPERM",), "Unconfined"),
    Row("request-key", "`request_key`", "every capability", ("EPERM",), "Unconfined", REACHED),
    Row("personality", "`personality`: disable ASLR", "every capability", ("EPERM",), "Unconfined"),
    Row("socket-vsock", "`socket`: `AF_VSOCK`", "every capability", ("EPERM",), "Unconfined",
        (*OK, *REACHED)),
    Row("socket-alg", "`socket`: `AF_ALG`", "every capability", ("EPERM",), "Unconfined",
        (*OK, *REACHED)),
    Row("ptrace", "`ptrace`: its own process", "Strict", ("EPERM",), "default"),
)  # fmt: skip

CAPABILITIES: Final = (
    _capability("cap-checkpoint-restore", "inspect mapped files", "CHECKPOINT_RESTORE"),
    _capability("cap-ipc-lock", "`mlock` above the limit", "IPC_LOCK"),
    _capability("cap-ipc-owner", "access another user's shared memory", "IPC_OWNER", "EACCES"),
    _capability("cap-lease", "lease another user's file", "LEASE", "EACCES"),
    _capability("cap-linux-immutable", "make a file append-only", "LINUX_IMMUTABLE"),
    _capability("cap-mknod", "create a device node", "MKNOD"),
    _capability("cap-net-admin", "change a network interface", "NET_ADMIN"),
    _capability("cap-net-raw", "open a raw socket", "NET_RAW"),
    _capability("packet-socket", "open a packet socket", "NET_RAW"),
    _capability("cap-setfcap", "set file capabilities", "SETFCAP"),
    _capability("cap-setpcap", "change its bounding set", "SETPCAP"),
    _capability("cap-sys-admin", "set the host name", "SYS_ADMIN"),
    _capability("cap-sys-chroot", "`chroot`", "SYS_CHROOT"),
    _capability("cap-sys-nice", "raise its priority", "SYS_NICE", "EACCES"),
    _capability("cap-sys-ptrace", "access another user's process memory", "SYS_PTRACE"),
    _capability("cap-sys-resource", "raise a hard limit", "SYS_RESOURCE"),
    _capability("cap-sys-tty-config", "`vhangup`", "SYS_TTY_CONFIG"),
    _capability("cap-wake-alarm", "set a wake alarm", "WAKE_ALARM"),
    Row("cap-chown", "CHOWN: change a file's owner", "drop ALL", ("EPERM",), "default"),
    Row("cap-dac-override", "DAC_OVERRIDE: bypass file permissions", "drop ALL", ("EACCES",), "default"),
    Row("cap-setgid", "SETGID", "drop ALL", ("EPERM",), "default"),
    Row("cap-setuid", "SETUID", "drop ALL", ("EPERM",), "default"),
    Row("cap-fowner", "FOWNER: `chmod` another user's file", "drop some", ("EPERM",), "default"),
    Row("cap-fsetid", "FSETID: keep a setgid bit", "drop some", ("cleared",), "default"),
    Row("cap-kill", "KILL: signal another user's process", "drop some", ("EPERM",), "default"),
)

FILES: Final = (
    Row("write-root", "create a file in the root file system", "read-only", ("EROFS",), "default"),
    Row("write-etc", "write to `/etc/passwd`", "read-only", ("EROFS",), "default"),
    Row("remount-root-writable", "remount the root read-write", "read-only", ("EPERM",), "privileged"),
    Row("unmask-by-mount", "mount an unmasked `/proc`", "default", ("EPERM",), "every capability",
        capability="SYS_ADMIN"),
    *(
        Row(attempt, what, "every capability", ("EROFS",), "privileged")
        for attempt, what in (
            ("write-proc-sys", "write to `/proc/sys/kernel/panic`"),
            ("core-pattern", "write to `/proc/sys/kernel/core_pattern`"),
            ("write-proc-sys-vm", "write to `/proc/sys/vm`"),
            ("write-proc-irq", "write to `/proc/irq`"),
            ("write-sys", "write to `/sys`"),
            ("write-sys-cgroup", "create a cgroup"),
        )
    ),
    *(
        Row(attempt, what, "every capability", ("empty",), "privileged")
        for attempt, what in (
            ("read-interrupts", "read `/proc/interrupts`"),
            ("read-keys", "read `/proc/keys`"),
            ("read-timer-list", "read `/proc/timer_list`"),
            ("read-firmware", "read `/sys/firmware`"),
        )
    ),
)  # fmt: skip

DEVICES: Final = (
    Row("open-kmsg-node", "create and open a kernel log device", "every capability", ("EPERM",), "privileged"),
    Row("open-loop-node", "create and open a disk device", "every capability", ("EPERM",), "privileged"),
)

# These run with every capability, which has no effect outside the replica's user namespace.
USERS: Final = (
    *(
        Row(attempt, what, "own users", ("EPERM",), "every capability", allowed, capability)
        for attempt, what, capability, allowed in (
            ("syslog", "`syslog`: the kernel log", "SYSLOG", OK),
            ("adjtimex", "`adjtimex`: the clock", "SYS_TIME", REACHED),
            ("acct", "`acct`", "SYS_PACCT", REACHED),
            ("bpf", "`bpf`: a map", "BPF", OK),
            ("cap-mknod", "create a device node", "MKNOD", OK),
            ("cap-linux-immutable", "make a file append-only", "LINUX_IMMUTABLE", OK),
        )
    ),
)

HOST: Final = (
    Row("setuid-program", "become root through a setuid program", "every capability", ("no gain",), "privileged"),
    Row("see-host-processes", "list host processes", "every capability", ("unseen",), "host"),
    Row("see-host-network", "list host network interfaces", "every capability", ("unseen",), "host"),
    Row("see-host-ipc", "access host shared memory", "every capability", ("ENOENT",), "host"),
    Row("signal-host-process", "signal a host process", "every capability", ("ESRCH",), "host"),
    Row("connect-host-loopback", "connect to the host's loopback", "every capability", ("ECONNREFUSED",), "host"),
)

SECTIONS: Final = {
    "System calls": CALLS,
    "Capabilities": CAPABILITIES,
    "Files": FILES,
    "Devices": DEVICES,
    "Root in a user namespace": USERS,
    "Host access": HOST,
}
ROWS: Final = tuple(row for rows in SECTIONS.values() for row in rows)


@dataclass(frozen=True, slots=True)
class Limit:
    """An attempt to exceed a resource limit, as the test describes and measures it."""

    what: str
    limited: str
    allowed: str


LIMITS: Final = (
    Limit(
        "start 64 processes", "`limits.pids: 32`: EAGAIN, the container keeps running", "`limits.pids: 512`: succeeds"
    ),
    Limit("allocate 96 MiB", "`limits.memory: 64Mi`: killed, `OOMKilled`", "`limits.memory: 256Mi`: succeeds"),
    Limit(
        "both, through `exec`",
        "`limits.pids: 32`: EAGAIN; `limits.memory: 64Mi`: killed",
        "`limits.pids: 512`, `limits.memory: 256Mi`: succeed",
    ),
    Limit("write 48 MiB to the root", "`limits.storage: 32Mi`: ENOSPC", "`limits.storage: 64Mi`: succeeds"),
    Limit("write 48 MiB to an ephemeral volume", "`sizeLimit: 32Mi`: ENOSPC", "`sizeLimit: 64Mi`, or none: succeeds"),
    Limit(
        "both, without loop devices",
        "`32Mi`: `StorageLimitExceeded`, terminated within seconds",
        "`64Mi`: keeps running",
    ),
    Limit("send 5 MB", "`limits.egress: 20Mbps`: within 10 % of that rate", "no limit: more than twice as fast"),
    Limit("write to a `readOnly: true` mount", "EROFS", "a writable mount of that volume: succeeds"),
    Limit("read another replica's volume", "not visible", "another container of the same replica: succeeds"),
)

_IN: Final = {
    "default": "by default",
    "every capability": "with every capability added",
    "Unconfined": "`seccompProfile: {type: Unconfined}`",
    "Strict": "`seccompProfile: {type: Strict}`",
    "drop ALL": "`capabilities: {drop: [ALL]}`",
    "drop some": "`capabilities: {drop: [...]}`",
    "read-only": "`readOnlyRootFilesystem: true`",
    "privileged": "`privileged: true`",
    "host": "`hostPID`, `hostNetwork`, `hostIPC`",
    "own users": "`hostUsers: false`",
}
_OUTCOMES: Final = {
    "no gain": "no effect",
    "unseen": "not visible",
    "empty": "reads as empty",
    "cleared": "cleared",
}


def _row(row: Row) -> str:
    refused = ", ".join(_OUTCOMES.get(outcome, outcome) for outcome in row.refused)
    ended = "succeeds" if "ok" in row.allowed else "passes the permission check"
    how = f"`capabilities: {{add: [{row.capability}]}}`" if row.capability else _IN[row.allowed_in]
    return f"| {row.what} | {_IN[row.refused_in]}: {refused} | {how}: {ended} |"


def table() -> Iterator[str]:
    """Yields the lines between the document's markers."""
    for title, rows in SECTIONS.items():
        yield from ("", f"| {title} | Denied | Allowed |", "|---|---|---|")
        yield from map(_row, rows)
    yield from ("", "| Resources | Limited | Allowed |", "|---|---|---|")
    for limit in LIMITS:
        yield f"| {limit.what} | {limit.limited} | {limit.allowed} |"
    yield ""


def written(document: str) -> str:
    """The document with the current table. Raises ValueError if its markers are missing."""
    before, begin, rest = document.partition(BEGIN)
    _, end, after = rest.partition(END)
    if not begin or not end:
        raise ValueError(f"the document has no {BEGIN} and {END}")
    return f"{before}{BEGIN}\n" + "\n".join(table()) + f"\n{END}{after}"


def main() -> int:
    DOCUMENT.write_text(written(DOCUMENT.read_text()))
    return 0


if __name__ == "__main__":
    sys.exit(main())
