"""Implements `backup verify`, which checks that the snapshots in an external bucket can be restored."""

import contextlib
import functools
import itertools
from dataclasses import replace
from datetime import datetime
from typing import TYPE_CHECKING, Annotated

import typer

from cloudless.ctl.app import App
from cloudless.ctl.cli import options
from cloudless.ctl.cli.tree import command
from cloudless.ctl.commands.backup import external
from cloudless.ctl.output import formats
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.output.times import instant
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.errors import Corrupt, NotFound
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.backups.control_plane.remote import Destination
    from cloudless.backups.control_plane.target_copies import Copy
    from cloudless.backups.repository.catalog import Stored
    from cloudless.backups.repository.verification import Verdict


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

    It downloads and authenticates all their data. It names the damaged files, and then exits with status 1. SNAPSHOT is
    an ID or a name, or volume/NAME for all snapshots of that volume. Without it, every snapshot is checked, and the
    control plane. An app is checked with the snapshots of its restore points, and fails if the newest lacks one.

    \b
    cloudlessctl backup verify s3://backups --endpoint https://s3.example.com --credentials-file s3.env
    """
    at = external.destination(url, endpoint, credentials_file, region, ca_file)
    with external.snapshots(app, at, include_deleted=include_deleted) as found, Progress(app) as line:
        from cloudless.backups.repository import catalog
        from cloudless.backups.repository.verification import Verdict, Verifier

        def show(number: int, done_bytes: int, total_bytes: int) -> None:
            line.show(f"snapshot {number} of {len(wanted)}: {rough_bytes(done_bytes)} of {rough_bytes(total_bytes)}")

        named = catalog.matching(found, snapshot) if snapshot else found
        parts = {(part.id, part.root) for stored in named for part in stored.parts}
        wanted = [item for item in found if item in named or item.reference in parts] if snapshot else list(found)
        wanted.sort(key=lambda stored: stored.directory)
        results: list[tuple[catalog.Stored, Verdict]] = []
        for repository, snapshots in itertools.groupby(wanted, key=lambda stored: stored.repository):
            verifier = Verifier(repository)
            for stored in snapshots:
                shown = functools.partial(show, len(results) + 1)
                verdict = Verdict(stored.problem) if stored.problem else verifier.verify(stored.reference, shown)
                if verdict.problem and not repository.objects.sizes(stored.reference.object_name):
                    app.note(f"note: snapshot {stored.id} was deleted meanwhile")
                else:
                    results.append((stored, verdict))
        lacks = _judge_points(found, named, results, is_exact=bool(snapshot) and "/" not in snapshot)
        planes = [] if snapshot else _verify_control_planes(at, include_deleted=include_deleted)
    values = [
        external.data(stored) | {"problem": why, "damagedFiles": list(files), "lacksVolumes": lacks.get(stored.id, [])}
        for stored, (why, files) in results
    ]
    rows = []
    for stored, verdict in results:
        result = f"ok, but without the data of {listed(lacks[stored.id])}" if lacks.get(stored.id) else "ok"
        taken = instant(stored.about.taken_at_ms)
        rows.append((stored.id, stored.source or "-", stored.about.name or "-", taken, verdict.problem or result))
    if format == "table":
        rows += [("-", "control plane", f"entry {copy.entry}", _instant(copy), why or "ok") for copy, why in planes]
    formats.print_list(app, format, values, ("ID", "SOURCE", "NAME", "TAKEN", "RESULT"), rows)
    if format == "table":
        touched: dict[tuple[str, str], list[str]] = {}
        for stored, verdict in results:
            for path in verdict.files:
                touched.setdefault((stored.source, path), []).append(stored.id)
        for (source, path), ids in touched.items():
            app.print(f"damaged: {source}:{path} in {listed(ids)}")
    if count := sum(bool(verdict.problem) for _, verdict in results):
        other = "those without a NAME may have another PASSWORD; " if any(stored.problem for stored in wanted) else ""
        raise Corrupt(
            f"{count} of {len(results)} snapshots cannot be restored in full",
            reason="SnapshotCorrupt",
            remedy=f"{other}if the bucket keeps versions, try --include-deleted; `backup target --wait` makes the "
            "fabric replace missing snapshots, and for new ones you can use a new prefix",
        )
    if not results:
        raise Corrupt("every snapshot was deleted during the check", reason="SnapshotNotFound", remedy="run it again")
    if bad := [(copy, why) for copy, why in planes if why]:
        raise Corrupt(
            f"{len(bad)} of {len(planes)} copies of the control plane are damaged or have another password; "
            f"{bad[-1][0].name}: {bad[-1][1]}",
            reason="BackupDamaged",
            remedy="run `cloudlessctl backup target --wait` for a new copy, and delete those that you no longer need",
        )


def _judge_points(
    found: list[Stored], named: list[Stored], results: list[tuple[Stored, Verdict]], *, is_exact: bool
) -> dict[str, list[str]]:
    """Gives each copy of an app the verdict of its snapshots. Returns the volumes that each copy lacks, by its id.

    A lacking volume fails only the newest copy, because the snapshots of an older one expire before it does.
    """
    from cloudless.backups.repository import catalog, points
    from cloudless.backups.repository.verification import Verdict

    newest = [copy for copy in catalog.latest_of_histories(named) if is_exact or not copy.about.inactive]
    failed, lacks = {tuple(stored.reference) for stored, verdict in results if verdict.problem}, {}
    for index, (copy, verdict) in enumerate(results):
        if copy.about.kind == "app" and not verdict.problem:
            bad = [part.volume for part in copy.parts if (part.id, part.root) in failed]
            lacks[copy.id] = points.lacking(found, copy, is_exact=is_exact or copy not in newest)
            problems = [f"its snapshot of volume {name} cannot be restored in full" for name in bad]
            problems += [f"the bucket lacks its snapshot of volume {name}" for name in lacks[copy.id] if copy in newest]
            results[index] = copy, Verdict("; ".join(problems))
    return lacks


def _verify_control_planes(at: Destination, *, include_deleted: bool) -> list[tuple[Copy, str]]:
    """Decrypts each copy of a control plane, and returns it with its error, which is empty if it is readable."""
    from cloudless.backups.control_plane import remote, target_copies
    from cloudless.s3.versions import open_directory

    results = []
    with contextlib.closing(open_directory(replace(at.location, first_versions=include_deleted))) as objects:
        for copy in target_copies.listed(objects):
            try:
                for _ in remote.decrypt(objects.download(copy.name), at.password):
                    pass
                results.append((copy, ""))
            except Corrupt as error:
                results.append((copy, error.message))
            except NotFound:  # the fabric has replaced it meanwhile
                continue
    return results


def _instant(copy: Copy) -> str:
    """Returns the copy's time as a formatted timestamp."""
    return instant(int(datetime.fromisoformat(copy.time).timestamp() * 1000))
