"""Implements `cp` from a snapshot, to this machine or into a volume."""

import itertools
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import PurePosixPath
from typing import Final

from cloudless.api import rpc
from cloudless.api.v1 import session_pb2
from cloudless.api.v1 import snapshot_files_pb2 as pb
from cloudless.archive.tarstream import END, Entry, Kind, header, last_name
from cloudless.ctl.app import App
from cloudless.ctl.commands.cp import transfer
from cloudless.errors import CloudlessError, Corrupt, NotFound

_LIST_MS: Final = 300_000  # the list of the largest volume takes a while


class _Reading:
    """Reads the archive of one path, and keeps the error that names damaged files, which follows a complete archive."""

    def __init__(self, app: App, source: transfer.Place, *, exact: bool) -> None:
        name = transfer.snapshot_name(source[0])
        self._app = app
        self._request = pb.ReadSnapshotPathRequest(namespace=app.namespace, name=name, path=source[1], exact=exact)
        self.error: CloudlessError | None = None

    def pieces(self) -> Iterator[bytes]:
        """Yields the snapshot path's data, storing any error, which it raises unless it is FilesDamaged."""
        messages, cancel = rpc.ReadSnapshotPath(self._app.client, self._request)
        try:
            yield from (message.data for message in messages)
        except CloudlessError as error:
            self.error = error
            if error.reason != "FilesDamaged":
                raise
        finally:
            cancel()

    def receive(self, sink: Callable[[bytes], object], on_bytes: Callable[[int], None]) -> session_pb2.CopyReport:
        """Passes each chunk of the snapshot's archive to `sink`, and returns an empty report."""
        for data in self.pieces():
            sink(data)
            on_bytes(len(data))
        return session_pb2.CopyReport()


def download(app: App, source: transfer.Place, to: str) -> int:
    """Copies a path of a snapshot to this machine, and returns the exit code. Raises CloudlessError."""
    reading = _Reading(app, source, exact=to == transfer.STREAM)
    try:
        code = transfer.receive(app, source[1], to, reading.receive)
    except CloudlessError as error:
        # A damaged file comes under another name than the one that was asked for.
        if error.reason != "BadArchive" or ".damaged" not in error.message:
            raise
        remedy = "try another snapshot, or copy its directory, which gives the readable parts as NAME.damaged"
        raise Corrupt(f"{source[1]} is damaged in this snapshot", reason="FilesDamaged", remedy=remedy) from None
    if reading.error is not None:
        raise reading.error
    return code


def put_back(app: App, source: transfer.Place, to: transfer.Place) -> int:
    """Copies a path of a snapshot into a volume, with owners and all else that a snapshot keeps.

    A directory that has been deleted since is created again. Returns the exit code. Raises CloudlessError.
    """
    try:
        return _put_back(app, source, to)
    except NotFound as error:
        if error.reason != "PathNotFound":
            raise
    is_into = not (last_name(source[1]) and last_name(to[1]))  # the destination names a directory
    original, wanted = PurePosixPath("/", source[1]), PurePosixPath("/", to[1])
    _list(app, source[0], original)  # raises if it is the snapshot that lacks the path
    above = original.parent if last_name(source[1]) else original
    _make_directory(app, (source[0], above), (to[0], wanted if is_into else wanted.parent))
    return _put_back(app, source, to)


def _make_directory(app: App, original: tuple[str, PurePosixPath], wanted: tuple[str, PurePosixPath]) -> None:
    """Creates a missing directory of a volume, and those above it, with the owners and modes that their counterparts
    have in the snapshot."""
    (snapshot, model), (volume, path) = original, wanted
    entry = Entry(path.name, Kind.DIRECTORY, 0o755, mtime_ns=app.clock.now_ms() * 10**6)
    for known in (file for file in _list(app, snapshot, model.parent) if file.name == model.name):
        entry = replace(entry, mode=known.mode, uid=known.uid, gid=known.gid)

    def send() -> None:
        transfer.send_archive(app, iter([header(entry) + END]), (volume, str(path.parent)), contents=True)

    try:
        send()
    except NotFound:
        if path.parent == path:
            raise
        _make_directory(app, (snapshot, model.parent), (volume, path.parent))
        send()


def _list(app: App, word: str, path: PurePosixPath) -> list[pb.SnapshotFile]:
    """Returns the entries of a snapshot's directory, or the file itself. Raises NotFound."""
    request = pb.ListSnapshotFilesRequest(namespace=app.namespace, name=transfer.snapshot_name(word), path=str(path))
    files = list[pb.SnapshotFile]()
    while True:
        page = rpc.ListSnapshotFiles(app.client, request, timeout_ms=_LIST_MS)
        files += page.files
        if not page.next_page_token:
            return files
        request.page_token = page.next_page_token


def _put_back(app: App, source: transfer.Place, to: transfer.Place) -> int:
    reading = _Reading(app, source, exact=True)
    pieces = reading.pieces()
    first = next(pieces)  # so that a wrong path fails before the volume is opened

    def archive() -> Iterator[bytes]:
        """Yields the archive's chunks, and turns an API error into an `OSError`."""
        try:
            yield from itertools.chain([first], pieces)
        except CloudlessError as error:
            raise OSError(error.message) from None  # ends the upload as incomplete

    try:
        code = transfer.send_archive(app, archive(), to, contents=not last_name(source[1]))
    except CloudlessError:
        if reading.error is None or reading.error.reason == "FilesDamaged":
            raise
    if reading.error is not None:
        raise reading.error
    return code
