"""Implements `backup restore-files`, which writes a snapshot's files to a local directory."""

import contextlib
import os
import sys
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Final, NoReturn

import typer

from cloudless.archive.report import Report
from cloudless.archive.tarstream import BadArchive
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import external
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant_and_age
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, NotFound
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.backups.repository.catalog import Stored
    from cloudless.backups.repository.manifest import Entry
    from cloudless.backups.repository.repository import Root
    from cloudless.backups.repository.tar_export import Damaged

_STDOUT: Final = "-"


@command("restore-files")
def extract(
    app: App,
    *,
    url: external.Url,
    snapshot: external.Snapshot,
    directory: Annotated[str, typer.Argument(metavar="DIRECTORY")],
    endpoint: external.Endpoint,
    credentials_file: external.CredentialsFile,
    until: options.At = "",
    region: external.Region = "us-east-1",
    ca_file: external.CaFile = None,
    include_deleted: external.IncludeDeleted = False,
    prefix: Annotated[
        str, typer.Option("--key-prefix", metavar="TEXT", help="Of a bucket, only the keys that start with this.")
    ] = "",
    path: Annotated[
        str,
        typer.Option("--path", metavar="PATH", help="Of a volume, only this file or directory; see `backup files`."),
    ] = "",
    format: options.DataOutput = "table",
) -> None:
    """Write the files of a snapshot in an external S3 bucket to a local directory. It needs no fabric.

    SNAPSHOT is an ID or a name from `backup list`, or volume/NAME or bucket/NAME for the latest. DIRECTORY must be new
    or empty; with `-`, a tar archive goes to stdout. Only root on Linux gets the owners, extended attributes and
    special files. Of a bucket, it writes the current version of each object. Of app/NAME, it writes the
    source, the variables, and resources.yaml with the secrets. With volume/NAME, a --path that has been deleted comes
    from the newest snapshot that has it.

    A damaged snapshot costs only the files that the damage touches. Each is written as NAME.damaged, with zeros for its
    unreadable parts. The command lists them, and exits with status 1.

    \b
    cloudlessctl backup restore-files s3://backups volume/db db --endpoint https://s3.example --credentials-file s3.env
    """
    at = external.destination(url, endpoint, credentials_file, region, ca_file)
    if directory == _STDOUT and (sys.stdout.isatty() or format != "table"):
        raise usage("a tar archive needs stdout to itself", "redirect stdout or pipe it into `tar x`, without -o")
    report: Report | None
    try:
        if directory != _STDOUT and os.path.lexists(directory) and set(os.listdir(directory)) - {"lost+found"}:
            raise FailedPrecondition(f"{directory} is not empty", reason="NotEmpty", remedy="name a new directory")
        with external.snapshots(app, at, include_deleted=include_deleted, until=until) as found:
            stored = external.chosen(app, found, snapshot)
            if stored.about.kind == "app":
                if path or prefix or directory == _STDOUT:
                    raise usage("the copy of an app is written whole, and to a directory")
                report = _extract_app(app, stored, Path(directory))
            elif stored.about.kind == "bucket":
                if path:
                    raise usage("--path is only for the snapshot of a volume", "use --key-prefix")
                report = _extract_bucket(app, stored, directory, prefix)
            elif prefix:
                raise usage("--key-prefix is only for the snapshot of a bucket")
            else:
                stored, root, entries = _with_path(app, _candidates(found, stored, snapshot), path)
                report = _write(app, stored, root, entries, directory)
    except BrokenPipeError:
        raise
    except OSError as error:
        raise FailedPrecondition(f"cannot write to {directory}: {error.strerror}", reason="CannotWrite") from None
    if report is None:
        return
    if report.left_out_count:
        raise FailedPrecondition(
            f"{report.left_out_count} entries are missing from {directory}; {report.files} files were written",
            reason="EntriesSkipped",
            remedy="run it as root on Linux, or write a tar archive with `-` as the directory",
        )
    value = external.data(stored) | {"directory": directory}
    text = f"wrote {counted(report.files, 'file')} of snapshot {stored.id} to {directory}"
    formats.print_result(app, format, value, text)


def _extract_app(app: App, stored: Stored, directory: Path) -> Report:
    """Writes an app backup's source files and manifests to a directory, and returns a report."""
    from cloudless.backups.repository import app_copies
    from cloudless.ctl.commands.app import export
    from cloudless.ctl.resources.app import contents

    backup = app_copies.read(stored.root())
    stated = (resource for resource in backup.content.resources if not resource.HasField("stored"))
    manifests = contents.manifests(app, type(backup.content)(resources=[*stated, *backup.resources]))
    files = export.files_of(backup.content.source, manifests, has_variables=bool(backup.content.source.variables))
    export.create(directory)
    export.write(directory, files)
    return Report(files=len(files))


def _candidates(found: Sequence[Stored], chosen: Stored, wanted: str) -> list[Stored]:
    """Returns the chosen snapshot and, if the user has named only its volume, the earlier ones, newest first."""
    own = (stored for stored in found if "/" in wanted and stored.history == chosen.history and not stored.problem)
    earlier = (stored for stored in own if stored.reference < chosen.reference)
    return [chosen, *sorted(earlier, key=lambda stored: stored.reference, reverse=True)]


def _with_path(app: App, candidates: Sequence[Stored], path: str) -> tuple[Stored, Root, Sequence[Entry]]:
    """Returns the first snapshot that has the path, with its root and the entries to write. Raises NotFound."""
    from cloudless.backups.repository import paths

    errors = []
    for stored in candidates:
        entries = stored.repository.entries(root := stored.root())
        try:
            entries = paths.subtree(entries, path, exact=True) if path else entries
        except NotFound as error:
            errors.append(error)
            continue
        if errors:
            taken = instant_and_age(stored.about.taken_at_ms, app.clock.now_ms())
            app.note(f"note: that snapshot no longer has the path, so it comes from {stored.id}, taken {taken}")
        return stored, root, entries
    raise errors[0]


def _extract_bucket(app: App, stored: Stored, directory: str, prefix: str) -> Report | None:
    """Writes the snapshot's current objects with the prefix as files, and raises if some are damaged."""
    from cloudless.backups.repository import object_files, object_list
    from cloudless.ctl.commands.backup.bucket_restore import refuse_incomplete

    root, other = stored.root(), object_files.OTHER_KEYS
    objects = object_files.current(object_list.read(stored.repository, root), prefix)
    if prefix and not objects:
        raise NotFound(f"no key in the snapshot starts with {prefix!r}", reason="NoSuchKey")
    entries = object_files.entries(objects, directory_time_ms=stored.about.taken_at_ms)
    if count := sum(entry.parents[1:] == (other,) for entry in entries):
        app.note(f"note: {count} keys are not file names; their objects are in {other.decode()}/")
    report = _write(app, stored, root, entries, directory)
    refuse_incomplete(app, objects, "written")
    return report


def _write(app: App, stored: Stored, root: Root, entries: Sequence[Entry], directory: str) -> Report | None:
    """Writes the entries to a directory, or as a tar archive to stdout (returning None). Raises on damage."""
    from cloudless.backups.repository.tar_export import Damaged, tar_stream

    damaged, report = Damaged(), None
    total_bytes = sum(piece.size for entry in entries for piece in entry.pieces)
    with Progress(app) as line:

        def archive() -> Iterator[bytes]:
            """Yields the snapshot's entries as a tar stream, and shows progress."""
            done_bytes = 0
            for data in tar_stream(stored.repository, entries, root.locations, damaged):
                done_bytes = min(total_bytes, done_bytes + len(data))
                line.show(f"{rough_bytes(done_bytes)} of {rough_bytes(total_bytes)}")
                yield data

        try:
            if directory != _STDOUT:
                report = unpack(archive(), Path(directory))
            else:
                sys.stdout.buffer.writelines(archive())
                sys.stdout.buffer.flush()
        except BadArchive as error:
            raise FailedPrecondition(f"cannot extract an entry: {error}", reason="BadArchive") from None
        except CloudlessError as error:
            error.message += f"; {'the archive' if directory == _STDOUT else directory} is incomplete"
            raise
    for left_out in report.left_out if report else ():
        app.note(f"warning: skipped {left_out}")
    if damaged.files:
        _refuse_damaged(app, damaged, directory)
    return report


def _refuse_damaged(app: App, damaged: Damaged, directory: str) -> NoReturn:
    """Lists the damaged files, renames those not yet marked as damaged, and raises Corrupt."""
    from cloudless.backups.repository import damage

    for entry in damaged.files:
        app.note(f"damaged: {damage.shown(entry)}")
    for entry, name in damaged.unmarked:
        if directory == _STDOUT:
            app.note(
                f"warning: {damage.shown(entry)} keeps its name in the archive, which was written before the damage"
            )
        else:
            with contextlib.suppress(FileNotFoundError):  # skipped, as a name that Windows does not allow
                path = Path(directory, *map(os.fsdecode, entry.path[1:]))
                path.rename(path.with_name(os.fsdecode(name)))
    raise Corrupt(
        f"the snapshot is damaged: {counted(len(damaged.files), 'file')} could not be read in full; all others were "
        f"written to {'the archive' if directory == _STDOUT else directory}",
        reason="FilesDamaged",
        remedy="NAME.damaged has what is readable of each; `cloudlessctl backup verify` shows which snapshots share "
        "the damage",
    )


def unpack(archive: Iterable[bytes], directory: Path) -> Report:
    """Extracts a tar stream into a directory. Only root on Linux restores owners and exact attributes."""
    from cloudless.archive.unpacking import Owners, Unpacker
    from cloudless.ctl.commands.cp import by_path

    directory.mkdir(0o700, parents=True, exist_ok=True)
    with contextlib.ExitStack() as stack:
        unpacker: Unpacker | by_path.Unpacker
        if os.open not in os.supports_dir_fd:
            unpacker = by_path.Unpacker(str(directory), rename=None, only="")
        else:
            stack.callback(os.close, base := os.open(directory, os.O_RDONLY))
            exact = sys.platform == "linux" and os.geteuid() == 0
            owners, mask = (Owners.ARCHIVE, 0o7777) if exact else (Owners.PROCESS, 0o777)
            unpacker = Unpacker(base, owners=owners, mode_mask=mask, exact=exact)
        stack.callback(unpacker.abandon)
        for data in archive:
            unpacker.feed(data)
        return unpacker.finish()
