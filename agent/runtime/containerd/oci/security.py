"""Computes a container's capabilities. Pure."""

import dataclasses
from collections.abc import Iterable, Sequence

from cloudless.core.spec import Capabilities
from cloudless.errors import InvalidArgument

# The capabilities that servers need to drop root and bind a low port: Docker's list without device nodes, raw sockets,
# chroot, audit, and setting other programs' capabilities.
DEFAULT_CAPABILITIES = (
    "CAP_CHOWN",
    "CAP_DAC_OVERRIDE",
    "CAP_FOWNER",
    "CAP_FSETID",
    "CAP_KILL",
    "CAP_SETGID",
    "CAP_SETUID",
    "CAP_NET_BIND_SERVICE",
)
# In the order of linux/capability.h, so each name's position is its number.
_NAMES = """
CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE
NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT
SYS_ADMIN SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL
SETFCAP MAC_OVERRIDE MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE
"""
ALL_CAPABILITIES = tuple(f"CAP_{name}" for name in _NAMES.split())


@dataclasses.dataclass(frozen=True, slots=True)
class CapabilitySet:
    granted: tuple[str, ...]
    added: tuple[str, ...]  # the capabilities added by name; a non-root program also keeps them
    # Only in the bounding set. The kernel refuses to execute a file whose capabilities are outside that set, and under
    # no_new_privs it adds none, even for root. So `ping` with cap_net_raw=ep starts, and uses an ICMP datagram socket.
    dormant: tuple[str, ...] = ()


def effective_capabilities(
    wanted: Capabilities | None, *, host: Iterable[str], privileged: bool, more: Sequence[str] = ()
) -> CapabilitySet:
    """Returns the default capabilities and `more`, minus `drop`, plus `add`; ALL is understood in both. Raises
    InvalidArgument for a name that does not exist, or that this host cannot grant (the OCI runtimes ignore both
    silently)."""
    available = frozenset(host)
    if privileged:
        return CapabilitySet(tuple(name for name in ALL_CAPABILITIES if name in available), ())
    wanted = wanted or Capabilities()
    drop = {_canonical(name) for name in wanted.drop}
    add = {_canonical(name) for name in wanted.add}
    granted = set() if "ALL" in drop else {*DEFAULT_CAPABILITIES, *map(_canonical, more)} - drop
    added = set(ALL_CAPABILITIES) & available if "ALL" in add else add
    if refused := sorted(added - available):
        raise InvalidArgument(
            f"this node cannot grant {', '.join(refused)}",
            reason="CapabilityUnavailable",
            remedy="remove it from cap_add, or add it to CapabilityBoundingSet of the agent's systemd unit",
        )
    granted = (granted & available) | added
    return CapabilitySet(
        tuple(name for name in ALL_CAPABILITIES if name in granted),
        tuple(name for name in ALL_CAPABILITIES if name in added),
        tuple({"CAP_NET_RAW"} & available - granted - drop) if more and "ALL" not in drop else (),
    )


def host_capabilities(mask: int) -> tuple[str, ...]:
    """Returns the names in a capability mask, as /proc/PID/status shows it."""
    return tuple(name for number, name in enumerate(ALL_CAPABILITIES) if mask >> number & 1)


def _canonical(name: str) -> str:
    """Returns the name in upper case with `CAP_`, or ALL. Raises InvalidArgument for an unknown one."""
    upper = name.upper()
    full = upper if upper in ("ALL",) or upper.startswith("CAP_") else f"CAP_{upper}"
    if full != "ALL" and full not in ALL_CAPABILITIES:
        raise InvalidArgument(f"unknown capability {name!r}", reason="UnknownCapability")
    return full
