"""Scripted runs in which a second copy of a volume could be written: by a clone, a restored disk, or a node that still
follows a replaced coordinator. Each starts with a database on `n00` and its standby on `n01`.

*No copy is erased*, and a device that is held back starts no writer.
"""

from __future__ import annotations

import asyncio
import itertools
import logging
import random
import shutil
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, Final

from cloudless.api.v1 import control_pb2, volume_pb2
from cloudless.api.v1.convert import fill, to_proto
from cloudless.backups.control_plane import histories
from cloudless.backups.control_plane.recovered import Recovered
from cloudless.coordinator.core import commands
from cloudless.coordinator.core.state import State
from cloudless.coordinator.volumes.core.generations import generation_of
from cloudless.coordinator.volumes.core.standbys import latest_standby
from cloudless.coordinator.volumes.core.transfers import shown
from cloudless.coordinator.volumes.generations.state import AcceptOlderState
from cloudless.coordinator.volumes.persistent.state import PutVolume
from cloudless.core import spec as s
from cloudless.core.model import NodeState
from cloudless.core.replacing import replace
from cloudless.problems.model import Facts
from cloudless.problems.rules import copies, volumes
from cloudless.resources.volume.model import PersistentVolume, VolumeSpec
from cloudless.resources.volume.policy import FailoverPolicy
from cloudless.resources.volume.standby import StandbyPolicy
from cloudless.testing.sim.agents import SimAgent
from cloudless.testing.sim.persistent.transfers import TransferChecks
from cloudless.testing.sim.profile import Profile
from cloudless.testing.sim.scenario import listening
from cloudless.testing.sim.world import World
from cloudless.testing.sim_raft.backups import Backup
from cloudless.testing.sim_raft.processes import ProcessLoop
from cloudless.testing.sim_recovery.machines import WRITER, Coordinator, Histories
from cloudless.testing.sim_recovery.scenario import workload

_PATIENCE_S: Final = 400.0


class _Logs(Histories):
    def look(self) -> None:
        """The scripts count the writers."""


class _Files(TransferChecks):
    """Lets containers write, and standbys follow. The checks of a single log and a single disk do not apply."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self.starts: list[str] = []  # the device of each writer that has started
        self.of = self._files
        self._used: dict[str, str] = {}  # the uid that each replica has mounted

    def started(self, agent: SimAgent, replica_id: str) -> None:
        assert agent.supervisor is not None
        assignment = agent.supervisor.assignment(replica_id)
        assert assignment is not None
        self._used[replica_id] = assignment.volumes[0].uid
        self.starts.append(agent.name)

    def _mounts(self, agent: SimAgent) -> Iterator[tuple[str, str]]:
        return ((each, self._used[each]) for each in agent.running() if each in self._used)

    def look(self) -> None:
        for agent in self._world.devices():
            self._write(agent)

    def erased(self, agent: SimAgent, uid: str) -> None:
        with self._world.checking():
            raise AssertionError(f"{agent.name} erases a volume")


class Run:
    def __init__(self, world: World, scratch: Path) -> None:
        self.world, self._scratch, self._numbers = world, scratch, itertools.count()
        self.host = Coordinator(world, "c1")
        world.coordinators = {"c1": self.host}
        world.ledger = _Logs(world)
        self.files = world.volumes = _Files(world)
        self.pi, self.nas = world.agents

    async def begin(self, *, failover: bool = False) -> None:
        await self.world.start()
        await asyncio.sleep(5)  # a volume needs a coordinator that has announced its schema
        policy = FailoverPolicy(after_ms=60_000) if failover else None
        spec = VolumeSpec(2**30, "n00", failover=policy, standby=StandbyPolicy(interval_ms=10_000))
        await self.write(PutVolume(s.Metadata(WRITER, "default"), spec))
        await self.write(workload(WRITER, 0))
        await self.until(lambda: self.writers() == ["n00"], "the database runs")
        await self.write(PutVolume(s.Metadata(WRITER, "default"), replace(spec, node="")))
        await self.copied()

    def state(self, host: Coordinator | None = None) -> State:
        store = (host or self.host).store
        assert store is not None
        return store.snapshot.state

    def volume(self, host: Coordinator | None = None) -> PersistentVolume:
        return self.state(host).table(PersistentVolume)["default", WRITER]

    def standby_files(self) -> tuple[int, ...]:
        standby = latest_standby(self.state(), self.volume())
        return () if standby is None else self.files.of[standby.status.uid]

    def writers(self) -> list[str]:
        return [agent.name for agent in self.world.devices() if any(agent.running())]

    def problems(self) -> set[str]:
        """The reasons of those that concern copies."""
        state, hub, views = self.state(), self.host.hub, []
        assert hub is not None
        for node in state.nodes.values():
            views.append(view := control_pb2.NodeView(heartbeat_age_ms=0 if node.id in hub.connected() else -1))
            fill(node, view.node)
            if (refused := generation_of(state, node.id).refused) is not None:
                fill(refused, view.refused)
        listed = [
            to_proto(shown(state, each), volume_pb2.PersistentVolume) for each in state.table(PersistentVolume).values()
        ]
        facts = Facts(self.host.clock.now_ms(), nodes=views, volumes=listed)
        return {each.reason for rule in (copies, volumes) for each in rule.problems(facts)}

    def image_of(self, agent: SimAgent) -> SimAgent:
        """A device with a copy of the agent's disk. It is switched off."""
        clone = self.world.add_twin(agent.identity)
        clone.keeps_generation = clone.is_copy = True
        for part in ("identity", "journal"):
            shutil.copytree(self._scratch / agent.name / part, self._scratch / clone.name / part)
        clone.device.volume_disk.volumes.update(agent.device.volume_disk.volumes)
        clone.power_cycle()
        return clone

    async def copied(self) -> None:
        """Waits until the standby has a write that is newer than this call."""
        written = len(self.files.of[self.volume().status.uid])
        await self.until(lambda: len(self.standby_files()) > written, "the standby is updated")
        await asyncio.sleep(8)

    async def write(self, command: commands.Command) -> None:
        store, process = self.host.store, self.host.process
        assert store is not None
        assert process is not None
        propose = partial(store.propose, command, actor="user/sim", request_id=f"w{next(self._numbers)}")
        await self.world.loop.ask(process, propose, timeout_s=5)

    async def until(self, holds: Callable[[], Any], what: str) -> None:
        deadline_s = self.world.loop.time() + _PATIENCE_S
        while not holds():
            self.world.raise_failures()
            assert self.world.loop.time() < deadline_s, f"not after {_PATIENCE_S:g} s: {what}"
            await asyncio.sleep(0.5)

    def cut(self, one: str, other: str) -> None:
        self.world.network.cut(one, other)
        self.world.network.cut(other, one)


async def clone_beside_its_original(run: Run) -> None:
    await run.begin()
    clone = run.image_of(run.pi)
    clone.start()
    await run.until(lambda: "DuplicateIdentity" in run.problems(), "the clone is reported")
    await asyncio.sleep(15)
    assert (run.files.starts, run.writers()) == (["n00"], ["n00"]), run.files.starts


async def clone_before_its_original(run: Run) -> None:
    await run.begin()
    clone = run.image_of(run.pi)
    await run.copied()
    run.pi.power_cycle()
    await run.until(lambda: not run.state().is_ready("n00"), "the original is missed")
    kept = run.standby_files()
    clone.start()
    await run.until(lambda: "OlderDisk" in run.problems(), "the clone is reported")
    run.cut(clone.name, "c1")
    clone.power_cycle()
    clone.start()  # it remembers the verdict without a coordinator
    await asyncio.sleep(15)
    assert (run.files.starts, run.standby_files()) == (["n00"], kept), run.files.starts
    run.world.network.heal()
    run.pi.start()
    await run.until(lambda: run.writers() == ["n00"] and run.problems() == {"DuplicateIdentity"}, "the original runs")


async def restored_disk(run: Run) -> None:
    await run.begin()
    image = run.image_of(run.pi)
    await run.copied()
    run.pi.power_cycle()
    image.start()
    await run.until(lambda: "OlderDisk" in run.problems(), "the image is reported")
    assert not run.writers()
    await run.write(AcceptOlderState("n00"))
    await run.until(lambda: run.writers() == [image.name] and not run.problems(), "the accepted disk is used")
    await run.copied()
    image.power_cycle()
    run.pi.is_copy = True  # it is the one that has missed writes now
    run.pi.start()
    await run.until(lambda: "OlderDisk" in run.problems(), "the former disk is reported")
    assert not run.writers()


async def restored_volume(run: Run) -> None:
    await run.begin()
    for _ in range(2):  # an acceptance covers one rollback
        disk = run.pi.device.volume_disk
        image = dict(disk.volumes)
        await run.copied()
        run.pi.power_cycle()
        disk.volumes.update(image)
        await asyncio.sleep(8)
        starts, kept = len(run.files.starts), run.standby_files()
        run.pi.start()
        await run.until(lambda: "OlderFiles" in run.problems(), "the volume is reported")
        await asyncio.sleep(15)
        assert (len(run.files.starts), run.standby_files()) == (starts, kept)
        await run.write(AcceptOlderState("", "default", WRITER))
        await run.until(lambda: run.writers() == ["n00"] and not run.problems(), "the accepted volume is used")
        await asyncio.sleep(5)


async def replaced_coordinator(run: Run, *, follower: str = "n00") -> None:
    """The former coordinator keeps `follower`, and the recovered one gets the other node. Whichever has the standby
    fails over, while the other renews the lease of the first writer."""
    await run.begin(failover=True)
    former, world = run.host, run.world
    assert former.store is not None
    index, now_ms = former.store.snapshot.index, former.clock.now_ms()
    first = histories.first_index(seen=index, now_ms=now_ms)
    host = world.coordinators["r1"] = Coordinator(world, "r1")
    host.history = 1
    host.recovered = Recovered(
        index=index, at_ms=now_ms, source="n01", first_index=first, recovered_at_ms=now_ms, former=("c1",)
    )
    for name, other in (("c1", "r1"), (follower, "r1"), *((a.name, "c1") for a in world.agents if a.name != follower)):
        run.cut(name, other)
    host.restore(Backup(run.state(), first - histories.REVISION_GAP))
    run.host = host
    await run.until(lambda: host.leading, "the recovered coordinator leads")
    await run.write(commands.RemoveCoordinator("c1"))
    for agent in world.agents:
        agent.hints = ("r1",)
    await run.until(lambda: len(run.writers()) == 2, "both sides write")
    if follower == "n00":
        assert "TwoWriters" in run.problems(), "the failover does not name the second writer"
    await asyncio.sleep(5)
    written = {uid: run.files.of[uid] for agent in world.agents for uid in agent.device.volume_disk.volumes}
    world.network.heal()
    await run.until(lambda: not former.up and len(run.writers()) <= 1, "one history remains")
    await run.until(lambda: all(each.state is NodeState.READY for each in run.state().nodes.values()), "all rejoin")
    await run.until(lambda: "TwoWriters" in run.problems(), "the diverged copy is reported")
    await asyncio.sleep(10)
    recorded = {each.status.uid for each in run.state().table(PersistentVolume).values() if not each.status.copy_of}
    assert written.keys() <= recorded, "a written copy has no record of its own"
    assert all(run.files.of[uid][: len(files)] == files for uid, files in written.items()), "a copy was overwritten"


def play(script: Callable[[Run], Awaitable[None]], seed: int, *, trace: Callable[[str], None] | None = None) -> None:
    loop = ProcessLoop(limit_s=3_600)
    profile = Profile(
        coordinators=1, agents=2, faults=(), node_lease_ms=600_000, heartbeat_ms=500, election_ms=2_000, volumes=True,
        transfers=True, standbys=True, generations=True,
    )  # fmt: skip

    async def main() -> None:
        await script(Run(world, Path(scratch)))
        world.raise_failures()

    with tempfile.TemporaryDirectory(dir="/dev/shm") as scratch:
        world = World(loop, random.Random(seed), Path(scratch), profile, trace)
        with listening(world, logging.INFO if trace else logging.ERROR) as bugs:
            loop.run_to_end(main(), at_end=world.close)
    assert not bugs, bugs[0]
