"""Lists the objects below a bucket's prefix as inputs. Nodes read them from the bucket, not from the client."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from cloudless.api import rpc
from cloudless.api.call import Call
from cloudless.api.v1 import batch_pb2
from cloudless.batch.items.inputs import BucketObject
from cloudless.errors import NotFound

SCHEME: Final = "s3://"


def listed(send: Callable[[Call], Any], namespace: str, url: str) -> Iterator[BucketObject]:
    """Yields the object with the URL's key, or those in the directory of that name. A URL that ends with * takes all
    keys that begin so. Raises NotFound if there is none."""
    bucket, _, prefix = url.removeprefix(SCHEME).partition("/")
    request = batch_pb2.ListBatchObjectsRequest(namespace=namespace, bucket=bucket, prefix=prefix.removesuffix("*"))
    is_open, count = prefix[-1:] in ("", "/", "*"), 0
    while True:
        response: batch_pb2.ListBatchObjectsResponse = send(rpc.ListBatchObjects.call(request))
        for entry in response.objects:
            if not entry.key.endswith("/") and (is_open or f"{entry.key}/".startswith(f"{prefix}/")):
                count += 1
                yield BucketObject(bucket, entry.key, entry.etag)
        if not response.next_page_token:
            break
        request.page_token = response.next_page_token
    if not count:
        raise NotFound(
            f"{url[:200]} has no objects", reason="NoInputs", remedy="check the prefix; only a last * is a pattern"
        )
