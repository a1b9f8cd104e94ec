"""Describes the results of scrubs and checks, for `describe volume` and `volume scrub`."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from cloudless.ctl.output.times import age
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import block, pair
from cloudless.ctl.resources.volumesnapshot.resource import progress
from cloudless.resources.volume.damage import described
from cloudless.wording import counted

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2, volume_task_pb2


def scrub_result(status: volume_pb2.VolumeStatus) -> str:
    scrub = status.scrub
    if scrub.failure:
        return f"failed: {scrub.failure}"
    found = described(status.damage.report)
    mended = f"{scrub.damaged_files} damaged or missing, and mended since" if scrub.damaged_files else "no damage"
    return f"read {rough_bytes(scrub.size_bytes)} in {counted(scrub.files, 'file')}; {found or mended}"


def check_result(check: volume_task_pb2.SnapshotCheck) -> str:
    if check.failure:
        return str(check.failure)
    percent = check.restored.percent if check.restored.at_ms == check.finished_at_ms else 0
    text = f"read {rough_bytes(check.size_bytes)}, and compared {counted(check.files, 'unchanged file')}; "
    if percent:
        text += f"restored {'all' if percent == 100 else f'{percent}%'} of the latest into scratch space"
    else:
        text += "no test restore, which needs free disk space and a current agent on the node"
    text += f"; mended {counted(check.repaired, 'damaged chunk')}" if check.repaired else ""
    return text + (f"; damaged: {', '.join(check.damaged_snapshots)}" if check.damaged_snapshots else "")


def damaged_files(status: volume_pb2.VolumeStatus) -> list[str]:
    """Returns display lines for the damaged files, the number of unlisted ones, and the missing paths."""
    report = status.damage.report
    more = [f"and {report.count - len(report.files)} more"] if report.count > len(report.files) else []
    return [
        *(
            f"{file.path} ({rough_bytes(file.size_bytes)}{'; may be an edit' if file.uncertain else ''})"
            for file in report.files
        ),
        *more,
        *(f"{path} (missing)" for path in report.missing_paths),
    ]


def describe_integrity(volume: volume_pb2.PersistentVolume, now_ms: int) -> Iterator[str]:
    """Yields the lines on the volume's last scrub, its damage and how to repair it."""
    status, scrub, damage = volume.status, volume.status.scrub, volume.status.damage
    if scrub.id and not scrub.finished_at_ms:
        yield pair("Scrub", f"running for {age(scrub.started_at_ms, now_ms)} {progress(scrub.progress)}".strip())
    elif scrub.failure or scrub.scrubbed_at_ms:
        ended_ms = scrub.finished_at_ms if scrub.failure else scrub.scrubbed_at_ms
        yield pair("Scrub", f"{scrub_result(status)} ({age(ended_ms, now_ms)} ago)")
    if damage.report.id:
        yield pair("Damage", f"{described(damage.report)} (found {age(damage.found_at_ms, now_ms)} ago)")
        if not status.copy_of:
            yield pair("", f"to mend it: cloudlessctl volume repair {volume.metadata.name}")
            yield pair("", f"kept until then: {', '.join((*damage.standbys, *damage.snapshots[-3:])) or 'no copy'}")
        if damage.report.count > 1:
            yield from block("Damaged files", damaged_files(status))
