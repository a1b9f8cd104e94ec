"""Follows the volumes that a drain moves off a node."""

import time
from collections.abc import Callable, Sequence
from typing import Any, Final

from cloudless.api.v1 import volume_pb2
from cloudless.core.storage.volume_tasks import FEATURE
from cloudless.ctl.app import App
from cloudless.ctl.output.formats import field_word, plain
from cloudless.ctl.output.progress import Progress
from cloudless.ctl.resources.node.data import HeldVolume
from cloudless.ctl.resources.replica.calls import list_replicas
from cloudless.ctl.resources.replica.status import ENDED
from cloudless.ctl.resources.resource import Query
from cloudless.ctl.resources.volume import resource as volumes
from cloudless.ctl.resources.volume.transfer import activity, is_running, outcome
from cloudless.errors import DeadlineExceeded
from cloudless.resources.volume.transfer import FAILURES_MAX

_POLL_S: Final = 0.5
_BEGIN_MS: Final = 60_000  # if no move starts in this time, the command stops waiting

Key = tuple[str, str]


class VolumeMoves:
    """Tracks the volumes that a draining node held when the drain began."""

    def __init__(self, app: App, node: Any, held: Sequence[HeldVolume]) -> None:
        self._app = app
        self._node = node
        self._leaving = [(volume.namespace, volume.name) for volume in held if not self.obstacle(volume)]
        self._seen: dict[Key, Any] = {}
        self._noted: set[str] = set()

    def forecast(self, volume: HeldVolume) -> str:
        """Returns text that says whether the volume will move, or why it stays."""
        why = self.obstacle(volume)
        return f"stays on {self._node.id}: {why}" if why else "moves to another node"

    def has_moved(self, volume: HeldVolume) -> bool:
        """Returns whether the volume was last seen on another node."""
        record = self._seen.get((volume.namespace, volume.name))
        return record is not None and record.status.node_id != self._node.id

    def data(self, volume: HeldVolume) -> dict[str, Any]:
        """Returns a dict with whether the volume has moved, and its transfer if it has one."""
        record = self._seen.get((volume.namespace, volume.name))
        transfer = {"transfer": plain(record.status.transfer)} if record and record.status.transfer.id else {}
        return {"moved": self.has_moved(volume), **transfer}

    def wait(self, end_ms: int, *, report: Callable[[str], None]) -> dict[str, Key]:
        """Waits until each volume has moved or cannot. Returns the replicas that were on the node, each with its
        workload. Raises DeadlineExceeded."""
        app, waiting = self._app, list(self._leaving)
        replicas = list_replicas(app, node=self._node.id) if waiting else []
        left = {
            replica.id: (replica.namespace, replica.workload)
            for replica in replicas
            if field_word(replica.status, "phase") not in ENDED
        }
        begin_by_ms: int | None = app.clock.monotonic_ms() + _BEGIN_MS
        with Progress(app) as line:
            while waiting:
                listed = volumes.VOLUME.items(app, Query(all_namespaces=True))[0]
                self._seen = {(volume.metadata.namespace, volume.metadata.name): volume for volume in listed}
                line.clear()
                waiting = [key for key in waiting if self._is_pending(key, report)]
                transfers = [(key, self._seen[key].status.transfer) for key in waiting]
                doing = [
                    f"volume {'/'.join(key)}: {activity(transfer, app.clock.now_ms())}"
                    for key, transfer in transfers
                    if is_running(transfer)
                ]
                begin_by_ms = None if doing else begin_by_ms
                if waiting and begin_by_ms is not None and app.clock.monotonic_ms() >= begin_by_ms:
                    app.note("warning: no volume has started to move; `cloudlessctl describe volume` says why")
                    break
                if waiting and app.clock.monotonic_ms() >= end_ms:
                    raise DeadlineExceeded(
                        f"volumes are still on {self._node.id}: {'; '.join(doing[:5]) or '/'.join(waiting[0])}",
                        reason="NotDrained",
                        remedy=f"the drain continues; `cloudlessctl uncordon {self._node.id}` cancels it",
                    )
                line.show("; ".join(doing))
                time.sleep(_POLL_S if waiting else 0)
        return left

    def _is_pending(self, key: Key, report: Callable[[str], None]) -> bool:
        """Returns whether the volume is still to move, and reports it if it has moved, waits or has failed."""
        volume, name = self._seen.get(key), "/".join(key)
        if volume is None or volumes.phase(volume) != "Ready":
            return False
        transfer = volume.status.transfer
        if is_running(transfer):
            if transfer.message:
                self._note_once(f"waiting: volume {name}: {transfer.message}")
            return True
        if volume.status.node_id != self._node.id:
            report(f"volume/{name} {outcome(transfer)}")
            return False
        if transfer.kind == volume_pb2.TRANSFER_KIND_MOVE and transfer.failures >= FAILURES_MAX:
            self._app.note(f"warning: volume {name} stays on {self._node.id}: {transfer.message}")
            return False
        if transfer.failures:
            self._note_once(f"warning: volume {name}: {outcome(transfer)}; retrying")
        return bool(volume.spec.on_drain != "stay")

    def _note_once(self, text: str) -> None:
        if text not in self._noted:
            self._noted.add(text)
            self._app.note(text)

    def obstacle(self, volume: HeldVolume) -> str:
        """Returns why the volume cannot move; empty if it may."""
        if volume.location:
            return "its files are not Cloudless's to move"
        if volume.stays:
            return "its spec.onDrain is stay"
        if volume.phase != "Ready":
            return f"it is {volume.phase}"
        if (state := field_word(self._node, "state")) != "Ready":
            return f"the node is {state}"
        if not any(feature.name == FEATURE and feature.available for feature in self._node.device.features):
            return "its agent cannot take snapshots"
        return ""
