"""Reports the object store's chunks on a node that is drained or removed."""

import time
from typing import TYPE_CHECKING, Any, Final

from cloudless.api import rpc
from cloudless.api.v1 import repair_pb2
from cloudless.core.storage.storage_node import STORAGE_FEATURE
from cloudless.ctl.app import App
from cloudless.ctl.output.progress import Progress
from cloudless.errors import CloudlessError, DeadlineExceeded, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.api.v1 import types_pb2

_POLL_S: Final = 0.5
_SURVEY_WAIT_MS: Final = 15_000
_KEEPERS_PAUSE_MS: Final = 10_000  # nothing moves while the leader names a new keeper, and then releases the old one


def storage_status(app: App) -> repair_pb2.GetStorageStatusResponse | None:
    """Returns the object store's status; None if the coordinators have no object store, or the user may not see it."""
    try:
        return rpc.GetStorageStatus(app.client, repair_pb2.GetStorageStatusRequest())
    except CloudlessError as error:
        if error.retryable:
            raise
        return None


def held_chunks(app: App, node: types_pb2.Node, *, current: bool = False) -> repair_pb2.HolderHealth | None:
    """Returns the node's `HolderHealth`; None if it is not a holder. `current` waits briefly for a survey of recent
    changes."""
    if not any(feature.name == STORAGE_FEATURE for feature in node.device.features):
        return None
    end_ms = app.clock.monotonic_ms() + _SURVEY_WAIT_MS
    while (status := storage_status(app)) is not None:
        holder = next((entry for entry in status.holders if entry.node_id == node.id), None)
        if holder is None:
            return None
        if not current or status.current or app.clock.monotonic_ms() >= end_ms:
            return holder.health
        time.sleep(_POLL_S)
    return None


def local_snapshots(app: App, node_id: str) -> list[str]:
    """Returns the snapshots that the node is a keeper of, as NAMESPACE/NAME; none if the user may not list them."""
    from cloudless.ctl.resources.stub import Query
    from cloudless.ctl.resources.volumesnapshot.resource import snapshots_of

    try:
        found = snapshots_of(app, Query(all_namespaces=True))
    except CloudlessError as error:
        if error.retryable:
            raise
        return []
    return [
        f"{snapshot.metadata.namespace}/{snapshot.metadata.name}"
        for snapshot in found
        if node_id in snapshot.status.held_by
    ]


def wait_until_moved(app: App, node: types_pb2.Node, *, timeout_ms: int) -> Any:
    """Waits until repair has moved all movable chunks. Returns as `held_chunks`. Raises DeadlineExceeded."""
    end_ms = app.clock.monotonic_ms() + timeout_ms
    pause_ms = _KEEPERS_PAUSE_MS if local_snapshots(app, node.id) else 0
    busy_ms = app.clock.monotonic_ms()
    with Progress(app) as progress:
        while (health := held_chunks(app, node)) is not None:
            if health.moving or not health.leaving:
                busy_ms = app.clock.monotonic_ms()
            elif not health.chunks or app.clock.monotonic_ms() >= min(busy_ms + pause_ms, end_ms):
                break
            if busy_ms >= end_ms:
                progress.clear()
                raise DeadlineExceeded(
                    f"{health.moving or health.chunks:,} chunks are still being moved off {node.id}",
                    reason="NotDrained",
                    remedy="the drain continues; `cloudlessctl storage status` shows its progress",
                )
            progress.show(f"node/{node.id}: {health.moving or health.chunks:,} chunks left to move")
            time.sleep(_POLL_S)
    return health


def describe_chunks(health: repair_pb2.HolderHealth) -> str:
    """Describes the effect of losing the node on the object store."""
    sole = f", of which {health.sole:,} cannot be read without it" if health.sole else ""
    return f"copies of {health.chunks:,} chunks of the object store{sole}"


def refuse_last_copy(name: str, health: repair_pb2.HolderHealth | None) -> None:
    """Raises FailedPrecondition if objects would be lost with the node. Coordinators before log schema 17 do not check
    this."""
    if health is not None and health.sole:
        raise FailedPrecondition(
            f"it holds {describe_chunks(health)}",
            reason="NodeHoldsObjects",
            remedy=f"`cloudlessctl drain {name}` moves them; `node remove --abandon-objects` accepts their loss",
        )
