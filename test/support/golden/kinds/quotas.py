"""The golden log of quotas."""

from __future__ import annotations

from collections.abc import Iterator

from cloudless.coordinator.access.quotas.state import DeleteQuota, PutQuota
from cloudless.coordinator.core.commands import Command, PutWorkload, ScaleWorkload
from cloudless.coordinator.storage.objects.commands import ChangeObjects, ObjectChange
from cloudless.core.quick import replace
from cloudless.core.spec import Container, Metadata, ResourceAmounts, Resources, WorkloadSpec, WorkloadType
from cloudless.resources.bucket.model import BucketSpec
from cloudless.resources.bucket.usage import BucketUsage
from cloudless.resources.quota.model import QuotaSpec
from cloudless.testing.buckets import put_bucket


def commands() -> Iterator[tuple[str, Command]]:
    """The actor and command of each entry, from index 1. Append only."""
    admin, alice, limits = "user/admin", "user/alice", Metadata("limits", "team")
    main = Container(name="main", image="web:1", resources=Resources(ResourceAmounts(cpu_millis=400)))
    spec = WorkloadSpec(type=WorkloadType.SERVICE, replicas=2, containers=(main,))
    yield admin, PutQuota(limits, QuotaSpec({"cpu": "1", "workloads": "1"}), 0)
    yield alice, PutWorkload(Metadata("web", "team"), spec)
    yield alice, ScaleWorkload("team", "web", 3)  # rejected: CPU
    yield alice, PutWorkload(Metadata("api", "team"), spec)  # rejected: CPU and workloads
    yield admin, PutQuota(limits, QuotaSpec({"cpu": "100m"}))
    yield alice, ScaleWorkload("team", "web", 1)
    yield admin, DeleteQuota("team", "limits")
    yield alice, ScaleWorkload("team", "web", 3)
    yield alice, put_bucket("photos", BucketSpec())
    yield (
        admin,
        PutQuota(
            Metadata("data", "default"), QuotaSpec({"bucket-storage": "100", "runs": "0", "snapshot-storage": "1Gi"})
        ),
    )
    grow = ObjectChange(
        b"request", b"response", "", b"digest-a", "default", "photos", 9, usage=BucketUsage(size_bytes=60)
    )
    yield "system/objects", ChangeObjects(10, 0, (grow, replace(grow, digests=b"digest-b")))  # the second is refused
