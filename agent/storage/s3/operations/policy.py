"""Serves a bucket's policy, and its public access block, which shows `spec.publicAccess` and cannot change it."""

from typing import Final

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.agent.storage.s3.operations import buckets
from cloudless.resources.bucket import public
from cloudless.resources.bucket.model import READ
from cloudless.resources.bucket.policy import BYTES_MAX

_BLOCKS: Final = ("BlockPublicAcls", "IgnorePublicAcls", "BlockPublicPolicy", "RestrictPublicBuckets")
_BLOCK_ROOT: Final = "PublicAccessBlockConfiguration"


async def get(call: Call) -> None:
    if not (text := (await call.bucket(fresh=True)).record.permissions.policy):
        raise S3Error("NoSuchBucketPolicy", "the bucket has no policy")
    await call.exchange.send(200, {"Content-Type": "application/json"}, text.encode())


async def put(call: Call) -> None:
    """Sets the bucket's policy, which the coordinator validates."""
    try:
        text = (await call.body.read(BYTES_MAX)).decode("utf-8-sig")
    except UnicodeError:
        text = ""
    if not text:
        raise S3Error("MalformedPolicy", "a bucket policy must be JSON in UTF-8")
    await buckets.permit(call, "policy", text)
    await call.exchange.send(204)


async def delete(call: Call) -> None:
    """Clears the bucket's policy, and replies with status 204."""
    await buckets.permit(call, "policy", "")
    await call.exchange.send(204)


async def get_status(call: Call) -> None:
    """Serves GetBucketPolicyStatus: replies whether the bucket is effectively public."""
    record = (await call.bucket(fresh=True)).record
    granted = bool(record.permissions.policy) or record.permissions.listable or record.spec.public_access == READ
    await call.reply("PolicyStatus", {"IsPublic": granted and public.is_open(record.spec.public_access)})


async def get_block(call: Call) -> None:
    """Replies with all public access block flags set to whether the bucket blocks public access."""
    await call.reply(_BLOCK_ROOT, dict.fromkeys(_BLOCKS, await _is_blocked(call)))


async def put_block(call: Call) -> None:
    """Succeeds only if the requested block matches the bucket's setting. Changes nothing."""
    document = await call.parse_body(lambda data: documents.parse(data, _BLOCK_ROOT, *_BLOCKS))
    await _confirm(call, {document.text(name, "").strip().lower() == "true" for name in _BLOCKS})
    await call.exchange.send()


async def delete_block(call: Call) -> None:
    """Succeeds and changes nothing: the Bucket's own setting stays, as that of an account does in S3."""
    await call.bucket(fresh=True)
    await call.exchange.send(204)


async def _confirm(call: Call, wanted: set[bool]) -> None:
    """Raises unless all the requested block flags match the bucket's current setting."""
    if wanted != {blocked := await _is_blocked(call)}:
        if blocked:
            raise public.blocked(call.request.bucket)
        raise not_implemented("blocking public access through S3 (set spec.publicAccess of the Bucket instead)")


async def _is_blocked(call: Call) -> bool:
    """Returns whether the bucket's `spec.publicAccess` blocks public access."""
    return not public.is_open((await buckets.spec_of(call)).public_access)
