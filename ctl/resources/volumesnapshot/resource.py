"""Defines the table columns and the description of volume snapshots: the files of a volume at one instant."""

from collections.abc import Iterator
from typing import TYPE_CHECKING, Final

from cloudless.core.syntax.quantity import format_duration
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.output.times import age, instant
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import metadata_lines, pair
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Query, Stub
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2, volumesnapshot_pb2

STUB: Final = Stub(registered("VolumeSnapshot"))


def phase(snapshot: volumesnapshot_pb2.VolumeSnapshot) -> str:
    """Returns Deleting, Lost or Damaged if that applies, and otherwise the snapshot's phase."""
    if snapshot.deleting:
        return "Deleting"
    flaw = snapshot.status.message.partition(":")[0]
    return flaw.capitalize() if flaw in ("lost", "damaged") else field_word(snapshot.status, "phase")


def taken_at_ms(snapshot: volumesnapshot_pb2.VolumeSnapshot) -> int:
    """Returns when the snapshot was started, or when it was created if it has not started."""
    return int(snapshot.status.started_at_ms or snapshot.created_at_ms)


def snapshots_of(app: App, query: Query, volume: str = "") -> list[volumesnapshot_pb2.VolumeSnapshot]:
    """Fetches the snapshots of a volume, oldest first; without `volume`, those of all volumes."""
    found = (snapshot for snapshot in STUB.items(app, query)[0] if volume in ("", snapshot.spec.volume))
    return sorted(found, key=lambda snapshot: (not snapshot.status.id, snapshot.status.id, snapshot.metadata.name))


def progress(value: volume_pb2.TaskProgress) -> str:
    """Formats a `TaskProgress`: `uploading, 12Mi of 40Mi`."""
    amounts = f"{rough_bytes(value.done_bytes)} of {rough_bytes(value.total_bytes)}" if value.total_bytes else ""
    return ", ".join(filter(None, (value.step, amounts, value.message)))


def pause(ms: int) -> str:
    """Formats the duration of a pause."""
    return f"{ms / 1000:.1f}s" if 1000 <= ms < 60_000 else format_duration(ms if ms < 1000 else ms // 1000 * 1000)


def message(snapshot: volumesnapshot_pb2.VolumeSnapshot) -> str:
    """Returns the snapshot's status message, or else its progress or the state of its upload."""
    status = snapshot.status
    if status.root and status.HasField("upload") and not status.message:
        return ": ".join(filter(None, ("not off-site yet", status.upload.failure)))
    return str(status.message) or progress(status.progress)


def _if_ready(snapshot: volumesnapshot_pb2.VolumeSnapshot, text: str) -> str:
    """Returns `text` if the snapshot has a stored root, and otherwise ""."""
    return text if snapshot.status.root else ""


def _describe(app: App, snapshot: volumesnapshot_pb2.VolumeSnapshot) -> Iterator[str]:
    status = snapshot.status
    yield from metadata_lines(snapshot)
    yield pair("Volume", snapshot.spec.volume)
    yield pair("Phase", phase(snapshot))
    if message(snapshot):
        yield pair("Message", message(snapshot))
    yield pair("Trigger", field_word(status, "trigger"))
    if status.id:
        ago = age(status.started_at_ms, app.clock.now_ms())
        yield pair("Taken", f"{instant(status.started_at_ms)} ({ago} ago) on {status.node_id or 'an unknown node'}")
        yield pair("Stored in", status.location + (", and in the fabric" if status.HasField("local") else ""))
    if status.root:
        yield pair("Size", f"{rough_bytes(status.size_bytes)} in {status.files} files")
        yield pair("Added", rough_bytes(status.transferred_bytes))
        yield pair("Pause", pause(status.pause_ms))
        yield pair("Volume size", rough_bytes(status.volume_size_bytes))


_COLUMNS: Final = (
    NAME_COLUMN,
    Column("VOLUME", lambda snapshot, _: snapshot.spec.volume),
    Column("PHASE", lambda snapshot, _: phase(snapshot)),
    Column("TRIGGER", lambda snapshot, _: field_word(snapshot.status, "trigger")),
    Column("SIZE", lambda snapshot, _: _if_ready(snapshot, rough_bytes(snapshot.status.size_bytes))),
    Column("ADDED", lambda snapshot, _: _if_ready(snapshot, rough_bytes(snapshot.status.transferred_bytes))),
    Column("PAUSE", lambda snapshot, _: _if_ready(snapshot, pause(snapshot.status.pause_ms))),
    Column("AGE", lambda snapshot, at: age(taken_at_ms(snapshot), at.now_ms)),
    Column("MESSAGE", lambda snapshot, _: message(snapshot), wide=True),
)
VOLUMESNAPSHOT: Final = standard(
    STUB, _COLUMNS, describe=_describe, status=lambda snapshot: plain(snapshot.status) | {"phase": phase(snapshot)}
)
