"""Implements `backup schedule`, which sets the snapshot schedule of a namespace, an app or a volume."""

from bisect import bisect_left
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from typing import Annotated, Any, Final

import typer

from cloudless.api import rpc
from cloudless.api.v1 import snapshotschedule_pb2 as pb
from cloudless.api.v1 import volume_pb2
from cloudless.core.spec import Schedule
from cloudless.ctl.app import App
from cloudless.ctl.arguments import usage
from cloudless.ctl.cli.tree import command
from cloudless.ctl.resources.snapshotschedule.resource import STUB
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume.resource import STUB as VOLUMES
from cloudless.errors import FailedPrecondition
from cloudless.problems.unprotected import snapshot_policy
from cloudless.resources.snapshotschedule.model import DEFAULT
from cloudless.resources.volume.policy import KEEP, KEEP_MAX, location_of
from cloudless.wording import counted, listed

_OF_NAMESPACE: Final = "all-volumes"
_DAY_MS: Final = 86_400_000


@command("schedule", may_be_empty=("to",))
def schedule(
    app: App,
    *,
    cron: Annotated[str, typer.Argument(metavar="SCHEDULE")],
    app_name: Annotated[str, typer.Option("--app", metavar="NAME", help="Only the volumes of this app.")] = "",
    volume: Annotated[str, typer.Option("--volume", metavar="NAME", help="Only this volume.")] = "",
    keep: Annotated[
        int,
        typer.Option(
            "--keep",
            metavar="N",
            min=0,
            max=KEEP_MAX,
            help="Snapshots to keep.  [default: 7, or enough for the present history]",
        ),
    ] = 0,
    time_zone: Annotated[str, typer.Option("--time-zone", metavar="ZONE", help="Of SCHEDULE.  [default: UTC]")] = "",
    to: Annotated[
        str | None,
        typer.Option("--to", metavar="s3://BUCKET[/PREFIX]", help="An external bucket. '': the default place."),
    ] = None,
    endpoint: Annotated[str, typer.Option("--endpoint", metavar="URL", help="Its S3 service.")] = "",
    region: Annotated[str, typer.Option("--region", metavar="NAME", help="Its region.  [default: us-east-1]")] = "",
    secret: Annotated[
        str, typer.Option("--secret", metavar="NAME", help="Has AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and PASSWORD.")
    ] = "",
) -> None:
    """Take regular snapshots of a volume, or of all in a namespace or an app.

    SCHEDULE is a cron expression. It takes the place of the fabric's default schedule and its retention. Without
    --volume, it also covers later volumes, but none with a schedule of its own or with the label
    cloudless.dev/skip-snapshots=true. The first snapshots are taken at once. Without --to, they go to the fabric's
    off-site target if it has one (see `backup target`), and otherwise to its object store.

    Without --keep, it keeps enough snapshots to reach as far back as the volumes' present ones, or else refuses.

    Run it again to change the schedule; flags that you leave out keep their values. To end it, use `get
    snapshotschedules` and `delete snapshotschedule NAME`, which keeps the snapshots. With --volume, the schedule is in
    the volume's spec; see `edit volume`.

    \b
    cloudlessctl backup schedule @daily
    cloudlessctl backup schedule @daily --volume media
    cloudlessctl backup schedule @hourly --app shop --keep 24
    cloudlessctl backup schedule @daily --to s3://backups --endpoint https://s3.example.com --secret backups
    """
    if to and not to.startswith("s3://"):
        raise usage("--to is not an S3 URL", "write s3://BUCKET or s3://BUCKET/PREFIX")
    if app_name and volume:
        raise usage("--app and --volume are mutually exclusive", "give one of them")
    given = volume_pb2.SnapshotPolicy(schedule=cron, time_zone=time_zone, keep=keep)
    if to == "":
        if endpoint or region or secret:
            raise usage("--to '' takes no --endpoint, --region or --secret", "leave them out")
        given.destination.SetInParent()
    elif to or endpoint or region or secret:
        given.destination.MergeFrom(volume_pb2.SnapshotDestination(endpoint=endpoint, region=region, secret=secret))
        given.destination.bucket, _, given.destination.prefix = (to or "").removeprefix("s3://").partition("/")
    before = {item.metadata.name: item for item in VOLUMES.items(app, Query(app.namespace))[0]}
    names = _set_for_volume(app, volume, given) if volume else _set_for_all(app, app_name, given, before)
    _report(app, [item for item in VOLUMES.items(app, Query(app.namespace))[0] if item.metadata.name in names], before)


def _merge(policy: volume_pb2.SnapshotPolicy, given: volume_pb2.SnapshotPolicy) -> None:
    """Overwrites `policy` with the settings in `given`. An empty destination clears the present one."""
    policy.MergeFrom(given)  # empty values change nothing
    if given.HasField("destination") and not given.destination.ByteSize():
        policy.ClearField("destination")
    elif given.HasField("destination"):
        where = policy.destination
        if given.destination.bucket:
            where.prefix = given.destination.prefix
        if not (where.bucket and where.endpoint and where.secret):
            raise usage("an external bucket needs --to, --endpoint and --secret", "see `backup schedule --help`")


def _describe_policy(policy: Any) -> str:
    """Returns an indented line with the policy's schedule, retention and any external destination."""
    outside = location_of(policy.destination)
    parts = [f"at '{policy.schedule}' {policy.time_zone or 'UTC'}", f"keeps {counted(policy.keep or KEEP, 'snapshot')}"]
    return "  " + "; ".join(parts + ([f"to {outside}, with secret {policy.destination.secret}"] if outside else []))


def _set_for_volume(app: App, name: str, given: volume_pb2.SnapshotPolicy) -> Collection[str]:
    """Sets one volume's own snapshot schedule, prints it, and returns the volume's name in a list."""
    volume = VOLUMES.get(app, app.namespace, name)
    request = volume_pb2.PutVolumeRequest(metadata=volume.metadata, spec=volume.spec, expected_revision=volume.revision)
    policy = request.spec.snapshots
    if volume.status.schedule not in ("", DEFAULT):  # leaving that schedule must not end its off-site copies
        policy.CopyFrom(STUB.get(app, app.namespace, volume.status.schedule).spec.snapshots)
        if volume.spec.snapshots.HasField("destination"):
            policy.ClearField("destination")
        policy.MergeFrom(volume.spec.snapshots)
    _merge(policy, given)
    if not given.keep:
        _keep_history(app, policy, _reach_ms(volume, app.clock.now_ms()))
    app.print(f"volume/{name} {rpc.PutVolume(app.client, request).changed}")
    app.print(_describe_policy(policy))
    return [name]


def _set_for_all(
    app: App, app_name: str, given: volume_pb2.SnapshotPolicy, before: Mapping[str, Any]
) -> Collection[str]:
    """Creates or changes the schedule of an app or the namespace, and returns the volumes that follow it."""
    request = pb.PutSnapshotScheduleRequest(expected_revision=0)
    request.metadata.name, request.metadata.namespace = app_name or _OF_NAMESPACE, app.namespace
    schedules, _ = STUB.items(app, Query(app.namespace))
    existing = next((item for item in schedules if item.spec.app == app_name), None)
    if existing is not None:
        request.metadata.CopyFrom(existing.metadata)
        request.spec.CopyFrom(existing.spec)
        request.expected_revision = existing.revision
    request.spec.app = app_name
    _merge(request.spec.snapshots, given)
    if not given.keep:
        request.dry_run = True
        followers = rpc.PutSnapshotSchedule(app.client, request).snapshotschedule.volumes
        reaches = (_reach_ms(before[name], app.clock.now_ms()) for name in followers if name in before)
        _keep_history(app, request.spec.snapshots, max(reaches, default=0))
        request.dry_run = False
    answer = rpc.PutSnapshotSchedule(app.client, request)
    app.print(f"snapshotschedule/{request.metadata.name} {answer.changed}")
    app.print(_describe_policy(request.spec.snapshots))
    if volumes := answer.snapshotschedule.volumes:
        app.print(f"It covers {counted(len(volumes), 'volume')}: {listed(volumes)}. See `cloudlessctl backup status`.")
    else:
        scope = f"app {app_name} in namespace {app.namespace}" if app_name else f"namespace {app.namespace}"
        app.note(f"warning: it covers no volume yet: {scope} has none without a schedule")
    return set(volumes)


def _report(app: App, volumes: Sequence[Any], before: Mapping[str, Any]) -> None:
    """Prints where the volumes' snapshots go, and by how much the user's --keep shortens their history.

    `before` has the volumes as they were until now, by name.
    """
    places, shortened = defaultdict[str, list[str]](list), defaultdict[str, list[str]](list)
    for volume in volumes:
        name, policy = volume.metadata.name, snapshot_policy(volume)
        outside = location_of(policy.destination)
        places[f"off-site, to {outside}" if outside else "to the fabric's object store"].append(name)
        old, now_ms = before.get(name, volume), app.clock.now_ms()
        days, kept_ms = old.status.snapshot_days, _history_ms(policy, now_ms)
        if _is_shorter(kept_ms, than_ms=(old_ms := _reach_ms(old, now_ms))):
            shortened[
                f"from {counted(days, 'day') if days else _rough_duration(old_ms)} to about {_rough_duration(kept_ms)}"
            ].append(name)
    for place, names in places.items():
        app.print(f"The snapshots of {listed(names)} go {place}.")
    for change, names in shortened.items():
        app.note(f"note: --keep shortens the history of {listed(names)} {change}")


def _keep_history(app: App, policy: volume_pb2.SnapshotPolicy, reach_ms: int) -> None:
    """Raises the policy's `keep` until its snapshots reach so far back. Raises FailedPrecondition if none does."""
    now_ms = app.clock.now_ms()
    reach_ms = min(reach_ms, policy.keep_for_ms or reach_ms)
    if not _is_shorter(_history_ms(policy, now_ms), than_ms=reach_ms):
        return

    def history_ms(keep: int) -> int:
        policy.keep = keep
        return _history_ms(policy, now_ms)

    if (needed := bisect_left(range(KEEP_MAX + 1), reach_ms, lo=1, key=history_ms)) > KEEP_MAX:
        raise FailedPrecondition(
            f"nothing was changed: the snapshots reach back {_rough_duration(reach_ms)}, and at '{policy.schedule}' "
            f"the limit of {KEEP_MAX} covers only {_rough_duration(history_ms(KEEP_MAX))}",
            reason="HistoryShortened",
            remedy="choose a longer interval, or accept a shorter history with --keep N",
        )
    policy.keep = needed


def _reach_ms(volume: Any, now_ms: int) -> int:
    """Returns how far back the volume's present schedule keeps snapshots."""
    return int(volume.status.snapshot_days * _DAY_MS) or _history_ms(snapshot_policy(volume), now_ms)


def _is_shorter(ms: int, *, than_ms: int) -> bool:
    """Returns whether a history is shorter by more than the differing lengths of days and months explain."""
    return ms < than_ms and _rough_duration(ms) != _rough_duration(than_ms)


def _history_ms(policy: volume_pb2.SnapshotPolicy, now_ms: int) -> int:
    """Returns how long the policy will keep its next snapshot."""
    from cloudless.core.syntax.cron import next_due, problem, zone_names  # slow to load

    if not policy.schedule or problem(policy.schedule) or (policy.time_zone and policy.time_zone not in zone_names()):
        return 2**63 if policy.schedule else 0  # the coordinator says what is wrong with it
    when, times = Schedule(cron=policy.schedule, time_zone=policy.time_zone), [now_ms]
    for _ in range((policy.keep or KEEP) + 1):
        times.append(next_due(when, times[-1]) or times[-1])
    return min(times[-1] - times[1], policy.keep_for_ms or 2**63)


def _rough_duration(ms: int) -> str:
    """Returns the time in the largest unit of which it has at least two, or else "a minute"."""
    units = (("day", _DAY_MS), ("hour", 3_600_000), ("minute", 60_000))
    return next((counted(ms // size, unit) for unit, size in units if ms >= 2 * size), "a minute")
