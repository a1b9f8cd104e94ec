"""Repair, recoding, scrubbing and collection, from end to end on virtual time."""

import asyncio
import functools
import inspect
from collections import Counter

import pytest

from cloudless.api.v1 import repair_pb2 as pb
from cloudless.config.repair import RepairConfig
from cloudless.coordinator.backup.restore import REVISION_GAP
from cloudless.coordinator.core.commands import UpdateNode
from cloudless.coordinator.core.maintenance import maintenance_of
from cloudless.coordinator.storage.core.object_store import RESTORE_GAP
from cloudless.coordinator.storage.repair.records import ChunkCopy, health_of
from cloudless.coordinator.storage.repair.state import BeginSweep, CorrectCopies, DropCopies, RequestMaintenance
from cloudless.errors import Conflict, FailedPrecondition, InvalidArgument, Unavailable
from cloudless.testing import simloop
from cloudless.testing.fakes.chunk_store import MemoryChunkStore
from cloudless.testing.fakes.repair_fabric import RepairFabric

MINUTE, HOUR = 60, 3600
COLD = {"storage_class": "cold"}
BIG = 70_000  # enough to be recoded
QUICK = {"urgent_delay_ms": 60_000, "delay_ms": 600_000, "delay_max_ms": 1_800_000, "collection_interval_ms": 300_000}


def scenario(names, spec=None, **settings):
    def decorate(test):
        @functools.wraps(test)
        def run(**arguments):
            async def main(_loop):
                fabric = RepairFabric(RepairConfig(**settings))
                await fabric.start(arguments.get("names", names), **(spec or {}))
                try:
                    await test(fabric, **arguments)
                    assert not any(node.worker and node.worker.done() for node in fabric.nodes.values())
                    fabric.state.validate()
                finally:
                    await fabric.close()

            simloop.run(main, limit_s=100 * HOUR)

        run.__signature__ = inspect.Signature(list(inspect.signature(test).parameters.values())[1:])
        return run

    return decorate


async def copies(fabric):
    """How many chunks have how many rows."""
    return Counter(Counter(row.chunk for row in await fabric.rows()).values())


def waiting(fabric):
    return {each.name for each in health_of(fabric.state).waiting}


def flip(store, name):
    store.files[name] = bytes([store.files[name][0] ^ 1]) + store.files[name][1:]


@pytest.mark.parametrize("names", ["abc", "abcd", "abcdefg"])
@scenario("")
async def test_a_node_that_sleeps_for_an_hour_causes_no_repair_traffic(fabric, names):
    await fabric.fill(12)
    await asyncio.sleep(MINUTE)
    before, reads = await fabric.rows(), [node.store.reads for node in fabric.nodes.values()]
    await fabric.sleep("a")
    await asyncio.sleep(HOUR)
    assert (fabric.health.survives, fabric.health.survives_with_absent, waiting(fabric)) == (1, 2, {"NodeAway"})
    await fabric.wake("a")
    await asyncio.sleep(10 * MINUTE)
    assert fabric.transfers == []
    assert [node.store.reads for node in fabric.nodes.values()] == reads
    assert await fabric.rows() == before
    assert (fabric.health.survives, fabric.health.degraded) == (2, 0)


@scenario("abcdefg", COLD)
async def test_a_sleep_causes_no_repair_traffic_for_shards(fabric):
    await fabric.fill(4, size=BIG)
    await asyncio.sleep(MINUTE)
    assert fabric.health.recoded == 4
    fabric.transfers.clear()
    await fabric.sleep("a")
    await asyncio.sleep(HOUR)
    await fabric.wake("a")
    await asyncio.sleep(MINUTE)
    assert fabric.transfers == []


@scenario("abc")
async def test_an_idle_fabric_writes_no_log_entries_and_runs_no_queries(fabric, monkeypatch):
    await fabric.fill(3)
    await asyncio.sleep(HOUR)
    index = fabric.store.snapshot.index
    monkeypatch.setattr("cloudless.coordinator.storage.repair.queries.page", pytest.fail)
    await asyncio.sleep(HOUR)
    assert fabric.store.snapshot.index == index


@scenario("abcd", **QUICK)
async def test_a_gone_node_is_replaced_and_the_surplus_trimmed_when_it_returns(fabric):
    objects = await fabric.fill(12)
    held = fabric.files()["a"]
    await fabric.sleep("a")
    await asyncio.sleep(9 * MINUTE)
    assert fabric.transfers == []
    await asyncio.sleep(2 * MINUTE)
    assert (len(fabric.transfers), fabric.health.survives) == (held, 2)
    await fabric.wake("a")
    await asyncio.sleep(20 * MINUTE)
    assert (await copies(fabric), sum(fabric.files().values()), len(fabric.transfers)) == ({3: 12}, 36, held)
    assert await fabric.read(objects) == objects


@scenario("abc")
async def test_the_last_reachable_copy_gets_one_more_after_ten_minutes(fabric):
    await fabric.fill(5)
    for name in "de":
        await fabric.join(name)
    for name in "ab":
        await fabric.sleep(name)
    await asyncio.sleep(9 * MINUTE)
    assert (fabric.transfers, fabric.health.survives) == ([], 0)
    await asyncio.sleep(10 * MINUTE)
    assert (len(fabric.transfers), fabric.health.survives) == (5, 1)


@scenario("abcdefg", **QUICK)
async def test_only_urgent_repair_runs_when_many_nodes_vanish_together(fabric):
    await fabric.fill(30)
    for name in "abc":
        await fabric.sleep(name)
    left = Counter(row.chunk for row in await fabric.rows() if row.node_id not in "abc")
    await asyncio.sleep(25 * MINUTE)
    assert sorted(name for _, _, name in fabric.transfers) == sorted(name for name in left if left[name] == 1) != []
    await asyncio.sleep(10 * MINUTE)
    assert fabric.health.degraded == fabric.health.unavailable == 30 - len(left)


@scenario("abcde", rate_bytes=16 << 10)
async def test_removal_is_repaired_at_once_with_the_fewest_copies_first_and_paced(fabric):
    await fabric.fill(30)
    left = Counter(row.chunk for row in await fabric.rows() if row.node_id not in "ab")
    await asyncio.sleep(MINUTE)
    await asyncio.gather(fabric.remove("a"), fabric.remove("b"))
    await asyncio.sleep(8)
    early = len(fabric.transfers)
    await asyncio.sleep(MINUTE)
    assert 0 < early < len(fabric.transfers)
    for node in "cde":
        order = [left[name] for _, to, name in fabric.transfers if to == node]
        assert order == sorted(order)
        assert set(order) == {1, 2}
    assert await copies(fabric) == {3: 30}


@scenario("ab")
async def test_new_holders_missed_writes_and_a_changed_factor_are_caught_up(fabric):
    await fabric.fill(4)
    await asyncio.sleep(MINUTE)
    assert (fabric.health.degraded, waiting(fabric)) == (4, {"NoTarget"})
    await fabric.join("c")
    await asyncio.sleep(MINUTE)
    await fabric.sleep("c")
    await fabric.fill(3, prefix="later")
    await fabric.wake("c")
    await fabric.join("d")
    await asyncio.sleep(MINUTE)
    assert await copies(fabric) == {3: 7}
    for factor in (4, 1):
        await fabric.configure(replication_factor=factor)
        await asyncio.sleep(MINUTE)
        assert await copies(fabric) == {factor: 7}


@scenario("ab")
async def test_a_holder_does_no_repair_outside_its_owners_hours(fabric):
    await fabric.fill(2)
    await fabric.join("c")
    fabric.nodes["c"].resting = "OutsideHours"
    await fabric.wake("c")
    await asyncio.sleep(10 * MINUTE)
    assert fabric.files()["c"] == 0
    fabric.nodes["c"].resting = ""
    await fabric.wake("c")
    await asyncio.sleep(MINUTE)
    assert fabric.files()["c"] == 2


@scenario("ab")
async def test_a_target_that_keeps_failing_is_avoided_and_retried_rarely(fabric):
    await fabric.fill(6)
    for name in "cd":
        await fabric.join(name)
        fabric.nodes[name].store.full = True
    await asyncio.sleep(HOUR)
    index = fabric.store.snapshot.index
    await asyncio.sleep(HOUR)
    assert fabric.store.snapshot.index - index < 50
    fabric.nodes["d"].store.full = False
    await asyncio.sleep(40 * MINUTE)
    assert fabric.files() == {"a": 6, "b": 6, "c": 0, "d": 6}


@scenario("abc")
async def test_a_replaced_disk_is_filled_at_once(fabric):
    await fabric.fill(5)
    await fabric.sleep("a")
    fabric.nodes["a"].store = MemoryChunkStore("another")
    await fabric.wake("a")
    await asyncio.sleep(30)
    assert (fabric.files()["a"], fabric.health.survives) == (5, 2)


@scenario("a", {"replication_factor": 1}, **QUICK)
async def test_the_copies_on_a_disk_that_comes_back_count_again(fabric):
    objects = await fabric.fill(5)
    for store, lost in ((MemoryChunkStore("another"), 5), (fabric.nodes["a"].store, 0)):
        await fabric.sleep("a")
        fabric.nodes["a"].store = store
        await fabric.wake("a")
        await asyncio.sleep(20 * MINUTE)
        assert fabric.health.lost == lost
    assert await fabric.read(objects) == objects
    assert [event.type for event in fabric.state.events].count("storage.data_lost") == 1


@scenario("a", {"replication_factor": 1})
async def test_a_chunk_that_only_deleted_or_replaced_objects_use_is_no_loss(fabric):
    objects = await fabric.fill(2)
    await fabric.commit("twin", await fabric.upload(objects["0"]))
    await fabric.commit("1", await fabric.upload(b"new"))
    await fabric.sleep("a")
    fabric.nodes["a"].store = MemoryChunkStore("another")
    await fabric.wake("a")
    await asyncio.sleep(MINUTE)
    assert fabric.health.lost == 2
    await fabric.delete("0", "1")
    await asyncio.sleep(MINUTE)
    assert fabric.health.lost == 1
    await fabric.delete("twin")
    await asyncio.sleep(MINUTE)
    assert (fabric.health.lost, fabric.health.chunks) == (0, 0)


@scenario("abc")
async def test_scrub_and_comparison_find_damaged_and_missing_files(fabric):
    await fabric.fill(5)
    await asyncio.sleep(MINUTE)
    intact = dict(fabric.nodes["a"].store.files)
    first, second = sorted(intact)[:2]
    flip(fabric.nodes["a"].store, first)
    del fabric.nodes["b"].store.files[second]
    await fabric.propose(RequestMaintenance(scrub=True, sweep=True))
    await asyncio.sleep(30)
    assert [node.store.files for node in fabric.nodes.values()] == [intact] * 3
    assert [(each.chunks, each.damaged) for each in maintenance_of(fabric.state).scrubs] == [(5, 1), (4, 0), (5, 0)]


@scenario("a", scrub_rate_bytes=1 << 10, scrub_interval_ms=1_800_000)
async def test_a_scheduled_scrub_is_paced_and_resumes_after_a_restart(fabric):
    await fabric.fill(40)
    store = fabric.nodes["a"].store
    await asyncio.sleep(29 * MINUTE)
    assert store.reads == 0
    await asyncio.sleep(7 * MINUTE)
    assert 10 < store.reads < 30
    await fabric.sleep("a")
    await fabric.wake("a")
    await asyncio.sleep(12 * MINUTE)
    assert maintenance_of(fabric.state).scrubs[0].chunks == 40
    assert store.reads <= 45


@pytest.mark.slow
@scenario("a")
async def test_a_stored_scrub_position_stays_readable(fabric):
    await fabric.fill(20)
    store = fabric.nodes["a"].store
    await fabric.sleep("a")
    store.note = (
        b'{"version":1,"started_at_ms":1800000000000,"request":0,"running":true,"after":"gA==","chunks":7,"damaged":2}'
    )
    await fabric.wake("a")
    await asyncio.sleep(MINUTE)
    rest, result = sum(name > b"\x80" for name in store.files), maintenance_of(fabric.state).scrubs[0]
    assert (store.reads, result.chunks, result.damaged) == (rest, 7 + rest, 2)


@scenario("abc")
async def test_a_damaged_source_is_found_by_the_repair_that_needs_it(fabric):
    objects = await fabric.fill(1)
    await asyncio.sleep(MINUTE)
    fabric.nodes["a"].store.files.clear()
    fabric.nodes["b"].store.files.clear()
    await fabric.sleep("c")
    await fabric.join("d")
    await fabric.configure(replication_factor=4)
    await asyncio.sleep(MINUTE)
    assert (fabric.health.unavailable, [row.node_id for row in await fabric.rows()]) == (1, ["c"])
    await fabric.wake("c")
    await asyncio.sleep(MINUTE)
    assert (await copies(fabric), await fabric.read(objects)) == ({4: 1}, objects)


@scenario("abcd", {"replication_factor": 4}, **QUICK)
async def test_unnoticed_disk_loss_does_not_cause_trimming(fabric):
    objects = await fabric.fill(12)
    await asyncio.sleep(MINUTE)
    for name in "abc":
        await fabric.sleep(name, noticed=False)
    await fabric.configure(replication_factor=3)
    await asyncio.sleep(HOUR)
    assert fabric.files()["d"] == 12
    assert await fabric.read(objects) == objects


@pytest.mark.parametrize(("names", "kept"), [("abcd", False), ("abc", True)])
@scenario("")
async def test_a_drain_moves_copies_off_if_another_node_can_take_them(fabric, names, kept):
    await fabric.fill(12)
    await fabric.propose(UpdateNode("a", draining=True))
    await asyncio.sleep(MINUTE)
    drained = health_of(fabric.state).holders[0]
    assert (drained.leaving, drained.moving, drained.chunks) == (True, 0, 12 * kept)
    assert (await copies(fabric), fabric.health.survives) == ({3: 12}, 2)


@scenario("abcde", COLD, **QUICK)
async def test_cold_data_is_recoded_on_six_nodes_and_survives_the_loss_of_two(fabric):
    objects = await fabric.fill(4, size=BIG) | await fabric.fill(1, prefix="small")
    await asyncio.sleep(MINUTE)
    assert await copies(fabric) == {3: 5}
    await fabric.join("f")
    await asyncio.sleep(20 * MINUTE)
    assert (await copies(fabric), sum(fabric.files().values())) == ({6: 4, 3: 1}, 27)
    assert len({(row.chunk, row.node_id) for row in await fabric.rows()}) == 27
    await fabric.join("g")
    await fabric.remove("a")
    await asyncio.sleep(MINUTE)
    assert (await copies(fabric), fabric.health.recoded) == ({6: 4, 3: 1}, 4)
    await asyncio.gather(fabric.remove("b"), fabric.remove("c"))
    assert await fabric.read(objects) == objects
    await asyncio.sleep(MINUTE)
    assert (await copies(fabric), fabric.health.survives) == ({3: 5}, 2)  # four nodes cannot hold six shards
    assert await fabric.read(objects) == objects


@scenario("abcdef", COLD)
async def test_copies_stay_until_every_shard_is_committed(fabric):
    objects = await fabric.fill(3, size=BIG)
    fabric.nodes["f"].store.full = True
    await asyncio.sleep(10 * MINUTE)
    assert sorted(Counter(row.chunk for row in await fabric.rows() if row.position < 0).values()) == [3, 3, 3]
    index = fabric.store.snapshot.index
    await asyncio.sleep(30 * MINUTE)
    assert fabric.store.snapshot.index - index < 150
    assert await fabric.read(objects) == objects


@pytest.mark.slow
@scenario("abc", trash_retention_ms=2 * HOUR * 1000)
async def test_deleted_objects_and_abandoned_uploads_are_collected(fabric):
    objects = await fabric.fill(4)
    await fabric.upload(b"abandoned")
    await fabric.delete("0", "1")
    await asyncio.sleep(50 * MINUTE)
    assert set(fabric.files().values()) == {5}
    await asyncio.sleep(100 * MINUTE)
    assert (set(fabric.files().values()), len(fabric.nodes["a"].store.trash), await copies(fabric)) == ({2}, 3, {3: 2})
    index = fabric.store.snapshot.index
    await asyncio.sleep(3 * HOUR)
    assert (fabric.nodes["a"].store.trash, fabric.store.snapshot.index) == ({}, index)
    assert await fabric.read(["2", "3"]) == {key: objects[key] for key in "23"}


@scenario("abc", **QUICK)
async def test_an_upload_survives_a_sweep_and_one_that_outlasts_two_is_stamped_again(fabric):
    first, second = await fabric.upload(b"first"), await fabric.upload(b"second")
    await fabric.propose(RequestMaintenance(sweep=True))
    await asyncio.sleep(MINUTE)
    assert (maintenance_of(fabric.state).mark > 0, set(fabric.files().values())) == (True, {2})
    await fabric.commit("first", first)
    await asyncio.sleep(15 * MINUTE)
    assert set(fabric.files().values()) == {1}
    await fabric.commit("second", second)
    assert (set(fabric.files().values()), await copies(fabric)) == ({2}, {3: 2})


@scenario("abc", **QUICK)
async def test_a_delayed_sweep_spares_a_chunk_that_was_stored_again(fabric):
    await fabric.upload(b"twice")
    store, discard, release = fabric.nodes["a"].store, fabric.nodes["a"].store.discard, asyncio.Event()

    async def delayed(names, below, now_ms):
        if below > store.stamps[names[0]]:
            await release.wait()
        return await discard(names, below, now_ms)

    store.discard = delayed
    await fabric.propose(RequestMaintenance(sweep=True))
    await asyncio.sleep(15 * MINUTE)
    assert fabric.files() == {"a": 1, "b": 0, "c": 0}
    await fabric.commit("key", await fabric.upload(b"twice"))
    release.set()
    await asyncio.sleep(MINUTE)
    assert fabric.files() == {"a": 1, "b": 1, "c": 1}


@scenario("abc", **QUICK)
async def test_a_restore_takes_chunks_from_the_trash_and_suspends_collection(fabric):
    objects = await fabric.fill(3)
    restore = await fabric.back_up()
    await fabric.delete(*objects)
    slow = await fabric.upload(b"swept by the log that is lost")
    await asyncio.sleep(90 * MINUTE)
    await fabric.fill(2, prefix="newer")
    assert set(fabric.files().values()) == {2}
    await restore()
    await asyncio.sleep(HOUR)
    assert (set(fabric.files().values()), await fabric.read(objects)) == ({5}, objects)
    await fabric.commit("slow", slow)  # its ticket is refused, so its copies are stamped again
    assert set(fabric.files().values()) == {6}
    with pytest.raises(FailedPrecondition, match="suspended"):
        await fabric.propose(RequestMaintenance(sweep=True))
    await fabric.propose(RequestMaintenance(resume=True))
    await asyncio.sleep(20 * MINUTE)
    assert (set(fabric.files().values()), await fabric.read(objects)) == ({4}, objects)
    assert RESTORE_GAP == REVISION_GAP


@scenario("ab")
async def test_a_batch_is_repeated_when_its_report_is_lost(fabric):
    await fabric.fill(3)
    await fabric.join("c")
    failures = [Unavailable("no coordinator")] * 2

    async def fail(method):
        if method == "finish_repair" and failures:
            raise failures.pop()

    fabric.nodes["c"].before_call = fail
    await asyncio.sleep(MINUTE)
    assert (failures, len(fabric.transfers), await copies(fabric)) == ([], 3, {3: 3})


@pytest.mark.slow
@scenario("ab")
async def test_more_chunks_than_a_page_a_queue_or_a_comparison_holds(fabric, monkeypatch):
    for limit in (
        "coordinator.storage.repair.queries.PAGE_ROWS",
        "coordinator.storage.repair.survey.QUEUE_MAX",
        "coordinator.storage.repair.controller.BATCH_TASKS_MAX",
    ):
        monkeypatch.setattr(f"cloudless.{limit}", 2 if "BATCH" in limit else 7)
    for limit in ("coordinator.storage.repair.holder_calls", "agent.storage.repair.comparison"):
        monkeypatch.setattr(f"cloudless.{limit}.COMPARED_MAX", 2)
    await fabric.fill(150)
    await fabric.join("c")
    await asyncio.sleep(5 * MINUTE)
    assert (fabric.files()["c"], fabric.health.chunks, fabric.health.degraded) == (150, 150, 0)
    files = fabric.nodes["c"].store.files
    for name in sorted(files)[::2]:
        del files[name]
    await fabric.propose(RequestMaintenance(sweep=True))
    await asyncio.sleep(5 * MINUTE)
    assert (fabric.files()["c"], len(fabric.transfers)) == (150, 225)


@scenario("abc")
async def test_a_stale_drop_spares_rows_that_were_written_again_and_cannot_follow_another(fabric):
    await fabric.commit("key", await fabric.upload(b"data"))
    seen, (a, b, c) = fabric.store.snapshot.index, [ChunkCopy(*row[:5]) for row in await fabric.rows()]
    await fabric.sleep("c")
    await fabric.commit("again", await fabric.upload(b"data"))
    await fabric.propose(DropCopies(seen, (a, b, c)))
    assert [row.node_id for row in await fabric.rows()] == ["a", "b"]
    with pytest.raises(Conflict):
        await fabric.propose(DropCopies(fabric.store.snapshot.index - 1, (a,)))


@pytest.mark.parametrize("meanwhile", ["nothing", "sweeps", "new disk"])
@scenario("ab", {"replication_factor": 1})
async def test_a_delayed_report_adds_no_copy_that_may_be_gone(fabric, meanwhile):
    await fabric.fill(1)
    (row,) = await fabric.rows()
    other, seen = "b" if row.node_id == "a" else "a", fabric.store.snapshot.index
    for _ in range(2 * (meanwhile == "sweeps")):
        await fabric.propose(BeginSweep(maintenance_of(fabric.state).mark))
    if meanwhile == "new disk":
        fabric.nodes[other].store.disk_id = "another"
        await fabric.wake(other)
    await fabric.propose(CorrectCopies(seen, found=(ChunkCopy(row.chunk, -1, other, row.name, row.size),)))
    assert len(await fabric.rows()) == 1 + (meanwhile == "nothing")


@scenario("abcd")
async def test_a_holder_changes_only_its_own_rows_and_bad_requests_are_refused(fabric):
    await fabric.fill(1)
    before, calls, index = await fabric.rows(), fabric.calls, fabric.store.snapshot.index
    (outsider,), name = set("abcd") - {row.node_id for row in before}, before[0].chunk
    await calls.report_chunks(outsider, pb.ReportChunksRequest(index=index, lost=[name], found=[name, bytes(32)]))
    await calls.finish_repair(outsider, pb.FinishRepairRequest(batch=index, names=[name]))
    assert await fabric.rows() == before
    for call, request in (
        (calls.report_chunks, pb.ReportChunksRequest(index=index + 100, lost=[name])),
        (calls.report_chunks, pb.ReportChunksRequest(lost=[name] * 2001)),
        (calls.compare_chunks, pb.CompareChunksRequest(first=b"short", last=name)),
        (calls.finish_repair, pb.FinishRepairRequest(names=[b"short"])),
        (calls.get_chunk_digests, pb.GetChunkDigestsRequest(first_prefix=250, count=16)),
    ):
        with pytest.raises(InvalidArgument):
            await call("a", request)
    with pytest.raises(FailedPrecondition):
        await calls.get_chunk_digests("gateway", pb.GetChunkDigestsRequest(count=1))


@scenario("abcdef", COLD)
async def test_a_wrong_shard_under_a_matching_name_does_not_stop_a_rebuild(fabric):
    await fabric.fill(8, size=BIG)
    await asyncio.sleep(MINUTE)
    held = [row for row in await fabric.rows() if row.node_id == "b"]
    mixed = [ChunkCopy(*row[:3], other.name, row.size) for row, other in zip(held, held[::-1], strict=True)]
    await fabric.propose(CorrectCopies(fabric.store.snapshot.index, found=tuple(mixed)))
    lost = {row.name for row in await fabric.rows() if row.node_id == "a"}
    await fabric.join("g")
    await fabric.remove("a")
    await asyncio.sleep(4)
    assert set(fabric.nodes["g"].store.files) == lost
