"""Follows the drain of one node, and reports what happens to its replicas and its data."""

from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Final

from cloudless.ctl.app import App
from cloudless.ctl.output.formats import plain
from cloudless.ctl.resources.node import chunks
from cloudless.ctl.resources.node import wait as waiting
from cloudless.ctl.resources.node.data import budget_holds, volumes_on
from cloudless.ctl.resources.node.moves import VolumeMoves
from cloudless.errors import DeadlineExceeded
from cloudless.resources.volumesnapshot.model import local_remedy
from cloudless.wording import listed

if TYPE_CHECKING:
    from cloudless.api.v1 import control_pb2, types_pb2

# longer than a drain waits for capacity elsewhere, so that a budget is then the cause
_BUDGETS_EVERY_MS: Final = 15_000


class Drain:
    """Follows the drain of one node. `erased` is the `DataAtStake` of its replicas. `quiet` leaves standard output to
    the caller."""

    def __init__(
        self, app: App, node: types_pb2.Node, erased: Sequence[control_pb2.DataAtStake], *, quiet: bool
    ) -> None:
        self._app = app
        self._node = node
        self._erased = erased
        self._quiet = quiet
        self._volumes = volumes_on(app, node)
        self._moves = VolumeMoves(app, node, self._volumes)
        self._chunks = chunks.held_chunks(app, node)  # None: not a chunk holder
        self._moved: int | None = None  # None: not drained yet
        self._stopped: dict[waiting.Key, int] = {}

    def announce(self) -> None:
        """Prints that the node is draining, with notes on its volumes, chunks, batch items and data that is erased."""
        from cloudless.ctl.resources.node import batch_items  # other commands on nodes need no batch messages

        self._print(f"node/{self._node.id} draining")
        for volume in self._volumes:
            self._app.note(f"note: volume {volume} {self._moves.forecast(volume)}")
        if self._chunks is not None and self._chunks.chunks:
            held = chunks.describe_chunks(self._chunks)
            self._app.note(f"note: {self._node.id} holds {held}; they move if another holder can take them")
        for wait in batch_items.waits(self._app, self._node.id):
            self._app.note(f"note: {wait}")
        if self._erased:
            named = listed([f"{item.name} of {item.replica_id}" for item in self._erased])
            self._app.note(f"warning: erased with the replicas that move: {named}")

    def finish(self, *, timeout_ms: int) -> None:
        """Waits until no replica runs on the node, and its volumes and chunks have moved. Raises DeadlineExceeded."""
        end_ms = self._app.clock.monotonic_ms() + timeout_ms
        left = self._moves.wait(end_ms, report=self._print)
        name, left = self._node.id, self._wait(end_ms, left)
        if self._chunks is not None:
            left_ms = end_ms - self._app.clock.monotonic_ms()
            self._chunks = chunks.wait_until_moved(self._app, self._node, timeout_ms=left_ms)
        if self._chunks is not None and self._chunks.chunks:
            self._app.note(
                f"warning: {name} keeps {chunks.describe_chunks(self._chunks)}: no other node can take them now"
            )
            if kept := chunks.local_snapshots(self._app, name):
                self._app.note(f"warning: {name} keeps the snapshots {listed(kept)}")
                self._app.note(f"hint: {local_remedy(name)}")
        self._stopped = waiting.unplaced(self._app, left)
        pinned = {key for key in left.values() if self._is_pinned(key)}  # their successors may not be on record yet
        self._stopped |= {key: list(left.values()).count(key) for key in sorted(pinned)}
        self._moved = len(left) - sum(self._stopped.values())
        self._print(f"node/{name} drained" + (f", replicas moved: {self._moved}" if self._moved else ""))
        if names := self._listed(pinned=False):
            self._app.note(f"warning: stopped and not rescheduled: {names}; they start when a node has capacity")
        if names := self._listed(pinned=True):
            self._app.note(
                f"warning: stopped, as their volumes cannot move: {names}; `cloudlessctl uncordon {name}` starts them"
            )

    @property
    def has_stopped_services(self) -> bool:
        """Returns whether a workload is left without a replica, although no `onDrain: stay` has asked for that."""
        asked = {(volume.namespace, name) for volume in self._volumes if volume.stays for name in volume.workloads}
        return not self._stopped.keys() <= asked

    def data(self) -> dict[str, Any]:
        """Returns the drain's result for JSON and YAML output."""
        stopped = [
            {"namespace": key[0], "workload": key[1], "replicas": count, "pinned": self._is_pinned(key)}
            for key, count in self._stopped.items()
        ]
        return {
            "name": self._node.id,
            "drained": self._moved is not None,
            "moved": self._moved or 0,
            "stopped": stopped,
            "volumes": [volume.data() | self._moves.data(volume) for volume in self._volumes],
            "erased": [plain(item) for item in self._erased],
            **({} if self._chunks is None else {"chunks": plain(self._chunks)}),
        }

    def _wait(self, end_ms: int, left: dict[str, waiting.Key]) -> dict[str, waiting.Key]:
        """Waits until the node is empty, noting the disruption budgets that hold replicas. Returns the replicas that
        left."""
        clock, told = self._app.clock, set[str]()
        while True:
            remaining_ms = max(1, end_ms - clock.monotonic_ms())
            last = remaining_ms < 2 * _BUDGETS_EVERY_MS  # a short last turn could end before it has listed them
            try:
                slice_ms = remaining_ms if last else _BUDGETS_EVERY_MS
                return waiting.node_empty(self._app, self._node.id, timeout_ms=slice_ms, left=left)
            except DeadlineExceeded:
                for hold in sorted(set(budget_holds(self._app, self._node)) - told):
                    self._app.note(f"waiting: {hold}")
                    told.add(hold)
                if last:
                    raise

    def _is_pinned(self, key: waiting.Key) -> bool:
        """Returns whether the workload uses a volume that has not moved off the node."""
        staying = (volume for volume in self._volumes if not self._moves.has_moved(volume))
        return any(volume.namespace == key[0] and key[1] in volume.workloads for volume in staying)

    def _listed(self, *, pinned: bool) -> str:
        """Lists the stopped workloads with their replica counts: those pinned by a volume, or the others."""
        chosen = ((key, count) for key, count in self._stopped.items() if self._is_pinned(key) is pinned)
        return ", ".join(f"{namespace}/{workload} ({count})" for (namespace, workload), count in chosen)

    def _print(self, line: str) -> None:
        if not self._quiet:
            self._app.print(line)
