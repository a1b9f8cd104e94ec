"""Defines S3's error codes, and translates the errors of the fabric into them."""

from collections.abc import Mapping
from typing import Final

from cloudless import errors

_CODES: Final = {
    400: "AuthorizationHeaderMalformed AuthorizationQueryParametersError BadDigest EntityTooLarge EntityTooSmall "
    "IncompleteBody InvalidArgument InvalidBucketName InvalidDigest InvalidPart InvalidPartOrder InvalidRequest "
    "InvalidTag InvalidToken InvalidURI KeyTooLongError MalformedTrailerError MalformedXML MaxMessageLengthExceeded "
    "InvalidPolicyDocument MalformedPolicy MalformedPOSTRequest MaxPostPreDataLengthExceededError "
    "MetadataTooLarge RequestTimeout TooManyBuckets XAmzContentSHA256Mismatch",
    403: "AccessDenied AccessForbidden InvalidAccessKeyId QuotaExceeded RequestTimeTooSkewed SignatureDoesNotMatch",
    404: "NoSuchBucket NoSuchCORSConfiguration NoSuchKey NoSuchLifecycleConfiguration NoSuchTagSet NoSuchUpload "
    "NoSuchVersion NoSuchBucketPolicy NoSuchWebsiteConfiguration ObjectLockConfigurationNotFoundError "
    "ReplicationConfigurationNotFoundError",
    405: "MethodNotAllowed",
    409: "BucketAlreadyExists BucketAlreadyOwnedByYou BucketNotEmpty ConditionalRequestConflict OperationAborted",
    411: "MissingContentLength",
    412: "PreconditionFailed",
    416: "InvalidRange",
    500: "InternalError",
    501: "NotImplemented",
    503: "ServiceUnavailable SlowDown",
    507: "StorageFull",
}
STATUS: Final = {code: status for status, codes in _CODES.items() for code in codes.split()}

# Applies to errors whose reason is not an S3 code. The first match wins.
_BY_CLASS: Final = (
    (errors.DiskFull, "StorageFull"),
    (errors.ResourceExhausted, "SlowDown"),
    ((errors.Unavailable, errors.DeadlineExceeded, errors.Unauthenticated), "ServiceUnavailable"),
    (errors.PermissionDenied, "AccessDenied"),
    (errors.InvalidArgument, "InvalidArgument"),
    (errors.Conflict, "OperationAborted"),
    (errors.FailedPrecondition, "InvalidRequest"),
)


class S3Error(Exception):
    def __init__(self, code: str, message: str, headers: Mapping[str, str] | None = None) -> None:
        super().__init__(message)
        self.code, self.status, self.message, self.headers = code, STATUS[code], message, headers or {}


def not_implemented(feature: str) -> S3Error:
    return S3Error("NotImplemented", f"Cloudless does not support {feature}; docs/s3.md lists what it supports")


def translate(error: errors.CloudlessError) -> S3Error:
    if error.reason in STATUS:
        return S3Error(error.reason, str(error))
    if error.reason == "StaleBucket":
        return S3Error("OperationAborted", "the bucket was deleted and created again during the request; retry it")
    if error.reason in ("TicketExpired", "InlineRefused", "TooFewCopies"):
        return S3Error("ServiceUnavailable", str(error))
    return S3Error(next((code for kind, code in _BY_CLASS if isinstance(error, kind)), "InternalError"), str(error))
