"""Lists, creates and deletes buckets, and sets their versioning."""

from typing import Any, Final

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import INLINE_XML_BYTES, Call
from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.agent.storage.s3.request import number
from cloudless.api.v1 import s3_gateway_pb2 as pb
from cloudless.api.v1.bucket_pb2 import BucketPermissions, BucketSpec
from cloudless.resources.bucket.model import ENABLED, SUSPENDED

REGION: Final = "us-east-1"
PUBLIC_READ: Final = "public-read"
_VERSIONING: Final = {"Enabled": ENABLED, "Suspended": SUSPENDED}


async def list_all(call: Call) -> None:
    """Serves ListBuckets: replies with a page of the buckets that the access key can see."""
    query = call.request.query
    limit = number(query.get("max-buckets", "10000"), "max-buckets")
    if not 1 <= limit <= 10_000:
        raise S3Error("InvalidArgument", "max-buckets must be between 1 and 10000")
    await call.hold(call.backend.listings)
    response = await call.buckets("ListS3Buckets", pb.ListS3BucketsRequest(access_key_id=call.key_id))
    prefix, after = query.get("prefix", ""), query.get("continuation-token", "")
    entries = [
        {"Name": name, "CreationDate": documents.timestamp(bucket.created_at_ms)}
        for bucket in response.buckets
        if (name := bucket.metadata.name).startswith(prefix)
        and name > after
        and (call.via is None or call.via.serves(name))
    ]
    fields = {
        "Owner": call.owner,
        "Buckets": {"Bucket": entries[:limit]},
        "ContinuationToken": entries[limit - 1]["Name"] if len(entries) > limit else None,
        "Prefix": query.get("prefix"),
    }
    await call.reply("ListAllMyBucketsResult", fields)


async def create(call: Call) -> None:
    """Creates a bucket. As in us-east-1, if it exists and the key may use it, succeeds and changes nothing."""
    if data := await call.body.read(INLINE_XML_BYTES):  # no bucket exists yet to authorize a larger body
        # Clients name the region that they are configured with, and every name stands for the fabric.
        documents.parse(data, "CreateBucketConfiguration", "LocationConstraint")
    public_read = call.request.headers.get("x-amz-acl") == PUBLIC_READ
    response = await _change(call, "CreateS3Bucket", pb.CreateS3BucketRequest(public_read=public_read))
    if public_read and not response.existed:
        await permit(call, "listable", True)
    await call.exchange.send(200, {"Location": f"/{call.request.bucket}"})


async def delete(call: Call) -> None:
    await _change(call, "DeleteS3Bucket", pb.DeleteS3BucketRequest())
    await call.exchange.send(204)


async def head(call: Call) -> None:
    await call.bucket(fresh=True)
    await call.exchange.send(200, {"x-amz-bucket-region": REGION})


async def get_location(call: Call) -> None:
    """Checks that the bucket exists, and replies with an empty location, which means us-east-1."""
    await call.bucket(fresh=True)
    await call.reply("LocationConstraint", "")  # empty means us-east-1


async def get_versioning(call: Call) -> None:
    state = (await spec_of(call)).versioning
    status = next((status for status, stored in _VERSIONING.items() if stored == state), None)
    await call.reply("VersioningConfiguration", {"Status": status})


async def put_versioning(call: Call) -> None:
    await configure(call, "versioning", await call.parse_body(_parse_versioning))
    await call.exchange.send()


def _parse_versioning(data: bytes) -> str:
    document = documents.parse(data, "VersioningConfiguration", "Status", "MfaDelete")
    if document.text("MfaDelete", "Disabled") != "Disabled":
        raise not_implemented("MFA delete")
    if document.text("Status") not in _VERSIONING:
        raise documents.malformed("Status must be Enabled or Suspended")
    return _VERSIONING[document.text("Status")]


async def spec_of(call: Call) -> BucketSpec:
    """Fetches the bucket afresh, bypassing the cache, and returns its spec."""
    return (await call.bucket(fresh=True)).record.spec


async def configure(call: Call, field: str, value: Any) -> None:
    """Replaces one field of the bucket's spec."""
    request = pb.ConfigureS3BucketRequest(field=field, spec=BucketSpec(**{field: value}))
    await _change(call, "ConfigureS3Bucket", request)


async def permit(call: Call, field: str, value: Any) -> None:
    """Replaces one field of the bucket's permissions."""
    request = pb.ConfigureS3BucketRequest(field=field, permissions=BucketPermissions(**{field: value}))
    await _change(call, "ConfigureS3Bucket", request)


async def _change(
    call: Call, method: str, request: pb.ConfigureS3BucketRequest | pb.CreateS3BucketRequest | pb.DeleteS3BucketRequest
) -> Any:
    """Calls an S3GatewayService method on the request's bucket, and drops the bucket from the cache."""
    request.access.access_key_id, request.access.bucket = call.key_id, call.request.bucket
    response = await call.buckets(method, request)
    call.backend.access.forget_bucket(key_id=call.key_id, name=call.request.bucket)
    return response
