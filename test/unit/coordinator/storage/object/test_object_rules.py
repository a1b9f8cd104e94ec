"""Retries, conflicts, what the coordinator refuses, and the largest requests."""

import asyncio
import random

import pytest

from cloudless.api.v1 import object_pb2 as pb
from cloudless.api.v1.bucket_pb2 import BucketTag
from cloudless.coordinator.access.core.quotas.usage import namespace_use
from cloudless.coordinator.access.quotas.state import PutQuota
from cloudless.coordinator.etcd.layout import ENTRY_BYTES_MAX
from cloudless.coordinator.fsm import log_entry
from cloudless.coordinator.storage.buckets.state import DeleteBucket
from cloudless.coordinator.storage.core.object_store import horizon_of, ledger_of
from cloudless.coordinator.storage.objects import limits
from cloudless.coordinator.storage.objects.apply import WINDOW_ENTRIES
from cloudless.coordinator.storage.objects.cleanup import TRASH_S, Cleanup
from cloudless.coordinator.storage.objects.commands import ChangeObjects
from cloudless.coordinator.storage.repair.state import BeginSweep
from cloudless.core.quick import replace
from cloudless.core.spec import Metadata
from cloudless.errors import CloudlessError
from cloudless.identity.channel import MAX_MESSAGE_BYTES
from cloudless.resources.bucket.model import BucketSpec
from cloudless.resources.quota.model import QuotaSpec
from cloudless.testing.storage.object_store import MIB, NODES, ObjectClient, etag_of, on_virtual_time

VERSIONED = BucketSpec(versioning="enabled")


def scenario(spec=None):
    def decorate(story):
        def test():
            on_virtual_time(lambda client, clock: story(client), spec)

        test.__name__ = story.__name__
        return test

    return decorate


async def reason(call):
    with pytest.raises(CloudlessError) as raised:
        await call
    return raised.value.reason


class Delayed:
    """A second coordinator, whose proposals wait until they are released."""

    def __init__(self, store):
        self._store, self.proposing, self.released = store, asyncio.Event(), asyncio.Event()

    def __getattr__(self, name):
        return getattr(self._store, name)

    async def propose(self, command, **options):
        self.proposing.set()
        await self.released.wait()
        return await self._store.propose(command, **options)


async def delayed(client, call):
    """Starts a call, and returns once it is decided. Await the result to let it go on."""
    store = Delayed(client.store)
    task = asyncio.create_task(call(ObjectClient(store)))
    await store.proposing.wait()

    async def finish():
        store.released.set()
        return await task

    return finish()


def inline(size):
    return pb.Blob(size=size, extents=[pb.Extent(size=size, inline=b"x" * (size + 50))])


@scenario()
async def test_a_retry_at_another_coordinator_does_not_undo_a_later_write(client):
    first = await client.put("k", "old", request_id="r")
    await client.put("k", "new")
    assert await ObjectClient(client.store).put("k", "old", request_id="r") == first
    assert (await client.get("k")).object.etag == etag_of("new")


@scenario(VERSIONED)
async def test_an_attempt_that_was_overtaken_by_its_retry_adds_no_version(client):
    first = await delayed(client, lambda other: other.put("k", request_id="r"))
    assert await client.put("k", request_id="r") == await first
    assert (client.usage.objects, client.usage.versions) == (1, 0)


@scenario()
async def test_an_attempt_does_not_succeed_after_its_retry_was_refused(client):
    absent = {"condition": {"if_none_match": "*"}, "request_id": "r"}
    first = await delayed(client, lambda other: other.put("k", **absent))
    await client.put("k", "other")
    assert await reason(client.put("k", **absent)) == "PreconditionFailed"
    await client.delete("k")
    assert await reason(first) == "PreconditionFailed"
    assert client.usage.objects == 0


@scenario()
async def test_a_retry_that_may_have_outlived_its_receipt_is_refused(client):
    await asyncio.sleep(700)
    assert await reason(client.put("k", sent_s=client.store.seconds() - 650)) == "AnswerForgotten"


@scenario()
async def test_a_conflict_that_has_left_the_window_is_still_noticed(client):
    first = await delayed(client, lambda other: other.put("k", condition={"if_none_match": "*"}))
    for key in ("k", *map(str, range(WINDOW_ENTRIES))):
        await client.put(key)
    assert len(ledger_of(client.store.snapshot.state).window) == WINDOW_ENTRIES
    assert await reason(first) == "PreconditionFailed"


@scenario()
async def test_a_write_follows_a_change_of_versioning_that_overtook_it(client):
    await client.put("k")
    second = await delayed(client, lambda other: other.put("k"))
    await client.configure(VERSIONED)
    assert (await second).version_id not in ("", "null")
    assert client.usage.versions == 1


@scenario()
async def test_a_write_that_a_deletion_of_its_bucket_overtook_is_refused(client):
    put = await delayed(client, lambda other: other.put("k"))
    await client.propose(DeleteBucket("default", client.bucket))
    assert await reason(put) == "NoSuchBucket"
    assert await client.rows("objects") == 0


@scenario(VERSIONED)
async def test_a_counter_loses_no_increment_with_three_coordinators_and_every_entry_committed_twice(client):
    rng, store = random.Random(1), client.store

    class Slow(Delayed):
        async def propose(self, command, **options):
            for _ in range(2):
                await asyncio.sleep(rng.random() / 100)
                result = await store.propose(command, **options)
            return result

    coordinators = [ObjectClient(Slow(store)) for _ in range(3)]

    async def increment(number):
        for attempt in range(1000):
            seen = (await rng.choice(coordinators).get("counter")).object
            fields = {"condition": {"if_match": seen.etag}, "request_id": f"{number}/{attempt}"}
            attempts = (each.put("counter", str(seen.size + 1), seen.size + 1, **fields) for each in coordinators)
            outcomes = await asyncio.gather(*attempts, return_exceptions=True)
            assert len({getattr(each, "reason", None) or each.version_id for each in outcomes}) == 1
            if not isinstance(outcomes[0], CloudlessError):
                return

    await client.put("counter", "0", 0)
    await asyncio.gather(*map(increment, range(8)))
    assert ((await client.get("counter")).object.size, client.usage.versions) == (8, 8)


@scenario()
async def test_concurrent_writes_share_an_entry_and_leave_no_other_trace(client):
    before = client.store.snapshot
    watch = client.store.watch()
    await asyncio.gather(*(client.put(str(number)) for number in range(100)))
    after = client.store.snapshot
    assert (after.index, client.usage.objects) == (before.index + 1, 100)
    assert (after.state.results, after.state.events) == (before.state.results, before.state.events)
    assert watch.ready() is None
    watch.close()


@scenario()
async def test_apply_refuses_a_ticket_that_a_sweep_passed_after_the_decision(client):
    blob = client.blob("body", 10)
    await client.propose(BeginSweep(0))
    mark = client.store.applied_index
    put = await delayed(client, lambda other: other.put("k", blob=blob))
    await client.propose(BeginSweep(mark))
    assert await reason(put) == "TicketExpired"
    assert await client.rows("object_extents") == await client.rows("chunk_copies") == 0
    blob.ticket = horizon_of(client.store.snapshot.state)
    await client.put("k", blob=blob)


@scenario()
async def test_only_copies_on_present_disks_count(client):
    assert await reason(client.put("k", blob=client.blob("a", 10, ["n1", "n1", "stranger"]))) == "TooFewCopies"
    blob = client.blob("a", 10, [*NODES, "stranger"])
    await client.report_disk("n2", "second")
    await client.put("k", blob=blob)
    assert (await client.get("k")).extents[0].holders == ["n1", "n3"]


@scenario(BucketSpec(replication_factor=1))
async def test_an_upload_may_finish_under_the_replication_factor_with_which_it_began(client):
    blob = client.blob("a", 10, ["n1"])
    await client.configure(BucketSpec(replication_factor=3))
    await asyncio.sleep(600)
    await client.put("k", blob=blob)
    assert await reason(client.put("k", blob=client.blob("a", 10, ["n1"]))) == "TooFewCopies"


@scenario()
async def test_bad_requests_are_refused_with_their_s3_code(client):
    def broken(**fields):
        blob = client.blob("a", 2 * MIB)
        blob.extents[1].MergeFrom(pb.Extent(**fields))
        return blob

    future, long = client.blob("a", 1), client.blob("a", 1)
    future.ticket, long.size = 2**40, 2
    for key, fields, expected in [
        ("", {}, "InvalidArgument"),
        ("é" * 513, {}, "KeyTooLongError"),
        ("k", {"etag": "nonsense"}, "InvalidArgument"),
        ("k", {"blob": future}, "InvalidTicket"),
        ("k", {"blob": long}, "InvalidArgument"),
        ("k", {"blob": broken(offset=5)}, "InvalidArgument"),
        ("k", {"blob": broken(chunk=b"short")}, "InvalidArgument"),
        ("k", {"blob": broken(stored_size=2 * MIB)}, "InvalidArgument"),
        ("k", {"blob": broken(inline=b"both")}, "InvalidArgument"),
        ("k", {"blob": client.blob("a", 5 * 2**30 + 1)}, "EntityTooLarge"),
        ("k", {"blob": inline(4097)}, "InlineRefused"),
        ("k", {"attributes": {"headers": {"x-amz-meta-a": "x" * 9000}}}, "MetadataTooLarge"),
        ("k", {"attributes": {"tags": [BucketTag(key=str(n)) for n in range(11)]}}, "InvalidTag"),
        ("k", {"attributes": {"tags": [BucketTag(key="twice")] * 2}}, "InvalidTag"),
    ]:
        assert await reason(client.put(key, **fields)) == expected
    assert client.usage.objects == 0
    await client.put("é" * 512)


@scenario(BucketSpec(quota_bytes=100))
async def test_the_quota_counts_parts_and_concurrent_writes_but_never_prevents_shrinking(client):
    outcomes = await asyncio.gather(client.put("a", size=60), client.put("b", size=60), return_exceptions=True)
    assert outcomes[1].reason == "QuotaExceeded"
    upload = await client.start_upload("c")
    await client.put_part("c", upload, 1, "x", 40)
    assert await reason(client.put_part("c", upload, 2, "y", 1)) == "QuotaExceeded"
    await client.configure(BucketSpec(quota_bytes=10))
    await client.put("a", size=50)
    await client.call("CompleteUpload", key="c", upload_id=upload, parts=[{"number": 1, "etag": etag_of("x")}])
    assert client.usage.size_bytes == 90


@scenario(VERSIONED)
async def test_a_namespace_quota_counts_all_buckets_versions_and_parts_and_never_prevents_a_deletion(client):
    async def limit(amount):
        await client.propose(PutQuota(Metadata("q", "default"), QuotaSpec({"bucket-storage": amount})))

    second = ObjectClient(client.store, "second")
    await second.configure(BucketSpec())
    await limit("100")
    outcomes = await asyncio.gather(client.put("a", size=60), second.put("a", size=60), return_exceptions=True)
    assert (outcomes[1].reason, "namespace's quota" in outcomes[1].message) == ("QuotaExceeded", True)
    assert await reason(client.put("a", size=41)) == "QuotaExceeded"  # the old version stays
    upload = await second.start_upload("c")
    await second.put_part("c", upload, 1, "x", 40)
    assert await reason(second.put_part("c", upload, 2, "y", 1)) == "QuotaExceeded"
    await limit("0")
    await second.call("CompleteUpload", key="c", upload_id=upload, parts=[{"number": 1, "etag": etag_of("x")}])
    assert namespace_use(client.store.snapshot.state, "default", ["bucket-storage"]) == {"bucket-storage": 100}
    for each, key, named in (
        (client, "a", {}),
        (client, "a", {"version_id": outcomes[0].version_id}),
        (second, "c", {}),
    ):
        assert not (await each.delete(key, **named)).error
    assert namespace_use(client.store.snapshot.state, "default", ["bucket-storage"]) == {"bucket-storage": 0}
    assert await reason(client.put("a", size=1)) == "QuotaExceeded"


@scenario()
async def test_inline_data_counts_against_the_budget_until_it_leaves_the_trash(client):
    client, cleanup = ObjectClient(client.store, inline_budget_bytes=5000), Cleanup(client.store)
    await client.put("a", blob=inline(4096))
    assert (await client.get("a")).extents == inline(4096).extents
    await client.delete("a")
    assert await reason(client.put("b", blob=inline(4096))) == "InlineRefused"
    await cleanup.step()
    await asyncio.sleep(TRASH_S + 1)
    await cleanup.step()
    await client.put("b", blob=inline(4096))
    assert client.usage.inline_bytes == 4146


@scenario()
async def test_conditional_deletes(client):
    record = await client.put("k", size=5)
    for wrong in ({"if_match": "other"}, {"if_size": 0}, {"if_modified_at_s": 1}):
        assert (await client.delete("k", **wrong)).error == "PreconditionFailed"
    await client.delete("k", if_match=record.etag, if_size=5, if_modified_at_s=record.modified_at_ms // 1000)
    await client.configure(VERSIONED)
    assert await client.delete("k", if_match="other") == pb.DeletionResult()
    assert client.usage.empty


@scenario()
async def test_completion_checks_its_parts_and_may_be_repeated(client):
    upload = await client.start_upload("k", attributes={"headers": {"a": "b"}, "checksum": {"algorithm": "CRC32"}})
    await client.put_part("k", upload, 1, "x", 5 * MIB, checksum={"algorithm": "CRC32", "value": "one"})
    await client.put_part("k", upload, 7, "y", 3)
    one, seven = {"number": 1, "etag": etag_of("x")}, {"number": 7, "etag": etag_of("y")}

    def complete(*parts, key="k"):
        return client.call("CompleteUpload", key=key, upload_id=upload, parts=parts, checksum={"value": "all"})

    listed = await client.call("ListParts", key="k", upload_id=upload, limit=1)
    assert (listed.upload.attributes.checksum.algorithm, len(listed.parts), listed.truncated) == ("CRC32", 1, True)
    assert await reason(complete()) == "MalformedXML"
    assert await reason(complete(seven, one)) == "InvalidPartOrder"
    assert await reason(complete({**one, "number": 2})) == "InvalidPart"
    assert await reason(complete({**one, "checksum": {"value": "two"}})) == "InvalidPart"
    assert await reason(complete(one, key="other")) == "NoSuchUpload"
    assert await complete(one, seven) == await complete(one, seven)
    assert await reason(complete(one)) == "InvalidPart"
    assert await reason(client.put_part("k", upload, 2, "z", 1)) == "NoSuchUpload"
    response = await client.get("k", with_parts=True, start=-4)
    assert response.object.attributes == pb.ObjectAttributes(headers={"a": "b"}, checksum={"value": "all"})
    assert [(part.number, part.offset) for part in response.parts] == [(1, 0), (7, 5 * MIB)]
    assert [extent.offset for extent in response.extents] == [4 * MIB, 5 * MIB]


def entry_sizes(client):
    """The list grows with each entry that the store is given."""
    sizes, propose = [], client.store.propose

    def measured(command, **options):
        if isinstance(command, ChangeObjects):
            sizes.append(len(log_entry.encode(log_entry.Entry(16, "", 0, "", command))))
        return propose(command, **options)

    client.store.propose = measured
    return sizes


@pytest.mark.slow
@scenario()
async def test_the_largest_blobs_fit_into_requests_and_entries_and_are_read_in_pages(client):
    sizes, blob = entry_sizes(client), client.blob("large", limits.BLOB_BYTES_MAX)
    assert client.blob("large", blob.size, ["n" * 63] * 9).ByteSize() < MAX_MESSAGE_BYTES
    records = await asyncio.gather(*(client.put(str(number), blob=blob) for number in range(4)))
    assert len(sizes) > 1
    assert max(sizes) < ENTRY_BYTES_MAX
    read = list((await client.get("0")).extents)
    while (start := read[-1].offset + read[-1].size) < blob.size and len(read) < 200:
        read += (await client.call("ListExtents", data_id=records[0].data_id, start=start, stop=blob.size)).extents
    assert read == blob.extents[: len(read)]


@scenario(VERSIONED)
async def test_the_largest_batch_delete_fits_into_entries(client):
    tags = [BucketTag(key=f"{number}" + "\U0001f600" * 127, value="\U0001f600" * 256) for number in range(10)]
    keys, attributes = [f"{number:01024}" for number in range(100)], {"headers": {"a": "x" * 8180}, "tags": tags}
    await asyncio.gather(*(client.put(key, attributes=attributes) for key in keys))
    sizes = entry_sizes(client)
    keys += [f"{number:01024}" for number in range(100, 1000)]
    response = await client.call("DeleteObjects", objects=[{"key": key} for key in keys])
    assert [result.delete_marker for result in response.results] == [True] * 1000
    assert max(sizes) < ENTRY_BYTES_MAX
    assert await reason(client.call("DeleteObjects", objects=[{"key": "k"}] * 1001)) == "InvalidArgument"


@scenario()
async def test_an_object_of_ten_thousand_parts_is_completed_in_one_entry(client):
    upload, proposed, propose = await client.start_upload("k"), [], client.store.propose
    client.store.propose = lambda command, **options: proposed.append(command) or propose(command, **options)
    await client.put_part("k", upload, 1, "x", 5 * MIB)
    client.store.propose = propose
    # One call for each part would take too long, so the others are copies of the first, without extents.
    (change,) = proposed[0].changes
    others = [
        replace(change, request=b"", digests=n.to_bytes(8), part=replace(change.part, part=n), blob=None)
        for n in range(2, 10_000)
    ]
    await client.propose(ChangeObjects(client.store.applied_index, 0, tuple(others)))
    await client.put_part("k", upload, 10_000, "x", 5 * MIB)
    sizes, parts = entry_sizes(client), [{"number": n, "etag": etag_of("x")} for n in range(1, 10_001)]
    record = (await client.call("CompleteUpload", key="k", upload_id=upload, parts=parts)).object
    assert (record.size, record.etag[-6:], len(sizes)) == (50_000 * MIB, "-10000", 1)
    assert sizes[0] < ENTRY_BYTES_MAX
    assert [extent.offset for extent in (await client.get("k", start=-1)).extents] == [record.size - MIB]
