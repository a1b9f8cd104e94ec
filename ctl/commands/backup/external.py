"""Defines the arguments that name an external bucket, and finds the snapshots in it."""

import contextlib
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import past_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant_and_age, local_time
from cloudless.errors import Corrupt, FailedPrecondition, InvalidArgument, NotFound
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.backups.control_plane.remote import Destination
    from cloudless.backups.repository.catalog import Stored

_FILE = options.PathType(dir_okay=False)
_UNREADABLE_REMEDY = "use the PASSWORD that the destination's secret had when the snapshots were taken"

Url = Annotated[str, typer.Argument(metavar="s3://BUCKET[/PREFIX]")]
Snapshot = Annotated[str, typer.Argument(metavar="SNAPSHOT")]
Endpoint = Annotated[str, typer.Option("--endpoint", metavar="URL", help="The S3 endpoint.")]
_CREDENTIALS = typer.Option(
    "--credentials-file",
    metavar="FILE",
    click_type=_FILE,
    help="Has the lines AWS_ACCESS_KEY_ID=, AWS_SECRET_ACCESS_KEY= and PASSWORD=.",
)
CredentialsFile = Annotated[Path, _CREDENTIALS]
OptionalCredentialsFile = Annotated[Path | None, _CREDENTIALS]
Region = Annotated[str, typer.Option("--region", metavar="REGION", help="The bucket's region.")]
CaFile = Annotated[
    Path | None, typer.Option("--ca-file", metavar="FILE", click_type=_FILE, help="The endpoint's CA certificate.")
]
IncludeDeleted = Annotated[
    bool,
    typer.Option("--include-deleted", help="Also read what versioning or Object Lock has kept after a deletion."),
]


def bucket_and_prefix(url: str) -> tuple[str, str]:
    """Splits an `s3://BUCKET/PREFIX` URL. Raises InvalidArgument."""
    bucket, _, prefix = url.removeprefix("s3://").partition("/")
    if not url.startswith("s3://") or not bucket:
        raise usage("the bucket must look like s3://BUCKET/PREFIX")
    return bucket, prefix


def destination(
    url: str, endpoint: str, credentials_file: Path, region: str, ca_file: Path | None, *, is_new: bool = False
) -> Destination:
    """Returns the destination that the flags name, or raises InvalidArgument. `is_new`: the password is chosen now."""
    from cloudless.backups.control_plane import remote

    bucket, prefix = bucket_and_prefix(url)
    try:
        return remote.destination(
            endpoint=endpoint,
            bucket=bucket,
            prefix=prefix,
            region=region,
            credentials_file=credentials_file,
            ca_file=ca_file,
        )
    except InvalidArgument as error:
        if error.reason == "WeakPassword" and not is_new:
            error.remedy = _UNREADABLE_REMEDY
        raise


def credentials(at: Destination) -> dict[str, bytes]:
    """Returns the destination's credentials as the entries of its secret."""
    values = {
        "AWS_ACCESS_KEY_ID": at.location.access_key_id,
        "AWS_SECRET_ACCESS_KEY": at.location.secret_access_key,
        "PASSWORD": at.password,
        "CA_PEM": at.location.ca_pem,
    }
    return {key: value.encode() for key, value in values.items() if value}


@contextlib.contextmanager
def snapshots(app: App, at: Destination, *, include_deleted: bool, until: str = "") -> Iterator[list[Stored]]:
    """Finds the bucket's snapshots, oldest first, and keeps them readable until the block ends.

    Raises unless at least one is readable. `until` is the value of --at.
    """
    until_ms = past_ms(until, "--at", now_ms=app.clock.now_ms())
    try:
        from cloudless.backups.repository import catalog
    except ModuleNotFoundError as error:
        raise FailedPrecondition(
            f"reading snapshots needs the package {error.name}", reason="FeatureMissing", remedy="use a 64-bit machine"
        ) from None
    from cloudless.s3.versions import open_directory

    with contextlib.closing(open_directory(replace(at.location, first_versions=include_deleted))) as objects:
        with Progress(app) as line:
            line.show(f"searching {objects.url}")
            found = catalog.find(objects, at.password, on_found=lambda count: line.show(f"found {count} snapshots"))
        if not found:
            deleted = "" if include_deleted else "; if they were deleted, try --include-deleted"
            remedy = f"use the bucket and the prefix of snapshots.destination{deleted}"
            raise NotFound(f"there is no snapshot at {objects.url}", reason="SnapshotNotFound", remedy=remedy)
        if all(stored.problem for stored in found):
            raise Corrupt(
                f"cannot read any snapshot at {objects.url}: the password is wrong, or {found[-1].problem}",
                reason="SnapshotCorrupt",
                remedy=_UNREADABLE_REMEDY,
            )
        yield _as_of(app, found, until_ms) if until_ms else found


def _as_of(app: App, found: list[Stored], until_ms: int) -> list[Stored]:
    """Returns the snapshots that the bucket had at `until_ms`. Raises NotFound if there are none."""
    from cloudless.backups.repository import points

    if not (earlier := points.as_of(found, until_ms)):
        raise NotFound(
            f"the bucket has nothing from before {local_time(until_ms)}",
            reason="SnapshotNotFound",
            remedy=f"its oldest snapshot is of {local_time(found[0].about.taken_at_ms)}; see `backup list`",
        )
    app.note(f"note: only what the bucket had at {local_time(until_ms)} is used")
    return earlier


def chosen(app: App, found: list[Stored], wanted: str, *, whole: bool = False) -> Stored:
    """Returns the snapshot that `wanted` names, and tells the user which one it is and how old.

    With `whole`, the copy of an app gives way to an older one if its snapshots have expired.
    """
    from cloudless.backups.repository import catalog, points

    stored = catalog.choose(found, wanted)
    if whole and "/" in wanted and (older := points.newest_whole(found, stored)) is not stored:
        app.note(f"warning: the later copy {stored.id} is skipped, because its snapshots have expired or are damaged")
        stored = older
    taken = instant_and_age(stored.about.taken_at_ms, app.clock.now_ms())
    app.note(f"using snapshot {stored.id} of {stored.source or 'an unknown volume'}, taken {taken}")
    if "/" in wanted and (unknown := sum(bool(other.problem and not other.source) for other in found)):
        app.note(f"warning: {counted(unknown, 'snapshot')} with another password or with damage may be newer")
    return stored


def data(stored: Stored) -> dict[str, Any]:
    """Returns a snapshot's fields for `-o json`. Without a description, its size and file count are null."""
    about = stored.about
    return {
        "id": stored.id,
        "name": about.name,
        "kind": about.kind,
        "namespace": about.namespace,
        "source": about.source,
        "fabric": about.fabric,
        "takenAtMs": about.taken_at_ms,
        "sizeBytes": about.size_bytes if stored.described else None,
        "files": about.files if stored.described else None,
        "unreadable": about.unreadable,
        "repository": stored.repository_id,
        "problem": stored.problem,
        "snapshots": [{"volume": part.volume, "id": part.root[: len(stored.id)]} for part in stored.parts],
    }
