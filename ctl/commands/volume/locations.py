"""Reads the flags of `volume create` that name a directory, a share or a disk."""

from __future__ import annotations

import re
from typing import Final

from cloudless.core.replacing import replace
from cloudless.core.rules.host_access import normalized
from cloudless.core.storage.volume_locations import NFS, SMB, VolumeDirectory, VolumeShare
from cloudless.core.violations import Violation
from cloudless.ctl.arguments import usage
from cloudless.resources.volume.location import location_violations
from cloudless.resources.volume.model import VolumeSpec

_SERVER: Final = r"(?P<server>\[[0-9A-Fa-f:.]+\]|[^/:@\[\]]+)"
_SHARES: Final = (  # URLs, and the forms of mount(8)
    (NFS, re.compile(rf"nfs://{_SERVER}:?(?P<path>/.*)")),
    (SMB, re.compile(rf"(smb:|cifs:)?//{_SERVER}(?P<path>/.*)")),
    (NFS, re.compile(rf"{_SERVER}:(?P<path>/(?!/).*)")),
)


def located(
    spec: VolumeSpec, *, disk: str, directory: str, share: str, options: str, secret: str, read_only: bool
) -> VolumeSpec:
    """Raises InvalidArgument."""
    if (options or secret) and not share:
        raise usage("--options and --secret apply only to a share", "add --share URL")
    if read_only and not (share or directory):
        raise usage("--read-only applies only to a directory or a share", "add --directory PATH or --share URL")
    listed = [each for each in options.split(",") if each]
    spec = replace(spec, disk=normalized(disk))
    if directory:
        spec = replace(spec, directory=VolumeDirectory(normalized(directory), read_only))
    if share:
        kept = tuple(each for each in listed if each not in ("ro", "rw"))
        spec = replace(
            spec, share=replace(_share(share), options=kept, secret=secret, read_only=read_only or "ro" in listed)
        )
    first: Violation | None = next(location_violations(spec), None)
    if first is not None:
        raise usage(first.message, first.remedy)
    return spec


def _share(text: str) -> VolumeShare:
    for kind, pattern in _SHARES:
        if found := pattern.fullmatch(text):
            return VolumeShare(kind, found["server"].strip("[]"), normalized(found["path"]))
    remedy = "write nfs://SERVER/EXPORT or smb://SERVER/SHARE; a login goes into --secret, and a port into --options"
    raise usage("--share is not the address of a share", remedy)  # not quoted: it may hold a password


def next_step(name: str, spec: VolumeSpec) -> str:
    when = f"{spec.node} mounts it now" if spec.node else "a node mounts it with its first replica"
    return (
        f"{when}: see `cloudlessctl describe volume {name}`. In a Compose file: volumes: {{{name}: {{external: true}}}}"
    )
