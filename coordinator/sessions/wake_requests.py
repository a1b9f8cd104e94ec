"""Turns the nodes' reports of waiting connections into wake-ups."""

import structlog

from cloudless.aio.tasks import TaskSet, cancel_all
from cloudless.api.v1.sleep_pb2 import WakeRequest
from cloudless.coordinator.core.commands import ChangeSleep
from cloudless.coordinator.core.state import State
from cloudless.coordinator.network.core.endpoints import Selection
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.workloads.core.waking import wake_up
from cloudless.core.service import Service
from cloudless.errors import CloudlessError

log = structlog.get_logger(__name__)


class WakeRequests:
    """Proposes wake-ups, at most one per service at a time. A failed one is not retried, because the node asks
    again."""

    def __init__(self, store: Store[State]) -> None:
        self._store = store
        self._selection = Selection(store.snapshot.state)
        self._proposing: set[tuple[str, str]] = set()
        self._tasks = TaskSet()

    def take(self, node_id: str, request: WakeRequest) -> None:
        """Proposes in the background to wake the sleeping workloads of the requested service."""
        state, key = self._store.snapshot.state, (request.namespace, request.service)
        if key in self._proposing or (service := state.table(Service).get(key)) is None:
            return
        self._selection.follow(state)
        names = (name for _, name in self._selection.workloads_of(service))
        if command := wake_up(state, key[0], names, f"a connection to service {key[1]} on node {node_id}"):
            self._proposing.add(key)
            self._tasks.spawn(self._propose(node_id, command)).add_done_callback(lambda _: self._proposing.remove(key))

    async def close(self) -> None:
        await cancel_all(self._tasks)

    async def _propose(self, node_id: str, command: ChangeSleep) -> None:
        """Proposes the sleep change as the node, and only logs a failure."""
        try:
            await self._store.propose(command, actor=f"node/{node_id}")
        except CloudlessError as error:
            log.info("sleep.not_woken", namespace=command.namespace, reason=error.reason, cause=error.message)
