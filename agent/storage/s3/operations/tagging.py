"""Gets, sets and deletes the tags of objects and buckets."""

from collections.abc import Iterable
from typing import Final

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.operations import attributes, buckets, read
from cloudless.api.v1.bucket_pb2 import BucketTag
from cloudless.api.v1.object_pb2 import TagObjectRequest

BUCKET_TAGS_MAX: Final = 50


async def get_of_object(call: Call) -> None:
    record = (await read.find_requested(call)).record
    await call.reply("Tagging", _tag_set(record.attributes.tags), attributes.version_header(record.version_id))


async def put_of_object(call: Call) -> None:
    await _tag_object(call, await call.parse_body(lambda data: parse_tags(data, attributes.OBJECT_TAGS_MAX)), 200)


async def delete_of_object(call: Call) -> None:
    await _tag_object(call, [], 204)


async def get_of_bucket(call: Call) -> None:
    if not (tags := (await buckets.spec_of(call)).tags):
        raise S3Error("NoSuchTagSet", "the bucket has no tags")
    await call.reply("Tagging", _tag_set(tags))


async def put_of_bucket(call: Call) -> None:
    await buckets.configure(call, "tags", await call.parse_body(lambda data: parse_tags(data, BUCKET_TAGS_MAX)))
    await call.exchange.send(204)


async def delete_of_bucket(call: Call) -> None:
    await buckets.configure(call, "tags", [])
    await call.exchange.send(204)


def parse_tags(data: bytes, limit: int) -> list[BucketTag]:
    return attributes.tags_of_node(documents.parse(data, "Tagging", "TagSet").node("TagSet", "Tag"), limit)


async def _tag_object(call: Call, tags: list[BucketTag], status: int) -> None:
    """Replaces the object's tags, and responds with `status` and the version header."""
    access = (await call.bucket()).access
    request = TagObjectRequest(access=access, key=call.request.key, version_id=call.version_id, tags=tags)
    await call.exchange.send(status, attributes.version_header((await call.objects("TagObject", request)).version_id))


def _tag_set(tags: Iterable[BucketTag]) -> dict[str, object]:
    return {"TagSet": {"Tag": attributes.tag_fields(tags)}}
