"""The trash, deleted buckets, and expiry rules under good and bad clocks."""

import asyncio

import pytest

from cloudless.coordinator.core.fabric_time import ClockStability
from cloudless.coordinator.storage.buckets.state import DeleteBucket
from cloudless.coordinator.storage.objects import cleanup, tables
from cloudless.coordinator.storage.objects.cleanup import TRASH_S, Cleanup
from cloudless.coordinator.storage.objects.expiry import PAGE_ROWS, Expiry
from cloudless.coordinator.storage.objects.expiry_rules import clock_doubt
from cloudless.core.model import Node, NodeState
from cloudless.errors import NotFound
from cloudless.resources.bucket.model import BucketSpec, BucketTag, ExpiryRule
from cloudless.resources.bucket.usage import BucketUsage
from cloudless.testing.storage.object_store import MIB, ObjectClient, etag_of, on_virtual_time

DAY_S, DAY_MS = 86_400, 86_400_000


def scenario(*rules, versioning=""):
    def decorate(story):
        def test(monkeypatch):
            monkeypatch.setattr(cleanup, "ROWS_PER_ENTRY", 4)
            on_virtual_time(story, BucketSpec(versioning=versioning, expiry=rules))

        test.__name__ = story.__name__
        return test

    return decorate


async def put_in_parts(client, key):
    upload = await client.start_upload(key)
    for number in (1, 2, 3):
        await client.put_part(key, upload, number, str(number), 5 * MIB)
    parts = [{"number": number, "etag": etag_of(str(number))} for number in (1, 3)]
    return (await client.call("CompleteUpload", key=key, upload_id=upload, parts=parts)).object


async def listed(client, **options):
    return [(each.key, each.delete_marker) for each in (await client.call("ListObjects", limit=9, **options)).objects]


@scenario()
async def test_replaced_data_is_readable_in_its_bucket_for_an_hour_whatever_the_clock_says(client, clock):
    running = asyncio.create_task(Cleanup(client.store).run())
    other = ObjectClient(client.store, "other")
    await other.configure(BucketSpec())
    old = await put_in_parts(client, "k")
    extents, whole = (await client.get("k")).extents, {"data_id": old.data_id, "stop": old.size}
    await client.put("k")
    clock.skew_ms = 365 * DAY_MS
    await asyncio.sleep(TRASH_S - 1)
    assert (await client.call("ListExtents", **whole)).extents == extents
    with pytest.raises(NotFound):
        await other.call("ListExtents", **whole)
    await asyncio.sleep(60)
    with pytest.raises(NotFound):
        await client.call("ListExtents", **whole)
    left = [await client.rows(f"object_{name}") for name in ("extents", "parts", "layout", "trash", "receipts")]
    assert left == [1, 0, 0, 0, 0]
    index = client.store.applied_index
    await asyncio.sleep(60)
    assert client.store.applied_index == index
    running.cancel()


@scenario()
async def test_a_deleted_bucket_leaves_no_rows_and_its_successor_keeps_its_own(client, clock):
    await put_in_parts(client, "k")
    await client.delete("k")
    await client.put_part("open", await client.start_upload("open"), 1, "x", 9 * MIB)
    await client.propose(DeleteBucket("default", client.bucket))
    await client.configure(BucketSpec())
    await client.put("new")
    assert not (await client.call("ListUploads", limit=9)).uploads
    cleaning, steps = Cleanup(client.store), 0
    while await cleaning.step():
        steps += 1
    assert steps == 24 // 4
    assert [await client.rows(table.name) for table in tables.OF_BUCKETS] == [1, 0, 0, 0, 0, 1]
    assert list(client.store.snapshot.state.table(BucketUsage).values()) == [client.usage]


@scenario(
    ExpiryRule(prefix="logs/", after_ms=DAY_MS),
    ExpiryRule(tags=(BucketTag("keep", "no"),), after_ms=DAY_MS),
    ExpiryRule(disabled=True, after_ms=1),
    ExpiryRule(prefix="tmp/", uploads_after_ms=DAY_MS),
)
async def test_rules_delete_what_matches_and_is_old_enough(client, clock):
    expiry = Expiry(client.store)
    await asyncio.gather(*(client.put(f"logs/{number}") for number in range(PAGE_ROWS + 5)))
    for key, value in (("tagged", "no"), ("kept", "yes")):
        await client.put(key, attributes={"tags": [{"key": "keep", "value": value}]})
    for key in ("tmp/upload", "upload"):
        await client.start_upload(key)
    await asyncio.sleep(DAY_S - 10)
    await client.put("logs/0")
    await expiry.scan()
    assert client.usage.objects == PAGE_ROWS + 7
    await asyncio.sleep(20)
    await expiry.scan()
    assert await listed(client) == [("kept", False), ("logs/0", False)]
    assert [each.key for each in (await client.call("ListUploads", limit=9)).uploads] == ["upload"]


@scenario(ExpiryRule(after_ms=DAY_MS, noncurrent_after_ms=3 * DAY_MS), versioning="enabled")
async def test_an_object_expires_to_a_version_then_to_a_marker_then_to_nothing(client, clock):
    expiry, seen = Expiry(client.store), []
    await client.put("k")
    for _ in range(5):
        await asyncio.sleep(DAY_S + 1)
        await expiry.scan()
        seen.append([marker for _, marker in await listed(client, versions=True)])
    assert seen == [[True, False], [True, False], [True, False], [True], []]


@scenario(ExpiryRule(after_ms=DAY_MS))
async def test_an_object_that_is_replaced_during_the_scan_stays(client, clock):
    await client.put("k")
    await asyncio.sleep(2 * DAY_S)
    read = client.store.tables.read

    async def read_then_replace(query):
        client.store.tables.read = read
        result = await read(query)
        await client.put("k", "new")
        return result

    client.store.tables.read = read_then_replace
    await Expiry(client.store).scan()
    assert (await client.get("k")).object.etag == etag_of("new")


@scenario(ExpiryRule(after_ms=30 * DAY_MS))
async def test_a_clock_that_is_ten_years_ahead_expires_nothing_for_days(client, clock):
    await client.put("k")
    await Expiry(client.store).scan()
    clock.skew_ms = 3650 * DAY_MS
    restarted = Expiry(client.store)
    for _ in range(48):
        await restarted.scan()
        await asyncio.sleep(3600)
    assert client.usage.objects == 1
    await asyncio.sleep(2 * DAY_S)  # it may also have been right
    await restarted.scan()
    assert client.usage.objects == 0


@scenario(ExpiryRule(after_ms=DAY_MS))
async def test_an_object_that_was_stamped_by_an_unset_clock_does_not_expire(client, clock):
    clock.skew_ms = -clock.EPOCH_MS
    await client.put("k")
    clock.skew_ms = 0
    await client.put("control")
    await asyncio.sleep(2 * DAY_S)
    await Expiry(client.store).scan()
    assert await listed(client) == [("k", False)]


@pytest.mark.parametrize(
    ("jumped_ms_ago", "skews_h", "doubted"),
    [(None, [], False), (None, [0, -5], False), (None, [0, -5, -5], True), (60_000, [], True), (DAY_MS, [], False)],
)
def test_clock_is_distrusted_after_a_jump_or_when_most_nodes_disagree(jumped_ms_ago, skews_h, doubted):
    now_ms = 1_800_000_000_000
    clock_stability = (
        ClockStability(now_ms) if jumped_ms_ago is None else ClockStability(now_ms - jumped_ms_ago, (1, 2))
    )
    nodes = [Node("n", state=NodeState.READY, clock_skew_ms=hours * 3_600_000) for hours in skews_h]
    assert bool(clock_doubt(now_ms, clock_stability, nodes)) == doubted
