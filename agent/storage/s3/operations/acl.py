"""Gets and sets the ACL of a bucket or an object. Its namespace has full control; public-read lets everyone read."""

from typing import Final

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.agent.storage.s3.operations import buckets, read
from cloudless.api.v1.object_pb2 import TagObjectRequest
from cloudless.resources.bucket import public

_TYPE: Final = 'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type'
_EVERYONE: Final = "http://acs.amazonaws.com/groups/global/AllUsers"


async def get(call: Call) -> None:
    """Replies with the ACL: full control for the owner, and read access for everyone if it is public."""
    grants = [("Group", {"URI": _EVERYONE}, "READ")] if await _is_public(call) else []
    markup = [
        documents.Markup(f'<Grantee {_TYPE}="{kind}">{documents.joined([who])}</Grantee><Permission>{may}</Permission>')
        for kind, who, may in (*grants, ("CanonicalUser", call.owner, "FULL_CONTROL"))
    ]
    await call.reply("AccessControlPolicy", {"Owner": call.owner, "AccessControlList": {"Grant": markup}})


async def put(call: Call) -> None:
    """Makes the bucket or object private or public-read. The router has refused the other canned ACLs."""
    before, canned = await _is_public(call), call.request.headers.get("x-amz-acl")
    stated = await call.parse_body(lambda data: _parse(data, call.namespace) if data else None)
    if stated is None and not canned:
        raise S3Error("InvalidRequest", "the request needs the header x-amz-acl or a body")
    wanted = canned == buckets.PUBLIC_READ if canned else bool(stated)
    if stated not in (None, wanted):
        raise S3Error("InvalidRequest", "the header x-amz-acl and the body state different ACLs")
    if wanted:
        await _check_public_allowed(call)
    if wanted != before and call.request.key:
        access, key = (await call.bucket()).access, call.request.key
        request = TagObjectRequest(access=access, key=key, version_id=call.version_id, public_read=wanted)
        await call.objects("TagObject", request)
    elif wanted != before:
        await buckets.permit(call, "listable", wanted)
    await call.exchange.send()


async def of_new_object(call: Call) -> bool:
    """Returns whether the request makes its object public. Raises PermissionDenied if the bucket forbids that."""
    if wanted := call.request.headers.get("x-amz-acl") == buckets.PUBLIC_READ:
        await _check_public_allowed(call)
    return wanted


async def _check_public_allowed(call: Call) -> None:
    """Raises if the bucket's spec blocks public access."""
    if not public.is_open((await buckets.spec_of(call)).public_access):
        raise public.blocked(call.request.bucket)


def _parse(data: bytes, namespace: str) -> bool:
    """Returns whether the ACL is public-read. Raises S3Error."""
    policy = documents.parse(data, "AccessControlPolicy", "Owner", "AccessControlList")
    owner = policy.node("Owner", "ID", "DisplayName").text("ID", namespace)
    grants = set()
    for grant in policy.node("AccessControlList", "Grant").nodes("Grant", "Grantee", "Permission"):
        grantee = grant.node("Grantee", "ID", "DisplayName", "URI")
        grants.add((grantee.text("ID", ""), grantee.text("URI", ""), grant.text("Permission")))
    if owner != namespace or grants - {("", _EVERYONE, "READ")} != {(owner, "", "FULL_CONTROL")}:
        raise not_implemented("ACLs other than private and public-read")
    return len(grants) > 1


async def _is_public(call: Call) -> bool:
    """Returns whether the requested object is public-read, or the bucket listable if there is no key."""
    if call.request.key:
        return (await read.find_requested(call)).record.attributes.public_read
    return (await call.bucket(fresh=True)).record.permissions.listable
