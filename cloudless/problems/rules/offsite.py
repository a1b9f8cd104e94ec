"""Finds problems of off-site copies: apps that are not copied, changed passwords, kept versions, partial restores."""

from collections import defaultdict
from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.problems.model import Facts, Problem, Severity
from cloudless.resources.volume.partial import damage_of
from cloudless.wording import counted, listed, span

if TYPE_CHECKING:
    from cloudless.api.v1.volumesnapshot_pb2 import VolumeSnapshot

PASSWORD_CHANGED: Final = "PasswordChanged"  # noqa: S105
OVERDUE_MS: Final = 3_600_000
INCOMPLETE_MS: Final = 7 * 86_400_000  # nothing tells when the user has replaced the files
_STATUS: Final = "see `cloudlessctl backup target`"


def problems(facts: Facts) -> Iterator[Problem]:
    yield from _of_apps(facts)
    for volume in facts.volumes:
        fill, name, namespace = volume.status.fill, volume.metadata.name, volume.metadata.namespace
        if fill.damaged_files and not volume.status.copy_of and facts.now_ms - fill.finished_at_ms < INCOMPLETE_MS:
            step = f"copy those files from another snapshot; see `cloudlessctl volume snapshots {name} -n {namespace}`"
            yield Problem(Severity.WARNING, "volume", name, "RestoreIncomplete", damage_of(fill), step, namespace)
    stranded: dict[tuple[str, str], list[VolumeSnapshot]] = defaultdict(list)
    notices: dict[tuple[str, str], str] = {}
    for snapshot in facts.snapshots:
        namespace, status = snapshot.metadata.namespace, snapshot.status
        if status.root and status.reason == PASSWORD_CHANGED:
            stranded[namespace, snapshot.spec.volume].append(snapshot)
        if status.location_warning:
            notices[namespace, status.location.rpartition("/")[0]] = status.location_warning
    for (namespace, name), snapshots in stranded.items():
        names = listed([snapshot.metadata.name for snapshot in snapshots], 5)
        cause = f"the off-site password has changed after {counted(len(snapshots), 'snapshot')} ({names}): "
        step = (
            "keep the earlier password until they have expired, or delete them; if the change was a mistake, put it "
            f"back. `cloudlessctl volume snapshots {name} -n {namespace}` shows whether a newer one exists"
        )
        cause += snapshots[-1].status.message
        yield Problem(Severity.WARNING, "volume", name, PASSWORD_CHANGED, cause, step, namespace)
    for (namespace, location), notice in notices.items():
        step = "change that at the bucket's provider; the next deletion of a snapshot checks it again"
        yield Problem(
            Severity.WARNING, "backup", "", "BucketKeepsVersions", f"{location}: {notice}", step, namespace, location
        )


def _of_apps(facts: Facts) -> Iterator[Problem]:
    """Yields a warning for each app whose off-site copy has failed or is overdue."""
    if facts.offsite is None or not facts.offsite.HasField("target"):
        return
    saved = {(copy.namespace, copy.name, copy.created_at_ms): copy for copy in facts.offsite.apps}
    for app in (app for app in facts.apps if app.history):
        namespace, name, current = app.metadata.namespace, app.metadata.name, app.history[-1]
        last = saved.get((namespace, name, app.created_at_ms))
        age = (
            f"its last one is {span(facts.now_ms - last.saved_at_ms)} old"
            if last and last.saved_at_ms
            else "it has none"
        )
        waited_ms = facts.now_ms - max(current.created_at_ms, facts.offsite.target.since_ms)
        if last is not None and last.failure:
            cause = f"its off-site copy failed: {last.failure}; {age}"
            yield Problem(Severity.WARNING, "app", name, "OffsiteCopyFailed", cause, _STATUS, namespace)
        elif (last is None or last.revision != current.number) and waited_ms > OVERDUE_MS:
            cause = f"revision {current.number} has no off-site copy; {age}"
            yield Problem(Severity.WARNING, "app", name, "OffsiteCopyOverdue", cause, "see the leader's log", namespace)
