"""The table columns of buckets."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import bucket_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

BUCKET: Final = standard(
    Stub(registered("Bucket"), "Bucket", bucket_pb2),
    (
        Column("NAME", lambda bucket, _: bucket.metadata.name),
        Column("AGE", lambda bucket, at: age(bucket.created_at_ms, at.now_ms)),
    ),
)
