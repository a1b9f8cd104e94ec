"""Sends a release directory to the coordinators, and fetches one from them."""

import queue
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import release_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.output.progress import Progress
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.release import building, metadata

_PIECE_BYTES: Final = 256 * 2**10


def checked(directory: Path) -> metadata.Release:
    """Reads a release, and checks its signature and every file that the fabric needs. Raises ReleaseRefused."""
    release = metadata.load(directory)
    release.verify(release.root)
    for name in (metadata.INSTALLER, *(release.bundle(arch).name for arch in release.architectures)):
        release.check_file(directory / name)
    return release


def upload(app: App, directory: Path, *, current: bool = False) -> pb.Release:
    """Uploads a release, and returns its record. It sends only what the coordinator lacks, so a second call resumes.

    With `current`, new devices install this release from now on. It starts no upgrade.
    """
    release = metadata.load(directory)
    wanted: queue.SimpleQueue[Sequence[Any]] = queue.SimpleQueue()
    unreadable: list[OSError] = []  # gRPC would only log what a request iterator raises

    def requests(progress: Progress) -> Iterator[pb.UploadReleaseRequest]:
        """Yields the start message, and then the file data that the coordinator lacks."""
        start = pb.ReleaseUpload(root=release.root, targets=release.targets, current=current)
        yield pb.UploadReleaseRequest(start=start)
        known = {metadata.ROOT, metadata.TARGETS, *release.files}
        try:
            for missing in (item for item in wanted.get() if item.name in known):
                with (directory / missing.name).open("rb") as file:
                    size_bytes = file.seek(0, 2)
                    file.seek(missing.offset)
                    while data := file.read(_PIECE_BYTES):
                        progress.show(f"uploading {missing.name}: {file.tell() / 1e6:.0f} of {size_bytes / 1e6:.0f} MB")
                        yield pb.UploadReleaseRequest(data=data)
        except OSError as error:
            unreadable.append(error)

    with Progress(app) as progress:
        messages, cancel = rpc.UploadRelease(app.client, requests(progress))
        try:
            wanted.put(next(messages).missing)
            stored: pb.Release = list(messages)[-1].release
            return stored
        finally:
            wanted.put(())
            cancel()
            if unreadable:
                raise unreadable[0]


def download(app: App, release: pb.Release, directory: Path, architecture: str, *, only_node: bool = False) -> None:
    """Writes the files of a release that one architecture needs into an existing directory, without checking them.
    With `only_node`, the bundle ends after its first part. Raises ReleaseRefused for malformed metadata."""

    def fetch(name: str, size_bytes_max: int = metadata.FILE_BYTES_MAX) -> None:
        request = pb.DownloadReleaseRequest(release=release.metadata.name, file=name)
        messages, cancel = rpc.DownloadRelease(app.client, request)
        try:
            with Progress(app) as progress, (directory / name).open("wb") as file:
                for message in messages:
                    file.write(message.data)
                    progress.show(f"downloading {name}: {file.tell() / 1e6:.0f} MB")
                    if file.tell() >= size_bytes_max:
                        break
        finally:
            cancel()

    for name in (metadata.ROOT, metadata.TARGETS, metadata.INSTALLER):
        fetch(name)
    signed = metadata.load(directory)
    bundle = signed.bundle(architecture)
    fetch(bundle.name, signed.parts(architecture)[0].size_bytes if only_node else bundle.size_bytes)


def current_releases(app: App, *, only_stored: bool = False) -> list[pb.Release]:
    """Returns the releases for new devices, the preferred one first. `only_stored` omits those without files."""
    listed = _listed(app)
    omitted = listed.lost if only_stored else ()
    current = (release for release in listed.releases if release.current_index and release.metadata.name not in omitted)
    return sorted(current, key=lambda release: -release.current_index)


def restore_lost(app: App) -> None:
    """Uploads the releases that the fabric has lost in a recovery, as far as this computer still has them."""
    for name in _listed(app).lost:
        if (directory := building.built_release(name)) is not None:
            app.note(f"the fabric has lost the files of release {name}, so this computer uploads them again")
            try:
                upload(app, directory)
            except (CloudlessError, OSError) as error:
                app.note(f"warning: that upload failed: {error}")


def _listed(app: App) -> pb.ListReleasesResponse:
    return rpc.ListReleases(app.client, pb.ListReleasesRequest())


def require_key(app: App) -> None:
    """Raises FailedPrecondition if a build would generate a key, although the fabric's machines pin another."""
    from cloudless.release.signing import key_path

    if not key_path().exists() and current_releases(app):
        raise FailedPrecondition(
            f"the fabric's release key is not in {key_path()}, so this computer cannot build a release for it",
            reason="ReleaseKeyMissing",
            remedy="copy that file from the computer that ran `machine init`, or use a release that was built there. "
            "If the key is lost, see docs/upgrades.md",
        )
