"""Describes a volume's move, restore or failover in words."""

from typing import TYPE_CHECKING

from cloudless.ctl.output.formats import field_word
from cloudless.ctl.output.times import age, span
from cloudless.ctl.resources.volumesnapshot.resource import pause, progress

if TYPE_CHECKING:
    from cloudless.api.v1 import volume_pb2

_DOING = {"Copying": "pre-copying", "Stopping": "stopping its replicas", "Starting": "starting its replicas"}


def kind_of(transfer: volume_pb2.VolumeTransfer) -> str:
    return field_word(transfer, "kind").lower()


def is_running(transfer: volume_pb2.VolumeTransfer) -> bool:
    return bool(transfer.id) and field_word(transfer, "phase") not in ("Done", "Failed")


def loss(transfer: volume_pb2.VolumeTransfer, now_ms: int) -> str:
    """Describes the data that a failover loses."""
    if transfer.direct:
        ago = age(transfer.snapshot_at_ms, now_ms)
        return f"everything written after the last update of its standby on {transfer.to_node}, {ago} ago"
    return f"everything written after snapshot {transfer.snapshot}, taken {age(transfer.snapshot_at_ms, now_ms)} ago"


def activity(transfer: volume_pb2.VolumeTransfer, now_ms: int) -> str:
    """Describes what a running transfer is doing."""
    phase, kind = field_word(transfer, "phase"), kind_of(transfer)
    if phase == "Waiting":
        left = span(max(0, transfer.started_at_ms + transfer.wait_ms - now_ms))
        return transfer.message or f"fails over in {left} unless {transfer.from_node} returns with it"
    filling = "activating its standby" if transfer.direct else f"restoring {transfer.snapshot}"
    doing = _DOING.get(phase) or ("sending the last changes" if kind == "move" else filling)
    detail = transfer.message or progress(transfer.progress)
    return f"{kind} to {transfer.to_node}: {doing}" + (f" ({detail})" if detail else "")


def outcome(transfer: volume_pb2.VolumeTransfer) -> str:
    """Describes the result of a transfer, which must have ended."""
    kind = kind_of(transfer)
    if field_word(transfer, "phase") == "Failed":
        return f"{kind} {'failed' if transfer.to_node else 'did not start'}: {transfer.message}"
    source = "its standby" if transfer.direct else f"snapshot {transfer.snapshot}"
    done = {
        "move": f"moved from {transfer.from_node} to {transfer.to_node}",
        "restore": f"restored from snapshot {transfer.snapshot}",
        "failover": f"failed over from {transfer.from_node} to {transfer.to_node}, from {source}",
    }[kind]
    paused = f"replicas paused for {pause(transfer.pause_ms)}" if transfer.pause_ms else ""
    return "; ".join(filter(None, (done, paused, transfer.message)))
