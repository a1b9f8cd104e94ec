"""Limits a read without an access key to what is public."""

from collections.abc import Callable

from cloudless.api.v1 import object_pb2 as pb
from cloudless.core.storage.bucket_access import SITE_KEY
from cloudless.errors import NotFound
from cloudless.resources.bucket import public
from cloudless.resources.bucket.model import Bucket


def read[T](bucket: Bucket, request: object, query: Callable[[], T]) -> T:
    """Returns the result of `query`, which answers `request`, if that is public. Raises PermissionDenied."""
    match request:
        case pb.GetObjectRequest():
            site = request.access.access_key_id == SITE_KEY
            if public.may_get(bucket, request.key, by_version=bool(request.version_id), site=site):
                return query()
            return _by_acl(query, may_know=public.may_list(bucket, request.key))
        case pb.ListExtentsRequest():  # continues a GetObject; no client can name the id
            return query()
        case pb.ListObjectsRequest(versions=False, with_attributes=False) if public.may_list(bucket, request.prefix):
            return query()
    raise public.not_public()


def _by_acl[T](query: Callable[[], T], *, may_know: bool) -> T:
    """Returns the result of `query` if the object's ACL makes it public. As in S3, only a client that may list a key
    can tell a missing object from a private one."""
    try:
        response = query()
    except NotFound:
        if may_know:
            raise
        raise public.not_public() from None
    assert isinstance(response, pb.GetObjectResponse)
    if not (may_know if response.object.delete_marker else response.object.attributes.public_read):
        raise public.not_public()
    return response
