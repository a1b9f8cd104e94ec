"""Selects the operation of a request. An unsupported subresource or x-amz-* header is refused, because ignoring it
would report success for something that was not done. Other parameters are ignored, as in S3."""

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from typing import Final

from cloudless.agent.storage.s3 import checksums
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error, not_implemented
from cloudless.agent.storage.s3.operations import (
    acl,
    attributes,
    buckets,
    copy,
    cors,
    delete,
    fixed,
    lifecycle,
    listing,
    multipart,
    policy,
    post,
    read,
    tagging,
    website,
    write,
)
from cloudless.agent.storage.s3.request import Request, given_twice


@dataclass(frozen=True, slots=True)
class Route:
    name: str
    run: Callable[[Call], Awaitable[None]]
    parameters: frozenset[str]


_LISTING = "prefix delimiter encoding-type"
_READ = "versionId partNumber " + " ".join(f"response-{name}" for name in attributes.STANDARD_HEADERS)
# Rows of "METHOD TARGET [selecting parameter]", the operation, and its other parameters. COPY is a PUT with a source.
_TABLE: Final = (
    ("GET service", "ListBuckets", buckets.list_all, "max-buckets continuation-token prefix"),
    ("PUT bucket", "CreateBucket", buckets.create, ""),
    ("HEAD bucket", "HeadBucket", buckets.head, ""),
    ("DELETE bucket", "DeleteBucket", buckets.delete, ""),
    ("GET bucket location", "GetBucketLocation", buckets.get_location, ""),
    ("GET bucket versioning", "GetBucketVersioning", buckets.get_versioning, ""),
    ("PUT bucket versioning", "PutBucketVersioning", buckets.put_versioning, ""),
    ("GET bucket acl", "GetBucketAcl", acl.get, ""),
    ("PUT bucket acl", "PutBucketAcl", acl.put, ""),
    ("GET bucket cors", "GetBucketCors", cors.get, ""),
    ("PUT bucket cors", "PutBucketCors", cors.put, ""),
    ("DELETE bucket cors", "DeleteBucketCors", cors.delete, ""),
    ("GET bucket lifecycle", "GetBucketLifecycleConfiguration", lifecycle.get, ""),
    ("PUT bucket lifecycle", "PutBucketLifecycleConfiguration", lifecycle.put, ""),
    ("DELETE bucket lifecycle", "DeleteBucketLifecycle", lifecycle.delete, ""),
    ("GET bucket tagging", "GetBucketTagging", tagging.get_of_bucket, ""),
    ("PUT bucket tagging", "PutBucketTagging", tagging.put_of_bucket, ""),
    ("DELETE bucket tagging", "DeleteBucketTagging", tagging.delete_of_bucket, ""),
    ("GET bucket policy", "GetBucketPolicy", policy.get, ""),
    ("PUT bucket policy", "PutBucketPolicy", policy.put, ""),
    ("DELETE bucket policy", "DeleteBucketPolicy", policy.delete, ""),
    ("GET bucket publicAccessBlock", "GetPublicAccessBlock", policy.get_block, ""),
    ("PUT bucket publicAccessBlock", "PutPublicAccessBlock", policy.put_block, ""),
    ("DELETE bucket publicAccessBlock", "DeletePublicAccessBlock", policy.delete_block, ""),
    ("GET bucket website", "GetBucketWebsite", website.get, ""),
    ("PUT bucket website", "PutBucketWebsite", website.put, ""),
    ("DELETE bucket website", "DeleteBucketWebsite", website.delete, ""),
    ("GET bucket encryption", "GetBucketEncryption", fixed.get_encryption, ""),
    ("PUT bucket encryption", "PutBucketEncryption", fixed.put_encryption, ""),
    ("DELETE bucket encryption", "DeleteBucketEncryption", fixed.delete_encryption, ""),
    ("GET bucket policyStatus", "GetBucketPolicyStatus", policy.get_status, ""),
    ("GET bucket accelerate", "GetBucketAccelerateConfiguration", fixed.get_acceleration, ""),
    ("GET bucket logging", "GetBucketLogging", fixed.get_logging, ""),
    ("GET bucket notification", "GetBucketNotificationConfiguration", fixed.get_notification, ""),
    ("GET bucket requestPayment", "GetBucketRequestPayment", fixed.get_payment, ""),
    ("GET bucket object-lock", "GetObjectLockConfiguration", fixed.get_object_lock, ""),
    ("GET bucket replication", "GetBucketReplication", fixed.get_replication, ""),
    ("GET bucket", "ListObjects", listing.objects_v1, f"{_LISTING} max-keys marker"),
    (
        "GET bucket list-type",
        "ListObjectsV2",
        listing.objects_v2,
        f"{_LISTING} max-keys continuation-token start-after fetch-owner",
    ),
    (
        "GET bucket versions",
        "ListObjectVersions",
        listing.versions,
        f"{_LISTING} max-keys key-marker version-id-marker",
    ),
    (
        "GET bucket uploads",
        "ListMultipartUploads",
        listing.uploads,
        f"{_LISTING} max-uploads key-marker upload-id-marker",
    ),
    ("POST bucket", "PostObject", post.post_object, ""),
    ("POST bucket delete", "DeleteObjects", delete.many, ""),
    ("GET object", "GetObject", read.get, _READ),
    ("HEAD object", "HeadObject", read.get, _READ),
    ("GET object attributes", "GetObjectAttributes", read.get_attributes, "versionId"),
    ("PUT object", "PutObject", write.put_object, ""),
    ("COPY object", "CopyObject", copy.copy_object, ""),
    ("DELETE object", "DeleteObject", delete.one, "versionId"),
    ("GET object acl", "GetObjectAcl", acl.get, "versionId"),
    ("PUT object acl", "PutObjectAcl", acl.put, "versionId"),
    ("GET object tagging", "GetObjectTagging", tagging.get_of_object, "versionId"),
    ("PUT object tagging", "PutObjectTagging", tagging.put_of_object, "versionId"),
    ("DELETE object tagging", "DeleteObjectTagging", tagging.delete_of_object, "versionId"),
    ("POST object uploads", "CreateMultipartUpload", multipart.create, ""),
    ("PUT object uploadId", "UploadPart", write.put_part, "partNumber"),
    ("COPY object uploadId", "UploadPartCopy", copy.copy_part, "partNumber"),
    ("GET object uploadId", "ListParts", multipart.list_parts, "max-parts part-number-marker"),
    ("POST object uploadId", "CompleteMultipartUpload", multipart.complete, ""),
    ("DELETE object uploadId", "AbortMultipartUpload", multipart.abort, ""),
)
_ROUTES: Final = {
    tuple(pattern.split()): Route(name, run, frozenset([*pattern.split()[2:], *parameters.split()]))
    for pattern, name, run, parameters in _TABLE
}
WEBSITE: Final = Route("Website", website.serve, frozenset())
NAMES: Final = frozenset(route.name for route in (*_ROUTES.values(), WEBSITE))
_SUBRESOURCES: Final = {name for pattern in _ROUTES for name in pattern[2:]} | {
    name
    for names in (
        "abac analytics annotation default-storage-class intelligent-tiering inventory legal-hold metrics",
        "metadataAnnotationTable metadataConfiguration metadataInventoryTable metadataJournalTable metadataTable",
        "ownershipControls part partNumber renameObject restore retention select session torrent versionId",
        "append events",  # of Ceph and MinIO
    )
    for name in names.split()
}
ENCRYPTION_HEADER: Final = "x-amz-server-side-encryption"

_HEADERS: Final = frozenset(checksums.BY_HEADER) | {
    f"x-amz-{name}"
    for names in (
        "date content-sha256 decoded-content-length trailer user-agent api-version te",
        "checksum-algorithm checksum-mode checksum-type sdk-checksum-algorithm mp-object-size",
        "copy-source copy-source-range metadata-directive tagging-directive tagging",
        "copy-source-if-match copy-source-if-none-match copy-source-if-modified-since copy-source-if-unmodified-since",
        "if-match-size if-match-last-modified-time expected-bucket-owner source-expected-bucket-owner",
        "confirm-remove-self-bucket-access transition-default-minimum-object-size",  # no Deny, no transitions
        "object-attributes max-parts part-number-marker",
        # These headers are safe to accept: nothing is locked, billed, archived or annotated.
        "bypass-governance-retention request-payer optional-object-attributes object-annotation-directive",
    )
    for name in names.split()
}
# These headers are supported only with values that match the gateway's fixed behaviour.
_VALUES: Final = {
    "x-amz-acl": ("private", buckets.PUBLIC_READ, "bucket-owner-full-control", "bucket-owner-read"),
    "x-amz-storage-class": ("STANDARD",),
    "x-amz-object-ownership": ("BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter"),  # all the namespace
    ENCRYPTION_HEADER: ("AES256",),  # S3's name for keys that the store manages
    f"{ENCRYPTION_HEADER}-bucket-key-enabled": ("true", "True", "false", "False"),
    "x-amz-object-lock-legal-hold": ("OFF",),
    "x-amz-bucket-object-lock-enabled": ("false", "False"),
}


def select(request: Request) -> Route:
    """Returns the request's route, and removes the ignored parameters from the request. Raises S3Error."""
    target = "object" if request.key else "bucket" if request.bucket else "service"
    method = "COPY" if request.method == "PUT" and "x-amz-copy-source" in request.headers else request.method
    selected = (_ROUTES[method, target, name] for name in request.query if (method, target, name) in _ROUTES)
    route = next(selected, None) or _ROUTES.get((method, target))
    if route is None or request.method == "COPY":
        raise not_implemented(f"{request.method} on this {target}, with the parameters {sorted(request.query)}")
    for name, _ in request.repeats:
        if name in route.parameters or name not in request.query:  # the latter: part of a presigned URL
            raise given_twice(name)
    for name in sorted(request.query.keys() - route.parameters):
        # A bare name may be a subresource that is newer than this list. Its write must not replace the object.
        is_bare = not request.query.pop(name)
        if name in _SUBRESOURCES or (is_bare and method not in ("GET", "HEAD")):
            raise not_implemented(f"the parameter {name!r} in {request.method} on this {target}")
    check_headers(request.headers)
    return route


def check_headers(headers: Mapping[str, str]) -> None:
    """Raises S3Error for an x-amz-* header, or a value of one, that the gateway does not support."""
    for name, value in headers.items():
        if (
            value
            and name.startswith("x-amz-")
            and name not in _HEADERS
            and not name.startswith(attributes.METADATA_PREFIX)
        ):
            if name == "x-amz-security-token":
                raise S3Error("InvalidToken", "access keys of Cloudless have no session token; unset AWS_SESSION_TOKEN")
            if value not in _VALUES.get(name, ()):
                raise not_implemented(f"the header {name}: {value}" if name in _VALUES else f"the header {name}")


def body_headers(route: Route, request: Request) -> Mapping[str, str]:
    """Returns the headers that describe the body. CompleteMultipartUpload's checksum describes the object instead."""
    headers = request.headers
    if route.run is multipart.complete:
        headers = {name: value for name, value in headers.items() if name not in checksums.BY_HEADER}
    if "content-length" not in headers and "transfer-encoding" not in headers:
        if route.run in (write.put_object, write.put_part):
            raise S3Error("MissingContentLength", "an upload needs the header Content-Length")
        headers = headers | {"content-length": "0"}
    return headers
