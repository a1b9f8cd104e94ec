"""Implements `volume files`, which lists a directory of a snapshot."""

import stat
from collections.abc import Sequence
from typing import Annotated, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import snapshot_files_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.cells import rough_bytes

_TIMEOUT_MS: Final = 600_000  # the node first downloads the list of all files
_KINDS: Final = {"file": "-", "directory": "d", "link": "l"}

Path = Annotated[str, typer.Argument(metavar="[PATH]", help="From the volume's root. Default: /.")]


@command("files")
def files(
    app: App,
    *,
    snapshot: Annotated[str, typer.Argument(metavar="SNAPSHOT", autocompletion=options.names_of("volumesnapshot"))],
    path: Path = "/",
    format: options.DataOutput = "table",
) -> None:
    """List a directory of a snapshot. To copy from it, use `cp`.

    It needs no clone, and works for snapshots in the fabric and off-site. Without a fabric, use `backup files`.

    \b
    cloudlessctl volume files photos.20260101-0300 /2025
    cloudlessctl cp snapshot/photos.20260101-0300:/2025/a.jpg .
    cloudlessctl cp snapshot/photos.20260101-0300:/2025/. volume/photos:/2025
    """
    name = snapshot.removeprefix("volumesnapshot/").removeprefix("snapshot/")
    request, found = pb.ListSnapshotFilesRequest(namespace=app.namespace, name=name, path=path), list[pb.SnapshotFile]()
    while True:
        page = rpc.ListSnapshotFiles(app.client, request, timeout_ms=_TIMEOUT_MS)
        found += page.files
        if not page.next_page_token:
            break
        request.page_token = page.next_page_token
    print_files(app, format, found)


def print_files(app: App, format: str, found: Sequence[pb.SnapshotFile]) -> None:
    rows = [
        (
            _KINDS.get(file.type, "?") + stat.filemode(stat.S_IFREG | stat.S_IMODE(file.mode))[1:],
            f"{file.uid}:{file.gid}",
            rough_bytes(file.size_bytes) if file.type == "file" else "-",
            instant(file.modified_at_ms),
            file.name + ("/" if file.type == "directory" else f" -> {file.target}" if file.target else ""),
        )
        for file in found
    ]
    formats.print_list(app, format, map(formats.plain, found), ("MODE", "OWNER", "SIZE", "MODIFIED", "NAME"), rows)
