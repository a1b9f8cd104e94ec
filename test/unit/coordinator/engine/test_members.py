"""The single-member engine, opened on the data directory of a member of a larger cluster."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from cloudless.config import StoreConfig
from cloudless.coordinator.engine.interface import EngineDependencies
from cloudless.coordinator.engine.members import other_members
from cloudless.coordinator.engine.single import SingleEngine, open_single
from cloudless.coordinator.raft.core.model import Configuration, encode_configuration
from cloudless.coordinator.raft.core.model import Member as Voter
from cloudless.coordinator.wal.log import Log
from cloudless.coordinator.wal.record import HardState, LogEntry
from cloudless.coordinator.wal.snapshots import Snapshots, StoredSnapshot
from cloudless.errors import Corrupt, InvalidArgument
from cloudless.testing import simloop
from cloudless.testing.fakes.bytes_map import put
from cloudless.testing.raft.engines import MapHost, Member, Members, run


async def alone(member: Member, host: MapHost) -> SingleEngine:
    """This member's directory, opened by the other engine."""
    loop = asyncio.get_running_loop()
    parts = EngineDependencies(
        directory=member.directory,
        member=member.name,
        config=StoreConfig(engine="single", segment_bytes=4096),
        filesystem=member.filesystem,
        run_blocking=lambda work: loop.run_in_executor(None, work),
        clock=simloop.SimClock(loop),  # type: ignore[arg-type]
        seconds=loop.time,
        random_bits=lambda bits: 7,
        on_failure=lambda error: None,
    )
    return await open_single(parts, host)


def files(directory: Path) -> dict[str, bytes]:
    return {str(path.relative_to(directory)): path.read_bytes() for path in directory.rglob("*") if path.is_file()}


@pytest.mark.parametrize("compacted", [False, True])
def test_directory_of_a_larger_cluster_is_refused_unchanged(tmp_path: Path, compacted: bool) -> None:
    """All of its log would count as committed, and a snapshot without the members would make it begin a new cluster."""

    async def scenario(members: Members) -> None:
        first, *_ = await members.form(3, snapshot_entries=20)
        for number in range(100):
            await first.put(f"k{number}", bytes(100))
            if compacted and number % 40 == 39:
                await first.running.save_snapshot(first.host.snapshot())
        assert (first.running.status().first_index > 10) == compacted
        await first.stop()
        before, host = files(first.directory), MapHost()
        with pytest.raises(InvalidArgument, match=r"others: m2, m3") as caught:
            await alone(first, host)
        assert caught.value.reason == "WrongEngine"
        assert "store.engine to raft" in caught.value.remedy
        assert files(first.directory) == before
        assert not host.entries
        await first.start(bootstrap=True)
        assert len(await members.converged()) == 100
        assert first.running.status().role == "follower"

    run(tmp_path, scenario)


def test_directory_of_the_last_member_works_with_both_engines(tmp_path: Path) -> None:
    async def scenario(members: Members) -> None:
        first, second = await members.form(2)
        await first.put("both")
        await (await members.leader()).running.transfer("m1")
        await first.running.remove("m2")
        second.crash()
        await first.stop()
        host = MapHost()
        engine = await alone(first, host)
        await engine.propose(put("alone", b"v"))
        await engine.save_snapshot(host.snapshot())
        await engine.close()
        assert set(host.values) == {"both", "alone"}
        await first.start(bootstrap=True)
        assert first.running.leading
        await first.put("raft")
        assert set(first.host.values) == {"both", "alone", "raft"}

    run(tmp_path, scenario)


@pytest.mark.parametrize("snapshot", [False, True])
def test_joining_member_survives_a_kill_before_it_learns_the_configuration(tmp_path: Path, snapshot: bool) -> None:
    """In a cluster that began with the single-member engine or from a backup, the membership entry comes late in the
    log."""

    async def scenario(members: Members) -> None:
        first, second = members.member("m1"), members.member("m2")
        for member in (first, second):
            member.filesystem.make_dir(member.directory)
        host = MapHost()
        engine = await alone(first, host)
        for number in range(20):
            await engine.propose(put(f"k{number}", b"v"))
        saved = host.snapshot()
        await engine.close()
        await first.start(bootstrap=True)
        log = Log.open(second.filesystem, second.directory / "wal", segment_bytes=4096, salt=lambda: 1)
        log.append((), hard_state=HardState(first.running.term, ""))
        if snapshot:
            Snapshots(second.filesystem, second.directory / "snapshots").save(saved)
            log.reset(saved.index, saved.term)
        else:
            log.append(host.entries[:7])
        log.close()
        await members.add("m2")
        assert len(await members.converged()) == 20

    run(tmp_path, scenario)


def configuration(*names: str) -> bytes:
    return encode_configuration(Configuration("cluster", tuple(Voter(name, f"{name}:1") for name in names)))


def test_newest_configuration_determines_the_other_members() -> None:
    three, two, one = configuration("c1", "c2", "c3"), configuration("c1", "c3"), configuration("c1")
    log = [LogEntry(1, 1, three), LogEntry(5, 1, two), LogEntry(6, 2, b"\x00n")]
    assert other_members("c1", None, []) == ()
    assert other_members("c1", None, log) == ("c3",)
    assert other_members("c2", None, log) == ("c1", "c3")
    assert other_members("c1", None, [*log, LogEntry(9, 2, one)]) == ()
    assert other_members("c1", StoredSnapshot(3, 1, b"", three), log) == ("c3",)
    assert other_members("c1", StoredSnapshot(8, 1, b"", one), log) == ()
    assert other_members("c1", StoredSnapshot(8, 1, b"", three), []) == ("c2", "c3")
    assert other_members("c1", StoredSnapshot(8, 1, b""), log) == ("c3",), "this engine's snapshots list no members"


@pytest.mark.parametrize("data", [b"", b"{}", b"[1]", b'{"members": [1]}', b'{"members": 3}', b"\xff"])
def test_an_unreadable_configuration_is_corruption(data: bytes) -> None:
    with pytest.raises(Corrupt, match="unreadable member configuration"):
        other_members("c1", None, [LogEntry(1, 1, b"\x00c" + data)])
