"""Makes connections wait for a sleeping service, and asks for its wake-up. Has no I/O, so the simulator runs it."""

import asyncio
import contextlib
import math
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import Final

import prometheus_client

from cloudless.aio.waiting import wait_for_event
from cloudless.api.v1.sleep_pb2 import IdleOpen, WakeRequest
from cloudless.core.service import CatalogueService
from cloudless.core.sleep import DORMANT, WAKE_TIMEOUT_S, ServiceSleep, SleepPhase
from cloudless.errors import DeadlineExceeded, ResourceExhausted

type Key = tuple[str, str]
type Accepts = Callable[[CatalogueService], Awaitable[bool]]

HELD = prometheus_client.Counter(
    "cloudless_services_held_connections_total",
    "Connections to a sleeping service, by result: released, failed or overflow.",
    ["result"],
)

PER_SERVICE_MAX: Final = 1024
WAITING_MAX: Final = 4096
REPEAT_S: Final = 0.5
_PROBE_S: Final = 0.03
# The wait of a member for another, which may in turn be waiting for it. Also the wait for a coordinator while the
# replicas still run.
_PATIENCE_S: Final = 10.0


class Gate:
    """Makes connections wait until their service is awake. Event loop only. `ask` sends a request that may be lost."""

    def __init__(self, ask: Callable[[WakeRequest], None]) -> None:
        self.services: Mapping[Key, CatalogueService] = {}  # those that are not awake
        self.waiting: Counter[Key] = Counter()
        self._ask = ask
        self._asked_s: dict[Key, float] = {}
        self._epochs: dict[Key, int] = {}  # as of the last `update`
        self._probes: dict[tuple[Key, int], asyncio.Lock] = {}
        self._accepting: set[tuple[Key, int, int]] = set()  # service, epoch and port
        self._changed = asyncio.Event()  # replaced each time that it is set

    def close(self, services: Mapping[Key, CatalogueService]) -> None:
        """Adds the services that hold connections. Call it before the node begins to hold them, so that the first ones
        wait too."""
        new = {key: replace(service, endpoints=()) for key, service in services.items() if service.holds_connections}
        self.services = {**new, **self.services}

    def update(self, services: Mapping[Key, CatalogueService]) -> None:
        """Replaces the sleeping services, and wakes the waiters. Call it once the node routes and holds connections
        accordingly."""
        self.services = {key: service for key, service in services.items() if service.holds_connections}
        self._epochs = {key: service.sleep.epoch for key, service in services.items() if service.sleep}
        self._asked_s = {key: at_s for key, at_s in self._asked_s.items() if self._sleep(key).phase in DORMANT}
        self._accepting = {entry for entry in self._accepting if self._sleep(entry[0]).epoch == entry[1]}
        self._changed.set()
        self._changed = asyncio.Event()

    async def closed(self, question: IdleOpen) -> None:
        """Returns when this node holds new connections to the services. Raises DeadlineExceeded."""
        try:
            async with asyncio.timeout(_PATIENCE_S / 2):
                while any(
                    self._epochs.get((question.namespace, name), 0) < question.epoch for name in question.services
                ):
                    await self._changed.wait()
        except TimeoutError:
            raise DeadlineExceeded("the node does not hold the service's connections yet") from None

    async def wait(self, key: Key, port: int, accepts: Accepts, *, of_member: bool = False) -> bool:
        """Returns True when the service `accepts` connections at `port`, and False if it did not start. A connection
        `of_member` wakes nothing. Raises ResourceExhausted (TooManyWaiting)."""
        if of_member and self._sleep(key).phase in DORMANT:
            return False
        if self.waiting[key] >= PER_SERVICE_MAX or self.waiting.total() >= WAITING_MAX:
            HELD.labels("overflow").inc()
            raise ResourceExhausted(f"too many connections wait for service {'/'.join(key)}", reason="TooManyWaiting")
        self.waiting[key] += 1
        is_open = False
        try:
            with contextlib.suppress(TimeoutError):
                limit_s = _PATIENCE_S if of_member else WAKE_TIMEOUT_S
                # Only the first in line asks and probes.
                async with asyncio.timeout(limit_s), self._probes.setdefault((key, port), asyncio.Lock()):
                    is_open = await self._until_open(key, port, accepts)
        finally:
            self.waiting[key] -= 1
            if not self.waiting[key]:
                del self.waiting[key]
                self._probes = {line: lock for line, lock in self._probes.items() if line[0] != key}
        HELD.labels("released" if is_open else "failed").inc()
        return is_open

    async def _until_open(self, key: Key, port: int, accepts: Accepts) -> bool:
        """Requests a wake-up and waits until the port accepts; returns false if the service is removed."""
        now_s = asyncio.get_running_loop().time
        began_s = now_s()
        while (service := self.services.get(key)) is not None:
            sleep, changed, waited_s = self._sleep(key), self._changed, now_s() - began_s
            if sleep.phase in DORMANT:
                self._request(key, now_s())
            if (key, sleep.epoch, port) in self._accepting:
                return True
            runs = sleep.phase is SleepPhase.WAKING or (sleep.phase is SleepPhase.CLOSING and waited_s > _PATIENCE_S)
            if not runs or all(at.not_ready for at in service.endpoints):
                await wait_for_event(changed, REPEAT_S)
            elif await accepts(service):  # without a readiness probe, a replica is ready before it listens
                self._accepting.add((key, sleep.epoch, port))
            else:
                await wait_for_event(changed, max(_PROBE_S, waited_s / 50))
        return False

    def _request(self, key: Key, now_s: float) -> None:
        """Sends a wake request for the service, unless one was sent recently."""
        if now_s - self._asked_s.get(key, -math.inf) >= REPEAT_S / 2:
            self._asked_s[key] = now_s
            self._ask(WakeRequest(namespace=key[0], service=key[1]))

    def _sleep(self, key: Key) -> ServiceSleep:
        """Returns the service's sleep state, or the default if it has none."""
        service = self.services.get(key)
        return ServiceSleep() if service is None or service.sleep is None else service.sleep
