"""The simulated fabric: coordinators and agents, built from the same components as the real programs.

Only the I/O boundaries are replaced: event loop and processes (`sim_raft.processes`), connections (`fakes.simnet`,
`fakes.member_network`), the coordinators' disks (`fakes.disk.SimDisk`) and containers (`fakes.runtime.FakeRuntime`).
Agents' journals are real files in a temporary directory.
"""

from __future__ import annotations

import asyncio
import random
from collections.abc import Awaitable, Callable, Coroutine, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, Final

from cloudless.config import RaftConfig, SessionConfig, StoreConfig
from cloudless.coordinator.core import commands
from cloudless.core.model import JoinToken
from cloudless.errors import CloudlessError, Unavailable
from cloudless.testing.fakes.member_network import MemberLinkQuality, MemberNetwork
from cloudless.testing.fakes.simnet import SimNetwork, SimStream
from cloudless.testing.sim import networks
from cloudless.testing.sim.agents import SimAgent
from cloudless.testing.sim.coordinators import SimCoordinator
from cloudless.testing.sim.departures import RemovalChecker
from cloudless.testing.sim.leases import LeaseChecker
from cloudless.testing.sim.ledger import Ledger
from cloudless.testing.sim.persistent.transfers import TransferChecks
from cloudless.testing.sim.persistent.updates import UpdateChecks
from cloudless.testing.sim.persistent.volumes import VolumeChecks
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim_raft.processes import PROCESS, ProcessLoop, outside

ZONES: Final = 3
_WRITE_S: Final = 5.0
_SYN_S: Final = 3.0  # the timeout of a connection attempt to a machine without power
_LOOK_S: Final = 0.5

Answer = Callable[[SimCoordinator, SimStream], Coroutine[Any, Any, None]]


class World:
    """The state of one run. All randomness comes from `rng`, so the seed determines the run."""

    coordinator_type = SimCoordinator
    agent_type = SimAgent

    def __init__(
        self,
        loop: ProcessLoop,
        rng: random.Random,
        scratch: Path,
        profile: Profile,
        trace: Callable[[str], None] | None = None,
    ) -> None:
        self.loop = loop
        self.rng = random.Random(rng.getrandbits(64))
        self.profile = profile
        self.failures: list[BaseException] = []  # errors of checks and background tasks, which fail the run
        self.on_start: Callable[[SimCoordinator, Any], None] = lambda coordinator, store: None  # starts more loops
        self._trace = trace
        self._closed = False
        self.session_config = SessionConfig(
            node_lease_ms=profile.node_lease_ms,
            heartbeat_rate_max=max(profile.agents // 2, 1) if profile.adaptive_heartbeats else 0,
            heartbeat_interval_battery_ms=5_000 if profile.adaptive_heartbeats else 1_000,
        )
        self.store_config = StoreConfig(
            engine="raft",
            segment_bytes=profile.segment_bytes,
            snapshot_entries=profile.snapshot_entries,
            raft=RaftConfig(heartbeat_ms=profile.heartbeat_ms, election_ms=profile.election_ms),
        )
        self.network = SimNetwork(random.Random(rng.getrandbits(64)), context=outside)
        self.members = MemberNetwork(
            random.Random(rng.getrandbits(64)),
            MemberLinkQuality(delay_max_s=0.005),
            loop=_Timers(loop),  # type: ignore[arg-type]
        )
        self.ledger = Ledger(self)
        self.lease_checker = LeaseChecker(self)
        self.removal_checker = RemovalChecker(self)
        self.volumes = (UpdateChecks if profile.apps else TransferChecks if profile.transfers else VolumeChecks)(self)
        self._scratch = scratch
        names = [f"c{i + 1}" for i in range(profile.coordinators)]
        self.coordinators = {name: self.coordinator_type(self, name) for name in names}
        self.agents = [self.agent_type(self, f"n{i:02}", scratch=scratch) for i in range(profile.agents)]
        self.twins: dict[str, SimAgent] = {}  # devices with a duplicate identity, by identity
        self.former: list[SimAgent] = []  # removed devices whose names were reused
        loop.set_exception_handler(self._unhandled)

    async def start(self) -> None:
        for coordinator in self.coordinators.values():
            coordinator.found(list(self.coordinators))
            coordinator.start()
        self.loop.create_task(self._look())
        for zone in range(ZONES):
            token = JoinToken(
                id=f"join-{zone}", node_pattern="*", zone=f"z{zone}", max_uses=10_000, expires_at_ms=2**60
            )
            await self.write(commands.CreateToken(token), request_id=f"token-{zone}")
        for agent in self.agents:
            await self.enrol(agent)
        if self.profile.network:
            for service in networks.services(tuple(f"s{number}" for number in range(self.profile.services))):
                await self.write(service, request_id=f"service-{service.metadata.name}")
        for agent in self.agents:
            agent.start()

    def close(self) -> None:
        """Ends the checks. Dead processes may clean up from now on."""
        self._closed = True

    def note(self, text: str) -> None:
        if self._trace is not None and not self._closed:
            self._trace(f"{self.loop.time():9.3f} {text}")

    # Errors

    @contextmanager
    def checking(self) -> Iterator[None]:
        """Records a failed check instead of raising it in the current simulated process."""
        try:
            yield
        except AssertionError as error:
            if self._closed:
                return
            self.note(f"!! {error}")
            self.failures.append(error)

    def _unhandled(self, _: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        process = PROCESS.get()
        if error is not None and (process is None or process.alive):
            self.note(f"!! {context.get('message')}: {error!r}")
            self.failures.append(error)

    def raise_failures(self) -> None:
        for failure in self.failures:
            if isinstance(failure, AssertionError):
                raise failure
            raise AssertionError(f"a task died: {failure!r}") from failure

    async def run_for_ever(self, work: Awaitable[None]) -> None:
        await work
        raise AssertionError("a permanent task has ended")

    async def _look(self) -> None:
        while True:
            await asyncio.sleep(_LOOK_S)
            self.ledger.look()
            with self.checking():
                self.lease_checker.look()
                self.removal_checker.look()
                if self.profile.volumes:
                    self.volumes.look()

    # Members and devices

    def devices(self) -> Iterator[SimAgent]:
        """All devices, including those with a duplicate identity."""
        yield from self.agents
        yield from self.twins.values()
        yield from self.former

    async def enrol(self, agent: SimAgent) -> None:
        """Enrols the device under its name, with its current key."""
        key = agent.certificate.public_key_sha256
        token = f"join-{int(agent.identity[1:]) % ZONES}"
        enrolment = commands.EnrollNode(token_id=token, node_id=agent.identity, public_key_sha256=key)
        await self.write(enrolment, request_id=f"enroll-{key}")

    def replace_device(self, former: SimAgent) -> SimAgent:
        """Creates a device that takes over the name of `former`. It is neither enrolled nor started yet."""
        name, enrolment = former.identity, former.enrolment + 1
        successor = SimAgent(self, f"{name}-{enrolment}", scratch=self._scratch, identity=name, enrolment=enrolment)
        self.agents[self.agents.index(former)] = successor
        self.former.append(former)
        return successor

    def add_twin(self, identity: str) -> SimAgent:
        """Adds another device with this node's identity, without starting it."""
        number = len(self.twins)
        twin = SimAgent(self, f"{identity}-twin-{number}", scratch=self._scratch, identity=identity)
        twin.keeps_generation = False  # so that it can take the session; `clones` has copies that cannot
        self.twins[identity] = twin
        return twin

    def up(self) -> list[SimCoordinator]:
        """The coordinators that accept calls."""
        return [coordinator for coordinator in self.coordinators.values() if coordinator.store is not None]

    def leader(self) -> SimCoordinator | None:
        """The coordinator with the highest term among those that believe they lead."""
        leading = [coordinator for coordinator in self.up() if coordinator.leading]
        return max(leading, key=lambda coordinator: coordinator.store.term, default=None)  # type: ignore[union-attr]

    def majority(self) -> list[str]:
        """The coordinators that have two-way links to enough others to form a majority."""
        ready = [name for name, coordinator in self.coordinators.items() if coordinator.hub and coordinator.responsive]
        needed = len(self.coordinators) // 2 + 1
        return [name for name in ready if sum(name == other or self._hears(name, other) for other in ready) >= needed]

    def _hears(self, one: str, other: str) -> bool:
        return not self.members.is_cut(one, other) and not self.members.is_cut(other, one)

    def both_ways(self, one: str, other: str) -> bool:
        return not self.network.is_cut(one, other) and not self.network.is_cut(other, one)

    def linked(self, one: str, other: str) -> bool:
        """Whether two coordinators exchange both log entries and observations."""
        return self._hears(one, other) and self.both_ways(one, other)

    # Calls

    async def dial(self, source: str, address: str, answer: Answer) -> SimStream:
        """Call from within the dialing process. Raises Unavailable."""
        near, far = await self.network.connect(source, address)
        there = self.coordinators[address]
        process = there.process
        if process is None or there.hub is None:
            near.break_off()
            if there.off:
                await asyncio.sleep(_SYN_S)
            raise Unavailable(f"{address} refuses the connection", reason="CoordinatorUnreachable")
        self.loop.enter(process, lambda: there.spawn(answer(there, far), may_fail=True))
        return near

    async def write(self, command: Any, *, request_id: str) -> None:
        """Retries a write with the same id at any coordinator until it is acknowledged, as clients do. Raises its
        rejection. Call from outside any simulated process."""
        while True:
            candidates = self.up()
            there = self.rng.choice(candidates) if candidates else None
            try:
                if there is None or there.process is None:
                    raise Unavailable("down")
                store = there.store
                assert store is not None
                propose = lambda: store.propose(command, actor="user/sim", request_id=request_id)  # noqa: B023, E731
                await self.loop.ask(there.process, propose, timeout_s=_WRITE_S)
                return
            except (TimeoutError, ConnectionError):
                continue
            except CloudlessError as error:
                if not error.retryable:
                    raise
                await asyncio.sleep(0.2)


class _Timers:
    """The event loop methods that the member network needs. Messages in flight outlive their sender."""

    def __init__(self, loop: ProcessLoop) -> None:
        self._loop = loop
        self.time = loop.time

    def call_at(self, when: float, callback: Callable[..., Any], *args: Any) -> asyncio.TimerHandle:
        return self._loop.call_at(when, callback, *args, context=outside)
