"""Implements `bucket credentials`, `bucket keys` and `bucket revoke`."""

import hashlib
import shlex
from pathlib import Path
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import bucket_pb2
from cloudless.core.storage.bucket_access import REGION
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.bucket import gateway
from cloudless.ctl.output import formats
from cloudless.ctl.output.times import age, instant
from cloudless.errors import FailedPrecondition

_Bucket = Annotated[str, typer.Argument(metavar="[BUCKET]", autocompletion=options.names_of("bucket"))]


@command("credentials")
def credentials(
    app: App,
    *,
    bucket: _Bucket = "",
    all_buckets: Annotated[
        bool, typer.Option("--all-buckets", help="For every bucket of the namespace; may create and delete buckets.")
    ] = False,
    read_only: Annotated[bool, typer.Option("--read-only", help="May only read and list objects.")] = False,
    name: Annotated[
        str, typer.Option("--name", metavar="NAME", help="Key name, so that you can revoke it separately.")
    ] = "default",
    endpoint: gateway.Endpoint = "",
    ca_file: Annotated[
        str, options.path("--ca-file", help="Where to write the trust bundle.  [default: beside the contexts file]")
    ] = "",
    format: Annotated[str, options.output("env", "json", "yaml")] = "env",
) -> None:
    """Print the endpoint and an access key for S3 clients.

    The first call creates the key, and later ones return it again. It works while you are an operator of the namespace.
    If you use a token or a login, the key expires with it.

    \b
    eval "$(cloudlessctl bucket credentials photos -o env)"
    aws s3 sync ./photos s3://photos
    cloudlessctl bucket credentials photos --read-only --name tv -o json
    """
    if bool(bucket) == all_buckets:
        raise usage("give either a bucket or --all-buckets")
    request = bucket_pb2.IssueBucketKeyRequest(
        namespace=app.namespace, bucket=bucket, all_buckets=all_buckets, read_only=read_only, name=name
    )
    access = gateway.obtain(app, request, endpoint=endpoint)
    key, bundle_file = (
        access.key,
        "" if access.public and not ca_file else str(_write_bundle(app, access.bundle, ca_file)),
    )
    if format != "env":
        found = {"secretAccessKey": access.secret, "endpointUrl": access.endpoint, "region": REGION}
        formats.print_data(app, format, _plain(key) | found | {"caBundle": bundle_file})
        return
    if key.expires_at_ms:
        app.note(f"# access key {key.id} expires with your token, at {instant(key.expires_at_ms)}")
    variables = {
        "AWS_ACCESS_KEY_ID": key.id,
        "AWS_SECRET_ACCESS_KEY": access.secret,
        "AWS_ENDPOINT_URL": access.endpoint,
        "AWS_REGION": REGION,
        "AWS_CA_BUNDLE": bundle_file,
    }
    for variable, value in variables.items():
        app.print(f"export {variable}={shlex.quote(value)}" if value else f"unset {variable}")


def _write_bundle(app: App, bundle: str, given: str) -> Path:
    """Writes the trust bundle to `given`, or beside the contexts file, and returns its path.

    The default file is named after its content, so the files of several fabrics never replace each other.
    """
    from cloudless.ctl.commands.bucket.local_files import to_path

    data = bundle.encode()
    path = Path(given or app.config_path.parent / f"ca-{hashlib.sha256(data).hexdigest()[:12]}.pem").absolute()
    try:
        if not (path.is_file() and path.read_bytes() == data):
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with to_path(str(path)) as target:
                target.file.write(data)
                target.commit()
    except OSError as error:
        raise FailedPrecondition(
            f"cannot write the trust bundle to {path}: {error.strerror}",
            reason="CannotWrite",
            remedy="choose another place with --ca-file",
        ) from None
    return path


@command("keys")
def keys(
    app: App, *, bucket: _Bucket = "", format: options.DataOutput = "table", no_headers: options.NoHeaders = False
) -> None:
    """List access keys, without their secrets.

    `ls`, `cp` and `rm` use a key named cloudlessctl. The keys of replicas are not listed. A key is inactive if its
    token has expired or was revoked, or its owner is no longer an operator.

    \b
    cloudlessctl bucket keys photos
    """
    request = bucket_pb2.ListBucketKeysRequest(namespace=app.namespace, bucket=bucket)
    answer, now_ms = rpc.ListBucketKeys(app.client, request), app.clock.now_ms()
    found, inactive = answer.keys, set(answer.inactive_ids)
    values = (_plain(key) | {"active": key.id not in inactive} for key in found)
    header = ("ID", "BUCKET", "ACCESS", "NAME", "OWNER", "EXPIRES", "AGE")
    rows = [_row(key, now_ms, active=key.id not in inactive) for key in found]
    formats.print_list(app, format, values, header, rows, empty="No access keys found.", no_headers=no_headers)


@command("revoke")
def revoke(app: App, *, ids: Annotated[tuple[str, ...], typer.Argument(metavar="ID...")]) -> None:
    """Revoke access keys, and the URLs that they signed. Revoking someone else's key needs the admin role.

    \b
    cloudlessctl bucket revoke CLKJ4QX7A2MZP5RT6WBN
    """
    for key_id in ids:
        request = bucket_pb2.RevokeBucketKeyRequest(namespace=app.namespace, id=key_id)
        rpc.RevokeBucketKey(app.client, request)
        app.print(f"access key {key_id} revoked")


def _row(key: bucket_pb2.BucketKey, now_ms: int, *, active: bool) -> tuple[str, ...]:
    access = "inactive" if not active else "read-only" if key.read_only else "read-write"
    expires = instant(key.expires_at_ms) if key.expires_at_ms else "never"
    return key.id, key.bucket or "*", access, key.name, key.owner, expires, age(key.created_at_ms, now_ms)


def _plain(key: bucket_pb2.BucketKey) -> dict[str, object]:
    """Returns the access key's fields, without its secret, as a dictionary for JSON or YAML."""
    return {
        "accessKeyId": key.id,
        "namespace": key.namespace,
        "bucket": key.bucket or "*",
        "readOnly": key.read_only,
        "name": key.name,
        "owner": key.owner,
        "createdAt": instant(key.created_at_ms),
        "expiresAt": instant(key.expires_at_ms) if key.expires_at_ms else None,
    }
