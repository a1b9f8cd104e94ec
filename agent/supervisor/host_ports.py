"""Tells the runtime which replicas get new connections through their host ports: the ready ones.

If a workload has no ready replica on this node, its previously ready replicas keep serving during their preStop hook.
The hook's time lets clients learn that the replica is leaving.

Level-triggered: the whole set is sent on every change, one call at a time, and again at each resync. Nothing is sent
until every replica on the node is known, so an agent restart takes no replica out of service.
"""

import asyncio
from typing import Final

import structlog

from cloudless.agent.runtime_api import Runtime
from cloudless.core.model import Assignment
from cloudless.core.spec import running_containers
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)

_CALL_S: Final = 30.0
_RETRY_DELAY_S: Final = 1.0
# A runtime that does not answer must not keep a container from being stopped.
_WITHDRAWAL_S: Final = 2.0
# Far longer than a slow `nft` takes. Once a replica is ready, clients connect and a rollout stops its predecessor.
_ADMISSION_S: Final = 30.0


def has_host_ports(assignment: Assignment | None) -> bool:
    return assignment is not None and any(
        port.host_port for container in running_containers(assignment.spec) for port in container.ports
    )


class HostPortRouter:
    """Tracks which replicas serve their host ports. Event loop only. Replicas without host ports are not tracked."""

    def __init__(self, runtime: Runtime) -> None:
        self._runtime = runtime
        self._ready: set[str] = set()
        # the workload of each stopping replica that was ready and is not yet withdrawn
        self._leaving: dict[str, str] = {}
        self._workloads: dict[str, str] = {}
        self._forwarded: frozenset[str] | None = None
        self._again = False
        self._changed = asyncio.Event()
        self._changed.set()  # an empty set must be sent too
        self._synced = asyncio.Condition()

    def put(self, replica_id: str, *, workload: str, ready: bool, stopping: bool = False) -> None:
        """Records the current state of a replica with host ports; `workload` is namespace/name. Idempotent."""
        if ready:
            self._leaving.pop(replica_id, None)
            if replica_id in self._ready:
                return
            self._ready.add(replica_id)
            self._workloads[replica_id] = workload
        elif replica_id in self._ready:
            self._ready.discard(replica_id)
            if stopping:
                self._leaving[replica_id] = workload
        elif stopping or self._leaving.pop(replica_id, None) is None:
            return
        self._changed.set()

    def _to_serve(self) -> frozenset[str]:
        """Returns the ready replicas, and the leaving ones of workloads that have no ready replica here."""
        served = {self._workloads[replica_id] for replica_id in self._ready}
        last = {replica_id for replica_id, workload in self._leaving.items() if workload not in served}
        return frozenset(self._ready | last)

    def refresh(self) -> None:
        """Sends the whole set again, as the runtime may have restarted."""
        self._again = True
        self._changed.set()

    def is_forwarded(self, replica_id: str) -> bool:
        """Returns whether the runtime forwards new connections to this replica."""
        return self._forwarded is not None and replica_id in self._forwarded

    async def admitted(self, replica_id: str) -> None:
        """Waits until the replica gets new connections or is no longer ready, with a timeout."""
        try:
            async with asyncio.timeout(_ADMISSION_S), self._synced:
                await self._synced.wait_for(lambda: self.is_forwarded(replica_id) or replica_id not in self._ready)
        except TimeoutError:
            log.warning("serving.not_admitted", replica=replica_id)

    async def withdrawn(self, replica_id: str) -> None:
        """Waits until the replica gets no new connections, with a timeout."""
        if self._leaving.pop(replica_id, None) is not None:
            self._changed.set()
        if replica_id not in self._ready and (self._forwarded is None or replica_id not in self._forwarded):
            return
        try:
            async with asyncio.timeout(_WITHDRAWAL_S), self._synced:
                await self._synced.wait_for(lambda: self._forwarded is None or replica_id not in self._forwarded)
        except TimeoutError:
            log.warning("serving.not_withdrawn", replica=replica_id)

    async def run(self, all_known: asyncio.Event) -> None:
        """Sends changes to the runtime once `all_known` is set. Runs until cancelled."""
        await all_known.wait()
        while True:
            await self._changed.wait()
            self._changed.clear()
            ready = self._to_serve()
            self._workloads = {replica_id: self._workloads[replica_id] for replica_id in self._ready}
            if ready == self._forwarded and not self._again:
                continue
            self._again = False
            try:
                async with asyncio.timeout(_CALL_S):
                    await self._runtime.set_serving(ready)
            except (CloudlessError, TimeoutError, OSError) as error:
                cause = str(error) or "timed out"
                log.warning("serving.not_told", cause=cause, retry_in_ms=int(_RETRY_DELAY_S * 1000))
                self._again = True
                self._changed.set()
                await asyncio.sleep(_RETRY_DELAY_S)
                continue
            async with self._synced:
                self._forwarded = ready
                self._synced.notify_all()
