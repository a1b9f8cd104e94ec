"""Provides a blocking client for a few objects in one bucket of any S3 endpoint.

It uses the endpoint and the keys that it is given, and nothing from the environment or from `~/.aws`, except proxy
variables. It needs only PutObject, GetObject, DeleteObject, ListObjectsV2 and multipart uploads, with path-style
addresses and without the newer checksum headers, which not every server accepts. Each upload has `Content-MD5`,
without which a bucket with Object Lock refuses it.
"""

import base64
import contextlib
import functools
import hashlib
import os
import ssl
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from types import SimpleNamespace
from typing import Any, Final
from urllib.parse import urlsplit

from cloudless.errors import (
    CloudlessError,
    Corrupt,
    FailedPrecondition,
    InvalidArgument,
    NotFound,
    PermissionDenied,
    Unavailable,
)
from cloudless.host.files import temporary_file
from cloudless.s3 import xml_documents as s3_xml

DEFAULT_REGION: Final = "us-east-1"
PART_BYTES: Final = 8 * 2**20
ANSWER_BYTES_MAX: Final = 8 * 2**20  # of anything but an object; a page of 1,000 encoded keys needs less than half
_READ_BYTES: Final = 2**20
_LISTED_MAX: Final = 10_000_000
_UNREACHABLE: Final = "check the endpoint's host and port, and that its server is running and reachable"
_NO_TLS: Final = "check the endpoint's port; if its server has no TLS, write http:// instead of https://"
_NOT_S3: Final = "the endpoint must be the URL of the S3 API, not of a web console, and without the bucket's name"


@dataclass(frozen=True, slots=True, kw_only=True)
class S3Location:
    endpoint: str
    bucket: str
    access_key_id: str
    secret_access_key: str = field(repr=False)
    prefix: str = ""  # a directory; slashes at its ends are optional
    region: str = ""
    ca_pem: str = ""  # empty: the system's CAs
    first_versions: bool = False  # for `versions.open_directory`


def check_endpoint(endpoint: str) -> None:
    """Raises InvalidArgument unless the endpoint is a plain http or https URL. The message does not repeat the value,
    which may hold a password."""
    with contextlib.suppress(ValueError):
        url = urlsplit(endpoint)
        plain = "@" not in url.netloc and not url.query and not url.fragment
        if url.scheme in ("http", "https") and url.hostname and url.port != 0 and plain:
            return
    raise InvalidArgument(
        "an S3 endpoint must be an http or https URL without credentials or a query",
        reason="BadEndpoint",
        remedy="write it like https://s3.example.com:9000",
    )


@functools.cache
def _loader() -> object:
    """Returns the shared botocore loader. It keeps the API's model, which takes about 20 MiB and would otherwise be
    read for each client."""
    from botocore.loaders import create_loader

    return create_loader()


def _session() -> Any:
    """Returns a botocore session that ignores profiles and the files in `~/.aws`."""
    import botocore.session

    nowhere = (None, None, os.devnull, None)
    session = botocore.session.Session(
        {"profile": (None, None, None, None), "config_file": nowhere, "credentials_file": nowhere}
    )
    session.register_component("data_loader", _loader())
    return session


class S3Directory:
    """Reads and writes the objects below a location's prefix. Safe to use from several threads.

    Every method raises Unavailable if a retry may succeed, and otherwise NotFound (NoSuchKey), PermissionDenied or
    FailedPrecondition.
    """

    _LISTING = ("list_objects_v2", "Contents")  # the operation, and the field of its pages

    def __init__(self, location: S3Location) -> None:
        """Validates the endpoint and the keys, and creates the botocore client without sending a request."""
        from botocore.config import Config  # slow to import, and most programs never get here

        check_endpoint(location.endpoint)
        if not location.access_key_id or not location.secret_access_key:
            raise InvalidArgument("the S3 access key ID or secret access key is empty", reason="NoCredentials")
        self._bucket = location.bucket
        self.prefix = f"{location.prefix.strip('/')}/".lstrip("/")
        self.url = f"{location.endpoint.rstrip('/')}/{self._bucket}/{self.prefix}"
        self.keeps_versions = False  # a deletion has only added a delete marker
        self._resources = contextlib.ExitStack()
        local = urlsplit(location.endpoint).hostname in ("127.0.0.1", "::1", "localhost")
        config = Config(
            signature_version="s3v4",
            s3={"addressing_style": "path", "payload_signing_enabled": True},
            request_checksum_calculation="when_required",
            response_checksum_validation="when_required",
            retries={"mode": "standard", "total_max_attempts": 2},
            defaults_mode="legacy",  # "auto" would ask the metadata service of EC2
            connect_timeout=15,
            read_timeout=120,
            proxies={} if local else None,
        )
        with self._translated("connect to"):
            self._client = _session().create_client(
                "s3",
                endpoint_url=location.endpoint,
                region_name=location.region or DEFAULT_REGION,
                aws_access_key_id=location.access_key_id,
                aws_secret_access_key=location.secret_access_key,
                verify=self._ca_file(location.ca_pem) or True,
                config=config,
            )
        self._resources.callback(self._client.close)
        self._client.meta.events.register("before-send.s3", self._send)
        pools = self._client._endpoint.http_session._pool_classes_by_scheme
        pools.update({scheme: _leaving_errors_unread(pool) for scheme, pool in pools.items()})

    def close(self) -> None:
        self._resources.close()

    def put(self, name: str, data: bytes) -> None:
        with self._translated("write", name):
            self._client.put_object(**self._key(name), Body=data, ContentMD5=_md5(data))

    def upload(self, name: str, pieces: Iterable[bytes]) -> None:
        """Stores an object of up to 78 GiB in constant memory, whole or not at all."""
        parts = _parts(pieces)
        part, following = next(parts), next(parts, b"")
        if not following:
            self.put(name, part)
            return
        with self._translated("write", name):
            upload = self._key(name) | {"UploadId": self._client.create_multipart_upload(**self._key(name))["UploadId"]}
            try:
                stored: list[dict[str, Any]] = []
                while part:
                    number = len(stored) + 1
                    sent = self._client.upload_part(**upload, PartNumber=number, Body=part, ContentMD5=_md5(part))
                    stored.append({"PartNumber": number, "ETag": sent["ETag"]})
                    part, following = following, next(parts, b"")
                self._client.complete_multipart_upload(**upload, MultipartUpload={"Parts": stored})
            except BaseException:
                with contextlib.suppress(CloudlessError), self._translated("abort", name):
                    self._client.abort_multipart_upload(**upload)
                raise

    def get(self, name: str, *, bytes_max: int, offset: int | None = None) -> bytes:
        """Returns the object, or `bytes_max` bytes of it from `offset`. Raises Corrupt if the answer is longer."""
        ranged = {} if offset is None else {"Range": f"bytes={offset}-{offset + bytes_max - 1}"}
        data = bytearray()
        for piece in self.download(name, **ranged):
            data += piece
            if len(data) > bytes_max:
                raise Corrupt(f"{self.url}{name} is longer than expected", reason="ObjectTooLong")
        return bytes(data)

    def download(self, name: str, **options: str) -> Iterator[bytes]:
        """Yields the object's content in chunks."""
        with self._translated("read", name):
            body = self._client.get_object(**self._key(name), **options)["Body"]
            with contextlib.closing(body):
                yield from body.iter_chunks(_READ_BYTES)

    def delete(self, name: str) -> None:
        """Deletes an object, and notes in `keeps_versions` if that only added a delete marker. Idempotent."""
        with contextlib.suppress(NotFound), self._translated("delete", name):
            if self._client.delete_object(**self._key(name)).get("DeleteMarker"):
                self.keeps_versions = True

    def lifecycle_rules(self) -> list[dict[str, object]]:
        """Returns the bucket's lifecycle rules. Needs GetBucketLifecycleConfiguration."""
        try:
            with self._translated("read the lifecycle rules of"):
                return list(self._client.get_bucket_lifecycle_configuration(Bucket=self._bucket).get("Rules", ()))
        except FailedPrecondition as error:
            if error.reason != "NoSuchLifecycleConfiguration":
                raise
            return []

    def sizes(self, prefix: str = "") -> dict[str, int]:
        """Returns the sizes of the objects whose names start with `prefix`, by name."""
        with self._translated("list"):
            return {name: entry["Size"] for name, entry in self._listed(prefix)}

    def times(self, prefix: str = "") -> dict[str, int]:
        """Returns when each object whose name starts with `prefix` was written, in ms, by name; 0: unknown."""
        return {name: written_at_ms for name, (_, written_at_ms) in self.stamps(prefix).items()}

    def stamps(self, prefix: str = "") -> dict[str, tuple[int, int]]:
        """Returns the results of `sizes` and `times` from one listing."""
        with self._translated("list"):
            return {
                name: (entry["Size"], int(entry["LastModified"].timestamp() * 1000) if "LastModified" in entry else 0)
                for name, entry in self._listed(prefix)
            }

    def directories(self, prefix: str = "") -> list[str]:
        """Returns the directories directly below `prefix`, each with a final slash. `prefix` is empty or ends with a
        slash."""
        with self._translated("list"):
            found = (entry for page in self._pages(prefix, Delimiter="/") for entry in page.get("CommonPrefixes", ()))
            return sorted({entry["Prefix"].removeprefix(self.prefix) for entry in found})

    def _listed(self, prefix: str) -> Iterator[tuple[str, dict[str, Any]]]:
        """Yields the relative name and listing entry of each object with the prefix."""
        for page in self._pages(prefix):
            yield from ((entry["Key"].removeprefix(self.prefix), entry) for entry in page.get(self._LISTING[1], ()))

    def _pages(self, prefix: str, **options: str) -> Iterator[dict[str, Any]]:
        """Yields the pages of a listing below the prefix, and raises if there are too many objects."""
        paginator, count = self._client.get_paginator(self._LISTING[0]), 0
        for page in paginator.paginate(Bucket=self._bucket, Prefix=self.prefix + prefix, **options):
            count += max(1, len(page.get(self._LISTING[1], ())) + len(page.get("CommonPrefixes", ())))
            if count > _LISTED_MAX:
                raise FailedPrecondition(f"{self.url} has more than {_LISTED_MAX} objects", reason="TooManyObjects")
            yield page

    def _send(self, request: Any, **_: object) -> object:
        """Replaces botocore's sender, which would read a response of any size and pass it to ElementTree."""
        from botocore import awsrequest, exceptions, parsers
        from urllib3.exceptions import HTTPError

        wants_object, request.stream_output = request.stream_output, True
        response = self._client._endpoint.http_session.send(request)
        if wants_object and response.status_code < 300:
            return response
        try:
            body = response.raw.read(ANSWER_BYTES_MAX + 1)
            body += response.raw.read(1)  # only this read notices a body that was cut off
            if len(body) > ANSWER_BYTES_MAX:
                response.raw.close()
                raise s3_xml.MalformedXml("it is too long")
            if body:
                s3_xml.parse(body)
        except HTTPError as error:
            raise exceptions.ConnectionClosedError(error=error, endpoint_url=request.url) from None
        except s3_xml.MalformedXml as error:
            if response.status_code < 300:
                raise parsers.ResponseParserError(str(error)) from None
            body = b""  # such as a proxy's error page: the status says enough
        raw = SimpleNamespace(stream=lambda: [body])
        return awsrequest.AWSResponse(response.url, response.status_code, response.headers, raw)

    def _key(self, name: str) -> dict[str, str]:
        """Returns the `Bucket` and `Key` arguments of a request for this object."""
        return {"Bucket": self._bucket, "Key": self.prefix + name}

    def _ca_file(self, ca_pem: str) -> str | None:
        """Returns the path of a file with these CA certificates, or of the system's if `ca_pem` is empty."""
        if not ca_pem:
            return ssl.get_default_verify_paths().cafile
        # botocore takes only a path. Where possible the file is unnamed, so a killed process leaves nothing behind.
        if not os.path.isdir("/proc/self/fd"):
            return self._resources.enter_context(temporary_file(ca_pem.encode()))
        file = self._resources.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
        file.write(ca_pem.encode())
        file.flush()
        return f"/proc/self/fd/{file.fileno()}"

    @contextlib.contextmanager
    def _translated(self, verb: str, name: str = "") -> Iterator[None]:
        """Converts botocore's errors in the block to CloudlessErrors that begin with "cannot VERB URL"."""
        from botocore import exceptions, parsers

        failed = f"cannot {verb} {self.url}{name}"
        try:
            yield
        except exceptions.ClientError as error:
            raise _refusal(failed, error.response) from None
        except exceptions.SSLError as error:
            cause = error.kwargs.get("error")
            if "CERTIFICATE_VERIFY_FAILED" not in str(cause):
                raise Unavailable(f"{failed}: {cause}", reason="EndpointUnreachable", remedy=_NO_TLS) from None
            raise FailedPrecondition(
                f"{failed}: {cause}", reason="EndpointUntrusted", remedy="provide the CA certificate of the endpoint"
            ) from None
        except exceptions.ParamValidationError, exceptions.InvalidRegionError, ValueError:
            # Omit their text, which may quote a header with the access key.
            raise FailedPrecondition(
                f"{failed}: the bucket name, region or access key is malformed", reason="BadDestination"
            ) from None
        except parsers.ResponseParserError, KeyError:
            raise FailedPrecondition(
                f"{failed}: the response is not from an S3 server", reason="NotS3", remedy=_NOT_S3
            ) from None
        except exceptions.BotoCoreError as error:
            raise Unavailable(
                f"{failed}: {type(error).__name__}", reason="EndpointUnreachable", remedy=_UNREACHABLE
            ) from None


@functools.cache
def _leaving_errors_unread(pool: Any) -> type:
    """Extends a class of connection pools. botocore would stream an error's body of any size into memory."""

    class Pool(pool):  # type: ignore[misc]
        def urlopen(self, *arguments: object, **options: object) -> object:
            response = super().urlopen(*arguments, **options)
            if response.status >= 300:
                response.stream = tuple  # `_send` reads it, within a limit
            return response

    return Pool


def _refusal(failed: str, response: dict[str, Any]) -> CloudlessError:
    """Returns the CloudlessError for an S3 error response. `failed` begins its message."""
    status, said = response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0), response.get("Error", {})
    code = "".join(filter(str.isalnum, str(said.get("Code", status))))[:64]
    message = f"{failed}: {code}: {''.join(filter(str.isprintable, str(said.get('Message', ''))))[:300]}"
    if code == "NoSuchKey":
        return NotFound(message, reason=code)
    if code == "NoSuchBucket":
        return FailedPrecondition(message, reason=code, remedy="check the bucket's name, or create the bucket")
    if status in (401, 403):
        return PermissionDenied(message, reason="AccessDenied", remedy="check the access key and its permissions")
    if status in (408, 429, 500, 502, 503, 504) or code == "RequestTimeout":
        return Unavailable(message, reason="EndpointUnavailable")
    if not code[:1].isalpha():  # an S3 server names its errors
        return FailedPrecondition(message, reason="EndpointRefused", remedy=_NOT_S3)
    if code in ("PermanentRedirect", "AuthorizationHeaderMalformed"):
        return FailedPrecondition(message, reason=code, remedy="use the endpoint and the region of this bucket")
    return FailedPrecondition(message, reason=code)


def _md5(data: bytes) -> str:
    return base64.b64encode(hashlib.md5(data, usedforsecurity=False).digest()).decode()


def _parts(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Regroups the pieces into parts of equal size, as some servers demand; the last is shorter, and may be empty."""
    pending = bytearray()
    for piece in pieces:
        pending += piece
        while len(pending) >= PART_BYTES:
            yield bytes(pending[:PART_BYTES])
            del pending[:PART_BYTES]
    yield bytes(pending)
