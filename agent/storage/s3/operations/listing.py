"""Lists the objects, versions and multipart uploads of a bucket."""

import base64
import re
from collections.abc import Iterable
from typing import Any
from urllib.parse import quote

from cloudless.agent.storage.s3 import checksums, documents
from cloudless.agent.storage.s3.call import Call
from cloudless.agent.storage.s3.errors import S3Error
from cloudless.agent.storage.s3.operations import attributes, multipart
from cloudless.api.v1 import object_pb2 as pb


class _Listing:
    """Holds the logic that the four listings share."""

    def __init__(self, call: Call, limit_parameter: str) -> None:
        """Reads the prefix, delimiter and page size from the query, and refuses an unknown encoding type."""
        self.call, self.query = call, call.request.query
        self.prefix, self.delimiter = self.query.get("prefix", ""), self.query.get("delimiter", "")
        self.limit = call.page_size(limit_parameter)
        self._encoding = self.query.get("encoding-type")
        if self._encoding not in (None, "url"):
            raise S3Error("InvalidArgument", "encoding-type must be url")

    def encode(self, key: str) -> str:
        return quote(key) if self._encoding else key

    async def page(self, method: str, request: pb.ListObjectsRequest | pb.ListUploadsRequest) -> Any:
        """Fetches one page of the listing with an ObjectService method."""
        await self.call.hold(self.call.backend.listings)
        request.access.CopyFrom((await self.call.bucket()).access)
        request.prefix, request.delimiter, request.limit = self.prefix, self.delimiter, max(1, self.limit)
        page = await self.call.objects(method, request)
        return page if self.limit else type(page)()

    def fields(self, page: Any) -> dict[str, Any]:
        """Returns the response fields that all listings have."""
        return {
            "Prefix": self.encode(self.prefix),
            "Delimiter": self.encode(self.delimiter) or None,
            "EncodingType": self._encoding,
            "IsTruncated": page.truncated,
        }

    def prefixes(self, page: Any) -> dict[str, Any]:
        return {"CommonPrefixes": [{"Prefix": self.encode(prefix)} for prefix in page.prefixes]}

    def entries(self, records: Iterable[pb.ObjectRecord], *, with_owner: bool) -> list[dict[str, Any]]:
        return [self.entry(record) | {"Owner": self.call.owner if with_owner else None} for record in records]

    def entry(self, record: pb.ObjectRecord) -> dict[str, Any]:
        """Returns the XML fields of one object in a listing."""
        fields: dict[str, Any] = {
            "Key": self.encode(record.key),
            "LastModified": documents.timestamp(record.modified_at_ms),
        }
        if not record.delete_marker:
            fields |= {"ETag": attributes.quoted(record.etag), "Size": record.size, "StorageClass": "STANDARD"}
        if (checksum := record.attributes.checksum).algorithm:
            fields |= {"ChecksumAlgorithm": checksum.algorithm, "ChecksumType": checksums.type_of(checksum)}
        return fields


async def objects_v1(call: Call) -> None:
    listing = _Listing(call, "max-keys")
    marker = listing.query.get("marker", "")
    page = await listing.page("ListObjects", pb.ListObjectsRequest(after_key=marker))
    fields = {
        "Name": call.request.bucket,
        **listing.fields(page),
        # Here botocore does not decode the prefix, but other SDKs do. So only unsafe characters are encoded.
        "Prefix": re.sub(r"[%+\x00-\x08\x0b-\x1f\ufffe\uffff]", lambda m: listing.encode(m[0]), listing.prefix),
        "Marker": listing.encode(marker),
        "NextMarker": listing.encode(page.next_key) if page.truncated else None,
        "MaxKeys": listing.limit,
        "Contents": listing.entries(page.objects, with_owner=True),
    }
    await call.reply("ListBucketResult", fields | listing.prefixes(page))


async def objects_v2(call: Call) -> None:
    listing = _Listing(call, "max-keys")
    if listing.query["list-type"] != "2":
        raise S3Error("InvalidArgument", "list-type must be 2")
    token, start_after = listing.query.get("continuation-token"), listing.query.get("start-after", "")
    page = await listing.page("ListObjects", pb.ListObjectsRequest(after_key=key_of(token) if token else start_after))
    fields = {
        "Name": call.request.bucket,
        **listing.fields(page),
        "StartAfter": listing.encode(start_after) or None,
        "ContinuationToken": token,
        "NextContinuationToken": base64.urlsafe_b64encode(page.next_key.encode()).decode() if page.truncated else None,
        "KeyCount": len(page.objects) + len(page.prefixes),
        "MaxKeys": listing.limit,
        "Contents": listing.entries(page.objects, with_owner=listing.query.get("fetch-owner", "").lower() == "true"),
    }
    await call.reply("ListBucketResult", fields | listing.prefixes(page))


def key_of(token: str) -> str:
    """Decodes a continuation token into the key after which the listing continues."""
    try:
        return base64.b64decode(token, b"-_", validate=True).decode()
    except ValueError:
        raise S3Error("InvalidArgument", "the continuation token is not one that a listing returned") from None


async def versions(call: Call) -> None:
    listing = _Listing(call, "max-keys")
    marker, version_marker = listing.query.get("key-marker", ""), listing.query.get("version-id-marker", "")
    if version_marker and not marker:
        raise S3Error("InvalidArgument", "version-id-marker needs key-marker")
    request = pb.ListObjectsRequest(versions=True, after_key=marker, after_version_id=version_marker)
    page = await listing.page("ListObjects", request)
    fields = {
        "Name": call.request.bucket,
        **listing.fields(page),
        "KeyMarker": listing.encode(marker),
        "VersionIdMarker": version_marker,
        "NextKeyMarker": listing.encode(page.next_key) if page.truncated else None,
        "NextVersionIdMarker": page.next_version_id if page.truncated else None,
        "MaxKeys": listing.limit,
    }
    # Versions and delete markers are interleaved in one sequence.
    entries = [
        {
            "DeleteMarker" if record.delete_marker else "Version": listing.entry(record)
            | {"VersionId": record.version_id or "null", "IsLatest": record.latest, "Owner": call.owner}
        }
        for record in page.objects
    ]
    await call.reply("ListVersionsResult", documents.joined([fields, *entries, listing.prefixes(page)]))


async def uploads(call: Call) -> None:
    listing = _Listing(call, "max-uploads")
    marker = listing.query.get("key-marker", "")
    upload_marker = listing.query.get("upload-id-marker", "") if marker else ""
    page = await listing.page("ListUploads", pb.ListUploadsRequest(after_key=marker, after_upload_id=upload_marker))
    fields = {
        "Bucket": call.request.bucket,
        **listing.fields(page),
        "KeyMarker": listing.encode(marker),
        "UploadIdMarker": upload_marker,
        "NextKeyMarker": listing.encode(page.next_key),
        "NextUploadIdMarker": page.next_upload_id,
        "MaxUploads": listing.limit,
        "Upload": [
            {
                "Key": listing.encode(upload.key),
                "UploadId": upload.upload_id,
                "Initiator": call.owner,
                "Owner": call.owner,
                "StorageClass": "STANDARD",
                "Initiated": documents.timestamp(upload.created_at_ms),
                **multipart.checksum_fields(upload),
            }
            for upload in page.uploads
        ],
    }
    await call.reply("ListMultipartUploadsResult", fields | listing.prefixes(page))
