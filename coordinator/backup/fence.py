"""Stops a coordinator whose fabric was recovered elsewhere, so that two histories never continue side by side.

The proof is an index of the later history (`cloudless.backups.control_plane.histories`), from either of two witnesses:

- The recovered coordinator calls the addresses of its predecessors (`fence_former`).
- A node shows the lease that the recovered coordinator signed. Without a valid signature, only its session is refused.
"""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

import grpc.aio
import structlog
from google.protobuf.message import DecodeError

from cloudless.aio.clock import Clock
from cloudless.api.v1 import member_pb2, member_pb2_grpc, session_pb2
from cloudless.backups.control_plane import histories
from cloudless.backups.control_plane.recovered import Recovered
from cloudless.coordinator.core.commands import RecordEvent
from cloudless.coordinator.core.state import State
from cloudless.coordinator.store.store import Store
from cloudless.core.model import Severity
from cloudless.errors import CloudlessError, FailedPrecondition, Unauthenticated, Unavailable
from cloudless.host.files import write_private
from cloudless.identity.channel import error_from_rpc, open_channel
from cloudless.identity.credentials import Credentials
from cloudless.identity.signing import ASSIGNMENT_LEASE, Signature, Verifier
from cloudless.identity.spiffe import COORDINATOR

FILE: Final = "superseded"  # in the data directory: the index of the later history
REASON: Final = "CoordinatorSuperseded"
_DAY_MS: Final = 24 * 3_600_000
_CALL_TIMEOUT_S: Final = 5.0
_CALL_INTERVAL_S: Final = 3.0
_CALL_INTERVAL_S_LATER: Final = 30.0  # after a day; still far below the time after which a node is lost
_CALLING_MS: Final = 90 * _DAY_MS

log = structlog.get_logger(__name__)


class Fence:
    """Stops a superseded coordinator. Event loop only. `save` stores the index durably for `refuse_superseded`, and may
    raise OSError. `recovered` is the recovery with which this coordinator began, if any."""

    def __init__(
        self,
        store: Store[State],
        *,
        verifier: Callable[[], Verifier],
        save: Callable[[int], Awaitable[None]],
        recovered: Recovered | None,
    ) -> None:
        self._store, self._verifier, self._save, self._recovered = store, verifier, save, recovered
        self._superseded = asyncio.Event()

    async def run(self) -> None:
        """Raises FailedPrecondition (CoordinatorSuperseded) once this coordinator must stop."""
        await self._superseded.wait()
        raise _superseded()

    async def supersede(self, index: int) -> None:
        """Takes a coordinator's word that a history has begun at `index`, and stops this one if it is of an earlier
        history. Raises Unavailable if a restart would forget that."""
        # Without a quorum, a member has applied only its last snapshot.
        if not histories.superseded(max(self._store.snapshot.index, self._store.status().last_index), by=index):
            return
        try:
            await self._save(index)
        except OSError as error:
            raise Unavailable(f"cannot record that this coordinator is superseded: {error}", reason=REASON) from None
        finally:
            self._superseded.set()

    async def admit(self, node_id: str, hello: session_pb2.Hello) -> None:
        """Raises Unavailable (CoordinatorSuperseded, NoLeader) if the node has followed a later history."""
        known = hello.assignments_revision
        behind = histories.superseded(self._store.snapshot.index, by=known)
        # A member that is merely far behind its leader must not take itself for superseded.
        if behind and histories.superseded(await self._store.read_barrier(), by=known):
            await self.supersede(self._signed_revision(hello.signed_lease))
            raise Unavailable("the fabric was recovered on another coordinator", reason=REASON)
        await self._record_lost(node_id, max(known, hello.recovery_copy_index))

    def _signed_revision(self, data: bytes) -> int:
        """Returns the revision of a lease that a coordinator has validly signed, or else 0."""
        with suppress(DecodeError, Unauthenticated):
            signed = session_pb2.SignedLease.FromString(data)
            lease = session_pb2.AssignmentLease.FromString(signed.lease)
            signature = Signature(signed.signature, tuple(signed.certificates))
            self._verifier().verify(
                ASSIGNMENT_LEASE, signed.lease, signature, kind=COORDINATOR, at_ms=lease.issued_at_ms
            )
            return int(lease.revision)
        return 0

    async def _record_lost(self, node_id: str, known: int) -> None:
        """Records a warning event if a node knows of log entries that the recovered copy lacked."""
        recovered = self._recovered
        if recovered is None or not recovered.index < known < recovered.first_index:
            return
        event = RecordEvent(
            type="cluster.changes_lost",
            severity=Severity.WARNING,
            resource=f"node/{node_id}",
            description=f"knows entry {known} of the former coordinators, but the recovered copy ended at entry "
            f"{recovered.index}; repeat the changes since then, above all removals and revocations",
            metadata={"known": str(known), "index": str(recovered.index)},
        )
        with suppress(CloudlessError):
            await self._store.propose(
                event, actor=f"node/{node_id}", request_id=f"lost/{node_id}/{recovered.first_index}"
            )


async def fence_former(recovered: Recovered, clock: Clock, call: Callable[[str, int], Awaitable[object]]) -> None:
    """Calls each former address until a coordinator answers there. `call` runs `Fence.supersede` at an address, and may
    raise CloudlessError. Runs until cancelled."""

    async def fence(address: str) -> None:
        """Retries the call at one address until it succeeds, for up to 90 days after the recovery."""
        while (age_ms := clock.now_ms() - recovered.recovered_at_ms) < _CALLING_MS:
            with suppress(CloudlessError):
                await call(address, recovered.first_index)
                log.info("fence.delivered", address=address)
                return
            await asyncio.sleep(_CALL_INTERVAL_S if age_ms < _DAY_MS else _CALL_INTERVAL_S_LATER)

    await asyncio.gather(*map(fence, recovered.former))
    await asyncio.Event().wait()


async def call(credentials: Callable[[], Credentials], address: str, index: int) -> None:
    """Notifies the coordinator at `address` that a later history began at `index`. Raises CloudlessError."""
    async with open_channel(address, credentials()) as channel:
        stub: Any = member_pb2_grpc.MemberServiceStub(channel)  # type: ignore[no-untyped-call]
        try:
            await stub.Supersede(member_pb2.SupersedeRequest(first_index=index), timeout=_CALL_TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            raise error_from_rpc(error) from None


async def save(data_dir: Path, index: int) -> None:
    """Writes the index to the fence file in the data directory."""
    await asyncio.to_thread(write_private, data_dir / FILE, str(index).encode())


def superseded_by(data_dir: Path) -> int:
    """Returns the index that `Fence` saved, or 0 if there is none. Raises OSError."""
    try:
        text = (data_dir / FILE).read_text()
    except FileNotFoundError:
        return 0
    return int(text) if text.isdecimal() else histories.RECOVERED_MIN


def refuse_superseded(data_dir: Path) -> None:
    """Raises FailedPrecondition (CoordinatorSuperseded) if the data directory is marked superseded, or OSError."""
    if superseded_by(data_dir):
        raise _superseded()


def _superseded() -> FailedPrecondition:
    return FailedPrecondition(
        "the fabric was recovered on another coordinator, and has continued without this one",
        reason=REASON,
        remedy="empty the data directory; to use this machine again, add it under a new id with `cloudlessctl cluster "
        "add`. To give up the recovered fabric instead, see docs/recovery.md",
    )
