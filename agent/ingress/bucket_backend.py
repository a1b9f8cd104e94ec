"""Describes the bucket of a route. Pure."""

from dataclasses import dataclass, field

from cloudless.agent.storage.ingress_link import NO_DOMAIN
from cloudless.api.v1 import ingress_table_pb2 as pb
from cloudless.resources.ingress.bucket_rules import validate_bucket
from cloudless.resources.ingress.buckets import S3, IngressBucket


@dataclass(frozen=True, slots=True)
class BucketBackend:
    name: str
    mode: str
    domain: str = NO_DOMAIN
    address: str = ""  # of the gateway; empty: there is none
    token: str = field(default="", repr=False)


def backend_of(entry: pb.IngressRoute) -> BucketBackend | None:
    """Returns a route's validated bucket, or None if it has none. Raises ValueError."""
    if not entry.HasField("bucket"):
        return None
    for violation in validate_bucket(IngressBucket(entry.bucket.name, entry.bucket.mode), "bucket"):
        raise ValueError(violation.message)
    return BucketBackend(entry.bucket.name, entry.bucket.mode or S3)
