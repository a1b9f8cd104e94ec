"""Mounts NFS and SMB shares with mount(2), as Docker's local driver does. Every function blocks.

No helper program runs, so the node needs no package, and a password is in no file or command line.
"""

import contextlib
import errno
import os
import socket
from collections.abc import Mapping
from pathlib import Path
from typing import Final

from cloudless.agent.volumes.disk import filesystems
from cloudless.core.storage.volume_locations import NFS, SMB, VolumeShare
from cloudless.host import linux
from cloudless.resources.volume.location import option_problem

MS_RDONLY, MS_NOSUID, MS_NODEV = 1, 2, 4
_FLAGS: Final = {"noexec": 8, "sync": 16, "noatime": 1024, "nodiratime": 2048, "relatime": 1 << 21}
_IMPLIED: Final = ("nosuid", "nodev", "async", "guest")
_KERNEL: Final = {NFS: ("nfs", "fs/nfs"), SMB: ("cifs", "fs/smb/client", "fs/cifs")}  # the type, and its modules
_PORTS: Final = {NFS: 2049, SMB: 445}
_NFS_VERSIONS: Final = ("4.2", "4.1", "4.0", "3")
# The errors after which mount.nfs tries an older version. A server may hide from version 4 what it exports to 3.
_TRY_OLDER: Final = (errno.EPROTONOSUPPORT, errno.EINVAL, errno.ENOENT, errno.EPERM, errno.EACCES)
_CONNECT_S: Final = 5.0
_HINTS: Final = {
    (NFS, errno.EACCES): "the server refuses this node; add its address to the export",
    (NFS, errno.EPERM): "the server refuses this node; add its address to the export",
    (NFS, errno.ENOENT): "the server does not export this path to this node",
    (NFS, errno.EPROTONOSUPPORT): "the server does not offer this version of NFS",
    (SMB, errno.EACCES): "the server refuses the login; check the user name and the password",
    (SMB, errno.ENOENT): "the server has no such share or directory",
    (SMB, errno.ELIBACC): "the kernel lacks a module for iocharset; on Ubuntu, install linux-modules-extra",
}


class LoginRefused(OSError):
    """The SMB server refused the login. Retrying soon could lock the account."""


def why_unavailable(kind: str) -> str:
    """Returns why this node cannot mount shares of this type, or an empty string if it can."""
    if cause := filesystems.why_unavailable():
        return cause
    name, *modules = _KERNEL[kind]
    with contextlib.suppress(OSError):
        if name in Path("/proc/filesystems").read_text().split():
            return ""
    if any(Path("/lib/modules", os.uname().release, "kernel", module).is_dir() for module in modules):
        return ""  # the kernel loads it at the first mount
    return (
        f"its kernel has no {name} module; install a kernel that has one, such as Debian's linux-image-amd64, or "
        "Ubuntu's linux-modules-extra"
    )


def mount(share: VolumeShare, target: Path, credentials: Mapping[str, bytes]) -> None:
    """Mounts the share at `target`. Raises OSError, whose message has no credentials."""
    if problem := why_unavailable(share.type) or next(
        filter(None, (option_problem(share.type, option) for option in share.options)), ""
    ):
        raise OSError(errno.ENOTSUP, f"cannot mount {share}: {problem}")
    flags = MS_NOSUID | MS_NODEV | (MS_RDONLY if share.read_only else 0)
    flags |= sum(_FLAGS.get(option, 0) for option in set(share.options))
    address = _reach(share)
    attempts = nfs_attempts(share, address) if share.type == NFS else [smb_options(share, address, credentials)]
    host = f"[{share.server}]" if ":" in share.server and share.type == NFS else share.server
    source = f"{host}:{share.path}" if share.type == NFS else f"//{host}{share.path}"
    errors: list[OSError] = []
    for options in attempts:
        try:
            linux.mount(source, target, _KERNEL[share.type][0], flags=flags, options=options)
        except OSError as error:
            errors.append(error)
            if error.errno not in _TRY_OLDER:
                break
        else:
            return
    raise _explained(share, errors)


def nfs_attempts(share: VolumeShare, address: str) -> list[bytes]:
    """Returns the mount options for each NFS version to try. Unlike mount.nfs, the kernel negotiates none."""
    stated = _option_values(share)
    version = stated.get("vers") or stated.get("nfsvers")
    if "minorversion" in stated:
        versions: tuple[str, ...] = (version or "4",)
    else:
        versions = _NFS_VERSIONS[:-1] if version == "4" else (version,) if version else _NFS_VERSIONS
    rest = [option for option in _kernel_options(share) if option.partition("=")[0] not in ("vers", "nfsvers")]
    if ":" in address and "proto" not in stated:
        rest.append("proto=tcp6")
    return [",".join((f"vers={candidate}", *rest, f"addr={address}")).encode() for candidate in versions]


def smb_options(share: VolumeShare, address: str, credentials: Mapping[str, bytes]) -> bytes:
    """Returns the mount options of an SMB share, with its login. Raises OSError for unusable credentials."""
    values = {key: value.rstrip(b"\r\n") for key, value in credentials.items()}
    stated = {key: value.encode() for key, value in _option_values(share).items()}
    user, domain = (values.get(key) or stated.get(key, b"") for key in ("username", "domain"))
    if b"\\" in user:
        domain, _, user = user.rpartition(b"\\")
    password = values.get("password", b"")
    if share.secret and not (user and "password" in values):
        raise OSError(errno.EINVAL, f"secret {share.secret} needs the keys username and password")
    # Only a password can escape a comma, and not its first character. Any other would begin a further option.
    if b"," in user + domain or password.startswith(b",") or b"\0" in user + domain + password:
        what = "a comma in the user name or domain, or at the start of the password"
        raise OSError(errno.EINVAL, f"the kernel cannot use secret {share.secret}, which has {what}")
    options = [
        option.encode() for option in _kernel_options(share) if option.partition("=")[0] not in ("username", "domain")
    ]
    options += [f"ip={address}".encode(), b"username=" + (user or b"guest"), *([b"domain=" + domain] if domain else [])]
    return b",".join((*options, b"password=" + password.replace(b",", b",,")))


def _option_values(share: VolumeShare) -> dict[str, str]:
    return {name: value for name, _, value in (option.partition("=") for option in share.options)}


def _kernel_options(share: VolumeShare) -> list[str]:
    """Returns the share's options, without those that are mount flags or implied."""
    return [option for option in share.options if option not in _FLAGS and option not in _IMPLIED]


def _reach(share: VolumeShare) -> str:
    """Returns the server's address, after a test connection unless the share uses UDP. The kernel resolves no name, and
    would wait minutes for a server that is off."""
    stated = _option_values(share)
    port = int(stated.get("port", "0")) or _PORTS[share.type]
    try:
        if "udp" in stated or stated.get("proto", "").startswith("udp"):
            return str(socket.getaddrinfo(share.server, port, type=socket.SOCK_DGRAM)[0][4][0])
        with socket.create_connection((share.server, port), timeout=_CONNECT_S) as connection:
            return str(connection.getpeername()[0])
    except (OSError, OverflowError, UnicodeError) as error:
        cause = getattr(error, "strerror", None) or error
        raise OSError(errno.EHOSTUNREACH, f"cannot reach the server of {share} on port {port}: {cause}") from None


def _explained(share: VolumeShare, errors: list[OSError]) -> OSError:
    """Returns the most informative error of the mount attempts, with a hint at its cause."""
    error = next(
        (failure for failure in errors if failure.errno not in (errno.EPROTONOSUPPORT, errno.EINVAL)), errors[-1]
    )
    hint = _HINTS.get((share.type, error.errno or 0))
    if hint is None:
        hint = f"{error.strerror}; see the node's kernel log"
        if share.type == NFS and "nolock" not in share.options:
            hint += ". Version 3 needs the option nolock, or the package nfs-common (nfs-utils) with rpc-statd running"
    kind = LoginRefused if (share.type, error.errno) == (SMB, errno.EACCES) else OSError
    return kind(error.errno, f"cannot mount {share}: {hint}")
