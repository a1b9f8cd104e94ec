"""Builds the lines of `describe volume` about the standby, snapshots, failover and the latest transfer."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import block, pair, rows
from cloudless.ctl.resources.stub import Query
from cloudless.ctl.resources.volume.integrity import check_result
from cloudless.ctl.resources.volume.transfer import activity, is_running, kind_of, loss, outcome
from cloudless.ctl.resources.volumesnapshot import resource as snapshots
from cloudless.errors import CloudlessError
from cloudless.resources.volume.partial import damage_of
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2

_SNAPSHOTS_SHOWN: Final = 5


def origin(volume: volume_pb2.PersistentVolume) -> str:
    """Describes the origin of an automatically created volume, or why a clone is not ready; else returns ""."""
    status = volume.status
    if status.sync.standby_for:
        return f"the standby of volume {status.copy_of}"
    if status.copy_of:
        return f"a temporary copy of volume {status.copy_of}"
    if status.kept_from:
        return f"an earlier copy of volume {status.kept_from}, kept until you delete it"
    if status.fill.snapshot and not status.fill.snapshot_id:
        detail = status.fill.failure or snapshots.progress(status.fill.progress)
        return f"restoring snapshot {status.fill.snapshot}" + (f": {detail}" if detail else "")
    return ""


def how_to_claim(volume: volume_pb2.PersistentVolume) -> str:
    """Returns the hint on how to use the files of an Unclaimed volume; empty for any other."""
    if field_word(volume.status, "phase") != "Unclaimed":
        return ""
    name, namespace = volume.metadata.name, volume.metadata.namespace
    return f"to use its files, set spec.node to {volume.status.node_id}: cloudlessctl edit volume {name} -n {namespace}"


def describe_transfer(volume: volume_pb2.PersistentVolume, now_ms: int) -> Iterator[str]:
    transfer = volume.status.transfer
    if is_running(transfer):
        yield pair("Transfer", activity(transfer, now_ms))
    elif transfer.id:
        yield pair("Transfer", f"{outcome(transfer)} ({age(transfer.phase_since_ms, now_ms)} ago)")
    if lacks := damage_of(volume.status.fill):
        yield pair("Incomplete", lacks)
    if transfer.id and kind_of(transfer) == "failover" and field_word(transfer, "phase") != "Failed":
        if is_running(transfer):
            yield pair("", f"loses {loss(transfer, now_ms)}")
        elif transfer.copy:
            yield pair("", f"the old copy was kept as volume {transfer.copy}")


def describe_standby(volume: volume_pb2.PersistentVolume, now_ms: int) -> Iterator[str]:
    from cloudless.resources.volume.standby import INTERVAL_MS

    standby = volume.status.standby
    if standby.synced_at_ms:
        every = format_duration(volume.spec.standby.interval_ms or INTERVAL_MS)
        lag = f"lag {age(standby.synced_at_ms, now_ms)}; updated every {every}"
        if standby.current:
            lag = f"updated {age(standby.synced_at_ms, now_ms)} ago; no change of the volume was reported since"
        yield pair("Standby", f"on {standby.node_id}{' by default' if standby.by_default else ''}, {lag}")
        sent, pause = rough_bytes(standby.transferred_bytes), snapshots.pause(standby.pause_ms)
        yield pair("", f"its last update sent {sent}, and paused writes for {pause}")
    elif standby.node_id:
        yield pair("Standby", f"on {standby.node_id}, not usable until its copy is complete")
    elif not volume.status.copy_of:
        yield pair("Standby", "none yet" if volume.spec.HasField("standby") else "none")
    for detail in filter(None, (snapshots.progress(standby.progress), standby.message)):
        yield pair("", detail)


def describe_snapshots(app: App, volume: volume_pb2.PersistentVolume) -> Iterator[str]:
    """Fetches the volume's snapshots, and yields lines on them, its schedule, failover and drain policy."""
    from cloudless.problems.unprotected import snapshot_policy
    from cloudless.resources.snapshotschedule.model import DEFAULT
    from cloudless.resources.volume.policy import KEEP

    spec, now_ms = volume.spec, app.clock.now_ms()
    policy = snapshot_policy(volume)
    to, check = policy.destination, volume.status.check
    try:
        taken = snapshots.snapshots_of(app, Query(volume.metadata.namespace), volume.metadata.name)
    except CloudlessError:
        return  # the rest of the description is still useful
    kept_for = f", for at most {format_duration(policy.keep_for_ms)}" if policy.keep_for_ms else ""
    schedule = f"{policy.schedule} ({policy.time_zone or 'UTC'}); keeps {policy.keep or KEEP}{kept_for}"
    if volume.status.schedule == DEFAULT:
        schedule += f", and one of each of {counted(volume.status.snapshot_days, 'day')}; the fabric's default"
    elif volume.status.schedule:
        schedule += f"; of snapshotschedule {volume.status.schedule}"
    yield pair("Schedule", schedule if policy.schedule else "none")
    if volume.status.snapshot_obstacle:
        yield pair("", f"none are taken now: {volume.status.snapshot_obstacle}")
    if check.finished_at_ms:
        yield pair("Check", f"{check_result(check)} ({age(check.finished_at_ms, now_ms)} ago)")
    if to.endpoint:
        yield pair("Destination", f"{to.endpoint.rstrip('/')}/{to.bucket}/{to.prefix}")
    source = "its standby" if spec.HasField("standby") else "the latest snapshot"
    after = f"after {format_duration(spec.failover.after_ms)} without its node, from {source}"
    if not (spec.HasField("directory") or spec.HasField("share")):
        yield pair("Failover", after if spec.HasField("failover") else "only on request")
        yield pair("On drain", "stays" if spec.on_drain == "stay" else "moves")
    cells = [
        (
            snapshot.metadata.name,
            snapshots.phase(snapshot),
            rough_bytes(snapshot.status.size_bytes) if snapshot.status.root else "",
            age(snapshots.taken_at_ms(snapshot), now_ms),
            snapshots.message(snapshot),
        )
        for snapshot in taken[-_SNAPSHOTS_SHOWN:]
    ]
    more = [f"and {len(taken) - len(cells)} older ones"] if len(taken) > len(cells) else []
    yield from block("Snapshots", [*rows(("NAME", "PHASE", "SIZE", "AGE", "MESSAGE"), cells), *more])
