"""The table columns of autoscalers."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import autoscaler_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

AUTOSCALER: Final = standard(
    Stub(registered("Autoscaler"), "Autoscaler", autoscaler_pb2),
    (
        Column("NAME", lambda autoscaler, _: autoscaler.metadata.name),
        Column("AGE", lambda autoscaler, at: age(autoscaler.created_at_ms, at.now_ms)),
    ),
)
