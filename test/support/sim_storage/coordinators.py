"""A coordinator process with the parts that the object store needs, on a simulated disk."""

from __future__ import annotations

import asyncio
import random
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

from cloudless.config import RaftConfig, StoreConfig
from cloudless.coordinator.core.state import State
from cloudless.coordinator.engine.interface import ConsensusEngine, EngineDependencies, StateHost
from cloudless.coordinator.raft.core.model import Configuration, Member, encode_configuration
from cloudless.coordinator.raft.engine import open_raft
from cloudless.coordinator.raft.options import RaftOptions
from cloudless.coordinator.storage.holders.sessions import StorageSessions
from cloudless.coordinator.storage.objects.cleanup import Cleanup
from cloudless.coordinator.storage.objects.service import Caller, ObjectStore
from cloudless.coordinator.storage.repair.controller import RepairController
from cloudless.coordinator.storage.repair.holder_calls import HolderCalls
from cloudless.coordinator.store.store import Store
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.testing.fakes.disk import SimDisk
from cloudless.testing.sim_raft import backups
from cloudless.testing.sim_raft.process_transport import ProcessTransport
from cloudless.testing.sim_storage.world import Host, World

_DATA: Final = Path("/data")
_SEGMENT_BYTES: Final = 1 << 16


class StoreHost(Host):
    """A member of the Raft group."""

    def __init__(self, world: World, name: str, members: Sequence[str]) -> None:
        super().__init__(world, name)
        self.disk = SimDisk(self.rng.getrandbits(32), base=self.clock.seconds)
        self._options = RaftOptions(address=name)
        voters = encode_configuration(Configuration("sim", tuple(Member(each, each) for each in members)))
        log = Log.open(self.disk, _DATA / "wal", segment_bytes=_SEGMENT_BYTES, salt=lambda: 1, seconds=lambda: 0.0)
        log.append([LogEntry(1, 1, voters)], hard_state=HardState(1))
        log.close()

    async def open_store(
        self, machine: FabricMachine, *, snapshot_entries: int, segment_bytes: int = _SEGMENT_BYTES
    ) -> Store[State]:
        profile = self.world.profile
        raft = RaftConfig(heartbeat_ms=profile.heartbeat_ms, election_ms=5 * profile.heartbeat_ms)
        return await Store.open(
            _DATA,
            machine=machine,
            clock=self.clock,
            config=StoreConfig(
                engine="raft", segment_bytes=segment_bytes, snapshot_entries=snapshot_entries, raft=raft
            ),
            member=self.name,
            filesystem=self.disk,
            run_blocking=self.disk.run_blocking,
            seconds=self.disk.seconds,
            random_bits=random.Random(self.rng.getrandbits(64)).getrandbits,
            engine=self._open_engine,
        )

    def restore(self, backup: backups.Backup) -> None:
        """Starts on a new disk, as the only member."""
        self.disk = SimDisk(self.rng.getrandbits(32), base=self.clock.seconds)
        self._options = backups.restore(backup, self.disk, _DATA, member=self.name)
        self.start()

    def end(self, *, power_cut: bool = False) -> None:
        if self.process is not None:
            super().end(power_cut=power_cut)
            self.world.stores.pop(self, None)
            self.world.members.crash(self.name)
            (self.disk.power_cut if power_cut else self.disk.restart)()

    async def _open_engine(self, parts: EngineDependencies, host: StateHost) -> ConsensusEngine:
        assert self.process is not None
        transport = ProcessTransport(self.world.loop, self.process, self.world.members.transport(self.name))
        return await open_raft(parts, host, transport=transport, options=self._options)


class SimCoordinator(StoreHost):
    sessions: StorageSessions
    _objects: ObjectStore
    _holder_calls: HolderCalls

    async def run(self) -> None:
        profile = self.world.profile
        store = await self.open_store(FabricMachine("sim.local"), snapshot_entries=60)
        self.sessions = StorageSessions(store, self.name)
        self._objects, self._holder_calls = ObjectStore(store), HolderCalls(store, profile.repair)
        self.world.stores[self], self.serving = store, True
        slow: Any = _StallingStore(store, self.world)
        async with asyncio.TaskGroup() as group:
            group.create_task(self.sessions.run())
            group.create_task(RepairController(slow, profile.repair).run())
            group.create_task(Cleanup(store, trash_s=profile.deleted_readable_s, period_s=1.0).run())
            raise await store.wait_failed()

    async def handle(self, method: str, node_id: str, request_id: str, request: Any) -> Any:
        service, _, name = method.partition("/")
        if service == "ObjectService":
            return await getattr(self._objects, name)(Caller(node_id, request_id), request)
        handler = getattr(self._holder_calls, re.sub("(?<=.)([A-Z])", r"_\1", name).lower())
        return await handler(node_id, request)


class _StallingStore:
    """Lets time pass between a query and the command that was decided on it, as with large tables."""

    def __init__(self, store: Store[State], world: World) -> None:
        self._store, self._world = store, world

    def __getattr__(self, name: str) -> Any:
        return getattr(self._store, name)

    async def propose(self, command: Any, **options: Any) -> Any:
        await self._world.stall()
        return await self._store.propose(command, **options)
