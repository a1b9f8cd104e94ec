"""Downloads the volumes of an app as tar archives, and writes the script that loads them into Docker.

Archives keep the owners of files, which an ordinary user could not set. The engine restores them.
"""

import shlex
import tarfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path, PurePosixPath
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import volume_pb2
from cloudless.archive.report import Report
from cloudless.core.translated.compose_names import dns_label
from cloudless.ctl.app import App
from cloudless.ctl.commands.cp import transfer
from cloudless.ctl.commands.volume import snapshots
from cloudless.ctl.commands.volume.target import Target
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.volume import resource as volumes
from cloudless.ctl.resources.volumesnapshot import resource as volume_snapshots
from cloudless.errors import CloudlessError, FailedPrecondition

DIRECTORY: Final = "data"
SCRIPT: Final = "restore.sh"
_START: Final = """\
#!/bin/sh
# Loads the archives in data/ into Docker, with the owners of their files. It pulls nothing, and repeats no archive.
set -eu
cd "$(dirname "$0")"
image=$(head -c 1024 /dev/zero | docker import -) container=
trap '{ [ -z "$container" ] || docker rm "$container"; docker rmi "$image"; } >/dev/null' EXIT

load() {
    case $2 in
    /*) present=$(ls -d "$2" 2>/dev/null) || mkdir -p "$2" ;;
    *) present=$(docker volume ls --quiet --filter "name=^$2$") ;;
    esac
    if [ -n "$present" ] && [ -e "data/$1.loaded" ]; then
        echo "$2 already has its data"
        return
    fi
    container=$(docker create --network=none --volume "$2:/volume" "$image" none)
    docker cp - "$container:/volume" <"data/$1.tar"
    docker cp - "$container:/" <"data/$1.top"
    docker rm "$container" >/dev/null
    container=
    : >"data/$1.loaded"
    echo "$2 loaded"
}

"""


def script(destinations: Mapping[str, PurePosixPath | str]) -> bytes:
    """Returns the script that loads the archives. `destinations`: by Volume, a directory of the export or a Docker
    volume."""
    places = {
        name: ('"$PWD"/' if isinstance(to, PurePosixPath) else "") + shlex.quote(str(to))
        for name, to in destinations.items()
    }
    return (_START + "".join(f"load {shlex.quote(name)} {to}\n" for name, to in sorted(places.items()))).encode()


def download(app: App, name: str, root: Path, *, timeout_ms: int) -> Path:
    """Downloads a volume's files of one moment as a tar archive, and returns its path. The archive appears only when it
    is whole. Raises CloudlessError, OSError."""
    archive, unfinished = (root / DIRECTORY / f"{name}.{suffix}" for suffix in ("tar", "partial"))
    archive.parent.mkdir(mode=0o700, exist_ok=True)
    with _at_rest(app, name, timeout_ms) as still, unfinished.open("xb") as file, Progress(app) as line:
        start = Target(app, app.namespace, still, timeout_ms).start(keep_owners=True)
        report = transfer.CopyCall(app, start).receive(
            file.write, lambda _: line.show(f"volume/{name}: {rough_bytes(file.tell())} received")
        )
    transfer.note_left_out(app, Report(left_out=list(report.left_out), left_out_count=report.left_out_count))
    # `docker cp` leaves the directory that it fills as it is, and a database checks its owner and mode.
    with tarfile.open(unfinished, "r:") as whole, tarfile.open(archive.with_suffix(".top"), "w") as top:
        if (first := whole.next()) is not None and first.name == ".":
            first.name, first.pax_headers = "volume", {}
            top.addfile(first)
    return unfinished.rename(archive)


@contextmanager
def _at_rest(app: App, name: str, timeout_ms: int) -> Iterator[str]:
    """Yields the name of a volume with these files that nothing writes to."""
    before, remedy = volumes.STUB.get(app, app.namespace, name), "stop the app's services, and export it again"
    if not before.status.attachments:
        yield name
        if volumes.STUB.get(app, app.namespace, name).status.epoch != before.status.epoch:
            raise FailedPrecondition(
                f"a replica started on volume/{name} meanwhile", reason="VolumeInUse", remedy=remedy
            )
        return
    app.note(f"note: volume/{name} is in use, so a snapshot is exported, without what the app writes from now on")
    with ExitStack() as temporary:
        try:
            clone = _clone(app, before, temporary, timeout_ms)
        except CloudlessError as error:
            what = f"cannot copy volume/{name} while it is in use: {error.message}"
            raise FailedPrecondition(what, reason="VolumeInUse", remedy=remedy) from None
        yield clone


def _clone(app: App, volume: volume_pb2.PersistentVolume, temporary: ExitStack, timeout_ms: int) -> str:
    """Snapshots a volume, creates a temporary clone from it, and returns the clone's name."""
    snapshot = snapshots.take(app, volume.metadata.name, {}, timeout_ms)
    temporary.callback(volume_snapshots.STUB.delete, app, app.namespace, snapshot)
    name = dns_label(f"export-{volume.metadata.name}", unique_by=snapshot)
    request = volume_pb2.PutVolumeRequest(
        metadata={"namespace": app.namespace, "name": name},
        spec={"node": volume.status.node_id, "source": {"snapshot": snapshot}},
        expected_revision=0,
    )
    rpc.PutVolume(app.client, request)
    temporary.callback(volumes.STUB.delete, app, app.namespace, name)
    snapshots.filled(app, name, timeout_ms)
    return name
