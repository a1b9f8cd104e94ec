"""The table columns of volumes."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import volume_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

VOLUME: Final = standard(
    Stub(registered("Volume"), "Volume", volume_pb2),
    (
        Column("NAME", lambda volume, _: volume.metadata.name),
        Column("AGE", lambda volume, at: age(volume.created_at_ms, at.now_ms)),
    ),
)
