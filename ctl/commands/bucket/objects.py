"""Implements `bucket ls` and `bucket rm`."""

from collections.abc import Iterator
from typing import Annotated, Any

import typer

from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.bucket import gateway
from cloudless.ctl.commands.bucket.s3_client import Location, connected, location, pages, translated
from cloudless.ctl.output import formats, table
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import FailedPrecondition, NotFound


@command("ls")
def ls(
    app: App,
    *,
    path: Annotated[str, typer.Argument(metavar="s3://BUCKET[/PREFIX]")],
    recursive: Annotated[bool, typer.Option("-r", "--recursive", help="List the objects in folders too.")] = False,
    endpoint: gateway.Endpoint = "",
    format: options.DataOutput = "table",
    no_headers: options.NoHeaders = False,
) -> None:
    """List the objects and folders whose keys start with a prefix. `bucket list` lists the buckets.

    \b
    cloudlessctl bucket ls s3://photos
    cloudlessctl bucket ls s3://photos/2024/ --recursive
    """
    place, count = location(path), 0
    with connected(app, [place], endpoint=endpoint) as client, translated(place):
        items = _listing(client, place, recursive=recursive)
        if format != "table":
            formats.print_data(app, format, {"items": list(items)})
            return
        # Fixed widths, so that a long listing is printed as it arrives.
        for count, item in enumerate(items, 1):
            if count == 1 and not no_headers:
                app.print(f"{'MODIFIED':<20}   {'SIZE':>7}   KEY")
            size = rough_bytes(item["sizeBytes"]) if "sizeBytes" in item else "-"
            app.print(f"{item.get('modifiedAt', '-'):<20}   {size:>7}   {table.safe(item['key'])}")
    if not count:
        app.note("No objects found.")


def _listing(client: Any, place: Location, *, recursive: bool) -> Iterator[dict[str, Any]]:
    """Yields a dictionary for each object, and each folder unless recursive, sorted within each page."""
    for page in pages(client, "list_objects_v2", place.bucket, place.key, **({} if recursive else {"Delimiter": "/"})):
        items = [{"key": entry["Prefix"], "folder": True} for entry in page.get("CommonPrefixes", ())]
        for entry in page.get("Contents", ()):
            modified, etag = instant(int(entry["LastModified"].timestamp()) * 1000), entry["ETag"].strip('"')
            items.append({"key": entry["Key"], "sizeBytes": entry["Size"], "modifiedAt": modified, "etag": etag})
        yield from sorted(items, key=lambda item: item["key"])


@command("rm")
def rm(
    app: App,
    *,
    paths: Annotated[tuple[str, ...], typer.Argument(metavar="s3://BUCKET/KEY...")],
    recursive: Annotated[
        bool, typer.Option("-r", "--recursive", help="Delete a folder, or a whole bucket's objects.")
    ] = False,
    all_versions: Annotated[
        bool, typer.Option("--all-versions", help="Also destroy earlier versions and incomplete uploads.")
    ] = False,
    endpoint: gateway.Endpoint = "",
) -> None:
    """Delete objects. A bucket with versioning keeps their versions, unless you give --all-versions.

    \b
    cloudlessctl bucket rm s3://photos/pets/cat.jpg
    cloudlessctl bucket rm s3://photos/2019 --recursive
    """
    places, total = [location(path) for path in paths], 0
    if whole := next((place for place in places if not place.key and not recursive), None):
        raise usage(f"{whole} names no object", "add --recursive to delete all objects of the bucket")
    with connected(app, places, endpoint=endpoint) as client, Progress(app) as progress:
        for place in places:
            before = total
            with translated(place):
                for batch in _deletion_batches(client, place, recursive=recursive, all_versions=all_versions):
                    _delete(client, place.bucket, batch)
                    total += len(batch)
                    progress.show(f"{total} deleted")
                aborted = all_versions and _abort_uploads(client, place, recursive=recursive)
            if total == before and place.key and not aborted:
                missing = Location(place.bucket, place.folder) if recursive else place
                raise NotFound(f"{missing} does not exist", reason="NoSuchKey")
    app.print(f"deleted {total} {'version' if all_versions else 'object'}{'' if total == 1 else 's'}")


def _deletion_batches(
    client: Any, place: Location, *, recursive: bool, all_versions: bool
) -> Iterator[list[dict[str, str]]]:
    """Yields the objects to delete, in batches of at most 1,000."""
    if all_versions:
        for page in pages(client, "list_object_versions", place.bucket, place.folder if recursive else place.key):
            found = (*page.get("Versions", ()), *page.get("DeleteMarkers", ()))
            wanted = [entry for entry in found if recursive or entry["Key"] == place.key]
            yield [{"Key": entry["Key"], "VersionId": entry["VersionId"]} for entry in wanted]
            if len(wanted) < len(found):
                return
    elif recursive:
        for page in pages(client, "list_objects_v2", place.bucket, place.folder):
            yield [{"Key": entry["Key"]} for entry in page.get("Contents", ())]
    else:
        client.head_object(Bucket=place.bucket, Key=place.key)  # S3 reports success for a mistyped key
        yield [{"Key": place.key}]


def _delete(client: Any, bucket: str, batch: list[dict[str, str]]) -> None:
    """Deletes the listed objects, unprintable keys one by one; raises FailedPrecondition if any stays."""
    plain = []
    for entry in batch:
        if entry["Key"].isprintable():
            plain.append(entry)
        else:  # XML cannot carry most control characters
            client.delete_object(Bucket=bucket, **entry)
    answer = client.delete_objects(Bucket=bucket, Delete={"Objects": plain, "Quiet": True}) if plain else {}
    if errors := answer.get("Errors"):
        first = errors[0]
        raise FailedPrecondition(
            f"{len(errors)} not deleted; {Location(bucket, first['Key'])}: {first.get('Message') or first['Code']}",
            reason=first["Code"],
        )


def _abort_uploads(client: Any, place: Location, *, recursive: bool) -> int:
    """Aborts the unfinished multipart uploads of the key or below the folder, and returns their count."""
    count = 0
    for page in pages(client, "list_multipart_uploads", place.bucket, place.folder if recursive else place.key):
        for upload in page.get("Uploads", ()):
            if recursive or upload["Key"] == place.key:
                client.abort_multipart_upload(Bucket=place.bucket, Key=upload["Key"], UploadId=upload["UploadId"])
                count += 1
    return count
