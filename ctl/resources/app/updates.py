"""Describes the updates of an app and their settings."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from cloudless.api.v1 import app_update_pb2 as pb
from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.describe import block, pair

if TYPE_CHECKING:
    from cloudless.api.v1 import app_pb2


def change(image: pb.AppImageChange) -> str:
    """Formats an image's change as its reference with the old and new short digests."""
    return f"{image.reference}: {image.before[7:19]} -> {image.after[7:19]}"


def column(state: pb.AppUpdateState) -> str:
    """Returns the UPDATE cell: `available`, `failed`, `none`, or `-` if that is not known."""
    if not state.available:
        return "none" if state.checked_at_ms and not state.unchecked else "-"
    return "failed" if any(image.after in state.failed_digests for image in state.available) else "available"


def policy_text(policy: pb.AppUpdatePolicy) -> str:
    """Describes the update policy in one line: its schedule, health timing, restore and snapshots."""
    from cloudless.resources.app.updates import KEEP, SETTLE_MS, TIMEOUT_MS

    verb = "reports new images" if policy.report_only else "updates"
    parts = [
        f"{verb} at '{policy.schedule}' {policy.time_zone or 'UTC'}" if policy.schedule else "updates on request",
        f"a new image has {format_duration(policy.timeout_ms or TIMEOUT_MS)} to become healthy,"
        f" and must stay so for {format_duration(policy.settle_ms or SETTLE_MS)}",
        f"a failure restores the images and the data{'' if policy.restore_data else ' that no client has written'}",
        f"keeps {policy.keep or KEEP} snapshots",
    ]
    return "; ".join(parts + ([f"excludes {', '.join(policy.exclude_volumes)}"] if policy.exclude_volumes else []))


def next_steps(update: pb.AppUpdate, name: str, namespace: str, *, has_ended: bool = False) -> Iterator[str]:
    """Yields the commands that lead from an ended update to the states that it has left."""
    from cloudless.resources.app.updates import is_running

    scope = "" if namespace == "default" else f" -n {namespace}"
    if update.phase == pb.APP_UPDATE_PHASE_ABORTED and "snapshot" in update.cause and "--exclude" not in update.cause:
        yield f"to leave out a volume: cloudlessctl app update-policy {name} --exclude-volume VOLUME{scope}"
    if (is_running(update) and not has_ended) or update.phase == pb.APP_UPDATE_PHASE_ABORTED:
        return
    if update.replica:
        yield f"to see why it failed: cloudlessctl logs {update.replica}{scope}"
    if update.restores and not all(volume.restored for volume in update.volumes):
        yield f"if the cause has passed: cloudlessctl app restore {name} {update.restores}{scope}"
        yield f"to choose another point: cloudlessctl app restore-points {name}{scope}"
        yield "if it is stopped, a deployment starts it on the data that it has now"
    elif not all(volume.restored for volume in update.volumes):
        yield f"to return to the old images and data: cloudlessctl app rollback {name} --restore-data{scope}"
    if update.phase == pb.APP_UPDATE_PHASE_SUCCEEDED:
        return
    for volume in update.volumes:
        if volume.restored and volume.kept:
            yield f"to read the replaced data: cloudlessctl volume clone {volume.kept} {volume.name}-kept{scope}"
            yield f"to return to it: cloudlessctl volume restore {volume.name} {volume.kept}{scope}"
    if update.revision and update.cause:  # without a cause, it was not rolled back
        what = "the new images" if update.images else "it"
        yield f"to run {what} anyway: cloudlessctl app rollback {name} {update.revision}{scope}"
    if update.phase == pb.APP_UPDATE_PHASE_FAILED:
        yield f"to see its workloads: cloudlessctl describe app {name}{scope}"


def update_lines(item: app_pb2.App, now_ms: int) -> Iterator[str]:
    from cloudless.resources.app.updates import activity

    state = item.update
    yield pair("Updates", policy_text(item.spec.updates))
    if state.checked_at_ms:
        yield pair("Checked", f"{age(state.checked_at_ms, now_ms)} ago" + (state.obstacle and f"; {state.obstacle}"))
    if found := [*map(change, state.available), *(f"{tag}: {why}" for tag, why in sorted(state.unchecked.items()))]:
        yield from block("New images", found)
    if state.updates:
        lines = [
            f"{age(update.started_at_ms, now_ms)} ago: {activity(update) or update.message}" for update in state.updates
        ]
        steps = next_steps(state.updates[-1], item.metadata.name, item.metadata.namespace)
        yield from block("Latest updates", [*lines, *steps])
