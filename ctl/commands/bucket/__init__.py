"""Defines `bucket`, which creates buckets, issues access keys, and lists, copies and removes objects."""

import contextlib
from typing import Annotated

import typer

from cloudless.api import rpc
from cloudless.api.v1 import bucket_pb2
from cloudless.core.syntax import quantity
from cloudless.ctl.app import App
from cloudless.ctl.arguments import pairs, positive
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command, group
from cloudless.ctl.commands import delete as delete_
from cloudless.ctl.commands import describe as describe_
from cloudless.ctl.commands import get as get_
from cloudless.ctl.commands.bucket import access, copying, objects, snapshot
from cloudless.ctl.resources.bucket.resource import STUB
from cloudless.errors import AlreadyExists, Conflict, NotFound

bucket = group("bucket", "Manage buckets, their objects and access keys.")


@command("create")
def create(
    app: App,
    *,
    name: Annotated[str, typer.Argument(metavar="NAME")],
    copies: Annotated[int, typer.Option("--replication-factor", metavar="N", min=1, help="Copies of each object.")] = 3,
    storage_class: Annotated[
        str, typer.Option("--class", metavar="CLASS", help="hot, or cold for 4+2 shards on six stable nodes.")
    ] = "hot",
    quota: Annotated[
        str, typer.Option("--quota", metavar="SIZE", help="Maximum size, such as 100Gi.  [default: unlimited]")
    ] = "",
    versioning: Annotated[bool, typer.Option("--versioning", help="Keep replaced and deleted objects.")] = False,
    expire_after: Annotated[
        str, typer.Option("--expire-after", metavar="DURATION", help="Delete objects at this age, such as 30d.")
    ] = "",
    public_access: Annotated[
        str,
        typer.Option(
            "--public-access",
            metavar="MODE",
            help="Reading without a key: read (every object), site (only through an ingress) or policy (as bucket "
            "policies and ACLs allow).  [default: blocked]",
        ),
    ] = "",
    labels: Annotated[tuple[str, ...], options.label("bucket")] = (),
) -> None:
    """Create a bucket. As in S3, its name is unique across namespaces.

    S3 clients use it with the variables from `bucket credentials`, and a workload with `bucket: {name: NAME}` in its
    spec.

    \b
    cloudlessctl bucket create photos
    cloudlessctl bucket create logs --quota 50Gi --expire-after 30d
    cloudlessctl bucket create downloads --public-access read
    """
    from cloudless.core.spec import Metadata
    from cloudless.resources.bucket.manifest import BucketManifest
    from cloudless.resources.bucket.model import ENABLED, BucketSpec, ExpiryRule

    age_ms = positive(quantity.parse_age, expire_after, "--expire-after")
    spec = BucketSpec(
        copies,
        storage_class,
        positive(quantity.parse_bytes, quota, "--quota"),
        ENABLED if versioning else "",
        (ExpiryRule("expire-after", after_ms=age_ms),) if age_ms else (),
        public_access=public_access,
    )
    document = BucketManifest("", 0, Metadata(name, app.namespace, pairs(labels, "--label")), spec)
    try:
        STUB.put(app, document, expected_revision=0)
    except Conflict:
        raise AlreadyExists(
            f"bucket {name!r} already exists in namespace {app.namespace}",
            remedy=f"to change it: cloudlessctl edit bucket {name}",
        ) from None
    app.print(f"bucket/{name} created")


@command("delete")
def delete(
    app: App,
    *,
    names: options.GroupNames,
    destroy_objects: Annotated[
        bool, typer.Option("--destroy-objects", help="Destroy all objects and versions too.")
    ] = False,
    ignore_not_found: options.IgnoreNotFound = False,
) -> int:
    """Delete buckets and their access keys. A bucket that has objects, or that a workload names, is refused.

    \b
    cloudlessctl bucket delete photos
    cloudlessctl bucket delete scratch --destroy-objects
    """
    if not destroy_objects:
        return delete_.run(app, tuple(f"bucket/{name}" for name in names), ignore_not_found=ignore_not_found)
    for name in names:
        request = bucket_pb2.DeleteBucketRequest(namespace=app.namespace, name=name, destroy_objects=True)
        with contextlib.suppress(*([NotFound] if ignore_not_found else [])):
            rpc.DeleteBucket(app.client, request)
            app.print(f"bucket/{name} deleted")
    return 0


bucket.add(create, get_.lister("buckets"), delete, objects.ls, copying.cp, objects.rm)
bucket.add(describe_.describer("bucket", "Show the settings, usage and health of buckets.", "photos"))
bucket.add(access.credentials, access.keys, access.revoke, snapshot.snapshot)
