"""Implements `volume scrub` and `volume repair`."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated, Any

import typer

from cloudless.api import rpc
from cloudless.api.v1 import volume_task_pb2
from cloudless.api.v1 import volumesnapshot_pb2 as pb
from cloudless.ctl.app import App
from cloudless.ctl.arguments import duration_ms, usage
from cloudless.ctl.cli import options
from cloudless.ctl.cli.following import TIMEOUT, Volume, Wait, follow
from cloudless.ctl.cli.tree import command
from cloudless.ctl.output import formats
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume.integrity import check_result, damaged_files, scrub_result
from cloudless.ctl.resources.volume.resource import STUB, VOLUME
from cloudless.ctl.resources.volumesnapshot import resource as snapshots
from cloudless.errors import Corrupt, FailedPrecondition
from cloudless.resources.volume.damage import described, doubt
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2


@command("scrub")
def scrub(
    app: App, *, name: Volume, wait: Wait = True, timeout: options.Timeout = "24h", format: options.DataOutput = "table"
) -> None:
    """Look for damage in a volume, its standby and its snapshots.

    It compares them with their checksums, as a slow scrub does every week. A damaged standby or snapshot is mended
    from the volume. The volume's own files are only reported; mend them with `volume repair`.

    It exits with status 1 if any damage remains.

    \b
    cloudlessctl volume scrub photos
    """
    timeout_ms = duration_ms(timeout, "--timeout")
    started = list(rpc.ScrubVolume(app.client, pb.ScrubVolumeRequest(namespace=app.namespace, name=name)).volumes)
    scrub_id = started[0].status.scrub.id or started[0].status.check.id  # a directory has only snapshots to read
    copies = [_ended(app, copy, scrub_id, timeout_ms) if wait else copy for copy in started]
    volume = copies[0]
    if format != "table":
        formats.print_data(app, format, {"volumes": [VOLUME.data(copy) for copy in copies]})
    elif not wait:
        app.print(f"volume/{name} is being scrubbed; see `cloudlessctl describe volume {name}`")
    else:
        for line in _results(volume, copies[1:], scrub_id):
            app.print(line)
    if wait:
        _require_whole(volume, [copy for copy in copies if copy.status.scrub.id == scrub_id], scrub_id)


@command("repair")
def repair(
    app: App,
    *,
    name: Volume,
    source: Annotated[
        str,
        typer.Option(
            "--from", metavar="standby|SNAPSHOT", help="Use only this.  [default: the standby, then each snapshot]"
        ),
    ] = "",
    accept: Annotated[bool, typer.Option("--accept", help="Keep the damaged files as they are. Needs --yes.")] = False,
    yes: Annotated[
        bool, typer.Option("-y", "--yes", help="Confirm --accept, or a repair that may undo an edit.")
    ] = False,
    timeout: options.Timeout = TIMEOUT,
    format: options.DataOutput = "table",
) -> None:
    """Mend the damaged files of a volume from its standby or its snapshots.

    Only the damaged blocks are written, and only with bytes that match their checksums. If a change may also be an
    edit, it asks for --yes. The workloads keep running, but a file that one has open for writing needs it stopped.

    With --accept, the files stay damaged and are no longer reported. The standby then gets them too, and the snapshots
    with the good versions expire.

    \b
    cloudlessctl volume repair photos
    """
    if accept and source:
        raise usage("--accept takes no --from")
    timeout_ms, volume = duration_ms(timeout, "--timeout"), STUB.get(app, app.namespace, name)
    before, failures = volume.status.damage.report, []
    if not before.id:
        result = f"has no known damage; to look for some, run `cloudlessctl volume scrub {name}`"
    elif accept and not yes:
        raise usage(f"nothing was changed: {described(before)}, and would stay so", "add --yes to confirm")
    elif accept:
        volume = _run(app, name, volume_task_pb2.SCRUB_ACTION_ACCEPT, "", timeout_ms)
        failures, result = [volume.status.scrub.failure], "keeps its damaged files, which are no longer reported"
    elif before.uncertain and not yes:
        raise usage(f"nothing was changed: {doubt(before)}", "add --yes to repair, or --accept --yes to keep the files")
    else:
        if source:
            action, source = volume_task_pb2.SCRUB_ACTION_REPAIR, source.removeprefix("volumesnapshot/")
            volume = _run(app, name, action, source, timeout_ms, confirmed=yes)
            failures.append(volume.status.scrub.failure or f"{source} does not have the good version")
        for candidate in () if source else _sources(app, volume):
            if volume.status.damage.report.count or volume.status.damage.report.missing_paths:
                volume, failure = _try(app, volume, candidate, timeout_ms, confirmed=yes)
                failures.append(failure)
        result = f"repaired: {counted(before.count + before.missing, 'file')}"
    if format != "table":
        formats.print_data(app, format, VOLUME.data(volume))
    if (left := volume.status.damage.report).id:
        raise _unrepaired(
            volume,
            before.count + before.missing - left.count - left.missing,
            list(dict.fromkeys(filter(None, failures))),
        )
    if format == "table":
        app.print(f"volume/{name} {result}")


def _sources(app: App, volume: volume_pb2.PersistentVolume) -> list[str]:
    """Returns the copies to repair from: standbys, snapshots from before the damage, and the latest snapshot."""
    damage = volume.status.damage
    taken = snapshots.snapshots_of(app, Query(app.namespace), volume.metadata.name)
    latest = [snapshot.metadata.name for snapshot in taken if snapshots.phase(snapshot) == "Ready"][-1:]
    found = [
        *damage.standbys,
        volume.status.standby.copy,
        *reversed(damage.snapshots),
        *latest,
        volume.status.fill.snapshot,
    ]
    return list(dict.fromkeys(filter(None, found)))


def _try(
    app: App, volume: volume_pb2.PersistentVolume, source: str, timeout_ms: int, *, confirmed: bool
) -> tuple[volume_pb2.PersistentVolume, str]:
    """Tries a repair from one source. Returns the volume afterwards, and why the source could not be used."""
    try:
        volume = _run(
            app, volume.metadata.name, volume_task_pb2.SCRUB_ACTION_REPAIR, source, timeout_ms, confirmed=confirmed
        )
    except FailedPrecondition as error:
        return volume, error.message
    return volume, volume.status.scrub.failure


def _run(
    app: App, name: str, action: volume_task_pb2.ScrubAction, source: str, timeout_ms: int, *, confirmed: bool = False
) -> Any:
    """Starts a scrub action on the volume, waits for its end, and returns the volume."""
    request = pb.ScrubVolumeRequest(
        namespace=app.namespace, name=name, action=action, source=source, confirmed=confirmed
    )
    started = rpc.ScrubVolume(app.client, request).volumes[0]
    return _ended(app, started, started.status.scrub.id, timeout_ms)


def _ended(app: App, started: volume_pb2.PersistentVolume, scrub_id: int, timeout_ms: int) -> Any:
    """Waits until the scrub has ended on one copy, and returns that copy."""
    name = started.metadata.name

    def doing(copy: volume_pb2.PersistentVolume) -> str:
        """Returns the copy's present activity, or an empty string once it has finished."""
        status = copy.status
        if status.scrub.id == scrub_id and not status.scrub.finished_at_ms:
            return snapshots.progress(status.scrub.progress) or status.scrub.source or "starting"
        if status.check.id == scrub_id and status.check.node_id:
            return "reading its snapshots"
        is_mending = status.sync.standby_for and status.damage.report.id and not status.fill.finished_at_ms
        return "mending it from the volume" if is_mending else ""

    def read() -> Any:
        return STUB.get(app, app.namespace, name)

    return follow(app, f"volume/{name}", read=read, doing=doing, timeout_ms=timeout_ms)


def _results(
    volume: volume_pb2.PersistentVolume, standbys: list[volume_pb2.PersistentVolume], scrub_id: int
) -> Iterator[str]:
    """Yields the lines of a scrub's result for the volume, its standbys and its snapshots."""
    status = volume.status
    result = scrub_result(status) if status.scrub.id else "not read: a directory or share has no checksums"
    yield f"volume/{volume.metadata.name} on {status.node_id}: {result}"
    yield from (f"  {line}" for line in damaged_files(status))
    for other in (standby.status for standby in standbys):
        result = scrub_result(other) if other.scrub.id == scrub_id else "not scrubbed: it is unreachable or incomplete"
        yield f"its standby on {other.node_id}: {result}"
    if status.check.id == scrub_id:
        yield f"its snapshots: {check_result(status.check)}"
    elif not standbys:
        yield "it has no standby and no snapshot, so damage could not be repaired; see `cloudlessctl backup status`"


def _require_whole(
    volume: volume_pb2.PersistentVolume, copies: list[volume_pb2.PersistentVolume], scrub_id: int
) -> None:
    """Raises if the scrub found damage in the volume, a standby or a snapshot, or could not check one."""
    name, status = volume.metadata.name, volume.status
    if status.damage.report.id:
        remedy = f"run `cloudlessctl volume repair {name}`, and check the disk of {status.node_id}"
        raise Corrupt(f"in volume/{name}, {described(status.damage.report)}", reason="VolumeDamaged", remedy=remedy)
    causes = [copy.status.scrub.failure or described(copy.status.damage.report) for copy in copies]
    if status.check.id == scrub_id and (status.check.failure or status.check.damaged_snapshots):
        causes.append(check_result(status.check))
    if cause := "; ".join(filter(None, causes)):
        remedy = f"see `cloudlessctl describe volume {name}`"
        raise FailedPrecondition(
            f"not every copy of volume/{name} is whole: {cause}", reason="ScrubFailed", remedy=remedy
        )


def _unrepaired(volume: volume_pb2.PersistentVolume, repaired: int, failures: list[str]) -> Corrupt:
    """Returns the `VolumeDamaged` error that describes the files still damaged after a repair."""
    name, report = volume.metadata.name, volume.status.damage.report
    is_named = report.count or report.missing_paths
    cause = "; ".join(failures[:3]) or ("no copy has the good version" if is_named else "their names are not known")
    done = f"{counted(repaired, 'file')} repaired, but " if repaired > 0 else ""
    return Corrupt(
        f"volume/{name}: {done}{described(report)}: {cause}",
        reason="VolumeDamaged",
        remedy=f"replace them with `cloudlessctl cp`, or keep them with `cloudlessctl volume repair {name} --accept`",
    )
