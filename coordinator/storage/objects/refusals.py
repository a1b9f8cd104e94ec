"""Defines the refusals that depend on the state. A receipt stores only the reason, so that their texts may change."""

from typing import Final

from cloudless.errors import CloudlessError, FailedPrecondition, InvalidArgument, NotFound

NAMESPACE_QUOTA: Final = "NamespaceQuotaExceeded"

_REFUSALS: Final[dict[str, tuple[type[CloudlessError], str, str]]] = {
    "NoSuchKey": (NotFound, "the key does not exist", ""),
    "NoSuchVersion": (NotFound, "the version does not exist", ""),
    "NoSuchUpload": (NotFound, "the multipart upload does not exist; it may have been aborted or completed", ""),
    "MethodNotAllowed": (FailedPrecondition, "the version is a delete marker", ""),
    "PreconditionFailed": (FailedPrecondition, "the object does not meet the request's condition", ""),
    "InvalidPart": (InvalidArgument, "a part was not uploaded, or has another ETag or checksum", "list the parts"),
    "EntityTooSmall": (InvalidArgument, "a part other than the last is smaller than 5 MiB", "use larger parts"),
    "QuotaExceeded": (FailedPrecondition, "the bucket's quota is used up", "delete objects, or raise the quota"),
    "TicketExpired": (FailedPrecondition, "garbage collection has passed this upload", "confirm its chunks again"),
    "InvalidTicket": (InvalidArgument, "the upload's ticket was never issued", "use that of the storage map"),
    "InlineRefused": (FailedPrecondition, "this data cannot be stored inline", "store it as a chunk"),
    "TooFewCopies": (FailedPrecondition, "a chunk has too few copies", "see `cloudlessctl storage status`"),
}


def refusal(reason: str) -> CloudlessError:
    """Returns the error for a reason, also for an unknown one that a newer coordinator has recorded."""
    if reason == NAMESPACE_QUOTA:
        return FailedPrecondition(
            "the write exceeds the namespace's quota for bucket-storage",
            reason="QuotaExceeded",  # which is an S3 error code
            remedy="delete objects, old versions or incomplete uploads, or ask an administrator to raise the quota; "
            "see `cloudlessctl get quotas`",
        )
    error, message, remedy = _REFUSALS.get(reason, (FailedPrecondition, "the request was refused", ""))
    return error(message, reason=reason, remedy=remedy)
