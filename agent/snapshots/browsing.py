"""Lists or reads one path of a snapshot, as a process of its own.

It gets a SnapshotFilesOpen on its input, because that holds keys. Like `copier`, it writes the data to its output, and
a report to stderr.
"""

import dataclasses
import json
import os
import stat
import sys
from collections.abc import Iterator, Sequence
from typing import Final

from cloudless.api.v1 import snapshot_files_pb2 as pb
from cloudless.archive.report import Report
from cloudless.archive.tarstream import BadArchive
from cloudless.backups.repository import damage, paths
from cloudless.backups.repository.manifest import Entry, damaged
from cloudless.backups.repository.progress import Progress
from cloudless.backups.repository.repository import Reference, Repository, Root
from cloudless.backups.repository.retries import RetryingObjects
from cloudless.backups.repository.tar_export import Damaged, tar_stream
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, InvalidArgument
from cloudless.s3.endpoint import S3Location
from cloudless.s3.versions import open_directory
from cloudless.wording import counted, listed

PAGE_FILES: Final = 5000
_PAGE_BYTES: Final = 2**20
_ZEROS_BYTES: Final = 2**20
_PATIENCE_S: Final = 30.0  # a user waits


def answer(repository: Repository, asked: pb.SnapshotFilesOpen) -> Iterator[bytes]:
    """Yields the response to a request: a page of a listing, a file's bytes, or a tar stream. Raises CloudlessError,
    BadArchive."""
    root = repository.root(Reference(asked.snapshot.id, asked.snapshot.root))
    entries = repository.entries(root)
    if asked.HasField("list"):
        yield _page(paths.listing(entries, asked.list.path), int(asked.list.page_token or 0)).SerializeToString()
    elif asked.read.raw:
        yield from _bytes_of(repository, root, paths.find(entries, asked.read.path))
    else:
        chosen, found = paths.subtree(entries, asked.read.path, exact=asked.read.exact), Damaged()
        # The copy may replace an intact file, so no damaged one may keep its name.
        yield from tar_stream(repository, chosen, root.locations, found, marks_all=True)
        if names := [damage.shown(entry)[-200:] for entry in found.files]:
            raise Corrupt(
                f"the snapshot is damaged: {counted(len(names), 'file')} could not be read in full, and all others "
                f"were copied: {listed(names, 20)}",
                reason="FilesDamaged",
                remedy="NAME.damaged has what is readable of each; try another snapshot",
            )


def _page(files: Sequence[pb.SnapshotFile], start: int) -> pb.ListSnapshotFilesResponse:
    """Returns the files from `start` that fit the count and byte limits, with the next page's token."""
    end, size_bytes = start, 0
    while end < min(len(files), start + PAGE_FILES) and size_bytes < _PAGE_BYTES:
        end, size_bytes = end + 1, size_bytes + files[end].ByteSize()
    return pb.ListSnapshotFilesResponse(files=files[start:end], next_page_token=str(end) if end < len(files) else "")


def _bytes_of(repository: Repository, root: Root, entry: Entry) -> Iterator[bytes]:
    """Yields a file's content from the repository, with zeros for its holes."""
    if not stat.S_ISREG(entry.mode):
        raise InvalidArgument(f"{damage.shown(entry)[-200:]!r} is not a file", reason="NotAFile")
    end = 0
    for piece, data in zip(entry.pieces, repository.contents(iter(entry.pieces), root.locations), strict=True):
        if data is None:
            raise damaged(f"a part of {damage.shown(entry)[-200:]!r} is missing or altered")
        yield from _zeros(piece.offset - end)
        yield data
        end = piece.offset + piece.size
    yield from _zeros(entry.size - end)


def _zeros(count: int) -> Iterator[bytes]:
    return (bytes(min(_ZEROS_BYTES, count - at)) for at in range(0, count, _ZEROS_BYTES))


def main() -> None:
    """Answers the request from stdin on stdout, writes a JSON report to stderr, and exits with 0."""
    asked, report = pb.SnapshotFilesOpen.FromString(sys.stdin.buffer.read()), dataclasses.asdict(Report())
    location = S3Location(
        **{field.name: getattr(asked.repository, field.name) for field in dataclasses.fields(S3Location)}
    )
    try:
        objects = RetryingObjects(open_directory(location), Progress(), reading=True, patience_s=_PATIENCE_S)
        try:
            sys.stdout.buffer.writelines(answer(Repository(objects, asked.repository.repository_key), asked))
        except BadArchive as error:
            raise FailedPrecondition(f"cannot copy an entry: {error}", reason="BadArchive") from None
    except CloudlessError as error:
        report = {"error": error.code, "message": error.message, "reason": error.reason, "remedy": error.remedy}
    sys.stdout.buffer.flush()
    sys.stderr.write(json.dumps(report) + "\n")
    sys.stderr.flush()
    os._exit(0)  # without waiting for transfers that are still being retried


if __name__ == "__main__":
    main()
