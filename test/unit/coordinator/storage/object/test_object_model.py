"""Seeded histories against a plain model of S3: a list of versions for each key, and a dictionary of uploads."""

import asyncio
import hashlib
import random
from dataclasses import dataclass, field

import pytest

from cloudless.api.v1 import object_pb2 as pb
from cloudless.api.v1.bucket_pb2 import BucketTag
from cloudless.coordinator.storage.objects.cleanup import TRASH_S, Cleanup
from cloudless.errors import CloudlessError
from cloudless.resources.bucket.model import BucketSpec
from cloudless.testing.soak import repetitions
from cloudless.testing.storage.object_store import MIB, chunk_name, etag_of, on_virtual_time

# In UTF-8, U+FF5E sorts before U+1F600; in UTF-16 it does not.
KEYS = ["a", "a/", "a/b", "a/b/c", "a//d", "a0", "a\0", "b/é", "b/\uff5e", "b/\U0001f600"]


@dataclass
class Version:
    id: str
    etag: str = ""  # empty: a delete marker
    chunks: list = field(default_factory=list)  # (name, size)
    tag: str = ""

    @property
    def size(self):
        return sum(size for _, size in self.chunks)


def chunks_of(content, size):
    return [(chunk_name(content, n), min(MIB, size - at)) for n, at in enumerate(range(0, size, MIB))]


def rolled_up(entries, prefix, delimiter):
    """`entries` are tuples that start with a key, in order."""
    result = []
    for entry in (each for each in entries if each[0].startswith(prefix)):
        head, found, _ = entry[0][len(prefix) :].partition(delimiter) if delimiter else ("", "", "")
        item = (prefix + head + found,) if found else entry
        if item not in result:
            result.append(item)
    return result


async def outcome(call):
    try:
        return await call
    except CloudlessError as error:
        return error.reason


class History:
    def __init__(self, client, seed):
        self.client, self.rng = client, random.Random(seed)
        self.keys = self.rng.sample(KEYS, self.rng.choice([2, 5, 10]))
        self.versioning = ""
        self.versions = {key: [] for key in sorted(self.keys, key=str.encode)}  # oldest first
        self.uploads = {}  # (key, id) -> {number: (content, size)}

    def current(self, key):
        versions = self.versions[key]
        return versions[-1] if versions and versions[-1].etag else None

    def find(self, key, version_id):
        matching = [each for each in self.versions[key] if version_id in ("", each.id)]
        return matching[-1] if matching else None

    def some_id(self, key):
        return self.rng.choice(["", "", "null", *(each.id for each in self.versions[key])])

    def push(self, key, reported_id, **fields):
        if self.versioning == "enabled":
            assert reported_id not in ("", "null", *(each.id for each in self.versions[key]))
        else:
            assert reported_id == ("null" if self.versioning else "")
            self.versions[key] = [each for each in self.versions[key] if each.id != "null"]
        self.versions[key].append(Version(reported_id or "null", **fields))

    def condition(self, key):
        """A condition, and the error that it must cause."""
        current = self.current(key)
        etag = self.rng.choice(["*", etag_of("other"), current.etag if current else "*"])
        holds = current is not None and etag in ("*", current.etag)
        return self.rng.choice([
            ({}, ""), ({}, ""), ({}, ""),
            ({"if_match": etag}, "" if holds else "PreconditionFailed" if current else "NoSuchKey"),
            ({"if_none_match": etag}, "PreconditionFailed" if holds else ""),
        ])  # fmt: skip

    async def configure(self, key):
        self.versioning = self.rng.choice(["enabled", "suspended"])
        await self.client.configure(BucketSpec(versioning=self.versioning))

    async def put(self, key):
        content, size = str(self.rng.randrange(20)), self.rng.choice([0, 1, MIB, 2 * MIB + 7])
        condition, error = self.condition(key)
        record = await outcome(self.client.put(key, content, size, condition=condition))
        if error:
            assert record == error
        else:
            self.push(key, record.version_id, etag=etag_of(content), chunks=chunks_of(content, size))

    async def tag(self, key):
        version_id, tag = self.some_id(key), str(self.rng.random())
        call = self.client.call("TagObject", key=key, version_id=version_id, tags=[BucketTag(key=tag)])
        result, version = await outcome(call), self.find(key, version_id)
        if version is None:
            assert result == ("NoSuchVersion" if version_id else "NoSuchKey")
        elif not version.etag:
            assert result == "MethodNotAllowed"
        else:
            version.tag = tag

    async def delete(self, key):
        keys = self.rng.choices([key, key, self.rng.choice(self.keys)], k=self.rng.choice([1, 1, 1, 5]))
        deletions = [pb.ObjectDeletion(key=each, version_id=self.some_id(each)) for each in keys]
        response = await self.client.call("DeleteObjects", objects=deletions)
        for deletion, result in zip(deletions, response.results, strict=True):
            assert not result.error
            if self.versioning and not deletion.version_id:
                assert result.delete_marker
                self.push(deletion.key, result.version_id)
            elif version := self.find(deletion.key, deletion.version_id):
                assert result.delete_marker == (not version.etag)
                self.versions[deletion.key].remove(version)

    async def get(self, key):
        version_id = self.some_id(key)
        version = self.find(key, version_id)
        start = self.rng.randrange(version.size + 1) if version else 0
        stop = start + self.rng.choice([1, MIB, 100 * MIB])
        response = await outcome(self.client.get(key, version_id=version_id, start=start, stop=stop))
        if version is None:
            assert response == ("NoSuchVersion" if version_id else "NoSuchKey")
            return
        record = response.object
        assert (record.etag, record.size, record.delete_marker) == (version.etag, version.size, not version.etag)
        assert record.latest == (version is self.versions[key][-1])
        assert "".join(tag.key for tag in record.attributes.tags) == version.tag
        expected, offset = [], 0
        for name, size in version.chunks:
            if offset < stop and offset + size > start:
                expected.append((offset, size, name))
            offset += size
        assert [(each.offset, each.size, each.chunk) for each in response.extents] == expected

    async def upload(self, key):
        if not self.uploads or self.rng.random() < 0.15:
            self.uploads[key, await self.client.start_upload(key)] = {}
            return
        key, upload_id = self.rng.choice(sorted(self.uploads))
        parts, choice = self.uploads[key, upload_id], self.rng.random()
        if choice < 0.05:
            await self.client.call("AbortUpload", key=key, upload_id=upload_id)
            del self.uploads[key, upload_id]
        elif choice < 0.7 or not parts:
            number, size = self.rng.randint(1, 5), self.rng.choice([0, 9, 5 * MIB, 5 * MIB + 1, 6 * MIB])
            parts[number] = (str(self.rng.random()), size)
            await self.client.put_part(key, upload_id, number, *parts[number])
        else:
            await self.complete(key, upload_id, parts)

    async def complete(self, key, upload_id, parts):
        numbers = sorted(self.rng.sample(sorted(parts), self.rng.randint(1, len(parts))))
        listed = [pb.PartRecord(number=number, etag=etag_of(parts[number][0])) for number in numbers]
        condition, error = self.condition(key)
        if any(parts[number][1] < 5 * MIB for number in numbers[:-1]):
            error = "EntityTooSmall"
        call = self.client.call("CompleteUpload", key=key, upload_id=upload_id, parts=listed, condition=condition)
        response = await outcome(call)
        if error:
            assert response == error
            return
        digest = hashlib.md5(b"".join(bytes.fromhex(part.etag) for part in listed), usedforsecurity=False)
        chunks = [chunk for number in numbers for chunk in chunks_of(*parts[number])]
        self.push(key, response.object.version_id, etag=f"{digest.hexdigest()}-{len(numbers)}", chunks=chunks)
        del self.uploads[key, upload_id]

    async def listing(self, key):
        prefix, delimiter = key[: self.rng.randrange(3)], self.rng.choice(["", "/", "/", "b", "//"])
        options = {"prefix": prefix, "delimiter": delimiter, "limit": self.rng.choice([1, 2, 3, 1000])}
        objects = [(key, self.current(key).id) for key in self.versions if self.current(key)]
        versions = [(key, each.id) for key, all_of in self.versions.items() for each in reversed(all_of)]
        uploads = sorted(self.uploads, key=lambda each: each[0].encode())
        assert await self.pages("ListObjects", "version_id", **options) == rolled_up(objects, prefix, delimiter)
        listed = await self.pages("ListObjects", "version_id", versions=True, **options)
        assert listed == rolled_up(versions, prefix, delimiter)
        assert await self.pages("ListUploads", "upload_id", **options) == rolled_up(uploads, prefix, delimiter)

    async def pages(self, method, id_field, **options):
        found = []
        while True:
            page = await self.client.call(method, **options)
            records = page.objects if method == "ListObjects" else page.uploads
            entries = [(each.key, getattr(each, id_field) or "null") for each in records]
            entries += [(prefix,) for prefix in page.prefixes]
            assert entries or not found, "the page before claimed to be truncated"
            found += sorted(entries, key=lambda entry: entry[0].encode())
            if not page.truncated:
                return found
            assert len(entries) == options["limit"]
            options |= {"after_key": page.next_key, f"after_{id_field}": getattr(page, f"next_{id_field}")}

    def live_chunks(self):
        stored = [chunk for versions in self.versions.values() for each in versions for chunk in each.chunks]
        return stored + [c for parts in self.uploads.values() for part in parts.values() for c in chunks_of(*part)]

    def check_usage(self):
        usage, objects = self.client.usage, sum(self.current(key) is not None for key in self.versions)
        assert (usage.objects, usage.versions) == (objects, sum(map(len, self.versions.values())) - objects)
        assert (usage.uploads, usage.size_bytes) == (len(self.uploads), sum(size for _, size in self.live_chunks()))


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(repetitions(40)))
def test_a_history_matches_the_model(seed):
    async def story(client, clock):
        h = History(client, seed)
        steps = {h.put: 20, h.delete: 12, h.get: 20, h.tag: 4, h.upload: 25, h.listing: 3, h.configure: seed % 4}
        for step in h.rng.choices(list(steps), list(steps.values()), k=200):
            await step(h.rng.choice(h.keys))
            h.check_usage()

        cleanup = Cleanup(client.store)
        await cleanup.step()
        await asyncio.sleep(TRASH_S + 1)
        while await cleanup.step():
            pass
        referenced = await client.store.tables.read(lambda view: view.query("SELECT chunk, size FROM object_extents"))
        assert sorted(referenced) == sorted(h.live_chunks())
        assert await client.rows("object_trash") == await client.rows("object_receipts") == 0
        for key in h.keys:
            await h.get(key)

    on_virtual_time(story)
