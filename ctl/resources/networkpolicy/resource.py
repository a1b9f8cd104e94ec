"""The table columns of networkpolicies."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import networkpolicy_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

NETWORKPOLICY: Final = standard(
    Stub(registered("NetworkPolicy"), "NetworkPolicy", networkpolicy_pb2),
    (
        Column("NAME", lambda networkpolicy, _: networkpolicy.metadata.name),
        Column("AGE", lambda networkpolicy, at: age(networkpolicy.created_at_ms, at.now_ms)),
    ),
)
