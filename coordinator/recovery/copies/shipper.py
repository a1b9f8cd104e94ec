"""Runs the leader's loop that keeps the recovery copies current. Its failures never stop the coordinator."""

import asyncio
import contextlib
import shutil
from collections.abc import Callable, Mapping
from itertools import takewhile
from typing import Final

import structlog
from prometheus_client import Gauge

from cloudless.aio.backoff import Backoff
from cloudless.api.v1 import recovery_copy_pb2 as pb
from cloudless.backups.control_plane.parts import OUTBOX
from cloudless.coordinator.backup.coverage import BackupCopy, RecoveryStatus
from cloudless.coordinator.cluster.join import read_identity
from cloudless.coordinator.core.state import State
from cloudless.coordinator.recovery.copies import plan
from cloudless.coordinator.recovery.copies.chain import Chain
from cloudless.coordinator.recovery.copies.holders import Holders
from cloudless.coordinator.recovery.copies.mirror import Job, Mirror
from cloudless.coordinator.recovery.copies.places import BucketPlace, NodePlace, Place
from cloudless.coordinator.recovery.keys import first_key
from cloudless.coordinator.recovery.keys.state import RecoveryKeyRecord, recovery_key_of
from cloudless.coordinator.rpc.backend import Backend
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.core.access.master_key import MasterKeys
from cloudless.problems.rules.backups import BUCKET, NODE

LAG: Final = Gauge(
    "cloudless_recovery_copy_lag_seconds",
    "Age of the newest recovery copy, on the leader; 0 if no node or bucket is meant to hold one.",
)

Contacts = Callable[[], Mapping[str, str]]
"""Returns the host:port at which each node can be called."""

_POLL_S: Final = 0.5
_NODES_PER_POLL: Final = 100  # a large fabric's nodes are scanned less often
_URGENT: Final = ("_revoked", ".removed")  # the endings of events that a recovery must not undo

log = structlog.get_logger(__name__)


class RecoveryShipper(LeaderLoop):
    def __init__(self, backend: Backend, contacts: Contacts) -> None:
        super().__init__(backend.store, "recovery-copies", period_s=2.0, backoff=Backoff(first_s=5.0, max_s=300.0))
        self._backend, self._contacts = backend, contacts
        self._shipment: _Shipment | None = None
        self._bug = ""
        self._tidied_for: RecoveryKeyRecord | None = None

    async def status(self) -> RecoveryStatus:
        """Returns the recovery key's id and local file, with the copies and failures of the shipment."""
        backend, shipment = self._backend, self._shipment
        if (record := recovery_key_of(backend.state)) is None:
            return RecoveryStatus("")
        key_file = await asyncio.to_thread(first_key.file_of, backend.config.data_dir, record.key.id)
        if shipment is None:
            return RecoveryStatus(record.key.id, key_file, failures=(self._bug,) if self._bug else ())
        return RecoveryStatus(record.key.id, key_file, shipment.copies(), shipment.failures())

    async def lead(self, term: int) -> float | None:
        """Ships recovery copies while this coordinator leads, if the fabric has a recovery key."""
        await self.follow()
        if (record := recovery_key_of(self._backend.state)) is None:
            return None
        self._shipment = _Shipment(self._backend, record, self._contacts)
        try:
            await self._shipment.run()
        finally:
            self._shipment, self._tidied_for = None, None
            LAG.set(0)
        return 0.0

    async def follow(self) -> None:
        """Deletes the previous chain, and the file of a key that was replaced."""
        data_dir, record = self._backend.config.data_dir, recovery_key_of(self._backend.state)
        self._bug = ""
        if record is not None and record is not self._tidied_for:
            await asyncio.to_thread(shutil.rmtree, data_dir / OUTBOX, ignore_errors=True)
            await asyncio.to_thread(first_key.delete_unless, data_dir, record.key.id)
            self._tidied_for = record

    def on_bug(self, error: Exception) -> None:
        """Logs the unexpected error, and keeps a note of it for the status."""
        log.error("recovery_copy.failed", exc_info=error)
        self._bug = f"{self._backend.config.id}: an internal error; look for recovery_copy.failed in its log"


class _Shipment:
    """Runs one chain and its mirrors."""

    def __init__(self, backend: Backend, record: RecoveryKeyRecord, contacts: Contacts) -> None:
        config, clock = backend.config, backend.clock
        self._backend, self._record, self._contacts = backend, record, contacts
        self._began_at_ms = self._unneeded_at_ms = clock.now_ms()
        self._chain = Chain(
            config.data_dir / OUTBOX, record.key, backend.store, lambda: read_identity(config.data_dir), clock
        )
        self._group = asyncio.TaskGroup()
        self._tasks: set[asyncio.Task[None]] = set()
        self._holders = Holders(backend.hub, clock, count=config.backup.recovery.nodes, start=self._start_on_node)
        self._bucket: Mirror | None = None
        self._needed = False  # nothing is written until there is a place for it
        self._segments = Job(config.id, self._write_segment, clock, retry_s_max=5.0)
        self._bases = Job(config.id, self._write_base, clock, retry_s_max=300.0)

    async def run(self) -> None:
        """Writes and mirrors the chain, and returns when a new one is needed."""
        s3, store = self._backend.config.backup.s3, self._backend.store
        with contextlib.closing(BucketPlace(s3)) as bucket, store.entries_to(self._chain.add):
            try:
                async with self._group:
                    if s3.endpoint:
                        self._bucket, _ = self._start("the external bucket", bucket, shared=True)
                    for work in (self._segments.run(), self._bases.run(), self._visit_nodes()):
                        self._tasks.add(self._group.create_task(work))
                    await self._poll()
                    for task in self._tasks:
                        task.cancel()
            finally:
                self._chain.ended = True

    def copies(self) -> tuple[BackupCopy, ...]:
        """Returns a record for each holder and the bucket that has a usable copy."""
        places = [(NODE, name, holder.machine, holder.mirror) for name, holder in sorted(self._holders.chosen.items())]
        return tuple(
            BackupCopy(place, mirror.current_at_ms, mirror.current_at_ms, True, node_id, machine, mirror.size_bytes)
            for place, node_id, machine, mirror in (*places, (BUCKET, "", "", self._bucket))
            if mirror is not None and mirror.copy is not None
        )

    def failures(self) -> tuple[str, ...]:
        found = (self._segments.failure or self._bases.failure, *(mirror.failure for mirror in self._mirrors()))
        return tuple(filter(None, found))

    async def _poll(self) -> None:
        """Updates the holders, the lag metric and the writers, until the key changes, a purge begins or the chain
        ends."""
        store, purges, polls = self._backend.store, _purge_indexes(self._backend.state), 0
        # Once the master key is migrated, a new base replaces the copies that have secrets under the former one.
        while recovery_key_of(state := store.snapshot.state) == self._record and _purge_indexes(state) == purges:
            if self._chain.ended:
                return
            self._holders.follow_sessions()
            if polls % (1 + len(state.nodes) // _NODES_PER_POLL) == 0:
                self._holders.choose(state.nodes)
            absent = [holder.mirror for holder in self._holders.chosen.values() if not holder.instance_id]
            for mirror in (mirrors := self._mirrors()):
                if mirror not in absent:
                    mirror.confirm(store.snapshot.index)
            now_ms = self._backend.clock.now_ms()
            self._unneeded_at_ms = self._unneeded_at_ms if mirrors else now_ms
            LAG.set((now_ms - max([self._unneeded_at_ms, *(mirror.current_at_ms for mirror in mirrors)])) / 1000)
            self._segments.woken.set()
            self._bases.woken.set()
            polls += 1
            await asyncio.sleep(_POLL_S)

    async def _write_segment(self) -> bool:
        """Writes a log segment if one is due or an urgent event occurred, and always returns False."""
        chain, state = self._chain, self._backend.state
        if not self._needed:
            chain.skip()
            return False
        recent = takewhile(lambda event: event.index > chain.index, state.events.newest_first())
        interval_ms = self._backend.config.backup.recovery.interval_ms
        if chain.segment_due(interval_ms) or any(event.type.endswith(_URGENT) for event in recent):
            await chain.write_segment(self._card(self._contacts()))
            self._wake_mirrors()
        return False

    async def _write_base(self) -> bool:
        """Writes a base backup if one is needed and due, and always returns False."""
        if self._needed and self._chain.base_due():
            await self._chain.write_base()
            self._wake_mirrors()
        return False

    async def _visit_nodes(self) -> None:
        """Periodically visits the nodes with the current recovery card, forever."""
        while True:
            nodes, contacts = self._backend.state.nodes, self._contacts()
            card = self._card({name: contacts[name] for name in self._holders.chosen if name in contacts})
            await self._holders.visit(nodes, card, self._writer())
            await asyncio.sleep(1 + len(nodes) / _NODES_PER_POLL)

    def _card(self, contacts: Mapping[str, str]) -> pb.RecoveryCard:
        return pb.RecoveryCard(
            trust_domain=self._backend.trust_domain,
            verify_keys=[self._record.key.verify_key],
            holders=sorted(self._holders.chosen),
            contacts=contacts,
            leader_node=self._holders.leader_node(),
        )

    def _writer(self) -> plan.Writer:
        """Returns the description of this shipment's keys, chain and log position, for pruning."""
        return plan.Writer(
            key_id=self._record.key.id,
            former_key_ids=self._record.former_ids,
            chain=self._chain.id,
            index=self._backend.store.snapshot.index,
            began_at_ms=self._began_at_ms,
        )

    def _start_on_node(self, node_id: str) -> tuple[Mirror, asyncio.Task[None]]:
        return self._start(f"node {node_id}", NodePlace(self._backend.hub, node_id), shared=False)

    def _start(self, name: str, place: Place, *, shared: bool) -> tuple[Mirror, asyncio.Task[None]]:
        """Creates a mirror for the place, and returns it with the task that runs it."""
        mirror = Mirror(name, place, self._chain, self._writer, self._backend.clock, shared=shared)
        self._needed = True
        self._tasks.add(task := self._group.create_task(mirror.run()))
        task.add_done_callback(self._tasks.discard)
        return mirror, task

    def _mirrors(self) -> list[Mirror]:
        return [*(holder.mirror for holder in self._holders.chosen.values()), *filter(None, [self._bucket])]

    def _wake_mirrors(self) -> None:
        for mirror in self._mirrors():
            mirror.wake()


def _purge_indexes(state: State) -> list[int]:
    return [keys.purge_index for keys in state.table(MasterKeys).values() if keys.purge_index]
