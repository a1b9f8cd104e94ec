"""Three real coordinators in one event loop, upgraded one after the other while they serve, and downgraded."""

from __future__ import annotations

import asyncio
import dataclasses
import functools
from pathlib import Path

import pytest

from cloudless.coordinator import assembly
from cloudless.coordinator.cluster import join
from cloudless.coordinator.core import schemas
from cloudless.coordinator.core.commands import RestartWorkload
from cloudless.coordinator.fsm.registry import COMMANDS
from cloudless.coordinator.fsm.snapshot import state_hash
from cloudless.coordinator.wal.machine import FabricMachine
from cloudless.core.policy import Admission, Policy
from cloudless.errors import CloudlessError, FailedPrecondition
from cloudless.testing.coordinator import Cluster, RunningCoordinator
from cloudless.testing.waiting import eventually

OLD, NEW = schemas.SCHEMA, schemas.SCHEMA + 1


def only_new(member: RunningCoordinator) -> RestartWorkload:
    """Treats a command as if the next version had introduced it."""
    return RestartWorkload("default", "web", Admission(member.state.epoch(Policy)))


class Upgrading:
    """Coordinators c1 to c3, each of which runs the version that it was last started with."""

    def __init__(self, directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        # Frequent snapshots, which would make a wrong state permanent.
        self.cluster = Cluster(directory, store__snapshot_entries=5)
        self._monkeypatch = monkeypatch
        monkeypatch.setattr(schemas, "SCHEMA", NEW)
        monkeypatch.setitem(COMMANDS, RestartWorkload, dataclasses.replace(COMMANDS[RestartWorkload], since=NEW))

    def version(self, schema: int) -> None:
        """Sets the version of the coordinators that start from now on."""
        self._monkeypatch.setattr(assembly, "FabricMachine", functools.partial(FabricMachine, schema=schema))
        self._monkeypatch.setattr(join, "SCHEMA", schema)

    async def restart(self, name: str, schema: int) -> RunningCoordinator:
        """Restarts the coordinator with this schema version, and waits until it is ready."""
        await self.cluster.stop(name)
        self.version(schema)
        member = await self.cluster.start(name)
        await asyncio.wait_for(member.coordinator.wait_ready(), 60)
        return member

    async def agree(self) -> str:
        """Waits until all coordinators have the same state, and returns its hash."""
        members = self.cluster.members.values()

        def hashes() -> set[tuple[int, str]]:
            return {(member.store.snapshot.index, state_hash(member.state)) for member in members}

        await eventually(lambda: len(hashes()), lambda count: count == 1, what="one state everywhere")
        return hashes().pop()[1]

    async def write_everywhere(self, label: str) -> None:
        for name, member in self.cluster.members.items():
            for number in range(4):
                await member.put_workload(f"{label}-{name}-{number}", replicas=0)


@pytest.fixture
async def upgrading(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    started = Upgrading(tmp_path, monkeypatch)
    try:
        yield started
    finally:
        await started.cluster.close()


async def _form(upgrading: Upgrading, schema: int) -> None:
    upgrading.version(schema)
    cluster = upgrading.cluster
    await cluster.start("c1")
    for name in ("c2", "c3"):
        await cluster.add(name)
    await cluster.voters("c1", "c2", "c3")
    for member in cluster.members.values():
        await asyncio.wait_for(member.coordinator.wait_ready(), 60)


async def _propose(member: RunningCoordinator) -> None:
    await member.store.propose(only_new(member), actor=f"coordinator/{member.config.id}")


def _generations(member: RunningCoordinator) -> set[int]:
    """The restarted workload's generations, which grow with each entry that only the next version understands."""
    return {member.state.workloads["default", "web"].generation}


async def test_coordinators_upgrade_one_at_a_time(upgrading: Upgrading) -> None:
    cluster = upgrading.cluster
    await _form(upgrading, OLD)
    await cluster.members["c1"].put_workload("web", replicas=0)
    leader = (await cluster.leader()).config.id
    order = [*sorted(set(cluster.members) - {leader}), leader]
    for done, name in enumerate(order):
        expected = [OLD] * (3 - done) + [NEW] * done
        await eventually(
            lambda at=cluster.members[name], expected=expected: (
                sorted(r.schema for r in at.state.coordinators.values()) == expected
            ),
            what=f"{name} to know which are new",
        )
        for member in cluster.members.values():
            with pytest.raises(FailedPrecondition) as caught:
                await _propose(member)
            assert caught.value.reason == "UpgradeNotFinished"
            assert caught.value.remedy
        await upgrading.write_everywhere(f"round{done}")
        await upgrading.agree()
        await upgrading.restart(name, NEW)
    await eventually(
        lambda: all({r.schema for r in m.state.coordinators.values()} == {NEW} for m in cluster.members.values()),
        what="everybody to know that all are new",
    )
    for member in cluster.members.values():
        await _propose(member)
    await upgrading.write_everywhere("after")
    await upgrading.agree()
    assert [_generations(member) for member in cluster.members.values()] == [{4}, {4}, {4}]


async def test_downgrade_is_possible_until_all_members_are_upgraded(upgrading: Upgrading) -> None:
    cluster = upgrading.cluster
    await _form(upgrading, OLD)
    name = next(name for name in cluster.members if name != "c1")
    for schema in (NEW, OLD, NEW):
        member = await upgrading.restart(name, schema)
        await eventually(
            lambda member=member, schema=schema: member.state.coordinators[name].schema == schema,
            what=f"{name} to say what it understands",
        )
        await upgrading.write_everywhere(f"schema{schema}-{member.store.snapshot.index}")
        await upgrading.agree()


async def test_single_coordinator_cannot_downgrade_after_starting(upgrading: Upgrading) -> None:
    """No entry of the newer schema was written yet, but one could be at any moment."""
    cluster = upgrading.cluster
    upgrading.version(OLD)
    await cluster.start("c1")
    member = await upgrading.restart("c1", NEW)
    await eventually(
        lambda: member.state.coordinators["c1"].schema,
        lambda schema: schema == NEW,
        what="it to say what it understands",
    )
    await cluster.stop("c1")
    upgrading.version(OLD)
    assert (await _end_of(cluster, "c1")).reason == "CoordinatorTooOld"
    upgrading.version(NEW)
    again = await cluster.start("c1")
    await asyncio.wait_for(again.coordinator.wait_ready(), 60)
    await again.put_workload("web", replicas=0)


async def test_downgrade_is_refused_after_the_upgrade_completes(upgrading: Upgrading) -> None:
    """An older version must not skip entries that it cannot read, or its state would diverge permanently."""
    cluster = upgrading.cluster
    await _form(upgrading, NEW)
    await upgrading.write_everywhere("before")
    await cluster.members["c1"].put_workload("web", replicas=0)
    leader = await cluster.leader()
    back = next(name for name in cluster.members if name != leader.config.id)
    await cluster.stop(back)
    await cluster.leader()
    for member in cluster.members.values():
        for _ in range(4):
            await _propose(member)
    upgrading.version(OLD)
    end = await _end_of(cluster, back)
    assert end.reason == "CoordinatorTooOld"
    assert f"coordinator {back} understands" in end.message
    assert end.remedy
    upgrading.version(NEW)
    again = await cluster.start(back)
    await asyncio.wait_for(again.coordinator.wait_ready(), 60)
    await upgrading.write_everywhere("after")
    await upgrading.agree()
    assert _generations(again) == {9}


async def _end_of(cluster: Cluster, name: str) -> CloudlessError:
    """Starts the coordinator, and returns the error with which it exits."""
    try:
        started = await cluster.start(name)
        await asyncio.wait_for(started.coordinator.wait(asyncio.Event()), 60)
    except CloudlessError as error:
        if name in cluster.members:
            await cluster.kill(name)
        return error
    raise AssertionError(f"{name} goes on")
