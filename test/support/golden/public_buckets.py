"""The golden log of a bucket's public access, and of an ingress that serves it."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from cloudless.coordinator.core.commands import Command
from cloudless.coordinator.network.ingress.state import PutIngress
from cloudless.coordinator.storage.buckets.state import ConfigureBucket
from cloudless.core.spec import Metadata
from cloudless.resources.bucket.model import BucketPermissions, BucketSpec, BucketWebsite
from cloudless.resources.ingress.buckets import IngressBucket
from cloudless.resources.ingress.model import IngressRule, IngressSpec
from cloudless.testing.buckets import put_bucket


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    configure = partial(ConfigureBucket, "default", "docs", 1)
    yield "user/alice", put_bucket("docs", BucketSpec(public_access="policy", website=BucketWebsite("a", "b", True)))
    yield "node/nas", configure("policy", permissions=BucketPermissions(policy="{}"))
    yield "node/nas", configure("listable", permissions=BucketPermissions(listable=True))
    yield "node/nas", configure("website")  # rejected, as in schema 16
    yield "node/nas", configure("website", permissions=BucketPermissions())
    yield "user/alice", put_bucket("docs", BucketSpec(public_access="site"))  # keeps the permissions
    rule = IngressRule("docs.example.org", bucket=IngressBucket("docs", "site"))
    yield "user/alice", PutIngress(Metadata("docs", "default"), IngressSpec((rule,)))
