"""Keeps each replica's processes frozen exactly while the core says so (`reducer.is_frozen`)."""

import asyncio
from collections.abc import Callable
from dataclasses import KW_ONLY, dataclass
from typing import Final

import structlog

from cloudless.agent.core import model as m
from cloudless.agent.core.reducer import is_frozen
from cloudless.agent.runtime_api import Runtime
from cloudless.aio.tasks import cancel_all
from cloudless.errors import CloudlessError, NotFound

log = structlog.get_logger(__name__)

_TIMEOUT_S: Final = 10.0
_RETRY_S: Final = 2.0
_TRIES_MAX: Final = 3  # of a freeze; a thaw is retried for as long as the replica exists

_Runs = frozenset[tuple[str, int]]  # containers and their attempts


@dataclass(eq=False)
class Freezer:
    """Freezes and thaws replicas as their state demands. Event loop only.

    `state_of` gives a replica's current state. `refused` is called with the id and the cause if a replica cannot be
    frozen.
    """

    runtime: Runtime
    _: KW_ONLY
    state_of: Callable[[str], m.ReplicaState | None]
    refused: Callable[[str, str], None]

    def __post_init__(self) -> None:
        self._frozen: dict[str, _Runs | None] = {}  # absent: thawed; None: not known
        self._working: dict[str, asyncio.Task[None]] = {}

    def adopt(self, replica_id: str) -> None:
        """Marks the replica's frozen state as unknown, because an earlier agent may have left it frozen."""
        self._frozen[replica_id] = None

    def follow(self, replica_id: str) -> None:
        """Starts freezing or thawing the replica if its state now demands that. Call it after each step."""
        if replica_id not in self._working and self._frozen.get(replica_id, frozenset()) != self._wanted(replica_id):
            self._working[replica_id] = asyncio.create_task(self._work(replica_id))

    async def settled(self, replica_id: str) -> None:
        """Waits a limited time for the replica to be as the core wants it. One that is being stopped is then thawed."""
        self.follow(replica_id)
        if (task := self._working.get(replica_id)) is not None:
            await asyncio.wait([task], timeout=_TIMEOUT_S)

    async def close(self) -> None:
        """Cancels the work in progress. Frozen replicas stay frozen."""
        await cancel_all(self._working.values())

    def _wanted(self, replica_id: str) -> _Runs:
        """Returns the containers and attempts that should be frozen; none if the replica should be thawed."""
        state = self.state_of(replica_id)
        if state is None or not is_frozen(state):
            return frozenset()
        return frozenset((track.name, track.attempt) for track in state.containers if track.stage is m.Stage.RUNNING)

    async def _work(self, replica_id: str) -> None:
        """Freezes or thaws the replica until it is as wanted, and calls `refused` after repeated failures to freeze."""
        failures = 0
        try:
            while self._frozen.get(replica_id, frozenset()) != (wanted := self._wanted(replica_id)):
                state = self.state_of(replica_id)
                if state is not None and state.sandbox is m.SandboxStage.UNKNOWN:
                    return  # which containers run is not known yet
                if cause := await self._apply(replica_id, wanted):
                    failures += 1
                    log.warning("replica.freeze_failed", replica=replica_id, frozen=bool(wanted), cause=cause)
                    if wanted and failures >= _TRIES_MAX:
                        self.refused(replica_id, cause)
                    await asyncio.sleep(_RETRY_S)
        finally:
            del self._working[replica_id]

    async def _apply(self, replica_id: str, wanted: _Runs) -> str:
        """Freezes or thaws the replica once. Returns the cause of a failure, or an empty string."""
        before, self._frozen[replica_id] = self._frozen.get(replica_id), None
        try:
            if self.state_of(replica_id) is not None:
                async with asyncio.timeout(_TIMEOUT_S):
                    await self.runtime.set_frozen(replica_id, bool(wanted))
        except NotFound:
            pass
        except (CloudlessError, TimeoutError) as error:
            return str(error) or "the runtime did not respond in time"
        if wanted:
            self._frozen[replica_id] = wanted
        else:
            del self._frozen[replica_id]
        if bool(wanted) != bool(before):
            log.info("replica.frozen" if wanted else "replica.thawed", replica=replica_id)
        return ""
