"""Defines the table columns and the description of volumes: disk space on one node that outlives its replicas."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING, Any, Final

from cloudless.core.syntax.quantity import format_bytes
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.cells import rough_bytes
from cloudless.ctl.resources.describe import block, metadata_lines, pair
from cloudless.ctl.resources.event.describe import event_lines, recent_events
from cloudless.ctl.resources.replica.calls import list_workloads, unready_nodes
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import AGE_COLUMN, NAME_COLUMN, standard
from cloudless.ctl.resources.stub import Stub
from cloudless.ctl.resources.volume.integrity import describe_integrity
from cloudless.ctl.resources.volume.protection import (
    describe_snapshots,
    describe_standby,
    describe_transfer,
    how_to_claim,
    origin,
)
from cloudless.ctl.resources.volume.transfer import is_running
from cloudless.resources import registered

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2, volume_pb2

STUB: Final = Stub(registered("Volume"))
_OF_TRANSFERS: Final = ("transfer", "fill", "copyOf", "keptFrom", "standby", "sync", "scrub", "damage")


def phase(volume: volume_pb2.PersistentVolume) -> str:
    """Returns the phase to show, which is Deleting, Failed or Standby where those apply."""
    word = "Deleting" if volume.deleting else field_word(volume.status, "phase")
    if word in ("Ready", "Restoring") and volume.status.failed_at_ms:
        return "Failed"
    return "Standby" if word == "Restoring" and volume.status.sync.standby_for else word


def holds_data(volume: Any) -> bool:
    """Returns whether deleting the volume destroys data."""
    return phase(volume) in ("Ready", "Failed", "Unclaimed") and not location(volume)


def location(volume: volume_pb2.PersistentVolume) -> str:
    """Returns the volume's directory or share; empty if its data is Cloudless's own."""
    if not (volume.spec.HasField("directory") or volume.spec.HasField("share")):
        return ""
    from cloudless.resources.volume.model import external_location

    return external_location(volume.spec)


def uses(workload: types_pb2.Workload, name: str, *, per_replica_only: bool = False) -> bool:
    """Returns whether a workload names the volume, or has a `perReplica` template that creates it."""
    for volume in workload.spec.volumes:
        if volume.persistent.HasField("per_replica"):
            prefix = f"{volume.name}-{workload.metadata.name}-"
            if name.startswith(prefix) and name.removeprefix(prefix).isdecimal():
                return True
        elif volume.persistent.name == name and not per_replica_only:
            return True
    return False


def _unreachable_nodes(app: App, volumes: Sequence[volume_pb2.PersistentVolume]) -> dict[str, str]:
    return unready_nodes(app, {volume.status.node_id for volume in volumes} - {""})


def _node(volume: volume_pb2.PersistentVolume, away: Mapping[str, str]) -> str:
    """Returns the ID of the volume's node, followed by its state if it is in `away`."""
    node = volume.status.node_id
    return f"{node} ({away[node]})" if node in away else str(node)


def _size(volume: volume_pb2.PersistentVolume) -> str:
    """Returns the size as text: with any pending growth, "auto" if thin, or a share's type."""
    status = volume.status
    if location(volume):
        return volume.spec.share.type or "directory"
    if status.thin:
        return "auto"
    if 0 < status.node_size_bytes < status.size_bytes:
        return f"{rough_bytes(status.node_size_bytes)} (growing to {rough_bytes(status.size_bytes)})"
    return rough_bytes(status.size_bytes)


def _used(volume: volume_pb2.PersistentVolume) -> str:
    """Formats the used bytes, with a percentage unless the volume is thin; "" if none are reported."""
    status = volume.status
    if not status.node_size_bytes:
        return ""
    if status.thin:
        return rough_bytes(status.used_bytes)
    return f"{rough_bytes(status.used_bytes)} ({100 * status.used_bytes // status.node_size_bytes}%)"


def _status(volume: volume_pb2.PersistentVolume) -> dict[str, object]:
    """Returns the volume's status as data for JSON or YAML output."""
    status = volume.status
    return {
        "phase": phase(volume),
        "node": status.node_id,
        "uid": status.uid,
        "epoch": status.epoch,
        "sizeBytes": status.size_bytes,
        "nodeSizeBytes": status.node_size_bytes,
        "usedBytes": status.used_bytes,
        **({"thin": True} if status.thin else {}),
        **({"disk": status.disk} if status.disk else {}),
        "message": status.message,
        "attachments": list(status.attachments),
        **{
            key: value
            for key, value in plain(status).items()
            if key in (*_OF_TRANSFERS, "schedule", "check", "snapshotObstacle", "snapshotDays") and value
        },
    }


def _shown_phase(volume: volume_pb2.PersistentVolume) -> str:
    """Returns the phase with suffixes for a problem, damage or a running transfer."""
    transfer = volume.status.transfer
    if volume.status.message and location(volume):
        return f"{phase(volume)},Problem"
    word = phase(volume) + (",Damaged" if volume.status.HasField("damage") else "")
    return word + (f",{field_word(transfer, 'kind')}" if is_running(transfer) else "")


def _describe(app: App, volume: volume_pb2.PersistentVolume) -> Iterator[str]:
    namespace, name, status, now_ms = volume.metadata.namespace, volume.metadata.name, volume.status, app.clock.now_ms()
    yield from metadata_lines(volume)
    yield pair("Phase", phase(volume))
    for message in filter(None, (status.message, origin(volume), how_to_claim(volume))):
        yield pair("Message", message)
    yield from describe_transfer(volume, now_ms)
    yield pair("Node", _node(volume, _unreachable_nodes(app, [volume])) or "none: chosen with its first replica")
    if place := location(volume):
        is_read_only = volume.spec.share.read_only or volume.spec.directory.read_only
        yield pair("Files", f"{place}{' (read-only)' if is_read_only else ''}; they stay when the volume is deleted")
    else:
        yield pair("Size", _size(volume) + ("" if volume.spec.size_bytes else ", grows as it fills"))
    if status.disk:
        yield pair("Disk", status.disk)
    if 0 < volume.spec.size_bytes < status.size_bytes:
        yield pair("", f"{format_bytes(volume.spec.size_bytes)} is requested, but a volume cannot shrink")
    if not place:
        yield pair("Used", _used(volume))
    users = [workload.metadata.name for workload in list_workloads(app, namespace) if uses(workload, name)]
    yield pair("Workloads", ", ".join(users) or "none")
    yield pair(
        "Attached to", f"{', '.join(status.attachments)} (epoch {status.epoch})" if status.attachments else "none"
    )
    yield pair("UID", status.uid)
    yield pair("Created", f"{age(volume.created_at_ms, now_ms)} ago")
    yield from describe_integrity(volume, now_ms)
    yield from describe_standby(volume, now_ms)
    yield from describe_snapshots(app, volume)
    events = recent_events(app, namespace, f"volume/{namespace}/{name}")
    yield from block("Events", event_lines(events, now_ms))


_COLUMNS: Final = (
    NAME_COLUMN,
    Column("PHASE", lambda volume, _: _shown_phase(volume)),
    Column("NODE", lambda volume, at: _node(volume, at.away)),
    Column("SIZE", lambda volume, _: _size(volume)),
    Column("USED", lambda volume, _: _used(volume)),
    Column("REPLICAS", lambda volume, _: ",".join(volume.status.attachments)),
    AGE_COLUMN,
    Column("LOCATION", lambda volume, _: location(volume) or volume.status.disk, wide=True),
    Column("MESSAGE", lambda volume, _: volume.status.message or origin(volume), wide=True),
)
VOLUME: Final = replace(
    standard(STUB, _COLUMNS, describe=_describe, status=_status), unreachable_nodes=_unreachable_nodes
)
