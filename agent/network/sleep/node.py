"""Connects scale to zero to the rest of the agent, and answers the leader's questions."""

import asyncio
import contextlib
import functools
import time
from collections import Counter
from collections.abc import Callable, Container, Iterator, Mapping
from dataclasses import replace
from ipaddress import IPv4Network
from typing import TYPE_CHECKING, Final

import structlog

from cloudless.agent.network.sleep.gate import Gate, Key
from cloudless.api.v1.sleep_pb2 import IdleOpen, RecentClient, TrafficOpen, WakeRequest
from cloudless.core.model import Assignment
from cloudless.core.service import CatalogueService
from cloudless.core.sleep import SleepPhase
from cloudless.errors import CloudlessError, FailedPrecondition

if TYPE_CHECKING:
    from cloudless.agent.core.routing.backends import Entrance
    from cloudless.agent.network.catalogue import CatalogueCache
    from cloudless.agent.network.isolation import Isolation
    from cloudless.agent.network.sleep.activity import Activity
    from cloudless.agent.network.sleep.holder import Holder

log = structlog.get_logger(__name__)

_POLL_S: Final = 5.0  # the kernel tracks a closed connection for at least 10 s
_PAUSE_FACTOR: Final = 50  # of a poll's CPU time, which grows with the host's connections
_FORGET_S: Final = 900.0  # without a question, the replica is gone or no longer sleeps


class NodeSleep:
    """Runs scale to zero on a node. Event loop only. `isolation` is None without replica networks. `ask` sends a
    request to the coordinators."""

    def __init__(
        self,
        node_id: str,
        catalogue: CatalogueCache | None,
        isolation: Isolation | None = None,
        *,
        ask: Callable[[WakeRequest], None] = lambda _: None,
        assignment: Callable[[str], Assignment | None] = lambda _: None,
    ) -> None:
        """Creates the gate, which follows the catalog's services directly if there is no isolation."""
        self.assignment = assignment
        self.gate = Gate(ask)
        self._node_id, self._catalogue, self._isolation = node_id, catalogue, isolation
        self._holder: Holder | None = None
        self._failure = ""  # why the kernel does not hold connections
        self._watched: dict[str, Activity] = {}  # by replica id
        self._sessions: Counter[str] = Counter()  # likewise
        self._watching = asyncio.Event()
        self._polling = asyncio.Lock()
        if catalogue is not None and isolation is None:
            catalogue.followers.append(lambda: self.gate.update(catalogue.services))

    def as_routed(self, service: CatalogueService) -> CatalogueService:
        """Returns the service as awake if it is waking and this node has seen it accept connections, or else
        unchanged."""
        if self._holder is None or service.sleep is None or self._holder.opened.get(service.key) != service.sleep.epoch:
            return service
        return replace(service, sleep=replace(service.sleep, phase=SleepPhase.AWAKE))

    def images(self) -> frozenset[str]:
        """Returns the images of the workloads that went to sleep on this node."""
        sleeps = (service.sleep for service in self._catalogue.services.values()) if self._catalogue else ()
        return frozenset(image for sleep in sleeps if sleep and self._node_id in sleep.nodes for image in sleep.images)

    def note_check(self, replica_id: str, port: int) -> None:
        """Counts a health check, so that its connection is not taken for traffic. Call it before the check connects."""
        if replica_id in self._watched:
            self._watched[replica_id].checks[port] += 1

    @contextlib.contextmanager
    def in_use(self, replica_id: str) -> Iterator[None]:
        """Counts a user's exec, copy or port forward as traffic."""
        self._sessions[replica_id] += 1
        try:
            yield
        finally:
            self._sessions -= Counter([replica_id])
            if replica_id in self._watched:
                self._watched[replica_id].active_at_s = time.monotonic()

    async def hold(self, services: Mapping[Key, CatalogueService], opened: Container[Entrance], *, whole: bool) -> None:
        """Holds connections to sleeping services, as `Holder.write` does. A failure keeps workloads awake, and must not
        affect other services."""
        from cloudless.agent.network import load_balancer
        from cloudless.agent.network.kernel import families

        assert self._catalogue is not None
        assert self._isolation is not None
        try:
            if self._holder is None and any(service.sleep for service in services.values()):
                from cloudless.agent.network.sleep.holder import Holder

                self._holder = Holder(self.gate, self._catalogue, self._isolation, self.assignment)
            if self._holder is not None:
                await self._holder.write(services, opened, whole=whole)
                self._failure = ""
        except (CloudlessError, OSError) as error:
            if str(error) != self._failure:
                log.warning("services.cannot_hold", cause=str(error))
            self._failure = str(error)
        if self._failure or (whole and self._holder is None):  # a table without a queue would drop connections
            await asyncio.to_thread(families.remove_tables, load_balancer.hold_table_name(self._isolation.bridge))

    async def idle_ms(self, question: IdleOpen) -> int:
        """Returns how long all of the named replicas have been without traffic. Raises FailedPrecondition (CannotHold),
        DeadlineExceeded and OSError."""
        from cloudless.agent.network.sleep.activity import Activity

        if self._failure:
            what = f"node {self._node_id} cannot hold connections: {self._failure}"
            raise FailedPrecondition(what, reason="CannotHold")
        if self._catalogue is not None:
            await self.gate.closed(question)
        if not question.replica_ids:
            return 0
        now_s = time.monotonic()
        asked = [self._watched.setdefault(id_, Activity(now_s, now_s)) for id_ in question.replica_ids]
        for activity in asked:
            activity.asked_at_s, activity.own = now_s, frozenset(question.own_addresses)
        self._watching.set()
        await self._poll()
        if any(self._sessions[id_] or self.assignment(id_) is None for id_ in question.replica_ids):
            return 0
        return max(0, round((now_s - max(activity.active_at_s for activity in asked)) * 1000))

    def last_clients(self, asked: TrafficOpen) -> Iterator[RecentClient]:
        """Yields the most recent client of each requested replica that is watched and has had one."""
        for activity in filter(None, map(self._watched.get, asked.replica_ids)):
            if activity.last is not None:
                address, port, at_s = activity.last
                yield RecentClient(address=address, port=port, age_ms=round((time.monotonic() - at_s) * 1000))

    async def run(self) -> None:
        """Polls the connections of the watched replicas until cancelled."""
        pause_s = _POLL_S
        try:
            while True:
                await self._watching.wait()
                await asyncio.sleep(pause_s)
                since_s, watched = time.monotonic() - _FORGET_S, self._watched.items()
                self._watched = {i: seen for i, seen in watched if seen.asked_at_s > since_s and self.assignment(i)}
                if not self._watched:
                    self._watching.clear()
                began_s = time.process_time()
                with contextlib.suppress(OSError):  # the next question reports it
                    await self._poll()
                pause_s = max(_POLL_S, _PAUSE_FACTOR * (time.process_time() - began_s))
        finally:
            if self._holder is not None:
                await self._holder.close()

    async def _poll(self) -> None:
        """Updates the activity of the watched replicas from the connection-tracking table."""
        if self._isolation is None or self._catalogue is None or not self._watched:
            return
        from cloudless.agent.network.kernel import conntrack

        async with self._polling:
            residents, here = self._isolation.residents, self._catalogue.nodes.get(self._node_id)
            watched = {residents[i].address: activity for i, activity in self._watched.items() if i in residents}
            found = await asyncio.to_thread(conntrack.served_by, watched, self._isolation.families[-1].embedding)
            own = frozenset(map(_gateway, here.subnets if here else ()))
            nodes = frozenset(_gateway(subnet) for node in self._catalogue.nodes.values() for subnet in node.subnets)
            for address, activity in watched.items():
                activity.observe(found[address], node_addresses=own, now_s=time.monotonic(), all_nodes=nodes)


@functools.lru_cache(maxsize=4096)
def _gateway(subnet: str) -> str:
    from cloudless.agent.network import addresses

    return str(addresses.gateway(IPv4Network(subnet)).ip)
