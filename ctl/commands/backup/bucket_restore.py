"""Restores the snapshot of a bucket through an S3 gateway. A label on the bucket lets an interrupted run continue."""

import contextlib
import itertools
import json
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Any, Final
from urllib.parse import quote, urlencode

from google.protobuf import json_format

from cloudless import wording
from cloudless.api.v1 import bucket_pb2
from cloudless.api.v1.convert import from_proto
from cloudless.backups.repository import object_list
from cloudless.backups.repository.catalog import Stored
from cloudless.backups.repository.manifest import damaged
from cloudless.backups.repository.object_list import Listed, Version
from cloudless.ctl.app import App
from cloudless.ctl.commands.bucket import s3_client
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.bucket.resource import STUB
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import CloudlessError, Corrupt, FailedPrecondition, NotFound
from cloudless.manifest.encode import encode
from cloudless.resources.bucket.model import ENABLED, BucketSpec
from cloudless.resources.bucket.public import is_open
from cloudless.resources.bucket.snapshots import RESTORING as RESTORING
from cloudless.wording import counted

PART_BYTES: Final = 16 * 2**20
_PARTS_MAX: Final = 10_000
_NAMED_MAX: Final = 20


def restore(app: App, stored: Stored, name: str, *, gateway: str) -> int:
    """Restores a snapshot into a new or empty bucket of this namespace. Returns the number of object versions."""
    root = stored.root()
    listed = object_list.read(stored.repository, root)
    try:
        saved = json_format.Parse(root.notes[object_list.SETTINGS], bucket_pb2.BucketSpec(), ignore_unknown_fields=True)
    except KeyError, ValueError, json_format.ParseError:
        raise damaged("it lacks the bucket's settings") from None
    _prepare(app, name, saved, stored.id)
    try:
        with s3_client.connected(app, [s3_client.Location(name, "")], endpoint=gateway) as client:
            present = Counter(
                version["Key"]
                for page in s3_client.pages(client, "list_object_versions", name, "")
                for version in (*page.get("Versions", ()), *page.get("DeleteMarkers", ()))
            )
            histories = (
                history[::-1] for history in object_list.histories(item for item in listed if not item[0].unreadable)
            )
            todo = [rest for items in histories if (rest := items[present[items[0].version.key] :])]
            pieces = (piece for history in todo for item in history for piece in item.pieces)
            contents = stored.repository.contents(pieces, root.locations)
            uploads = _Uploads(client, name, contents, present)
            taken = uploads.run(app, todo)
        if taken:
            raise FailedPrecondition(f"another client has written {taken[0]!r} meanwhile", reason="BucketInUse")
    except CloudlessError as error:
        error.message += f"; bucket {name} is incomplete until you restore snapshot {stored.id} again"
        raise
    bucket = STUB.get(app, app.namespace, name)
    bucket.metadata.labels.pop(RESTORING, None)
    bucket.spec.versioning = saved.versioning or bucket.spec.versioning
    STUB.put_metadata(app, bucket, bucket.metadata)
    if saved.HasField("snapshots") and not bucket.spec.HasField("snapshots"):
        app.note(f"note: bucket {name} has no snapshots of its own until you set its spec.snapshots")
    for line in omissions(saved, bucket):
        app.note(line)
    for version in uploads.damaged:
        app.note(f"damaged: {version.key!r}" + (f", version {version.version_id!r}" if saved.versioning else ""))
    if uploads.damaged:
        raise Corrupt(
            f"the snapshot is damaged: {counted(len(uploads.damaged), 'object')} could not be read in full; all others "
            f"were restored to bucket {name}",
            reason="FilesDamaged",
            remedy="`cloudlessctl backup restore-files` writes what is readable of them; or use an earlier snapshot",
        )
    refuse_incomplete(app, listed, "restored")
    return len(listed)


def forget_lost_objects(app: App, name: str, *, taken_at_ms: int, gateway: str) -> None:
    """Deletes the objects of a bucket whose nodes are lost, so that a snapshot can be restored into it.

    A key stays only if it has changed since the snapshot and is readable, as small objects are, which the control plane
    holds. Without a snapshot, `taken_at_ms` is 0, and every readable version stays.
    """
    with s3_client.connected(app, [s3_client.Location(name, "")], endpoint=gateway) as client:
        histories = defaultdict[str, list[Any]](list)
        for page in s3_client.pages(client, "list_object_versions", name, ""):
            for entry in (*page.get("Versions", ()), *page.get("DeleteMarkers", ())):
                histories[entry["Key"]].append(entry)

        def is_readable(version: Any) -> bool:
            """Returns whether the version's first byte can be read, in two attempts.

            An unreadable version is deleted, so an outage of the gateway raises instead of returning False.
            """
            named = {"Bucket": name, "Key": version["Key"], "VersionId": version["VersionId"]}
            for _ in range(2):
                with contextlib.suppress(CloudlessError), s3_client.translated(name):
                    client.get_object(**named, Range="bytes=0-0")["Body"].read()
                    return True
                with s3_client.translated(name):
                    client.head_object(**named)
            return False

        doomed, lost = list[dict[str, str]](), []
        for key, versions in histories.items():
            if max(version["LastModified"].timestamp() for version in versions) >= taken_at_ms // 1000:
                if not (
                    unreadable := [version for version in versions if version.get("Size") and not is_readable(version)]
                ):
                    continue
                lost.append(repr(key))
            doomed += (
                {"Key": key, "VersionId": version["VersionId"]} for version in (versions if taken_at_ms else unreadable)
            )
        if lost and taken_at_ms:
            app.note(f"warning: bucket {name} has lost what was written after its snapshot to {wording.listed(lost)}")
        elif lost:
            what = f"{counted(len(lost), 'object')}: {wording.listed(lost, _NAMED_MAX)}"
            app.note(f"warning: bucket {name} is exempt from snapshots, so it has lost {what}")
        for start in range(0, len(doomed), 1000):
            answer = client.delete_objects(Bucket=name, Delete={"Objects": doomed[start : start + 1000], "Quiet": True})
            for error in answer.get("Errors", ()):
                raise FailedPrecondition(f"cannot replace {error['Key']!r}: {error['Message']}", reason="BucketInUse")


def omissions(saved: bucket_pb2.BucketSpec, bucket: bucket_pb2.Bucket) -> Iterator[str]:
    """Yields warnings about the settings that the restored bucket lacks.

    The settings of an existing bucket are not overwritten: the saved ones could make it public, or expire its objects.
    """
    name, namespace = bucket.metadata.name, bucket.metadata.namespace
    wanted, present = (encode(from_proto(spec, BucketSpec)) for spec in (saved, bucket.spec))
    if other := {key: value for key, value in wanted.items() if key != "snapshots" and present.get(key) != value}:
        yield f"warning: bucket {name} existed, and keeps its own settings. These saved ones were not restored:"
        yield from (f"  {key}: {json.dumps(value)}" for key, value in other.items())
        yield f"hint: add them to its spec with `cloudlessctl edit bucket {name} -n {namespace}`"
    if is_open(saved.public_access) and not bucket.HasField("permissions"):
        yield "warning: a snapshot has no bucket policy and no ACLs, so what they made public is private now"
        yield (
            f"hint: with a key from `cloudlessctl bucket credentials --all-buckets -n {namespace}`, run "
            f"`aws s3api put-bucket-policy --bucket {name} --policy file://policy.json`, "
            "or `put-bucket-acl` and `put-object-acl` with `--acl public-read`"
        )


def refuse_incomplete(app: App, listed: Sequence[Listed], verb: str) -> None:
    """Names the objects that were unreadable when the snapshot was taken, and raises if there are any."""
    if missing := [version.key for version, _ in listed if version.unreadable]:
        for key in missing[:_NAMED_MAX]:
            app.note(f"warning: missing {key!r}")
        raise FailedPrecondition(
            f"{len(missing)} objects were unreadable when the snapshot was taken; all others were {verb}",
            reason="EntriesSkipped",
            remedy="look for them in an earlier snapshot from `cloudlessctl backup list`",
        )


def _prepare(app: App, name: str, saved: bucket_pb2.BucketSpec, snapshot_id: str) -> None:
    """Creates the bucket if needed and labels it as being restored. Raises if it has other objects.

    A new bucket gets the saved settings, except the schedule: its secret may not exist here.
    """
    try:
        bucket = STUB.get(app, app.namespace, name)
    except NotFound:
        bucket = bucket_pb2.Bucket(metadata={"name": name, "namespace": app.namespace}, spec=saved)
        bucket.spec.ClearField("snapshots")
    if (bucket.status.objects or bucket.status.versions) and bucket.metadata.labels.get(RESTORING) != snapshot_id:
        raise FailedPrecondition(
            f"bucket {name} is not empty", reason="BucketNotEmpty", remedy="restore into another one with --as NAME"
        )
    bucket.metadata.labels[RESTORING] = snapshot_id
    bucket.spec.versioning = ENABLED if saved.versioning else bucket.spec.versioning
    STUB.put_metadata(app, bucket, bucket.metadata)


class _UnreadableError(Exception):
    """A chunk of the object is missing or altered."""


class _Uploads:
    """Uploads the object versions of a snapshot to a bucket.

    `contents` has the pieces of all objects, in the order of their upload. `present` counts the versions by key.
    """

    def __init__(self, client: Any, bucket: str, contents: Iterator[bytes | None], present: Counter[str]) -> None:
        """Stores its arguments, and registers hooks on the client that pass stored headers unchanged."""
        self._client, self._bucket, self._contents, self._present = client, bucket, contents, present
        self._taken: list[str] = []
        self.damaged: list[Version] = []  # those that were left out
        for operation in ("PutObject", "CreateMultipartUpload"):  # botocore's own parameters refuse some stored values
            client.meta.events.register(f"provide-client-params.s3.{operation}", _keep_headers)
            client.meta.events.register(f"before-call.s3.{operation}", _add_headers)

    def run(self, app: App, histories: Sequence[Sequence[Listed]]) -> list[str]:
        """Uploads each history, oldest first. Returns the keys that another client created since `present` was read."""
        done_bytes, total_bytes = 0, sum(version.size for history in histories for version, _ in history)
        running: deque[Future[None]] = deque()
        with Progress(app) as line, ThreadPoolExecutor(s3_client.CONNECTIONS) as threads:

            def parts(listed: Listed) -> Iterator[bytes]:
                """Yields one version's data in upload parts, and shows progress. Raises if a piece is unreadable."""
                nonlocal done_bytes
                part, part_bytes = bytearray(), max(PART_BYTES, listed.version.size // _PARTS_MAX + 1)
                for number, _ in enumerate(listed.pieces, 1):
                    if len(part) >= part_bytes:
                        yield bytes(part)
                        part.clear()
                    if (data := next(self._contents)) is None:
                        deque(itertools.islice(self._contents, len(listed.pieces) - number), maxlen=0)
                        raise _UnreadableError
                    part += data
                    done_bytes += len(data)
                    line.show(f"{rough_bytes(done_bytes)} of {rough_bytes(total_bytes)}")
                yield bytes(part)

            for history in histories:
                for item in history:
                    body, first = parts(item), item is history[0] and not self._present[item.version.key]
                    try:
                        if len(history) == 1 and item.version.size <= PART_BYTES:
                            running.append(threads.submit(self._write, item.version, iter(list(body)), first=first))
                        else:
                            self._write(item.version, body, first=first)
                            deque(body, maxlen=0)
                    except _UnreadableError:
                        self.damaged.append(item.version)
                while len(running) > s3_client.CONNECTIONS:
                    running.popleft().result()
            for future in running:
                future.result()
        return self._taken

    def _write(self, version: Version, parts: Iterator[bytes], *, first: bool) -> None:
        """Uploads one version or delete marker. With `first`, a key that already exists is recorded as taken."""
        client, key = self._client, {"Bucket": self._bucket, "Key": version.key}
        if version.key in self._taken:
            return
        tags = {"x-amz-tagging": urlencode(version.tags, quote_via=quote)} if version.tags else {}
        headers, condition = version.headers | tags, {"IfNoneMatch": "*"} if first else {}
        try:
            with s3_client.translated(f"s3://{self._bucket}/{version.key}"):
                if not version.data_id:
                    client.delete_object(**key)
                elif version.size <= PART_BYTES:
                    client.put_object(**key, **condition, Body=next(parts), Headers=headers)
                else:
                    self._write_in_parts(key, parts, headers, condition)
        except CloudlessError as error:
            if error.reason != "PreconditionFailed":
                raise
            self._taken.append(version.key)

    def _write_in_parts(self, key: dict[str, str], parts: Iterator[bytes], headers: Any, condition: Any) -> None:
        """Uploads the parts as one conditional multipart upload, which it aborts on any failure."""
        client = self._client
        upload = key | {"UploadId": client.create_multipart_upload(**key, Headers=headers)["UploadId"]}
        try:
            stored = [
                {"PartNumber": number, "ETag": client.upload_part(**upload, PartNumber=number, Body=part)["ETag"]}
                for number, part in enumerate(parts, 1)
            ]
            client.complete_multipart_upload(**upload, **condition, MultipartUpload={"Parts": stored})
        except BaseException:
            with contextlib.suppress(CloudlessError), s3_client.translated(self._bucket):
                client.abort_multipart_upload(**upload)
            raise


def _keep_headers(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """Moves the `Headers` parameter into the request's context, before botocore validates the parameters."""
    context["stored_headers"] = params.pop("Headers", {})


def _add_headers(params: dict[str, Any], context: dict[str, Any], **_: Any) -> None:
    """Adds the headers that `_keep_headers` saved to the outgoing request."""
    # botocore extends Content-Encoding, and finds it only under that spelling.
    params["headers"].update({name.title(): value for name, value in context["stored_headers"].items()})
