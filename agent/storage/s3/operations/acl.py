"""The private ACL, which every bucket and object has: its namespace has full control, and nobody else has access."""

from __future__ import annotations

from typing import Final

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.agent.storage.s3.operations import read

_USER: Final = 'xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance" xsi:type="CanonicalUser"'


async def get(call: Call) -> None:
    await _check_exists(call)
    grantee = f"<Grantee {_USER}>{documents.joined([call.owner])}</Grantee>"
    grant = documents.Markup(f"{grantee}<Permission>FULL_CONTROL</Permission>")
    await call.reply("AccessControlPolicy", {"Owner": call.owner, "AccessControlList": {"Grant": grant}})


async def put(call: Call) -> None:
    """The router has refused every canned ACL that is not private."""
    await _check_exists(call)
    has_body = await call.parse_body(lambda data: _check_private(data, call.namespace))
    if not has_body and "x-amz-acl" not in call.request.headers:
        raise S3Error("InvalidRequest", "the request needs the header x-amz-acl or a body")
    await call.exchange.send()


def _check_private(data: bytes, namespace: str) -> bool:
    """Returns whether there is a document. Raises S3Error."""
    if not data:
        return False
    policy = documents.parse(data, "AccessControlPolicy", "Owner", "AccessControlList")
    owner = policy.node("Owner", "ID", "DisplayName").text("ID", namespace)
    grants = [
        (grant.node("Grantee", "ID", "DisplayName").text("ID", ""), grant.text("Permission"))
        for grant in policy.node("AccessControlList", "Grant").nodes("Grant", "Grantee", "Permission")
    ]
    if owner != namespace or grants != [(owner, "FULL_CONTROL")]:
        raise not_implemented("ACLs other than the private one")
    return True


async def _check_exists(call: Call) -> None:
    await (read.find_requested(call) if call.request.key else call.bucket(fresh=True))
