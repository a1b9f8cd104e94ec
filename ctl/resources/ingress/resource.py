"""The table columns of ingresses."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import ingress_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

INGRESS: Final = standard(
    Stub(registered("Ingress"), "Ingress", ingress_pb2),
    (
        Column("NAME", lambda ingress, _: ingress.metadata.name),
        Column("AGE", lambda ingress, at: age(ingress.created_at_ms, at.now_ms)),
    ),
)
