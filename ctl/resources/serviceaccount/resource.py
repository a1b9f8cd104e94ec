"""The table columns of service accounts."""

from __future__ import annotations

from typing import Final

from cloudless.api.v1 import serviceaccount_pb2
from cloudless.ctl.output.times import age
from cloudless.ctl.resources.resource import Column
from cloudless.ctl.resources.standard import standard
from cloudless.ctl.resources.stub import Stub
from cloudless.resources import registered

SERVICEACCOUNT: Final = standard(
    Stub(registered("ServiceAccount"), "ServiceAccount", serviceaccount_pb2),
    (
        Column("NAME", lambda account, _: account.metadata.name),
        Column("ROLE", lambda account, _: account.spec.role),
        Column("AGE", lambda account, at: age(account.created_at_ms, at.now_ms)),
    ),
)
