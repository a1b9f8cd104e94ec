"""Recovery from the loss of a quorum, and members that restart from a copy of their data directory."""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from cloudless.api.v1 import session_pb2, session_pb2_grpc, types_pb2
from cloudless.api.v1.convert import to_proto
from cloudless.backups.control_plane import file_format as backup
from cloudless.backups.control_plane import recovery
from cloudless.coordinator.backup import quorum_recovery
from cloudless.coordinator.backup.restore import REVISION_GAP
from cloudless.coordinator.cluster import join, membership
from cloudless.coordinator.main import EXIT_DAMAGED, EXIT_DIRECTORY_IN_USE, EXIT_REMOVED, exit_code
from cloudless.core.model import DeviceInfo
from cloudless.core.spec import ResourceAmounts
from cloudless.errors import CloudlessError, FailedPrecondition, NotFound, Unavailable
from cloudless.testing.coordinator import Cluster, running_coordinator, running_coordinators
from cloudless.testing.waiting import eventually


@pytest.fixture(autouse=True)
def frequent_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(membership, "_BEHIND_INTERVAL_S", 0.1)
    monkeypatch.setattr(membership, "_STANDING_INTERVAL_S", 0.1)


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Cluster]:
    async with running_coordinators(tmp_path, 3) as running:
        yield running


async def _refusal_of_start(cluster: Cluster, name: str) -> CloudlessError:
    with pytest.raises(CloudlessError) as caught:
        await cluster.start(name)
    return caught.value


async def _end_of(cluster: Cluster, name: str) -> CloudlessError:
    """Waits for a running coordinator to exit, and returns its error."""
    with pytest.raises(CloudlessError) as caught:
        async with asyncio.timeout(60):
            await cluster.members[name].coordinator.wait(asyncio.Event())
    await cluster.kill(name)
    return caught.value


async def test_quorum_recovery_keeps_the_survivors_whole_log(cluster: Cluster) -> None:
    for number in range(3):
        await (await cluster.leader()).put_workload(f"w{number}", replicas=0)
    await cluster.applied((await cluster.leader()).store.snapshot.index)
    before = cluster.members["c2"].store.snapshot
    for name in ("c1", "c2", "c3"):
        await cluster.kill(name)
    alone = await cluster.start("c2")  # without a leader, it does not know how much of its log is committed
    assert not alone.state.workloads
    data_dir = alone.config.data_dir
    with pytest.raises(FailedPrecondition) as caught:
        recovery.ask(data_dir)
    assert caught.value.reason == "DataDirectoryInUse"
    await cluster.kill("c2")

    recovery.ask(data_dir)
    survivor = await cluster.start("c2")
    await asyncio.wait_for(survivor.coordinator.wait_ready(), 60)
    assert survivor.store.snapshot.index > before.index + REVISION_GAP
    assert {name for _, name in survivor.state.workloads} == {"w0", "w1", "w2"}
    await eventually(
        lambda: {name for name, one in survivor.state.coordinators.items() if one.removed},
        lambda seen: seen == {"c1", "c3"},
        what="the lost ones to be removed",
    )
    await survivor.put_workload("after", replicas=0)
    (left,) = data_dir.glob(f"{quorum_recovery.LEFT}*")
    assert (left / "log" / "wal").is_dir(), "the previous contents are kept"

    # The lost members return, and form a majority of the old membership.
    cluster.members.pop("c2")
    await cluster.start("c1")
    await cluster.start("c3")
    cluster.members["c2"] = survivor
    ends = await asyncio.gather(_end_of(cluster, "c1"), _end_of(cluster, "c3"))
    assert {exit_code(end) for end in ends} == {EXIT_REMOVED}
    assert survivor.store.leading


@pytest.mark.soak
async def test_quorum_recovery_is_refused_while_other_members_run(cluster: Cluster) -> None:
    await (await cluster.leader()).put_workload("kept", replicas=0)
    data_dir = cluster.members["c3"].config.data_dir
    await cluster.stop("c3")
    recovery.ask(data_dir)
    there = {path.name for path in data_dir.iterdir()}
    refusal = await _refusal_of_start(cluster, "c3")
    assert (refusal.reason, exit_code(refusal)) == ("OldCoordinatorsRun", EXIT_DIRECTORY_IN_USE)
    assert "c1 at 127.0.0.1:" in refusal.message
    assert str(data_dir / recovery.REQUEST_FILE) in refusal.remedy
    assert {path.name for path in data_dir.iterdir()} == there - {"listen.json"}

    (data_dir / recovery.REQUEST_FILE).unlink()
    again = await cluster.start("c3")
    await asyncio.wait_for(again.coordinator.wait_ready(), 60)
    await cluster.voters("c1", "c2", "c3")

    await cluster.stop("c3")
    recovery.ask(data_dir)
    (data_dir / backup.FORCE_FILE).touch()
    forced = await cluster.start("c3")
    await asyncio.wait_for(forced.coordinator.wait_ready(), 60)
    assert {name for _, name in forced.state.workloads} == {"kept"}
    assert not (data_dir / backup.FORCE_FILE).exists(), "the request is used only once"


@pytest.mark.soak
async def test_a_member_restored_from_an_old_copy_exits_with_log_outdated(tmp_path: Path) -> None:
    """Only the leader that got the acknowledgements can tell, so no stall of this machine may cause an election."""
    async with running_coordinators(tmp_path, 3, store__raft__election_ms=60_000) as cluster:
        await cluster.members["c1"].store.membership.transfer("c2")
        leader, config = cluster.members["c2"], cluster.members["c1"].config
        assert config.store.raft.election_ms == 60_000  # an unknown setting would be ignored
        await eventually(lambda: leader.store.leading, what="c2 to lead")
        # The founder learns the addresses of the others only after they have joined.
        await eventually(
            lambda: len(join.remembered_others(config)),
            lambda count: count == 2,
            what="c1 to store the others' addresses",
        )
        await cluster.stop("c1")
        shutil.copytree(config.data_dir, tmp_path / "snapshot")
        await cluster.start("c1")
        await leader.put_workload("later", replicas=0)
        written = leader.store.snapshot.index
        await eventually(
            lambda: all(member.match_index >= written for member in leader.store.status().members),
            what="c1 to acknowledge the write",
        )
        await cluster.kill("c1")
        shutil.rmtree(config.data_dir)
        shutil.copytree(tmp_path / "snapshot", config.data_dir)
        await cluster.start("c1")
        end = await _end_of(cluster, "c1")
    assert (end.reason, exit_code(end)) == ("LogOutdated", EXIT_DAMAGED)
    assert "cluster remove c1" in end.remedy


async def test_a_copy_does_not_start_beside_its_original(cluster: Cluster, tmp_path: Path) -> None:
    original = cluster.members["c2"].config.data_dir
    await eventually((original / "member" / "addresses.json").exists, what="its addresses to be noted")
    shutil.copytree(original, tmp_path / "copy")
    with pytest.raises(CloudlessError) as caught:
        await cluster.start("c2", data_dir=tmp_path / "copy", listen__api="127.0.0.1:0", listen__member="127.0.0.1:0")
    assert (caught.value.reason, exit_code(caught.value)) == ("CoordinatorIdInUse", EXIT_DIRECTORY_IN_USE)


async def test_a_nodes_newer_revision_reveals_a_rolled_back_log(tmp_path: Path) -> None:
    """Nodes ignore assignments that are older than those that they have."""
    known = 10**6
    async with running_coordinator(tmp_path) as running:
        async with running.channel(await running.node("n1")) as channel:
            call = session_pb2_grpc.SessionServiceStub(channel).Connect()
            device = to_proto(DeviceInfo(capacity=ResourceAmounts(cpu_millis=1000)), types_pb2.DeviceInfo)
            hello = session_pb2.Hello(boot_id="b", instance_id="i", device=device, assignments_revision=known)
            await call.write(session_pb2.ConnectRequest(hello=hello))
            event = await eventually(
                lambda: next((one for one in running.state.events if one.type == "cluster.set_back"), None),
                what="the event",
            )
            call.cancel()
        assert (event.resource, event.metadata["known"]) == ("node/n1", str(known))
        assert "backup restore-quorum" in event.description
        data_dir = running.config.data_dir
    recovery.ask(data_dir)
    async with running_coordinator(tmp_path) as running:
        assert running.store.snapshot.index > REVISION_GAP > known
        assert "n1" in running.state.nodes


def test_quorum_recovery_needs_a_coordinators_data_directory(tmp_path: Path) -> None:
    with pytest.raises(NotFound) as caught:
        recovery.ask(tmp_path)
    assert caught.value.reason == "LogMissing"
    assert not list(tmp_path.iterdir())


async def test_the_exit_status_names_the_stores_failure_and_not_its_effect_on_a_loop(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def loop() -> None:
        raise Unavailable("the store is closed", reason="StoreClosed")

    async with running_coordinator(tmp_path) as running:
        with monkeypatch.context() as patch:
            patch.setattr(type(running.store), "failure", Unavailable("it was removed", reason="MemberRemoved"))
            patch.setattr(running.coordinator, "_tasks", [asyncio.create_task(loop())])
            with pytest.raises(CloudlessError) as caught:
                await running.coordinator.wait(asyncio.Event())
    assert exit_code(caught.value) == EXIT_REMOVED
