"""Defines the places for a volume outside its node's data directory. Each class mirrors its message in types.proto.

A directory or share is *external*: its files are the user's, so Cloudless mounts them and never removes or moves them.
A volume on another disk is Cloudless's own.
"""

from __future__ import annotations

from typing import Final

from cloudless.core.quick import quick_frozen

FEATURE: Final = "containerd.volume-locations"  # directories and other disks
NFS: Final = "nfs"
SMB: Final = "smb"
SHARE_FEATURES: Final = {NFS: "containerd.nfs-volumes", SMB: "containerd.smb-volumes"}
# Root mounts a share with the kernel's client, so the owner of a lent device must trust the fabric with that.
SHARE_CONSENT: Final = "sudo cloudless-agent owner set --allow-privileged true"
DISK_DIRECTORY: Final = "cloudless-volumes"  # below `spec.disk`


@quick_frozen
class VolumeDirectory:
    """Names an existing directory of a node."""

    path: str = ""
    read_only: bool = False

    def __str__(self) -> str:
        return self.path


@quick_frozen
class VolumeShare:
    """Names an NFS export or an SMB share."""

    type: str = ""
    server: str = ""
    path: str = ""  # absolute; for SMB it starts with the share's name
    options: tuple[str, ...] = ()
    secret: str = ""
    read_only: bool = False

    def __str__(self) -> str:
        return f"{self.type}://{f'[{self.server}]' if ':' in self.server else self.server}{self.path}"
