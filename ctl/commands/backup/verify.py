"""`backup verify`."""

from __future__ import annotations

import functools
import itertools
from typing import Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import external
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import Corrupt


@command("verify")
def verify(
    app: App,
    *,
    url: external.Url,
    snapshot: Annotated[str, typer.Argument(metavar="[SNAPSHOT]")] = "",
    endpoint: external.Endpoint,
    credentials_file: external.CredentialsFile,
    region: external.Region = "us-east-1",
    ca_file: external.CaFile = None,
    include_deleted: external.IncludeDeleted = False,
    format: options.DataOutput = "table",
) -> None:
    """Check that the snapshots in an external S3 bucket can be restored. It needs no fabric.

    It downloads and authenticates all their data, and exits with status 1 if a snapshot is damaged. SNAPSHOT is an ID
    or a name, or volume/NAME for all snapshots of that volume. Without it, every snapshot is checked.

    \b
    cloudlessctl backup verify s3://backups --endpoint https://s3.example.com --credentials-file s3.env
    """
    at = external.destination(url, endpoint, credentials_file, region, ca_file)
    with external.snapshots(app, at, include_deleted=include_deleted) as found, Progress(app) as line:
        from cloudless.backups.repository import catalog
        from cloudless.backups.repository.verification import Verifier

        def show(number: int, done_bytes: int, total_bytes: int) -> None:
            line.show(f"snapshot {number} of {len(wanted)}: {rough_bytes(done_bytes)} of {rough_bytes(total_bytes)}")

        wanted = sorted(catalog.matching(found, snapshot) if snapshot else found, key=lambda each: each.directory)
        results: list[tuple[catalog.Stored, str]] = []
        for repository, snapshots in itertools.groupby(wanted, key=lambda each: each.repository):
            verifier = Verifier(repository)
            for each in snapshots:
                problem = each.problem or verifier.verify(each.reference, functools.partial(show, len(results) + 1))
                if problem and not repository.objects.sizes(each.reference.object_name):
                    app.note(f"note: snapshot {each.id} was deleted meanwhile")
                else:
                    results.append((each, problem))
    values = (external.data(each) | {"problem": problem} for each, problem in results)
    rows = [
        (each.id, each.source or "-", each.about.name or "-", instant(each.about.taken_at_ms), problem or "ok")
        for each, problem in results
    ]
    formats.print_list(app, format, values, ("ID", "SOURCE", "NAME", "TAKEN", "RESULT"), rows)
    if count := sum(bool(problem) for _, problem in results):
        other = "those without a NAME may have another PASSWORD; " if any(each.problem for each in wanted) else ""
        raise Corrupt(
            f"{count} of {len(results)} snapshots cannot be restored",
            reason="SnapshotCorrupt",
            remedy=f"{other}if the bucket keeps versions, try --include-deleted; for new snapshots, use a new prefix",
        )
    if not results:
        raise Corrupt("every snapshot was deleted during the check", reason="SnapshotNotFound", remedy="run it again")
