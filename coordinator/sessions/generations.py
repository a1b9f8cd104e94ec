"""Refuses a device whose disk is older than the fabric remembers, and advances the generation of a connected one.

`volumes.core.generations` makes the decisions.
"""

import asyncio
from typing import Final

import structlog

from cloudless.aio.clock import Clock
from cloudless.api.v1 import session_pb2
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.volumes.core import generations as rules
from cloudless.coordinator.volumes.core.generations import RecordGeneration, RefusedDevice, generation_of
from cloudless.coordinator.volumes.core.inventory import volumes_on
from cloudless.core.storage.generations import NODE_OLDER, UNKNOWN
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.machine import machine_id_of

INTERVAL_MS: Final = 300_000  # between the generations of a node that has volumes
INTERVAL_MS_MIN: Final = 5_000  # also if their data is copied more often
_RECORD_TIMEOUT_S: Final = 2.0
_ID_LENGTH_MAX: Final = 128

log = structlog.get_logger(__name__)


class SessionGeneration:
    """Tracks the disk generation of one session's node, starting from its hello. Use it only on the event loop."""

    def __init__(
        self, node_id: str, hello: session_pb2.Hello, *, address: str, store: Store[State], clock: Clock
    ) -> None:
        self._node_id, self._address, self._store, self._clock = node_id, address, store, clock
        self._instance_id, self._boot_id = hello.instance_id[:_ID_LENGTH_MAX], hello.boot_id
        self._is_kept = hello.HasField("generation")  # an older agent keeps none
        self._stored = hello.generation if self._is_kept and hello.generation <= rules.GENERATION_MAX else UNKNOWN
        self._offered_at_ms: int | None = None
        self._is_copied = False

    async def admit(self) -> None:
        """Refuses a device whose disk is older than the fabric remembers. Raises FailedPrecondition (NodeOlder), or
        Unavailable if only a stale state says so."""
        if not self._is_older():
            return
        await self._store.read_barrier()  # a user may just have accepted the device
        if self._is_older():
            log.warning("session.node_older", node=self._node_id, address=self._address, generation=self._stored)
            await self.record_refusal(older=True)
            raise FailedPrecondition(
                f"the disk of this device is older than the fabric remembers of node {self._node_id}",
                reason=NODE_OLDER,
                remedy=f"if it is a clone, make it a new node; to continue with its data, run `cloudlessctl node "
                f"accept {self._node_id}`. `cloudlessctl get problems` has the steps",
            )

    async def record_refusal(self, *, older: bool) -> None:
        """Records in the log that this device was refused. A failure is only logged, because the device's next attempt
        is recorded too."""
        state = self._store.snapshot.state
        refused = RefusedDevice(older, max(self._stored, 0), self._address, machine_id_of(self._boot_id))
        known = generation_of(state, self._node_id).refused
        if not rules.is_news(known, refused, now_ms=self._clock.now_ms()):
            return
        try:
            async with asyncio.timeout(_RECORD_TIMEOUT_S):
                await self._store.propose(
                    RecordGeneration(self._node_id, refused=refused), actor=f"node/{self._node_id}"
                )
        except (CloudlessError, TimeoutError) as error:
            log.warning("session.refusal_not_recorded", node=self._node_id, cause=str(error) or "timed out")

    def data_is_copied(self) -> None:
        """Makes the next generation due sooner, because a snapshot or a standby may now get writes that an earlier
        image of the disk lacks."""
        self._is_copied = True

    def offer(self) -> int:
        """Returns the next generation if one is due, else 0. The local state must be current."""
        snapshot, now_ms = self._store.snapshot, self._clock.monotonic_ms()
        if not self._is_kept:
            return 0
        known = generation_of(snapshot.state, self._node_id)
        if self._offered_at_ms is None and known.instance_id == self._instance_id:
            self._offered_at_ms = now_ms  # it has only reconnected, as all nodes do when a coordinator fails
        if self._offered_at_ms is not None:
            is_due = now_ms - self._offered_at_ms >= (INTERVAL_MS_MIN if self._is_copied else INTERVAL_MS)
            if not is_due or not volumes_on(snapshot.state, self._node_id):
                return 0
        self._offered_at_ms, self._is_copied = now_ms, False
        return max(snapshot.index, known.generation + 1, self._stored + 1)

    def take(self, generation: int) -> None:
        """Notes that the node has stored this generation."""
        if self._stored < generation <= rules.GENERATION_MAX:
            self._stored = generation

    def due(self) -> RecordGeneration | None:
        """Returns the command that records the node's generation if the log lacks it. The local state must be
        current."""
        state, index = self._store.snapshot.state, self._store.snapshot.index
        is_newer = self._stored > generation_of(state, self._node_id).generation
        if not (is_newer or rules.may_follow_former(state, self._node_id, index=index)):
            return None
        return RecordGeneration(self._node_id, max(self._stored, 0), self._instance_id)

    def _is_older(self) -> bool:
        """Returns whether the device's stored generation is older than the one that the fabric knows."""
        known = generation_of(self._store.snapshot.state, self._node_id)
        return rules.is_older(known, self._stored, instance_id=self._instance_id)
