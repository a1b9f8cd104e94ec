"""Reads the flags of `volume create` that name a directory, a share or a disk, and reports on the result."""

import re
import time
from typing import Final

from cloudless.api.v1 import volume_pb2
from cloudless.core.replacing import replace
from cloudless.core.rules.host_access import normalized
from cloudless.core.storage.volume_locations import NFS, SMB, VolumeDirectory, VolumeShare
from cloudless.core.violations import Violation
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.output import table
from cloudless.ctl.resources.volume.resource import STUB
from cloudless.resources.volume.location import location_violations
from cloudless.resources.volume.model import VolumeSpec

ANSWER_S: Final = 8.0
_POLL_S: Final = 0.2
_SERVER: Final = r"(?P<server>\[[0-9A-Fa-f:.]+\]|[^/:@\[\]]+)"
_SHARES: Final = (  # URLs, and the forms of mount(8)
    (NFS, re.compile(rf"nfs://{_SERVER}:?(?P<path>/.*)")),
    (SMB, re.compile(rf"(smb:|cifs:)?//{_SERVER}(?P<path>/.*)")),
    (NFS, re.compile(rf"{_SERVER}:(?P<path>/(?!/).*)")),
)


def located(
    spec: VolumeSpec, *, disk: str, directory: str, share: str, options: str, secret: str, read_only: bool
) -> VolumeSpec:
    """Returns the spec with the disk, directory or share that the flags name. Raises InvalidArgument."""
    if (options or secret) and not share:
        raise usage("--options and --secret apply only to a share", "add --share URL")
    if read_only and not (share or directory):
        raise usage("--read-only applies only to a directory or a share", "add --directory PATH or --share URL")
    listed = [option for option in options.split(",") if option]
    spec = replace(spec, disk=normalized(disk))
    if directory:
        spec = replace(spec, directory=VolumeDirectory(normalized(directory), read_only))
    if share:
        kept = tuple(option for option in listed if option not in ("ro", "rw"))
        spec = replace(
            spec, share=replace(_parse_share(share), options=kept, secret=secret, read_only=read_only or "ro" in listed)
        )
    first: Violation | None = next(location_violations(spec), None)
    if first is not None:
        raise usage(first.message, first.remedy)
    return spec


def _parse_share(text: str) -> VolumeShare:
    """Parses an NFS or SMB address into a share, and raises a usage error for anything else."""
    for kind, pattern in _SHARES:
        if found := pattern.fullmatch(text):
            return VolumeShare(kind, found["server"].strip("[]"), normalized(found["path"]))
    remedy = "write nfs://SERVER/EXPORT or smb://SERVER/SHARE; a login goes into --secret, and a port into --options"
    raise usage("--share is not the address of a share", remedy)  # not quoted: it may hold a password


def report(app: App, name: str, *, has_node: bool) -> None:
    """Waits briefly for the node and prints its answer, so that a mistyped path or a missing consent shows at once."""
    end_s = time.monotonic() + ANSWER_S
    while has_node and not ((status := STUB.get(app, app.namespace, name).status).message or _is_ready(status)):
        if time.monotonic() >= end_s:
            app.note(f"note: {status.node_id} has not mounted it yet; see `cloudlessctl describe volume {name}`")
            break
        time.sleep(_POLL_S)
    if has_node and status.message:
        app.note(f"warning: {status.node_id}: {table.safe(status.message)}")
    elif not has_node:
        app.note("note: nothing has been tried yet, because a node mounts it with its first replica")
    app.note(f"hint: in a Compose file, write volumes: {{{name}: {{external: true}}}}")


def _is_ready(status: volume_pb2.VolumeStatus) -> bool:
    return status.phase == volume_pb2.VOLUME_PHASE_READY
