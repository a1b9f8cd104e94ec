"""Implements `backup restore-data`, which restores apps, a volume or a bucket from an external bucket."""

import shlex
from typing import Annotated

import typer

from cloudless.core.syntax.quantity import parse_bytes
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, positive, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import external
from cloudless.ctl.output import formats
from cloudless.errors import FailedPrecondition
from cloudless.wording import counted

_TIMEOUT = "48h"  # a large volume on a home link


@command("restore-data")
def restore(
    app: App,
    *,
    url: external.Url,
    snapshots: Annotated[list[str] | None, typer.Argument(metavar="[SNAPSHOT]...")] = None,
    endpoint: external.Endpoint,
    credentials_file: external.CredentialsFile,
    until: options.At = "",
    name: Annotated[str, typer.Option("--as", metavar="NAME", help="Restore to this name.  [default: its own]")] = "",
    node: Annotated[str, options.node("--node", "The volume's node.  [default: the best that fits]")] = "",
    size: Annotated[
        str, typer.Option("--size", metavar="SIZE", help="Size of a new volume.  [default: grows as it fills]")
    ] = "",
    yes: Annotated[bool, typer.Option("-y", "--yes", help="Replace the contents of an existing volume.")] = False,
    all_apps: Annotated[bool, typer.Option("--all", help="Every app, except those that were deleted or down.")] = False,
    keep_volumes: Annotated[
        bool, typer.Option("--keep-volumes", help="An app's volumes that exist keep their contents.")
    ] = False,
    start_empty: Annotated[
        bool, typer.Option("--start-empty", help="An app's volumes and buckets without a snapshot start empty.")
    ] = False,
    wait: Annotated[bool, typer.Option("--wait/--no-wait", help="Wait until an app's workloads are available.")] = True,
    allow_wider: options.AllowWider = False,
    gateway: Annotated[
        str,
        typer.Option("--gateway", metavar="URL", help="S3 gateway for a bucket.  [default: the first that answers]"),
    ] = "",
    region: external.Region = "us-east-1",
    ca_file: external.CaFile = None,
    include_deleted: external.IncludeDeleted = False,
    timeout: options.Timeout = _TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Restore apps, a volume or a bucket from an external S3 bucket into this fabric.

    Any fabric can have made the copies. The external bucket is not changed. After an interruption, run the command
    again. SNAPSHOT is an ID or a name from `backup list`, or one of these for the latest:

    app/NAME brings an app back, running, with its secrets, volumes and image digests. It goes into its original
    namespace unless you give -n. Name several, or use --all. Apps get their copies from `backup target`. With an
    ID or --at, the app returns with the data of that restore point. For an app that runs, use `app restore`.

    With -n, an app that this fabric still has is restored beside its original as a drill, without its routes and
    published ports. The command exits with status 1 if any data is not restored.

    volume/NAME creates the volume in the current namespace. Its node downloads the data, and the next `compose up` or
    `app apply` uses it.

    bucket/NAME fills a new or empty bucket with all objects and versions, from this machine through a gateway.

    \b
    cloudlessctl backup restore-data s3://backups app/shop --endpoint https://s3.example --credentials-file s3.env
    cloudlessctl backup restore-data s3://backups --all --endpoint https://s3.example --credentials-file s3.env
    cloudlessctl backup restore-data s3://backups volume/pgdata --endpoint https://s3.example --credentials-file s3.env
    """
    from cloudless.ctl.commands.backup import fabric_restore
    from cloudless.ctl.commands.backup.volume_restore import VolumeRestore
    from cloudless.ctl.commands.volume.partial import refuse_partial
    from cloudless.ctl.resources.volume.resource import VOLUME

    timeout_ms, size_bytes = duration_ms(timeout, "--timeout"), positive(parse_bytes, size, "--size")
    if bool(snapshots) == all_apps:
        raise usage("name a SNAPSHOT, or add --all", "`cloudlessctl backup list` shows what the bucket has")
    if yes and keep_volumes:
        raise usage("--yes replaces the contents of volumes, and --keep-volumes keeps them", "give one of them")
    at = external.destination(url, endpoint, credentials_file, region, ca_file)
    if all_apps and not (until or app.explicit_namespace) and fabric_restore.is_due(app):
        fabric_restore.FabricRestore(app, at, gateway, include_deleted, timeout_ms).run(wait=wait)
        formats.print_result(app, format, {"items": []}, "the fabric's data is restored")
        return
    with external.snapshots(app, at, include_deleted=include_deleted, until=until) as found:
        from cloudless.backups.repository import catalog

        names = list(dict.fromkeys(snapshots or ()))
        if all(catalog.matching(found, wanted)[-1].about.kind == "app" for wanted in names):
            from cloudless.ctl.commands.backup import apps_restore
            from cloudless.ctl.commands.backup.app_restore import INCOMPLETE

            if name or node or size:
                raise usage("--as, --node and --size are not for apps", "to restore an app beside its original, use -n")
            how = apps_restore.Options(
                replaces=yes,
                keeps_volumes=keep_volumes,
                starts_empty=start_empty,
                include_deleted=include_deleted,
                gateway=gateway,
                timeout_ms=timeout_ms,
                is_past=bool(until),
                allows_wider=allow_wider,
            )
            access = ["--endpoint", endpoint, "--credentials-file", str(credentials_file)]
            if region != "us-east-1":
                access += ["--region", region]
            if ca_file:
                access += ["--ca-file", str(ca_file)]
            if include_deleted:
                access.append("--include-deleted")
            if until:
                access += ["--at", until]
            try:
                names = names or apps_restore.names_of_all(app, found)
                apps_restore.restore(app, at, found, names, how, wait=wait, format=format)
            finally:
                start, left_out = ("cloudlessctl", "backup", "restore-data", url), 0
                if all_apps:
                    left_out = apps_restore.note_left_out(
                        app, found, lambda *words: shlex.join((*start, *words, *access))
                    )
            if left_out:
                what = f"the apps are restored, but the bucket has {counted(left_out, 'more source')} of data"
                raise FailedPrecondition(
                    what, reason=INCOMPLETE, remedy="run the commands above for those that you need"
                )
            return
        if names[1:] or keep_volumes or start_empty:
            raise usage(
                "several snapshots, --keep-volumes and --start-empty are only for apps", "restore one at a time"
            )
        stored = external.chosen(app, found, names[0])
        if stored.about.kind == "image":
            raise usage("an image is restored with its app", "`backup restore-files` writes it as an OCI layout")
        if not (name := name or stored.about.source):
            raise usage(f"snapshot {stored.id} does not name its volume", "add --as NAME")
        if stored.about.namespace not in ("", app.namespace):
            app.note(f"note: it is restored into namespace {app.namespace}, not {stored.about.namespace}; see -n")
        if stored.about.kind == "bucket":
            if node or size:
                raise usage("--node and --size are only for the snapshot of a volume")
            from cloudless.ctl.commands.backup import bucket_restore

            count = bucket_restore.restore(app, stored, name, gateway=gateway)
            text = f"bucket/{name} restored: {count} objects and versions of snapshot {stored.id}"
            formats.print_result(app, format, external.data(stored) | {"bucket": name}, text)
            return
        restoring = VolumeRestore(app, at, stored, name, include_deleted=include_deleted)
        volume = restoring.run(node=node, size_bytes=size_bytes, confirmed=yes, timeout_ms=timeout_ms)
    refuse_partial([volume])
    text = f"volume/{name} restored on {volume.status.node_id} from snapshot {stored.id}"
    formats.print_result(app, format, VOLUME.data(volume), text)
    if not volume.spec.snapshots.HasField("destination"):
        app.note("note: the bucket does not store the volume's snapshot settings; apply its manifest again")
