"""Serves the settings that are the same for every bucket. Tools such as OpenTofu and mc read them first."""

from collections.abc import Awaitable, Callable, Mapping
from typing import Final

from cloudless.agent.storage.s3 import documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error, not_implemented

Operation = Callable[[Call], Awaitable[None]]

_ENCRYPTION: Final = "ServerSideEncryptionConfiguration"
_BY_DEFAULT: Final = "ApplyServerSideEncryptionByDefault"


def _constant(root: str, fields: Mapping[str, object]) -> Operation:
    """Returns an operation that replies with a fixed document."""

    async def get(call: Call) -> None:
        """Checks access to the bucket, and replies with the fixed document."""
        await call.bucket(fresh=True)
        await call.reply(root, fields)

    return get


def _absent(code: str, feature: str) -> Operation:
    """Returns an operation that fails with `code`, because no bucket has the feature."""

    async def get(call: Call) -> None:
        """Checks access to the bucket, and raises the error for the missing feature."""
        await call.bucket(fresh=True)
        raise S3Error(code, f"the bucket has no {feature}")

    return get


get_encryption: Final = _constant(_ENCRYPTION, {"Rule": {_BY_DEFAULT: {"SSEAlgorithm": "AES256"}}})
get_acceleration: Final = _constant("AccelerateConfiguration", {})
get_logging: Final = _constant("BucketLoggingStatus", {})
get_notification: Final = _constant("NotificationConfiguration", {})
get_payment: Final = _constant("RequestPaymentConfiguration", {"Payer": "BucketOwner"})
get_object_lock: Final = _absent("ObjectLockConfigurationNotFoundError", "object lock")
get_replication: Final = _absent("ReplicationConfigurationNotFoundError", "replication to another bucket")


async def put_encryption(call: Call) -> None:
    """Accepts only AES256, which every bucket already uses, and changes nothing."""
    document = await call.parse_body(lambda data: documents.parse(data, _ENCRYPTION, "Rule"))
    default = document.node("Rule", _BY_DEFAULT, "BucketKeyEnabled").node(_BY_DEFAULT, "SSEAlgorithm")
    if default.text("SSEAlgorithm") != "AES256":
        raise not_implemented("encryption with keys other than the bucket's own")
    await call.exchange.send()


async def delete_encryption(call: Call) -> None:
    """Succeeds and changes nothing: as in S3, the bucket stays encrypted with its own key."""
    await call.bucket(fresh=True)
    await call.exchange.send(204)
