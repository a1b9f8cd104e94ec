"""Finds the capability that a crashed container lacked, from its last output. The kernel reports only EPERM."""

import os
import re
from collections.abc import Collection
from pathlib import Path
from typing import Final

from cloudless.agent.logs import run_index
from cloudless.agent.runtime.containerd.oci.security import ALL_CAPABILITIES

_TAIL_BYTES: Final = 8192
_TAIL_LINES: Final = 30
_REFUSED: Final = re.compile(r"not permitted|\bEPERM\b|are you root|must be root|permission denied", re.IGNORECASE)
_NAMED: Final = re.compile(rf"\b(?:CAP_|cap_)?({'|'.join(name[4:] for name in ALL_CAPABILITIES if '_' in name[4:])})\b")
# What programs print for the operation, in the line of the refusal. The first match decides.
_OPERATIONS: Final = tuple(
    (name, re.compile(pattern, re.IGNORECASE))
    for name, pattern in (
        ("NET_ADMIN", r"rtnetlink|siocs[a-z]+|tunsetiff|\bip6?tables\b|\bnft\b|netlink|so_mark"),
        ("NET_RAW", r"raw socket|sock_raw|af_packet|\b(ar)?ping: (socket|permission denied)|ip4:icmp|packet socket"),
        ("SYS_CHROOT", r"\bchroot\b.*not permitted"),
        ("MKNOD", r"\bmknod\b.*not permitted"),
        (
            "SYS_ADMIN",
            r"\bu?mount\b.*(not permitted|are you root)|\bmount: .*: permission denied|\bunshare\b|hostname: ",
        ),
        ("SYS_TIME", r"settimeofday|clock_settime|adjtimex|(cannot|can't) set date"),
        ("SYS_NICE", r"setpriority|sched_set|\b(re)?nice: .*(niceness|priority)"),
        ("SYS_RESOURCE", r"setrlimit|\bulimit\b"),
        ("IPC_LOCK", r"\bmlock"),
        ("SYS_PTRACE", r"\bptrace\b"),
        ("SYS_MODULE", r"\b(modprobe|insmod)\b.*not permitted"),
        ("SETFCAP", r"\bsetcap\b|set capabilities on file"),
        ("CHOWN", r"(\b[lf]?chown\b|changing ownership).*not permitted"),
        ("SETGID", r"\bset(res|re|e)?gid\b|\b(set|init)groups\b|set groups"),
        ("SETUID", r"\bset(res|re|e)?uid\b|failed switching to"),
    )
)


def last_output(log: Path) -> str:
    """Returns the end of the latest run's output; empty if it cannot be read. Blocks."""
    try:
        with log.open("rb") as file:
            runs = run_index.read(log)
            file.seek(max(file.seek(0, os.SEEK_END) - _TAIL_BYTES, runs[-1].offset if runs else 0))
            return file.read(_TAIL_BYTES).decode(errors="replace")
    except OSError:
        return ""


def missing_capability(output: str, *, held: Collection[str]) -> str:
    """Returns the capability, without `CAP_`, that the last refusal in the output points to; empty if there is none
    that the container lacks. `held` has the names of the OCI spec."""
    for line in reversed(output.splitlines()[-_TAIL_LINES:]):
        if _REFUSED.search(line):
            names = [*_NAMED.findall(line), *(name for name, pattern in _OPERATIONS if pattern.search(line))]
            if names and f"CAP_{names[0]}" not in held:
                return str(names[0])
    return ""
