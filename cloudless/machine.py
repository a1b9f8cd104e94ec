"""Tells machines apart, to judge whether a backup survives the loss of one."""

import errno
import hashlib
import ipaddress
import os
import re
import socket
import uuid
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Final

MOVED_FILE: Final = "moved"  # in the data directory of a coordinator that has moved away: its successor's addresses
_NETWORK_FILE_SYSTEMS: Final = frozenset(
    {"nfs", "nfs4", "cifs", "smb3", "ceph", "fuse.glusterfs", "fuse.sshfs", "fuse.rclone", "fuse.s3fs"}
)


@cache
def machine_id() -> str:
    """Identifies the running kernel, so all containers of a host get the same id. The id changes at a reboot. A
    system container that has a boot id of its own is a machine."""
    with suppress(KeyError, ValueError):
        return machine_id_of(str(uuid.UUID(os.environ["HOST_BOOT_ID"])))  # from the coordinator's unit
    try:
        source = Path("/proc/sys/kernel/random/boot_id").read_bytes()
    except OSError:
        source = socket.gethostname().encode()
    return hashlib.sha256(source).hexdigest()[:16]


def machine_id_of(boot_id: str) -> str:
    """Returns the `machine_id` of a node that has reported this boot id."""
    return hashlib.sha256(f"{boot_id}\n".encode()).hexdigest()[:16]


def is_own_address(host: str) -> bool:
    """Returns whether this machine has the IP address. Anything but an IP address gives True, since nothing shows it to
    be remote."""
    try:
        address = ipaddress.ip_address(host.strip("[]").partition("%")[0])
    except ValueError:
        return True
    address = getattr(address, "ipv4_mapped", None) or address
    try:
        with socket.socket(socket.AF_INET if address.version == 4 else socket.AF_INET6, socket.SOCK_DGRAM) as probe:
            probe.bind((str(address), 0))
    except OSError as error:
        return error.errno != errno.EADDRNOTAVAIL
    return True


def is_network_directory(directory: Path, mount_table: Path = Path("/proc/self/mounts")) -> bool:
    """Returns whether the directory is on a network file system. Blocks."""
    try:
        lines = [line.split(" ") for line in mount_table.read_text(errors="surrogateescape").splitlines()]
    except OSError:
        return False
    # Of several mounts on one point, the last hides the others. Spaces are written in octal.
    types = {re.sub(r"\\([0-7]{3})", lambda code: chr(int(code[1], 8)), line[1]): line[2] for line in lines}
    nearest = max(filter(directory.resolve().is_relative_to, types), key=len, default="")
    return types.get(nearest) in _NETWORK_FILE_SYSTEMS


def network_identity() -> str:
    """Returns a value that is equal only for processes which have the same localhost, or "" if that is unknown."""
    try:
        return f"{machine_id()} {os.readlink('/proc/self/ns/net')}"
    except OSError:
        return ""


def system_identity() -> str:
    """Returns a value that is equal only for processes which see the same installed programs. Raises OSError."""
    status = os.stat("/usr")
    return f"{machine_id()} {status.st_dev} {status.st_ino}"
