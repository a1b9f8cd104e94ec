"""Provides the boto3 client of `ls`, `cp` and `rm`. It reads nothing from `~/.aws`, and looks for no credentials."""

import contextlib
import os
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from cloudless.api.v1 import bucket_pb2
from cloudless.core.storage.bucket_access import CLI_KEY_NAME, REGION
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.commands.bucket import gateway
from cloudless.ctl.resources.bucket.resource import STUB
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, PermissionDenied, Unavailable
from cloudless.host.files import temporary_file

SCHEME: Final = "s3://"
CONNECTIONS: Final = 8
_NO_FILE: Final = (None, None, os.devnull, None)
_SESSION: Final = {"profile": (None, None, None, None), "config_file": _NO_FILE, "credentials_file": _NO_FILE}


class Location(NamedTuple):
    bucket: str
    key: str

    def __str__(self) -> str:
        return f"{SCHEME}{self.bucket}/{self.key}"

    @property
    def folder(self) -> str:
        """Returns the prefix of the keys below it, with a slash so that `2024` does not match `2024-old/a`."""
        return self.key if not self.key or self.key.endswith("/") else self.key + "/"


def location(text: str) -> Location:
    """Parses `s3://BUCKET/KEY`."""
    bucket, _, key = text.removeprefix(SCHEME).partition("/")
    if not bucket:
        raise usage(f"{text!r} names no bucket", "write s3://BUCKET/KEY")
    return Location(bucket, key)


@contextlib.contextmanager
def connected(app: App, places: Iterable[Location], *, endpoint: str) -> Iterator[Any]:
    """Provides an S3 client for the buckets of `places`, and turns its errors into CloudlessError."""

    for name in sorted({place.bucket for place in places}):
        STUB.get(app, app.namespace, name)  # a gateway would answer only AccessDenied for another namespace
    request = bucket_pb2.IssueBucketKeyRequest(namespace=app.namespace, all_buckets=True, name=CLI_KEY_NAME)
    access = gateway.obtain(app, request, endpoint=endpoint)
    with (
        temporary_file(access.bundle.encode()) as bundle,
        contextlib.closing(_client(access, bundle)) as client,
        translated(access.endpoint),
    ):
        yield client


def _client(access: gateway.GatewayAccess, bundle_file: str) -> Any:
    from botocore.config import Config
    from botocore.session import Session

    config = Config(
        s3={"addressing_style": "path"},
        signature_version="s3v4",
        defaults_mode="legacy",  # "auto", from the environment, would ask EC2's metadata service
        proxies={},
        connect_timeout=15,
        read_timeout=120,
        retries={"mode": "standard", "max_attempts": 5},
        max_pool_connections=2 * CONNECTIONS,
    )
    return Session(session_vars=_SESSION).create_client(
        "s3",
        region_name=REGION,
        endpoint_url=access.endpoint,
        aws_access_key_id=access.key.id,
        aws_secret_access_key=access.secret,
        verify=bundle_file,
        config=config,
    )


@contextlib.contextmanager
def translated(subject: object) -> Iterator[None]:
    """Turns the S3 client's errors in the block into a CloudlessError that names `subject`."""
    from botocore.exceptions import BotoCoreError, ClientError
    from s3transfer.exceptions import RetriesExceededError, S3DownloadFailedError

    try:
        yield
    except ClientError as error:
        raise _error_from_response(subject, error.response) from None
    except S3DownloadFailedError:
        raise FailedPrecondition(f"{subject} changed during the download", remedy="try again") from None
    except (BotoCoreError, RetriesExceededError) as error:
        cause = getattr(error, "last_exception", error)
        raise Unavailable(f"{subject}: {cause}", reason="GatewayUnreachable") from None


def _error_from_response(subject: object, response: Any) -> CloudlessError:
    status, error = response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0), response.get("Error", {})
    code = error.get("Code", "")
    if code in ("404", "NoSuchKey"):
        remedy = "`cloudlessctl bucket ls` lists objects; a folder needs --recursive"
        return NotFound(f"{subject} does not exist", reason="NoSuchKey", remedy=remedy)
    cls = {403: PermissionDenied, 404: NotFound, 503: Unavailable}.get(status, FailedPrecondition)
    return cls(f"{subject}: {error.get('Message') or code}", reason=code)


def pages(client: Any, operation: str, bucket: str, prefix: str, **more: Any) -> Iterator[Any]:
    yield from client.get_paginator(operation).paginate(Bucket=bucket, Prefix=prefix, **more)
