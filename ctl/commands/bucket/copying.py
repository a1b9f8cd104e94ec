"""Implements `bucket cp`, which copies files and objects."""

import errno
import os
import stat
import sys
from collections.abc import Iterator
from functools import partial
from types import SimpleNamespace
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.bucket import gateway, local_files
from cloudless.ctl.commands.bucket.s3_client import SCHEME, Location, connected, location, pages, translated
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import NotFound
from cloudless.host import portable

if TYPE_CHECKING:
    from cloudless.ctl.commands.bucket.transfers import Job, Transfers

STREAM: Final = "-"
_HEADERS: Final = (
    "CacheControl",
    "ContentDisposition",
    "ContentEncoding",
    "ContentLanguage",
    "ContentType",
    "Metadata",
)
_Path = options.PathType(allow_dash=True, readable=False)


@command("cp")
def cp(
    app: App,
    *,
    source: Annotated[str, typer.Argument(metavar="SOURCE", click_type=_Path)],
    target: Annotated[str, typer.Argument(metavar="TARGET", click_type=_Path)],
    recursive: Annotated[
        bool, typer.Option("-r", "--recursive", help="Copy the contents of a directory or folder.")
    ] = False,
    endpoint: gateway.Endpoint = "",
) -> int:
    """Copy files to a bucket, objects to files, or objects to objects.

    An object is s3://BUCKET/KEY, and - is stdin or stdout. A target that is a directory or ends in / gets the name of
    the source. Existing files and objects are replaced. --recursive skips symbolic links.

    \b
    cloudlessctl bucket cp cat.jpg s3://photos/pets/
    cloudlessctl bucket cp -r s3://photos/pets ./pets
    pg_dump shop | cloudlessctl bucket cp - s3://backups/shop.sql
    """
    origin, goal = (location(text) if text.startswith(SCHEME) else None for text in (source, target))
    _check(source, target, origin, goal, recursive=recursive)
    from cloudless.ctl.commands.bucket.transfers import Transfers

    with connected(app, filter(None, (origin, goal)), endpoint=endpoint) as client:
        transfers = Transfers(app, client, keep_going=recursive)
        with transfers.running():
            if origin is None:
                assert goal is not None
                _upload(transfers, source, goal, recursive=recursive)
            else:
                for job, place, relative in _objects(client, origin, recursive=recursive):
                    if goal is not None:
                        key = goal.folder + relative if recursive or _is_folder(goal) else goal.key
                        transfers.add(job, partial(_copy, transfers, place, Location(goal.bucket, key)))
                    else:
                        inside = recursive or target.endswith("/") or (target != STREAM and os.path.isdir(target))
                        job.name += f" to {'stdout' if target == STREAM else target}"
                        transfers.add(job, partial(_download, transfers, place, target, relative if inside else None))
    failed = f"; {transfers.failed} failed" if transfers.failed else ""
    count = f"{transfers.copied} object{'' if transfers.copied == 1 else 's'}"
    app.note(f"copied {count} ({rough_bytes(transfers.copied_bytes)}){failed}")
    return 1 if transfers.failed else 0


def _check(source: str, target: str, origin: Location | None, goal: Location | None, *, recursive: bool) -> None:
    """Raises if the source, the target and --recursive do not make a valid copy."""
    if origin is None and goal is None:
        raise usage("neither path is in a bucket", "write s3://BUCKET/KEY")
    if recursive and STREAM in (source, target):
        raise usage("--recursive cannot be used with -")
    if origin is not None and not recursive and _is_folder(origin):
        raise usage(f"{origin} is a folder", "add --recursive")
    if origin and goal and recursive and origin.bucket == goal.bucket and goal.folder.startswith(origin.folder):
        raise usage(f"cannot copy {origin} into itself")
    if source == STREAM and goal is not None and _is_folder(goal):
        raise usage("stdin has no name", f"give a whole key, such as {goal}NAME")
    if origin is None and source != STREAM:
        if not os.path.exists(source):
            raise NotFound(f"{source} does not exist", reason="FileNotFound")
        if os.path.isdir(source) != recursive:
            what, remedy = ("not a", "leave out") if recursive else ("a", "add")
            raise usage(f"{source} is {what} directory", f"{remedy} --recursive")


def _is_folder(place: Location) -> bool:
    return place.key == place.folder


def _upload(transfers: Transfers, source: str, goal: Location, *, recursive: bool) -> None:
    """Queues the upload of a file, of stdin, or of every file below a directory."""
    from cloudless.ctl.commands.bucket.transfers import Job

    def unreadable(error: OSError) -> None:
        """Reports an error of the directory walk as a failed transfer of that path."""
        with transfers.reporting(error.filename):
            raise error

    if not recursive:
        key = goal.key + os.path.basename(source) if _is_folder(goal) else goal.key
        transfers.add(Job(source), partial(_send, transfers, Location(goal.bucket, key), only_files=False))
        return
    for path, relative in local_files.walk(source, unreadable):
        place = Location(goal.bucket, goal.folder + relative)
        transfers.add(Job(path), partial(_send, transfers, place, only_files=True))


def _send(transfers: Transfers, place: Location, job: Job, *, only_files: bool) -> object:
    """Starts the upload of one file or stdin and returns its future, or None if the file is skipped."""
    import mimetypes

    if only_files and not stat.S_ISREG(os.lstat(job.name).st_mode):
        transfers.note(f"skipped {job.name}: not a regular file")
        return None
    if any("\udc80" <= character <= "\udcff" for character in place.key):
        raise OSError(errno.EILSEQ, "a key must be valid UTF-8")
    body: Any
    if job.name == STREAM:
        body = SimpleNamespace(read=sys.stdin.buffer.read)
    else:
        flags = os.O_RDONLY | (portable.O_NOFOLLOW if only_files else 0)
        body = job.resources.enter_context(open(os.open(job.name, flags), "rb"))  # noqa: SIM115
        job.size_bytes = os.fstat(body.fileno()).st_size
        if not job.size_bytes:  # pipes and files in /proc report size 0 but have content
            body = SimpleNamespace(read=body.read)
    content_type, encoding = mimetypes.guess_type("/" + place.key)
    headers = {"ContentType": content_type} if content_type and not encoding else {}
    return transfers.manager.upload(body, place.bucket, place.key, headers, [job])


def _objects(client: Any, origin: Location, *, recursive: bool) -> Iterator[tuple[Job, Location, str]]:
    """Yields the job, location and source-relative key of each object."""
    from cloudless.ctl.commands.bucket.transfers import Job

    if not recursive:
        with translated(origin):
            head = client.head_object(Bucket=origin.bucket, Key=origin.key)
        yield Job(str(origin), head["ContentLength"], head["ETag"]), origin, origin.key.rpartition("/")[2]
        return
    found = False
    for page in pages(client, "list_objects_v2", origin.bucket, origin.folder):
        for entry in page.get("Contents", ()):
            found, place = True, Location(origin.bucket, entry["Key"])
            if place.key != origin.folder or entry["Size"]:
                yield Job(str(place), entry["Size"], entry["ETag"]), place, place.key.removeprefix(origin.folder)
    if origin.key and not found:
        raise NotFound(f"there are no objects in {Location(origin.bucket, origin.folder)}", reason="NoSuchKey")


def _download(transfers: Transfers, place: Location, target: str, relative: str | None, job: Job) -> object:
    """Starts the download of one object and returns its future, or None for a directory marker.

    If `relative` is None, `target` is the file. Otherwise the file is at `relative` below `target`.
    """
    file: Any
    if relative is not None and relative.endswith("/") and not job.size_bytes:  # a directory marker
        local_files.make_directory(target, relative[:-1])
        return None
    if target == STREAM:
        file, job.commit = SimpleNamespace(write=sys.stdout.buffer.write), sys.stdout.buffer.flush
    else:
        opening = local_files.to_path(target) if relative is None else local_files.below(target, relative)
        file, job.commit = job.resources.enter_context(opening)
    return transfers.manager.download(place.bucket, place.key, file, None, [job])


def _copy(transfers: Transfers, place: Location, goal: Location, job: Job) -> object:
    """Starts the copy of one object to another, and returns its future."""
    from cloudless.ctl.commands.bucket.transfers import PART_BYTES

    headers = {}
    if (job.size_bytes or 0) >= PART_BYTES:  # a copy in parts is a new upload, which inherits nothing
        head = transfers.client.head_object(Bucket=place.bucket, Key=place.key)
        headers = {name: head[name] for name in _HEADERS if name in head}
    return transfers.manager.copy({"Bucket": place.bucket, "Key": place.key}, goal.bucket, goal.key, headers, [job])
