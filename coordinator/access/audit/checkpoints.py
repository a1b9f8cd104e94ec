"""Signs checkpoints of the audit log, and prunes it."""

import asyncio
import base64
import ssl
from typing import Final

import structlog

from cloudless.config import AuditConfig
from cloudless.coordinator.access.audit import queries
from cloudless.coordinator.access.core.audit import CheckpointAudit
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.leader_loop import LeaderLoop
from cloudless.coordinator.store.store import Store
from cloudless.core.access.audit import CHECKPOINT_CONTEXT, AuditCheckpoint, chain_hash
from cloudless.core.quick import replace
from cloudless.errors import CloudlessError, Conflict, Corrupt
from cloudless.identity.signing import Signer
from cloudless.observe.gauges import LoopGauge

BROKEN = LoopGauge("cloudless_audit_chain_broken", "1 if this coordinator last found its audit log altered, else 0.")
RECORDS = LoopGauge("cloudless_audit_records", "Records that the audit log holds.")

log = structlog.get_logger(__name__)

PRUNE_MAX: Final = 50_000  # most records that one checkpoint deletes


class Checkpoints(LeaderLoop):
    """Signs checkpoints: periodically on the leader, and on any coordinator for an export. Event loop only."""

    def __init__(self, store: Store[State], signer: Signer, config: AuditConfig, *, coordinator_id: str) -> None:
        period_s = config.checkpoint_interval_ms / 1000
        super().__init__(store, "audit-checkpoints", period_s=period_s, first_s=period_s)
        self._store = store
        self._signer = signer
        self._config = config
        self._actor = f"coordinator/{coordinator_id}"
        self._signing = asyncio.Lock()

    async def lead(self, term: int) -> float | None:
        """Signs a checkpoint and prunes, and returns 0 to run again at once if more may be left."""
        try:
            return 0 if await self.sign(prune=True) == PRUNE_MAX else None
        finally:
            await self.follow()

    async def follow(self) -> None:
        """Updates the gauge of how many audit records are kept."""
        state = self._store.snapshot.state
        RECORDS.value = state.audit_sequence - state.audit_checkpoint.first_sequence + 1

    def on_error(self, error: CloudlessError) -> None:
        log.warning("audit.checkpoint_failed", reason=error.reason, cause=error.message)

    async def sign(self, *, prune: bool = False) -> int:
        """Commits a checkpoint of all records so far, unless this signer's identical one is already the newest. Returns
        the number of pruned records. Raises Corrupt (AuditLogAltered), and what `Store.propose` raises."""
        async with self._signing:
            state = self._store.snapshot.state
            old, last = state.audit_checkpoint, state.audit_sequence
            if last < old.first_sequence:
                return 0
            _, head = await self._follow(old.sequence, old.hash, last)
            new = replace(old, sequence=last, hash=head)
            altered = None
            if prune:
                try:
                    new = await self._pruned(new)
                except Corrupt as error:  # still sign the new records
                    altered = error
            signed = self._signed(new)
            if new != old or signed.certificates != old.certificates:
                try:
                    await self._store.propose(CheckpointAudit(signed), actor=self._actor)
                except Conflict:  # another coordinator committed a checkpoint first
                    return 0
            if altered is not None:
                raise altered
            BROKEN.value = 0
            return new.first_sequence - old.first_sequence

    async def damaged(self) -> bool:
        """Tries to sign and prune, and returns whether an altered record prevents either."""
        try:
            await self.sign(prune=True)
        except Corrupt:
            return True
        return False

    async def _pruned(self, checkpoint: AuditCheckpoint) -> AuditCheckpoint:
        """Returns the checkpoint with its start moved past excess and expired records. The last record always stays,
        because the next hash derives from it."""
        start = checkpoint.first_sequence - 1
        most = min(start + PRUNE_MAX, checkpoint.sequence - 1)
        excess = min(most, checkpoint.sequence - self._config.max_records)
        cutoff_ms = self._store.now_ms() - self._config.retention_ms
        last, previous_hash = await self._follow(start, checkpoint.previous_hash, max(start, excess))
        # Check one record first: usually none has expired, and reading a whole batch would be wasted.
        for limit in (min(last + 1, most), most):
            last, previous_hash = await self._follow(last, previous_hash, limit, before_ms=cutoff_ms)
            if last < limit:
                break
        return replace(checkpoint, first_sequence=last + 1, previous_hash=previous_hash)

    async def _follow(self, sequence: int, digest: str, last: int, *, before_ms: int | None = None) -> tuple[int, str]:
        """Follows the stored chain from a signed record to `last`, or as far as records are older than `before_ms`.
        Returns the sequence and hash that it reached. The file is not trusted: signing or pruning altered records would
        destroy the evidence."""
        async for batch in queries.rows(self._store, sequence + 1, last):
            for row in batch:
                if row[0] != sequence + 1 or row[-1] != chain_hash(digest, row[:-1]):
                    raise _altered(sequence + 1)
                if before_ms is not None and row[1] >= before_ms:
                    return sequence, digest
                sequence, digest = row[0], row[-1]
        if sequence < last:
            raise _altered(sequence + 1)
        return sequence, digest

    def _signed(self, checkpoint: AuditCheckpoint) -> AuditCheckpoint:
        checkpoint = replace(checkpoint, time_ms=self._signer.moment(self._store.now_ms()))
        made = self._signer.sign(CHECKPOINT_CONTEXT, checkpoint.signed)
        return replace(
            checkpoint,
            signature=base64.b64encode(made.signature).decode(),
            certificates="".join(map(ssl.DER_cert_to_PEM_cert, made.certificates)),
        )


def _altered(sequence: int) -> Corrupt:
    """Sets the broken-chain gauge, and returns the error for a missing or altered record."""
    BROKEN.value = 1
    return Corrupt(
        f"audit record {sequence} is missing or altered in this coordinator's table file",
        reason="AuditLogAltered",
        remedy="run `cloudlessctl audit verify`",
    )
